// The first task of `kdr recover topic`, which brings back deleted topics or purged records, or takes topics back to an
// earlier time. For each topic, it chooses the backups to restore, and finds the periods that no backup covers. The
// "live topic" is the topic of that name which the cluster has now. kdr backs it up before replacing it; that backup is
// the "saved copy".

import { type EarlyDeletion, findEarlyDeletions } from '../../backup/history/early-deletions.ts'
import { type OpenedStore, readOnce, withSharedReads } from '../../backup/read/opened-store.ts'
import { isStreamsInternalTopic } from '../../backup/read/topic-selection.ts'
import { type FirstRecord, MAX_COMPARED_PARTITIONS } from '../../backup/recover/compare-records.ts'
import { listLifeLines } from '../../backup/recover/describe-lives.ts'
import { countOffsetsAfterBackup, readLaterSurvey } from '../../backup/recover/later-survey.ts'
import { listSourceBackups, migrateTopicSources, type TopicSources } from '../../backup/recover/recipe.ts'
import { withTopicLoads } from '../../backup/recover/topic-loads.ts'
import { adviseOnRemainder, chooseTopicSources } from '../../backup/recover/topic-sources.ts'
import {
  findTopicOwner,
  hasOnlyClientExtras,
  hasUnfinishedLoad,
  isOfUnknownOrigin,
  isUnfinishedLoad,
  refuseTopicRecovery,
} from '../../backup/restore/earlier-loads.ts'
import { DEFAULT_RESTORE_OPTIONS } from '../../backup/restore/options.ts'
import type { PastRestore } from '../../backup/restore/past-restores.ts'
import { getTopicChoices, toRecordChoices } from '../../backup/restore/restore-run.ts'
import { compact, joinTruncated, sumBy, unique } from '../../collections.ts'
import { type Decision, decide, type TaskResolution } from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { advise, asNext, kdr, kdrNext, type Message } from '../../model/advice.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { decodeRecords } from '../../model/batches/records.ts'
import { findBrokerDefaults } from '../../model/contents.ts'
import { known, listKnownValues, valueForDisplay } from '../../model/known.ts'
import { KAFKA_STATE_TOPICS, type SavedGroup } from '../../model/saved-survey.ts'
import type { Survey } from '../../model/survey.ts'
import type { Deletion } from '../../model/verdict.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { capitalizeSentence } from '../../report/journal-summary.ts'
import {
  formatExactUtcTime,
  formatInstant,
  formatUtcTime,
  hours,
  type Instant,
  MIB,
  parseInstant,
  plural,
  seconds,
} from '../../units.ts'
import {
  type DataRecoveryOptions,
  listNamedTopics,
  type RecoveryStoreOpener,
  type UnsavedPeriod,
} from '../data-context.ts'
import { getAccessPart, surveyWithDefaults } from '../restore/context.ts'
import { listPastRestores, toFoundTopic } from '../restore/earlier-restores.ts'
import { countOffsets, findLiveTopic, isInLoadMode, type LiveTopic } from '../restore/live-topic.ts'
import { refuseRegistryTopic } from '../restore/schemas.ts'
import { describeTopicObstacle, type ResolvedTopics, resolveEachTopic, type TopicResolution } from './each-topic.ts'

