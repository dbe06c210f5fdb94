// Builds the tasks of the recovery of several brokers, which steps.ts arranges into numbered steps.
//
// `declareMultiBrokerDecisions` creates the decisions, and `wireMultiBroker` passes them to the other tasks.
//
// The brokers start in two rounds. The "safe" starts come first. The "later" starts follow the elections, when brokers
// on empty disks may start too.

import { watchArrivals } from '../../steps/brokers/arrivals.ts'
import { createCutOffSets } from '../../steps/brokers/cut-off-sets.ts'
import { inspectBrokerDisks } from '../../steps/brokers/inspect-disks.ts'
import { ensureOperatorCreatesPods, giveOperatorBack } from '../../steps/brokers/operator.ts'
import {
  allowParallelPodStart,
  checkPodOrder,
  restoreOrderedPodStart,
  unblockPod,
} from '../../steps/brokers/pod-order.ts'
import {
  checkNoLogTruncated,
  completeBaseline,
  createLossMeter,
  describeStaleLeaderRisk,
  requireFullBaseline,
} from '../../steps/checks/loss-meter.ts'
import { withStoredWitnesses } from '../../steps/checks/newest-backup.ts'
import { recordPriorProblems } from '../../steps/checks/verify-recovery.ts'
import { repairFullDisks } from '../../steps/disks/several-disks.ts'
import { filterDeadBrokers, identifyOutage, listRecoveredBrokers } from '../../steps/outage/dead-brokers.ts'
import { takeOutageSnapshot } from '../../steps/outage/evidence.ts'
import { electUncleanLeaders } from '../../steps/partitions/elect-unclean.ts'
import { moveReplicasOfGoneBrokers } from '../../steps/partitions/gone-replicas.ts'
import {
  electPreferredIfAnyLost,
  judgeLeaderlessPartitions,
  requirePartitionLeaders,
} from '../../steps/partitions/leaderless.ts'
import { excludeGoneBrokers, planReplicaMoves } from '../../steps/partitions/reassign.ts'
import { removeReplicationThrottle } from '../../steps/partitions/throttle.ts'
import { waitForLiveReplicas } from '../../steps/partitions/wait-for-isr.ts'
import { holdBrokersForCopy } from '../../steps/quorum/hold-for-copy.ts'
import { createMissingSets } from '../../steps/rebuild/missing-sets.ts'
import { checkProtectionAfterLostSets } from '../../steps/rebuild/protection.ts'
import { createReplicaDisks } from '../../steps/replicas/replica-disks.ts'
import {
  disableUncleanElection,
  recordUncleanElectionTopics,
  reportRemainingOverrides,
} from '../../steps/replicas/unclean-election.ts'
import { planBrokerStarts, requireBrokersBack, reviveEachBroker } from '../../steps/revive/revive.ts'
import type { RecoveryOptions, ScenarioSources } from '../shared/scenario.ts'
import { watchNodes, wireVerification } from '../shared/tasks.ts'

export type MultiBrokerTasks = ReturnType<typeof wireMultiBroker>

export const wireMultiBroker = (options: RecoveryOptions, sources: ScenarioSources) => {
  const { stability, gone, parallelPods = false } = options
  const decisions = declareMultiBrokerDecisions(options, sources)
  const { outage, disks, leaderless, moves, proof, priorProblems, fullDisks, podOrder } = decisions
  const watchedNodes = { brokers: () => (outage.valueOrNull() === null ? null : proof.through()), gone, priorProblems }

  return watchNodes(watchedNodes, {
    inspectDisks: [createCutOffSets(), createMissingSets(options.goneVolumes), inspectBrokerDisks()],
    checkBackups: checkProtectionAfterLostSets(sources.useStore),
    findBrokers: outage.step,
    recordState: [
      decisions.snapshot.step,
      priorProblems.step,
      podOrder.step,
      requireFullBaseline(decisions.replicasBefore, decisions.outage.before),
    ],

    holdBrokersForCopy: holdBrokersForCopy(disks),
    allowParallelPodStart: allowParallelPodStart(podOrder, decisions, parallelPods),
    disableUncleanElection: [decisions.uncleanTopics.step, disableUncleanElection()],
    checkOperator: ensureOperatorCreatesPods('operator', disks),
    makeRoom: fullDisks.makeRoom,

    planSafeStarts: decisions.safeStarts.step,
    startSafeBrokers: decisions.safeBrokers.each,
    waitForIsr: [
      ...waitForLiveReplicas(outage, 'await-replicas', priorProblems, decisions.revival),
      completeBaseline(disks),
    ],

    findLeaderlessPartitions: leaderless.step,
    electUncleanLeaders: electUncleanLeaders(leaderless, decisions),

    makeRoomLater: fullDisks.makeRoomLater,
    planLaterStarts: decisions.laterStarts.step,
    startLaterBrokers: decisions.laterBrokers.each,
    requireRoom: fullDisks.requireRoom,
    requireLeadersAndBrokers: [
      requirePartitionLeaders(leaderless, decisions, 'demand-led'),
      requireBrokersBack(outage, decisions.laterStarts, decisions.revival.arrivals),
    ],
    waitForIsrAgain: waitForLiveReplicas(outage, 'await-rest', priorProblems, decisions.revival),

    moveReplicas: moveReplicasOfGoneBrokers(gone, decisions, sources),

    relieveFullDisks: fullDisks.moveReplicas,
    undoTemporarySettings: [
      removeReplicationThrottle(moves),
      restoreOrderedPodStart(podOrder, disks),
      giveOperatorBack(disks),
    ],
    electLeadersAfterLoss: electPreferredIfAnyLost(leaderless, decisions),
    checkLeftovers: [
      reportRemainingOverrides(decisions.listUncleanTopics),
      // This check comes last, so that a partition that was lost with its broker does not keep the others from being
      // moved.
      requirePartitionLeaders(leaderless, decisions, 'demand-lost'),
    ],

    ...wireVerification({ ...proof, priorProblems }, disks, () => null, stability),
  })
}

