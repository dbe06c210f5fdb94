// Starts lost partitions empty on live brokers, if the operator accepts the loss of their records. kdr reassigns each
// partition, elects its first new replica in an unclean election, and ends the reassignment. The topic and its other
// partitions stay as they are.
//
// judgement/plans/lost-partitions.ts decides which partitions these are, and empty-start-question.ts has the words.

import type { PartitionBackupFinder, PartitionBackupMatch } from '../../backup/choose/partition-backups.ts'
import { joinTruncatedBy } from '../../collections.ts'
import { OutdatedGuardsError } from '../../engine/expired-lock.ts'
import { act, type Guard, type Task, type TaskProgress, type TaskResolution } from '../../engine/task.ts'
import { errorMessage, onCode } from '../../errors.ts'
import {
  type GoneBrokers,
  listStillGone,
  resolveStillGone,
  stillGoneGuard,
} from '../../judgement/brokers/gone-brokers.ts'
import { findUnknownStatus } from '../../judgement/brokers/status.ts'
import { buildRefusal } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { hasQuorumGuard } from '../../judgement/guards/start-stop.ts'
import { indexSavedReplicas, type StateBeforeOutage } from '../../judgement/loss/election-loss.ts'
import {
  type EmptyStart,
  judgeLostPartitions,
  type LostPartitionVerdict,
} from '../../judgement/plans/lost-partitions.ts'
import { isDataProvenLost } from '../../judgement/plans/unclean-election.ts'
import { kdr } from '../../model/advice.ts'
import { computeCoordinatorPartition, OFFSETS_TOPIC } from '../../model/contents.ts'
import { explainUnread, hasFacts, listAllBrokerIds, type SurveyWith } from '../../model/facts.ts'
import { BLANK_DISK_GUARD } from '../../model/guards.ts'
import { isKnownAs, type Known, known, unknown, valueForDisplay } from '../../model/known.ts'
import type { PartitionTable } from '../../model/partitions.ts'
import { KAFKA_STATE_TOPICS } from '../../model/saved-survey.ts'
import type { Survey } from '../../model/survey.ts'
import { callWithin } from '../../ports/async.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { projectElectedLeaders, projectEndedMoves } from '../../survey/projection.ts'
import { minutes, plural, seconds } from '../../units.ts'
import type { SavedStateFinder } from '../replicas/saved-replicas.ts'
import { electChosenLeaders, findPartitionRow } from './elect-replica.ts'
import { START_EMPTY_TASK } from './election-records.ts'
import {
  describeEmptyStartLosses,
  type EmptyStartTarget,
  formatEmptyStartCommands,
  listEmptyStartFollowUps,
  type OfferedEmptyStart,
  previewEmptyStarts,
} from './empty-start-question.ts'
import { requestMovesAgain } from './end-moves.ts'
import { LOST_PARTITION_ASPECTS } from './leaderless.ts'
import { namePartitions } from './unclean-question.ts'

export interface EmptyStartSources {
  readonly findPartitionBackups?: PartitionBackupFinder
  readonly findStatesBeforeOutage?: SavedStateFinder
}

/** What the store knows about the lost partitions. */
interface LostPartitionEvidence {
  readonly backups: Known<ReadonlyMap<string, PartitionBackupMatch>>
  readonly states: readonly StateBeforeOutage[]
}

const GUARD_ASPECTS = ['members', 'brokers', 'coordination', 'partitions', 'log-dirs'] as const

/** A store that does not answer must not keep the partitions offline for long. */
const STORE_TIMEOUT_MS = seconds(20)

const readLostPartitionEvidence = async (
  { clock }: ReadWorld,
  { clusterId, partitions }: SurveyWith<'partitions'>,
  starts: readonly EmptyStart[],
  { findPartitionBackups = async () => new Map(), findStatesBeforeOutage = async () => [] }: EmptyStartSources,
): Promise<LostPartitionEvidence> => {
  const wanted = starts
    .filter(({ topic }) => !KAFKA_STATE_TOPICS.has(topic))
    .map(({ topic, partition }) => ({ topic, partition, topicId: partitions.value.topic(topic)?.id ?? null }))
  const search = (id: string) =>
    callWithin(clock, STORE_TIMEOUT_MS, (signal) =>
      findPartitionBackups(id, wanted, signal).catch(onCode(new Map(), 'no-such-store')),
    ).then(
      (found) => known(found, 'backup'),
      (error: unknown) => unknown(errorMessage(error), 'backup'),
    )
  // Without the states, the lower limit of the loss is only smaller.
  const [backups, states] = await Promise.all([
    clusterId.known ? search(clusterId.value) : clusterId,
    callWithin(clock, STORE_TIMEOUT_MS, findStatesBeforeOutage).catch(() => []),
  ])
  return { backups, states }
}

