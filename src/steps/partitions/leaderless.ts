// The tasks for partitions that still have no leader after every broker that can start is back:
// 1. `judgeLeaderlessPartitions` decides for each partition which broker may lead it.
// 2. `electUncleanLeaders` in elect-unclean.ts handles the partitions that no broker can lead without losing records.
// 3. `startLostPartitionsEmpty` in start-empty.ts handles those that have no replica left.
// 4. `requirePartitionLeaders` stops the run if a partition is left without a leader.
//
// The brokers in `gone` are those that the operator has given up.

import { compact } from '../../collections.ts'
import { type Decision, decide, doneWith, type Task, waitFor } from '../../engine/task.ts'
import { adviseManualRepair, classifyFailure } from '../../judgement/brokers/classify-failure.ts'
import { getCure } from '../../judgement/brokers/failure-rules.ts'
import { listStillGone } from '../../judgement/brokers/gone-brokers.ts'
import { joinTruncated, joinTruncatedBy } from '../../judgement/findings.ts'
import { listIntactCopies } from '../../judgement/loss/baseline.ts'
import { applyDiskEpochs, compareReplicas, isListedAsTrimmed } from '../../judgement/loss/compare-replicas.ts'
import { judgeLostPartitions, listPartitionsWithoutReplica } from '../../judgement/plans/lost-partitions.ts'
import {
  assessLeaderless,
  type LeaderlessVerdict,
  type UncleanElection,
} from '../../judgement/plans/unclean-election.ts'
import { advise, kdrNext, type Message } from '../../model/advice.ts'
import { explainUnread, hasFacts, listAllPartitions, type SurveyWith } from '../../model/facts.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { Survey, SurveyAspect } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { minutes, plural, seconds } from '../../units.ts'
import type { BrokerOutage } from '../outage/dead-brokers.ts'
import type { OutageSnapshot } from '../outage/evidence.ts'
import { surveyUntil } from '../polling.ts'
import type { ReplicaDisks } from '../replicas/replica-disks.ts'
import { formatContinuation } from '../resume-advice.ts'
import { adviseOnLostPartitions, describeLostPartitions } from './empty-start-question.ts'
import { electPreferredLeaders } from './preferred-leaders.ts'
import { describeUncleanElection, namePartitions } from './unclean-question.ts'

/** The partitions that have no leader, sorted by what kdr can do for them. */
export interface LeaderlessVerdicts {
  /** The partitions that can get a leader only by losing records. */
  readonly elections: readonly UncleanElection[]
  /** Partitions for which no broker may be elected, each with the reason. */
  readonly stuck: readonly string[]
}

/** The inputs of these tasks: the state when the run began, the brokers that are down or given up, and their disks. */
export interface LeaderlessInputs {
  readonly snapshot: Decision<OutageSnapshot>
  readonly outage: Decision<BrokerOutage>
  readonly disks: ReplicaDisks
}

export const LEADERLESS_ASPECTS: readonly SurveyAspect[] = [
  'members',
  'brokers',
  'coordination',
  'partitions',
  'logs',
  'reassigning',
]
export const LOST_PARTITION_ASPECTS: readonly SurveyAspect[] = [...LEADERLESS_ASPECTS, 'log-dirs', 'registry']

/**
 * Returns a verdict for each leaderless partition. Its field `can` says what is possible: to `wait` for a broker, an
 * `unclean` election, or no election for now (`nobody`).
 */
const judgePartitions = (now: Survey, { snapshot, outage, disks }: LeaderlessInputs): readonly LeaderlessVerdict[] => {
  const facts = disks.facts()
  const verdicts = assessLeaderless(
    applyDiskEpochs(now, facts),
    (name) => snapshot.value().ends[name],
    outage.value().gone,
    (name, broker) => isListedAsTrimmed(now, facts, name, broker),
    (row) => ({
      saved: facts.savedReplicas?.get(formatPartition(row)) ?? [],
      folders: listIntactCopies(compareReplicas(now, facts, row)),
    }),
  )
  // A reassignment may have given a lost partition an empty replica. Its election is an empty start, with the guards and
  // the question of start-empty.ts.
  const gone = listStillGone(now, outage.value().gone)
  if (gone.length === 0 || !hasFacts(now, 'partitions')) return verdicts
  const lost = new Set(listPartitionsWithoutReplica(now, gone).map(formatPartition))
  return verdicts.map((each) =>
    each.can === 'unclean' && lost.has(each.election.name)
      ? { can: 'nobody', name: each.election.name, because: 'its live replicas are new and empty' }
      : each,
  )
}

