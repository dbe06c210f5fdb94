// Defines the scenario in which the ZooKeeper ensemble, or the controller quorum of KRaft, is lost, was recreated, or
// has lost a node. The scenario and its verdict are called `zookeeper` in both cases.
//
// Most of this file is its diagnosis rules.

import { arrangeTasks, toOutline } from '../../engine/outline.ts'
import { isQuorumLost } from '../../judgement/brokers/status.ts'
import {
  areAllDisksUninspected,
  type DiagnosisFacts,
  type DiagnosisRule,
  mayHaveData,
  RULE_NOT_APPLICABLE,
  type RuleResult,
  ruleExcluded,
  ruleInDoubt,
  ruleMatches,
  ruleUnknown,
} from '../../judgement/diagnosis/rules.ts'
import { adviseSecondLook } from '../../judgement/diagnosis/unknown.ts'
import {
  DISTRUST_METADATA,
  KEEP_BROKERS_RUNNING,
  KEEP_OTHER_VOTERS,
  KEEP_QUORUM_DISKS,
  NO_AUTOMATIC_RESTART,
  NO_BROKER_START,
  NO_EMPTY_QUORUM,
  NO_RECREATED_TOPICS,
  NO_STOP_WITHOUT_CONTROLLER,
} from '../../judgement/diagnosis/warnings.ts'
import { joinTruncated, joinTruncatedIds, joinTruncatedNames } from '../../judgement/findings.ts'
import { describeControllerSwap, findLastingControllerSwap } from '../../judgement/quorum/address-swap.ts'
import { describeAwayBrokers, listBrokersAwayFromLeader } from '../../judgement/quorum/detached-brokers.ts'
import {
  explainForgetfulQuorum,
  findMetadataDoubt,
  findMetadataLossProof,
  findUnfollowedQuorum,
  getMetadataLossAdvice,
  listScaledAwayVoters,
  listServingBrokers,
  usesKraft,
} from '../../judgement/quorum/identity.ts'
import { adviseOnDetachedBrokers } from '../../judgement/quorum/metadata-doubts.ts'
import { findMissingSnapshots } from '../../judgement/quorum/missing-snapshots.ts'
import { findQuorumRefusal } from '../../judgement/quorum/repairs.ts'
import { classifyQuorumFailure, getQuorumRole } from '../../judgement/quorum/status.ts'
import { describeLoggedDamage, findLoggedDamage, getKraftView, getZooKeeperView } from '../../judgement/survey-views.ts'
import { advise, kdr } from '../../model/advice.ts'
import { lacksItsData, METADATA_LOG_DIR } from '../../model/disks.ts'
import { hasFacts, listNodesWithRole } from '../../model/facts.ts'
import {
  isKnownAs,
  isKnownFalse,
  isKnownTrue,
  type Known,
  valueForDisplay,
  valueOrSafeChoice,
} from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import { countMajority, isVoterActive, type KraftView } from '../../model/quorum.ts'
import { KRAFT_QUORUM_TITLE } from '../../model/quorum-names.ts'
import type { Survey } from '../../model/survey.ts'
import { projectQuorumLost } from '../../survey/projection-disasters.ts'
import { minutes } from '../../units.ts'
import type { DrilledScenario } from '../shared/scenario.ts'
import { expiredControllersRule, leaderlessQuorumRule, splitEnsembleRule } from './leaderless.ts'
import { QUORUM_STEPS } from './steps.ts'

/** Returns the cluster.id that ZooKeeper has, or else the one that the brokers report. */
const getCurrentClusterId = (survey: Survey): Known<string | null> => {
  const ofZooKeeper = getZooKeeperView(survey)?.clusterId
  return ofZooKeeper?.known === true ? ofZooKeeper : survey.clusterId
}

const BROKER_COPY_NOTE = `kdr rebuilds the quorum from the best copy of ${METADATA_LOG_DIR}, which every broker has`

/**
 * Matches if the current cluster.id differs from the one on the brokers' disks, or from the one that kdr saw earlier.
 * The metadata was then lost and recreated.
 */
