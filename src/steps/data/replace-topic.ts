// The steps of `kdr recover topic` that replace the "live topic", which is the topic as the cluster has it now:
// 1. `saveLiveTopic` backs up the live topic. That backup is called the "saved copy".
// 2. `planTopicRestore` plans the restore as if the topic were already deleted.
// 3. `replaceLiveTopic` deletes and recreates the topic, but only if the saved copy still has every record.
import { createBackup } from '../../backup/create/create-backup.ts'
import type { BackupEventListener, CreateBackupOptions } from '../../backup/create/options.ts'
import { maxOffset } from '../../backup/offsets.ts'
import { SAVED_COPY_CHAIN_PREFIX } from '../../backup/read/chain-ids.ts'
import type { RestorePlan } from '../../backup/restore/plan.ts'
import { compact, sumBy } from '../../collections.ts'
import {
  act,
  type Decision,
  decide,
  type GuardRefusal,
  perform,
  type Step,
  type StepProgress,
} from '../../engine/step.ts'
import { errorMessage, hasCode, KdrError } from '../../errors.ts'
import { buildRefusal, buildUnknownRefusal, joinTruncated } from '../../judgement/findings.ts'
import { runningClientsGuard } from '../../judgement/guards/clients.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { advise, joinAdvice, kdr } from '../../model/advice.ts'
import type { GroupContents } from '../../model/contents.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import { listKnownValues, mapKnown } from '../../model/known.ts'
import { PartitionMap } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { isStillBeingDeleted } from '../../ports/kafka-backup.ts'
import { firstTimeOnly, poll, retry } from '../../ports/retry.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { projectAccessAndGroups, projectTopics } from '../../survey/projection.ts'
import { formatExactUtcTime, hours, type Instant, minutes, plural, seconds } from '../../units.ts'
import { getAccessPart, protectStep, type RestoreContext, requireReadableChain } from '../restore/context.ts'
import {
  describeLateCommits,
  getLateCommits,
  type LateCommit,
  listLateCommitFollowUps,
} from '../restore/late-commits.ts'
import { migrateRestorePlan, resolveRestorePlan } from '../restore/plan.ts'
import { getTopicPlans, toNewTopics } from '../restore/topics.ts'
import type { TargetTrial } from '../restore/trial.ts'
import { listCommitsSinceCopy } from './commits-since-copy.ts'
import type { RecoveryStoreOpener } from './context.ts'
import {
  type CombinedRecords,
  countOffsets,
  findLiveTopic,
  findSavedCopy,
  isInLoadMode,
  type LiveTopic,
  type SavedCopy,
  type TopicIncident,
} from './find-topic.ts'

export const LIVE_TOPIC_ASPECTS = ['partitions', 'contents'] as const

/** Counts the offsets that the topic has gained since its copy was saved. With empty `ends`, every offset counts. */
export const countUnsaved = ({ extents }: Pick<LiveTopic, 'extents'>, ends: SavedCopy['ends']): number =>
  sumBy(extents.entries(), ([partition, { start, end }]) =>
    Math.max(0, Number(end - maxOffset(start, ends[partition] ?? 0n))),
  )

/** How long to wait for the lock of the store, which a scheduled backup may hold for a long time. */
const SAVE_TOPIC_LOCK_TIMEOUT_MS = minutes(30)

/** Makes a full backup of the selected topics from within a step. */
export const saveCopy = async (
  world: WriteWorld,
  openStore: RecoveryStoreOpener,
  selection: Pick<CreateBackupOptions, 'topics' | 'chainId' | 'startAt'>,
  signal: AbortSignal,
) => {
  const { store, saveOptions } = await openStore()
  const { backup, kafka, clock } = world
  const options: CreateBackupOptions = {
    ...(await saveOptions()),
    type: 'full',
    chainId: `${SAVED_COPY_CHAIN_PREFIX}${clock.randomHex(8)}`,
    readsLoadingTopics: true,
    ...selection,
    schemasTopic: '',
    compression: 'auto',
    bytesPerSecond: null,
    stallTimeout: world.stallTimeout,
    rack: null,
    parallel: 8,
  }

  const report: BackupEventListener = (event) => {
    if (event.type === 'note') world.reportProgress({ detail: event.text })
    else world.reportProgress({ detail: `saving: ${plural(event.progress.records, 'record')}` })
  }

  const stopping = AbortSignal.any([signal, world.interruptSignal])
  return retry(
    clock,
    () => createBackup(options, { backup, kafka, clock, store, schemas: async () => null }, report, stopping),
    {
      when: (error) => hasCode(error, 'store-locked'),
      every: seconds(1),
      timeout: SAVE_TOPIC_LOCK_TIMEOUT_MS,
      signal: stopping,
      onWait: firstTimeOnly((error) => world.reportProgress({ detail: `waiting: ${errorMessage(error)}` })),
    },
  )
}

