// Measures how many records a recovery has lost. Before any broker starts, the run journals "baselines": the leader
// epochs and end offsets of the logs (see partitions/replica-disks.ts). At the verification, the meter asks the leaders
// where those epochs end now. The difference is the loss.
import { unique } from '../../collections.ts'
import type { Decision, Task } from '../../engine/task.ts'
import { type HealthCheck, joinTruncated, passCheck } from '../../judgement/findings.ts'
import type { RecordLossBaseline } from '../../judgement/loss/baseline.ts'
import {
  type EarlierBaseline,
  getLastEpoch,
  type InterruptedLog,
  type LeaderEpochEnds,
  type LossFacts,
  listAllBaselines,
  listForeignElections,
  listInterruptedLogs,
  measureRecordLoss,
  toEpochKey,
} from '../../judgement/loss/measure.ts'
import { kdr } from '../../model/advice.ts'
import { toEvidence } from '../../model/evidence.ts'
import { explainUnread, hasFacts, listAllPartitions, type SurveyWith } from '../../model/facts.ts'
import { addDoubt, addLostRecords, buildLossFinding, type LossFinding, sumLostRecords } from '../../model/loss.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import type { Coverage } from '../../model/verdict.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { plural } from '../../units.ts'
import { isCanaryTopic } from '../canary.ts'
import type { OutageSnapshot } from '../outage/evidence.ts'
import {
  type JournalledElection,
  listJournalledElections,
  listReturnedReplicas,
  sumElectionLosses,
} from '../partitions/election-records.ts'
import type { LeaderlessVerdicts } from '../partitions/leaderless.ts'
import {
  listEarlierBaselines,
  type ReplicaDisks,
  readLeaderEpochEndOffsets,
  surveyWithPartitions,
} from '../replicas/replica-disks.ts'

export interface LossMeter {
  /** Reads from the brokers what `judge` needs. */
  readonly read: (world: ReadWorld) => Promise<void>
  /** Returns the acknowledged records that are lost. */
  readonly judge: (now: Survey) => LossFinding
  /** Returns the logs that had no leader for a time and may have lost their last records. Call `judge` first. */
  readonly listInterruptedLogs?: () => readonly InterruptedLog[]
  /** Returns the partitions that have lost their last records by a count or by an election. Call `judge` first. */
  readonly listCutLogs?: () => readonly string[]
  /** Says what `judge` could not take into account. */
  readonly coverage?: () => Coverage | undefined
}

const MAX_LOSS_EPOCH_ATTEMPTS = 8

/** Returns a sentence about the partitions or topics that may have elected a replica outside the ISR, or null. */
export const describeStaleLeaderRisk = (names: readonly string[]): string | null =>
  names.length === 0 ? null : `a stale replica may have led ${joinTruncated(unique(names), 3)}`

/** Marks these partitions as possibly having lost records, on evidence other than the baselines. */
export const markAsLossy = (
  logs: readonly InterruptedLog[],
  partitions: readonly string[],
): readonly InterruptedLog[] => {
  const lossy = new Set(partitions)
  return logs.map((log) => (lossy.has(log.name) ? { ...log, mayHaveLost: true } : log))
}

/**
 * Wraps the task that records a run's first baseline, so that it answers `unknown` while it misses partitions that the
 * run has read `before`. The journal keeps a baseline, and one without them ends every recovery as a possible loss.
 */
export const requireFullBaseline = ({ step }: Decision<RecordLossBaseline>, before: () => Survey | null): Task => ({
  ...step,
  resolve: async (world: ReadWorld) => {
    const resolution = await step.resolve(world)
    const earlier = before()?.partitions
    const wereRead = earlier?.known === true && earlier.value.size > 0
    if (!wereRead || !('target' in resolution) || (resolution.target as RecordLossBaseline).inSync !== null)
      return resolution
    return { unknown: 'kdr could not read the partitions, against which it measures the loss', hint: kdr('diagnose') }
  },
})

