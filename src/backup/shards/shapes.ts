// The lines of the files through which several kdr make one backup. Those of an older kdr have no checksum, so kdr checks every field that it uses.
import * as v from 'valibot'
import { ManifestSchema } from '../format/manifest-schema.ts'

const whole = v.pipe(v.number(), v.safeInteger(), v.minValue(0))
const positive = v.pipe(whole, v.minValue(1))
const texts = v.array(v.string())
const offset = v.pipe(
  v.bigint(),
  v.check((value) => BigInt.asIntN(64, value) === value, 'must be an offset'),
)
const schema = <const Name extends string>(name: Name) => v.literal(name, `expected ${name}: use the same version of kdr everywhere`)

/** `<name>.shards.json`. `checkMetadata` checks the rest of the metadata. */
export const WHOLE_PLAN = {
  head: v.looseObject({
    schema: schema('kdr/shards/1'),
    of: positive,
    provisional: ManifestSchema,
    seen: v.looseObject({
      topics: texts,
      leftOut: v.array(v.object({ topic: v.string(), why: v.string() })),
      metadata: v.looseObject({ topics: v.array(v.looseObject({ name: v.string(), partitions: whole })) }),
      incomplete: texts,
      chosen: v.looseObject({ forcedFull: v.nullable(v.string()) }),
    }),
    parts: positive,
  }),
  row: v.strictObject({
    group: v.string(),
    state: v.string(),
    protocolType: v.string(),
    offsets: v.array(v.strictObject({ topic: v.string(), partition: whole, offset, leaderEpoch: v.number(), metadata: v.nullable(v.string()) })),
  }),
}

/** `<name>.shard-1.plan.json` */
export const SHARD_PLAN = {
  head: v.looseObject({
    schema: schema('kdr/shard-plan/1'),
    shard: positive,
    provisional: ManifestSchema,
    topics: texts,
    schemasTopic: v.string(),
    parts: v.object({ first: positive, count: v.pipe(positive, v.maxValue(1_000_000)) }),
    rack: v.exactOptional(v.string()),
  }),
  row: v.object({
    plan: v.looseObject({
      topic: v.string(),
      partition: whole,
      topicId: v.nullable(v.string()),
      leaderEpoch: v.number(),
      logStart: offset,
      start: offset,
      end: offset,
      highWatermark: offset,
      since: v.nullable(v.number()),
      problem: v.nullable(v.string()),
    }),
    committed: v.array(offset),
  }),
}

/** `<name>.shard-1.done.json` */
export const SHARD_DONE = {
  head: v.looseObject({
    schema: schema('kdr/shard/1'),
    parts: v.array(v.object({ name: v.string(), bytes: whole })),
    incomplete: texts,
    partitions: whole,
    records: whole,
    bytes: whole,
    rows: v.exactOptional(v.string()),
  }),
  row: v.object({ place: v.string(), indexes: v.array(v.strictTuple([offset, v.nullable(whole)])) }),
}
