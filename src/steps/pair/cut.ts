// The steps of a failover or failback that lead up to the "cut": the end offset of each partition on the target at the
// moment when the mirror has stopped. A planned move first waits until the mirror has copied everything (the source is
// then "drained") and the consumers have left. Then kdr records the cut, so that a later failback can tell old records
// from new ones.
//
// This file uses these terms:
// - A "move" is a failover or a failback. It takes the clients from the "source" cluster to the "target". The source is
//   the primary in a failover, and the standby in a failback.
// - The `incoming` mirror (MirrorMaker 2) copies from the source to the target.
// - `now` is a survey (one reading of the state) of the target, and `getPair(now).source` is that of the source. The
//   `target` that a step's `resolve` returns is not a cluster, but the input or the result of that step.
// - The pair's "record" is the state of the two clusters, which kdr stores in a topic on both. The "switch" is the
//   moment at which that record names the target as the active cluster.
// - `isMoveProjected` is true in a dry run, once the survey is a prediction instead of a reading.
import { type Decision, decide, type Step, waitFor } from '../../engine/step.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { findEndOffset, listGroupsOf, listUncopiedPartitions } from '../../judgement/guards/pair.ts'
import {
  getPair,
  hasSwitched,
  listGrowingTopics,
  listMovedCopies,
  listMovedTopics,
  listTopicsOf,
  listUnservedPartitions,
} from '../../judgement/pair.ts'
import { advise, kdr } from '../../model/advice.ts'
import { isGroupRunning } from '../../model/contents.ts'
import { valueOr } from '../../model/known.ts'
import { isMirrorOwnTopic, toSourceTopic, toTargetTopic } from '../../model/pair/mirror.ts'
import type { PartitionCut } from '../../model/pair/pair.ts'
import { PartitionMap } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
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

/** The `resolve` of a step that always runs, and needs no input. */
const NO_TARGET = async () => ({ target: null })

/** Returns the progress of a wait for the mirror: done once it no longer lags and `problems` is empty. */
const checkBehind = (now: Survey, problems: readonly string[], detail: string) => {
  const { behind } = getPair(now)
  if (!behind.known) return { state: 'under-way', detail: `the clusters are not compared yet: ${behind.why}` } as const
  const all = [...problems, ...behind.value]
  if (all.length === 0) return { state: 'done', detail } as const
  // Report the sum of the target's end offsets as a sign of progress: while it grows, the mirror is working.
  const ends = listMovedCopies(now).flatMap((topic) => listTopicsOf(now).get(topic)?.partitions ?? [])
  const activity = String(ends.reduce((sum, extent) => sum + (valueOr(extent, null)?.end ?? 0n), 0n))
  return { state: 'under-way', detail: joinTruncated(all, 3), activity } as const
}

/** Builds the step that waits until the mirror is only seconds behind. Producers are still writing then. */
export const waitUntilCaughtUp = ({ incoming: { target } }: PairMove): Step =>
  waitFor<null>({
    id: 'wait-for-mirror',
    title: 'Wait until the mirror has caught up',
    why: 'Once writes are blocked, producers have to wait until the mirror has copied the remaining records.',
    aspects: ['lag'],
    budget: { expected: seconds(5), deadline: minutes(12) },
    resolve: NO_TARGET,
    preview: () => `wait until ${target.cluster} has every partition, and is only seconds behind`,
    expect: (now) => projectRecord(now, {}),
    done: (now) =>
      checkBehind(
        now,
        listUncopiedPartitions(now).map((name) => `the mirror has not found ${name} yet`),
        'it is close behind',
      ),
  })

/** Builds the step that waits until nothing is written to the source any more, and the target has every record. */
export const waitUntilDrained = ({ incoming: { target } }: PairMove): Step =>
  waitFor<null>({
    id: 'wait-for-drain',
    title: `Wait until ${target.cluster} has the last record of every partition`,
    why: "kdr compares the records themselves: offsets differ, and the mirror's own count is up to a minute late.",
    aspects: ['drained'],
    budget: { expected: seconds(10), deadline: minutes(3) },
    resolve: NO_TARGET,
    preview: () => 'wait until no producer writes, no transaction is open, and the mirror has copied everything',
    expect: (now) => projectPair(now, { growing: { source: new Set(), target: new Set() } }),
    done: (now) => {
      const growing = listGrowingTopics(now, 'source', listMovedTopics(now))
      const { state, detail } = checkBehind(
        now,
        growing.map((topic) => `${topic} is not quiet yet`),
        'it has all',
      )
      return { state, detail }
    },
  })

/** Builds the step that waits until no group that reads a mirrored topic has members on the source. */
export const waitForConsumers = ({ incoming: { source } }: PairMove): Step =>
  waitFor<null>({
    id: 'wait-for-consumers',
    title: `Wait until the consumers have left ${source.cluster}`,
    why: 'What a group reads after kdr has noted its position, it reads again on the other side.',
    budget: { expected: seconds(10), deadline: minutes(10) },
    resolve: NO_TARGET,
    preview: (_) => ({
      sentence: `stop the consumers of ${source.cluster} now; kdr waits until their groups are empty`,
      commands: [source.ports.platform.commands.kafka('kafka-consumer-groups', ['--list', '--state'])],
    }),
    done: (now) => {
      const side = getPair(now).source
      const groups = side.rights.known ? side.rights.value.groups : side.rights
      if (!groups.known) return { state: 'unknown', detail: `the groups could not be read: ${groups.why}` }
      const moved = new Set(listMovedTopics(now))
      const running = [...listGroupsOf(side)]
        .filter(([, group]) => isGroupRunning(group) && [...group.offsets].some(([{ topic }]) => moved.has(topic)))
        .map(([name]) => name)
      return running.length === 0
        ? { state: 'done', detail: 'no group has members' }
        : { state: 'under-way', detail: `stop the consumers of ${joinTruncated(running)}` }
    },
  })

