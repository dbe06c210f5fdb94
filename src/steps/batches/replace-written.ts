// One attempt to restore topics that clients have used too early. It is the path of kdr recover topic: save the topics,
// read everything, replace them, and load the old records before the new ones. A topic that gets another record
// meanwhile drops out of the attempt, and keeps that record.

import { appendClientWrites, getCopyChainPrefix, type TopicCopy } from '../../backup/recover/client-writes.ts'
import { readAllSegments } from '../../backup/recover/combined-archive.ts'
import { DEFAULT_RESTORE_OPTIONS, type RestoreOptions } from '../../backup/restore/options.ts'
import type { RestorePlan } from '../../backup/restore/plan.ts'
import { compact, joinTruncated } from '../../collections.ts'
import { encodeJournalValue } from '../../engine/journal-values.ts'
import { type Decision, decide, perform, type Step } from '../../engine/step.ts'
import { errorMessage, hasCode, KdrError } from '../../errors.ts'
import { kdr } from '../../model/kdr-command.ts'
import type { Survey } from '../../model/survey.ts'
import { shortfall } from '../../model/verdict.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { asProjected, PROJECTED_SOURCE } from '../../survey/projection.ts'
import { hours, minutes, plural, seconds } from '../../units.ts'
import { countOffsets, findLiveTopic } from '../data/find-topic.ts'
import {
  isRecreatedByKdr,
  LIVE_TOPIC_ASPECTS,
  projectDeletion,
  type ReplacedTopic,
  replaceTopic,
  saveCopy,
  withoutTopics,
} from '../data/replace-topic.ts'
import { retryWhileUnknown } from '../polling.ts'
import { openChosenChain, type RestoreContext, requireReadableChain, TOPICS_UNREADABLE } from '../restore/context.ts'
import { unmanageTopics } from '../restore/declared-topics.ts'
import { resolveRestorePlan } from '../restore/plan.ts'
import { createReadReporter } from '../restore/precheck.ts'
import { withTopicOverrides } from '../restore/topics.ts'
import { type BatchSetup, buildBatch } from './batch.ts'
import type { LiveClients } from './order.ts'
import { readTopicCopies } from './order.ts'
import { deriveDecision, narrowPlan } from './plans.ts'

/** Long enough for a producer that writes once a second, and for a broker to apply a new ACL. */
const SILENCE_MS = seconds(3)
const ASPECTS = [...LIVE_TOPIC_ASPECTS, 'rights'] as const
const BUDGET = { expected: minutes(1), deadline: hours(24) }

export interface ReplacementSetup extends Pick<BatchSetup, 'restore' | 'order'> {
  readonly live: LiveClients
  readonly topics: readonly string[]
  /** The topics that this process has tried, each with its first obstacle; null: it has lacked only a confirmation. */
  readonly tried: Map<string, string | null>
}

interface TopicList {
  readonly topics: readonly string[]
}

const findObstacle = (before: Survey, now: Survey, topic: string): string | null => {
  const [first, second] = [findLiveTopic(before, topic), findLiveTopic(now, topic)]
  if (!('target' in first && 'target' in second)) return 'its offsets could not be read'
  if (second.target === null) return null
  if (second.target.shape.id === null)
    return `this Kafka has no topic ids: run ${kdr('recover', 'topic', 'NAME', '--backup', 'BACKUP')} for it, then a new run`
  return countOffsets(second.target.extents) === countOffsets(first.target?.extents ?? [])
    ? null
    : 'a producer still writes to it'
}

/** Fenced topics get an attempt of their own, because they need no confirmation. */
const chooseSilentTopics = ({ live, topics, tried }: ReplacementSetup): Decision<TopicList> =>
  decide<TopicList>({
    id: 'choose-topics',
    title: 'Check whether clients still write to these topics',
    why: 'kdr cannot replace a topic while it gets new records.',
    budget: BUDGET,
    resolve: async (world) => {
      const before = await world.survey(ASPECTS)
      await world.clock.sleep(SILENCE_MS)
      const now = await world.survey(ASPECTS)
      for (const topic of topics) {
        const obstacle = findObstacle(before, now, topic)
        if (obstacle !== null) tried.set(topic, obstacle)
      }
      const silent = topics.filter((topic) => !tried.has(topic))
      const fenced = silent.filter((topic) => live.fence.describe(now, topic).isFenced)
      const chosen = fenced.length > 0 ? fenced : silent
      for (const topic of chosen) tried.set(topic, null)
      return { target: { topics: chosen } }
    },
    summary: (silent) =>
      silent.topics.length === 0
        ? `kdr cannot replace ${joinTruncated(topics)} yet`
        : `no new record in ${joinTruncated(silent.topics, 10)}`,
  })

