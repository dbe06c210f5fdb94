// A Kafka under the stand-in, as tests see it: its objects through kubectl, its brokers with a KafkaUser's certificate.
import { execFile } from 'node:child_process'
import path from 'node:path'
import { promisify } from 'node:util'
import { openKafka } from '../../../src/adapters/kafka/open-kafka.ts'
import { openKubernetes } from '../../../src/adapters/kubernetes/open-kubernetes.ts'
import { getKubernetesSettings, KUBECONFIG, kubectl } from '../../kubernetes/harness.ts'
import { applyYaml, openAdminClient } from '../../kubernetes/service-accounts.ts'
import { waitUntil } from '../../real/waiting.ts'

export const KAFKA_NAME = 'my-cluster'
const OPERATOR = 'deployment/strimzi-cluster-operator'

interface UserCertificate {
  readonly ca: string
  readonly cert: string
  readonly key: string
}

/** `flags` are those of `lab.mjs`. Touches nothing before `runLab('up')`. */
export const defineStrimziLab = (namespace: string, ...flags: readonly string[]) => {
  const run = (...args: readonly string[]): string => kubectl('-n', namespace, ...args)
  /** Empty if the object or the field does not exist. */
  const read = (object: string, field: string): string =>
    run('get', object, '--ignore-not-found', '-o', `jsonpath={${field}}`)
  const readSecret = (name: string, key: string): string =>
    Buffer.from(read(`secret/${name}`, `.data.${key.replace('.', '\\.')}`), 'base64').toString()
  const hasCondition = (object: string, type: string): boolean =>
    read(object, `.status.conditions[?(@.type=="${type}")].status`) === 'True'
  const waitForCondition = (object: string, type: string) =>
    waitUntil(`${object} is ${type}`, () => hasCondition(object, type), 300_000)
  const annotate = (object: string, annotation: string): void => void run('annotate', '--overwrite', object, annotation)
  const runInOperatorNamespace = (...args: readonly string[]) => kubectl('-n', `${namespace}-operator`, ...args)
  const readOperatorLog = () => runInOperatorNamespace('logs', OPERATOR)
  const signalNode = (pod: string, signal: 'STOP' | 'CONT' | 'KILL'): void =>
    void run('exec', pod, '--', 'sh', '-c', `kill -${signal} $(cat /tmp/kafka.pid)`)

  return {
    namespace,
    kubectl: run,
    read,
    annotate,
    hasCondition,
    waitForCondition,
    signalNode,
    runInOperatorNamespace,
    readOperatorLog,
    scaleOperator: async (replicas: 0 | 1): Promise<void> => {
      runInOperatorNamespace('scale', OPERATOR, `--replicas=${replicas}`)
      const isGone = () => runInOperatorNamespace('get', 'pods', '-o', 'name') === ''
      await waitUntil('the operator is scaled', () =>
        replicas === 0 ? isGone() : readOperatorLog().includes('watching'),
      )
    },
    runLab: async (command: 'up' | 'down'): Promise<void> => {
      const args = [path.join(import.meta.dirname, 'lab.mjs'), command, namespace, ...flags]
      await promisify(execFile)(process.execPath, args, { env: { ...process.env, KUBECONFIG } })
    },
    readUid: (object: string): string => read(object, '.metadata.uid'),
    patch: (object: string, patch: object, ...more: readonly string[]): void =>
      void run('patch', object, '--type=merge', '-p', JSON.stringify(patch), ...more),
    pause: async (): Promise<void> => {
      annotate(`kafka/${KAFKA_NAME}`, 'strimzi.io/pause-reconciliation=true')
      await waitForCondition(`kafka/${KAFKA_NAME}`, 'ReconciliationPaused')
    },
    unpause: (): void => annotate(`kafka/${KAFKA_NAME}`, 'strimzi.io/pause-reconciliation-'),
    /** Takes the pods out of their StrimziPodSet, and waits until they are gone. */
    removeFromPodSet: async (...pods: readonly string[]): Promise<void> => {
      for (const pod of pods) {
        const podSet = `strimzipodset/${pod.replace(/-\d+$/, '')}`
        const index = read(podSet, '.spec.pods[*].metadata.name').split(' ').indexOf(pod)
        run('patch', podSet, '--type=json', '-p', JSON.stringify([{ op: 'remove', path: `/spec/pods/${index}` }]))
      }
      await waitUntil(`${pods} are gone`, () => pods.every((pod) => read(`pod/${pod}`, '.metadata.uid') === ''))
    },
    /** Makes the volume of the pod a local one. */
    pinVolume: (pod: string, kubeNode: string): void => {
      const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'In', values: [kubeNode] }]
      const spec = { nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions }] } } }
      run('patch', `pv/${read(`pvc/data-0-${pod}`, '.spec.volumeName')}`, '-p', JSON.stringify({ spec }))
    },
    /** Deletes the volume under a claim, and the pod that has it mounted. The claim is then Lost. */
    loseVolume: async (pod: string): Promise<void> => {
      const claim = `pvc/data-0-${pod}`
      const volume = `pv/${read(claim, '.spec.volumeName')}`
      run('delete', volume, '--wait=false')
      run('patch', volume, '--type=merge', '-p', '{"metadata":{"finalizers":null}}')
      await waitUntil(`${claim} is Lost`, () => read(claim, '.status.phase') === 'Lost')
      run('delete', 'pod', pod, '--wait=false', '--grace-period=1')
      await waitUntil(`${pod} is Pending`, () => read(`pod/${pod}`, '.status.phase') === 'Pending')
    },
    /** Resolves when the operator's reconciliation waits for this pod or has given up on it, and none has passed since. */
    waitForStuckOperator: (pod: string) =>
      waitUntil(`the operator waits for ${pod}`, () => {
        const lines = readOperatorLog().split('\n')
        return lines.findLast((line) => /waiting for|reconciled/.test(line))?.endsWith(`waiting for pod ${pod}`)
      }),
    readCertificate: (user: string): UserCertificate => ({
      ca: readSecret(`${KAFKA_NAME}-cluster-ca-cert`, 'ca.crt'),
      cert: readSecret(user, 'user.crt'),
      key: readSecret(user, 'user.key'),
    }),
    /** A Kafka client that knows nothing but this certificate and the bootstrap Service. */
    connect: (certificate: UserCertificate, port = 9093) => {
      const platform = openKubernetes(getKubernetesSettings(namespace))
      const kafka = openKafka({
        bootstrap: [`${KAFKA_NAME}-kafka-bootstrap.${namespace}.svc:${port}`],
        clientId: 'kdr-test',
        tls: { ...certificate, rejectUnauthorized: true },
        sasl: null,
        dial: platform.dial,
        requestTimeout: 10_000,
      })
      return { ...kafka, close: () => kafka.close().then(() => platform.close()) }
    },
    apply: async (...objects: readonly object[]): Promise<void> => {
      const client = openAdminClient(namespace)
      await applyYaml(client, objects.map((object) => JSON.stringify(object)).join('\n---\n')).finally(client.close)
    },
  }
}

export type StrimziLab = ReturnType<typeof defineStrimziLab>
export type StrimziLabClient = ReturnType<StrimziLab['connect']>

/** Of a user that has no KafkaUser. */
export const UNDECLARED_ACL = {
  resourceType: 'TOPIC',
  resourceName: 'orders',
  patternType: 'LITERAL',
  principal: 'User:CN=legacy',
  host: '*',
  operation: 'READ',
  permission: 'ALLOW',
} as const
