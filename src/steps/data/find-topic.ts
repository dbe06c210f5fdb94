// The read-only steps of `kdr recover topic`, which brings back a deleted topic or purged records, or takes a topic
// back to an earlier time. The "live topic" is the topic of that name which the cluster has now. kdr backs it up before
// replacing it; that backup is the "saved copy".
//
// 1. `findTopicIncident` chooses the backups to restore, and finds the periods that no backup covers.
// 2. `combineTopicRecords` reads those backups and the saved copy, and counts the records to restore, append and
//    remove.
// 3. `reportTopicRecovery` reports the result.
//
// The steps that change the topic are in replace-topic.ts.
import { getBackupStatus, listGroupsWithOffsets, type TopicBackup } from '../../backup/format/manifest.ts'
import { isSavedCopy } from '../../backup/read/chain-ids.ts'
import { loadManifestPair, openArchive } from '../../backup/read/read-archive.ts'
import { listSavedEnds } from '../../backup/recover/client-writes.ts'
import {
  type CombinedTopic,
  type CombineRequest,
  type CombineSummary,
  combineTopic,
  listUnreadGroupReasons,
} from '../../backup/recover/combined-archive.ts'
import { type FirstRecord, MAX_COMPARED_PARTITIONS } from '../../backup/recover/compare-records.ts'
import { listUsableBackups, type OpenedStore } from '../../backup/recover/incarnations.ts'
import { readLaterSurvey } from '../../backup/recover/later-survey.ts'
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
import { toRecordChoices } from '../../backup/restore/restore-run.ts'
import { describeDeletedRecords } from '../../backup/restore/retained.ts'
import { describeRetention } from '../../backup/restore/topic-configs.ts'
import { compact, joinTruncatedBy, sumBy } from '../../collections.ts'
import { encodeJournalValue } from '../../engine/journal-values.ts'
import { type Decision, decide, type Step, type StepResolution } from '../../engine/step.ts'
import { KdrError, onKdrError } from '../../errors.ts'
import { advise, asNext, kdr, kdrNext, type Message } from '../../model/advice.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { decodeRecords } from '../../model/batches/records.ts'
import { findBrokerDefaults, hasLoadModeConfigs, type OffsetExtent } from '../../model/contents.ts'
import { listKnownValues } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import { KAFKA_STATE_TOPICS, type SavedGroup } from '../../model/saved-survey.ts'
import type { Survey } from '../../model/survey.ts'
import { type Shortfall, shortfall } from '../../model/verdict.ts'
import type { ReadWorld } from '../../ports/world.ts'
import {
  formatExactUtcTime,
  formatInstant,
  hours,
  type Instant,
  MIB,
  parseInstant,
  plural,
  seconds,
} from '../../units.ts'
import { surveyWithDefaults, TOPICS_UNREADABLE } from '../restore/context.ts'
import { listPastRestores, toFoundTopic } from '../restore/earlier-restores.ts'
import { refuseRegistryTopic } from '../restore/schemas.ts'
import {
  DATA_REPORT_STEP_ID,
  type DataRecoveryOptions,
  type RecoveryStoreOpener,
  type TopicReport,
  type UnsavedPeriod,
} from './context.ts'

/** A topic as it is in the cluster now: its definition, and the offset range of each partition. */
export interface LiveTopic {
  readonly shape: TopicBackup
  readonly extents: readonly OffsetExtent[]
}

/**
 * Finds a topic in a survey, which must include the aspects `partitions` and `contents`. The result's `target` is null
 * if the topic does not exist.
 */
export const findLiveTopic = ({ contents, partitions }: Survey, name: string): StepResolution<LiveTopic | null> => {
  if (!contents.known) return { unknown: `${TOPICS_UNREADABLE}: ${contents.why}`, hint: kdr('diagnose') }
  const topic = contents.value.topics.get(name)
  if (topic === undefined) return { target: null }

  const extents = listKnownValues(topic.partitions)
  const row = partitions.known ? partitions.value.topic(name) : topic
  if (extents.length < topic.partitions.length || !topic.overrides.known || row?.id === undefined)
    return { unknown: `the id, the offsets or the settings of ${name} could not be read`, hint: kdr('diagnose') }

  const { replicationFactor } = topic
  const configs = Object.fromEntries(topic.overrides.value)
  return {
    target: {
      shape: { name, id: row.id, internal: false, partitions: extents.length, replicationFactor, configs },
      extents,
    },
  }
}

