// Reads what the shards of a backup have stored, and compares it with the plan of the whole.
import { KdrError } from '../../errors.ts'
import { CHECKSUM_MISMATCH, Checksum, canonicalJson } from '../../model/checksum.ts'
import type { SchemaManifest } from '../../model/schemas.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { GroupOffsets } from '../../ports/kafka-backup.ts'
import { committedBy } from '../create/describe.ts'
import { placeOf } from '../create/ends.ts'
import { CorruptArchive, Damage } from '../format/damage.ts'
import { partName } from '../format/layout.ts'
import type { Manifest, PartFile } from '../format/manifest.ts'
import { ManifestReader } from '../format/manifest-reader.ts'
import { entryRows, PartitionRows } from '../format/rows/manifest-rows.ts'
import { PLAN, readLines, shardFile, unreadable } from './files.ts'
import type { WholePlan } from './plan-shards.ts'
import type { PositionRow, ShardDone } from './read-shard.ts'
import { SHARD_DONE, WHOLE_PLAN } from './shapes.ts'

export const shardsDamaged = (name: string, why: string): KdrError =>
  new KdrError(`kdr cannot seal ${name}: ${why}`, {
    code: 'shard-damaged',
    exit: 'corrupt',
    hint: 'put back the undamaged files and seal again, or make a new backup',
  })

const missing = (name: string, shards: readonly number[], of: number): KdrError =>
  new KdrError(`${name} is not complete: shard ${shards.join(', ')} of ${of} is missing`, {
    code: 'shards-missing',
    exit: 'refused',
    hint: `kdr backup create --shard ${shards[0]}/${of} --of ${name}`,
  })

const same = (one: unknown, other: unknown): boolean => canonicalJson(one) === canonicalJson(other)

/** The manifest of what a shard wrote. Its checksum is in the file that the shard writes last. Throws `shard-unreadable`. */
const readRows = async (store: BackupStoreReader, file: string, { rows }: ShardDone, signal: AbortSignal): Promise<Manifest> => {
  if ((await store.head(file, signal)) === null) throw unreadable(store, file, 'it is missing')
  const reader = new ManifestReader(file)
  const checksum = new Checksum()
  try {
    for await (const chunk of store.stream(file, null, signal)) {
      checksum.addBytes(chunk)
      reader.push(chunk)
    }
    if (rows !== undefined && rows !== checksum.end()) throw new Damage(CHECKSUM_MISMATCH)
    return reader.end()
  } catch (thrown) {
    if (thrown instanceof CorruptArchive) throw unreadable(store, file, thrown.problem.what)
    throw thrown instanceof Damage ? unreadable(store, file, thrown.message) : thrown
  }
}

export class Gathered {
  readonly parts: PartFile[] = []
  readonly incomplete: string[] = []
  readonly entries = entryRows()
  readonly partitions = new PartitionRows()
  readonly positions = new Map<string, PositionRow['indexes']>()
  readonly name: string
  readonly plan: WholePlan
  readonly groups: readonly GroupOffsets[]
  /** Every file had a checksum. */
  checksummed: boolean
  /** The place of each topic among all partitions. As in every backup, the partitions of a topic follow each other. */
  readonly #topics = new Map<string, { readonly first: number; readonly count: number }>()
  readonly #total: number
  readonly #seen = new Set<number>()

  constructor(name: string, plan: WholePlan, groups: readonly GroupOffsets[], checksummed: boolean) {
    this.name = name
    this.plan = plan
    this.groups = groups
    this.checksummed = checksummed
    let first = 0
    for (const { name: topic, partitions: count } of plan.seen.metadata.topics) {
      this.#topics.set(topic, { first, count })
      first += count
    }
    this.#total = first
  }

  #has(topic: string, partition: number): boolean {
    return partition < (this.#topics.get(topic)?.count ?? 0)
  }

