// Measures a broker's disks. Before the recovery: how full they are and what fills them, decided once, so that a
// resumed run knows the state before it freed space. Before the start: whether there is enough free space now.
import { compact } from '../../collections.ts'
import { type Decision, decide, inspect, type Step } from '../../engine/step.ts'
import { errorMessage } from '../../errors.ts'
import { classifyFailure, getDiskSpaceStatus, isServingWithoutLogDir } from '../../judgement/brokers/classify-failure.ts'
import { getBrokerStatus } from '../../judgement/brokers/status.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { needsDiskSpace } from '../../judgement/plans/reassignment.ts'
import { isDiskFull } from '../../model/disks.ts'
import { shellQuote } from '../../model/escaping.ts'
import { valueOr } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { raceAbort } from '../../ports/async.ts'
import type { BrokerDiskUsage, PathSize, VolumeClaimSize } from '../../ports/platform.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { formatBytes, formatDuration, hours, minutes, seconds } from '../../units.ts'
import type { FailedBroker } from '../brokers/failed-broker.ts'

export interface LeftoverDeletion {
  readonly step: Step
  /** Whether the disk had enough free space afterwards, where no survey can tell; null: not known. */
  readonly freedEnough: () => boolean | null
}

/** Thousands of partitions have as many folders to read. */
const USAGE_TIMEOUT_MS = minutes(2)

type DiskUsageResult = { readonly use: BrokerDiskUsage } | { readonly unseen: string }

/** `includeForeign`: also files that are not Kafka's. */
export const readNodeDiskUsage = async ({ clock, platform }: ReadWorld, node: string, includeForeign = false): Promise<DiskUsageResult> => {
  if (platform.disks === undefined) return { unseen: 'kdr does not reach the disks of this platform' }
  const timeout = clock.deadline(USAGE_TIMEOUT_MS)
  try {
    return { use: await raceAbort(platform.disks.usage(node, includeForeign, timeout), timeout) }
  } catch (error) {
    return { unseen: errorMessage(error) }
  }
}

/** The current sizes of these volume claims. Throws the platform's errors. */
export const readClaimSizes = async ({ clock, platform }: ReadWorld, names: readonly string[]): Promise<readonly VolumeClaimSize[]> => {
  const read = platform.disks?.claim ?? null
  if (read === null) return []
  const timeout = clock.deadline(seconds(30))
  return Promise.all(names.map((name) => raceAbort(read(name, timeout), timeout)))
}

export const listBoundClaims = (now: Survey, node: string): readonly string[] =>
  (findNodeByName(now, node)?.volumes ?? []).flatMap(({ backing }) => (backing?.phase === 'Bound' ? [backing.claim] : []))

/** The largest first. `paths`: only on these disks; empty: on all. */
export const rankTopicsBySize = (
  { partitions }: BrokerDiskUsage,
  paths: readonly string[] = [],
): readonly { readonly topic: string; readonly bytes: number }[] => {
  const sizes = new Map<string, number>()
  for (const { path, topic, bytes } of partitions) if (paths.length === 0 || paths.includes(path)) sizes.set(topic, (sizes.get(topic) ?? 0) + bytes)
  return [...sizes].map(([topic, bytes]) => ({ topic, bytes })).sort((one, other) => other.bytes - one.bytes)
}

// The topic whose records would free most space if they expired sooner. kdr only names it: these records would be lost for good.

export interface RetentionAdvice {
  readonly words: string
  /** The command that would halve its retention. */
  readonly command: string
}

const RETENTION_KEY = 'retention.ms'

/** The topic's own override; null: it uses the brokers' default, or no broker answered. */
const readTopicRetention = async ({ backup, clock }: ReadWorld, topic: string): Promise<number | null> => {
  const timeout = clock.deadline(seconds(10))
  const overrides = await raceAbort(backup.topicOverrides([topic], timeout), timeout).catch(() => new Map())
  const own = overrides.get(topic)
  const value = own?.known === true ? own.value.get(RETENTION_KEY) : undefined
  return value === undefined ? null : Number(value)
}

