// Volume claims that non-root pods can write to. The lab's volumes are folders owned by root: Kubernetes sets the group
// only on real disks.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { waitForValue } from '../real/waiting.ts'
import { type KafkaDeployment, kubectl } from './harness.ts'

const applyManifest = ({ sandbox }: KafkaDeployment, manifest: Readonly<Record<string, unknown>>): void => {
  const file = join(sandbox.home, 'claim.json')
  writeFileSync(file, JSON.stringify(manifest))
  kubectl('apply', '-f', file)
}

export const makeClaimWritable = async (deployment: KafkaDeployment, claim: string): Promise<void> => {
  applyManifest(deployment, {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'open-claim', namespace: deployment.namespace },
    spec: {
      restartPolicy: 'Never',
      containers: [
        {
          name: 'tools',
          image: 'kdr.local/tools:1',
          command: ['chmod', '777', '/claim'],
          volumeMounts: [{ name: 'claim', mountPath: '/claim' }],
        },
      ],
      volumes: [{ name: 'claim', persistentVolumeClaim: { claimName: claim } }],
    },
  })
  await waitForValue(
    'the folder is open',
    () => deployment.kubectl('get', 'pod', 'open-claim', '-o', 'jsonpath={.status.phase}') === 'Succeeded',
    {
      timeout: 120_000,
    },
  )
  deployment.kubectl('delete', 'pod', 'open-claim')
}

/** A ReadWriteMany claim: pods on all Kubernetes nodes may use it at once. */
export const createSharedClaim = async (deployment: KafkaDeployment, claim: string): Promise<void> => {
  applyManifest(deployment, {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { name: claim, namespace: deployment.namespace },
    spec: { accessModes: ['ReadWriteMany'], resources: { requests: { storage: '1Gi' } } },
  })
  await makeClaimWritable(deployment, claim)
}
