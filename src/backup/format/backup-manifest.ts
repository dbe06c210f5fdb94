// Reads the backup manifest (the file beside the archive) strictly. An archive counts as a backup only with this file, so an
// invalid one must not pass. kdr checks the list of parts before it reads any of them.
import * as v from 'valibot'
import { KdrError } from '../../errors.ts'
import { FORMAT, type Sidecar } from './manifest.ts'
import { moment } from './moment.ts'
import { parseJson } from './parse-json.ts'

const SUFFIX = '.manifest.json'

export const sidecarName = (backup: string): string => `${backup}${SUFFIX}`
/** The name of the backup, from the name of its manifest file; null for any other file. */
export const backupOf = (object: string): string | null => (object.endsWith(SUFFIX) && object.length > SUFFIX.length ? object.slice(0, -SUFFIX.length) : null)

const whole = v.pipe(v.number('expected a whole number'), v.safeInteger('expected a whole number'), v.minValue(0, 'expected no negative number'))
const hex = v.pipe(v.string('expected a SHA-256'), v.regex(/^[0-9a-f]{64}$/, 'expected a SHA-256 in lower-case hexadecimal'))
/** The name of a file in the store. Never a path, so that a manifest cannot refer to files outside the store. */
const fileName = v.pipe(v.string('expected a file name'), v.regex(/^[A-Za-z0-9][A-Za-z0-9._-]{0,199}$/, 'expected a plain file name'))

const Shape = v.object({
  format: v.literal(FORMAT, `expected ${FORMAT}: a later kdr may have written it`),
  name: fileName,
  type: v.picklist(['full', 'incremental'], 'expected full or incremental'),
  status: v.picklist(['complete', 'incomplete'], 'expected complete or incomplete'),
  date: moment,
  cluster_id: v.nullable(v.string('expected the id of a cluster')),
  chain: v.object({ id: v.pipe(v.string(), v.nonEmpty()), sequence: whole, parent: v.nullable(v.object({ name: fileName, sha256: hex })) }),
  topics: whole,
  records: whole,
  bytes: whole,
  parts: v.pipe(v.array(v.object({ name: fileName, bytes: whole })), v.minLength(1, 'expected at least one part')),
  manifest: v.object({ offset: whole, length: whole, bytes: whole, sha256: hex }),
  max_timestamp: v.pipe(v.number('expected a timestamp'), v.safeInteger('expected a timestamp')),
  encrypted: v.boolean('expected true or false'),
})

/** A contradiction between the fields, which the schema cannot find; null if there is none. */
const contradiction = ({ name, type, chain, parts, bytes, manifest }: Sidecar): string | null => {
  if ((type === 'full') !== (chain.parent === null) || (type === 'full') !== (chain.sequence === 0))
    return 'a full backup must begin its chain, and an incremental one must have a parent'
  if (chain.parent?.name === name) return 'it is its own parent'
  if (parts.some((part) => !part.name.startsWith(`${name}.`))) return 'a part belongs to another backup'
  if (new Set(parts.map((part) => part.name)).size < parts.length) return 'it lists a part twice'
  if (parts.reduce((sum, part) => sum + part.bytes, 0) !== bytes) return 'the sizes of its parts do not add up to its size'
  if (manifest.offset + manifest.length > (parts.at(-1)?.bytes ?? 0)) return 'its manifest is outside the last part'
  return null
}

const broken = (where: string, why: string): KdrError =>
  new KdrError(`${where} is not a valid backup manifest: ${why}`, {
    code: 'archive-corrupt',
    exit: 'corrupt',
    hint: 'move the file away, then kdr backup verify NAME --relist writes it again from the archive; or use an earlier backup',
  })

/** `where` names the store and the file in errors. Throws `archive-corrupt` (exit 21). */
export const parseSidecar = (text: string, where: string): Sidecar => {
  const sidecar: Sidecar = parseJson(Shape, text, (why) => broken(where, why))
  const why = contradiction(sidecar)
  if (why !== null) throw broken(where, why)
  return sidecar
}
