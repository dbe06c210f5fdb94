// What the disks alone say about a folder: its topic id, and whether a broker has created it again.
import { describe, expect, it } from 'vitest'
import { buildTopicIdInference, listRecreatedCopies } from '../../../../src/judgement/loss/folder-identity.ts'
import type { ReplicaOnDisk } from '../../../../src/model/disks.ts'
import { hours, seconds } from '../../../../src/units.ts'
import { makeReplicaFacts, makeReplicaLog } from '../../../helpers/replicas.ts'

describe("the topic id that kdr infers to be the right one for a partition's folders", () => {
  /** For each broker, the ids of its partitions 0, 1, …; null: the disk was not read. */
  const infer = (...disks: readonly (readonly (string | null)[] | null)[]) => {
    const toReplicas = (ids: readonly (string | null)[]) =>
      ids.flatMap((topicId, partition) => (topicId === null ? [] : makeReplicaLog(5, { topicId, partition })))
    const facts = makeReplicaFacts(disks.map((ids) => ids && toReplicas(ids)))
    return buildTopicIdInference(facts.disks)({ topic: 'orders', partition: 0 })
  }

  it("comes from the topic's other partitions if the replicas disagree, or if a replica may be on an unreadable disk", () => {
    expect(infer(['old', 'new'], ['new'], [null, 'new'])).toBe('new')
    expect(infer(['old', 'new'], null, [null, 'new'])).toBe('new')
  })

  it('is not decided by one broker just because that broker has many folders', () => {
    expect(infer(['old', 'old', 'old', 'old'], ['new'], ['new'])).toBe('new')
    expect(infer(['old', 'old', 'old', 'old'], ['new'])).toBeNull()
  })
})

describe('an empty partition folder', () => {
  const lastWriteAt = hours(5)
  const countRecreated = (...changes: readonly Partial<ReplicaOnDisk>[]): number => {
    const copies = changes
      .flatMap((change) => makeReplicaLog(0, { epoch: null, epochStart: null, ...change }))
      .map((copy) => ({ ...copy, lastWriteAt }))
    return listRecreatedCopies({ topicId: null, copies }).length
  }

  it('counts as possibly lost and recreated if it was modified about as late as the last record on its disk', () => {
    expect(countRecreated({ modifiedAt: hours(6) })).toBe(1)
    expect(countRecreated({ modifiedAt: lastWriteAt - seconds(3) }, { modifiedAt: hours(1) })).toBe(1)
  })

  it('counts as a partition that never had records if it is older than the last record on its disk, has had a leader, or is as old as the other replicas', () => {
    expect(countRecreated({ modifiedAt: hours(1) })).toBe(0)
    expect(countRecreated({ modifiedAt: hours(6), epoch: 0, epochStart: 0 })).toBe(0)
    expect(countRecreated({ modifiedAt: hours(6) }, { modifiedAt: hours(6) + seconds(1) })).toBe(0)
  })
})