/** Builds the step that saves the live topic, unless this run already has a complete copy of it. */
export const saveLiveTopic = (incident: Decision<TopicIncident>, openStore: RecoveryStoreOpener): Step =>
  perform<{ readonly topic: string }, { readonly name: string; readonly records: number }>({
    id: 'save-topic',
    title: 'Save the topic as it is now',
    brief: true,
    why: 'Its records and the offsets of its groups are in no backup yet. kdr deletes nothing that the store lacks.',
    effect: 'probe',
    guards: [runningClientsGuard((_, { topic }) => ({ topics: [topic], groups: [] }))],
    budget: { expected: minutes(1), deadline: hours(24) },
    resolve: async (world) => {
      const topicIncident = incident.value()
      const found = findLiveTopic(await world.survey(LIVE_TOPIC_ASPECTS), topicIncident.topic)
      if (!('target' in found)) return found

      const live = found.target
      if (live === null || live.shape.id !== topicIncident.live?.shape.id)
        return { nothing: 'there is no topic to save' }
      // `sources.original` is the topic to bring back. If its `backup` is null, that is the live topic itself, and kdr
      // needs the copy even if it is empty.
      if (countOffsets(live.extents) === 0 && topicIncident.sources.original.backup !== null)
        return { nothing: 'the topic is empty' }

      const copy = await findSavedCopy(await openStore(), topicIncident, world.clock.deadline(minutes(10)))
      // `onlyGroups` is null if the copy has the offsets of every group.
      if (copy?.onlyGroups === null && countUnsaved(live, copy.ends) === 0)
        return { nothing: `it is saved as ${copy.name}` }
      return { target: { topic: topicIncident.topic } }
    },
    preview: ({ topic }) => ({
      sentence: `back up ${topic} into the store`,
      commands: [kdr('backup', 'create', '--topic', topic)],
    }),
    act: async (world, { topic }, signal) => {
      const { name, records } = await saveCopy(world, openStore, { topics: [topic] }, signal)
      return { name, records }
    },
    summary: ({ name, records }) => `${plural(records, 'record')} saved as ${name}`,
  })

/** Returns the survey as it would look without these topics. */
export const withoutTopics = (now: Survey, names: readonly string[]): Survey =>
  projectTopics(
    now,
    names.map((name) => ({ name, partitions: 0, replicationFactor: 0 })),
    () => null,
  )

/** Returns the survey after a deletion of these topics. Kafka also deletes the group offsets in them. */
export const projectDeletion = (now: Survey, names: readonly string[]): Survey => {
  const deleted = new Set(names)
  const keepOthers = ({ offsets }: GroupContents) =>
    new PartitionMap([...offsets].filter(([{ topic }]) => !deleted.has(topic)))
  return projectAccessAndGroups(withoutTopics(now, names), (rights) => ({
    ...rights,
    groups: mapKnown(
      rights.groups,
      (all) => new Map(Array.from(all, ([id, group]) => [id, { ...group, offsets: keepOthers(group) }])),
    ),
  }))
}

