// The checks of `kdr readiness` for a pair of mirrored clusters: how far the mirror is behind, what the standby would
// lack in a failover, and settings of the mirror that do harm. They always judge the mirror from the active cluster
// (`source`) to the idle one (`target`), whichever of the two kdr is connected to.
//
// The pair's `record` is the state that kdr keeps about past and running failovers; its `movingTo` is set while one
// runs. `mirror` is the mirror from `source` to `target`, and `opposite` is the one in the other direction. `at` is the
// time at which kdr read these facts.

import { compact, unique } from '../../collections.ts'
import { kdr } from '../../model/advice.ts'
import { toEvidence } from '../../model/evidence.ts'
import { isTopicMirrored } from '../../model/pair/mirror.ts'
import { formatMoveCommand } from '../../model/pair/move-command.ts'
import {
  awaitsFailback,
  getBookmarkAgeLimit,
  getMirrorLagLimit,
  type PairFacts,
} from '../../survey/mirror/pair-state.ts'
import { formatDuration, plural } from '../../units.ts'
import { type CheckOutcome, type CheckSeverity, failCheck, joinTruncated } from '../findings.ts'
import { listUnsupported, sharesSyncs } from '../mirror-support.ts'
import { passReadiness, type ReadinessCheck, type ReadinessFacts, unknownReadiness } from './check.ts'

const listSome = (names: readonly string[]): string => joinTruncated(names, 8)

const HEARTBEATS_FIX = 'run a MirrorHeartbeatConnector that writes to the source, and let the mirror copy its topic'
const MIRROR_LOG_FIX = "read the mirror's log and restart its failed tasks; their state can be RUNNING all the same"

const checkLag = ({ pair, source, target, record, lag, topics, abandonedMove }: PairFacts): CheckOutcome | null => {
  if (abandonedMove !== undefined)
    return failCheck(`run ${record?.run} was abandoned while it moved the clients`, 'finish the move', [
      formatMoveCommand(abandonedMove, pair.name),
    ])
  if (record?.movingTo != null)
    return failCheck(`run ${record.run} has not finished moving the clients`, 'resume it', [
      kdr('runs', 'resume', record.run),
    ])
  if (awaitsFailback(record))
    return failCheck(`since the failover to ${source}, no mirror copies its records`, `when ${target} is back`, [
      kdr('failback', pair.name),
    ])

  const limit = getMirrorLagLimit(pair)
  const text = lag.known
    ? `the last heartbeat that has crossed from ${source} to ${target} is ${formatDuration(lag.value)} old`
    : `${lag.why}; ${target} has the records older than ${formatDuration(limit)}`
  if (lag.known && lag.value > limit) {
    const severity = lag.value > pair.objectives.rpo ? 'critical' : 'high'
    return failCheck(`${text}: a failover would lose the records since`, MIRROR_LOG_FIX, [], severity)
  }
  if (!topics.known) return unknownReadiness(topics.why)

  const { stalled, compared, omitted } = topics.value
  const lacking = `${target} lacks records older than ${formatDuration(limit)} of ${listSome(stalled)}`
  if (stalled.length > 0) return failCheck(`${lag.known ? 'heartbeats cross, but ' : ''}${lacking}`, MIRROR_LOG_FIX)
  // If the mirror has no heartbeat topic, the records that kdr has compared are enough to pass. If the lag is unknown
  // for another reason, such as a wrong clock, they are not.
  if (!lag.known && (compared === 0 || lag.code !== 'no-topic'))
    return unknownReadiness(`the lag is not known: ${lag.why}`, HEARTBEATS_FIX)
  return passReadiness(
    lag.known ? toEvidence(1, 'heartbeat') : toEvidence(compared, 'partition'),
    omitted === 0 ? text : `${text}; not checked: the records of ${plural(omitted, 'partition')}`,
  )
}

const checkTopics = ({ topics, target }: PairFacts): CheckOutcome | null => {
  if (!topics.known) return unknownReadiness(topics.why)
  const { examined, missing } = topics.value
  if (missing.length === 0) return passReadiness(toEvidence(examined, 'topic'), `${target} has a copy of every topic`)
  return failCheck(
    `${target} gets no complete copy of ${plural(missing.length, 'topic')}: ${listSome(missing)}`,
    'check topics and topics.exclude of the mirror, and its permissions; it finds new topics only every 10 min',
  )
}

