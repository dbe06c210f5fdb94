// Reads the brokers' free space again and again while a restore loads, and stops the load if the rest will not fit (see
// space-trend.ts). Each process of a restore has a watch of its own, which follows the partitions of all processes.
//
// Bytes pace the readings. After each one, a process gets an allowance: the bytes that it may send until the next. The
// allowances of all processes, with all their replicas, would take only a small part of the fullest disk, even if all
// brokers shared it. A load that cannot read the space has no limit.

import { sumBy, unique } from '../../collections.ts'
import { KdrError, unlessAborted } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import type { LogDir } from '../../model/survey.ts'
import type { Clock } from '../../ports/clock.ts'
import type { KafkaReader, TopicPartition } from '../../ports/kafka.ts'
import type { KafkaBackupReader } from '../../ports/kafka-backup.ts'
import type { ProgressUpdate } from '../../ports/world.ts'
import { formatBytes, MIB, type Millis, minutes, seconds } from '../../units.ts'
import {
  addSpaceReading,
  findSpaceShortage,
  type LogDirSpace,
  type SpaceReading,
  type SpaceShortage,
  type SpaceTrend,
  toLogDirKey,
} from './space-trend.ts'

/** The part of the free space that all processes together may fill between two readings. */
const ALLOWANCE_SHARE = 1 / 40
const LARGE_ALLOWANCE_BYTES = 64 * MIB
/** Other clients write too, so a slow load also reads the space this often. */
const READ_INTERVAL_MS = seconds(15)
const FREE_SPACE_TIMEOUT_MS = seconds(10)
/** A broker that has missed this many answers in a row is left out for a while, because each reading waits for it. */
const [MAX_MISSED_ANSWERS, SILENT_BROKER_PAUSE_MS] = [2, minutes(1)]
/** Kafka removes the files of a deleted topic after a minute (file.delete.delay.ms). */
const DELETION_DELAY_MS = seconds(90)
const DELETION_POLL_INTERVAL_MS = seconds(5)
/** A load of less than this takes no more space than a broker's own files, and is not watched. */
const MIN_WATCHED_BYTES = MIB / 4

export interface WatchedPartition extends TopicPartition {
  /** Returns the bytes of one replica that are still to be written, if the partition ends at this offset. */
  readonly estimateRest: (end: bigint) => number
}

export interface SpaceWatchPorts {
  readonly clock: Clock
  readonly kafka: Pick<KafkaReader, 'logDirs' | 'offsets'>
  readonly backup: Pick<KafkaBackupReader, 'topics'>
  readonly reportProgress: (update: ProgressUpdate) => void
}

export interface SpaceWatchOptions {
  /** The id of the run that the operator resumes after a stop. */
  readonly run: string
  /** The number of processes that load these partitions. */
  readonly workers: number
  /** Whether the restore has deleted topics, whose space may not be free yet. */
  readonly hasDeleted: boolean
}

const noSpaceError = ({ brokers, path, freeBytes, neededBytes }: SpaceShortage, run: string): KdrError => {
  const disk = brokers.length === 1 ? `${path} of ${nameBrokers(brokers)}` : `the disk of ${nameBrokers(brokers)}`
  const evidence = brokers.length === 1 ? '' : ' (their free space falls as on one shared disk)'
  return new KdrError(
    `the rest will not fit: it needs about ${formatBytes(neededBytes)}, ` +
      `but ${disk} has ${formatBytes(freeBytes)} free${evidence}`,
    {
      code: 'no-disk-space',
      exit: 'refused',
      hint: advise`free at least ${formatBytes(neededBytes - freeBytes)} on that disk: enlarge it, or delete other files
        or topics, but never Kafka's segment files. A deleted topic frees its space after a minute. The loaded records
        stay. To continue: ${kdr('runs', 'resume', run)}`,
    },
  )
}

type MeasuredDir = Omit<LogDirSpace, 'restBytes'> & Pick<LogDir, 'partitions'>

