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
import { KdrError } from '../errors.ts'
import type { LabStatus } from '../model/lab.ts'
import { poll } from '../ports/retry.ts'
import { formatDuration } from '../units.ts'
import { unmountLabDisks } from './disk-faults.ts'
import { isDockerLab } from './docker/lab-file.ts'
import { removeDockerLab } from './docker/project.ts'
import { startDockerLab } from './docker/up.ts'
import { ensureClassArchive, ensureKafkaJars, type LabTask, requireJava } from './kafka-runtime.ts'
import { getLabStateFile, labNotFoundError, readLabStatus, resolveLabFolder } from './labs.ts'
import { type ProcessLabPlan, planProcessLab } from './plan.ts'
import { isApplicationServing, isRegistryServing, isZooKeeperServing, probeBrokerIds } from './probe.ts'
import { listLabPortOffsets } from './properties.ts'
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
import { getKafkaRelease, LAB_PROFILE_SPECS } from './versions.ts'

// Removes a lab completely, even if it is half-started or damaged, or has lost its state file. It uses
// SIGKILL, because a graceful stop is slow without the other nodes, and the data is thrown away.

/**
 * Recognises the lab's processes by a node's properties file or start script inside its folder, never by a stored
 * process id.
 */
export const isLabProcess = (row: ProcessTableRow, folder: string): boolean => {
  const args = row.args ?? row.command.split(' ')
  const program = basename(args[0] ?? '')
  const hasLabFile = (file: string) =>
    args
      .slice(1)
      .some(
        (arg) =>
          arg.startsWith(`${folder}/`) &&
          /^[^/]+$/.test(arg.slice(folder.length + 1, -file.length - 1)) &&
          arg.endsWith(`/${file}`),
      )
  if (program === 'java' || program === 'node')
    return hasLabFile('node.properties') && args.some((arg) => arg.startsWith('-Dkdr.lab='))
  return program.endsWith('sh') && hasLabFile('start.sh')
}

/** Kills all processes and checks again until there are none: a start script may be about to start its node. */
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
  const left = await poll(systemClock, killAll, {
    until: ({ length }) => length === 0,
    every: 50,
    timeout: SIGKILL_TIMEOUT_MS,
  })
  if (left.length > 0)
    throw new KdrError(`processes ${left.join(', ')} of ${folder} do not end`, { code: 'not-stopped' })
  return killed.size
}

/** Removes processes, folder and ports of a lab. */
const removeProcessLab = async (folder: string): Promise<{ readonly killed: number }> => {
  const killed = await killLabProcesses(folder)
  await unmountLabDisks(folder)
  rmSync(folder, { recursive: true, force: true, maxRetries: 5, retryDelay: 100 })
  releaseLabPorts(folder)
  return { killed }
}

/** Stops and removes the lab. Throws `lab-not-found` (exit usage), `not-stopped`, `docker-unreachable`. */
export const takeLabDown = async (name: string, home: string): Promise<void> => {
  const folder = resolveLabFolder(name, home)
  const existed = existsSync(folder)
  if (isDockerLab(getLabStateFile(folder))) return removeDockerLab(folder)
  const { killed } = await removeProcessLab(folder)
  if (!existed && killed === 0) throw labNotFoundError(name)
}

// Writes the files of a new lab and starts its nodes: the quorum first, then the brokers, then the services.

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