/** What happened to the topic, and the sources from which kdr can recover it. */
export interface TopicIncident {
  readonly topic: string
  readonly foundAt: Instant
  /** A copy of `foundAt`, or null in a run that kdr 0.6.0 began. */
  readonly chosenAt: Instant | null
  readonly clusterId: string | null
  /** The topic that the cluster had when the run began. */
  readonly live: LiveTopic | null
  /**
   * How many offsets the live topic has after the time of `--to-time`. It is null without that flag, or if the brokers
   * did not answer.
   */
  readonly afterTime: number | null
  /**
   * Where the records come from. `original` is the topic to bring back, and `appended` are the topics that had its name
   * after it. A `backup` of null in one of these stands for the live topic.
   */
  readonly sources: TopicSources
  /** Whether the records below the log start offsets of the last backup stay out. */
  readonly retainedOnly: boolean
  /** How many of the records that stay out were deleted early. */
  readonly early: number
  /** The retention settings that were more generous before those records went. */
  readonly formerRetention: EarlyDeletion['formerRetention']
  /** The last backup with the topic in a broken chain. Only a restore with --allow-gaps can use it. */
  readonly remainder: string | null
  /** The ids of the later topics that may have records of a restore with other choices. kdr appends none of theirs. */
  readonly withheld: readonly string[]
  /** The periods whose records are in no backup. */
  readonly unsaved: readonly UnsavedPeriod[]
  /**
   * The timestamp of the first record of the recreated topic, or null. Producers can set it, so it only dates the
   * incident, and does not shorten the lost period.
   */
  readonly rewrittenAt: string | null
  /** The group offsets from a survey that was saved between the last backup and the deletion. */
  readonly laterOffsets: readonly SavedGroup[]
  /** Whether the name is that of an internal topic of a Kafka Streams application. */
  readonly streams: boolean
}

/** Reads the first record of some non-empty partitions, so that kdr can compare the live topic with its backups. */
const readLiveFirstRecords = async (world: ReadWorld, { shape, extents }: LiveTopic, signal: AbortSignal) => {
  const firstRecords: FirstRecord[] = []
  const nonEmpty = [...extents.entries()].filter(([, { start, end }]) => end > start)
  for (const [partition, { start }] of nonEmpty.slice(0, MAX_COMPARED_PARTITIONS)) {
    const fetched = await world.backup.fetchRaw(
      { topic: shape.name, partition },
      start,
      { maxBytes: MIB, rack: null },
      signal,
    )
    try {
      if (fetched.error !== null && fetched.error !== 'OFFSET_OUT_OF_RANGE')
        throw new KdrError(`kdr could not read ${shape.name}-${partition}: ${fetched.error}`, {
          code: 'record-not-read',
          exit: 'unknown',
        })

      // Compaction may have removed the record at the log start offset.
      const batches = [...walkBatches(Buffer.from(fetched.batches))].filter(({ control }) => !control)
      const record = batches
        .slice(0, 2)
        .flatMap(decodeRecords)
        .find(({ offset }) => offset >= start)
      if (record !== undefined) firstRecords.push({ partition, record })
    } finally {
      fetched.release()
    }
  }
  return firstRecords
}

/** Counts the offsets from the first record after `time` on. Returns null if a partition does not answer. */
const countOffsetsAfter = async (
  world: ReadWorld,
  { shape, extents }: LiveTopic,
  time: Instant,
  signal: AbortSignal,
) => {
  const partitions = extents.map((_, partition) => ({ topic: shape.name, partition }))
  const firstOffsets = listKnownValues(
    (await world.kafka.offsets({ kind: 'since', time: time + 1 }, partitions, signal)).map(({ offset }) => offset),
  )
  if (firstOffsets.length < extents.length) return null
  // Kafka answers -1 for a partition that has no record after that time.
  return sumBy(firstOffsets.entries(), ([partition, first]) =>
    first < 0n ? 0 : Math.max(0, Number((extents[partition]?.end ?? first) - first)),
  )
}

/** Returns the restore that has loaded the live topic, if it is another run and a resume can still finish it. */
const findUnfinishedRecovery = ({ history }: ReadWorld, loader: PastRestore | undefined): PastRestore | undefined =>
  loader?.kind === 'topic' &&
  loader.run !== history?.own &&
  !loader.isFinished &&
  !loader.abandoned &&
  !loader.supersededBy
    ? loader
    : undefined

const adviseOnUnfinishedRun = ({ run }: PastRestore): Message =>
  advise`to finish the last recovery of the topic: ${kdrNext('runs', 'resume', run)}`

