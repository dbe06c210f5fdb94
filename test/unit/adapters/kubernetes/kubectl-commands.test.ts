// The kubectl commands for an operator, the choice of the kubeconfig, and the fields of a Lease.
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import type { V1Lease } from '@kubernetes/client-node'
import { describe, expect, it } from 'vitest'
import { loadKubeconfig } from '../../../../src/adapters/kubernetes/kubeconfig.ts'
import { buildKubectlCommands, type KubectlNode } from '../../../../src/adapters/kubernetes/kubectl-commands.ts'
import {
  buildAcquiredLease,
  buildLeaseName,
  computeRenewalAge,
  getLeaseHolder,
  LEASE_DURATION_MS,
  toReleasedLease,
} from '../../../../src/adapters/kubernetes/lease.ts'
import { createSuiteFolder } from '../../../helpers/temp-folder.ts'

const typed = (parts: Partial<KubectlNode> = {}): KubectlNode => ({
  container: 'kafka',
  image: 'confluentinc/cp-kafka:7.5.3',
  isBroker: true,
  running: true,
  address: 'kafka-1.kafka-headless:9092',
  scale: null,
  ...parts,
})
const kubectl = (seen: Readonly<Record<string, KubectlNode>>) =>
  buildKubectlCommands({
    namespace: 'kafka',
    context: null,
    kubeconfig: null,
    getLastNodes: () => new Map(Object.entries(seen)),
  })

describe('the kubectl commands that kdr prints', () => {
  it('gives a pod at least 2 min for a controlled shutdown', () => {
    expect(kubectl({}).stop('kafka-2', 30_000)).toBe('kubectl -n kafka delete pod kafka-2 --grace-period=120')
    expect(kubectl({}).restart('kafka-2', 300_000)).toBe('kubectl -n kafka delete pod kafka-2 --grace-period=300')
  })

  it.each([
    ['kafka-topics', '--delete', String.raw`'orders\.v1'`],
    ['kafka-get-offsets', '--time=-1', String.raw`'orders\.v1'`],
    ['kafka-topics', '--create', 'orders.v1'],
    ['kafka-consumer-groups', '--reset-offsets', 'orders.v1'],
  ])('gives %s %s the topic as %s', (tool, action, topic) => {
    expect(kubectl({}).kafka(tool, [action, '--topic', 'orders.v1'])).toContain(`--topic ${topic}`)
  })

  it('runs a tool on the node whose disk it reads, with the address of a broker', () => {
    const commands = kubectl({ 'kafka-1': typed(), 'voter-2': typed({ isBroker: false, address: 'voter-2:9093' }) })
    expect(commands.kafka('kafka-metadata-quorum', ['add-controller'], undefined, 'voter-2')).toMatch(
      /exec voter-2 .* --bootstrap-server kafka-1/,
    )
  })

  it('takes the tools from apache/kafka if the brokers run the native image', () => {
    const commands = kubectl({ 'kafka-1': typed({ image: 'mirror.example/apache/kafka-native:4.3.1' }) })
    expect(commands.kafka('kafka-topics', ['--list'])).toMatch(
      / run -i .*--image=mirror.example\/apache\/kafka:4.3.1 .*\/opt\/kafka\/bin\/kafka-topics.sh/,
    )
  })

  it("runs a Kafka tool in a running pod, without the broker's JVM options", () => {
    const commands = kubectl({ 'kafka-0': typed({ running: false }), 'kafka-1': typed() })
    expect(commands.kafka('kafka-topics', ['--describe', '--topic', 'a b'])).toBe(
      "kubectl -n kafka exec kafka-1 -c kafka -- env -u JMX_PORT -u KAFKA_JMX_OPTS -u KAFKA_OPTS KAFKA_HEAP_OPTS=-Xmx256M kafka-topics --bootstrap-server kafka-1.kafka-headless:9092 --describe --topic 'a b'",
    )
    expect(kubectl({ 'kafka-0': typed({ image: 'apache/kafka:4.3.1' }) }).kafka('kafka-configs', [])).toContain(
      '/opt/kafka/bin/kafka-configs.sh',
    )
    expect(kubectl({ 'kafka-0': typed({ image: 'quay.io/strimzi/kafka:0.45' }) }).kafka('kafka-configs', [])).toContain(
      'bin/kafka-configs.sh',
    )
  })

  it('starts a node by scaling up its StatefulSet if that is scaled down, and otherwise by deleting its pod', () => {
    const commands = kubectl({
      'kafka-2': typed({ scale: { kind: 'statefulset', name: 'kafka', replicas: 3, first: 0, currentFirst: 0 } }),
      'kafka-1': typed(),
    })
    expect(commands.start('kafka-2')).toBe('kubectl -n kafka scale statefulset kafka --replicas=3')
    expect(commands.start('kafka-1')).toContain('kubectl -n kafka delete pod kafka-1')
  })

  it('keeps the pods that a plan has started before', () => {
    const at = (first: number) =>
      typed({ scale: { kind: 'statefulset', name: 'zk', replicas: 1, first, currentFirst: 0 } })
    const commands = kubectl({ 'zk-0': at(0), 'zk-1': at(1), 'zk-2': at(2) })
    expect(commands.start('zk-1', ['zk-0'])).toContain('scale statefulset zk --replicas=2')
    expect(commands.start('zk-1', ['zk-2'])).toContain('{"start":1},"replicas":2')
    expect(commands.start('zk-0', ['zk-2', 'zk-1'])).toContain('{"start":0},"replicas":3')
  })

  it('includes --context and --kubeconfig if the user chose them', () => {
    const commands = buildKubectlCommands({
      namespace: 'kafka',
      context: 'prod',
      kubeconfig: '/home/a b/config',
      getLastNodes: () => new Map(),
    })
    expect(commands.list()).toBe("kubectl -n kafka --context prod --kubeconfig '/home/a b/config' get pods -o wide")
  })
})