const hasDeletePolicy = ({ partitions }: Survey, name: string): boolean => {
  const topic = partitions.known ? partitions.value.topic(name) : undefined
  return topic?.internal === false && topic.cleanupPolicy.known && topic.cleanupPolicy.value.includes('delete')
}

/** `topics`: the largest first. null: no topic has records that expire. */
export const suggestShorterRetention = async (
  world: ReadWorld,
  now: Survey,
  topics: readonly { readonly topic: string; readonly bytes: number }[],
): Promise<RetentionAdvice | null> => {
  const largest = topics.find(({ topic }) => hasDeletePolicy(now, topic))
  if (largest === undefined) return null
  const { topic, bytes } = largest
  const retention = await readTopicRetention(world, topic)
  const kept = retention === null ? 'as long as the brokers say' : retention < 0 ? 'forever' : `for ${formatDuration(retention)}`
  const shorter = retention === null || retention < 0 ? hours(24) : Math.floor(retention / 2)
  const change = ['--alter', '--entity-type', 'topics', '--entity-name', topic, '--add-config', `${RETENTION_KEY}=${shorter}`]
  return {
    words: `shorter retention of ${topic} would free most: it has ${formatBytes(bytes)} here and keeps records ${kept}`,
    command: world.platform.commands.kafka('kafka-configs', change),
  }
}

interface MeasuredVolume {
  readonly path: string
  /** null: could not be read. */
  readonly usable: number | null
  readonly total: number | null
}

export interface DiskMeasurement {
  readonly broker: number
  readonly member: string
  readonly disks: readonly MeasuredVolume[]
  /** On its full disks, or on all if none was seen to be full; the largest first. */
  readonly topics: readonly { readonly topic: string; readonly bytes: number }[]
  /** What Kafka would delete itself when it starts; null: not seen. */
  readonly leftovers: number | null
  /** The largest files and folders that are not Kafka's. */
  readonly others: readonly PathSize[]
  /** Space that only root may use. */
  readonly reserved: readonly PathSize[]
  /** Why the disk usage could not be read; null: it could. */
  readonly unseen: string | null
  readonly expiring: RetentionAdvice | null
  /** Partitions of this broker, and those of them that no other broker has in sync; null: not seen. */
  readonly copies: { readonly hosted: number; readonly alone: readonly string[] } | null
  /** Volume claims as they were before anything was grown. */
  readonly claims: readonly { readonly claim: string; readonly bytes: number }[]
}

const MAX_LISTED_TOPICS = 10

const listVolumeSpace = (now: Survey, node: string): readonly MeasuredVolume[] =>
  (findNodeByName(now, node)?.volumes ?? []).map(({ path, usableBytes, totalBytes }) => ({
    path,
    usable: valueOr(usableBytes, null),
    total: valueOr(totalBytes, null),
  }))

const listFullPaths = (disks: readonly MeasuredVolume[]): readonly string[] =>
  disks.filter(({ usable, total }) => isDiskFull(usable, total)).map(({ path }) => path)

const countInSyncCopies = ({ partitions }: Survey, broker: number): DiskMeasurement['copies'] => {
  if (!partitions.known) return null
  const hosted = Array.from(partitions.value.rows()).filter(({ replicas }) => replicas.includes(broker))
  return { hosted: hosted.length, alone: hosted.filter(({ isr }) => isr.every((id) => id === broker)).map(formatPartition) }
}

const describeVolume = ({ path, usable, total }: MeasuredVolume): string =>
  usable === null || total === null ? `how full ${path} is was not seen` : `${path} has ${formatBytes(usable)} of ${formatBytes(total)} free`

const describeCopies = (copies: DiskMeasurement['copies']): string => {
  if (copies === null) return 'which replicas other brokers have in sync was not seen'
  const { hosted, alone } = copies
  const text = `other brokers have ${hosted - alone.length} of its ${hosted} partitions in sync`
  return alone.length === 0 ? text : `${text}, but not ${joinTruncated(alone)}`
}