const saveTopics = ({ restore, live, tried }: ReplacementSetup, silent: Decision<TopicList>): Step =>
  perform<TopicList>({
    id: 'save-topics',
    title: 'Save the records that clients have written',
    why: 'They are in no backup yet. kdr deletes nothing that the store lacks.',
    effect: 'probe',
    closes: 'itself',
    guards: [],
    budget: BUDGET,
    resolve: async (world) => {
      const { contents } = await world.survey(['contents'])
      if (!contents.known) return { unknown: `${TOPICS_UNREADABLE}: ${contents.why}` }
      const topics = silent
        .value()
        .topics.filter((topic) =>
          contents.value.topics.get(topic)?.partitions.some((at) => !at.known || at.value.end > at.value.start),
        )
      return topics.length === 0 ? { nothing: 'these topics have no records' } : { target: { topics } }
    },
    preview: ({ topics }) => `back up ${joinTruncated(topics, 10)} into the store`,
    act: async (world, { topics }, signal) => {
      const chainId = `${getCopyChainPrefix(await openChosenChain(restore, world, signal))}${world.clock.randomHex(8)}`
      try {
        const { name, records } = await saveCopy(world, live.openStore, { topics, chainId }, signal)
        return `${plural(records, 'record')} saved as ${name}`
      } catch (error) {
        // A store that kdr may only read must not hold up the other topics.
        if (!(error instanceof KdrError) || signal.aborted || world.interruptSignal.aborted) throw error
        for (const topic of topics)
          tried.set(topic, `repair the store first, because kdr could not save it: ${error.message}`)
        return `NOT SAVED: ${error.message}`
      }
    },
    summary: (text) => text,
  })

interface CopiedTopic extends ReplacedTopic {
  readonly copies: readonly TopicCopy[]
}

interface Replacement {
  readonly topics: readonly CopiedTopic[]
  readonly plan: RestorePlan
  /** Of the backup in memory: a resumed run must find the same records. */
  readonly sha256: string
  readonly appended: number
  readonly warnings: readonly string[]
}

const toReplacementOptions = ({ options }: RestoreContext): RestoreOptions => ({
  ...DEFAULT_RESTORE_OPTIONS,
  ...omitWorkers(options),
  topics: [],
  first: [],
  excludeTopics: [],
  toTime: null,
})

/** Only the main batch has workers. */
export const omitWorkers = ({ pods: _pods, shards: _shards, ...options }: RestoreOptions): RestoreOptions => options

const cacheCombiner = ({ restore, live }: ReplacementSetup) => {
  let last: { readonly key: string; readonly result: Awaited<ReturnType<typeof appendClientWrites>> } | null = null
  return async (world: Parameters<RestoreContext['open']>[0], topics: readonly CopiedTopic[], signal: AbortSignal) => {
    const key = JSON.stringify(encodeJournalValue(topics))
    if (last?.key === key) return last.result
    const request = { chain: await openChosenChain(restore, world, signal), toTime: restore.options.toTime, topics }
    last = { key, result: await appendClientWrites(await live.openStore(), request, signal) }
    return last.result
  }
}

const listSavedTopics = async (
  { restore, live }: ReplacementSetup,
  world: ReadWorld,
  names: readonly string[],
  signal: AbortSignal,
): Promise<readonly CopiedTopic[]> => {
  const ids = new Map((await world.backup.topics(names, signal)).topics.map(({ name, id }) => [name, id]))
  const all = await readTopicCopies(restore, live, world, signal)
  return names.map((topic) => {
    const [id, copies] = [ids.get(topic) ?? null, all.get(topic) ?? []]
    return { topic, id, ends: copies.find((copy) => copy.id === id)?.ends ?? [], copies }
  })
}

