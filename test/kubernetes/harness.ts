// Deploys the runbook's Kafka on the cluster that KUBECONFIG names (default: the lab's), and runs bin/kdr.js from
// outside. The result is checked independently: with kubectl, at the brokers, and in the API server's audit log.
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import path from 'node:path'
import { expect } from 'vitest'
import { type KubernetesSettings, openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import type { DrillLedger } from '../../src/drill/ledger.ts'
import { buildLabManifests } from '../../src/lab/kubernetes/up.ts'
import type { LabService, LabVersion } from '../../src/model/lab.ts'
import { isUnknownRun, openTestLedger, retryUnknownSurvey, waitForFullIsr } from '../lab/test-lab.ts'
import { connectLabClients, createSandbox, type KdrResult, type KdrSandbox, type LabClients } from '../real/harness.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const LAB_SCRIPTS = path.join(import.meta.dirname, '..', 'lab', 'kubernetes')
const LAB_CACHE =
  process.env['KDR_LAB_CACHE'] ??
  path.join(process.env['XDG_CACHE_HOME'] ?? path.join(homedir(), '.cache'), 'kdr', 'kubernetes')
export const LAB_STATE_FOLDER = path.join(LAB_CACHE, 'state')
export const KUBECONFIG = process.env['KUBECONFIG'] ?? path.join(LAB_STATE_FOLDER, 'kubeconfig')
export const KUBECTL = existsSync(path.join(LAB_CACHE, 'bin', 'kubectl'))
  ? path.join(LAB_CACHE, 'bin', 'kubectl')
  : 'kubectl'
const KUBECTL_ENV = { ...process.env, KUBECONFIG }

export type QuorumMode = 'zookeeper' | 'kraft'

export interface KafkaDeployment {
  readonly sandbox: KdrSandbox
  /** Also the cluster's name in the configuration. */
  readonly namespace: string
  /** The flags that select the cluster. */
  readonly cluster: readonly string[]
  readonly ledger: DrillLedger
  readonly clients: LabClients
  readonly kafka: LabClients['kafka']
  kubectl(...args: readonly string[]): string
  /**
   * Resolves when this incarnation of the pod is gone. kubectl's own wait can hang once a new pod has the same name.
   */
  deletePod(name: string, ...flags: readonly string[]): Promise<void>
  /** Applies the manifests again, without waiting. */
  declare(): void
  /** Applies the manifests again, and waits until every pod is Ready. */
  deploy(): void
  diagnosis(): Promise<unknown>
  recover(...args: readonly string[]): Promise<KdrResult>
  /** The uid of every pod and volume claim: equal only if none was deleted or created in between. */
  uids(): Readonly<Record<string, string>>
  /** Waits until every partition has its full ISR and kdr finds the cluster healthy. */
  healthy(): Promise<void>
  close(): Promise<void>
}

/** Throws with kubectl's error output if it fails. */
export const kubectl = (...args: readonly string[]): string => {
  const { status, stdout, stderr, error } = spawnSync(KUBECTL, args, {
    env: KUBECTL_ENV,
    encoding: 'utf8',
    timeout: 200_000,
  })
  if (status !== 0) throw new Error(`kubectl ${args.join(' ')}: ${error?.message ?? stderr}`)
  return stdout.trim()
}

export const runOnMachine = (machine: string, ...command: readonly string[]): string =>
  execFileSync(path.join(LAB_SCRIPTS, 'on'), [machine, ...command], { env: KUBECTL_ENV, encoding: 'utf8' }).trim()

/** Cuts the power of one machine of the lab. `powerUp` brings it back. */
export const cutPower = (machine: string): void =>
  void execFileSync(path.join(LAB_SCRIPTS, 'down'), [machine], { env: KUBECTL_ENV })
export const powerUp = (): void =>
  void execFileSync(path.join(LAB_SCRIPTS, 'up'), { env: KUBECTL_ENV, stdio: 'ignore' })

/** Lists no broker or ZooKeeper addresses: kdr must discover them. */
const writeConfig = (home: string, namespace: string): string => {
  const file = path.join(home, 'kdr.yaml')
  writeFileSync(
    file,
    `clusters:
  ${namespace}:
    platform: { kubernetes: { kubeconfig: ${KUBECONFIG}, namespace: ${namespace} } }
    stability: { interval: 5s }
`,
  )
  return file
}

/** Resets whatever an earlier test changed, and waits until every pod is Ready. */
export const deployKafka = (kind: QuorumMode, namespace: string, more: Readonly<Record<string, string>> = {}): void => {
  execFileSync(path.join(LAB_SCRIPTS, 'deploy'), [kind, namespace], {
    env: { ...KUBECTL_ENV, ...more },
    stdio: 'ignore',
    timeout: 900_000,
  })
}

/** Adds the services that a drill would deploy to an existing Kafka, and waits until they are ready. */
export const deployServices = (
  namespace: string,
  kafka: LabVersion,
  services: readonly LabService[],
  folder: string,
): void => {
  const listManifests = (withServices: readonly LabService[]) =>
    buildLabManifests({ kafka, namespace, images: [], services: withServices })
  const items = listManifests(services).slice(listManifests([]).length)
  const file = path.join(folder, 'services.json')
  writeFileSync(file, JSON.stringify({ apiVersion: 'v1', kind: 'List', items }))
  kubectl('apply', '-f', file)
  for (const { kind, metadata } of items)
    if (kind === 'Deployment')
      kubectl('-n', namespace, 'rollout', 'status', `deployment/${metadata?.name}`, '--timeout=180s')
}

/** The report of a complete-loss drill: every record acknowledged before the last backup began is restored. */
export const REBUILT_DRILL_REPORT = {
  scenario: 'complete-loss',
  diagnosis: { right: true },
  outcome: 'recovered',
  ledger: { acknowledged: expect.any(Number), lostSaved: 0, unread: {} },
  problems: [],
}

/** Ready pods by Deployment. */
export const countReadyPods = (namespace: string): Readonly<Record<string, number>> => {
  const lines = kubectl(
    '-n',
    namespace,
    'get',
    'deployments',
    '-o',
    'jsonpath={range .items[*]}{.metadata.name} {.status.readyReplicas}{"\\n"}{end}',
  )
  return Object.fromEntries(
    lines.split('\n').map((line) => [line.split(' ')[0] ?? '', Number(line.split(' ')[1] || 0)]),
  )
}

export const getKubernetesSettings = (namespace: string): KubernetesSettings => ({
  cluster: namespace,
  kubeconfig: KUBECONFIG,
  context: null,
  namespace,
  selectors: {},
  env: process.env,
})

/** The test's own adapters to a deployment of the runbook's Kafka. */
export const openKubernetesClients = (mode: QuorumMode, namespace: string, timeout?: number): LabClients => {
  const bootstrap = [0, 1, 2].map((pod) => `kafka-${pod}.kafka-headless.${namespace}.svc.cluster.local:9092`)
  const zookeeper = mode === 'zookeeper' ? [0, 1, 2].map((pod) => `zookeeper-${pod}.zookeeper-headless:2181`) : []
  return connectLabClients(openKubernetes(getKubernetesSettings(namespace)), { bootstrap, zookeeper }, timeout)
}

/** Deploys Kafka and `services`, and starts a ledger that writes to every broker until `close`. */
export const openKafkaDeployment = async (
  kind: QuorumMode,
  services: readonly 'schema-registry'[] = [],
  namespace = `kdr-test-${kind}`,
): Promise<KafkaDeployment> => {
  const more = { KDR_LAB_WITH: services.join() }
  deployKafka(kind, namespace, more)
  const sandbox = createSandbox()
  const cluster = ['--config', writeConfig(sandbox.home, namespace), '--cluster', namespace]
  const clients = openKubernetesClients(kind, namespace)
  const { kafka } = clients
  // Ready says that a port is open; on a busy machine a broker that has just started answers later.
  await waitUntil(
    'every broker answers',
    async () => (await kafka.metadata(newDeadline(30_000))).brokers.length === 3,
    120_000,
  )
  const ledger = await openTestLedger(clients)
  const diagnosis = () =>
    retryUnknownSurvey(
      () => sandbox.json(['diagnose', ...cluster]) as Promise<{ readonly verdict: string }>,
      ({ verdict }) => verdict === 'unknown',
    )
  const recover = (...args: readonly string[]) => sandbox.kdr(['recover', 'single-broker', ...cluster, ...args])
  return {
    sandbox,
    namespace,
    cluster,
    ledger,
    clients,
    kafka,
    kubectl: (...args) => kubectl('-n', namespace, ...args),
    deletePod: async (name, ...flags) => {
      const uid = () =>
        kubectl('-n', namespace, 'get', 'pod', name, '--ignore-not-found', '-o', 'jsonpath={.metadata.uid}')
      const before = uid()
      kubectl('-n', namespace, 'delete', 'pod', name, '--wait=false', '--ignore-not-found', ...flags)
      await waitUntil(`pod ${name} is gone`, async () => before === '' || uid() !== before, 150_000)
    },
    declare: () => deployKafka(kind, namespace, { ...more, KDR_LAB_WAIT: '0' }),
    deploy: () => deployKafka(kind, namespace, more),
    diagnosis,
    recover: (...args) => retryUnknownSurvey(() => recover(...args), isUnknownRun),
    uids: () => {
      const lines = kubectl(
        '-n',
        namespace,
        'get',
        'pods,persistentvolumeclaims',
        '-o',
        'jsonpath={range .items[*]}{.kind} {.metadata.name} {.metadata.uid}{"\\n"}{end}',
      )
      return Object.fromEntries(
        lines.split('\n').map((line) => {
          const [kind, name, uid] = line.split(' ')
          return [`${kind} ${name}`, uid ?? '']
        }),
      )
    },
    healthy: async () => {
      await waitForFullIsr({ clients })
      const requireHealthy = async () => {
        const found = (await diagnosis()) as { verdict: string }
        if (found.verdict !== 'healthy') throw new Error(JSON.stringify(found))
        return true
      }
      await waitUntil('kdr finds it healthy', requireHealthy, 60_000)
    },
    close: async () => {
      await ledger.stop()
      await ledger.remove(newDeadline(30_000)).catch(() => {})
      await clients.close()
      await sandbox.clear()
    },
  }
}

interface AuditEvent {
  readonly verb: string
  readonly userAgent?: string
  readonly requestURI: string
  readonly objectRef?: {
    readonly resource: string
    readonly namespace?: string
    readonly subresource?: string
    readonly name?: string
  }
}

const AUDIT_LOG = path.join(LAB_STATE_FOLDER, 'control-plane', 'audit.log')

/** The API requests that kdr sent while `work` ran: those in this namespace, and cluster-scoped ones. */
export const recordApiRequests = async <T>(
  namespace: string,
  work: () => Promise<T>,
): Promise<{ readonly result: T; readonly requests: readonly AuditEvent[] }> => {
  const before = statSync(AUDIT_LOG).size
  const result = await work()
  const lines = readFileSync(AUDIT_LOG).subarray(before).toString().split('\n').filter(Boolean)
  const requests = lines.map((line) => JSON.parse(line) as AuditEvent)
  return {
    result,
    requests: requests.filter(
      ({ userAgent, objectRef }) =>
        userAgent?.startsWith('kdr/') && [namespace, undefined].includes(objectRef?.namespace),
    ),
  }
}

/** Requests that would change something. A SelfSubjectAccessReview and a port-forward do not count. */
export const filterMutations = (requests: readonly AuditEvent[]): readonly AuditEvent[] =>
  requests.filter(
    ({ verb, objectRef }) =>
      !['get', 'list', 'watch'].includes(verb) &&
      objectRef?.resource !== 'selfsubjectaccessreviews' &&
      objectRef?.subresource !== 'portforward',
  )
