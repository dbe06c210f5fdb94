// Writes the notes about lost data, for the commands that write to the backup store anyway. compare.ts finds the losses.

import {
  type EarlierState,
  isUserTopic,
  listUserTopics,
  readBackupState,
  selectStateBackups,
  sharesTopic,
} from '../../backup/history/cluster-states.ts'
import { hasFormerIds, listOpenIdChanges } from '../../backup/history/noted-losses.ts'
import { hasWitness, listSettlingNotes, selectClusterNotes } from '../../backup/history/notes.ts'
import { scanBackupStore } from '../../backup/read/catalog.ts'
import { getGeneration } from '../../backup/read/chain-ids.ts'
import { describeLoadedLogs } from '../../backup/resets/loaded-topics.ts'
import { mayBeBack, type ReturnedLog } from '../../backup/resets/returned-records.ts'
import { type ClosingReason, type ResetNote, writeResetNote } from '../../backup/store/reset-notes.ts'
import { compact, omitUndefined, pick, unique } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { NO_DELETIONS, type TopicDeletions } from '../../judgement/deleted-topics.ts'
import { kdr } from '../../model/advice.ts'
import { raceAbort } from '../../ports/async.ts'
import { type Instant, parseInstant, seconds } from '../../units.ts'
import {
  checkBackedUpTopics,
  compareTopics,
  judgeRestoringRuns,
  type ResetContext,
  type ResetTarget,
} from './compare.ts'
import { findRecentDeletions } from './deletions.ts'

type Comparison = Awaited<ReturnType<typeof compareTopics>>
type NewNote = Omit<ResetNote, 'by'>

/** Why kdr looks. With `acceptance`, the operator gives up what is lost. */
type Occasion = 'backup' | 'restore' | 'acceptance' | 'check'

/** `isCompared`: the newest backup has the returned logs, or kdr has just compared it with them. */
const toClosingNote = (loss: ResetNote, why: ClosingReason, at: Instant, isCompared: boolean): NewNote => ({
  ...pick(loss, ['lastSeenAt', 'formerClusterId', 'clusterId']),
  kind: 'closed',
  at,
  topics: [],
  closes: { at: loss.at, why, ...(why === 'restored' && isCompared && { isAfterBackup: true }) },
})

/** Adds the topics that have their records back, so that the prune waits for a backup of these very ids. */
const withReturnedTopics = (closing: NewNote, { truncation }: ResetNote, { table }: ResetContext): NewNote => {
  const names = closing.closes?.why === 'restored' ? (truncation?.topics ?? []) : []
  return { ...closing, topics: names.map(({ name }) => ({ name, id: table.topic(name)?.id ?? null })) }
}

const listTruncationNotes = (
  context: ResetContext,
  { truncations, unread }: Comparison,
  occasion: Occasion,
  at: Instant,
): readonly NewNote[] =>
  truncations.flatMap(({ note, isNoted, closing }) => {
    const why = occasion === 'acceptance' && closing !== 'restored' ? 'accepted' : closing
    if (why === 'restored' && !isNoted) return []
    return compact([
      !isNoted && note,
      why !== null &&
        withReturnedTopics(toClosingNote(note, why, at, occasion === 'backup' || unread === null), note, context),
    ])
  })

/**
 * Lists the topics whose return after a reset is not proven, so that their backup stays. Returns null if a leader has
 * not answered. If a restore `isVerified` by its journal, Kafka may have expired or compacted its records since. A
 * deleted topic does not count, because the prune keeps its last backup anyway.
 */
const listUnprovenTopics = async (
  context: ResetContext,
  before: EarlierState,
  isVerified: boolean,
): Promise<readonly string[] | null> => {
  if (before.kind !== 'backup') return []
  const logs = (await checkBackedUpTopics(context, before))?.logs
  if (logs === undefined) return isVerified ? [] : listUserTopics(before)
  if ([...logs.values()].flat().some(({ state }) => state === 'unread')) return null
  const isProven = (log: ReturnedLog) => (isVerified ? mayBeBack(log) : log.state === 'back')
  return [...logs].flatMap(([topic, own]) =>
    context.table.topic(topic) === undefined || own.every(isProven) ? [] : topic,
  )
}

