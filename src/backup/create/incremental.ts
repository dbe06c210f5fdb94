// Decides between a full and an incremental backup, from the store and the brokers, before kdr writes anything.
// `findFullBackupReason` is pure: it takes facts about the topics and says why an incremental backup would be wrong.
// An unknown fact is also a reason.
import { inChunks } from '../../collections.ts'
import { errorMessage, onKdrError } from '../../errors.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { TopicMetadata } from '../../ports/kafka-backup.ts'
import { formatDuration, type Instant, parseInstant } from '../../units.ts'
import {
  type ArchiveManifest,
  type BackupChainLink,
  createNextStartFinder,
  GAP_REASON_UNDECODABLE,
  type OffsetGap,
  type PartitionBackup,
} from '../format/manifest.ts'
import { createPartitionFinder } from '../format/manifest-index.ts'
import { maxOffset } from '../offsets.ts'
import { listParentCandidates, type ParentBackup } from '../read/catalog.ts'
import { getOriginal } from '../read/links.ts'
import { openArchive } from '../read/read-archive.ts'
import { COMPACTION_CONFIG_KEYS, type CompactionConfig, parseCompactionConfig } from './compaction.ts'
import { createReadPlanRows, type PartitionReadPlan } from './end-offsets.ts'
import {
  type CreateBackupOptions,
  type CreateBackupPorts,
  PARTITIONS_PER_EPOCH_REQUEST,
  TOPICS_PER_CONFIG_REQUEST,
} from './options.ts'

export interface IncrementalFacts {
  /** Every topic of the cluster, also those that the backup leaves out. */
  readonly present: ReadonlySet<string>
  readonly plans: readonly PartitionReadPlan[]
  /** For each partition, the end of the leader epoch in which the parent backup ended (OffsetForLeaderEpoch). */
  readonly epochEnds: ReadonlyMap<string, Known<bigint>>
  /** The compaction settings of topics with records after the parent, by topic. */
  readonly compactionConfigs: ReadonlyMap<string, Known<CompactionConfig>>
  /** For topics that exist now but not in the parent, the last backup of the chain with a topic of that name. */
  readonly former: Known<ReadonlyMap<string, string>>
  readonly now: Instant
}

/** A full backup can still read these records. */
const isRecoverableGap = ({ to, why }: OffsetGap, logStart: bigint): boolean =>
  BigInt(to) > logStart && !why.startsWith(GAP_REASON_UNDECODABLE)

const describeMissingTopicId = ({ topic, topicId }: PartitionReadPlan): string => {
  const cause =
    topicId === null
      ? 'the cluster gives topics no ids (inter.broker.protocol.version before 2.8)'
      : 'the last backup does not have the topic id'
  return `kdr cannot tell whether ${topic} was deleted and recreated since then: ${cause}`
}

/** Why an incremental backup cannot continue this partition; null if it can. */
const findPartitionBreak = (
  before: PartitionBackup,
  plan: PartitionReadPlan,
  epochEnd: Known<bigint> | undefined,
): string | null => {
  const label = formatPartition(plan)
  const end = BigInt(before.end)
  if (before.topicId !== null && plan.topicId !== null && before.topicId !== plan.topicId)
    return `${plan.topic} was deleted and recreated since then`
  if (end > 0n && (before.topicId === null || plan.topicId === null)) return describeMissingTopicId(plan)
  if (plan.problem !== null) return null
  if (plan.highWatermark < end)
    return (
      `${label} was truncated since then: ` +
      `the last backup ends at offset ${end}, the log now ends at ${plan.highWatermark}`
    )
  const gap = before.gaps.find((one) => isRecoverableGap(one, plan.logStart))
  if (gap !== undefined)
    return `the last backup lacks offsets ${gap.from} to ${gap.to} of ${label}, which the cluster still has`
  // Expired records are gone from the topic as well, so they are no reason for a full backup.
  if (end === 0n || plan.logStart > end) return null
  if (epochEnd === undefined || !epochEnd.known)
    return `kdr cannot tell whether ${label} was truncated since then: ${epochEnd?.why ?? 'no answer'}`
  if (epochEnd.value < end)
    return (
      `${label} was truncated since then: ` +
      `leader epoch ${before.leaderEpoch} ends at offset ${epochEnd.value}, the last backup at ${end}`
    )
  return null
}

const findTombstoneRisk = (
  parent: ArchiveManifest,
  topic: string,
  cleaning: Known<CompactionConfig> | undefined,
  now: Instant,
): string | null => {
  if (cleaning === undefined) return null
  if (!cleaning.known) return `kdr cannot tell whether ${topic} is compacted: ${cleaning.why}`
  const age = now - parseInstant(parent.backup_date)
  if (!cleaning.value.compacted || age < cleaning.value.deleteRetention) return null
  return (
    `${topic} is compacted and the last backup is ${formatDuration(age)} old: ` +
    `Kafka keeps tombstones only ${formatDuration(cleaning.value.deleteRetention)}, so deletes may be missing`
  )
}

