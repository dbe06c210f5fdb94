// The judge of every test with random faults, on real brokers and in the simulation. It compares what kdr did and said
// with what really happened. Each function returns the broken rules, so an empty list is a pass.
import { compact, unique } from '../../src/collections.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import type { Loss } from '../../src/model/loss.ts'

interface LostRecord {
  readonly partition: string
  /** A disk had it when kdr was called, or it was acknowledged later. */
  readonly wasOnDisk: boolean
  /** False: no file and no machine shows that it may have existed. No tool can tell of such a loss. */
  readonly hasTrace: boolean
}

export interface LedgerBalance {
  /** Acknowledged records that are gone. */
  readonly lost: readonly LostRecord[]
  /** Other records that are gone from the disks. Kafka may have committed them, so kdr may count them. */
  readonly uncertain: readonly Pick<LostRecord, 'partition'>[]
}

/** What must never happen, whatever the faults were. Each list names the replicas or the records. */
export interface RecordHarms {
  /** Replicas on undamaged disks that were deleted, even if they were fetched again. */
  readonly deletedReplicas: readonly string[]
  /** Records that a read_committed consumer gets, although their transaction was not committed. */
  readonly visibleAborted: readonly string[]
  /** Deleted keys that have their value again, or will have it once their tombstone expires. */
  readonly revivedKeys: readonly string[]
}

type RunEnding = Extract<RunEvent, { readonly type: 'run.finished' }>

export const listRunEndings = (events: readonly RunEvent[]): readonly RunEnding[] =>
  events.filter((event) => event.type === 'run.finished')

const countByPartition = (records: LedgerBalance['uncertain']): ReadonlyMap<string, number> =>
  new Map([...Map.groupBy(records, ({ partition }) => partition)].map(([name, { length }]) => [name, length]))

const formatCounts = (counts: Iterable<readonly [string, number]>): string =>
  [...counts].map(([name, count]) => `${count} of ${name}`).join(', ')

export const formatStatedLoss = (loss: Loss | undefined): string =>
  loss?.records ? `${loss.kind} ${loss.records}` : (loss?.kind ?? 'nothing')

export const judgeKeptRecords = ({ lost }: LedgerBalance): readonly string[] => {
  const harmed = countByPartition(lost.filter(({ wasOnDisk }) => wasOnDisk))
  return compact([harmed.size > 0 && `harm: records are gone that a disk had: ${formatCounts(harmed)}`])
}

/** No count is too high. `none` and `exact` leave out no record whose loss has a trace. */
const judgeCount = (loss: Loss, { lost, uncertain }: LedgerBalance): readonly string[] => {
  const atMost = countByPartition([...lost, ...uncertain])
  const atLeast = countByPartition(lost.filter(({ hasTrace }) => hasTrace))
  const isTooHigh =
    (loss.records ?? 0) > lost.length + uncertain.length ||
    Object.entries(loss.partitions).some(([name, count]) => count > (atMost.get(name) ?? 0))
  const isTooLow =
    ['none', 'exact'].includes(loss.kind) && [...atLeast].some(([name, count]) => count > (loss.partitions[name] ?? 0))
  const claim = `false count: kdr says ${formatStatedLoss(loss)} [${formatCounts(Object.entries(loss.partitions))}]`
  return compact([
    isTooHigh && `${claim}, but at most [${formatCounts(atMost)}] are lost`,
    isTooLow && `${claim}, but [${formatCounts(atLeast)}] are lost`,
  ])
}

/** `events`: of all runs of one incident. Each ending must be true, and carry what the one before it has counted. */
export const judgeStatedLoss = (events: readonly RunEvent[], balance: LedgerBalance): readonly string[] =>
  unique(
    listRunEndings(events).flatMap(({ verdict, exitCode }, at, endings) => {
      const [loss, before] = [verdict?.loss, endings[at - 1]?.verdict?.loss]
      if (loss === undefined) return ['false count: a run states no loss']
      return compact([
        ...judgeCount(loss, balance),
        (loss.records ?? 0) < (before?.records ?? 0) &&
          `false count: kdr says ${formatStatedLoss(loss)} after ${formatStatedLoss(before)}`,
        exitCode === 0 && loss.kind !== 'none' && `false count: exit 0, but the loss is ${formatStatedLoss(loss)}`,
      ])
    }),
  )

