// Reads the record that kdr keeps in the topic `__kdr_pair` on both clusters of a pair. The record says which side is
// active, and how far a failover or failback has come.
//
// The schemas below check its stored form, in which offsets are strings. `PairRecord` explains the fields.
import * as v from 'valibot'
import { compact, parseJsonObject } from '../../collections.ts'
import { MIRROR_POLICIES, PAIR_RECORD_TOPIC, type PairRecord } from '../../model/pair/pair.ts'
import type { PairSide } from '../../ports/pair.ts'
import { readCompactedTopic } from '../mirror/mirror-topics.ts'
import type { MirrorSide } from '../mirror/records.ts'

const OffsetSchema = v.pipe(
  v.string(),
  v.regex(/^-?\d+$/),
  v.transform((text) => BigInt(text)),
)
const PARTITION_ENTRIES = { topic: v.string(), partition: v.number() }

const StrandedSchema = v.object({
  partitions: v.array(
    v.object({
      ...PARTITION_ENTRIES,
      end: OffsetSchema,
      ranges: v.array(v.object({ from: OffsetSchema, to: OffsetSchema })),
      count: v.number(),
      lacksFrom: v.nullable(OffsetSchema),
    }),
  ),
  exact: v.boolean(),
  readTwice: v.array(v.object({ group: v.string(), records: v.number(), atMost: v.number() })),
  copiedAfterCut: v.optional(v.array(v.string()), []),
  archive: v.nullable(v.string()),
})

const PairRecordSchema = v.object({
  revision: v.number(),
  at: v.number(),
  run: v.string(),
  active: v.string(),
  movingTo: v.nullable(v.string()),
  isSourceClosed: v.boolean(),
  clusterIds: v.record(v.string(), v.string()),
  policy: v.picklist(MIRROR_POLICIES),
  cut: v.array(v.object({ ...PARTITION_ENTRIES, end: OffsetSchema, copied: v.nullable(OffsetSchema) })),
  unfenced: v.boolean(),
  unplanned: v.boolean(),
  sizeLimits: v.record(v.string(), v.string()),
  seeded: v.boolean(),
  stranded: v.nullable(StrandedSchema),
  replay: v.array(
    v.object({ ...PARTITION_ENTRIES, from: OffsetSchema, to: v.nullable(OffsetSchema), records: v.number() }),
  ),
  copiedBack: v.optional(
    v.array(
      v.object({
        ...PARTITION_ENTRIES,
        from: OffsetSchema,
        to: OffsetSchema,
        seed: OffsetSchema,
        isSkipped: v.optional(v.literal(true)),
      }),
    ),
    [],
  ),
  fencedTopics: v.optional(v.array(v.string()), []),
  userDenials: v.optional(v.record(v.string(), v.array(v.string()))),
})

/** Returns the key of a pair's record. It is the same on every machine, whatever the configuration calls the pair. */
export const toPairRecordKey = (aliases: readonly string[]): string => aliases.toSorted().join(' ')

/**
 * Reads the record from one side. Returns null if no run has moved this pair yet. Throws if the cluster does not
 * answer, or if the record is damaged.
 */
export const readPairRecord = async (
  side: PairSide,
  other: Pick<PairSide, 'alias'>,
  signal: AbortSignal,
): Promise<PairRecord | null> => {
  const key = toPairRecordKey([side.alias, other.alias])
  const value = (await readCompactedTopic(side.ports, PAIR_RECORD_TOPIC, signal))?.get(key) ?? null
  if (value === null) return null
  const parsed = v.safeParse(PairRecordSchema, parseJsonObject(value))
  if (!parsed.success) throw new Error(`the record in ${PAIR_RECORD_TOPIC} of ${side.cluster} is damaged`)
  // An older kdr did not note the user's ACLs. On a side that it may have blocked, all count as its write block.
  const { active, movingTo, userDenials } = parsed.output
  const blocked = [side.alias, other.alias].filter((alias) => movingTo !== null || alias !== active)
  return { ...parsed.output, userDenials: userDenials ?? Object.fromEntries(blocked.map((alias) => [alias, []])) }
}

/** Reads the records of all pairs from one cluster. Throws if it does not answer, or if a record is damaged. */
export const listPairRecords = async (side: MirrorSide, signal: AbortSignal) => {
  const values = (await readCompactedTopic(side, PAIR_RECORD_TOPIC, signal))?.values() ?? []
  return compact([...values]).map((value) => v.parse(PairRecordSchema, parseJsonObject(value)))
}

/** Picks the newest record. A side that was down during a move has an old one, which may have the same revision. */
export const pickNewestRecord = (records: readonly (PairRecord | null)[]): PairRecord | null =>
  compact(records).toSorted((a, b) => b.revision - a.revision || b.at - a.at)[0] ?? null
