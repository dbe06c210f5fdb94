// Finds the last state of a cluster before a loss, from its saved surveys. Restored topics have new ids, so a survey
// from after the loss has none of the old ids. Topics may be lost at different times, so kdr searches for each one.

import { iterateSavedPartitions, type SavedPartition, type SavedSurvey } from '../../model/saved-survey.ts'
import { type Instant, plural } from '../../units.ts'
import type { SavedSurveyFile } from '../store/saved-surveys.ts'
import { findLastPassing } from './search.ts'

export interface LostTopicIdentity {
  readonly name: string
  /** The id of the topic before the loss. */
  readonly id: string
  /** A time at which the topic is known to have existed, because a backup of that time has it. */
  readonly seenAt: Instant
}

interface LastKnownSurvey {
  readonly stored: SavedSurveyFile
  readonly survey: SavedSurvey
}

interface SavedSurveyHistory {
  /** The survey files, oldest first. Some may belong to another cluster with a similar name. */
  readonly surveys: readonly SavedSurveyFile[]
  /** Reads a survey. Returns null if it belongs to another cluster. */
  read(survey: SavedSurveyFile): Promise<SavedSurvey | null>
}

type TopicIdReader = (at: number) => Promise<ReadonlySet<string | null> | null>

/** Returns a function that reads the topic ids of a survey by its index. Each survey is read only once. */
const createTopicIdCache = ({ surveys, read }: SavedSurveyHistory): TopicIdReader => {
  const cache: ReturnType<TopicIdReader>[] = []
  return (at) => {
    cache[at] ??= read(surveys[at] as SavedSurveyFile).then(
      (survey) => survey && new Set(survey.topics.map(({ id }) => id)),
    )
    return cache[at]
  }
}

/**
 * Returns the index of the newest survey from `from` on and before `to` that has the topic, or -1. The surveys have it
 * up to its deletion, and lack it afterwards.
 */
const findLastSurveyWithTopic = async (id: string, from: number, to: number, idsAt: TopicIdReader): Promise<number> => {
  /** Returns the index of the last survey of this cluster up to `at`, if that has the topic, and otherwise -1. */
  const findSighting = async (at: number): Promise<number> => {
    for (let index = at; index >= from; index -= 1) {
      const ids = await idsAt(index)
      if (ids !== null) return ids.has(id) ? index : -1
    }
    return -1
  }
  // Up to the first survey of this cluster, none shows the topic gone.
  let first = from
  while (first < to && (await idsAt(first)) === null) first += 1
  if (first === to || (await findSighting(first)) < 0) return -1
  const last = await findLastPassing(to - first, async (at) => (await findSighting(first + at)) >= 0)
  return findSighting(first + last)
}

/** The surveys are in order, so this count is the index of the first one from this time on. */
const countSurveysBefore = ({ surveys }: SavedSurveyHistory, time: Instant): number =>
  surveys.filter(({ takenAt }) => takenAt < time).length

/**
 * Returns a function that narrows down when a topic was deleted: after it was last seen, and before `goneBy`. That is
 * null, in the result too, if nothing shows the topic gone.
 */
export const createDeletionDater = (history: SavedSurveyHistory) => {
  const { surveys } = history
  const idsAt = createTopicIdCache(history)
  return async ({ id, seenAt }: LostTopicIdentity, goneBy: Instant | null) => {
    const [from, to] = [countSurveysBefore(history, seenAt + 1), countSurveysBefore(history, goneBy ?? Infinity)]
    const last = await findLastSurveyWithTopic(id, from, to, idsAt)
    const after = surveys[last]?.takenAt ?? seenAt
    for (let at = Math.max(from, last + 1); at < to; at += 1)
      if ((await idsAt(at))?.has(id) === false) return { after, before: surveys[at]?.takenAt ?? goneBy }
    return { after, before: goneBy }
  }
}

