// Keeps notes about the lost data of clusters in the backup store, so that every machine knows which losses are open.
// The note of a finished restore also ends the pause of kdr protect. A note is never changed, because a store may
// forbid overwriting.

import { createHash } from 'node:crypto'
import * as v from 'valibot'
import { compact } from '../../collections.ts'
import { KdrError, onCode } from '../../errors.ts'
import { withChecksum } from '../../model/formats/checksum.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader, BackupStoreWriter } from '../../ports/backup-store.ts'
import { parseChecksummedJson } from '../format/json.ts'
import { formerTopicSchema, recipeSchema } from './load-origin.ts'
import { listStoredObjects, putIfAbsent, readWholeObject } from './small-objects.ts'

export const NOTES_FOLDER = 'resets/'
const NOTE_FORMAT = 'kdr/reset-note/1'
const PARALLEL_NOTE_READS = 8

const shrunkenTopicSchema = v.object({
  name: v.string(),
  id: v.nullable(v.string()),
  /** The number of lost offsets. */
  lost: v.number(),
  /**
   * The partitions that have lost records, the largest loss first. The list is empty if kdr does not know them. Notes
   * of kdr 0.9.0 and older name only the first three.
   */
  partitions: v.array(v.number()),
  /** The number of lost offsets of each of these partitions. Only a note that names them all has this. */
  lostOffsets: v.optional(v.array(v.number())),
  /** Whether all its logs have begun again at offset 0. */
  isEmptied: v.boolean(),
  /** How many records it had at the backup, and how many of those are surely gone. Notes of kdr 0.7.0 lack this. */
  records: v.optional(v.object({ had: v.number(), gone: v.number() })),
  /** Set if `lost` is proven. Notes of kdr 0.8.0 and older have neither this nor `atLeast`, and count as proven. */
  isExact: v.optional(v.literal(true)),
  /** Set if the size of the loss is unknown: so many records are gone, and maybe more. */
  atLeast: v.optional(v.number()),
  /** Set if a log has other records at backed-up offsets. `records.gone` does not count those. */
  differs: v.optional(v.literal(true)),
})

export type ShrunkenTopic = v.InferOutput<typeof shrunkenTopicSchema>

/** `explained`: the operator knows of this loss, for example because a recovery has counted it. */
const CLOSING_REASONS = ['restored', 'accepted', 'explained'] as const
export type ClosingReason = (typeof CLOSING_REASONS)[number]

const noteSchema = v.object({
  schema: v.literal(NOTE_FORMAT),
  /**
   * kdr 0.6.0 knows the first three kinds, and ignores the others.
   * - `noticed`: the cluster or all its topics have new ids.
   * - `restored`, `accepted`: every earlier loss is settled.
   * - `truncated`: topics have kept their ids, but have shrunk.
   * - `closed`: the loss of one note is settled.
   * - `seen`: the cluster had these topics beside those of a backup with --topic.
   * - `loaded`: a restore has written these topics. It settles no loss by itself. kdr 0.8.0 ignores it.
   * - `copied`: a restore has written these topics under new names, from a backup of the time `lastSeenAt`. kdr 0.8.0
   *   ignores it.
   * - `given-up`: the operator has accepted the deletion of these topics. kdr 0.10.0 ignores it.
   */
  kind: v.picklist(['noticed', 'restored', 'accepted', 'truncated', 'closed', 'seen', 'loaded', 'copied', 'given-up']),
  at: v.number(),
  /** The user, or the run of the restore. */
  by: v.string(),
  /** The time of the last backup or saved survey before the reset. A restore gives its own time. */
  lastSeenAt: v.number(),
  formerClusterId: v.nullable(v.string()),
  /** The ids after the reset. A restore counts only while one of these topics exists. */
  clusterId: v.nullable(v.string()),
  topics: v.array(
    v.object({
      name: v.string(),
      id: v.nullable(v.string()),
      /** The sum of the end offsets up to which a restore has loaded the topic. */
      end: v.optional(v.number()),
      /** In a `copied` note: the topic of the backup that this one is a copy of. */
      original: v.optional(v.object({ name: v.string(), id: v.nullable(v.string()) })),
      /** For each loaded partition: its number, its first offset, its end offset, and its leader epoch. */
      logs: v.optional(v.array(v.tuple([v.number(), v.number(), v.number(), v.number()]))),
      /** In a `loaded` note: the topic whose records were loaded, and which of its offsets were kept. */
      former: v.optional(formerTopicSchema),
      /** In a `loaded` note of kdr recover topic: the backups of this topic, and how kdr has combined them. */
      origin: v.optional(
        v.object({ source: v.string(), otherSources: v.array(v.string()), recipe: v.optional(recipeSchema) }),
      ),
    }),
  ),
  /** The backup from which the topics of a `loaded` note come. */
  source: v.optional(v.string()),
  /** The further backups from which kdr recover topic has taken records. */
  otherSources: v.optional(v.array(v.string())),
  /** How kdr 0.10.0 has combined those backups for the only topic of the note. */
  recipe: v.optional(recipeSchema),
  /** When the restore has finished, if another command has written its note later. */
  restoredAt: v.optional(v.number()),
  /** Set if the restore itself wrote the note. */
  restore: v.optional(
    v.object({
      backedUpAt: v.number(),
      /** The topics whose records it has left for later. */
      pending: v.array(v.string()),
      /** Set if the restored records end before `backedUpAt`, as with --to-time. */
      until: v.optional(v.number()),
      /** The last backup with later records, which the restore has not brought back. */
      newer: v.optional(v.object({ backup: v.string(), at: v.number() })),
      /** Set if the search for that backup has failed. */
      unsearched: v.optional(v.literal(true)),
      /** The topics that the brokers' metrics reporters were set to write. Their old records are no loss. */
      reporterTopics: v.optional(v.array(v.string())),
    }),
  ),
  /** The topics that lack records of the backup although the restore has finished. */
  lacking: v.optional(v.array(v.string())),
  truncation: v.optional(
    v.object({
      /** The backup with the lost records. It has `filled` topics with records. */
      backup: v.string(),
      filled: v.number(),
      topics: v.array(shrunkenTopicSchema),
      /** Other topics that the same event may have hit: they are gone, or kdr could not compare their records. */
      suspected: v.optional(v.array(v.string())),
    }),
  ),
  /**
   * Names the settled note by its time. With `isAfterBackup`, the return of the records explains no loss that kdr finds
   * later: the newest backup already has them, or kdr has compared it with the returned logs.
   */
  closes: v.optional(
    v.object({ at: v.number(), why: v.picklist(CLOSING_REASONS), isAfterBackup: v.optional(v.literal(true)) }),
  ),
})

