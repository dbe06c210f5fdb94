// Detects that the disk of a stopped broker may be an older copy, such as a snapshot. Such a disk agrees with its own
// checkpoints, so only the partitions that it shares with other brokers can show that it lacks records. `listLedEpochs`
// picks the epochs to ask today's leaders about, and `listOlderDisks` judges their answers.
import { unique } from '../../collections.ts'
import { listAllBrokerIds, listAllPartitions, type SurveyWith } from '../../model/facts.ts'
import { formatPartition } from '../../model/partitions.ts'
import { isOutOfService } from '../brokers/status.ts'
import { listWitnesses } from './baseline.ts'
import type { ReplicaComparison, ReplicaFacts } from './compare-replicas.ts'
import { type LeaderEpochEnds, toEpochKey } from './measure.ts'

/** Where an epoch ends on the disk of the broker that has led it. */
interface LedEpoch {
  readonly broker: number
  readonly topic: string
  readonly partition: number
  readonly epoch: number
  readonly end: number
}

/**
 * Lists the last leader epochs that stopped brokers have led, in partitions that another broker leads now. `offline`
 * are the partitions without a running in-sync replica. Only the brokers on whose disks kdr relies to count the loss of
 * those partitions (their "witnesses") are covered. Kafka does not record which broker led an epoch, so kdr assumes the
 * preferred leader. If that guess is wrong for all witnesses of a partition, kdr reports its loss as "not known"
 * although it could have been counted.
 */
export const listLedEpochs = (
  now: SurveyWith<'brokers' | 'partitions'>,
  { disks }: ReplicaFacts,
  offline: readonly ReplicaComparison[],
): readonly LedEpoch[] => {
  const running = listAllBrokerIds(now).filter((id) => !isOutOfService(now, id))
  const witnesses = unique(offline.flatMap(listWitnesses)).filter((id) => !running.includes(id))
  if (witnesses.length === 0) return []

  return listAllPartitions(now).flatMap(({ topic, partition, leader, leaderEpoch, replicas: [broker = -1] }) => {
    const listing = witnesses.includes(broker) && running.includes(leader) ? disks.get(broker) : undefined
    const replica = listing?.known ? listing.value.replicas.get(formatPartition({ topic, partition })) : undefined
    // `epoch` is the latest epoch that the replica knows, and `written` is that of its last record. The epoch counts
    // only if the log ends in it, and it is no longer the current one.
    if (
      replica === undefined ||
      replica.epoch === null ||
      replica.epoch !== replica.written ||
      replica.epoch === leaderEpoch
    )
      return []
    return { broker, topic, partition, epoch: replica.epoch, end: replica.end }
  })
}

/**
 * Lists the brokers that lack records of an epoch that they have led, or acknowledged records of an offline partition.
 */
export const listOlderDisks = (
  offline: readonly ReplicaComparison[],
  led: readonly LedEpoch[],
  leaderEnds: LeaderEpochEnds,
): readonly number[] => {
  const endsLaterOnLeader = (ledEpoch: LedEpoch) =>
    (leaderEnds.get(toEpochKey(formatPartition(ledEpoch), ledEpoch.epoch))?.end ?? 0) > ledEpoch.end
  // If kdr does not know which brokers were in sync (`eligible`), a shorter log may just be that of a stale replica.
  const incomplete = offline.flatMap(({ eligible, behind }) => (eligible === null ? [] : behind))
  return unique([
    ...led.filter(endsLaterOnLeader).map(({ broker }) => broker),
    ...incomplete.flatMap(({ copy, lost }) => (lost && copy.damage === null ? copy.broker : [])),
  ])
}
