// Plans a sharded backup: one worker inspects the cluster and writes down which shard reads which partitions, up to
// which offset.
import { errorMessage, KdrError } from '../../errors.ts'
import type { KafkaReader } from '../../ports/kafka.ts'
import type { KafkaBackupReader, TopicListing } from '../../ports/kafka-backup.ts'
import type { Millis } from '../../units.ts'
import type { BackupPlan } from '../create/backup-plan.ts'
import { indexCommittedOffsets } from '../create/consumer-groups.ts'
import { type PreparedBackup, prepareBackup } from '../create/create-backup.ts'
import { type PartitionReadPlan, toPartitionKey } from '../create/end-offsets.ts'
import type { BackupEventListener, CreateBackupOptions, CreateBackupPorts } from '../create/options.ts'
import type { ArchiveManifest } from '../format/manifest.ts'
import { writeChecksummedLines } from '../write/marker-files.ts'
import { BACKUP_STORE_LOCK_KEY, waitForStoreLock } from '../write/store-lock.ts'
import { assignShardsBySize, type RackAffinity } from './balance.ts'
import { SHARDED_PLAN_SUFFIX, toShardFileName } from './shard-files.ts'

// Rack affinity: the shards that can read a partition within their own rack, from its leader, or from a follower if the brokers allow that (KIP-392). Traffic
// between zones is slow, and costs money.

/** The rack of each shard; null: not known. */
export type ShardRacks = readonly (string | null)[]

interface RackAffinityPorts {
  readonly backup: Pick<KafkaBackupReader, 'topics'>
  readonly kafka: Pick<KafkaReader, 'configs'>
}

const REPLICA_SELECTOR_KEY = 'replica.selector.class'
/** Kafka's own selector. The behaviour of any other is unknown. */
const RACK_AWARE_SELECTOR_PATTERN = /\.RackAwareReplicaSelector$/

/** The brokers that send readers to a follower in their rack. */
const findRackAwareBrokers = async ({ kafka }: RackAffinityPorts, { brokers }: TopicListing, signal: AbortSignal): Promise<ReadonlySet<number>> => {
  const names = brokers.map(({ id }) => String(id))
  const configs = await kafka.configs('broker', names, [REPLICA_SELECTOR_KEY], signal)
  return new Set(
    brokers.flatMap(({ id }) => {
      const own = configs.get(String(id))
      return own?.known === true && RACK_AWARE_SELECTOR_PATTERN.test(own.value.get(REPLICA_SELECTOR_KEY) ?? '') ? [id] : []
    }),
  )
}

/** null: no shard is known to share a rack with a broker. */
export const readRackAffinity = async (
  ports: RackAffinityPorts,
  { topics, plans }: { readonly topics: readonly string[]; readonly plans: readonly PartitionReadPlan[] },
  racks: ShardRacks,
  signal: AbortSignal,
): Promise<RackAffinity | null> => {
  if (racks.every((rack) => rack === null)) return null
  const cluster = await ports.backup.topics(topics, signal)
  const rackAware = await findRackAwareBrokers(ports, cluster, signal)
  const shardsIn = new Map(cluster.brokers.map(({ id, rack }) => [id, rack === null ? [] : racks.flatMap((own, shard) => (own === rack ? [shard] : []))]))
  if ([...shardsIn.values()].every((shards) => shards.length === 0)) return null
  // Many partitions have the same replicas.
  const lists = new Map<string, readonly number[]>()
  const listOf = (brokers: readonly number[]): readonly number[] => {
    const key = brokers.join()
    const known = lists.get(key) ?? [...new Set(brokers.flatMap((id) => shardsIn.get(id) ?? []))]
    lists.set(key, known)
    return known
  }
  const shardsByPartition = new Map<string, readonly number[]>()
  for (const { name, partitions } of cluster.topics)
    for (const { partition, leader, replicas } of partitions)
      shardsByPartition.set(toPartitionKey({ topic: name, partition }), listOf(rackAware.has(leader) ? replicas : [leader]))
  const shardsByPlan = plans.map((plan) => shardsByPartition.get(toPartitionKey(plan)) ?? [])
  return (at) => shardsByPlan[at] ?? []
}

/** A part that a worker has to fill may become larger than planned, but rarely by more. */
const SIZE_MARGIN_RATIO = 1.1

export interface BackupShardPlan {
  readonly schema: 'kdr/shard-plan/1'
  readonly shard: number
  readonly of: number
  /** The manifest as the archive begins with it. */
  readonly provisional: ArchiveManifest
  readonly topics: readonly string[]
  readonly schemasTopic: string
  /** The parts of the archive that this shard writes. */
  readonly parts: { readonly first: number; readonly count: number }
  /** The rack of its worker, if known. */
  readonly rack?: string
}

/** A line of a shard's plan: a partition, and the offsets that groups have committed in it. */
export interface BackupShardPlanRow {
  readonly plan: PartitionReadPlan
  readonly committed: readonly bigint[]
}

/** Its lines are the groups, as they were when the backup began. */
export interface ShardedBackupPlan {
  readonly schema: 'kdr/shards/1'
  readonly of: number
  readonly provisional: ArchiveManifest
  /** Without the partitions, which the plans of the shards have. */
  readonly seen: Omit<BackupPlan, 'chosen' | 'groups'> & { readonly chosen: Omit<BackupPlan['chosen'], 'plans'> }
  /** Parts that the shards write; the last part of the archive comes after them. */
  readonly parts: number
}

