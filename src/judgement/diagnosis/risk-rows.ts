// The diagnosis row for a cluster whose brokers are all up but whose clients cannot work: an advertised address that does not answer, a
// failed log directory, partitions that refuse writes or lag, or hanging transactions.

import type { Refusal } from '../../engine/step.ts'
import { OFFSETS_TOPIC } from '../../model/groups.ts'
import { isKnownFalse } from '../../model/known.ts'
import type { PartitionRow, PartitionTable } from '../../model/partitions.ts'
import { minIsrOf, partitionName } from '../../model/partitions.ts'
import { shellWord } from '../../model/shell-word.ts'
import type { Broker, Survey } from '../../model/survey.ts'
import { NOT_ASKED } from '../../survey/looking.ts'
import { stopGuards } from '../guards/guards.ts'
import { failedDirsOf } from '../health/failed-dirs.ts'
import { hangingTransactions } from '../health/transactions.ts'
import { few } from './evidence.ts'
import { type Answer, beside, type Facts, fails, holds, NO_SPARE, type TableRow, unseen } from './rows.ts'

const AT_RISK = 'at-risk'

const ascending = (ids: Iterable<number>): readonly number[] => [...new Set(ids)].sort((a, b) => a - b)

const brokersOf = ({ survey }: Facts): readonly Broker[] => (survey.brokers.known ? survey.brokers.value : [])

/** The restart that repairs the problem, after `first` if that is still to do. If a guard would refuse the restart, the advice names the guard's reason instead. */
const restartOf = (now: Survey, id: number, first: string | null): Pick<Answer, 'advice' | 'command' | 'scenario'> => {
  const refusal = stopGuards<{ readonly broker: number }>().reduce<Refusal | null>((found, guard) => found ?? guard.check(now, { broker: id }), null)
  const lead = first === null ? '' : `${first}, then `
  if (refusal !== null) {
    const protects = refusal.protects.length > 0 ? `, or give ${few(refusal.protects)} another replica first` : ''
    return { advice: `${lead}restart broker ${id} by hand when clients can work without it (${refusal.guard}: ${refusal.because})${protects}` }
  }
  return first === null
    ? { scenario: 'single-broker' }
    : { advice: `${lead}restart broker ${id}`, command: ['recover', 'single-broker', '--broker', String(id)] }
}

const NO_OTHER = 'do not restart any other broker until then'
export const NOT_BY_HAND = 'do not delete segments by hand: Kafka treats missing segments as damage, and records may be lost'

/** Clients connect to the address that a broker advertises. Its replicas fetch from other brokers, so they stay in every ISR. */
const advertisedNowhere = (facts: Facts): Answer => {
  const { survey } = facts
  const lost = brokersOf(facts).filter(({ advertised }) => advertised !== undefined && isKnownFalse(advertised))
  const ids = lost.map(({ id }) => id)
  if (lost.length > 0) {
    const led = survey.partitions.known ? Array.from(survey.partitions.value.rows()).filter(({ leader }) => ids.includes(leader)).length : null
    const words = lost.map(({ id, endpoint }) => `broker ${id} advertises ${endpoint}, where it does not answer`).join('; ')
    const because = `${words}: clients cannot reach ${led === null ? 'the partitions' : `the ${led} partitions`} that it leads`
    return {
      ...holds(AT_RISK, because, lost[0]?.advertised?.by ?? '', ids),
      ...restartOf(survey, ids[0] ?? -1, `correct advertised.listeners of broker ${few(ids)}`),
      doNot: [NO_OTHER, `do not elect preferred leaders before that: broker ${few(ids)} would lead partitions that no client can reach`],
    }
  }
  const [blind] = brokersOf(facts).filter(({ advertised }) => advertised !== undefined && !advertised.known)
  if (blind?.advertised?.known === false) return unseen(`whether clients reach broker ${blind.id}: ${blind.advertised.why}`)
  return fails(AT_RISK, 'every broker answers at its advertised address', survey.brokers.by)
}

const offlineDirs = (facts: Facts): Answer => {
  const { survey } = facts
  const failed = brokersOf(facts).flatMap(({ id }) => failedDirsOf(survey, id).map((dir) => ({ id, ...dir })))
  if (failed.length > 0) {
    const repaired = failed.filter((dir) => dir.repaired)
    const words = failed.map(({ id, path, error }) => `broker ${id} has a failed log directory, ${path} (${error})`)
    const again =
      repaired.length > 0
        ? `. ${repaired.length === failed.length ? 'It' : few(repaired.map(({ path }) => path))} can be used again, but the broker needs a restart for that (KIP-112)`
        : ''
    const full = repaired.length > 0 ? [] : failed.filter((dir) => dir.full)
    if (full.length > 0) {
      const because = `${few(words, 3)}. No room is left on ${few(full.map(({ path }) => path))}`
      const ids = ascending(full.map(({ id }) => id))
      return { ...holds(AT_RISK, because, 'DescribeLogDirs', ids), scenario: 'disk-full', doNot: [NO_OTHER, NOT_BY_HAND] }
    }
    const [first] = repaired.length > 0 ? repaired : failed
    return {
      ...holds(AT_RISK, `${few(words, 3)}${again}`, 'DescribeLogDirs', ascending((repaired.length > 0 ? repaired : failed).map(({ id }) => id))),
      ...restartOf(survey, first?.id ?? -1, repaired.length > 0 ? null : `repair or replace the disk of ${first?.path}`),
      doNot: [NO_OTHER],
    }
  }
  const [blind] = brokersOf(facts).filter(({ logDirs }) => !logDirs.known)
  if (blind?.logDirs.known === false) return unseen(`the log directories of broker ${blind.id}: ${blind.logDirs.why}`)
  return fails(AT_RISK, 'no log directory has failed', 'DescribeLogDirs')
}

