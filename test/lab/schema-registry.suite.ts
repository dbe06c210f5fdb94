// The Schema Registry recovery on any platform, with two instances: they are down, their topic is lost, or Kafka below
// them fails.
import { readFileSync, statSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { openSchemaRegistry } from '../../src/adapters/schema-registry/open-registry.ts'
import { systemClock } from '../../src/adapters/system/clock.ts'
import { formatQuorumCommand } from '../../src/judgement/quorum/identity.ts'
import { spellCommands } from '../../src/model/advice.ts'
import type { SchemaManifest } from '../../src/model/schema-registry.ts'
import { poll } from '../../src/ports/retry.ts'
import { readSchemaVersions } from '../../src/survey/read-schemas.ts'
import { formatSchemaVersions } from '../helpers/sample-schemas.ts'
import { expectExit, listIntentKeys } from '../real/kdr-run.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'
import {
  expectNoRecordLost,
  expectPreviewOnly,
  expectRecovery,
  expectRefusal,
  runDiagnose,
  stopQuorum,
  type TestLab,
  waitForHealthyLab,
} from './test-lab.ts'

export interface RegistryTestLab extends TestLab {
  /** What the registry holds, as `formatSchemaVersions` prints it. */
  readonly versions: readonly string[]
  /** The subject whose compatibility level is FULL. */
  readonly fullSubject: string
  /** What kdr starts and stops: each instance, or the Deployment of both. */
  readonly workloads: readonly string[]
  /** One for each instance. */
  listUrls(): readonly string[]
  /** Applies the Deployment again, and waits for its instances. */
  redeploy?(): void
}

export const IMPORT_STEPS = ['enter-import', 'import-schemas', 'leave-import']
const CANARY_SUBJECT = '__kdr_canary_test'

export const openRegistryClient = ({ clients }: TestLab) =>
  openSchemaRegistry({ dial: clients.platform.dial, ca: null, auth: null, timeout: 20_000 })

/** The suite exports both manifests in its first test. Only the full one has the records of the topic. */
export const getSchemasFile = ({ sandbox }: TestLab, kind: 'full' | 'plain'): string =>
  path.join(sandbox.home, `schemas-${kind}.json`)

const readSchemasFile = (file: string) => JSON.parse(readFileSync(file, 'utf8')) as SchemaManifest

export const readInstanceVersions = (lab: RegistryTestLab): Promise<readonly (readonly string[])[]> =>
  Promise.all(
    lab
      .listUrls()
      .map(async (url) => formatSchemaVersions(await readSchemaVersions(openRegistryClient(lab), url, newDeadline()))),
  )

export const waitForVersions = (lab: RegistryTestLab, expected: readonly string[]): Promise<true> =>
  waitUntil('every instance serves the versions', async () => {
    expect(await readInstanceVersions(lab)).toEqual([expected, expected])
    return true as const
  })

/** Both instances serve all versions under their old ids, with their settings, and accept new ones. */
export const expectAllVersions = async (lab: RegistryTestLab): Promise<void> => {
  lab.redeploy?.()
  await waitForVersions(lab, lab.versions)
  const registry = openRegistryClient(lab)
  for (const url of lab.listUrls()) {
    expect(await registry.mode(url, null, newDeadline())).toBe('READWRITE')
    expect(await registry.config(url, lab.fullSubject, newDeadline())).toEqual({ compatibilityLevel: 'FULL' })
  }
}

export const waitForWritableRegistry = (lab: RegistryTestLab): Promise<true> =>
  waitUntil(
    'every instance accepts a write',
    async () => {
      const registry = openRegistryClient(lab)
      const urls = lab.listUrls()
      for (const url of urls) await registry.configure(url, CANARY_SUBJECT, 'NONE', newDeadline())
      await registry.remove(urls[0] ?? '', CANARY_SUBJECT, newDeadline())
      return true as const
    },
    120_000,
  )

/** Deletes the topic, and waits until the instances run on an empty one. */
export const loseSchemas = async (lab: RegistryTestLab): Promise<void> => {
  await lab.injectFault('lose-schemas')
  lab.redeploy?.()
  await waitForWritableRegistry(lab)
  expect(await readInstanceVersions(lab)).toEqual([[], []])
}

/** Returns the first diagnosis that names these scenarios in this order. */
export const waitForScenarios = (lab: TestLab, ...scenarios: readonly string[]): Promise<unknown> =>
  waitUntil(
    `kdr diagnoses ${scenarios.join()}`,
    async () => {
      const diagnosis = await runDiagnose(lab)
      return diagnosis.compound.join() === scenarios.join() && diagnosis
    },
    120_000,
  )

/** Expects these scenarios, and the advice to recover the first one. */
export const expectDiagnosis = async (lab: TestLab, first: string, ...later: readonly string[]): Promise<void> =>
  expect(await waitForScenarios(lab, first, ...later)).toMatchObject({
    verdict: first,
    next: expect.arrayContaining(['recover', first]),
  })

/** Returns the keys of the run's actions, without its write tests. */
export const expectRegistryRecovery = async (
  lab: RegistryTestLab,
  ...flags: readonly string[]
): Promise<readonly string[]> => {
  const events = await expectRecovery(lab, 'schema-registry', ...flags)
  await expectAllVersions(lab)
  return listIntentKeys(events).filter((key) => !/^test-(instance-)?writes/.test(key))
}

/**
 * Reads a schema from one instance in a loop. The returned function stops it, and counts the answered and the failed
 * reads.
 */
const startReadLoop = (lab: RegistryTestLab, url: string) => {
  const registry = openRegistryClient(lab)
  const id = Number(lab.versions[0]?.split(' ')[2])
  const count = { answered: 0, failed: 0 }
  let stopped = false
  const read = async () => {
    const schema = await registry.byId(url, id, newDeadline()).catch(() => null)
    count[schema === null ? 'failed' : 'answered'] += 1
  }
  const ended = poll(systemClock, read, { until: () => stopped, every: 50 })
  return async () => {
    stopped = true
    await ended
    return count
  }
}

const exportSchemas = (lab: TestLab, file: string) =>
  lab.sandbox.kdr(['schemas', 'export', file, ...lab.flags, '--output', 'json'])

const testExport = (getLab: () => RegistryTestLab): void => {
  it('finds nothing to recover in a healthy Schema Registry, and exports its schemas to a file that only the owner may read', async () => {
    const lab = getLab()
    await waitForHealthyLab(lab)
    await expectAllVersions(lab)
    expect(await expectRefusal(lab, 'schema-registry')).toContain('nothing to recover')
    const file = getSchemasFile(lab, 'full')
    const { out } = expectExit(await exportSchemas(lab, file), 0)
    expect(JSON.parse(out)).toMatchObject({
      schema: 'kdr/schemas-export/1',
      file,
      versions: lab.versions.length,
      complete: true,
      missing: [],
    })
    expect(statSync(file).mode & 0o777).toBe(0o600)
    const manifest = readSchemasFile(file)
    expect(formatSchemaVersions(manifest.versions)).toEqual(lab.versions)
    expect(manifest.raw?.records.length).toBeGreaterThan(lab.versions.length)
    writeFileSync(getSchemasFile(lab, 'plain'), JSON.stringify({ ...manifest, checksum: undefined, raw: null }))
    expectExit(await exportSchemas(lab, file), 2)
    expect(readSchemasFile(file)).toEqual(manifest)
  })
}

const testStoppedInstances = (getLab: () => RegistryTestLab): void => {
  it('restarts a killed Schema Registry instance, while the other instance answers every read', async ({ skip }) => {
    const lab = getLab()
    skip(lab.platform === 'kubernetes', 'Kubernetes restarts a killed pod by itself')
    const killed = lab.workloads[1] ?? ''
    expect(await lab.injectFault('kill-registry')).toEqual([killed])
    const before = await lab.snapshot()
    const stopReading = startReadLoop(lab, lab.listUrls()[0] ?? '')
    try {
      await expectDiagnosis(lab, 'schema-registry')
      await expectPreviewOnly(lab, 'schema-registry')
      expect((await expectRegistryRecovery(lab))[0]).toBe(`restart-registry[${killed}]`)
    } finally {
      const reads = await stopReading()
      expect.soft(reads.failed).toBe(0)
      expect.soft(reads.answered).toBeGreaterThan(50)
    }
    expect({ ...(await lab.snapshot()), [killed]: '' }).toEqual({ ...before, [killed]: '' })
  })

  it('marks a schema export as incomplete if every Schema Registry instance is stopped, and then starts the instances one by one', async () => {
    const lab = getLab()
    await lab.injectFault('stop-registry')
    await expectDiagnosis(lab, 'schema-registry')
    await expectPreviewOnly(lab, 'schema-registry')
    const file = path.join(lab.sandbox.home, 'schemas-incomplete.json')
    expectExit(await exportSchemas(lab, file), 20)
    expect(readSchemasFile(file).missing.length).toBeGreaterThan(0)
    const restarts = listIntentKeys(await expectRecovery(lab, 'schema-registry')).filter((key) =>
      key.startsWith('restart'),
    )
    expect(restarts).toEqual(lab.workloads.map((workload) => `restart-registry[${workload}]`))
    expect(lab.listUrls()).toHaveLength(2)
    await expectAllVersions(lab)
  })
}

const testLostTopic = (getLab: () => RegistryTestLab): void => {
  it("restores a lost _schemas topic from a schema export that includes the topic's records", async () => {
    const lab = getLab()
    await loseSchemas(lab)
    const keys = await expectRegistryRecovery(lab, '--schemas', getSchemasFile(lab, 'full'))
    expect(keys.slice(0, 2)).toEqual(['replay-schemas', 'probe-registry'])
  })
}

/** These depend on no platform, so they run on processes only. */
export const testImportAndKafkaFailures = (getLab: () => RegistryTestLab): void => {
  it('imports schemas with their old ids and versions from a schema export that lacks the records of _schemas', async () => {
    const lab = getLab()
    await loseSchemas(lab)
    expect(await expectRegistryRecovery(lab, '--schemas', getSchemasFile(lab, 'plain'))).toEqual(
      expect.arrayContaining(IMPORT_STEPS),
    )
  })

  it('refuses to restart the registry while _schemas has no leader, and advises recovering the broker first', async () => {
    const lab = getLab()
    await lab.injectFault('schemas-leaderless')
    await lab.injectFault('kill-registry')
    await waitUntil('_schemas has no leader', async () =>
      (await lab.clients.rows()).some(({ topic, leader }) => topic === '_schemas' && leader < 0),
    )
    await expectDiagnosis(lab, 'single-broker', 'schema-registry')
    expect(await expectRefusal(lab, 'schema-registry')).toContain('kdr recover single-broker')
    await expectRecovery(lab, 'single-broker')
    await expectRecovery(lab, 'schema-registry')
    await waitForHealthyLab(lab)
    await expectAllVersions(lab)
  })

  it('refuses to restart the registry while the quorum is lost, and recovers it once the quorum is back', async () => {
    const lab = getLab()
    await waitForHealthyLab(lab)
    await stopQuorum(lab)
    await lab.injectFault('stop-registry')
    await expectDiagnosis(lab, 'zookeeper', 'schema-registry')
    expect(await expectRefusal(lab, 'schema-registry')).toContain(spellCommands(formatQuorumCommand(lab.mode)))
    await expectRecovery(lab, 'zookeeper')
    await expectRegistryRecovery(lab)
  })
}

/** `testPlatform` adds the tests of one platform, which run while the ledger still writes. */
export const testRegistryRecovery = (getLab: () => RegistryTestLab, testPlatform?: () => void): void => {
  describe('the recovery of Schema Registry', { timeout: 900_000 }, () => {
    testExport(getLab)
    testStoppedInstances(getLab)
    testLostTopic(getLab)
    testPlatform?.()
    it('loses no acknowledged record in any of these recoveries', async () => {
      await waitForHealthyLab(getLab())
      await expectNoRecordLost(getLab().ledger, 100)
    })
  })
}
