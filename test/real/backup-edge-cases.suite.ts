// What can go wrong around a backup of a live cluster: retention overtakes it, groups move on, topics are recreated,
// compaction drops tombstones, Ctrl-C, targets do not fit, brokers do not answer. kdr must name each case, and none may
// pass silently.
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { createServer, type Socket } from 'node:net'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import type { LabVersion } from '../../src/model/lab.ts'
import { findClosedAddress } from '../helpers/closed-address.ts'
import { packScriptArchive } from '../helpers/script-archive.ts'
import { isWritingArchive } from './backup-harness.ts'
import { type KdrResult, type ProcessLab, startProcessLab, stopProcessLab } from './harness.ts'
import { expectExit, RESTORE_GRANTS } from './kdr-run.ts'
import { openTestProducer, type TestProducer } from './test-producer.ts'
import { waitUntil } from './waiting.ts'

const { Kafka, logLevel } = createRequire(import.meta.url)('kafkajs') as typeof import('kafkajs')

const MB = 1_000_000
const DAY_MS = 86_400_000

export const describeBackupEdgeCases = (kafka: LabVersion): void => {
  describe(`edge cases of backups on Kafka ${kafka}`, () => {
    const name = `traps${kafka.replace('.', '')}`
    let lab: ProcessLab
    let store: string
    let producer: TestProducer
    const newDeadline = (length = 30_000) => AbortSignal.timeout(length)
    beforeAll(async () => {
      lab = await startProcessLab(name, kafka)
      store = path.join(lab.sandbox.home, 'store')
      producer = await openTestProducer(lab.clients.kafka)
    })
    afterAll(() => stopProcessLab(lab))

    const backup = (
      args: readonly string[],
      options?: Parameters<ProcessLab['sandbox']['kdr']>[1],
    ): Promise<KdrResult> =>
      lab.sandbox.kdr(['backup', ...args, '--cluster', name, '--store', store, '--output', 'json'], options)
    const create = async (topic: string, code = 0, ...flags: readonly string[]) => {
      const result = await backup(['create', '--topic', topic, ...flags])
      expectExit(result, code)
      return JSON.parse(result.out)
    }
    const restore = async (backedUp: string, code: number, ...flags: readonly string[]) => {
      const result = await backup(['restore', backedUp, 'all', ...RESTORE_GRANTS, ...flags])
      expectExit(result, code)
      return JSON.parse(result.out)
    }
    const commit = (group: string, topic: string, offset: bigint) =>
      lab.clients.kafka.commitOffsets(
        group,
        [{ topic, partition: 0, offset, leaderEpoch: -1, metadata: null }],
        newDeadline(60_000),
      )
    const committed = async (group: string, topic: string) => {
      const [found] = await lab.clients.kafka.groupOffsets([group], newDeadline())
      return found?.offsets.find((row) => row.topic === topic)?.offset
    }
    /** Calls `then` once the backup has begun to read records. */
    const whileWriting = (then: () => unknown) => ({
      started: () => {
        void waitUntil('it is being written', () => isWritingArchive(store), 60_000).then(then)
      },
    })

    it('records a gap if retention deletes records before the backup reads them, and keeps all other records', async () => {
      await producer.createTopic('retained')
      await producer.writeBulk('retained', 2 * MB)
      const cut = () =>
        lab.clients.kafka.deleteRecords([{ topic: 'retained', partition: 0, before: 1900n }], newDeadline())
      const result = await backup(['create', '--topic', 'retained', '--rate', '500KB'], whileWriting(cut))
      expectExit(result, 0)
      const created = JSON.parse(result.out)
      expect(created).toMatchObject({
        status: 'complete',
        gaps: [{ topic: 'retained', partition: 0, to: '1900', why: expect.stringContaining('retention') }],
      })
      expect(created.records).toBe(2000 - (1900 - Number(created.gaps[0].from)))
      const verified = await backup(['verify', created.name, '--level', 'record'])
      expectExit(verified, 0)
      const restored = await restore(created.name, 0, '--topic-prefix', 'gap.', '--restore-purged')
      expect(restored).toMatchObject({ status: 'complete', records: created.records })
    })

    it('keeps to a rate limit, and saves the group offsets as they were when the backup began', async () => {
      await producer.createTopic('paced')
      await producer.writeBulk('paced', 3 * MB)
      await commit('pacing', 'paced', 1500n)
      const writeMore = async () => {
        await producer.writeBulk('paced', MB)
        await commit('pacing', 'paced', 3800n)
      }
      const result = await backup(['create', '--topic', 'paced', '--rate', '1MB'], whileWriting(writeMore))
      expectExit(result, 0)
      const created = JSON.parse(result.out)
      expect(created.records).toBe(3000)
      const rate = created.bytes / created.seconds
      expect(rate).toBeLessThan(1.1 * MB)
      // Not stalled: a busy machine may be slower than the limit.
      expect(rate).toBeGreaterThan(0.3 * MB)
      const began = performance.now()
      await restore(created.name, 0, '--topic-prefix', 'paced.', '--rate', '1MB')
      const took = (performance.now() - began) / 1000
      expect(took).toBeGreaterThan(created.bytes / MB / 1.1)
      expect(await committed('pacing', 'paced.paced')).toBe(1500n)
    })

    it('makes a full backup instead of an incremental one if a topic was recreated with fewer records, and records a gap if the log start offset has moved', async () => {
      await producer.createTopic('again')
      await producer.writeValues('again', ['old 0', 'old 1', 'old 2'])
      await create('again')
      await lab.clients.kafka.deleteTopics(['again'], newDeadline())
      // With ZooKeeper the name stays taken for a moment, and the new leader may not know yet that it leads.
      await waitUntil('the name is free', () => producer.createTopic('again').then(() => true))
      await waitUntil('it has a leader', () => producer.writeValues('again', ['new 0']).then(() => true))
      expect(await create('again', 0, '--incremental')).toMatchObject({
        type: 'full',
        records: 1,
        forcedFull: expect.stringContaining('recreated'),
      })
      await producer.writeValues('again', ['new 1', 'new 2', 'new 3'])
      await lab.clients.kafka.deleteRecords([{ topic: 'again', partition: 0, before: 3n }], newDeadline())
      expect(await create('again', 0, '--incremental')).toMatchObject({
        type: 'incremental',
        records: 1,
        gaps: [{ topic: 'again', partition: 0, from: '1', to: '3' }],
      })
    })

    it('forces a full backup if compaction may have removed tombstones', async () => {
      await producer.createTopic('forgetful', { 'cleanup.policy': 'compact', 'delete.retention.ms': '1' })
      await producer.writeValues('forgetful', ['one'])
      await create('forgetful')
      await producer.writeValues('forgetful', ['two'])
      expect(await create('forgetful', 0, '--incremental')).toMatchObject({
        type: 'full',
        forcedFull: expect.stringContaining('tombstones'),
      })
    })

    it.each(['SIGINT', 'SIGTERM'] as const)(
      'stops a backup on %s with a non-zero exit code, and leaves no file in the store',
      async (signal) => {
        const filesBefore = readdirSync(store)
        const result = await backup(['create', '--topic', 'paced', '--rate', '500KB'], {
          started: (child) => {
            void waitUntil('it is being written', () => isWritingArchive(store), 60_000).then(() => {
              child.kill(signal)
            })
          },
        })
        expectExit(result, signal === 'SIGINT' ? 130 : 143)
        expect(readdirSync(store)).toEqual(filesBefore)
      },
    )

    it('stops a restore on Ctrl-C, and resumes it when the same command is run again', async () => {
      const { name: full } = await create('paced', 0, '--full')
      const args = ['restore', full, 'all', ...RESTORE_GRANTS, '--topic-prefix', 'stopped.']
      const loading = async () => {
        const [end] = await lab.clients.kafka.offsets(
          { kind: 'high-watermark' },
          [{ topic: 'stopped.paced', partition: 0 }],
          newDeadline(),
        )
        return end?.offset.known === true && end.offset.value > 0n
      }
      const result = await backup([...args, '--rate', '500KB'], {
        started: (child) =>
          void waitUntil('it is loaded', loading, 60_000).then(() => {
            child.kill('SIGINT')
          }),
      })
      expectExit(result, 6)
      const again = await backup(args)
      expectExit(again, 0)
      expect(await producer.count('stopped.paced')).toBe(4000)
      expect(await producer.readValues('stopped.paced')).toEqual(await producer.readValues('paced'))
    })

    it('refuses to restore into an existing topic that has more partitions', async () => {
      const { name: full } = await create('again')
      await producer.createTopic('more.again', {}, 2)
      const result = await backup(['restore', full, 'all', ...RESTORE_GRANTS, '--topic-prefix', 'more.'])
      expectExit(result, 5)
      expect(result.out + result.err).toContain('it has 2 partitions')
    })

    it('lowers min.insync.replicas in a restore with a smaller replication factor, and reports that', async () => {
      await producer.createTopic('capped', { 'min.insync.replicas': '2' })
      await producer.writeValues('capped', ['x'])
      const { name: full } = await create('capped')
      const restored = await restore(full, 0, '--topic-prefix', 'capped.', '--replication-factor', '1')
      expect(restored.notRestored.map(({ what }: { what: string }) => what).join()).toContain('min.insync.replicas')
      expect(await producer.count('capped.capped')).toBe(1)
    })

    it('restores records past their retention, and warns that Kafka will delete them', async () => {
      await producer.createTopic('expiring', { 'retention.ms': String(DAY_MS) })
      await producer.writeValues('expiring', ['a year old', 'as old'], Date.now() - 365 * DAY_MS)
      const { name: full } = await create('expiring')
      const result = await lab.sandbox.kdr([
        'backup',
        'restore',
        full,
        'all',
        '--dry-run',
        '--cluster',
        name,
        '--store',
        store,
        '--topic-prefix',
        'old.',
        '-v',
      ])
      expectExit(result, 0)
      expect(result.out.replace(/\s+/g, ' ')).toContain('2 records of old.expiring exceed its retention')
      expect(await restore(full, 0, '--topic-prefix', 'old.')).toMatchObject({ records: 2 })
    })

    it("reports a restore as incomplete while a consumer group has members, and restores that group's offsets once it is empty", async () => {
      await producer.createTopic('busy')
      await producer.writeValues('busy', ['a', 'b', 'c'])
      await commit('busy-group', 'busy', 2n)
      const { name: full } = await create('busy')
      const client = new Kafka({ brokers: [...lab.clients.endpoints], logLevel: logLevel.NOTHING })
      const consumer = client.consumer({ groupId: 'busy-group' })
      await consumer.connect()
      await consumer.subscribe({ topic: 'busy' })
      const joined = new Promise((resolve) => consumer.on(consumer.events.GROUP_JOIN, resolve))
      await consumer.run({ autoCommit: false, eachMessage: async () => {} })
      await joined
      try {
        const restored = await restore(full, 20, '--topic-prefix', 'busy.')
        expect(restored).toMatchObject({ status: 'incomplete' })
        expect(restored.notRestored).toContainEqual({
          what: 'group busy-group',
          why: expect.stringMatching(/a group without running consumers.*stop its consumers/),
        })
        expect(await producer.count('busy.busy')).toBe(3)
      } finally {
        await consumer.disconnect()
      }
      expect(await restore(full, 0, '--topic-prefix', 'busy.')).toMatchObject({ status: 'complete', groups: 1 })
      expect(await committed('busy-group', 'busy.busy')).toBe(2n)
    })

    it('restores an archive of the shell script that kdr replaces only with --lossy, because that archive has only text', async () => {
      const old = 'full_backup_20250102_030405'
      mkdirSync(store, { recursive: true })
      writeFileSync(path.join(store, `${old}.tar.gz`), packScriptArchive(old, 'legacy', 3))
      const result = await backup(['restore', old, 'all', ...RESTORE_GRANTS])
      expectExit(result, 5)
      expect(result.out + result.err).toContain('--lossy')
      expect((await lab.clients.kafka.topics(['legacy'], newDeadline())).topics).toEqual([])
      expect(await restore(old, 20, '--lossy')).toMatchObject({
        status: 'incomplete',
        records: 3,
        offsets: 'preserved',
      })
      expect(await producer.readValues('legacy')).toEqual(['value 0', 'value 1', 'value 2'])
    })

    const testOnlyReplica = async () => {
      await producer.createTopic('alone')
      await producer.writeBulk('alone', 6 * MB)
      const { name: full } = await create('alone')
      const at = [{ topic: 'last.alone', partition: 0 }]
      const begun = async () =>
        (await lab.clients.kafka.offsets({ kind: 'high-watermark' }, at, newDeadline())).some(
          ({ offset }) => offset.known && offset.value > 0n,
        )
      let killed: { readonly broker: number; readonly at: number } | null = null
      let namedAt = 0
      const running = backup(
        [
          'restore',
          full,
          'all',
          ...RESTORE_GRANTS,
          '--topic-prefix',
          'last.',
          '--replication-factor',
          '1',
          '--rate',
          '500KB',
        ],
        {
          started: (child) =>
            void child.stderr?.on('data', (text: Buffer) => {
              if (
                killed !== null &&
                namedAt === 0 &&
                String(text).includes(`waiting for broker ${killed.broker}, which led last.alone-0`)
              )
                namedAt = performance.now()
            }),
        },
      )
      await waitUntil('it loads', begun, 60_000)
      const broker = (await lab.clients.rows()).find(({ topic }) => topic === 'last.alone')?.leader ?? 0
      killed = { broker, at: performance.now() }
      const broke = await lab.sandbox.kdr(['lab', 'break', 'kill-broker', '--broker', String(broker), '--name', name])
      expectExit(broke, 0)
      await waitUntil('the broker is named', async () => namedAt > 0, 30_000)
      expect((namedAt - killed.at) / 1000).toBeLessThan(10)
      await lab.clients.platform.start({ name: `kafka${broker}`, uid: null }, newDeadline(120_000))
      const result = await running
      expectExit(result, 0)
      expect(await producer.readValues('last.alone')).toEqual(await producer.readValues('alone'))
    }
    it(
      "names a dead broker that has a partition's only replica within 10 s, and continues the restore when that broker is back",
      testOnlyReplica,
    )

    describe('a backup of an unreachable broker', () => {
      const sockets = new Set<Socket>()
      const silent = createServer((socket) => void sockets.add(socket.on('error', () => {})))
      afterAll(() => {
        for (const socket of sockets) socket.destroy()
        silent.close()
      })
      it.each(['closed', 'no-such-host.invalid:9092', 'silent'])(
        'fails within 10 s and names the address (%s)',
        async (given) => {
          await new Promise<void>((listening) =>
            silent.listening ? listening() : silent.listen(0, '127.0.0.1', listening),
          )
          const address = silent.address()
          let endpoint: string = given
          if (given === 'silent' && typeof address === 'object') endpoint = `127.0.0.1:${address?.port}`
          if (given === 'closed') endpoint = await findClosedAddress()
          const config = path.join(lab.sandbox.home, 'unreachable.yaml')
          const state = path.join(lab.sandbox.home, 'kdr', 'labs', name, 'lab.json')
          writeFileSync(
            config,
            `clusters:\n  away:\n    platform: { process: { state: "${state}" } }\n    kafka: { bootstrap: ['${endpoint}'] }\n`,
          )
          const result = await lab.sandbox.kdr([
            'backup',
            'create',
            '--cluster',
            'away',
            '--config',
            config,
            '--store',
            path.join(lab.sandbox.home, 'away'),
          ])
          expect(result.code).not.toBe(0)
          expect(result.err).toContain(endpoint)
          expect(result.seconds).toBeLessThan(10)
        },
      )
    })
  })
}