export const planTopicRestore = (
  incident: Decision<TopicIncident>,
  { options, open }: Pick<RestoreContext, 'options' | 'open'>,
  trial: TargetTrial,
): Decision<RestorePlan> =>
  decide<RestorePlan>({
    id: 'plan-topic',
    title: 'Check whether the cluster can take the topic',
    brief: ({ notes }) => joinAdvice(notes, '; ') || undefined,
    why: 'kdr looks for full disks, limits and missing brokers before it deletes anything.',
    budget: { expected: seconds(5), deadline: hours(1) },
    resolve: async (world) => {
      const { topic, live } = incident.value()
      const survey: ReadWorld['survey'] = async (_, selectWanted) =>
        withoutTopics(await world.survey(['brokers', 'log-dirs', ...LIVE_TOPIC_ASPECTS], selectWanted), [topic])
      const planned = await resolveRestorePlan({ ...world, survey }, options, open, trial)
      if (!('target' in planned) || live === null) return planned

      const topics = planned.target.topics.map((each) => ({
        ...each,
        was: 'replace' as const,
        replaces: live.shape.id,
      }))
      return { target: { ...planned.target, topics } }
    },
    migrate: migrateRestorePlan,
    summary: ({ partitions, records, notes }) =>
      joinAdvice([`${plural(partitions.length, 'partition')}, ${plural(records, 'record')}`, ...notes], '; '),
  })

export interface ReplacedTopic {
  readonly topic: string
  readonly id: string | null
  /** The offset up to which each partition is saved. The list is empty for a topic that appeared during the run. */
  readonly ends: SavedCopy['ends']
}

const runAgainHint = (topic: string): string =>
  `stop the producers of ${topic} and end their transactions, ` +
  `then run the same ${nameCommand('recover')} topic again: it saves these records too`

const describeRecordsNotInCopy = (topic: string, count: number): string =>
  `${topic} has ${plural(count, 'record')} that the saved copy lacks`

/**
 * Refuses the deletion if the topic has a record that the saved copy lacks. The copy has none of a topic with another
 * id.
 */
const checkRecordsSaved = (now: Survey, { topic, id, ends }: ReplacedTopic): GuardRefusal | null => {
  const found = findLiveTopic(now, topic)
  if (!('target' in found)) return buildUnknownRefusal('SAVED', `the offsets of ${topic} could not be read`, [topic])
  const unsaved = found.target === null ? 0 : countUnsaved(found.target, found.target.shape.id === id ? ends : [])
  if (unsaved === 0) return null
  return buildRefusal('SAVED', describeRecordsNotInCopy(topic, unsaved), [topic], runAgainHint(topic))
}

/**
 * Refuses the deletion if the saved copy may lack offsets of consumer groups, because Kafka deletes those with the
 * topic. A group that is missing from the copy matters only if it has offsets in this topic, or still cannot be read.
 */
const checkOffsetsSaved = (now: Survey, topic: string, saved: SavedCopy | null): GuardRefusal | null => {
  const savedGroups = saved?.onlyGroups ?? null
  if (savedGroups === null) return null
  const hint = advise`when ${kdr('doctor')} can read the groups, run the same ${nameCommand('recover')} topic again: it saves their offsets`
  const groups = getAccessPart(now, 'groups')
  if (!groups.known)
    return buildUnknownRefusal('SAVED', `the saved copy may lack offsets of groups: ${groups.why}`, [topic], hint)

  const mayHaveOffsets = ({ offsets, unreadable }: GroupContents) =>
    unreadable !== undefined || [...offsets].some(([at]) => at.topic === topic)
  const unsavedGroups = [...groups.value].filter(
    ([name, group]) => !savedGroups.includes(name) && mayHaveOffsets(group),
  )
  if (unsavedGroups.length === 0) return null

  const names = joinTruncated(unsavedGroups.map(([name]) => name))
  return buildRefusal('SAVED', `the saved copy of ${topic} lacks the offsets of ${names}`, [topic], hint)
}

/**
 * Whether this is the new topic that kdr has created to load the records into. `replaced` is the id of the old topic.
 * On a Kafka without topic ids, kdr can only check that the topic is empty and has the settings for loading.
 */
export const isRecreatedByKdr = (live: LiveTopic, replaced: string | null): boolean =>
  isInLoadMode(live) && (live.shape.id === null ? countOffsets(live.extents) === 0 : live.shape.id !== replaced)

const checkReplaced = (now: Survey, { topic, id }: ReplacedTopic): StepProgress => {
  const found = findLiveTopic(now, topic)
  if (!('target' in found)) return { state: 'unknown', detail: `${topic} could not be read` }
  if (found.target === null) return { state: 'done', detail: `${topic} is deleted` }
  if (isRecreatedByKdr(found.target, id))
    return { state: 'done', detail: `${topic} is empty and ready for its records` }
  return { state: 'not-started', detail: `${topic} is not replaced yet` }
}

