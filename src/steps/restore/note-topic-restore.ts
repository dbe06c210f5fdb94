// The tasks that note a restore of only some topics, data or metadata in the store. The first names the sources right
// after the load, in case the run never ends. The second ends the run, which may have brought back the last part of a
// loss. It tells other machines if so, and the operator if only the records are back.

import { listStoredPartitions } from '../../backup/read/stored-partitions.ts'
import { describeFormerTopics, type TopicLoad } from '../../backup/resets/loaded-topics.ts'
import { unique } from '../../collections.ts'
import { createReceipt, perform, type Task } from '../../engine/task.ts'
import { type ClusterReset, formatAccessRestore } from '../../judgement/store-evidence.ts'
import { kdr, type Message } from '../../model/advice.ts'
import { type FollowUp, shortfall } from '../../model/verdict.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { type Instant, minutes, seconds } from '../../units.ts'
import type { RestoreComparison } from './comparison.ts'
import { openChosenChain, type RestoreContext, restoresData } from './context.ts'

/**
 * Notes in the store what was loaded and which losses are over, and returns the reset that stays open. Returns null
 * after a failure.
 */
export type TopicRestoreNoter = (loaded: TopicLoad) => Promise<{ readonly reset: ClusterReset | null } | null>

interface NoteResult {
  readonly isCompared: boolean
  /** Set if all records of this backup are back after a reset, but not its metadata. */
  readonly remainder: { readonly backup: string; readonly lacks: string } | null
}

const listTopicNoteFollowUps = (
  restore: RestoreContext,
  { backup, lacks }: NonNullable<NoteResult['remainder']>,
): readonly FollowUp<Message>[] => {
  if (!restoresData(restore))
    return [
      { text: `the reset stays open, because ${lacks}. To do without that`, command: kdr('assess', '--accept-reset') },
    ]
  const text = `since the reset, ${lacks}. To restore ACLs and quotas, and get the commands for the rest`
  return [{ text, command: formatAccessRestore(backup) }]
}

const NOTE_LOAD_TASK_ID = 'note-load'

/** A whole restore has a note of its own, and so has one with a prefix. */
const needsLoadNote = ({ options: { topics, topicPrefix, what } }: RestoreContext): boolean =>
  topicPrefix === null && (topics.length > 0 || what !== 'all')

const describeTopicLoad = async (
  restore: RestoreContext,
  world: ReadWorld,
  toTime: Instant | null,
  signal: AbortSignal,
): Promise<TopicLoad> => {
  const partitions = restoresData(restore) ? restore.plan.value().partitions : []
  const { archives } = await openChosenChain(restore, world, signal)
  const sources = listStoredPartitions(archives, unique(partitions.map(({ topic }) => topic)))
  return { backup: restore.chosen.value().name, partitions, formers: describeFormerTopics(partitions, sources, toTime) }
}

/** Builds the task that follows the load. A topic looks finished to a later recovery once it has its settings. */
export const noteLoadedRecords = (
  restore: RestoreContext,
  note: TopicRestoreNoter | undefined,
  toTime = restore.options.toTime,
): readonly Task[] => {
  if (note === undefined || !needsLoadNote(restore) || !restoresData(restore)) return []
  const step = perform<{ readonly store: string }, boolean>({
    id: NOTE_LOAD_TASK_ID,
    title: 'Note where the loaded records come from',
    why: 'Until a backup has the new topic, the prune must keep its sources, and a second recovery needs them.',
    effect: 'probe',
    guards: [],
    brief: true,
    budget: { expected: seconds(1), deadline: minutes(10) },
    // The last task of the run tries again, and reports a failure.
    isRoutine: () => true,
    // By the time of a resume, another topic may have this name.
    resolve: async ({ incident }) =>
      incident.listChanges(NOTE_LOAD_TASK_ID).some(({ isOwn, isDone }) => isOwn && isDone)
        ? { nothing: 'this run has already noted its load' }
        : { target: { store: restore.options.store } },
    preview: () => 'note the sources of the loaded records in the backup store',
    act: async (world, _, signal) =>
      (await note({ ...(await describeTopicLoad(restore, world, toTime, signal)), isEarly: true })) !== null,
    summary: (isNoted) => (isNoted ? 'the backup store has the note' : 'kdr could not write the note'),
  })
  return [step]
}

/**
 * Builds the last task. It must come before that of note-restore.ts, whose note ends a reset by the records alone. A
 * recovery passes its `toTime`, because it has cut the records before the restore gets them.
 */
export const noteTopicRestore = (
  restore: RestoreContext,
  comparison: RestoreComparison,
  note: TopicRestoreNoter | undefined,
  toTime = restore.options.toTime,
): readonly Task[] => {
  const { store, isTopicRecovery } = restore.options
  if (note === undefined || !needsLoadNote(restore)) return []

  const receipt = createReceipt<NoteResult>()
  const step = perform<{ readonly store: string }, NoteResult>({
    id: 'note-topic-restore',
    title: 'Check whether this restore ends an earlier loss',
    why: 'A cluster that has lost all its topics may also have lost its ACLs, users, quotas and broker settings.',
    effect: 'probe',
    guards: [],
    brief: true,
    budget: { expected: seconds(1), deadline: minutes(10) },
    receipt,
    isRoutine: () => receipt.value?.isCompared !== false,
    // A recovery has replaced the topic, and only its note tells the next one where the records come from.
    resolve: async (world) =>
      !isTopicRecovery && (await comparison.getLatest(world)).lacking.length > 0
        ? { nothing: 'this restore lacks records' }
        : { target: { store } },
    preview: () => 'note in the backup store which losses are over',
    act: async (world, _, signal) => {
      const reset = (await note(await describeTopicLoad(restore, world, toTime, signal)))?.reset
      return {
        isCompared: reset !== undefined,
        remainder: reset?.lacks ? { backup: reset.name, lacks: reset.lacks } : null,
      }
    },
    summary: ({ isCompared, remainder }) =>
      remainder?.lacks ??
      (isCompared
        ? 'compared with the backup store'
        : 'not compared with the backup store: kdr cannot see the whole cluster, or write to the store'),
    // The operator of kdr backup restore has chosen the parts, but kdr recover topic has no such choice.
    shortfalls: () =>
      receipt.value?.remainder && isTopicRecovery ? [shortfall('not-restored', receipt.value.remainder.lacks)] : [],
    followUps: () => (receipt.value?.remainder ? listTopicNoteFollowUps(restore, receipt.value.remainder) : []),
  })
  return [step]
}
