// The order in which dead brokers must start so that no election is unclean. It follows the last known ISRs: the controller may elect only
// their live members (PartitionStateMachine).

import { isKnownFalse } from '../../model/known.ts'
import { lastLeaderOf, mayLead } from '../../model/may-lead.ts'
import type { Member } from '../../model/member.ts'
import { type PartitionRow, partitionName } from '../../model/partitions.ts'
import { memberOfBroker, type Survey } from '../../model/survey.ts'
import { few } from '../diagnosis/evidence.ts'
import { brokerStatus } from '../diagnosis/status.ts'
import { classifyFailure } from '../failures/classify.ts'
import { type Comparison, describeBehind } from '../replicas/compare.ts'
import { provenGone } from './unclean.ts'

export interface ToStart {
  readonly broker: number
  readonly because: string
}

export interface StartOrder {
  readonly order: readonly ToStart[]
  /** Brokers that must not start now, with the reason and what must come first. */
  readonly held: readonly ToStart[]
  /** Partitions that lose records if the operator forces a start of this order. */
  readonly atRisk: readonly string[]
}

/** A partition without a leader: its replicas, those of the last known ISR that can still lead, and whether only those may. */
interface Leaderless {
  readonly name: string
  readonly replicas: readonly number[]
  readonly record: readonly number[]
  /** All its replicas crashed: Kafka elects the last leader, which may lack unflushed records. */
  readonly crashed: boolean
  readonly clean: boolean
}

interface Pool {
  readonly survey: Survey
  readonly leaderless: readonly Leaderless[]
  readonly live: Set<number>
  /** Partitions for which a broker that may lead lacks records of another disk. */
  readonly uneven: readonly Comparison[]
}

const intact = (member: Member | undefined): boolean =>
  member !== undefined && member.volumes.length > 0 && member.volumes.every(({ state }) => state.known && state.value === 'intact')

const rowsOf = ({ partitions }: Survey): readonly PartitionRow[] => (partitions.known ? [...partitions.value.rows()] : [])

const cleanOnly = ({ partitions }: Survey, { topic }: PartitionRow): boolean => {
  const unclean = partitions.known ? partitions.value.topic(topic)?.uncleanElection : undefined
  return unclean !== undefined && isKnownFalse(unclean)
}

/** Partitions without a leader that no live broker can lead, but this one can. */
const unlockedBy = ({ leaderless, live }: Pool, broker: number): readonly Leaderless[] =>
  leaderless.filter(({ record }) => record.includes(broker) && !record.some((id) => live.has(id)))

/** Partitions that this broker would lead although it lacks records: a broker of the last known ISR must lead them first. */
const staleFor = ({ leaderless, live }: Pool, broker: number): readonly Leaderless[] =>
  leaderless.filter(({ replicas, record, clean }) => !clean && replicas.includes(broker) && !record.includes(broker) && !record.some((id) => live.has(id)))

/** Kafka elects a live eligible broker by itself, unless all replicas crashed. A live broker with every record can be elected by kdr. */
const isSettled = ({ live }: Pool, { whole, eligible, crashed }: Comparison): boolean =>
  whole.some(({ broker }) => live.has(broker)) || (!crashed && eligible?.some((id) => live.has(id)) === true)

/** What the broker would lead without, if it started now. `harmful`: only records that were, or may well have been, acknowledged. */
const lackedBy = (pool: Pool, broker: number, harmful: boolean): readonly { readonly name: string; readonly detail: string }[] =>
  pool.uneven.flatMap((compared) => {
    const behind = compared.behind.find((each) => each.copy.broker === broker && (each.harmful || !harmful))
    return behind === undefined || isSettled(pool, compared) ? [] : [{ name: compared.name, detail: describeBehind(compared.name, behind) }]
  })

/** Partitions that another broker would lead without their records, and of which this one has every record. */
const rescuedBy = (pool: Pool, broker: number): readonly Comparison[] =>
  pool.uneven.filter((each) => !isSettled(pool, each) && each.behind.some(({ harmful }) => harmful) && each.whole.some((copy) => copy.broker === broker))

const becauseOf = (pool: Pool, broker: number): string => {
  if (!pool.survey.partitions.known)
    return 'kdr cannot read the last known ISRs, or whether unclean election is on, and does not start the broker before it can'
  const lacked = lackedBy(pool, broker, true).map(({ detail }) => detail)
  if (lacked.length > 0) return `no broker with every record can start before it: ${few(lacked, 3)}`
  const rescued = rescuedBy(pool, broker)
  if (rescued.length > 0) return `it has the records of ${few(rescued.map(({ name }) => name))} that another broker would lead without`
  const settled = new Set(pool.uneven.filter((each) => each.behind.some(({ harmful }) => harmful) && isSettled(pool, each)).map(({ name }) => name))
  const unlocked = unlockedBy(pool, broker).filter(({ name }) => !settled.has(name))
  if (unlocked.length === 0) return 'no partition needs this broker to get a leader: it catches up from the leaders'
  const names = (some: readonly Leaderless[]): string => few(some.map(({ name }) => name))
  const crashed = unlocked.filter((each) => each.crashed)
  const clean = unlocked.filter((each) => !each.crashed)
  const only = clean.filter(({ record }) => record.length === 1)
  const words = [
    ...(only.length > 0 ? [`it is the only broker in the last known ISR of ${names(only)}`] : []),
    ...(only.length === 0 && clean.length > 0 ? [`it can lead ${names(clean)} without an unclean election`] : []),
    ...(crashed.length > 0 ? [`it was the last leader of ${names(crashed)} before all replicas crashed, and may lack unflushed records`] : []),
  ]
  return `${unlocked.length} partitions wait for this broker: ${words.join('; ')}`
}