const startLabNodes = async (plan: ProcessLabPlan, { progress, signal }: LabTask): Promise<void> => {
  const started = performance.now()
  const elapsed = () => formatDuration(performance.now() - started)
  const { nodes } = plan.state
  const startOne = async (node: ProcessNode, taskSignal: AbortSignal) => {
    const argv = plan.formats.find((each) => each.node === node.name)?.argv
    const format = argv === undefined ? undefined : { argv, dirs: node.dataDirs, guarded: true }
    await startNodeProcess(node, { name: node.name, uid: null }, taskSignal, format)
  }
  const withRole = (role: ProcessNode['roles'][number]) => nodes.filter(({ roles }) => roles.includes(role))
  /** `getLabel` names a node that serves in the progress; null: no line for it. */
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
  const listsAllBrokers = async (address: string, node: ProcessNode) =>
    !brokers.includes(node) || (await probeBrokerIds(address))?.length === brokers.length
  await start(zookeepers, isZooKeeperServing, (node) => (node === zookeepers.at(-1) ? 'ZooKeeper' : null))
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
  const actual =
    state.nodes.filter((node) => node.roles.includes('broker')).length === LAB_PROFILE_SPECS.tidy.ids.length
      ? 'tidy'
      : 'messy'
  if (actual !== requested) throw labExistsError(options.name, `a ${actual} cluster`, `a ${requested} one`)
  const { registries, application } = toServiceFlags(options)
  const roles = state.nodes.flatMap((node) => node.roles)
  const missing = compact([
    registries && !roles.includes('schema-registry') && 'Schema Registry',
    application && !roles.includes('service') && 'application',
  ])
  if (state.kafka === version && missing.length === 0) return
  const without = missing.length === 0 ? '' : ` without ${missing.join(' and ')}`
  throw labExistsError(options.name, `Kafka ${state.kafka}${without}`, `${version}${without && ' with it'}`)
}

/**
 * Resolves when every broker lists all brokers. Returns an existing lab of that name and version as it is, stopped
 * nodes included. Removes one whose setup was interrupted, and starts again. Throws `lab-exists`, `lab-busy`,
 * `java-missing`, `maven-missing`, `download-failed`, `kafka-home-unfit`, `no-free-ports`, `start-failed`, or the
 * signal's reason.
 */
export const startLab = async (options: LabUpOptions): Promise<LabStatus> => {
  const { name, home, platform } = options
  mkdirSync(home, { recursive: true, mode: 0o700 })
  const stateFile = getLabStateFile(resolveLabFolder(name, home))
  if (existsSync(stateFile) && isDockerLab(stateFile) !== (platform === 'docker')) {
    const [actual, requested] = platform === 'docker' ? ['as processes', 'in Docker'] : ['in Docker', 'as processes']
    throw labExistsError(name, actual, requested)
  }
  if (platform === 'docker') await startDockerLab(options)
  else await startProcessLab(options)
  return readLabStatus(name, home)
}

const startProcessLab = async (options: LabUpOptions): Promise<void> => {
  const { name, home, signal } = options
  const profile = LAB_PROFILE_SPECS[options.profile ?? 'tidy']
  const release = getKafkaRelease(options.kafka, profile.name)
  const controllers = options.controllers ?? (profile.name === 'messy' && release.mode === 'kraft' ? 'combined' : 'own')
  const services = toServiceFlags(options)
  const folder = resolveLabFolder(name, home)
  const existing = await reuseOrRemoveLab(
    folder,
    options,
    () => readProcessState(getLabStateFile(folder)),
    removeProcessLab,
  )
  if (existing !== null) return requireSameLab(existing, options)
  const java = await requireJava()
  const jars = await ensureKafkaJars(release, options.cache, options.kafkaHome, options)
  const classArchive =
    options.kafkaHome === null ? await ensureClassArchive({ release, java, jars }, options.cache, options) : null
  signal.throwIfAborted()
  const base = await claimLabPorts(folder, listLabPortOffsets({ release, controllers, profile }, services))
  const [id, clusterId, settingUp] = [randomUUID(), generateClusterId(), await getOwnSetupOwner()]
  const plan = planProcessLab({
    name,
    id,
    folder,
    release,
    controllers,
    profile,
    services,
    java,
    jars,
    classArchive,
    base,
    clusterId,
    settingUp,
  })
  writeLabFiles(folder, plan)
  await setUpOrRollBack(folder, name, removeProcessLab, async () => {
    for (const node of plan.state.nodes) writeStartScript(node)
    await startLabNodes(plan, options)
    if (options.sample)
      await writeLabSampleData(listRoleAddresses(plan.state, 'broker'), { profile: profile.name, release }, options)
    writeProcessState(getLabStateFile(folder), { ...plan.state, settingUp: null })
  })
}
