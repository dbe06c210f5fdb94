// Connects a restore with the earlier ones of its cluster: it gathers what backup/restore/earlier-loads.ts judges, and
// reports the result. It also has the task that journals the topic ids by which later runs recognise this one's topics.

import { MAX_FILLED_OFFSETS } from '../../backup/restore/costs.ts'
import { type FoundTopic, type JudgedTopic, judgeEarlierLoads } from '../../backup/restore/earlier-loads.ts'
import { formatRestoreOfTopics, type RestoreChain, type RestoreOptions } from '../../backup/restore/options.ts'
import { type PastRestore, readPastRestores } from '../../backup/restore/past-restores.ts'
import type { EarlierLoads, PartitionRestoreFacts } from '../../backup/restore/plan.ts'
import { type RecordChoices, toRecordChoices } from '../../backup/restore/restore-run.ts'
import type { TopicToRestore } from '../../backup/restore/select-topics.ts'
import { NOTE_TOPIC_IDS_TASK_ID } from '../../backup/restore/task-ids.ts'
import { compact, joinTruncated, unique } from '../../collections.ts'
import { decide, type Task } from '../../engine/task.ts'
import { kdr, type Message } from '../../model/advice.ts'
import { type ClusterContents, hasLoadMarker } from '../../model/contents.ts'
import { explainUnread, findTopicId, listVisibleTopics } from '../../model/facts.ts'
import { listKnownValues } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import { type FollowUp, type Shortfall, shortfall } from '../../model/verdict.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { plural, seconds } from '../../units.ts'
import { type RestoreContext, readChosenMetadata } from './context.ts'
import { listPlannedTopics } from './plan-views.ts'
import { selectTopicsWithoutRecords } from './topics-without-records.ts'

/** Reads the restores of this cluster, including the current run. */
export const listPastRestores = ({ history }: ReadWorld, { target }: Survey): readonly PastRestore[] =>
  history === undefined ? [] : readPastRestores(history.runs, target)

export const getChainChoices = (options: RestoreOptions, { archives }: RestoreChain): RecordChoices => {
  const last = archives.at(-1)?.backupManifest
  // A merged archive stands for the backups that it replaces, unless the merge has dropped expired records.
  const isWhole = (archives[0]?.backupManifest.merged?.dropped_records ?? 0) === 0
  const ends = compact([last?.manifest, isWhole && last?.merged?.stands_for, isWhole && last?.merged?.replaces.at(-1)])
  return toRecordChoices(options, { digests: ends.map(({ sha256 }) => sha256) })
}

export const toFoundTopic = (now: Survey, contents: ClusterContents, name: string): FoundTopic => {
  const topic = contents.topics.get(name)
  const extents = listKnownValues(topic?.partitions ?? [])
  return {
    name,
    id: findTopicId(now, name),
    // The survey of a restore has no settings of the topics outside its backup. Any of them may have the marker.
    hasLoadMarker: topic?.overrides.known !== true || hasLoadMarker(topic.overrides.value),
    extents: extents.length === topic?.partitions.length ? extents : null,
  }
}

const classifyContent = ({ extents }: FoundTopic, facts: readonly PartitionRestoreFacts[]): JudgedTopic['content'] => {
  const hasRecords = extents?.some(({ start, end }) => end > start) ?? true
  if (hasRecords && facts.some(({ checkpoint }) => checkpoint === null || checkpoint.state === 'foreign'))
    return 'unexpected'
  return facts.every(({ records, checkpoint }) => records === 0 || checkpoint?.state === 'whole') ? 'whole' : 'part'
}

const losesOffsets = ({ preserve, checkpoint }: PartitionRestoreFacts): boolean =>
  preserve !== null &&
  preserve <= MAX_FILLED_OFFSETS &&
  checkpoint !== null &&
  'base' in checkpoint &&
  checkpoint.base !== preserve

interface RestoreToCheck {
  readonly options: RestoreOptions
  readonly chain: RestoreChain
  readonly isRebuild: boolean
  readonly contents: ClusterContents
  readonly chosen: readonly TopicToRestore[]
  readonly deferred: readonly TopicToRestore[]
  /** The facts of each partition, by source topic. */
  readonly partitions: ReadonlyMap<string, readonly PartitionRestoreFacts[]>
}