/** Like `judgePartitions`, but first reads the disks, and the saved states if they could limit a loss. */
export const readAndJudgePartitions = async (
  world: ReadWorld,
  now: Survey,
  inputs: LeaderlessInputs,
): Promise<readonly LeaderlessVerdict[]> => {
  await inputs.disks.refresh(world, now, [])
  const verdicts = judgePartitions(now, inputs)
  if (verdicts.every(({ can }) => can !== 'unclean')) return verdicts
  await inputs.disks.readSavedReplicas(world)
  return judgePartitions(now, inputs)
}

/**
 * Repeats the survey until kdr can name a possible leader for every leaderless partition, at most 21 times. A broker
 * that has just started needs some time before it reports its logs.
 */
const surveyUntilLogsKnown = (world: ReadWorld, inputs: LeaderlessInputs): Promise<Survey> => {
  const areLogsKnown = async (now: Survey): Promise<boolean> => {
    // No broker will report the log of a lost partition.
    const lost = hasFacts(now, 'partitions') ? findPartitionsLostWith(now, inputs.outage.value()) : new Set()
    return (await readAndJudgePartitions(world, now, inputs)).every(
      (each) => each.can !== 'nobody' || lost.has(each.name),
    )
  }
  return surveyUntil(world, areLogsKnown, { aspects: LEADERLESS_ASPECTS, attempts: 21 })
}

export const getVerdictName = (verdict: LeaderlessVerdict): string =>
  verdict.can === 'unclean' ? verdict.election.name : verdict.name

const describeStuckPartition = (reason: string): string => `no broker may be elected for ${reason}`

const summarizeVerdicts = ({ elections, stuck }: LeaderlessVerdicts): string =>
  compact([
    elections.length > 0 && `${namePartitions(elections)} can get a leader only by losing records`,
    stuck.length > 0 && describeStuckPartition(joinTruncated(stuck, 3)),
  ]).join('; ') || 'every partition has a leader'

export const judgeLeaderlessPartitions = (inputs: LeaderlessInputs): Decision<LeaderlessVerdicts> =>
  decide<LeaderlessVerdicts>({
    id: 'judge-leaderless',
    title: 'Judge every partition that still has no leader',
    why:
      'Brokers of the last known ISR lead without loss. ' +
      'A decision is needed only where all of them have lost their disks.',
    budget: { expected: seconds(5), deadline: minutes(20) },
    resolve: async (world) => {
      const now = await surveyUntilLogsKnown(world, inputs)
      if (!now.partitions.known && isProjected(now)) return { target: { elections: [], stuck: [] } }
      if (!hasFacts(now, 'partitions', 'members', 'brokers'))
        return explainUnread(now, 'partitions', 'members', 'brokers')
      const verdicts = judgePartitions(now, inputs)
      return {
        target: {
          elections: verdicts.flatMap((each) => (each.can === 'unclean' ? [each.election] : [])),
          stuck: describeUnelectable(verdicts),
        },
      }
    },
    preview: summarizeVerdicts,
    brief: summarizeVerdicts,
    isRoutine: ({ elections, stuck }) => elections.length + stuck.length === 0,
    summary: ({ elections, stuck }) => {
      const verdicts = [...elections.map(describeUncleanElection), ...stuck.map(describeStuckPartition)]
      return verdicts.join('; ') || 'every partition has a leader'
    },
  })

const describeUnelectable = (verdicts: readonly LeaderlessVerdict[]): readonly string[] =>
  verdicts.flatMap((each) => (each.can === 'unclean' ? [] : [`${each.name}: ${each.because}`]))

const REQUIRE_LEADER_TEXTS = {
  'demand-led': {
    title: 'Check that every partition has a leader',
    why: 'This step lists partitions for which no broker may be elected. All others have a leader.',
  },
  'demand-lost': {
    title: 'Check that no partition was lost with the brokers',
    why: 'A partition that had replicas only on lost brokers has no leader, and no replica to copy from.',
  },
} as const

/** Returns the leaderless partitions whose replicas were all on brokers that will not come back. */
const findPartitionsLostWith = (
  now: SurveyWith<'partitions'>,
  { gone, unrun: withoutNode }: BrokerOutage,
): ReadonlySet<string> =>
  // Brokers without a node cannot come back in this run either.
  new Set(gone.length === 0 ? [] : listPartitionsWithoutReplica(now, [...gone, ...withoutNode]).map(formatPartition))

/**
 * Builds a task that elects the preferred leaders early if some partition is lost for good. Such a run stops before it
 * reaches the usual election after the verification.
 */
