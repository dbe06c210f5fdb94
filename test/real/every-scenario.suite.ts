// Every scenario in turn on one real cluster: diagnosed in time, previewed without a change,
// refused without a grant, and recovered while a ledger writes.
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type DrillLedger, openLedger } from '../../src/drill/ledger.ts'
import { canMountTmpfs } from '../../src/lab/disk-faults.ts'
import { LAB_PROFILE_SPECS } from '../../src/lab/versions.ts'
import type { LabProfile, LabVersion } from '../../src/model/lab.ts'
import type { SchemaManifest } from '../../src/model/schema-registry.ts'
import { SCENARIOS } from '../../src/scenarios/index.ts'
import { areAllInSync, type ProcessLab, parseEvents, startProcessLab, stopProcessLab, waitUntil } from './harness.ts'
import { callRegistry } from './registry-client.ts'

const GRANT_FLAGS = ['--non-interactive', '--allow', 'restart,change,stop,delete', '--confirm']

export const describeEveryScenario = (kafka: LabVersion, profile: LabProfile) =>
  describe(`on a ${profile} cluster of Kafka ${kafka}`, () => {
    const name = `every${kafka.replace('.', '')}`
    const cluster = ['--cluster', name]
    let lab: ProcessLab
    let ledger: DrillLedger

    beforeAll(async () => {
      lab = await startProcessLab(name, kafka, ['--with', 'schema-registry', '--profile', profile])
      const { clients } = lab
      ledger = await openLedger(
        { clock: clients.ports.clock, kafka: clients.kafka, probe: clients.kafka },
        LAB_PROFILE_SPECS[profile].ids,
        AbortSignal.timeout(60_000),
      )
    })
    afterAll(async () => {
      await ledger?.stop()
      await stopProcessLab(lab)
      // The full disk was a file system that the lab mounted.
      if (canMountTmpfs()) expect(readFileSync('/proc/self/mounts', 'utf8')).not.toContain(lab.sandbox.home)
    })

    const verdict = async () => ((await lab.sandbox.json(['diagnose', ...cluster])) as { verdict: string }).verdict
    const waitForHealthy = () => waitUntil('healthy', async () => (await verdict()) === 'healthy', 120_000)

    // A complete loss would lose the ledger too, so it has its own drill.
    // Only root can give a broker a disk to fill.
    const possible = SCENARIOS.filter(({ rebuilds, drill }) => rebuilds !== true && (drill.usual !== 'fill-disk' || canMountTmpfs()))
    describe.each(possible)('$id', (scenario) => {
      const { id, drill } = scenario
      const fault = kafka === '3.5' ? drill.usual : (drill.kraft ?? drill.usual)

      it('is told within ten seconds of being asked', async () => {
        await waitForHealthy()
        const broken = await lab.sandbox.kdr(['lab', 'break', fault, '--name', name])
        expect(broken.code, broken.err).toBe(0)
        const expected = drill.faults[fault]?.verdict ?? scenario.verdict
        await waitUntil(expected, async () => (await verdict()) === expected, 60_000)
        const result = await lab.sandbox.kdr(['diagnose', ...cluster, '--output', 'json'])
        expect(result.seconds).toBeLessThan(10)
        expect(JSON.parse(result.out)).toMatchObject({ verdict: expected, next: expect.arrayContaining(['recover', id]) })
      })

      it('previews itself to the last step: every process is the one it was', async () => {
        const before = await lab.clients.uids()
        const result = await lab.sandbox.kdr(['recover', id, ...cluster, '--dry-run', '--output', 'ndjson'])
        expect(result.code, result.out + result.err).toBe(0)
        const events = parseEvents(result)
        expect(events.some(({ type }) => type === 'step.intent')).toBe(false)
        expect(events.filter(({ type }) => type === 'step.started').at(-1)).toMatchObject({ step: 'check-stability' })
        expect(await lab.clients.uids()).toEqual(before)
      })

      it.each([
        ['no terminal', []],
        ['--non-interactive', ['--non-interactive']],
      ])('without approval (%s) touches nothing: exit 4', async (_, flags) => {
        const before = await lab.clients.uids()
        const result = await lab.sandbox.kdr(['recover', id, ...cluster, ...flags], { input: 'y\ny\n' })
        expect(result.code, result.out + result.err).toBe(4)
        expect(result.out + result.err).toContain('--allow')
        expect(await lab.clients.uids()).toEqual(before)
      })

      it('recovers', async () => {
        const result = await lab.sandbox.kdr(['recover', id, ...cluster, ...GRANT_FLAGS, name, '--output', 'ndjson'])
        expect(result.code, result.out + result.err).toBe(0)
        await waitUntil('full ISR', async () => areAllInSync(await lab.clients.rows()))
        await waitForHealthy()
      })
    })

    it('imports nothing over a registry that is not empty: exit 5', async () => {
      const [file, other] = ['schemas.json', 'other.json'].map((each) => path.join(lab.sandbox.home, each)) as [string, string]
      const { members: nodes } = (await lab.sandbox.json(['lab', 'status', '--name', name])) as { members: readonly { role: string; address: string }[] }
      const address = nodes.find(({ role }) => role === 'schema-registry')?.address ?? ''
      expect((await callRegistry(address, 'POST', '/subjects/kept/versions', { schema: '"string"' })).status).toBe(200)
      expect((await lab.sandbox.kdr(['schemas', 'export', file, ...cluster])).code).toBe(0)
      const manifest = JSON.parse(readFileSync(file, 'utf8')) as SchemaManifest
      const [first] = manifest.versions
      const versions = [...manifest.versions, { ...first, subject: 'unheard-of', id: 130 }]
      writeFileSync(other, JSON.stringify({ ...manifest, checksum: undefined, raw: null, versions }))
      const result = await lab.sandbox.kdr(['recover', 'schema-registry', ...cluster, ...GRANT_FLAGS, name, '--schemas', other])
      expect(result.code, result.out + result.err).toBe(5)
      expect(result.out + result.err).toContain('42205')
      expect((await callRegistry(address, 'GET', '/subjects')).body).toEqual(['kept'])
    })

    it('has lost nothing that was acknowledged in all of this', async () => {
      await ledger.stop()
      const score = await ledger.score(AbortSignal.timeout(120_000))
      expect(score).toMatchObject({ lost: 0, lostIn: {}, unread: {} })
      expect(score.acknowledged).toBeGreaterThan(500)
    })
  })
