// Holds what the faults share on every platform: the interface of the actions that a platform supplies, the choice of
// the brokers to break, and the wait until a fault has taken effect.
import { connect } from 'node:net'
import { openKafka } from '../adapters/kafka/open-kafka.ts'
import { pollUntilTrue } from '../adapters/system/clock.ts'
import { compact } from '../collections.ts'
import { KdrError, usageError } from '../errors.ts'
import { advise, kdr } from '../model/advice.ts'
import { valueOrSafeChoice } from '../model/known.ts'
import type { ClusterNode, NodeRole, NodeState } from '../model/node.ts'
import { ALL_FAULTS, type Fault, impossibleFaultError, type NodeFaultAction } from '../ports/faults.ts'
import type { PlatformReader } from '../ports/platform.ts'
import { formatDuration, type Millis, minutes, seconds } from '../units.ts'
import type { LabLogin } from './properties.ts'

/** A broker that a fault may hit. `target` is its process, container or pod. */
export interface FaultCandidate<Target> {
  readonly id: number
  readonly state: NodeState | 'unknown'
  /** `host:port` for clients. */
  readonly address: string
  readonly target: Target
}

/**
 * How to reach a lab's brokers. `dial` opens a connection, for example through Kubernetes. The default is plain TCP.
 */
export type LabKafkaAccess = {
  readonly bootstrap: readonly string[]
  readonly dial?: PlatformReader['dial']
  readonly sasl?: LabLogin | null
}

export const dialDirectly = (host: string, port: number) => connect({ host, port })

export type LabKafka = ReturnType<typeof openKafka>

export const withLabKafka = <T>(
  { bootstrap, dial = dialDirectly, sasl = null }: LabKafkaAccess,
  use: (kafka: LabKafka) => Promise<T>,
): Promise<T> => {
  const kafka = openKafka({ bootstrap, clientId: 'kdr-lab', tls: null, sasl, dial, requestTimeout: seconds(15) })
  return use(kafka).finally(() => kafka.close())
}

type LabNodeAction = NodeFaultAction | 'start' | 'thaw'

/** The actions that one platform supplies for causing a fault. A target is a process, a container or a pod. */
export interface FaultPlatform<Target> {
  readonly cluster: string
  readonly signal: AbortSignal
  /** The actions on one node. `address` is the address of a broker, and empty for other nodes. */
  readonly actions: Partial<Record<LabNodeAction, (target: Target, address: string) => Promise<unknown>>>
  /**
   * Returns whether this platform cannot apply the action to a node in this state, although the fault would allow it.
   */
  readonly refuses?: (action: NodeFaultAction, state: NodeState) => boolean
  readonly listBrokers: () => Promise<readonly FaultCandidate<Target>[]>
  /**
   * Lists the running nodes of a role. This function and the next two throw `no-such-role` if the lab has no such
   * nodes.
   */
  readonly listRunning: (role: NodeRole) => Promise<readonly Target[]>
  /** Kills the nodes of a quorum so that they stay down, and returns them. */
  readonly killQuorum: (role: NodeRole) => Promise<readonly Target[]>
  /** Stops every Schema Registry so that it stays down, and returns them. */
  readonly stopRegistries: () => Promise<readonly Target[]>
  /** Empties the disks of nodes that are already stopped. */
  readonly wipeStopped: (targets: readonly Target[]) => Promise<unknown>
  /** Formats the wiped disks of these controllers with the cluster id, and starts them. */
  readonly startFormatted: (targets: readonly Target[]) => Promise<unknown>
  readonly startRegistries: (targets: readonly Target[]) => Promise<unknown>
  readonly getKafkaAccess: () => LabKafkaAccess | Promise<LabKafkaAccess>
  /** Lists a broker's log directories as folders of this machine. It is omitted if they are elsewhere. */
  readonly listDataDirs?: (target: Target) => Promise<readonly string[]>
  /** The faults that this platform causes with steps of its own, in place of those in inject-fault.ts. */
  readonly own: Partial<Record<Fault, (broker: number | undefined) => Promise<readonly Target[]>>>
}

export const applyFaultAction = <Target>(
  { actions }: FaultPlatform<Target>,
  action: LabNodeAction,
  target: Target,
  address = '',
): Promise<unknown> => {
  const act = actions[action]
  if (act === undefined) throw new RangeError(`this platform has no action ${action}`)
  return act(target, address)
}

