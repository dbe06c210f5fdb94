// Improves the measurement of lost records with evidence from the backup store. A recovery from the brokers' disks
// measures its loss against those disks, so it cannot notice that they were already outdated. The newest backup and the
// newest saved survey can show records that the disks lack (see `compareWithBackup`).
//
// The messages call a saved survey a saved state.

import type { BackedUpLogs, NewestBackupFinder } from '../../backup/choose/newest-logs.ts'
import { readPastRestores } from '../../backup/restore/past-restores.ts'
import { errorMessage, onCode } from '../../errors.ts'
import {
  adviseRestoringRest,
  type ComparedLog,
  compareWithBackup,
  describeLackingRecords,
  listLackingRecords,
} from '../../judgement/loss/backup-comparison.ts'
import type { RecordLossBaseline } from '../../judgement/loss/baseline.ts'
import { hasSeenNoDisk } from '../../judgement/loss/disk-loss.ts'
import { listAllBaselines } from '../../judgement/loss/measure.ts'
import { spellCommands } from '../../model/advice.ts'
import type { CommandSelection } from '../../model/kdr-command.ts'
import { type Known, known, unknown, valueOrSafeChoice } from '../../model/known.ts'
import { addDoubt, type LossFinding } from '../../model/loss.ts'
import { formatPartition, type PartitionRow, type PartitionTable } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { callWithin } from '../../ports/async.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { seconds } from '../../units.ts'
import { listEarlierBaselines, type ReplicaDisks, surveyWithPartitions } from '../replicas/replica-disks.ts'
import { type LossMeter, markAsLossy } from './loss-meter.ts'

/** The timeout for the store. A store that does not answer must not delay the recovery of brokers. */
const NEWEST_BACKUP_TIMEOUT_MS = seconds(20)

/** Reads the log ends of the newest backup. The value is null if there is no backup, or no store yet. */
export const readNewestBackup = (
  { clock }: ReadWorld,
  find: NewestBackupFinder,
  clusterId: string,
  timeout = NEWEST_BACKUP_TIMEOUT_MS,
): Promise<Known<BackedUpLogs | null>> =>
  callWithin(clock, timeout, (signal) => find(clusterId, signal).catch(onCode(null, 'no-such-store'))).then(
    (found) => known(found, 'backup'),
    (error: unknown) => unknown(errorMessage(error), 'backup'),
  )

type LogCuts = ReadonlyMap<string, number | null>

/**
 * Returns where the partition's log ended on the disks before it got a leader again. The ends come from `baselines`,
 * which the run has journalled before it started brokers. The list is empty if a disk could not be read. If
 * a baseline saw no disk, `cuts` says where the new records begin.
 */
