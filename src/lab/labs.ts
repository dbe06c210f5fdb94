// Finds labs and reads their status. A lab is stored as a folder below the root of all labs (`home`), with a state file
// `lab.json` that describes its processes or its Docker project. Every other command accepts a lab's name as a cluster
// name.
import { existsSync, readdirSync, readFileSync, realpathSync, statSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { listProcessNodes } from '../adapters/process/nodes.ts'
import { listRoleAddresses, type ProcessState, readProcessState } from '../adapters/process/state-file.ts'
import { pick } from '../collections.ts'
import { type KdrError, usageError } from '../errors.ts'
import { advise, kdr } from '../model/advice.ts'
import { valueForDisplay } from '../model/known.ts'
import type { LabPair, LabStatus } from '../model/lab.ts'
import type { ClusterNode } from '../model/node.ts'
import type { PairSettings } from '../model/pair/pair.ts'
import { DOCKER_APP_SERVICE, isDockerLab, readDockerLab } from './docker/lab-file.ts'
import { isStandbyLab, readLabPair, toPairSettings } from './standby/pair-file.ts'

export interface LabInfo {
  readonly name: string
  readonly platform: 'process' | 'docker'
  /** Kafka's full version, `3.5.2`. */
  readonly kafka: string
  /** The path of the lab's `lab.json`. */
  readonly stateFile: string
  /** How to open its platform, in the form of a cluster's settings. */
  readonly settings:
    | { readonly kind: 'process'; readonly state: string }
    | {
        readonly kind: 'docker'
        readonly project: string
        readonly host: string | null
        readonly context: string | null
        readonly files: readonly string[]
      }
  /** `host:port` of every broker. */
  readonly bootstrap: readonly string[]
  /**
   * Set once a fault has given the brokers a TLS listener. kdr then connects to these addresses, and trusts this
   * certificate.
   */
  readonly tls?: { readonly bootstrap: readonly string[]; readonly ca: string }
  /** `host:port` of every ZooKeeper server; empty in KRaft mode. */
  readonly zookeeper: readonly string[]
  /** The program that uses the lab; null: the lab was started without one. */
  readonly application: { readonly name: string; readonly address: string } | null
  /** False while the lab is being set up, or when its setup was interrupted. */
  readonly complete: boolean
  /** Set for both sides of a lab with a standby. */
  readonly pair?: PairSettings
}

/**
 * Returns the folder of a lab. Throws `bad-lab-name` (a usage error) for a name that is not safe as a folder's name.
 */
export const resolveLabFolder = (name: string, home: string): string => {
  if (!/^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/.test(name))
    throw usageError(
      `${JSON.stringify(name)} is not a valid lab name`,
      'Use letters, digits, dots, dashes and underscores',
      'bad-lab-name',
    )
  // kdr recognises processes by their paths, so each path must have one spelling.
  return join(existsSync(home) ? realpathSync(home) : resolve(home), name)
}

export const getLabStateFile = (folder: string): string => join(folder, 'lab.json')

export const getLabCertificatesFile = (folder: string): string => join(folder, 'certificates.pem')

/**
 * Lists each broker's listener without TLS, which the lab itself uses. It is the last one, because TLS is added in
 * front.
 */
export const listPlainBrokerAddresses = ({ nodes }: ProcessState): readonly string[] =>
  nodes.flatMap(({ roles, listeners }) => (roles.includes('broker') ? listeners.slice(-1) : []))

export const labNotFoundError = (name: string): KdrError =>
  usageError(`there is no lab named ${name}`, advise`Start one: ${kdr('lab', 'up', '--name', name)}`, 'lab-not-found')

const describeDockerLab = (name: string, stateFile: string): LabInfo => {
  const {
    project,
    host,
    context,
    files,
    kafka,
    bootstrap,
    zookeeper,
    application: address,
    settingUp,
  } = readDockerLab(stateFile)
  const settings = { kind: 'docker', project, host, context, files } as const
  const application = address === undefined ? null : { name: DOCKER_APP_SERVICE, address }
  return {
    name,
    platform: 'docker',
    kafka,
    stateFile,
    settings,
    bootstrap,
    zookeeper,
    application,
    complete: settingUp === null,
  }
}

const describeProcessLab = (name: string, stateFile: string): LabInfo => {
  const state = readProcessState(stateFile)
  const [bootstrap, zookeeper] = [listPlainBrokerAddresses(state), listRoleAddresses(state, 'zookeeper')]
  const certificates = getLabCertificatesFile(dirname(stateFile))
  const settings = { kind: 'process', state: stateFile } as const
  const service = state.nodes.find(({ roles, listeners }) => roles.includes('service') && listeners.length > 0)
  const application = service?.listeners[0] === undefined ? null : { name: service.name, address: service.listeners[0] }
  return {
    name,
    platform: 'process',
    kafka: state.kafka,
    stateFile,
    settings,
    bootstrap,
    zookeeper,
    application,
    ...(existsSync(certificates) && {
      tls: { bootstrap: listRoleAddresses(state, 'broker'), ca: readFileSync(certificates, 'utf8') },
    }),
    complete: state.settingUp === null,
  }
}

/**
 * Describes the lab with this name, or returns null if there is none. Throws `state-file-invalid` if its state file is
 * damaged.
 */
export const findLab = (name: string, home: string): LabInfo | null => {
  const stateFile = getLabStateFile(resolveLabFolder(name, home))
  if (!existsSync(stateFile)) return null
  const lab = isDockerLab(stateFile) ? describeDockerLab(name, stateFile) : describeProcessLab(name, stateFile)
  const pair = readLabPair(dirname(stateFile))
  return pair === null ? lab : { ...lab, pair: toPairSettings(pair) }
}

/**
 * Reads the pair of a primary and a standby that the lab belongs to, or returns null if it belongs to none. Throws
 * `state-file-invalid`.
 */
export const findLabPair = (name: string, home: string): LabPair | null => readLabPair(resolveLabFolder(name, home))

/** Names of all labs under `home`, sorted, damaged ones included. */
export const listLabs = (home: string): readonly string[] => {
  // A path below a file makes statSync throw: existsSync says no.
  if (!existsSync(home) || !statSync(home).isDirectory()) return []
  const folders = readdirSync(home, { withFileTypes: true }).filter(
    (entry) => entry.isDirectory() && !entry.name.startsWith('.'),
  )
  return folders.map((entry) => entry.name).sort()
}

/**
 * Lists the labs without those that are the standby of another. So a pair counts as one lab when the user names none.
 */
export const listMainLabs = (home: string): readonly string[] =>
  listLabs(home).filter((name) => !isStandbyLab(join(home, name)))

const toLabNode = (
  { name, roles, id, uid, state, addresses }: ClusterNode,
  { platform }: LabInfo,
): LabStatus['members'][number] => ({
  name,
  role: roles[0] ?? 'broker',
  id: valueForDisplay(id, null),
  // The uid of a process is `PID@START`.
  pid: platform === 'process' && uid.known && uid.value !== null ? Number.parseInt(uid.value, 10) : null,
  state: state.known && state.value !== 'pending' ? state.value : 'unknown',
  address: addresses[0] ?? '',
})

/** Reads the state of each node of a lab, and of its standby. Throws `lab-not-found` or `state-file-invalid`. */
export const readLabStatus = async (name: string, home: string): Promise<LabStatus> => {
  const lab = findLab(name, home)
  if (lab === null) throw labNotFoundError(name)

  const nodes =
    lab.platform === 'docker'
      ? await (await import('./docker/project.ts')).listDockerLabNodes(lab.stateFile)
      : await listProcessNodes(readProcessState(lab.stateFile))
  const { platform, kafka, complete, bootstrap } = lab

  const pair = readLabPair(dirname(lab.stateFile))
  const standby =
    pair?.primary === name && findLab(pair.standby, home) !== null
      ? { ...(await readLabStatus(pair.standby, home)), ...pick(pair, ['mirror', 'policy', 'connect', 'logins']) }
      : null
  return {
    schema: 'kdr/lab/1',
    name,
    platform,
    kafka,
    complete,
    bootstrap: bootstrap.join(','),
    members: nodes.map((node) => toLabNode(node, lab)),
    ...(standby && { standby }),
  }
}
