// Records the problems that a cluster had before a run of kdr and that the run does not repair. The health checks at
// the end of the run ignore them, so that a recovery is judged only by what it set out to repair. The record is stored
// in the run's journal, so a resumed run uses it too.

import { compact, sumBy } from '../collections.ts'
import { nameBrokers } from '../model/broker-names.ts'
import { valueOrSafeChoice } from '../model/known.ts'
import { hasNoElectableReplica, listElectableReplicas, type PartitionRow } from '../model/partitions.ts'
import type { Survey } from '../model/survey.ts'
import { plural } from '../units.ts'
import { getBrokerStatus, isBrokerUp, listFailedLogDirs } from './brokers/status.ts'
import { sortIds } from './findings.ts'
import { isMisadvertised, listOutOfSync } from './survey-views.ts'

/** All partitions that lacked the same replicas, as one entry. */
interface UnderReplicatedGroup {
  /** Brokers that were missing in the ISRs. */
  readonly brokers: readonly number[]
  readonly leaderless: boolean
  /** Partition numbers by topic. */
  readonly partitions: Readonly<Record<string, readonly number[]>>
}

export interface PreexistingProblems {
  /** Brokers that were not up. */
  readonly brokers: readonly number[]
  /** Failed log directories, for example `2 /disk2`. */
  readonly directories: readonly string[]
  /** Brokers that did not answer at their advertised address. */
  readonly misadvertised: readonly number[]
  /** Partitions that lacked replicas or a leader. */
  readonly lacking: readonly UnderReplicatedGroup[]
}

export const NO_PREEXISTING_PROBLEMS: PreexistingProblems = {
  brokers: [],
  directories: [],
  misadvertised: [],
  lacking: [],
}

/**
 * Whether the partition has no leader, and none of these brokers may lead it. Starting these brokers then does not
 * bring it back in sync, because no replica can join the ISR without a leader.
 */
export const waitsForOtherBrokers = (row: PartitionRow, brokers: readonly number[]): boolean =>
  row.leader < 0 &&
  (!row.replicas.some((id) => brokers.includes(id)) ||
    listElectableReplicas(row)?.some((id) => brokers.includes(id)) === false)

/**
 * Groups the partitions that lack replicas or a leader for reasons that the run does not repair. `recoveredBrokers` are
 * the brokers that the run brings back, and `catchingUpBrokers` are those of them whose replicas will get in sync.
 */
const groupUnderReplicated = (
  survey: Survey,
  recoveredBrokers: readonly number[],
  catchingUpBrokers: readonly number[],
): readonly UnderReplicatedGroup[] => {
  const groups = new Map<
    string,
    { brokers: readonly number[]; leaderless: boolean; partitions: Record<string, number[]> }
  >()
  for (const row of valueOrSafeChoice(survey.partitions, null)?.rows() ?? []) {
    const brokers = listOutOfSync(row).filter((id) => !catchingUpBrokers.includes(id))
    // If a broker that this run brings back could lead the partition, the missing leader is the run's job to repair.
    // So it is if all replicas will run, because the run can then elect one by their logs.
    const willAllRun = () => row.replicas.every((id) => recoveredBrokers.includes(id) || isBrokerUp(survey, id))
    const leaderless = waitsForOtherBrokers(row, recoveredBrokers) && !(hasNoElectableReplica(row) && willAllRun())
    if (brokers.length === 0 && !leaderless) continue
    const key = `${sortIds(brokers).join(',')} ${leaderless}`
    const group = groups.get(key) ?? { brokers, leaderless, partitions: {} }
    groups.set(key, group)
    const numbers = group.partitions[row.topic]
    if (numbers === undefined) group.partitions[row.topic] = [row.partition]
    else numbers.push(row.partition)
  }
  return [...groups.values()]
}

/**
 * Finds the problems that the run will not repair. Values that could not be read excuse nothing, which is safe.
 *
 * - `recoveredBrokers` are the brokers that the run brings back. It is no preexisting problem that they are down, or
 *   that partitions lack their replicas.
 * - `restartedBrokers` are those of them that the run restarts. A failed log directory and a wrong advertised address
 *   last until a restart, so they stay problems on all other brokers.
 */
export const findPreexistingProblems = (
  surveyBefore: Survey,
  recoveredBrokers: readonly number[],
  restartedBrokers: readonly number[] = recoveredBrokers,
): PreexistingProblems => {
  const brokers = valueOrSafeChoice(surveyBefore.brokers, [])
  const notRestarted = brokers.filter(({ id }) => !restartedBrokers.includes(id))
  const keepFailedLogDir = notRestarted
    .map(({ id }) => id)
    .filter((id) => listFailedLogDirs(surveyBefore, id).length > 0)
  // The replicas in a failed log directory cannot catch up, even on a broker that the run recovers.
  const catchingUpBrokers = recoveredBrokers.filter((id) => !keepFailedLogDir.includes(id))
  return {
    brokers: brokers
      .map(({ id }) => id)
      .filter(
        (id) => !recoveredBrokers.includes(id) && !['up', 'unknown'].includes(getBrokerStatus(surveyBefore, id).status),
      ),
    directories: notRestarted.flatMap(({ id }) =>
      listFailedLogDirs(surveyBefore, id).map(({ path }) => `${id} ${path}`),
    ),
    misadvertised: notRestarted.filter(isMisadvertised).map(({ id }) => id),
    lacking: groupUnderReplicated(surveyBefore, recoveredBrokers, catchingUpBrokers),
  }
}

/** Returns a test of whether a partition is as healthy as before the run, with the recovered brokers back. */
export const buildIsNoWorseThanBefore = ({
  lacking,
  brokers,
}: PreexistingProblems): ((row: PartitionRow) => boolean) => {
  const groupsByTopic = new Map<string, Map<number, UnderReplicatedGroup>>()
  for (const group of lacking)
    for (const [topic, partitions] of Object.entries(group.partitions)) {
      const groups = groupsByTopic.get(topic) ?? new Map<number, UnderReplicatedGroup>()
      groupsByTopic.set(topic, groups)
      for (const partition of partitions) groups.set(partition, group)
    }

  return (row) => {
    const group = groupsByTopic.get(row.topic)?.get(row.partition)
    const excused = [...brokers, ...(group?.brokers ?? [])]
    return row.leader < 0 ? group?.leaderless === true : listOutOfSync(row).every((id) => excused.includes(id))
  }
}

/** Describes these problems for the start of a run, or returns null if there are none. */
export const describePreexisting = ({
  brokers,
  directories,
  misadvertised,
  lacking,
}: PreexistingProblems): string | null => {
  const count = sumBy(lacking, ({ partitions }) => Object.values(partitions).flat().length)
  const text = compact([
    brokers.length > 0 && `${nameBrokers(brokers, 'is', 'are')} not up`,
    directories.length > 0 && `log directory ${directories.join(', ')} has failed`,
    misadvertised.length > 0 &&
      `${nameBrokers(misadvertised, 'does not answer at its', 'do not answer at their')} advertised address`,
    count > 0 && `${plural(count, 'partition')} without a leader, or without the replicas of other brokers`,
  ])
  return text.length === 0 ? null : text.join('; ')
}