/** Adds to each start what it loses, and where those records or offsets are saved. */
const addEvidence = (
  table: PartitionTable,
  starts: readonly EmptyStart[],
  { backups, states }: LostPartitionEvidence,
): readonly OfferedEmptyStart[] => {
  const savedByName = indexSavedReplicas(states)
  const savedGroups = [...new Set(states.flatMap(({ survey }) => (survey.groups ?? []).map(({ group }) => group)))]
  const coordinators = [...table.rowsOf(OFFSETS_TOPIC)].length
  return starts.map((start) => {
    const info = table.topic(start.topic)
    const match = valueForDisplay(backups, new Map()).get(start.name)
    const saved = savedByName.get(start.name)?.find(({ topicId }) => topicId !== null && topicId === info?.id)
    const offsets = saved === undefined ? (match?.offsets ?? 0) : saved.highWatermark - saved.logStart
    // In a compacted log, the offsets say nothing about the number of records.
    const isCountable = info !== undefined && isKnownAs(info.cleanupPolicy, 'delete')
    const isStoredHere = (group: string) => computeCoordinatorPartition(group, coordinators) === start.partition
    return {
      ...start,
      acknowledged: { atLeast: isCountable ? Math.max(offsets, match?.offsets ?? 0) : 0, atMost: null },
      backup: match?.backup ?? null,
      groups: start.topic === OFFSETS_TOPIC ? savedGroups.filter(isStoredHere) : [],
    }
  })
}

/** Whether no old replica of the partition is back, and kdr sees none of their disks. */
const areOldDisksLost = (now: Survey, { before }: EmptyStart, { gone }: GoneBrokers): boolean =>
  before.every((id) => isDataProvenLost(now, id, gone))

const isLeaderlessSincePlan = (now: Survey, start: EmptyStart): boolean => {
  const row = findPartitionRow(now, start)
  return row !== undefined && row.leader < 0 && row.leaderEpoch === start.leaderEpoch
}

/** Refuses unless every partition is still lost. --force cannot override that. */
const stillLostGuard = (isStillLost: (now: Survey, start: EmptyStart) => boolean): Guard<EmptyStartTarget> =>
  defineGuard({
    name: BLANK_DISK_GUARD,
    needs: ['brokers', 'partitions', 'members'],
    protects: ({ starts }) => starts.map(({ name }) => name),
    check: (now, { starts }) => {
      const others = starts.flatMap((start) => (isStillLost(now, start) ? [] : start.name))
      if (others.length === 0) return null
      return buildRefusal(
        BLANK_DISK_GUARD,
        'they have had a leader since, or have a disk again',
        others,
        kdr('diagnose'),
      )
    },
  })

/** `mayBeRefilled` says that an old replica may have given the partition its leader, with all its records. */
const checkStartedEmpty = (
  now: Survey,
  { starts }: EmptyStartTarget,
  mayBeRefilled: (start: EmptyStart) => boolean,
): TaskProgress => {
  if (!hasFacts(now, 'partitions', 'members', 'brokers'))
    return { state: 'unknown', detail: explainUnread(now, 'partitions', 'members', 'brokers').unknown }
  const left = starts.filter((start) => {
    const row = findPartitionRow(now, start)
    return row === undefined || row.leader < 0 || row.leaderEpoch <= start.leaderEpoch
  })
  // Report `not-started` even if some have a leader, so that kdr offers the task again for the rest after a crash.
  if (left.length > 0)
    return { state: 'not-started', detail: `no leader yet: ${joinTruncatedBy(left, ({ name }) => name)}` }
  const refilled = starts.filter(mayBeRefilled)
  return refilled.length > 0
    ? { state: 'not-started', detail: `an old replica of ${namePartitions(refilled)} is back` }
    : { state: 'done', detail: `started ${namePartitions(starts)} empty` }
}

const NOTHING_TO_START = { nothing: 'kdr has no lost partition to start empty' }

/** The run may go on, because a later task stops it for every lost partition that is left. */
const explainWaitingPartitions = (verdicts: readonly LostPartitionVerdict[]): TaskResolution<never> => {
  const [why] = verdicts.flatMap((each) =>
    each.can === 'not-yet' && each.isUnread ? `kdr cannot start ${each.start.name} empty yet: ${each.because}` : [],
  )
  return why === undefined ? NOTHING_TO_START : { unknown: why, mayContinue: true }
}

