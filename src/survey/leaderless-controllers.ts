// Finds out from the logs of running KRaft controllers that they elect no leader. A missing answer to DescribeQuorum
// cannot show that, because kdr may only lack the route or the certificate for their listener.
import { compact, omitUndefined } from '../collections.ts'
import { isKnownAs, isUnknownBecause, known, mayStillCome, valueOrSafeChoice } from '../model/known.ts'
import { type ClusterNode, isScaleDownLeftover } from '../model/node.ts'
import { countMajority } from '../model/quorum.ts'
import type { Survey } from '../model/survey.ts'
import { type Instant, seconds } from '../units.ts'
import { listLogTimes, listRecentLines, listRepeatedErrors } from './log-signals.ts'
import { readInWave, type SurveyContext } from './requests.ts'
import { listSeenNodes } from './seen-nodes.ts'

/**
 * Matches the lines that a controller repeats while it knows no leader: those of each new election (QuorumState), and
 * those of a controller that has seen no leader since its start (MetadataLoader).
 */
const NO_LEADER_PATTERN =
  /Completed transition to (?:Prospective|Candidate|Unattached|Voted)|still don't know the high water mark yet/

/** An election takes a few seconds, and a failed one is repeated within `MAX_CONTROLLER_LOG_PAUSE_MS`. */
const MAX_ELECTION_MS = seconds(20)
const MAX_CONTROLLER_LOG_PAUSE_MS = seconds(10)
/** Enough for that time, also with a stack trace for each failed connection. */
const LEADERLESS_TAIL_LINES = 5000

/** Whether the log shows, without a pause and up to now, for longer than an election, that the node knows no leader. */
export const staysLeaderless = (lines: readonly string[], now: Instant): boolean => {
  const since = listLogTimes(lines, NO_LEADER_PATTERN, now).reduceRight(
    (earliest, at) => (earliest - at <= MAX_CONTROLLER_LOG_PAUSE_MS ? Math.min(at, earliest) : earliest),
    now,
  )
  return now - since >= MAX_ELECTION_MS
}

const readLeaderlessNode = async (context: SurveyContext, node: ClusterNode) => {
  const readAt = context.clock.now()
  const log = await readInWave(context, 'last', `log of ${node.name}`, (signal) =>
    context.ports.platform.logs(node.name, { tail: LEADERLESS_TAIL_LINES, previous: false }, signal),
  )
  const now = context.clock.now()
  const lines = listRecentLines(valueOrSafeChoice(log, []), node, now)
  if (!staysLeaderless(lines, now)) return null
  const [error] = listRepeatedErrors(lines, node, readAt)
  return { name: node.name, error: error && `the log of ${node.name} repeats "${error.text}"` }
}

/** Marks a quorum that has not answered as lost, if a majority of its controllers log that they have no leader. */
export const checkControllersLead = async (
  context: SurveyContext,
  nodes: Survey['members'],
  coordination: Survey['coordination'],
): Promise<Survey['coordination']> => {
  if (!coordination.known || coordination === context.base?.coordination) return coordination
  const view = coordination.value
  if (view.kind !== 'kraft' || !(mayStillCome(view.quorum) || isUnknownBecause(view.quorum, 'no-route')))
    return coordination

  const controllers = listSeenNodes(nodes, 'controller').filter((node) => !isScaleDownLeftover(node))
  const latestStart = context.clock.now() - MAX_ELECTION_MS
  const running = controllers.filter(
    ({ state, startedAt }) => isKnownAs(state, 'running') && (valueOrSafeChoice(startedAt, null) ?? 0) <= latestStart,
  )
  const majority = countMajority(controllers.length)
  if (running.length < majority) return coordination
  const leaderless = compact(await Promise.all(running.map((node) => readLeaderlessNode(context, node))))
  if (leaderless.length < majority) return coordination

  const names = leaderless.map(({ name }) => name)
  const [error] = compact(leaderless.map((each) => each.error))
  const quorum = known(false, `logs of ${names.join(', ')}`)
  return known({ ...view, quorum, leaderless: { nodes: names, ...omitUndefined({ error }) } }, coordination.by)
}
