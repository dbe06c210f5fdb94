// Decides between a full and an incremental backup, from the store and the brokers, before kdr writes anything.
// `judgeIncrement` is pure: it takes facts about the topics and says which ones an incremental backup cannot continue.
// An unknown fact is also a reason. Such a topic begins again inside the chain, and the others go on.
import { inChunks, omitUndefined } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import type { Known } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { TopicMetadata } from '../../ports/kafka-backup.ts'
import { formatDuration, type Instant, minutes, parseInstant } from '../../units.ts'
import {
  type ArchiveManifest,
  type BackupChainLink,
  createNextStartFinder,
  GAP_REASON_POSTPONED,
  GAP_REASON_UNDECODABLE,
  GAP_REASON_UNREAD,
  isGapBackupFault,
  isPostponedGap,
  type OffsetGap,
  type PartitionBackup,
  type TopicRestart,
} from '../format/manifest.ts'
import { buildPartitionIndex, createPartitionFinder } from '../format/manifest-index.ts'
import { maxOffset } from '../offsets.ts'
import { listParentCandidates, type ParentBackup } from '../read/catalog.ts'
import { getOriginal } from '../read/links.ts'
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
  readonly now: Instant
}

/** kdr can still read these records if it begins the topic again. */
const isRecoverableGap = (gap: OffsetGap, logStart: bigint): boolean =>
  BigInt(gap.to) > logStart && !gap.why.startsWith(GAP_REASON_UNDECODABLE) && !isPostponedGap(gap)

/** The date of the last backup that read this partition. */
const getLastReadDate = (parent: ArchiveManifest, { gaps }: PartitionBackup): string =>
  gaps.findLast(isPostponedGap)?.why.split(GAP_REASON_POSTPONED)[1] ?? parent.backup_date

const describeMissingTopicId = ({ topic, topicId }: PartitionReadPlan): string => {
  const cause =
    topicId === null
      ? 'the cluster gives topics no ids (inter.broker.protocol.version before 2.8)'
      : 'the last backup does not have the topic id'
  return `kdr cannot tell whether ${topic} was deleted and recreated since then: ${cause}`
}

const describeRecoverableGap = (at: TopicPartition, { from, to }: OffsetGap): string =>
  `the last backup lacks offsets ${from} to ${to} of ${formatPartition(at)}, which the cluster still has`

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
  if (gap !== undefined) return describeRecoverableGap(plan, gap)
  // Expired records are gone from the topic as well, so they are no reason to begin it again.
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
  lastRead: string,
  topic: string,
  cleaning: Known<CompactionConfig> | undefined,
  now: Instant,
): string | null => {
  if (cleaning === undefined) return null
  if (!cleaning.known) return `kdr cannot tell whether ${topic} is compacted: ${cleaning.why}`
  const age = now - parseInstant(lastRead)
  if (!cleaning.value.compacted || age < cleaning.value.deleteRetention) return null
  return (
    `${topic} is compacted and the last backup is ${formatDuration(age)} old: ` +
    `Kafka keeps tombstones only ${formatDuration(cleaning.value.deleteRetention)}, so deletes may be missing`
  )
}

/** The topics that cannot go on, each with its first reason. New topics and new partitions simply begin. */
const findTopicRestarts = (
  parent: ArchiveManifest,
  { plans, epochEnds, compactionConfigs, now }: IncrementalFacts,
): ReadonlyMap<string, string> => {
  const findInParent = createPartitionFinder(parent.partitions)
  const planned = buildPartitionIndex(plans)
  const restarts = new Map<string, string>()
  for (const plan of plans) {
    const { topic } = plan
    const before = restarts.has(topic) ? undefined : findInParent(plan)
    if (before === undefined) continue
    const why =
      findPartitionBreak(before, plan, epochEnds.get(formatPartition(plan))) ??
      findTombstoneRisk(getLastReadDate(parent, before), topic, compactionConfigs.get(topic), now)
    if (why !== null) restarts.set(topic, why)
  }
  for (const { topic, partition } of parent.partitions)
    if (
      !restarts.has(topic) &&
      planned.indexOf({ topic, partition }) < 0 &&
      planned.indexOf({ topic, partition: 0 }) >= 0
    )
      restarts.set(topic, `${topic} has fewer partitions than in the last backup`)
  return restarts
}

