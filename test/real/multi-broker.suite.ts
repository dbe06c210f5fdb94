// The multi-broker suite on processes, an unclean election of the best replica, and a broker that never comes back.
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import type { LabVersion } from '../../src/model/lab.ts'
import { listAcceptLossFlags, recoverBrokers, testMultiBrokerRecovery } from '../lab/multi-broker.suite.ts'
import { useLab, waitForHealthyLab } from '../lab/test-lab.ts'
import { createTestTopics } from './harness.ts'
import { expectExit, grantRecovery, parseEvents } from './kdr-run.ts'
import { openProcessTestLab } from './process-lab.ts'
import { newDeadline, waitUntil } from './waiting.ts'

const KILL_PRELOAD = path.join(import.meta.dirname, 'kill-at.mjs')
const THROTTLE_KEYS = ['leader.replication.throttled.rate', 'follower.replication.throttled.rate']

export const describeProcessMultiBroker = (kafka: LabVersion) =>
  describe(`kdr on Kafka ${kafka} as local processes`, () => {
    const getLab = useLab(() => openProcessTestLab(`multi-${kafka}`, kafka))
    // ZooKeeper: multi-broker-docker.
    if (kafka === '4') testMultiBrokerRecovery(getLab)

    const readRows = async (topic: string) => (await getLab().clients.rows()).filter((row) => row.topic === topic)
    const listBrokers = async () => (await getLab().clients.kafka.metadata(newDeadline())).brokers.map(({ id }) => id)

    it('elects the replica with the most records, although the controller would choose another, and then restores the original replica order', async () => {
      const lab = getLab()
      const { clients } = lab
      await lab.ledger.stop()
      await lab.ledger.remove(newDeadline())
      const at = { topic: '__kdr_tail', partition: 0 }
      const write = (text: string) =>
        clients.kafka.produce(at, [{ key: null, value: Buffer.from(text) }], newDeadline())
      await createTestTopics(clients, { [at.topic]: { assignments: [[1, 2, 3]], minIsr: 1 } })
      // Read them now: a broker that has just started does not know all partitions yet.
      const accepted = await listAcceptLossFlags(lab)
      await write('all')
      for (const id of [1, 2]) {
        await lab.injectFault('kill-broker', id)
        await waitUntil(`broker ${id} is not listed`, async () => !(await listBrokers()).includes(id))
        await waitUntil('the ISR has shrunk', async () => (await readRows(at.topic))[0]?.isr.length === 3 - id)
        await waitUntil(`written without ${id}`, async () => (await write(`without ${id}`)) >= 0n)
      }
      await lab.injectFault('wipe-broker', 3)
      await lab.startNode('broker', 1)
      await waitUntil('broker 1 alone is listed', async () => (await listBrokers()).join() === '1')
      const result = await recoverBrokers(lab, ['delete', 'lose-data'], ...accepted)
      // The records that only broker 3 acknowledged cannot be counted, so the outcome is unverified.
      expectExit(result, 9)
      expect(parseEvents(result).at(-1)).toMatchObject({
        outcome: 'unverified',
        why: expect.stringContaining('possibly more'),
      })
      await waitForHealthyLab(lab)
      const [row] = await readRows(at.topic)
      expect(row?.replicas).toEqual([1, 2, 3])
      const { records } = await clients.kafka.fetch(at, 0n, { maxBytes: 100_000, maxWait: 500 }, newDeadline())
      expect([...new Set(records.map(({ value }) => value?.toString()))]).toEqual(['all', 'without 1'])
      await clients.kafka.deleteTopic(at.topic, newDeadline())
    })

    it('moves the replicas off a permanently lost broker and removes the throttle, although kdr is killed in between', async () => {
      const { sandbox, name, clients, injectFault } = getLab()
      await createTestTopics(clients, {
        __kdr_moved: {
          assignments: [
            [3, 1],
            [1, 3],
          ],
          minIsr: 1,
        },
      })
      await injectFault('kill-two')
      const killed = await sandbox.kdr(
        ['recover', 'multi-broker', '--cluster', name, '--gone', '3', ...grantRecovery(name)],
        {
          env: { KDR_KILL_TYPE: 'step.settled', KDR_KILL_STEP: 'lay-throttle' },
          preload: KILL_PRELOAD,
        },
      )
      expectExit(killed, 'SIGKILL')
      const rates = async () => {
        const configs = await clients.kafka.configs('broker', ['1', '2'], THROTTLE_KEYS, newDeadline())
        return [...configs.values()].map((each) => (each.known ? each.value.get(THROTTLE_KEYS[0] ?? '') : 'not seen'))
      }
      expect(await rates()).toEqual(['40000007', '40000007'])
      const resumed = await sandbox.kdr(['runs', 'resume', ...grantRecovery(name)])
      expectExit(resumed, 0)
      expect(
        (await rates()).every((rate) => rate === null || rate === undefined || rate === `${2n ** 63n - 1n}`),
        String(await rates()),
      ).toBe(true)
      expect((await clients.rows()).filter(({ replicas }) => replicas.includes(3))).toEqual([])
      expect((await readRows('__kdr_moved')).map(({ replicas, isr }) => [replicas.length, isr.length])).toEqual([
        [2, 2],
        [2, 2],
      ])
      expect((await clients.uids())['kafka3']).toBeNull()
    })
  })
