// A backup that has read nothing is not good news.
import { expect, it } from 'vitest'
import { createBackup } from '../../../src/backup/create/create-backup.ts'
import { selectTopics } from '../../../src/backup/create/select-topics.ts'
import { metadataEntries } from '../../../src/backup/format/layout.ts'
import { goodBackups } from '../../../src/backup/read/good-backups.ts'
import { resultOf, WHOLE } from '../../../src/backup/verify/findings.ts'
import { linksOf } from '../../../src/cli/commands/backup/chain-links.ts'
import { resultLines } from '../../../src/cli/commands/backup/creating.ts'
import { listedOf } from '../../../src/cli/commands/backup/output.ts'
import { look } from '../../../src/cli/commands/backup/verifying.ts'
import { candidatesIn } from '../../../src/cli/commands/recover/rebuild/candidates.ts'
import { forge } from '../../helpers/forged-archive.ts'
import { memoryStore } from '../../helpers/memory-store.ts'
import { metadata } from '../../helpers/sample-archive.ts'
import { full } from '../../helpers/sidecars.ts'
import { signal } from '../../simulated/restores.ts'
import { open } from '../../simulated/stage.ts'

it('a backup of a cluster without topics is empty, not complete, and does not say that it has no gaps', async () => {
  const { ports, clock } = open({ topics: [], groups: [] })
  const options = { type: 'full', topics: [], schemasTopic: '_schemas', compression: 'none', encryption: null, bytesPerSecond: null, rack: null } as const
  const result = await createBackup(
    { ...options, parallel: 1, kdrVersion: '0', holder: 'test' },
    { backup: ports.backup, kafka: ports.kafka, schemas: async () => null, store: memoryStore(), clock },
    () => {},
    signal,
  )
  expect(result).toMatchObject({ status: 'empty', topics: 0 })
  expect(resultLines(result, 'store', null, 120).join('\n')).toMatch(/EMPTY: the cluster has no topic.*gaps +not checked/s)
})

it('a pattern that matches only internal topics is refused', () => {
  const topics = [{ name: '__consumer_offsets', id: null, internal: true, partitions: [] }]
  expect(() => selectTopics(topics, ['__consumer*'], '_schemas')).toThrow(expect.objectContaining({ code: 'no-such-topic' }))
})

it('an empty backup is not listed as complete, is verified with a warning, and is not taken for a recovery', async () => {
  const sidecar = full('full_backup_20261123_031500', '2026-11-23T03:15:00Z', { topics: 0 })
  expect(listedOf(sidecar).status).toBe('empty')
  expect(goodBackups({ backups: [sidecar], damaged: [] }, 'c')).toEqual([])
  const store = await forge(metadataEntries({ ...metadata, topics: [], groups: [] }), (manifest) => ({
    ...manifest,
    status: 'complete',
    topics: [],
    topics_count: 0,
  }))
  const task = { store, opener: null, level: 'file', share: WHOLE, line: { tell: () => {} }, signal } as const
  expect(resultOf([await look(task, await linksOf(store, sidecar.name, signal))], 'file').warnings).toMatchObject([
    { what: expect.stringContaining('no topic') },
  ])
  expect(await candidatesIn(store, signal)).toMatchObject([{ fault: { kind: 'incomplete', why: 'it has no topic' } }])
})