/** What the search for each topic begins with. */
interface SharedFacts {
  readonly opened: OpenedStore
  readonly survey: Survey
  readonly listed: Awaited<ReturnType<ReadWorld['backup']['topics']>>
  readonly restores: readonly PastRestore[]
  readonly foundAt: Instant
  /** Finds the early deletions of all named topics before a backup. */
  readonly findEarly: (backup: string) => Promise<readonly EarlyDeletion[]>
}

/**
 * Returns the highest offset of a group in each partition, if it is beyond the end of the live topic. A consumer that
 * has run through the deletion has committed it, so the deleted topic had come that far.
 */
const findOffsetsBeyondEnd = (survey: Survey, topic: string, live: LiveTopic | null): ReadonlyMap<number, bigint> => {
  const reached = new Map<number, bigint>()
  for (const { offsets } of valueForDisplay(getAccessPart(survey, 'groups'), null)?.values() ?? [])
    for (const [at, { offset }] of offsets)
      if (at.topic === topic && offset > (reached.get(at.partition) ?? live?.extents[at.partition]?.end ?? 0n))
        reached.set(at.partition, offset)
  return reached
}

/** Finds the period between the last backup of each incarnation and its deletion. */
const findUnsavedPeriods = async (
  opened: OpenedStore,
  { topic, clusterId, sources }: Pick<TopicIncident, 'topic' | 'clusterId' | 'sources'>,
  committed: ReadonlyMap<number, bigint>,
  signal: AbortSignal,
): Promise<Pick<TopicIncident, 'unsaved' | 'laterOffsets'>> => {
  const unsaved: UnsavedPeriod[] = []
  let laterOffsets: readonly SavedGroup[] = []
  const parts = [sources.original, ...sources.appended]
  for (const part of parts) {
    if (part.backup === null || part.deletedBy === null) continue
    const survey = await readLaterSurvey(opened, { topic, clusterId }, part, signal)
    if (part === sources.original) laterOffsets = survey?.groups ?? []
    // After several deletions, the offset of a group may come from any of the topics.
    const isOnlyDeletion = parts.every((other) => other === part || other.backup === null)
    const witnesses = compact([survey?.reached, isOnlyDeletion && committed])
    unsaved.push({
      from: formatInstant(part.backup.at),
      to: formatInstant(survey?.goneAt ?? part.deletedBy),
      atLeast: await countOffsetsAfterBackup(opened, { topic, backup: part.backup.name }, witnesses, signal),
      damaged: sources.damage.length > 0,
    })
  }
  return { unsaved, laterOffsets }
}