const listRecordedLogs = (
  baselines: readonly RecordLossBaseline[],
  cuts: LogCuts,
  row: PartitionRow,
): readonly ComparedLog[] => {
  // `damaged` is null in a baseline that does not cover the disks of all replicas.
  const recorded = baselines
    .flatMap(({ ends }) => ends[formatPartition(row)] ?? [])
    .filter(({ damaged }) => damaged !== null)
  // Ignore a later baseline with a newer epoch than the first one knew: a new leader has written to that log since.
  const lastEpoch = Math.max(recorded[0]?.leaderEpoch ?? -1, recorded[0]?.diskEpoch ?? -1)
  return recorded
    .filter(({ diskEpoch }) => diskEpoch <= lastEpoch)
    .flatMap((each) => {
      // A "mark" says how far one log reached, and in which leader epoch.
      const last = each.marks.toSorted((a, b) => a.epoch - b.epoch || a.end - b.end).at(-1)
      const end = hasSeenNoDisk(each) ? cuts.get(formatPartition(row)) : each.longestEnd
      if (end == null) return []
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

/** Whether some broker was still running when the first baseline was recorded. */
const hasBrokerServed = ([first]: readonly RecordLossBaseline[]): boolean => (first?.processes.length ?? 0) > 0

/** Whether the recovery relies on what the disks had. If every partition kept a leader, the store is not needed. */
const restsOnDisks = (baselines: readonly RecordLossBaseline[]): boolean =>
  !hasBrokerServed(baselines) ||
  baselines.some(({ ends }) => Object.values(ends).some(({ damaged }) => damaged !== null))

/**
 * Returns the records that the backup has and the disks lack. It compares the partitions that the baselines cover, and
 * those that the cluster no longer has. In the result, `isAbsent` means that no disk has the partition at all.
 */
const findLackingRecords = (
  backup: BackedUpLogs,
  table: PartitionTable,
  baselines: readonly RecordLossBaseline[],
  cuts: LogCuts,
) => {
  const logs = [...table.rows()].flatMap((row) => listRecordedLogs(baselines, cuts, row))
  const recorded = new Set(logs.map(formatPartition))
  const compared = compareWithBackup(
    backup,
    logs,
    (saved) => recorded.has(formatPartition(saved)) || !table.find(saved),
  )
  // If a broker kept serving, the metadata is current, so a topic that it lacks was deleted and not lost.
  return listLackingRecords(compared).filter(({ isAbsent }) => !(isAbsent && hasBrokerServed(baselines)))
}

/** Adds the lacking records to the loss as a lower bound: the disks also lack whatever was written after the backup. */
const addLackingRecords = (
  measured: LossFinding,
  lacking: ReturnType<typeof findLackingRecords>,
  doubt: () => string,
): LossFinding => {
  if (lacking.every((each) => each.records <= (measured.partitions[formatPartition(each)] ?? 0))) return measured
  // An absent topic may have been deleted on purpose, so its records do not count as proven lost.
  const proven = lacking.flatMap((each) => (each.isAbsent ? [] : [[formatPartition(each), each.records] as const]))
  return addDoubt(measured, doubt(), Object.fromEntries(proven))
}

type StoredWitnesses = Readonly<Partial<Record<'findNewestBackup' | 'findNewestSurvey', NewestBackupFinder>>>

/**
 * Wraps a loss meter so that it also compares the disks with the newest backup and the newest saved survey (the
 * "witnesses"). If the store does not answer, the result says that records may be lost.
 */
export const withStoredWitnesses = (
  meter: LossMeter,
  disks: ReplicaDisks,
  { findNewestBackup, findNewestSurvey = async () => null }: StoredWitnesses,
): LossMeter => {
  if (findNewestBackup === undefined) return meter
  let backup: Known<BackedUpLogs | null> = known(null, 'backup')
  let savedSurvey: Known<BackedUpLogs | null> = backup
  let baselines: readonly RecordLossBaseline[] = []
  let selection: CommandSelection | undefined
  /** The topics of unfinished restores. The old logs of these topics were gone before this failure. */
  let restoring: ReadonlySet<string> = new Set()
  let lossy: readonly string[] = []

  const describeUnchecked = (): string | null => {
    if (!backup.known) return `whether the disks are older than the newest backup (${backup.why})`
    return savedSurvey.known ? null : `whether the disks are older than the newest saved state (${savedSurvey.why})`
  }

  const compareWithStore = (now: Survey): LossFinding => {
    let loss = addDoubt(meter.judge(now), describeUnchecked() && 'kdr could not compare the disks with the store')
    if (!now.partitions.known) return addDoubt(loss, `the partitions could not be read: ${now.partitions.why}`)

    const table = now.partitions.value
    const cuts = new Map(meter.listInterruptedLogs?.().map(({ name, end }) => [name, end]))
    // An unread witness is already a doubt.
    const [backupLogs, surveyLogs] = [valueOrSafeChoice(backup, null), valueOrSafeChoice(savedSurvey, null)]
    if (backupLogs !== null) {
      const lacking = findLackingRecords(backupLogs, table, baselines, cuts).filter(
        ({ topic, isAbsent }) => !(isAbsent && restoring.has(topic)),
      )
      loss = addLackingRecords(
        loss,
        lacking,
        () =>
          `${describeLackingRecords(backupLogs.name, lacking)}; ${spellCommands(adviseRestoringRest(backupLogs.name, lacking), selection)}`,
      )
    }
    if (surveyLogs === null) return loss

    const lacking = findLackingRecords(surveyLogs, table, baselines, cuts).filter(({ isAbsent }) => !isAbsent)
    return addLackingRecords(loss, lacking, () => describeLackingRecords(surveyLogs.name, lacking))
  }

  return {
    read: async (world) => {
      await meter.read(world)
      selection = world.selection
      baselines = listAllBaselines({ earlier: listEarlierBaselines(world), baselines: disks.baselines() })
      if (!restsOnDisks(baselines)) return
      const now = await surveyWithPartitions(world, ({ clusterId }) => [clusterId])
      // A dry run has only projected the cluster's state, and measures no loss.
      if (isProjected(now)) return
      const restores = world.history === undefined ? [] : readPastRestores(world.history.runs, now.target)
      const unfinished = restores.filter(
        (each) => !each.isFinished && each.abandoned === null && each.supersededBy === null,
      )
      restoring = new Set(unfinished.flatMap(({ topics }) => [...topics.keys()]))
      const read = async (find: NewestBackupFinder) =>
        now.clusterId.known ? readNewestBackup(world, find, now.clusterId.value) : now.clusterId
      ;[backup, savedSurvey] = await Promise.all([read(findNewestBackup), read(findNewestSurvey)])
    },
    judge: (now) => {
      const loss = compareWithStore(now)
      lossy = Object.keys(loss.partitions)
      return loss
    },
    listInterruptedLogs: () => markAsLossy(meter.listInterruptedLogs?.() ?? [], lossy),
    listCutLogs: () => [...(meter.listCutLogs?.() ?? []), ...lossy],
    coverage: () => {
      const what = describeUnchecked()
      return what === null ? undefined : { extent: 'nothing', what }
    },
  }
}
