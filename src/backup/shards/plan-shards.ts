// Plans a sharded backup, in which several kdr processes (workers) write one archive. Each reads a shard into files of
// its own, which become parts of the archive. The workers run on separate machines or as the pods of a Kubernetes Job,
// and coordinate only through files in the backup store (shard-files.ts). The whole protocol has these steps:
// 1. Plan (this file). Under the lock of the store, worker 1 inspects the cluster. It writes `NAME.shard-N.plan.json`
//    for each shard: its partitions, their end offsets, and the numbers of its parts. `NAME.shards.json` comes last.
// 2. Join. The other workers wait for that plan. The workers of a Job find it by the Job's binding (worker.ts).
// 3. Read (read-shard.ts). Each worker reads its partitions into its own parts. It writes `NAME.shard-N.rows.json`,
//    then `NAME.shard-N.done.json`. A shard without that file begins again. Outside a Job, a lock for each shard keeps
//    a second kdr out.
// 4. Seal (seal.ts). Under the lock of the store, one kdr compares all shards with the plan. It writes the last part,
//    with the metadata and the manifest, and then the backup manifest. Only now is the archive a backup.
// 5. Clean up. The seal removes the files of the shards, and `NAME.shards.json` last.
import { omitUndefined, unique } from '../../collections.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { unknown, valueOrSafeChoice } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import { type DeploymentSummary, type SavedDeployment, summarizeDeployment } from '../../model/rebuild.ts'
import { assignShardsBySize } from '../../model/shard-balance.ts'
import type { KafkaReader } from '../../ports/kafka.ts'
import type { KafkaBackupReader, TopicListing } from '../../ports/kafka-backup.ts'
import type { Millis } from '../../units.ts'
import type { BackupPlan } from '../create/backup-plan.ts'
import { indexCommittedOffsets } from '../create/consumer-groups.ts'
import { type PreparedBackup, prepareBackup } from '../create/create-backup.ts'
import type { PartitionReadPlan } from '../create/end-offsets.ts'
import type { BackupContext, BackupEventListener, CreateBackupOptions, CreateBackupPorts } from '../create/options.ts'
import { toShardedPlanName, toShardFileName } from '../create/shard-files.ts'
import { badKeyError } from '../format/encryption.ts'
import type { ArchiveManifest } from '../format/manifest.ts'
import { writeChecksummedLines } from '../store/marker-files.ts'
import { withStoreLock } from '../store/store-lock.ts'

/** The rack of each shard, or null where it is not known. */
export type ShardRacks = readonly (string | null)[]

interface RackAffinityPorts {
  readonly backup: Pick<KafkaBackupReader, 'topics'>
  readonly kafka: Pick<KafkaReader, 'configs'>
}

interface PlannedPartitions {
  readonly topics: readonly string[]
  readonly plans: readonly PartitionReadPlan[]
}

const REPLICA_SELECTOR_KEY = 'replica.selector.class'
/** Matches Kafka's own replica selector. kdr cannot know how any other selector behaves. */
const RACK_AWARE_SELECTOR_PATTERN = /\.RackAwareReplicaSelector$/

/** Returns the brokers that send readers to a follower in their rack. */
const findRackAwareBrokers = async (
  { kafka }: RackAffinityPorts,
  { brokers }: TopicListing,
  signal: AbortSignal,
): Promise<ReadonlySet<number>> => {
  const names = brokers.map(({ id }) => String(id))
  const configs = await kafka.configs('broker', names, [REPLICA_SELECTOR_KEY], signal)
  const selectorOf = (broker: string): string =>
    valueOrSafeChoice(configs.get(broker) ?? unknown('no answer', 'DescribeConfigs'), null)?.get(
      REPLICA_SELECTOR_KEY,
    ) ?? ''
  return new Set(names.filter((broker) => RACK_AWARE_SELECTOR_PATTERN.test(selectorOf(broker))).map(Number))
}

/**
 * Returns a function that gives the shards which can read a partition within their own rack: from its leader, or from a
 * follower if the brokers allow that (KIP-392). Traffic between zones is slow, and costs money. Returns null if no
 * shard is known to share a rack with a broker.
 */