/** What stops working when an internal topic takes no writes. */
const STOPS: Readonly<Record<string, string>> = {
  [OFFSETS_TOPIC]: 'consumer groups cannot join or commit',
  __transaction_state: 'transactions cannot begin or end',
  _schemas: 'no schema can be registered',
}

const consequences = (rows: readonly PartitionRow[]): string =>
  [...new Set(rows.map(({ topic }) => topic))].flatMap((topic) => (STOPS[topic] === undefined ? [] : [`; ${STOPS[topic]}`])).join('')

/** The partition has fewer replicas than min.insync.replicas: every broker is up, but it refuses every write with acks=all. */
const neverEnough = ({ survey }: Facts): Answer => {
  if (!survey.partitions.known) return unseen(`the partitions: ${survey.partitions.why}`)
  const table = survey.partitions.value
  const refusing: PartitionRow[] = []
  const blind = new Set<string>()
  for (const row of table.rows()) {
    // Here Kafka caps min.insync.replicas at the number of replicas, so a complete ISR always accepts writes.
    if (table.topic(row.topic)?.minIsrCapped === true) continue
    const minIsr = minIsrOf(table, row)
    if (!minIsr.known) blind.add(`${row.topic} (${minIsr.why})`)
    else if (row.replicas.length < minIsr.value) refusing.push(row)
  }
  const topics = [...new Set(refusing.map(({ topic }) => topic))]
  if (refusing.length > 0)
    return {
      ...holds(
        AT_RISK,
        `every broker is up, but ${refusing.length} partitions refuse every write with acks=all: ${few(topics)} has fewer replicas than its min.insync.replicas${consequences(refusing)}`,
        survey.partitions.by,
      ),
      advice: `give ${few(topics)} more replicas (kafka-reassign-partitions), or lower its min.insync.replicas (kafka-configs --alter --entity-type topics --entity-name ${shellWord(topics[0] ?? '')} --add-config min.insync.replicas=1)`,
    }
  if (blind.size > 0) return unseen(`min.insync.replicas of ${few([...blind])}`)
  return table.size === 0 ? beside : fails(AT_RISK, 'no partition has fewer replicas than its min.insync.replicas', survey.partitions.by)
}

const refuses = (table: PartitionTable, row: PartitionRow): boolean => {
  const minIsr = minIsrOf(table, row)
  return row.leader < 0 || (minIsr.known && row.isr.length < minIsr.value)
}

/** Replicas lag or have no leader. A restart does not help. */
const replicasBehind = ({ survey }: Facts): Answer => {
  if (!survey.partitions.known) return unseen(`the partitions: ${survey.partitions.why}`)
  const table = survey.partitions.value
  const behind = Array.from(table.rows()).filter(({ replicas, isr, leader }) => leader < 0 || replicas.some((id) => !isr.includes(id)))
  if (table.size === 0) return beside
  if (behind.length === 0) return fails(AT_RISK, `all ${table.size} partitions have a leader and their full ISR`, survey.partitions.by)
  const leaderless = behind.filter(({ leader }) => leader < 0).length
  const because = `every broker is up, but ${behind.length} partitions are under-replicated${leaderless > 0 ? `, ${leaderless} of them leaderless` : ''} (${few(behind.map(partitionName))})${consequences(behind.filter((row) => refuses(table, row)))}`
  return holds(AT_RISK, because, survey.partitions.by, ascending(behind.flatMap(({ replicas, isr }) => replicas.filter((id) => !isr.includes(id)))))
}

const hanging = ({ survey }: Facts): Answer => {
  const { transactions } = survey
  // Not every survey reads transactions. Then this row says nothing.
  if (!transactions.known) return transactions.why === NOT_ASKED ? beside : unseen(`hanging transactions: ${transactions.why}`)
  const all = hangingTransactions(survey)
  const [first, ...more] = all.filter(({ hangs }) => hangs !== 'unclear')
  if (first !== undefined) {
    const words = `a transaction of producer ${first.producerId} hangs on ${first.partition} since offset ${first.openSince}${more.length > 0 ? `, and ${more.length} more hang` : ''}: read_committed consumers cannot read past it`
    const at = first.partition.lastIndexOf('-')
    const place = `--topic ${shellWord(first.partition.slice(0, at))} --partition ${first.partition.slice(at + 1)} --start-offset ${first.openSince}`
    return { ...holds(AT_RISK, words, transactions.by), advice: `end it: kafka-transactions abort ${place}` }
  }
  const [unclear] = all
  if (unclear !== undefined)
    return unseen(
      `whether the transaction of producer ${unclear.producerId} on ${unclear.partition} hangs: no coordinator reports it, or kdr may not DESCRIBE its transactional id`,
    )
  return fails(AT_RISK, 'no transaction hangs', transactions.by)
}

const RISKS: readonly ((facts: Facts) => Answer)[] = [advertisedNowhere, offlineDirs, neverEnough, replicasBehind, hanging]

/** A known problem takes precedence over missing information. */
export const clientsSuffer: TableRow = {
  layer: 'brokers',
  verdict: AT_RISK,
  serves: true,
  scenario: null,
  instead: 'find out why replicas lag (disk, network, load), and let them catch up: a restart does not help',
  doNot: [NO_SPARE],
  ask: (facts) => {
    // While a broker is down, its own row reports the cause.
    if ([...facts.status.values()].some((seen) => seen.status !== 'up')) return beside
    const answers = RISKS.map((ask) => ask(facts))
    const speaker = answers.find((answer) => answer.holds === true) ?? answers.find((answer) => answer.holds === null)
    return speaker ?? { ...beside, evidence: answers.flatMap(({ evidence }) => evidence) }
  },
}