/** Creates the decisions that later tasks read, and the criteria by which the recovery is verified (`proof`). */
const declareMultiBrokerDecisions = (
  { thresholds, gone, maxStarts, parallelPods = false, ifNeeded = false }: RecoveryOptions,
  sources: ScenarioSources,
) => {
  const outage = identifyOutage({ gone, ifNeeded })
  const snapshot = takeOutageSnapshot(outage)
  // `disks` tracks the replicas on the brokers' disks, to keep starts safe and to measure a loss of records.
  const disks = createReplicaDisks(() => outage.value().dead, sources, gone)
  const replicasBefore = disks.record('record-replicas')
  const leaderless = judgeLeaderlessPartitions({ snapshot, outage, disks })
  const fullDisks = repairFullDisks({ diskUsed: thresholds.diskUsed, outage })

  // A broker whose full disk cannot get room yet is left to the second round.
  const startable = filterDeadBrokers(outage, (broker) => !fullDisks.listPostponed().includes(broker))
  const podOrder = checkPodOrder(outage, parallelPods)
  const revival = {
    disks,
    maxStarts,
    arrivals: watchArrivals(),
    unblockPod: (broker: number) => unblockPod(podOrder, disks, broker),
  }
  const safeStarts = planBrokerStarts(startable, 'plan-starts', revival)
  const laterStarts = planBrokerStarts(outage, 'plan-rest', revival)
  const safeBrokers = reviveEachBroker(outage, safeStarts, 'revive', revival)
  const laterBrokers = reviveEachBroker(outage, laterStarts, 'rest', revival)
  const moves = planReplicaMoves(outage)
  const uncleanTopics = recordUncleanElectionTopics()

  // Lists the topics on which kdr has found unclean leader election on, at first or before the start of a broker.
  const listUncleanTopics = () => [
    ...(uncleanTopics.valueOrNull()?.on ?? []),
    ...safeBrokers.uncleanSeen(),
    ...fullDisks.uncleanSeen(),
    ...laterBrokers.uncleanSeen(),
  ]

  const loss = createLossMeter(disks, {
    doubt: (elected) => describeStaleLeaderRisk((moves.valueOrNull()?.lost ?? []).filter((name) => !elected.has(name))),
    atRisk: () => [...(laterStarts.valueOrNull()?.atRisk ?? []), ...disks.listUncopied()],
    uncleanSeen: listUncleanTopics,
  })

  // The criteria by which the recovery is verified. `through` lists the brokers that kdr's test records must pass
  // through, and `before` gives the state of the cluster before the recovery, if there is one to compare with.
  const proof = {
    through: () => listRecoveredBrokers(outage.value()),
    before: () => outage.before(),
    thresholds,
    extraChecks: checkNoLogTruncated(snapshot, leaderless),
    extraAspects: ['logs'] as const,
    scope: excludeGoneBrokers(outage),
    // The loss is also measured against the newest backup and saved state (the "witnesses").
    loss: withStoredWitnesses(loss, disks, sources),
  }
  // The brokers of --gone count as part of this recovery too, because the run moves their replicas to other brokers.
  const priorProblems = recordPriorProblems({ ...proof, through: () => [...proof.through(), ...gone] })
  return {
    ...{ outage, snapshot, disks, replicasBefore, leaderless, moves, proof, priorProblems, fullDisks },
    ...{
      podOrder,
      revival,
      safeStarts,
      safeBrokers,
      laterStarts,
      laterBrokers,
      uncleanTopics,
      listUncleanTopics,
    },
  }
}