const listNewIdNotes = async (
  context: ResetContext,
  { found, hasNewIds, notes, unread }: Comparison,
  occasion: Occasion,
  at: Instant,
): Promise<readonly NewNote[]> => {
  const { present, table } = context
  const { clusterId } = present
  const open = listOpenIdChanges(notes)
  if (!hasNewIds && table.topics.some(({ isLoading }) => isLoading === true)) return []
  if (found === null) {
    // The old disks are back, or a wrong clock has dated the restore before the loss. Logs that the old disks lack get a
    // note of their own, so kdr must have read them all.
    const isOver = (note: ResetNote) =>
      (hasFormerIds(note, present) && unread === null) ||
      (note.clusterId === clusterId &&
        listSettlingNotes(selectClusterNotes(notes, present), note.lastSeenAt).length > 0)
    return open.filter(isOver).map((note) => toClosingNote(note, 'restored', at, occasion === 'backup'))
  }

  const { lastSeenAt, before } = found
  const topics = present.topics.filter(({ name }) => isUserTopic(name))
  const note = { at, lastSeenAt, formerClusterId: before.clusterId, clusterId, topics }
  if (!hasNewIds) {
    // The restore has written no note of its own, for example with credentials that may only read.
    const { isPartial, restoredAt } = await judgeRestoringRuns(context, found)
    const lacking = isPartial
      ? listUserTopics(before)
      : await listUnprovenTopics(context, before, restoredAt !== undefined)
    if (lacking === null) return []
    return [
      {
        kind: 'restored',
        ...note,
        ...omitUndefined({ restoredAt }),
        ...(lacking.length > 0 && { lacking: [...lacking] }),
      },
    ]
  }
  if (occasion === 'acceptance') return [{ kind: 'accepted', ...note }]
  const isNoted = open.some((each) => each.clusterId === clusterId && each.lastSeenAt >= lastSeenAt)
  return isNoted || occasion === 'restore' ? [] : [{ kind: 'noticed', ...note }]
}

/** Notes how far a restore has filled some topics, so that kdr sees a loss before their next backup. */
const listLoadNotes = (
  { loaded }: ResetTarget,
  clusterId: string | null,
  table: ResetContext['table'],
  at: Instant,
): readonly NewNote[] => {
  const topics = [...Map.groupBy(loaded?.partitions ?? [], ({ target }) => target)].flatMap(([name, partitions]) => {
    const topic = table.topic(name)
    if (topic === undefined || !isUserTopic(name)) return []
    const former = loaded?.formers?.get(name)
    // Under the old id, the note would replace the backups as the baseline before kdr has compared the logs with them.
    if (loaded?.isEarly && (topic.id === null || topic.id === former?.id)) return []
    const found = loaded?.origins?.get(name)
    const origin = found && {
      source: found.sources[0] ?? '',
      otherSources: found.sources.slice(1),
      ...omitUndefined({ recipe: found.recipe }),
    }
    return { name, id: topic.id, ...describeLoadedLogs(partitions, table), ...omitUndefined({ former, origin }) }
  })
  if (loaded === undefined || topics.length === 0) return []
  const allSources = unique([...(loaded.origins?.values() ?? [])].flatMap((origin) => origin.sources))
  const otherSources = allSources.filter((name) => name !== loaded.backup)
  const sources = { source: loaded.backup, ...(otherSources.length > 0 && { otherSources }) }
  return [{ kind: 'loaded', at, lastSeenAt: at, formerClusterId: clusterId, clusterId, topics, ...sources }]
}

const MAX_WITNESS_TOPICS = 100
const DELETIONS_TIMEOUT_MS = seconds(5)

/**
 * Notes topic ids that the last backup lacks: those that its --topic has left out, or those that a restore has just
 * loaded. Without them, deleting the backup's other topics would look like a reset.
 */
