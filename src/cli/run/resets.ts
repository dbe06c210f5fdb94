// Decides whether a cluster has a reset that is still open, and writes the notes about it. A reset is settled by a
// note, by the journal of a whole restore or a failback, or by the records of the backup being back.
import { areContainerAddresses } from '../../backup/choose/candidates.ts'
import { scanBackupStore } from '../../backup/read/catalog.ts'
import { openBackupChain } from '../../backup/read/chain.ts'
import type { BackupListing } from '../../backup/read/links.ts'
import { type FoundReset, findReset } from '../../backup/resets/find-reset.ts'
import { hasOpenNote, writeResetNote } from '../../backup/resets/notes.ts'
import { hasBackedUpRecords } from '../../backup/resets/records.ts'
import {
  type ClusterIds,
  type EarlierState,
  isUserTopic,
  listUserTopics,
  sharesTopic,
} from '../../backup/resets/states.ts'
import { resolveConfiguredStore } from '../../config/backup.ts'
import type { RunResult } from '../../engine/interaction.ts'
import { isRunFinal } from '../../engine/run-state.ts'
import { EXIT_CODES, KdrError, onKdrError, unlessAborted } from '../../errors.ts'
import { type ClusterReset, describeReset } from '../../judgement/store-evidence.ts'
import { advise, kdr } from '../../model/advice.ts'
import { listKnownValues } from '../../model/known.ts'
import type { PairSettings } from '../../model/pair/pair.ts'
import { isRunOfScenario } from '../../model/run-id.ts'
import type { World } from '../../operations/world.ts'
import { raceAbort } from '../../ports/async.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { RunStore } from '../../ports/run-store.ts'
import { readRunSummary } from '../../report/history.ts'
import { listWholeRestores } from '../../report/restore-records.ts'
import { type Instant, parseInstant, seconds } from '../../units.ts'
import type { Invocation } from '../invocation.ts'
import { printWrapped } from '../output/text.ts'
import { type ChosenStore, withoutOutageWait, withStore } from '../wiring/backup-store.ts'
import { loadCommandConfig } from '../wiring/cluster-names.ts'
import { findPairOfCluster } from '../wiring/pair.ts'
import { openLocalState } from '../wiring/world.ts'
import { openRunHistory } from './team-history.ts'

interface NoteTarget {
  readonly invocation: Invocation
  readonly world: World
  readonly chosen: ChosenStore
}

interface ResetContext extends NoteTarget {
  readonly store: BackupStoreReader
  readonly listing: BackupListing
  readonly present: ClusterIds & { readonly endpoints: readonly string[] }
  readonly signal: AbortSignal
}

const isStoreShared = ({ invocation, world, chosen }: ResetContext): boolean => {
  const config = loadCommandConfig(invocation)
  return Object.keys(config.settings.clusters ?? {}).some(
    (name) => name !== world.name && resolveConfiguredStore(config, name, process.cwd()) === chosen.where,
  )
}

/** Whether a broker is seen to run since before this time. A backup of that time with another id is then not its own. */
const hasBrokerSince = async ({ world, signal }: ResetContext, time: Instant): Promise<boolean> => {
  const nodes = await world.ports.platform.members(signal).catch(() => [])
  const brokers = nodes.filter(({ roles }) => roles.includes('broker'))
  return listKnownValues(brokers.map(({ startedAt }) => startedAt)).some((at) => at !== null && at < time)
}

/** Whether the cluster of this backup, which has another id, ran in this cluster's place. */
const isFormerCluster = async (context: ResetContext, last: EarlierState): Promise<boolean> => {
  const { endpoints, takenAt } = last
  const { invocation, world, store, listing, present, signal } = context
  const { settings } = world
  const own = [...present.endpoints, ...world.endpoints, ...settings.bootstrap]
  const hasOwnAddress = endpoints.some((address) => own.includes(address))
  // Two Kubernetes clusters may use the same names.
  if (isStoreShared(context)) return hasOwnAddress && !(await hasBrokerSince(context, takenAt))
  if (hasOwnAddress) return true
  const otherIds = new Set(listing.backups.map(({ cluster_id }) => cluster_id).filter((id) => id !== present.clusterId))
  if (otherIds.size > 1) return false

  // New hosts and a new managed cluster have new addresses too. Their clients create only the old topics again.
  const formerTopics = new Set(listUserTopics(last))
  const mayReplaceIt =
    invocation.options.store === undefined && listUserTopics(present).every((topic) => formerTopics.has(topic))
  if (mayReplaceIt && !(await hasBrokerSince(context, takenAt))) return true

  if (settings.platform.kind !== 'docker') return false
  const criteria = { isOnDocker: true, project: settings.platform.project }
  return areContainerAddresses({ store, criteria, signal }, endpoints)
}

/** Whether a finished run has filled the present topics with the data from before the reset. */
const hasRestoringRun = (
  runs: RunStore,
  { world, present }: ResetContext,
  { lastSeenAt }: FoundReset,
  pair: PairSettings | null,
): boolean => {
  const isRestored = listWholeRestores(runs).some(({ cluster, finishedAt, report }) => {
    const topics = report.partitions.map(({ topic, topicId }) => ({ name: topic, id: topicId }))
    // Without topic ids, only the name and the time tie a run to this cluster.
    const isIdentified = topics.every(({ id }) => id !== null) || (cluster === world.name && finishedAt > lastSeenAt)
    return (
      isIdentified && parseInstant(report.backedUpAt) <= lastSeenAt && sharesTopic({ clusterId: null, topics }, present)
    )
  })
  const isFailback = (run: string): boolean => {
    const { started, finished } = readRunSummary(runs, run)
    return (
      started?.cluster === pair?.name &&
      finished !== null &&
      isRunFinal(finished) &&
      parseInstant(finished.at) > lastSeenAt
    )
  }
  return (
    isRestored ||
    (pair?.primary.cluster === world.name &&
      runs.list().some((run) => isRunOfScenario(run, 'failback') && isFailback(run)))
  )
}

