// The single-broker recovery on real Kafka: a broker is lost under load, and bin/kdr.js brings it back in every mode.
import { existsSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type DrillLedger, openLedger } from '../../src/drill/ledger.ts'
import { areAllInSync, type KdrSandbox, type LabClients, parseEvents, startProcessLab, stopProcessLab, waitUntil } from './harness.ts'

const GRANT_FLAGS = ['--non-interactive', '--allow', 'restart,change,stop', '--confirm']

/** Use one version per test file, so that two labs can run in parallel. */
export const describeProcessSingleBroker = (kafka: string) =>
  describe(`single-broker on Kafka ${kafka}`, () => {
    const name = `real${kafka.replace('.', '')}`
    const cluster = ['--cluster', name]
    let sandbox: KdrSandbox
    let clients: LabClients
    let ledger: DrillLedger

    beforeAll(async () => {
      const lab = await startProcessLab(name, kafka)
      ;({ sandbox, clients } = lab)
      expect(await sandbox.json(['lab', 'status', '--name', name])).toMatchObject({ schema: 'kdr/lab/1', name, platform: 'process' })
      ledger = await openLedger({ clock: clients.ports.clock, kafka: clients.kafka, probe: clients.kafka }, [1, 2, 3], AbortSignal.timeout(60_000))
    })

    afterAll(async () => {
      await ledger?.stop()
      await stopProcessLab({ sandbox, name, clients })
    })

    const diagnosis = () => sandbox.json(['diagnose', ...cluster])
    const waitForHealthy = () =>
      waitUntil('the cluster is healthy', async () => (await sandbox.kdr(['diagnose', ...cluster, '--output', 'json'])).out.includes('"healthy"'))

    it('calls a healthy cluster healthy, and has nothing to recover in it', async () => {
      await waitForHealthy()
      const result = await sandbox.kdr(['recover', 'single-broker', ...cluster, ...GRANT_FLAGS, name])
      expect(result.code, result.err).toBe(5)
      expect(result.out + result.err).toContain('no broker is down')
    })

    it('names the killed broker, previews its recovery to the last step and changes nothing', async () => {
      await sandbox.kdr(['lab', 'break', 'kill-broker', '--broker', '2', '--name', name])
      expect(await diagnosis()).toMatchObject({
        schema: 'kdr/diagnosis/1',
        cluster: name,
        verdict: 'single-broker',
        brokers: [2],
        next: expect.arrayContaining(['recover', 'single-broker']),
      })
      const before = await clients.uids()
      const result = await sandbox.kdr(['recover', 'single-broker', ...cluster, '--dry-run', '--output', 'ndjson'])
      expect(result.code, result.err).toBe(0)
      const events = parseEvents(result)
      expect(events[0]).toMatchObject({ type: 'run.started', schema: 'kdr/events/1' })
      expect(events.filter(({ type }) => type === 'step.started').at(-1)).toMatchObject({ step: 'check-stability' })
      expect(events.filter((event) => event.type === 'step.withheld' && event['gate'] !== null)).not.toEqual([])
      expect(await clients.uids()).toEqual(before)
    })

    it.each([
      ['--non-interactive', ['--non-interactive'], {}],
      ['no terminal', [], {}],
      ['CI=1', [], { CI: '1' }],
      ['half the grants', ['--non-interactive', '--allow', 'restart'], {}],
    ])('without approval (%s) names the flags and touches nothing: exit 4', async (_, flags, env) => {
      const before = await clients.uids()
      const result = await sandbox.kdr(['recover', 'single-broker', ...cluster, ...flags], { env, input: 'y\ny\ny\n' })
      expect(result.code, result.err).toBe(4)
      expect(result.out + result.err).toContain('--allow')
      expect(await clients.uids()).toEqual(before)
    })

    it('recovers it unattended: a new incarnation, full ISR, nothing lost', async () => {
      const junit = path.join(sandbox.home, 'junit.xml')
      const before = await clients.uids()
      const result = await sandbox.kdr(['recover', 'single-broker', ...cluster, ...GRANT_FLAGS, name, '--output', 'ndjson', '--junit', junit])
      expect(result.code, result.out + result.err).toBe(0)
      expect(parseEvents(result).at(-1)).toMatchObject({
        type: 'run.finished',
        outcome: 'recovered',
        exitCode: 0,
        rtoSeconds: expect.any(Number),
        rpoRecords: 0,
      })
      const after = await clients.uids()
      expect(after['kafka2']).not.toBeNull()
      expect({ ...after, kafka2: null }).toEqual({ ...before, kafka2: null })
      await waitUntil('full ISR', async () => areAllInSync(await clients.rows()))
      expect(readFileSync(junit, 'utf8')).toMatch(/<testsuites?[\s>]/)
      expect((await clients.rows()).some(({ topic }) => topic.startsWith('__kdr_canary_'))).toBe(false)
    })

    it('recovers at once after SIGKILL without dying of its old registration', async () => {
      await sandbox.kdr(['lab', 'break', 'kill-broker', '--broker', '1', '--name', name])
      const result = await sandbox.kdr(['recover', 'single-broker', ...cluster, ...GRANT_FLAGS, name, '--output', 'ndjson'])
      expect(result.code, result.out + result.err).toBe(0)
      const starts = parseEvents(result).filter((event) => event.type === 'step.intent' && event['step'] === 'start-broker')
      expect(starts).toHaveLength(1)
      const log = readFileSync(path.join(sandbox.home, 'kdr', 'labs', name, 'kafka1', 'out.log'), 'utf8')
      expect(log).not.toContain('NodeExistsException')
    })

    it('tells a hung broker repeatedly and in time, and replaces it', async () => {
      await sandbox.kdr(['lab', 'break', 'hang-broker', '--broker', '3', '--name', name])
      for (let round = 0; round < 3; round += 1) {
        const result = await sandbox.kdr(['diagnose', ...cluster, '--output', 'json'])
        expect(JSON.parse(result.out), `round ${round}`).toMatchObject({ verdict: 'single-broker', brokers: [3] })
        expect(result.seconds).toBeLessThan(15)
      }
      const result = await sandbox.kdr(['recover', 'single-broker', ...cluster, ...GRANT_FLAGS, name, '--output', 'ndjson'])
      expect(result.code, result.out + result.err).toBe(0)
      expect(
        parseEvents(result)
          .filter(({ type }) => type === 'step.intent')
          .map((event) => event['step']),
      ).toEqual(expect.arrayContaining(['stop-remains', 'start-broker']))
    })

    it('brings a broker back on a disk that was wiped, from its followers', async () => {
      await sandbox.kdr(['lab', 'break', 'wipe-broker', '--broker', '2', '--name', name])
      const result = await sandbox.kdr(['recover', 'single-broker', ...cluster, ...GRANT_FLAGS, name, '--output', 'ndjson'])
      expect(result.code, result.out + result.err).toBe(0)
    })

    it('refuses to restart broker 1 while broker 3 is down, naming the partitions: exit 5', async () => {
      await sandbox.kdr(['lab', 'break', 'kill-broker', '--broker', '3', '--name', name])
      const before = await clients.uids()
      const result = await sandbox.kdr(['recover', 'single-broker', ...cluster, '--broker', '1', ...GRANT_FLAGS, name])
      expect(result.code, result.err).toBe(5)
      expect(result.out + result.err).toMatch(/min-isr[\s\S]*__kdr_orders-0/)
      expect(await clients.uids()).toEqual(before)
    })

    it('lets one kdr in at a time and says who holds the lock: exit 8', async () => {
      const first = sandbox.kdr(['recover', 'single-broker', ...cluster, ...GRANT_FLAGS, name, '--output', 'ndjson'])
      await waitUntil(
        'the first run has begun',
        async () => existsSync(path.join(sandbox.home, 'kdr', 'runs')) && (await sandbox.kdr(['runs', 'list', '--output', 'json'])).out.includes('unfinished'),
        30_000,
      )
      const second = await sandbox.kdr(['recover', 'single-broker', ...cluster, ...GRANT_FLAGS, name])
      expect(second.code, second.err).toBe(8)
      expect(second.err).toMatch(/single-broker-[0-9a-f]+/)
      const { code, out, err } = await first
      expect(code, out + err).toBe(0)
    })

    it('has lost nothing that was acknowledged in all of this', async () => {
      await ledger.stop()
      const score = await ledger.score(AbortSignal.timeout(120_000))
      expect(score).toMatchObject({ lost: 0 })
      expect(score.acknowledged).toBeGreaterThan(500)
    })
  })
