// The Schema Registry recovery in Docker, on one deployment: its topic is lost, its dependencies fail,
// and Kafka and Connect fail at the same time. Every diagnosis must take less than 10 s.
import { readFileSync, statSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import type { DockerEngine } from '../../src/adapters/docker/engine.ts'
import { openSchemaRegistry } from '../../src/adapters/schema-registry/open-registry.ts'
import { type DrillLedger, openLedger } from '../../src/drill/ledger.ts'
import type { SchemaManifest } from '../../src/model/schema-registry.ts'
import { readSchemaVersions } from '../../src/survey/schema-registry.ts'
import { formatSchemaVersions } from '../helpers/sample-schemas.ts'
import { type KdrResult, type KdrSandbox, parseEvents, waitUntil } from '../real/harness.ts'
import { createDockerSandbox, type DockerLabClients, openDockerLabClients, openTestEngine, snapshotProject, watchProjectEvents } from './harness.ts'

const REGISTRY_URLS = ['http://schema-registry:8081', 'http://schema-registry-2:8081'] as const
/** The versions that the drill registers: ids with gaps, a reference, a soft-deleted version. */
const DRILL_VERSIONS = [
  '__kdr_drill_orders-value 1 107',
  '__kdr_drill_orders-value 2 109',
  'kdr-drill-basket 1 112',
  'kdr-drill-customer 1 104',
  'kdr-drill-retired 1 103 deleted',
]
const newDeadline = () => AbortSignal.timeout(60_000)

interface DiagnosisJson {
  readonly verdict: string
  readonly compound: readonly string[]
  readonly because: string
  readonly next: readonly string[]
}

/** `quorum`: the service name of the quorum nodes. `everything` adds the diagnoses with half of the cluster down. */
export const describeDockerRegistry = (kafka: '3.5' | '4', quorum: 'zookeeper' | 'controller', scope: 'essentials' | 'everything') =>
  describe(`the schema registry in Docker on Kafka ${kafka}`, () => {
    const NAME = `drill-docker-${kafka}-schema-registry`
    const CLUSTER = ['--cluster', NAME]
    const GRANTS = ['--non-interactive', '--allow', 'restart,change,stop', '--confirm', NAME]
    const REGISTRIES = [`${NAME}-schema-registry`, `${NAME}-schema-registry-2`] as const
    let sandbox: KdrSandbox
    let engine: DockerEngine
    let clients: DockerLabClients
    let ledger: DrillLedger
    const registry = () => openSchemaRegistry({ dial: clients.platform.dial, ca: null, auth: null, timeout: 10_000 })
    const manifest = () => path.join(sandbox.home, 'schemas.json')
    const plainManifest = () => path.join(sandbox.home, 'schemas-plain.json')

    beforeAll(() => {
      sandbox = createDockerSandbox()
      engine = openTestEngine()
    })
    afterAll(async () => {
      await ledger?.stop()
      await clients?.close()
      await sandbox?.clear()
      engine?.close()
    })

    const recover = (scenario: string, ...flags: readonly string[]): Promise<KdrResult> => sandbox.kdr(['recover', scenario, ...CLUSTER, ...flags])
    const injectFault = async (fault: string, ...flags: readonly string[]): Promise<void> => {
      const result = await sandbox.kdr(['lab', 'break', fault, '--name', NAME, ...flags])
      expect(result.code, result.err).toBe(0)
    }
    const diagnosis = async (): Promise<DiagnosisJson> => (await sandbox.json(['diagnose', ...CLUSTER])) as DiagnosisJson
    const waitForHealthy = () => waitUntil('healthy', async () => (await diagnosis()).verdict === 'healthy', 120_000)
    const diagnoseInTime = async (): Promise<DiagnosisJson> => {
      const result = await sandbox.kdr(['diagnose', ...CLUSTER, '--output', 'json'])
      expect(result.seconds).toBeLessThan(10)
      return JSON.parse(result.out) as DiagnosisJson
    }
    /** Waits for this diagnosis, then times one more. */
    const expectDiagnosis = async (expected: readonly string[]): Promise<DiagnosisJson> => {
      await waitUntil(expected.join(), async () => (await diagnosis()).compound.join() === expected.join(), 60_000)
      return diagnoseInTime()
    }
    const container = (service: string) => engine.docker.getContainer(`${NAME}-${service}`)
    const readServedVersions = async () =>
      Promise.all(REGISTRY_URLS.map(async (url) => formatSchemaVersions(await readSchemaVersions(registry(), url, newDeadline()))))
    const expectRecovery = async (scenario: string, ...flags: readonly string[]): Promise<readonly string[]> => {
      const result = await recover(scenario, ...GRANTS, '--output', 'ndjson', ...flags)
      expect(result.code, result.out + result.err).toBe(0)
      const events = parseEvents(result)
      expect(events.at(-1)).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
      return events.filter(({ type }) => type === 'step.intent').map((event) => String(event['key']))
    }
    const expectAllVersions = async (): Promise<void> => {
      await waitUntil('both serve everything', async () => (await readServedVersions()).every((each) => each.join() === DRILL_VERSIONS.join()))
      for (const url of REGISTRY_URLS) expect(await registry().mode(url, null, newDeadline())).toBe('READWRITE')
    }
    const waitForWritable = () =>
      waitUntil('it takes a write', async () => {
        for (const url of REGISTRY_URLS) await registry().configure(url, '__kdr_canary_test', 'NONE', newDeadline())
        await registry().remove(REGISTRY_URLS[0], '__kdr_canary_test', newDeadline())
        return true
      })
    /** Expects this exit code, and that nothing was touched. */
    const expectRefused = async (code: number, ...flags: readonly string[]): Promise<string> => {
      const before = await snapshotProject(engine, clients.project)
      const result = await recover('schema-registry', ...flags)
      expect(result.code, result.out + result.err).toBe(code)
      expect(await snapshotProject(engine, clients.project)).toEqual(before)
      return (result.out + result.err).replaceAll(/\s+/g, ' ')
    }

    it('drills: loses every schema under load, and puts them back under their old ids', async () => {
      const result = await sandbox.kdr([
        'drill',
        'schema-registry',
        '--platform',
        'docker',
        '--kafka',
        kafka,
        '--fault',
        'lose-schemas',
        '--keep',
        '--output',
        'json',
      ])
      expect(result.code, result.err).toBe(0)
      expect(JSON.parse(result.out)).toMatchObject({
        platform: 'docker',
        fault: 'lose-schemas',
        broken: [...REGISTRIES],
        ledger: { lost: 0 },
        outcome: 'recovered',
        problems: [],
      })
      clients = openDockerLabClients(sandbox, NAME)
      ledger = await openLedger(clients.ledgerPorts, [1, 2, 3], newDeadline())
      await expectAllVersions()
    })

    it('is exported through its published ports, for its owner only', async () => {
      const result = await sandbox.kdr(['schemas', 'export', manifest(), ...CLUSTER, '--output', 'json'])
      expect(result.code, result.err).toBe(0)
      expect(JSON.parse(result.out)).toMatchObject({ versions: DRILL_VERSIONS.length, complete: true, missing: [] })
      expect(statSync(manifest()).mode & 0o777).toBe(0o600)
      const exported = JSON.parse(readFileSync(manifest(), 'utf8')) as SchemaManifest
      expect(formatSchemaVersions(exported.versions)).toEqual(DRILL_VERSIONS)
      writeFileSync(plainManifest(), JSON.stringify({ ...exported, checksum: undefined, raw: null }))
    })

    describe('one of the two killed', () => {
      it('is told, previewed without a trace, and refused without a grant', async () => {
        await waitForHealthy()
        await injectFault('kill-registry')
        expect(await expectDiagnosis(['schema-registry'])).toMatchObject({ next: expect.arrayContaining(['recover', 'schema-registry']) })
        const before = await snapshotProject(engine, clients.project)
        const changes = await watchProjectEvents(engine, clients.project)
        const dry = await recover('schema-registry', '--dry-run', '--output', 'ndjson')
        expect(dry.code, dry.out + dry.err).toBe(0)
        const events = parseEvents(dry)
        expect(events.filter(({ type }) => type === 'step.started').at(-1)).toMatchObject({ step: 'check-stability' })
        expect(events.filter(({ type }) => type === 'step.intent')).toEqual([])
        expect(await snapshotProject(engine, clients.project)).toEqual(before)
        expect(await changes()).toEqual([])
        expect(await expectRefused(4, '--non-interactive')).toContain('--allow')
      })

      it('is started again, and nobody else is touched', async () => {
        const before = await snapshotProject(engine, clients.project)
        expect((await expectRecovery('schema-registry'))[0]).toBe(`restart-registry[${REGISTRIES[1]}]`)
        const after = await snapshotProject(engine, clients.project)
        expect({ ...after, [REGISTRIES[1]]: '' }).toEqual({ ...before, [REGISTRIES[1]]: '' })
        await expectAllVersions()
      })
    })

    it('not empty: nothing is imported over what is there', async () => {
      const manifest = JSON.parse(readFileSync(plainManifest(), 'utf8')) as SchemaManifest
      const [first] = manifest.versions
      const other = path.join(sandbox.home, 'schemas-other.json')
      writeFileSync(
        other,
        JSON.stringify({ ...manifest, versions: [...manifest.versions, { ...first, subject: 'kdr-drill-unheard-of', id: 130, references: [] }] }),
      )
      expect(await expectRefused(5, ...GRANTS, '--schemas', other)).toContain('42205')
    })

    it('its topic lost again: imported with ids and versions from a manifest without records', async () => {
      await injectFault('lose-schemas')
      await waitForWritable()
      expect(await expectRecovery('schema-registry', '--schemas', plainManifest())).toEqual(
        expect.arrayContaining(['enter-import', 'import-schemas', 'leave-import']),
      )
      await expectAllVersions()
    })

    it('its topic without a leader, and Connect down above it: each is named, in the order to repair them; only Kafka may be touched first', async () => {
      const broker = await container('kafka-1').inspect()
      const connect = await engine.docker.createContainer({
        name: `${NAME}-kafka-connect`,
        Image: broker.Image,
        Labels: { ...broker.Config.Labels, 'com.docker.compose.service': 'kafka-connect' },
        Env: [
          'CONNECT_BOOTSTRAP_SERVERS=kafka-1:29092,kafka-2:29092,kafka-3:29092',
          'CONNECT_GROUP_ID=kafka-connect',
          ...['CONFIG', 'OFFSET', 'STATUS'].flatMap((of) => [
            `CONNECT_${of}_STORAGE_TOPIC=connect-${of.toLowerCase()}`,
            `CONNECT_${of}_STORAGE_REPLICATION_FACTOR=3`,
            ...(of === 'CONFIG' ? [] : [`CONNECT_${of}_STORAGE_PARTITIONS=1`]),
          ]),
          'CONNECT_KEY_CONVERTER=org.apache.kafka.connect.storage.StringConverter',
          'CONNECT_VALUE_CONVERTER=org.apache.kafka.connect.storage.StringConverter',
          'CONNECT_PLUGIN_DISCOVERY=service_load',
        ],
        Healthcheck: { Test: ['NONE'] },
        HostConfig: { NetworkMode: `${clients.project}_kafka-network` },
        NetworkingConfig: { EndpointsConfig: { [`${clients.project}_kafka-network`]: { Aliases: ['kafka-connect'] } } },
      })
      try {
        await connect.start()
        await waitUntil('Connect answers', async () => (await diagnosis()).verdict === 'healthy', 120_000)
        await connect.kill({ signal: 'SIGKILL' })
        await expectDiagnosis(['connect'])
        await injectFault('schemas-leaderless')
        await injectFault('kill-registry')
        expect(await expectDiagnosis(['single-broker', 'schema-registry', 'connect'])).toMatchObject({ verdict: 'single-broker' })
        expect(await expectRefused(5, ...GRANTS)).toContain('kdr recover single-broker')
      } finally {
        await connect.remove({ force: true })
      }
      await expectRecovery('single-broker')
      await expectRecovery('schema-registry')
      await expectAllVersions()
    })

    const testHalfClusterDown = (): void => {
      it('beside a lost quorum: told in time, and repaired in the order of what depends on what', async () => {
        await waitForHealthy()
        for (const id of [1, 2]) await container(`${quorum}-${id}`).kill({ signal: 'SIGKILL' })
        await injectFault('stop-registry')
        expect(await expectDiagnosis(['zookeeper', 'schema-registry'])).toMatchObject({
          verdict: 'zookeeper',
          next: expect.arrayContaining(['recover', 'zookeeper']),
        })
        expect(await expectRefused(5, ...GRANTS)).toContain('kdr recover zookeeper')
        await expectRecovery('zookeeper')
        await expectRecovery('schema-registry')
        await expectAllVersions()
      })

      it.each([
        ['paused', (name: string) => container(name).pause(), (name: string) => container(name).unpause()],
        [
          'cut off',
          (name: string) => engine.docker.getNetwork(`${clients.project}_kafka-network`).disconnect({ Container: `${NAME}-${name}`, Force: true }),
          (name: string) =>
            engine.docker.getNetwork(`${clients.project}_kafka-network`).connect({ Container: `${NAME}-${name}`, EndpointConfig: { Aliases: [name] } }),
        ],
      ])('two of three brokers %s: the majority is told lost within ten seconds', async (_, lose, repair) => {
        await waitForHealthy()
        for (const id of [1, 2]) await lose(`kafka-${id}`)
        try {
          await waitUntil('it is told', async () => (await diagnosis()).verdict === 'multi-broker', 60_000)
          expect(await diagnoseInTime()).toMatchObject({ verdict: 'multi-broker' })
        } finally {
          for (const id of [1, 2]) await repair(`kafka-${id}`)
        }
        await waitForHealthy()
      })
    }
    if (scope === 'everything') describe('half the cluster gone', testHalfClusterDown)

    it('has lost nothing that was acknowledged in all of this', async () => {
      await waitForHealthy()
      await ledger.stop()
      const score = await ledger.score(AbortSignal.timeout(120_000))
      expect(score).toMatchObject({ lost: 0, lostIn: {}, unread: {} })
      expect(score.acknowledged).toBeGreaterThan(100)
    })
  })