/**
 * A partition that the parent could not read, and for which it has no position: earlier backups of the chain may lack
 * records, too. Only a full backup makes the chain complete again.
 */
const findLostPosition = (parent: ArchiveManifest, plans: readonly PartitionReadPlan[]): string | null => {
  const findInParent = createPartitionFinder(parent.partitions)
  for (const plan of parent.status === 'complete' ? [] : plans) {
    const gap = findInParent(plan)?.gaps.find((one) => one.why.startsWith(GAP_REASON_UNREAD))
    if (plan.problem === null && gap !== undefined && isRecoverableGap(gap, plan.logStart))
      return describeRecoverableGap(plan, gap)
  }
  return null
}

export interface IncrementVerdict {
  /** Why the backup has to be full; null if an incremental one is right. */
  readonly full: string | null
  readonly restarts: readonly TopicRestart[]
  /** What the parent lacks: nothing, only metadata, records that this backup reads, or records that stay lost. */
  readonly parentLacks: 'nothing' | 'metadata' | 'readable records' | 'lost records'
}

/** Deleted and new topics are no reason for a full backup. It takes one if no topic of the parent can go on. */
export const judgeIncrement = (parent: ArchiveManifest, facts: IncrementalFacts): IncrementVerdict => {
  const planned = new Set(facts.plans.map(({ topic }) => topic))
  const restarts = findTopicRestarts(parent, facts)
  const goesOn = (topic: string): boolean => planned.has(topic) && !restarts.has(topic)
  const leftOut = parent.topics.find((topic) => !planned.has(topic) && facts.present.has(topic))
  const [firstRestart = null] = restarts.values()
  const full =
    leftOut === undefined
      ? ((parent.topics.some(goesOn) ? null : firstRestart) ?? findLostPosition(parent, facts.plans))
      : `${leftOut} is in the last backup, but this one leaves it out`
  let parentLacks: IncrementVerdict['parentLacks'] = parent.status === 'complete' ? 'nothing' : 'metadata'
  for (const { topic, gaps } of parentLacks === 'nothing' ? [] : parent.partitions)
    for (const gap of gaps.filter(isGapBackupFault))
      if (goesOn(topic) && !isPostponedGap(gap)) parentLacks = 'lost records'
      else if (parentLacks === 'metadata') parentLacks = 'readable records'
  return { full, restarts: Array.from(restarts, ([topic, why]) => ({ topic, why })), parentLacks }
}

/** The plan of a partition that did not answer. The next backup can read on from it, unless the parent has a gap there. */
const postponeRead = (parent: ArchiveManifest, before: PartitionBackup, plan: PartitionReadPlan, start: bigint) => {
  const hasGap = before.gaps.some((gap) => isGapBackupFault(gap) && isRecoverableGap(gap, -1n))
  const problem = hasGap ? plan.problem : `${plan.problem}${GAP_REASON_POSTPONED}${getLastReadDate(parent, before)}`
  const { leaderEpoch } = before
  return { ...plan, problem, leaderEpoch, logStart: start, start, end: start, highWatermark: start }
}

