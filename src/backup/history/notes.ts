// Says what the notes of a store mean. Only the files of this folder decide by the kind of a note, so that the
// diagnosis, the choice of a backup, a recovery, kdr protect and the prune read a note alike.
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type ResetNote, readAllNotes } from '../store/reset-notes.ts'
import { type ClusterIds, sharesTopic } from './cluster-states.ts'
import type { TopicIdentity } from './topic-states.ts'

/** Selects the notes that apply to the cluster with these ids. */
export const selectClusterNotes = (notes: readonly ResetNote[], cluster: ClusterIds): readonly ResetNote[] =>
  notes.filter(
    (note) => note.clusterId === cluster.clusterId && (note.kind !== 'restored' || sharesTopic(note, cluster)),
  )

/** Whether a restore or a recovery has written this note, with the topics that it has loaded. */
export const isLoadNote = ({ kind, restore }: ResetNote): boolean => kind === 'loaded' || restore !== undefined

/** Whether a restore or a recovery of some topics has written this note at this time. */
export const isTopicLoadAt = ({ kind, at }: ResetNote, time: number | undefined): boolean =>
  kind === 'loaded' && at === time

export type RestoreNote = ResetNote & { readonly restore: NonNullable<ResetNote['restore']> }

/** Returns the time up to which a note of the kind `restored` has brought the records back. */
export const getRestoredUntil = ({ restore, lastSeenAt }: ResetNote): number =>
  restore?.until ?? restore?.backedUpAt ?? lastSeenAt

/** Selects the notes of the finished restores into the cluster with these ids, newest first. */
export const selectRestoreNotes = (notes: readonly ResetNote[], cluster: ClusterIds): readonly RestoreNote[] =>
  selectClusterNotes(notes, cluster)
    .filter((note): note is RestoreNote => note.restore !== undefined)
    .sort((one, other) => other.at - one.at)

export const readRestoreNotes = async (store: BackupStoreReader, cluster: ClusterIds, signal: AbortSignal) =>
  selectRestoreNotes(await readAllNotes(store, signal), cluster)

/**
 * Lists the notes that have settled the reset after the state of the time `takenAt`. `lastSeenAt` is the time of the
 * very last state before that reset. The restore of a later backup does not bring the data back.
 */
export const listSettlingNotes = (
  notes: readonly ResetNote[],
  takenAt: number,
  lastSeenAt = takenAt,
): readonly ResetNote[] =>
  notes.filter(
    (note) =>
      (note.kind === 'restored' || note.kind === 'accepted') &&
      note.lastSeenAt >= takenAt &&
      (note.restore?.backedUpAt ?? 0) <= lastSeenAt,
  )

/**
 * Finds the note that has settled the end of a life. `seenAt` is the last time at which the life was seen.
 *
 * - `accepted`: the operator has given the life up, by itself or with a reset.
 * - `passed-over`: a whole restore has ended the incident without it.
 */
export const findSettlement = (
  notes: readonly ResetNote[],
  life: TopicIdentity & { readonly seenAt: number },
): { readonly how: 'accepted' | 'passed-over'; readonly at: number } | null => {
  const isNamed = ({ topics }: ResetNote) => topics.some(({ name, id }) => name === life.name && id === life.id)
  // The note of a reset settles only the topics before it, not those that the cluster had afterwards.
  const settling = listSettlingNotes(notes, life.seenAt).filter((note) => !isNamed(note))
  const acceptance =
    // Without an id, only the time tells a life from a later one of its name.
    notes.find((note) => note.kind === 'given-up' && isNamed(note) && (life.id !== null || life.seenAt <= note.at)) ??
    settling.find(({ kind }) => kind === 'accepted')
  if (acceptance !== undefined) return { how: 'accepted', at: acceptance.at }
  return settling[0] === undefined ? null : { how: 'passed-over', at: settling[0].at }
}

/** Whether a backup with --topic has noted one of these topics beside its own, by this time. */
export const hasWitness = (notes: readonly ResetNote[], cluster: ClusterIds, until = Infinity): boolean =>
  notes.some((note) => note.kind === 'seen' && note.lastSeenAt <= until && sharesTopic(note, cluster))

/** Whether a backup has noticed a reset that is not settled yet. */
export const hasOpenNote = (notes: readonly ResetNote[]): boolean =>
  notes.some(({ kind, lastSeenAt }) => kind === 'noticed' && listSettlingNotes(notes, lastSeenAt).length === 0)
