// The platform contract on a real Kubernetes, run from outside against the runbook's deployment.
import { afterAll, beforeAll, describe } from 'vitest'
import { openKubernetesFaults } from '../../src/lab/kubernetes/faults.ts'
import { describePlatformContract } from '../contract/platform.contract.ts'
import { type ClusterSubject, toClusterSubject } from '../contract/subject.ts'
import { getKubernetesSettings, openKubernetesClients } from './harness.ts'

const REQUEST_TIMEOUT_MS = 5000

/** A cluster in this namespace, as kdr's ports see it. */
export const openKubernetesSubject = (kind: ClusterSubject['mode'], namespace: string) => {
  const clients = openKubernetesClients(kind, namespace, REQUEST_TIMEOUT_MS)
  return {
    subject: toClusterSubject(clients, kind, openKubernetesFaults(getKubernetesSettings(namespace))),
    close: clients.close,
  }
}

export const describeKubernetesContract = (kind: ClusterSubject['mode'], getNamespace: () => string): void => {
  describe(`Kafka on ${kind} in Kubernetes`, () => {
    let opened: ReturnType<typeof openKubernetesSubject> | null = null
    beforeAll(() => {
      opened = openKubernetesSubject(kind, getNamespace())
    })
    afterAll(() => opened?.close())
    const subject = async (): Promise<ClusterSubject> => {
      if (opened === null) throw new Error('the deployment is not up')
      return opened.subject
    }
    describePlatformContract(kind, subject, 'always')
  })
}
