// The quorum recovery through bin/kdr.js, on real ZooKeeper servers and controllers.
// A ledger keeps writing while there is no controller, and no broker may be touched.
import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type DrillLedger, openLedger } from '../../src/drill/ledger.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import type { LabVersion } from '../../src/model/lab.ts'
import { areAllInSync, type KdrSandbox, type LabClients, type ProcessLab, parseEvents, startProcessLab, stopProcessLab, waitUntil } from './harness.ts'

const GRANT_FLAGS = ['--non-interactive', '--allow', 'restart,change,stop', '--confirm']

export const describeProcessQuorum = (kafka: LabVersion) =>
  describe(`the quorum of Kafka ${kafka}`, () => {
    const name = `quorum-${kafka}`
    const cluster = ['--cluster', name]
    const zookeeper = KAFKA_RELEASES[kafka].mode === 'zookeeper'
    const stopAll = zookeeper ? 'stop-zookeeper' : 'stop-controllers'
    let lab: ProcessLab
    let sandbox: KdrSandbox
    let clients: LabClients
    let ledger: DrillLedger

    beforeAll(async () => {
      lab = await startProcessLab(name, kafka)
      sandbox = lab.sandbox
      clients = lab.clients
      ledger = await openLedger({ clock: clients.ports.clock, kafka: clients.kafka, probe: clients.kafka }, [1, 2, 3], AbortSignal.timeout(60_000))
    })
    afterAll(async () => {
      await ledger?.stop()
      await stopProcessLab(lab)
    })

    const injectFault = async (fault: string) => {
      const result = await sandbox.kdr(['lab', 'break', fault, '--name', name])
      expect(result.code, result.err).toBe(0)
    }
    const recover = (...flags: readonly string[]) => sandbox.kdr(['recover', 'zookeeper', ...cluster, ...flags])
    const brokers = async () => Object.fromEntries(Object.entries(await clients.uids()).filter(([node]) => node.startsWith('kafka')))
    /** Waits until `more` further records are acknowledged. */
    const waitForWrites = (before: number, more: number) =>
      waitUntil(`${more} more records are acknowledged`, async () => ledger.acknowledged() >= before + more, 30_000)

    const expectRecovery = async (flags: readonly string[] = []) => {
      const before = await brokers()
      const result = await recover(...GRANT_FLAGS, name, '--output', 'ndjson', ...flags)
      expect(result.code, result.out + result.err).toBe(0)
      expect(parseEvents(result).at(-1)).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
      expect(await brokers()).toEqual(before)
      await waitUntil('full ISR', async () => areAllInSync(await clients.rows()))
      return parseEvents(result)
    }

    it('lost: diagnosed in time, while producers go on writing to the leaders they have', async () => {
      await injectFault(stopAll)
      const before = ledger.acknowledged()
      await waitForWrites(before, 50)
      const result = await sandbox.kdr(['diagnose', ...cluster, '--output', 'json'])
      expect(JSON.parse(result.out)).toMatchObject({ verdict: 'zookeeper', next: expect.arrayContaining(['recover', 'zookeeper']) })
      expect(result.seconds).toBeLessThan(15)
    })

    it('lost: previewed to the last step, refused without a grant, and nothing is touched', async () => {
      const before = await clients.uids()
      const dry = await recover('--dry-run', '--output', 'ndjson')
      expect(dry.code, dry.out + dry.err).toBe(0)
      expect(
        parseEvents(dry)
          .filter(({ type }) => type === 'step.started')
          .at(-1),
      ).toMatchObject({ step: 'check-stability' })
      const refused = await recover('--non-interactive')
      expect(refused.code, refused.err).toBe(4)
      expect(await clients.uids()).toEqual(before)
    })

    it('lost: recovered one member after the other, no broker touched, and records acknowledged meanwhile', async () => {
      const before = ledger.acknowledged()
      await expectRecovery()
      expect(ledger.acknowledged()).toBeGreaterThan(before)
    })

    it('held, with one member down: that one alone is started', async () => {
      await injectFault(zookeeper ? 'kill-zookeeper' : 'kill-controller')
      const events = await expectRecovery()
      expect(events.filter(({ type }) => type === 'step.intent').map((event) => event['step'])).toEqual(['start-member', 'canary'])
    })

    if (zookeeper) testBlankZooKeepers()
    else testBlankControllers()

    function testBlankZooKeepers() {
      it('a blank majority: the survivor is copied and started first, then one empty disk after the other', async () => {
        await injectFault('wipe-zookeeper-majority')
        await waitForWrites(ledger.acknowledged(), 20)
        const events = await expectRecovery()
        const order = events.filter(({ type }) => type === 'step.intent' || type === 'evidence.kept').map((event) => String(event['key'] ?? event['file']))
        const copy = order.findIndex((what) => what.endsWith('.tar.gz'))
        expect(copy).toBeGreaterThanOrEqual(0)
        expect(order.slice(copy + 1).filter((what) => what.startsWith('start-member'))).toEqual(['start-member[zk1]', 'start-member[zk2]', 'start-member[zk3]'])
        const runs = path.join(sandbox.home, 'kdr', 'runs')
        const kept = readdirSync(runs, { recursive: true, encoding: 'utf8' }).find((file) => file.endsWith('.tar.gz')) ?? ''
        expect(readFileSync(path.join(runs, kept)).subarray(0, 2).toString('hex')).toBe('1f8b')
      })

      it('every disk empty, and a copy of one: brokers stopped and compared, one member from the copy, no record lost', async () => {
        const copy = path.join(sandbox.home, 'zk1.tar.gz')
        execFileSync('tar', ['-czf', copy, '-C', path.join(sandbox.home, 'kdr', 'labs', name, 'zk1'), 'data'])
        const from = ['--snapshot', copy]
        await injectFault('lose-zookeeper')
        await waitForWrites(ledger.acknowledged(), 20)
        const before = await clients.uids()
        const dry = await recover(...from, '--dry-run', '--output', 'ndjson')
        expect(dry.code, dry.out + dry.err).toBe(0)
        const started = parseEvents(dry).filter(({ type }) => type === 'step.started')
        expect(started.at(-1)).toMatchObject({ step: 'check-stability' })
        expect((await recover(...from, '--non-interactive')).code).toBe(4)
        expect(await clients.uids()).toEqual(before)
        const result = await recover(...from, ...GRANT_FLAGS, name, '--output', 'ndjson')
        expect(result.code, result.out + result.err).toBe(0)
        const events = parseEvents(result)
        expect(events.at(-1)).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
        expect(events.flatMap(({ type, file }) => (type === 'evidence.kept' ? [file] : []))).toContain('evidence/log-ends.tsv')
        const intentKeys = events.filter(({ type }) => type === 'step.intent').map(({ key }) => String(key))
        expect(intentKeys).toEqual([
          ...[1, 2, 3].map((id) => `stop-broker[${id}]`),
          'place-snapshot',
          ...[1, 2, 3].map((id) => `start-member[zk${id}]`),
          ...Array.from({ length: 3 }, () => expect.stringMatching(/^start-stopped-broker\[\d\]$/)),
          'canary',
        ])
        await waitUntil('full ISR', async () => areAllInSync(await clients.rows()))
        const acknowledged = ledger.acknowledged()
        await waitForWrites(acknowledged, 20)
      }, 900_000)

      it('servers that answer imok without a leader pass nothing', async () => {
        await expectNothingLost()
        await injectFault('stop-zookeeper')
        await clients.platform.start({ name: 'zk1', uid: null }, AbortSignal.timeout(60_000))
        const [address = ''] = clients.zookeeper
        await waitUntil('zk1 says imok', async () => {
          const responses = await clients.ports.coordination?.fourLetterWord('ruok', [address], AbortSignal.timeout(5000))
          const answer = responses?.get(address)
          return answer?.known === true && answer.value.includes('imok')
        })
        expect(await sandbox.json(['diagnose', ...cluster])).toMatchObject({ verdict: 'zookeeper' })
        await expectRecovery()
      })

      it('every disk empty: handed over, and nothing is started: exit 5', async () => {
        await injectFault('lose-zookeeper')
        const before = await clients.uids()
        const result = await recover(...GRANT_FLAGS, name)
        expect(result.code, result.out + result.err).toBe(5)
        expect((result.out + result.err).replaceAll(/\s+/g, ' ')).toContain('complete loss')
        expect(await clients.uids()).toEqual(before)
      })

      it('that became another cluster stops everything before anything is touched: exit 5', async () => {
        for (const node of ['zk1', 'zk2', 'zk3']) await clients.platform.start({ name: node, uid: null }, AbortSignal.timeout(60_000))
        await waitUntil('the empty ensemble serves', async () => (await clients.ports.coordination?.get('/zookeeper', AbortSignal.timeout(5000))) !== null)
        const before = await clients.uids()
        const result = await recover(...GRANT_FLAGS, name)
        expect(result.code, result.out + result.err).toBe(5)
        expect((result.out + result.err).replaceAll(/\s+/g, ' ')).toContain('no cluster.id')
        expect(await clients.uids()).toEqual(before)
        expect(await sandbox.json(['diagnose', ...cluster])).toMatchObject({ verdict: 'zookeeper', next: [] })
      })
    }

    function testBlankControllers() {
      it('one empty disk: how it is formatted is said; once it is, that member alone is started', async () => {
        await injectFault('wipe-controller')
        const before = await clients.uids()
        const refused = await recover(...GRANT_FLAGS, name, '--output', 'ndjson')
        expect(refused.code, refused.out + refused.err).toBe(5)
        const hint = String(parseEvents(refused).at(-1)?.['hint'])
        expect(hint).toMatch(/format -t \S+ -c .*; then run this again$/)
        expect(await clients.uids()).toEqual(before)
        execFileSync('sh', ['-c', hint.replace('; then run this again', '')])
        const events = await expectRecovery()
        expect(events.filter(({ type }) => type === 'step.intent').map((event) => event['step'])).toEqual(['start-member', 'canary'])
      })

      it('a majority of empty disks: nothing is formatted, and it is handed over: exit 5', async () => {
        await expectNothingLost()
        await injectFault('wipe-controller-majority')
        const before = await clients.uids()
        const result = await recover(...GRANT_FLAGS, name)
        expect(result.code, result.out + result.err).toBe(5)
        expect((result.out + result.err).replaceAll(/\s+/g, ' ')).toContain('kdr formats nothing')
        expect(await clients.uids()).toEqual(before)
        expect(existsSync(path.join(sandbox.home, 'kdr', 'labs', name, 'ctl3', 'data', 'meta.properties'))).toBe(false)
      })
    }

    /** Call it before the metadata is lost for good. */
    const expectNothingLost = async () => {
      await ledger.stop()
      const score = await ledger.score(AbortSignal.timeout(120_000))
      expect(score).toMatchObject({ lost: 0 })
      expect(score.acknowledged).toBeGreaterThan(300)
    }
  })
