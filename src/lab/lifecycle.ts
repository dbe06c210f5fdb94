// Starts and removes labs. Labs of processes are handled here, labs in Docker in docker/. After any failure or
// interruption of a start, kdr stops everything that it has started and removes the folder.
import { randomUUID } from 'node:crypto'
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { hasKafkaRole } from '../adapters/nodes/environment.ts'
import { runAllFailFast, startNodeProcess, waitForNodeServing } from '../adapters/process/control.ts'
import { type ProcessTableRow, readProcessTable } from '../adapters/process/process-table.ts'
import { writeStartScript } from '../adapters/process/start-script.ts'
import {
  listRoleAddresses,
  type ProcessNode,
  type ProcessState,
  readProcessState,
  writeProcessState,
} from '../adapters/process/state-file.ts'
import { systemClock } from '../adapters/system/clock.ts'
import { generateClusterId } from '../adapters/system/cluster-id.ts'
import { SIGKILL_TIMEOUT_MS } from '../adapters/system/platforms.ts'
import { compact } from '../collections.ts'
import { KdrError, onCode } from '../errors.ts'
import { LAB_MIRROR, type LabPair, type LabStandbyOptions, type LabStatus } from '../model/lab.ts'
import { poll } from '../ports/retry.ts'
import { formatDuration } from '../units.ts'
import { unmountLabDisks } from './disk-faults.ts'
import { isDockerLab } from './docker/lab-file.ts'
import { removeDockerLab } from './docker/project.ts'
import { startDockerLab } from './docker/up.ts'
import { withLabKafka } from './fault-targets.ts'
import {
  ensureClassArchive,
  ensureKafkaJars,
  ensureMirrorJars,
  type LabTask,
  readJarsVersion,
  requireJava,
} from './kafka-runtime.ts'
import { getLabStateFile, labNotFoundError, readLabStatus, resolveLabFolder } from './labs.ts'
import { formatLabBootstrap, type ProcessLabInput, type ProcessLabPlan, planProcessLab } from './plan.ts'
import { isApplicationServing, isRegistryServing, probeBrokerIds, probeZooKeeperServing } from './probe.ts'
import { buildLoginProperties, getLabPorts, LAB_LOOPBACK, listLabPortOffsets } from './properties.ts'
import { writeLabSampleData } from './sample-data.ts'
import {
  claimLabFolder,
  claimLabPorts,
  getOwnSetupOwner,
  type LabUpOptions,
  labExistsError,
  releaseLabPorts,
  reuseOrRemoveLab,
  setUpOrRollBack,
} from './setup-claims.ts'
import { getLabPairFile, listPairFolders, toStandbyName } from './standby/pair-file.ts'
import { completeLabMirror, grantLabLogin, requireFreeStandbyName, requireSameStandby } from './standby/set-up.ts'
import {
  buildPairProfile,
  getKafkaRelease,
  KAFKA_RELEASES,
  LAB_PROFILE_SPECS,
  type LabProfileSpec,
  SINGLE_BROKER_PROFILE,
} from './versions.ts'

/**
 * Recognises the lab's processes by a node's properties file or start script inside its folder, never by a stored
 * process id.
 */
export const isLabProcess = (row: ProcessTableRow, folder: string): boolean => {
  const args = row.args ?? row.command.split(' ')
  const program = basename(args[0] ?? '')
  /**
   * Returns whether an argument is the path `FOLDER/NODE/FILE`, with exactly one folder between the lab's and the file.
   */
  const hasLabFile = (file: string) =>
    args
      .slice(1)
      .some(
        (arg) =>
          arg.startsWith(`${folder}/`) &&
          /^[^/]+$/.test(arg.slice(folder.length + 1, -file.length - 1)) &&
          arg.endsWith(`/${file}`),
      )
  // A server must also have the marker `-Dkdr.lab=`, which kdr puts on the command line of every node.
  if (program === 'java' || program === 'node')
    return hasLabFile('node.properties') && args.some((arg) => arg.startsWith('-Dkdr.lab='))
  return program.endsWith('sh') && hasLabFile('start.sh')
}

