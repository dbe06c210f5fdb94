// Reads from the notes of a store which records are back in a cluster: by a restore, by a recovery, or by themselves.
import { unique } from '../../collections.ts'
import type { ResetNote } from '../store/reset-notes.ts'
import { listLeftTopics } from './noted-losses.ts'
import { getRestoredUntil } from './notes.ts'

/** A topic that a note says is back. Without an id, any topic of that name counts as this one. */
export type RestoredTopic = Pick<ResetNote['topics'][number], 'name' | 'id' | 'logs'>

/** A note that says that records are back: their topics, and the clusters whose backups can have them. */
export interface NotedReturn {
  readonly note: ResetNote
  readonly topics: readonly RestoredTopic[]
  readonly clusters: readonly (string | null)[]
  /** The later restores that have brought back the same state again. */
  readonly repeats: readonly ResetNote[]
}

const toNotedReturn = (note: ResetNote, notes: readonly ResetNote[]): NotedReturn | [] => {
  const { kind, closes, clusterId, formerClusterId } = note
  if (kind === 'loaded') return { note, topics: note.topics, clusters: [clusterId], repeats: [] }
  if (kind === 'restored') {
    // The cluster may have been lost again before its first backup, and rebuilt under yet another id.
    const repeats = notes.filter(
      (other) =>
        other.kind === 'restored' &&
        other.at > note.at &&
        other.formerClusterId === formerClusterId &&
        getRestoredUntil(other) >= getRestoredUntil(note),
    )
    return { note, topics: note.topics, clusters: unique([note, ...repeats].map((each) => each.clusterId)), repeats }
  }
  if (closes?.why !== 'restored') return []
  const losses = notes.filter(({ at, lastSeenAt }) => at === closes.at && lastSeenAt === note.lastSeenAt)
  const names = losses.flatMap((loss) =>
    loss.kind === 'restored' ? listLeftTopics(loss) : (loss.truncation ?? loss).topics.map(({ name }) => name),
  )
  const ids = new Map(note.topics.map(({ name, id }) => [name, id]))
  const topics = names.map((name) => ({ name, id: ids.get(name) ?? null }))
  // The old disks bring back the former cluster id.
  const hasOldDisks = losses.some((loss) => loss.kind === 'noticed')
  return { note, topics, clusters: hasOldDisks ? [clusterId, formerClusterId] : [clusterId], repeats: [] }
}

export const listNotedReturns = (notes: readonly ResetNote[]): readonly NotedReturn[] =>
  notes.flatMap((note) => toNotedReturn(note, notes))