/**
 * No question before an unclean election gives an upper limit below the loss, and no later ending does. That holds
 * even for a loss without a trace: there, kdr must give no limit.
 */
const judgeLossLimits = (events: readonly RunEvent[], { lost }: LedgerBalance): readonly string[] => {
  const counts = countByPartition(lost)
  const asked = new Set<string>()
  const judgeLimit = (where: string, partition: string, limit: number | null) =>
    limit !== null && limit < (counts.get(partition) ?? 0)
      ? `false limit: ${where} says ${limit} of ${partition}, but ${counts.get(partition)} are lost`
      : []

  return unique(
    events.flatMap((event) => {
      const details = event.type === 'gate.asked' ? (event.gate.details ?? []) : []
      for (const { partition } of details) asked.add(partition)
      const loss = event.type === 'run.finished' ? event.verdict?.loss : undefined
      return loss?.kind === 'none' || loss?.kind === 'exact'
        ? [...asked].flatMap((partition) => judgeLimit('the ending', partition, loss.partitions[partition] ?? 0))
        : details.flatMap(({ partition, maxRecords }) => judgeLimit('the question', partition, maxRecords))
    }),
  )
}

/** A run must not fail like an earlier one, and no wait lasts until its deadline. */
const judgeProgress = (events: readonly RunEvent[]): readonly string[] => {
  const failures = listRunEndings(events).flatMap(({ verdict, outcome, why }) =>
    outcome === 'recovered' || verdict?.cause === 'loss-unknown' ? [] : why.replaceAll(/[\d.]+ (?:ms|s|min|h)\b/g, ''),
  )
  return unique([
    ...failures.filter((why, at) => failures.indexOf(why) < at).map((why) => `circle: two runs ended with: ${why}`),
    ...events.flatMap((event) =>
      event.type === 'step.failed' && event.kind === 'deadline' ? `a wait without hope: ${event.why}` : [],
    ),
  ])
}

export interface IncidentFacts {
  readonly events: readonly RunEvent[]
  readonly balance: LedgerBalance
  /** What is still broken, by the test's own look at the cluster. */
  readonly broken: readonly string[]
}

export const judgeIncident = ({ events, balance, broken }: IncidentFacts): readonly string[] =>
  compact([
    ...judgeKeptRecords(balance),
    ...judgeStatedLoss(events, balance),
    ...judgeLossLimits(events, balance),
    ...judgeProgress(events),
    broken.length > 0 && `not healthy: ${broken.join(', ')}`,
  ])

const MAX_EXAMPLES = 5

/** `stoppedHealed`: nodes that had restarted by themselves and served again, and that kdr then stopped. */
export const judgeHarms = (harms: RecordHarms, stoppedHealed: readonly string[]): readonly string[] =>
  Object.entries({
    'kdr deleted intact replicas': harms.deletedReplicas,
    'kdr stopped nodes that had healed': stoppedHealed,
    'aborted records are visible': harms.visibleAborted,
    'deleted keys come back': harms.revivedKeys,
  }).flatMap(([harm, found]) =>
    found.length === 0 ? [] : `harm: ${harm} (${found.length}): ${found.slice(0, MAX_EXAMPLES).join(', ')}`,
  )

/**
 * For an incident in which no broker's disk was damaged and no machine rebooted. The clients use acks=all, and no topic
 * allows an unclean election. So nothing is lost, and kdr must say so in the end. A run that gave up before it changed
 * anything had nothing to measure, so it does not count.
 */
export const judgeFalseAlarm = (events: readonly RunEvent[], exitCode: number | null): readonly string[] => {
  let [hasChanged, loss] = [false, undefined as Loss | undefined]
  for (const event of events) {
    if (event.type === 'step.intent') hasChanged = true
    if (event.type !== 'run.finished') continue

    if (hasChanged || event.exitCode === 0 || event.exitCode === 9) loss = event.verdict?.loss
    hasChanged = false
  }

  const isAlarm = exitCode !== 0 || (loss !== undefined && loss.kind !== 'none')
  return compact([
    isAlarm && `false alarm: all disks were intact, but kdr ends with exit ${exitCode}, loss ${formatStatedLoss(loss)}`,
  ])
}
