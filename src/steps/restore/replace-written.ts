// Restores topics that clients have created or written to before kdr had loaded their old records. Each "attempt" at
// that uses the tasks of data/replace-topic.ts, as `kdr recover topic` does:
// 1. Choose the topics that get no new records at the moment (`chooseSilentTopics`).
// 2. Save the clients' records in the backup store (`saveWrittenTopics`).
// 3. Combine the backup with the saved records, and check them all (`combineRecords`).
// 4. Delete and recreate the topics (`replaceWrittenTopics`), and journal for which ones that worked.
// 5. Load the old records and then the new ones, with the usual tasks of a restore.
//
// If a topic gets another record in the meantime, kdr leaves it out of this attempt, and the record is kept.
// topic-states.ts says how a resumed run continues.

import { appendClientWrites, getCopyChainPrefix, type TopicCopy } from '../../backup/recover/client-writes.ts'
import { readAllSegments } from '../../backup/recover/combined-archive.ts'
import { adviseOnCopy } from '../../backup/recover/saved-copies.ts'
import { hasOnlyClientExtras } from '../../backup/restore/earlier-loads.ts'
import { DEFAULT_RESTORE_OPTIONS, type RestoreOptions } from '../../backup/restore/options.ts'
import type { RestorePlan } from '../../backup/restore/plan.ts'
import { compact, joinTruncated } from '../../collections.ts'
import { encodeJournalValue } from '../../engine/journal-values.ts'
import { createReceipt, type Decision, decide, type Task } from '../../engine/task.ts'
import { advise, kdr, type Message, spellCommands } from '../../model/advice.ts'
import type { Survey } from '../../model/survey.ts'
import { shortfall } from '../../model/verdict.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { PROJECTED_SOURCE } from '../../survey/projection.ts'
import { hours, minutes, plural, seconds } from '../../units.ts'
import type { TopicObstacle } from '../data-context.ts'
import { watchClientWrites } from './client-writes.ts'
import { openChosenChain, type RestoreContext, TOPICS_UNREADABLE } from './context.ts'
import { getChainChoices, listPastRestores, listTopicIds, type TopicIds } from './earlier-restores.ts'
import { countOffsets, findLiveTopic } from './live-topic.ts'
import { type LiveClients, readTopicCopies } from './order.ts'
import { migrateRestorePlan, resolveRestorePlan } from './plan.ts'
import { deriveDecision, narrowPlan } from './plan-views.ts'
import { createReadReporter } from './precheck.ts'
import {
  isReplaced,
  LIVE_TOPIC_ASPECTS,
  listReplaceObstacles,
  type ReplacedTopic,
  type ReplaceResult,
  replaceSavedTopics,
  type SaveResult,
  saveTopicsInOneCopy,
  type TopicList,
  withoutTopics,
} from './replace-topic.ts'
import { createStage, listStageTransitions, type StageSources, type WatchedStage } from './stage.ts'
import type { TopicTransition } from './topic-states.ts'

/**
 * How long a topic must get no new records to count as silent. That is long enough to notice a producer that writes
 * once a second, and for a new ACL to take effect.
 */
export const TOPIC_SILENCE_MS = seconds(3)
const ASPECTS = [...LIVE_TOPIC_ASPECTS, 'rights'] as const
const BUDGET = { expected: minutes(1), deadline: hours(24) }

/** The topics that go on to the next part of an attempt, and why each of the others cannot. */
interface TopicSelection extends TopicList {
  readonly obstacles: readonly TopicObstacle[]
}

/** Adds the field `obstacles` to a decision that kdr 0.4.0 has journalled without it. */
const addObstacles = (journalled: Readonly<Record<string, unknown>>) => ({ obstacles: [], ...journalled })

