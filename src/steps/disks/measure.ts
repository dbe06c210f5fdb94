// Measures a broker's disks at the start of a disk-full recovery: how full they are and what fills them. The result is
// journalled, so that a resumed run still knows the state from before any space was freed.

import { compact, sumBy } from '../../collections.ts'
import { type Decision, decide, type Task } from '../../engine/task.ts'
import { onCode } from '../../errors.ts'
import { classifyFailure } from '../../judgement/brokers/classify-failure.ts'
import { getBrokerStatus } from '../../judgement/brokers/status.ts'
import { joinTruncated, joinTruncatedBy } from '../../judgement/findings.ts'
import { needsDiskSpace } from '../../judgement/plans/reassignment.ts'
import { isMeasured, listVolumeSizes } from '../../judgement/survey-views.ts'
import { kdr } from '../../model/advice.ts'
import { listPartitionsIn, sumTopicSizes, type TopicSize } from '../../model/disk-usage.ts'
import { isDiskFull } from '../../model/disks.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { type Known, toKnown, unknown, valueForDisplay } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { callWithin } from '../../ports/async.ts'
import type { BrokerDiskUsage, PathSize, VolumeClaimSize } from '../../ports/platform.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { formatBytes, minutes, seconds } from '../../units.ts'
import { listNodeVolumes } from '../nodes.ts'
import type { FailedBroker } from '../outage/failed-broker.ts'
import { surveyUntil } from '../polling.ts'
import { type RetentionAdvice, suggestShorterRetention } from './retention-advice.ts'

/** The task that deletes the files which Kafka has marked for deletion (see delete-leftovers.ts), and its result. */
export interface LeftoverDeletion {
  readonly step: Task
  /**
   * Whether the deletion left enough free space, or null if that is not known. Later tasks use this if they cannot
   * measure the disk themselves.
   */
  readonly freedEnough: () => boolean | null
}

/** The timeout for measuring a disk, which may have thousands of partition folders. */
const USAGE_TIMEOUT_MS = minutes(2)

/** Reads what fills the node's disks. With `includeForeign`, it also lists files that are not Kafka's. */
export const readNodeDiskUsage = async (
  { clock, platform: { disks } }: ReadWorld,
  node: string,
  includeForeign = false,
): Promise<Known<BrokerDiskUsage>> => {
  if (disks === undefined) return unknown('kdr does not reach the disks of this platform', node)
  const reading = callWithin(clock, USAGE_TIMEOUT_MS, (signal) => disks.usage(node, includeForeign, signal))
  return toKnown(reading, node)
}

/** Returns the current sizes of these volume claims. Throws the platform's errors. */
export const readClaimSizes = async (
  { clock, platform }: ReadWorld,
  names: readonly string[],
): Promise<readonly VolumeClaimSize[]> => {
  const read = platform.disks?.claim ?? null
  if (read === null) return []
  return callWithin(clock, seconds(30), (signal) => Promise.all(names.map((name) => read(name, signal))))
}

export const listBoundClaims = (now: Survey, node: string): readonly string[] =>
  listNodeVolumes(now, node).flatMap(({ backing }) => (backing?.phase === 'Bound' ? [backing.claim] : []))

/** Returns the sizes of the node's claims, or none if kdr may not read them, and so cannot grow them either. */
export const readBoundClaims = (world: ReadWorld, now: Survey, node: string): Promise<readonly VolumeClaimSize[]> =>
  readClaimSizes(world, listBoundClaims(now, node)).catch(onCode([], 'forbidden', 'not-found'))

type TopicSizes = readonly TopicSize[]

interface MeasuredVolume {
  readonly path: string
  /** The free bytes, or null if they could not be read. */
  readonly usable: number | null
  readonly total: number | null
}

