// Reads the file with the schemas that a recovery imports, or that a verification compares the registry with.
import { resolve } from 'node:path'
import { parseSchemaManifest } from '../../backup/format/schema-manifest.ts'
import type { RecoveryOptions } from '../../scenarios/scenario.ts'
import type { Terminal } from '../terminal.ts'
import { openLocalFileReader } from '../wiring/world.ts'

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
  const text = await files.read(path)
  const { missing } = parseSchemaManifest(text, path)
  if (missing.length > 0) terminal?.err(`note: ${path} is incomplete: ${missing.join('; ')}`)
  return { path, sha256: await files.digest(text) }
}
