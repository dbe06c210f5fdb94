// Finds the likely cause when replicas copy nothing, and none of them has a cause of its own. The evidence is the
// broker that the replicas have in common, an error that a follower repeats in its log, and the versions of the
// brokers. A "link" is the connection over which one follower fetches from one leader. `explainStalledLinks` is used by
// `kdr diagnose`, and by a recovery that gives up waiting for replicas.

import { compact } from '../../collections.ts'
import type { RepeatedError } from '../../model/node.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { describeMixedVersions, groupBrokersByVersion } from '../brokers/versions.ts'
import { joinTruncated } from '../findings.ts'
import { isRefusedLogin, UNDO_LOGIN_ADVICE } from '../starts/last-change.ts'
import { getZooKeeperView } from '../survey-views.ts'
import { adviseNetworkCheck, describeStalledLinks, listStalledFollowers, type StalledReplica } from './stalled-links.ts'

/** An error that a follower repeats in its log. Its `leader` is null unless a fetcher has logged it. */
interface FollowerError extends RepeatedError {
  readonly broker: number
}

/** Finds an error that a fetcher repeats on a stalled link, or else any other error that a follower repeats. */
const findFollowerError = (now: Survey, stalls: readonly StalledReplica[]): FollowerError | undefined => {
  const errors = listStalledFollowers(stalls).flatMap((broker) =>
    (findBrokerNode(now, broker)?.repeatedErrors ?? []).map((error) => ({ ...error, broker })),
  )
  const isOnStalledLink = ({ broker, leader }: FollowerError) =>
    stalls.some((stall) => stall.broker === broker && stall.row.leader === leader)
  return errors.find(isOnStalledLink) ?? errors.find(({ leader }) => leader === null)
}

type LikelyCause = 'network' | 'security' | 'versions' | 'logged-error'

const SECURITY_ERROR_PATTERN = /authenticat|authoriz|SSL|SASL|certificate/i
const UNREACHABLE_PATTERN =
  /Failed to connect|UnknownHost|NoRouteToHost|could not be established|Connection to .* failed/
/** A leader also closes the connection when it does not know the version of a request. */
const DISCONNECTED_PATTERN = /disconnected|Connection reset/i

/** Picks the likely cause. A logged error counts only if it is a fetcher's, since others say nothing about the link. */
const pickLikelyCause = (error: FollowerError | undefined, hasMixedVersions: boolean): LikelyCause => {
  const text = error?.leader == null ? null : error.text
  if (text !== null && UNREACHABLE_PATTERN.test(text)) return 'network'
  if (text !== null && SECURITY_ERROR_PATTERN.test(text)) return 'security'
  if (hasMixedVersions) return 'versions'
  return text === null || DISCONNECTED_PATTERN.test(text) ? 'network' : 'logged-error'
}

const LIKELY_CAUSE_NAMES: Readonly<Record<LikelyCause, string>> = {
  network: 'the network',
  security: 'TLS, the login or the ACLs between the brokers',
  versions: 'an unfinished upgrade',
  'logged-error': 'that error',
}

/**
 * Advises how to end a mix of versions. With KRaft, metadata.version decides which requests the brokers send, and no
 * setting of a broker does.
 */
const adviseOnVersions = (now: Survey): string => {
  const newerBrokers = joinTruncated(groupBrokersByVersion(now).flatMap(({ brokers }, at) => (at === 0 ? [] : brokers)))
  return getZooKeeperView(now) === null
    ? `finish the upgrade, or roll broker ${newerBrokers} back`
    : `set inter.broker.protocol.version on broker ${newerBrokers} to the version of the oldest broker, or roll the upgrade back`
}

const adviseFirstCheck = (now: Survey, cause: LikelyCause, error: FollowerError | undefined): string | null => {
  if (cause === 'versions') return adviseOnVersions(now)
  if (cause === 'security') {
    const undo = isRefusedLogin(error?.text) ? `${UNDO_LOGIN_ADVICE}. If there was none, ` : ''
    return `${undo}check the certificates, the login and the ACLs of the inter-broker listener`
  }
  return cause === 'logged-error' ? `repair the error that the log of broker ${error?.broker} shows` : null
}

interface StalledLinksExplanation {
  /** Sentences with the evidence and the likely cause. */
  readonly because: string
  /**
   * What to check by hand. The text ends with a condition such as "If the network works", to which the caller appends
   * the advice to restart the follower.
   */
  readonly checks: string
}

/**
 * Explains why the replicas stall, and what to check. `isStandstillSeen` means that kdr has watched them stand still
 * over time. Without it the text is cautious, because they may only be catching up.
 */
export const explainStalledLinks = (
  now: Survey,
  stalls: readonly StalledReplica[],
  isStandstillSeen: boolean,
): StalledLinksExplanation => {
  const [error, mixedVersions] = [findFollowerError(now, stalls), describeMixedVersions(now)]
  const cause = pickLikelyCause(error, mixedVersions !== null)

  const likely = `likely cause is ${LIKELY_CAUSE_NAMES[cause]}`
  const because = compact([
    mixedVersions === null ? describeStalledLinks(stalls) : `${describeStalledLinks(stalls)}; ${mixedVersions}`,
    error && `The log of broker ${error.broker} repeats: "${error.text}"`,
    isStandstillSeen || error?.leader != null ? `The ${likely}` : `If they make no progress, the ${likely}`,
  ]).join('. ')

  const [firstCheck, networkCheck] = [adviseFirstCheck(now, cause, error), adviseNetworkCheck(stalls)]
  const checks =
    firstCheck === null
      ? `${networkCheck}. If the network works`
      : `${firstCheck}. Also ${networkCheck}. If the cause is repaired`
  return { because, checks }
}
