// The task that records a finished restore in the backup store. Its note ends the pause of kdr protect, and tells
// other machines that the cluster has its data again. The records are restored by then, so a store that refuses the
// note only leaves a to-do.

import { isUserTopic } from '../../backup/history/cluster-states.ts'
import { findNewerBackup } from '../../backup/history/newer-backup.ts'
import { getRestoredUntil, type RestoreNote, readRestoreNotes } from '../../backup/history/notes.ts'
import { isSavedCopy } from '../../backup/read/chain-ids.ts'
import { listTopicsLeftOutOfBackup } from '../../backup/read/topic-selection.ts'
import { describeLoadedLogs, type LoadedLogs } from '../../backup/resets/loaded-topics.ts'
import { DEFAULT_RESTORE_OPTIONS } from '../../backup/restore/options.ts'
import { type RestoreTopicOptions, selectTopicsToRestore } from '../../backup/restore/select-topics.ts'
import { writeResetNote } from '../../backup/store/reset-notes.ts'
import { compact, joinTruncated } from '../../collections.ts'
import { createReceipt, perform, type TaskResolution } from '../../engine/task.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { kdr, type Message } from '../../model/advice.ts'
import { explainUnread, findTopicId, hasFacts, type SurveyWith } from '../../model/facts.ts'
import { formatRunId } from '../../model/run-id.ts'
import { raceAbort } from '../../ports/async.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { minutes, parseInstant, seconds } from '../../units.ts'
import type { RestoreComparison } from './comparison.ts'
import { findTargetExtent, openChosenChain, type RestoreContext, readChosenMetadata, restoresData } from './context.ts'

export type StoreOpener = () => Promise<{ readonly store: BackupStore }>

const RESTORE_NOTE_TIMEOUT_MS = seconds(30)

/** Uses the store for work that must not hold up a recovery, even if the store is down. */
export const useStoreBriefly = <T>(
  { clock }: ReadWorld,
  openStore: StoreOpener,
  use: (store: BackupStore, signal: AbortSignal) => Promise<T>,
): Promise<T> => {
  const signal = clock.deadline(RESTORE_NOTE_TIMEOUT_MS)
  return raceAbort(
    openStore().then(({ store }) => use(store, signal)),
    signal,
  )
}

export const formatBackupCommand = ({ options }: Pick<RestoreContext, 'options'>): Message =>
  kdr('backup', 'create', '--store', options.store)

interface FinishedRestore extends Pick<RestoreNote, 'clusterId' | 'formerClusterId'> {
  readonly topics: readonly {
    readonly name: string
    readonly id: string | null
    readonly end: number
    /** Null or missing if kdr 0.8.0 or older has restored the topic. */
    readonly logs: LoadedLogs | null
  }[]
  readonly pending: readonly string[]
  /** The topics that an earlier restore, which this one completes, has left without all their records. */
  readonly leftShort: readonly string[]
  /** The time at which the restored records end, also those of that earlier restore. */
  readonly until: number
  /** Why kdr cannot tell whether this restore completes an earlier one. It writes no note then. */
  readonly unread: string | null
}

const readLatestNote = async (world: ReadWorld, openStore: StoreOpener, now: SurveyWith<'clusterId'>) => {
  // The survey's contents have only this run's topics, and the earlier note has only the others.
  const present = now.partitions.known
    ? { clusterId: now.clusterId.value, topics: now.partitions.value.topics }
    : await world.backup.topics(null, world.clock.deadline(minutes(1)))
  const notes = await useStoreBriefly(world, openStore, (store, signal) => readRestoreNotes(store, present, signal))
  return notes[0]
}