export const countOffsets = (extents: readonly OffsetExtent[]): number =>
  sumBy(extents, ({ start, end }) => Number(end - start))

/** Whether the topic has the temporary settings that kdr gives a topic while it loads records. */
export const isInLoadMode = ({ shape }: LiveTopic): boolean =>
  hasLoadModeConfigs(new Map(Object.entries(shape.configs ?? {})))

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
  /** The last backup with the topic in a broken chain. Only a restore with --allow-gaps can use it. */
  readonly remainder: string | null
  /** The ids of the later topics that may have records of a restore with other choices. kdr appends none of theirs. */
  readonly withheld: readonly string[]
  /** The periods whose records are in no backup. */
  readonly unsaved: readonly UnsavedPeriod[]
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

/** Kafka Streams names its internal topics after the application, which is also its group. */
const STREAMS_TOPIC_PATTERN = /-(?:changelog|repartition)$/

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

const resolveIncident = async (
  world: ReadWorld,
  { name: topic, toTime, backup, store, retainedOnly, restorePurged }: DataRecoveryOptions,
  openStore: RecoveryStoreOpener,
): Promise<StepResolution<TopicIncident>> => {
  const signal = world.clock.deadline(hours(1))
  const openedStore = await withTopicLoads(await openStore(), topic, signal)
  if (KAFKA_STATE_TOPICS.has(topic))
    return {
      blocked: `${topic} is an internal topic of Kafka, which no backup has`,
      hint: kdr('recover', 'offsets', '--group', 'NAME'),
    }

  const survey = await (restorePurged ? surveyWithDefaults(world) : world.survey())
  const found = refuseRegistryTopic(survey, topic, backup ?? 'latest') ?? findLiveTopic(survey, topic)
  if (!('target' in found)) return found

  const live = found.target
  const { clusterId, missing } = await world.backup.topics([topic], signal)
  const unreadable = missing.find(({ error }) => error !== 'UNKNOWN_TOPIC_OR_PARTITION')
  if (unreadable !== undefined)
    return { unknown: `kdr cannot tell whether ${topic} exists: ${unreadable.error}`, hint: kdr('doctor') }

  const foundAt = world.clock.now()
  const restores = listPastRestores(world, survey)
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
      retainedOnly,
      restorePurged: restorePurged && { defaults: findBrokerDefaults(survey.contents) },
      live: liveFacts,
      now: foundAt,
    },
    signal,
  )
  // Once the topic has its settings again, only a resume knows the offsets that its groups still need.
  const unfinished = liveFacts?.interrupted === false ? findUnfinishedRecovery(world, owner?.restore) : undefined
  const needsOnlyLiveTopic = 'blocked' in search || search.target.original.backup === null
  if (unfinished?.hasSetGroups === false && needsOnlyLiveTopic)
    return {
      blocked: `the run ${unfinished.run} has loaded ${topic}, but has not set the offsets of its groups yet`,
      hint: advise`${asNext(adviseOnUnfinishedRun(unfinished))}; to do without the offsets: ${kdr('runs', 'abandon', unfinished.run)}`,
    }
  if ('blocked' in search)
    return unfinished === undefined
      ? search
      : { ...search, hint: advise`${asNext(adviseOnUnfinishedRun(unfinished))}; ${search.hint}` }

  const sources = search.target
  const base = sources.base?.backup?.name ?? null
  const options = { ...DEFAULT_RESTORE_OPTIONS, store, name: base ?? 'latest', topics: [topic], toTime, retainedOnly }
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
        : hasOnlyClientExtras(restores, choices, id) || !(interrupted || hasUnfinishedLoad(restores, id))
    return isExplained ? [] : [id]
  })
  const afterTime = live === null || toTime === null ? null : await countOffsetsAfter(world, live, toTime, signal)
  // If a log no longer starts at offset 0, going back in time would restore its deleted records. So refuse only if
  // every log is complete.
  if (sources.original.backup === null && afterTime === 0 && live?.extents.every(({ start }) => start === 0n) === true)
    return {
      blocked: `${topic} has no record after ${formatExactUtcTime(toTime ?? 0)}: there is nothing to undo`,
      hint: unfinished === undefined ? 'name an earlier time' : adviseOnUnfinishedRun(unfinished),
    }

  const unsaved: UnsavedPeriod[] = []
  let laterOffsets: readonly SavedGroup[] = []
  for (const part of [sources.original, ...sources.appended]) {
    if (part.backup === null || part.deletedBy === null) continue
    const survey = await readLaterSurvey(openedStore, { topic, clusterId }, part, signal).catch(
      onKdrError(signal, () => null),
    )
    if (part === sources.original) laterOffsets = survey?.groups ?? []
    unsaved.push({
      from: formatInstant(part.backup.at),
      to: formatInstant(part.deletedBy),
      atLeast: survey?.atLeast ?? null,
      damaged: sources.damage.length > 0,
    })
  }

  const streams = STREAMS_TOPIC_PATTERN.test(topic)
  return {
    target: {
      topic,
      foundAt,
      chosenAt: foundAt,
      clusterId,
      live,
      afterTime,
      sources,
      remainder: search.remainder ?? null,
      withheld,
      unsaved,
      laterOffsets,
      streams,
    },
  }
}

