// Runbook page 4: the ZooKeeper ensemble (in KRaft clusters the controller quorum) is lost, or has lost a node. Other than in the
// runbook, the brokers keep running, except when a copy must replace data that every disk has lost. Nodes with data start before
// empty ones, and empty ones start one at a time.

import { choose, forEach, type Part, phase } from '../../engine/step.ts'
import { quorumChecks } from '../../judgement/quorum/quorum.ts'
import { lookAtDisks } from '../../steps/brokers/look-at-disks.ts'
import { canaryRoundTrip } from '../../steps/checks/canary.ts'
import { noteBefore } from '../../steps/checks/found-before.ts'
import { lossMeter, staleLeaders } from '../../steps/checks/loss-meter.ts'
import { checkStability, verifyRecovery } from '../../steps/checks/verify-recovery.ts'
import { readReplicaDisks } from '../../steps/partitions/replica-disks.ts'
import { awaitBrokers, checkClusterId } from '../../steps/quorum/brokers.ts'
import { findDead, reviveDead } from '../../steps/quorum/dead-brokers.ts'
import { compareEpochs, keepEpochs } from '../../steps/quorum/epochs.ts'
import { captureQuorum, copyRunning, copySurvivors } from '../../steps/quorum/evidence.ts'
import { repairExited } from '../../steps/quorum/exited.ts'
import { checkQuorum, emptyOf, type From, inStartOrder, survivorsOf } from '../../steps/quorum/failed-quorum.ts'
import { emptyForeign } from '../../steps/quorum/foreign.ts'
import { handOver } from '../../steps/quorum/hand-over.ts'
import { awaitQuorum, repairMember } from '../../steps/quorum/members.ts'
import { chosenFor, placeSnapshot } from '../../steps/quorum/place.ts'
import { lookAtStopped, stopSets } from '../../steps/quorum/sets.ts'
import { compareDisks, readSnapshot, type SnapshotFiles } from '../../steps/quorum/snapshot.ts'
import { awaitExpired, startInOrder } from '../../steps/quorum/start-in-order.ts'
import { findBrokers, stopBrokers, stopEmptyMembers } from '../../steps/quorum/stop-brokers.ts'
import { moveVotes } from '../../steps/quorum/votes.ts'
import type { Options } from '../options.ts'

const each = (id: string, title: string, from: From, which: typeof emptyOf, after: readonly Part[] = []): Part =>
  forEach({
    id,
    title,
    items: () =>
      inStartOrder(from, which(from.from.taken())).map((member) => ({ key: member, title: member, parts: [...repairMember({ ...from, member }), ...after] })),
  })

const repairAll = (id: string, from: From): readonly Part[] => [
  each(`${id}-with-data`, 'each node with its data: reconnect, stop what is frozen, start, wait', from, survivorsOf),
  each(`${id}-empty`, 'each node with an empty disk, one at a time: start, wait until it is in sync', from, emptyOf),
]

interface Epochs {
  readonly kept: ReturnType<typeof keepEpochs>
  readonly compared: ReturnType<typeof compareEpochs>
}

/** The nodes that copy the data from the first one. */
const othersOf =
  (from: From): typeof emptyOf =>
  (quorum) =>
    emptyOf(quorum).filter((member) => member !== chosenFor(from))
const firstOf =
  (from: From): typeof emptyOf =>
  (quorum) =>
    emptyOf(quorum).filter((member) => member === chosenFor(from))

const restore = (from: From, snapshot: SnapshotFiles | null, plan: ReturnType<typeof compareDisks>): readonly Part[] => {
  const found = findBrokers()
  return [
    readSnapshot(snapshot, from).step,
    found.step,
    compareDisks('compare-disks', snapshot, from).step,
    emptyForeign(from),
    stopEmptyMembers(from),
    stopBrokers(found),
    stopSets(found),
    lookAtStopped(found),
    from.disks.record('compare-stopped-replicas').step,
    plan.step,
    placeSnapshot(from, snapshot, plan),
    each('restore-first', 'the ZooKeeper node that has the snapshot: start it, wait', from, firstOf(from)),
    each('restore-others', 'each other ZooKeeper node, one at a time: start, wait until it is in sync', from, othersOf(from)),
  ]
}