/** Explains why a topic cannot be replaced now, judging by two surveys. Returns null if it can. */
const findReplaceObstacle = (before: Survey, now: Survey, topic: string, backup: string): Message | null => {
  const [earlier, later] = [findLiveTopic(before, topic), findLiveTopic(now, topic)]
  if (!('target' in earlier && 'target' in later)) return 'its offsets could not be read'
  // A `target` of null means that the topic does not exist.
  if (later.target === null) return null
  if (later.target.shape.id === null)
    return advise`this Kafka has no topic ids: run ${kdr('recover', 'topic', topic, '--backup', backup)} for it, then a new run`
  return countOffsets(later.target.extents) === countOffsets(earlier.target?.extents ?? [])
    ? null
    : 'a producer still writes to it'
}

/** Whether kdr knows that no producer can write to a topic. */
type ProducerCheck = (now: Survey, topic: string) => boolean

/**
 * Builds the task that chooses the topics which get no new records. If the restore's fence protects some of them, it
 * chooses only those: they can be replaced without the operator's confirmation that their producers are stopped. The
 * others get a later attempt.
 */
const chooseSilentTopics = (isKeptOut: ProducerCheck, topics: readonly string[], backup: string) =>
  decide<TopicSelection>({
    id: 'written-choose-topics',
    title: 'Check whether clients still write to these topics',
    why: 'kdr cannot replace a topic while it gets new records.',
    budget: BUDGET,
    resolve: async (world) => {
      const before = await world.survey(ASPECTS)
      await world.clock.sleep(TOPIC_SILENCE_MS)
      const now = await world.survey(ASPECTS)
      const obstacles = topics.flatMap((topic) =>
        compact([findReplaceObstacle(before, now, topic, backup)]).map((why) => ({
          topic,
          why: spellCommands(why, world.selection),
        })),
      )
      const silent = topics.filter((topic) => findReplaceObstacle(before, now, topic, backup) === null)
      const fenced = silent.filter((topic) => isKeptOut(now, topic))
      return { target: { topics: fenced.length > 0 ? fenced : silent, obstacles } }
    },
    migrate: addObstacles,
    summary: (silent) =>
      silent.topics.length === 0
        ? `kdr cannot replace ${joinTruncated(topics)} yet`
        : `no new record in ${joinTruncated(silent.topics, 10)}`,
  })

/** Builds the task that backs up the topics which are `silent`, meaning that they get no new records. */
export const saveWrittenTopics = ({ backup, live, silent, saveResult }: Attempt): Task =>
  saveTopicsInOneCopy({
    id: 'written-save-topics',
    title: 'Save the records that clients have written',
    receipt: saveResult,
    openStore: live.openStore,
    closes: 'itself',
    guards: [],
    hasOtherWork: () => true,
    findChainPrefix: async (world, signal) => getCopyChainPrefix(await openChosenChain(backup, world, signal)),
    resolve: async (world) => {
      const { contents } = await world.survey(['contents'])
      if (!contents.known) return { unknown: `${TOPICS_UNREADABLE}: ${contents.why}` }
      const topics = silent
        .value()
        .topics.filter((topic) =>
          contents.value.topics
            .get(topic)
            ?.partitions.some((extent) => !extent.known || extent.value.end > extent.value.start),
        )
      return topics.length === 0 ? { nothing: 'these topics have no records' } : { target: { topics } }
    },
  })

interface CopiedTopic extends ReplacedTopic {
  /** The saved copies whose records kdr appends to those of the backup. */
  readonly copies: readonly TopicCopy[]
}

interface Replacement {
  readonly topics: readonly CopiedTopic[]
  /** The ids of the incarnations whose records kdr does not append, and the copies that have such records. */
  readonly withheld: readonly string[]
  readonly withheldIn: readonly string[]
  readonly plan: RestorePlan
  /** The digest of the combined backup in memory. A resumed run must find the same records. */
  readonly sha256: string
  readonly appended: number
  readonly warnings: readonly string[]
}

/**
 * Returns the options for restoring the combined backup. That backup is already narrowed to its topics and to
 * --to-time, so nothing is filtered again.
 */
const toReplacementOptions = ({ options }: RestoreContext): RestoreOptions => ({
  ...DEFAULT_RESTORE_OPTIONS,
  ...omitWorkers(options),
  topics: [],
  first: [],
  excludeTopics: [],
  toTime: null,
})