/** Builds the task that records the partitions after the first starts, if no broker could show them before. */
export const completeBaseline = (disks: ReplicaDisks): Task => {
  const { step } = disks.record('compare-replicas')
  const isComplete = () => disks.baselines().some(({ inSync }) => inSync !== null)
  return {
    ...step,
    resolve: async (world: ReadWorld) =>
      isComplete() ? { nothing: 'the partitions are recorded' } : step.resolve(world),
  }
}

/** What a scenario knows that the baselines do not. */
interface ScenarioLossHints {
  /** Why more may be lost than the logs show. `elected` has the partitions whose unclean election kdr has requested. */
  readonly doubt?: (elected: ReadonlySet<string>) => string | null
  /**
   * Returns the partitions whose leader was started by force, perhaps without its records. The baselines may not show
   * that loss: if a ZooKeeper controller never saw the leader die, the leader keeps its epoch, and new records in that
   * epoch take the place of the lost ones.
   */
  readonly atRisk?: () => readonly string[]
  /** Returns the topics that had unclean leader election enabled at some time during the run. */
  readonly uncleanSeen?: () => readonly string[]
  /** Whether the run fills this topic from an export, and verifies its contents instead of its log. */
  readonly isRefilled?: (topic: string) => boolean
}

/** Creates the meter that compares the baselines of this run, and of earlier runs of the incident, with the leaders. */
export const createLossMeter = (
  disks: ReplicaDisks,
  { doubt = () => null, atRisk = () => [], uncleanSeen = () => [], isRefilled = () => false }: ScenarioLossHints = {},
): LossMeter => {
  let epochEndsNow: LeaderEpochEnds = new Map()
  let earlier: readonly EarlierBaseline[] = []
  let elections: readonly JournalledElection[] = []
  let returned: readonly string[] = []
  let judgedSurvey: Survey | null = null

  const getFacts = (): LossFacts => ({
    baselines: disks.baselines(),
    earlier,
    after: epochEndsNow,
    elections,
    emptied: elections.flatMap(({ name, isOwn, isDone, isEmptied }) => (isOwn && isDone && isEmptied ? name : [])),
    returned,
    uncleanSeen: uncleanSeen(),
    isOwnTopic: (topic) => isCanaryTopic(topic) || isRefilled(topic),
  })

  const listElected = () => [
    ...elections.flatMap(({ name, isOwn }) => (isOwn ? name : [])),
    ...listForeignElections(getFacts()),
  ]

  return {
    read: async (world) => {
      earlier = listEarlierBaselines(world)
      elections = listJournalledElections(world)
      const baselines = listAllBaselines({ earlier, baselines: disks.baselines() }).filter(
        ({ ends }) => Object.keys(ends).length > 0,
      )
      if (baselines.length === 0) return

      const now = await surveyWithPartitions(world)
      await disks.leaderStarts.refresh(world, now)
      // Without the answers of the leaders, `judge` reports a doubt for each log that it has to compare.
      epochEndsNow = new Map()
      if (isProjected(now) || !hasFacts(now, 'partitions')) return
      returned = await listReturnedReplicas(world, now, baselines, elections)
      const withLeader = listAllPartitions(now).filter(({ leader }) => leader >= 0)
      const recorded = withLeader.flatMap(({ topic, partition }) =>
        baselines
          .flatMap(({ ends }) => ends[formatPartition({ topic, partition })] ?? [])
          .map((baseline) => ({ topic, partition, baseline })),
      )
      // A "mark" of a baseline says how far one log reached, and in which leader epoch.
      const marked = recorded.flatMap(({ baseline, ...at }) => baseline.marks.map(({ epoch }) => ({ ...at, epoch })))
      const markedEnds = await readLeaderEpochEndOffsets(world, marked, MAX_LOSS_EPOCH_ATTEMPTS)

      // Also ask about each log's last epoch, but only once: a leader that runs on an older disk will never know it.
      const lastEpochs = recorded
        .map(({ baseline, ...at }) => ({ ...at, epoch: getLastEpoch(baseline) }))
        .filter((at) => at.epoch >= 0 && !markedEnds.has(toEpochKey(formatPartition(at), at.epoch)))
      epochEndsNow = new Map([...markedEnds, ...(await readLeaderEpochEndOffsets(world, lastEpochs, 1))])
    },
    judge: (now) => {
      judgedSurvey = now
      const lostOldest = disks.leaderStarts.countLost(listAllBaselines(getFacts()))
      const atEnds = measureRecordLoss(now, getFacts())
      const elected = sumElectionLosses(elections)
      const counted = { ...atEnds, partitions: addLostRecords(atEnds.partitions, lostOldest) }
      const measured = addDoubt(counted, elected.doubt, elected.atLeast)
      const showsNone = measured.doubts.length === 0 && sumLostRecords(measured.partitions) === 0
      return addDoubt(
        measured,
        doubt(new Set(elections.map(({ name }) => name))) ?? (showsNone ? describeStaleLeaderRisk(atRisk()) : null),
      )
    },
    listInterruptedLogs: () => {
      const logs = judgedSurvey === null ? [] : listInterruptedLogs(judgedSurvey, getFacts())
      return markAsLossy(logs, [...atRisk(), ...listElected()])
    },
    listCutLogs: () =>
      judgedSurvey === null
        ? []
        : unique([...Object.keys(measureRecordLoss(judgedSurvey, getFacts()).partitions), ...listElected()]),
  }
}

