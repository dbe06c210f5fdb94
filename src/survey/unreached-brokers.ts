// Finds registered brokers that neither kdr nor their peers can reach, as behind a firewall. Such a broker still makes
// its own connections, so it keeps its session, its leaderships and its place in every ISR. Only the logs of the brokers
// that connect to it show that the fault is not in kdr's own network.
import { compact, unique } from '../collections.ts'
import { isKnownAs, isKnownFalse, isKnownTrue, isUnknownBecause, known, valueOrSafeChoice } from '../model/known.ts'
import type { ClusterNode } from '../model/node.ts'
import type { Survey, SurveyedBroker } from '../model/survey.ts'
import { type Instant, seconds } from '../units.ts'
import type { DiscoveryResult } from './discovery.ts'
import { listLogTimes, listRecentLines, SERVING_TAIL_LINES } from './log-signals.ts'
import { RETRY_WINDOW_MS } from './logged-errors.ts'
import { noteIfUnread, readInWave, type SurveyContext } from './requests.ts'

const MAX_ASKED_PEERS = 3
/** A peer gives up each attempt after about 30 s, so one that still fails has logged that within this time. */
const MAX_ATTEMPT_MS = seconds(45)

/** Matches a failed attempt of a replica fetcher, or of the controller of a ZooKeeper cluster, to reach this broker. */
const buildUnreachedPattern = (id: number): RegExp =>
  new RegExp(
    String.raw`\[(?:ReplicaFetcher replicaId=\d+, leaderId|Controller id=\d+, targetBrokerId)=${id}\b[^\]]*\] ` +
      String.raw`(?:Error in response for fetch|Disconnecting from node \d+ due to|Connection to .{0,200} could not be)`,
  )

/** Whether the peer still fails, and has tried more than once. Lines from before the start of either do not count. */
const failsToReach = (lines: readonly string[], peer: ClusterNode, id: number, startedAt: Instant, now: Instant) => {
  const recent = listRecentLines(lines, peer, now, Math.min(2 * MAX_ATTEMPT_MS, now - startedAt))
  const times = listLogTimes(recent, buildUnreachedPattern(id), now)
  const [first = 0, last = 0] = [times[0], times.at(-1)]
  return last - first >= RETRY_WINDOW_MS && now - last <= MAX_ATTEMPT_MS
}

/** Lists the brokers that connect to this one: its followers, or else the controller of a ZooKeeper cluster. */
const listCallers = (
  { metadata, coordination }: DiscoveryResult,
  { id, reachable }: SurveyedBroker,
): readonly number[] => {
  const led = metadata.known ? [...metadata.value.partitions.rows()].filter(({ leader }) => leader === id) : []
  // A replica that is out of sync may have stopped fetching.
  const followers = unique([...led.flatMap(({ isr }) => isr), ...led.flatMap(({ replicas }) => replicas)])
  // A broker that shuts down in order leads nothing, and refuses the controller while it is still registered.
  if (followers.length > 1 || isKnownFalse(reachable) || !coordination.known || coordination.value.kind !== 'zookeeper')
    return followers
  return compact([valueOrSafeChoice(coordination.value.controller, null)])
}

const isUnanswering = ({ registered, reachable }: SurveyedBroker): boolean =>
  isKnownTrue(registered) && (isUnknownBecause(reachable, 'timeout') || isKnownFalse(reachable))

/** Returns the brokers, with `unreachedBy` set on a silent one if all peers whose logs kdr has read fail to reach it. */
export const findUnreachedBrokers = async (
  context: SurveyContext,
  discovered: DiscoveryResult,
  brokers: Survey['brokers'],
): Promise<Survey['brokers']> => {
  const { members } = discovered
  if (!brokers.known || !members.known || !context.wants('brokers')) return brokers
  const findNode = ({ member }: SurveyedBroker) =>
    members.value.find(({ name, state }) => isKnownAs(member, name) && isKnownAs(state, 'running'))

  const listWitnesses = async (broker: SurveyedBroker, startedAt: Instant): Promise<readonly number[] | undefined> => {
    const [{ base, clock, ports }, { id }] = [context, broker]
    // A partial survey lacks the current leaders, so it keeps the finding about the same process.
    if (context.quick && base?.brokers.known)
      return base.takenAt > startedAt ? base.brokers.value.find((each) => each.id === id)?.unreachedBy : undefined

    const peers = listCallers(discovered, broker).flatMap((caller) => {
      const peer = brokers.value.find((each) => each.id === caller && isKnownTrue(each.reachable))
      const node = peer && findNode(peer)
      return node === undefined ? [] : [{ caller, node }]
    })
    const reports = await Promise.all(
      peers.slice(0, MAX_ASKED_PEERS).map(async ({ caller, node }) => {
        const log = await readInWave(context, 'last', `log of ${node.name}`, (signal) =>
          ports.platform.logs(node.name, { tail: SERVING_TAIL_LINES, previous: false }, signal),
        )
        noteIfUnread(context, `whether the other brokers reach broker ${id}`, log)
        return log.known && { caller, fails: failsToReach(log.value, node, id, startedAt, clock.now()) }
      }),
    )
    const read = compact(reports)
    const agree = read.length > 0 && read.every(({ fails }) => fails)
    return agree ? read.map(({ caller }) => caller).toSorted((a, b) => a - b) : undefined
  }

  const judge = async (broker: SurveyedBroker): Promise<SurveyedBroker> => {
    const node = isUnanswering(broker) ? findNode(broker) : undefined
    const startedAt = node === undefined ? null : valueOrSafeChoice(node.startedAt, null)
    const unreachedBy = startedAt === null ? undefined : await listWitnesses(broker, startedAt)
    return unreachedBy === undefined ? broker : { ...broker, unreachedBy }
  }
  return known(await Promise.all(brokers.value.map(judge)), brokers.by)
}