/** Removes the options for shards and pods, because other processes help to load only the main part of a restore. */
export const omitWorkers = ({ pods: _pods, shards: _shards, ...options }: RestoreOptions): RestoreOptions => options

/** Returns a function that combines the backup with the saved copies of some topics, and caches its last result. */
const cacheCombiner = (restore: RestoreContext, live: LiveClients) => {
  let cached: { readonly key: string; readonly result: Awaited<ReturnType<typeof appendClientWrites>> } | null = null
  return async (
    world: Parameters<RestoreContext['open']>[0],
    { topics, withheld }: Pick<Replacement, 'topics' | 'withheld'>,
    signal: AbortSignal,
  ) => {
    const key = JSON.stringify(encodeJournalValue([topics, withheld]))
    if (cached?.key === key) return cached.result
    const request = {
      chain: await openChosenChain(restore, world, signal),
      toTime: restore.options.toTime,
      topics,
      withheld,
    }
    cached = { key, result: await appendClientWrites(await live.openStore(), request, signal) }
    return cached.result
  }
}

/**
 * Lists the incarnations whose copies may have records of a restore with other choices. The plan has judged the present
 * incarnation of each topic, and the journals must vouch for the earlier ones.
 */
const listWithheldIds = async (
  restore: RestoreContext,
  world: ReadWorld,
  topics: readonly CopiedTopic[],
  signal: AbortSignal,
) => {
  const restores = listPastRestores(world, await world.survey(['partitions']))
  const choices = getChainChoices(restore.options, await openChosenChain(restore, world, signal))
  const unknown = new Set(restore.plan.value().earlier.unknownOrigin.map(({ id }) => id))
  return topics.flatMap((topic) =>
    compact([topic.id, ...topic.copies.map(({ id }) => id)]).filter(
      (id) =>
        unknown.has(id) || (id !== topic.id && !hasOnlyClientExtras(restores, choices, { topic: topic.topic, id })),
    ),
  )
}

interface CombineSetup {
  readonly silent: Decision<TopicList>
  readonly combine: ReturnType<typeof cacheCombiner>
  readonly isConnect: (topic: string) => boolean
}

const combineRecords = (restore: RestoreContext, live: LiveClients, { silent, combine, isConnect }: CombineSetup) =>
  decide<Replacement>({
    id: 'written-combine-records',
    title: 'Read the backup and the saved copy',
    why: 'kdr checks every record before it deletes anything, and finds the partition of each record that it appends.',
    budget: BUDGET,
    resolve: async (world) => {
      const signal = world.clock.deadline(BUDGET.deadline)
      const names = silent.value().topics
      const ids = new Map((await world.backup.topics(names, signal)).topics.map(({ name, id }) => [name, id]))
      const copiesByTopic = await readTopicCopies(restore, live, world, signal)
      const topics = names.map((topic): CopiedTopic => {
        const [id, copies] = [ids.get(topic) ?? null, copiesByTopic.get(topic) ?? []]
        // `ends` says up to which offsets the topic with the present id is saved.
        const ends = copies.find((copy) => copy.id === id)?.ends ?? []
        // For Kafka Connect's offsets topic, append none of the saved records: its sources must continue from the
        // positions in the backup. The saved records stay in the store.
        return { topic, id, ends, copies: isConnect(topic) ? [] : copies }
      })

      const withheld = await listWithheldIds(restore, world, topics, signal)
      const { archive, segments, appended, warnings, withheldIn } = await combine(world, { topics, withheld }, signal)
      await readAllSegments(segments, createReadReporter(world), signal)

      // Plan the restore of the combined backup as if these topics were already deleted.
      const open = async () => ({ archives: [archive], lossy: null })
      const getContents = (now: Survey) => withoutTopics(now, names).contents
      const planned = await resolveRestorePlan(
        world,
        { ...toReplacementOptions(restore), topics: names },
        open,
        getContents,
      )
      if (!('target' in planned)) return planned

      const topicPlans = planned.target.topics.map((each) => ({
        ...each,
        was: 'written' as const,
        replaces: ids.get(each.target) ?? null,
      }))
      const { sha256 } = archive.backupManifest.manifest
      const plan = { ...planned.target, topics: topicPlans }
      return { target: { topics, withheld, withheldIn, plan, sha256, appended, warnings } }
    },
    migrate: ({ plan, ...journalled }) => ({
      withheld: [],
      withheldIn: [],
      ...journalled,
      plan: migrateRestorePlan(plan as Record<string, unknown>),
    }),
    followUps: ({ withheldIn }) => withheldIn.map((name) => adviseOnCopy({ name, topics: [] }, restore.options.store)),
    shortfalls: (_, { warnings }) => warnings.map((what) => shortfall('doubt', what)),
    summary: ({ plan, appended, warnings }) =>
      [
        `${plural(plan.records - appended, 'record')} to restore`,
        `${appended} to append`,
        ...warnings.map((warning) => `WARNING: ${warning}`),
      ].join('; '),
  })

