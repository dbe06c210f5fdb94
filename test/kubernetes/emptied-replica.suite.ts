// A removed partition folder on a StatefulSet that is scaled to 0.
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe } from 'vitest'
import type { ClusterSubject } from '../contract/subject.ts'
import { testEmptiedReplica } from '../lab/emptied-replica.suite.ts'
import type { KdrSandbox } from '../real/harness.ts'
import { waitUntil } from '../real/waiting.ts'
import { openKubernetesSubject } from './contract.suite.ts'
import { kubectl } from './harness.ts'

interface DeployedCluster {
  readonly sandbox: KdrSandbox
  readonly namespace: string
  readonly config: string
}

/** Runs a shell script in the log directory on a volume claim. */
export const runOnClaim = async (
  { sandbox, namespace }: Omit<DeployedCluster, 'config'>,
  claim: string,
  script: string,
): Promise<void> => {
  const file = path.join(sandbox.home, 'on-claim.json')
  const container = {
    name: 'tools',
    image: 'kdr.local/tools:1',
    command: ['sh', '-c', `cd /claim/data || exit 1\n${script}`],
    volumeMounts: [{ name: 'claim', mountPath: '/claim' }],
  }
  const spec = {
    restartPolicy: 'Never',
    containers: [container],
    volumes: [{ name: 'claim', persistentVolumeClaim: { claimName: claim } }],
  }
  writeFileSync(
    file,
    JSON.stringify({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'on-claim', namespace }, spec }),
  )
  kubectl('apply', '-f', file)
  await waitUntil(
    'the script has ended',
    async () => kubectl('-n', namespace, 'get', 'pod', 'on-claim', '-o', 'jsonpath={.status.phase}') === 'Succeeded',
  )
  kubectl('-n', namespace, 'delete', 'pod', 'on-claim')
}

/**
 * With KRaft 4 and min.insync.replicas 2, broker 2 would stay eligible. With 1, only an election by kdr keeps the
 * records.
 */
export const describeKubernetesEmptiedReplica = (kind: ClusterSubject['mode'], getDeployment: () => DeployedCluster) =>
  describe(`kdr on Kubernetes, for Kafka with ${kind}`, () => {
    let opened: ReturnType<typeof openKubernetesSubject>
    beforeAll(() => {
      opened = openKubernetesSubject(kind, getDeployment().namespace)
    })
    afterAll(() => opened?.close())

    testEmptiedReplica(() => {
      const { sandbox, namespace, config } = getDeployment()
      return {
        sandbox,
        name: namespace,
        flags: ['--config', config, '--cluster', namespace],
        kafka: { ...opened.subject.ports.kafka, ...opened.subject.write.probe },
        stopBrokers: async () => {
          // The StatefulSet removes the highest ordinal first, and the next one when that is gone.
          kubectl('-n', namespace, 'scale', 'statefulset', 'kafka', '--replicas=0')
          await waitUntil(
            'no broker has a pod',
            async () => !/pod\/kafka-\d/.test(kubectl('-n', namespace, 'get', 'pods', '-o', 'name')),
            400_000,
          )
        },
        removeFolder: (folder) => runOnClaim(getDeployment(), 'data-kafka-0', `rm -r ${folder}`),
      }
    }, 1)
  })
