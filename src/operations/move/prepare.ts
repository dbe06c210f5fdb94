// Prepares the run of a failover or a failback, whether it is new or resumed.
//
// The engine works on one `World`. For a move it gets the target's world, changed in three ways: it has the pair's
// name, it locks both clusters, and its surveys also cover the source and the mirror (src/survey/pair).
//
// Once the topic `__kdr_pair` says that the clients have been switched, every earlier task has nothing to do. So the
// operator can finish an interrupted move either by resuming it, or by running the same command again.
import { compact } from '../../collections.ts'
import type { RunResult } from '../../engine/interaction.ts'
import { errorMessage, hasCode } from '../../errors.ts'
import { DEFAULT_HEALTH_THRESHOLDS } from '../../judgement/findings.ts'
import { listMovedTopics } from '../../judgement/pair.ts'
import type { PairRunKind } from '../../model/pair/pair.ts'
import { raceAbort } from '../../ports/async.ts'
import { getMirrorDirection } from '../../ports/pair.ts'
import type { AcquiredLock, RunLock } from '../../ports/run-store.ts'
import { buildPairRunbook, type PairRunOptions } from '../../scenarios/failover/runbook.ts'
import { NO_SCENARIO_SOURCES } from '../../scenarios/shared/scenario.ts'
import { PAIR_ASPECTS, type PairMove } from '../../steps/pair/context.ts'
import { createPairObserver } from '../../survey/pair/observe-pair.ts'
import { seconds } from '../../units.ts'
import { findStore, openRecoveryStore } from '../backups.ts'
import type { MoveRunPlan } from '../requests.ts'
import type { PreparedRun, RunScope } from '../run.ts'
import type { PairWorld, World } from '../world.ts'

const SOURCE_LOCK_TIMEOUT_MS = seconds(5)

/**
 * Returns a lock on both clusters. In an unplanned failover the source may be lost, so its lock is optional: failing to
 * take it, or losing it, does not end the run. But if another run holds the source's lock, the move is refused.
 */
const lockBoth = (target: World, source: World, isPlanned: boolean, note: (text: string) => void): RunLock => ({
  ...target.lock,
  acquire: async (identity, run, takeOver) => {
    const targetLock = await target.lock.acquire(identity, run, takeOver)
    const lockSource = async () => {
      const signal = source.ports.clock.deadline(SOURCE_LOCK_TIMEOUT_MS + (isPlanned ? source.surveyTimeout : 0))
      const other = await raceAbort(source.ports.platform.identity(signal), signal)
      // If both clusters have the same identity on their platform, the target's lock already covers the source.
      if (other.identity === identity.identity) return null
      return { other, lock: await raceAbort(source.lock.acquire(other, run, takeOver), signal) }
    }

    const sourceLock = await lockSource().catch(async (error: unknown) => {
      if (isPlanned || hasCode(error, 'locked')) throw await targetLock.release().then(() => error)
      note(`kdr cannot lock ${source.name}: ${errorMessage(error)}`)
      return null
    })

    const both: AcquiredLock = {
      holder: targetLock.holder,
      targets: compact([identity, sourceLock?.other]),
      check: () => {
        targetLock.check()
        if (isPlanned) sourceLock?.lock.check()
      },
      confirm: async () =>
        void (await Promise.all([targetLock.confirm?.(), isPlanned && sourceLock?.lock.confirm?.()])),
      isExpired: () => targetLock.isExpired?.() === true || (isPlanned && sourceLock?.lock.isExpired?.() === true),
      release: async () => {
        await sourceLock?.lock.release().catch(() => {})
        await targetLock.release()
      },
    }
    return both
  },
})

type PairStores = Pick<PairMove, 'openBackups' | 'openStranded'>