const describeSizes = (all: readonly PathSize[]): string =>
  joinTruncated(
    all.map(({ path, bytes }) => `${path} ${formatBytes(bytes)}`),
    MAX_LISTED_TOPICS,
  )

const describeMeasurement = (measurement: DiskMeasurement): readonly string[] =>
  compact([
    ...measurement.disks.map(describeVolume),
    measurement.unseen === null
      ? `largest topics: ${describeSizes(measurement.topics.map(({ topic: path, bytes }) => ({ path, bytes })))}`
      : `what fills it was not seen: ${measurement.unseen}`,
    measurement.others.length > 0 && `not Kafka's, and never deleted by kdr: ${describeSizes(measurement.others)}`,
    measurement.leftovers !== null && `Kafka would delete ${formatBytes(measurement.leftovers)} itself when it starts`,
    measurement.expiring !== null && measurement.expiring.words,
    describeCopies(measurement.copies),
  ])

export interface DiskStepInputs {
  readonly from: Decision<FailedBroker>
  /** The used fraction from which a disk counts as nearly full. */
  readonly diskUsed: number
}

export const measureBrokerDisk = ({ from, diskUsed }: DiskStepInputs): Decision<DiskMeasurement> =>
  decide<DiskMeasurement>({
    id: 'measure-disk',
    title: 'Measure the disk and find out what fills it',
    why: 'What can make room depends on what is on the disk, and on which replicas other brokers have in sync.',
    aspects: ['members', 'signals'],
    budget: { expected: seconds(5), deadline: minutes(5) },
    resolve: async (world) => {
      const now = await world.survey()
      const { broker, member } = from.value()
      if (!needsDiskSpace(now, broker, diskUsed))
        return { blocked: `no full disk was seen on broker ${broker} (${member}): ${classifyFailure(now, broker).because}`, hint: 'kdr diagnose' }
      const result = await readNodeDiskUsage(world, member, true)
      const diskUsage = 'use' in result ? result.use : null
      const disks = listVolumeSpace(now, member)
      const topics = diskUsage === null ? [] : rankTopicsBySize(diskUsage, listFullPaths(disks))
      return {
        target: {
          broker,
          member,
          disks,
          topics: topics.slice(0, MAX_LISTED_TOPICS),
          leftovers: diskUsage === null ? null : diskUsage.leftovers.reduce((sum, { bytes }) => sum + bytes, 0),
          others: diskUsage?.others ?? [],
          reserved: diskUsage?.reserved ?? [],
          unseen: 'unseen' in result ? result.unseen : null,
          expiring: await suggestShorterRetention(world, now, topics),
          copies: countInSyncCopies(now, broker),
          // A missing permission is reported where the claims are to be grown.
          claims: (await readClaimSizes(world, listBoundClaims(now, member)).catch(() => [])).map(({ claim, bytes }) => ({ claim, bytes })),
        },
      }
    },
    preview: (result) => `broker ${result.broker} (${result.member}): ${describeMeasurement(result).join('; ')}`,
    summary: (result) => describeMeasurement(result).join('; '),
  })

// kdr starts no broker on a disk that is still full: it would die again, and recover its log again at the next start.

/** A smaller part of a disk would be full again too soon. */
const MIN_RESERVED_FRACTION = 0.01

/** ext4 gives the broker what it keeps for root at once, without a restart. */
const adviseOnReservedSpace = ({ reserved, disks }: DiskMeasurement): readonly string[] =>
  reserved
    .filter(({ path, bytes }) => bytes > MIN_RESERVED_FRACTION * (disks.find((disk) => disk.path === path)?.total ?? Number.POSITIVE_INFINITY))
    .map(
      ({ path, bytes }) =>
        `let the broker use most of the ${formatBytes(bytes)} that ${path} keeps for root: tune2fs -m 1 "$(df --output=source ${shellQuote(path)} | tail -n 1)"`,
    )

const adviseOnForeignFiles = ({ others }: DiskMeasurement): readonly string[] =>
  others.length === 0 ? [] : [`delete or move what is not Kafka's: ${joinTruncated(others.map(({ path, bytes }) => `${path} (${formatBytes(bytes)})`))}`]