/**
 * Deletes the topic, and waits until its id is gone. Waiting for its name to disappear would not work, because a client
 * can recreate the topic at once.
 */
export const deleteTopicById = async (
  world: WriteWorld,
  { topic, id }: ReplacedTopic,
  signal: AbortSignal,
): Promise<void> => {
  const finished = new AbortController()
  const waiting = AbortSignal.any([signal, finished.signal])
  const readId = async () => (await world.backup.topics([topic], waiting)).topics[0]?.id
  try {
    await Promise.race([
      world.change.restore.deleteTopics([topic], waiting),
      poll(world.clock, readId, {
        until: (liveId) => liveId !== undefined && liveId !== id,
        every: 100,
        signal: waiting,
      }),
    ])
  } finally {
    finished.abort()
  }
}

/**
 * Reads the id and the offset ranges of a topic directly from the brokers, or returns null if it does not exist. kdr
 * calls this immediately before a deletion, because the end offsets in a survey of many topics may already be outdated.
 * Throws an error with the code `records-unsaved` if the offsets cannot be read.
 */
const readTopicExtents = async ({ backup, kafka }: WriteWorld, topic: string, signal: AbortSignal) => {
  const [found] = (await backup.topics([topic], signal)).topics
  if (found === undefined) return null
  const partitions = found.partitions.map((_, partition) => ({ topic, partition }))
  const read = async (kind: 'log-start' | 'high-watermark') => {
    const offsets = listKnownValues((await kafka.offsets({ kind }, partitions, signal)).map(({ offset }) => offset))
    if (offsets.length > 0 && offsets.length === partitions.length) return offsets
    throw new KdrError(`the offsets of ${topic} could not be read`, { code: 'records-unsaved', hint: kdr('diagnose') })
  }
  const [starts, ends] = [await read('log-start'), await read('high-watermark')]
  return { id: found.id, extents: ends.map((end, partition) => ({ start: starts[partition] ?? 0n, end })) }
}

export const readExtentsBeforeDeletion = (world: WriteWorld, topic: string, signal: AbortSignal) =>
  retry(world.clock, () => readTopicExtents(world, topic, signal), {
    when: (error) => error instanceof KdrError,
    every: seconds(1),
    timeout: seconds(20),
    signal,
  })

/** How often kdr tries again when a client recreates the topic first, through auto.create.topics.enable. */
const MAX_REPLACE_ATTEMPTS = 5

/**
 * Deletes the topic and creates it again, ready for its records to be loaded. Starts over if a client recreates it
 * first. Throws `records-unsaved` if the topic has a record that the saved copy lacks, and `topic-not-created` if the
 * creation fails.
 */
export const replaceTopic = async (
  world: WriteWorld,
  restore: RestoreContext,
  target: ReplacedTopic,
  signal: AbortSignal,
) => {
  const { topic } = target
  let replaced = target
  for (let attempt = 1; attempt <= MAX_REPLACE_ATTEMPTS; attempt += 1) {
    // Read the offsets again. The safety checks have watched for producers for over a second, so their offsets are old.
    const live = await readExtentsBeforeDeletion(world, topic, signal)
    if (live !== null) {
      // A topic with another id was created since, so none of its records is saved.
      if (live.id !== replaced.id) replaced = { topic, id: live.id, ends: [] }
      const unsaved = countUnsaved(live, replaced.ends)
      if (unsaved > 0)
        throw new KdrError(describeRecordsNotInCopy(topic, unsaved), {
          code: 'records-unsaved',
          hint: runAgainHint(topic),
        })
      await deleteTopicById(world, replaced, signal)
    }

    const planned = toNewTopics(restore, getTopicPlans(restore, { topics: [topic] }))
    const create = async () => (await world.change.restore.createTopics(planned, signal)).get(topic)
    const refusal = await poll(world.clock, create, {
      until: (why) => !isStillBeingDeleted(why),
      every: 200,
      timeout: minutes(2),
      signal,
    })
    if (refusal === undefined) return
    if (!refusal.includes('TOPIC_ALREADY_EXISTS') || isStillBeingDeleted(refusal))
      throw new KdrError(`topic ${topic} was not created: ${refusal}`, { code: 'topic-not-created' })

    // A client has recreated the topic first. The next attempt deletes that one too, if it is still empty.
    replaced = { topic, id: null, ends: [] }
    await world.clock.sleep(seconds(1), signal)
  }

  throw new KdrError(`a client creates ${topic} again each time that kdr deletes it (auto.create.topics.enable)`, {
    code: 'topic-not-created',
    hint: advise`stop every client that knows the topic, then run ${kdr('runs', 'resume')}`,
  })
}

