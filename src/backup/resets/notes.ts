// Keeps notes about the resets of clusters in the backup store, so that every machine knows which of them are settled.
// A note is never changed, because a store may forbid overwriting.
import { createHash } from 'node:crypto'
import * as v from 'valibot'
import { KdrError, onCode } from '../../errors.ts'
import { withChecksum } from '../../model/formats/checksum.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader, BackupStoreWriter } from '../../ports/backup-store.ts'
import { parseChecksummedJson } from '../format/json.ts'
import { listStoredObjects, putIfAbsent, readWholeObject } from '../small-objects.ts'
import { type ClusterIds, sharesTopic } from './states.ts'

const NOTES_FOLDER = 'resets/'
const NOTE_FORMAT = 'kdr/reset-note/1'
const PARALLEL_READS = 8

const noteSchema = v.object({
  schema: v.literal(NOTE_FORMAT),
  /** `noticed`: a backup or a saved survey was made while the data was missing. The other two settle the reset. */
  kind: v.picklist(['noticed', 'restored', 'accepted']),
  at: v.number(),
  by: v.string(),
  /** The time of the last backup or saved survey before the reset. */
  lastSeenAt: v.number(),
  formerClusterId: v.nullable(v.string()),
  /** The ids after the reset. A restore counts only while one of these topics exists. */
  clusterId: v.nullable(v.string()),
  topics: v.array(v.object({ name: v.string(), id: v.nullable(v.string()) })),
})

export type ResetNote = Omit<v.InferOutput<typeof noteSchema>, 'schema'>

/** Reads the notes that apply to the cluster with these ids. A damaged note settles nothing. */
export const readResetNotes = async (
  store: BackupStoreReader,
  cluster: ClusterIds,
  signal: AbortSignal,
): Promise<readonly ResetNote[]> => {
  const objects = await listStoredObjects(store, NOTES_FOLDER, signal)
  const files = await mapConcurrently(objects, PARALLEL_READS, (object) => readWholeObject(store, object, signal))
  const toError = (why: string) => new KdrError(why, { code: 'archive-corrupt' })
  return files
    .flatMap((file) => {
      try {
        return [parseChecksummedJson(noteSchema, file.toString(), toError)]
      } catch (error) {
        return onCode([], 'archive-corrupt')(error)
      }
    })
    .filter((note) => note.clusterId === cluster.clusterId && (note.kind !== 'restored' || sharesTopic(note, cluster)))
}

export const writeResetNote = (store: BackupStoreWriter, note: ResetNote, signal: AbortSignal): Promise<boolean> => {
  const text = `${JSON.stringify(withChecksum({ schema: NOTE_FORMAT, ...note }))}\n`
  const digest = createHash('sha256').update(text).digest('hex').slice(0, 16)
  return putIfAbsent(store, `${NOTES_FOLDER}${note.kind}_${digest}.json`, text, signal)
}

/** Lists the notes that have settled the reset after the state of this time. */
export const listSettlingNotes = (notes: readonly ResetNote[], lastSeenAt: number): readonly ResetNote[] =>
  notes.filter((note) => note.kind !== 'noticed' && note.lastSeenAt >= lastSeenAt)

/** Whether a backup has noticed a reset that is not settled yet. */
export const hasOpenNote = (notes: readonly ResetNote[]): boolean =>
  notes.some(({ kind, lastSeenAt }) => kind === 'noticed' && listSettlingNotes(notes, lastSeenAt).length === 0)
