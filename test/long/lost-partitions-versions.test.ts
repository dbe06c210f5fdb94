// Two of four real brokers are lost with every replica of some partitions. kdr starts only those partitions empty,
// although it is killed on the way, and keeps the backup that has their records.
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { formatPartition, parsePartition } from '../../src/model/partitions.ts'
import { useLab } from '../lab/test-lab.ts'
import { areAllInSync } from '../real/harness.ts'
import { expectExit, flattenOutput, grantRecovery } from '../real/kdr-run.ts'
import { openCustomTestLab } from '../real/process-lab.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const KILL_PRELOAD = path.join(import.meta.dirname, '..', 'real', 'kill-at.mjs')
const ASSIGNMENTS = {
  'single-0': [1],
  'single-1': [3],
  'single-2': [3],
  'pairs-0': [3, 4],
  'pairs-1': [2, 4],
  'pairs-2': [1, 3],
}

describe.each([
  ['ZooKeeper', '3.9'],
  ['KRaft', '4'],
] as const)('partitions that have lost every replica, with %s', (mode, kafka) => {
  const getLab = useLab(() => openCustomTestLab('lost', { kafka, brokerIds: [1, 2, 3, 4] }))

  it('start empty with their replication factor, and the other partitions keep their records', async () => {
    const lab = getLab()
    const { sandbox, name, clients } = lab
    await lab.ledger.stop()
    await lab.ledger.remove(newDeadline())
    const store = ['--store', path.join(sandbox.home, 'store')]
    const kdr = (...words: string[]) => sandbox.kdr([...words, '--cluster', name, ...store])
    const assign = (partition: string, replicas: readonly number[]) =>
      clients.kafka.reassign([{ ...parsePartition(partition), replicas }], newDeadline())
    const write = (partition: string, count: number) => {
      const records = Array.from({ length: count }, () => ({ key: null, value: Buffer.from('paid') }))
      return clients.write.kafka.append(parsePartition(partition), records, newDeadline())
    }
    const countRecords = async (partition: string) =>
      (await clients.kafka.fetch(parsePartition(partition), 0n, { maxBytes: 100_000, maxWait: 200 }, newDeadline()))
        .records.length
    const isSettled = async () =>
      (await clients.kafka.reassigning(newDeadline())).length === 0 && areAllInSync(await clients.rows())

    const topics = [
      { name: 'single', partitions: 3, replicationFactor: 1, configs: { 'min.insync.replicas': '1' } },
      { name: 'pairs', partitions: 3, replicationFactor: 2, configs: { 'min.insync.replicas': '2' } },
    ]
    await clients.write.restore.createTopics(topics, newDeadline())
    for (const [partition, replicas] of Object.entries(ASSIGNMENTS)) await assign(partition, replicas)
    await waitUntil('the replicas are in place', isSettled)
    for (const partition of Object.keys(ASSIGNMENTS))
      await waitUntil(`${partition} has records`, async () => (await write(partition, 5)) >= 0n)
    const position = { topic: 'single', partition: 1, offset: 5n, leaderEpoch: -1, metadata: null }
    await clients.write.restore.commitOffsets('billing', [position], newDeadline(60_000))
    for (const row of await clients.rows())
      if (row.topic === '__consumer_offsets') await assign(formatPartition(row), [1, 2])
    await waitUntil('the offsets are on the brokers that stay', isSettled)
    const backup = /full_backup_\w+/.exec(flattenOutput(expectExit(await kdr('backup', 'create'), 0)))?.[0] ?? 'none'

    for (const id of [3, 4]) await lab.injectFault('wipe-broker', id)
    await waitUntil(
      'two brokers are left',
      async () => (await clients.kafka.metadata(newDeadline())).brokers.length === 2,
    )
    if (mode === 'KRaft') {
      const tool = readFileSync(lab.nodePath('bin', 'kafka-storage'), 'utf8')
      const script = tool.replace('kafka.tools.StorageTool', 'org.apache.kafka.tools.ClusterTool')
      execFileSync('sh', [
        '-c',
        script,
        'sh',
        'unregister',
        '--bootstrap-server',
        clients.endpoints[0] ?? '',
        '--id',
        '4',
      ])
      // The simulated controller has this rule too: a fenced broker may stay in an assignment, an unregistered one not.
      expect([...(await assign('pairs-2', [3, 1]))]).toEqual([])
      expect([...(await assign('pairs-1', [4, 2])).values()]).toEqual([
        expect.stringContaining('INVALID_REPLICA_ASSIGNMENT'),
      ])
    }

    const recover = ['recover', 'multi-broker', '--gone', '3,4']
    const preview = flattenOutput(expectExit(await kdr(...recover, '--dry-run'), 0))
    expect(preview).toContain('All records of 3 partitions in 2 topics will be lost: at least 15 records')
    expect(preview).toContain(`backup ${backup} has the records`)

    const grants = [...grantRecovery(name, 'lose-data'), '--accept-loss', 'single:1-2', '--accept-loss', 'pairs:0']
    const killAt = (type: string) => ({
      env: { KDR_KILL_TYPE: type, KDR_KILL_STEP: 'start-empty' },
      preload: KILL_PRELOAD,
    })
    expectExit(
      await sandbox.kdr([...recover, '--cluster', name, ...store, ...grants], killAt('step.intent')),
      'SIGKILL',
    )
    // These are the states after a kill behind the first request of that step, and behind the second.
    await assign('single-1', [2])
    await assign('single-2', [1])
    await clients.write.kafka.electLeaders('unclean', [parsePartition('single-2')], newDeadline())
    expectExit(await sandbox.kdr(['runs', 'resume', ...grants], killAt('step.acted')), 'SIGKILL')
    const listMoving = async () => (await clients.kafka.reassigning(newDeadline())).map(formatPartition)
    // An election alone does not end a reassignment.
    await waitUntil("kdr's own reassignments have ended", async () => (await listMoving()).join() === 'single-2')

    const ending = flattenOutput(expectExit(await sandbox.kdr(['runs', 'resume', ...grants]), 9))
    expect(ending).toContain('at least 15 records')
    expect(ending).toContain(`kdr backup restore ${backup} all`)
    expect(ending).toContain('billing')
    expect(await isSettled()).toBe(true)
    const rows = (await clients.rows()).filter((row) => formatPartition(row) in ASSIGNMENTS)
    expect(rows.map(({ replicas }) => replicas.toSorted().join())).toEqual(['1,2', '1,2', '1,2', '1', '2', '1'])
    expect(await Promise.all(Object.keys(ASSIGNMENTS).map(countRecords))).toEqual([5, 0, 0, 0, 5, 5])

    // The new logs grow past the old ends, so only the leader epochs show the loss.
    for (const partition of ['single-1', 'pairs-0']) await write(partition, 8)
    expectExit(await kdr('backup', 'create', '--full'), 0)
    expectExit(
      await sandbox.kdr([
        'backup',
        'prune',
        ...store,
        '--keep-full',
        '1',
        '--non-interactive',
        '--allow',
        'delete',
        '--confirm',
        store[1] ?? '',
      ]),
      0,
    )
    const restore = ['--topic', 'single', '--no-groups', '--topic-prefix', 'restored.', ...grantRecovery(name)]
    expectExit(await kdr('backup', 'restore', backup, 'all', ...restore), 0)
    expect(await countRecords('restored.single-1')).toBe(5)
  })
})