const resolveIncident = async (
  world: ReadWorld,
  topic: string,
  {
    toTime,
    backup,
    deletedSince,
    store,
    retainedOnly: isRetainedAsked,
    restorePurged,
    suspendedRetention: suspended = {},
  }: DataRecoveryOptions,
  { opened, survey, listed: { clusterId, missing }, restores, foundAt, findEarly }: SharedFacts,
  signal: AbortSignal,
): Promise<TopicResolution<TopicIncident>> => {
  const openedStore = await withTopicLoads(opened, topic, signal)
  if (KAFKA_STATE_TOPICS.has(topic))
    return {
      blocked: `${topic} is an internal topic of Kafka, which no backup has`,
      hint: kdr('recover', 'offsets', '--group', 'NAME'),
    }

  const found = refuseRegistryTopic(survey, topic, backup ?? 'latest') ?? findLiveTopic(survey, topic)
  if (!('target' in found)) return found

  const live = found.target
  const unreadable = missing.find((each) => each.topic === topic && each.error !== 'UNKNOWN_TOPIC_OR_PARTITION')
  if (unreadable !== undefined)
    return { unknown: `kdr cannot tell whether ${topic} exists: ${unreadable.error}`, hint: kdr('doctor') }

  const present = live && survey.contents.known ? toFoundTopic(survey, survey.contents.value, topic) : null
  const owner = present === null ? undefined : findTopicOwner(restores, present)
  const liveFacts = live && {
    id: live.shape.id,
    // A half-loaded topic has its final settings if the operator has abandoned the restore and kept it.
    interrupted:
      isInLoadMode(live) || (owner !== undefined && owner.restore.abandoned !== null && isUnfinishedLoad(owner)),
    firsts: await readLiveFirstRecords(world, live, signal),
    extents: live.extents,
    configs: live.shape.configs,
  }
  const search = await chooseTopicSources(
    openedStore,
    {
      topic,
      clusterId,
      toTime,
      backup,
      deletedSince,
      retainedOnly: isRetainedAsked,
      restorePurged: restorePurged && { defaults: findBrokerDefaults(survey.contents), suspended },
      live: liveFacts,
      now: foundAt,
    },
    signal,
  )
  // Once the topic has its settings again, only a resume knows the offsets that its groups still need.
  // A run that has stopped for other topics has nothing left to do for one that it has opened.
  const isDone = owner?.topic.state === 'open' && !owner.restore.isRestored
  const unfinished =
    liveFacts?.interrupted === false && !isDone ? findUnfinishedRecovery(world, owner?.restore) : undefined
  const needsOnlyLiveTopic = 'blocked' in search || search.target.original.backup === null
  if (unfinished?.hasSetGroups === false && needsOnlyLiveTopic)
    return {
      blocked: `the run ${unfinished.run} has loaded ${topic}, but has not set the offsets of its groups yet`,
      hint: advise`${asNext(adviseOnUnfinishedRun(unfinished))}; to do without the offsets: ${kdr('runs', 'abandon', unfinished.run)}`,
    }
  if ('blocked' in search)
    return unfinished === undefined
      ? search
      : { blocked: search.blocked, hint: advise`${asNext(adviseOnUnfinishedRun(unfinished))}; ${search.hint}` }

  const sources = search.target
  const base = sources.base?.backup?.name ?? null
  // A topic that an unfinished restore has begun to load keeps the choice of that run.
  const begun = owner !== undefined && isUnfinishedLoad(owner) ? getTopicChoices(owner.restore, topic) : null
  const retainedOnly = isRetainedAsked ?? (!restorePurged && (begun === null || begun.retainedOnly === true))
  const options = {
    ...DEFAULT_RESTORE_OPTIONS,
    store,
    name: base ?? 'latest',
    topics: [topic],
    toTime,
    retainedOnly: retainedOnly || undefined,
  }
  const choices = toRecordChoices(options, { backup: base })
  // Taking the live topic itself back in time adds no record of another restore to it.
  const isKeptTopic = sources.original.backup === null && owner?.restore.abandoned != null
  const refusal = isKeptTopic ? null : refuseTopicRecovery({ options, choices }, owner)
  if (refusal !== null) return refusal

  const withheld = sources.appended.flatMap(({ id, backup: copy, interrupted }) => {
    if (id === null) return []
    const isExplained =
      copy === null
        ? (owner !== undefined || present?.hasLoadMarker !== true) && !isOfUnknownOrigin(restores, { id })
        : hasOnlyClientExtras(restores, choices, { topic, id }) || !(interrupted || hasUnfinishedLoad(restores, id))
    return isExplained ? [] : [id]
  })
  const afterTime = live === null || toTime === null ? null : await countOffsetsAfter(world, live, toTime, signal)
  // If a log no longer starts at offset 0, going back in time would restore its deleted records. So refuse only if
  // every log is complete.
  if (sources.original.backup === null && afterTime === 0 && live?.extents.every(({ start }) => start === 0n) === true)
    return {
      blocked: `${topic} has no record after ${formatExactUtcTime(toTime ?? 0)}: there is nothing to undo`,
      hint: unfinished === undefined ? 'name an earlier time' : adviseOnUnfinishedRun(unfinished),
      isIntact: unfinished === undefined,
    }

  const early = retainedOnly && base !== null ? (await findEarly(base)).find((each) => each.topic === topic) : undefined
  const committed = findOffsetsBeyondEnd(survey, topic, live)
  const firstWrite = Math.min(...(liveFacts?.firsts ?? []).map(({ record }) => Number(record.timestamp)))
  const isRewritten = firstWrite > (sources.original.backup?.at ?? foundAt) && firstWrite < foundAt
  return {
    target: {
      topic,
      foundAt,
      chosenAt: foundAt,
      clusterId,
      live,
      afterTime,
      sources,
      retainedOnly,
      early: early?.records ?? 0,
      formerRetention: early?.formerRetention ?? {},
      remainder: search.remainder ?? null,
      withheld,
      rewrittenAt: isRewritten ? formatInstant(firstWrite) : null,
      ...(await findUnsavedPeriods(openedStore, { topic, clusterId, sources }, committed, signal)),
      streams: isStreamsInternalTopic(topic),
    },
  }
}

