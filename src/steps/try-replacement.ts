// Before kdr deletes a topic, it asks whether the cluster would create it again. Kafka applies its policies and limits
// only to a name that is free, so kdr asks for the same topic under other names. Nothing is created.

import { CANARY_TOPIC_PREFIX } from '../model/partitions.ts'
import type { NewTopic } from '../ports/kafka-backup.ts'
import type { ReadWorld } from '../ports/world.ts'

const MAX_TOPIC_NAME_CHARS = 249
const ALIAS_SUFFIX = '.kdr'

export const toTopicAlias = (name: string): string =>
  name.slice(0, MAX_TOPIC_NAME_CHARS - ALIAS_SUFFIX.length) + ALIAS_SUFFIX

/** The ways to derive another name for a topic. ACLs and naming rules may allow only some of them. */
const ALIASES: readonly ((name: string) => string)[] = [
  toTopicAlias,
  (name) => name + name.slice(-1),
  (name) => name.slice(0, 1) + name,
  (name) => toTopicAlias(CANARY_TOPIC_PREFIX + name),
]

/** Errors that concern the alias and not the real name. INVALID_REQUEST means that two topics have the same alias. */
const ABOUT_ALIAS_PATTERN =
  /^(?:TOPIC_ALREADY_EXISTS|INVALID_TOPIC|INVALID_REQUEST.*(?:uplicate|multiple entries)|\w+_AUTHORIZATION_FAILED)/

/**
 * Returns the topics that the cluster may refuse to create again, each with Kafka's error, or with null if no alias
 * gave a usable answer. Topics that the cluster would create are left out.
 */
export const validateReplacements = async (
  { backup }: ReadWorld,
  topics: readonly NewTopic[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, string | null>> => {
  const unproven = new Map<string, string | null>(topics.map(({ name }) => [name, null]))
  for (const toAlias of ALIASES) {
    const asked = topics.filter(({ name }) => unproven.has(name))
    if (asked.length === 0) break
    const aliased = asked.map((topic) => ({ ...topic, name: toAlias(topic.name) }))
    const refusals = await backup.validateTopics(aliased, signal)
    for (const { name } of asked) {
      const why = refusals.get(toAlias(name))
      if (why === undefined) unproven.delete(name)
      else if (!ABOUT_ALIAS_PATTERN.test(why)) unproven.set(name, unproven.get(name) ?? why)
    }
  }
  return unproven
}