export type ResetNote = Omit<v.InferOutput<typeof noteSchema>, 'schema' | 'recipe'>

/** Moves the recipe in a note of kdr 0.10.0 to its topic. */
const upgradeResetNote = ({ recipe, ...note }: v.InferOutput<typeof noteSchema>): ResetNote => {
  const { source, otherSources = [], topics } = note
  if (recipe === undefined || source === undefined) return note
  return { ...note, topics: topics.map((topic) => ({ origin: { source, otherSources, recipe }, ...topic })) }
}

/** Reads the notes of all clusters. A damaged note settles nothing. */
export const readAllNotes = async (store: BackupStoreReader, signal: AbortSignal): Promise<readonly ResetNote[]> => {
  const objects = await listStoredObjects(store, NOTES_FOLDER, signal)
  const files = await mapConcurrently(objects, PARALLEL_NOTE_READS, (object) => readWholeObject(store, object, signal))
  const toError = (why: string) => new KdrError(why, { code: 'archive-corrupt' })
  return files.flatMap((file) => {
    try {
      return [upgradeResetNote(parseChecksummedJson(noteSchema, file.toString(), toError))]
    } catch (error) {
      return onCode([], 'archive-corrupt')(error)
    }
  })
}

/** Like `readAllNotes`, for a reader that can do without the notes if it may not read them. */
export const tryReadNotes = (store: BackupStoreReader, signal: AbortSignal): Promise<readonly ResetNote[]> =>
  readAllNotes(store, signal).catch(onCode([], 'store-denied', 'object-archived'))

/** Lists the names and the times by which this note refers to backups. */
export const listNotedBackups = (note: ResetNote): readonly (string | number)[] => {
  const origins = [note, ...note.topics.map(({ origin }) => origin)]
  return compact([
    note.restore?.backedUpAt ?? note.lastSeenAt,
    note.restore?.newer?.backup,
    note.truncation?.backup,
    ...origins.flatMap((origin) => [origin?.source, ...(origin?.otherSources ?? [])]),
  ])
}

export const writeResetNote = (store: BackupStoreWriter, note: ResetNote, signal: AbortSignal): Promise<boolean> => {
  const text = `${JSON.stringify(withChecksum({ schema: NOTE_FORMAT, ...note }))}\n`
  const digest = createHash('sha256').update(text).digest('hex').slice(0, 16)
  return putIfAbsent(store, `${NOTES_FOLDER}${note.kind}_${digest}.json`, text, signal)
}
