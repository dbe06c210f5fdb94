// Finds transactions that will never end: they are open on a partition, but their coordinator does not list that
// partition. This happens when an unclean election loses a transaction marker (KIP-704, KAFKA-20716), or when a
// coordinator drops the marker for a partition without a leader (KAFKA-20734). Consumers with read_committed cannot
// read past them.

import type { OpenTransaction } from '../../model/survey.ts'

/** States in which the coordinator will still end the transaction (TransactionState). */
const ACTIVE_TRANSACTION_STATES: ReadonlySet<string> = new Set([
  'Ongoing',
  'PrepareCommit',
  'PrepareAbort',
  'PrepareEpochFence',
])

/**
 * Lists the hanging transactions, by the same rule as Kafka's TransactionsCommand.filterHangingTransactions. The list
 * includes the `unclear` ones, whose coordinator kdr may lack the permission to ask. If `hangs` is not set, the
 * state at the coordinator alone decides.
 */
export const listHangingTransactions = (transactions: readonly OpenTransaction[]): readonly OpenTransaction[] =>
  transactions.filter(({ hangs, state }) =>
    hangs === undefined ? state === null || !ACTIVE_TRANSACTION_STATES.has(state) : hangs !== false,
  )

/** Lists the transactions that certainly hang. It omits those whose coordinator kdr may lack the permission to ask. */
export const listProvenHanging = (transactions: readonly OpenTransaction[]): readonly OpenTransaction[] =>
  listHangingTransactions(transactions).filter(({ hangs }) => hangs !== 'unclear')

type TransactionIdentity = Pick<OpenTransaction, 'partition' | 'producerId' | 'openSince'>

export const isSameTransaction = (a: TransactionIdentity, b: TransactionIdentity): boolean =>
  a.partition === b.partition && a.producerId === b.producerId && a.openSince === b.openSince

export const describeHangingTransactions = ([one, ...others]: readonly Omit<OpenTransaction, 'state'>[]): string => {
  const first = `a transaction of producer ${one?.producerId} hangs on ${one?.partition} since offset ${one?.openSince}`
  const more = others.length > 0 ? `, and ${others.length} more hang` : ''
  return `${first}${more}: read_committed consumers cannot read past it`
}
