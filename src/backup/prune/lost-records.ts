// Finds the backups that have records which their cluster has lost. A later backup of the same topic is no copy of
// those records, so the prune keeps their chains until a restore or the operator's word.
import { groupBy, joinTruncated } from '../../collections.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { parseInstant } from '../../units.ts'
import { findTruncatedTopics } from '../choose/truncations.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { isOpenReset, listNotedLosses } from '../resets/noted-losses.ts'
import { type ResetNote, readAllNotes } from '../resets/notes.ts'
import { isUserTopic } from '../resets/states.ts'

/** A backup whose chain stays because of a loss. */
export interface LossHold {
  readonly backup: string
  readonly why: Message
  readonly isOpenReset: boolean
  /** The hold ends if --forget-topic names all these topics. With null, that flag does not end it. */
  readonly topics: readonly { readonly topic: string; readonly id: string | null }[] | null
}

const holdLostRecords = (backup: string, topics: LossHold['topics']): LossHold => {
  const of = topics === null ? '' : ` of ${joinTruncated(topics.map(({ topic }) => topic))}`
  return { backup, topics, isOpenReset: false, why: `it has records${of} that the cluster has lost` }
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
  const mentionedAt = new Map(
    notes
      .filter(({ kind, lacking }) => kind === 'truncated' || (kind === 'restored' && lacking === undefined))
      .sort((one, other) => one.lastSeenAt - other.lastSeenAt)
      .flatMap((note) => (note.truncation ?? note).topics.map(({ name }) => [name, note.lastSeenAt] as const)),
  )
  const unnoted = (await findTruncatedTopics(store, backups, Number.POSITIVE_INFINITY, signal)).filter(
    ({ topic, last }) => isUserTopic(topic) && (mentionedAt.get(topic) ?? 0) < parseInstant(last.date),
  )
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
  const holds = listNotedLosses(notes, backups).flatMap((loss): LossHold | [] => {
    const { lacking, clusterId } = loss.note
    if (lacking !== undefined) {
      // A cluster without backups here, such as one for a trial, has not taken the place of the old one.
      if (!backups.some(({ cluster_id }) => cluster_id === clusterId)) return []
      const why = `it has records of ${joinTruncated(lacking)} that a restore has not brought back`
      return { backup: loss.backup.name, why, isOpenReset: false, topics: null }
    }
    const topics = loss.note.truncation?.topics.map(({ name, id }) => ({ topic: name, id })) ?? null
    if (!isOpenReset(loss)) return holdLostRecords(loss.backup.name, topics)
    const why = advise`it has the data from before a reset that is still open; see ${kdr('diagnose')}`
    return { backup: loss.backup.name, why, isOpenReset: true, topics: null }
  })
  for (const [id, own] of groupBy(backups, ({ cluster_id }) => cluster_id)) {
    const ownNotes = notes.filter(({ clusterId }) => clusterId === id)
    holds.push(...(await findUnnotedHolds(store, own, ownNotes, signal)))
  }
  return holds.sort((one, other) => Number(other.isOpenReset) - Number(one.isOpenReset))
}