export const describeUnsavedPeriod = ({ from, to, atLeast, damaged }: UnsavedPeriod): string => {
  const count =
    atLeast === null || atLeast === 0
      ? 'kdr cannot tell how many there were'
      : `a saved state of the cluster shows at least ${plural(atLeast, 'offset')}`
  const where = damaged ? 'no backup that kdr can use' : 'no backup'
  return `records written from ${from} until the deletion (before ${to}) are in ${where}: ${count}`
}

const describeIncident = ({ topic, live, afterTime, sources }: TopicIncident, toTime: Instant | null): string => {
  if (live === null) return `${topic} does not exist`
  if (sources.purged !== null && sources.original.backup === null)
    return `${topic} has about ${plural(countOffsets(live.extents), 'record')} left`
  const laterRecords = afterTime === null ? 'an unknown number of records' : `about ${plural(afterTime, 'record')}`
  // Without a backup of the original topic, the live topic itself is the one to take back in time.
  if (sources.original.backup === null && toTime !== null)
    return `${topic} has ${laterRecords} after ${formatExactUtcTime(toTime)}`
  const { shape, extents } = live
  const records = plural(countOffsets(extents), 'record')
  return `${topic} was created again, with ${plural(shape.partitions, 'partition')} and about ${records}`
}

/** Builds the step that chooses the backups from which the topic is recovered. */
export const findTopicIncident = (
  options: DataRecoveryOptions,
  openStore: RecoveryStoreOpener,
): Decision<TopicIncident> =>
  decide<TopicIncident>({
    id: 'find-topic',
    title: 'Find the last backup of the old topic',
    brief: true,
    why: 'The newest backup may have only the topic that a client has created since. The topic id tells them apart.',
    budget: { expected: seconds(10), deadline: hours(1) },
    resolve: (world) => resolveIncident(world, options, openStore),
    migrate: ({ sources, ...journalled }) => ({
      withheld: [],
      chosenAt: null,
      remainder: null,
      ...journalled,
      sources: migrateTopicSources(sources),
    }),
    followUps: ({ topic, remainder }) =>
      remainder === null ? [] : [adviseOnRemainder(remainder, topic, options.store)],
    preview: ({ topic, sources }, commands) => ({
      sentence: `recover ${topic} from ${listSourceBackups(sources).join(', then ') || 'its saved copy'}`,
      commands: [commands.kafka('kafka-topics', ['--describe', '--topic', topic])],
    }),
    summary: (incident) =>
      compact([
        describeIncident(incident, options.toTime),
        ...listSourceBackups(incident.sources).map(
          (name, at) =>
            `${at === 0 ? `its ${incident.sources.purged ? 'purged ' : ''}records are in` : 'and in'} ${name}`,
        ),
        ...incident.unsaved.map(describeUnsavedPeriod),
        ...incident.sources.damage.map((warning) => `WARNING: ${warning}`),
        ...incident.sources.notes,
      ]).join('; '),
  })

/** The copy of the live topic that this run has saved. */
export interface SavedCopy {
  readonly name: string
  /** For each partition, the offset up to which the copy has every record. */
  readonly ends: readonly bigint[]
  /**
   * The consumer groups whose offsets are in the copy, if kdr could not read all groups. It is null if the copy has
   * every group.
   */
  readonly onlyGroups: readonly string[] | null
}

