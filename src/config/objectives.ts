// The section `objectives` of a cluster: its RTO and RPO for each scenario.
import * as v from 'valibot'
import { omitUndefined } from '../collections.ts'
import type { ConfiguredObjectives } from '../model/objectives.ts'
import { parseDuration } from '../units.ts'
import { durationSchema, recordsOrPeriodSchema, strictObjectSchema } from './value-schemas.ts'

/** A run with an RTO of 0 has no targets, and would call no contact. */
const rto = v.optional(
  v.pipe(
    durationSchema,
    v.check((duration) => duration > 0, 'expected a duration above 0'),
  ),
)

/** The targets of a scenario that counts its lost records. */
const inRecords = v.optional(strictObjectSchema({ rto, rpo: v.optional(recordsOrPeriodSchema) }))

const toRpo = (rpo: number | string | undefined) =>
  typeof rpo === 'string' ? omitUndefined({ rpoWindow: parseDuration(rpo) }) : omitUndefined({ rpoRecords: rpo })

export const objectivesSectionSchema = strictObjectSchema({
  'single-broker': inRecords,
  'multi-broker': inRecords,
  'complete-loss': v.optional(strictObjectSchema({ rto, rpo: v.optional(durationSchema) })),
  quorum: inRecords,
  zookeeper: inRecords,
  controllers: inRecords,
  'schema-registry': inRecords,
  'disk-full': inRecords,
  partitions: inRecords,
  'missing-objects': inRecords,
  topic: inRecords,
  offsets: inRecords,
})

export const resolveObjectives = (
  section: v.InferOutput<typeof objectivesSectionSchema> = {},
): ConfiguredObjectives => {
  const { 'complete-loss': loss, quorum, controllers, topic, ...others } = section
  // `quorum` and `controllers` are other names of the scenario `zookeeper`.
  const counted = Object.entries({ ...others, zookeeper: { ...quorum, ...others.zookeeper, ...controllers } })
  return {
    ...Object.fromEntries(
      counted.map(([id, each]) => [id, { ...omitUndefined({ rto: each?.rto }), ...toRpo(each?.rpo) }]),
    ),
    'complete-loss': omitUndefined({ rto: loss?.rto, rpoWindow: loss?.rpo }),
    // No one can count the records that went with a deleted topic, so any such loss misses a target in records.
    topic: {
      ...omitUndefined({ rto: topic?.rto, rpoWindow: topic?.rpo === undefined ? loss?.rpo : 0 }),
      ...toRpo(topic?.rpo),
    },
    // A restore is the longest part of a complete loss, and is measured against its time.
    'restore-backup': omitUndefined({ rto: loss?.rto }),
  }
}
