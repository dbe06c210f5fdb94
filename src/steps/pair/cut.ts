// The tasks of a failover or failback that wait for the mirror and then note where each log ends. The clients move from
// the source cluster to the target cluster, and the `incoming` mirror copies in that direction.
//
// In a planned failover or a failback, the tasks run in this order:
// 1. `waitUntilCaughtUp` waits until the mirror is only seconds behind. Then another task blocks writes to the source.
// 2. `waitUntilDrained` waits until the mirror has copied the last records too.
// 3. `waitForConsumers` waits until the consumers have left the source. Then another task stops the mirror.
// 4. `recordCut` notes the end offset of each partition on the target. These offsets are called the "cut". A later
//    failback needs them to tell the mirror's copies from the records that producers wrote afterwards.
//
// An unplanned failover cannot wait for its source, and runs only `recordCut`.
//
// In the code, `now` is a survey of the target cluster, and `getPair(now).source` is that of the source.
import { type Decision, decide, type Task, waitFor } from '../../engine/task.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { findEndOffset, listUncopiedPartitions } from '../../judgement/guards/pair.ts'
import {
  getPair,
  hasSwitched,
  listGroupsOf,
  listGrowingTopics,
  listMovedCopies,
  listMovedTopics,
  listTopicsOf,
  listUnservedPartitions,
} from '../../judgement/pair.ts'
import { advise, kdr } from '../../model/advice.ts'
import { isGroupRunning } from '../../model/contents.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import { isMirrorOwnTopic, toSourceTopic, toTargetTopic } from '../../model/pair/mirror.ts'
import type { PartitionCut } from '../../model/pair/pair.ts'
import { PartitionMap } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { isToolTopic } from '../../model/tool-topics.ts'
import { readSourceOffsets } from '../../survey/mirror/mirror-topics.ts'
import type { MirrorOffset } from '../../survey/mirror/records.ts'
import { listUndrained, toMirrorLink } from '../../survey/pair/observe-pair.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { surveyUntil } from '../polling.ts'
import {
  isMoveProjected,
  PAIR_ASPECTS,
  type PairMove,
  projectPair,
  projectRecord,
  resolveOnPair,
  startReadDeadline,
} from './context.ts'
import { compareUnread, describeLacking, type UnreadComparison } from './unread.ts'

/**
 * The `resolve` of a task that always runs. Here, `target` is the engine's word for a task's data, and not a cluster.
 */
const RESOLVE_WITHOUT_DATA = async () => ({ target: null })

/**
 * Returns the progress of a wait for the mirror. The wait is over once the mirror is behind in no partition, and
 * `problems` is empty.
 */
const checkMirrorProgress = (now: Survey, problems: readonly string[], detail: string) => {
  const { behind } = getPair(now)
  if (!behind.known) return { state: 'under-way', detail: `the clusters are not compared yet: ${behind.why}` } as const
  const obstacles = [...problems, ...behind.value]
  if (obstacles.length === 0) return { state: 'done', detail } as const
  // Report the sum of the target's end offsets as a sign of progress: while it grows, the mirror is working.
  const extents = listMovedCopies(now).flatMap((topic) => listTopicsOf(now).get(topic)?.partitions ?? [])
  const activity = String(extents.reduce((sum, extent) => sum + (valueOrSafeChoice(extent, null)?.end ?? 0n), 0n))
  return { state: 'under-way', detail: joinTruncated(obstacles, 3), activity } as const
}

/** Builds the task that waits until the mirror is only seconds behind. Producers are still writing then. */
export const waitUntilCaughtUp = ({ incoming: { target } }: PairMove): Task =>
  waitFor<null>({
    id: 'wait-for-mirror',
    title: 'Wait until the mirror has caught up',
    why: 'Once writes are blocked, producers have to wait until the mirror has copied the remaining records.',
    aspects: ['lag'],
    budget: { expected: seconds(5), deadline: minutes(12) },
    resolve: RESOLVE_WITHOUT_DATA,
    preview: () => `wait until ${target.cluster} has every partition, and is only seconds behind`,
    // `expect` predicts the state after the task, for a dry run. An empty change only marks the survey as a prediction.
    expect: (now) => projectRecord(now, {}),
    done: (now) =>
      checkMirrorProgress(
        now,
        listUncopiedPartitions(now).map((name) => `the mirror has not found ${name} yet`),
        'it is close behind',
      ),
  })

/** Builds the task that waits until nothing is written to the source any more, and the target has every record. */
export const waitUntilDrained = ({ incoming: { target } }: PairMove): Task =>
  waitFor<null>({
    id: 'wait-for-drain',
    title: `Wait until ${target.cluster} has the last record of every partition`,
    why: "kdr compares the records themselves: offsets differ, and the mirror's own count is up to a minute late.",
    aspects: ['drained'],
    // No producer can write during this wait, so it is kept short.
    budget: { expected: seconds(10), settleTimeout: minutes(3) },
    resolve: RESOLVE_WITHOUT_DATA,
    preview: () => 'wait until no producer writes, no transaction is open, and the mirror has copied everything',
    expect: (now) => projectPair(now, { growing: { source: new Set(), target: new Set() } }),
    done: (now) => {
      const growing = listGrowingTopics(now, 'source', listMovedTopics(now))
      const { state, detail } = checkMirrorProgress(
        now,
        growing.map((topic) => `${topic} is not quiet yet`),
        'it has all',
      )
      return { state, detail }
    },
  })

