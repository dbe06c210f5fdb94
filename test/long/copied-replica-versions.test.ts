// A real broker starts on a replica that kdr has copied, and serves what the source would. One broker plays both
// replicas in turn: an older state of its log directory is the source.
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { copyReplicasByShell } from '../../src/adapters/log-dir/copy-replicas.ts'
import { openLocalShell } from '../../src/adapters/log-dir/data-files.ts'
import { readLogDirReplicas } from '../../src/adapters/log-dir/replicas.ts'
import { formatPartition } from '../../src/model/partitions.ts'
import { GRACEFUL_STOP_MS } from '../../src/ports/platform.ts'
import { getSandboxLabs, type ProcessLab, startProcessLab, stopProcessLab } from '../real/harness.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const USERS = { topic: 'users', partition: 0 }
const TRIMMED = { topic: 'trimmed', partition: 0 }
const KEYS = Array.from({ length: 20 }, (_, at) => `gone-${at}`)
const TIMEOUT_MS = 240_000

describe.each(['3.5', '4'])("a replica that kdr has copied from another broker's disk, on Kafka %s", (kafka) => {
  const name = `copied${kafka.replace('.', '')}`
  let lab: ProcessLab

  const locate = (folder: string) => join(getSandboxLabs(lab.sandbox), name, 'kafka3', folder)
  const append = (at: typeof USERS, keys: readonly string[], value: string | null) => {
    const records = keys.map((key) => ({ key: Buffer.from(key), value: value === null ? null : Buffer.from(value) }))
    return lab.clients.kafka.append(at, records, newDeadline())
  }
  /** The records of the deleted keys. Each call also closes a segment, so that the cleaner has work. */
  const readDeletedKeys = async () => {
    await append(USERS, ['other'], 'value')
    const found = []
    for (let offset = 0n; ;) {
      const { records, next } = await lab.clients.kafka.fetch(
        USERS,
        offset,
        { maxBytes: 1e6, maxWait: 50 },
        newDeadline(),
      )
      if (next === offset) return found
      found.push(...records.filter(({ key }) => KEYS.includes(String(key))))
      offset = next
    }
  }
  const whileStopped = async (work: () => unknown) => {
    const { platform, uids } = lab.clients
    const node = { name: 'kafka3', uid: (await uids())['kafka3'] ?? '' }
    await platform.stop(node, { grace: GRACEFUL_STOP_MS }, newDeadline(TIMEOUT_MS))
    await waitUntil('the broker has stopped', async () => (await uids())['kafka3'] === null, TIMEOUT_MS)
    await work()
    await platform.start({ ...node, uid: null }, newDeadline(TIMEOUT_MS))
    for (const at of [USERS, TRIMMED])
      await waitUntil('it leads', async () => (await append(at, ['other'], 'value')) >= 0n, TIMEOUT_MS)
  }

  const copyFromOlderState = async () => {
    // The target has not heard of the deletion of records.
    writeFileSync(locate('data/log-start-offset-checkpoint'), '')
    const folders = (await readLogDirReplicas(locate('source')))
      .filter(({ topic }) => topic === USERS.topic || topic === TRIMMED.topic)
      .map((replica) => ({ name: formatPartition(replica), end: replica.end, modifiedAt: null, replaces: null }))
    const run = openLocalShell(newDeadline(TIMEOUT_MS))
    const target = { run, paths: [locate('data')], requireStopped: async () => {} }
    const result = await copyReplicasByShell({ run, paths: [locate('source')] }, target, {
      folders,
      onProgress: () => {},
    })
    expect([folders.length, result.failures]).toEqual([2, []])
  }

  beforeAll(async () => {
    lab = await startProcessLab(name, kafka)
    const { kafka: client, rows } = lab.clients
    const configs = { 'min.insync.replicas': '1', 'segment.ms': '1', 'min.cleanable.dirty.ratio': '0' }
    const topics = [USERS, TRIMMED].map(({ topic }) => ({ name: topic, partitions: 1, replicationFactor: 3, configs }))
    await client.createTopics(topics, newDeadline())
    await waitUntil('broker 3 has the only replicas', async () => {
      await client.reassign(
        [USERS, TRIMMED].map((at) => ({ ...at, replicas: [3] })),
        newDeadline(),
      )
      const own = (await rows()).filter(({ topic }) => topics.some((each) => each.name === topic))
      return own.filter(({ replicas, leader }) => replicas.length === 1 && leader === 3).length === 2
    })
    await client.alterConfigs({ type: 'broker', name: '3' }, { 'log.cleaner.backoff.ms': '500' }, newDeadline())

    for (const at of [USERS, TRIMMED])
      await waitUntil('it takes records', async () => (await append(at, KEYS, 'value')) >= 0n)
    await append(USERS, KEYS, null)
    await client.deleteRecords([{ ...TRIMMED, before: 10n }], newDeadline())
    // The cleaner's offset must lie within the source's log, or Kafka resets it by itself.
    await append(
      USERS,
      Array.from({ length: 5 }, () => 'other'),
      'value',
    )
    await whileStopped(() =>
      cpSync(locate('data'), locate('source'), { recursive: true, filter: (path) => !path.endsWith('index') }),
    )

    // The cleaner fixes the expiry of a tombstone when it first sees it.
    const compacted = { 'cleanup.policy': 'compact', 'delete.retention.ms': '1' }
    await client.alterConfigs({ type: 'topic', name: USERS.topic }, compacted, newDeadline())
    const readCleanerOffset = () =>
      Number(/^users 0 (\d+)/m.exec(readFileSync(locate('data/cleaner-offset-checkpoint'), 'utf8'))?.[1])
    await waitUntil('the target is compacted', async () => readCleanerOffset() >= 2 * KEYS.length)
    await whileStopped(copyFromOlderState)
  })
  afterAll(() => stopProcessLab(lab))

  it('keeps the log start offset of the source replica, so that deleted records stay deleted', async () => {
    const [answer] = await lab.clients.kafka.offsets({ kind: 'log-start' }, [TRIMMED], newDeadline())
    expect(answer?.offset).toMatchObject({ value: 10n })
  })

  it('brings no deleted key back when the tombstones expire', async () => {
    await waitUntil('the tombstones have expired', async () =>
      (await readDeletedKeys()).every(({ value }) => value !== null),
    )
    expect(await readDeletedKeys()).toEqual([])
  })
})
