// What the adapters for Docker, hosts and processes have in common: errors, exit codes, tool arguments and disks.

import { constants } from 'node:os'
import { compareNames } from '../../collections.ts'
import type { ErrorCode } from '../../error-codes.ts'
import { KdrError, usageError } from '../../errors.ts'
import { advise, kdrNext, type Message } from '../../model/advice.ts'
import { parseFolderTopic } from '../../model/disks.ts'
import { completeToolArgs } from '../../model/kafka-tools.ts'
import { known, unknown } from '../../model/known.ts'
import type { NodeExitStatus, NodeRole, NodeVolume } from '../../model/node.ts'
import type { KafkaApplication } from '../../model/rebuild.ts'
import type { NodeRef } from '../../ports/platform.ts'
import { KIB, type Millis, seconds } from '../../units.ts'
import type { DataFolderSpace } from '../nodes/data-folders.ts'
import { parseFileSystemId } from './file-system-id.ts'

export const rejectUnsupported = (message: string): Promise<never> =>
  Promise.reject(new KdrError(message, { code: 'not-on-this-platform', exit: 'usage' }))

export const refusedChangeError = (message: string, hint: Message, code: ErrorCode): KdrError =>
  new KdrError(message, { code, exit: 'refused', hint })

export const deploymentChangedError = (message: string): KdrError =>
  refusedChangeError(message, 'Run the same command again', 'deployment-changed')

export const unknownNodeNameError = (
  cluster: string,
  name: string,
  nodes: readonly { readonly name: string }[],
): KdrError =>
  usageError(
    `${cluster} has no node ${name}`,
    `Its nodes: ${nodes.map((each) => each.name).join(', ')}`,
    'no-such-member',
  )

const describeChangedNode = (name: string, was: string | null, current: string | null): string =>
  `${name} has changed since kdr checked it: it was ${was ?? 'not running'} and is ${current ?? 'not running'}`

/**
 * Builds the refusal for a node that has started or stopped since kdr read it. A uid identifies one start of a node.
 */
export const nodeUidChangedError = ({ name, uid }: NodeRef, currentUid: string | null): KdrError =>
  refusedChangeError(
    describeChangedNode(name, uid, currentUid),
    advise`Look again: ${kdrNext('diagnose')}`,
    'member-changed',
  )

export type SurveyedApplication = Pick<KafkaApplication, 'name' | 'version'>

/** Throws `application-changed` if an application's version is no longer the one that kdr has checked. */
export const requireSameAppVersion = ({ name, version }: SurveyedApplication, currentVersion: string): void => {
  if (currentVersion !== version)
    throw refusedChangeError(
      describeChangedNode(name, version, currentVersion),
      'Look again: run the same command',
      'application-changed',
    )
}

/** Returns a node's role as a client application, or null if it is a part of the Kafka cluster itself. */
export const toApplicationRole = ([role]: readonly NodeRole[]): KafkaApplication['role'] | null => {
  if (role === 'service') return 'application'
  return role === 'schema-registry' || role === 'connect' ? role : null
}

/** Returns whether a node is a broker, a controller or a ZooKeeper server. Only their disks have the cluster's data. */
export const keepsClusterData = ({ roles }: { readonly roles: readonly NodeRole[] }): boolean =>
  roles.some((role) => role === 'broker' || role === 'controller' || role === 'zookeeper')

export const compareNodeNames = (a: { readonly name: string }, b: { readonly name: string }): number =>
  compareNames(a.name, b.name)

const SIGNAL_NAMES = new Map(Object.entries(constants.signals).map(([name, number]) => [number, name]))

/**
 * Converts an exit code, and names its signal. Shells and Docker report a death by signal n as 128+n. Java also exits
 * with 143 after a graceful stop by SIGTERM.
 */
export const toNodeExitStatus = (code: number, oomKilled: boolean): NodeExitStatus => ({
  code,
  signal: code > 128 ? (SIGNAL_NAMES.get(code - 128) ?? null) : null,
  oomKilled,
})

/** How long kdr waits for a process to end after SIGKILL. The kernel needs longer only if a disk hangs. */
export const SIGKILL_TIMEOUT_MS = seconds(30)

/** Converts to whole seconds, at least one, as `docker stop`, `timeout` and systemd take them. */
export const toGraceSeconds = (grace: Millis): number => Math.max(1, Math.ceil(grace / 1000))

/** Adds the addresses of the brokers or of ZooKeeper, unless the arguments have some. */
export const addServerArgs = (
  tool: string,
  args: readonly string[],
  brokers: string,
  zookeeper: string,
): readonly string[] => {
  if (tool !== 'zookeeper-shell') return completeToolArgs(tool, args, brokers)
  return /:\d+/.test(args[0] ?? '') ? args : [zookeeper, ...args]
}

export const isInsideFolder = (path: string, folder: string): boolean =>
  path === folder || path.startsWith(folder.endsWith('/') ? folder : `${folder}/`)

/**
 * Returns whether a folder is that of a topic's partition. The KRaft metadata log does not count, because it exists
 * from the first start on. Nor do folders that kdr has set aside.
 */
export const isTopicPartitionFolder = (name: string): boolean => /-\d+$/.test(name) && parseFolderTopic(name) !== null

/**
 * Returns whether a volume is known to be empty or gone. The rebuild of a cluster creates or formats only such volumes.
 */
export const isVolumeProvenEmpty = ({ state }: NodeVolume): boolean => state.known && state.value !== 'intact'

/**
 * Returns whether the text of a KRaft voter's file `quorum-state` names a leader (QuorumStateStore). The id is -1 until
 * it has one.
 */
export const hasLeaderInQuorumState = (quorumState: string): boolean => /"leaderId":\d/.test(quorumState)

export const unknownFolderSpace = (why: string, by: string): DataFolderSpace => ({
  usable: unknown(why, by),
  total: unknown(why, by),
})

/** Parses the output of `df -Pk` and of `file_system_id`. Returns null if no line has the free and total space. */
export const parseDfSpace = (output: string, by: string): DataFolderSpace | null => {
  const [, total, usable] = /^\S.*?\s(\d+)\s+\d+\s+(\d+)\s+\d+%/m.exec(output) ?? []
  if (total === undefined) return null
  return {
    usable: known(Number(usable) * KIB, by),
    total: known(Number(total) * KIB, by),
    ...parseFileSystemId(output),
  }
}