const resolveFinishedRestore = async (
  restore: RestoreContext,
  openStore: StoreOpener,
  world: ReadWorld,
): Promise<TaskResolution<FinishedRestore>> => {
  const [{ options }, plan] = [restore, restore.plan.value()]
  const manifest = (await openChosenChain(restore, world, world.clock.deadline(minutes(10)))).archives.at(-1)?.manifest
  if (!restoresData(restore) || options.topicPrefix !== null || manifest === undefined || isSavedCopy(manifest))
    return { nothing: 'this restore does not bring back the cluster' }

  const now = await world.survey(['partitions', 'contents'])
  if (!hasFacts(now, 'contents', 'clusterId')) return explainUnread(now, 'contents', 'clusterId')
  // The operator may have skipped the load and its verification.
  const isShort = plan.partitions.some((each) => {
    const extent = findTargetExtent(now, each)
    return extent !== null && extent.end < each.base + BigInt(each.records)
  })
  if (isShort) return { nothing: 'the restore is not finished' }

  const partitions = Map.groupBy(plan.partitions, ({ target }) => target)
  const metadata = await readChosenMetadata(restore, world)
  // The plan lacks some of these, such as the topics that an earlier run has opened to clients.
  const listNames = (choice: RestoreTopicOptions) =>
    selectTopicsToRestore(metadata.topics, choice, plan.reporterTopics).topics.map(({ name }) => name)
  const restored = new Set(listNames(options))
  const topics = [...restored].filter(isUserTopic).map((name) => ({
    name,
    id: findTopicId(now, name),
    ...describeLoadedLogs(partitions.get(name) ?? [], now.partitions.known ? now.partitions.value : undefined),
  }))
  const until = Math.min(parseInstant(restore.chosen.value().date), options.toTime ?? Number.POSITIVE_INFINITY)
  const common = {
    until,
    clusterId: now.clusterId.value,
    formerClusterId: manifest.cluster_id,
    unread: null,
    leftShort: [],
  }

  const pending = listNames({ ...DEFAULT_RESTORE_OPTIONS, topics: [] }).filter((name) => !restored.has(name))
  const isSelection = options.topics.length > 0 && pending.length > 0
  if (!isSelection && listTopicsLeftOutOfBackup(manifest).length === 0)
    return { target: { ...common, topics, pending } }

  // A restore of some topics counts only if an earlier restore has left them for later.
  let earlier: RestoreNote | undefined
  try {
    earlier = await readLatestNote(world, openStore, now)
  } catch (error) {
    return { target: { ...common, topics, pending, unread: errorMessage(error) } }
  }
  if (!earlier?.restore.pending.some((name) => restored.has(name))) return { nothing: 'only some topics are restored' }
  const kept = earlier.topics.flatMap(({ name, id, end = 0, logs = null }) =>
    restored.has(name) ? [] : [{ name, id, end, logs }],
  )
  const stillPending = earlier.restore.pending.filter((name) => !restored.has(name))
  const leftShort = (earlier.lacking ?? []).filter((name) => !restored.has(name))
  return {
    target: {
      ...common,
      topics: [...kept, ...topics],
      pending: stillPending,
      leftShort,
      until: Math.min(until, getRestoredUntil(earlier)),
    },
  }
}

/** Finds the backup with later records that this restore leaves behind. */
const searchNewerBackup = async (
  restore: RestoreContext,
  world: WriteWorld,
  openStore: StoreOpener,
  note: RestoreNote,
) => {
  const restored = { clusterId: note.formerClusterId, topics: (await readChosenMetadata(restore, world)).topics }
  const found = await useStoreBriefly(world, openStore, (store, signal) =>
    findNewerBackup(store, note, restored, signal),
  )
  if (found === undefined) return null
  const at = parseInstant(found.date)
  // Another cluster that was backed up during this run still has its records. Run ids sort by time.
  return note.clusterId !== note.formerClusterId && formatRunId(at, '', '') > world.run
    ? null
    : { backup: found.name, at }
}

interface NoteResult {
  /** Why this restore has not ended the pause of kdr protect. */
  readonly obstacle: string | null
  readonly newer?: string | undefined
  /** Why kdr could not look for a newer backup. */
  readonly unsearched?: string | undefined
}

const listRestoreNoteFollowUps = (restore: RestoreContext, { obstacle, newer, unsearched }: NoteResult) => {
  const { store } = restore.options
  return compact([
    obstacle !== null && adviseOnPause(restore, obstacle),
    newer !== undefined && {
      text: `${newer} has later records than kdr has restored, so its chain stays. To give them up, make a full backup, and run`,
      command: kdr('backup', 'prune', '--store', store, '--forget-chain', newer),
    },
    unsearched !== undefined && {
      text: `before the next prune, check whether a newer backup has records that you need. kdr could not (${unsearched})`,
      command: kdr('backup', 'list', '--store', store),
    },
  ])
}