/** Builds the task that waits until no group that reads a mirrored topic has members on the source. */
export const waitForConsumers = ({ incoming: { source } }: PairMove): Task =>
  waitFor<null>({
    id: 'wait-for-consumers',
    title: `Wait until the consumers have left ${source.cluster}`,
    why: 'If a group reads on after kdr has noted its position, it reads those records again on the other cluster.',
    budget: { expected: seconds(10), deadline: minutes(10) },
    resolve: RESOLVE_WITHOUT_DATA,
    preview: (_) => ({
      sentence: `stop the consumers of ${source.cluster} now; kdr waits until their groups are empty`,
      commands: [source.ports.platform.commands.kafka('kafka-consumer-groups', ['--list', '--state'])],
    }),
    done: (now) => {
      // A survey reads the consumer groups together with the ACLs, in the part that it calls `rights`.
      const sourceSurvey = getPair(now).source
      const groups = sourceSurvey.rights.known ? sourceSurvey.rights.value.groups : sourceSurvey.rights
      if (!groups.known) return { state: 'unknown', detail: `the groups could not be read: ${groups.why}` }
      const moved = new Set(listMovedTopics(now))
      const groupsWithMembers = [...listGroupsOf(sourceSurvey)]
        .filter(([, group]) => isGroupRunning(group) && [...group.offsets].some(([{ topic }]) => moved.has(topic)))
        .map(([name]) => name)
      return groupsWithMembers.length === 0
        ? { state: 'done', detail: 'no group has members; a consumer that works without members may still be reading' }
        : { state: 'under-way', detail: `stop the consumers of ${joinTruncated(groupsWithMembers)}` }
    },
  })

/** The result of `recordCut`. */
export interface MoveCut {
  /**
   * The end offset of every application partition on the target. The list is empty if an earlier run has already made
   * the target the active cluster. That run has stored the offsets on the clusters.
   */
  readonly partitions: readonly PartitionCut[]
  /** The topics that only the mirror has written to. If one of them grows later, the mirror is running again. */
  readonly watched: readonly string[]
  /** In a planned move, where the mirrored partitions end on the source. */
  readonly sourceEnds: readonly Omit<PartitionCut, 'copied'>[]
  /**
   * In a planned move, says for each partition whether the target has all records that the groups have not read yet. It
   * is empty if this run has not checked that.
   */
  readonly compared: readonly UnreadComparison[]
}

/** Returns the end offsets at the cut for the topics that only the mirror writes to. These must not grow afterwards. */
export const listWatchedCut = ({ partitions, watched }: MoveCut): readonly PartitionCut[] => {
  const topics = new Set(watched)
  return partitions.filter(({ topic }) => topics.has(topic))
}

/** Lists the end offsets of these topics' partitions on one cluster, without those that kdr could not read. */
export const listEnds = (side: Survey, topics: readonly string[]) =>
  topics.flatMap((topic) =>
    (listTopicsOf(side).get(topic)?.partitions ?? []).flatMap((_, partition) => {
      const end = findEndOffset(side, { topic, partition })
      return end === null ? [] : [{ topic, partition, end }]
    }),
  )

/**
 * Returns the target's topics that only the mirror writes to.
 *
 * The name of a topic may not show that it is a copy, so kdr goes by the mirror's task assignments and by the offsets
 * that the mirror has stored. If kdr knows neither, it returns every topic that the mirror is meant to copy. The
 * schemas topic is always left out, because a Schema Registry writes to it too.
 */
export const listWatchedTopics = (
  move: PairMove,
  now: Survey,
  mirrorOffsets: readonly MirrorOffset[],
): readonly string[] => {
  const { route, settings } = getPair(now).incoming
  const sourceTopics = [...(settings?.assigned?.keys() ?? []), ...mirrorOffsets.map(({ topic }) => topic)]
  const knownCopies = new Set(sourceTopics.map((topic) => toTargetTopic(route, topic)))
  return listMovedCopies(now).filter(
    (topic) => topic !== move.target.schemasTopic && (knownCopies.size === 0 || knownCopies.has(topic)),
  )
}

/**
 * How long to wait for the mirrored topics to stop growing. In a test, a task of Kafka Connect went on copying for 64 s
 * after its connector was stopped.
 */
const QUIET_TIMEOUT_MS = seconds(90)

/**
 * Builds the task that checks that the mirror has stopped, and then notes the end offsets on the target.
 *
 * In a planned move, the task also compares both clusters record by record, to prove that the target has every record
 * that a consumer group has not read yet. An earlier task has compared most of them, and `getEarlierComparison` returns
 * its result.
 */