/** Bytes of each partition on the disk of its leader; an incremental backup reads only the new part of them. */
const estimatePartitionBytes = async (
  backup: KafkaBackupReader,
  plans: readonly PartitionReadPlan[],
  signal: AbortSignal,
): Promise<readonly { readonly bytes: number }[]> => {
  const sizes = await (backup.sizes?.(signal) ?? Promise.resolve(new Map<string, number>())).catch(() => {
    signal.throwIfAborted()
    return new Map<string, number>()
  })
  return plans.map((plan) => {
    const [all, toRead] = [Number(plan.highWatermark - plan.logStart), Number(plan.end - plan.start)]
    const bytes = sizes.get(toPartitionKey(plan))
    return { bytes: bytes === undefined || all <= 0 ? Math.max(0, toRead) : (bytes * toRead) / all }
  })
}

/** A cluster that does not report the racks of its brokers is no reason to fail. */
const tryReadRackAffinity = async (
  ports: CreateBackupPorts,
  seen: BackupPlan,
  racks: ShardRacks,
  report: BackupEventListener,
  signal: AbortSignal,
): Promise<RackAffinity | null> => {
  try {
    return await readRackAffinity(ports, { topics: seen.topics, plans: seen.chosen.plans }, racks, signal)
  } catch (error) {
    signal.throwIfAborted()
    report({ type: 'note', text: `kdr shares the partitions out without regard to racks: ${errorMessage(error)}` })
    return null
  }
}

/** The plans of the shards come first: without the overall plan, none of them counts. */
const writePlans = async (
  { store, backup }: CreateBackupPorts,
  { name, seen, provisional }: PreparedBackup,
  {
    of,
    racks,
    near: affinity,
    schemasTopic,
  }: { readonly of: number; readonly racks: ShardRacks; readonly near: RackAffinity | null; readonly schemasTopic: string },
  signal: AbortSignal,
): Promise<void> => {
  const { groups, chosen, ...rest } = seen
  const { plans, ...chain } = chosen
  const weights = await estimatePartitionBytes(backup, plans, signal)
  const shardOf = assignShardsBySize(weights, of, affinity)
  const committed = indexCommittedOffsets(groups)
  const sums = new Float64Array(of)
  for (const [at, { bytes }] of weights.entries()) sums[shardOf[at] as number] = (sums[shardOf[at] as number] as number) + bytes
  let first = 1
  for (let index = 0; index < of; index += 1) {
    const count = Math.max(1, Math.ceil(((sums[index] as number) * SIZE_MARGIN_RATIO) / (store.partLimit ?? Number.POSITIVE_INFINITY)))
    const rack = racks[index] ?? null
    const head: BackupShardPlan = {
      schema: 'kdr/shard-plan/1',
      shard: index + 1,
      of,
      provisional,
      topics: seen.topics,
      schemasTopic,
      parts: { first, count },
      ...(rack === null ? {} : { rack }),
    }
    first += count
    function* rows(): Generator<BackupShardPlanRow> {
      for (const [at, plan] of plans.entries()) if (shardOf[at] === index) yield { plan, committed: committed.get(toPartitionKey(plan)) ?? [] }
    }
    await writeChecksummedLines(store, toShardFileName(name, index + 1, 'plan'), head, rows, signal)
  }
  const whole: ShardedBackupPlan = { schema: 'kdr/shards/1', of, provisional, seen: { ...rest, chosen: chain }, parts: first - 1 }
  await writeChecksummedLines(store, `${name}${SHARDED_PLAN_SUFFIX}`, whole, () => groups, signal)
}

interface ShardPlanningOptions {
  readonly of: number
  /** How long to wait for the lock of the store. */
  readonly lockTimeout: Millis
  /** Gets the name before anything of the backup is stored. */
  readonly onNamed?: (name: string) => Promise<void>
  /** The rack of each shard's worker. Called as late as possible, because workers may still have to report theirs. */
  readonly racks?: () => Promise<ShardRacks>
}

/** Returns the name of the new backup. Throws as `createBackup`. */
export const planShardedBackup = async (
  options: CreateBackupOptions,
  ports: CreateBackupPorts,
  planning: ShardPlanningOptions,
  report: BackupEventListener,
  signal: AbortSignal,
): Promise<string> => {
  if (options.encryption?.recipients.includes('passphrase') === true)
    throw new KdrError('a passphrase cannot encrypt a backup that several kdr write', {
      code: 'bad-key',
      exit: 'usage',
      hint: 'use recipients: backup: { encryption: { recipients: [age1…] } }',
    })
  const lock = await waitForStoreLock(ports, { key: BACKUP_STORE_LOCK_KEY, holder: options.holder, timeout: planning.lockTimeout }, report, signal)
  try {
    const prepared = await prepareBackup(options, ports, report, signal)
    await planning.onNamed?.(prepared.name)
    const racks = (await planning.racks?.()) ?? []
    const affinity = await tryReadRackAffinity(ports, prepared.seen, racks, report, signal)
    await writePlans(ports, prepared, { of: planning.of, racks, near: affinity, schemasTopic: options.schemasTopic }, signal)
    return prepared.name
  } finally {
    await lock.release()
  }
}