const countPartitionsByTopic = (rows: readonly { readonly topic: string }[]): ReadonlyMap<string, number> => {
  const topics = new Map<string, number>()
  for (const { topic } of rows) topics.set(topic, (topics.get(topic) ?? 0) + 1)
  return topics
}

/**
 * Why the backup after `parent` has to be full; null if an incremental one is right. Deleted and new topics are no
 * reason.
 */
export const findFullBackupReason = (
  parent: ArchiveManifest,
  { present, plans, epochEnds, compactionConfigs, former, now }: IncrementalFacts,
): string | null => {
  if (!former.known) return `kdr cannot tell whether the chain had a new topic before: ${former.why}`
  for (const [topic, name] of former.value)
    return `${topic} is in ${name}, was then deleted, and exists again: a chain can have only one topic of each name`
  const [before, current] = [countPartitionsByTopic(parent.partitions), countPartitionsByTopic(plans)]
  for (const topic of before.keys())
    if (!current.has(topic) && present.has(topic)) return `${topic} is in the last backup, but this one leaves it out`
  const findInParent = createPartitionFinder(parent.partitions)
  for (const plan of plans) {
    const previous = findInParent(plan)
    const why = previous === undefined ? null : findPartitionBreak(previous, plan, epochEnds.get(formatPartition(plan)))
    if (why !== null) return why
  }
  for (const [topic, count] of before) {
    const planned = current.get(topic)
    if (planned === undefined) continue
    if (planned !== count) return `${topic} has ${planned} partitions now and had ${count}`
    const risk = findTombstoneRisk(parent, topic, compactionConfigs.get(topic), now)
    if (risk !== null) return risk
  }
  return null
}

/** The plans of an incremental backup: each partition begins where the parent ended. */
export const planIncrementalReads = (
  parent: ArchiveManifest,
  plans: readonly PartitionReadPlan[],
): readonly PartitionReadPlan[] => {
  const findInParent = createPartitionFinder(parent.partitions)
  const findNextStart = createNextStartFinder(parent)
  const since = parseInstant(parent.backup_date)
  const next = createReadPlanRows()
  for (const plan of plans) {
    const before = findInParent(plan)
    if (before === undefined) next.push(plan)
    else {
      const start = BigInt(findNextStart(before))
      next.push(
        plan.problem === null
          ? { ...plan, start, end: maxOffset(plan.end, start), since }
          : { ...plan, logStart: start, start, end: start, highWatermark: start },
      )
    }
  }
  return next.list()
}

export interface BackupTypeChoice {
  readonly type: 'full' | 'incremental'
  readonly plans: readonly PartitionReadPlan[]
  readonly chain: BackupChainLink
  readonly since: string | null
  readonly forcedFull: string | null
  /** For an incremental backup, why it does not continue the newest one. */
  readonly passedOver: string | null
}

interface BackupSourceState {
  readonly clusterId: string | null
  readonly topics: readonly TopicMetadata[]
  readonly plans: readonly PartitionReadPlan[]
}

/** A possible parent, and the plans of a full backup now. */
interface ParentComparison {
  readonly parent: ArchiveManifest
  readonly plans: readonly PartitionReadPlan[]
}

function* listParentEpochs({
  parent,
  plans,
}: ParentComparison): Generator<TopicPartition & { readonly epoch: number }> {
  const findInParent = createPartitionFinder(parent.partitions)
  for (const { topic, partition, problem } of plans) {
    const epoch = findInParent({ topic, partition })?.leaderEpoch
    if (epoch !== undefined && problem === null) yield { topic, partition, epoch }
  }
}

const readParentEpochEnds = async ({ kafka }: CreateBackupPorts, comparison: ParentComparison, signal: AbortSignal) => {
  const ends = new Map<string, Known<bigint>>()
  for (const rows of inChunks(listParentEpochs(comparison), PARTITIONS_PER_EPOCH_REQUEST))
    for (const answer of await kafka.endOfEpoch(rows, signal)) ends.set(formatPartition(answer), answer.endOffset)
  return ends
}