export interface DiskMeasurement {
  readonly broker: number
  readonly member: string
  readonly disks: readonly MeasuredVolume[]
  /** The largest topics on its full disks, or on all disks if none was seen to be full. */
  readonly topics: TopicSizes
  /** The bytes that Kafka would delete when it starts, or null if they could not be measured. */
  readonly leftovers: number | null
  /** The largest files and folders that are not Kafka's. */
  readonly others: readonly PathSize[]
  /** Space that only root may use. */
  readonly reserved: readonly PathSize[]
  /** Why the disk usage could not be read, or null if it could. */
  readonly unseen: string | null
  /** The advice to shorten the retention of a topic, or null if no topic is suitable. */
  readonly expiring: RetentionAdvice | null
  /**
   * `hosted` is the number of the broker's partitions, and `alone` names those that no other broker has in sync. The
   * field is null if the partitions could not be read.
   */
  readonly copies: { readonly hosted: number; readonly alone: readonly string[] } | null
  /** Volume claims as they were before anything was grown. */
  readonly claims: readonly { readonly claim: string; readonly bytes: number }[]
}

const MAX_LISTED_DISK_TOPICS = 10

const listVolumeSpace = (now: Survey, node: string): readonly MeasuredVolume[] =>
  listNodeVolumes(now, node).map(({ path, usableBytes, totalBytes }) => ({
    path,
    usable: valueForDisplay(usableBytes, null),
    total: valueForDisplay(totalBytes, null),
  }))

const listFullPaths = (disks: readonly MeasuredVolume[]): readonly string[] =>
  disks.filter(({ usable, total }) => isDiskFull(usable, total)).map(({ path }) => path)

const countInSyncCopies = ({ partitions }: Survey, broker: number): DiskMeasurement['copies'] => {
  if (!partitions.known) return null
  const hosted = Array.from(partitions.value.rows()).filter(({ replicas }) => replicas.includes(broker))
  return {
    hosted: hosted.length,
    alone: hosted.filter(({ isr }) => isr.every((id) => id === broker)).map(formatPartition),
  }
}

/** Takes the partitions' sizes from other brokers, for a disk that kdr cannot read, as in a crashing pod. */
const estimatePartitionSizes = async (
  { backup, clock }: ReadWorld,
  now: Survey,
  broker: number,
): Promise<TopicSizes> => {
  const hosted = [...(valueForDisplay(now.partitions, null)?.rows() ?? [])].filter(({ replicas }) =>
    replicas.includes(broker),
  )
  const sizes = await callWithin(clock, seconds(10), async (signal) => backup.sizes?.(signal)).catch(() => undefined)
  return hosted.flatMap((row) => {
    const bytes = sizes?.get(formatPartition(row))
    return bytes === undefined ? [] : [{ topic: row.topic, bytes }]
  })
}

const describeVolume = ({ path, usable, total }: MeasuredVolume): string =>
  usable === null || total === null
    ? `how full ${path} is was not seen`
    : `${path} has ${formatBytes(usable)} of ${formatBytes(total)} free`

const describeCopies = (copies: DiskMeasurement['copies']): string => {
  if (copies === null) return 'which replicas other brokers have in sync was not seen'
  const { hosted, alone } = copies
  const text = `other brokers have ${hosted - alone.length} of its ${hosted} partitions in sync`
  return alone.length === 0 ? text : `${text}, but not ${joinTruncated(alone)}`
}

const describeSizes = (all: readonly PathSize[]): string =>
  joinTruncatedBy(all, ({ path, bytes }) => `${path} ${formatBytes(bytes)}`, MAX_LISTED_DISK_TOPICS)

const describeMeasurement = (measurement: DiskMeasurement): readonly string[] =>
  compact([
    ...measurement.disks.map(describeVolume),
    measurement.unseen === null
      ? `largest topics: ${describeSizes(measurement.topics.map(({ topic: path, bytes }) => ({ path, bytes })))}`
      : `what fills it was not seen: ${measurement.unseen}`,
    measurement.others.length > 0 && `not Kafka's, and never deleted by kdr: ${describeSizes(measurement.others)}`,
    measurement.leftovers !== null && `Kafka would delete ${formatBytes(measurement.leftovers)} itself when it starts`,
    measurement.expiring?.words,
    describeCopies(measurement.copies),
  ])

/** A broker with a full disk, and its node. */
export type DiskOwner = Pick<FailedBroker, 'broker' | 'member'>

export interface DiskOwnerInputs {
  /** Tells the tasks which broker's disk they work on. */
  readonly from: Pick<Decision<DiskOwner>, 'value'>
}

export interface MeasuredDiskInputs extends DiskOwnerInputs {
  readonly measured: Decision<DiskMeasurement>
}

