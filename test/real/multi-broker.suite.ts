// The multi-broker recovery through bin/kdr.js, on real brokers: the start order that the ISRs require, an empty disk in the last ISR,
// accepted losses, and a broker that never comes back. A ledger writes throughout.
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type DrillLedger, openLedger } from '../../src/drill/ledger.ts'
import type { LabVersion } from '../../src/model/lab.ts'
import type { PartitionRow } from '../../src/model/partitions.ts'
import {
  areAllInSync,
  createTestTopics,
  type KdrResult,
  type KdrSandbox,
  type LabClients,
  type NdjsonEvent,
  type ProcessLab,
  parseEvents,
  startProcessLab,
  stopProcessLab,
  waitUntil,
} from './harness.ts'

const KILL_PRELOAD = path.join(import.meta.dirname, 'kill-at.mjs')
const newDeadline = () => AbortSignal.timeout(60_000)
const THROTTLE_KEYS = ['leader.replication.throttled.rate', 'follower.replication.throttled.rate']

export const describeMultiBroker = (kafka: LabVersion) =>
  describe(`a majority lost on Kafka ${kafka}`, () => {
    const name = `multi-${kafka}`
    const grants = (...effects: readonly string[]) => ['--non-interactive', '--allow', ['restart', 'change', 'stop', ...effects].join(','), '--confirm', name]
    let lab: ProcessLab
    let sandbox: KdrSandbox
    let clients: LabClients
    let ledger: DrillLedger

    beforeAll(async () => {
      lab = await startProcessLab(name, kafka)
      sandbox = lab.sandbox
      clients = lab.clients
      ledger = await openLedger({ clock: clients.ports.clock, kafka: clients.kafka, probe: clients.kafka }, [1, 2, 3], newDeadline())
    })
    afterAll(async () => {
      await ledger?.stop()
      await stopProcessLab(lab)
    })

    const recover = (...flags: readonly string[]) => sandbox.kdr(['recover', 'multi-broker', '--cluster', name, '--output', 'ndjson', ...flags])
    const injectFault = async (fault: string, ...flags: readonly string[]) => {
      const result = await sandbox.kdr(['lab', 'break', fault, '--name', name, ...flags])
      expect(result.code, result.err).toBe(0)
    }
    const waitForHealthy = async () => {
      await waitUntil('full ISR', async () => areAllInSync(await clients.rows()))
      await waitUntil('healthy', async () => ((await sandbox.json(['diagnose', '--cluster', name])) as { verdict: string }).verdict === 'healthy', 120_000)
    }
    const detail = (events: readonly NdjsonEvent[], step: string) =>
      String(events.find((event) => event.type === 'step.settled' && event['step'] === step)?.['detail'] ?? '')
    const intents = (events: readonly NdjsonEvent[], step: string) => events.filter((event) => event.type === 'step.intent' && event['step'] === step)
    const getLastEvent = (result: KdrResult) => parseEvents(result).at(-1)
    const readRows = async (topic: string): Promise<readonly PartitionRow[]> => (await clients.rows()).filter((row) => row.topic === topic)
    const acceptEveryLoss = async () => (await clients.rows()).flatMap(({ topic, partition }) => ['--accept-loss', `${topic}:${partition}`])
    const waitForUnregistered = (id: number) =>
      waitUntil(`broker ${id} is not listed`, async () => !(await clients.kafka.metadata(newDeadline())).brokers.some((broker) => broker.id === id))

    it('ISRs apart: the printed order needs no unclean election, and following it needs none', async () => {
      await createTestTopics(clients, {
        __kdr_pairs: {
          assignments: [
            [1, 2],
            [2, 3],
            [3, 1],
          ],
          minIsr: 1,
        },
      })
      await injectFault('isr-apart')
      const leaderless = (await clients.rows()).filter(({ leader }) => leader < 0)
      expect(leaderless.length).toBeGreaterThan(2)
      const result = await recover(...grants())
      expect(result.code, result.out + result.err).toBe(0)
      const events = parseEvents(result)
      expect(detail(events, 'plan-starts')).toMatch(/1\. broker [23]: \d+ partitions wait for this broker.*2\. broker [23]: /)
      expect(intents(events, 'start-broker')).toHaveLength(2)
      expect(intents(events, 'elect-unclean')).toEqual([])
      expect(getLastEvent(result)).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
      await waitForHealthy()
      await clients.kafka.deleteTopic('__kdr_pairs', newDeadline())
    })

    it('the last ISR member comes back on an empty disk: it is not started, and nobody is elected unasked', async () => {
      await injectFault('lose-isr')
      const result = await recover(...grants())
      expect([4, 6], result.out + result.err).toContain(result.code)
      expect(String(getLastEvent(result)?.['why'])).toMatch(/lose-data/)
      expect((await clients.uids())['kafka3']).toBeNull()
      expect((await readRows('__kdr_orders')).filter(({ leader }) => leader >= 0)).toEqual([])
    })

    it('losses typed for every partition: recovered, and what is lost lies within what was typed', async () => {
      const before = ledger.acknowledged()
      const result = await recover(...grants('delete', 'lose-data'), ...(await acceptEveryLoss()))
      expect(result.code, result.out + result.err).toBe(0)
      const typed = parseEvents(result).flatMap((event) => (event.type === 'gate.asked' ? [event['gate'] as { effect: string; challenge: string }] : []))
      const figures = typed.filter(({ effect }) => effect === 'lose-data').map(({ challenge }) => challenge)
      expect(figures.length).toBeGreaterThanOrEqual(9)
      expect(new Set(figures)).toEqual(new Set(['0']))
      expect(getLastEvent(result)).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
      await waitForHealthy()
      await waitUntil('it is written on', async () => ledger.acknowledged() > before + 50)
      await ledger.stop()
      expect(await ledger.score(newDeadline())).toMatchObject({ lost: 0, lostIn: {}, unread: {} })
      await ledger.remove(newDeadline())
    })

    it('gives a partition to whoever has the most, though the controller would take another, and puts the order back', async () => {
      const at = { topic: '__kdr_tail', partition: 0 }
      const write = (text: string) => clients.kafka.produce(at, [{ key: null, value: Buffer.from(text) }], newDeadline())
      await createTestTopics(clients, { [at.topic]: { assignments: [[1, 2, 3]], minIsr: 1 } })
      // Read them now: a broker that has just started does not know all partitions yet.
      const accepted = await acceptEveryLoss()
      await write('all')
      for (const id of [1, 2]) {
        await injectFault('kill-broker', '--broker', `${id}`)
        await waitForUnregistered(id)
        await waitUntil('somebody leads', async () => (await readRows(at.topic))[0]?.isr.length === 3 - id)
        await waitUntil(`written without ${id}`, async () => (await write(`without ${id}`)) >= 0n)
      }
      await injectFault('wipe-broker', '--broker', '3')
      await clients.platform.start({ name: 'kafka1', uid: null }, newDeadline())
      await waitUntil('broker 1 alone is listed', async () => (await clients.kafka.metadata(newDeadline())).brokers.map(({ id }) => id).join() === '1')
      const result = await recover(...grants('delete', 'lose-data'), ...accepted)
      // The records that only broker 3 acknowledged cannot be counted, so the outcome is unverified.
      expect(result.code, result.out + result.err).toBe(9)
      expect(getLastEvent(result)).toMatchObject({ outcome: 'unverified', why: expect.stringContaining('possibly more') })
      await waitForHealthy()
      const [row] = await readRows(at.topic)
      expect(row?.replicas).toEqual([1, 2, 3])
      const { records } = await clients.kafka.fetch(at, 0n, { maxBytes: 100_000, maxWait: 500 }, newDeadline())
      expect([...new Set(records.map(({ value }) => value?.toString()))]).toEqual(['all', 'without 1'])
      await clients.kafka.deleteTopic(at.topic, newDeadline())
    })

    it('one that never comes back: killed under its throttle, the resumed run moves its replicas and takes the throttle off', async () => {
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
      const killed = await sandbox.kdr(['recover', 'multi-broker', '--cluster', name, '--gone', '3', ...grants()], {
        env: { KDR_KILL_TYPE: 'step.settled', KDR_KILL_STEP: 'lay-throttle' },
        preload: KILL_PRELOAD,
      })
      expect(killed.signal, killed.out + killed.err).toBe('SIGKILL')
      const rates = async () => {
        const configs = await clients.kafka.configs('broker', ['1', '2'], THROTTLE_KEYS, newDeadline())
        return [...configs.values()].map((each) => (each.known ? each.value.get(THROTTLE_KEYS[0] ?? '') : 'not seen'))
      }
      expect(await rates()).toEqual(['40000007', '40000007'])
      const resumed = await sandbox.kdr(['runs', 'resume', ...grants()])
      expect(resumed.code, resumed.out + resumed.err).toBe(0)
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
