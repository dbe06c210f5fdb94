// Consistent backup manifests for tests, with the changes that a test needs.
import { ARCHIVE_FORMAT, type BackupManifest } from '../../src/backup/format/manifest.ts'

export const SAMPLE_SHA256 = 'a'.repeat(64)

/** The manifest of a full backup that begins the chain `<name>`. */
export const makeFullManifestFile = (
  name: string,
  date: string,
  change: Partial<BackupManifest> = {},
): BackupManifest => ({
  format: ARCHIVE_FORMAT,
  name,
  type: 'full',
  status: 'complete',
  date,
  cluster_id: 'c',
  chain: { id: `chain-of-${name}`, sequence: 0, parent: null },
  topics: 1,
  records: 10,
  bytes: 1000,
  parts: [{ name: `${name}.tar.gz`, bytes: 1000 }],
  manifest: { offset: 900, length: 100, bytes: 50, sha256: SAMPLE_SHA256 },
  max_timestamp: -1,
  encrypted: false,
  ...change,
})

export const makeIncrementalManifestFile = (
  name: string,
  date: string,
  parent: BackupManifest,
  change: Partial<BackupManifest> = {},
): BackupManifest =>
  makeFullManifestFile(name, date, {
    type: 'incremental',
    chain: {
      id: parent.chain.id,
      sequence: parent.chain.sequence + 1,
      parent: { name: parent.name, sha256: parent.manifest.sha256 },
    },
    ...change,
  })