/** Returns a copy of the survey that has these partitions, and their topics, instead of its own. */
const replacePartitions = (survey: SavedSurvey, rows: readonly SavedPartition[]): SavedSurvey => ({
  ...survey,
  topics: [...new Set(rows.map(({ topic }) => topic))],
  columns: {
    logStart: rows.map(({ logStart }) => logStart),
    highWatermark: rows.map(({ highWatermark }) => highWatermark),
    lastStable: rows.map(({ lastStable }) => lastStable),
    leaderEpoch: rows.map(({ leaderEpoch }) => leaderEpoch),
    lastTimestamp: rows.map(({ lastTimestamp }) => lastTimestamp),
  },
})

/**
 * Returns the survey with the lost topics replaced by `rows`, their partitions from earlier surveys. If no survey has a
 * lost topic, the result is marked as incomplete.
 */
export const fillInLostTopics = (
  survey: SavedSurvey,
  lost: readonly LostTopicIdentity[],
  rows: readonly SavedPartition[] = [],
): SavedSurvey => {
  const presentIds = new Set([...survey.topics, ...rows.map(({ topic }) => topic)].map(({ id }) => id))
  const unrecorded = lost.filter(({ id }) => !presentIds.has(id))
  const [first] = unrecorded
  if (first === undefined && rows.length === 0) return survey

  const replaced = new Set([...unrecorded.map(({ name }) => name), ...rows.map(({ topic }) => topic.name)])
  const merged = replacePartitions(survey, [
    ...Array.from(iterateSavedPartitions(survey)).filter(({ topic }) => !replaced.has(topic.name)),
    ...rows,
  ])
  if (first === undefined) return merged

  return {
    ...merged,
    complete: false,
    missing: [`no data about ${plural(unrecorded.length, 'restored topic')}, such as ${first.name}`, ...survey.missing],
  }
}

/**
 * Returns the survey that shows the cluster before its loss, or null if there is none. Without lost topics, that is the
 * newest survey. Otherwise it is the newest one with at least one lost topic, and the other lost topics are filled in
 * from the last survey that had each.
 */
export const findLastSurveyBeforeLoss = async (
  history: SavedSurveyHistory,
  lost: readonly LostTopicIdentity[],
): Promise<LastKnownSurvey | null> => {
  const { surveys, read } = history
  if (lost.length === 0) {
    for (const stored of [...surveys].reverse()) {
      const survey = await read(stored)
      if (survey !== null) return { stored, survey }
    }
    return null
  }

  const idsAt = createTopicIdCache(history)
  const idsBySurvey = new Map<number, Set<string>>()
  for (const topic of lost) {
    // If the topic was deleted before the next survey, the last one before `seenAt` may still have it.
    const next = countSurveysBefore(history, topic.seenAt)
    let at = await findLastSurveyWithTopic(topic.id, next, surveys.length, idsAt)
    for (let earlier = next - 1; at < 0 && earlier >= 0; earlier -= 1) {
      const ids = await idsAt(earlier)
      if (ids?.has(topic.id) === false) break
      if (ids !== null) at = earlier
    }
    if (at >= 0) idsBySurvey.set(at, (idsBySurvey.get(at) ?? new Set()).add(topic.id))
  }

  // Each item has the index of a survey, and the ids of the lost topics for which that survey is the last one.
  const [newest, ...earlier] = [...idsBySurvey].sort(([a], [b]) => b - a)
  const stored = newest === undefined ? undefined : surveys[newest[0]]
  const survey = stored === undefined ? null : await read(stored)
  if (stored === undefined || survey === null) return null

  const rows: SavedPartition[] = []
  for (const [at, ids] of earlier) {
    const older = await read(surveys[at] as SavedSurveyFile)
    if (older !== null)
      rows.push(...Array.from(iterateSavedPartitions(older)).filter(({ topic: { id } }) => id !== null && ids.has(id)))
  }
  return { stored, survey: fillInLostTopics(survey, lost, rows) }
}