export const toFaultCandidate = <Target>(node: ClusterNode, target: Target): FaultCandidate<Target> => {
  if (!node.id.known)
    throw new KdrError(`cannot find out the id of ${node.name}: ${node.id.why}`, { code: 'member-unknown' })
  return {
    id: node.id.value,
    state: valueOrSafeChoice(node.state, 'unknown' as const),
    address: node.addresses[0] ?? '',
    target,
  }
}

export const nothingToBreakError = (message: string): KdrError => impossibleFaultError(message, 'nothing-to-break')

/**
 * Chooses `count` brokers to break. The broker that the user has named comes first, and must be in one of the states in
 * `from`. The others are running brokers, the highest id first. Throws `no-such-broker` or `nothing-to-break`.
 */
export const chooseFaultTargets = <Target>(
  cluster: string,
  all: readonly FaultCandidate<Target>[],
  {
    count,
    broker: requestedId,
    from,
  }: { readonly count: number; readonly broker: number | undefined; readonly from: readonly string[] },
): readonly FaultCandidate<Target>[] => {
  const brokers = all.toSorted((a, b) => b.id - a.id)
  const requested = brokers.find(({ id }) => id === requestedId)
  if (requestedId !== undefined && requested === undefined)
    throw impossibleFaultError(
      `${cluster} has no broker ${requestedId}: it has ${brokers.map(({ id }) => id).join(', ')}`,
      'no-such-broker',
    )
  if (requested !== undefined && !from.includes(requested.state))
    throw nothingToBreakError(`broker ${requested.id} of ${cluster} is ${requested.state}`)

  const others = brokers.filter((broker) => broker.state === 'running' && broker !== requested)
  const chosen = compact([requested, ...others]).slice(0, count)
  if (chosen.length < count)
    throw nothingToBreakError(`only ${chosen.length} brokers of ${cluster} run; ${count} are needed`)
  return chosen
}

/** Returns the nodes. Throws `no-such-role` if there are none. */
export const requireRoleNodes = <Nodes extends readonly unknown[]>(
  nodes: Nodes,
  cluster: string,
  role: NodeRole,
  usesZooKeeper: boolean,
): Nodes => {
  if (nodes.length > 0) return nodes
  const why =
    role === 'schema-registry'
      ? advise`start the lab with one (${kdr('lab', 'up', '--with', 'schema-registry')})`
      : `it runs with ${usesZooKeeper ? 'ZooKeeper' : 'KRaft'}`
  throw impossibleFaultError(advise`${cluster} has no separate ${role}: ${why}`, 'no-such-role')
}

/** Throws `not-on-this-platform` (a usage error) unless the fault is among the supported ones. */
export const requireSupportedFault = (fault: Fault, platform: string, supported: readonly Fault[]): void => {
  if (supported.includes(fault)) return
  const hint = `It supports ${ALL_FAULTS.filter((each) => supported.includes(each)).join(', ')}`
  throw usageError(`a lab of ${platform} does not support the fault ${fault}`, hint, 'not-on-this-platform')
}

/** The last running node of a role. Throws `nothing-to-break` when none runs. */
export const pickLastRunning = async <Target>(
  { listRunning }: FaultPlatform<Target>,
  role: NodeRole,
): Promise<Target> => {
  const last = (await listRunning(role)).at(-1)
  if (last === undefined) throw nothingToBreakError(`no ${role} runs`)
  return last
}

export const FAULT_TIMEOUT_MS: Millis = minutes(2)
export const FAULT_POLL_INTERVAL_MS: Millis = 300

/** Throws `not-broken` with this message if the condition is not true in time. */
export const requireFaultEffect = async (
  message: string,
  condition: () => Promise<boolean>,
  signal: AbortSignal,
): Promise<void> => {
  const happened = await pollUntilTrue(condition, { every: FAULT_POLL_INTERVAL_MS, timeout: FAULT_TIMEOUT_MS, signal })
  if (!happened) throw new KdrError(message, { code: 'not-broken' })
}

/** Works like `requireFaultEffect`, but builds the message from `what`, such as `the exit of kafka1`. */
export const waitForFaultEffect = (
  what: string,
  condition: () => Promise<boolean>,
  signal: AbortSignal,
): Promise<void> =>
  requireFaultEffect(`${what} did not happen within ${formatDuration(FAULT_TIMEOUT_MS)}`, condition, signal)

/** How long a lab's node gets to stop. A controlled shutdown tries three times, for up to about 30 s each. */
export const LAB_STOP_GRACE_MS: Millis = minutes(2)
