// The tasks of `kdr runs abandon --topics delete`:
// 1. `saveTopics` saves the topics whose records may be nowhere else.
// 2. `deleteTopics` deletes the restore's own topics, unless it has opened them.
// 3. `requireTopicsDeleted` stops the run if the operator has not confirmed that the producers are stopped.
//
// No task relies on the result of an earlier one. Each reads the cluster and the store, so a resume may begin anywhere.

import { compact, inChunks, joinTruncated, unique } from '../../collections.ts'
import { type Guard, inspect, perform, type Task } from '../../engine/task.ts'
import { hasCode, KdrError } from '../../errors.ts'
import { buildRefusal, buildUnknownRefusal } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { advise, asNext, kdr, type Message } from '../../model/advice.ts'
import type { Survey } from '../../model/survey.ts'
import { phraseTopicDeletion } from '../../model/typed-answers.ts'
import { PROJECTED_SOURCE, projectPart } from '../../survey/projection.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { type BlockedDeletion, describeLateWrites, type TopicErrors, WriteBlocker } from '../restore/block-writes.ts'
import {
  countUnsaved,
  deleteSavedTopics,
  projectDeletion,
  REPLACED_TOPICS_PER_REQUEST,
  saveCopy,
} from '../restore/replace-topic.ts'
import {
  type CopySources,
  type DeletableTopic,
  getAbandonedCopyPrefix,
  resolveDeletableTopics,
  STORE_READ_TIMEOUT_MS,
} from './copies.ts'
import {
  type AbandonedRestore,
  explainUnfenced,
  findRestoredTopics,
  listTopicNames,
  REASONS_TO_STAY,
  type RestoredTopic,
  TOPIC_ASPECTS,
} from './restore.ts'

interface Deletion {
  readonly topics: readonly DeletableTopic[]
}

const BUDGET = { expected: minutes(1), deadline: STORE_READ_TIMEOUT_MS }
const REQUIRE_DELETED_ID = 'abandon-require-deleted'

const joinDeletedTopicNames = (topics: readonly { readonly topic: string }[]): string =>
  joinTruncated(listTopicNames(topics), 10)

const adviseStoppingProducers = ({ run }: AbandonedRestore, topics: readonly string[]): Message =>
  advise`stop the producers of ${joinTruncated(topics, 10)}, then confirm that with
    ${asNext(kdr('runs', 'abandon', run, '--topics', 'delete', '--producers-stopped'))}`

const describeUnsavedTopics = (topics: readonly string[]): string =>
  `the backup store lacks some records of ${joinTruncated(topics, 10)}`

/** Refuses while a topic grows, whatever the operator has confirmed, or if the fence that kdr relies on is gone. */
const noProducersGuard = (restore: AbandonedRestore): Guard<Deletion> =>
  defineGuard({
    name: 'PRODUCERS',
    needs: ['contents'],
    check: (now, target) => {
      const written = listTopicNames(target.topics.filter(({ isGrowing }) => isGrowing))
      const exposed = listTopicNames(
        target.topics.filter(
          ({ topic, unfenced }) => unfenced === null && explainUnfenced(restore, now, topic) !== null,
        ),
      )
      const refuse = (because: string, names: readonly string[]) =>
        names.length === 0 ? null : buildRefusal('PRODUCERS', because, names, adviseStoppingProducers(restore, names))
      return [
        refuse('a producer still writes', written),
        refuse('kdr no longer sees DENY ACLs that keep producers out', exposed),
      ]
    },
  })

/** Refuses unless each topic is still the one that the restore created, and the store has all its records. */
const savedGuard = (restore: AbandonedRestore): Guard<Deletion> =>
  defineGuard({
    name: 'SAVED',
    needs: ['contents'],
    check: (now, { topics }) => {
      const found = findRestoredTopics(restore, now)
      if (!('target' in found))
        return buildUnknownRefusal('SAVED', 'the offsets of the topics could not be read', listTopicNames(topics))
      const present = new Map(found.target.present.map((each) => [each.topic, each]))
      const unsaved = topics.flatMap(({ topic, id, ends }) => {
        const { live, stays } = present.get(topic) ?? {}
        return live === undefined || (stays === null && live.shape.id === id && countUnsaved(live, ends) === 0)
          ? []
          : [topic]
      })
      if (unsaved.length === 0) return null
      return buildRefusal('SAVED', describeUnsavedTopics(unsaved), unsaved, adviseStoppingProducers(restore, unsaved))
    },
  })

