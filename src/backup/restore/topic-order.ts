// Decides the order in which a restore loads topics, and which of them it must open together. A topic is opened when it
// is restored and clients may use it again. A restore normally has one stage, and `--first` adds up to two before it.
// All functions are pure.

import { pushToGroup, unique } from '../../collections.ts'
import { isStreamsInternalTopic } from '../read/topic-selection.ts'

export interface GroupTopics {
  readonly group: string
  readonly topics: readonly string[]
}

export interface TopicOrder {
  /** The stages that come before all other topics. */
  readonly first: readonly (readonly string[])[]
  /** The sets of topics that must open together. No topic is in two of them. */
  readonly tied: readonly (readonly string[])[]
  /** The topics of each consumer group. A group opens with the last of its topics. */
  readonly groups: readonly GroupTopics[]
}

interface OrderInput {
  readonly topics: readonly string[]
  /** The topics that `--first` names. */
  readonly important: readonly string[]
  readonly schemasTopic: string
  readonly groups: readonly GroupTopics[]
  /** The ids of the transactional producers of each topic. */
  readonly producers: ReadonlyMap<string, readonly bigint[]>
}

/** Joins the lists that have a topic in common. */
const joinOverlapping = (lists: readonly (readonly string[])[]): readonly (readonly string[])[] => {
  const joined = new Map<string, readonly string[]>()
  for (const list of lists.filter(({ length }) => length > 1)) {
    const all = unique(unique(list.map((topic) => joined.get(topic) ?? [topic])).flat())
    for (const topic of all) joined.set(topic, all)
  }
  return unique(joined.values())
}

/**
 * Lists the topics that must open together: those of one Kafka Streams application, or of one transactional producer.
 * Kafka Streams names its internal topics after the application, which is also its group.
 */
const listTiedTopics = ({ topics, groups, producers }: OrderInput): TopicOrder['tied'] => {
  const internal = topics.filter(isStreamsInternalTopic)
  const applications = groups.map(({ group, topics: inputs }) => {
    const own = internal.filter((topic) => topic.startsWith(`${group}-`))
    return own.length === 0 ? [] : unique([...inputs, ...own])
  })
  const byProducer = new Map<bigint, string[]>()
  for (const [topic, ids] of producers) for (const id of ids) pushToGroup(byProducer, id, topic)
  return joinOverlapping([...applications, ...byProducer.values()])
}

/** Adds to `topics` the topics of every list that has one of them. */
const expandBy = (topics: readonly string[], lists: readonly (readonly string[])[]): readonly string[] => {
  const given = new Set(topics)
  return unique([...topics, ...lists.filter((list) => list.some((topic) => given.has(topic))).flat()])
}

/**
 * Orders the topics into stages. The schemas and the topics of `--first` come first, and then the other topics that
 * their consumer groups read.
 */
export const orderTopics = (input: OrderInput): TopicOrder => {
  const { topics, important, schemasTopic, groups } = input
  const tied = listTiedTopics(input)
  if (important.length === 0) return { first: [], tied, groups }

  const first = expandBy(important, tied)
  const ofGroups = expandBy(
    expandBy(
      first,
      groups.map((group) => group.topics),
    ),
    tied,
  )
  const head = new Set([...topics.filter((topic) => topic === schemasTopic), ...first])
  const stages = [[...head], ofGroups.filter((topic) => !head.has(topic))]
  return { first: stages.filter(({ length }) => length > 0), tied, groups }
}

/**
 * Lists the consumer groups that have to wait because their topics are in several stages, each with its topics in the
 * last of these stages.
 */
export const listDelayedGroups = ({ first, groups }: TopicOrder): readonly GroupTopics[] => {
  const positions = new Map(first.flatMap((stage, at) => stage.map((topic) => [topic, at])))
  return groups.flatMap(({ group, topics }) => {
    const byStage = Map.groupBy(topics, (topic) => positions.get(topic) ?? first.length)
    return byStage.size < 2 ? [] : [{ group, topics: byStage.get(Math.max(...byStage.keys())) ?? [] }]
  })
}