const repair = (from: From, { kept, compared }: Epochs, snapshot: SnapshotFiles | null, plan: ReturnType<typeof compareDisks>): Part => {
  const survivor = copySurvivors(from)
  const running = copyRunning(survivor)
  return choose({
    id: 'case',
    title: 'Bring the quorum back',
    pick: () => {
      const quorum = from.from.taken()
      if (quorum === null) return { unknown: 'the quorum could not be read' }
      if (snapshot === null) return { branch: quorum.case, because: quorum.because }
      const lost = quorum.case === '4c'
      return {
        branch: lost ? '4c-restore' : quorum.case,
        because: lost ? quorum.because : `${quorum.because}; kdr does not use the copy, because some data is left`,
      }
    },
    branches: [
      { id: 'held', when: 'there is a quorum, and one of its nodes is down', parts: repairAll('held', from) },
      { id: '4a', when: 'ZooKeeper has lost its quorum, and a majority of its nodes may have their data', parts: repairAll('4a', from) },
      {
        id: '4b',
        when: 'a majority of the ZooKeeper nodes has empty disks, and one has its data',
        parts: [
          survivor.step,
          kept.step,
          each('4b-survivors', 'each node with its data: reconnect, stop what is frozen, start, wait', from, survivorsOf),
          running,
          each('4b-empty', 'each empty node, one at a time: start, wait until it is in sync', from, emptyOf, [compared.step]),
        ],
      },
      {
        id: '4c-restore',
        when: 'no ZooKeeper node has its data, and --snapshot names a copy (only in this case kdr stops the brokers)',
        parts: restore(from, snapshot, plan),
      },
      { id: '4c', when: 'no ZooKeeper node has its data, and there is no copy', parts: [handOver('hand-over-zookeeper', from)] },
      { id: 'kraft', when: 'the KRaft controller quorum is lost, and a majority of the controllers may have its log', parts: repairAll('kraft', from) },
      { id: 'kraft-lost', when: 'a majority of the KRaft controllers has lost its disk', parts: [handOver('hand-over-controllers', from)] },
    ],
  })
}

export const steps = ({ thresholds, stability, snapshot }: Options): readonly Part[] => {
  const quorum = checkQuorum(snapshot !== null)
  const outage = findDead()
  const disks = readReplicaDisks(() => outage.taken()?.dead ?? [])
  const recorded = disks.record('record-replicas')
  const from = { from: quorum, disks }
  const brokers = () => {
    const { dead, survivors } = outage.value()
    return [...survivors, ...dead.map(({ broker }) => broker)].sort((a, b) => a - b)
  }
  // Only with a quorum can kdr see what else is wrong, so this is recorded once the quorum is back.
  const noted = noteBefore({ through: brokers, restarted: () => outage.value().dead.map(({ broker }) => broker), before: () => null })
  const kept = keepEpochs()
  const compared = compareEpochs(kept)
  // The data of a single surviving node is known to be complete only after the comparison.
  const plan = compareDisks('compare-stopped', snapshot, from)
  const repairing = repair(from, { kept, compared }, snapshot, plan)
  const again = disks.record('compare-replicas')
  const revived = reviveDead(outage, noted, disks)
  const doubt = () => (quorum.value().case === '4b' ? staleLeaders(compared.taken()?.inDoubt ?? ['every partition']) : null)
  const proof = {
    through: brokers,
    before: () => null,
    noted,
    loss: lossMeter(disks, { doubt, atRisk: revived.atRisk, uncleanSeen: revived.uncleanSeen }),
    thresholds,
    also: quorumChecks,
  }
  return [
    phase('look', 'Look before touching anything', quorum.step, captureQuorum(from).step, recorded.step),
    phase('restore', 'Bring the quorum back; the brokers stay up', repairing, repairExited(from), ...moveVotes(from), awaitQuorum(from)),
    phase(
      'brokers',
      'Bring the brokers back',
      checkClusterId(from),
      awaitExpired(plan),
      startInOrder(plan, disks),
      awaitBrokers(from),
      lookAtDisks(),
      outage.step,
      noted.step,
      again.step,
      revived.each,
    ),
    phase('verify', 'Verify', canaryRoundTrip(proof), verifyRecovery(proof), checkStability({ ...proof, interval: stability })),
  ]
}
