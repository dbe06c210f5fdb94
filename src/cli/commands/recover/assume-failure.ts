// kdr recover --dry-run --assume-failure: shows what a recovery would do, while nothing is broken.
//
// kdr surveys the real cluster, and alters each survey to show the scenario's example of a failure, such as a dead
// broker. If there is no suitable real cluster, it uses a simulated one.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { unique } from '../../../collections.ts'
import { hasCode, KdrError } from '../../../errors.ts'
import { explainUnreachable } from '../../../judgement/diagnosis/unreachable.ts'
import { kdr } from '../../../model/advice.ts'
import { resolveBrokerReference } from '../../../model/broker-reference.ts'
import { isKnownAs } from '../../../model/known.ts'
import { STANDARD_ASPECTS, type Survey } from '../../../model/survey.ts'
import type { World } from '../../../operations/world.ts'
import type { Scenario } from '../../../scenarios/shared/scenario.ts'
import type { ProjectedDisaster } from '../../../survey/projection-disasters.ts'
import type { InvocationOf } from '../../invocation.ts'
import { printWrapped } from '../../output/text.ts'
import { chooseStoreByLocation, withStore } from '../../wiring/backup-store.ts'
import { listAllClusters } from '../../wiring/cluster-discovery.ts'
import { openSimulatedWorld } from '../../wiring/labs.ts'
import { openLabLookup, openLocalState, openWorld } from '../../wiring/world.ts'
import type { spec } from './spec.ts'

type RecoverInvocation = InvocationOf<typeof spec>

interface AssumedFailure {
  readonly world: World
  /** The temporary backup store of the simulated cluster. */
  readonly store?: string
}

const needsRegistry = ({ drill }: Scenario): boolean => drill?.services?.includes('schema-registry') === true

/**
 * Opens the simulated cluster. If the scenario needs them, it gets a topic and a group with the names that the operator
 * gave, and a backup of them.
 */
const openStandIn = async (given: RecoverInvocation, scenario: Scenario): Promise<AssumedFailure> => {
  const { clock, actor } = await openLocalState(given.env)
  const { signal } = given.interruption
  const options = { seed: 1, mode: 'zookeeper', cluster: 'simulated', begins: clock.now() } as const
  // A rebuild stops the applications, which needs a grant of its own. So the plan must have one.
  const applications = scenario.rebuilds === true ? [{ name: 'app1', topic: 'payments' }] : []
  const { world, write } = await openSimulatedWorld({
    ...options,
    applications,
    registries: needsRegistry(scenario) ? 2 : 0,
  })
  // Only a rebuild, and the recovery of a topic or group (the `subject`), read a backup.
  if (scenario.rebuilds !== true && scenario.subject === undefined) return { world }

  const partition = { topic: given.args[1]?.split(' ')[0] || 'payments', partition: 0 }
  await write.restore.createTopics(
    [{ name: partition.topic, partitions: 1, replicationFactor: 3, configs: {} }],
    signal,
  )
  await write.kafka.append(partition, [{ key: null, value: Buffer.from('example') }], signal)

  const position = { ...partition, offset: 1n, leaderEpoch: -1, metadata: '' }
  await write.restore.commitOffsets(given.options.group ?? 'billing', [position], signal)
  const { createDrillBackup } = await import('../../../drill/prepare.ts')
  const folder = mkdtempSync(join(tmpdir(), 'kdr-simulated-'))

  const deps = { ports: world.ports, interrupt: given.interruption, actor }
  await withStore(chooseStoreByLocation(given, folder), (store) =>
    createDrillBackup(deps, { type: 'full', topics: ['*'], store }),
  )
  return { store: folder, world: { ...world, close: async () => rmSync(folder, { recursive: true, force: true }) } }
}

/** Opens the real cluster. If there is no suitable one, returns the reason as a string. */
const openRealCluster = async (invocation: RecoverInvocation, scenario: Scenario): Promise<World | string> => {
  const world = await openWorld(invocation, 'read').catch(async (error: unknown) => {
    if (!hasCode(error, 'no-cluster')) throw error
    if ((await listAllClusters(invocation, await openLabLookup(invocation.env))).clusters.length > 0) throw error
    return null
  })
  if (world === null) return 'kdr found no cluster'
  const giveUp = (why: string) => world.close().then(() => why)
  if (world.settings.platform.kind === 'none' && scenario.subject === undefined)
    return giveUp(`kdr knows no platform of ${world.name}, so it could not recover it`)
  if (!needsRegistry(scenario)) return world
  const { registry } = await world.observe(STANDARD_ASPECTS, null, invocation.interruption.signal)
  return isKnownAs(registry, null) ? giveUp(`${world.name} has no Schema Registry`) : world
}

/**
 * Opens the cluster read-only, so that every survey shows the scenario's failure. A survey throws `nothing-seen` if kdr
 * cannot read the part of the cluster that would fail.
 */
export const assumeFailure = async (given: RecoverInvocation, scenario: Scenario): Promise<AssumedFailure> => {
  const { terminal, options, args } = given
  const announce = (text: string) => printWrapped(terminal, text, terminal.format === 'text' ? 'out' : 'err')
  const realOrReason = await openRealCluster(given, scenario)
  if (typeof realOrReason === 'string') announce(`SIMULATED CLUSTER: ${realOrReason}.`)

  const opened: AssumedFailure =
    typeof realOrReason === 'string' ? await openStandIn(given, scenario) : { world: realOrReason }
  const { world } = opened
  let isAnnounced = false

  const withFailure = (survey: Survey): ProjectedDisaster => {
    const broker = options.broker === undefined ? null : resolveBrokerReference(survey, '--broker', options.broker)
    const example = scenario.example(survey, broker, args[1] || options.group)
    if (example === null)
      throw new KdrError(`kdr could not see enough of ${world.name} to assume this failure`, {
        code: 'nothing-seen',
        exit: 'unknown',
        hint: explainUnreachable(survey)?.advice ?? kdr('diagnose'),
      })
    if (!isAnnounced) announce(`ASSUMED FAILURE: this is the plan ${example.description}.`)
    isAnnounced = true
    return example
  }

  // Ignore the earlier survey `_base`, because it already shows the assumed failure. Read the real cluster each time.
  const observeWith =
    (select: (example: ProjectedDisaster) => Survey): World['observe'] =>
    async (aspects, _base, ...rest) => {
      const allAspects = unique([...STANDARD_ASPECTS, ...(scenario.aspects ?? []), ...aspects])
      return select(withFailure(await world.observe(allAspects, null, ...rest)))
    }
  const observe = observeWith(({ survey }) => survey)
  const observeWithOneRole = observeWith(({ survey, withOneRole }) => withOneRole ?? survey)
  return { ...opened, world: { ...world, observe, observeWithOneRole, isFailureAssumed: true, write: null } }
}
