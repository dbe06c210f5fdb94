// The rule for reads that a broker has not answered. It reads nothing: `gate.ts` applies it.
//
// A late read is a debt, which holds back the reads that would wait for the same thing. Its own answer ends it, and so
// does the evidence of `evidence.ts`. Without either, backups ask again after 10 min and after 1 h, and a recovery asks
// once. Each try that hangs is a further debt, up to the limits of threads.
import { formatPartition } from '../../../model/partitions.ts'
import { formatUtcTime, hours, type Instant, minutes } from '../../../units.ts'
import { type Debt, getDebtAge, hasLiveWaiter, type OverdueDebt } from './debts.ts'
import type { StallView } from './evidence.ts'
import { ALL_LOGS, type BlockingRequest } from './requests.ts'

/** The printed jobs are `minutely` and `backup`. The others are an operator's commands. */
export type GateRole = 'minutely' | 'backup' | 'recovery' | 'inspection'

/** The debts of one broker's disks, or those of the cluster's ZooKeeper. */
export interface BrokerDebts {
  /** Each of them may hold a thread, also one that has lapsed. */
  readonly all: readonly OverdueDebt[]
  readonly open: readonly (OverdueDebt & { readonly stall?: StallView })[]
}

/** When backups ask again, counted from the first hang. */
const RETRY_DELAYS_MS = [minutes(10), hours(1)]
const DEFAULT_IO_THREADS = 8
const MAX_OPERATOR_THREADS = 2
/** A broker closes a connection on which it has not answered for this long (connections.max.idle.ms). */
const IDLE_CONNECTION_MS = minutes(10)

export const isOperatorRole = (role: GateRole): boolean => role === 'recovery' || role === 'inspection'

/** Whether a process would still receive the answer. Its silence then shows that the outage lasts. */
export const isDebtHeard = (debt: Debt): boolean => hasLiveWaiter(debt) && getDebtAge(debt) < IDLE_CONNECTION_MS

/** Whether the read has hung after an earlier debt had lapsed. Evidence of that sort then no longer counts. */
export const hasEvidenceMisled = ({ all }: BrokerDebts, { sentAt }: Debt): boolean =>
  all.some(({ lapsedAt }) => lapsedAt !== undefined && lapsedAt <= sentAt)

/** Counts the threads that this role may still block. An operator's commands never take a broker's last one. */
const countFreeThreads = ({ all }: BrokerDebts, role: GateRole): number => {
  const threads = all.find(({ marks }) => marks.threads)?.marks.threads ?? DEFAULT_IO_THREADS
  const half = Math.max(1, Math.floor(threads / 2))
  return isOperatorRole(role)
    ? Math.min(half + MAX_OPERATOR_THREADS, threads - 1) - all.length
    : half - all.filter(({ isOperators }) => !isOperators).length
}

/** Lists the open debts that hold a read back. */
export const listHoldingDebts = (debts: BrokerDebts, request: BlockingRequest, role: GateRole) => {
  const free = countFreeThreads(debts, role)
  const names = request.partitions?.map(formatPartition) ?? []
  // After a second hang, a log may no longer be tried just because kdr does not know its directory.
  const needsProof = free <= 0 || debts.open.filter(({ marks }) => marks.suspects.length > 0).length > 1

  return debts.open.filter(({ kind, request: name, subject, marks, stall }) => {
    if (request.kind === 'zookeeper') return true
    if (request.kind === 'partition') {
      // Beside a stalled disk, such a read is usually answered. It is the one that shows growth.
      if (kind !== 'partition' && free > 0) return false
      return (kind === 'partition' && free < 0) || !new Set(names).isDisjointFrom(new Set(marks.suspects))
    }
    if (free < 0 || request.subject === ALL_LOGS) return true
    if (request.partitions === undefined) return free === 0 || (name === request.name && subject === undefined)
    // Only backups and recoveries need the other disks enough to risk a thread for them.
    if (role === 'minutely' || role === 'inspection' || stall === undefined) return true
    return names.some((each) => stall.isStalled(each) || (needsProof && !stall.isSound(each)))
  })
}

/** Returns when backups ask again, or null if they do not. */
export const findNextTry = (debts: BrokerDebts): Instant | null => {
  const times = debts.open.map(({ sentAt }) => sentAt)
  const [first, last] = [Math.min(...times), Math.max(...times)]
  const next = RETRY_DELAYS_MS.map((delay) => first + delay).find((time) => time > last)
  return next !== undefined && countFreeThreads(debts, 'backup') > 0 ? next : null
}

const mayOperatorAsk = (debts: BrokerDebts): boolean =>
  countFreeThreads(debts, 'recovery') > 0 &&
  debts.all.filter(({ isOperators }) => isOperators).length < MAX_OPERATOR_THREADS

/** Whether a command that began at `startedAt` may send a read that is held back. */
export const mayAskAgain = (debts: BrokerDebts, role: GateRole, startedAt: Instant): boolean => {
  if (debts.open.some(isDebtHeard)) return false
  if (role === 'backup') return Date.now() >= (findNextTry(debts) ?? Number.POSITIVE_INFINITY)
  return role === 'recovery' && mayOperatorAsk(debts) && debts.open.every(({ sentAt }) => sentAt < startedAt)
}

/** Says when kdr asks again, or how to make it ask. `place` is where the debts are kept. */
export const describeNextTry = (debts: BrokerDebts, place: string): string => {
  const next = findNextTry(debts)
  if (next === null)
    return `Backups no longer ask, because each try blocks a thread. To make kdr ask after the outage, delete ${place}`
  const when = next > Date.now() ? `Backups ask again from ${formatUtcTime(next)} on` : 'The next backup asks again'
  return mayOperatorAsk(debts) ? `${when}, and a recovery or restore asks once at its start` : when
}

/**
 * Returns what is left of a debt after the broker has answered another read, or null if that was the same read. Other
 * answers can mislead: one may come from the page cache, and a broker needs no ZooKeeper to say that a topic is unknown.
 */
export const applyAnswer = (debts: BrokerDebts, debt: OverdueDebt, answered: BlockingRequest): OverdueDebt | null => {
  if (answered.kind === 'partition' && debt.kind !== 'partition') return debt
  const coversAll = answered.kind === 'zookeeper' || answered.subject === ALL_LOGS
  const names = new Set(answered.partitions?.map(formatPartition))
  const { suspects } = debt.marks
  const left = coversAll ? [] : suspects.filter((name) => !names.has(name))
  const isSame = debt.request === answered.name && (debt.subject === answered.subject || answered.subject === ALL_LOGS)

  if (isSame && (left.length === 0 || answered.partitions === undefined)) return null
  if (hasEvidenceMisled(debts, debt) && debt.request !== answered.name) return debt
  if (debt.lapsedAt !== undefined || (!coversAll && left.length === suspects.length)) return debt
  return left.length === 0 ? { ...debt, lapsedAt: Date.now() } : { ...debt, marks: { ...debt.marks, suspects: left } }
}