/** Returns the newest copy of the live topic that was saved since the run began, or null if there is none. */
export const findSavedCopy = async (
  { store, keyring }: OpenedStore,
  { topic, clusterId, foundAt, live }: TopicIncident,
  signal: AbortSignal,
): Promise<SavedCopy | null> => {
  const { backups } = await listUsableBackups(store, clusterId, signal)
  for (const { name } of backups.filter((each) => isSavedCopy(each) && parseInstant(each.date) >= foundAt).reverse()) {
    const { manifest } = await loadManifestPair(store, name, signal)
    const rows = manifest.partitions.filter((row) => row.topic === topic && row.topicId === live?.shape.id)
    const ends = listSavedEnds(manifest, rows)
    if (rows.length === 0) continue

    // If the backup could not read every consumer group, list those that it has.
    if (listUnreadGroupReasons(manifest).length === 0) return { name, ends, onlyGroups: null }
    const metadata = await (await openArchive(store, name, keyring, signal)).metadata(signal)
    const groups = listGroupsWithOffsets(metadata).filter(({ offsets }) => offsets.length > 0)
    return { name, ends, onlyGroups: groups.map(({ group }) => group) }
  }
  return null
}

export interface CombinedRecords extends CombineSummary {
  /** The saved copy of the live topic, or null if the topic needs none or this is a dry run. */
  readonly saved: SavedCopy | null
}

/**
 * Returns a function that combines a topic's backups with its saved copy. The function caches its last result, because
 * a run is preceded by a dry run that needs the same work.
 */
export const cacheTopicCombiner = (openStore: RecoveryStoreOpener) => {
  let cached: { readonly key: string; readonly combined: CombinedTopic } | null = null
  return async (
    world: Pick<ReadWorld, 'reportProgress'>,
    { topic, sources, chosenAt, withheld, live, laterOffsets }: TopicIncident,
    { toTime, retainedOnly, saved }: Pick<CombineRequest, 'toTime' | 'retainedOnly' | 'saved'>,
    signal: AbortSignal,
  ): Promise<CombinedTopic> => {
    const request = {
      topic,
      toTime,
      retainedOnly,
      sources,
      chosenAt,
      withheld,
      saved,
      live: live?.shape ?? null,
      laterOffsets,
    }
    const key = JSON.stringify(encodeJournalValue(request))
    const progress = (done: number, total: number) =>
      world.reportProgress({
        detail: 'reading',
        measure: { done: Math.floor(done / 1e6), total: Math.ceil(total / 1e6), unit: 'MB' },
      })
    if (cached?.key !== key) {
      const opened =
        sources.loads.length > 0 ? await withTopicLoads(await openStore(), topic, signal) : await openStore()
      cached = { key, combined: await combineTopic(opened, request, progress, signal) }
    }
    return cached.combined
  }
}

type TopicCombiner = ReturnType<typeof cacheTopicCombiner>

const listApplicationWarnings = (
  { topic, streams }: TopicIncident,
  { transactional, purged }: CombineSummary,
): readonly string[] =>
  compact([
    streams &&
      `${topic} belongs to a Kafka Streams application, whose other topics and local state stay as they are: ` +
        'delete its state folders, and check its results or reset it (kafka-streams-application-reset)',
    transactional &&
      // With all its purged records back, the topic has every record of every transaction.
      purged?.missing.length !== 0 &&
      `transactions write to ${topic}, and their other topics stay as they are: ` +
        'a transaction whose records here are lost or removed is now incomplete',
  ])

/** Returns the purged records that no backup has, as one shortfall or none. */
const listPurgeShortfalls = (topic: string, { purged, transactional }: CombineSummary): readonly Shortfall[] => {
  if (purged === null || purged.missing.length === 0) return []
  const count = sumBy(purged.missing, ({ from, to }) => Number(BigInt(to) - BigInt(from)))
  const ranges = joinTruncatedBy(
    purged.missing,
    ({ partition, from, to }) => `${from} to ${BigInt(to) - 1n} of ${formatPartition({ topic, partition })}`,
  )
  // Transaction markers have offsets too, so the count is then no lower limit for the records.
  const records = transactional ? null : count
  return [shortfall('records-lost', `no backup has ${plural(count, 'purged offset')}: ${ranges}`, { records })]
}

/** Explains that the retention would undo the whole recovery. Returns null if it would keep a purged record. */
const explainRepeatedPurge = ({ topic, sources }: TopicIncident, { purged }: CombineSummary): string | null =>
  sources.purged === null || purged === null || purged.expiring < purged.records
    ? null
    : `the retention of ${topic} (${describeRetention(sources.purged.retention, null)}) would delete the ` +
      `${plural(purged.records, 'purged record')} again`

