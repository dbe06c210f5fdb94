// Lists what an earlier inventory has and a later one has not. It finds effects, and knows no causes: the caller
// decides which differences were intended.
import { type AclBinding, type ClientQuota, parseAclKey } from '../contents.ts'
import type { Known } from '../known.ts'
import { PartitionMap } from '../partitions.ts'
import type { SavedOffset } from '../saved-survey.ts'
import { type SchemaKey, toVersionKey } from '../schema-registry.ts'
import type { Inventory, InventoryPartition, InventorySchemas, InventoryTopic } from './inventory.ts'

/**
 * What lies between the two inventories.
 * - `time`: they show the same cluster, so topic ids and end offsets are compared.
 * - `restore`: ids and offsets may be new, so names and numbers of records are compared.
 * - `mirror`: only the names of topics and their numbers of partitions are compared.
 */
export type InventoryGap = 'time' | 'restore' | 'mirror'

/** One thing that the later inventory lacks. `found` is what it has instead, or null. */
export type MissingItem = Readonly<
  | { kind: 'topic'; topic: string; partitions: number }
  /** A topic of that name exists, but has another id. */
  | { kind: 'topic-id'; topic: string }
  | { kind: 'partitions'; topic: string; partitions: number; found: number }
  | { kind: 'records'; topic: string; partition: number; records: number }
  | { kind: 'topic-setting'; topic: string; key: string; value: string; found: string | null }
  | { kind: 'acl'; acl: AclBinding }
  | { kind: 'user'; user: string; mechanism: string; iterations: number }
  | { kind: 'quota'; quota: ClientQuota; found: number | null }
  /** `broker` is null for all brokers, and `value` for a secret. */
  | { kind: 'broker-setting'; broker: number | null; key: string; value: string | null; found: string | null }
  | { kind: 'schema'; subject: string; version: number; id: number }
  /** The group has no offset in these partitions. */
  | { kind: 'group'; group: string; offsets: readonly SavedOffset[] }
>

export type MissingKind = MissingItem['kind']
export type MissingOfKind<Kind extends MissingKind> = Extract<MissingItem, { kind: Kind }>

/** Things of one kind that may be missing unseen, because one of the inventories lacks that part. */
export interface UncomparedPart {
  readonly kind: MissingKind
  readonly side: 'earlier' | 'later'
  readonly why: string
}

export interface InventoryComparison {
  readonly missing: readonly MissingItem[]
  /** At most one for each kind and side. */
  readonly uncompared: readonly UncomparedPart[]
}

export const selectMissing = <Kind extends MissingKind>(items: readonly MissingItem[], ...kinds: readonly Kind[]) =>
  items.filter((item): item is MissingOfKind<Kind> => kinds.includes(item.kind as Kind))

/** Compares one part with `subtract`, or notes why it cannot. `empty` is the value of a part without items. */
type PartComparer = <T>(
  kind: MissingKind,
  sides: readonly [earlier: Known<T>, later: Known<T>],
  empty: NoInfer<T>,
  subtract: (earlier: T, later: T) => readonly MissingItem[],
) => readonly MissingItem[]

export const countRecords = ({ start, end, records }: InventoryPartition): number => records ?? Number(end - start)

/** Retention moves only the start of a log, and compaction neither end. So over time, only a lower end is a loss. */
const countMissingRecords = (earlier: InventoryPartition, later: InventoryPartition, gap: InventoryGap): number =>
  gap === 'restore'
    ? countRecords(earlier) - countRecords(later)
    : Math.min(Number(earlier.end - later.end), Number(earlier.end - earlier.start))

const EMPTY_LOG = { start: 0n, end: 0n }

const compareInventoryTopic = (
  topic: string,
  [earlier, later]: readonly [InventoryTopic, InventoryTopic],
  gap: InventoryGap,
  compare: PartComparer,
): readonly MissingItem[] => {
  const [partitions, found] = [earlier.partitions.length, later.partitions.length]
  const fewer: MissingItem[] = found < partitions ? [{ kind: 'partitions', topic, partitions, found }] : []
  if (gap === 'mirror') return fewer

  const settings = compare('topic-setting', [earlier.overrides, later.overrides], new Map(), (was, now) =>
    [...was].flatMap(([key, value]) =>
      value === null || now.get(key) === value
        ? []
        : { kind: 'topic-setting', topic, key, value, found: now.get(key) ?? null },
    ),
  )
  if (gap === 'time' && earlier.id && later.id && earlier.id !== later.id)
    return [{ kind: 'topic-id', topic }, ...fewer, ...settings]

  const shorter = earlier.partitions.flatMap((log, partition) => {
    const laterLog = later.partitions[partition]
    if (laterLog === undefined) return []
    return compare('records', [log, laterLog], EMPTY_LOG, (was, now) => {
      const records = countMissingRecords(was, now, gap)
      return records > 0 ? [{ kind: 'records', topic, partition, records }] : []
    })
  })
  return [...fewer, ...shorter, ...settings]
}

type Keys = ReadonlySet<string>

/**
 * Subtracts keys that consist of an owner, a name and a value. `found` is the later value for the same owner and name.
 */
