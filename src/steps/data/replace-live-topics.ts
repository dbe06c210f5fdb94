// The tasks of `kdr recover topic` around the replacement of its topics, which replace-topic.ts does:
// 1. `saveLiveTopics` backs up the topics that exist.
// 2. `planTopicRestore` plans the restore as if they were already deleted.
// 3. `replaceLiveTopics` deletes and recreates them.

import { withSharedReads } from '../../backup/read/opened-store.ts'
import { listLifeLines } from '../../backup/recover/describe-lives.ts'
import type { RestorePlan } from '../../backup/restore/plan.ts'
import { NOTE_TOPIC_IDS_TASK_ID } from '../../backup/restore/task-ids.ts'
import { compact, joinTruncated, unique } from '../../collections.ts'
import {
  type Decision,
  decide,
  type GuardRefusal,
  type Receipt,
  type Task,
  type TaskResolution,
} from '../../engine/task.ts'
import { buildRefusal, buildUnknownRefusal } from '../../judgement/findings.ts'
import { runningClientsGuard } from '../../judgement/guards/clients.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { advise, joinAdvice, kdr } from '../../model/advice.ts'
import type { GroupContents } from '../../model/contents.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { formatExactUtcTime, hours, type Instant, minutes, plural, seconds } from '../../units.ts'
import type { RecoveryStoreOpener, TopicObstacle } from '../data-context.ts'
import { getAccessPart, type RefusalFinder, type RestoreContext } from '../restore/context.ts'
import { countOffsets, findLiveTopic } from '../restore/live-topic.ts'
import { migrateRestorePlan, resolveRestorePlan } from '../restore/plan.ts'
import {
  countUnsaved,
  describeRecordsNotInCopy,
  LIVE_TOPIC_ASPECTS,
  type Replacement,
  type ReplaceResult,
  replaceSavedTopics,
  runAgainHint,
  type SaveResult,
  saveTopicsInOneCopy,
  withoutTopics,
} from '../restore/replace-topic.ts'
import type { TargetTrial } from '../restore/trial.ts'
import { validateReplacements } from '../try-replacement.ts'
import { describeEarlyLeftOut, findSavedCopy, type RecoveredTopic, type SavedCopy } from './combine-records.ts'
import { listCommitsSinceCopy } from './commits-since-copy.ts'
import { describeTopicObstacle, omitObstructed, resolveEachTopic } from './each-topic.ts'
import type { TopicIncident, TopicIncidents } from './find-topic.ts'

/** Builds the task that saves the live topics, except those of which this run already has a complete copy. */
export const saveLiveTopics = (
  incidents: Decision<TopicIncidents>,
  receipt: Receipt<SaveResult>,
  openStore: RecoveryStoreOpener,
): Task =>
  saveTopicsInOneCopy({
    id: 'save-topic',
    title: 'Save the topic as it is now',
    receipt,
    openStore,
    // Name the clients of all topics at once, also of those that need no copy.
    guards: [runningClientsGuard(() => ({ topics: incidents.value().topics.map(({ topic }) => topic), groups: [] }))],
    hasOtherWork: (topics) => topics.length < incidents.value().topics.length,
    resolve: async (world) => {
      if (world.hasSettled('combine-records')) return { nothing: 'this run has read its saved copy already' }
      const now = await world.survey(LIVE_TOPIC_ASPECTS)
      const [opened, signal] = [withSharedReads(await openStore()), world.clock.deadline(minutes(10))]
      const topics: string[] = []
      for (const incident of incidents.value().topics) {
        const found = findLiveTopic(now, incident.topic)
        if (!('target' in found)) return found
        const live = found.target
        if (live === null || live.shape.id !== incident.live?.shape.id) continue
        // `sources.original` is the topic to bring back. If its `backup` is null, that is the live topic itself, and kdr
        // needs the copy even if it is empty.
        if (countOffsets(live.extents) === 0 && incident.sources.original.backup !== null) continue
        const copy = await findSavedCopy(opened, incident, signal)
        // `onlyGroups` is null if the copy has the offsets of every group.
        if (copy?.onlyGroups !== null || countUnsaved(live, copy.ends) > 0) topics.push(incident.topic)
      }
      return topics.length === 0 ? { nothing: 'no topic has an unsaved record' } : { target: { topics } }
    },
  })

