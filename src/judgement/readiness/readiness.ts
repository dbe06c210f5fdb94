// All readiness checks, and what they say together: what would hurt if disaster struck now, the worst first.
import { type GoodNews, plain } from '../../model/evidence.ts'
import { type Check, type Facts, SEVERITIES, type Severity } from './check.ts'
import { CLUSTER_CHECKS } from './cluster.ts'
import { PLACEMENT_CHECKS } from './placement.ts'
import { PLATFORM_CHECKS } from './platform.ts'
import { REHEARSED_CHECKS } from './rehearsed.ts'
import { TOPIC_CHECKS } from './topics.ts'

const CHECKS: readonly Check[] = [...CLUSTER_CHECKS, ...TOPIC_CHECKS, ...PLACEMENT_CHECKS, ...PLATFORM_CHECKS, ...REHEARSED_CHECKS]
export const CHECK_IDS: readonly string[] = CHECKS.map(({ id }) => id)

export interface Judged {
  readonly id: string
  readonly title: string
  readonly result: GoodNews<'PASS'> | 'FAIL' | 'UNKNOWN'
  /** What it would cost, or what is not known. */
  readonly severity: Severity
  readonly evidence: string
  /** null where nothing has to change. */
  readonly fix: string | null
  readonly commands: readonly string[]
  /** The configuration accepts it, so that it decides nothing. */
  readonly accepted: boolean
}

const RANK = { FAIL: 0, UNKNOWN: 1, PASS: 2 } as const

const order = (a: Judged, b: Judged): number =>
  Number(a.accepted) - Number(b.accepted) ||
  Number(a.result === 'PASS') - Number(b.result === 'PASS') ||
  SEVERITIES.indexOf(a.severity) - SEVERITIES.indexOf(b.severity) ||
  RANK[plain(a.result)] - RANK[plain(b.result)]

/** By severity, and what passed at the end. Checks that do not apply are left out. */
export const judgeReadiness = (facts: Facts, accepted: readonly string[]): readonly Judged[] =>
  CHECKS.flatMap(({ id, title, severity, ask }): Judged[] => {
    const answer = ask(facts)
    if (answer === null) return []
    if (!('fix' in answer)) return [{ id, title, severity, ...answer, fix: null, commands: [], accepted: false }]
    return [{ id, title, ...answer, severity: answer.severity ?? severity, accepted: accepted.includes(id) }]
  }).sort(order)

/** Whether anything above `low` was found, or else could not be told. */
export const outcomeOf = (judged: readonly Judged[]): 'ready' | 'findings' | 'unknown' => {
  const important = judged.filter(({ severity, accepted }) => severity !== 'low' && !accepted)
  if (important.some(({ result }) => result === 'FAIL')) return 'findings'
  return important.some(({ result }) => result === 'UNKNOWN') ? 'unknown' : 'ready'
}
