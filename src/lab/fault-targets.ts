// For the faults of every platform: chooses the nodes that a fault hits, and waits for its effect. A fault hits the
// broker that was asked for, or the running one with the highest id.
import { setTimeout as sleep } from 'node:timers/promises'
import { compact } from '../collections.ts'
import { KdrError } from '../errors.ts'
import type { ClusterNode, NodeState } from '../model/node.ts'
import { ALL_FAULTS, type Fault, impossibleFaultError } from '../ports/faults.ts'
import { formatDuration, type Millis, minutes } from '../units.ts'

export interface FaultCandidate<Target> {
  readonly id: number
  readonly state: NodeState | 'unknown'
  readonly target: Target
}

export const ALIVE_NODE_STATES: readonly FaultCandidate<unknown>['state'][] = ['running', 'paused', 'pending']

export const requireNodeId = (node: ClusterNode): number => {
  if (node.id.known) return node.id.value
  throw new KdrError(`cannot find out the id of ${node.name}: ${node.id.why}`, { code: 'member-unknown' })
}

interface FaultTargetRequest {
  readonly count?: number
  readonly broker: number | undefined
  /** States in which the named broker can be broken in this way. Without a name, kdr takes a running broker. */
  readonly from: readonly FaultCandidate<unknown>['state'][]
}

/** The named broker first, then running ones, the highest id first. Throws `no-such-broker`, `nothing-to-break` (exit usage). */
export const chooseFaultTargets = <Target>(
  cluster: string,
  all: readonly FaultCandidate<Target>[],
  { count = 1, broker: requestedId, from }: FaultTargetRequest,
): readonly Target[] => {
  const brokers = [...all].sort((a, b) => b.id - a.id)
  const requested = brokers.find((broker) => broker.id === requestedId)
  if (requestedId !== undefined && requested === undefined) {
    throw impossibleFaultError(`${cluster} has no broker ${requestedId}: it has ${brokers.map((broker) => broker.id).join(', ')}`, 'no-such-broker')
  }
  if (requested !== undefined && !from.includes(requested.state))
    throw impossibleFaultError(`broker ${requested.id} of ${cluster} is ${requested.state}`, 'nothing-to-break')
  const others = brokers.filter((broker) => broker.state === 'running' && broker !== requested)
  const chosen = compact([requested, ...others]).slice(0, count)
  if (chosen.length < count) throw impossibleFaultError(`only ${chosen.length} brokers of ${cluster} run; ${count} are needed`, 'nothing-to-break')
  return chosen.map((broker) => broker.target)
}

/** Acts on all targets at the same time, as in a real disaster. */
export const applyToTargets = async <Target>(targets: Promise<readonly Target[]>, act: (target: Target) => Promise<void>): Promise<readonly Target[]> => {
  const chosen = await targets
  await Promise.all(chosen.map(act))
  return chosen
}

export const noSuchRoleError = (cluster: string, role: string, zookeeper: boolean): KdrError => {
  const why = role === 'schema-registry' ? 'start the lab with one (kdr lab up --with schema-registry)' : `it runs with ${zookeeper ? 'ZooKeeper' : 'KRaft'}`
  return impossibleFaultError(`${cluster} has no separate ${role}: ${why}`, 'no-such-role')
}

export const unsupportedFaultError = (fault: Fault, platform: string, supported: readonly Fault[]): KdrError =>
  new KdrError(`a lab of ${platform} does not support the fault ${fault}`, {
    code: 'not-on-this-platform',
    exit: 'usage',
    hint: `It supports ${ALL_FAULTS.filter((each) => supported.includes(each)).join(', ')}`,
  })

/** The last running node of a quorum. Throws `nothing-to-break` when none runs. */
export const pickLastRunning = <Target>(all: readonly Target[], runs: (target: Target) => boolean, role: string): readonly Target[] => {
  const last = all.findLast(runs)
  if (last === undefined) throw impossibleFaultError(`no ${role} runs`, 'nothing-to-break')
  return [last]
}

const FAULT_TIMEOUT_MS: Millis = minutes(2)

/** Throws `not-broken` if the condition is not true within two minutes. */
export const waitForFaultEffect = async (what: string, condition: () => Promise<boolean>, signal: AbortSignal): Promise<void> => {
  for (const deadline = performance.now() + FAULT_TIMEOUT_MS; !(await condition()); await sleep(300, undefined, { signal }))
    if (performance.now() > deadline) throw new KdrError(`${what} did not happen within ${formatDuration(FAULT_TIMEOUT_MS)}`, { code: 'not-broken' })
}
