// Finds the runbook that fits, with the first-match table of kafka-operations.md and one survey. A row that cannot be decided ends the
// match with `unknown` and names what could not be read. `healthy` needs every row to be known false.

import { LOOK } from '../../engine/guarding.ts'
import { type Diagnosis, type Evidence, type Incident, LAYERS } from '../../model/diagnosis.ts'
import { claim, examined } from '../../model/evidence.ts'
import type { Known } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import { adviceFor, warningsFor } from './advice.ts'
import { speaksAgainst, speaksFor } from './evidence.ts'
import { type Answer, type Context, type Facts, factsOf, type TableRow } from './rows.ts'
import type { Table } from './table.ts'

interface Asked {
  readonly row: TableRow
  readonly answer: Answer
}

const MIGRATION = {
  doNot: ['do not restart, stop or reconfigure anything: a ZooKeeper-to-KRaft migration is running; finish it or roll it back first'],
  instead: 'finish the migration or roll it back with its own procedure, then run kdr diagnose again',
}

const LOOK_AGAIN = 'do not restart, stop or delete anything because of this diagnosis: run kdr diagnose again from another machine'

const unknownBecause = (
  because: string,
  facts: Facts,
  evidence: readonly Evidence[],
  { doNot, instead }: Pick<Diagnosis, 'doNot' | 'instead'> = { doNot: [LOOK_AGAIN], instead: hintOf(facts.survey) },
): Diagnosis => ({
  verdict: 'unknown',
  brokers: [...facts.status].filter(([, seen]) => seen.status !== 'up').map(([id]) => id),
  because,
  evidence,
  compound: [],
  incidents: [],
  notSeen: [because],
  doNot,
  next: [],
  instead,
})

/** How to make the missing information readable: the first hint of the port that failed, or else where to look. */
const hintOf = ({ members, brokers, coordination, partitions, clusterId, registry, connect, transactions }: Survey): string => {
  const ofBrokers = brokers.known ? brokers.value.flatMap(({ reachable, registered, logDirs }) => [reachable, registered, logDirs]) : []
  const ofRegistry = registry.known && registry.value !== null ? [...registry.value.instances.map(({ reads }) => reads), registry.value.leader] : []
  const seen = [members, brokers, coordination, partitions, clusterId, ...ofBrokers, registry, ...ofRegistry, connect, transactions]
  return seen.flatMap((each) => (each.known ? [] : [each.hint])).find((hint) => hint !== undefined) ?? LOOK
}

/** Why kdr cannot judge anything; null: it can. */
const blindness = (facts: Facts, { rows }: Table): string | null => {
  const { survey } = facts
  if (!survey.brokers.known) {
    const unread = survey.members.known ? 'the brokers could not be read' : 'neither the platform nor the brokers could be read'
    return `nothing to judge by: ${unread} (${survey.brokers.why})`
  }
  // A lost disk does not show whose it was. But kdr can still see that all disks are lost.
  if (facts.ids.length === 0 && facts.absent.length === 0 && !rows.some((row) => row.everything === true && row.ask(facts).holds === true))
    return 'nothing to judge by: kdr found no broker'
  return survey.members.known ? null : `the platform could not be read: ${survey.members.why}`
}

const migrationOf = (survey: Survey): Known<boolean> | null =>
  survey.coordination.known && survey.coordination.value.kind === 'zookeeper' ? survey.coordination.value.migrating : null

const ascending = (brokers: readonly number[]): readonly number[] => [...brokers].sort((a, b) => a - b)

const incidentOf = ({ row, answer }: Asked, survey: Survey, table: Table): Incident => ({
  layer: row.layer,
  verdict: row.verdict,
  brokers: ascending(answer.brokers),
  because: answer.because,
  ...adviceFor(row, answer, survey, table),
})

/** In order of dependency. In each layer the first row that holds counts. */
const compoundOf = (asked: readonly Asked[], match: Asked): readonly Asked[] =>
  LAYERS.flatMap((layer) => {
    const speaker = match.row.layer === layer ? match : asked.find((each) => each.row.layer === layer && each.answer.holds === true)
    return speaker === undefined ? [] : [speaker]
  })

/** The evidence: first that of the match, then what speaks for and against each other candidate. */
const evidenceOf = (asked: readonly Asked[], match: Asked): readonly Evidence[] => {
  const all = [match, ...asked.filter((each) => each !== match)].flatMap(({ answer }) => answer.evidence)
  return all.filter((item, at) => all.findIndex((other) => JSON.stringify(other) === JSON.stringify(item)) === at)
}

/** The quorum needs a repair by hand. Until then, no other recovery may run. */
const isBlocking = ({ layer, verdict, next }: Incident): boolean => layer === 'quorum' && verdict !== 'at-risk' && next.length === 0

