// The Schema Registry suite from outside Kubernetes, with only the shipped role. All connections use port-forwards.
import { describe, expect, it } from 'vitest'
import { deleteLabSchemasTopic } from '../../src/lab/inject-fault.ts'
import { registerSampleSchemas, SAMPLE_VERSIONS } from '../helpers/sample-schemas.ts'
import { openRegistryClient, type RegistryTestLab, testRegistryRecovery } from '../lab/schema-registry.suite.ts'
import { useLab } from '../lab/test-lab.ts'
import { createOrdersTopic } from '../real/harness.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'
import type { QuorumMode } from './harness.ts'
import { type KubernetesTestLab, openKubernetesTestLab } from './kubernetes-lab.ts'
import {
  applyYaml,
  deleteYaml,
  openAdminClient,
  readShippedManifest,
  writeAccountKubeconfig,
  writeKdrConfig,
} from './service-accounts.ts'

/** The URL that applications in the cluster use. */
const SERVICE_URL = 'http://schema-registry-service:8081'

/** Removes the registry and its topics. */
const removeRegistry = async ({ deployment, clients }: KubernetesTestLab): Promise<void> => {
  const resources = [
    'deployment/schema-registry',
    'service/schema-registry-service',
    'poddisruptionbudget/schema-registry',
  ]
  deployment.kubectl('delete', '--ignore-not-found', '--cascade=foreground', ...resources)
  await deleteLabSchemasTopic({ bootstrap: clients.endpoints, dial: clients.platform.dial }, newDeadline()).catch(
    () => {},
  )
  await clients.kafka.deleteTopic('__kdr_orders', newDeadline()).catch(() => {})
}

const openRegistryDeployment = async (mode: QuorumMode): Promise<RegistryTestLab & KubernetesTestLab> => {
  const lab = await openKubernetesTestLab(mode, ['schema-registry'])
  const { deployment, clients, sandbox, name } = lab
  const adminClient = openAdminClient(name)
  const role = readShippedManifest('rbac-recovery.yaml', name)
  await applyYaml(adminClient, role)
  // An earlier run may have been cut short.
  await removeRegistry(lab)
  deployment.deploy()
  await createOrdersTopic(clients)
  await waitUntil('the registry accepts schemas', () =>
    registerSampleSchemas(openRegistryClient(lab), clients.kafka, SERVICE_URL, newDeadline()).then(() => true),
  )
  const listPods = () =>
    deployment
      .kubectl('get', 'pods', '-l', 'app=schema-registry', '-o', 'jsonpath={.items[*].metadata.name}')
      .split(' ')
      .filter(Boolean)
  return {
    ...lab,
    flags: writeKdrConfig(sandbox.home, name, await writeAccountKubeconfig(adminClient, 'kdr-recovery', sandbox.home)),
    versions: SAMPLE_VERSIONS,
    fullSubject: 'customer',
    workloads: ['schema-registry'],
    listUrls: () => listPods().map((pod) => `http://${pod}:8081`),
    redeploy: deployment.deploy,
    close: async () => {
      await removeRegistry(lab).catch(() => {})
      await deleteYaml(adminClient, role)
      adminClient.close()
      await lab.close()
    },
  }
}

export const describeKubernetesRegistry = (mode: QuorumMode) =>
  describe(`kdr on Kubernetes, for Kafka with ${mode}`, () => {
    const getLab = useLab(() => openRegistryDeployment(mode))
    testRegistryRecovery(getLab)

    it('the Schema Registry is reachable through its Service, and in READWRITE mode, after the recoveries', async () => {
      expect(await openRegistryClient(getLab()).mode(SERVICE_URL, null, newDeadline())).toBe('READWRITE')
    })
  })
