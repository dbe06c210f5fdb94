// Runbook page 2: several brokers are lost. This list follows Kafka's rules where the runbook does not: survivors stay up, and the
// dead brokers start in the order that their partitions need. Only replicas of the last known ISR are elected, unless all of them
// provably lost their disks and the operator types the loss.

import { choose, type Part, phase } from '../../engine/step.ts'
import { awaitReplicas } from '../../steps/brokers/await-replicas.ts'
import { lookAtDisks } from '../../steps/brokers/look-at-disks.ts'
import { checkOrder } from '../../steps/brokers/ordinals.ts'
import { checkOutage } from '../../steps/brokers/outage.ts'
import { freeOrdinals, orderOrdinals } from '../../steps/brokers/recreate-sets.ts'
import { demandRest, planStarts, reviveEach } from '../../steps/brokers/revive.ts'
import { noteBefore } from '../../steps/checks/found-before.ts'
import { keptEnds, unboundedLoss } from '../../steps/checks/kept.ts'
import { lossMeter, staleLeaders } from '../../steps/checks/loss-meter.ts'
import { awaitMoves } from '../../steps/partitions/await-moves.ts'
import { cancelMoves } from '../../steps/partitions/cancel-moves.ts'
import { electEachLost } from '../../steps/partitions/elect-lost.ts'
import { demandLed, electBesideLost, judgeLost } from '../../steps/partitions/judge-lost.ts'
import { moveReplicas, planMoves, withoutGone } from '../../steps/partitions/reassign.ts'
import { readReplicaDisks } from '../../steps/partitions/replica-disks.ts'
import { takeSnapshot } from '../../steps/partitions/snapshot.ts'
import { layThrottle, liftThrottle } from '../../steps/partitions/throttle.ts'
import { nameOverrides } from '../../steps/topics/overrides.ts'
import { lookForHanging } from '../../steps/topics/transactions.ts'
import { disableUnclean, seeUnclean } from '../../steps/topics/unclean-off.ts'
import type { Options } from '../options.ts'
import { verifyPhase } from '../verify-phase.ts'

export const steps = ({ thresholds, stability, gone }: Options): readonly Part[] => {
  const outage = checkOutage({ gone })
  const snapshot = takeSnapshot(outage)
  const order = checkOrder(outage)
  const disks = readReplicaDisks(() => outage.value().dead, gone)
  const recorded = disks.record('record-replicas')
  const starts = planStarts(outage, 'plan-starts', disks)
  const grounds = { snapshot, outage, disks }
  const judged = judgeLost(grounds)
  const rest = planStarts(outage, 'plan-rest', disks)
  const moves = planMoves(outage)
  const switched = seeUnclean()
  const revived = reviveEach(outage, starts, 'revive', disks)
  const others = reviveEach(outage, rest, 'rest', disks)
  const overrides = () => [...(switched.taken()?.on ?? []), ...revived.uncleanSeen(), ...others.uncleanSeen()]
  const proof = {
    through: () => outage.value().dead.flatMap(({ broker }) => (gone.includes(broker) ? [] : [broker])),
    before: () => outage.before(),
    thresholds,
    also: keptEnds(snapshot, judged),
    alsoLooks: ['logs'] as const,
    scope: withoutGone(outage),
    loss: lossMeter(disks, {
      doubt: () => unboundedLoss(judged) ?? staleLeaders(moves.taken()?.lost ?? []),
      atRisk: () => rest.taken()?.atRisk ?? [],
      uncleanSeen: overrides,
    }),
  }
  // The run also covers brokers that were given up: at its end their replicas are on other brokers.
  const noted = noteBefore({ ...proof, through: () => [...proof.through(), ...gone] })
  const proven = { ...proof, noted }
  return [
    phase('look', 'Look before touching anything', lookAtDisks(), outage.step, snapshot.step, noted.step, order.step, recorded.step),
    phase(
      'revive',
      'Bring the dead brokers back in place',
      freeOrdinals(order, disks),
      switched.step,
      disableUnclean(),
      starts.step,
      revived.each,
      awaitReplicas(outage, 'await-replicas', noted),
    ),
    phase('lost', 'Decide about partitions that no broker can lead without loss', judged.step, electEachLost(judged, grounds)),
    phase(
      'rest',
      'Bring back the other brokers',
      rest.step,
      others.each,
      demandLed(judged, grounds, 'demand-led'),
      demandRest(outage, rest),
      awaitReplicas(outage, 'await-rest', noted),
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
          parts: [cancelMoves(outage), moves.step, layThrottle(moves), moveReplicas(moves), awaitMoves(gone)],
        },
      ],
    }),
    phase(
      'settle',
      'Restore normal operation',
      liftThrottle(moves),
      orderOrdinals(order, disks),
      electBesideLost(judged, grounds),
      lookForHanging(),
      nameOverrides(overrides),
      // Partitions that were lost with a broker do not stop the moves of others.
      demandLed(judged, grounds, 'demand-lost'),
    ),
    verifyPhase(proven, () => null, stability),
  ]
}
