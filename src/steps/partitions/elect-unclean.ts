// Elects leaders for the partitions that no broker can lead without losing records. The loss is one decision: kdr asks
// once for all these partitions (unclean-question.ts), and then elects the replicas with the most records in batches
// (elect-replica.ts). A fresh survey guards each batch. If it differs from what the operator has approved, kdr asks
// again for the partitions that are left.
//
// One partition must not keep the others offline. If kdr may not elect it now, it is postponed: the task elects the
// others, and then begins again for the rest.

import { compact } from '../../collections.ts'
import { OutdatedGuardsError } from '../../engine/expired-lock.ts'
import { isSameTarget } from '../../engine/journal-values.ts'
import {
  type ActWorld,
  act,
  type Decision,
  type ForEachPart,
  forEach,
  type Guard,
  type GuardRefusal,
  type Task,
  type TaskProgress,
  type TaskResolution,
} from '../../engine/task.ts'
import { resolveStillGone, stillGoneGuard } from '../../judgement/brokers/gone-brokers.ts'
import { buildRefusal, buildUnknownRefusal, joinTruncated, joinTruncatedBy, sortIds } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { hasQuorumGuard } from '../../judgement/guards/start-stop.ts'
import { describeRemoteLoss } from '../../judgement/loss/tiering.ts'
import {
  formatRecordRange,
  isDataProvenLost,
  listLiveReplicas,
  type UncleanElection,
} from '../../judgement/plans/unclean-election.ts'
import { kdr, type Message } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { BLANK_DISK_GUARD } from '../../model/guards.ts'
import { listElectableReplicas } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { projectElectedLeaders } from '../../survey/projection.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { electChosenLeaders, findPartitionRow, formatElectionCommands, restoreReplicaOrder } from './elect-replica.ts'
import { ELECT_UNCLEAN_TASK } from './election-records.ts'
import {
  getVerdictName,
  LEADERLESS_ASPECTS,
  type LeaderlessInputs,
  type LeaderlessVerdicts,
  readAndJudgePartitions,
} from './leaderless.ts'
import { cancelMovesBeforeElection, noReassignmentGuard } from './reassign.ts'
import {
  describeUncleanLosses,
  namePartitions,
  type OfferedElection,
  type Postponement,
  previewUncleanElections,
  sumAcknowledgedLoss,
} from './unclean-question.ts'

interface UncleanTarget {
  readonly elections: readonly OfferedElection[]
  /** The other planned partitions that have no leader. */
  readonly postponed: readonly string[]
  /** The same partitions, grouped by the reason. */
  readonly reasons: readonly Postponement[]
}

/** Why kdr postpones an election. The texts name no cause that changes by itself, or kdr would ask again. */
const POSTPONEMENTS = {
  stuck: 'they wait for a broker, or kdr cannot compare their replicas',
  refused: 'a guard refuses their election',
  ungranted: '--accept-loss does not name them',
} as const

const postponeElections = (target: UncleanTarget, names: readonly string[], because: string): UncleanTarget => {
  const named = new Set(names)
  const more = target.elections.flatMap(({ name }) => (named.has(name) ? name : []))
  if (more.length === 0) return target
  return {
    elections: target.elections.filter(({ name }) => !named.has(name)),
    postponed: [...target.postponed, ...more],
    reasons: [...target.reasons, { names: more, because }],
  }
}

/**
 * Refuses an unclean election unless its reasons still hold: the partition has no leader, the disks of its last known
 * ISR are lost, and the controller would elect the chosen broker. The refusal cannot be overridden with --force.
 */
const checkStillLost = (now: Survey, election: UncleanElection, gone: readonly number[]): GuardRefusal | null => {
  const { name, candidate, reordered } = election
  const refuse = (because: string, instead: Message) => buildRefusal(BLANK_DISK_GUARD, because, [name], instead)
  const row = findPartitionRow(now, election)
  if (row === undefined) return buildUnknownRefusal(BLANK_DISK_GUARD, 'the partition could not be read', [name])
  if (row.leader >= 0) return refuse('it has a leader', kdr('diagnose'))

  const lastKnownIsr = listElectableReplicas(row)
  if (lastKnownIsr === null)
    return buildUnknownRefusal(BLANK_DISK_GUARD, 'its last known ISR could not be read', [name])

  const withDisk = lastKnownIsr.filter((id) => !isDataProvenLost(now, id, gone))
  if (withDisk.length > 0)
    return refuse(
      `broker ${joinTruncated(withDisk)} may lead the partition without loss, and its disk may still exist`,
      `start broker ${joinTruncated(withDisk)}, or, if it will never come back, name it with --gone`,
    )

  const live = listLiveReplicas(now, row)
  // The controller elects the first live replica. If kdr reorders the replicas, the candidate only has to be live.
  const [first] = reordered === null ? live : live.filter((id) => id === candidate.broker)
  if (first === candidate.broker) return null

  const elected = live[0] === undefined ? 'no broker' : `broker ${live[0]}`
  return refuse(
    `the controller would now elect ${elected}, not broker ${candidate.broker}`,
    'start the recovery again: kdr then judges the partition again',
  )
}

