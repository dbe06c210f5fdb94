// Plans a backup that several kdr read together: one looks at the cluster and writes down who reads what, up to which offset.
import { KdrError, wordsOf } from '../../errors.ts'
import type { KafkaBackupReader } from '../../ports/kafka-backup.ts'
import type { Millis } from '../../units.ts'
import { type Begun, begin } from '../create/create-backup.ts'
import { committedBy } from '../create/describe.ts'
import { type PartitionPlan, placeOf } from '../create/ends.ts'
import type { Seen } from '../create/look.ts'
import type { CreateOptions, CreatePorts, Tell } from '../create/types.ts'
import type { Manifest } from '../format/manifest.ts'
import { patientLock } from '../write/patient-lock.ts'
import { STORE_LOCK } from '../write/store-lock.ts'
import { balance, type Near } from './balance.ts'
import { PLAN, putLines, shardFile } from './files.ts'
import { nearTo as findNear, type Racks } from './near.ts'

/** A part that a worker has to fill may become larger than planned, but rarely by more. */
const GROWTH = 1.1

export interface ShardPlan {
  readonly schema: 'kdr/shard-plan/1'
  readonly shard: number
  readonly of: number
  /** The manifest as the archive begins with it. */
  readonly provisional: Manifest
  readonly topics: readonly string[]
  readonly schemasTopic: string
  /** The parts of the archive that this shard writes. */
  readonly parts: { readonly first: number; readonly count: number }
  /** Where its kdr runs, if the plan knows. */
  readonly rack?: string
}

/** A line of a shard's plan: a partition, and the offsets that groups have committed in it. */
export interface ShardRow {
  readonly plan: PartitionPlan
  readonly committed: readonly bigint[]
}

/** Its lines are the groups, as they were when the backup began. */
export interface WholePlan {
  readonly schema: 'kdr/shards/1'
  readonly of: number
  readonly provisional: Manifest
  /** Without the partitions, which the plans of the shards have. */
  readonly seen: Omit<Seen, 'chosen' | 'groups'> & { readonly chosen: Omit<Seen['chosen'], 'plans'> }
  /** Parts that the shards write; the last part of the archive comes after them. */
  readonly parts: number
}

/** Bytes of each partition on the disk of its leader; an incremental backup reads only the new part of them. */
const weigh = async (backup: KafkaBackupReader, plans: readonly PartitionPlan[], signal: AbortSignal): Promise<readonly { readonly bytes: number }[]> => {
  const sizes = await (backup.sizes?.(signal) ?? Promise.resolve(new Map<string, number>())).catch(() => {
    signal.throwIfAborted()
    return new Map<string, number>()
  })
  return plans.map((plan) => {
    const [all, wanted] = [Number(plan.highWatermark - plan.logStart), Number(plan.end - plan.start)]
    const bytes = sizes.get(placeOf(plan))
    return { bytes: bytes === undefined || all <= 0 ? Math.max(0, wanted) : (bytes * wanted) / all }
  })
}

/** A cluster that does not say where its brokers are is no reason to fail. */
const nearTo = async (ports: CreatePorts, seen: Seen, racks: Racks, tell: Tell, signal: AbortSignal): Promise<Near | null> => {
  try {
    return await findNear(ports, { topics: seen.topics, plans: seen.chosen.plans }, racks, signal)
  } catch (thrown) {
    signal.throwIfAborted()
    tell({ type: 'note', text: `kdr shares the partitions out without regard to racks: ${wordsOf(thrown)}` })
    return null
  }
}

/** The plans of the shards come first: without the whole plan, none of them counts. */
const write = async (
  { store, backup }: CreatePorts,
  { name, seen, provisional }: Begun,
  { of, racks, near, schemasTopic }: { readonly of: number; readonly racks: Racks; readonly near: Near | null; readonly schemasTopic: string },
  signal: AbortSignal,
): Promise<void> => {
  const { groups, chosen, ...rest } = seen
  const { plans, ...chain } = chosen
  const weights = await weigh(backup, plans, signal)
  const shardOf = balance(weights, of, near)
  const committed = committedBy(groups)
  const sums = new Float64Array(of)
  for (const [at, { bytes }] of weights.entries()) sums[shardOf[at] as number] = (sums[shardOf[at] as number] as number) + bytes
  let first = 1
  for (let index = 0; index < of; index += 1) {
    const count = Math.max(1, Math.ceil(((sums[index] as number) * GROWTH) / (store.partLimit ?? Number.POSITIVE_INFINITY)))
    const rack = racks[index] ?? null
    const head: ShardPlan = {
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
    function* rows(): Generator<ShardRow> {
      for (const [at, plan] of plans.entries()) if (shardOf[at] === index) yield { plan, committed: committed.get(placeOf(plan)) ?? [] }
    }
    await putLines(store, shardFile(name, index + 1, 'plan'), head, rows, signal)
  }
  const whole: WholePlan = { schema: 'kdr/shards/1', of, provisional, seen: { ...rest, chosen: chain }, parts: first - 1 }
  await putLines(store, `${name}${PLAN}`, whole, () => groups, signal)
}

export interface Planning {
  readonly of: number
  /** How long to wait for the lock of the store. */
  readonly patience: Millis
  /** Hears the name before anything of the backup is stored. */
  readonly named?: (name: string) => Promise<void>
  /** Where each shard will be read; called as late as possible, because others may still have to say so. */
  readonly racks?: () => Promise<Racks>
}

/** Returns the name of the new backup. Throws as `createBackup`. */
export const planShards = async (options: CreateOptions, ports: CreatePorts, how: Planning, tell: Tell, signal: AbortSignal): Promise<string> => {
  if (options.encryption?.recipients.includes('passphrase') === true)
    throw new KdrError('a passphrase cannot encrypt a backup that several kdr write', {
      code: 'bad-key',
      exit: 'usage',
      hint: 'use recipients: backup: { encryption: { recipients: [age1…] } }',
    })
  const lock = await patientLock(ports, { key: STORE_LOCK, holder: options.holder, patience: how.patience }, tell, signal)
  try {
    const begun = await begin(options, ports, tell, signal)
    await how.named?.(begun.name)
    const racks = (await how.racks?.()) ?? []
    const near = await nearTo(ports, begun.seen, racks, tell, signal)
    await write(ports, begun, { of: how.of, racks, near, schemasTopic: options.schemasTopic }, signal)
    return begun.name
  } finally {
    await lock.release()
  }
}
