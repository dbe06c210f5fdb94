// What brokers answer about made-up groups and transactional ids, and what a coordinator does whose copy is damaged.
import { beforeAll, describe, expect, it } from 'vitest'
import {
  buildProbeIds,
  COORDINATOR_KINDS,
  type CoordinatorKind,
  TOPIC_BY_COORDINATOR,
} from '../../src/model/coordinators.ts'
import { formatPartition, type PartitionRow } from '../../src/model/partitions.ts'
import { parseReplicaEvents } from '../../src/survey/stalls.ts'
import {
  BROKER_IDS,
  type ClusterSubject,
  eventually,
  newDeadline,
  readBrokerNode,
  readMetadata,
  readPartitionRow,
} from './subject.ts'

export interface CoordinatorSubject extends ClusterSubject {
  /** Lets a client use this kind of coordinator, and returns the partition that has its records. */
  readonly useCoordinator: (kind: CoordinatorKind) => Promise<number>
  /** Damages the first record in one broker's copy. */
  readonly damageCopy: (broker: number, row: PartitionRow) => void
}

const ask = (subject: ClusterSubject, broker: number, kind: CoordinatorKind, ids: readonly string[]) =>
  subject.ports.kafka.coordinatorErrors(subject.endpoints[broker - 1] ?? '', kind, ids, newDeadline(subject))

const listRows = async (subject: ClusterSubject, kind: CoordinatorKind) =>
  [...(await readMetadata(subject)).partitions.rows()].filter(({ topic }) => topic === TOPIC_BY_COORDINATOR[kind])

/** Damages the copy of a follower, and makes it the preferred leader and the leader. Returns the new row. */
export const electDamagedCopy = async (subject: CoordinatorSubject, kind: CoordinatorKind, partition: number) => {
  const row = await readPartitionRow(subject, TOPIC_BY_COORDINATOR[kind], partition)
  const victim = row.replicas.find((id) => id !== row.leader) ?? -1
  subject.damageCopy(victim, row)
  const replicas = [victim, ...row.replicas.filter((id) => id !== victim)]
  await subject.write.kafka.reassign([{ topic: row.topic, partition, replicas }], newDeadline(subject))
  return eventually(subject, 'the damaged copy leads', async () => {
    await subject.write.kafka.electLeaders('preferred', [row], newDeadline(subject))
    const now = await readPartitionRow(subject, row.topic, partition)
    return now.leader === victim && now
  })
}

/** Leaves a damaged leader for one partition of each topic. */
export const describeCoordinatorsContract = (name: string, setUp: () => Promise<CoordinatorSubject>): void => {
  describe.each(COORDINATOR_KINDS)(`${name}: a %s coordinator`, (kind) => {
    let subject: CoordinatorSubject
    let partition: number
    beforeAll(async () => {
      subject = await setUp()
    })

    it('refuses every id while its topic is missing, and does not create the topic', async () => {
      for (const broker of BROKER_IDS) expect(await ask(subject, broker, kind, ['a'])).toEqual(['NOT_COORDINATOR'])
      await subject.ports.clock.sleep(1000)
      expect(await listRows(subject, kind)).toEqual([])
    })

    it('serves exactly the ids of the partitions that its broker leads', async () => {
      partition = await subject.useCoordinator(kind)
      await eventually(subject, 'every coordinator has loaded', async () => {
        const rows = await listRows(subject, kind)
        const ids = buildProbeIds(rows.length)
        for (const broker of BROKER_IDS)
          expect(await ask(subject, broker, kind, ids)).toEqual(
            ids.map((_, at) =>
              rows.find((row) => row.partition === at)?.leader === broker ? null : 'NOT_COORDINATOR',
            ),
          )
        return rows.length > 1
      })
    })

    it('logs that it cannot load a damaged copy, and refuses its clients only as the group coordinator of Kafka 4', async () => {
      const row = await electDamagedCopy(subject, kind, partition)
      const node = await readBrokerNode(subject, row.leader)
      const event = await eventually(subject, 'the failure is logged', async () => {
        const lines = await subject.ports.platform.logs(
          node.name,
          { tail: 3000, previous: false },
          newDeadline(subject),
        )
        return parseReplicaEvents(lines).find((each) => each.partition === formatPartition(row) && each.error !== null)
      })
      expect(event).toMatchObject({
        kind: 'load-failed',
        error: expect.stringMatching(/^(Corrupt|Invalid)RecordException/),
      })

      await subject.ports.clock.sleep(1000)
      const id = buildProbeIds((await listRows(subject, kind)).length)[partition] ?? ''
      const refuses = kind === 'group' && subject.mode === 'kraft'
      expect(await ask(subject, row.leader, kind, [id])).toEqual([refuses ? 'NOT_COORDINATOR' : null])
      if (!refuses) return
      await expect(subject.ports.backup.groupOffsets(null, newDeadline(subject, 60_000))).rejects.toMatchObject({
        code: 'groups-incomplete',
        message: expect.stringContaining(formatPartition(row)),
      })
    })
  })
}