export const electPreferredIfAnyLost = (
  judged: Decision<LeaderlessVerdicts>,
  { outage, disks }: LeaderlessInputs,
): Task =>
  electPreferredLeaders({
    leaderStarts: disks.leaderStarts,
    id: 'elect-beside-lost',
    title: 'Elect preferred leaders now if a partition is lost',
    getBroker: () => null,
    skipReason: async (world) => {
      const later = 'kdr elects them after the verification'
      if (judged.value().stuck.length === 0) return later
      const now = await world.survey(['partitions', 'reassigning', 'logs'])
      return hasFacts(now, 'partitions') && findPartitionsLostWith(now, outage.value()).size === 0 ? later : null
    },
  })

/** Returns the advice for the first of these brokers that needs a repair before it can start. */
const adviseOnFailedBroker = (now: Survey, brokers: readonly number[]): Message | undefined =>
  brokers.flatMap((broker) => {
    const failure = classifyFailure(now, broker)
    const cure = getCure(failure)
    return cure === null ? [] : [advise`broker ${broker} is down: ${failure.because}. To repair it: ${cure}`]
  })[0]

/**
 * Builds a task that stops the run while a partition has no leader. It runs after all possible brokers are back. The
 * task `demand-lost` checks the partitions whose replicas were all on lost brokers, and `demand-led` the others.
 */
export const requirePartitionLeaders = (
  judged: Decision<LeaderlessVerdicts>,
  inputs: LeaderlessInputs,
  id: keyof typeof REQUIRE_LEADER_TEXTS,
): Task =>
  waitFor<{ readonly stuck: readonly string[] }>({
    id,
    title: REQUIRE_LEADER_TEXTS[id].title,
    why: REQUIRE_LEADER_TEXTS[id].why,
    aspects: LEADERLESS_ASPECTS,
    budget: { expected: seconds(2) },
    resolve: async (world) => {
      if (judged.value().stuck.length === 0) return { nothing: 'every partition has a leader' }
      const now = await world.survey(
        inputs.outage.value().gone.length > 0 ? LOST_PARTITION_ASPECTS : LEADERLESS_ASPECTS,
      )
      if (!now.partitions.known && isProjected(now)) return { nothing: 'kdr reads the leaders once the brokers answer' }
      if (!hasFacts(now, 'partitions', 'members', 'brokers'))
        return explainUnread(now, 'partitions', 'members', 'brokers')

      const lost = findPartitionsLostWith(now, inputs.outage.value())
      const verdicts = judgePartitions(now, inputs).filter(
        (each) => lost.has(getVerdictName(each)) === (id === 'demand-lost'),
      )
      if (verdicts.length === 0) return { nothing: 'all of them have a leader now' }

      const stuck = describeUnelectable(verdicts)
      // A dry run must not refuse because of a prediction, so it only shows these partitions.
      if (isProjected(now)) return { target: { stuck } }

      const { dead, gone, unrun } = inputs.outage.value()
      if (id === 'demand-lost') {
        if (!hasFacts(now, 'reassigning')) return explainUnread(now, 'reassigning')
        const judgedLost = judgeLostPartitions(now, gone, unrun)
        return {
          blocked: describeLostPartitions(judgedLost),
          hint: adviseOnLostPartitions(judgedLost, gone, world.platform.commands, formatContinuation(world)),
        }
      }

      const awaitedBrokers = dead.map(({ broker }) => broker).filter((broker) => !gone.includes(broker))
      const repair =
        adviseOnFailedBroker(now, awaitedBrokers) ??
        'bring back the named brokers with their disks; no other broker may be elected'
      if (stuck.length > 0)
        return {
          blocked: `${plural(stuck.length, 'partition has', 'partitions have')} no leader: ${joinTruncated(stuck, 3)}`,
          hint: adviseManualRepair(now, awaitedBrokers) ?? advise`${repair}. To continue: ${formatContinuation(world)}`,
        }

      const names = joinTruncatedBy(verdicts, getVerdictName)
      return {
        blocked: `${names} can get a leader only by losing records: decide that in a separate run`,
        hint: advise`start a new run: ${kdrNext('recover', 'multi-broker')}`,
      }
    },
    preview: ({ stuck }) => `these need attention first: ${joinTruncated(stuck, 3)}`,
    done: doneWith(['partitions'], (now) => {
      const left = listAllPartitions(now).filter(({ leader }) => leader < 0).length
      return { state: left === 0 ? 'done' : 'under-way', detail: `${plural(left, 'partition')} without a leader` }
    }),
  })
