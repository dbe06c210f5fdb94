// The section `objectives` of a cluster: its RTO and RPO for each scenario.
import * as v from 'valibot'
import { omitUndefined } from '../collections.ts'
import type { ConfiguredObjectives } from '../model/objectives.ts'
import { durationSchema, minIntegerSchema, strictObjectSchema } from './value-schemas.ts'

/** A run with an RTO of 0 has no targets, and would call no contact. */
const rto = v.optional(
  v.pipe(
    durationSchema,
    v.check((duration) => duration > 0, 'expected a duration above 0'),
  ),
)

const RECORDS_MESSAGE = 'expected a number of records, 0 or more: only complete-loss measures its loss as a period'
const inRecords = v.optional(strictObjectSchema({ rto, rpo: v.optional(minIntegerSchema(0, RECORDS_MESSAGE)) }))

export const objectivesSectionSchema = strictObjectSchema({
  'single-broker': inRecords,
  'multi-broker': inRecords,
  'complete-loss': v.optional(strictObjectSchema({ rto, rpo: v.optional(durationSchema) })),
  zookeeper: inRecords,
  controllers: inRecords,
  'schema-registry': inRecords,
  'disk-full': inRecords,
  partitions: inRecords,
  topic: inRecords,
  offsets: inRecords,
})

export const resolveObjectives = (
  section: v.InferOutput<typeof objectivesSectionSchema> = {},
): ConfiguredObjectives => {
  const { 'complete-loss': loss, controllers, ...others } = section
  // `controllers` is the name of the scenario `zookeeper` on a cluster with KRaft.
  const counted = Object.entries({ ...others, zookeeper: { ...others.zookeeper, ...controllers } })
  return {
    ...Object.fromEntries(counted.map(([id, each]) => [id, omitUndefined({ rto: each?.rto, rpoRecords: each?.rpo })])),
    'complete-loss': omitUndefined({ rto: loss?.rto, rpoWindow: loss?.rpo }),
    // A restore is the longest part of a complete loss, and is measured against its time.
    'restore-backup': omitUndefined({ rto: loss?.rto }),
  }
}