const checkGroups = ({ groups, target }: PairFacts): CheckOutcome | null => {
  if (!groups.known) return unknownReadiness(groups.why)
  const { examined, missing } = groups.value
  if (missing.length === 0)
    return passReadiness(toEvidence(examined, 'consumer group'), 'every group has a bookmark or a checkpoint')
  return failCheck(
    `${target} has no position of ${plural(missing.length, 'consumer group')}: ${listSome(missing)}`,
    'keep kdr protect running: it saves the positions of all groups',
    [kdr('protect')],
  )
}

const checkAccess = ({ access, target }: PairFacts, { backups }: ReadinessFacts): CheckOutcome | null => {
  if (!access.known) return unknownReadiness(access.why)

  const { examined, acls, principals, quotas, users } = access.value
  const missing = compact([
    acls > 0 && `${plural(acls, 'ACL')} of ${listSome(principals)}`,
    quotas > 0 && plural(quotas, 'quota'),
    users.length > 0 && `the SCRAM ${users.length === 1 ? 'user' : 'users'} ${listSome(users)}`,
  ])
  if (missing.length === 0)
    return passReadiness(toEvidence(examined, 'permission'), `${target} has every ACL, quota and SCRAM user`)

  const text = `${target} lacks ${missing.join(', ')}`
  if (users.length > 0) return failCheck(text, `create the users on ${target}: no backup has their passwords`)
  if (backups.known && backups.value.last !== null)
    return failCheck(`${text}; a failover takes them from the last backup`, `create them on ${target}`, [], 'low')
  return failCheck(text, `create them on ${target}, or make backups: a failover takes them from the last one`, [
    kdr('backup', 'create'),
  ])
}

const SETTINGS_FIX = 'let kdr read the topic with its configuration: mm2-configs.SOURCE.internal, or that of Connect'

const checkAbortedRecords = ({ mirror, topics, target }: PairFacts): CheckOutcome | null => {
  if (!mirror.known) return unknownReadiness(mirror.why)
  const { route, settings } = mirror.value
  const severity = topics.known && !topics.value.hasTransactions ? 'low' : undefined
  if (settings === null) return unknownReadiness("kdr cannot read the mirror's configuration", SETTINGS_FIX, severity)
  if (settings.readsCommitted) return passReadiness(toEvidence(1, 'mirror'), 'the mirror reads only committed records')
  return failCheck(
    `the mirror copies the records of aborted transactions, and consumers on ${target} take them for committed ones`,
    `set ${route.source}.consumer.isolation.level=read_committed; on Connect, source.consumer.isolation.level`,
    [],
    severity,
  )
}

/**
 * Fails if mirrors in both directions copy the same topic. That can happen only with the identity replication policy,
 * which keeps the names of topics.
 */
const checkLoop = ({ pair, at, mirror, topics, opposite, source, target }: PairFacts): CheckOutcome | null => {
  if (!mirror.known) return unknownReadiness(mirror.why)
  if (mirror.value.route.policy !== 'identity') return null
  if (!topics.known) return unknownReadiness(topics.why)
  if (!opposite.known) return unknownReadiness(opposite.why)

  const { settings, heartbeat } = opposite.value
  const oppositeMirror = `a mirror from ${target} to ${source}`
  const fix = 'stop that mirror, or give the two directions different topics'
  if (settings === null && heartbeat !== null && at - heartbeat <= getMirrorLagLimit(pair))
    return unknownReadiness(`${oppositeMirror} runs, and kdr cannot read which topics it copies`, SETTINGS_FIX)

  const { copied } = topics.value
  const copiedBothWays =
    settings?.isPaused === false ? copied.filter((topic) => isTopicMirrored(settings, settings, topic)) : []
  if (copiedBothWays.length === 0) return passReadiness(toEvidence(copied.length, 'topic'), 'no topic is copied back')
  return failCheck(
    `${oppositeMirror} is enabled too: while both run, records of ${listSome(copiedBothWays)} multiply without end`,
    fix,
  )
}

/** Fails if both directions share one topic of offset syncs, from which MirrorMaker translates group offsets. */
const checkSyncsTopic = ({ mirror, opposite }: PairFacts): CheckOutcome | null => {
  const [forward, back] = [mirror.known && mirror.value.settings, opposite.known && opposite.value.settings]
  if (!forward || !back) return null
  const shared = sharesSyncs({ settings: back, opposite: forward })
  if (shared) return failCheck(shared.because, shared.instead)
  return passReadiness(toEvidence(2, 'mirror'), 'each direction has its own topic of offset syncs')
}