export const readRackAffinity = async (
  ports: RackAffinityPorts,
  { topics, plans }: PlannedPartitions,
  racks: ShardRacks,
  signal: AbortSignal,
) => {
  if (racks.every((rack) => rack === null)) return null
  const cluster = await ports.backup.topics(topics, signal)
  const rackAware = await findRackAwareBrokers(ports, cluster, signal)
  const shardsByBroker = new Map(
    cluster.brokers.map(({ id, rack }) => [
      id,
      rack === null ? [] : racks.flatMap((shardRack, shard) => (shardRack === rack ? [shard] : [])),
    ]),
  )
  if ([...shardsByBroker.values()].every((shards) => shards.length === 0)) return null

  // Cache the list of shards for each set of replicas, because many partitions have the same replicas.
  const lists = new Map<string, readonly number[]>()

  const listShardsNear = (brokers: readonly number[]): readonly number[] => {
    const key = brokers.join()
    const known = lists.get(key) ?? unique(brokers.flatMap((id) => shardsByBroker.get(id) ?? []))
    lists.set(key, known)
    return known
  }

  const shardsByPartition = new Map<string, readonly number[]>()
  for (const { name, partitions } of cluster.topics)
    for (const { partition, leader, replicas } of partitions)
      shardsByPartition.set(
        formatPartition({ topic: name, partition }),
        listShardsNear(rackAware.has(leader) ? replicas : [leader]),
      )

  const shardsByPlan = plans.map((plan) => shardsByPartition.get(formatPartition(plan)) ?? [])
  return (at: number) => shardsByPlan[at] ?? []
}

/**
 * kdr reserves enough part numbers for each shard to exceed its estimated size by this factor. It rarely needs more.
 */
const SIZE_MARGIN_RATIO = 1.1