export const recordCut = (move: PairMove, getEarlierComparison: () => readonly UnreadComparison[]): Decision<MoveCut> =>
  decide<MoveCut>({
    id: 'record-cut',
    title: 'Measure that the mirror has stopped, and note where each log ends',
    isRoutine: () => true,
    why: 'A later failback tells old records from new ones by these offsets.',
    budget: { expected: seconds(5), deadline: minutes(30) },
    expect: (now) => projectPair(now, { growing: { source: new Set(), target: new Set() } }),
    // The journal of an older kdr lacks `compared`.
    migrate: (journalled) => ({ compared: [], ...journalled }),
    resolve: resolveOnPair<MoveCut>(async (initial, world) => {
      // If an earlier run has already made the target the active cluster, producers write there, and it is too late for
      // a cut.
      if (hasSwitched(initial)) return { target: { partitions: [], watched: [], sourceEnds: [], compared: [] } }
      const { incoming, isPlanned, from, to } = getPair(initial)

      const signal = startReadDeadline(world)
      // The mirror stores how far it has copied each source partition. A planned move does not need these offsets,
      // because it can read the source's own end offsets.
      const mirrorOffsets = isPlanned
        ? []
        : valueOrSafeChoice(await readSourceOffsets(world, incoming.route, signal), [])
      const watched = listWatchedTopics(move, initial, mirrorOffsets)

      // Wait until the copies no longer grow. If kdr can neither see nor pause the mirror, watch the mirror's
      // heartbeats too. A dry run (`isMoveProjected`) has not really stopped the mirror, so it waits for nothing.
      const isMirrorUnseen = incoming.state === 'unknown' && incoming.isPaused === undefined
      const listGrowing = (now: Survey) =>
        isMoveProjected(now)
          ? []
          : listGrowingTopics(now, 'target', isMirrorUnseen ? [...watched, 'heartbeats'] : watched)
      const now = await surveyUntil(world, (each) => each.contents.known && listGrowing(each).length === 0, {
        aspects: PAIR_ASPECTS,
        every: seconds(0.5),
        timeout: QUIET_TIMEOUT_MS,
        onWait: (each) => world.reportProgress({ detail: `watching ${joinTruncated(listGrowing(each))}` }),
      })
      if (!now.contents.known) return { unknown: `${to.cluster} does not answer: ${now.contents.why}` }
      if (incoming.state !== 'stopped' && listGrowing(now).length > 0)
        return { unknown: `the mirror may still run: ${joinTruncated(listGrowing(now))} still grows on ${to.cluster}` }

      const { source } = getPair(now)
      const moved = isPlanned ? listMovedTopics(now) : []
      const unserved = [...listUnservedPartitions(now, listMovedCopies(now)), ...listUnservedPartitions(source, moved)]
      if (unserved.length > 0) return { unknown: `kdr cannot read where ${joinTruncated(unserved)} ends` }

      // Check once more that the target has the last record of every source partition.
      const undrained = isMoveProjected(now)
        ? []
        : await listUndrained(toMirrorLink(move.incoming, incoming), getPair(now), moved, signal)
      if (undrained.length > 0)
        return {
          blocked: `${to.cluster} lacks records: ${joinTruncated(undrained, 3)}`,
          hint: advise`stop the producers of ${from.cluster}; ${kdr('runs', 'resume')} drains it again`,
        }

      // Compare the rest of the unread records. Missing ones do not fail this task: a later safety check refuses to
      // move the clients then. `missing` is null if kdr could not read a partition.
      if (isPlanned && !(source.rights.known && source.rights.value.groups.known))
        return { unknown: 'the groups could not be read' }
      const compared =
        isPlanned && !isMoveProjected(now) ? await compareUnread(move, now, world, getEarlierComparison()) : []
      const unreadable = compared.filter(({ missing }) => missing === null)
      if (unreadable.length > 0) return { unknown: describeLacking(unreadable) }

      const sourceEnds = listEnds(source, moved)
      // Note the last source offset that the mirror has copied in each partition. In a planned move it has copied
      // everything, so that is the offset before the end.
      const lastCopied = new PartitionMap([
        ...mirrorOffsets.map((row) => [row, row.offset] as const),
        ...sourceEnds.map((row) => [row, row.end - 1n] as const),
      ])
      const applicationTopics = [...listTopicsOf(now).keys()].filter(
        (topic) => !topic.startsWith('__') && !isToolTopic(topic) && !isMirrorOwnTopic(topic, [from.alias, to.alias]),
      )
      const partitions = listEnds(now, applicationTopics).map((row) => ({
        ...row,
        copied: lastCopied.get({ ...row, topic: toSourceTopic(incoming.route, row.topic) ?? '' }) ?? null,
      }))
      return { target: { partitions, watched, sourceEnds, compared } }
    }),
    summary: ({ partitions }) => `the ends of ${plural(partitions.length, 'partition')}`,
  })