/** A broker on an empty disk may only follow partitions that another broker of the last known ISR leads (G2). Its guard asks about partitions with a single replica. */
const endangered = ({ survey, live }: Pool, broker: number): readonly string[] =>
  rowsOf(survey)
    .filter((row) => {
      if (!row.replicas.includes(broker) || (row.replicas.length === 1 && provenGone(survey, broker, []))) return false
      const record = mayLead(row)
      return record === null || (record.includes(broker) && (row.leader < 0 || !record.some((id) => id !== broker && live.has(id))))
    })
    .map(partitionName)

/** Why the broker must not start now; null: it may. */
const holdBack = (survey: Survey, broker: number): string | null => {
  const { kind, restart, because, instead } = classifyFailure(survey, broker)
  return restart === 'no' ? `${kind}: ${because}${instead === null ? '' : `; ${instead}`}` : null
}

/**
 * Pure. The order: first the broker that could lead the fewest partitions with missing records, by the disks and by the ISR. Then the
 * broker for which the most partitions without a leader wait; of equal ones the lower id. Brokers on empty disks come last, and only once
 * others lead the partitions for which they are in the last known ISR: `held` leaves them for later.
 */
export const startOrder = (survey: Survey, dead: readonly number[], blank: 'held' | 'too', compared: readonly Comparison[] = []): StartOrder => {
  const ids = survey.brokers.known ? survey.brokers.value.map(({ id }) => id) : []
  const leaderless = rowsOf(survey)
    .filter(({ leader }) => leader < 0)
    .map((row): Leaderless => {
      const record = mayLead(row) ?? []
      return { name: partitionName(row), replicas: row.replicas, record, crashed: lastLeaderOf(row) !== null, clean: cleanOnly(survey, row) }
    })
  const pool: Pool = {
    survey,
    leaderless,
    live: new Set(ids.filter((id) => !dead.includes(id) && brokerStatus(survey, id).status === 'up')),
    uneven: compared.filter(({ behind }) => behind.length > 0),
  }
  const order: ToStart[] = []
  const held: ToStart[] = []
  const left = new Set<number>()
  for (const broker of dead) {
    const because = holdBack(survey, broker)
    if (because === null) left.add(broker)
    else held.push({ broker, because })
  }
  const whole = [...left].filter((broker) => intact(memberOfBroker(survey, broker)))
  const atRisk: string[] = []
  for (const { broker, because, lacked } of takeInTurn(pool, whole)) {
    if (lacked.length > 0 && blank === 'held') {
      held.push({ broker, because })
      continue
    }
    order.push({ broker, because })
    atRisk.push(...lacked)
    pool.live.add(broker)
  }
  for (const broker of [...left].filter((id) => !whole.includes(id)).sort((a, b) => a - b)) {
    const names = endangered(pool, broker)
    const disk = 'its disk may have lost the data'
    if (blank === 'held') held.push({ broker, because: `${disk}: it starts last, when the others lead` })
    else if (names.length === 0) order.push({ broker, because: `${disk}: it starts last and copies everything from the leaders` })
    else held.push({ broker, because: `${disk}, and it is the only one left of the last known ISR of ${few(names)}: it would lead with an empty log (G2)` })
  }
  return { order, held, atRisk }
}

/** Yields the best broker for the live ones of the pool at that moment. */
function* takeInTurn(pool: Pool, brokers: readonly number[]): Generator<ToStart & { readonly lacked: readonly string[] }> {
  const left = new Set(brokers)
  while (left.size > 0) {
    const ranked = [...left].map((broker) => ({
      broker,
      lacked: lackedBy(pool, broker, true).map(({ name }) => name),
      stale: staleFor(pool, broker).length,
      shorter: lackedBy(pool, broker, false).length,
      unlocked: unlockedBy(pool, broker).length + rescuedBy(pool, broker).length,
    }))
    const [next] = ranked.sort(
      (a, b) => a.lacked.length - b.lacked.length || a.stale - b.stale || a.shorter - b.shorter || b.unlocked - a.unlocked || a.broker - b.broker,
    )
    if (next === undefined) return
    left.delete(next.broker)
    yield { broker: next.broker, because: becauseOf(pool, next.broker), lacked: next.lacked }
  }
}
