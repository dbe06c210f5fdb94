// Checks a new archive with kdr's own reader before kdr finishes the backup. So the operator learns about an unreadable backup
// while the records still exist, not during a restore.
import { createHash } from 'node:crypto'
import { KdrError, wordsOf } from '../../errors.ts'
import { parseSidecar } from '../format/backup-manifest.ts'
import { Damage } from '../format/damage.ts'
import type { BackupMetadata, GroupBackup, Manifest } from '../format/manifest.ts'
import { ManifestReader } from '../format/manifest-reader.ts'
import { checkGroup, parseMetadata } from '../format/manifest-schema.ts'
import { checkManifest } from './check-manifest.ts'

export class UnreadableArchive extends KdrError {
  readonly why: string

  constructor(name: string, why: string, cause?: unknown) {
    super(`kdr deleted the new backup ${name} because it could not read it again: ${why}`, {
      code: 'archive-unreadable',
      hint: 'back up fewer topics at a time with --topic, or report this to the developers of kdr',
      cause,
    })
    this.why = why
  }
}

/** The size field of a tar header has 33 bits. */
const LARGEST = 8 * 2 ** 30 - 1

export interface OwnManifest {
  /** As a reader finds it. */
  readonly manifest: Manifest
  /** The size and the SHA-256 of its text. */
  readonly bytes: number
  readonly sha256: string
}

/** Reads the text of a manifest before kdr stores it. Throws `archive-unreadable`. */
export const readOwn = async (name: string, text: Iterable<Buffer>): Promise<OwnManifest> => {
  const reader = new ManifestReader('its manifest')
  const digest = createHash('sha256')
  let bytes = 0
  try {
    for (const piece of text) {
      reader.push(piece)
      digest.update(piece)
      bytes += piece.length
      // A large manifest takes a minute, and uploads go on meanwhile.
      await new Promise(setImmediate)
    }
    if (bytes > LARGEST) throw new Damage(`its manifest has ${bytes} bytes, but kdr reads at most ${LARGEST}`)
    const manifest = reader.end()
    return { manifest, bytes, sha256: digest.digest('hex') }
  } catch (thrown) {
    throw new UnreadableArchive(name, wordsOf(thrown), thrown)
  }
}

/** Checks the text of the manifest file before kdr stores it. Throws `archive-unreadable`. */
export const checkSidecarText = (name: string, text: string, own: OwnManifest): void => {
  try {
    const sidecar = parseSidecar(text, 'its backup manifest')
    const { problems } = checkManifest(text, sidecar, own.manifest, { sidecar: 'its backup manifest', manifest: 'its manifest' })
    const [problem] = problems
    if (problem !== undefined) throw new UnreadableArchive(name, `${problem.where}: ${problem.what}`)
  } catch (thrown) {
    throw thrown instanceof UnreadableArchive ? thrown : new UnreadableArchive(name, wordsOf(thrown), thrown)
  }
}

/** Throws `archive-unreadable`. */
export const checkMetadata = (name: string, metadata: Omit<BackupMetadata, 'groups'>, groups: Iterable<GroupBackup>): void => {
  try {
    const texts = Object.fromEntries(Object.entries({ ...metadata, groups: [] }).map(([key, value]) => [key, JSON.stringify(value)]))
    parseMetadata(texts as Record<keyof BackupMetadata, string>, 'its')
    for (const group of groups) checkGroup(group, `its metadata: group ${group.group}`)
  } catch (thrown) {
    throw new UnreadableArchive(name, wordsOf(thrown), thrown)
  }
}
