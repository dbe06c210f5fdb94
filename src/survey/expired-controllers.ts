// Finds out from the logs of fenced brokers that the certificate of the KRaft leader has expired. The controllers may
// keep a leader over their old connections. But no broker reaches it, so it fences them all, and the cluster is as
// unusable as without a quorum.
import { compact } from '../collections.ts'
import { EXPIRED_CERTIFICATE_PATTERN } from '../model/failure-causes.ts'
import { isKnownAs, isKnownFalse, isKnownTrue, known, valueOrSafeChoice } from '../model/known.ts'
import { type ClusterNode, isNodeDown } from '../model/node.ts'
import type { Survey } from '../model/survey.ts'
import { listRecentLines } from './log-signals.ts'
import { RETRY_WINDOW_MS } from './logged-errors.ts'
import { readInWave, type SurveyContext } from './requests.ts'
import { listSeenNodes } from './seen-nodes.ts'

const REFUSED_CONTROLLER_PATTERN = /\[(?:Node|Broker)ToControllerChannelManager .{0,200} failed authentication due to/
/** Enough for a few failed requests with their stack traces. */
const EXPIRY_TAIL_LINES = 1000
const MAX_READ_BROKERS = 3

/** Returns the exception with which a broker has refused the controller's certificate in these lines, if it has. */
const findExpiredControllerError = (lines: readonly string[]): string | undefined => {
  const refusal = lines.findIndex((line) => REFUSED_CONTROLLER_PATTERN.test(line))
  if (refusal < 0) return undefined
  return lines
    .slice(refusal)
    .findLast((line) => EXPIRED_CERTIFICATE_PATTERN.test(line))
    ?.replace(/^Caused by: (?:[a-z]+\.)*/, '')
}

const readError = async (context: SurveyContext, node: ClusterNode): Promise<string | undefined> => {
  const log = await readInWave(context, 'last', `log of ${node.name}`, (signal) =>
    context.ports.platform.logs(node.name, { tail: EXPIRY_TAIL_LINES, previous: false }, signal),
  )
  const recent = listRecentLines(valueOrSafeChoice(log, []), node, context.clock.now(), RETRY_WINDOW_MS)
  const error = findExpiredControllerError(recent)
  return error && `the log of ${node.name} repeats "${error}"`
}

/** Marks a quorum that has not answered as lost, if no broker serves, and a fenced one logs the expired certificate. */
export const checkControllerCertificates = async (
  context: SurveyContext,
  { members: nodes, brokers, coordination }: Pick<Survey, 'members' | 'brokers' | 'coordination'>,
): Promise<Survey['coordination']> => {
  if (!coordination.known || coordination === context.base?.coordination || !brokers.known) return coordination
  const view = coordination.value
  if (view.kind !== 'kraft' || isKnownTrue(view.quorum)) return coordination

  const brokerNodes = listSeenNodes(nodes, 'broker')
  const findBroker = ({ name }: ClusterNode) => brokers.value.find(({ member }) => isKnownAs(member, name))
  const isFenced = (node: ClusterNode) => !isNodeDown(node) && findBroker(node)?.uninformed === true
  const mayServe = (node: ClusterNode) => {
    const reachable = findBroker(node)?.reachable
    return !isNodeDown(node) && !isFenced(node) && (reachable === undefined || !isKnownFalse(reachable))
  }
  if (brokerNodes.some(mayServe)) return coordination

  const witnesses = brokerNodes.filter(isFenced).slice(0, MAX_READ_BROKERS)
  const [error] = compact(await Promise.all(witnesses.map((node) => readError(context, node))))
  if (error === undefined) return coordination
  const { leaderless: _, ...rest } = view
  return known({ ...rest, quorum: known(false, 'logs of the brokers'), expiredCertificate: error }, coordination.by)
}