const clusterIdChangedRule: DiagnosisRule = {
  layer: 'quorum',
  verdict: 'zookeeper',
  doNot: [KEEP_BROKERS_RUNNING],
  evaluate: ({ survey, context, status }) => {
    const verdict = 'zookeeper'
    if (isQuorumLost(survey))
      return ruleExcluded(verdict, 'no quorum serves another cluster.id', survey.coordination.by)

    const current = getCurrentClusterId(survey)
    const anyUp = [...status.values()].some((broker) => broker.status === 'up')
    // Without the nodes, no disk is evidence for or against the id, and the rule ends as unknown unless brokers serve.
    const brokerNodes = valueOrSafeChoice(survey.members, []).filter(({ roles }) => roles.includes('broker'))
    // No broker runs, and no pod mounts their disks. A recovery looks at the disks first and then compares them.
    if (!anyUp && areAllDisksUninspected(brokerNodes))
      return ruleExcluded(verdict, 'no broker is up, and kdr has not looked at their disks yet', survey.members.by)

    const volumes = brokerNodes.flatMap((node) => node.volumes)
    const idsOnDisks = volumes.flatMap((volume) =>
      volume.clusterId.known && volume.clusterId.value !== null ? [volume.clusterId] : [],
    )
    if (!current.known) {
      // No broker is up to report the current cluster.id, so nothing contradicts the disks.
      if (!anyUp && idsOnDisks.length > 0 && areAllDown(status))
        return ruleExcluded(verdict, 'no broker is up with another cluster.id than the disks', survey.members.by)
      const away = listBrokersAwayFromLeader(survey)
      if (away.length === 0) return ruleUnknown(`the current cluster.id: ${current.why}`)
      return ruleInDoubt(`the current cluster.id: ${describeAwayBrokers(away)}`, adviseOnDetachedBrokers(survey, away))
    }

    const [onDisk] = idsOnDisks
    // `final` says that the metadata is lost for good, so that the diagnosis advises no command.
    const metadataLost = (because: string, by: string): RuleResult => ({
      ...ruleMatches(verdict, because, by),
      final: true,
    })
    if (current.value === null) {
      if (onDisk === undefined) return ruleUnknown("the cluster.id on the brokers' disks: ZooKeeper has none")
      return metadataLost(
        `ZooKeeper has no cluster.id, but the brokers' disks belong to ${onDisk.value}: the metadata is lost`,
        current.by,
      )
    }

    const expected = context.expectedClusterId ?? null
    if (expected !== null && expected !== current.value)
      return metadataLost(`cluster.id is ${current.value}, but it was ${expected}`, current.by)
    if (idsOnDisks.some((id) => id.value === current.value))
      return ruleExcluded(verdict, `cluster.id ${current.value} is the one on the brokers' disks`, current.by)
    if (anyUp && survey.clusterId.known)
      return ruleExcluded(
        verdict,
        `brokers serve with cluster.id ${current.value}, and the quorum has no other`,
        current.by,
      )
    if (onDisk !== undefined)
      return metadataLost(`cluster.id is ${current.value}, but the brokers' disks belong to ${onDisk.value}`, onDisk.by)
    return ruleUnknown("the cluster.id on the brokers' disks")
  },
}

/** Matches if the quorum has a leader and the right cluster.id, but no metadata: its nodes started on empty disks. */
const metadataLostRule: DiagnosisRule = {
  layer: 'quorum',
  verdict: 'zookeeper',
  doNot: [NO_BROKER_START, NO_AUTOMATIC_RESTART],
  evaluate: ({ survey }) => {
    const lossProof = findMetadataLossProof(survey)
    if (lossProof !== null && !usesKraft(survey))
      return { ...ruleMatches('zookeeper', lossProof, survey.coordination.by), advice: getMetadataLossAdvice(survey) }

    // Under KRaft, kdr can repair this by rebuilding the quorum.
    const whyRebuild = explainForgetfulQuorum(survey)
    if (whyRebuild !== null)
      return ruleMatches('zookeeper', `${whyRebuild}; ${BROKER_COPY_NOTE}`, survey.coordination.by)

    const whyUnproven = findUnfollowedQuorum(survey)
    if (whyUnproven === null || findLastingControllerSwap(survey) !== null) return RULE_NOT_APPLICABLE
    const advice = adviseOnDetachedBrokers(survey, getKraftView(survey)?.detached ?? [])
    return ruleInDoubt(`whether the controllers know this cluster: ${whyUnproven}`, advice)
  },
}

/**
 * Keeps the diagnosis from saying `healthy` without proof that the quorum knows every broker that serves. A broker that
 * is cut off from the controllers still answers.
 */
