// Builds the tasks with which `kdr runs abandon` keeps or deletes the topics of an unfinished restore. This file has
// the first and the last of them, which say what the restore has left and what remains to be done.

import { adviseOnCopy, listAbandonedCopies } from '../../backup/recover/saved-copies.ts'
import { formatRetentionCommand } from '../../backup/restore/options.ts'
import { matchRunTopic } from '../../backup/restore/restore-run.ts'
import type { ShardedLoadSetup } from '../../backup/restore/shard-markers.ts'
import { compact, joinTruncated } from '../../collections.ts'
import type { AbandonOptions } from '../../engine/abandonment.ts'
import { inspect, type Task } from '../../engine/task.ts'
import { onKdrError } from '../../errors.ts'
import { advise, kdr, kdrNext, type Message } from '../../model/advice.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { listLeftItems } from '../../model/left-changes.ts'
import { hasUnlimitedRetention } from '../../model/retention.ts'
import type { Survey } from '../../model/survey.ts'
import type { FollowUp } from '../../model/verdict.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { MAX_INSTANT, minutes, parseInstant, plural, seconds } from '../../units.ts'
import { skipSchemaIds } from '../registry/skip-ids.ts'
import { liftLeftBlocks } from '../restore/block-writes.ts'
import { findTopicOverrides } from '../restore/context.ts'
import { manageKeptTopics } from '../restore/declared-topics.ts'
import { toFoundTopic } from '../restore/earlier-restores.ts'
import { liftLeftoverFence } from '../restore/fence.ts'
import { isInLoadMode } from '../restore/live-topic.ts'
import { adviseOnPause } from '../restore/note-restore.ts'
import { setPostponedQuotas } from '../restore/quotas.ts'
import type { AbandonedRun } from './close-run.ts'
import type { CopySources } from './copies.ts'
import { listDeletionTasks } from './delete-topics.ts'
import { keepTopics, resetUnloadedTopics } from './keep-topics.ts'
import {
  type AbandonedRestore,
  findRestoredTopics,
  hasChangedTopics,
  isChangedByRun,
  isRestoreOfCluster,
  listTopicNames,
  needsTopicChoice,
  REASONS_TO_STAY,
  type RestoredTopic,
  readAbandonedRestore,
  TOPIC_ASPECTS,
} from './restore.ts'
import { stopWorkers } from './stop-workers.ts'

type Choice = AbandonOptions['topics']

const BUDGET = { expected: seconds(2), deadline: minutes(10) }

const describeAbandonedTopics = (topics: readonly RestoredTopic[]): string =>
  Array.from(
    Map.groupBy(topics.filter(isChangedByRun), ({ stays }) => (stays === 'opened' ? 'open to clients' : 'unfinished')),
    ([state, same]) => `${state}: ${joinTruncated(listTopicNames(same), 10)}`,
  ).join('; ') || 'the cluster has no topic of the restore'

/** Whether clients get all topics of the restore. Otherwise another load follows. */
const opensAllTopics = ({ opened }: AbandonedRestore, choice: Choice): boolean =>
  choice === 'keep' || (choice === null && opened.topics.length > 0)

/**
 * Refuses while the cluster has topics that only the journal of an earlier run describes. This command could neither
 * keep nor delete them, and must not lift their fence.
 */
const refusePredecessors = async (world: ReadWorld, restore: AbandonedRestore, choice: Choice) => {
  const unsettled = restore.predecessors.filter(({ choices }) => choice === null || !choices.includes(choice))
  if (unsettled.length === 0 || (choice !== 'delete' && !opensAllTopics(restore, choice))) return null
  const now = await world.survey(TOPIC_ASPECTS)
  if (!hasFacts(now, 'partitions', 'contents')) return explainUnread(now, 'partitions', 'contents')
  const findLive = (name: string) => now.partitions.value.topic(name) && toFoundTopic(now, now.contents.value, name)
  const flags = choice === null ? [] : ['--topics', choice]
  for (const { run, topics } of unsettled) {
    const names = topics.flatMap((each) => (matchRunTopic(each, findLive(each.name)) === 'other' ? [] : [each.name]))
    if (names.length > 0)
      return {
        blocked: `the earlier run ${run} has left ${joinTruncated(names)} unfinished`,
        hint: advise`give that run up first: ${kdrNext('runs', 'abandon', run, ...flags)}. Then run
          ${kdr('runs', 'abandon', restore.run, ...flags)}`,
      }
  }
  return null
}

