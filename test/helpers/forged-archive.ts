// Builds manipulated archives: all their checksums are right, but other parts are wrong.
import { createHash } from 'node:crypto'
import { buildBackupManifest, serializeBackupManifest } from '../../src/backup/format/backup-manifest.ts'
import { buildDeflatedMember, buildStoredMember } from '../../src/backup/format/gzip-member.ts'
import { buildTarEndBlocks, buildTarHeader, computeTarPadding } from '../../src/backup/format/layout.ts'
import type { ArchiveManifest } from '../../src/backup/format/manifest.ts'
import { serializeArchiveManifest } from '../../src/backup/format/manifest-json.ts'
import { createMemoryStore, type MemoryStore } from './memory-store.ts'
import { makeEmptyManifest } from './sample-archive.ts'

export const FORGED_BACKUP_NAME = 'full_backup_20261123_031500'
export const FORGED_SEGMENT_PATH = 'data/orders/0/00000000000000000000.seg'
export const FORGED_MTIME = Date.parse('2026-11-23T03:15:00Z') / 1000

export interface ForgedEntry {
  readonly path: string
  readonly content: Buffer
  readonly head?: Buffer
  readonly member?: (tar: readonly Buffer[]) => Promise<Buffer>
  readonly bytes?: number
}

const encodeGzipMember = async ({ path, content, head, member: gzipMember }: ForgedEntry): Promise<Buffer> => {
  const tar = [
    head ?? buildTarHeader(path, content.length, FORGED_MTIME),
    content,
    Buffer.alloc(computeTarPadding(content.length)),
  ]
  return gzipMember === undefined ? Buffer.concat([...buildStoredMember(tar)]) : gzipMember(tar)
}

const sha256 = (bytes: Buffer): string => createHash('sha256').update(bytes).digest('hex')

/** An archive of these entries, with a matching manifest and manifest file. */
export const forgeArchive = async (
  forged: readonly ForgedEntry[],
  change: (manifest: ArchiveManifest) => ArchiveManifest = (manifest) => manifest,
): Promise<MemoryStore> => {
  const provisional = Buffer.concat([
    ...serializeArchiveManifest(makeEmptyManifest(FORGED_BACKUP_NAME, { id: 'chain', sequence: 0, parent: null })),
  ])
  const gzipMembers = [
    await encodeGzipMember({ path: 'backup-manifest.json', content: provisional }),
    ...(await Promise.all(forged.map(encodeGzipMember))),
  ]
  const offsets = gzipMembers.map((_, index) =>
    gzipMembers.slice(0, index).reduce((sum, { length }) => sum + length, 0),
  )
  const entries = forged.map(({ path, content, bytes }, index) => ({
    path,
    part: 1,
    offset: offsets[index + 1]!,
    length: gzipMembers[index + 1]!.length,
    bytes: bytes ?? content.length,
    sha256: sha256(content),
    encrypted: false,
  }))
  const manifest = change({
    ...makeEmptyManifest(FORGED_BACKUP_NAME, { id: 'chain', sequence: 0, parent: null }),
    status: 'complete',
    entries,
  })
  const text = Buffer.from(`${JSON.stringify(manifest)}\n`)
  const final = await encodeGzipMember({
    path: 'backup-manifest.json',
    content: text,
    member: async (tar) => Buffer.concat(await buildDeflatedMember(tar)),
  })
  const bytes = Buffer.concat([...gzipMembers, final, ...buildStoredMember([buildTarEndBlocks()])])
  const store = createMemoryStore()
  const manifestLocation = {
    offset: bytes.length - final.length - Buffer.concat([...buildStoredMember([buildTarEndBlocks()])]).length,
    length: final.length,
    bytes: text.length,
    sha256: sha256(text),
  }
  store.objects.set(`${FORGED_BACKUP_NAME}.tar.gz`, bytes)
  store.objects.set(
    `${FORGED_BACKUP_NAME}.manifest.json`,
    Buffer.from(
      serializeBackupManifest(
        buildBackupManifest(
          manifest,
          [{ name: `${FORGED_BACKUP_NAME}.tar.gz`, bytes: bytes.length }],
          manifestLocation,
        ),
      ),
    ),
  )
  return store
}