const brokerDetachedRule: DiagnosisRule = {
  layer: 'quorum',
  verdict: 'at-risk',
  serves: true,
  doNot: [],
  evaluate: ({ survey }) => {
    if (!hasFacts(survey, 'brokers')) return ruleUnknown('whether the quorum knows every broker')
    const doubt = findMetadataDoubt(survey)
    if (doubt !== null)
      return { ...ruleInDoubt(doubt.because, doubt.advice), doNot: doubt.mayLackTopics ? [NO_RECREATED_TOPICS] : [] }

    const { length: servingCount } = listServingBrokers(survey)
    const isEmpty = survey.partitions.known && survey.partitions.value.size === 0
    // A cluster without any topic may be new, or may have lost all of them.
    const stillUnknown = isEmpty
      ? {
          stillUnknown: advise`whether topics were lost: the cluster has none. A saved state or a backup from before shows it: ${kdr('assess')}`,
        }
      : {}
    if (servingCount === 0) return RULE_NOT_APPLICABLE
    const because = `the quorum knows the ${servingCount === 1 ? 'broker that serves' : `${servingCount} brokers that serve`}`
    return { ...ruleExcluded('zookeeper', because, survey.coordination.by), ...stillUnknown }
  },
}

const areAllDown = (status: DiagnosisFacts['status']): boolean =>
  status.size > 0 && [...status.values()].every((broker) => broker.status === 'down' || broker.status === 'hung')

const isRunningOrUnknown = (node: ClusterNode): boolean | null =>
  node.state.known ? node.state.value === 'running' : null

/** Returns the end of a sentence about the quorum's data. `intact` lists the nodes that still have theirs. */
const describeQuorumData = (allBlank: boolean, intact: readonly string[]): string => {
  if (allBlank) return ', and all its data is gone'
  return intact.length > 0 ? `; the data of ${joinTruncated(intact)} is intact` : ''
}

/**
 * Matches if the metadata quorum (ZooKeeper or KRaft) is lost. The brokers' answers do not count: without a quorum they
 * come from a frozen cache.
 */
const quorumLostRule: DiagnosisRule = {
  layer: 'quorum',
  verdict: 'zookeeper',
  doNot: [KEEP_BROKERS_RUNNING, NO_EMPTY_QUORUM, KEEP_QUORUM_DISKS, DISTRUST_METADATA],
  evaluate: ({ survey, status, uninspectedNodes }) => {
    if (!survey.coordination.known) return ruleUnknown(`the metadata quorum: ${survey.coordination.why}`)
    const view = survey.coordination.value
    const quorumName = view.kind === 'zookeeper' ? 'ZooKeeper quorum' : 'controller quorum'
    if (isKnownTrue(view.quorum)) return ruleExcluded('zookeeper', `there is a ${quorumName}`, view.quorum.by)

    // From here on, a known answer means that there is no quorum.
    if (view.quorum.known) {
      if (!hasFacts(survey, 'members')) return ruleMatches('zookeeper', `the ${quorumName} is lost`, view.quorum.by)
      const nodes = listNodesWithRole(survey, getQuorumRole(view))
      const missingSnapshots = findMissingSnapshots(survey)
      if (missingSnapshots !== null)
        return {
          ...ruleMatches('zookeeper', `the ${quorumName} is lost: ${missingSnapshots.because}`, view.quorum.by),
          advice: missingSnapshots.advice,
        }
      const intact = nodes
        .filter(({ signals }) => findLoggedDamage(survey, valueForDisplay(signals, [])) === null)
        .filter(({ volumes }) => volumes.some(({ state }) => isKnownAs(state, 'intact')) && !volumes.some(lacksItsData))
        .map(({ name }) => name)

      // If every node of the quorum has lost its data, KRaft still has a copy of the metadata log on each broker.
      // ZooKeeper has no such copy.
      const areAllBlank = nodes.length > 0 && !nodes.some(mayHaveData)
      const mayHaveCopy = listNodesWithRole(survey, 'broker').some(mayHaveData)
      if (areAllBlank && view.kind === 'kraft' && mayHaveCopy)
        return ruleMatches(
          'zookeeper',
          `the ${quorumName} is lost with every disk; ${BROKER_COPY_NOTE}`,
          view.quorum.by,
        )
      const data = describeQuorumData(areAllBlank, intact)
      return {
        ...ruleMatches(
          'zookeeper',
          `the ${quorumName} is lost${describeLoggedDamage(survey, ...nodes)}${data}`,
          view.quorum.by,
        ),
        final: areAllBlank,
      }
    }

    if (!hasFacts(survey, 'members')) return ruleUnknown(`the ${quorumName}: ${view.quorum.why}`)
    // When every broker is down, none can report the KRaft quorum. The running controller processes then count.
    const controllers = listNodesWithRole(survey, 'controller')
    const running = controllers.filter((node) => isRunningOrUnknown(node) === true).length
    if (
      view.kind === 'kraft' &&
      (areAllDown(status) || (status.size === 0 && uninspectedNodes.length > 0)) &&
      running >= countMajority(controllers.length)
    )
      return ruleExcluded(
        'zookeeper',
        `${running} of ${controllers.length} controllers run; no broker is up to report their quorum`,
        survey.members.by,
      )
    return ruleUnknown(`the ${quorumName}: ${view.quorum.why}`)
  },
}

