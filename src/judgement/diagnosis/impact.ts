// The effect on clients: partitions without a leader, partitions that refuse writes with acks=all, partitions that lack replicas, and their topics.
import type { Diagnosis } from '../../model/diagnosis.ts'
import { claim, describeEvidence, examined, type GoodNews } from '../../model/evidence.ts'
import type { PartitionRow, PartitionTable } from '../../model/partitions.ts'
import { minIsrOf } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { few } from './evidence.ts'
import { brokerStatus, outOfService } from './status.ts'

export interface Impact {
  /** `not checked`: the cluster has no partitions. */
  readonly level: GoodNews<'no impact'> | 'affected' | 'unknown' | 'not checked'
  /** One line. */
  readonly text: string
  /** The number of partitions without a leader that clients can reach; null: not known. */
  readonly leaderless: number | null
  /** The number of partitions that have a leader but refuse writes with acks=all. */
  readonly refusingWrites: number | null
  readonly underReplicated: number | null
  /** Topics of those partitions, the worst first; empty if they could not be read. */
  readonly topics: readonly string[]
}

const uncounted = (level: 'affected' | 'unknown', text: string): Impact => ({
  level,
  text,
  leaderless: null,
  refusingWrites: null,
  underReplicated: null,
  topics: [],
})

type Harm = 'leaderless' | 'refusingWrites' | 'underReplicated'
const WORST_FIRST: readonly Harm[] = ['leaderless', 'refusingWrites', 'underReplicated']

/**
 * `out`: brokers that do not serve, although ISRs may still name them. `hidden`: brokers that kdr has not seen to serve. Returns null if nothing is
 * wrong, undefined if too little is known.
 */
const harmOf = (row: PartitionRow, table: PartitionTable, out: ReadonlySet<number>, hidden: ReadonlySet<number>): Harm | null | undefined => {
  // Metadata names no leader if that broker lacks the listener through which kdr asked.
  if (row.leader < 0 && row.isr.some((id) => hidden.has(id))) return undefined
  if (row.leader < 0 || out.has(row.leader)) return 'leaderless'
  const isr = row.isr.filter((id) => !out.has(id)).length
  const minIsr = minIsrOf(table, row)
  if (minIsr.known && isr < minIsr.value) return 'refusingWrites'
  if (!minIsr.known && isr < row.replicas.length) return undefined
  if (isr < row.replicas.length) return 'underReplicated'
  return hidden.has(row.leader) ? undefined : null
}

const count = (number: number, one: string, many: string): readonly string[] => (number === 0 ? [] : [`${number} ${number === 1 ? one : many}`])

const sentence = (harmed: ReadonlyMap<Harm, number>, topics: readonly string[], total: number, blind: number): string => {
  const words = [
    ...count(harmed.get('leaderless') ?? 0, 'has no leader that clients reach', 'have no leader that clients reach'),
    ...count(harmed.get('refusingWrites') ?? 0, 'refuses writes with acks=all', 'refuse writes with acks=all'),
    ...count(harmed.get('underReplicated') ?? 0, 'lacks replicas', 'lack replicas'),
    ...count(blind, 'has an unknown state', 'have an unknown state'),
  ]
  return `of ${total} partitions, ${words.join(', ')}${topics.length > 0 ? `; topics: ${few(topics)}` : ''}`
}

/** Leaders and ISRs are only a part of what clients need. Of all problems, only a quorum that lacks a spare node costs them nothing. */
const isHarmless = ({ verdict, incidents }: Judged): boolean =>
  verdict === 'healthy' || (verdict === 'at-risk' && incidents.every((each) => each.layer === 'quorum' && each.verdict === 'at-risk'))

type Judged = Pick<Diagnosis, 'verdict' | 'incidents'>

/** No partition lacks a leader or a replica. */
const withoutHarm = (partitions: number, diagnosis: Judged): Pick<Impact, 'level' | 'text'> => {
  const evidence = examined(partitions, 'partition')
  if (evidence === null)
    return isHarmless(diagnosis)
      ? { level: 'not checked', text: 'not checked: the cluster has no partitions' }
      : { level: 'unknown', text: 'not known: kdr found no partition' }
  const whole = partitions === 1 ? 'the partition has a leader and every replica' : `all ${describeEvidence(evidence)} have a leader and every replica`
  if (isHarmless(diagnosis)) return { level: claim('no impact', evidence), text: `none: ${whole}` }
  return { level: 'unknown', text: `not known: ${whole}, but that does not show that clients work` }
}

/** Pure; errors: none. A partition counts once, by its worst problem. */
export const impactOf = (survey: Survey, diagnosis: Judged): Impact => {
  const ids = survey.brokers.known ? survey.brokers.value.map(({ id }) => id) : []
  const status = new Map(ids.map((id) => [id, brokerStatus(survey, id).status]))
  if (ids.length > 0 && [...status.values()].every((each) => each === 'down' || each === 'hung'))
    return uncounted('affected', 'no broker is up: clients cannot reach any partition')
  if (!survey.partitions.known) return uncounted('unknown', `not known: ${survey.partitions.why}`)
  const table = survey.partitions.value
  const out = new Set(ids.filter((id) => outOfService(survey, id)))
  const unreached = new Set(
    (survey.brokers.known ? survey.brokers.value : []).flatMap(({ id, advertised }) => (advertised?.known === true && !advertised.value ? [id] : [])),
  )
  const hidden = new Set(ids.filter((id) => status.get(id) !== 'up' && !out.has(id)))
  const harmed = new Map<Harm, number>()
  const topics = new Map<string, Harm>()
  let blind = 0
  for (const row of table.rows()) {
    const harm = unreached.has(row.leader) ? 'leaderless' : harmOf(row, table, out, hidden)
    if (harm === undefined) blind += 1
    if (harm === undefined || harm === null) continue
    harmed.set(harm, (harmed.get(harm) ?? 0) + 1)
    const worst = topics.get(row.topic)
    if (worst === undefined || WORST_FIRST.indexOf(harm) < WORST_FIRST.indexOf(worst)) topics.set(row.topic, harm)
  }
  const named = WORST_FIRST.flatMap((harm) => [...topics].flatMap(([topic, worst]) => (worst === harm ? [topic] : [])))
  const level = harmed.size > 0 ? 'affected' : 'unknown'
  return {
    ...(harmed.size + blind === 0 ? withoutHarm(table.size, diagnosis) : { level, text: sentence(harmed, named, table.size, blind) }),
    leaderless: harmed.get('leaderless') ?? 0,
    refusingWrites: harmed.get('refusingWrites') ?? 0,
    underReplicated: harmed.get('underReplicated') ?? 0,
    topics: named,
  }
}
