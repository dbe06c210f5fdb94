// Decides between a full and an incremental backup, before kdr writes anything. For each earlier backup that the new
// one could continue (a possible parent), it collects facts from the store and the brokers. `judgeIncrement` in
// incremental.ts then judges these facts.
//
// A read plan says which offsets of one partition the backup reads.
//
// A topic restarts if the backup cannot continue it, and reads it from its beginning again. `kdr protect` is the
// process that makes a backup every few seconds. Only it passes `ports.cache`, which is how this file recognises it.
import { inChunks, omitUndefined } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import type { Known } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import { forEachConcurrently } from '../../ports/async.ts'
import type { TopicMetadata } from '../../ports/kafka-backup.ts'
import { formatDuration, minutes, parseInstant } from '../../units.ts'
import { listParentCandidates, type ParentCandidate, type ParentSearch } from '../choose/parents.ts'
import { compareLogs, type EarlierLog } from '../continuation/compare-logs.ts'
import {
  type ArchiveManifest,
  type BackupChainLink,
  createNextStartFinder,
  type PartitionBackup,
} from '../format/manifest.ts'
import { createPartitionFinder } from '../format/manifest-index.ts'
import { maxOffset } from '../format/offsets.ts'
import type { ParentBackup } from '../read/catalog.ts'
import { getGeneration } from '../read/chain-ids.ts'
import { getOriginal } from '../read/links.ts'
import { COMPACTION_CONFIG_KEYS, type CompactionConfig, parseCompactionConfig } from './compaction.ts'
import type { PartitionReadPlan } from './end-offsets.ts'
import {
  findTombstoneRisk,
  type IncrementalFacts,
  type IncrementVerdict,
  isRecoverableGap,
  judgeIncrement,
  planIncrementalReads,
} from './incremental.ts'
import { findTopicsToSkip, skipPartitions, skipTopics } from './loading-topics.ts'
import { type CreateBackupOptions, type CreateBackupPorts, TOPICS_PER_CONFIG_REQUEST } from './options.ts'
import { hasEveryOffset, isOffsetReadable } from './probe-log.ts'

export interface BackupTypeChoice {
  readonly type: 'full' | 'incremental'
  /** How far to read each partition. */
  readonly plans: readonly PartitionReadPlan[]
  readonly chain: BackupChainLink
  /** The date of the parent backup, or null for a full backup. */
  readonly since: string | null
  /** Why the backup is full, although an incremental one was asked for or could be expected. */
  readonly forcedFull: string | null
  /** For an incremental backup, why it does not continue the newest one. */
  readonly passedOver: string | null
  /**
   * The manifest's fields about the parent: which topics begin again, and whether this backup has everything that an
   * incomplete parent lacked.
   */
  readonly link: Pick<ArchiveManifest, 'restarts' | 'mends_parent'>
}

interface BackupSourceState {
  readonly clusterId: string | null
  readonly topics: readonly TopicMetadata[]
  readonly plans: readonly PartitionReadPlan[]
  /** The topics that a restore is loading. */
  readonly loading: ReadonlySet<string>
}

/** The manifest of a possible parent, and the read plans that a full backup would have now. */
interface ParentComparison {
  readonly parent: ArchiveManifest
  readonly plans: readonly PartitionReadPlan[]
}

/**
 * Compares the logs that still have their topic ids with the parent. A rollback restarts its node, so kdr protect
 * fetches a log's last batch again only after it has connected again.
 */
const compareWithParent = async (
  ports: CreateBackupPorts,
  { manifest, chain }: ParentCandidate,
  plans: readonly PartitionReadPlan[],
  signal: AbortSignal,
) => {
  const { cache } = ports
  const key = `${manifest.chain.id} ${ports.backup.countConnections?.()}`
  const due = cache?.comparedLogs?.key === key ? cache.comparedLogs.unsettled : null
  const isDue = (log: EarlierLog | PartitionReadPlan) => due === null || (due.size > 0 && due.has(formatPartition(log)))

  const findInParent = createPartitionFinder(manifest.partitions)
  const [logs, unsettled] = [[] as EarlierLog[], new Set<string>()]
  for (const plan of plans) {
    const { topic, partition, topicId, logStart, highWatermark, leaderEpoch, problem } = plan
    const before = findInParent(plan)
    if (problem !== null && isDue(plan)) unsettled.add(formatPartition(plan))
    if (problem !== null || before?.topicId !== topicId || topicId === null) continue
    // Expired records are gone from the topic as well, so they are no reason to begin it again.
    const [end, epoch] = [BigInt(before.end), before.leaderEpoch]
    if (end > 0n && logStart <= end)
      logs.push({ topic, partition, topicId, logStart, end, epoch, now: { highWatermark, leaderEpoch } })
  }

  const compared = await compareLogs(ports, logs, { manifest, chain, isDue }, signal)
  // A log with a loss stays unsettled too, because this backup may still fail.
  for (const log of logs) if (compared.get(log)?.kind !== 'continues') unsettled.add(formatPartition(log))
  if (cache !== undefined) cache.comparedLogs = { key, unsettled }
  return compared
}