  async add(store: BackupStoreReader, shard: number, signal: AbortSignal): Promise<void> {
    const [doneFile, rowsFile] = [shardFile(this.name, shard, 'done'), shardFile(this.name, shard, 'rows')]
    const take = ({ place, indexes }: PositionRow): void => void this.positions.set(place, indexes)
    const { head: done, checksummed } = await readLines<ShardDone, PositionRow>(store, doneFile, SHARD_DONE, take, signal)
    this.checksummed &&= checksummed
    this.parts.push(...done.parts)
    this.incomplete.push(...done.incomplete)
    const { partitions, entries, ...manifest } = await readRows(store, rowsFile, done, signal)
    if (!same({ ...manifest, partitions: [], entries: [] }, this.plan.provisional))
      throw shardsDamaged(this.name, `${rowsFile} and ${this.name}${PLAN} describe different backups`)
    let [records, bytes] = [0, 0]
    for (const partition of partitions) {
      const at = (this.#topics.get(partition.topic)?.first ?? 0) + partition.partition
      if (!this.#has(partition.topic, partition.partition) || this.#seen.has(at))
        throw shardsDamaged(this.name, `${rowsFile} has ${placeOf(partition)}, which ${this.name}${PLAN} does not give to this shard`)
      this.#seen.add(at)
      this.partitions.set(at, partition)
      records += partition.records
      bytes += partition.bytes
    }
    if (!same([partitions.length, records, bytes], [done.partitions, done.records, done.bytes]))
      throw shardsDamaged(this.name, `${rowsFile} and ${doneFile} count different records`)
    for (const entry of entries) this.entries.push(entry)
  }

  /** What the plan and the shards contradict each other in; null: nothing. */
  contradiction(): string | null {
    const { name, plan, parts } = this
    if (this.#seen.size !== this.#total) return `its shards have ${this.#seen.size} of ${this.#total} partitions`
    if (parts.length !== plan.parts || parts.some((part, at) => part.name !== partName(name, at + 1))) return 'its shards name other parts than its plan'
    return this.#topicsDiffer() ?? this.#groupsDiffer()
  }

  /**
   * Topics that a plan without a checksum names, but that the cluster did not have. The name may be damaged, or Kafka kept the offsets of a deleted
   * topic. kdr cannot tell, so the backup is sealed, but is not complete.
   */
  doubts(): readonly string[] {
    if (this.checksummed) return []
    const { leftOut, metadata } = this.plan.seen
    const known = new Set([...this.#topics.keys(), ...leftOut.map(({ topic }) => topic)])
    const named = new Set(this.groups.flatMap(({ offsets }) => offsets.map(({ topic }) => topic)))
    const schemasTopic = (metadata.schemas as Partial<SchemaManifest> | null)?.raw?.topic
    if (schemasTopic !== undefined) named.add(schemasTopic)
    return [...named].filter((topic) => !known.has(topic)).map((topic) => `${this.name}${PLAN} may be damaged: it names the unknown topic ${topic}`)
  }

  #topicsDiffer(): string | null {
    const { provisional, seen } = this.plan
    const agree = same([seen.topics, [...this.#topics.keys()], seen.leftOut], [provisional.topics, provisional.topics, provisional.left_out])
    return agree ? null : `the lists of topics in ${this.name}${PLAN} differ`
  }

  /** Each shard was given the committed offsets of its partitions, and has stored them again. */
  #groupsDiffer(): string | null {
    const named = this.groups.filter(({ offsets }) => offsets.some(({ topic }) => this.#topics.has(topic))).map(({ group }) => group)
    if (!same(named, this.plan.provisional.consumer_groups)) return `the lists of consumer groups in ${this.name}${PLAN} differ`
    const kept = this.groups.map((group) => ({ ...group, offsets: group.offsets.filter(({ topic, partition }) => this.#has(topic, partition)) }))
    const committed = committedBy(kept)
    for (const place of new Set([...committed.keys(), ...this.positions.keys()]))
      if (String(committed.get(place)) !== String(this.positions.get(place)?.map(([offset]) => offset)))
        return `${this.name}${PLAN} and the shards have different committed offsets of ${place}`
    return null
  }
}

/** Throws where a part is gone or has another size than its shard wrote. */
const checkSizes = async (store: BackupStoreReader, { name: backup, parts }: Gathered, signal: AbortSignal): Promise<void> => {
  for (const { name, bytes } of parts) {
    const found = await store.head(name, signal)
    if (found?.bytes !== bytes)
      throw shardsDamaged(backup, `${name} in ${store.where} ${found === null ? 'is missing' : `has ${found.bytes} bytes, not ${bytes}`}`)
  }
}

/** Throws `shards-missing` (exit 5), `shard-unreadable` and `shard-damaged` (both exit 21). */
export const gather = async (store: BackupStoreReader, name: string, signal: AbortSignal): Promise<Gathered> => {
  const groups: GroupOffsets[] = []
  const { head: plan, checksummed } = await readLines<WholePlan, GroupOffsets>(store, `${name}${PLAN}`, WHOLE_PLAN, (group) => void groups.push(group), signal)
  if (plan.provisional.name !== name) throw shardsDamaged(name, `${name}${PLAN} belongs to ${plan.provisional.name}`)
  if (plan.of > plan.parts) throw shardsDamaged(name, `${name}${PLAN} has more shards than parts`)
  const gone: number[] = []
  for (let shard = 1; shard <= plan.of; shard += 1) if ((await store.head(shardFile(name, shard, 'done'), signal)) === null) gone.push(shard)
  if (gone.length > 0) throw missing(name, gone, plan.of)
  const gathered = new Gathered(name, plan, groups, checksummed)
  for (let shard = 1; shard <= plan.of; shard += 1) await gathered.add(store, shard, signal)
  const why = gathered.contradiction()
  if (why !== null) throw shardsDamaged(name, why)
  await checkSizes(store, gathered, signal)
  return gathered
}