/** The compaction settings of topics with records after the parent. In the others, no delete can be missing. */
const readCompactionConfigs = async (
  { kafka }: CreateBackupPorts,
  { parent, plans }: ParentComparison,
  signal: AbortSignal,
) => {
  const findInParent = createPartitionFinder(parent.partitions)
  const grown = new Set(
    plans.flatMap((plan) => (plan.end > BigInt(findInParent(plan)?.end ?? plan.end) ? [plan.topic] : [])),
  )
  const found = new Map<string, Known<CompactionConfig>>()
  for (const names of inChunks(grown, TOPICS_PER_CONFIG_REQUEST)) {
    const answers = await kafka.configs('topic', names, COMPACTION_CONFIG_KEYS, signal)
    for (const name of names) found.set(name, parseCompactionConfig(answers.get(name)))
  }
  return found
}

/**
 * For each planned topic that the parent lacks, the last earlier backup of the chain with a topic of that name. Reads
 * only as many manifests as needed.
 */
const findFormerTopics = async (
  { store }: CreateBackupPorts,
  { parent, plans }: ParentComparison,
  signal: AbortSignal,
) => {
  const before = new Set(parent.partitions.map(({ topic }) => topic))
  const fresh = new Set(plans.map(({ topic }) => topic).filter((topic) => !before.has(topic)))
  const found = new Map<string, string>()
  for (let link = parent.chain.parent; link !== null && fresh.size > found.size; ) {
    const { manifest } = await openArchive(store, link.name, null, signal)
    for (const { topic } of manifest.partitions)
      if (fresh.has(topic) && !found.has(topic)) found.set(topic, manifest.name)
    link = manifest.chain.parent
  }
  return known(found, store.location)
}

const buildNextLink = ({ backupManifest }: ParentBackup): BackupChainLink => ({
  id: backupManifest.chain.id,
  sequence: backupManifest.chain.sequence + 1,
  parent: getOriginal(backupManifest),
})

/** Why an incremental backup cannot continue `parent`; null if it can. */
const checkParent = async (
  ports: CreateBackupPorts,
  { manifest: parent }: ParentBackup,
  { topics, plans }: BackupSourceState,
  signal: AbortSignal,
) =>
  findFullBackupReason(parent, {
    present: new Set(topics.map(({ name }) => name)),
    plans,
    epochEnds: await readParentEpochEnds(ports, { parent, plans }, signal),
    compactionConfigs: await readCompactionConfigs(ports, { parent, plans }, signal),
    former: await findFormerTopics(ports, { parent, plans }, signal).catch(
      onKdrError(signal, (error) => unknown(errorMessage(error), ports.store.location)),
    ),
    now: ports.clock.now(),
  })

/**
 * Finds the backup to continue: the one with most of the requested topics, and the newest of several. `why` says why
 * the search skipped the newest backup or found none; null if it took the newest or the store has none.
 */
const findParent = async (
  ports: CreateBackupPorts,
  clusterId: string,
  source: BackupSourceState,
  signal: AbortSignal,
) => {
  const requested = new Set(source.plans.map(({ topic }) => topic))
  let best: { readonly parent: ParentBackup; readonly covered: number } | null = null
  let why: string | null = null
  for await (const parent of listParentCandidates(ports.store, clusterId, signal, ports.cache)) {
    if (typeof parent === 'string') {
      why ??= parent
      continue
    }
    const covered = parent.manifest.topics.filter((topic) => requested.has(topic)).length
    if (requested.size > 0 && covered <= (best?.covered ?? 0)) continue
    const objection = await checkParent(ports, parent, source, signal)
    if (objection === null) best = { parent, covered }
    else why ??= `${parent.backupManifest.name}: ${objection}`
    if (best !== null && best.covered === requested.size) break
  }
  return { parent: best?.parent ?? null, why }
}

/**
 * Chooses the type and the chain. With `auto` and no chain of these topics, `forcedFull` is null: the operator expects
 * a full backup then.
 */
export const chooseBackupType = async (
  options: Pick<CreateBackupOptions, 'type'>,
  ports: CreateBackupPorts,
  source: BackupSourceState,
  signal: AbortSignal,
): Promise<BackupTypeChoice> => {
  const { clusterId, plans } = source
  const full = (forcedFull: string | null): BackupTypeChoice => {
    const chain = { id: ports.clock.randomHex(8), sequence: 0, parent: null }
    return { type: 'full', plans, chain, since: null, forcedFull, passedOver: null }
  }
  if (options.type === 'full') return full(null)
  if (clusterId === null) return full('the cluster has no id, so kdr cannot recognise its earlier backups')
  const { parent, why } = await findParent(ports, clusterId, source, signal)
  if (parent === null)
    return full(
      why ?? (options.type === 'auto' ? null : 'the store has no backup of this cluster with any of these topics'),
    )
  const incremental = planIncrementalReads(parent.manifest, plans)
  return {
    type: 'incremental',
    plans: incremental,
    chain: buildNextLink(parent),
    since: parent.manifest.backup_date,
    forcedFull: null,
    passedOver: why,
  }
}
