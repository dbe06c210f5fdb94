// Checks whether the only surviving ZooKeeper node had outdated metadata. While the quorum is lost, kdr records the
// leader epochs that the brokers know. As soon as there is a quorum again, it compares them with ZooKeeper's. A lower
// epoch in ZooKeeper means old metadata, which may have elected a leader that lacks records.
import { type Decision, decide } from '../../engine/task.ts'
import { errorMessage } from '../../errors.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { getHighestLeaderEpochs, listRaisedEpochs, listStaleEpochs } from '../../judgement/quorum/stale-metadata.ts'
import { getQuorumStatus } from '../../judgement/quorum/status.ts'
import { hasFacts, listNodesWithRole } from '../../model/facts.ts'
import { mayStillCome, unknownAfter, valueOrSafeChoice } from '../../model/known.ts'
import type { Survey, SurveyAspect } from '../../model/survey.ts'
import { callWithin, mapConcurrently } from '../../ports/async.ts'
import { retry } from '../../ports/retry.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { parsePartitionState } from '../../survey/partitions.ts'
import { isProjected } from '../../survey/projection.ts'
import { type Instant, minutes, plural, seconds } from '../../units.ts'
import { surveyUntil } from '../polling.ts'

interface RecordedEpochs {
  /** The highest leader epoch that a broker knew, by partition name. */
  readonly epochs: Readonly<Record<string, number>>
  /** Why the epochs could not be read, or null if they could. */
  readonly unseen: string | null
}

const EPOCH_ASPECTS: readonly SurveyAspect[] = ['members', 'brokers', 'coordination', 'partitions', 'logs']
const EPOCH_RETRY_TIMEOUT_MS = seconds(20)

export const recordLeaderEpochs = (): Decision<RecordedEpochs> =>
  decide<RecordedEpochs>({
    id: 'keep-epochs',
    title: 'Record the leader epochs that the brokers know',
    why: 'The surviving node may have had old metadata. kdr compares it with these epochs once it serves again.',
    budget: { expected: seconds(5) },
    resolve: async (world) => {
      // Repeat the reading if a broker was too slow to answer.
      const { logs } = await surveyUntil(world, (now) => now.logs.known, {
        survey: () => world.survey(EPOCH_ASPECTS, (now) => [now.logs]),
        timeout: EPOCH_RETRY_TIMEOUT_MS,
      })
      return {
        target: logs.known
          ? { epochs: getHighestLeaderEpochs(logs.value), unseen: null }
          : { epochs: {}, unseen: logs.why },
      }
    },
    preview: () => 'record the leader epochs that the brokers know',
    isRoutine: ({ unseen }) => unseen === null,
    summary: ({ epochs, unseen: unreadable }) =>
      unreadable === null
        ? `recorded the leader epochs of ${plural(Object.keys(epochs).length, 'partition')}`
        : `the leader epochs of the brokers could not be read: ${unreadable}`,
  })

export interface EpochComparison {
  /**
   * The partitions whose metadata in ZooKeeper may be older than what the brokers knew. The list has a maximum length.
   */
  readonly inDoubt: readonly string[]
  readonly because: string
}

/**
 * The most partitions that the result names. A complete list is not needed: a single such partition already means that
 * kdr cannot report a loss of 0.
 */
const MAX_DOUBTED_PARTITIONS = 20
const PARALLEL_ZNODE_READS = 32

/**
 * Reads the leader epochs of these partitions from ZooKeeper. A partition without a state there gets -1, which is lower
 * than any real epoch.
 */
const readZooKeeperEpochs = async (
  { coordination, clock }: ReadWorld,
  names: readonly string[],
): Promise<ReadonlyMap<string, number>> => {
  if (coordination === null) throw new Error('there is no ZooKeeper')
  const readEpoch = async (name: string, signal: AbortSignal): Promise<readonly [string, number]> => {
    const dashIndex = name.lastIndexOf('-')
    const znode = await coordination.get(
      `/brokers/topics/${name.slice(0, dashIndex)}/partitions/${name.slice(dashIndex + 1)}/state`,
      signal,
    )
    return [name, (znode === null ? null : parsePartitionState(znode.data))?.leaderEpoch ?? -1]
  }
  return new Map(
    await callWithin(clock, minutes(1), (signal) =>
      mapConcurrently(names, PARALLEL_ZNODE_READS, (name) => readEpoch(name, signal)),
    ),
  )
}

