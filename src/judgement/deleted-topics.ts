// Judges and describes the topics that were deleted recently. Deleting a topic is ordinary, so it is a loss only if
// running consumers show that it was not intended:
//
// - A group with members stays committed beyond the end of the new log.
// - Most topics with records went at once, and a group with members still subscribes to one of them.
import { type DeletedTopic, describeLeftOutTopics } from '../backup/history/deleted-topics.ts'
import { compact, joinTruncated, sumBy } from '../collections.ts'
import { advise, asNext, kdr, type Message } from '../model/advice.ts'
import type { RunningGroup } from '../model/contents.ts'
import { formatBoundedLoss } from '../model/loss.ts'
import type { Diagnosis } from '../model/survey.ts'
import { formatInstant, formatUtcTime, hours, type Instant, minutes } from '../units.ts'

export const RECENT_DELETION_MS = hours(24)

/** Deletions belong to one event if no more than this time is proven to lie between them. */
const DELETION_PAUSE_MS = minutes(10)

export interface TopicDeletions {
  readonly topics: readonly DeletedTopic[]
  /** The deleted topics that count as a loss. */
  readonly lost: readonly DeletedTopic[]
  /** The consumer groups with members. */
  readonly running?: readonly RunningGroup[]
  /** Why kdr cannot tell whether there are deleted topics, or whether they are a loss. */
  readonly unread?: string
}

export const NO_DELETIONS: TopicDeletions = { topics: [], lost: [] }

export const selectRecoverable = (topics: readonly DeletedTopic[]): readonly DeletedTopic[] =>
  topics.filter(({ leftOut }) => leftOut === null)

const groupIntoEvents = (topics: readonly DeletedTopic[]): readonly (readonly DeletedTopic[])[] => {
  const events: DeletedTopic[][] = []
  let end = Number.NEGATIVE_INFINITY
  for (const topic of topics.toSorted((one, other) => one.after - other.after)) {
    if (topic.after - end > DELETION_PAUSE_MS) events.push([])
    events.at(-1)?.push(topic)
    end = Math.max(end, topic.before)
  }
  return events
}

/**
 * Selects the topics of the events that are a loss. `stalled` has the recreated topics in which a group with members
 * stays beyond the end.
 */
export const selectLostTopics = (
  topics: readonly DeletedTopic[],
  groups: readonly RunningGroup[],
  stalled: ReadonlySet<string>,
): readonly DeletedTopic[] => {
  const subscribed = new Set(groups.flatMap((group) => group.topics ?? []))
  const isLoss = (event: readonly DeletedTopic[]): boolean => {
    const filled = event.filter(({ records }) => records > 0)
    const isMostTopics = filled.length > Math.max(...event.map((topic) => topic.filled)) / 2
    return filled.some(({ name }) => stalled.has(name) || (isMostTopics && subscribed.has(name)))
  }
  const lost = new Set(groupIntoEvents(selectRecoverable(topics)).filter(isLoss).flat())
  return topics.filter((topic) => lost.has(topic))
}

/** Says when the topics went, to the minute. */
const describePeriod = (topics: readonly DeletedTopic[]): string => {
  const format = (at: Instant) => formatUtcTime(at).slice(0, -':00 UTC'.length)
  const [from, to] = [Math.min(...topics.map(({ after }) => after)), Math.max(...topics.map(({ before }) => before))]
  if (to - from <= minutes(2)) return `at about ${format((from + to) / 2)} UTC`
  const [first, last] = [format(from), format(to + minutes(1) - 1)]
  const [day, time] = last.split(' ')
  return `between ${first} and ${first.startsWith(`${day}`) ? time : last} UTC`
}

const listDeletedNames = (topics: readonly DeletedTopic[]): readonly string[] => topics.map(({ name }) => name)

/** Returns a sentence such as `8 topics were deleted at about 2026-11-23 15:29 UTC; clients recreated 5`. */
export const describeDeletedTopics = (topics: readonly DeletedTopic[]): string => {
  const recreated = topics.filter(({ isRecreated }) => isRecreated).length
  const subject = topics.length === 1 ? `${topics[0]?.name} was` : `${topics.length} topics were`
  const clause = recreated === 0 ? '' : `; clients recreated ${topics.length === 1 ? 'it' : recreated}`
  return `${subject} deleted ${describePeriod(topics)}${clause}`
}

export const formatTopicRecovery = (topics: readonly DeletedTopic[]): Message =>
  kdr('recover', 'topic', ...listDeletedNames(topics))

export const countLostTopicOffsets = ({ lost }: TopicDeletions): number => sumBy(lost, ({ records }) => records)

export const describeLostTopics = (deletions: TopicDeletions): string =>
  `${formatBoundedLoss(countLostTopicOffsets(deletions), false, 'backed-up record')} of ` +
  `${joinTruncated(listDeletedNames(deletions.lost), 3)}: ${describeDeletedTopics(deletions.lost)}`

const adviseOnLostTopics = (lost: readonly DeletedTopic[]): Message =>
  advise`${asNext(formatTopicRecovery(lost))} brings back the old records, keeps the new ones, and sets the offsets of
    the groups. If the deletion was intended: ${kdr('assess', '--accept-reset')}`

/** Adds the deleted topics to a diagnosis. The lost ones are already in its line `Lost:`. */
export const addDeletedTopics = (diagnosis: Diagnosis, { topics, lost, running = [] }: TopicDeletions): Diagnosis => {
  if (topics.length === 0) return diagnosis
  const wanted = selectRecoverable(topics)
  const isAdvised = lost.length > 0 && diagnosis.recovery === null && diagnosis.instead === null
  const others = wanted.filter((topic) => !isAdvised || !lost.includes(topic))
  const readers = running.flatMap(({ group, topics: read }) =>
    others.some(({ name }) => read?.includes(name)) ? group : [],
  )
  const subscribed = readers.length === 0 ? '' : `; still subscribed: running group ${joinTruncated(readers)}`
  const recovery = others.length > 0 && `${describeDeletedTopics(others)}${subscribed}. If that was not intended:`
  const text = compact([describeLeftOutTopics(topics), recovery]).join('; ')
  return {
    ...diagnosis,
    ...(isAdvised && { instead: adviseOnLostTopics(lost) }),
    deletions: {
      topics: topics.map(({ name, isRecreated, backup, leftOut, after, before }) => ({
        ...{ name, isRecreated, backup, leftOut },
        after: formatInstant(after),
        before: formatInstant(before),
        isLost: lost.some((topic) => topic.name === name),
      })),
      text: text === '' ? null : text,
      hasReaders: readers.length > 0,
      command: others.length === 0 ? null : formatTopicRecovery(others),
    },
  }
}