/**
 * Kills the lab's processes, and returns how many there were. It checks again until none is left, because a start
 * script may be about to start its node.
 */
const killLabProcesses = async (folder: string): Promise<number> => {
  const killed = new Set<number>()
  const killAll = async () => {
    const pids = (await readProcessTable()).filter((row) => isLabProcess(row, folder)).map(({ pid }) => pid)
    for (const pid of pids) {
      killed.add(pid)
      try {
        process.kill(pid, 'SIGKILL')
      } catch {
        // The process ended in between. If this user may not kill it, the wait ends at its timeout.
      }
    }
    return pids
  }
  const remaining = await poll(systemClock, killAll, {
    until: ({ length }) => length === 0,
    every: 50,
    timeout: SIGKILL_TIMEOUT_MS,
  })
  if (remaining.length > 0)
    throw new KdrError(`processes ${remaining.join(', ')} of ${folder} do not end`, { code: 'not-stopped' })
  return killed.size
}

/**
 * Removes the processes, folder and port claims of a lab, even if it is half-started or has lost its state file. A
 * primary and its standby are removed together. It uses SIGKILL, because a graceful stop is slow without the other
 * nodes, and the data is thrown away.
 */
const removeProcessLab = async (labFolder: string): Promise<{ readonly killed: number }> => {
  let killed = 0
  for (const folder of listPairFolders(labFolder)) {
    killed += await killLabProcesses(folder)
    await unmountLabDisks(folder)
    rmSync(folder, { recursive: true, force: true, maxRetries: 5, retryDelay: 100 })
    releaseLabPorts(folder)
  }
  return { killed }
}

/**
 * Stops and removes a lab, with both sides if it has a standby. Throws `lab-not-found`, `not-stopped` or
 * `docker-unreachable`.
 */
export const takeLabDown = async (name: string, home: string): Promise<void> => {
  const folder = resolveLabFolder(name, home)
  const existed = existsSync(folder)
  if (isDockerLab(getLabStateFile(folder))) return removeDockerLab(folder)
  const { killed } = await removeProcessLab(folder)
  if (!existed && killed === 0) throw labNotFoundError(name)
}

// Writes the files of a new lab and starts its nodes: the quorum first, then the brokers, then the services.

/**
 * Writes the planned files into a temporary folder, which then becomes the lab's folder. The tools' scripts are
 * executable.
 */
const writeLabFiles = (folder: string, plan: ProcessLabPlan): void =>
  claimLabFolder(folder, plan.state.cluster, (temporary) => {
    const toTemporaryPath = (path: string) => join(temporary, path.slice(folder.length))
    for (const [path, content] of plan.files) {
      mkdirSync(dirname(toTemporaryPath(path)), { recursive: true, mode: 0o700 })
      writeFileSync(toTemporaryPath(path), content, { mode: dirname(path) === plan.state.tools ? 0o755 : 0o600 })
    }
    for (const node of plan.state.nodes)
      for (const data of node.dataDirs) mkdirSync(toTemporaryPath(data), { recursive: true })
    writeProcessState(toTemporaryPath(getLabStateFile(folder)), plan.state)
  })

type LabelNode = (node: ProcessNode) => string | null