const findTopics = (restore: AbandonedRestore, choice: Choice): Task =>
  inspect<{ readonly summary: string }>({
    id: 'abandon-find-topics',
    title: 'Find the topics of the restore',
    brief: true,
    why: 'The journal says which topics the run has created and opened. Their ids show whether they are still the same.',
    budget: BUDGET,
    resolve: async (world) => {
      if (choice === null && needsTopicChoice(restore))
        return {
          blocked: `run ${restore.run} has left unfinished topics`,
          hint: 'add --topics keep to open them as they are, or --topics delete to start again',
        }
      const refusal = await refusePredecessors(world, restore, choice)
      if (refusal !== null) return refusal
      // The cluster may not even be built yet.
      if (!hasChangedTopics(restore)) return { target: { summary: 'the restore has changed no topic' } }

      const found = findRestoredTopics(restore, await world.survey(TOPIC_ASPECTS))
      if (!('target' in found)) return found
      const listed = await world.backup.topics(found.target.absent, world.clock.deadline(BUDGET.deadline))
      const hidden = listed.missing.find(({ error }) => error !== 'UNKNOWN_TOPIC_OR_PARTITION')
      if (hidden !== undefined)
        return { unknown: `kdr cannot tell whether ${hidden.topic} exists: ${hidden.error}`, hint: kdr('doctor') }
      return { target: { summary: describeAbandonedTopics(found.target.present) } }
    },
    summary: ({ summary }) => summary,
  })

/** Names the topics with records of the restore that kdr has not deleted, each with the command that replaces it. */
const adviseOnRemainingTopics = ({ options, chosen, kind }: AbandonedRestore, topics: readonly RestoredTopic[]) => {
  const { topicPrefix, store } = options
  const backup = kind === 'topic' ? options.name : (chosen?.name ?? options.name)
  const remaining = topics.filter(
    (each) => isChangedByRun(each) && (each.journalled.mayHaveRecords || each.stays === 'opened'),
  )
  return [...Map.groupBy(remaining, ({ stays }) => stays)].flatMap(([reason, same]): readonly FollowUp<Message>[] => {
    if (reason === null) return []
    const text = `kdr has not deleted these topics, because ${REASONS_TO_STAY[reason]}`
    const isSchemas = ({ topic }: RestoredTopic) => reason === 'registry' || topic === '_schemas'
    const [schemas, others] = [same.filter(isSchemas), same.filter((each) => !isSchemas(each))]
    const flags = [
      ...others.flatMap(({ plan }) => ['--topic', plan.topic]),
      ...(topicPrefix ? ['--topic-prefix', topicPrefix] : []),
    ]
    return compact([
      others.length > 0 && {
        text: `${text}. To replace them, which deletes what clients have written, stop their clients, back that up, and run this with your new choices`,
        topics: listTopicNames(others),
        command: kdr('backup', 'restore', backup, 'all', '--existing', 'recreate', ...flags, '--store', store),
      },
      schemas.length > 0 && {
        text: `${text}. To add the schemas that are missing`,
        topics: listTopicNames(schemas),
        command: kdr('recover', 'schema-registry', '--backup', backup),
      },
    ])
  })
}

/** Names the copies that the restore and this command have saved. */
const adviseOnCopies = async (
  world: ReadWorld,
  { kind, chosen, startedAt, options, topics }: AbandonedRestore,
  { openStore }: CopySources,
): Promise<readonly FollowUp<Message>[]> => {
  const signal = world.clock.deadline(BUDGET.deadline)
  const { clusterId } = await world.backup.topics([], signal)
  // A rebuild also answers for the copies of the runs that it has continued.
  const since = kind === 'complete-loss' && chosen !== null ? Math.min(parseInstant(chosen.date), startedAt) : startedAt
  const list = async () =>
    (await listAbandonedCopies((await openStore()).store, { clusterId, since, abandonedAt: MAX_INSTANT }, signal))
      .filter((copy) => copy.topics.length === 0 || copy.topics.some((topic) => topics.has(topic)))
      .map((copy) => adviseOnCopy(copy, options.store))
  return list().catch(
    onKdrError(signal, ({ message }) => [
      {
        text: `look for saved copies of these topics. kdr could not list them (${message})`,
        command: kdr('backup', 'list', '--store', options.store),
      },
    ]),
  )
}

const adviseOnRetention = ({ plan, options }: AbandonedRestore, now: Survey): FollowUp<Message> | false => {
  const topics = listTopicNames(plan?.beyond ?? []).filter((topic) =>
    hasUnlimitedRetention(findTopicOverrides(now, topic) ?? new Map()),
  )
  const text = 'turn retention on again, once the old records may expire'
  return topics.length > 0 && { text, topics, command: formatRetentionCommand(options) }
}

/** With unfinished topics, `keepTopics` gives this advice, or the next restore ends the pause. */
const adviseOnBackups = (restore: AbandonedRestore): FollowUp<Message> | false => {
  const { isNoted, completedBy } = restore
  const mayBePaused = isRestoreOfCluster(restore) && !isNoted && completedBy === undefined && !needsTopicChoice(restore)
  return mayBePaused && adviseOnPause(restore, 'the run has not recorded its restore in the store')
}

