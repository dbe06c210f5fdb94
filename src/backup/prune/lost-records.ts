// Finds the backups that have records which their cluster has lost. A later backup of the same topic is no copy of
// those records, so the prune keeps their chains until a restore or the operator's word.
import { compact, groupBy, joinTruncated } from '../../collections.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { parseInstant } from '../../units.ts'
import { findTruncatedTopics, isNotedAgainst } from '../choose/truncations.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { linkBackups } from '../read/links.ts'
import { isOpenReset, listNotedLosses, type NotedLoss } from '../resets/noted-losses.ts'
import { getRestoredUntil, listSettlingNotes, type ResetNote, readAllNotes } from '../resets/notes.ts'
import { isUserTopic, selectStateBackups } from '../resets/states.ts'

/** A backup whose chain stays because of a loss. */
export interface LossHold {
  readonly backup: string
  readonly why: Message
  readonly isOpenReset: boolean
  /** The hold ends if --forget-topic names all these topics. With null, that flag does not end it. */
  readonly topics: readonly { readonly topic: string; readonly id: string | null }[] | null
  /** The topics that a restore has left for later. The hold ends if --forget-topic has their own names. */
  readonly deferred?: readonly string[]
}

const holdLostRecords = (backup: string, topics: LossHold['topics']): LossHold => {
  const of = topics === null ? '' : ` of ${joinTruncated(topics.map(({ topic }) => topic))}`
  return { backup, topics, isOpenReset: false, why: `it has records${of} that the cluster has lost` }
}

/** Lists the later restores into the same cluster that have used a backup from before this one. */
const listLaterRestores = (note: ResetNote, notes: readonly ResetNote[]): readonly ResetNote[] =>
  listSettlingNotes(notes, note.lastSeenAt).filter(({ restore, clusterId }) => restore && clusterId === note.clusterId)

const holdUnrestoredTopics = ({ note, backup }: NotedLoss, notes: readonly ResetNote[]): LossHold => {
  const later = listLaterRestores(note, notes)
  const deferred = (note.restore?.pending ?? []).filter((topic) =>
    later.every(({ restore }) => restore?.pending.includes(topic)),
  )
  const why = `it has records of ${joinTruncated([...(note.lacking ?? []), ...deferred])} that a restore has not brought back`
  return { backup: backup.name, why, isOpenReset: false, topics: note.lacking ? null : [], deferred }
}

/** Lists the backups that a restore has left behind. If its search has failed, every newer backup may be one. */
const listNewerBackups = (note: ResetNote, backups: readonly BackupManifest[]) =>
  note.restore?.unsearched
    ? selectStateBackups(backups)
        .filter(({ cluster_id }) => cluster_id === note.formerClusterId)
        .map(({ name, date }) => ({ backup: name, at: parseInstant(date) }))
        .filter(({ at }) => at > getRestoredUntil(note) && at <= note.lastSeenAt)
    : compact([note.restore?.newer])

const holdNewerBackups = (
  note: ResetNote,
  notes: readonly ResetNote[],
  backups: readonly BackupManifest[],
): readonly LossHold[] => {
  const restoredUntil = Math.max(...listLaterRestores(note, notes).map(getRestoredUntil))
  const newer = listNewerBackups(note, backups).filter(({ at }) => at > restoredUntil)
  if (newer.length === 0) return []
  const { findStandIn } = linkBackups({ backups, damaged: [] })
  const why = `it ${note.restore?.unsearched ? 'may have' : 'has'} newer records than a restore has brought back`
  return newer.map(({ backup }) => ({
    backup: findStandIn(backup)?.name ?? backup,
    why,
    isOpenReset: false,
    topics: null,
  }))
}

/**
 * Finds the truncations between two backups that no note mentions, for example because an older kdr has made those
 * backups. The later backup stays too, because without it the next prune would not see the loss.
 */
const findUnnotedHolds = async (
  store: BackupStoreReader,
  backups: readonly BackupManifest[],
  notes: readonly ResetNote[],
  signal: AbortSignal,
): Promise<readonly LossHold[]> => {
  const mentions = notes
    .filter(({ kind, lacking }) => kind === 'truncated' || (kind === 'restored' && lacking === undefined))
    .map((note) => ({ note, topics: new Set((note.truncation ?? note).topics.map(({ name }) => name)) }))
  const unnoted = (await findTruncatedTopics(store, backups, Number.POSITIVE_INFINITY, signal)).filter((found) => {
    const { topic, last, next } = found
    // A note counts only if it is about the longer log. A restore must have brought that log back to its end.
    const covers = (note: ResetNote) =>
      note.kind === 'truncated'
        ? isNotedAgainst(note, found)
        : getRestoredUntil(note) >= parseInstant(last.date) &&
          (note.restore?.backedUpAt ?? note.lastSeenAt) < parseInstant(next.date)
    return isUserTopic(topic) && !mentions.some(({ note, topics }) => topics.has(topic) && covers(note))
  })
  return [...groupBy(unnoted, ({ last }) => last.name)].flatMap(([name, found]) => {
    const topics = found.map(({ topic, topicId }) => ({ topic, id: topicId }))
    const hold = holdLostRecords(name, topics)
    return [hold, { ...hold, backup: found[0]?.next.name ?? name, why: `it shows that records of ${name} were lost` }]
  })
}

/** Lists the holds, those of open resets first. Throws the store's errors: an unread note may be such a reset. */
export const findLossHolds = async (
  store: BackupStoreReader,
  backups: readonly BackupManifest[],
  signal: AbortSignal,
): Promise<readonly LossHold[]> => {
  const notes = await readAllNotes(store, signal)
  // A cluster without backups here, such as one for a trial, has not taken the place of the old one.
  const hasBackups = ({ clusterId }: ResetNote) => backups.some(({ cluster_id }) => cluster_id === clusterId)
  const holds = listNotedLosses(notes, backups).flatMap((loss): LossHold | [] => {
    if (loss.note.kind === 'restored') return hasBackups(loss.note) ? holdUnrestoredTopics(loss, notes) : []
    const topics = loss.note.truncation?.topics.map(({ name, id }) => ({ topic: name, id })) ?? null
    if (!isOpenReset(loss)) return holdLostRecords(loss.backup.name, topics)
    const why = advise`it has the data from before a reset that is still open; see ${kdr('diagnose')}`
    return { backup: loss.backup.name, why, isOpenReset: true, topics: null }
  })
  holds.push(...notes.filter(hasBackups).flatMap((note) => holdNewerBackups(note, notes, backups)))
  for (const [id, own] of groupBy(backups, ({ cluster_id }) => cluster_id)) {
    const ownNotes = notes.filter(({ clusterId }) => clusterId === id)
    holds.push(...(await findUnnotedHolds(store, own, ownNotes, signal)))
  }
  return holds.sort((one, other) => Number(other.isOpenReset) - Number(one.isOpenReset))
}