const startLabNodes = async (
  plan: ProcessLabPlan,
  nodes: readonly ProcessNode[],
  { progress, signal, login }: LabTask & Pick<LabUpOptions, 'login'>,
): Promise<void> => {
  const started = performance.now()
  const elapsed = () => formatDuration(performance.now() - started)
  const startOne = async (node: ProcessNode, taskSignal: AbortSignal) => {
    const argv = plan.formats.find((each) => each.node === node.name)?.argv
    // `guarded` makes the start script format the disk only when kdr runs it, and never when an operator does.
    const format = argv === undefined ? undefined : { argv, dirs: node.dataDirs, guarded: true }
    await startNodeProcess(node, { name: node.name, uid: null }, taskSignal, format)
  }
  const withRole = (role: ProcessNode['roles'][number]) => nodes.filter(({ roles }) => roles.includes(role))

  /**
   * Starts a group of nodes, and waits until they serve. `getLabel` gives the name for a node's progress line, or null
   * for none.
   */
  const start = async (
    group: readonly ProcessNode[],
    serves: (address: string, node: ProcessNode) => Promise<boolean>,
    getLabel: LabelNode,
  ) => {
    if (group.length === 0) return
    progress(`starting ${group.map(({ name }) => name).join(', ')}`)
    await runAllFailFast(group, signal, startOne)
    await runAllFailFast(group, signal, async (node, taskSignal) => {
      await waitForNodeServing(node, () => serves(node.listeners[0] ?? '', node), taskSignal)
      const label = getLabel(node)
      if (label !== null) progress(`${label} serves after ${elapsed()}`)
    })
  }

  const [brokers, zookeepers, registries] = [withRole('broker'), withRole('zookeeper'), withRole('schema-registry')]
  const kafkaNodes = nodes.filter(({ roles }) => hasKafkaRole(roles))
  const listBrokers = (address: string) =>
    login === undefined
      ? probeBrokerIds(address)
      : withLabKafka({ bootstrap: [address], sasl: login }, (kafka) => kafka.partialMetadata([], signal)).then(
          (metadata) => metadata.brokers,
          onCode(null, 'no-broker-answered'),
        )
  const listsAllBrokers = async (address: string, node: ProcessNode) =>
    !brokers.includes(node) || (await listBrokers(address))?.length === brokers.length
  await start(zookeepers, probeZooKeeperServing, (node) => (node === zookeepers.at(-1) ? 'ZooKeeper' : null))
  await start(kafkaNodes, listsAllBrokers, (node) => (brokers.includes(node) ? node.name : null))
  await start(registries, isRegistryServing, (node) => (node === registries.at(-1) ? 'Schema Registry' : null))
  await start(withRole('service'), isApplicationServing, ({ name }) => name)
}

const toServiceFlags = ({ with: requested = [] }: LabUpOptions) => ({
  registries: requested.includes('schema-registry'),
  application: requested.includes('application'),
})

/** Throws `lab-exists` unless the existing lab is what the options ask for. */
const requireSameLab = (state: ProcessState, options: LabUpOptions): void => {
  const requested = options.profile ?? 'tidy'
  const { version } = getKafkaRelease(options.kafka, requested)
  // The state file does not name the profile, so tell it by the number of brokers. `tidy` is the plain lab, and `messy`
  // imitates an old production cluster.
  const actual =
    state.nodes.filter((node) => node.roles.includes('broker')).length === LAB_PROFILE_SPECS.messy.ids.length
      ? 'messy'
      : 'tidy'
  if (actual !== requested) throw labExistsError(options.name, `a ${actual} cluster`, `a ${requested} one`)

  const { registries, application } = toServiceFlags(options)
  const roles = state.nodes.flatMap((node) => node.roles)
  const missing = compact([
    registries && !roles.includes('schema-registry') && 'Schema Registry',
    application && !state.nodes.some(({ name }) => name === 'app1') && 'application',
  ])
  if (state.kafka === version && missing.length === 0) return
  const without = missing.length === 0 ? '' : ` without ${missing.join(' and ')}`
  throw labExistsError(options.name, `Kafka ${state.kafka}${without}`, `${version}${without && ' with it'}`)
}

/**
 * Starts a lab, and resolves when every broker lists all brokers. If a lab of that name and version exists, it is
 * returned as it is, even with stopped nodes. A lab whose setup was interrupted is removed and started again.
 *
 * Throws `lab-exists`, `lab-busy`, `java-missing`, `maven-missing`, `download-failed`, `kafka-home-unfit`,
 * `no-free-ports`, `start-failed`, or the signal's reason.
 */
