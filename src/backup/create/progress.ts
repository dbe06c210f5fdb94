// Reports the progress of a backup. The rate comes from bytes. The rest comes from offsets, because the size of unread records is
// unknown.
import type { Clock } from '../../ports/clock.ts'
import { type Millis, seconds } from '../../units.ts'
import type { PartitionReadPlan } from './end-offsets.ts'
import type { BackupEventListener, BackupProgress } from './options.ts'

const REPORT_INTERVAL_MS: Millis = 500
const RATE_WINDOW_MS: Millis = seconds(10)

interface ThroughputSample {
  readonly at: Millis
  readonly bytes: number
}

export class BackupProgressTracker {
  readonly #clock: Clock
  readonly #tell: BackupEventListener
  readonly #ofPartitions: number
  #ofOffsets: number
  #partitions = 0
  #offsets = 0
  #bytes = 0
  #records = 0
  #told: Millis
  #samples: ThroughputSample[]

  constructor(plans: readonly PartitionReadPlan[], clock: Clock, report: BackupEventListener) {
    this.#clock = clock
    this.#tell = report
    this.#ofPartitions = plans.length
    this.#ofOffsets = plans.reduce((sum, { start, end }) => sum + Number(end - start), 0)
    this.#told = clock.monotonic()
    this.#samples = [{ at: this.#told, bytes: 0 }]
  }

  add(offsets: bigint, bytes: number, records: number): void {
    this.#offsets += Number(offsets)
    this.#bytes += bytes
    this.#records += records
    this.#maybe()
  }

  /** Adds offsets that kdr has to read beyond the plan. */
  addToTotal(offsets: bigint): void {
    this.#ofOffsets += Number(offsets)
  }

  partitionDone(): void {
    this.#partitions += 1
    this.#maybe()
  }

  /** Reports the final numbers. */
  done(): void {
    this.#say(this.#clock.monotonic())
  }

  #maybe(): void {
    const now = this.#clock.monotonic()
    if (now - this.#told >= REPORT_INTERVAL_MS) this.#say(now)
  }

  #say(now: Millis): void {
    this.#told = now
    this.#samples = [...this.#samples.filter(({ at }) => now - at <= RATE_WINDOW_MS), { at: now, bytes: this.#bytes }]
    this.#tell({ type: 'progress', progress: this.#now() })
  }

  #now(): BackupProgress {
    const first = this.#samples[0] as ThroughputSample
    const last = this.#samples.at(-1) as ThroughputSample
    const rate = last.at > first.at ? ((last.bytes - first.bytes) / (last.at - first.at)) * 1000 : 0
    const estimatedBytes = this.#offsets === 0 ? null : Math.round((this.#bytes / this.#offsets) * this.#ofOffsets)
    const remaining = estimatedBytes === null || rate === 0 ? null : Math.round(((estimatedBytes - this.#bytes) / rate) * 1000)
    return { partitions: this.#partitions, ofPartitions: this.#ofPartitions, bytes: this.#bytes, records: this.#records, rate, estimatedBytes, remaining }
  }
}