/** Asks which of the planned topics the cluster would refuse to create, for example by a policy. */
const findRefusedTopics = async (
  world: ReadWorld,
  plan: RestorePlan,
  isLive: (topic: string) => boolean,
  signal: AbortSignal,
): Promise<readonly TopicObstacle[]> => {
  const topics = plan.topics.map(({ target: name, partitions, replicationFactor, load: configs }) => ({
    name,
    partitions,
    replicationFactor,
    configs,
  }))
  const [live, missing] = [topics.filter(({ name }) => isLive(name)), topics.filter(({ name }) => !isLive(name))]
  const refusals = [
    ...(missing.length === 0 ? [] : await world.backup.validateTopics(missing, signal)),
    ...(await validateReplacements(world, live, signal)),
  ]
  return refusals.flatMap(([topic, why]) => (why ? [{ topic, why: `the cluster refuses to create it: ${why}` }] : []))
}

type TopicsPlan = RestorePlan & { readonly obstacles: readonly TopicObstacle[] }

export const planTopicRestore = (
  listTopics: () => readonly TopicIncident[],
  { options, open }: Pick<RestoreContext, 'options' | 'open'>,
  trial: TargetTrial,
  findWider: RefusalFinder,
) =>
  decide<TopicsPlan>({
    id: 'plan-topic',
    title: 'Check whether the cluster can take the topic',
    brief: ({ notes }) => joinAdvice(notes, '; ') || undefined,
    why: 'kdr looks for full disks, limits and missing brokers before it deletes anything.',
    budget: { expected: seconds(5), deadline: hours(1) },
    resolve: async (world) => {
      const plan = (some: readonly TopicIncident[], readSurvey: ReadWorld['survey'] = world.survey) => {
        const topics = some.map(({ topic }) => topic)
        const survey: ReadWorld['survey'] = async (_, selectWanted) =>
          withoutTopics(await readSurvey(['brokers', 'log-dirs', ...LIVE_TOPIC_ASPECTS], selectWanted), topics)
        return resolveRestorePlan({ ...world, survey }, { ...options, topics }, open, trial)
      }
      const all = listTopics()
      const liveByName = new Map(all.map(({ topic, live }) => [topic, live]))
      const signal = world.clock.deadline(hours(1))
      const findObstacles = async (whole: TaskResolution<RestorePlan>): Promise<readonly TopicObstacle[]> => {
        if ('target' in whole)
          return findRefusedTopics(world, whole.target, (topic) => liveByName.get(topic) !== null, signal)
        if (!('blocked' in whole)) return []
        const now = await world.survey(['brokers', 'log-dirs', ...LIVE_TOPIC_ASPECTS])
        const singly = await resolveEachTopic(world, all, (one) => plan([one], async () => now), signal)
        return 'target' in singly ? singly.target.obstacles : []
      }

      // If the cluster refuses only some of the topics, plan the others.
      const whole = await plan(all)
      const refused = all.length > 1 ? await findObstacles(whole) : []
      const unfit = refused.length < all.length ? refused : []
      const fitting = unfit.length === 0 ? whole : await plan(omitObstructed(all, unfit))
      const wider = 'target' in fitting ? await findWider(world, fitting.target) : []
      const obstacles = [...unfit, ...wider.map(({ topic, why }) => ({ topic, why }))]
      const planned = wider.length === 0 ? fitting : await plan(omitObstructed(all, obstacles))
      if (!('target' in planned)) return planned

      const topics = planned.target.topics.map((each) => {
        const live = liveByName.get(each.target)
        return live ? { ...each, was: 'replace' as const, replaces: live.shape.id } : each
      })
      const notes = [...obstacles.map(describeTopicObstacle), ...planned.target.notes]
      return { target: { ...planned.target, topics, notes, obstacles, refused: wider } }
    },
    followUps: ({ refused }) => refused.flatMap(({ steps }) => steps),
    migrate: (journalled) => ({ obstacles: [], ...migrateRestorePlan(journalled) }),
    summary: ({ partitions, records, notes }) =>
      joinAdvice([`${plural(partitions.length, 'partition')}, ${plural(records, 'record')}`, ...notes], '; '),
  })

