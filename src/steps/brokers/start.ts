// Brings a failed broker back: starts it unless its platform does, or reconnects a Docker container that runs without
// its network. Then waits until the broker has rejoined the cluster.
import { act, type Decision, inspect, type Step, type StepProgress } from '../../engine/step.ts'
import { classifyFailure } from '../../judgement/brokers/classify-failure.ts'
import { getBrokerStatus } from '../../judgement/brokers/status.ts'
import { checkForeignFolders, listCoStartedBrokers, recordLossAtStartGuard } from '../../judgement/guards/replicas.ts'
import { brokerStartGuards } from '../../judgement/guards/start-stop.ts'
import { isKnownTrue, known, valueOr } from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import { findBrokerById, findNodeByName, type Survey } from '../../model/survey.ts'
import { projectBroker, projectBrokerLeading, projectNode } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'
import { describeBrokerMove, type FailedBroker, hasNewIncarnation, isBrokerRegistered } from './failed-broker.ts'
import type { BrokerStartInputs } from './stop.ts'

/** After this many exits of a new pod kdr stops waiting for it. */
const MAX_EXITS = 3

/** After a crash a broker first recovers its logs, which may take hours. This is its newest log line about that: it changes while recovery goes on. */
export const findLogRecoverySign = ({ signals }: ClusterNode): { readonly activity?: string } => {
  const line = signals.known ? signals.value.findLast(({ kind }) => kind === 'log-recovery')?.line : undefined
  return line === undefined ? {} : { activity: line }
}

/** The broker runs, is registered and answers. The old registration lasts until its session ends, so kdr also needs an answer. */
export const checkBrokerRejoined = (now: Survey, { broker, member: name, restarts }: FailedBroker): StepProgress => {
  const node = findNodeByName(now, name)
  if (node === undefined || !node.state.known) return { state: 'unknown', detail: `${name} could not be read` }
  if (node.state.value !== 'running') {
    const line = node.signals.known ? node.signals.value.at(-1)?.line : undefined
    // The detail also says what the platform waits for, for example a lower ordinal.
    const waits = node.waiting.known && node.waiting.value !== null ? ` (${node.waiting.value.message})` : ''
    const detail = `${name} is ${node.state.value}${waits}${line === undefined ? '' : `: ${line}`}`
    // A new pod counts restarts from 0; the same pod continues its count.
    const count = valueOr(node.restarts, 0)
    const newExits = count < restarts ? count : count - restarts
    // Where the platform restarts the broker, one exit with NODEEXISTS is no reason to give up.
    return node.revives !== 'never' && newExits < MAX_EXITS
      ? { state: 'under-way', detail }
      : { state: 'not-started', detail, fatalReason: `${name} exited again: ${classifyFailure(now, broker).because}` }
  }
  const recovery = findLogRecoverySign(node)
  if (!now.brokers.known) return { state: 'under-way', detail: `${name} runs; its registration could not be read: ${now.brokers.why}`, ...recovery }
  const reachable = findBrokerById(now, broker)?.reachable
  if (isBrokerRegistered(now, broker))
    return reachable !== undefined && isKnownTrue(reachable)
      ? { state: 'done', detail: `broker ${broker} is registered again` }
      : { state: 'under-way', detail: `${name} runs; broker ${broker} is registered (perhaps by its old session) and does not answer yet`, ...recovery }
  const detail = recovery.activity === undefined ? `${name} runs and is not registered yet` : `${name} is recovering its logs: ${recovery.activity}`
  return { state: 'under-way', detail, ...recovery }
}

/** Stops waiting where waiting cannot help, or where the broker needs a repair: the other brokers must not wait for it. */
const skipIfHopeless = (now: Survey, { broker, member: name }: FailedBroker, progress: StepProgress): StepProgress => {
  const state = findNodeByName(now, name)?.state
  const failure = progress.state === 'under-way' && state?.known === true && state.value === 'stopped' ? classifyFailure(now, broker) : null
  const why = progress.fatalReason ?? (failure?.restart === 'no' ? `${name} exited: ${failure.because}` : null)
  return why === null ? progress : { state: 'done', detail: `${why}; NOT BACK, the recovery continues without it` }
}

/** The survey as it will be when the broker runs, is registered and leads the partitions that waited for it. */
const withBrokerRejoined = (now: Survey, broker: number, node: string): Survey =>
  projectBrokerLeading(
    broker,
    projectBroker(
      projectNode(now, node, { state: known('running', 'projected'), uid: known('projected', 'projected'), waiting: known(null, 'projected') }),
      broker,
      {
        registered: known(true, 'projected'),
        reachable: known(true, 'projected'),
      },
    ),
  )