const describeReplacement = (
  { live, afterTime, sources }: TopicIncident,
  { saved, purged, appended, removed }: CombinedRecords,
): readonly string[] => {
  const undoesPurge = purged !== null && sources.original.backup === null
  const order = undoesPurge && `kdr loads ${plural(purged.records, 'purged record')}, then all the saved ones`
  if (saved !== null)
    return compact([
      `its records are saved as ${saved.name}`,
      order,
      appended > 0 && `kdr appends ${plural(appended, 'record')} to the restored ones`,
      removed > 0 && `kdr removes ${plural(removed, 'record')}: only the saved copy keeps them`,
    ])

  const offsets = countOffsets(live?.extents ?? [])
  if (offsets === 0 && sources.original.backup !== null) return ['it has no records']
  return compact([
    `kdr saves its ${plural(offsets, 'record')} first`,
    order,
    afterTime === null
      ? sources.original.backup !== null && 'it appends them to the restored ones'
      : `it removes about ${plural(afterTime, 'record')}`,
  ])
}

export const replaceLiveTopic = (
  restore: RestoreContext,
  incident: Decision<TopicIncident>,
  records: Decision<CombinedRecords>,
  toTime: Instant | null,
  openStore: RecoveryStoreOpener,
): Step =>
  act<ReplacedTopic & { readonly late: readonly LateCommit[] }>({
    id: 'replace-topic',
    title: 'Delete the topic and create it again',
    brief: true,
    why: 'Records keep their order only in an empty topic. kdr creates it at once, before a client can.',
    effect: 'delete',
    aspects: LIVE_TOPIC_ASPECTS,
    ...protectStep<ReplacedTopic>(
      restore,
      defineGuard({
        name: 'SAVED',
        needs: [],
        check: (now, target) =>
          checkRecordsSaved(now, target) ?? checkOffsetsSaved(now, target.topic, records.value().saved),
      }),
    ),
    budget: { expected: seconds(10), deadline: minutes(15) },
    challenge: ({ topic }) => topic,
    resolve: async (world) => {
      await requireReadableChain(restore, world)
      const { topic, live: atStart } = incident.value()
      const found = findLiveTopic(await world.survey(LIVE_TOPIC_ASPECTS), topic)
      if (!('target' in found)) return found

      const live = found.target
      if (live === null) return { nothing: 'the topic does not exist' }
      const { id } = live.shape
      if (isRecreatedByKdr(live, atStart?.shape.id ?? null)) return { nothing: 'kdr has already created the topic' }

      // A dry run has no saved copy, so assume that the copy will end where the topic ended when the run began.
      const ends = records.value().saved?.ends ?? atStart?.extents.map(({ end }) => end) ?? []
      if (id !== atStart?.shape.id) return { target: { topic, id, ends: [], late: [] } }

      const copy = {
        topic,
        saved: records.value().saved,
        isCut: incident.value().sources.original.backup === null && toTime !== null,
      }
      const late = await listCommitsSinceCopy(restore, world, openStore, copy)
      if (!('target' in late)) return late
      return { target: { topic, id, ends, late: late.target } }
    },
    followUps: (target) => listLateCommitFollowUps(getLateCommits(target)),
    preview: ({ topic, ...rest }, commands) => ({
      sentence: `delete ${topic} and create it again${toTime === null ? '' : `, as it was at ${formatExactUtcTime(toTime)}`}`,
      changes: [
        ...describeReplacement(incident.value(), records.value()),
        ...describeLateCommits(getLateCommits(rest)),
      ],
      commands: [commands.kafka('kafka-topics', ['--delete', '--topic', topic])],
    }),
    // Records count as saved only if kdr has read the copy back from the store.
    act: (world, target, signal) =>
      replaceTopic(world, restore, records.value().saved === null ? { ...target, ends: [] } : target, signal),
    expect: (now, { topic }) => projectDeletion(now, [topic]),
    done: checkReplaced,
  })