/** Compares a restore with those that have worked on the cluster's topics before. */
export const checkEarlierLoads = (world: ReadWorld, now: Survey, restore: RestoreToCheck) => {
  const { options, chain, isRebuild, contents, chosen, deferred, partitions } = restore
  const sources = new Map(chosen.map(({ name, source }) => [name, source]))
  const deferredNames = new Set(deferred.map(({ name }) => name))
  const listed = listVisibleTopics(now).map(({ name }) => name)
  // The replacement of topics is planned as if they were deleted already, and concerns no other topic.
  const isReplacement = options.isTopicRecovery || (isRebuild && options.topics.length > 0)
  const names = isReplacement ? [] : unique([...contents.topics.keys(), ...listed.filter((name) => !sources.has(name))])

  const topics = names.map((name): JudgedTopic => {
    const [found, source] = [toFoundTopic(now, contents, name), sources.get(name)]
    const facts = (source && partitions.get(source.name)) ?? []
    const unselected = deferredNames.has(name) ? 'deferred' : 'other'
    return {
      ...found,
      role: source === undefined ? unselected : 'selected',
      isSource: found.id !== null && found.id === source?.id,
      content: classifyContent(found, facts),
      losesOffsets: facts.some(losesOffsets),
    }
  })
  const next = { options, isRebuild, choices: getChainChoices(options, chain), run: world.history?.own ?? null }
  return judgeEarlierLoads(next, topics.length === 0 ? [] : listPastRestores(world, now), topics)
}

export const describeEarlierLoads = ({ otherChoice, leftovers }: EarlierLoads): readonly string[] =>
  compact([
    otherChoice.length > 0 &&
      `left unchanged, because an earlier restore with other choices has opened it to clients: ${joinTruncated(otherChoice)}`,
    ...leftovers.map(
      ({ run, topics }) =>
        topics.length > 0 && `left unfinished by run ${run}, and not part of this restore: ${joinTruncated(topics)}`,
    ),
  ])

export const listEarlierLoadShortfalls = (earlier: EarlierLoads): readonly Shortfall[] =>
  describeEarlierLoads(earlier).map((what) => shortfall('not-restored', what, { accepted: true }))

export const listEarlierLoadFollowUps = (
  options: RestoreOptions,
  { otherChoice, leftovers }: EarlierLoads,
): readonly FollowUp<Message>[] =>
  compact([
    otherChoice.length > 0 && {
      text:
        `to restore ${joinTruncated(otherChoice)} with the new choices too, stop the clients first. ` +
        'This deletes the records that they have written since, so back those up first',
      command: formatRestoreOfTopics(options, 'all', otherChoice, '--existing', 'recreate'),
    },
    ...leftovers.map(({ run, topics }) => ({
      text: `give up the earlier run${topics.length === 0 ? '' : `, and keep or delete ${joinTruncated(topics)}`}`,
      command: kdr('runs', 'abandon', run),
    })),
  ])

export interface TopicIds {
  readonly ids: readonly { readonly topic: string; readonly id: string }[]
}

export const listTopicIds = (now: Survey, topics: readonly string[]): TopicIds['ids'] =>
  topics.flatMap((topic) => {
    const id = findTopicId(now, topic)
    return id ? [{ topic, id }] : []
  })

export const noteTopicIds = (restore: RestoreContext): Task =>
  decide<TopicIds>({
    id: NOTE_TOPIC_IDS_TASK_ID,
    title: 'Note the ids of the topics',
    why: 'A later run must tell these topics from others with the same names.',
    budget: { expected: seconds(1) },
    resolve: async (world) => {
      const withoutRecords = selectTopicsWithoutRecords(await readChosenMetadata(restore, world), restore.options)
      // The contents cost more, because they include all offsets.
      let now = await world.survey(['partitions'])
      if (!now.partitions.known && !isProjected(now)) {
        now = await world.survey(['partitions', 'contents'])
        if (!now.contents.known) return explainUnread(now, 'contents')
      }
      return {
        target: { ids: listTopicIds(now, [...listPlannedTopics(restore), ...withoutRecords.map(({ name }) => name)]) },
      }
    },
    isRoutine: () => true,
    preview: () => 'write them to the journal',
    summary: ({ ids }) => plural(ids.length, 'topic id'),
  }).step
