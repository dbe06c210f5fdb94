// Reads a saved survey strictly: damaged data could hide a loss.
import * as v from 'valibot'
import { KdrError } from '../../errors.ts'
import { type SavedGroup, type SavedSurvey, SURVEY_SCHEMA } from '../../model/saved-survey.ts'
import { parseInstant } from '../../units.ts'
import { moment } from '../format/moment.ts'
import { hintFor, parseJson } from '../format/parse-json.ts'

const whole = v.pipe(v.number(), v.integer(), v.minValue(0))
const offset = v.pipe(v.string(), v.regex(/^\d{1,19}$/, 'must be an offset'))
const offsets = v.array(v.nullable(offset))

/** Ignores unknown fields, which a later kdr may have written. */
const Shape = v.object({
  schema: v.literal(SURVEY_SCHEMA, `expected ${SURVEY_SCHEMA}: a later kdr may have written it`),
  takenAt: moment,
  cluster: v.string(),
  clusterId: v.nullable(v.string()),
  complete: v.boolean(),
  transactions: v.nullable(v.boolean()),
  topics: v.array(v.object({ name: v.pipe(v.string(), v.nonEmpty()), id: v.nullable(v.string()), cleanupPolicy: v.nullable(v.string()), partitions: whole })),
  partitions: v.object({
    logStart: offsets,
    highWatermark: offsets,
    lastStable: offsets,
    leaderEpoch: v.array(v.nullable(whole)),
    lastTimestamp: v.array(v.nullable(v.pipe(v.number(), v.safeInteger()))),
  }),
  groups: v.nullable(v.array(v.object({ group: v.string(), topics: v.array(v.object({ topic: v.string(), offsets })) }))),
  missing: v.array(v.string()),
})

const broken = (where: string, why: string): KdrError =>
  new KdrError(`${where} is not a saved survey: ${why}`, { code: 'bad-survey', exit: 'corrupt', hint: hintFor(why, 'kdr assess --save writes one') })

const bigints = (column: readonly (string | null)[]): readonly (bigint | null)[] => column.map((text) => (text === null ? null : BigInt(text)))

const groupOf = ({ group, topics }: { group: string; topics: { topic: string; offsets: (string | null)[] }[] }): SavedGroup => ({
  group,
  offsets: topics.flatMap(({ topic, offsets: row }) => row.flatMap((text, partition) => (text === null ? [] : [{ topic, partition, offset: BigInt(text) }]))),
})

/** `where` names the file in errors. Throws `bad-survey` (exit 21). */
export const parseSavedSurvey = (text: string, where: string): SavedSurvey => {
  const { partitions, takenAt, groups, schema: _, ...rest } = parseJson(Shape, text, (why) => broken(where, why))
  const count = rest.topics.reduce((sum, topic) => sum + topic.partitions, 0)
  for (const [name, column] of Object.entries(partitions))
    if (column.length !== count) throw broken(where, `partitions.${name} has ${column.length} values for ${count} partitions`)
  return {
    ...rest,
    takenAt: parseInstant(takenAt),
    columns: {
      logStart: bigints(partitions.logStart),
      highWatermark: bigints(partitions.highWatermark),
      lastStable: bigints(partitions.lastStable),
      leaderEpoch: partitions.leaderEpoch,
      lastTimestamp: partitions.lastTimestamp,
    },
    groups: groups === null ? null : groups.map(groupOf),
  }
}