/** Builds the world and the list of steps for one move. */
export const composePairRun = (
  pair: PairWorld,
  kind: PairRunKind,
  stores: PairStores,
  note: (text: string) => void,
) => {
  const { settings, primary, standby } = pair.ports
  const [from, to] = kind === 'failback' ? [standby, primary] : [primary, standby]
  const [source, target] = [from, to].map(({ alias }) => pair.worlds[alias]) as [World, World]

  const toInput = ({ settings: { rebuild, schemaRegistry } }: World) => ({
    applications: rebuild?.applications ?? [],
    schemasTopic: schemaRegistry.topic,
  })

  const move: PairMove = {
    kind,
    settings,
    // The incoming mirror copies from the source to the target, and the outgoing one in the opposite direction.
    incoming: getMirrorDirection(pair.ports, from.alias),
    outgoing: getMirrorDirection(pair.ports, to.alias),
    source: toInput(source),
    target: toInput(target),
    passwordOf: (user) => {
      const targetPassword = target.settings.scramPassword?.(user)
      return targetPassword?.known
        ? targetPassword
        : (source.settings.scramPassword ?? NO_SCENARIO_SOURCES.passwordOf)(user)
    },
    ...stores,
  }

  const isPlanned = kind !== 'failover'
  const { platform } = target.ports
  const locations = [source, target].flatMap(({ name, location }) => (location ? [[name, location] as const] : []))
  const identity: typeof platform.identity = async (signal) => ({
    ...(await platform.identity(signal)),
    cluster: settings.name,
    ...(locations.length > 0 && { pairLocations: Object.fromEntries(locations) }),
  })

  const world: World = {
    ...target,
    name: settings.name,
    ports: { ...target.ports, platform: { ...platform, identity } },
    observe: createPairObserver({
      ports: pair.ports,
      from: from.alias,
      isPlanned,
      observeSource: source.observe,
      observeTarget: target.observe,
      applications: move.source.applications.map(({ name }) => name),
      listTopics: listMovedTopics,
      timeout: Math.max(source.surveyTimeout, target.surveyTimeout),
    }),
    write: target.write && pair.write && { ...target.write, pair: pair.write },
    lock: lockBoth(target, source, isPlanned, note),
    close: pair.close,
  }
  return { world, scenario: buildPairRunbook(move) }
}

/**
 * Opens the pair and the backup stores of a move, and builds its run. Stranded records are saved in a separate store,
 * so that no prune deletes them and no restore mistakes them for a backup.
 */
export const openMove = async (scope: RunScope, plan: Omit<MoveRunPlan, 'kind'>) => {
  const { ports } = scope
  const { move: kind, replay = true, store: givenStore } = plan
  const pair = scope.keep(await ports.openPair(plan.pair, scope.access))
  const { name, primary, standby } = pair.ports.settings
  const { stores } = ports.select({ cluster: primary.cluster })
  const store = givenStore === undefined || stores.isNamed ? (findStore(stores)?.where ?? null) : givenStore

  const stranded = `${(store ?? ports.stateFolder).replace(/\/+$/, '')}/stranded-${name}`
  const chooseStranded = () => ports.select({ cluster: primary.cluster, store: stranded }).stores.at(stranded)
  const openToRead = openRecoveryStore(scope, chooseStranded)
  const openToCreate = openRecoveryStore(scope, chooseStranded, { create: true })
  const opened: PairStores = {
    openBackups:
      store === null
        ? null
        : openRecoveryStore(scope, () => stores.at(store).withoutOutageWait(), { trustsIndex: true }),
    openStranded: (create) => (create ? openToCreate() : openToRead()),
  }

  const { world, scenario: runbook } = composePairRun(pair, kind, opened, (text) => ports.note(`note: ${text}`, true))
  ports.adviseOnCluster((kind === 'failback' ? primary : standby).cluster, name)
  const configured = Object.entries(world.settings.thresholds).filter(([, value]) => value !== undefined)
  const thresholds = { ...DEFAULT_HEALTH_THRESHOLDS, ...Object.fromEntries(configured) }
  const options: PairRunOptions = { replay, store, thresholds }
  return { pair, world, home: pair.worlds[primary.alias], runbook, options }
}

const FINAL_SURVEY_TIMEOUT_MS = seconds(20)

export const mayHaveMoved = ({ outcome }: RunResult): boolean => outcome !== 'refused' && outcome !== 'declined'

export const prepareMove = async (scope: RunScope, plan: MoveRunPlan): Promise<PreparedRun<PairRunOptions>> => {
  const move = await openMove(scope, plan)
  const { world } = move
  // After a failure, read the clusters again for the result: the run's last survey may be older than its last change.
  const conclude = async (result: RunResult): Promise<RunResult> => {
    if (scope.dryRun || result.exit === 'ok' || !mayHaveMoved(result)) return result
    const signal = world.ports.clock.deadline(FINAL_SURVEY_TIMEOUT_MS)
    return { ...result, survey: await world.observe(PAIR_ASPECTS, result.survey, signal).catch(() => result.survey) }
  }
  // Clients wait for the switch, and the store may be lost with the source.
  const stores = { where: move.options.store, clusters: Object.values(move.pair.worlds), timeout: seconds(5) }
  return { ...move, session: await scope.openSession(world, plan), need: 'look', skipsBaseline: true, stores, conclude }
}