/** Lists the replicas whose logs kdr has not compared for this election. */
const listUncomparedReplicas = ({ assigned, candidate, others }: UncleanElection): readonly number[] =>
  assigned.filter((id) => ![candidate, ...others].some(({ broker }) => broker === id))

const listUncleanElectionGuards = ({ outage }: LeaderlessInputs): readonly Guard<UncleanTarget>[] => [
  hasQuorumGuard(),
  stillGoneGuard(outage.value, ({ elections }) => elections.flatMap(listUncomparedReplicas)),
  defineGuard<UncleanTarget, 'partitions' | 'brokers'>({
    name: BLANK_DISK_GUARD,
    needs: ['partitions', 'brokers'],
    check: (now, { elections }) => elections.map((election) => checkStillLost(now, election, outage.value().gone)),
  }),
  noReassignmentGuard(({ elections }) => elections.flatMap(({ name, reordered }) => (reordered === null ? [] : name))),
]

/** Judges the `planned` partitions again, and returns the verdicts of those that still have no leader. */
const judgeAgain = async (
  world: ReadWorld,
  now: Survey,
  planned: readonly UncleanElection[],
  inputs: LeaderlessInputs,
) => {
  const names = new Set(planned.map(({ name }) => name))
  return (await readAndJudgePartitions(world, now, inputs)).filter((verdict) => names.has(getVerdictName(verdict)))
}

const resolveUncleanElections = async (
  world: ReadWorld,
  now: Survey,
  planned: readonly UncleanElection[],
  inputs: LeaderlessInputs,
): Promise<TaskResolution<UncleanTarget>> => {
  if (!hasFacts(now, 'partitions', 'members', 'brokers')) return explainUnread(now, 'partitions', 'members', 'brokers')
  const verdicts = await judgeAgain(world, now, planned, inputs)
  if (verdicts.length === 0)
    return { nothing: `${namePartitions(planned)} ${planned.length === 1 ? 'has' : 'have'} a leader` }
  const stuck = verdicts.filter((each) => each.can !== 'unclean')
  const elections = verdicts.flatMap((each) =>
    each.can === 'unclean' ? { ...each.election, remoteLoss: describeRemoteLoss(now, each.election.topic) } : [],
  )
  if (elections.length === 0) {
    // A broker of --gone that is starting again may lead these partitions in a moment.
    const stillGone = resolveStillGone(now, inputs.outage.value())
    if ('unknown' in stillGone) return stillGone
    return { blocked: joinTruncatedBy(stuck, ({ name, because }) => `${name}: ${because}`, 3), hint: kdr('diagnose') }
  }

  const postponed = stuck.map(({ name }) => name)
  const all = {
    elections,
    postponed,
    reasons: compact([stuck.length > 0 && { names: postponed, because: POSTPONEMENTS.stuck }]),
  }
  const refusals = listUncleanElectionGuards(inputs).flatMap((guard) => guard.check(now, all))
  const permitted = postponeElections(
    all,
    refusals.flatMap(({ lacksData, protects }) => (lacksData ? [] : protects)),
    POSTPONEMENTS.refused,
  )
  // If only refused elections are left, the engine gets them, and reports the refusal.
  return { target: permitted.elections.length > 0 ? permitted : all }
}

/** Whether a fresh survey leads to exactly these elections, and no guard refuses them. */
const isStillAsApproved = async (
  world: ReadWorld,
  batch: UncleanTarget,
  inputs: LeaderlessInputs,
): Promise<boolean> => {
  const now = await world.survey(LEADERLESS_ASPECTS)
  const fresh = await resolveUncleanElections(world, now, batch.elections, inputs)
  if (!('target' in fresh) || !isSameTarget(fresh.target, batch)) return false
  return listUncleanElectionGuards(inputs).every((guard) => guard.check(now, batch).length === 0)
}

const describeLostRecords = (elections: readonly UncleanElection[]): string =>
  `acknowledged records lost: ${formatRecordRange(sumAcknowledgedLoss(elections))}`

