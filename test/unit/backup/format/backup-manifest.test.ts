// Reads the backup manifest beside an archive, and rejects every other file.
import { describe, expect, it } from 'vitest'
import {
  parseBackupManifest,
  parseManifestFileName,
  toManifestFileName,
} from '../../../../src/backup/format/backup-manifest.ts'
import { makeFullManifestFile, makeIncrementalManifestFile, SAMPLE_SHA256 } from '../../../helpers/manifest-files.ts'

const first = makeFullManifestFile('full_backup_20261123_031500', '2026-11-23T03:15:00.000Z')
const second = makeIncrementalManifestFile('incremental_backup_20261124_031500', '2026-11-24T03:15:00Z', first)

const wordsFor = (change: object | string): string => {
  try {
    parseBackupManifest(
      typeof change === 'string' ? change : JSON.stringify({ ...first, ...change }),
      's3://b/x.manifest.json',
    )
  } catch (error) {
    expect(error).toMatchObject({ code: 'archive-corrupt', exit: 'corrupt' })
    return (error as Error).message
  }
  return 'it is one'
}

describe('parsing a backup manifest file', () => {
  it('returns the written values, and ignores fields that a newer kdr has added', () => {
    for (const sidecar of [first, second])
      expect(parseBackupManifest(JSON.stringify({ ...sidecar, later: 1 }), 'x')).toEqual(sidecar)
  })

  it('names the file and the problem in the error', () => {
    expect(wordsFor('{"format":')).toBe('s3://b/x.manifest.json is not a valid backup manifest: it is not JSON')
    expect(wordsFor({ bytes: '1000' })).toContain('bytes: expected a whole number')
    expect(wordsFor({ format: 'kdr-archive/4' })).toContain('a later kdr')
  })

  it.each([
    ['a backup name that is a path', { name: '../x' }],
    ['a part name that is a path', { parts: [{ name: 'full_backup_20261123_031500./../../etc/passwd', bytes: 1000 }] }],
    ['a part of another backup', { parts: [{ name: 'other.tar.gz', bytes: 1000 }] }],
    ['an empty list of parts', { parts: [], bytes: 0 }],
    ['the same part twice', { parts: [first.parts[0], { name: first.parts[0]?.name, bytes: 0 }] }],
    ['a wrong total of bytes', { bytes: 999 }],
    ['a date with an incomplete time zone', { date: '2026-11-23T03:15:00+01' }],
    [
      'a manifest position outside the archive',
      { manifest: { offset: 901, length: 100, bytes: 50, sha256: SAMPLE_SHA256 } },
    ],
    ['a full backup with a parent', { chain: second.chain }],
    ['an incremental backup without a parent', { ...second, chain: { id: 'x', sequence: 1, parent: null } }],
    [
      'a backup that is its own parent',
      { ...second, chain: { id: 'x', sequence: 1, parent: { name: second.name, sha256: SAMPLE_SHA256 } } },
    ],
    ['a date that is not a timestamp', { date: 'yesterday' }],
    ['the status of a backup that is still running', { status: 'in-progress' }],
    ['a number above 2^53', { records: 2 ** 60 }],
    ['a negative size', { records: -1 }],
  ])('rejects %s', (_, change) => {
    expect(wordsFor(change)).toContain('is not a valid backup manifest')
  })
})

describe('the names of backup manifest files', () => {
  it('distinguishes a manifest file from all other files by its name', () => {
    expect(parseManifestFileName(toManifestFileName('full_backup_1'))).toBe('full_backup_1')
    for (const other of ['full_backup_1.tar.gz', '.manifest.json', 'manifest.json'])
      expect(parseManifestFileName(other)).toBeNull()
  })
})