const lacksCopy = ({ needsCopy, copy }: DeletableTopic): boolean => needsCopy !== null && copy === null

const saveTopics = (restore: AbandonedRestore, sources: CopySources): Task =>
  perform<Deletion, { readonly name: string; readonly records: number }>({
    id: 'abandon-save-topics',
    title: 'Save the topics before their deletion',
    brief: true,
    why: 'Some of their records may be in no backup. kdr deletes nothing that the store lacks.',
    effect: 'probe',
    aspects: TOPIC_ASPECTS,
    guards: [noProducersGuard(restore)],
    budget: BUDGET,
    resolve: async (world) => {
      const found = await resolveDeletableTopics(world, restore, sources)
      if (!('target' in found)) return found
      const topics = found.target.filter(lacksCopy)
      return topics.length === 0 ? { nothing: 'the store has all their records' } : { target: { topics } }
    },
    preview: ({ topics }) => ({
      sentence: `back up ${joinDeletedTopicNames(topics)} into the store`,
      changes: unique(compact(topics.map(({ needsCopy }) => needsCopy))),
    }),
    act: async (world, { topics }, signal) => {
      const chainId = `${getAbandonedCopyPrefix(restore)}${world.clock.randomHex(8)}`
      const { name, records } = await saveCopy(
        world,
        sources.openStore,
        { topics: listTopicNames(topics), chainId },
        signal,
      )
      return { name, records }
    },
    // The topics stay the same, but count as predicted from here on. See `assumeSaved`.
    expect: (now) => projectPart(now, 'contents', (contents) => contents),
    summary: ({ name, records }, { topics }) =>
      `${plural(records, 'record')} of ${joinDeletedTopicNames(topics)} saved as ${name}`,
  })

/** A dry run has saved nothing, so it assumes a copy that ends where the topic ends. */
const assumeSaved = ({ contents }: Survey, each: DeletableTopic): DeletableTopic => {
  if (!contents.known || contents.by !== PROJECTED_SOURCE) return each
  const extents = contents.value.topics.get(each.topic)?.partitions ?? []
  return { ...each, ends: extents.map((extent) => (extent.known ? extent.value.end : 0n)) }
}

type BlockedTarget = Deletion & Pick<BlockedDeletion, 'unblocked'> & { readonly staying: readonly string[] }

const toBlockedDeletion = ({ topics, unblocked }: BlockedTarget): BlockedDeletion => ({
  unfenced: listTopicNames(topics.filter(({ unfenced }) => unfenced !== null)),
  unblocked,
})

const describeDeletion = (
  { chosen, fence }: AbandonedRestore,
  topics: readonly DeletableTopic[],
): readonly string[] => {
  const saved = topics.filter(({ needsCopy }) => needsCopy !== null)
  const unsaved = topics.filter(({ needsCopy }) => needsCopy === null)
  const open = topics.filter(({ unfenced }) => unfenced !== null)
  return compact([
    unsaved.length > 0 &&
      `${joinDeletedTopicNames(unsaved)}: empty, or only records of ${chosen?.name ?? 'the backup'}`,
    ...Array.from(
      Map.groupBy(saved, ({ copy }) => copy),
      ([copy, same]) =>
        `${joinDeletedTopicNames(same)}: ${copy === null ? 'kdr saves the records first' : `saved as ${copy}`}`,
    ),
    'Kafka also deletes the offsets that groups have in these topics',
    fence.obstacle === null && 'the DENY ACLs stay until the next rebuild has restored the topics',
    open.length > 0 && `no fence keeps producers out of ${joinDeletedTopicNames(open)}: ${open[0]?.unfenced}`,
  ])
}

const describeStayingTopics = (topics: readonly RestoredTopic[]): readonly string[] =>
  [...Map.groupBy(topics, ({ stays }) => stays)].flatMap(([reason, same]) =>
    reason === null ? [] : `these topics stay, because ${REASONS_TO_STAY[reason]}: ${joinDeletedTopicNames(same)}`,
  )