/** The engine has just checked the first batch. If a later one has changed, it asks again for all that are left. */
const electUncleanInBatches = (
  world: ActWorld,
  { elections }: UncleanTarget,
  inputs: LeaderlessInputs,
  signal: AbortSignal,
) =>
  electChosenLeaders(world, elections, signal, {
    beforeBatch: async (batch, elected) => {
      const measure = { done: elected.length, total: elections.length, unit: 'partitions' }
      world.reportProgress({ detail: 'electing leaders', measure })
      if (await isStillAsApproved(world, { elections: batch, postponed: [], reasons: [] }, inputs)) return
      throw new OutdatedGuardsError(
        `kdr has elected ${plural(elected.length, 'unclean leader')} (${describeLostRecords(elected)}). ` +
          'Some of the other partitions have changed since the approval, so kdr judges them again',
        { code: 'partly-done' },
      )
    },
  })

const checkElected = (now: Survey, { elections }: UncleanTarget): TaskProgress => {
  if (!now.partitions.known)
    return { state: 'unknown', detail: `the partitions could not be read: ${now.partitions.why}` }
  const rows = elections.map((election) => ({ election, row: findPartitionRow(now, election) }))
  const nameRows = (some: typeof rows) => joinTruncatedBy(some, ({ election }) => election.name)

  // Report `not-started` even if some are elected, so that kdr offers the task again for the rest after a crash.
  const left = rows.filter(({ election, row }) => row && (row.leader < 0 || row.leaderEpoch <= election.leaderEpoch))
  if (left.length > 0) return { state: 'not-started', detail: `no leader yet: ${nameRows(left)}` }
  const unread = rows.filter(({ row }) => row === undefined)
  if (unread.length > 0) return { state: 'unknown', detail: `${nameRows(unread)} could not be read` }

  const leaders = nameBrokers(sortIds(new Set(rows.flatMap(({ row }) => row?.leader ?? []))), 'leads', 'lead')
  return { state: 'done', detail: `${leaders} ${namePartitions(elections)}; ${describeLostRecords(elections)}` }
}

/** Builds the task that makes the unclean elections. It judges the `planned` partitions again. */
const electWithLoss = (planned: readonly UncleanElection[], inputs: LeaderlessInputs): Task =>
  act<UncleanTarget>({
    id: ELECT_UNCLEAN_TASK,
    title: 'Elect leaders outside the last known ISR and lose the records they lack',
    brief: true,
    why:
      'Every broker that could lead without loss has lost its data. ' +
      'The partitions have no leader until other brokers are elected.',
    effect: 'lose-data',
    aspects: ['partitions'],
    budget: { expected: seconds(5), deadline: minutes(20) },
    guards: listUncleanElectionGuards(inputs),
    losses: ({ elections }) => describeUncleanLosses(elections),
    inParts: {
      postpone: (target, names) => postponeElections(target, names, POSTPONEMENTS.ungranted),
      hasRest: ({ postponed }) => postponed.length > 0,
    },
    resolve: async (world) => resolveUncleanElections(world, await world.survey(LEADERLESS_ASPECTS), planned, inputs),
    preview: ({ elections, reasons }, commands) => ({
      ...previewUncleanElections(elections, reasons, planned),
      commands: formatElectionCommands(commands, elections),
    }),
    act: (world, target, signal) => electUncleanInBatches(world, target, inputs, signal),
    expect: (now, { elections }) =>
      projectElectedLeaders(
        now,
        elections.map((election) => ({ ...election, leader: election.candidate.broker })),
      ),
    done: checkElected,
  })

/** Builds the task that cancels the reassignments which would prevent these elections. */
const cancelMovesOf = (planned: readonly UncleanElection[], inputs: LeaderlessInputs): Task =>
  cancelMovesBeforeElection(async (world) => {
    const verdicts = await judgeAgain(world, await world.survey(LEADERLESS_ASPECTS), planned, inputs)
    // Cancel nothing if another replica has a longer log. Cancelling a reassignment deletes the added replicas, and
    // could delete that log before the operator has accepted its loss.
    return verdicts.flatMap((each) =>
      each.can === 'unclean' && each.election.longer.length === 0
        ? { ...each.election, leader: each.election.candidate.broker }
        : [],
    )
  })

/** The loop has at most one item, so that a team's own steps at these tasks run only if there are such elections. */
export const electUncleanLeaders = (judged: Decision<LeaderlessVerdicts>, inputs: LeaderlessInputs): ForEachPart => {
  const listSteps = (planned: readonly UncleanElection[]) => [
    cancelMovesOf(planned, inputs),
    electWithLoss(planned, inputs),
    restoreReplicaOrder(planned),
  ]
  return forEach({
    id: 'lost',
    title: 'If there are partitions that no broker can lead without loss',
    sample: () => listSteps([]),
    items: () => {
      const planned = judged.valueOrNull()?.elections ?? []
      // Journals up to kdr 0.8.0 have one item for each partition. No partition has this key as its name.
      return planned.length === 0 ? [] : [{ key: 'all', title: namePartitions(planned), parts: listSteps(planned) }]
    },
  })
}