/** The first line of a shard's plan file. */
export interface BackupShardPlan {
  readonly schema: 'kdr/shard-plan/1'
  readonly shard: number
  /** The number of shards. */
  readonly of: number
  /**
   * The provisional manifest, which is the first entry of each part. It describes the backup, but lists no records yet.
   */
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

/** The first line of the overall plan file. Its other lines are the groups, as they were when the backup began. */
export interface ShardedBackupPlan {
  readonly schema: 'kdr/shards/1'
  readonly of: number
  readonly provisional: ArchiveManifest
  /** The plan of the backup without the partitions, which are in the plans of the shards. */
  readonly seen: Omit<BackupPlan, 'chosen' | 'groups'> & { readonly chosen: Omit<BackupPlan['chosen'], 'plans'> }
  /** The number of parts that the shards write. The last part of the archive comes after them. */
  readonly parts: number
  /**
   * The resources of the cluster's Kubernetes operator. They are kept apart from the other metadata, because they may
   * have secrets and must be encrypted. `entry` is their content as it will lie in the archive, in base64.
   */
  readonly deployment?: { readonly summary: DeploymentSummary; readonly entry: string }
}

const encodeDeployment = async (deployment: SavedDeployment, { encryption }: CreateBackupOptions) => {
  const text = Buffer.from(JSON.stringify(deployment))
  const entry = encryption === null ? text : await encryption.encrypt([text])
  return { summary: summarizeDeployment(deployment), entry: entry.toString('base64') }
}

/** Estimates the bytes to read from each partition, from its size on its leader's disk and the share of new offsets. */
const estimatePartitionBytes = async (
  backup: KafkaBackupReader,
  plans: readonly PartitionReadPlan[],
  signal: AbortSignal,
) => {
  const sizes = await backup.sizes?.(signal).catch(unlessAborted(signal, () => undefined))
  return plans.map((plan) => {
    const [offsetsInLog, offsetsToRead] = [Number(plan.highWatermark - plan.logStart), Number(plan.end - plan.start)]
    const bytes = sizes?.get(formatPartition(plan))
    // Without a size, the number of offsets serves as the weight.
    return {
      bytes:
        bytes === undefined || offsetsInLog <= 0 ? Math.max(0, offsetsToRead) : (bytes * offsetsToRead) / offsetsInLog,
    }
  })
}

/** Writes the plan of each shard, and then the overall plan. The workers start only when the overall plan exists. */
const writePlans = async (
  { options, ports, report, signal }: BackupContext,
  { name, plan, provisional }: PreparedBackup,
  shardCount: number,
  racks: ShardRacks,
) => {
  const { store, backup } = ports
  const { groups, chosen, ...rest } = plan
  const { plans, ...chain } = chosen
  const { topics } = plan
  // A cluster that does not report the racks of its brokers is no reason to fail.
  const affinity = await readRackAffinity(ports, { topics, plans }, racks, signal).catch((error: unknown) => {
    signal.throwIfAborted()
    report({ type: 'note', text: `kdr shares the partitions out without regard to racks: ${errorMessage(error)}` })
    return null
  })

  const weights = await estimatePartitionBytes(backup, plans, signal)
  const shardOf = assignShardsBySize(weights, shardCount, affinity)
  const committed = indexCommittedOffsets(groups)
  const bytesByShard = new Float64Array(shardCount)
  for (const [at, { bytes }] of weights.entries())
    bytesByShard[shardOf[at] as number] = (bytesByShard[shardOf[at] as number] as number) + bytes
  let firstPart = 1

  // Each shard gets its own range of part numbers, enough for its bytes at the store's size limit for one file.
  for (let index = 0; index < shardCount; index += 1) {
    const partCount = Math.max(
      1,
      Math.ceil(((bytesByShard[index] as number) * SIZE_MARGIN_RATIO) / (store.partLimit ?? Number.POSITIVE_INFINITY)),
    )
    const placement = omitUndefined({ parts: { first: firstPart, count: partCount }, rack: racks[index] ?? undefined })
    const head: BackupShardPlan = {
      schema: 'kdr/shard-plan/1',
      shard: index + 1,
      of: shardCount,
      provisional,
      topics,
      schemasTopic: options.schemasTopic,
      ...placement,
    }
    firstPart += partCount
    function* rows(): Generator<BackupShardPlanRow> {
      for (const [at, plan] of plans.entries())
        if (shardOf[at] === index) yield { plan, committed: committed.get(formatPartition(plan)) ?? [] }
    }
    await writeChecksummedLines(store, toShardFileName(name, index + 1, 'plan'), head, rows, signal)
  }

  const { deployment, ...metadata } = plan.metadata
  const overallPlan: ShardedBackupPlan = {
    schema: 'kdr/shards/1',
    of: shardCount,
    provisional,
    seen: { ...rest, metadata, chosen: chain },
    parts: firstPart - 1,
    ...(deployment && { deployment: await encodeDeployment(deployment, options) }),
  }
  await writeChecksummedLines(store, toShardedPlanName(name), overallPlan, () => groups, signal)
}

interface ShardPlanningOptions {
  readonly of: number
  /** How long to wait for the lock of the store. */
  readonly lockTimeout: Millis
  /** Called with the backup's name before anything of the backup is stored. */
  readonly onNamed?: (name: string) => Promise<void>
  /**
   * Returns the rack of each shard's worker. It is called as late as possible, because workers may still have to report
   * theirs.
   */
  readonly racks?: () => Promise<ShardRacks>
}

/** Plans a sharded backup under the lock of the store, and returns its name. Throws as `createBackup` does. */
export const planShardedBackup = async (
  options: CreateBackupOptions,
  ports: CreateBackupPorts,
  planning: ShardPlanningOptions,
  report: BackupEventListener,
  signal: AbortSignal,
): Promise<string> => {
  if (options.encryption?.recipients.includes('passphrase') === true)
    throw badKeyError(
      'a passphrase cannot encrypt a backup that several kdr write',
      'use recipients: backup: { encryption: { recipients: [age1…] } }',
    )
  const context = { options, ports, report, signal }
  return withStoreLock(
    ports.store,
    { holder: options.holder, wait: { clock: ports.clock, report, timeout: planning.lockTimeout } },
    signal,
    async () => {
      const prepared = await prepareBackup(context)
      await planning.onNamed?.(prepared.name)
      await writePlans(context, prepared, planning.of, (await planning.racks?.()) ?? [])
      return prepared.name
    },
  )
}