const reportTopics = (restore: AbandonedRestore, choice: Choice, sources: CopySources): Task =>
  inspect<readonly FollowUp<Message>[]>({
    id: 'abandon-report-topics',
    title: 'List the saved copies and the topics that stay',
    why: 'A saved copy may be the only place that has some records of clients.',
    budget: BUDGET,
    resolve: async (world) => {
      const now = await world.survey(TOPIC_ASPECTS)
      const found = findRestoredTopics(restore, now)
      if (!('target' in found)) return found
      const remaining =
        choice === 'delete' ? adviseOnRemainingTopics(restore, found.target.present) : [adviseOnRetention(restore, now)]
      return {
        target: compact([...(await adviseOnCopies(world, restore, sources)), ...remaining, adviseOnBackups(restore)]),
      }
    },
    isRoutine: () => true,
    followUps: (followUps) => followUps,
    summary: (followUps) => `${plural(followUps.length, 'thing')} to do`,
  })

/**
 * Gives topics back to their Kubernetes operator. After `--topics delete`, only finished topics go back: the operator
 * would create the deleted ones again, and would apply a retention to the half-loaded ones.
 */
const returnTopics = (restore: AbandonedRestore, choice: Choice): readonly Task[] =>
  manageKeptTopics('abandon-', (now) => {
    // A rebuild leaves every declared topic unmanaged, also those that its backup lacks.
    if (choice === 'keep' || (choice === null && hasChangedTopics(restore)))
      return (topic) => restore.topics.has(topic) || (restore.kind === 'complete-loss' && !restore.takenOver.has(topic))
    const found = findRestoredTopics(restore, now)
    const present = 'target' in found && restore.kind !== 'complete-loss' ? found.target.present : []
    const finished = new Set(listTopicNames(present.filter(({ live }) => !isInLoadMode(live))))
    return (topic) => finished.has(topic)
  })

/** Lifts the fence, except from the topics that are left to another restore, and from the groups that read them. */
const liftAbandonedFence = (restore: AbandonedRestore, choice: Choice): Task => {
  const { fence, topics, readers, takenOver, unfinishedElsewhere, opened, completedBy } = restore
  const closed = choice === 'keep' ? unfinishedElsewhere : takenOver
  const waiting = new Set(readers.flatMap((each) => (each.topics.some((one) => closed.has(one)) ? [each.group] : [])))
  const all = {
    topics: [...fence.topics, ...topics.keys()].filter((topic) => !closed.has(topic)),
    groups: [...fence.groups, ...readers.map(({ group }) => group)].filter((group) => !waiting.has(group)),
  }
  // The run may have ended while it lifted the fence of a verified topic.
  const stillOpen = {
    topics: opened.topics.filter((topic) => !takenOver.has(topic)),
    groups: opened.groups.filter((group) => !waiting.has(group)),
  }
  // After a later restore of a whole backup, no rebuild follows that would lift the fence of a deleted topic.
  const finished = completedBy === undefined ? stillOpen : { ...completedBy.opened, includesLeftovers: true as const }
  return liftLeftoverFence(
    'abandon-lift-fence',
    () => (opensAllTopics(restore, choice) ? all : finished),
    fence.existing,
  )
}

/** Whether the run has loaded the topic of the Schema Registry, and may have ended before it skipped ids. */
const keepsOldSchemas = ({ schemaIds, topics }: AbandonedRestore): boolean => {
  const topic = schemaIds === null ? undefined : topics.get(schemaIds.topic)
  return topic?.mayHaveRecords === true && topic.state !== 'open'
}

export const buildTopicTasks = (
  run: AbandonedRun,
  { topics: choice, producersStopped }: AbandonOptions,
  { sharing, ...sources }: CopySources & { readonly sharing?: ShardedLoadSetup },
): Readonly<Record<'findTopics' | 'settleTopics', readonly Task[]>> => {
  const restore = readAbandonedRestore(run)
  if (restore === null) return { findTopics: [], settleTopics: [] }
  const { shards = 1, pods } = restore.options
  const isChanged = hasChangedTopics(restore)
  // Before that, the cluster may not answer, and no task would have work.
  const hasBegun = restore.plan !== null || restore.fence.topics.length > 0
  const quotas = listLeftItems(run.changes, 'postponed-quotas').map(({ quota }) => quota)
  const tasks = compact([
    isChanged && sharing !== undefined && (shards > 1 || pods !== undefined) && stopWorkers(restore, sharing),
    isChanged && liftLeftBlocks(),
    isChanged &&
      choice === 'delete' && [...listDeletionTasks(restore, sources, producersStopped), resetUnloadedTopics(restore)],
    (isChanged || restore.fence.topics.length > 0) && choice === 'keep' && keepTopics(restore),
    choice === 'keep' && keepsOldSchemas(restore) && skipSchemaIds('abandon-skip-schema-ids', () => restore.schemaIds),
    opensAllTopics(restore, choice) && quotas.length > 0 && setPostponedQuotas(() => quotas),
    hasBegun && [...returnTopics(restore, choice), liftAbandonedFence(restore, choice)],
    isChanged && reportTopics(restore, choice, sources),
  ])
  return { findTopics: [findTopics(restore, choice)], settleTopics: tasks.flat() }
}
