// Listings of disks for tests of judgement: one partition, `orders-0`, unless a test says otherwise.
import { buildDiskListing, type ReplicaFacts } from '../../src/judgement/loss/compare-replicas.ts'
import { buildMissingReplica, type ReplicaOnDisk } from '../../src/model/disks.ts'
import { asKnown, makeTopic, UNKNOWN_VALUE } from './survey.ts'

/** A log of leader epoch 4 from its first record on, without a checkpoint. */
export const makeReplicaLog = (end: number, change: Partial<ReplicaOnDisk> = {}): readonly ReplicaOnDisk[] => [
  {
    topic: 'orders',
    partition: 0,
    topicId: makeTopic('orders').id,
    end,
    highWatermark: null,
    epoch: 4,
    epochStart: 0,
    written: end === 0 ? null : 4,
    writtenAt: null,
    machineSince: null,
    producerId: null,
    ...change,
  },
]

/** The folder was removed, and the checkpoint was not. */
export const makeRemovedReplica = (highWatermark: number, partition = 0): readonly ReplicaOnDisk[] => [
  buildMissingReplica('orders', partition, highWatermark),
]

/** The disks of brokers 1, 2, 3 …; null: it could not be read. */
export const makeReplicaFacts = (
  disks: readonly (readonly ReplicaOnDisk[] | null)[],
  change: Partial<ReplicaFacts> = {},
): ReplicaFacts => ({
  disks: new Map(disks.map((found, at) => [at + 1, found === null ? UNKNOWN_VALUE : asKnown(buildDiskListing(found))])),
  leaderEnds: new Map(),
  uncleanTopics: new Set(),
  gone: [],
  ...change,
})
