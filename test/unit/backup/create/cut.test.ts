// Backs up a cluster while transactions are under way, and judges each chain by what its applications would find:
// whole transactions, and offsets that match the results.

import { describe, expect, it } from 'vitest'
import { openDirectoryStore } from '../../../../src/adapters/directory/open-directory.ts'
import {
  createSeededRandom,
  createSimClock,
  ProcessLife,
  VirtualTime,
} from '../../../../src/adapters/simulated/clock.ts'
import { createBackup } from '../../../../src/backup/create/create-backup.ts'
import type { CreateBackupOptions } from '../../../../src/backup/create/options.ts'
import { openBackupChain } from '../../../../src/backup/read/chain.ts'
import { listStoredPartitions, readStoredSegment } from '../../../../src/backup/read/stored-partitions.ts'
import { verifyArchiveRecords } from '../../../../src/backup/verify/verify-records.ts'
import { walkBatches } from '../../../../src/model/batches/batch.ts'
import { decodeRecords } from '../../../../src/model/batches/records.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { countSeeds } from '../../../helpers/repetitions.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'
import { TransactionalCluster } from '../../../helpers/transactional-cluster.ts'

const SEEDS = countSeeds(12)
const TOPICS = ['in', 'middle', 'out', 'debit', 'credit']
const OPTIONS: CreateBackupOptions = {
  type: 'auto',
  topics: [],
  schemasTopic: '_schemas',
  compression: 'none',
  encryption: null,
  bytesPerSecond: null,
  rack: null,
  parallel: 3,
  kdrVersion: '0.2.0',
  holder: 'a test',
}

const openWorld = (seed: number, newEpochs: boolean) => {
  const cluster = new TransactionalCluster(createSeededRandom(seed, 'applications').next, newEpochs)
  const folder = createTestFolder('cut')
  const store = openDirectoryStore({ path: folder })
  const clock = createSimClock(new VirtualTime(), createSeededRandom(seed, 'clock'), new ProcessLife(1))
  const ports = { backup: cluster.backup, kafka: cluster.kafka, schemas: async () => null, store, clock }
  cluster.start()
  const backUp = () => {
    cluster.step(300)
    return createBackup(OPTIONS, ports, () => {}, NO_ABORT)
  }
  /** What an application would find wrong after a restore, and `topic key` of every record. */
  const judge = async (name: string) => {
    const chain = await openBackupChain(store, name, null, NO_ABORT)
    const keys: string[] = []
    for (const { topic, segments } of listStoredPartitions(chain, TOPICS))
      for (const segment of segments) {
        const { bytes, release } = await readStoredSegment(segment, NO_ABORT)
        keys.push(...[...walkBatches(bytes)].flatMap(decodeRecords).map(({ key }) => `${topic} ${key}`))
        release()
      }
    const last = chain.at(-1) as (typeof chain)[number]
    const verified = await verifyArchiveRecords(last, () => {}, NO_ABORT)
    const problems = verified.found.flatMap((found) => found.problems.map(({ what }) => what))
    const kept = new Set(keys)
    if (kept.size < keys.length) problems.push('a record is there twice')
    for (const { transaction } of [...cluster.records.values()].flat()) {
      const count = transaction?.keys.filter((key) => kept.has(key)).length ?? 0
      if (transaction?.state === 'committed' && count > 0 && count < transaction.keys.length)
        problems.push(`half a transaction: ${transaction.keys}`)
    }
    const { groups } = await last.metadata(NO_ABORT)
    for (const [from, to] of [
      ['in', 'middle'],
      ['middle', 'out'],
    ])
      for (const partition of [0, 1]) {
        const offsets = groups.find(({ group }) => group === `to-${to}`)?.offsets ?? []
        const position = Number(offsets.find((row) => row.partition === partition)?.offset ?? 0)
        for (const { offset, key, transaction } of cluster.records.get(`${from}-${partition}`) ?? []) {
          if (transaction !== null && transaction.state !== 'committed') continue
          if (offset < position !== kept.has(`${to} ${key}`)) problems.push(`${to} ${key} does not match the offset`)
          if (offset < position && !kept.has(`${from} ${key}`)) problems.push(`${to} ${key} has no input`)
        }
      }
    return { problems, keys, hasOverlaps: last.manifest.overlaps !== undefined }
  }
  return { cluster, backUp, judge }
}

