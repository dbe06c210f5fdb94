// Builds the diagnosis `unknown`, which says why kdr cannot judge a cluster, and how to make the missing information
// readable.

import { compact } from '../../collections.ts'
import { adviseLogin } from '../../model/acl-advice.ts'
import {
  advise,
  adviseDoctor,
  adviseLongerTimeout,
  kdr,
  kdrNext,
  type Message,
  spellCommands,
} from '../../model/advice.ts'
import { isDenied, isKnownTrue, isUnknownBecause, type Known, valueForDisplay } from '../../model/known.ts'
import { NO_RECOVERY } from '../../model/recovery.ts'
import { type Diagnosis, type DiagnosisClue, mayBeElecting, type Survey } from '../../model/survey.ts'
import { addListenerSuspects } from '../brokers/listener-suspects.ts'
import { findSilentBrokerAdvice } from '../brokers/silent-broker.ts'
import { getZooKeeperView } from '../survey-views.ts'
import { findUnknownRoles, formatRolesHint } from '../unknown-roles.ts'
import type { DiagnosisFacts } from './rules.ts'
import type { DiagnosisTable } from './table.ts'

/** Returns the warning and the advice for a cluster that is being migrated from ZooKeeper to KRaft. */
export const adviseOnMigration = () => ({
  doNot: [
    'do not restart, stop or reconfigure anything: a ZooKeeper-to-KRaft migration is running; ' +
      'finish it or roll it back first',
  ],
  instead: advise`finish the migration or roll it back with its own procedure, then run ${kdr('diagnose')} again`,
})

export const UNKNOWN_VERDICT_WARNING = 'do not restart, stop or delete anything because of this diagnosis'
export const UNKNOWN_BESIDE_CURE_WARNING = 'do not restart, stop or delete anything else because of this diagnosis'

/** Advises on a namespace without nodes. It may be deleted or mistyped, or have pods with labels unknown to kdr. */
const adviseWithoutNodes = (): Message =>
  advise`check the namespace and the labels with ${kdr('doctor')}. If the cluster is lost: ${kdr('recover', 'complete-loss')}`

const adviseOnDenial = ({ isAnonymous, target }: Survey): Message =>
  isAnonymous
    ? adviseLogin(target.platform)
    : advise`ask an administrator for the missing ACLs: ${kdr('doctor')} prints the commands`

/**
 * Rewrites an `unknown` diagnosis to name missing ACLs as its cause, if Kafka has denied one of kdr's requests.
 * Otherwise the diagnosis would only name the first fact that kdr could not read, and not the reason.
 */
export const explainDenial = (diagnosis: Diagnosis, survey: Survey): Diagnosis => {
  const { coordination, partitions } = survey
  const denied = [coordination.known ? coordination.value.quorum : coordination, partitions].find(isDenied)
  if (denied === undefined) return diagnosis
  const because = `kdr lacks the permissions to see this cluster (${denied.why})`
  return { ...diagnosis, because, instead: adviseOnDenial(survey) }
}

/** Builds a diagnosis with the verdict `unknown`. By default it advises how to get the missing information. */
export const buildUnknownDiagnosis = (
  because: Message,
  facts: DiagnosisFacts,
  evidence: readonly DiagnosisClue[],
  { doNot, instead }: Pick<Diagnosis, 'doNot' | 'instead'> = {
    doNot: [UNKNOWN_VERDICT_WARNING],
    instead: findAccessHint(facts.survey),
  },
): Diagnosis => ({
  verdict: 'unknown',
  brokers: [...facts.status].filter(([, { status }]) => status !== 'up').map(([id]) => id),
  because,
  evidence,
  compound: [],
  incidents: [],
  notSeen: [because],
  doNot,
  ...NO_RECOVERY,
  instead,
})

/** Advises on a state that kdr has read without a failure, and that may be passing. */
export const adviseSecondLook = (): Message =>
  advise`the cluster may be changing: wait a minute, then run ${kdrNext('diagnose')} again`

const isFailedRead = (reading: Known<unknown>): boolean => !reading.known && reading.code !== 'not-asked'

const hasUnreachedBroker = ({ brokers }: Survey): boolean =>
  brokers.known && brokers.value.some(({ reachable }) => !isKnownTrue(reachable))

/** Lists the readings inside the nodes, the quorum, the topics and Connect on which a rule of the diagnosis rests. */
const listFurtherReadings = ({
  members: nodes,
  coordination,
  partitions,
  connect,
  tiered,
}: Survey): readonly Known<unknown>[] => {
  const view = valueForDisplay(coordination, null)
  return compact<Known<unknown>>([
    ...valueForDisplay(nodes, []).flatMap(({ id, state, volumes, roles }) => [
      state,
      ...(roles.includes('broker') ? [id, ...volumes.map((volume) => volume.state)] : []),
    ]),
    view?.quorum,
    view?.kind === 'kraft' && view.voters,
    ...(view?.kind === 'zookeeper' ? [view.clusterId, view.migrating, ...view.servers.map(({ mode }) => mode)] : []),
    ...(partitions.known ? partitions.value.topics.map(({ minIsr }) => minIsr) : []),
    ...(valueForDisplay(connect, null) ?? []).map(({ connectors }) => connectors),
    tiered,
  ])
}

