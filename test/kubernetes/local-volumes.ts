// Local volumes that only one pod may mount. The kubelet does not enforce ReadWriteOncePod for the lab's usual volumes.
import { kubectl, runOnMachine } from './harness.ts'
import type { TestNamespace } from './test-namespace.ts'

const toVolumeName = (namespace: string, claim: string): string => `${namespace}-${claim}`

/** Creates the claim with an empty volume on this machine. A StatefulSet takes a claim that has the name of its own. */
export const createLocalClaim = async (lab: TestNamespace, claim: string, machine: string): Promise<void> => {
  const { namespace } = lab.client
  const name = toVolumeName(namespace, claim)
  const path = `/tmp/hostpath_pv/${name}`
  runOnMachine(machine, 'sh', '-c', 'rm -rf "$0" && mkdir "$0"', path)
  const shared = { accessModes: ['ReadWriteOncePod'], storageClassName: '' }
  const onMachine = { key: 'kubernetes.io/hostname', operator: 'In', values: [machine] }
  await lab.apply({
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: { name, labels: { 'kdr.dev/test': namespace } },
    spec: {
      ...shared,
      capacity: { storage: '1Gi' },
      local: { path },
      nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [onMachine] }] } },
    },
  })
  await lab.apply({
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { name: claim, namespace },
    spec: { ...shared, volumeName: name, resources: { requests: { storage: '1Gi' } } },
  })
  kubectl('-n', namespace, 'wait', '--for=jsonpath={.status.phase}=Bound', `pvc/${claim}`, '--timeout=120s')
}

/** Kubernetes deletes the volumes once their namespace is gone. */
export const deleteLocalVolumes = (namespace: string): void =>
  void kubectl('delete', 'persistentvolumes', '-l', `kdr.dev/test=${namespace}`, '--wait=false')
