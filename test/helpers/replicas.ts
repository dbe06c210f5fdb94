// Listings of disks for tests of judgement: one partition, `orders-0`, unless a test says otherwise.
import type { ReplicaFacts } from '../../src/judgement/replicas/compare.ts'
import { indexListing } from '../../src/judgement/replicas/copies.ts'
import { missingReplica, type ReplicaOnDisk } from '../../src/model/replicas.ts'
import { blind, seen, topic } from './survey.ts'

/** A log of leader epoch 4 from its first record on, without a checkpoint. */
export const log = (end: number, change: Partial<ReplicaOnDisk> = {}): readonly ReplicaOnDisk[] => [
  {
    topic: 'orders',
    partition: 0,
    topicId: topic('orders').id,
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
export const removed = (highWatermark: number, partition = 0): readonly ReplicaOnDisk[] => [missingReplica('orders', partition, highWatermark)]

/** The disks of brokers 1, 2, 3 …; null: it could not be read. */
export const factsOf = (disks: readonly (readonly ReplicaOnDisk[] | null)[], change: Partial<ReplicaFacts> = {}): ReplicaFacts => ({
  disks: new Map(disks.map((found, at) => [at + 1, found === null ? blind : seen(indexListing(found))])),
  leaderEnds: new Map(),
  uncleanTopics: new Set(),
  gone: [],
  ...change,
})