/**
 * Advises how to make the missing information readable. This is the hint of the first reading that has failed. Without
 * such a hint, it advises a longer timeout, or `kdr doctor` if a read has failed.
 */
const findAccessHint = (survey: Survey): Message => {
  const {
    target,
    members: nodes,
    brokers,
    coordination,
    partitions,
    clusterId,
    registry,
    connect,
    transactions,
  } = survey
  if (target.platform === 'kubernetes' && nodes.known && nodes.value.length === 0) return adviseWithoutNodes()
  // kdr learns the brokers' addresses from the platform. If that was too slow, the other readings have failed only as a
  // consequence, and their hints would mislead.
  if (!nodes.known && isUnknownBecause(nodes, 'timeout'))
    return nodes.hint === undefined
      ? adviseLongerTimeout()
      : advise`${nodes.hint}. If the platform is only slow: ${adviseLongerTimeout()}`

  const roles = findUnknownRoles(survey)
  if (roles !== null) return `${formatRolesHint(roles)}. ${roles.why}`
  const aboutSilentBroker = findSilentBrokerAdvice(survey)
  if (aboutSilentBroker !== null) return aboutSilentBroker

  const ofBrokers = brokers.known
    ? brokers.value.flatMap(({ reachable, registered, logDirs }) => [reachable, registered, logDirs])
    : []
  const ofRegistry =
    registry.known && registry.value !== null
      ? [...registry.value.instances.map(({ reads }) => reads), registry.value.leader]
      : []
  const readings = [
    nodes,
    brokers,
    coordination,
    partitions,
    clusterId,
    ...ofBrokers,
    registry,
    ...ofRegistry,
    connect,
    transactions,
  ]

  const hint = readings.flatMap((each) => (each.known ? [] : [each.hint])).find((each) => each !== undefined)
  const needsTime = mayBeElecting(survey) || readings.some((each) => isUnknownBecause(each, 'timeout'))
  if (hint !== undefined) return addListenerSuspects(hint, survey)
  if (needsTime) return adviseLongerTimeout()
  const all = [...readings, ...listFurtherReadings(survey)]
  if (all.some(isDenied)) return adviseOnDenial(survey)
  return all.some(isFailedRead) || hasUnreachedBroker(survey) ? adviseDoctor() : adviseSecondLook()
}

/** Whether the diagnosis is `unknown`, and has no warning or advice beyond how to repeat a read that has failed. */
export const hasOnlyAccessHint = ({ verdict, doNot, instead }: Diagnosis, survey: Survey): boolean =>
  verdict === 'unknown' &&
  doNot.every((warning) => warning === UNKNOWN_VERDICT_WARNING) &&
  spellCommands(instead) === spellCommands(findAccessHint(survey))

/** Returns why kdr cannot judge anything, or null if it can. */
export const findUndiagnosableReason = (facts: DiagnosisFacts, { rows }: DiagnosisTable): string | null => {
  const { survey } = facts
  if (!survey.brokers.known) return `nothing to judge by: kdr could not list the brokers (${survey.brokers.why})`
  // If all disks are lost, kdr knows no broker id. A rule with `blocksAllBrokers` can still recognise that case.
  if (
    facts.ids.length === 0 &&
    facts.uninspectedNodes.length === 0 &&
    !rows.some((row) => row.blocksAllBrokers === true && row.evaluate(facts).holds === true)
  )
    return 'nothing to judge by: kdr found no broker'
  return survey.members.known ? null : `kdr could not list the nodes: ${survey.members.why}`
}

/** Names the check for a stalled controller if it did not finish. Such a controller shows in no other fact. */
export const findControllerDoubt = (survey: Survey): string | null => {
  const why = getZooKeeperView(survey)?.stallUnread
  return why === undefined ? null : `whether the controller still acts: ${why}`
}

/** Lists the checks that the survey could not finish, each once with its first reason. */
export const listUnfinishedChecks = (survey: Survey): readonly string[] => {
  const view = getZooKeeperView(survey)
  const byQuestion = Map.groupBy(survey.unfinishedChecks ?? [], ({ question }) => question)
  return compact([
    findControllerDoubt(survey),
    view !== null &&
      isKnownTrue(view.quorum) &&
      !view.clusterId.known &&
      `whether ZooKeeper has the metadata of this cluster: ${view.clusterId.why}`,
    ...[...byQuestion].map(([question, [first]]) => `${question}: ${first?.why}`),
  ])
}
