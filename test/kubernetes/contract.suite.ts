// The platform contract on a real Kubernetes, run from outside against the runbook's deployment.
import { afterAll, beforeAll, describe } from 'vitest'
import { openServiceProbe } from '../../src/adapters/http/client.ts'
import { openKafka } from '../../src/adapters/kafka/open-kafka.ts'
import { type KubernetesSettings, openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import { openSchemaRegistry } from '../../src/adapters/schema-registry/open-registry.ts'
import { systemClock } from '../../src/adapters/system/clock.ts'
import { createFileReader } from '../../src/adapters/system/file-reader.ts'
import { openZooKeeper } from '../../src/adapters/zookeeper/open-zookeeper.ts'
import { openKubernetesFaults } from '../../src/lab/kubernetes/faults.ts'
import { describePlatformContract } from '../contract/platform.contract.ts'
import type { ClusterSubject } from '../contract/subject.ts'
import { deployKafka, KUBECONFIG } from './harness.ts'

const REQUEST_TIMEOUT_MS = 5000

/** A cluster in this namespace, as kdr's ports see it. */
export const openKubernetesSubject = (kind: ClusterSubject['mode'], namespace: string) => {
  const settings: KubernetesSettings = { cluster: namespace, kubeconfig: KUBECONFIG, context: null, namespace, selectors: {}, env: process.env }
  const platform = openKubernetes(settings)
  const { dial } = platform
  const endpoints = [0, 1, 2].map((pod) => `kafka-${pod}.kafka-headless.${namespace}.svc.cluster.local:9092`)
  const servers = kind === 'zookeeper' ? [0, 1, 2].map((pod) => `zookeeper-${pod}.zookeeper-headless:2181`) : []
  const kafka = openKafka({ bootstrap: endpoints, clientId: 'kdr-contract', tls: null, sasl: null, dial, requestTimeout: REQUEST_TIMEOUT_MS })
  const registry = openSchemaRegistry({ dial, ca: null, auth: null, timeout: 3000 })
  const services = openServiceProbe({ dial, ca: null, auth: null, timeout: 3000 })
  const coordination = servers.length === 0 ? null : openZooKeeper({ servers, dial, timeout: REQUEST_TIMEOUT_MS })
  const subject: ClusterSubject = {
    mode: kind,
    ports: { clock: systemClock, platform, kafka, backup: kafka, coordination, connect: null, registry, files: createFileReader() },
    write: { platform, kafka, probe: kafka, restore: kafka, registry, services },
    faults: openKubernetesFaults(settings),
    endpoints,
    zookeeperServers: servers,
  }
  const close = async (): Promise<void> => {
    await kafka.close()
    await coordination?.close()
    await platform.close()
  }
  return { subject, close }
}

/** Uses the deployment of the recovery tests, and first resets whatever they changed. */
const makeDeployer = (kind: ClusterSubject['mode']) => (): string => {
  const namespace = `kdr-test-${kind}`
  deployKafka(kind, namespace)
  return namespace
}

/** `ensureDeployed` deploys the cluster if necessary, and returns its namespace. */
export const describeKubernetesContract = (kind: ClusterSubject['mode'], ensureDeployed: () => string = makeDeployer(kind)): void => {
  describe(`Kafka on ${kind} in Kubernetes`, () => {
    let opened: ReturnType<typeof openKubernetesSubject> | null = null
    beforeAll(() => {
      opened = openKubernetesSubject(kind, ensureDeployed())
    })
    afterAll(() => opened?.close())
    const subject = async (): Promise<ClusterSubject> => {
      if (opened === null) throw new Error('the deployment is not up')
      return opened.subject
    }
    describePlatformContract(kind, subject, 'always')
  })
}
