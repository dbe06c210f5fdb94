// A deployment on Kubernetes, for the scenario suites of test/lab. kdr runs outside the cluster.
import { expect } from 'vitest'
import { compact, omitUndefined } from '../../src/collections.ts'
import { openKubernetesFaults } from '../../src/lab/kubernetes/faults.ts'
import type { LabNodeRole, TestLab } from '../lab/test-lab.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'
import {
  filterMutations,
  getKubernetesSettings,
  type KafkaDeployment,
  openKafkaDeployment,
  type QuorumMode,
  recordApiRequests,
} from './harness.ts'
import { openAdminClient, snapshotPods } from './service-accounts.ts'

export interface KubernetesTestLab extends TestLab {
  readonly deployment: KafkaDeployment
}

const getStatefulSetName = (role: LabNodeRole): string => (role === 'broker' ? 'kafka' : role)

/** Deploys Kafka and `services`, and waits until the cluster is healthy. `close` leaves it deployed. */
export const openKubernetesTestLab = async (
  mode: QuorumMode,
  services: readonly 'schema-registry'[] = [],
  ownNamespace?: string,
): Promise<KubernetesTestLab> => {
  const deployment = await openKafkaDeployment(mode, services, ownNamespace)
  await deployment.healthy()
  const { sandbox, namespace, cluster, clients, ledger } = deployment
  const faults = openKubernetesFaults(getKubernetesSettings(namespace))
  const adminClient = openAdminClient(namespace)
  const nodeName: TestLab['nodeName'] = (role, id) => `${getStatefulSetName(role)}-${id - 1}`
  const scale = (role: LabNodeRole, replicas: number) =>
    void deployment.kubectl('scale', 'statefulset', getStatefulSetName(role), `--replicas=${replicas}`)
  return {
    platform: 'kubernetes',
    mode,
    sandbox,
    name: namespace,
    flags: cluster,
    clients,
    ledger,
    deployment,
    nodeName,
    injectFault: (fault, broker) => faults.inject(fault, omitUndefined({ broker }), newDeadline(200_000)),
    stopLastNode: async (role) => {
      scale(role, 2)
      await waitUntil('its pod is gone', () => deployment.uids()[`Pod ${nodeName(role, 3)}`] === undefined, 150_000)
      if (role === 'broker' && mode === 'kraft')
        await waitUntil('kdr names broker 3', async () =>
          JSON.stringify(await deployment.diagnosis()).includes('"brokers":[3]'),
        )
    },
    startNode: async (role, id) => scale(role, id),
    snapshot: async () => {
      const claims = Object.entries(deployment.uids()).filter(([object]) => object.startsWith('PersistentVolumeClaim'))
      return { ...(await snapshotPods(adminClient)), ...Object.fromEntries(claims) }
    },
    recordChanges: async (work) => {
      const { result, requests } = await recordApiRequests(namespace, work)
      // An empty list of changes means nothing unless the audit log has kdr's requests.
      expect(requests.map(({ verb }) => verb)).toContain('list')
      const changes = filterMutations(requests).map(
        ({ verb, objectRef }) => `${verb} ${compact([objectRef?.resource, objectRef?.subresource]).join('/')}`,
      )
      return { result, changes }
    },
    close: async () => {
      adminClient.close()
      await deployment.close()
    },
  }
}
