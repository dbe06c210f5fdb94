// A recovery from disks measures its loss against these disks. This adds what they already lacked: see
// `compareWithBackup`.
import type { BackedUpLogs, NewestBackupFinder } from '../../backup/choose/newest-logs.ts'
import { errorMessage } from '../../errors.ts'
import {
  adviseRestoringRest,
  type ComparedLog,
  compareWithBackup,
  countLackingRecords,
  describeLackingRecords,
  listLackingRecords,
} from '../../judgement/loss/backup-comparison.ts'
import type { RecordLossBaseline } from '../../judgement/loss/measure.ts'
import { type Known, known, unknown, valueOr } from '../../model/known.ts'
import { formatPartition, type PartitionRow, type PartitionTable } from '../../model/partitions.ts'
import { callWithin } from '../../ports/async.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { seconds } from '../../units.ts'
import { type ReplicaDisks, surveyWithPartitions } from '../partitions/replica-disks.ts'
import type { LossMeter } from './loss-meter.ts'

/** A silent store must not hold up the recovery of brokers. */
const STORE_TIMEOUT_MS = seconds(20)

export const readNewestBackup = (
  { clock }: ReadWorld,
  find: NewestBackupFinder,
  clusterId: string,
  timeout = STORE_TIMEOUT_MS,
): Promise<Known<BackedUpLogs | null>> =>
  callWithin(clock, timeout, (signal) => find(clusterId, signal)).then(
    (found) => known(found, 'backup'),
    (error: unknown) => unknown(errorMessage(error), 'backup'),
  )

/** As the disks had the partition before it got a leader again; none if kdr has not read all of them. */
const listRecordedLogs = (baselines: readonly RecordLossBaseline[], row: PartitionRow): readonly ComparedLog[] => {
  const recorded = baselines
    .flatMap(({ ends }) => ends[formatPartition(row)] ?? [])
    .filter(({ damaged }) => damaged !== null)
  const lastEpoch = Math.max(recorded[0]?.leaderEpoch ?? -1, recorded[0]?.diskEpoch ?? -1)
  return recorded
    .filter(({ diskEpoch }) => diskEpoch <= lastEpoch)
    .map((each) => {
      const last = each.marks.toSorted((a, b) => a.epoch - b.epoch || a.end - b.end).at(-1)
      const end = 'longestEnd' in each ? each.longestEnd : (last?.end ?? 0)
      return {
        topic: row.topic,
        partition: row.partition,
        topicId: each.topicId,
        end,
        epoch: last?.epoch ?? null,
        epochStart: last?.start ?? null,
      }
    })
}

const hasBrokerServed = ([first]: readonly RecordLossBaseline[]): boolean => (first?.processes.length ?? 0) > 0

/** False if every partition has kept a leader: the store is not needed then. */
const restsOnDisks = (baselines: readonly RecordLossBaseline[]): boolean =>
  !hasBrokerServed(baselines) ||
  baselines.some(({ ends }) => Object.values(ends).some(({ damaged }) => damaged !== null))

const findLackingRecords = (backup: BackedUpLogs, table: PartitionTable, baselines: readonly RecordLossBaseline[]) => {
  const logs = [...table.rows()].flatMap((row) => listRecordedLogs(baselines, row))
  const recorded = new Set(logs.map(formatPartition))
  const compared = compareWithBackup(
    backup,
    logs,
    (saved) => recorded.has(formatPartition(saved)) || !table.find(saved),
  )
  // While a broker has served, the metadata is not old: a topic that it lacks was deleted.
  return listLackingRecords(compared).filter(({ isAbsent }) => !(isAbsent && hasBrokerServed(baselines)))
}

/** Disks that are older than a backup also lack what was written after it, so the loss has no known number. */
export const withNewestBackup = (
  meter: LossMeter,
  disks: ReplicaDisks,
  find: NewestBackupFinder | undefined,
): LossMeter => {
  if (find === undefined) return meter
  let backup: Known<BackedUpLogs | null> = known(null, 'backup')
  return {
    read: async (world) => {
      await meter.read(world)
      if (!restsOnDisks(disks.baselines())) return
      const now = await surveyWithPartitions(world)
      if (!isProjected(now))
        backup = now.clusterId.known ? await readNewestBackup(world, find, now.clusterId.value) : now.clusterId
    },
    judge: (now) => {
      const [measured, saved] = [meter.judge(now), valueOr(backup, null)]
      if (saved === null || !now.partitions.known) return measured
      const lacking = findLackingRecords(saved, now.partitions.value, disks.baselines())
      if (countLackingRecords(lacking) <= valueOr(measured, 0)) return measured
      const found = `${describeLackingRecords(saved.name, lacking)}; ${adviseRestoringRest(saved.name, lacking)}`
      return unknown(measured.known ? found : `${measured.why}; ${found}`, 'backup')
    },
    coverage: () =>
      backup.known
        ? undefined
        : { extent: 'nothing', what: `whether the disks are older than the newest backup (${backup.why})` },
  }
}
