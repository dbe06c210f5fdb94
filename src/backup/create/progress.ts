// Reports the progress of a backup. The rate is measured in bytes. The total size and the remaining time are estimated
// from offsets, because the size of unread records is unknown.
import { sumBy } from '../../collections.ts'
import type { Clock } from '../../ports/clock.ts'
import { type Millis, seconds } from '../../units.ts'
import type { PartitionReadPlan } from './end-offsets.ts'
import type { BackupEventListener } from './options.ts'

const BACKUP_PROGRESS_INTERVAL_MS: Millis = 500
const RATE_WINDOW_MS: Millis = seconds(10)

interface ThroughputSample {
  readonly at: Millis
  readonly bytes: number
}

export const createProgressTracker = (
  plans: readonly PartitionReadPlan[],
  clock: Clock,
  report: BackupEventListener,
) => {
  const done = { partitions: 0, offsets: 0, bytes: 0, records: 0 }
  let ofOffsets = sumBy(plans, ({ start, end }) => Number(end - start))
  let latest: ThroughputSample = { at: clock.monotonic(), bytes: 0 }
  let samples = [latest]

  const reportNow = (): void => {
    const { partitions, offsets, bytes, records } = done
    latest = { at: clock.monotonic(), bytes }
    samples = [...samples.filter(({ at }) => latest.at - at <= RATE_WINDOW_MS), latest]
    const [first = latest] = samples
    const rate = latest.at > first.at ? ((bytes - first.bytes) / (latest.at - first.at)) * 1000 : 0
    const estimatedBytes = offsets === 0 ? null : Math.round((bytes / offsets) * ofOffsets)
    const remaining =
      estimatedBytes === null || rate === 0 ? null : Math.round(((estimatedBytes - bytes) / rate) * 1000)
    report({
      type: 'progress',
      progress: { partitions, ofPartitions: plans.length, bytes, records, rate, estimatedBytes, remaining },
    })
  }

  const reportIfDue = (): void => {
    if (clock.monotonic() - latest.at >= BACKUP_PROGRESS_INTERVAL_MS) reportNow()
  }

  return {
    add: (offsets: bigint, bytes: number, records: number): void => {
      done.offsets += Number(offsets)
      done.bytes += bytes
      done.records += records
      reportIfDue()
    },
    /** Adds offsets that kdr has to read beyond the plan. */
    addToTotal: (offsets: bigint): void => {
      ofOffsets += Number(offsets)
    },
    partitionDone: (): void => {
      done.partitions += 1
      reportIfDue()
    },
    reportNow,
  }
}

export type BackupProgressTracker = ReturnType<typeof createProgressTracker>
