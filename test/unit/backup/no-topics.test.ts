// A backup that has read nothing is not good news.
import { expect, it } from 'vitest'
import { listRebuildCandidates } from '../../../src/backup/choose/candidates.ts'
import { createBackup } from '../../../src/backup/create/create-backup.ts'
import { buildMetadataEntries } from '../../../src/backup/format/layout.ts'
import { listRestorableBackups } from '../../../src/backup/read/latest-backup.ts'
import { selectTopicsToBackUp } from '../../../src/backup/read/topic-selection.ts'
import { mergeVerifyFindings, SINGLE_VERIFY_SHARD } from '../../../src/backup/read/verifications.ts'
import { checkBackupChain, readChainLinks } from '../../../src/backup/verify/check-chain.ts'
import { formatBackupResult } from '../../../src/cli/commands/backup/create/setup.ts'
import { toBackupListRow } from '../../../src/cli/commands/backup/output.ts'
import { forgeArchive } from '../../helpers/forged-archive.ts'
import { makeFullManifestFile } from '../../helpers/manifest-files.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { SAMPLE_METADATA } from '../../helpers/sample-archive.ts'
import { openSimulation } from '../../simulated/harness.ts'

it('a backup of a cluster without topics is reported as empty, not as complete or free of gaps', async () => {
  const { ports, clock } = openSimulation({ topics: [], groups: [] })
  const options = {
    type: 'full',
    topics: [],
    schemasTopic: '_schemas',
    compression: 'none',
    encryption: null,
    bytesPerSecond: null,
    rack: null,
  } as const
  const result = await createBackup(
    { ...options, parallel: 1, kdrVersion: '0', holder: 'test' },
    { backup: ports.backup, kafka: ports.kafka, schemas: async () => null, store: createMemoryStore(), clock },
    () => {},
    NO_ABORT,
  )
  expect(result).toMatchObject({ status: 'empty', topics: 0 })
  expect(formatBackupResult(result, 'store', null, 120).join('\n')).toMatch(
    /EMPTY: the cluster has no topic.*gaps +not checked/s,
  )
})

it('rejects a topic pattern that matches only internal topics', () => {
  const topics = [{ name: '__consumer_offsets', id: null, internal: true, partitions: [] }]
  expect(() => selectTopicsToBackUp(topics, ['__consumer*'], '_schemas')).toThrow(
    expect.objectContaining({ code: 'no-such-topic' }),
  )
})

it('a backup without topics is shown as empty and is never chosen for a recovery', async () => {
  const sidecar = makeFullManifestFile('full_backup_20261123_031500', '2026-11-23T03:15:00Z', { topics: 0 })
  expect(toBackupListRow(sidecar).status).toBe('empty')
  expect(listRestorableBackups({ backups: [sidecar], damaged: [] }, 'c')).toEqual([])
  const store = await forgeArchive(
    buildMetadataEntries({ ...SAMPLE_METADATA, topics: [], groups: [] }),
    (manifest) => ({
      ...manifest,
      status: 'complete',
      topics: [],
      topics_count: 0,
    }),
  )
  const task = {
    store,
    opener: null,
    level: 'file',
    share: SINGLE_VERIFY_SHARD,
    line: { update: () => {} },
    signal: NO_ABORT,
  } as const
  expect(
    mergeVerifyFindings([await checkBackupChain(task, await readChainLinks(store, sidecar.name, NO_ABORT))], 'file')
      .warnings,
  ).toMatchObject([{ what: expect.stringContaining('no topic') }])
  expect(await listRebuildCandidates(store, NO_ABORT)).toMatchObject([
    { defect: { kind: 'incomplete', why: 'it has no topic' } },
  ])
})