const isUndone = async (context: ResetContext, found: FoundReset, pair: PairSettings | null): Promise<boolean> => {
  const { invocation, world, store, present, signal } = context
  if (listUserTopics(present).length === 0) return false
  if (hasRestoringRun((await openLocalState(invocation.env)).store, context, found, pair)) return true

  const hasRecords = async () => {
    const chain = await openBackupChain(store, found.before.name, null, signal)
    return hasBackedUpRecords(
      world.ports.kafka,
      present,
      chain.map(({ manifest }) => manifest),
      signal,
    )
  }
  if (found.before.kind === 'backup' && (await hasRecords().catch(onKdrError(signal, () => false)))) return true
  return hasRestoringRun((await openRunHistory(invocation, { quick: true })).store, context, found, pair)
}

/** Compares the cluster with its earlier states. `found` is a reset without a note, and `reset` one that is open. */
export const compareTopics = async (context: ResetContext) => {
  const { invocation, world, store, listing, present, signal } = context
  const isFormer = world.kind === 'config' ? (last: EarlierState) => isFormerCluster(context, last) : null
  const request = { name: world.name, present, now: world.ports.clock.now(), isFormer }
  const search = await raceAbort(findReset(store, listing, request, signal), signal)
  if (search.found === null) return { ...search, reset: null }

  const pair = await findPairOfCluster(invocation, world.name)
  // The store has shown a reset. It stays open if kdr cannot find out whether it was undone.
  const undoing = raceAbort(isUndone(context, search.found, pair), signal)
  if (await undoing.catch(unlessAborted(invocation.interruption.signal, () => false))) return { ...search, reset: null }

  const { before } = search.found
  const reset: ClusterReset = {
    source: `${before.kind === 'backup' ? 'backup' : 'the saved state'} ${before.name}`,
    name: before.name,
    backup: before.kind === 'backup' ? before.name : null,
    formerClusterId: before.clusterId === present.clusterId ? null : before.clusterId,
    topics: listUserTopics(before),
    hasTopics: listUserTopics(present).length > 0,
    isInPair: pair !== null,
  }
  return { ...search, reset }
}

/**
 * Writes the note that the cluster's reset calls for, if it has had one. `ifOpen` is the note for a reset that is not
 * undone, and the result is that reset. Throws `cluster-not-seen`, and the errors of Kafka and the store.
 */
export const noteReset = (
  { invocation, world, chosen }: NoteTarget,
  ifOpen: 'noticed' | 'accepted' | null,
  signal: AbortSignal,
): Promise<ClusterReset | null> =>
  withStore(withoutOutageWait(chosen), async (store) => {
    const { clusterId, partitions, brokers, complete } = await world.ports.kafka.metadata(signal)
    if (!complete.known)
      throw new KdrError(`kdr cannot see all topics: ${complete.why}`, {
        code: 'cluster-not-seen',
        exit: 'unknown',
        hint: kdr('diagnose'),
      })
    const topics = partitions.topics.map(({ name, id }) => ({ name, id }))
    const present = { clusterId, topics, endpoints: brokers.map(({ endpoint }) => endpoint) }
    const listing = await scanBackupStore(store, signal)
    const { found, reset, notes } = await compareTopics({ invocation, world, chosen, store, listing, present, signal })

    const kind = reset === null ? 'restored' : ifOpen
    if (found === null || kind === null || (kind === 'noticed' && hasOpenNote(notes))) return reset
    if (kind === 'restored' && partitions.topics.some(({ isLoading }) => isLoading === true)) return reset
    const { user, host } = (await openLocalState(invocation.env)).actor
    const note = {
      at: world.ports.clock.now(),
      by: `${user}@${host}`,
      lastSeenAt: found.lastSeenAt,
      formerClusterId: found.before.clusterId,
      clusterId,
      topics: topics.filter(({ name }) => isUserTopic(name)),
    }
    await writeResetNote(store, { kind, ...note }, signal)
    return reset
  })

const NOTE_TIMEOUT_MS = seconds(15)

/**
 * Notes a reset after a backup or a restore. That work is done, so nothing here fails it: credentials may allow only
 * writing or only reading, and a diagnosis finds the reset or the restore without the note too.
 */
const tryNoteReset = (target: NoteTarget, ifOpen: 'noticed' | null): Promise<ClusterReset | null> => {
  const signal = target.world.ports.clock.deadline(NOTE_TIMEOUT_MS, target.invocation.interruption.signal)
  return raceAbort(noteReset(target, ifOpen, signal), signal).catch(() => null)
}

/** Tells other machines if these were the last topics that a reset had taken. A whole restore writes its own note. */
export const noteTopicRestore = async (target: NoteTarget, { outcome, exit }: RunResult): Promise<void> => {
  if (target.world.write !== null && isRunFinal({ outcome, exitCode: EXIT_CODES[exit].code }))
    await tryNoteReset(target, null)
}

/** Warns if a new backup or saved state lacks the data from before a reset. */
export const noteBackup = async (target: NoteTarget, what: 'backup' | 'saved state' = 'backup'): Promise<void> => {
  const reset = await tryNoteReset(target, 'noticed')
  if (reset !== null)
    printWrapped(
      target.invocation.terminal,
      advise`warning: ${describeReset(reset)}. The new ${what} lacks that data; ${kdr('diagnose')} lists your choices`,
    )
}
