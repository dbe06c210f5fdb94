// Runbook page 2: several brokers are lost. This list follows Kafka's rules where the runbook does not: survivors stay
// up, and the dead brokers start in the order that their partitions need. Only replicas of the last known ISR are
// elected, unless all of them provably lost their disks and the operator types the loss.

import { choose, phase, type RunbookPart } from '../../engine/step.ts'
import { takeOutageSnapshot } from '../../steps/brokers/evidence.ts'
import { inspectBrokerDisks } from '../../steps/brokers/inspect-disks.ts'
import { identifyOutage } from '../../steps/brokers/outage.ts'
import { allowParallelPodStart, checkPodOrder, restoreOrderedPodStart } from '../../steps/brokers/pod-order.ts'
import { planBrokerStarts, requireBrokersBack, reviveEachBroker } from '../../steps/brokers/revive.ts'
import { endWhenNodesFail } from '../../steps/brokers/second-failure.ts'
import {
  checkNoLogTruncated,
  createLossMeter,
  describeStaleLeaderRisk,
  describeUnboundedLoss,
} from '../../steps/checks/loss-meter.ts'
import { recordPriorProblems } from '../../steps/checks/verify-recovery.ts'
import { ensureOperatorCreatesPods, giveOperatorBack } from '../../steps/operator.ts'
import {
  checkHangingTransactions,
  electPreferredIfAnyLost,
  electUncleanLeaders,
  judgeLeaderlessPartitions,
  requirePartitionLeaders,
} from '../../steps/partitions/leaderless.ts'
import {
  cancelStuckMoves,
  excludeGoneBrokers,
  moveReplicas,
  planReplicaMoves,
  waitForRunningMoves,
} from '../../steps/partitions/reassign.ts'
import { createReplicaDisks } from '../../steps/partitions/replica-disks.ts'
import { removeReplicationThrottle, setReplicationThrottle } from '../../steps/partitions/throttle.ts'
import {
  disableUncleanElection,
  recordUncleanElectionTopics,
  reportRemainingOverrides,
} from '../../steps/partitions/unclean-election.ts'
import { waitForLiveReplicas } from '../../steps/partitions/wait-for-isr.ts'
import { buildInspectionPhase, buildVerifyPhase } from '../phases.ts'
import type { RecoveryOptions } from '../scenario.ts'

export const buildMultiBrokerSteps = ({ thresholds, stability, gone }: RecoveryOptions): readonly RunbookPart[] => {
  const outage = identifyOutage({ gone })
  const snapshot = takeOutageSnapshot(outage)
  const order = checkPodOrder(outage)
  const disks = createReplicaDisks(() => outage.value().dead, gone)
  const recorded = disks.record('record-replicas')
  const starts = planBrokerStarts(outage, 'plan-starts', disks)
  const electionInputs = { snapshot, outage, disks }
  const judged = judgeLeaderlessPartitions(electionInputs)
  const rest = planBrokerStarts(outage, 'plan-rest', disks)
  const moves = planReplicaMoves(outage)
  const switched = recordUncleanElectionTopics()
  const revived = reviveEachBroker(outage, starts, 'revive', disks)
  const others = reviveEachBroker(outage, rest, 'rest', disks)
  const overrides = () => [...(switched.valueOrNull()?.on ?? []), ...revived.uncleanSeen(), ...others.uncleanSeen()]
  const proof = {
    through: () => outage.value().dead.flatMap(({ broker }) => (gone.includes(broker) ? [] : [broker])),
    before: () => outage.before(),
    thresholds,
    extraChecks: checkNoLogTruncated(snapshot, judged),
    extraAspects: ['logs'] as const,
    scope: excludeGoneBrokers(outage),
    loss: createLossMeter(disks, {
      doubt: () => describeUnboundedLoss(judged) ?? describeStaleLeaderRisk(moves.valueOrNull()?.lost ?? []),
      atRisk: () => rest.valueOrNull()?.atRisk ?? [],
      uncleanSeen: overrides,
    }),
  }
  // The run also covers brokers that were given up: at its end their replicas are on other brokers.
  const priorProblems = recordPriorProblems({ ...proof, through: () => [...proof.through(), ...gone] })
  return endWhenNodesFail(
    { brokers: () => (outage.valueOrNull() === null ? null : proof.through()), gone, priorProblems },
    buildInspectionPhase(
      inspectBrokerDisks(),
      outage.step,
      snapshot.step,
      priorProblems.step,
      order.step,
      recorded.step,
    ),
    phase(
      'revive',
      'Bring the dead brokers back in place',
      allowParallelPodStart(order, disks),
      switched.step,
      disableUncleanElection(),
      ensureOperatorCreatesPods('operator', disks),
      starts.step,
      revived.each,
      ...waitForLiveReplicas(outage, 'await-replicas', priorProblems),
    ),
    phase(
      'lost',
      'Decide about partitions that no broker can lead without loss',
      judged.step,
      electUncleanLeaders(judged, electionInputs),
    ),
    phase(
      'rest',
      'Bring back the other brokers',
      rest.step,
      others.each,
      requirePartitionLeaders(judged, electionInputs, 'demand-led'),
      requireBrokersBack(outage, rest),
      ...waitForLiveReplicas(outage, 'await-rest', priorProblems),
    ),
    choose({
      id: 'replace',
      title: 'Replicas of lost brokers',
      pick: () =>
        gone.length === 0
          ? { branch: 'whole', because: 'none, because --gone names no broker' }
          : { branch: 'moved', because: `broker ${gone.join(', ')} will not come back` },
      branches: [
        { id: 'whole', when: 'every broker will come back', parts: [] },
        {
          id: 'moved',
          when: 'a broker will not come back (--gone)',
          parts: [
            cancelStuckMoves(outage),
            moves.step,
            setReplicationThrottle(moves),
            moveReplicas(moves),
            waitForRunningMoves(gone),
          ],
        },
      ],
    }),
    phase(
      'settle',
      'Restore normal operation',
      removeReplicationThrottle(moves),
      restoreOrderedPodStart(order, disks),
      giveOperatorBack(disks),
      electPreferredIfAnyLost(judged, electionInputs),
      checkHangingTransactions(),
      reportRemainingOverrides(overrides),
      // Partitions that were lost with a broker do not stop the moves of others.
      requirePartitionLeaders(judged, electionInputs, 'demand-lost'),
    ),
    buildVerifyPhase({ ...proof, priorProblems }, () => null, stability),
  )
}