/**
 * Returns the compaction settings of the topics that have got new records since the parent. The other topics have got
 * no tombstones, so the backup cannot miss any there.
 */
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

const PARALLEL_PROBES = 8

/** Returns the partitions of the parent for which `test` holds. Partitions that did not answer are not tested. */
const probePartitions = async (
  { parent, plans }: ParentComparison,
  test: (before: PartitionBackup, plan: PartitionReadPlan) => Promise<boolean>,
): Promise<ReadonlySet<string>> => {
  const findInParent = createPartitionFinder(parent.partitions)
  const found = new Set<string>()
  await forEachConcurrently(plans, PARALLEL_PROBES, async (plan) => {
    const before = plan.problem === null ? findInParent(plan) : undefined
    if (before !== undefined && (await test(before, plan))) found.add(formatPartition(plan))
  })
  return found
}

/**
 * Returns the partitions whose gaps in the parent are still unreadable, so that reading the topic again would not help.
 * A gap of length zero does not count: it only notes that records might be missing, and reading again settles that.
 */
const findUnreadablePartitions = ({ backup }: CreateBackupPorts, comparison: ParentComparison, signal: AbortSignal) =>
  probePartitions(comparison, async ({ gaps }, plan) => {
    const recoverable = gaps.filter((gap) => isRecoverableGap(gap, plan.logStart))
    for (const { from, to } of recoverable)
      if (from === to || (await isOffsetReadable({ backup, at: plan, signal }, maxOffset(BigInt(from), plan.logStart))))
        return false
    return recoverable.length > 0
  })

/**
 * Returns the partitions whose parent backup is so old that Kafka may have deleted tombstones since, but which in fact
 * still have every offset. This check reads the new records an extra time. Without it, one slow backup of kdr protect
 * would make the next one copy the whole topic, which would make that one slow too.
 */
const findUncompactedPartitions = (
  { backup }: CreateBackupPorts,
  comparison: ParentComparison,
  facts: IncrementalFacts,
  signal: AbortSignal,
) => {
  const { parent } = comparison
  const findNextStart = createNextStartFinder(parent)
  return probePartitions(
    comparison,
    async (before, plan) =>
      findTombstoneRisk(parent, before, facts) !== null &&
      hasEveryOffset({ backup, at: plan, signal }, BigInt(findNextStart(before)), plan.end),
  )
}

const buildNextLink = ({ backupManifest }: ParentBackup): BackupChainLink => ({
  id: backupManifest.chain.id,
  sequence: backupManifest.chain.sequence + 1,
  parent: getOriginal(backupManifest),
})

const NO_PARTITIONS: ReadonlySet<string> = new Set()

interface CheckedParent {
  readonly verdict: IncrementVerdict
  /** The read plans for which the verdict was made. */
  readonly plans: readonly PartitionReadPlan[]
}

/** How long kdr protect waits for a broker that does not answer. A restart takes less. */
const MAX_DOUBT_MS = minutes(1)

/**
 * Collects the facts about one possible parent, and judges whether a backup can continue it. In kdr protect, this
 * throws `parent-unknown` if a broker has not answered for only a short time, because retrying the backup costs less
 * than reading a topic again from its start.
 */
