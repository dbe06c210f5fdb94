// Starts and removes labs. Labs of processes are handled here, labs in Docker in docker/. After any failure or
// interruption of a start, kdr stops everything that it has started and removes the folder.
import { randomUUID } from 'node:crypto'
import { existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { runAllFailFast, startNodeProcess, waitForNodeServing } from '../adapters/process/control.ts'
import { type ProcessTableRow, readProcessTable } from '../adapters/process/process-table.ts'
import { writeStartScript } from '../adapters/process/start-script.ts'
import { type ProcessNode, type ProcessState, readProcessState, writeProcessState } from '../adapters/process/state-file.ts'
import { generateClusterId } from '../adapters/system/cluster-id.ts'
import { compact } from '../collections.ts'
import { errorMessage, KdrError } from '../errors.ts'
import type { LabProfile, LabService, LabStatus, LabVersion } from '../model/lab.ts'
import { formatDuration } from '../units.ts'
import { unmountLabDisks } from './disk-faults.ts'
import { isDockerLab } from './docker/lab-file.ts'
import { removeDockerLab } from './docker/project.ts'
import { startDockerLab } from './docker/up.ts'
import { ensureClassArchive, ensureKafkaJars, type LabTask, requireJava } from './kafka-runtime.ts'
import { getLabStateFile, labNotFoundError, readLabStatus, resolveLabFolder } from './labs.ts'
import { type ProcessLabPlan, planProcessLab } from './plan.ts'
import { isApplicationServing, isRegistryServing, isZooKeeperServing, probeBrokerIds } from './probe.ts'
import { type LabControllerMode, listLabPortOffsets } from './properties.ts'
import { writeLabSampleData } from './sample-data.ts'
import { claimLabPorts, getOwnSetupOwner, isSetupOwnerAlive, labBusyError, labExistsError, releaseLabPorts } from './setup-claims.ts'
import { getKafkaRelease, LAB_PROFILE_SPECS } from './versions.ts'

// Removes a lab completely, even if it is half-started or damaged, or has lost its state file. It uses
// SIGKILL, because a graceful stop is slow without the other nodes, and the data is thrown away.

const KILL_TIMEOUT_MS = 30_000

/** Recognises the lab's processes by a node's properties file or start script inside its folder, never by a stored process id. */
export const isLabProcess = (row: ProcessTableRow, folder: string): boolean => {
  const args = row.args ?? row.command.split(' ')
  const program = basename(args[0] ?? '')
  const hasLabFile = (file: string) =>
    args.slice(1).some((arg) => arg.startsWith(`${folder}/`) && /^[^/]+$/.test(arg.slice(folder.length + 1, -file.length - 1)) && arg.endsWith(`/${file}`))
  if (program === 'java' || program === 'node') return hasLabFile('node.properties') && args.some((arg) => arg.startsWith('-Dkdr.lab='))
  return program.endsWith('sh') && hasLabFile('start.sh')
}

/** Kills all processes and checks again until there are none: a start script may be about to start its node. */
const killLabProcesses = async (folder: string): Promise<number> => {
  const deadline = performance.now() + KILL_TIMEOUT_MS
  const killed = new Set<number>()
  for (;;) {
    const rows = (await readProcessTable()).filter((row) => isLabProcess(row, folder))
    if (rows.length === 0) return killed.size
    for (const { pid } of rows) {
      killed.add(pid)
      try {
        process.kill(pid, 'SIGKILL')
      } catch {
        // The process ended in between. If this user may not kill it, the loop ends at the deadline.
      }
    }
    if (performance.now() > deadline) throw new KdrError(`processes ${rows.map((row) => row.pid).join(', ')} of ${folder} do not end`, { code: 'not-stopped' })
    await sleep(50)
  }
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

/** Writes everything to another folder and renames that, so that only one of two kdr gets the name. */
const writeLabFiles = (folder: string, plan: ProcessLabPlan): void => {
  const temporary = join(dirname(folder), `.${basename(folder)}-${plan.state.id}`)
  const toTemporaryPath = (path: string) => join(temporary, path.slice(folder.length))
  try {
    for (const [path, content] of plan.files) {
      mkdirSync(dirname(toTemporaryPath(path)), { recursive: true, mode: 0o700 })
      writeFileSync(toTemporaryPath(path), content, { mode: dirname(path) === plan.state.tools ? 0o755 : 0o600 })
    }
    for (const node of plan.state.nodes) for (const data of node.dataDirs) mkdirSync(toTemporaryPath(data), { recursive: true })
    writeProcessState(toTemporaryPath(getLabStateFile(folder)), plan.state)
    renameSync(temporary, folder)
  } catch (cause) {
    rmSync(temporary, { recursive: true, force: true })
    if (!existsSync(folder)) throw cause
    throw labBusyError(plan.state.cluster, null, cause)
  }
  for (const node of plan.state.nodes) writeStartScript(node)
}

const startLabNodes = async (plan: ProcessLabPlan, { progress, signal }: LabTask): Promise<void> => {
  const started = performance.now()
  const elapsed = () => formatDuration(performance.now() - started)
  const { nodes } = plan.state
  const startOne = (node: ProcessNode) => async (taskSignal: AbortSignal) => {
    const argv = plan.formats.find((each) => each.node === node.name)?.argv
    const format = argv === undefined ? undefined : { argv, dirs: node.dataDirs, guarded: true }
    await startNodeProcess(node, { name: node.name, uid: null }, taskSignal, format)
  }
  const withRole = (role: ProcessNode['roles'][number]) => nodes.filter(({ roles }) => roles.includes(role))
  const start = async (group: readonly ProcessNode[], serves: (node: ProcessNode) => Promise<boolean>, getLabel: (node: ProcessNode) => string | null) => {
    if (group.length === 0) return
    progress(`starting ${group.map(({ name }) => name).join(', ')}`)
    await runAllFailFast(signal, group.map(startOne))
    const serving = (node: ProcessNode) => async (taskSignal: AbortSignal) => {
      await waitForNodeServing(node, () => serves(node), taskSignal)
      const what = getLabel(node)
      if (what !== null) progress(`${what} serves after ${elapsed()}`)
    }
    await runAllFailFast(signal, group.map(serving))
  }
  const [brokers, zookeepers] = [withRole('broker'), withRole('zookeeper')]
  const last = (all: readonly ProcessNode[], label: string) => (node: ProcessNode) => (node === all.at(-1) ? label : null)
  await start(zookeepers, ({ listeners: [at = ''] }) => isZooKeeperServing(at), last(zookeepers, 'ZooKeeper'))
  const listsAllBrokers = async ({ roles, listeners: [at = ''] }: ProcessNode) =>
    !roles.includes('broker') || (await probeBrokerIds(at))?.length === brokers.length
  const rest = nodes.filter((node) => brokers.includes(node) || node.roles.includes('controller'))
  await start(rest, listsAllBrokers, ({ name, roles }) => (roles.includes('broker') ? name : null))
  const registries = withRole('schema-registry')
  await start(registries, ({ listeners: [at = ''] }) => isRegistryServing(at), last(registries, 'Schema Registry'))
  await start(
    withRole('service'),
    ({ listeners: [at = ''] }) => isApplicationServing(at),
    ({ name }) => name,
  )
}

export interface LabUpOptions {
  readonly name: string
  readonly platform: 'process' | 'docker'
  readonly kafka: LabVersion
  /** Root of all labs: `<state home>/kdr/labs`. */
  readonly home: string
  /** kdr's cache folder, `<cache home>/kdr`, with jars in `kafka/<version>`. */
  readonly cache: string
  /** `KAFKA_HOME`: an unpacked Kafka with the jars; null: Maven fetches them. */
  readonly kafkaHome: string | null
  readonly progress: (line: string) => void
  readonly signal: AbortSignal
  /** How the cluster is built; in Docker always `tidy`, the default. */
  readonly profile?: LabProfile
  /** `combined`: KRaft brokers are also the voters. Default: by the profile. */
  readonly controllers?: LabControllerMode
  /** Services in addition to brokers and their quorum; Connect only in Docker. */
  readonly with?: readonly LabService[]
  /** Whether to add topics, records and a consumer group. Default: no. */
  readonly sample?: boolean
}

const toServiceFlags = ({ with: requested = [] }: LabUpOptions) => ({
  registries: requested.includes('schema-registry'),
  application: requested.includes('application'),
})

/** Whether the lab exists already and can stay as it is. Removes a lab that is damaged or incomplete. */
const canReuseLab = async (folder: string, options: LabUpOptions): Promise<boolean> => {
  if (!existsSync(folder)) return false
  let state: ProcessState | null = null
  try {
    state = readProcessState(getLabStateFile(folder))
  } catch {
    options.progress(`${options.name}: its state file is damaged; removing the rest of the lab`)
  }
  if (state?.settingUp && (await isSetupOwnerAlive(state.settingUp))) {
    throw labBusyError(options.name, state.settingUp)
  }
  if (state?.settingUp) options.progress(`${options.name}: its setup was interrupted; removing the rest of the lab`)
  if (state === null || state.settingUp) {
    await removeProcessLab(folder)
    return false
  }
  const requested = options.profile ?? 'tidy'
  const { version } = getKafkaRelease(options.kafka, requested)
  const actual = state.nodes.filter((node) => node.roles.includes('broker')).length === LAB_PROFILE_SPECS.tidy.ids.length ? 'tidy' : 'messy'
  if (actual !== requested) throw labExistsError(options.name, `a ${actual} cluster`, `a ${requested} one`)
  const { registries, application } = toServiceFlags(options)
  const roles = state.nodes.flatMap((node) => node.roles)
  const missing = compact([registries && !roles.includes('schema-registry') && 'Schema Registry', application && !roles.includes('service') && 'application'])
  if (state.kafka === version && missing.length === 0) return true
  const without = missing.length === 0 ? '' : ` without ${missing.join(' and ')}`
  throw labExistsError(options.name, `Kafka ${state.kafka}${without}`, `${version}${without && ' with it'}`)
}

/** Removes what was started. If that fails, too, the error names both failures. */
const rollBackLab = async (folder: string, name: string, error: unknown): Promise<void> => {
  try {
    await removeProcessLab(folder)
  } catch (cleanupError) {
    const message = `${errorMessage(error)}; then the lab could not be removed: ${errorMessage(cleanupError)}`
    throw new KdrError(message, { code: 'lab-not-removed', hint: `Remove it: kdr lab down --name ${name}`, cause: error })
  }
}

/**
 * Resolves when every broker lists all brokers. Returns an existing lab of that name and version as it is, stopped nodes
 * included. Removes one whose setup was interrupted, and starts again. Throws `lab-exists`, `lab-busy`, `java-missing`,
 * `maven-missing`, `download-failed`, `kafka-home-unfit`, `no-free-ports`, `start-failed`, or the signal's reason.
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
  if (await canReuseLab(folder, options)) return
  const java = await requireJava()
  const jars = await ensureKafkaJars(release, options.cache, options.kafkaHome, options)
  const classArchive = options.kafkaHome === null ? await ensureClassArchive({ release, java, jars }, options.cache, options) : null
  signal.throwIfAborted()
  const base = await claimLabPorts(folder, listLabPortOffsets({ release, controllers, profile }, services))
  const plan = planProcessLab({
    name,
    id: randomUUID(),
    folder,
    release,
    controllers,
    profile,
    services,
    java,
    jars,
    classArchive,
    base,
    clusterId: generateClusterId(),
    settingUp: await getOwnSetupOwner(),
  })
  try {
    writeLabFiles(folder, plan)
  } catch (error) {
    releaseLabPorts(folder)
    throw error
  }
  try {
    await startLabNodes(plan, options)
    const bootstrap = plan.state.nodes.flatMap(({ roles, listeners }) => (roles.includes('broker') ? listeners.slice(0, 1) : []))
    if (options.sample) await writeLabSampleData(bootstrap, { profile: profile.name, release }, options)
    writeProcessState(getLabStateFile(folder), { ...plan.state, settingUp: null })
  } catch (error) {
    await rollBackLab(folder, name, error)
    throw error
  }
}