export const startLab = async (options: LabUpOptions): Promise<LabStatus> => {
  const { name, home, platform } = options
  mkdirSync(home, { recursive: true, mode: 0o700 })
  const stateFile = getLabStateFile(resolveLabFolder(name, home))
  if (existsSync(stateFile) && isDockerLab(stateFile) !== (platform === 'docker')) {
    const [actual, requested] = platform === 'docker' ? ['as processes', 'in Docker'] : ['in Docker', 'as processes']
    throw labExistsError(name, actual, requested)
  }
  if (options.standby !== undefined) {
    // This call only serves to throw if the standby's name is invalid, for example too long.
    resolveLabFolder(toStandbyName(name), home)
    requireFreeStandbyName(dirname(stateFile), name)
  }
  if (platform === 'docker') await startDockerLab(options)
  else await startProcessLab(options)
  return readLabStatus(name, home)
}

const chooseProfile = ({
  standby,
  isSingleBroker,
  login,
  brokerIds,
  profile = 'tidy',
}: LabUpOptions): LabProfileSpec => {
  if (standby !== undefined) return buildPairProfile(standby.brokers)
  if (!isSingleBroker) return { ...LAB_PROFILE_SPECS[profile], ...(brokerIds && { ids: brokerIds }) }
  const brokerProperties = { ...SINGLE_BROKER_PROFILE.brokerProperties, ...(login && buildLoginProperties(login)) }
  return { ...SINGLE_BROKER_PROFILE, brokerProperties }
}

/** Fetches what the lab needs, and claims its ports. */
const prepareProcessLab = async (name: string, options: LabUpOptions): Promise<ProcessLabInput> => {
  const { home, signal, standby } = options
  const profile = chooseProfile(options)
  const release = getKafkaRelease(options.kafka, profile.name)
  // Combined means that the brokers are also the KRaft controllers.
  const isCombined =
    standby !== undefined || ((options.isSingleBroker || profile.name === 'messy') && release.mode === 'kraft')
  const topology = { release, profile, controllers: options.controllers ?? (isCombined ? 'combined' : 'own') }
  const services = toServiceFlags(options)
  const folder = resolveLabFolder(name, home)

  const java = await requireJava()
  const jars = await ensureKafkaJars(release, options.cache, options.kafkaHome, options)
  const classArchive =
    options.kafkaHome === null ? await ensureClassArchive({ release, java, jars }, options.cache, options) : null
  signal.throwIfAborted()

  const base = await claimLabPorts(folder, listLabPortOffsets(topology, services))
  const [id, clusterId, settingUp] = [randomUUID(), generateClusterId(), await getOwnSetupOwner()]
  const runtime = { java, jars, jarsVersion: readJarsVersion(jars), classArchive }
  return { ...topology, ...runtime, name, id, folder, services, base, clusterId, settingUp }
}

const isMirror = ({ name }: ProcessNode): boolean => Object.values(LAB_MIRROR).some(({ service }) => service === name)

/**
 * Writes the start scripts of all nodes, starts those that `shouldStart` selects, and writes the sample data if
 * requested.
 */
const setUpProcessLab = async (
  { profile, release }: ProcessLabInput,
  plan: ProcessLabPlan,
  shouldStart: (node: ProcessNode) => boolean,
  options: LabUpOptions,
): Promise<void> => {
  for (const node of plan.state.nodes) writeStartScript(node)
  await startLabNodes(plan, plan.state.nodes.filter(shouldStart), options)
  if (options.sample)
    await writeLabSampleData(listRoleAddresses(plan.state, 'broker'), { profile: profile.name, release }, options)
}