const planReplacement = (
  setup: ReplacementSetup,
  silent: Decision<TopicList>,
  combine: ReturnType<typeof cacheCombiner>,
) =>
  decide<Replacement>({
    id: 'combine-records',
    title: 'Read the backup and the saved copy',
    why: 'kdr checks every record before it deletes anything, and finds the partition of each record that it appends.',
    budget: BUDGET,
    resolve: async (world) => {
      const signal = world.clock.deadline(BUDGET.deadline)
      const names = silent.value().topics
      const topics = await listSavedTopics(setup, world, names, signal)
      const { archive, segments, appended, warnings } = await combine(world, topics, signal)
      await readAllSegments(segments, createReadReporter(world), signal)
      const open = async () => ({ archives: [archive], lossy: null })
      const getContents = (now: Survey) => withoutTopics(now, names).contents
      const planned = await resolveRestorePlan(
        world,
        { ...toReplacementOptions(setup.restore), topics: names },
        open,
        getContents,
      )
      if (!('target' in planned)) return planned
      const ids = new Map(topics.map(({ topic, id }) => [topic, id]))
      const replaced = planned.target.topics.map((each) => ({
        ...each,
        was: 'written' as const,
        replaces: ids.get(each.target) ?? null,
      }))
      const { sha256 } = archive.backupManifest.manifest
      return { target: { topics, plan: { ...planned.target, topics: replaced }, sha256, appended, warnings } }
    },
    shortfalls: (_, { warnings }) => warnings.map((what) => shortfall('doubt', what)),
    summary: ({ plan, appended, warnings }) =>
      [
        `${plural(plan.records - appended, 'record')} to restore`,
        `${appended} to append`,
        ...warnings.map((warning) => `WARNING: ${warning}`),
      ].join('; '),
  })

/** null: the topic could not be read. */
const isReplaced = (now: Survey, topic: string, id: string | null): boolean | null => {
  const found = findLiveTopic(now, topic)
  return 'target' in found ? found.target !== null && isRecreatedByKdr(found.target, id) : null
}

const PARALLEL_REPLACEMENTS = 4

const replaceTopics = (
  { live, tried }: ReplacementSetup,
  restore: RestoreContext,
  replacement: Decision<Replacement>,
): Step =>
  perform<TopicList & { readonly unfenced: readonly string[] }, number>({
    id: 'replace-topics',
    title: 'Delete the topics and create them again',
    why: 'Records keep their order only in an empty topic. kdr deletes a topic only if the saved copy has all its records.',
    effect: 'delete',
    closes: 'itself',
    aspects: LIVE_TOPIC_ASPECTS,
    guards: [],
    budget: { expected: seconds(10), deadline: minutes(15) },
    challenge: ({ topics }) => (topics.length === 1 ? (topics[0] ?? '') : String(topics.length)),
    needsConfirmation: ({ unfenced }) => unfenced.length > 0,
    resolve: async (world) => {
      await requireReadableChain(restore, world)
      const now = await world.survey(ASPECTS)
      const topics = replacement.value().topics.flatMap(({ topic, id }) => (isReplaced(now, topic, id) ? [] : [topic]))
      if (topics.length === 0) return { nothing: 'kdr has already created the topics' }
      return { target: { topics, unfenced: topics.filter((topic) => !live.fence.describe(now, topic).isFenced) } }
    },
    preview: ({ topics, unfenced }, commands) => ({
      sentence: `delete and create again: ${joinTruncated(topics, 10)}`,
      changes: compact([
        'kdr loads the records of the backup, then the saved ones',
        unfenced.length > 0 &&
          `you confirm that the producers of ${joinTruncated(unfenced, 10)} are stopped: a record that arrives during the deletion is lost`,
      ]),
      commands: topics.slice(0, 5).map((topic) => commands.kafka('kafka-topics', ['--delete', '--topic', topic])),
    }),
    act: async (world, { topics }, signal) => {
      const chosen = replacement.value().topics.filter(({ topic }) => topics.includes(topic))
      let done = 0
      await mapConcurrently(chosen, PARALLEL_REPLACEMENTS, async (saved) => {
        const hasNoReason = tried.get(saved.topic) === null
        try {
          await replaceTopic(world, restore, saved, signal)
          done += 1
          if (hasNoReason) tried.set(saved.topic, 'a client wrote to it again during the load')
        } catch (error) {
          if (!hasCode(error, 'records-unsaved', 'topic-not-created')) throw error
          if (hasNoReason) tried.set(saved.topic, errorMessage(error))
        }
        world.reportProgress({ detail: 'replacing', measure: { done, total: chosen.length, unit: 'topics' } })
      })
      return done
    },
    expect: (now, target) => {
      const deleted = projectDeletion(now, target.topics)
      return withTopicOverrides(restore, deleted, target, ({ load }) => asProjected(new Map(Object.entries(load))))
    },
    summary: (done, { topics }) => `${done} of ${plural(topics.length, 'topic')} replaced`,
  })