describe.each([
  ['a new epoch for each transaction', true],
  ['one epoch for all transactions', false],
])('backing up while transactional producers run with %s', (_, newEpochs) => {
  it('captures one consistent point in time, and stores every committed record once in the chain', {
    timeout: 600_000,
  }, async () => {
    let backupsWithOverlaps = 0
    for (let seed = 1; seed <= SEEDS; seed += 1) {
      const { cluster, backUp, judge } = openWorld(seed, newEpochs)
      cluster.pace = 1 + (seed % 4)
      for (let round = 0; round < 3; round += 1) {
        const { name, inconsistent, status } = await backUp()
        const { problems, hasOverlaps } = await judge(name)
        expect({ seed, status, inconsistent, problems }).toEqual({
          seed,
          status: 'complete',
          inconsistent: [],
          problems: [],
        })
        if (hasOverlaps) backupsWithOverlaps += 1
      }
      cluster.stop()
      const { name, chain } = await backUp()
      const committed = [...cluster.records].flatMap(([at, rows]) =>
        rows
          .filter(({ transaction }) => transaction?.state !== 'aborted')
          .map(({ key }) => `${at.slice(0, -2)} ${key}`),
      )
      const { keys, hasOverlaps } = await judge(name)
      expect([chain.sequence, hasOverlaps]).toEqual([3, false])
      expect(keys.sort()).toEqual(committed.sort())
      expect(cluster.unreleased).toBe(0)
    }
    expect(backupsWithOverlaps).toBeGreaterThan(0)
  })

  it('either stays consistent or names the inconsistent applications if they write much faster than kdr reads', {
    timeout: 600_000,
  }, async () => {
    for (let seed = 1; seed <= SEEDS / 4; seed += 1) {
      const { cluster, backUp, judge } = openWorld(seed, newEpochs)
      cluster.pace = 16
      const { name, inconsistent = [] } = await backUp()
      if (inconsistent.length === 0) expect({ seed, ...(await judge(name)) }).toMatchObject({ seed, problems: [] })
      else expect(newEpochs).toBe(false)
    }
  })
})

it('a backup that simply ends at the last stable offsets has partial transactions and wrong group offsets (a control for the other tests)', async () => {
  const { cluster, backUp, judge } = openWorld(1, true)
  cluster.topics.delete('__transaction_state')
  const problems: string[] = []
  for (let round = 0; round < 6; round += 1) problems.push(...(await judge((await backUp()).name)).problems)
  expect(problems.join()).toMatch(/half a transaction/)
  expect(problems.join()).toMatch(/does not match the offset/)
})

it('a backup marks the consumer groups of transactional applications as inconsistent if kdr may not read __consumer_offsets, but still splits no transaction', async () => {
  const { cluster, backUp, judge } = openWorld(1, true)
  const { fetchRaw } = cluster.backup
  cluster.backup.fetchRaw = async (at, offset, options) => {
    const fetch = await fetchRaw(at, offset, options)
    return at.topic === '__consumer_offsets' ? { ...fetch, error: 'TOPIC_AUTHORIZATION_FAILED' } : fetch
  }
  cluster.step(2000)
  const { name, status, inconsistent = [] } = await backUp()
  expect(status).toBe('complete')
  expect(inconsistent.map(({ what }) => what).sort()).toEqual(['group to-middle', 'group to-out'])
  expect(inconsistent[0]?.why).toContain('TOPIC_AUTHORIZATION_FAILED')
  const { problems } = await judge(name)
  expect(problems.filter((problem) => problem.startsWith('half'))).toEqual([])
})
