// A cluster that an operator builds: it starts on kept volumes without a restore, and may come back with empty topics.
import { expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { known } from '../../../src/model/known.ts'
import type { DeploymentPlan } from '../../../src/model/rebuild.ts'
import type { RebuildReader } from '../../../src/ports/platform.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { type CompleteLossSetup, composeRebuild, openBackedUpCluster, openLostCluster } from '../complete-loss-setup.ts'
import { dumpAllPartitions, produceSampleRecords } from '../restore-setup.ts'

const CLUSTER = { mode: 'kraft', applications: [] } as const
const KEPT = { fromBackup: 'kept', applications: [] } as const

/** Adds what only a platform with an operator says. */
const amendPlan = ({ simulation }: CompleteLossSetup, more: Partial<DeploymentPlan>): void => {
  const reader = simulation.ports.platform.rebuild as RebuildReader
  const { plan } = reader
  reader.plan = async (...given) => ({ ...(await plan(...given)), ...more })
}

const stopEveryNode = async ({ simulation }: CompleteLossSetup): Promise<void> => {
  for (const { name, uid } of (await simulation.ports.platform.members(NO_ABORT)).toReversed())
    await simulation.write.platform.stop({ name, uid: uid.known ? uid.value : null }, { grace: seconds(30) }, NO_ABORT)
}

const listEffects = ({ simulation }: CompleteLossSetup) => simulation.world.effects.map(({ what }) => what)

it('starts a lost cluster on its retained volumes, and keeps the records that are newer than the backup', async () => {
  const setup = await openBackedUpCluster(CLUSTER)
  const before = await dumpAllPartitions(setup.simulation)
  expect(before).not.toEqual(setup.before)
  await stopEveryNode(setup)
  amendPlan(setup, { keptVolumes: { names: ['pv-1'], problem: null } })
  const result = await executeRun(composeRebuild(setup, KEPT).deps)
  expect(result, result.why).toMatchObject({ outcome: 'recovered', exit: 'ok', rpoRecords: 0, lossAccepted: [] })
  expect(await dumpAllPartitions(setup.simulation)).toEqual(before)
})

it('does not claim that nothing is lost if the retained volumes lack a topic of the backup', async () => {
  const setup = await openBackedUpCluster(CLUSTER)
  await setup.simulation.write.restore.deleteTopics(['orders'], NO_ABORT)
  await stopEveryNode(setup)
  amendPlan(setup, { keptVolumes: { names: ['pv-1'], problem: null } })
  const result = await executeRun(composeRebuild(setup, KEPT).deps)
  expect(result).toMatchObject({ outcome: 'unverified', why: expect.stringContaining('more records of orders') })
})

it('starts no node if one of the retained volumes is missing', async () => {
  const setup = await openBackedUpCluster(CLUSTER)
  await stopEveryNode(setup)
  const before = listEffects(setup)
  amendPlan(setup, { keptVolumes: { names: ['pv-1'], problem: { why: 'one is missing', hint: 'bring it back' } } })
  expect(await executeRun(composeRebuild(setup, KEPT).deps)).toMatchObject({
    outcome: 'refused',
    hint: 'bring it back',
  })
  expect(listEffects(setup)).toEqual(before)
})

it.each([
  ['recovered', true, 0],
  ['refused', true, 1],
  ['refused', false, 0],
])(
  'a rebuild ends as %s if a topic to restore already exists (a Kubernetes operator creates topics: %s; records in the topic: %i)',
  async (outcome, declared, records) => {
    const setup = await openLostCluster(CLUSTER)
    const { simulation } = setup
    const plan = await (simulation.ports.platform.rebuild as RebuildReader).plan([], NO_ABORT)
    await simulation.write.platform.builder?.deploy([], plan, NO_ABORT)
    await simulation.clock.sleep(seconds(90))
    await simulation.write.restore.createTopics(
      [{ name: 'orders', partitions: 3, replicationFactor: 3, configs: {} }],
      NO_ABORT,
    )
    await simulation.clock.sleep(seconds(5))
    if (records > 0) await produceSampleRecords(simulation, 'orders', 0, 0, records, 1)
    if (declared) amendPlan(setup, { createsTopics: true })
    const result = await executeRun(composeRebuild(setup, { applications: [] }).deps)
    expect(result.outcome, result.why).toBe(outcome)
  },
)

it.each([
  // The run has recorded the accepted loss, so it can be resumed.
  [[], { outcome: 'stopped', hint: expect.stringContaining('scale it'), hasActed: false }],
  [['OWNER'], { outcome: 'recovered', hasActed: true }],
] as const)(
  'a rebuild stops if only a Kubernetes operator can scale Kafka Connect down, unless --force overrides that (forced: %j)',
  async (force, expected) => {
    const setup = await openLostCluster(CLUSTER)
    const reader = setup.simulation.ports.platform.rebuild as RebuildReader
    const { applications } = reader
    const owner = known({ name: 'Strimzi', reconciles: 'spec', instead: '', pause: 'scale it' } as const, 'test')
    const connect = {
      name: 'kafkaconnect/c',
      version: '',
      replicas: 1,
      ready: known(1, 'test'),
      savedReplicas: null,
      because: '',
    }
    reader.applications = async (...given) => [
      ...(await applications(...given)),
      { ...connect, role: 'application', owner, isUnscalable: true },
    ]
    const { deps } = composeRebuild(setup, { applications: [] })
    const before = listEffects(setup).length
    const { outcome, hint, why } = await executeRun({ ...deps, force })
    expect({ outcome, hint, hasActed: listEffects(setup).length > before }, why).toMatchObject(expected)
  },
)