/** Journals which topics the load may write to: a later attempt, or a client, gives the others new ids too. */
const checkReplacedTopics = (replacement: Decision<Replacement>): Decision<TopicList> =>
  decide<TopicList>({
    id: 'check-replaced',
    title: 'Check which topics are ready for their records',
    why: 'A topic that got another record is not deleted.',
    budget: BUDGET,
    resolve: (world) =>
      retryWhileUnknown<TopicList>(
        world,
        (now) => {
          const states = replacement.value().topics.map(({ topic, id }) => ({
            topic,
            isReady: now.contents.by === PROJECTED_SOURCE || isReplaced(now, topic, id),
          }))
          const unread = states.find(({ isReady }) => isReady === null)
          if (unread !== undefined) return { unknown: `${unread.topic} could not be read` }
          return { target: { topics: states.flatMap(({ topic, isReady }) => (isReady ? [topic] : [])) } }
        },
        { aspects: LIVE_TOPIC_ASPECTS },
      ),
    isRoutine: () => true,
    summary: ({ topics }) => plural(topics.length, 'topic'),
  })

export const buildReplacement = (setup: ReplacementSetup, guard: (step: Step) => Step) => {
  const { chosen } = setup.restore
  const silent = chooseSilentTopics(setup)
  const combine = cacheCombiner(setup)
  const replacement = planReplacement(setup, silent, combine)
  const restore: RestoreContext = {
    options: toReplacementOptions(setup.restore),
    open: async (world, signal) => ({
      archives: [(await combine(world, replacement.value().topics, signal)).archive],
      lossy: null,
    }),
    chosen: deriveDecision(
      chosen,
      () => [chosen.value(), replacement.value()],
      (backup, { sha256 }) => ({ ...backup, archives: [{ name: backup.name, sha256 }] }),
    ),
    plan: deriveDecision(
      replacement,
      () => [replacement.value()],
      ({ plan }) => plan,
    ),
  }
  const replaced = checkReplacedTopics(replacement)
  const batch = buildBatch({
    restore: {
      ...restore,
      plan: narrowPlan(
        restore.plan,
        replaced.value,
        ({ topics }) =>
          (topic) =>
            topics.includes(topic),
      ),
    },
    order: setup.order,
    clients: () => ({ loaded: setup.topics, empty: setup.topics, readers: [], offsets: [], summary: '' }),
    isBlocked: () => false,
  })
  const hasTopics = (decision: Decision<TopicList>) => (decision.valueOrNull()?.topics.length ?? 0) > 0
  return {
    batch,
    /** Each stage runs only if the one before it has left it a topic. */
    stages: [
      { isNeeded: () => true, result: silent, steps: [silent.step] },
      {
        isNeeded: () => hasTopics(silent),
        result: replaced,
        steps: [
          saveTopics(setup, silent),
          replacement.step,
          { ...unmanageTopics(restore), closes: 'itself' as const },
          guard(replaceTopics(setup, restore, replacement)),
          replaced.step,
        ],
      },
      {
        isNeeded: () => hasTopics(replaced),
        result: batch.verified,
        steps: [...batch.load.map(guard), batch.compare, ...batch.finish, batch.verified.step],
      },
    ],
  }
}