/** Refuses the deletion if the topic has a record that the saved copy lacks. */
const checkRecordsSaved = (now: Survey, { topic, live: atStart, saved }: RecoveredTopic): GuardRefusal | null => {
  const found = findLiveTopic(now, topic)
  if (!('target' in found)) return buildUnknownRefusal('SAVED', `the offsets of ${topic} could not be read`, [topic])
  const live = found.target
  // A dry run has no saved copy, so assume that the copy will end where the topic ended when the run began.
  const ends = saved?.ends ?? atStart?.extents.map(({ end }) => end) ?? []
  // The copy has no record of a topic with another id.
  const unsaved = live === null ? 0 : countUnsaved(live, live.shape.id === atStart?.shape.id ? ends : [])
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

const describeReplacement = ({
  live,
  afterTime,
  sources,
  saved,
  purged,
  appended,
  removed,
}: RecoveredTopic): readonly string[] => {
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

/** Says in one line what one of several topics gets. */
const describeRow = ({
  topic,
  live,
  saved,
  afterTime,
  restored,
  appended,
  removed,
  sources,
}: RecoveredTopic): string => {
  const unsaved = saved === null ? countOffsets(live?.extents ?? []) : 0
  const isAppended = afterTime === null && sources.original.backup !== null
  return `${topic}: ${compact([
    unsaved > 0 && !isAppended ? `about ${plural(unsaved, 'record')} now` : `${plural(restored, 'record')} restored`,
    appended > 0 && `${appended} appended`,
    unsaved > 0 && isAppended && `about ${unsaved} appended`,
    removed > 0 && `${removed} removed`,
    unsaved > 0 && afterTime !== null && `about ${afterTime} removed`,
    live === null && 'only created',
  ]).join(', ')}`
}

/** The question has a line for at most this many topics. */
const MAX_QUESTION_ROWS = 20

const describeReplacements = (topics: readonly RecoveredTopic[]): readonly string[] => {
  if (topics.length === 1) return topics.flatMap(describeReplacement)
  const copies = unique(compact(topics.map(({ saved }) => saved?.name)))
  return compact([
    ...topics.slice(0, MAX_QUESTION_ROWS).map(describeRow),
    topics.length > MAX_QUESTION_ROWS && `and ${topics.length - MAX_QUESTION_ROWS} more topics`,
    copies.length > 0 && `their present records are saved as ${joinTruncated(copies)}`,
  ])
}

/** Warns of the records that were deleted early, and of topics that come back empty although their backups have some. */
export const listLeftOutWarnings = (topics: readonly RecoveredTopic[]): readonly string[] => {
  const names = topics.flatMap(({ topic, retainedOnly, restored, deleted }) =>
    retainedOnly && restored === 0 && deleted !== null ? [topic] : [],
  )
  return compact([
    describeEarlyLeftOut(topics),
    names.length > 0 &&
      `no old record of ${joinTruncated(names, 10)} comes back, because Kafka had deleted them all before the last ` +
        'backup; to restore them, run the command with --restore-purged',
  ])
}

interface ReplaceSources {
  /** Lists the topics of the plan. */
  readonly listTopics: () => readonly RecoveredTopic[]
  readonly receipt: Receipt<ReplaceResult>
  readonly isKeptOut: (now: Survey, topic: string) => boolean
  readonly toTime: Instant | null
  readonly openStore: RecoveryStoreOpener
}

export const replaceLiveTopics = (
  restore: RestoreContext,
  { listTopics, receipt, isKeptOut, toTime, openStore }: ReplaceSources,
): Task => {
  const select = ({ topics }: Replacement) => listTopics().filter(({ topic }) => topics.includes(topic))
  const hasOtherWork = (topics: readonly string[]) => topics.length < listTopics().length
  const guard = defineGuard<Replacement>({
    name: 'SAVED',
    needs: [],
    check: (now, target) => {
      const unsaved = compact(select(target).map((topic) => checkRecordsSaved(now, topic)))
      // The action leaves out a topic with unsaved records. That is no reason to hold up the others.
      const refusals = hasOtherWork(unsaved.flatMap(({ protects }) => protects)) ? [] : unsaved
      return compact([...refusals, ...select(target).map(({ topic, saved }) => checkOffsetsSaved(now, topic, saved))])
    },
  })

  return replaceSavedTopics({
    id: 'replace-topic',
    title: 'Delete the topic and create it again',
    receipt,
    restore,
    guards: [guard],
    isKeptOut,
    hasOtherWork,
    // Records count as saved only if kdr has read the copy back from the store.
    listSaved: () =>
      listTopics().map(({ topic, live, saved }) => ({ topic, id: live?.shape.id ?? null, ends: saved?.ends ?? [] })),
    refine: async (world, target) => {
      if (world.hasSettled(NOTE_TOPIC_IDS_TASK_ID)) return { nothing: 'kdr has already created the topics' }
      if (target.missing.length === target.topics.length) return { nothing: 'there is no topic to delete' }
      const copies = select(target).map(({ topic, saved, sources }) => ({
        topic,
        saved,
        isCut: sources.original.backup === null && toTime !== null,
      }))
      const late = await listCommitsSinceCopy(restore, world, openStore, copies)
      return 'target' in late ? { target: { ...target, late: late.target } } : late
    },
    describe: (target) => ({
      changes: [
        ...describeReplacements(select(target)),
        ...select(target).flatMap(listLifeLines),
        ...listLeftOutWarnings(select(target)),
      ],
      suffix:
        toTime === null
          ? ''
          : `, as ${target.topics.length === 1 ? 'it was' : 'they were'} at ${formatExactUtcTime(toTime)}`,
    }),
  })
}