export const replaceWrittenTopics = ({ isKeptOut, isConnect, combined, replacement, replaceResult }: Attempt): Task =>
  replaceSavedTopics({
    id: 'written-replace-topics',
    title: 'Delete the topics and create them again',
    receipt: replaceResult,
    restore: combined,
    closes: 'itself',
    isKeptOut,
    hasOtherWork: () => true,
    needsConfirmation: ({ unfenced }) => unfenced.length > 0,
    listSaved: () => replacement.value().topics,
    describe: ({ topics, unblocked }) => ({
      changes: compact([
        !topics.every(isConnect) &&
          (replacement.value().withheld.length === 0
            ? 'kdr loads the records of the backup, then the saved ones'
            : 'kdr loads the records of the backup; saved records that another restore may have written stay in the store'),
        topics.some(isConnect) &&
          `${joinTruncated(topics.filter(isConnect))} gets only the positions of the backup; the newer ones stay in the store`,
        unblocked.some(({ topic }) => isConnect(topic)) &&
          `kdr takes the Connect workers for stopped: a record that arrives in ${joinTruncated(topics.filter(isConnect))} during the deletion is lost`,
      ]),
    }),
  })

/**
 * Builds the task that journals which topics this attempt has recreated, and may therefore load. A new topic id alone
 * does not prove that, because a later attempt or a client may also recreate a topic.
 */
const checkRecreatedTopics = (replacement: Decision<Replacement>, listObstacles: () => readonly TopicObstacle[]) =>
  decide<TopicSelection & TopicIds>({
    id: 'written-check-replaced',
    title: 'Check which topics are ready for their records',
    why: 'A topic that got another record is not deleted.',
    budget: BUDGET,
    resolve: (world) =>
      world.survey(LIVE_TOPIC_ASPECTS).then((now) => {
        const states = replacement.value().topics.map(({ topic, id }) => ({
          topic,
          // A dry run has replaced nothing, and only predicts the survey.
          isReady: now.contents.by === PROJECTED_SOURCE || isReplaced(now, { topic, id }),
        }))
        const unread = states.find(({ isReady }) => isReady === null)
        if (unread !== undefined) return { unknown: `${unread.topic} could not be read` }
        const topics = states.flatMap(({ topic, isReady }) => (isReady ? [topic] : []))
        return { target: { topics, obstacles: listObstacles(), ids: listTopicIds(now, topics) } }
      }),
    migrate: (journalled) => ({ ids: [], ...addObstacles(journalled) }),
    isRoutine: () => true,
    summary: ({ topics }) => plural(topics.length, 'topic'),
  })

export type Attempt = ReturnType<typeof createAttempt>

/**
 * Creates the tasks and the state of one attempt to replace these topics. `backup` is the restore that has left them
 * out.
 */
