// Checks whether a cluster has changed since its last backup. If not, that backup still restores the present moment,
// and kdr protect needs no new one. The check compares two digests: first of the high watermarks, which is enough to
// notice a busy cluster, and then of the metadata and the group offsets.
import { createHash } from 'node:crypto'
import { inChunks } from '../../collections.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import type { KafkaBackupReader, TopicMetadata } from '../../ports/kafka-backup.ts'
import { createLeaderOffsetReader, LIST_OFFSETS_CHUNK_SIZE } from '../../survey/replica-details.ts'
import { type Millis, minutes } from '../../units.ts'
import type { BackupPlan } from '../create/backup-plan.ts'
import { captureClusterMetadata } from '../create/cluster-metadata.ts'
import { getTombstoneLife } from '../create/compaction.ts'
import { readGroupsForBackup } from '../create/consumer-groups.ts'
import type { PartitionReadPlan } from '../create/end-offsets.ts'
import type { BackupContext } from '../create/options.ts'
import { selectTopicsToBackUp } from '../read/topic-selection.ts'

/**
 * Even an idle cluster gets a backup this often, so that a reader of the backup store can see that the backups still
 * run.
 */
const IDLE_BACKUP_INTERVAL_MS = minutes(10)

/** Digests of a cluster's state. `logs` covers the high watermarks, and `contents` the metadata and the groups. */
export interface ClusterFingerprint {
  readonly logs: string
  readonly contents: string
  /** The age at which a new backup is due, even if nothing has changed. */
  readonly maxAge: Millis
}

type LogEnd = Pick<PartitionReadPlan, 'topic' | 'partition' | 'topicId' | 'leaderEpoch' | 'highWatermark'>

/** After a new connection, the same offsets may have other records (see continuation/stored-batches.ts). */
const createLogsDigest = (clusterId: string | null, backup: KafkaBackupReader) => {
  const hash = createHash('sha256').update(`${clusterId} ${backup.countConnections?.()}`)
  return {
    add: (ends: readonly LogEnd[]): void =>
      void hash.update(
        ends
          .map((end) => `${end.topic} ${end.topicId} ${end.partition} ${end.leaderEpoch} ${end.highWatermark}\n`)
          .join(''),
      ),
    end: () => hash.digest('hex'),
  }
}

const digestContents = ({ metadata, groups }: Pick<BackupPlan, 'metadata' | 'groups'>): string => {
  // Sort the ACLs, because each broker lists them in a different order.
  const sorted = { ...metadata, acls: metadata.acls?.map((acl) => JSON.stringify(acl)).sort() }
  // Ignore `takenAt`, the time in the export of the schemas, which differs at every reading.
  const hash = createHash('sha256').update(JSON.stringify(sorted, (key, value) => (key === 'takenAt' ? null : value)))
  for (const { group, offsets } of groups.toSorted((one, other) => (one.group < other.group ? -1 : 1)))
    hash.update(
      JSON.stringify([
        group,
        offsets.map((row) => `${row.topic} ${row.partition} ${row.offset} ${row.metadata}`).sort(),
      ]),
    )
  return hash.digest('hex')
}

/**
 * Returns how long an idle cluster may go without a backup. That is at most half the time for which a topic keeps
 * tombstones, because after that time the next backup may have to read the whole topic again.
 */
const computeMaxAge = ({ metadata }: BackupPlan): Millis =>
  metadata.topics.reduce((limit, { configs }) => {
    const retention = Number(configs?.['delete.retention.ms'] ?? Number.POSITIVE_INFINITY)
    return configs?.['cleanup.policy']?.includes('compact') ? Math.min(limit, getTombstoneLife(retention) / 2) : limit
  }, IDLE_BACKUP_INTERVAL_MS)

/**
 * Returns the fingerprint of the cluster as a backup's plan has seen it. Returns null if an open transaction keeps
 * records out of that backup. The next backup may then get more records although no log has grown.
 */
export const fingerprintPlan = (plan: BackupPlan, backup: KafkaBackupReader): ClusterFingerprint | null => {
  const logs = createLogsDigest(plan.clusterId, backup)
  for (const plans of inChunks(plan.chosen.plans, LIST_OFFSETS_CHUNK_SIZE)) {
    if (plans.some(({ end, highWatermark }) => end !== highWatermark)) return null
    logs.add(plans)
  }
  return { logs: logs.end(), contents: digestContents(plan), maxAge: computeMaxAge(plan) }
}

function* iterateLedPartitions(topics: readonly TopicMetadata[]) {
  for (const { name: topic, id: topicId, partitions } of topics)
    for (const { partition, leader, leaderEpoch } of partitions)
      yield { topic, topicId, partition, leader, leaderEpoch }
}

/**
 * Returns whether the cluster still has the fingerprint `before`, from the last backup. `complete` says whether that
 * backup could read everything. If kdr can now read more or less than then, that counts as a change. Throws Kafka's
 * errors.
 */
export const isClusterUnchanged = async (
  { options, ports }: Pick<BackupContext, 'options' | 'ports'>,
  before: ClusterFingerprint,
  complete: boolean,
  signal: AbortSignal,
): Promise<boolean> => {
  const cluster = await ports.backup.topics(null, signal)
  const { kept, excluded } = selectTopicsToBackUp(
    cluster.topics,
    options.topics,
    options.schemasTopic,
    options.excludeTopics,
  )
  const [logs, request] = [
    createLogsDigest(cluster.clusterId, ports.backup),
    createLeaderOffsetReader(ports.kafka, signal),
  ]

  for (const rows of inChunks(iterateLedPartitions(kept), LIST_OFFSETS_CHUNK_SIZE)) {
    const answers = await request('high-watermark', rows)
    logs.add(
      rows.map(({ topic, topicId, partition, leaderEpoch }, at) => {
        const answer = answers[at]
        // No log ends at -1, so a partition that stops answering counts as changed.
        const highWatermark = answer === undefined ? -1n : valueOrSafeChoice(answer.offset, -1n)
        return { topic, topicId, partition, leaderEpoch: answer?.leaderEpoch ?? leaderEpoch, highWatermark }
      }),
    )
  }
  if (logs.end() !== before.logs) return false

  // This list collects what kdr cannot read. Only whether it stays empty matters.
  const readFailures = cluster.complete.known && cluster.missing.length === 0 ? [] : ['topics']
  const { fenced: _fenced, ...metadata } = await captureClusterMetadata(ports, kept, readFailures, signal, excluded)
  const groups = await readGroupsForBackup(ports, readFailures, signal)
  return (readFailures.length === 0) === complete && digestContents({ metadata, groups }) === before.contents
}
