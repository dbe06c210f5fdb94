// Runs one deployment of the corpus in a namespace of the lab. kdr has only the shipped Roles, and kcat is the client.

import { execSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { parsePodOrdinal } from '../../../src/model/node.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { KUBECONFIG, KUBECTL, kubectl, runOnMachine } from '../../kubernetes/harness.ts'
import {
  applyYaml,
  deleteYaml,
  openAdminClient,
  readShippedManifest,
  writeAccountKubeconfig,
} from '../../kubernetes/service-accounts.ts'
import { createSandbox } from '../../real/harness.ts'
import { waitForValue } from '../../real/waiting.ts'
import { type RunningDeployment, TOPIC } from '../deployment.ts'
import { CHART_LOGIN, formatJaas, KAFKA_IMAGE } from './chart.ts'

const LAB_NAME_SERVER = '10.98.0.10'

export interface NamespaceSetup {
  /** The file that the user keeps. */
  readonly render: (namespace: string) => string
  /** Objects that the user has created by hand, and that outlast a complete loss. */
  readonly others?: () => readonly object[]
  /** A chart has a login, and more kinds of objects. */
  readonly isChart: boolean
  /** The headless service of the brokers. */
  readonly service: string
  readonly brokers: readonly string[]
}

export const waitForKube = <T>(what: string, check: () => Promise<T | false | undefined>): Promise<T> =>
  waitForValue<T>(what, check, { timeout: minutes(10), every: seconds(3) })

export const toManifestFile = (objects: readonly object[]): string =>
  objects.map((each) => JSON.stringify(each)).join('\n---\n')

const getStatefulSetName = (pod: string): string => pod.replace(/-\d+$/, '')

/** It stays in the namespace when it has finished, with labels like those of a broker. */
const buildTopicJob = ({ isChart, service, brokers }: NamespaceSetup, topic: string, options: string) => {
  const login = `security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=${formatJaas(CHART_LOGIN.username, CHART_LOGIN.password)}`
  const script =
    `echo '${isChart ? login : ''}' > /tmp/client; kafka-topics --bootstrap-server ${service}:9092 --command-config /tmp/client ` +
    `--create --if-not-exists --topic ${topic} --replication-factor ${brokers.length} ${options}`
  const container = {
    name: 'kafka',
    image: KAFKA_IMAGE,
    command: ['bash', '-c', script],
    resources: { requests: { cpu: '200m' } },
  }
  const labels = { 'app.kubernetes.io/name': 'kafka', 'app.kubernetes.io/component': 'kafka' }
  return {
    apiVersion: 'batch/v1',
    kind: 'Job',
    metadata: { name: `create-${topic}` },
    spec: { template: { metadata: { labels }, spec: { restartPolicy: 'OnFailure', containers: [container] } } },
  }
}

/** The Role for the login, with the lines for the chart as its comment says. */
const readRoles = ({ isChart }: NamespaceSetup, namespace: string): string =>
  ['recovery', ...(isChart ? ['secrets'] : [])]
    .map((name) => readShippedManifest(`rbac-${name}.yaml`, namespace).replaceAll('  # - {', '  - {'))
    .join('---\n')

const openNamespace = (setup: NamespaceSetup) => {
  const namespace = `kdr-corpus-${Date.now().toString(36)}`
  const sandbox = createSandbox()
  const admin = openAdminClient(namespace)
  const run = (...args: readonly string[]) => kubectl('-n', namespace, ...args)
  const write = (name: string, text: string): string => {
    writeFileSync(path.join(sandbox.home, name), text)
    return path.join(sandbox.home, name)
  }
  const create = (objects: readonly object[]) =>
    run('create', '-f', write('objects.yaml', `---\n${toManifestFile(objects)}`))
  const manifests = write('kafka.yaml', `---\n${setup.render(namespace)}`)
  const resolver = write(
    'resolv.conf',
    `nameserver ${LAB_NAME_SERVER}\nsearch ${namespace}.svc.cluster.local\noptions ndots:3\n`,
  )
  const login = setup.isChart
    ? `-X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username=${CHART_LOGIN.username} -X sasl.password=${CHART_LOGIN.password}`
    : ''
  /** In the lab's network, with the names that a pod has. `input`: a shell command. */
  const kcat = (args: string, input = 'true'): string =>
    runOnMachine(
      'control-plane',
      'unshare',
      '--mount',
      'sh',
      '-c',
      `mount --bind ${resolver} /etc/resolv.conf && ${input} | timeout 240 kcat -q -m 30 -b ${setup.service}:9092 ${login} ${args}`,
    )
  const listPods = async () => (await admin.core.listNamespacedPod({ namespace })).items
  const readPod = async (name: string) => (await listPods()).find(({ metadata }) => metadata?.name === name)
  /** A frozen process cannot shut down in order: the deletion of its pod kills it. */
  const freeze = async (name: string): Promise<void> => {
    const { spec, status } = (await readPod(name)) ?? {}
    const id = status?.containerStatuses?.[0]?.containerID?.replace('containerd://', '') ?? ''
    runOnMachine(spec?.nodeName ?? '', 'ctr', '-n', 'k8s.io', 'tasks', 'kill', '--signal', 'SIGSTOP', id)
  }
  const deletePods = async (names: readonly string[]): Promise<void> => {
    const old = (await listPods()).flatMap(({ metadata }) =>
      names.includes(metadata?.name ?? '') ? [metadata?.uid] : [],
    )
    run('delete', 'pod', ...names, '--grace-period=1', '--wait=false', '--ignore-not-found')
    await waitForKube('the pods are gone', async () =>
      (await listPods()).every(({ metadata }) => !old.includes(metadata?.uid)),
    )
  }
  const createTopic = async (topic: string, options: string): Promise<void> => {
    create([buildTopicJob(setup, topic, options)])
    await waitForKube(`topic ${topic} exists`, async () =>
      (await listPods()).some(
        ({ metadata, status }) => metadata?.labels?.['job-name'] === `create-${topic}` && status?.phase === 'Succeeded',
      ),
    )
  }
  const waitForBrokers = async (names: readonly string[]): Promise<void> => {
    for (const name of names)
      await waitForKube(`${name} has started`, async () =>
        /Kafka Server started|KafkaServer id=\d+\] started/.test(
          await admin.core.readNamespacedPodLog({ name, namespace }).catch(() => ''),
        ),
      )
  }
  /** A command that kdr has printed. It names kdr's context, which here has the administrator's permissions. */
  const runAsAdmin = (command: string): void => {
    const config = write('admin.kubeconfig', readFileSync(KUBECONFIG, 'utf8').replaceAll('kdr-lab', 'as-kdr-recovery'))
    execSync(command, {
      env: { KUBECONFIG: config, HOME: sandbox.home, PATH: `${path.dirname(KUBECTL)}:${process.env['PATH']}` },
      timeout: minutes(3),
    })
  }
  const deployment: RunningDeployment = {
    flags: ['--namespace', namespace, ...(setup.isChart ? ['--kafka-user', CHART_LOGIN.username] : [])],
    cluster: `as-kdr-recovery/${namespace}`,
    hasOrderedPods: !setup.isChart,
    rebuildFlags: ['--deployment', manifests],
    kdr: async (args) =>
      sandbox.kdr(args, { env: { KUBECONFIG: await writeAccountKubeconfig(admin, 'kdr-recovery', sandbox.home) } }),
    produce: async (values) =>
      void kcat(
        `-P -t ${TOPIC} -X enable.idempotence=true -X sticky.partitioning.linger.ms=0`,
        `cat ${write('values', `${values.join('\n')}\n`)}`,
      ),
    consume: async () => kcat(`-C -t ${TOPIC} -e`).split('\n'),
    // Only a scale-down keeps a pod away, so these are the last pods of their StatefulSets.
    kill: async (nodes) => {
      for (const name of nodes) await freeze(name)
      for (const [statefulSet, pods] of Map.groupBy(nodes, getStatefulSetName))
        run('scale', 'statefulset', statefulSet, `--replicas=${Math.min(...pods.map(parsePodOrdinal))}`)
      await deletePods(nodes)
    },
    destroy: async () => {
      run('delete', '-f', manifests, '--ignore-not-found')
      run('delete', 'pods,persistentvolumeclaims', '--all', '--grace-period=1')
      await waitForKube('the volumes are gone', async () =>
        (await admin.core.listPersistentVolume()).items.every(({ spec }) => spec?.claimRef?.namespace !== namespace),
      )
      if (setup.isChart) await applyYaml(admin, readShippedManifest('rbac-chart-rebuild.yaml', namespace))
    },
    remove: async () => {
      await deleteYaml(admin, readRoles(setup, namespace))
      kubectl('delete', 'namespace', namespace, '--wait=false', '--ignore-not-found')
      run('delete', 'pods', '--all', '--grace-period=1', '--wait=false')
      admin.close()
      await sandbox.clear()
    },
  }
  const install = async (): Promise<void> => {
    kubectl('create', 'namespace', namespace)
    await applyYaml(admin, readRoles(setup, namespace))
    if (setup.others) create(setup.others())
    // Helm leaves no last-applied annotation.
    run(setup.isChart ? 'create' : 'apply', '-f', manifests)
    await waitForBrokers(setup.brokers)
    await createTopic(TOPIC, '--partitions 3')
  }
  return {
    ...deployment,
    namespace,
    kubectl: run,
    kcat,
    runAsAdmin,
    create,
    readPod,
    freeze,
    deletePods,
    createTopic,
    waitForBrokers,
    install,
  }
}

export type RunningNamespace = ReturnType<typeof openNamespace>

export const startNamespace = async (setup: NamespaceSetup): Promise<RunningNamespace> => {
  const running = openNamespace(setup)
  await running.install().catch(async (error: unknown) => {
    const pods = running.kubectl('get', 'pods,events')
    const logs = running.kubectl(
      'logs',
      '--selector=controller-revision-hash',
      '--prefix',
      '--tail=20',
      '--ignore-errors',
    )
    await running.remove()
    throw new Error(`the deployment did not start:\n${pods}\n${logs}`, { cause: error })
  })
  return running
}