/** Names the claims that kdr cannot grow, with the reasons; null: it can grow all. */
export const describeFixedSizeClaims = (claims: readonly VolumeClaimSize[]): string | null => {
  const fixed = claims.filter((each) => each.fixed !== null)
  return fixed.length === 0 ? null : fixed.map((each) => `${each.claim}: ${each.fixed}`).join('; ')
}

/** What a person can do, without loss first. While a broker is down, it keeps the records of deleted topics on its disk (LogManager: -stray). */
const describeManualOptions = (measured: DiskMeasurement, claims: readonly VolumeClaimSize[]): string => {
  const { leftovers, expiring } = measured
  const fixed = describeFixedSizeClaims(claims)
  const ways = compact([
    ...adviseOnReservedSpace(measured),
    ...adviseOnForeignFiles(measured),
    leftovers === null && 'while the broker does not run, delete files that end in .deleted and partition folders that end in -delete',
    `grow the disk${fixed === null ? '' : ` (${fixed})`}, or copy all of its data to a larger one`,
  ])
  const later = expiring === null ? '' : `: ${expiring.words} (${expiring.command})`
  return `${ways.join('; or ')}. Then run this again. Once the broker runs, delete topics or lower their retention, else the disk fills up again${later}. These records are lost, so that is your decision`
}

interface FreeSpaceCheckInputs {
  readonly from: Decision<FailedBroker>
  readonly measured: Decision<DiskMeasurement>
  readonly clearing: LeftoverDeletion
}

interface FreeSpaceCheck {
  readonly step: Step
  /** A broker that serves needs a restart all the same: for its failed directory, or for the file system of a grown volume. */
  readonly needsRestart: () => boolean
}

/** Claims that are larger than when the run began. If their free space cannot be measured, only the broker's start shows whether that is enough. */
export const listGrownClaims = ({ claims }: DiskMeasurement, now: readonly VolumeClaimSize[]): readonly string[] =>
  now.filter(({ claim, bytes }) => claims.some((before) => before.claim === claim && before.bytes < bytes)).map(({ claim }) => claim)

export const checkSpaceToStart = ({ from, measured, clearing }: FreeSpaceCheckInputs): FreeSpaceCheck => {
  let restarts = false
  const describeSpace = (now: Survey, claims: readonly VolumeClaimSize[]): string | { readonly full: string } => {
    const { broker, member } = from.value()
    if (getBrokerStatus(now, broker).status === 'up' && !restarts) return `${member} serves, and needs no restart`
    const grown = listGrownClaims(measured.value(), claims)
    const { room, because } = getDiskSpaceStatus(now, broker)
    // A file system that grows with its pod still looks full.
    if (room === 'none' && claims.some(({ pending }) => pending)) return `the file system of ${joinTruncated(grown)} grows when ${member} starts`
    if (room === 'none') return { full: because }
    if (room === 'enough') return `${member} has room to start`
    if (grown.length > 0) return `${joinTruncated(grown)} has been grown`
    if (clearing.freedEnough() === false) return { full: because }
    // The question before the start says what the broker died of, and asks whether there is free space now.
    return `kdr cannot see whether the disk of ${member} has room now: ${because}`
  }
  const step = inspect<{ readonly words: string }>({
    id: 'check-room',
    title: 'Check that there is room to start',
    why: 'A broker writes when it starts. On a full disk it exits again.',
    aspects: ['members'],
    budget: { expected: seconds(3), deadline: minutes(1) },
    resolve: async (world) => {
      const now = await world.survey()
      const { broker, member } = from.value()
      const claims = await readClaimSizes(world, listBoundClaims(now, member)).catch(() => [])
      restarts = isServingWithoutLogDir(now, broker) || claims.some(({ pending }) => pending)
      const found = describeSpace(now, claims)
      if (typeof found === 'string') return { target: { words: found } }
      return { blocked: `kdr found no safe way to make enough room: ${found.full}`, hint: describeManualOptions(measured.value(), claims) }
    },
    summary: (target) => target.words,
  })
  return { step, needsRestart: () => restarts }
}