/** Builds the task. A drill of a backup gives it no store. `getResult` is undefined if it had nothing to record. */
export const noteFinishedRestore = (
  restore: RestoreContext,
  comparison: RestoreComparison,
  openStore: StoreOpener | undefined,
) => {
  const receipt = createReceipt<NoteResult>()

  const step = perform<FinishedRestore, NoteResult>({
    id: 'note-restore',
    title: 'Record the restore in the backup store',
    why: 'Continuous backups pause when a cluster loses its data. This record lets them continue.',
    effect: 'probe',
    guards: [],
    brief: true,
    budget: { expected: seconds(1), deadline: minutes(10) },
    receipt,
    isRoutine: () => true,
    resolve: async (world) =>
      openStore === undefined ? { nothing: 'there is no store' } : resolveFinishedRestore(restore, openStore, world),
    preview: ({ unread }) =>
      unread === null
        ? 'write the ids of the cluster and its restored topics to the backup store'
        : 'leave the backup store unchanged, because kdr could not look for an earlier restore',
    act: async (world, { pending, topics, clusterId, formerClusterId, unread, leftShort, until }, stepSignal) => {
      if (unread !== null) return { obstacle: `kdr could not look for an earlier restore (${unread})` }
      // A topic that a restore with other choices has opened stays as it is, so it may lack records of this backup.
      const { otherChoice } = restore.plan.value().earlier
      const lacking = [...leftShort, ...otherChoice, ...(await comparison.getLatest(world)).lacking]
      const [at, backedUpAt] = [world.clock.now(), parseInstant(restore.chosen.value().date)]
      const note: RestoreNote = {
        kind: 'restored',
        at,
        by: world.run,
        lastSeenAt: Math.max(at, backedUpAt),
        formerClusterId,
        clusterId,
        topics: topics.map(({ logs, ...topic }) => ({ ...topic, ...(logs && { logs }) })),
        restore: { backedUpAt, pending: [...pending], ...(until < backedUpAt && { until }) },
        ...(lacking.length > 0 && { lacking }),
      }
      const { newer, unsearched } = await searchNewerBackup(restore, world, openStore as StoreOpener, note).then(
        (found) => ({ newer: found, unsearched: undefined }),
        unlessAborted(stepSignal, (error) => ({ newer: null, unsearched: errorMessage(error) })),
      )
      const { reporterTopics } = restore.plan.value()
      if (reporterTopics.length > 0) note.restore.reporterTopics = [...reporterTopics]
      if (newer !== null) note.restore.newer = newer
      if (unsearched !== undefined) note.restore.unsearched = true
      const write = async (store: BackupStore, signal: AbortSignal) => {
        // A resume must not date the note after a later loss.
        const notes = await readRestoreNotes(store, note, signal)
        if (!notes.some(({ by }) => by === note.by)) await writeResetNote(store, note, signal)
        return pending.length === 0 ? null : `the records of ${joinTruncated(pending)} are not restored yet`
      }
      const describeFailure = (error: unknown) =>
        `kdr could not record the restore in the store (${errorMessage(error)})`
      const writing = useStoreBriefly(world, openStore as StoreOpener, write)
      return {
        obstacle: await writing.catch(unlessAborted(stepSignal, describeFailure)),
        newer: newer?.backup,
        unsearched,
      }
    },
    summary: ({ obstacle }) => obstacle ?? 'the backup store has a record of this restore',
    followUps: () => (receipt.value ? listRestoreNoteFollowUps(restore, receipt.value) : []),
  })
  return { step, getResult: () => receipt.value }
}

export const adviseOnPause = (restore: Pick<RestoreContext, 'options'>, obstacle: string) => ({
  text: `continuous backups may stay paused, because ${obstacle}. To let them continue with the cluster as it is`,
  command: formatBackupCommand(restore),
})
