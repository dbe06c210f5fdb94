// The fields with which the note of a load says where a topic comes from: the former topic and the offsets that still
// mean the same, and the recipe of a recovery. kdr 0.9.0 neither writes nor reads them.
import * as v from 'valibot'

export const formerTopicSchema = v.object({
  /** The id of the topic whose records the load begins with. It is null on a Kafka without topic ids. */
  id: v.nullable(v.string()),
  /**
   * For each partition that has kept offsets: its number, and the range in which an offset means the same as in the
   * former topic, up to but not including the last number. Other partitions and other offsets have changed.
   */
  kept: v.array(v.tuple([v.number(), v.number(), v.number()])),
  /** Set if --to-time has left out the later records. */
  toTime: v.optional(v.number()),
})

export type FormerTopic = v.InferOutput<typeof formerTopicSchema>

const partSchema = v.object({
  id: v.nullable(v.string()),
  backup: v.object({ name: v.string(), at: v.number() }),
  deletedBy: v.nullable(v.number()),
  interrupted: v.boolean(),
})

/**
 * A recipe says how `kdr recover topic` has combined its backups, so that a later recovery can get the same records. It
 * has the fields of `TopicSources` and `CombineRequest`, with the saved copy in the place of the live topic.
 */
export const recipeSchema = v.object({
  base: v.nullable(partSchema),
  continuation: v.nullable(partSchema),
  original: partSchema,
  appended: v.array(partSchema),
  withheld: v.array(v.string()),
  /** With --restore-purged, the backups that were searched for purged records, newest first. */
  purged: v.nullable(v.array(v.string())),
  toTime: v.nullable(v.number()),
  retainedOnly: v.boolean(),
  chosenAt: v.nullable(v.number()),
})

export type RecoveryRecipe = v.InferOutput<typeof recipeSchema>
export type RecipePart = RecoveryRecipe['original']
