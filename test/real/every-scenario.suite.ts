// Every scenario in turn on one real cluster: diagnosed in time, previewed without a change,
// refused without a grant, and recovered while a ledger writes.
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import type { DrillLedger } from '../../src/drill/ledger.ts'
import { canMountTmpfs } from '../../src/lab/disk-faults.ts'
import { LAB_PROFILE_SPECS } from '../../src/lab/versions.ts'
import type { LabProfile, LabVersion } from '../../src/model/lab.ts'
import type { SchemaManifest } from '../../src/model/schema-registry.ts'
import { SCENARIOS } from '../../src/scenarios/index.ts'
import { canDrill } from '../lab/drills.suite.ts'
import { expectNoRecordLost, openTestLedger, waitForFullIsr } from '../lab/test-lab.ts'
import { type ProcessLab, startProcessLab, stopProcessLab } from './harness.ts'
import { expectExit, expectFullPreview, grantRecovery } from './kdr-run.ts'
import { callRegistry } from './registry-client.ts'
import { waitUntil } from './waiting.ts'

export const describeEveryScenario = (kafka: LabVersion, profile: LabProfile) =>
  describe(`on a ${profile} cluster of Kafka ${kafka}`, () => {
    const name = `every${kafka.replace('.', '')}`
    const cluster = ['--cluster', name]
    let lab: ProcessLab
    let ledger: DrillLedger

    beforeAll(async () => {
      lab = await startProcessLab(name, kafka, ['--with', 'schema-registry', '--profile', profile])
      ledger = await openTestLedger(lab.clients, LAB_PROFILE_SPECS[profile].ids)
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
    for (const scenario of SCENARIOS.filter(({ rebuilds }) => rebuilds !== true))
      describe.skipIf(!canDrill(scenario))(scenario.id, () => {
        const { id, drill } = scenario
        const fault = kafka === '3.5' ? drill.usual : (drill.kraft ?? drill.usual)

        it('is diagnosed in less than ten seconds once its fault has been injected', async () => {
          await waitForHealthy()
          const broken = await lab.sandbox.kdr(['lab', 'break', fault, '--name', name])
          expectExit(broken, 0)
          const expected = drill.faults[fault]?.verdict ?? scenario.verdict
          await waitUntil(expected, async () => (await verdict()) === expected, 60_000)
          const result = await lab.sandbox.kdr(['diagnose', ...cluster, '--output', 'json'])
          expect(result.seconds).toBeLessThan(10)
          expect(JSON.parse(result.out)).toMatchObject({
            verdict: expected,
            next: expect.arrayContaining(['recover', id]),
          })
        })

        it('is previewed to the last step by a dry run, which restarts no process', async () => {
          const before = await lab.clients.uids()
          const result = await lab.sandbox.kdr(['recover', id, ...cluster, '--dry-run', '--output', 'ndjson'])
          expectFullPreview(result)
          expect(await lab.clients.uids()).toEqual(before)
        })

        it.each([
          ['no terminal', []],
          ['--non-interactive', ['--non-interactive']],
        ])('is left unchanged, with exit code 4, without approval (%s)', async (_, flags) => {
          const before = await lab.clients.uids()
          const result = await lab.sandbox.kdr(['recover', id, ...cluster, ...flags], { input: 'y\ny\n' })
          expectExit(result, 4)
          expect(result.out + result.err).toContain('--allow')
          expect(await lab.clients.uids()).toEqual(before)
        })

        it('is recovered to a healthy cluster', async () => {
          const result = await lab.sandbox.kdr([
            'recover',
            id,
            ...cluster,
            ...grantRecovery(name, 'delete'),
            '--output',
            'ndjson',
          ])
          expectExit(result, 0)
          await waitForFullIsr(lab)
          await waitForHealthy()
        })
      })

    it('adds a lost schema to a registry that is not empty', async () => {
      const [file, other] = ['schemas.json', 'other.json'].map((each) => path.join(lab.sandbox.home, each)) as [
        string,
        string,
      ]
      const { members: nodes } = (await lab.sandbox.json(['lab', 'status', '--name', name])) as {
        members: readonly { role: string; address: string }[]
      }
      const address = nodes.find(({ role }) => role === 'schema-registry')?.address ?? ''
      expect((await callRegistry(address, 'POST', '/subjects/kept/versions', { schema: '"string"' })).status).toBe(200)
      expectExit(await lab.sandbox.kdr(['schemas', 'export', file, ...cluster]), 0)
      const manifest = JSON.parse(readFileSync(file, 'utf8')) as SchemaManifest
      const [first] = manifest.versions
      const versions = [...manifest.versions, { ...first, subject: 'unheard-of', id: 130 }]
      writeFileSync(other, JSON.stringify({ ...manifest, checksum: undefined, raw: null, versions }))
      const result = await lab.sandbox.kdr([
        'recover',
        'schema-registry',
        ...cluster,
        ...grantRecovery(name, 'delete'),
        '--schemas',
        other,
      ])
      expectExit(result, 0)
      expect((await callRegistry(address, 'GET', '/subjects')).body).toEqual([
        '__kdr_reserved_ids',
        'kept',
        'unheard-of',
      ])
      expect((await callRegistry(address, 'GET', '/schemas/ids/130')).body).toEqual({ schema: '"string"' })
    })

    it('loses no acknowledged record in any of these recoveries', async () => {
      await expectNoRecordLost(ledger, 500)
    })
  })