export interface DiskTaskInputs extends DiskOwnerInputs {
  /** The used fraction from which a disk counts as nearly full. */
  readonly diskUsed: number
}

/**
 * Says what the run does if it finds no full disk:
 * - `required`: it refuses.
 * - `if-needed`: it continues if the broker is running again, and then only verifies the cluster.
 * - `among-several`: it always continues, because it also recovers other nodes.
 */
type MeasurePurpose = 'required' | 'if-needed' | 'among-several'

/** How long kdr waits for a starting broker to serve or to crash, if it cannot measure the disk. */
const UNMEASURED_START_TIMEOUT_MS = minutes(1)

/** While a crashing pod starts again, kdr may see neither its disk nor why it crashed. The next crash shows why. */
const mayHideFullDisk = (now: Survey, broker: number, diskUsed: number): boolean =>
  hasFacts(now, 'members', 'brokers') &&
  ['starting', 'unknown'].includes(getBrokerStatus(now, broker).status) &&
  !listVolumeSizes(findBrokerNode(now, broker)).some(isMeasured) &&
  !needsDiskSpace(now, broker, diskUsed)

/** Builds the task that measures the broker's disks and finds what fills them. */
export const measureBrokerDisk = (
  { from: owner, diskUsed }: DiskTaskInputs,
  purpose: MeasurePurpose,
): Decision<DiskMeasurement> =>
  decide<DiskMeasurement>({
    id: 'measure-disk',
    title: 'Measure the disk and find out what fills it',
    brief: true,
    why: 'What can make room depends on what is on the disk, and on which replicas other brokers have in sync.',
    aspects: ['members', 'signals'],
    budget: { expected: seconds(5) },
    resolve: async (world) => {
      const { broker, member } = owner.value()
      const isUnclear = (survey: Survey) => purpose !== 'among-several' && mayHideFullDisk(survey, broker, diskUsed)
      const waitEndsAt = world.clock.monotonic() + UNMEASURED_START_TIMEOUT_MS
      const now = await surveyUntil(world, (survey) => !isUnclear(survey), {
        timeout: UNMEASURED_START_TIMEOUT_MS,
        onWait: () => world.reportProgress({ detail: `waiting to see whether ${member} starts` }),
      })
      if (!hasFacts(now, 'members', 'brokers')) return explainUnread(now, 'members', 'brokers')
      const { status } = getBrokerStatus(now, broker)
      const isBack = purpose === 'if-needed' && ['up', 'starting'].includes(status)
      // A dry run cannot wait, so it leaves the refusal to the real run. A slow start is no reason to grow a volume.
      const isWaitCutShort = status === 'starting' && isUnclear(now) && world.clock.monotonic() < waitEndsAt
      if (purpose !== 'among-several' && !isBack && !isWaitCutShort && !needsDiskSpace(now, broker, diskUsed))
        return {
          blocked: `no full disk was seen on broker ${broker} (${member}): ${classifyFailure(now, broker).because}`,
          hint: kdr('diagnose'),
        }

      const usageReading = await readNodeDiskUsage(world, member, true)
      const diskUsage = valueForDisplay(usageReading, null)
      const disks = listVolumeSpace(now, member)
      const partitions =
        diskUsage === null
          ? await estimatePartitionSizes(world, now, broker)
          : listPartitionsIn(diskUsage, listFullPaths(disks))

      return {
        target: {
          broker,
          member,
          disks,
          topics: sumTopicSizes(partitions).slice(0, MAX_LISTED_DISK_TOPICS),
          leftovers: diskUsage === null ? null : sumBy(diskUsage.leftovers, ({ bytes }) => bytes),
          others: diskUsage?.others ?? [],
          reserved: diskUsage?.reserved ?? [],
          unseen: usageReading.known ? null : usageReading.why,
          expiring: await suggestShorterRetention(world, now, partitions),
          copies: countInSyncCopies(now, broker),
          claims: (await readBoundClaims(world, now, member)).map(({ claim, bytes }) => ({ claim, bytes })),
        },
      }
    },
    isRoutine: () => purpose === 'among-several',
    preview: (result) => `broker ${result.broker} (${result.member}): ${describeMeasurement(result).join('; ')}`,
    summary: (result) => describeMeasurement(result).join('; '),
  })