/**
 * How soon after the quorum's return the comparison must run. Later, as in a resumed run, new elections may have raised
 * the epochs and hidden old metadata.
 */
const COMPARISON_WINDOW_MS = minutes(2)

/** Returns the start time of the ZooKeeper node that completed the majority, or null if that is not known. */
const findQuorumStartTime = (now: Survey): Instant | null => {
  if (!hasFacts(now, 'members')) return null
  const all = listNodesWithRole(now, 'zookeeper')
  // A start that kdr could not read counts as long ago, which makes the comparison late.
  const starts = all.flatMap(({ startedAt }) => valueOrSafeChoice(startedAt, 0) ?? []).sort((a, b) => a - b)
  return starts[Math.floor(all.length / 2)] ?? null
}

/**
 * Compares the recorded epochs with ZooKeeper's. If the comparison `isLate`, an epoch that has risen is in doubt too,
 * because the election that raised it may have started from old metadata.
 */
const compareEpochsWithZooKeeper = async (
  world: ReadWorld,
  { epochs, unseen: unreadable }: RecordedEpochs,
  isLate: () => boolean,
): Promise<EpochComparison> => {
  const doubtAll = (why: string): EpochComparison => ({
    inDoubt: ['every partition'],
    because: `kdr cannot tell how recent the metadata is: ${why}`,
  })
  if (unreadable !== null) return doubtAll(`the leader epochs of the brokers could not be read: ${unreadable}`)

  const names = Object.keys(epochs)
  const current = await retry(world.clock, () => readZooKeeperEpochs(world, names), {
    every: seconds(1),
    timeout: COMPARISON_WINDOW_MS,
    when: (error) => mayStillCome(unknownAfter(error, 'ZooKeeper')),
    onWait: (error) => world.reportProgress({ detail: `looking again: ${errorMessage(error)}` }),
  }).catch(errorMessage)
  // A string is the error message of the last attempt.
  if (typeof current === 'string') return doubtAll(current)

  const doubt = (partitions: readonly string[], because: string) => ({
    inDoubt: partitions.slice(0, MAX_DOUBTED_PARTITIONS),
    because,
  })

  const stale = listStaleEpochs(epochs, current)
  if (stale.length > 0)
    return doubt(
      stale,
      `the surviving node had old metadata: for ${joinTruncated(stale)} the brokers knew a later leader epoch`,
    )

  const raised = isLate() ? listRaisedEpochs(epochs, current) : []
  if (raised.length === 0)
    return {
      inDoubt: [],
      because: `the metadata of ${plural(names.length, 'partition')} is as recent as what the brokers knew`,
    }

  const elected = `${joinTruncated(raised)} elected leaders since the quorum came back`
  return doubt(raised, `the comparison came too late: ${elected}, and that metadata may have been old`)
}

/**
 * Builds the task that compares the epochs. The run calls it after each start of a node with an empty disk, and it does
 * nothing until there is a quorum. It thus runs as early as possible, before elections raise the epochs.
 */
export const compareLeaderEpochs = (recorded: Decision<RecordedEpochs>): Decision<EpochComparison> => {
  const compared: Decision<EpochComparison> = decide<EpochComparison>({
    id: 'compare-epochs',
    title: 'Compare the leader epochs with those that the brokers knew',
    why:
      'A leader elected by older metadata may lack acknowledged records. ' +
      'kdr then lists the partitions and does not report a loss of 0.',
    budget: { expected: seconds(3) },
    resolve: async (world) => {
      if (compared.valueOrNull() !== null) return { nothing: 'already compared' }
      const now = await world.survey(undefined, ({ members, coordination }) => [members, coordination])
      const quorum = getQuorumStatus(now)
      // A dry run has only projected the quorum, and so cannot read from it.
      if (isProjected(now) || !quorum.known || quorum.value.hasQuorum !== true)
        return { nothing: 'kdr compares the epochs once there is a quorum' }
      const since = findQuorumStartTime(now)
      const isLate = () => since === null || world.clock.now() - since > COMPARISON_WINDOW_MS
      return { target: await compareEpochsWithZooKeeper(world, recorded.value(), isLate) }
    },
    preview: () => 'compare the leader epochs of the quorum with those of the brokers',
    summary: ({ because }) => because,
  })
  return compared
}