describe('loading the kubeconfig', () => {
  const home = createSuiteFolder('kubeconfig')
  const file = (name: string, current: string, contexts: readonly string[]): string => {
    const at = path.join(home, name)
    const entries = contexts.map((context) => ({ name: context, context: { cluster: context, user: context } }))
    const clusters = contexts.map((context) => ({
      name: context,
      cluster: { server: `https://${context}.${name}:6443` },
    }))
    writeFileSync(
      at,
      JSON.stringify({
        'current-context': current,
        contexts: entries,
        clusters,
        users: contexts.map((context) => ({ name: context, user: {} })),
      }),
    )
    return at
  }
  const codeOf = (load: () => unknown): unknown => {
    try {
      return load()
    } catch (error) {
      return error instanceof Error && 'code' in error ? error.code : error
    }
  }

  it('rereads the file each time, so that kdr notices a switched context', () => {
    const kubeconfig = file('one', 'prod', ['prod', 'test'])
    const choice = { kubeconfig, context: null, env: {} }
    expect(loadKubeconfig(choice)).toMatchObject({ context: 'prod', server: 'https://prod.one:6443', inCluster: false })
    file('one', 'test', ['prod', 'test'])
    expect(loadKubeconfig(choice)).toMatchObject({ context: 'test', server: 'https://test.one:6443' })
    expect(loadKubeconfig({ ...choice, context: 'prod' })).toMatchObject({ context: 'prod' })
  })

  it('merges several files as kubectl does: the first file with a value wins', () => {
    const KUBECONFIG = [file('first', '', ['a']), path.join(home, 'missing'), file('second', 'b', ['a', 'b'])].join(
      path.delimiter,
    )
    expect(loadKubeconfig({ kubeconfig: null, context: null, env: { KUBECONFIG } })).toMatchObject({
      context: 'b',
      server: 'https://b.second:6443',
    })
    expect(loadKubeconfig({ kubeconfig: null, context: 'a', env: { KUBECONFIG } })).toMatchObject({
      server: 'https://a.first:6443',
    })
  })

  it('fails if the file is missing or lacks the chosen context', () => {
    const kubeconfig = file('known', 'a', ['a'])
    expect(codeOf(() => loadKubeconfig({ kubeconfig: null, context: null, env: { HOME: home } }))).toBe('no-kubeconfig')
    expect(codeOf(() => loadKubeconfig({ kubeconfig: path.join(home, 'missing'), context: null, env: {} }))).toBe(
      'kubeconfig-unreadable',
    )
    expect(codeOf(() => loadKubeconfig({ kubeconfig, context: 'nope', env: {} }))).toBe('no-such-context')
  })
})

describe('the Kubernetes Lease that locks a cluster', () => {
  const holder = {
    run: 'run-1',
    user: 'ann',
    host: 'laptop',
    pid: 7,
    processStart: 'boot/9',
    since: Date.parse('2026-01-15T03:00:00Z'),
    fence: 4,
  }
  const target = (identity: string) => ({ platform: 'kubernetes' as const, cluster: 'prod', identity })

  it('records the holder, clears it on release, and keeps the fencing token', () => {
    const lease = buildAcquiredLease(holder, 'kdr-x', 'kafka', null)
    expect(getLeaseHolder(lease)).toEqual(holder)
    expect(getLeaseHolder(toReleasedLease(lease))).toBeNull()
    expect(toReleasedLease(lease).spec?.leaseTransitions).toBe(4)
  })

  it('uses the same Lease name for a namespace, whichever context or server address reaches it', () => {
    expect(buildLeaseName(target('prod|https://a:6443|uid-1'))).toBe(
      buildLeaseName(target('admin|https://b:443|uid-1')),
    )
    expect(buildLeaseName(target('prod|https://a:6443|uid-1'))).not.toBe(
      buildLeaseName(target('prod|https://a:6443|uid-2')),
    )
  })

  it("computes the Lease's age from the API server's clock, not from the holder's clock", () => {
    const written = new Date('2026-01-15T03:00:00Z')
    const lease: V1Lease = {
      ...buildAcquiredLease(holder, 'kdr-x', 'kafka', null),
      metadata: { managedFields: [{ manager: 'kdr', time: written }] },
    }
    expect(computeRenewalAge(lease, written.getTime() + 45_000)).toBe(45_000)
    expect(computeRenewalAge(lease, written.getTime() + 45_000)).toBeGreaterThan(LEASE_DURATION_MS)
  })
})
