// Notes in the backup store which schema ids kdr has reserved, so that a later recovery on any machine jumps above them.
//
// The notes belong to the store, not to one cluster: a rebuilt cluster has another id and may have another name, and a
// higher jump harms no registry. They are only ever added. An id is in the name of its file, so that neither damage to
// the content nor a missing key hides it.
import { hash } from 'node:crypto'
import * as v from 'valibot'
import { compact } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { withChecksum } from '../../model/formats/checksum.ts'
import { type GivenSchemaIds, uniteSchemaIds } from '../../model/schemas/given-ids.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { BackupStore, BackupStoreReader, StoredObject } from '../../ports/backup-store.ts'
import { parseChecksummedJson } from '../format/json.ts'
import { listStoredObjects, putIfAbsent, readWholeObject } from './small-objects.ts'

const FOLDER = 'schema-ids/'
const FORMAT = 'kdr/schema-ids/1'
const ID_NOTE_PATTERN = /^schema-ids\/id_(\d{10})\.json$/
const CONTEXT_NOTE_PATTERN = /^schema-ids\/context_[0-9a-f]{16}\.json$/
const READ_CONCURRENCY = 8

const contextNoteSchema = v.object({ schema: v.literal(FORMAT), context: v.string() })

/** Returns the notes, and a sentence for each one that kdr could not read. Throws if it cannot list them. */
export const readSchemaIdNotes = async (store: BackupStoreReader, signal: AbortSignal) => {
  const unread: string[] = []
  const readNote = async (object: StoredObject): Promise<GivenSchemaIds | null> => {
    const id = ID_NOTE_PATTERN.exec(object.name)?.[1]
    if (id !== undefined) return { highestId: Number(id), contexts: [] }
    if (!CONTEXT_NOTE_PATTERN.test(object.name)) return null
    try {
      const text = String(await readWholeObject(store, object, signal))
      const { context } = parseChecksummedJson(
        contextNoteSchema,
        text,
        (why) => new KdrError(why, { code: 'store-failed' }),
      )
      return { highestId: 0, contexts: [context] }
    } catch {
      signal.throwIfAborted()
      unread.push(`${object.name} in ${store.location} cannot be read`)
      return null
    }
  }
  const notes = await mapConcurrently(await listStoredObjects(store, FOLDER, signal), READ_CONCURRENCY, readNote)
  return { ...uniteSchemaIds(compact(notes)), unread }
}

/** Throws the store's errors. */
export const writeSchemaIdNotes = async (
  store: BackupStore,
  { highestId, contexts }: GivenSchemaIds,
  run: string,
  signal: AbortSignal,
): Promise<void> => {
  const put = (name: string, content: object) =>
    putIfAbsent(
      store,
      `${FOLDER}${name}.json`,
      `${JSON.stringify(withChecksum({ schema: FORMAT, ...content }))}\n`,
      signal,
    )
  await put(`id_${String(highestId).padStart(10, '0')}`, { highestId, run })
  for (const context of contexts) await put(`context_${hash('sha256', context).slice(0, 16)}`, { context })
}
