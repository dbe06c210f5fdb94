// A row of the diagnosis table is a pure question to a survey, answered with yes, no, or not known. Each scenario has its own rows, and
// `table.ts` puts them in order.

import type { Evidence, Layer, Problem } from '../../model/diagnosis.ts'
import type { Evidence as Examined } from '../../model/evidence.ts'
import type { Source } from '../../model/known.ts'
import type { Member, Role } from '../../model/member.ts'
import { type Survey, unmatchedBrokers, type Verdict } from '../../model/survey.ts'
import { failed, notChecked, type Outcome, passed } from '../health/check.ts'
import { absentOf } from './absent.ts'
import { speaksAgainst, speaksFor } from './evidence.ts'
import type { BrokerStatus } from './status.ts'
import { brokerStatus, nobodyRuns } from './status.ts'

/** `holds` null: too little is known, and `because` names what is missing. */
export interface Answer {
  readonly holds: boolean | null
  readonly because: string
  readonly evidence: readonly Evidence[]
  /** What a no leaves open. */
  readonly open?: string
  /** What a no rests on, where a check reports it as PASS; null: there was nothing to examine. */
  readonly examined?: Examined | null
  /** The brokers that the answer is about. */
  readonly brokers: readonly number[]
  /** The metadata is lost for good: there is no command to run. */
  readonly final?: boolean
  /** Id of the scenario that repairs this case, if it is not the row's own scenario. */
  readonly scenario?: string
  /** What to do by hand if no scenario repairs the case, or before one does. There is no next command then. */
  readonly advice?: string
  /** The command to run after that: arguments after `kdr`. */
  readonly command?: readonly string[]
  /** What not to do in this case, instead of the row's own list. */
  readonly doNot?: readonly string[]
}

/** One question to a survey, and what a yes means. */
export interface Row {
  readonly layer: Layer
  readonly verdict: Problem
  /** Clients still work: this row comes after the rows where they do not. */
  readonly serves?: true
  /** Every disk is lost. This also holds if no broker ids are known any more and nothing can start. */
  readonly everything?: true
  /** What not to do while the row holds. */
  readonly doNot: readonly string[]
  readonly ask: (facts: Facts) => Answer
}

/** A row in its place in the table, with the scenario that repairs it. */
export interface TableRow extends Row {
  /** Id of the scenario that repairs the problem; null: none, and `instead` says what to do. */
  readonly scenario: string | null
  readonly instead?: string
}

export interface Context {
  /** cluster.id of the last snapshot or of the configuration; null or omitted: none. */
  readonly expectedClusterId?: string | null
}

/** Facts that several rows need, computed once. */
export interface Facts {
  readonly survey: Survey
  readonly context: Context
  readonly ids: readonly number[]
  readonly status: ReadonlyMap<number, BrokerStatus>
  /** Brokers that still have replicas but no node. */
  readonly nodeless: readonly number[]
  /** Nodes that run a broker with an unknown id. Each may be a broker that is missing in `ids`. */
  readonly unmatched: readonly string[]
  /** Broker nodes that do not run and whose disks kdr has not looked at, so their broker ids are not known. */
  readonly absent: readonly string[]
}

export const factsOf = (survey: Survey, context: Context): Facts => {
  const brokers = survey.brokers.known ? survey.brokers.value : []
  return {
    survey,
    context,
    ids: brokers.map((broker) => broker.id),
    status: new Map(brokers.map((broker) => [broker.id, brokerStatus(survey, broker.id)])),
    nodeless: brokers.map(({ id }) => id).filter((id) => nobodyRuns(survey, id)),
    unmatched: unmatchedBrokers(survey),
    absent: absentOf(membersWith(survey, 'broker') ?? []),
  }
}

export const membersWith = (survey: Survey, role: Role): readonly Member[] | null =>
  survey.members.known ? survey.members.value.filter((member) => member.roles.includes(role)) : null

export const holds = (verdict: Verdict, because: string, source: Source, brokers: readonly number[] = []): Answer => ({
  holds: true,
  because,
  evidence: [speaksFor(verdict, because, source)],
  brokers,
})
export const fails = (verdict: Verdict, because: string, source: Source): Answer => ({
  holds: false,
  because,
  evidence: [speaksAgainst(verdict, because, source)],
  brokers: [],
})
export const unseen = (because: string): Answer => ({ holds: null, because, evidence: [], brokers: [] })

/** What not to do while the row holds: no further broker may go down. */
export const NO_SPARE = 'do not restart a broker: the cluster has no redundancy left'

/** Another row answers this case: this one neither holds nor speaks against it. */
export const beside: Answer = { holds: false, because: '', evidence: [], brokers: [] }

/** The answer of a row as the outcome of a check. */
export const outcomeOf = ({ holds: isBroken, because, examined = null }: Answer): Outcome => {
  if (isBroken === null) return { result: 'UNKNOWN', detail: because }
  return isBroken ? failed(because) : passed(examined, because, notChecked(because))
}
