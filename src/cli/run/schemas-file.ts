// Reads the file with the schemas that a recovery imports, or that a verification compares the registry with.
import { resolve } from 'node:path'
import { parseSchemaManifest } from '../../backup/format/schema-manifest.ts'
import { isPlainObject } from '../../collections.ts'
import { hasCode, KdrError } from '../../errors.ts'
import { advise, asNext, kdrWithout } from '../../model/advice.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import type { RecoveryOptions } from '../../scenarios/shared/scenario.ts'
import type { Terminal } from '../terminal.ts'
import { openLocalFileReader } from '../wiring/world.ts'

const SCHEMA_SOURCE_PATTERN = /\.(?:avsc|avdl|avpr|proto)$/i

/** Whether this is the text of an Avro or JSON schema, which may have any file name. */
const isSchemaSource = (text: string): boolean => {
  try {
    return [JSON.parse(text)].flat().some((each) => isPlainObject(each) && ('type' in each || '$schema' in each))
  } catch {
    return false
  }
}

/** The phase `restore` ends when kdr has reserved the ids that records use, and the registry answers again. */
const SCHEMA_SOURCES_TEXT = `
Schema files such as .avsc have no ids, and a record names its schema by
its id. So these files cannot make old records readable again.
Do not register them yet: they could get the ids of other, lost schemas.

If you have no export and no backup, add your script under the key steps
of the configuration. kdr runs it after it has reserved the ids in use.
For that, kdr must be allowed to read and write the registry's topic.
If that topic is gone, create it first, with one compacted partition.

- title: Register the schemas
  scenarios: [schema-registry]
  after: restore
  effect: change
  command: [sh, -c, "cd kafka-schemas && ./register-schemas.sh"]
`

/** Explains to a team that has only the sources of its schemas what it can do. The error keeps its codes. */
const explainSchemaSources = (path: string, { code, exit }: KdrError): KdrError => {
  const lines = [
    `--schemas takes the file that ${nameCommand('schemas export')} writes, not ${path}`,
    ...SCHEMA_SOURCES_TEXT.split('\n'),
  ]
  const recover = asNext(kdrWithout('--schemas', 'recover', 'schema-registry'))
  const hint = advise`${recover}; leave out --schemas, and add --backup latest if you have a backup`
  return new KdrError(lines.join('\n'), { code, exit, hint, lines })
}

/**
 * Reads the `--schemas` file early, so that a wrong file fails at once. Returns its path and checksum, or null without
 * the flag. With a `terminal`, it prints what the file lacks.
 */
export const readSchemasFlag = async (
  named: string | undefined,
  terminal?: Terminal,
): Promise<RecoveryOptions['schemas']> => {
  if (named === undefined) return null
  const path = resolve(named)
  const files = await openLocalFileReader()
  let text = ''
  try {
    text = await files.read(path)
    const { missing } = parseSchemaManifest(text, path)
    if (missing.length > 0) terminal?.err(`note: ${path} is incomplete: ${missing.join('; ')}`)
  } catch (error) {
    if (!(error instanceof KdrError)) throw error
    const isSource = hasCode(error.cause, 'EISDIR') || SCHEMA_SOURCE_PATTERN.test(path) || isSchemaSource(text)
    throw isSource ? explainSchemaSources(path, error) : error
  }
  return { path, sha256: await files.digest(text) }
}