export const createAttempt = (
  backup: RestoreContext,
  order: StageSources['order'],
  live: LiveClients,
  topics: readonly string[],
) => {
  // Kafka Connect's offsets topic is attempted only after the operator has confirmed that its workers are stopped, so
  // it counts as safe from producers.
  const isConnect = (topic: string) => order.value().connect.all.includes(topic)
  const isKeptOut: ProducerCheck = (now, topic) => isConnect(topic) || live.fence.describe(now, topic).isFenced
  const silent = chooseSilentTopics(isKeptOut, topics, backup.options.name)
  const combine = cacheCombiner(backup, live)
  const replacement = combineRecords(backup, live, { silent, combine, isConnect })
  const [saveResult, replaceResult] = [createReceipt<SaveResult>(), createReceipt<ReplaceResult>()]

  // A topic that could not be saved cannot be replaced either, so it may have two reasons. Only the last one is shown,
  // so put the store's error last.
  const recreated = checkRecreatedTopics(replacement, () => [
    ...listReplaceObstacles(replaceResult),
    ...(saveResult.value?.obstacles ?? []),
  ])

  /** The restore of the combined backup in memory, which has the old records and then the saved ones. */
  const combined: RestoreContext = {
    idPrefix: 'written-',
    protection: backup.protection,
    options: toReplacementOptions(backup),
    open: async (world, signal) => ({
      archives: [(await combine(world, replacement.value(), signal)).archive],
      lossy: null,
    }),
    chosen: deriveDecision(
      backup.chosen,
      () => [backup.chosen.value(), replacement.value()],
      (chosen, { sha256 }) => ({ ...chosen, archives: [{ name: chosen.name, sha256 }] }),
    ),
    plan: deriveDecision(
      replacement,
      () => [replacement.value()],
      ({ plan }) => plan,
    ),
  }

  // Load only the topics that were recreated, and keep watching them for writes of clients.
  const planned = { ...combined, plan: narrowPlan(combined.plan, () => recreated.value().topics) }
  const { restore, written } = watchClientWrites(planned)

  // A stage needs the state of its topics before the load. These topics are new, so no group has offsets in them.
  const baseline = () => ({
    loaded: recreated.value().topics,
    empty: [],
    readers: [],
    offsets: [],
    summary: '',
    isClear: false,
  })

  const stage: WatchedStage = { ...createStage(restore, { order, clients: { value: baseline } }), planned, written }

  const hasTopics = (decision: Decision<TopicList>) => (decision.valueOrNull()?.topics.length ?? 0) > 0
  const listObstacles = (decision: Decision<TopicSelection>) => decision.valueOrNull()?.obstacles ?? []
  const toWritten = ({ topic, why }: TopicObstacle): TopicTransition => ({ to: 'written', topics: [topic], why })
  return {
    backup,
    live,
    isKeptOut,
    isConnect,
    silent,
    saveResult,
    replacement,
    combined,
    replaceResult,
    recreated,
    stage,
    hasChosen: () => hasTopics(silent),
    hasRecreated: () => hasTopics(recreated),
    /** Whether the attempt has nothing left to do: it chose no topic, recreated none, or has verified them. */
    isOver: (): boolean => {
      if (!hasTopics(silent)) return silent.valueOrNull() !== null
      return (hasTopics(recreated) ? stage.verified : recreated).valueOrNull() !== null
    },
    listTransitions: (): readonly TopicTransition[] => [
      ...listObstacles(silent).map(toWritten),
      { to: 'saved', topics: replacement.valueOrNull()?.topics.map(({ topic }) => topic) ?? [] },
      ...listObstacles(recreated).map(toWritten),
      { to: 'recreated', topics: recreated.valueOrNull()?.topics ?? [] },
      ...listStageTransitions(stage, 'a client wrote to it again during the load'),
    ],
    /**
     * Returns the topics that this process has tried. An attempt that was read from the journal does not count, so that
     * a resumed run tries its topics again.
     */
    listTried: (): readonly string[] =>
      silent.isRestored()
        ? []
        : [...(silent.valueOrNull()?.topics ?? []), ...listObstacles(silent).map(({ topic }) => topic)],
  }
}
