// The Schema Registry recovery from outside Kubernetes, with only the shipped role: scaled to 0, its topic lost,
// its topic without a leader, and with a lost quorum. All connections use port-forwards.
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { openKafka } from '../../src/adapters/kafka/open-kafka.ts'
import type { KubeClient } from '../../src/adapters/kubernetes/client.ts'
import { type KubernetesSettings, openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import { openSchemaRegistry } from '../../src/adapters/schema-registry/open-registry.ts'
import { deleteLabSchemasTopic } from '../../src/lab/fault-sequences.ts'
import { openKubernetesFaults } from '../../src/lab/kubernetes/faults.ts'
import type { SchemaManifest } from '../../src/model/schema-registry.ts'
import type { Fault } from '../../src/ports/faults.ts'
import { readSchemaVersions } from '../../src/survey/schema-registry.ts'
import { formatSchemaVersions, registerSampleSchemas, SAMPLE_VERSIONS } from '../helpers/sample-schemas.ts'
import { type KdrResult, parseEvents, waitUntil } from '../real/harness.ts'
import { filterMutations, GRANT_FLAGS, type KafkaDeployment, KUBECONFIG, openKafkaDeployment, type QuorumMode, recordApiRequests } from './harness.ts'
import { applyYaml, deleteYaml, openAdminClient, readShippedManifest, snapshotPods, writeAccountKubeconfig, writeKdrConfig } from './service-accounts.ts'

/** The URL that applications in the cluster use. */
const SERVICE_URL = 'http://schema-registry-service:8081'
const ORDERS_TOPIC = '__kdr_orders'
const newDeadline = () => AbortSignal.timeout(120_000)

interface DiagnosisJson {
  readonly verdict: string
  readonly compound: readonly string[]
  readonly next: readonly string[]
}

/** `everything` adds failures of the registry's dependencies, and a drill. */
export const describeKubernetesRegistry = (kind: QuorumMode, scope: 'essentials' | 'everything') =>
  describe(`the schema registry in Kubernetes, ${kind}`, () => {
    const NAMESPACE = `kdr-test-${kind}`
    const SETTINGS: KubernetesSettings = { cluster: NAMESPACE, kubeconfig: KUBECONFIG, context: null, namespace: NAMESPACE, selectors: {}, env: process.env }
    const BOOTSTRAP = [0, 1, 2].map((pod) => `kafka-${pod}.kafka-headless.${NAMESPACE}.svc.cluster.local:9092`)
    const platform = openKubernetes(SETTINGS)
    const kafka = openKafka({ bootstrap: BOOTSTRAP, clientId: 'kdr-test', tls: null, sasl: null, dial: platform.dial, requestTimeout: 5000 })
    const registry = openSchemaRegistry({ dial: platform.dial, ca: null, auth: null, timeout: 10_000 })
    const faults = openKubernetesFaults(SETTINGS)
    let deployment: KafkaDeployment
    let adminClient: KubeClient
    /** The flags that select the cluster with the shipped role. */
    let cluster: readonly string[] = []
    const manifest = () => path.join(deployment.sandbox.home, 'schemas.json')

    beforeAll(async () => {
      deployment = await openKafkaDeployment(kind, ['schema-registry'])
      adminClient = openAdminClient(NAMESPACE)
      await applyYaml(adminClient, readShippedManifest('rbac-recovery.yaml', NAMESPACE))
      cluster = writeKdrConfig(deployment.sandbox.home, NAMESPACE, await writeAccountKubeconfig(adminClient, 'kdr-recovery', deployment.sandbox.home))
      // An earlier run may have been cut short.
      await removeRegistry()
      deployment.deploy()
      await kafka.createTopic(
        ORDERS_TOPIC,
        [0, 1, 2].map((first) => [0, 1, 2].map((next) => ((first + next) % 3) + 1)),
        { 'min.insync.replicas': '2' },
        newDeadline(),
      )
      await waitUntil('it takes schemas', async () => {
        await registerSampleSchemas(registry, kafka, SERVICE_URL, newDeadline())
        return true
      })
    })
    afterAll(async () => {
      await removeRegistry().catch(() => {})
      await deleteYaml(adminClient, readShippedManifest('rbac-recovery.yaml', NAMESPACE))
      adminClient?.close()
      await kafka.close()
      await platform.close()
      await deployment?.close()
    })

    /** Removes the registry and its topics. */
    const removeRegistry = async (): Promise<void> => {
      const resources = ['deployment/schema-registry', 'service/schema-registry-service', 'poddisruptionbudget/schema-registry']
      deployment.kubectl('delete', '--ignore-not-found', '--cascade=foreground', ...resources)
      await deleteLabSchemasTopic({ bootstrap: BOOTSTRAP, dial: platform.dial }, newDeadline()).catch(() => {})
      await kafka.deleteTopic(ORDERS_TOPIC, newDeadline()).catch(() => {})
    }
    const inject = async (fault: Fault): Promise<void> => void (await faults.inject(fault, {}, newDeadline()))
    const kdr = (...args: readonly string[]): Promise<KdrResult> => deployment.sandbox.kdr([...args, ...cluster])
    const recover = (scenario: string, ...flags: readonly string[]): Promise<KdrResult> => kdr('recover', scenario, ...flags)
    const diagnosis = async (): Promise<DiagnosisJson> => (await deployment.sandbox.json(['diagnose', ...cluster])) as DiagnosisJson
    const expectDiagnosis = async (...expected: readonly string[]): Promise<DiagnosisJson> => {
      await expect.poll(async () => (await diagnosis()).compound, { timeout: 120_000 }).toEqual(expected)
      const result = await kdr('diagnose', '--output', 'json')
      expect(result.seconds).toBeLessThan(10)
      return JSON.parse(result.out) as DiagnosisJson
    }
    const expectRecovery = async (scenario: string, ...flags: readonly string[]): Promise<readonly string[]> => {
      const result = await recover(scenario, ...GRANT_FLAGS, NAMESPACE, ...flags)
      expect(result.code, result.out + result.err).toBe(0)
      expect(parseEvents(result).at(-1)).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
      return parseEvents(result)
        .filter(({ type }) => type === 'step.intent')
        .map((event) => String(event['key']))
    }
    const instances = (): readonly string[] =>
      deployment.kubectl('get', 'pods', '-l', 'app=schema-registry', '-o', 'jsonpath={.items[*].metadata.name}').split(' ').filter(Boolean)
    /** Every instance serves all versions under their old ids, and accepts new ones. */
    const expectAllVersions = async (): Promise<void> => {
      const readServedVersions = async () =>
        Promise.all(instances().map(async (pod) => formatSchemaVersions(await readSchemaVersions(registry, `http://${pod}:8081`, newDeadline())).join()))
      await waitUntil(
        'it serves everything',
        async () =>
          (await readServedVersions()).join(' | ') ===
          instances()
            .map(() => SAMPLE_VERSIONS.join())
            .join(' | '),
      )
      expect(await registry.mode(SERVICE_URL, null, newDeadline())).toBe('READWRITE')
    }
    const expectRefused = async (code: number, ...flags: readonly string[]): Promise<string> => {
      const before = await snapshotPods(adminClient)
      const result = await recover('schema-registry', ...flags)
      expect(result.code, result.out + result.err).toBe(code)
      expect(await snapshotPods(adminClient)).toEqual(before)
      return (result.out + result.err).replaceAll(/\s+/g, ' ')
    }

    it('is healthy with two, and exported through tunnels to their pods', async () => {
      await deployment.healthy()
      expect(instances()).toHaveLength(2)
      const result = await kdr('schemas', 'export', manifest(), '--output', 'json')
      expect(result.code, result.err).toBe(0)
      expect(JSON.parse(result.out)).toMatchObject({ versions: SAMPLE_VERSIONS.length, complete: true, missing: [] })
      expect(formatSchemaVersions((JSON.parse(readFileSync(manifest(), 'utf8')) as SchemaManifest).versions)).toEqual(SAMPLE_VERSIONS)
    })

    describe('scaled to nothing', () => {
      it('is told, previewed without a single change asked of the API server, and refused without a grant', async () => {
        await inject('stop-registry')
        expect(await expectDiagnosis('schema-registry')).toMatchObject({ next: expect.arrayContaining(['recover', 'schema-registry']) })
        const { result: dry, requests } = await recordApiRequests(NAMESPACE, () => recover('schema-registry', '--dry-run', '--output', 'ndjson'))
        expect(dry.code, dry.out + dry.err).toBe(0)
        const started = parseEvents(dry).filter(({ type }) => type === 'step.started')
        expect(started.at(-1)).toMatchObject({ step: 'check-stability' })
        expect(requests.map(({ verb }) => verb)).toContain('list')
        expect(filterMutations(requests)).toEqual([])
        expect(await expectRefused(4, '--non-interactive')).toContain('--allow')
      })

      it('is scaled back, and serves what it served', async () => {
        expect(await expectRecovery('schema-registry')).toContain('restart-registry[schema-registry]')
        expect(instances()).toHaveLength(1)
        deployment.deploy()
        await expectAllVersions()
      })
    })

    it('its topic lost: imported under the old ids, since pods cannot be held down', async () => {
      await inject('lose-schemas')
      deployment.deploy()
      expect(await expectRecovery('schema-registry', '--schemas', manifest())).toEqual(
        expect.arrayContaining(['enter-import', 'import-schemas', 'leave-import']),
      )
      await expectAllVersions()
    })

    const testDependencies = (): void => {
      it('its topic without a leader: nothing is restarted, and the Kafka repair is named', async () => {
        await inject('schemas-leaderless')
        expect(await expectDiagnosis('single-broker', 'schema-registry')).toMatchObject({ next: expect.arrayContaining(['recover', 'single-broker']) })
        expect(await expectRefused(5, ...GRANT_FLAGS, NAMESPACE)).toContain('kdr recover single-broker')
        await expectRecovery('single-broker')
        await deployment.healthy()
        await expectAllVersions()
      })

      it('beside a lost quorum: told in time, and repaired in the order of what depends on what', async () => {
        await inject(kind === 'zookeeper' ? 'stop-zookeeper' : 'stop-controllers')
        await inject('stop-registry')
        expect(await expectDiagnosis('zookeeper', 'schema-registry')).toMatchObject({
          verdict: 'zookeeper',
          next: expect.arrayContaining(['recover', 'zookeeper']),
        })
        expect(await expectRefused(5, ...GRANT_FLAGS, NAMESPACE)).toContain('kdr recover zookeeper')
        await expectRecovery('zookeeper')
        await expectRecovery('schema-registry')
        deployment.deploy()
        await expectAllVersions()
      })
    }
    if (scope === 'everything') describe('what it depends on', testDependencies)

    it('has lost nothing that was acknowledged in all of this', async () => {
      await deployment.healthy()
      await deployment.ledger.stop()
      const score = await deployment.ledger.score(newDeadline())
      expect(score).toMatchObject({ lost: 0, lostIn: {}, unread: {} })
      expect(score.acknowledged).toBeGreaterThan(100)
      await deployment.ledger.remove(newDeadline())
    })

    const testDrill = (): void => {
      it('drills', async () => {
        const result = await deployment.sandbox.kdr(['drill', 'schema-registry', '--platform', 'kubernetes', ...deployment.cluster, '--output', 'json'])
        expect(result.code, result.err).toBe(0)
        expect(JSON.parse(result.out)).toMatchObject({
          platform: 'kubernetes',
          fault: 'stop-registry',
          ledger: { lost: 0 },
          outcome: 'recovered',
          problems: [],
        })
      })
    }
    if (scope === 'everything') describe('then', testDrill)
  })