export interface MoveCut {
  /**
   * The end offset of every application partition on the target. The list is empty if the switch was already made,
   * because the pair's record has these offsets then.
   */
  readonly partitions: readonly PartitionCut[]
  /** The topics that only the mirror has written to. */
  readonly watched: readonly string[]
  /** In a planned move, where the mirrored partitions end on the source. */
  readonly sourceEnds: readonly Omit<PartitionCut, 'copied'>[]
  /** In a planned move, the comparison of the records that groups have not read. It is empty if this run made none. */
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
 * Returns the target's topics that only the mirror writes to. With MirrorMaker's IdentityReplicationPolicy, a copy has
 * the same name as its original, so kdr finds the copies by the mirror's task assignments and stored offsets. If it
 * knows neither, every moved topic counts. The schemas topic never counts, because a Schema Registry writes to it.
 */
export const listWatchedTopics = (
  move: PairMove,
  now: Survey,
  mirrorOffsets: readonly MirrorOffset[],
): readonly string[] => {
  const { route, settings } = getPair(now).incoming
  const names = [...(settings?.assigned?.keys() ?? []), ...mirrorOffsets.map(({ topic }) => topic)]
  const knownCopies = new Set(names.map((topic) => toTargetTopic(route, topic)))
  return listMovedCopies(now).filter(
    (topic) => topic !== move.target.schemasTopic && (knownCopies.size === 0 || knownCopies.has(topic)),
  )
}

/**
 * How long to wait for the mirrored topics to stop growing. In a test, a Connect task ran on for 64 s after its stop.
 */
const QUIET_TIMEOUT_MS = seconds(90)

/** Builds the step that checks that the mirror has stopped, and journals the end offsets at the cut. */
export const recordCut = (move: PairMove, getCompared: () => readonly UnreadComparison[]): Decision<MoveCut> =>
  decide<MoveCut>({
    id: 'record-cut',
    title: 'Measure that the mirror has stopped, and note where each log ends',
    isRoutine: () => true,
    why: 'A later failback tells old records from new ones by these offsets.',
    budget: { expected: seconds(5), deadline: minutes(30) },
    expect: (now) => projectPair(now, { growing: { source: new Set(), target: new Set() } }),
    migrate: (journalled) => ({ compared: [], ...journalled }),
    resolve: resolveOnPair<MoveCut>(async (initial, world) => {
      if (hasSwitched(initial)) return { target: { partitions: [], watched: [], sourceEnds: [], compared: [] } }
      const { incoming, isPlanned, from, to } = getPair(initial)

      const signal = startReadDeadline(world)
      // The mirror's stored offsets say how far it has copied. A planned move needs none, as it reads the source's
      // ends.
      const mirrorOffsets = isPlanned ? [] : valueOr(await readSourceOffsets(world, incoming.route, signal), [])
      const watched = listWatchedTopics(move, initial, mirrorOffsets)

      // If kdr can neither see nor pause the mirror, its heartbeats are the only sign that it still runs.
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

      const undrained = isMoveProjected(now)
        ? []
        : await listUndrained(toMirrorLink(move.incoming, incoming), getPair(now), moved, signal)
      if (undrained.length > 0)
        return {
          blocked: `${to.cluster} lacks records: ${joinTruncated(undrained, 3)}`,
          hint: advise`stop the producers of ${from.cluster}; ${kdr('runs', 'resume')} drains it again`,
        }
      if (isPlanned && !(source.rights.known && source.rights.value.groups.known))
        return { unknown: 'the groups could not be read' }

      const compared = isPlanned && !isMoveProjected(now) ? await compareUnread(move, now, world, getCompared()) : []
      const unreadable = compared.filter(({ missing }) => missing === null)
      if (unreadable.length > 0) return { unknown: describeLacking(unreadable) }

      const sourceEnds = listEnds(source, moved)
      // Note the last copied offset of each source partition. In a drained source, that is the one before the end.
      const copied = new PartitionMap([
        ...mirrorOffsets.map((row) => [row, row.offset] as const),
        ...sourceEnds.map((row) => [row, row.end - 1n] as const),
      ])
      const topics = [...listTopicsOf(now).keys()].filter(
        (topic) => !topic.startsWith('__') && !isMirrorOwnTopic(topic, [from.alias, to.alias]),
      )
      const partitions = listEnds(now, topics).map((row) => ({
        ...row,
        copied: copied.get({ ...row, topic: toSourceTopic(incoming.route, row.topic) ?? '' }) ?? null,
      }))
      return { target: { partitions, watched, sourceEnds, compared } }
    }),
    summary: ({ partitions }) => `the ends of ${plural(partitions.length, 'partition')}`,
  })
