// Decides once, from a survey, which broker a single-broker recovery is about. Later steps get the decision with what they need
// to tell the new incarnation from the failed one.
import { describeRefusal } from '../../engine/approval.ts'
import { type Decision, decide, type StepResolution } from '../../engine/step.ts'
import { classifyFailure } from '../../judgement/brokers/classify-failure.ts'
import { getBrokerStatus, isBrokerWithoutNode } from '../../judgement/brokers/status.ts'
import { hasQuorumGuard } from '../../judgement/guards/start-stop.ts'
import { isKnownFalse, isKnownTrue, valueOr } from '../../model/known.ts'
import { type Diagnosis, findBrokerNode, listUnmatchedBrokerNodes, type Survey } from '../../model/survey.ts'
import { minutes, seconds } from '../../units.ts'
import { retryWhileUnknown } from '../checks/retry-unknown.ts'

export interface FailedBroker {
  readonly broker: number
  /** Name of the node that runs the broker. */
  readonly member: string
  /** uid of the incarnation that failed; null when it no longer existed. */
  readonly uid: string | null
  /** How often the platform had restarted the node before the recovery, over its whole life. */
  readonly restarts: number
  /** Why kdr takes the broker for failed, as text. */
  readonly because: string
  /** The broker looks up. The gate then warns before a restart. */
  readonly healthy: boolean
  readonly verdict: string
}

export interface FailedBrokerCriteria {
  /** Broker id; null: the broker that is down. */
  readonly broker: number | null
  /** A broker that is up again is not restarted, because the operator did not ask for it by name. */
  readonly leaveHealthy?: true
  /** Brokers that serve and need the recovery anyway. They count if none is down. */
  readonly serving?: (now: Survey) => readonly number[]
}

const NO_BROKER_DOWN = 'no broker is down: there is nothing to recover'

/** The broker that the operator named, or the only one that is not up. kdr never guesses. */
const resolveFailedBroker = (now: Survey, diagnosis: Diagnosis, { broker: requested, serving }: FailedBrokerCriteria): StepResolution<FailedBroker> => {
  if (!now.members.known) return { unknown: `the platform could not be read: ${now.members.why}`, hint: 'kdr doctor' }
  const coordination = findCoordinationProblem(now)
  if (coordination !== null) return coordination
  if (!now.brokers.known) return { unknown: `the brokers could not be read: ${now.brokers.why}`, hint: 'kdr doctor' }
  const ids = now.brokers.value.map((broker) => broker.id)
  if (requested !== null && !ids.includes(requested)) return { blocked: `there is no broker ${requested}: the brokers are ${ids.join(', ')}` }
  const notUp = ids.map((id) => ({ id, ...getBrokerStatus(now, id) })).filter(({ status }) => status !== 'up')
  // A broker without a node cannot be started. It does not stop the recovery of another one.
  const runnable = notUp.filter(({ id }) => !isBrokerWithoutNode(now, id))
  const down = runnable.length > 0 ? runnable : notUp
  if (diagnosis.verdict === 'zookeeper' || diagnosis.verdict === 'complete-loss')
    return { blocked: `${diagnosis.verdict}: ${diagnosis.because}`, hint: 'kdr diagnose' }
  if (requested === null) {
    const unreadable = down.find(({ status }) => status === 'unknown')
    if (unreadable !== undefined)
      return {
        unknown: `kdr cannot tell whether broker ${unreadable.id} is down: ${unreadable.because}`,
        hint: 'try again in a few seconds, or name the broker with --broker',
      }
    const unmatched = listUnmatchedBrokerNodes(now)
    if (unmatched.length > 0)
      return {
        unknown: `kdr cannot tell which broker runs in ${unmatched.join(', ')}: it may be the one that is down`,
        hint: 'try again in a few seconds, or name the broker with --broker',
      }
    const [only, ...others] = down.length === 0 ? (serving?.(now) ?? []) : []
    if (only !== undefined && others.length === 0) return toFailedBroker(now, only, diagnosis.verdict)
    if (only !== undefined) return { blocked: `brokers ${[only, ...others].join(' and ')} need it: name one of them`, hint: `--broker ${only}` }
    if (down.length === 0) return { blocked: NO_BROKER_DOWN, hint: 'kdr diagnose' }
    if (down.length > 1)
      return {
        blocked: `brokers ${down.map(({ id }) => id).join(' and ')} are down: single-broker recovers one broker only`,
        hint: `kdr ${diagnosis.next.join(' ') || 'diagnose'}`,
      }
  }
  const broker = requested ?? down[0]?.id ?? -1
  return toFailedBroker(now, broker, diagnosis.verdict)
}