const subtractKeys = <Owner, Value>(earlier: Keys, later: Keys) => {
  const parse = (text: string) => {
    const [owner, key, value] = JSON.parse(text) as [Owner, string, Value]
    return { owner, key, value, name: JSON.stringify([owner, key]) }
  }
  const values = new Map(Array.from(later, parse).map(({ name, value }) => [name, value]))
  return [...earlier]
    .filter((text) => !later.has(text))
    .map(parse)
    .map(({ name, ...rest }) => ({ ...rest, found: values.get(name) ?? null }))
}

const subtractAcls = (earlier: Keys, later: Keys): readonly MissingItem[] =>
  [...earlier].flatMap((key) => (later.has(key) ? [] : { kind: 'acl', acl: parseAclKey(key) }))

/** Lists the missing logins. Another number of iterations is no loss. */
const subtractUsers = (earlier: Keys, later: Keys): readonly MissingOfKind<'user'>[] =>
  subtractKeys<string, number>(earlier, later).flatMap(({ owner, key, value, found }) =>
    found === null ? { kind: 'user', user: owner, mechanism: key, iterations: value } : [],
  )

const subtractQuotas = (earlier: Keys, later: Keys): readonly MissingItem[] =>
  subtractKeys<[string, string | null][], number>(earlier, later).map(({ owner, key, value, found }) => ({
    kind: 'quota',
    quota: { entity: owner.map(([type, name]) => ({ type, name })), values: { [key]: value } },
    found,
  }))

const subtractBrokerSettings = (earlier: Keys, later: Keys): readonly MissingItem[] =>
  subtractKeys<number | null, string | null>(earlier, later).map(({ owner, ...setting }) => ({
    kind: 'broker-setting',
    broker: owner,
    ...setting,
  }))

/** Records name a schema by its id, and a restore may give it another version. A recorded deletion is no loss. */
const subtractSchemaIds = (earlier: InventorySchemas, later: InventorySchemas): readonly MissingItem[] => {
  const toKey = ({ subject, id }: SchemaKey) => `${subject} ${id}`
  const [present, removed] = [new Set(later.versions.map(toKey)), new Set(later.removed)]
  return earlier.versions
    .filter((each) => !present.has(toKey(each)) && !removed.has(toVersionKey(each)))
    .map(({ subject, version, id }) => ({ kind: 'schema', subject, version, id }))
}

/** Consumers move their offsets, so only the lack of one counts. A missing partition stands for its offsets too. */
const compareGroups = (earlier: Inventory, later: Inventory, compare: PartComparer): readonly MissingItem[] => {
  const hasPartition = ({ topic, partition }: SavedOffset) =>
    partition < (later.topics.get(topic)?.partitions.length ?? 0)
  const noOffsets = { known: true, value: [], by: later.groups.by } as const
  return compare('group', [earlier.groups, later.groups], new Map(), (earlierGroups, laterGroups) =>
    [...earlierGroups].flatMap(([group, saved]) =>
      compare('group', [saved, laterGroups.get(group) ?? noOffsets], [], (was, now) => {
        const committed = new PartitionMap(now.map((row) => [row, true]))
        const offsets = was.filter((row) => hasPartition(row) && committed.get(row) === undefined)
        return offsets.length === 0 ? [] : [{ kind: 'group', group, offsets }]
      }),
    ),
  )
}

export const compareInventories = (earlier: Inventory, later: Inventory, gap: InventoryGap): InventoryComparison => {
  const uncompared = new Map<string, UncomparedPart>()
  const note = (kind: MissingKind, side: UncomparedPart['side'], { why }: { readonly why: string }) => {
    if (!uncompared.has(`${kind} ${side}`)) uncompared.set(`${kind} ${side}`, { kind, side, why })
    return []
  }
  const compare: PartComparer = (kind, [was, now], empty, subtract) => {
    if (!was.known) return note(kind, 'earlier', was)
    if (now.known) return subtract(was.value, now.value)
    // An unread part hides no loss if there was nothing to lose.
    return subtract(was.value, empty).length === 0 ? [] : note(kind, 'later', now)
  }

  if (!earlier.complete.known) note('topic', 'earlier', earlier.complete)
  const ofTopics = [...earlier.topics].flatMap(([topic, was]): readonly MissingItem[] => {
    const now = later.topics.get(topic)
    if (now !== undefined) return compareInventoryTopic(topic, [was, now], gap, compare)
    if (!later.complete.known) return note('topic', 'later', later.complete)
    return [{ kind: 'topic', topic, partitions: was.partitions.length }]
  })
  if (gap === 'mirror') return { missing: ofTopics, uncompared: [...uncompared.values()] }

  const missing = [
    ...ofTopics,
    ...compare('acl', [earlier.acls, later.acls], new Set(), subtractAcls),
    ...compare('user', [earlier.users, later.users], new Set(), subtractUsers),
    ...compare('quota', [earlier.quotas, later.quotas], new Set(), subtractQuotas),
    ...compare('broker-setting', [earlier.settings, later.settings], new Set(), subtractBrokerSettings),
    ...compare('schema', [earlier.schemas, later.schemas], { versions: [], removed: [] }, subtractSchemaIds),
    ...compareGroups(earlier, later, compare),
  ]
  return { missing, uncompared: [...uncompared.values()] }
}