/**
 * Creates a meter for a recovery whose loss cannot be measured. It always reports that records may be lost, for the
 * reason `why`.
 */
export const createUnknownLossMeter = (why: string, by: string): LossMeter => ({
  read: async () => {},
  judge: () => buildLossFinding('backup', by, { doubts: [why] }),
})

// The checks below run after a majority of the brokers was lost. No log may end before its earlier high watermark, and
// no more records may be lost than the operator has accepted.

const hasTopicOfPartition = ({ partitions }: SurveyWith<'partitions'>, name: string): boolean =>
  partitions.value.topic(name.slice(0, name.lastIndexOf('-'))) !== undefined

/**
 * Returns the health check that compares the high watermarks with those in the snapshot from the start of the run. A
 * high watermark may be lower only in a partition whose unclean election the operator has accepted.
 */
export const checkNoLogTruncated =
  (snapshot: Decision<OutageSnapshot>, judged: Decision<LeaderlessVerdicts>) =>
  (now: Survey): readonly HealthCheck[] => {
    const check = { id: 'log-ends', title: 'No log end offset is below the committed offset' }
    if (!now.logs.known)
      return [{ ...check, result: 'UNKNOWN', detail: `not seen: ${now.logs.why}`, source: now.logs.by }]

    if (!hasFacts(now, 'partitions'))
      return [
        { ...check, result: 'UNKNOWN', detail: explainUnread(now, 'partitions').unknown, source: now.partitions.by },
      ]

    const accepted = new Map((judged.valueOrNull()?.elections ?? []).map((election) => [election.name, election]))
    const truncated: string[] = []
    const unreadable: string[] = []
    let compared = 0
    for (const [name, before] of Object.entries(snapshot.valueOrNull()?.ends ?? {})) {
      // The topic may no longer exist: kdr deletes canaries that a killed run left.
      if (!hasTopicOfPartition(now, name)) continue
      const expectedEnd = accepted.get(name)?.candidate.end ?? before.highWatermark
      if (expectedEnd === null || expectedEnd === undefined) continue
      const after = now.logs.value.get(name)?.highWatermark ?? null
      if (after === null) unreadable.push(name)
      else if (after < expectedEnd) truncated.push(`${name} (${expectedEnd} before, ${after} now)`)
      else compared += 1
    }
    if (truncated.length > 0)
      return [{ ...check, result: 'FAIL', detail: joinTruncated(truncated), source: now.logs.by }]
    if (unreadable.length > 0)
      return [{ ...check, result: 'UNKNOWN', detail: `not seen: ${joinTruncated(unreadable)}`, source: now.logs.by }]
    // If no partition had a leader at the time of the snapshot, there is nothing to compare. The loss is then measured
    // against the disks alone.
    if (compared === 0) return []

    const text = `${plural(compared, 'partition')} compared with the snapshot`
    return [{ ...check, ...passCheck(toEvidence(compared, 'partition'), text), source: now.logs.by }]
  }