/** Fails if kdr would refuse the next planned failover, or the failback after it, because of the mirror's settings. */
const checkSetup = ({ pair, source, target, mirror, opposite, transactional }: PairFacts): CheckOutcome | null => {
  if (!mirror.known) return unknownReadiness(mirror.why)
  if (!opposite.known) return unknownReadiness(opposite.why)
  const { route, settings } = mirror.value
  if (settings === null) return unknownReadiness("kdr cannot read the mirror's configuration", SETTINGS_FIX, 'low')

  const shared = { control: pair.forward.kind, writeBlock: pair.writeBlock.kind, transactional }
  const forwardSetup = { ...shared, settings, opposite: opposite.value.settings, target, isWorkerOnTarget: true }
  const oppositeSetup = { ...shared, ...opposite.value, opposite: settings, target: source }
  const isReversible = route.policy === 'identity'
  // Each mirror is checked for what kdr would do with it: wait for its last records (`drain`), set its start offsets
  // (`seed`) and start it. A failback also runs the mirror towards the primary (`reverse`), and writes the records that
  // the failover left behind to the standby (`replay`).
  const unsupported = [forwardSetup, oppositeSetup].flatMap((setup) => {
    if (setup.settings === null) return []
    if (!isReversible) return setup === forwardSetup ? listUnsupported(setup, ['drain', 'start']) : []
    const failbackUses = setup.target === pair.primary.cluster ? (['reverse', 'replay'] as const) : []
    return listUnsupported(setup, ['drain', 'seed', 'start', ...failbackUses])
  })

  const join = (field: 'because' | 'instead') => unique(unsupported.map((each) => each[field])).join('; ')
  if (unsupported.length > 0)
    return failCheck(`kdr would refuse a planned move or a failback: ${join('because')}`, join('instead'))

  const caveat = isReversible
    ? oppositeSetup.settings === null && 'the reverse mirror has stored no configuration to check yet'
    : 'a failback needs IdentityReplicationPolicy as replication.policy.class'
  return passReadiness(toEvidence(1, 'mirror'), compact(['kdr supports this set-up', caveat]).join('; '))
}

const checkBookmarks = ({ pair, at, bookmarks, mirror }: PairFacts): CheckOutcome | null => {
  if (!mirror.known) return unknownReadiness(mirror.why)
  const age = bookmarks.known ? Math.max(0, at - bookmarks.value.at) : Number.POSITIVE_INFINITY
  const text = bookmarks.known ? `the last bookmarks are ${formatDuration(age)} old` : bookmarks.why
  const cost = mirror.value.settings?.isOld === true ? 'whole topics' : 'many records'
  const fail = (because: string, remedy: string) =>
    failCheck(`${because}: after a failover, groups read ${cost} again`, remedy, [kdr('protect')])
  if (!bookmarks.known || age > getBookmarkAgeLimit(pair)) return fail(text, 'keep kdr protect running')
  const { problem } = bookmarks.value
  return problem === undefined
    ? passReadiness(toEvidence(1, 'round of bookmarks'), text)
    : fail(`kdr protect cannot read the records for its bookmarks (${problem})`, 'let kdr read every mirrored topic')
}

const defineCheck = (
  id: string,
  title: string,
  severity: CheckSeverity,
  check: (pair: PairFacts, facts: ReadinessFacts) => CheckOutcome | null,
): ReadinessCheck => ({
  id,
  title,
  severity,
  evaluate: (facts) => {
    if (facts.pair?.known === false) return check === checkLag ? unknownReadiness(facts.pair.why) : null
    const pair = facts.pair?.value
    // During a failover, and from then until the failback, no mirror runs. Only `checkLag` reports that, and the other
    // checks do not apply.
    const hasMirror = pair?.record == null || (pair.record.movingTo === null && !awaitsFailback(pair.record))
    return pair === undefined || (!hasMirror && check !== checkLag) ? null : check(pair, facts)
  },
})

export const PAIR_READINESS_CHECKS: readonly ReadinessCheck[] = [
  defineCheck('mirror-lag', 'Lag of the mirror', 'critical', checkLag),
  defineCheck('mirror-loop', 'Mirror in both directions', 'critical', checkLoop),
  defineCheck('mirror-topics', 'Topics on the standby', 'high', checkTopics),
  defineCheck('mirror-groups', 'Consumer groups on the standby', 'high', checkGroups),
  defineCheck('mirror-permissions', 'Permissions on the standby', 'high', checkAccess),
  defineCheck('mirror-aborted', 'Aborted records on the standby', 'high', checkAbortedRecords),
  defineCheck('mirror-syncs', "The mirror's offset syncs", 'high', checkSyncsTopic),
  defineCheck('mirror-setup', 'Set-up of the mirror', 'medium', checkSetup),
  defineCheck('bookmarks', 'Bookmarks', 'medium', checkBookmarks),
]