/** The plans of an incremental backup: each partition begins where the parent ended, unless its topic begins again. */
export const planIncrementalReads = (
  parent: ArchiveManifest,
  plans: readonly PartitionReadPlan[],
  restarts: readonly TopicRestart[] = [],
): readonly PartitionReadPlan[] => {
  const findInParent = createPartitionFinder(parent.partitions)
  const findNextStart = createNextStartFinder(parent)
  const restarted = new Set(restarts.map(({ topic }) => topic))
  const since = parseInstant(parent.backup_date)
  const next = createReadPlanRows()
  for (const plan of plans) {
    const before = restarted.has(plan.topic) ? undefined : findInParent(plan)
    if (before === undefined) next.push(plan)
    else {
      const start = BigInt(findNextStart(before))
      next.push(
        plan.problem === null
          ? { ...plan, start, end: maxOffset(plan.end, start), since }
          : postponeRead(parent, before, plan, start),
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
  /** What the manifest says about the link to the parent. */
  readonly link: Pick<ArchiveManifest, 'restarts' | 'mends_parent'>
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
    const before = findInParent({ topic, partition })
    if (before !== undefined && before.end !== '0' && problem === null)
      yield { topic, partition, epoch: before.leaderEpoch }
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

const buildNextLink = ({ backupManifest }: ParentBackup): BackupChainLink => ({
  id: backupManifest.chain.id,
  sequence: backupManifest.chain.sequence + 1,
  parent: getOriginal(backupManifest),
})

/** A broker that restarts answers again within this time. */
const MAX_DOUBT_MS = minutes(1)

/** Throws `parent-unknown` if a process that makes many backups should rather try again than read a topic again. */
const checkParent = async (
  ports: CreateBackupPorts,
  { manifest: parent }: ParentBackup,
  { topics, plans }: BackupSourceState,
  signal: AbortSignal,
): Promise<IncrementVerdict> => {
  const epochEnds = await readParentEpochEnds(ports, { parent, plans }, signal)
  const compactionConfigs = await readCompactionConfigs(ports, { parent, plans }, signal)
  const [present, now] = [new Set(topics.map(({ name }) => name)), ports.clock.now()]
  const verdict = judgeIncrement(parent, { present, plans, epochEnds, compactionConfigs, now })
  const [restart] = verdict.restarts
  const mayWait = ports.cache !== undefined && now - parseInstant(parent.backup_date) < MAX_DOUBT_MS
  if (
    restart !== undefined &&
    mayWait &&
    [...epochEnds.values(), ...compactionConfigs.values()].some((one) => !one.known)
  )
    throw new KdrError(`kdr cannot continue ${parent.name} yet: ${restart.why}`, {
      code: 'parent-unknown',
      exit: 'unknown',
      hint: `kdr tries again, and reads ${restart.topic} from its beginning after ${formatDuration(MAX_DOUBT_MS)}`,
    })
  return verdict
}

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
  let best: { readonly parent: ParentBackup; readonly verdict: IncrementVerdict; readonly covered: number } | null =
    null
  let why: string | null = null
  for await (const parent of listParentCandidates(ports.store, clusterId, signal, ports.cache)) {
    if (typeof parent === 'string') {
      why ??= parent
      continue
    }
    const covered = parent.manifest.topics.filter((topic) => requested.has(topic)).length
    if (requested.size > 0 && covered <= (best?.covered ?? 0)) continue
    const verdict = await checkParent(ports, parent, source, signal)
    if (verdict.full === null) best = { parent, verdict, covered }
    else why ??= `${parent.backupManifest.name}: ${verdict.full}`
    if (best !== null && best.covered === requested.size) break
  }
  return { best, why }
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
    return { type: 'full', plans, chain, since: null, forcedFull, passedOver: null, link: {} }
  }
  if (options.type === 'full') return full(null)
  if (clusterId === null) return full('the cluster has no id, so kdr cannot recognise its earlier backups')
  const { best, why } = await findParent(ports, clusterId, source, signal)
  if (best === null)
    return full(
      why ?? (options.type === 'auto' ? null : 'the store has no backup of this cluster with any of these topics'),
    )
  const { parent, verdict } = best
  const { restarts, parentLacks } = verdict
  // Only a process that goes on for months says so for metadata: the field shuts an older kdr out.
  const mends = parentLacks === 'readable records' || (parentLacks === 'metadata' && ports.cache !== undefined)
  return {
    type: 'incremental',
    plans: planIncrementalReads(parent.manifest, plans, restarts),
    chain: buildNextLink(parent),
    since: parent.manifest.backup_date,
    forcedFull: null,
    passedOver: why,
    link: omitUndefined({ restarts: restarts.length === 0 ? undefined : restarts, mends_parent: mends || undefined }),
  }
}
