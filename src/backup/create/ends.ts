// Plans how far to read each partition: to its last stable offset at the beginning of the backup. So producers that write
// meanwhile cannot delay the backup, and no half transaction gets into it.
import { type Known, unknown } from '../../model/known.ts'
import type { OffsetAnswer, TopicPartition } from '../../ports/kafka.ts'
import type { BackupTopic } from '../../ports/kafka-backup.ts'
import { AT_ONCE, type Led, skippingSilent } from '../../survey/silent-leaders.ts'
import { type Instant, seconds } from '../../units.ts'
import { long, nullableNumber, nullableText, number, rare, text } from '../format/rows/columns.ts'
import { PackedRows } from '../format/rows/packed-rows.ts'
import type { CreatePorts } from './types.ts'

export interface PartitionPlan extends TopicPartition {
  readonly topicId: string | null
  readonly leaderEpoch: number
  readonly logStart: bigint
  readonly start: bigint
  readonly end: bigint
  readonly highWatermark: bigint
  /** When the parent backup began: this backup needs all tombstones since then. null if kdr reads from the log start. */
  readonly since: Instant | null
  /** Why kdr can read nothing of the partition; start and end are then the same. */
  readonly problem: string | null
}

export const planRows = (): PackedRows<PartitionPlan> =>
  new PackedRows({
    topic: text(),
    partition: number,
    topicId: nullableText(),
    leaderEpoch: number,
    logStart: long,
    start: long,
    end: long,
    highWatermark: long,
    since: nullableNumber,
    problem: rare<string | null>(null),
  })

export const placeOf = ({ topic, partition }: TopicPartition): string => `${topic}-${partition}`

type Ports = Pick<CreatePorts, 'kafka' | 'clock'>
type Row = Led & Pick<PartitionPlan, 'topicId' | 'leaderEpoch'>
type Ask = ReturnType<typeof skippingSilent>

/**
 * kdr asks several times, because busy brokers and newly elected leaders answer late. A partition without an answer would make
 * the backup incomplete.
 */
const TRIES = 3
const PAUSE = seconds(1)

/** Repeats each question for the partitions without an answer. Each try waits only once for a silent broker, and counts only if it brings no answer. */
const insisting =
  ({ kafka, clock }: Ports, signal: AbortSignal): Ask =>
  async (question, rows) => {
    const answers = new Array<OffsetAnswer | undefined>(rows.length)
    let open = [...rows.keys()]
    for (let vain = 0, first = true; open.length > 0 && vain < TRIES; first = false) {
      if (!first) await clock.sleep(PAUSE, signal)
      const ask = skippingSilent(kafka, signal)
      for (let from = 0; from < open.length; from += AT_ONCE) {
        const part = open.slice(from, from + AT_ONCE)
        const asked = part.map((index) => rows[index] as Led)
        for (const [at, answer] of (await ask(question, asked)).entries()) answers[part[at] as number] = answer
      }
      const left = open.filter((index) => answers[index]?.offset.known !== true)
      if (left.length === open.length) vain += 1
      open = left
    }
    return answers
  }

const NOT_ASKED: Known<bigint> = unknown('no answer', 'ListOffsets')

const max = (a: bigint, b: bigint): bigint => (a > b ? a : b)

function* rowsOf(topics: readonly BackupTopic[]): Generator<readonly Row[]> {
  let rows: Row[] = []
  for (const { name: topic, id: topicId, partitions } of topics) {
    for (const { partition, leader, leaderEpoch } of partitions) rows.push({ topic, partition, leader, topicId, leaderEpoch })
    if (rows.length < AT_ONCE) continue
    yield rows
    rows = []
  }
  yield rows
}

const planOf = ({ leader: _, ...row }: Row, stable: OffsetAnswer | undefined, [watermark, start]: readonly [Known<bigint>, Known<bigint>]): PartitionPlan => {
  const end = stable?.offset ?? NOT_ASKED
  const plan = { ...row, leaderEpoch: stable?.leaderEpoch ?? row.leaderEpoch, since: null }
  if (!end.known || !watermark.known || !start.known) {
    const why = [end, watermark, start].find((one) => !one.known)
    return { ...plan, logStart: 0n, start: 0n, end: 0n, highWatermark: 0n, problem: why?.known === false ? why.why : 'no answer' }
  }
  // DeleteRecords may have moved the start past the last stable offset.
  const reached = max(end.value, start.value)
  return { ...plan, logStart: start.value, start: start.value, end: reached, highWatermark: max(watermark.value, reached), problem: null }
}

/** Asks for the start last, so that retention between the questions causes no gap. A partition without an end needs no start. */
const plansOf = async (ask: Ask, rows: readonly Row[]): Promise<readonly PartitionPlan[]> => {
  const [stable, watermarks] = await Promise.all([ask('last-stable', rows), ask('high-watermark', rows)])
  const ended = (_: Row, at: number): boolean => stable[at]?.offset.known === true && watermarks[at]?.offset.known === true
  const starts = (await ask('log-start', rows.filter(ended))).values()
  return rows.map((row, at) => {
    const start = ended(row, at) ? starts.next().value : undefined
    return planOf(row, stable[at], [watermarks[at]?.offset ?? NOT_ASKED, start?.offset ?? NOT_ASKED])
  })
}

/** The plans of a full backup, from the log start on. Partitions without an answer are asked again at the end, all together. */
export const readEnds = async (ports: Ports, topics: readonly BackupTopic[], signal: AbortSignal): Promise<readonly PartitionPlan[]> => {
  const plans = planRows()
  const once = skippingSilent(ports.kafka, signal)
  const open = new Map<number, Row>()
  for (const rows of rowsOf(topics)) {
    for (const [at, plan] of (await plansOf(once, rows)).entries()) {
      if (plan.problem !== null) open.set(plans.length, rows[at] as Row)
      plans.push(plan)
    }
  }
  const again = await plansOf(insisting(ports, signal), [...open.values()])
  for (const [at, index] of [...open.keys()].entries()) plans.set(index, again[at] as PartitionPlan)
  return plans.list()
}
