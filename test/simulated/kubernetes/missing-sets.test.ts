// The diagnosis and the first task for nodes whose StatefulSet is missing. The simulation has no deployment of
// manifests, so the test shows scaled-down nodes as the Kubernetes adapter shows those (test/kubernetes/missing-sets).
import { expect, it } from 'vitest'
import { updateStatefulSet } from '../../../src/adapters/simulated/lifecycle.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { known } from '../../../src/model/known.ts'
import type { ClusterNode, NodeVolume } from '../../../src/model/node.ts'
import type { MissingSetsPlan } from '../../../src/model/rebuild.ts'
import { STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { recoverUntilHealthy } from '../../../src/scenarios/shared/recovery-loop.ts'
import { minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook, quorumRunbook } from '../../helpers/runbooks.ts'
import { composeRun, listViolations, openSimulation } from '../harness.ts'

interface Deletion {
  readonly onlyBrokers?: true
  readonly missingSet?: Partial<NonNullable<ClusterNode['missingSet']>>
  readonly node?: Partial<ClusterNode>
  readonly problem?: MissingSetsPlan['problem']
}

const deleteSets = async ({ onlyBrokers, missingSet, node, problem = null }: Deletion = {}) => {
  const opened = openSimulation({ set: true })
  const { state, clock, ports, write, world } = opened
  const sets = state.statefulSets.filter(({ role }) => !onlyBrokers || role === 'broker')
  if (!missingSet?.hasPods) for (const set of sets) updateStatefulSet(state, set, { replicas: 0 })
  await clock.sleep(minutes(2))

  /** For each creation, how many changes kdr had made before it. */
  const creations: number[] = []
  const members = async (signal: AbortSignal) =>
    (await ports.platform.members(signal)).map((each) => {
      const name = creations.length === 0 && sets.find((set) => each.name.startsWith(`${set.name}-`))?.name
      return name ? { ...each, ...node, missingSet: { name, hasPods: false, isDeclared: true, ...missingSet } } : each
    })
  const plan = {
    creations: ['StatefulSet kafka'],
    bindings: [],
    givenUp: [],
    bindCommand: null,
    followUps: [],
    ifRefused: [],
    problem,
  }
  const rebuild = ports.platform.rebuild && { ...ports.platform.rebuild, planMissingSets: async () => plan }
  const builder = write.platform.builder && {
    ...write.platform.builder,
    createMissingSets: async () => {
      creations.push(world.effects.filter(({ by }) => by === 'kdr').length)
      return []
    },
  }

  const simulation = {
    ...opened,
    ports: { ...ports, platform: { ...ports.platform, members, rebuild } },
    write: { ...write, platform: { ...write.platform, builder } },
  }
  const { deps } = composeRun(simulation, { scenario: quorumRunbook, ifNeeded: true })
  const diagnosis = spellCommands(diagnoseCluster(await deps.observe(STANDARD_ASPECTS, null, NO_ABORT)))
  return { simulation, deps, diagnosis, creations }
}

it('brings back a cluster of which only the disks are left', async () => {
  const { simulation, deps, diagnosis, creations } = await deleteSets()
  expect(diagnosis).toMatchObject({
    verdict: 'complete-loss',
    because: expect.stringMatching(/^StatefulSets .*kafka.* do not exist/),
    recovery: { scenario: 'zookeeper' },
  })
  expect(await rehearse(deps)).toMatchObject({ exit: 'ok' })
  expect(creations).toEqual([])

  expect(await executeRun(deps)).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
  expect(creations).toEqual([0])
  for (const set of simulation.state.statefulSets) expect(set).toMatchObject({ first: 0, replicas: 3 })
  expect(listViolations(simulation)).toEqual([])
})

it('names the missing StatefulSet of the brokers, and advises their recovery', async () => {
  expect((await deleteSets({ onlyBrokers: true })).diagnosis).toMatchObject({
    because: expect.stringMatching(/^StatefulSet kafka does not exist/),
    recovery: { scenario: 'multi-broker' },
  })
})

it('names a StatefulSet whose pods still run, and creates nothing', async () => {
  const { deps, diagnosis, creations } = await deleteSets({ onlyBrokers: true, missingSet: { hasPods: true } })
  expect(diagnosis).toMatchObject({
    verdict: 'at-risk',
    because: expect.stringMatching(/^StatefulSet kafka does not exist/),
    recovery: null,
  })
  await executeRun(deps)
  expect(creations).toEqual([])
})

it('asks for the manifests if the deployment lacks the StatefulSet', async () => {
  const { diagnosis } = await deleteSets({ onlyBrokers: true, missingSet: { isDeclared: false } })
  expect(diagnosis).toMatchObject({ recovery: null, instead: expect.stringContaining('--deployment PATH') })
})

it.each<[string, Deletion]>([
  [
    'Argo CD',
    { node: { owner: known({ name: 'Argo CD', reconciles: 'spec', instead: 'sync', pause: null }, 'test') } },
  ],
  ['two volumes fit', { problem: { why: 'two volumes fit', hint: 'name one' } }],
])('refuses before any change: %s', async (why, deletion) => {
  const { simulation, deps, creations } = await deleteSets(deletion)
  expect(await executeRun(deps)).toMatchObject({ exit: 'refused', why: expect.stringContaining(why) })
  expect([...creations, ...simulation.world.effects.filter(({ by }) => by === 'kdr')]).toEqual([])
})

it.each([
  { lost: 'every StatefulSet', deletion: {}, scenario: quorumRunbook },
  { lost: 'that of the brokers', deletion: { onlyBrokers: true }, scenario: multiBrokerRunbook },
] as const)(
  'starts no broker on the disk of another cluster after the loss of $lost',
  async ({ deletion, scenario }) => {
    const { simulation } = await deleteSets(deletion)
    const { ports, world } = simulation
    const toForeign = (volume: NodeVolume) =>
      volume.clusterId.known ? { ...volume, clusterId: known('another', 'test') } : volume
    const members = async (signal: AbortSignal) =>
      (await ports.platform.members(signal)).map((node) =>
        node.name === 'kafka-1' ? { ...node, volumes: node.volumes.map(toForeign) } : node,
      )
    const foreign = { ...simulation, ports: { ...ports, platform: { ...ports.platform, members } } }

    const result = await executeRun(composeRun(foreign, { scenario }).deps)
    expect(result.why).toContain('the disk of kafka-1 belongs to cluster another')
    expect(world.effects.filter(({ by, what, target }) => `${by} ${what} ${target}` === 'kdr start kafka-1')).toEqual(
      [],
    )
  },
)

it('waits until a namespace with kept volumes has gone, and then recovers without a decision', async () => {
  const { deps } = await deleteSets()
  const gone = await deps.observe(STANDARD_ASPECTS, null, NO_ABORT)
  // Kubernetes may take a while before it deletes even the StatefulSets.
  const whole = await composeRun(openSimulation({ set: true })).deps.observe(STANDARD_ASPECTS, null, NO_ABORT)
  const ending = { ...whole, volumeDeletion: { namespace: 'kafka', claims: [], command: null } }
  let now = 0
  const runs: string[] = []
  await recoverUntilHealthy({
    diagnose: async () => {
      const survey = now < minutes(3) ? ending : gone
      const diagnosis = diagnoseCluster(survey)
      return { survey, diagnosis, action: diagnosis.recovery, openRun: null }
    },
    testWrites: async (state) => state,
    run: async ({ scenario }) => {
      runs.push(`${scenario} after ${now}`)
      return { exit: 'stopped', events: [] }
    },
    wait: async (duration) => {
      now += duration
    },
    now: () => now,
    takeOver: null,
    isDryRun: false,
  })
  expect(runs).toEqual([`zookeeper after ${minutes(3)}`])
})