/** The recovery of a lost quorum also starts its brokers, so they need no second command. */
const withOneCommand = (incidents: readonly Incident[]): readonly Incident[] => {
  const quorum = incidents.find(({ layer, verdict }) => layer === 'quorum' && verdict !== 'at-risk')
  if (quorum === undefined) return incidents
  const instead = isBlocking(quorum)
    ? 'start no broker before the quorum has its metadata again'
    : `kdr ${quorum.next.slice(0, 2).join(' ')} also starts these brokers`
  // A complete loss builds the quorum again too, so it waits for no repair by hand.
  const waits = ({ layer, verdict, next }: Incident): boolean => layer === 'brokers' && next.length > 0 && !(verdict === 'complete-loss' && isBlocking(quorum))
  return incidents.map((each) => (waits(each) ? { ...each, next: [], instead } : each))
}

const openIn = (asked: readonly Asked[]): readonly string[] => [
  ...new Set(asked.flatMap(({ answer: { holds, because, open } }) => (holds === null ? [because] : open === undefined ? [] : [open]))),
]

const found = (match: Asked, asked: readonly Asked[], survey: Survey, table: Table): Diagnosis => {
  const together = compoundOf(asked, match)
  const incidents = withOneCommand(together.map((each) => incidentOf(each, survey, table)))
  // The layer on which the others depend comes first, even if another row matched first.
  const first = incidents.find(({ next }) => next.length > 0)
  const own = incidentOf(match, survey, table)
  return {
    ...own,
    evidence: evidenceOf(asked, match),
    compound: together.map(({ row }) => row.verdict),
    incidents,
    notSeen: openIn(asked),
    doNot: [...new Set([match, ...together].flatMap(({ row, answer }) => warningsFor(row, answer)))],
    next: own.instead !== null && (match.answer.final === true || match.row.everything === true || isBlocking(own)) ? [] : (first?.next ?? []),
    instead: own.instead,
  }
}

const healthyWords = (brokers: number, partitions: number): string => {
  const up = brokers === 1 ? 'the broker is up' : `all ${brokers} brokers are up`
  return `${up}, there is a quorum, and ${partitions === 0 ? 'the cluster has no partitions yet' : 'every partition has its full ISR'}`
}

/** No row holds. That alone is no good news: every broker must have been seen to serve, and the partitions must have been read. */
const healthyOf = (facts: Facts, denied: readonly Evidence[], notSeen: readonly string[]): Diagnosis => {
  const { partitions } = facts.survey
  const statuses = [...facts.status.values()]
  const other = statuses.find(({ status }) => status !== 'up')
  if (other !== undefined) return unknownBecause(`not known: ${other.because}`, facts, denied)
  if (!partitions.known) return unknownBecause(`not known: the partitions: ${partitions.why}`, facts, denied)
  const up = examined(statuses.length, 'broker')
  if (up === null) return unknownBecause('nothing to judge by: kdr found no broker', facts, denied)
  return {
    verdict: claim('healthy', up),
    brokers: [],
    because: healthyWords(up.count, partitions.value.size),
    evidence: denied.map((item) => speaksFor('healthy', item.what, item.source)),
    compound: [],
    incidents: [],
    notSeen,
    doNot: [],
    next: [],
    instead: null,
  }
}

/** Pure; errors: none. Source of the table: kafka-operations.md §1. */
export const diagnoseBy =
  (table: Table) =>
  (survey: Survey, context: Context = {}): Diagnosis => {
    const facts = factsOf(survey, context)
    const blind = blindness(facts, table)
    if (blind !== null) return unknownBecause(blind, facts, [])
    const migrating = migrationOf(survey)
    if (migrating?.known === true && migrating.value) {
      const why = 'a ZooKeeper-to-KRaft migration is running (KIP-866): kdr does not change such clusters'
      return unknownBecause(why, facts, [speaksFor('unknown', why, migrating.by)], MIGRATION)
    }
    const asked = table.rows.map((row): Asked => ({ row, answer: row.ask(facts) }))
    const quorumHeld = table.rows.findLast(({ layer, serves }) => layer === 'quorum' && serves !== true)
    const denied: Evidence[] = []
    for (const each of asked) {
      const { row, answer } = each
      if (answer.holds === true) return found(each, asked, survey, table)
      if (answer.holds === null)
        return unknownBecause(`not known: ${answer.because}`, facts, [...denied, speaksAgainst('healthy', `not known: ${answer.because}`, row.verdict)])
      denied.push(...answer.evidence)
      if (row === quorumHeld && migrating !== null && !migrating.known)
        return unknownBecause(`not known: whether a migration to KRaft is running (${migrating.why})`, facts, denied)
    }
    return healthyOf(facts, denied, openIn(asked))
  }