/** Matches if ZooKeeper is well, but the broker that it has elected as controller does no work. */
const stalledControllerRule: DiagnosisRule = {
  layer: 'quorum',
  verdict: 'zookeeper',
  doNot: [NO_STOP_WITHOUT_CONTROLLER],
  evaluate: ({ survey }) => {
    const stalled = getZooKeeperView(survey)?.stalled
    return stalled === undefined
      ? RULE_NOT_APPLICABLE
      : ruleMatches('zookeeper', stalled.because, 'ZooKeeper, Metadata')
  },
}

/** Matches if brokers do not follow the leader of the controllers, and a restart of its followers may end that. */
const controllerSwapRule: DiagnosisRule = {
  layer: 'quorum',
  verdict: 'zookeeper',
  doNot: [],
  evaluate: ({ survey }) => {
    const swap = findLastingControllerSwap(survey)
    return swap === null
      ? RULE_NOT_APPLICABLE
      : ruleMatches('zookeeper', describeControllerSwap(swap), survey.coordination.by)
  },
}

/** Matches if there is a quorum, but one of its nodes is down. That node must be repaired before any other restart. */
const quorumNodeDownRule: DiagnosisRule = {
  layer: 'quorum',
  verdict: 'at-risk',
  serves: true,
  doNot: [KEEP_OTHER_VOTERS],
  evaluate: (facts) => {
    const { survey } = facts
    if (!survey.coordination.known) return ruleUnknown(`the metadata quorum: ${survey.coordination.why}`)
    const view = survey.coordination.value
    if (isKnownFalse(view.quorum)) return RULE_NOT_APPLICABLE
    if (view.kind === 'zookeeper') {
      // A node that a scale-down has left behind is down on purpose.
      const scaledAway = listScaledAwayVoters(survey)
      const servers = view.servers.filter(({ member: node }) => !scaledAway.has(node))
      const unreadable = servers.filter((server) => !server.mode.known)
      const down = servers.filter((server) => isKnownAs(server.mode, 'not-serving'))
      if (down.length > 0)
        return ruleMatches(
          'at-risk',
          `there is a quorum, but ${joinTruncated(down.map((server) => server.member))} does not serve`,
          survey.coordination.by,
        )
      if (unreadable.length > 0 || servers.length === 0)
        return ruleUnknown(
          `whether ${joinTruncated(unreadable.map((server) => server.member)) || 'every ZooKeeper server'} serves`,
        )
      return ruleExcluded('at-risk', `every ZooKeeper server serves (${servers.length} in all)`, survey.coordination.by)
    }
    return diagnoseControllers(facts, view)
  },
}

/**
 * Checks that every KRaft controller runs and follows the leader. A failed node that is also a broker is left to the
 * rules for brokers, because it is recovered as a broker.
 */
const diagnoseControllers = ({ survey, status, nodesWithoutId }: DiagnosisFacts, view: KraftView): RuleResult => {
  if (!hasFacts(survey, 'members')) return ruleUnknown('whether every controller runs')

  const allControllers = listNodesWithRole(survey, 'controller')
  const scaledAway = listScaledAwayVoters(survey)
  const controllers = allControllers.filter((node) => !node.roles.includes('broker') && !scaledAway.has(node.name))
  const down = controllers.filter((node) => isRunningOrUnknown(node) === false)
  if (down.length > 0)
    return ruleMatches(
      'at-risk',
      `there is a controller quorum, but ${joinTruncatedNames(down)} does not run${describeLoggedDamage(survey, ...down)}`,
      survey.members.by,
    )
  const unreadable = controllers.filter((node) => isRunningOrUnknown(node) === null)
  if (unreadable.length > 0) return ruleUnknown(`whether ${joinTruncatedNames(unreadable)} runs`)

  if (!view.voters.known) return ruleUnknown(`the voters: ${view.voters.why}`)

  // `isQuorumCase` says that this scenario's recovery would agree to begin. If it would not, voters that are failed
  // brokers are left to the rules for brokers, and any other broker that does not fetch goes to the single-broker
  // recovery.
  const isQuorumCase = 'target' in classifyQuorumFailure(survey)
  const isFailedBroker = (id: number): boolean =>
    status.has(id) ? status.get(id)?.status !== 'up' : allControllers.some(({ name }) => nodesWithoutId.includes(name))
  const voters = view.voters.value
    .filter(({ id }) => isQuorumCase || !isFailedBroker(id))
    .map((voter) => ({ id: voter.id, active: isVoterActive(view, voter) }))
  const silent = voters.filter(({ active }) => active === false)
  if (silent.length > 0) {
    const because = `there is a controller quorum, but voter ${joinTruncatedIds(silent)} does not fetch from the leader`
    const brokers = isQuorumCase ? [] : silent.flatMap(({ id }) => (status.has(id) ? id : []))
    const match = ruleMatches('at-risk', because, view.voters.by, brokers)
    return brokers.length === 0 ? match : { ...match, scenario: 'single-broker' }
  }
  const undecided = voters.filter(({ active }) => active === null)
  if (undecided.length > 0)
    return ruleInDoubt(
      `whether voter ${joinTruncatedIds(undecided)} takes part: the leader was elected a moment ago`,
      adviseSecondLook(),
    )
  return ruleExcluded('at-risk', `every voter takes part (${view.voters.value.length} in all)`, view.voters.by)
}

