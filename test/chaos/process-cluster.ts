// A lab of real Kafka processes for episodes, recovered by the built kdr.
import { type ChildProcess, execFile, execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import path from 'node:path'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'
import { createCanaryTopic } from '../../src/adapters/kafka/admin/topics.ts'
import { ClusterClient } from '../../src/adapters/kafka/connection/cluster.ts'
import {
  killNodeProcess,
  readNodeProcess,
  startNodeProcess,
  stopNodeProcess,
} from '../../src/adapters/process/control.ts'
import { type ProcessNode, readProcessState, writeProcessState } from '../../src/adapters/process/state-file.ts'
import { pollUntilTrue } from '../../src/adapters/system/clock.ts'
import { onCode } from '../../src/errors.ts'
import { emptyLabFolder } from '../../src/lab/disk-faults.ts'
import { getLabStateFile } from '../../src/lab/labs.ts'
import type { LabVersion } from '../../src/model/lab.ts'
import { type Instant, type Millis, minutes, seconds } from '../../src/units.ts'
import {
  createSandbox,
  getSandboxLabs,
  type KdrResult,
  type LabClients,
  openLabClients,
  type ProcessLab,
} from '../real/harness.ts'
import { expectExit, grantRecovery } from '../real/kdr-run.ts'
import { newDeadline } from '../real/waiting.ts'
import { type ChaosCluster, type ChaosTopic, type ExtraFlags, type RecoverResult, toNodeNumber } from './cluster.ts'
import { giveOwnGroup, hasOwnGroup, openFirewall } from './firewall.ts'
import { BROKER_NODES } from './plan.ts'
import { openRealTransactions } from './real-transactions.ts'
import { cutOpenSegments, readLogDir, removeClosedSegments } from './segments.ts'

const CLUSTER = 'prod'
/** kdr is ended when no step has begun or ended for this long. */
const STALL_TIMEOUT_MS = minutes(4)

export const startChaosLab = async (kafka: LabVersion): Promise<ProcessLab> => {
  const [sandbox, name] = [createSandbox(), 'chaos']
  expectExit(await sandbox.kdr(['lab', 'up', '--name', name, '--kafka', kafka, '--empty']), 0)
  return { sandbox, name, clients: openLabClients(sandbox, name) }
}

const isBroker = ({ roles }: ProcessNode): boolean => roles.includes('broker')

export const getStateFile = ({ sandbox, name }: ProcessLab): string =>
  getLabStateFile(path.join(getSandboxLabs(sandbox), name))

const acceptsConnections = async (listener: string): Promise<boolean> => {
  const [host, port] = listener.split(':')
  const socket = connect(Number(port), host)
  return once(socket, 'connect')
    .then(
      () => true,
      () => false,
    )
    .finally(() => socket.destroy())
}

const isServing = async ({ ports: { kafka, clock } }: LabClients, node: ProcessNode): Promise<boolean> => {
  const [listener = ''] = node.listeners
  if (!isBroker(node)) return acceptsConnections(listener)

  const [ping] = await kafka.ping([listener], clock.deadline(seconds(10))).catch(() => [])
  if (ping?.answer !== 'ready') return false
  const metadata = await kafka.partialMetadata([], clock.deadline(seconds(10))).catch(() => null)
  return metadata?.brokers.some(({ endpoint }) => endpoint === listener) === true
}

export const stopNode = async (node: ProcessNode, grace: Millis): Promise<void> =>
  stopNodeProcess(node, { name: node.name, uid: (await readNodeProcess(node))?.uid ?? null }, grace, newDeadline())

/** Restarts the brokers with group ids of their own, unless they have them. The firewall tells them apart by these. */
export const prepareForPartitions = async (lab: ProcessLab): Promise<void> => {
  const state = readProcessState(getStateFile(lab))
  const brokers = state.nodes.filter(isBroker)
  if (brokers.every(hasOwnGroup)) return

  await Promise.all(brokers.map((broker) => stopNode(broker, seconds(60))))
  const nodes = state.nodes.map((node) => (isBroker(node) ? giveOwnGroup(node, brokers) : node))
  writeProcessState(getStateFile(lab), { ...state, nodes })

  const start = (node: ProcessNode) => startNodeProcess(node, { name: node.name, uid: null }, newDeadline())
  await Promise.all(nodes.filter(isBroker).map(start))
  const areServing = async () => (await Promise.all(brokers.map((each) => isServing(lab.clients, each)))).every(Boolean)
  if (!(await pollUntilTrue(areServing, { every: 1000, timeout: minutes(5) })))
    throw new Error('the brokers did not restart')
}

/** The port assigns replicas only for kdr's own topics. */
const createAssignedTopic = ({ endpoints, platform }: LabClients, { name, assignments, configs }: ChaosTopic) => {
  const settings = { clientId: 'kdr-test', tls: null, sasl: null, dial: platform.dial, requestTimeout: seconds(30) }
  const client = new ClusterClient(endpoints, settings)
  return createCanaryTopic(client, name, assignments, configs, newDeadline()).finally(() => client.close())
}

const sendSignal = async (node: ProcessNode, signal: NodeJS.Signals): Promise<void> => {
  const running = await readNodeProcess(node)
  if (running !== null && !running.shell) process.kill(running.pid, signal)
}

const copyFolder = (from: string, to: string): void => void execFileSync('cp', ['-a', `${from}/.`, to])

const toRecoverArgs = ({ acceptLoss, takeOver, repairsPartitions }: ExtraFlags): readonly string[] => [
  'recover',
  ...(repairsPartitions ? ['partitions'] : []),
  ...grantRecovery(CLUSTER, 'delete', ...(acceptLoss.length > 0 ? ['lose-data'] : [])),
  ...acceptLoss.flatMap((partitions) => ['--accept-loss', partitions]),
  ...(takeOver === null ? [] : ['--take-over', takeOver]),
  ...['--output', 'ndjson'],
]

const toRecoverResult = ({ out, err, code, signal }: KdrResult): RecoverResult => {
  const last = out.trimEnd().split('\n').at(-1) ?? ''
  if (!last.includes('"kdr/recovery/1"'))
    return {
      end: signal === 'SIGKILL' ? 'killed' : 'crashed',
      exitCode: code,
      diagnosis: `${last.slice(0, 500)} ${err}`,
    }
  const { end, diagnosis } = JSON.parse(last)
  return {
    end,
    exitCode: code,
    diagnosis: [diagnosis.because, diagnosis.run?.next ?? diagnosis.next, diagnosis.instead].flat().join(' '),
    next: diagnosis.run?.next ?? diagnosis.next,
  }
}

/** For one episode. `folder` gets its journals. */
export const openProcessCluster = (lab: ProcessLab, folder: string): ChaosCluster => {
  const { sandbox, clients } = lab
  const state = getStateFile(lab)
  const { nodes } = readProcessState(state)
  const firewall = openFirewall(nodes.filter(isBroker))
  const find = (node: string) =>
    nodes.filter(({ roles }) => roles.includes('broker') === BROKER_NODES.includes(node))[
      toNodeNumber(node) - 1
    ] as ProcessNode
  const getDisk = (node: string) => find(node).dataDirs[0] as string
  const env = { XDG_STATE_HOME: folder, KDR_CONFIG: path.join(folder, 'kdr.yaml') }
  const settings = { platform: { process: { state } }, stability: { interval: '2s' } }
  const writeConfig = (more = {}) =>
    writeFileSync(env.KDR_CONFIG, JSON.stringify({ default: CLUSTER, clusters: { [CLUSTER]: settings }, ...more }))
  writeConfig()
  let kdr: ChildProcess | undefined
  let bootedAt: Instant | undefined
  return {
    ports: clients.ports,
    write: clients.write,
    writeInterval: 700,
    createTopic: (topic) => createAssignedTopic(clients, topic),
    openTransactionalProducer: (id) => openRealTransactions(clients.endpoints, id),
    hurryCleaners: async (brokers) => {
      for (const node of brokers) {
        const broker = { type: 'broker', name: String(toNodeNumber(node)) } as const
        await clients.write.kafka.alterConfigs(broker, { 'log.cleaner.backoff.ms': '500' }, newDeadline())
      }
    },
    configure: async (names, key, value) => {
      for (const node of names.map(find)) {
        appendFileSync(node.file, `${key}=${value}\n`)
        if (!(await isServing(clients, node))) continue
        await stopNode(node, seconds(60))
        await startNodeProcess(node, { name: node.name, uid: null }, newDeadline())
        if (!(await pollUntilTrue(() => isServing(clients, node), { every: 1000, timeout: minutes(5) })))
          throw new Error(`${node.name} did not restart`)
      }
    },
    asColleague: (act) => {
      const own = openLabClients(sandbox, lab.name)
      return act(own.ports.kafka, own.write.kafka).finally(own.close)
    },
    readDisks: () => BROKER_NODES.flatMap((node) => readLogDir(toNodeNumber(node), getDisk(node))),
    readState: async (node) => {
      const running = await readNodeProcess(find(node))
      if (running === null) return 'stopped'
      return running.paused ? 'paused' : 'running'
    },
    readUid: async (node) => (await readNodeProcess(find(node)))?.uid ?? null,
    isServing: (node) => isServing(clients, find(node)),
    isolate: (node) => firewall.isolate(find(node)),
    reconnect: firewall.remove,
    kill: (node) => killNodeProcess(find(node), newDeadline()),
    stop: (node) => stopNode(find(node), seconds(15)),
    hang: (node) => sendSignal(find(node), 'SIGSTOP'),
    // kdr may be faster.
    start: (node) =>
      startNodeProcess(find(node), { name: node, uid: null }, newDeadline()).catch(onCode(null, 'member-changed')),
    emptyDisk: (node) => emptyLabFolder(getDisk(node), ['myid']),
    formatDisk: async (node) => {
      const [tool, ...args] = find(node).format ?? []
      if (tool !== undefined) await promisify(execFile)(tool, args)
    },
    saveState: () => {
      const store = path.join(folder, 'store')
      mkdirSync(store, { recursive: true })
      writeConfig({ backup: { store } })
      return sandbox.kdr(['assess', '--save'], { env })
    },
    copyDisk: async (node) => {
      const copy = mkdtempSync(path.join(sandbox.home, 'disk-'))
      await sendSignal(find(node), 'SIGSTOP')
      copyFolder(getDisk(node), copy)
      await sendSignal(find(node), 'SIGCONT')
      return () => copyFolder(copy, getDisk(node))
    },
    removeOldSegments: (node, isChosen) => removeClosedSegments(getDisk(node), isChosen),
    cutLogs: (node, drawFlushTime, reboots) => {
      cutOpenSegments(getDisk(node), drawFlushTime, reboots)
      if (reboots) bootedAt = Date.now()
    },
    // Permissions do not stop root.
    setWritable: (node, isWritable) =>
      process.getuid?.() === 0
        ? execFileSync('chattr', [isWritable ? '-i' : '+i', getDisk(node)])
        : execFileSync('chmod', [isWritable ? 'u+w' : 'u-w', getDisk(node)]),
    formatAsAdvised: async (node, advice) => {
      const [tool, ...args] = /\S+\/kafka-storage format(?: -\S+ [^\s;,]+)+/.exec(advice)?.[0].split(' ') ?? []
      if (tool === undefined || !args.includes(find(node).file)) return false
      await promisify(execFile)(tool, args)
      return true
    },
    recover: async (flags, { onEvent, afterDiagnosis }) => {
      const stalled = setTimeout(() => kdr?.kill('SIGTERM'), STALL_TIMEOUT_MS)
      const onLine = (line: string): void => {
        // A kill may tear the last line.
        const event = line.endsWith('}') ? JSON.parse(line) : {}
        if (event.type === undefined || event.type === 'step.progress') return
        stalled.refresh()
        onEvent(event)
        if (event.type === 'run.started' && afterDiagnosis !== null && kdr?.kill('SIGSTOP'))
          void afterDiagnosis().finally(() => kdr?.kill('SIGCONT'))
      }
      const result = await sandbox.kdr(toRecoverArgs(flags), {
        env: { ...env, ...(bootedAt && { KDR_BOOTED_AT: String(bootedAt) }) },
        ...(bootedAt && { preload: path.join(import.meta.dirname, 'rebooted.mjs') }),
        started: (child) => {
          kdr = child
          if (child.stdout !== null) createInterface(child.stdout).on('line', onLine)
        },
      })
      clearTimeout(stalled)
      // A named recovery prints no document of the loop.
      const isNamed = flags.repairsPartitions && result.signal === null
      return isNamed ? { end: 'run-stopped', exitCode: result.code, diagnosis: result.err } : toRecoverResult(result)
    },
    killKdr: () => kdr?.kill('SIGKILL'),
  }
}
