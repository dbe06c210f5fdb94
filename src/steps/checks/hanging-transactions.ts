// Looks for transactions that will never end, because their markers were lost while a partition had no leader, or in an
// election. Consumers with read_committed wait for them forever, without an error.
import { inspect, type Task } from '../../engine/task.ts'
import {
  describeHangingTransactions,
  isSameTransaction,
  listHangingTransactions,
  listProvenHanging,
} from '../../judgement/diagnosis/hanging-transactions.ts'
import { findLack } from '../../model/capabilities.ts'
import { explainUnread } from '../../model/facts.ts'
import { isUnknownBecause, valueForDisplay } from '../../model/known.ts'
import type { OpenTransaction, Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { seconds } from '../../units.ts'

const TRANSACTION_RECHECK_DELAY_MS = seconds(2)

/**
 * Returns a later survey, and those of the `suspects` that still hang in it. Partitions and coordinators answer at
 * slightly different moments, so a transaction that ends in between looks like a hanging one.
 */
export const confirmHangingTransactions = async (
  { clock }: ReadWorld,
  suspects: readonly OpenTransaction[],
  survey: () => Promise<Survey>,
): Promise<{ readonly now: Survey; readonly hanging: readonly OpenTransaction[] }> => {
  await clock.sleep(TRANSACTION_RECHECK_DELAY_MS)
  const now = await survey()
  const proven = now.transactions.known ? listProvenHanging(now.transactions.value) : []
  return { now, hanging: proven.filter((each) => suspects.some((one) => isSameTransaction(each, one))) }
}

/** Returns the answer `unknown` for a transaction that may hang, but whose coordinator kdr cannot ask. */
export const describeUnclear = ({ producerId, partition }: Pick<OpenTransaction, 'producerId' | 'partition'>) => ({
  unknown:
    `kdr cannot tell whether the transaction of producer ${producerId} on ${partition} hangs: ` +
    'its coordinator may be down, or hide it from kdr',
  hint: 'with every broker up, run kafka-transactions find-hanging as a user that may describe all transactional ids',
})

/**
 * Builds the check that fails a recovery if a transaction is proven to hang. Its repair is a recovery of its own, so the
 * check comes last, when this run has nothing else to do. A transaction that is only open fails nothing.
 */
export const checkHangingTransactions = (): Task =>
  inspect<{ readonly brokers: readonly number[] }>({
    id: 'look-for-hanging',
    title: 'Look for hanging transactions',
    why: 'If a transaction marker is lost, read_committed consumers cannot read past that transaction (KAFKA-20734).',
    budget: { expected: seconds(5), scalesWithCluster: true },
    resolve: async (world) => {
      const survey = () => world.survey(['brokers', 'partitions', 'transactions'])
      const first = await survey()
      // A dry run has one survey for all tasks, which may lack the transactions.
      if (isProjected(first) || isUnknownBecause(first.transactions, 'not-asked'))
        return { nothing: 'kdr looks for hanging transactions once the brokers are back' }
      const lack = findLack(first, 'transactions')
      if (!first.transactions.known && lack !== null) return { nothing: `not checked: ${lack}` }

      const suspects = first.transactions.known ? listProvenHanging(first.transactions.value) : []
      const { now, hanging } =
        suspects.length === 0 ? { now: first, hanging: [] } : await confirmHangingTransactions(world, suspects, survey)
      if (!now.transactions.known) return { ...explainUnread(now, 'transactions'), mayContinue: true }
      if (hanging.length > 0) return { blocked: describeHangingTransactions(hanging), secondFailure: true }

      const unclear = listHangingTransactions(now.transactions.value).find(({ hangs }) => hangs === 'unclear')
      if (unclear !== undefined) return { ...describeUnclear(unclear), mayContinue: true }
      return { target: { brokers: valueForDisplay(now.brokers, []).map(({ id }) => id) } }
    },
    preview: ({ brokers }, commands) => ({
      sentence: 'look for transactions that no coordinator will end',
      commands: brokers
        .slice(0, 5)
        .map((id) => commands.kafka('kafka-transactions', ['find-hanging', '--broker-id', `${id}`])),
    }),
    isRoutine: () => true,
    summary: () => 'no transaction hangs',
  })