/** Marks the lab as complete, by removing the name of the kdr process that sets it up from its state file. */
const markComplete = (folder: string, { state }: ProcessLabPlan): void =>
  writeProcessState(getLabStateFile(folder), { ...state, settingUp: null })

/**
 * Starts a primary (`a`), its standby (`b`) and MirrorMaker, the mirror between them. The standby has the same services
 * as the primary, but they stay stopped, because only the mirror may write there.
 */
const startProcessPair = async (options: LabUpOptions, standby: LabStandbyOptions): Promise<void> => {
  const { name, signal } = options
  const jars = await ensureMirrorJars(KAFKA_RELEASES[options.kafka], options.cache, options.kafkaHome, options)
  const [a, b] = [await prepareProcessLab(name, options), await prepareProcessLab(toStandbyName(name), options)]
  const mirror = { ...standby, jars, servers: { a: formatLabBootstrap(a), b: formatLabBootstrap(b) } }

  const listLogins = ({ base, profile }: ProcessLabInput) =>
    profile.ids.map((id) => `${LAB_LOOPBACK}:${getLabPorts(base).login(id)}`)
  const connect = standby.mirror === 'connect' ? `http://${LAB_LOOPBACK}:${getLabPorts(b.base).connect}` : null
  const logins = { a: listLogins(a), b: listLogins(b) }
  const pair: LabPair = { ...standby, primary: a.name, standby: b.name, connect, logins }

  const writeSide = (input: ProcessLabInput, side: 'a' | 'b') => {
    const plan = planProcessLab({ ...input, mirror: { ...mirror, side } })
    const files = new Map([...plan.files, [getLabPairFile(input.folder), JSON.stringify(pair, null, 2)]])
    writeLabFiles(input.folder, { ...plan, files })
    return plan
  }

  const primaryPlan = writeSide(a, 'a')
  await setUpOrRollBack(a.folder, name, removeProcessLab, async () => {
    const standbyPlan = writeSide(b, 'b')
    const forStandby = { ...options, sample: false, progress: (line: string) => options.progress(`standby: ${line}`) }
    const sides = [
      () => setUpProcessLab(a, primaryPlan, (node) => !isMirror(node), options),
      () => setUpProcessLab(b, standbyPlan, ({ roles }) => hasKafkaRole(roles), forStandby),
    ]
    // Wait for both sides before throwing a failure. Otherwise the other side could start a node after the lab was
    // removed.
    for (const result of await Promise.allSettled(sides.map((setUp) => setUp())))
      if (result.status === 'rejected') throw result.reason

    await grantLabLogin({ bootstrap: mirror.servers.a.split(',') }, signal)
    for (const node of standbyPlan.state.nodes.filter(isMirror)) {
      options.progress(`starting ${node.name}`)
      await startNodeProcess(node, { name: node.name, uid: null }, signal)
      const waitFor = (serves: () => Promise<boolean>) => waitForNodeServing(node, serves, signal)
      await completeLabMirror({ ...mirror, connect }, { bootstrap: mirror.servers.b.split(',') }, waitFor, options)
    }

    markComplete(b.folder, standbyPlan)
    markComplete(a.folder, primaryPlan)
  })
}

const startProcessLab = async (options: LabUpOptions): Promise<void> => {
  const { name, home, standby } = options
  const folder = resolveLabFolder(name, home)
  const readState = () => readProcessState(getLabStateFile(folder))
  const existing = await reuseOrRemoveLab(folder, options, readState, removeProcessLab)
  if (existing !== null) {
    requireSameStandby(folder, options)
    return requireSameLab(existing, options)
  }
  if (standby !== undefined) return startProcessPair(options, standby)
  const input = await prepareProcessLab(name, options)
  const plan = planProcessLab(input)
  writeLabFiles(folder, plan)
  await setUpOrRollBack(folder, name, removeProcessLab, async () => {
    await setUpProcessLab(input, plan, () => true, options)
    markComplete(folder, plan)
  })
}