export type TopicIncidents = ResolvedTopics<TopicIncident>

const resolveIncidents = async (
  world: ReadWorld,
  options: DataRecoveryOptions,
  openStore: RecoveryStoreOpener,
): Promise<TaskResolution<TopicIncidents>> => {
  const signal = world.clock.deadline(hours(1))
  const names = listNamedTopics(options)
  const opened = withSharedReads(await openStore())
  let survey = await (options.restorePurged ? surveyWithDefaults(world) : world.survey())
  // A topic that stays unread is left out, so ask again first.
  const listFacts = ({ contents }: Survey) =>
    names.flatMap((name) => {
      const topic = contents.known ? contents.value.topics.get(name) : undefined
      return topic === undefined ? [] : [topic.overrides, ...topic.partitions]
    })
  if (names.length > 1 && listFacts(survey).some((fact) => !fact.known))
    survey = await world.survey(undefined, listFacts)

  const listed = await world.backup.topics(names, signal)
  const query = {
    toTime: null,
    isWanted: (topic: string) => names.includes(topic),
    suspended: options.suspendedRetention ?? {},
  }
  const findEarly = (name: string) =>
    readOnce(opened, `early deletions of ${name}`, () => findEarlyDeletions(opened, { ...query, name }, signal))
  const facts = {
    opened,
    survey,
    listed,
    restores: listPastRestores(world, survey),
    foundAt: world.clock.now(),
    findEarly,
  }
  const items = names.map((topic) => ({ topic }))
  return resolveEachTopic(world, items, ({ topic }) => resolveIncident(world, topic, options, facts, signal), signal)
}

/** Reads the result of the task in a journal. Up to kdr 0.10.0, it was a single incident, which lacks some fields. */
export const migrateTopicIncidents = (
  journalled: object,
  { retainedOnly }: Pick<DataRecoveryOptions, 'retainedOnly'> = {},
): TopicIncidents => {
  const found = (
    'sources' in journalled ? { topics: [journalled], obstacles: [], intact: [] } : journalled
  ) as TopicIncidents
  const added = {
    withheld: [],
    early: 0,
    formerRetention: {},
    chosenAt: null,
    remainder: null,
    rewrittenAt: null,
    retainedOnly: retainedOnly === true,
  }
  const topics = found.topics.map((each) => ({ ...added, ...each, sources: migrateTopicSources(each.sources) }))
  return { ...found, topics }
}