/** Without a quorum, registrations, ISRs and leaders may be stale. During a migration to KRaft neither quorum knows everything. */
export const findCoordinationProblem = (now: Survey, _?: number | null): StepResolution<FailedBroker> | null => {
  if (!now.coordination.known) return { unknown: `the quorum could not be read: ${now.coordination.why}`, hint: 'kdr doctor' }
  const { value: view } = now.coordination
  if (view.kind === 'zookeeper' && isKnownTrue(view.migrating))
    return { blocked: 'the cluster is being migrated from ZooKeeper to KRaft', hint: 'finish or roll back the migration first' }
  if (!isKnownFalse(view.quorum)) return null
  const refusal = hasQuorumGuard().check(now, undefined)
  return refusal === null ? null : { blocked: describeRefusal(refusal), hint: refusal.instead ?? 'kdr diagnose' }
}

/** The platform's own reason why it could not list something. */
const describeUnreadableWorkload = ({ members }: Survey): string => {
  const why = members.known ? members.value.flatMap(({ workload }) => (workload.known ? [] : [workload.why])) : []
  return why[0] === undefined ? '' : ` (${why[0]})`
}

/** Another node runs the broker now. What kdr decided for the old node must not be done to the new one. */
export const describeBrokerMove = (now: Survey, { broker, member }: FailedBroker): string | null => {
  const match = findBrokerNode(now, broker)
  return match === undefined || match.name === member ? null : `broker ${broker} is ${match.name} now, not ${member}`
}

/** The broker as target of a recovery; unknown while kdr cannot see which node runs it. */
export const toFailedBroker = (now: Survey, broker: number, verdict: string): StepResolution<FailedBroker> => {
  const node = findBrokerNode(now, broker)
  if (node === undefined && isBrokerWithoutNode(now, broker))
    return { blocked: `no node runs broker ${broker} any more, but topics still have replicas on it`, hint: `kdr recover multi-broker --gone ${broker}` }
  if (node === undefined) return { unknown: `kdr cannot see which node runs broker ${broker}${describeUnreadableWorkload(now)}`, hint: 'kdr doctor' }
  if (!node.uid.known) {
    const { kind, because, instead } = classifyFailure(now, broker)
    const text = kind === 'node' ? because : `kdr cannot see which incarnation of ${node.name} runs: ${node.uid.why}`
    return { unknown: text, ...(instead === null ? {} : { hint: instead }) }
  }
  const { status, because } = getBrokerStatus(now, broker)
  return {
    target: {
      broker,
      member: node.name,
      uid: node.uid.value,
      restarts: valueOr(node.restarts, 0),
      because,
      healthy: status === 'up',
      verdict,
    },
  }
}

/** The decision, and the cluster as this process found it: the loss check compares against it. */
export interface FailedBrokerDecision extends Decision<FailedBroker> {
  /** null in a resumed run, which cannot see the state before the recovery any more. */
  readonly before: () => Survey | null
}

export const identifyFailedBroker = (options: FailedBrokerCriteria): FailedBrokerDecision => {
  let before: Survey | null = null
  const decision = decide<FailedBroker>({
    id: 'check-status',
    title: 'Check cluster status',
    why: 'kdr asks the platform and the cluster which broker is down. Restarting the wrong broker would take down a second one.',
    budget: { expected: seconds(3), deadline: minutes(1) },
    resolve: async (world) => {
      const found = await retryWhileUnknown(world, (now) => {
        before = now
        return resolveFailedBroker(now, world.diagnose(now), options)
      })
      return options.leaveHealthy === true && 'target' in found ? { target: { ...found.target, healthy: false } } : found
    },
    preview: ({ broker, member }, commands) => ({
      sentence: `the node of broker ${broker} is ${member}`,
      commands: [commands.list(), commands.kafka('kafka-topics', ['--describe', '--under-replicated-partitions'])],
    }),
    summary: ({ because, healthy }) => `${because}${healthy ? '; it looks up, so check whether it needs a recovery at all' : ''}`,
  })
  return { ...decision, before: () => before }
}

/** The failed incarnation no longer runs: the node is stopped, or a new incarnation runs. */
export const isIncarnationGone = (now: Survey, { member: name, uid }: FailedBroker): boolean | 'unknown' => {
  if (!now.members.known) return 'unknown'
  const node = now.members.value.find((candidate) => candidate.name === name)
  if (node === undefined || !node.state.known || !node.uid.known) return 'unknown'
  return node.state.value === 'stopped' || node.uid.value !== uid
}

/** A new incarnation runs, not the failed one. */
export const hasNewIncarnation = (now: Survey, { member: name, uid }: FailedBroker): boolean =>
  now.members.known &&
  now.members.value.some((node) => node.name === name && node.state.known && node.state.value === 'running' && node.uid.known && node.uid.value !== uid)

export const isBrokerRegistered = (now: Survey, broker: number): boolean =>
  now.brokers.known && now.brokers.value.some(({ id, registered }) => id === broker && isKnownTrue(registered))