export class LoadSpaceWatch {
  readonly #ports: SpaceWatchPorts
  readonly #options: SpaceWatchOptions
  readonly #partitions: readonly WatchedPartition[]
  /** The bytes that one replica of each partition still lacked at the last reading. */
  readonly #rest: PartitionMap<number>
  readonly #deletedFilesGoneAt: Millis
  /** The brokers that did not answer last time. */
  readonly #missed = new Map<number, { readonly count: number; readonly at: Millis }>()
  /** The brokers with several log directories, which must say where each replica is. */
  readonly #multiDirBrokers = new Set<number>()
  #trend: SpaceTrend = new Map()
  #readAt = Number.NEGATIVE_INFINITY
  #reading: Promise<void> | null = null
  /** The allowance that the last successful reading has given, or null if there was none. */
  #granted: number | null = null
  /** The bytes that this process may still send before the next reading. */
  allowance = 0

  constructor(ports: SpaceWatchPorts, partitions: readonly WatchedPartition[], options: SpaceWatchOptions) {
    this.#ports = ports
    this.#options = options
    this.#partitions = partitions
    this.#rest = new PartitionMap(partitions.map((each) => [each, each.estimateRest(0n)]))
    this.#deletedFilesGoneAt = ports.clock.monotonic() + (options.hasDeleted ? DELETION_DELAY_MS : 0)
    if (sumBy(partitions, (each) => this.#getRest(each)) >= MIN_WATCHED_BYTES) return
    this.allowance = Number.POSITIVE_INFINITY
    this.#readAt = Number.POSITIVE_INFINITY
  }

  /**
   * Whether the next reading should begin while the load goes on. Only a large allowance permits that: beside a small
   * one, the requests in flight would falsify the reading.
   */
  get isRunningLow(): boolean {
    const granted = this.#granted ?? 0
    return granted >= LARGE_ALLOWANCE_BYTES && this.allowance < granted / 4
  }

  get isDue(): boolean {
    return this.allowance <= 0 || this.#ports.clock.monotonic() - this.#readAt >= READ_INTERVAL_MS
  }

  /** Takes a topic out of the forecast, because the load has given it up. */
  exclude(topic: string): void {
    for (const each of this.#partitions) if (each.topic === topic) this.#rest.set(each, 0)
  }

  /**
   * Reads the space, or joins the reading that is under way, and renews the allowance. Throws `no-disk-space`. The
   * signal ends a reading without an error, and the next one is then still due.
   */
  check(signal: AbortSignal): Promise<void> {
    this.#reading ??= this.#judge(signal)
      .catch((error: unknown) => {
        if (!signal.aborted) throw error
      })
      .finally(() => {
        this.#reading = null
      })
    return this.#reading
  }

  #getRest(at: TopicPartition): number {
    return this.#rest.get(at) ?? 0
  }

  async #judge(signal: AbortSignal): Promise<void> {
    const { clock, reportProgress } = this.#ports
    for (;;) {
      const reading = await this.#read(signal).catch(unlessAborted(signal, () => null))
      if (reading === null) break
      this.#trend = addSpaceReading(this.#trend, reading)
      const shortage = findSpaceShortage(this.#trend, reading)
      if (shortage === null) break
      this.allowance = 0
      if (clock.monotonic() >= this.#deletedFilesGoneAt) throw noSpaceError(shortage, this.#options.run)
      reportProgress({ detail: 'waiting until the brokers free the space of the deleted topics' })
      await clock.sleep(DELETION_POLL_INTERVAL_MS, signal)
    }
    // If the very first reading fails, the next one follows at once, so that one missed answer lifts no limit.
    const isFirst = this.#readAt === Number.NEGATIVE_INFINITY
    this.allowance = this.#granted ?? (isFirst ? 0 : Number.POSITIVE_INFINITY)
    this.#readAt = clock.monotonic()
  }

  /** Reads the space and the progress, and sets `#granted`. Returns null if there is nothing to judge. */
  async #read(signal: AbortSignal): Promise<SpaceReading | null> {
    const { clock, backup } = this.#ports
    const withTimeout = () => AbortSignal.any([signal, clock.deadline(FREE_SPACE_TIMEOUT_MS)])
    const unfinished = this.#partitions.filter((each) => this.#getRest(each) > 0)
    const { topics, brokers } = await backup.topics(unique(unfinished.map(({ topic }) => topic)), withTimeout())
    const rows = topics.flatMap(({ name, partitions }) => partitions.map((row) => ({ ...row, topic: name })))
    const copies = rows.reduce((most, { replicas }) => Math.max(most, replicas.length), 1)
    const grant = (dirs: readonly Pick<LogDirSpace, 'usableBytes'>[]): void => {
      const free = Math.min(...dirs.map(({ usableBytes }) => usableBytes))
      this.#granted = Math.max(1, (free * ALLOWANCE_SHARE) / (copies * this.#options.workers))
    }

    const dirs = (await Promise.all(brokers.map(({ id }) => this.#readLogDirs(id, withTimeout(), signal)))).flat()
    if (dirs.length === 0) return null
    grant(dirs)
    // If every disk could take the whole rest twice, the progress does not matter yet.
    const wholeRest = copies * sumBy(unfinished, (each) => this.#getRest(each))
    if (dirs.every(({ usableBytes, totalBytes }) => usableBytes > 2 * wholeRest + totalBytes / 50)) return null

    // Without the progress, the last known rest counts.
    await this.#readProgress(unfinished, withTimeout()).catch(unlessAborted(signal, () => null))
    const reading = dirs.map(({ partitions, ...dir }): LogDirSpace => {
      const own = rows.filter(
        (row) => row.replicas.includes(dir.broker) && partitions?.has(formatPartition(row)) !== false,
      )
      return { ...dir, restBytes: sumBy(own, (row) => this.#getRest(row)) }
    })
    grant(reading.filter(({ restBytes }) => restBytes > 0))
    return new Map(reading.map((dir) => [toLogDirKey(dir), dir]))
  }

  async #readProgress(unfinished: readonly WatchedPartition[], signal: AbortSignal): Promise<void> {
    const ends = await this.#ports.kafka.offsets({ kind: 'high-watermark' }, unfinished, signal)
    for (const [at, each] of unfinished.entries()) {
      const end = ends[at]?.offset
      if (end?.known) this.#rest.set(each, Math.min(this.#getRest(each), each.estimateRest(end.value)))
    }
  }

  /** Returns the directories of a broker that report their space. */
  async #readLogDirs(broker: number, limit: AbortSignal, signal: AbortSignal): Promise<readonly MeasuredDir[]> {
    const { clock, kafka } = this.#ports
    const missed = this.#missed.get(broker) ?? { count: 0, at: 0 }
    if (missed.count >= MAX_MISSED_ANSWERS && clock.monotonic() - missed.at < SILENT_BROKER_PAUSE_MS) return []

    const withPartitions = this.#multiDirBrokers.has(broker)
    const answers = await kafka.logDirs([broker], limit, { withPartitions }).catch(unlessAborted(signal, () => null))
    const dirs = answers?.get(broker)
    if (!dirs?.known) {
      this.#missed.set(broker, { count: missed.count + 1, at: clock.monotonic() })
      return []
    }
    this.#missed.delete(broker)
    if (dirs.value.length > 1 && !withPartitions) {
      this.#multiDirBrokers.add(broker)
      return this.#readLogDirs(broker, limit, signal)
    }
    return dirs.value.flatMap(({ error, usableBytes, totalBytes, ...dir }) =>
      error !== null || usableBytes === null || totalBytes === null
        ? []
        : [{ ...dir, broker, usableBytes, totalBytes }],
    )
  }
}