/** Says in one sentence each what the backups have of the topic, and what the cluster has. */
const describeIncident = ({ topic, live, afterTime, sources }: TopicIncident, toTime: Instant | null): string => {
  const { backup } = sources.original
  const records = plural(countOffsets(live?.extents ?? []), 'record')
  if (backup !== null) {
    const old = `Old ${topic}: backed up until ${formatUtcTime(formatInstant(backup.at))}.`
    if (live === null) return `${old} It does not exist now.`
    return `${old} New ${topic}: about ${records}${toTime === null ? ', which kdr keeps' : ''}.`
  }
  // Without a backup of the original topic, the live topic itself gets its purged records, or goes back in time.
  if (toTime === null) return `${topic} has about ${records} left.`
  const laterRecords = afterTime === null ? 'an unknown number of records' : `about ${plural(afterTime, 'record')}`
  return `${topic} has ${laterRecords} after ${formatExactUtcTime(toTime)}.`
}

const countIncidents = (topics: readonly TopicIncident[]): string => {
  const missing = topics.filter(({ live }) => live === null).length
  return `${plural(topics.length, 'topic')} to recover, of which the cluster lacks ${missing}.`
}

/** Returns the longest time for which one topic lacks its records. */
const measureLostPeriod = (topics: readonly TopicIncident[]): number =>
  Math.max(...topics.map(({ unsaved }) => sumBy(unsaved, ({ from, to }) => parseInstant(to) - parseInstant(from))))

/** Returns undefined if no topic has gone with records that may be in no backup. */
const findTopicDeletion = (topics: readonly TopicIncident[]): Deletion | undefined => {
  const periods = topics.flatMap(({ unsaved }) => unsaved)
  const [backedUpAt] = periods.map(({ from }) => from).sort()
  const [before] = [...periods.map(({ to }) => to), ...compact(topics.map(({ rewrittenAt }) => rewrittenAt))].sort()
  return backedUpAt && before ? { backedUpAt, before } : undefined
}

/** Builds the task that chooses the backups from which the topics are recovered. */
export const findTopicIncidents = (
  options: DataRecoveryOptions,
  openStore: RecoveryStoreOpener,
): Decision<TopicIncidents> =>
  decide<TopicIncidents>({
    id: 'find-topic',
    title: 'Find the last backup of the old topic',
    brief: true,
    why: 'The newest backup may have only the topic that a client has created since. The topic id tells them apart.',
    budget: { expected: seconds(10), deadline: hours(1) },
    resolve: (world) => resolveIncidents(world, options, openStore),
    migrate: (journalled) => migrateTopicIncidents(journalled, options),
    deletion: ({ topics }) => findTopicDeletion(topics),
    lossWindow: (_, { topics }) => findTopicDeletion(topics) && known(measureLostPeriod(topics), 'the backups'),
    isLossUpperBound: ({ topics }) => findTopicDeletion(topics) !== undefined,
    followUps: ({ topics }) =>
      topics.flatMap(({ topic, remainder }) =>
        remainder === null ? [] : [adviseOnRemainder(remainder, topic, options.store)],
      ),
    preview: ({ topics }, commands) => {
      const names = joinTruncated(topics.map(({ topic }) => topic))
      const backups = unique(topics.flatMap(({ sources }) => listSourceBackups(sources)))
      return {
        sentence: `recover ${names} from ${backups.join(', then ') || 'the saved copy'}`,
        commands: topics
          .slice(0, 5)
          .map(({ topic }) => commands.kafka('kafka-topics', ['--describe', '--topic', topic])),
      }
    },
    summary: ({ topics, obstacles, intact }) => {
      const [first] = topics
      const remarks = compact([
        intact.length > 0 && `nothing to recover: ${joinTruncated(intact)}`,
        ...obstacles.map((obstacle) => `WARNING: ${describeTopicObstacle(obstacle)}`),
        ...topics.flatMap(({ sources }) => [...sources.damage.map((damage) => `WARNING: ${damage}`), ...sources.notes]),
      ])
      const found = first && topics.length === 1 ? describeIncident(first, options.toTime) : countIncidents(topics)
      const lives = topics.flatMap(listLifeLines).map((line) => `${capitalizeSentence(line)}.`)
      return [found, ...lives, remarks.join('; ')].join(' ').trim()
    },
  })