const checkParent = async (
  ports: CreateBackupPorts,
  candidate: ParentCandidate,
  source: BackupSourceState,
  signal: AbortSignal,
): Promise<CheckedParent> => {
  const parent = candidate.manifest
  const wanted = skipTopics(source.plans, await findTopicsToSkip(ports, parent, source, signal))
  const logs = await compareWithParent(ports, candidate, wanted, signal)
  const unread = new Set([...logs.values()].flatMap((log) => (log.kind === 'unread' ? log.part : [])))
  // The backup must read nothing of such a log: a new last batch would hide a rollback from every later comparison.
  const explainUncompared = (plan: PartitionReadPlan) => {
    const log = logs.get(plan)
    return log?.kind === 'unread' && log.part === 'records' ? log.why : null
  }
  const plans = unread.has('records') ? skipPartitions(wanted, explainUncompared) : wanted
  const comparison = { parent, plans }
  const compactionConfigs = await readCompactionConfigs(ports, comparison, signal)
  const unreadable =
    parent.status === 'complete' ? NO_PARTITIONS : await findUnreadablePartitions(ports, comparison, signal)
  const [present, now] = [new Set(source.topics.map(({ name }) => name)), ports.clock.now()]
  const continuous = ports.cache !== undefined
  const facts = {
    present,
    plans,
    logs,
    compactionConfigs,
    now,
    continuous,
    loading: source.loading,
    unreadable,
  }

  // A restart with `same_log` is not due to a truncation or a recreation. It may only be a precaution against missed
  // tombstones, which a look at the log can rule out. That also replaces the settings while ZooKeeper is down.
  const lacksSettings = [...compactionConfigs.values()].some((one) => !one.known)
  let verdict = judgeIncrement(parent, facts)
  if ((continuous || lacksSettings) && verdict.restarts.some(({ same_log }) => same_log)) {
    const uncompacted = await findUncompactedPartitions(ports, comparison, facts, signal)
    verdict = judgeIncrement(parent, { ...facts, uncompacted })
  }

  const [restart] = verdict.restarts
  const mayWait = continuous && Math.abs(now - parseInstant(parent.backup_date)) < MAX_DOUBT_MS
  const lacksAnswer = unread.has('epoch') || lacksSettings
  if (restart !== undefined && mayWait && lacksAnswer)
    throw new KdrError(`kdr cannot continue ${parent.name} yet: ${restart.why}`, {
      code: 'parent-unknown',
      exit: 'unknown',
      hint: `kdr tries again, and reads ${restart.topic} from its beginning after ${formatDuration(MAX_DOUBT_MS)}`,
    })
  return { verdict, plans }
}

/**
 * Finds the backup to continue: the one that has most of the requested topics, and among equals the newest. `why` says
 * why the search skipped the newest backup or found none. It is null if the search took the newest, or the store has no
 * backup.
 */
const findParent = async (
  ports: CreateBackupPorts,
  search: ParentSearch,
  source: BackupSourceState,
  signal: AbortSignal,
) => {
  const requested = new Set(source.plans.map(({ topic }) => topic))
  let best: (CheckedParent & { readonly parent: ParentBackup; readonly covered: number }) | null = null
  let why: string | null = null
  for await (const parent of listParentCandidates(ports, search, signal)) {
    if (typeof parent === 'string') {
      why ??= parent
      continue
    }
    const covered = parent.manifest.topics.filter((topic) => requested.has(topic)).length
    // Checking a parent needs requests to the brokers, so skip one that has no more of the topics than the best so far.
    if (requested.size > 0 && covered <= (best?.covered ?? 0)) continue
    const { verdict, plans } = await checkParent(ports, parent, source, signal)
    if (verdict.full === null) best = { parent, verdict, plans, covered }
    else why ??= `${parent.backupManifest.name}: ${verdict.full}`
    // A chain of the whole cluster, which has a generation above 0, lacks only the topics that are newer than its last
    // backup.
    if (best !== null && (best.covered === requested.size || getGeneration(best.parent.backupManifest) > 0)) break
  }
  return { best, why }
}

/**
 * Decides whether the new backup is full or incremental, and which chain it belongs to. If the type is `auto` and these
 * topics have no chain yet, `forcedFull` is null, because the operator expects a full backup then.
 */
export const chooseBackupType = async (
  options: Pick<CreateBackupOptions, 'type' | 'topics' | 'encryption'>,
  ports: CreateBackupPorts,
  source: BackupSourceState,
  signal: AbortSignal,
): Promise<BackupTypeChoice> => {
  const { clusterId } = source
  const chooseFull = (forcedFull: string | null): BackupTypeChoice => {
    const chain = { id: ports.clock.randomHex(8), sequence: 0, parent: null }
    const plans = skipTopics(source.plans, source.loading)
    return { type: 'full', plans, chain, since: null, forcedFull, passedOver: null, link: {} }
  }

  if (options.type === 'full') return chooseFull(null)
  if (clusterId === null) return chooseFull('the cluster has no id, so kdr cannot recognise its earlier backups')

  const search = { clusterId, encryption: options.encryption, isWhole: options.topics.length === 0 }
  const { best, why } = await findParent(ports, search, source, signal)
  if (best === null)
    return chooseFull(
      why ?? (options.type === 'auto' ? null : 'the store has no backup of this cluster with any of these topics'),
    )

  const { parent, verdict, plans } = best
  const { restarts, parentLacks } = verdict
  // `mends_parent` says that this backup has everything that its incomplete parent lacked.
  const mends = parentLacks === 'readable records' || parentLacks === 'metadata'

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