const listWitnessNotes = async (
  { store, listing, present, loaded, signal }: ResetContext,
  { notes }: Comparison,
  at: Instant,
): Promise<readonly NewNote[]> => {
  const { clusterId } = present
  const last = selectStateBackups(listing.backups).findLast(({ cluster_id }) => cluster_id === clusterId)
  if (last === undefined || (loaded === undefined && getGeneration(last) > 0)) return []
  const state = await readBackupState(store, last.name, signal)
  const saved = new Set(state.topics.map(({ id }) => id))
  const names = loaded && new Set(loaded.partitions.map(({ target }) => target))
  const topics = present.topics
    .filter(({ name, id }) => id !== null && !saved.has(id) && (names?.has(name) ?? true))
    .slice(0, MAX_WITNESS_TOPICS)
  const isNoted = hasWitness(notes, { clusterId, topics })
  if (isNoted || topics.length === 0 || !sharesTopic(state, present)) return []
  return [{ kind: 'seen', at, lastSeenAt: parseInstant(last.date), formerClusterId: clusterId, clusterId, topics }]
}

/**
 * Writes the notes that the cluster's losses call for, and returns the losses that were open. Throws
 * `cluster-not-seen`, and the errors of Kafka and the store.
 */
export const noteLosses = (
  target: ResetTarget,
  occasion: Occasion,
  signal: AbortSignal,
): Promise<Pick<Comparison, 'reset' | 'smallLoss' | 'unread'> & { readonly deletions: TopicDeletions }> =>
  target.access.withoutOutageWait().use(async (store) => {
    const { clock, kafka } = target.world.ports
    const at = clock.now()
    const listing = await scanBackupStore(store, signal)
    const { clusterId, partitions: table, brokers, complete } = await kafka.metadata(signal)
    const { user, host } = (await target.ports.openLocalState()).actor
    const write = async (notes: readonly NewNote[]) => {
      for (const note of notes) await writeResetNote(store, { ...note, by: `${user}@${host}` }, signal)
    }
    // The next recovery and the prune depend on the note of a load, so it must not wait for a comparison that may fail.
    await write(listLoadNotes(target, clusterId, table, at))
    if (target.loaded?.isEarly) return { reset: null, smallLoss: null, unread: null, deletions: NO_DELETIONS }
    if (!complete.known)
      throw new KdrError(`kdr cannot see all topics: ${complete.why}`, {
        code: 'cluster-not-seen',
        exit: 'unknown',
        hint: kdr('diagnose'),
      })
    const topics = table.topics.map(({ name, id }) => ({ name, id }))
    const present = { clusterId, topics, endpoints: brokers.map(({ endpoint }) => endpoint) }
    const after = occasion === 'backup' || occasion === 'restore' ? occasion : undefined
    const context = { ...target, store, listing, present, table, after, signal }
    const comparison = await compareTopics(context, target.loaded && at)

    await write([
      // A reset may end only after the note of the logs that its old disks lack.
      ...listTruncationNotes(context, comparison, occasion, at),
      ...(await listNewIdNotes(context, comparison, occasion, at)),
    ])
    if (occasion === 'backup' || target.loaded) await write(await listWitnessNotes(context, comparison, at))

    const deletions =
      occasion === 'restore' ? NO_DELETIONS : await findRecentDeletions(context, comparison, DELETIONS_TIMEOUT_MS)
    const givenUp = occasion === 'acceptance' ? deletions.topics.flatMap(({ lives }) => lives) : []
    if (givenUp.length > 0)
      await write([{ kind: 'given-up', at, lastSeenAt: at, formerClusterId: clusterId, clusterId, topics: givenUp }])
    return { ...comparison, deletions }
  })

const NOTE_TIMEOUT_MS = seconds(15)

/**
 * Notes the losses beside other work, and returns null if it cannot. Nothing here fails that work: credentials may
 * allow only writing or only reading, and the prune also compares the backups with each other.
 */
export const tryNoteLosses = (target: ResetTarget, occasion: Occasion, until = target.interrupt) => {
  const signal = target.world.ports.clock.deadline(NOTE_TIMEOUT_MS, until)
  return raceAbort(noteLosses(target, occasion, signal), signal).catch(() => null)
}