const BROKER_SYMPTOMS = [
  'Brokers still answer, but elect no leaders and create no topics',
  'A restarted broker does not come back',
]

export const zookeeperScenario: DrilledScenario = {
  id: 'zookeeper',
  aliases: ['quorum', 'controllers'],
  title: 'ZooKeeper ensemble or KRaft controller quorum failure',
  kraftTitle: KRAFT_QUORUM_TITLE,
  verdict: 'zookeeper',
  // A quorum that has come back empty has another id, until the recovery brings back the old one.
  replacesClusterIdUntil: 'check-cluster-id',
  symptoms: ['ZooKeeper servers, or KRaft controllers, are down or do not serve', ...BROKER_SYMPTOMS],
  kraftSymptoms: ['The controllers are down or do not serve', ...BROKER_SYMPTOMS],
  objectives: { rto: minutes(30), rpoRecords: 0 },
  flags: {
    snapshot:
      "a copy of one ZooKeeper server's data, if every ZooKeeper disk is empty: " +
      'folders or .tar.gz files, separated by commas',
    clusterId: 'start on kept volumes with this cluster id, although the newest backup or saved state has another',
    maxStarts: 'start at most this many brokers together; 1 starts them one by one (default: no limit)',
    ifNeeded: 'if every node of the quorum serves again, verify the cluster instead of refusing',
  },
  usages: [
    '--cluster prod --dry-run',
    '--cluster prod',
    '--cluster prod --if-needed',
    '--cluster prod --snapshot ./zk1-data.tar.gz',
    '--cluster prod --max-starts 5',
    '--cluster prod --cluster-id 5L6g3nShT-eMCtK--X86sw',
  ],
  diagnosis: {
    rules: [
      splitEnsembleRule,
      clusterIdChangedRule,
      metadataLostRule,
      expiredControllersRule,
      leaderlessQuorumRule,
      quorumLostRule,
      stalledControllerRule,
      controllerSwapRule,
      quorumNodeDownRule,
      brokerDetachedRule,
    ],
    applies: (now) => {
      const failure = classifyQuorumFailure(now)
      const refusal = 'target' in failure ? findQuorumRefusal(now, failure.target) : null
      // The reason of the diagnosis already names the obstacles, so only their cure is left to say.
      return refusal === null ? failure : { blocked: refusal.hint }
    },
  },
  example: (now) => projectQuorumLost(now),
  // With --snapshot, kdr also needs the permission to put that copy on the disk of a stopped node.
  need: ({ snapshot }) => (snapshot === null ? 'recover' : 'restore'),
  drill: {
    faults: {
      'stop-zookeeper': {},
      'stop-controllers': {},
      'stall-controller': {},
      'kill-zookeeper': { verdict: 'at-risk' },
      'kill-controller': { verdict: 'at-risk' },
      'damage-controller-files': { verdict: 'at-risk' },
      'wipe-controller': { verdict: 'at-risk', refusedOn: ['process', 'simulated'] },
      'wipe-zookeeper-majority': {},
      'wipe-controller-majority': { grantsLoss: true },
      'lose-controllers': { grantsLoss: true },
      'reformat-controllers': { grantsLoss: true },
      'lose-zookeeper': { outcome: 'refused' },
    },
    usual: 'stop-zookeeper',
    kraft: 'stop-controllers',
  },
  outline: toOutline(QUORUM_STEPS),
  page: async () => (await import('./page.ts')).writeQuorumPage,
  steps: async (sources) => {
    const { wireQuorum } = await import('./tasks.ts')
    return (options) => arrangeTasks(QUORUM_STEPS, wireQuorum(options, sources))
  },
}