const deleteTopics = (restore: AbandonedRestore, sources: CopySources, producersStopped: boolean): Task => {
  const blocker = new WriteBlocker()
  return perform<BlockedTarget, number>({
    id: 'abandon-delete-topics',
    title: 'Delete the topics of the unfinished restore',
    brief: true,
    why: 'A restore with other choices needs empty topics. It would otherwise mix its records with these.',
    effect: 'delete',
    undo: blocker.undo,
    recheckOnResume: true,
    aspects: TOPIC_ASPECTS,
    guards: [noProducersGuard(restore), savedGuard(restore)],
    budget: BUDGET,
    challenge: ({ topics }) => phraseTopicDeletion(listTopicNames(topics)),
    needsConfirmation: ({ topics }) => !producersStopped && topics.some(({ unfenced }) => unfenced !== null),
    confirmationRequestedBy: REQUIRE_DELETED_ID,
    resolve: async (world) => {
      const found = await resolveDeletableTopics(world, restore, sources)
      if (!('target' in found)) return found
      const now = await world.survey(TOPIC_ASPECTS)
      const all = findRestoredTopics(restore, now)
      if (!('target' in all)) return all
      const topics = found.target.map((each) => assumeSaved(now, each))
      const unblocked = await blocker.listUnblocked(world, listTopicNames(topics))
      return { target: { topics, unblocked, staying: describeStayingTopics(all.target.present) } }
    },
    preview: (target, commands) => ({
      sentence: `delete ${plural(target.topics.length, 'topic')}: ${joinDeletedTopicNames(target.topics)}`,
      changes: [
        ...describeDeletion(restore, target.topics),
        ...describeLateWrites(toBlockedDeletion(target)),
        ...target.staying,
      ],
      commands: target.topics
        .slice(0, 5)
        .map(({ topic }) => commands.kafka('kafka-topics', ['--delete', '--topic', topic])),
    }),
    act: async (world, target, signal) => {
      const [deletion, errors]: [BlockedDeletion, TopicErrors] = [toBlockedDeletion(target), new Map()]
      let done = 0
      for (const chunk of inChunks(target.topics, REPLACED_TOPICS_PER_REQUEST)) {
        await deleteSavedTopics(world, chunk, { blocker, deletion, errors, deletesRecreated: false }, signal)
        done += chunk.length
        world.reportProgress({ detail: 'deleting', measure: { done, total: target.topics.length, unit: 'topics' } })
      }
      blocker.finish(deletion)
      if (errors.size === 0) return done
      const unread = [...errors.values()].find((error) => !hasCode(error, 'records-unsaved'))
      const hint = adviseStoppingProducers(restore, [...errors.keys()])
      throw (
        unread ??
        new KdrError(describeUnsavedTopics([...errors.keys()]), { code: 'records-unsaved', exit: 'stopped', hint })
      )
    },
    expect: (now, { topics }) => projectDeletion(now, listTopicNames(topics)),
    summary: (count) => `${plural(count, 'topic')} deleted`,
  })
}

const requireTopicsDeleted = (restore: AbandonedRestore): Task =>
  inspect<null>({
    id: REQUIRE_DELETED_ID,
    title: 'Check that the topics are deleted',
    why: 'Without working DENY ACLs, only a person can know that no producer will write during the deletion.',
    aspects: TOPIC_ASPECTS,
    budget: { expected: seconds(2), deadline: minutes(10) },
    resolve: async (world) => {
      const found = findRestoredTopics(restore, await world.survey(TOPIC_ASPECTS))
      if (!('target' in found)) return found
      const left = found.target.present.filter(({ stays }) => stays === null)
      if (left.length === 0) return { target: null }
      return {
        blocked:
          `kdr has not deleted ${joinDeletedTopicNames(left)}, because producers may still write there. ` +
          'By resuming this run, you confirm that they are stopped',
        hint: adviseStoppingProducers(restore, listTopicNames(left)),
      }
    },
    isRoutine: () => true,
    summary: () => 'they are deleted',
  })

export const listDeletionTasks = (
  restore: AbandonedRestore,
  sources: CopySources,
  producersStopped: boolean,
): readonly Task[] => [
  saveTopics(restore, sources),
  deleteTopics(restore, sources, producersStopped),
  requireTopicsDeleted(restore),
]
