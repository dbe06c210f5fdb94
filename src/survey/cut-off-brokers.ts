// Finds brokers that the controller cannot connect to, in a cluster with ZooKeeper. Such a broker registers and
// answers, but never gets metadata (it is `uninformed`).
//
// A broker also gets no metadata if the controller is still connected to its old address, which another broker has
// taken. A restart heals that, but not a broken network. Only the controller's log tells the two cases apart: with a
// broken network, it shows connection timeouts. With a wrong advertised address, it shows connections that fail at
// once.
import { isKnownAs, known } from '../model/known.ts'
import type { ClusterNode } from '../model/node.ts'
import type { Survey, SurveyedBroker } from '../model/survey.ts'
import { type Instant, minutes, seconds } from '../units.ts'
import type { DiscoveryResult } from './discovery.ts'
import { listLogTimes } from './log-signals.ts'
import { RETRY_WINDOW_MS } from './logged-errors.ts'
import { noteIfUnread, readInWave, type SurveyContext } from './requests.ts'

const CUT_OFF_TAIL_LINES = 5000
/**
 * How many timeouts prove the case. The controller tries every 30 s, and a single timeout may date from before the
 * broker's restart.
 */
const MIN_TIMEOUTS = 2
/** How far back timeouts count. A broker must also have run this long to be a suspect. */
const WINDOW_MS = minutes(1.5)

/** Matches a timeout, which NetworkClient writes to the main log. Most other controller lines go to controller.log. */
const buildTimeoutPattern = (id: number): RegExp =>
  new RegExp(String.raw`\[Controller id=\d+, targetBrokerId=${id}\] Disconnecting .* connection setup timeout`)

/** The controller may use an old answer of DNS for 30 s. Connections that fail after that have another cause. */
const MIN_UPTIME_MS = seconds(30) + RETRY_WINDOW_MS

/** Returns the address at which the controller's connections to this broker keep failing at once, or null. */
const findFailingAddress = (lines: readonly string[], id: number, now: Instant) => {
  // The second form shows that another program listens there. Only some setups have it in the main log.
  const pattern = new RegExp(
    String.raw`(?<=\[Controller id=\d+, targetBrokerId=${id}\] (?:Connection to node \d+ \(|Error connecting to node ))[^\s)]+` +
      String.raw`|(?<= to broker )\S+(?= \(id: ${id} .{0,100}\)\. Reconnecting)`,
  )
  const isRecent = listLogTimes(lines, pattern, now).some((loggedAt) => loggedAt >= now - RETRY_WINDOW_MS)
  const last = lines.findLast((line) => pattern.test(line)) ?? ''
  const address = isRecent ? pattern.exec(last)?.[0].replace(/^\//, '') : undefined
  return address === undefined ? null : { address, isRefused: last.includes('Connection to node') }
}

/**
 * Returns the brokers, with `cutOffFromController` set on those that the controller's log shows as unreachable. The log
 * is read only if some broker has run for a while without metadata.
 */
export const findCutOffBrokers = async (
  context: SurveyContext,
  { coordination, members }: Pick<DiscoveryResult, 'coordination' | 'members'>,
  brokers: Survey['brokers'],
): Promise<Survey['brokers']> => {
  if (!coordination.known || coordination.value.kind !== 'zookeeper' || !coordination.value.controller.known)
    return brokers
  const controller = coordination.value.controller.value
  if (controller === null || !members.known || !brokers.known || !context.wants('brokers')) return brokers

  const now = context.clock.now()
  const findNode = (id: number): ClusterNode | undefined => {
    const member = brokers.value.find((broker) => broker.id === id)?.member
    return member && members.value.find(({ name }) => isKnownAs(member, name))
  }
  const isSuspect = ({ id, uninformed }: SurveyedBroker, uptime: number): boolean => {
    const startedAt = findNode(id)?.startedAt
    return uninformed === true && startedAt?.known === true && now - (startedAt.value ?? now) > uptime
  }
  // The log to read is that of the controller's node.
  const name = brokers.value.some((broker) => isSuspect(broker, MIN_UPTIME_MS)) ? findNode(controller)?.name : undefined
  if (name === undefined) return brokers

  const log = await readInWave(context, 'last', `log of ${name}`, (signal) =>
    context.ports.platform.logs(name, { tail: CUT_OFF_TAIL_LINES, previous: false }, signal),
  )
  noteIfUnread(context, 'whether the controller reaches every broker', log)
  if (!log.known) return brokers
  const countTimeouts = (id: number): number =>
    listLogTimes(log.value, buildTimeoutPattern(id), now).filter((loggedAt) => loggedAt >= now - WINDOW_MS).length
  const judge = (broker: SurveyedBroker): SurveyedBroker => {
    if (isSuspect(broker, WINDOW_MS) && countTimeouts(broker.id) >= MIN_TIMEOUTS)
      return { ...broker, cutOffFromController: controller }
    const failing = isSuspect(broker, MIN_UPTIME_MS) ? findFailingAddress(log.value, broker.id, now) : null
    if (failing === null) return broker
    const cutOff = { ...broker, cutOffFromController: controller, failingAddress: failing.address }
    // Java writes a resolved address as `name/ip:port`.
    const isOwn = findNode(broker.id)?.listenAddresses?.includes(failing.address.replace(/^.*\//, '')) === true
    return failing.isRefused && isOwn ? { ...cutOff, hasUnboundListener: true } : cutOff
  }
  return known(brokers.value.map(judge), brokers.by)
}