export const waitForBrokerRejoin = ({ from, continueOnFailure }: { readonly from: Decision<FailedBroker>; readonly continueOnFailure?: true }): Step =>
  inspect<FailedBroker>({
    id: 'await-rejoin',
    title: 'Wait until the broker has rejoined',
    why: 'The platform should restart the broker. Wait until it has.',
    aspects: ['members', 'signals', 'brokers', 'coordination'],
    budget: { expected: minutes(1), deadline: minutes(15) },
    resolve: async (world) => {
      const { broker } = from.value()
      return checkBrokerRejoined(await world.survey(), from.value()).state === 'done' ? { nothing: `broker ${broker} is registered` } : { target: from.value() }
    },
    preview: ({ broker, member }, commands) => ({
      sentence: `wait until ${member} runs and broker ${broker} is registered again`,
      commands: [commands.list()],
    }),
    expect: (now, { broker, member }) => withBrokerRejoined(now, broker, member),
    done: (now, failed) => (continueOnFailure === true ? skipIfHopeless(now, failed, checkBrokerRejoined(now, failed)) : checkBrokerRejoined(now, failed)),
  })

// Some causes of a broker's death cannot be measured. The gate before the start then asks whether the cause was repaired. One
// answer is good for one start.

/** The log line that the broker died of, and how to repair its cause. */
interface RepairQuestion {
  readonly line: string
  readonly repair: string
}

/** The timestamp, in Log4j's layout or a chart's own, and the level after it. It differs with every death of the same cause. */
const LOG_TIMESTAMP_PATTERN = /^\[?\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:[.,]\d+)?(?:Z|[+-]\d\d:?\d\d)?\]?\s*(?:\[?(?:FATAL|ERROR|WARN|INFO)\]?\s+)?/
/** The message in a JSON log line: the timestamp is in another field. */
const JSON_MESSAGE_PATTERN = /"(?:message|msg)"\s*:\s*"((?:[^"\\]|\\.)+)/
const stripTimestamp = (line: string): string => (JSON_MESSAGE_PATTERN.exec(line)?.[1] ?? line).replace(LOG_TIMESTAMP_PATTERN, '')

/** null: the gate has nothing to ask before this start. */
export const findRepairQuestion = (now: Survey, broker: number): RepairQuestion | null => {
  const { confirm, because, instead } = classifyFailure(now, broker)
  return confirm === true ? { line: stripTimestamp(because), repair: instead ?? 'read its log' } : null
}

const formatRepairQuestion = ({ line, repair }: RepairQuestion): readonly string[] => [
  `it died of: ${line}`,
  `kdr cannot see whether the cause was repaired. Approve the start only if it was: otherwise the broker dies again. To repair it: ${repair}`,
]

/** What the operator confirmed in this process, by the decision that the run is about. */
const confirmedRepairs = new WeakMap<Step, Map<number, string>>()

const recordConfirmedRepair = ({ step }: Decision<unknown>, broker: number, { line }: RepairQuestion): void => {
  confirmedRepairs.set(step, (confirmedRepairs.get(step) ?? new Map<number, string>()).set(broker, line))
}

/** kdr already started the broker on that answer, and it died of the same line. */
const hasDiedOfSameCause = ({ step }: Decision<unknown>, broker: number, { line }: RepairQuestion): boolean => confirmedRepairs.get(step)?.get(broker) === line

interface ContinueOnFailureOption {
  /** Other brokers start after this one. If it keeps exiting, the recovery continues and asks for it at the end. */
  readonly continueOnFailure?: true
}

interface StartBrokerTarget {
  readonly broker: number
  readonly member: string
  readonly uid: string | null
  readonly disk: 'intact' | 'blank' | 'unknown'
  readonly question: RepairQuestion | null
}

/** `blank`: the broker will copy everything. `intact` needs proof for every volume. */
const classifyStartDisk = (node: ClusterNode): StartBrokerTarget['disk'] => {
  const states = node.volumes.map(({ state }) => (state.known ? state.value : 'unknown'))
  if (states.some((state) => state === 'blank' || state === 'gone')) return 'blank'
  return states.length > 0 && states.every((state) => state === 'intact') ? 'intact' : 'unknown'
}

/** The platform is about to start the node itself. A start by kdr could only disturb that. */
export const isAutoRestarting = ({ revives, state, waiting }: ClusterNode): boolean => {
  if (revives === 'never' || !state.known || !waiting.known) return false
  const heldBack = waiting.value !== null && ['CrashLoopBackOff', 'ScaledDown'].includes(waiting.value.reason)
  return state.value === 'pending' || (revives === 'always' && state.value === 'stopped' && !heldBack)
}

const DISK_LABELS: Readonly<Record<StartBrokerTarget['disk'], string>> = {
  intact: 'its own disk',
  blank: 'a BLANK disk',
  unknown: 'a disk that kdr could not read',
}