/** Builds the task that starts those partitions empty whose replicas were all on the brokers of `--gone`. */
export const startLostPartitionsEmpty = (getDeclared: () => GoneBrokers, sources: EmptyStartSources): Task => {
  const isLost = (now: Survey, start: EmptyStart) => areOldDisksLost(now, start, getDeclared())
  const stillGone = stillGoneGuard<EmptyStartTarget>(getDeclared, ({ starts }) =>
    starts.flatMap(({ before }) => before),
  )
  const guards = [
    hasQuorumGuard<EmptyStartTarget>(),
    stillGone,
    stillLostGuard((now, start) => isLeaderlessSincePlan(now, start) && isLost(now, start)),
  ]
  // With ZooKeeper, the reassignment itself raises the leader epoch.
  const electionGuards = [stillGone, stillLostGuard(isLost)]
  /** The partitions that this process has elected. */
  const emptied = new Set<string>()
  // The store is read once for these partitions, so that the question does not change between two surveys.
  let read: { readonly names: ReadonlySet<string>; readonly evidence: LostPartitionEvidence } | undefined

  return act<EmptyStartTarget>({
    id: START_EMPTY_TASK,
    title: 'Start the lost partitions empty and lose their records',
    brief: true,
    why: 'Every replica of these partitions was on a lost broker. Until they start empty, clients cannot use them.',
    effect: 'lose-data',
    aspects: GUARD_ASPECTS,
    budget: { expected: seconds(5), deadline: minutes(20) },
    guards,
    losses: describeEmptyStartLosses,
    followUps: listEmptyStartFollowUps,
    inParts: {
      postpone: (target, names) => ({
        ...target,
        starts: target.starts.filter(({ name }) => !names.includes(name)),
        postponed: [...target.postponed, ...names],
      }),
      hasRest: ({ postponed }) => postponed.length > 0,
    },
    resolve: async (world) => {
      if (getDeclared().gone.length === 0) return { nothing: 'no broker is given up' }
      const now = await world.survey(LOST_PARTITION_ASPECTS)
      const needed = ['partitions', 'members', 'brokers', 'reassigning'] as const
      if (!hasFacts(now, ...needed)) return explainUnread(now, ...needed)
      const gone = listStillGone(now, getDeclared().gone)
      const verdicts = judgeLostPartitions(now, gone).filter(({ can }) => can === 'start-empty' || can === 'not-yet')
      if (verdicts.length === 0) return NOTHING_TO_START
      const confirmed = resolveStillGone(now, getDeclared())
      if (!('target' in confirmed)) return confirmed
      // A live broker that the plan leaves out could cost a partition a replica.
      const others = listAllBrokerIds(now).filter((id) => !gone.includes(id))
      const unread = findUnknownStatus(now, others)
      if (unread !== null) return unread
      const starts = verdicts.flatMap(({ can, start }) => (can === 'start-empty' ? start : []))
      if (starts.length === 0) return explainWaitingPartitions(verdicts)

      if (read === undefined || starts.some(({ name }) => !read?.names.has(name))) {
        const evidence = await readLostPartitionEvidence(world, now, starts, sources)
        read = { names: new Set(starts.map(({ name }) => name)), evidence }
      }
      const { backups } = read.evidence
      const offered = addEvidence(now.partitions.value, starts, read.evidence)
      return { target: { starts: offered, postponed: [], storeProblem: backups.known ? null : backups.why } }
    },
    preview: (target, commands) => ({
      ...previewEmptyStarts(target),
      commands: formatEmptyStartCommands(commands, target.starts),
    }),
    act: async (world, target, signal) => {
      const choices = target.starts.map((start) => ({ ...start, reordered: start.after }))
      const checkWith =
        (checks: readonly Guard<EmptyStartTarget>[]) =>
        async (starts: EmptyStartTarget['starts'], elected: readonly unknown[]) => {
          const now = await world.survey(GUARD_ASPECTS)
          if (checks.every((guard) => guard.check(now, { ...target, starts }).length === 0)) return
          const done = `kdr has started ${elected.length} of ${plural(choices.length, 'partition')} empty`
          throw new OutdatedGuardsError(`${done}. The cluster has changed, so kdr judges the rest again`, {
            code: 'partly-done',
          })
        }
      // The reassignment loses nothing: a broker that returns before the election leads, and the new replicas copy.
      await electChosenLeaders(world, choices, signal, {
        beforeBatch: checkWith(guards),
        beforeElection: checkWith(electionGuards),
      })
      for (const { name } of choices) emptied.add(name)
      await requestMovesAgain(world, target.starts, signal)
    },
    expect: (now, { starts }) =>
      projectEndedMoves(
        projectElectedLeaders(
          now,
          starts.map((start) => ({ ...start, leader: start.after[0] ?? -1 })),
        ),
        starts,
      ),
    done: (now, target) => checkStartedEmpty(now, target, (start) => !emptied.has(start.name) && !isLost(now, start)),
  })
}