const describeCombinedRecords = (
  { topic, live }: TopicIncident,
  records: CombinedRecords,
  retainedOnly: DataRecoveryOptions['retainedOnly'],
): string => {
  const { restored, purged, appended, removed, deleted, saved, notes } = records
  const warnings = [...listPurgeShortfalls(topic, records).map(({ what }) => what), ...records.warnings]
  return compact([
    `${purged === null ? plural(restored, 'record') : plural(purged.records, 'purged record')} to restore`,
    purged !== null && restored > purged.records && `${restored - purged.records} to keep`,
    appended > 0 && `${appended} to append`,
    removed > 0 && `${removed} to remove`,
    deleted && describeDeletedRecords(deleted, { retainedOnly }),
    saved === null && countOffsets(live?.extents ?? []) > 0 && 'the saved copy is not counted yet',
    ...notes,
    ...warnings.map((warning) => `WARNING: ${warning}`),
  ]).join('; ')
}

/** Builds the step that reads and checks every record of the recovered topic before anything is deleted. */
export const combineTopicRecords = (
  { toTime, retainedOnly }: DataRecoveryOptions,
  incident: Decision<TopicIncident>,
  { openStore, combine }: { readonly openStore: RecoveryStoreOpener; readonly combine: TopicCombiner },
): Decision<CombinedRecords> =>
  decide<CombinedRecords>({
    id: 'combine-records',
    title: 'Read the backup and the saved copy',
    brief: true,
    why: 'kdr checks every record before it deletes anything, and finds the partition of each record that it appends.',
    budget: { expected: seconds(30), deadline: hours(24) },
    resolve: async (world) => {
      const topicIncident = incident.value()
      const signal = world.clock.deadline(hours(24))
      const saved = topicIncident.live === null ? null : await findSavedCopy(await openStore(), topicIncident, signal)
      const { summary } = await combine(
        world,
        topicIncident,
        { toTime, retainedOnly, saved: saved?.name ?? null },
        signal,
      )
      // The operator can correct the retention only while the topic exists.
      const repeated = explainRepeatedPurge(topicIncident, summary)
      if (repeated !== null && topicIncident.sources.original.backup === null)
        return {
          blocked: repeated,
          hint: advise`raise its retention.ms or retention.bytes, then run
            ${kdr('recover', 'topic', topicIncident.topic)} again`,
        }
      return {
        target: {
          ...summary,
          warnings: compact([...summary.warnings, repeated, ...listApplicationWarnings(topicIncident, summary)]),
          saved,
        },
      }
    },
    migrate: (journalled) => ({ notes: [], purged: null, ...journalled }),
    summary: (records) => describeCombinedRecords(incident.value(), records, retainedOnly),
  })

const listTopicShortfalls = ({ topic, sources, unsaved }: TopicIncident, records: CombinedRecords) => [
  ...listPurgeShortfalls(topic, records),
  ...sources.damage.map((what) => shortfall('backup-gap', what)),
  ...records.warnings.map((what) => shortfall('doubt', what)),
  ...unsaved.flatMap((period) =>
    period.atLeast ? shortfall('records-lost', describeUnsavedPeriod(period), { records: period.atLeast }) : [],
  ),
]

export const reportTopicRecovery = (incident: Decision<TopicIncident>, records: Decision<CombinedRecords>): Step =>
  decide<TopicReport>({
    id: DATA_REPORT_STEP_ID,
    title: 'Say what came back, and what no backup has',
    brief: true,
    why: 'Records between the last backup and the deletion are lost. Their producers may be able to send them again.',
    budget: { expected: seconds(1) },
    resolve: async () => {
      const { topic, sources, unsaved } = incident.value()
      const { restored, purged, appended, removed, saved, groups } = records.value()
      const warnings = listTopicShortfalls(incident.value(), records.value()).map(({ what }) => what)
      const status = getBackupStatus({ status: warnings.length === 0 ? 'complete' : 'incomplete', topics: 1 })
      const backups = listSourceBackups(sources)

      return {
        target: {
          topic,
          status,
          backups,
          saved: saved?.name ?? null,
          restored,
          appended,
          removed,
          purged,
          unsaved,
          groups,
          warnings,
        },
      }
    },
    migrate: (journalled) => ({ purged: null, ...journalled }),
    shortfalls: () => listTopicShortfalls(incident.value(), records.value()),
    summary: ({ topic, restored, appended }) => `${plural(restored + appended, 'record')} for ${topic}`,
  }).step