export const startFailedBroker = ({ from, disks, guards = brokerStartGuards(), continueOnFailure }: BrokerStartInputs & ContinueOnFailureOption): Step => {
  /** Whether this process has tried a start. Before a resume, the operator may have repaired the broker. */
  let tried = false
  return act<StartBrokerTarget>({
    id: 'start-broker',
    title: 'Start the failed broker and wait until it has rejoined',
    why: 'The replicas of the broker are on its disk. If it starts there, it copies only what it missed.',
    effect: 'restart',
    aspects: ['members', 'signals', 'brokers', 'coordination'],
    budget: { expected: minutes(1), deadline: minutes(15) },
    guards: [...guards, recordLossAtStartGuard(disks.facts)],
    resolve: async (world) => {
      const now = await world.survey()
      const { broker, member: name } = from.value()
      const moved = describeBrokerMove(now, from.value())
      if (moved !== null) return { blocked: moved, hint: 'kdr diagnose' }
      const member = findNodeByName(now, name)
      if (member === undefined || !member.state.known || !member.uid.known) return { unknown: `kdr cannot tell whether ${name} runs` }
      if (isAutoRestarting(member)) return { nothing: `the platform is starting ${name}` }
      if (member.state.value === 'stopped') {
        const question = findRepairQuestion(now, broker)
        if (continueOnFailure === true && question !== null && hasDiedOfSameCause(from, broker, question))
          return { nothing: `NOT BACK: this run already started ${name}, and it died again: ${question.line}` }
        await disks.refresh(world, now, listCoStartedBrokers(now, broker))
        return checkForeignFolders(now, disks.facts(), broker) ?? { target: { broker, member: name, uid: null, disk: classifyStartDisk(member), question } }
      }
      if (getBrokerStatus(now, broker).status === 'up') return { nothing: `${name} runs and serves` }
      if (hasNewIncarnation(now, from.value()) || classifyFailure(now, broker).restart === 'wait') return { nothing: `${name} runs` }
      return { blocked: `${name} is ${member.state.value}: stop it first, then start it` }
    },
    recheckOnResume: true,
    raiseEffect: ({ disk }) => (disk === 'intact' ? 'restart' : 'change'),
    preview: ({ broker, member, disk, question }, commands) => ({
      sentence: `start ${member} (broker ${broker}) on ${DISK_LABELS[disk]}${question === null ? '' : ': was it repaired?'}`,
      changes: [
        ...(question === null ? [] : formatRepairQuestion(question)),
        disk === 'blank'
          ? `kdr formats the disk if necessary, and broker ${broker} copies all its replicas again from their leaders`
          : `broker ${broker} registers again and catches up`,
      ],
      commands: [commands.start(member)],
    }),
    act: async (world, { broker, member, uid, question }, signal) => {
      tried = true
      disks.expire([broker])
      if (question !== null) recordConfirmedRepair(from, broker, question)
      await world.change.platform.start({ name: member, uid }, signal)
    },
    expect: (now, { broker, member }) => withBrokerRejoined(now, broker, member),
    done: (now) =>
      tried && continueOnFailure === true ? skipIfHopeless(now, from.value(), checkBrokerRejoined(now, from.value())) : checkBrokerRejoined(now, from.value()),
  })
}

interface ReconnectBrokerTarget {
  readonly broker: number
  readonly member: string
  readonly uid: string | null
  readonly status: string
}

export const reconnectBroker = ({ from, disks, guards = brokerStartGuards() }: BrokerStartInputs): Step =>
  act<ReconnectBrokerTarget>({
    id: 'reconnect-broker',
    title: 'Reconnect the broker to its network',
    why: 'A broker that was cut off has its data. Back on its network it registers again. A restart would only make the outage longer.',
    effect: 'change',
    aspects: ['members', 'signals', 'brokers', 'coordination'],
    budget: { expected: seconds(20), deadline: minutes(5) },
    guards: [...guards, recordLossAtStartGuard(disks.facts)],
    resolve: async (world) => {
      const now = await world.survey()
      const { broker, member: name } = from.value()
      const moved = describeBrokerMove(now, from.value())
      if (moved !== null) return { blocked: moved, hint: 'kdr diagnose' }
      const member = findNodeByName(now, name)
      if (member === undefined || !member.waiting.known || !member.uid.known) return { unknown: `kdr cannot see whether ${name} is on its network` }
      if (member.waiting.value?.reason !== 'NoNetwork') return { nothing: `${name} is connected to its network` }
      await disks.refresh(world, now, [broker])
      return { target: { broker, member: name, uid: member.uid.value, status: getBrokerStatus(now, broker).status } }
    },
    preview: ({ broker, member }, commands) => ({
      sentence: `connect ${member} (broker ${broker}) to the network of the other brokers`,
      changes: [`broker ${broker} registers again and catches up`],
      commands: [commands.reconnect(member)],
    }),
    act: (world, { member, uid }, signal) => world.change.platform.reconnect({ name: member, uid }, signal),
    expect: (now, { broker, member }) => withBrokerRejoined(now, broker, member),
    done: (now, { member: name }) => {
      const member = findNodeByName(now, name)
      if (member === undefined || !member.waiting.known) return { state: 'unknown', detail: `${name} could not be read` }
      if (member.waiting.value?.reason === 'NoNetwork') return { state: 'not-started', detail: member.waiting.value.message }
      return checkBrokerRejoined(now, from.value())
    },
  })
