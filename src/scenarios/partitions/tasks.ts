// Builds the tasks that repair stuck partitions, which steps.ts arranges into numbered steps. The tasks that find and
// abort hanging transactions are defined here too.

import type { Tasks } from '../../engine/outline.ts'
import { act, type Decision, decide, inspect, type Task } from '../../engine/task.ts'
import { findMissedFact } from '../../judgement/brokers/status.ts'
import {
  describeHangingTransactions,
  isSameTransaction,
  listHangingTransactions,
  listProvenHanging,
} from '../../judgement/diagnosis/hanging-transactions.ts'
import { joinTruncatedBy } from '../../judgement/findings.ts'
import { hasQuorumGuard } from '../../judgement/guards/start-stop.ts'
import { toEpochKey } from '../../judgement/loss/measure.ts'
import { listDoubtfulLoads, listUnloadableReplicas } from '../../judgement/plans/failed-coordinators.ts'
import {
  describeStallFindings,
  listDeadCleaners,
  listUncleanableReplicas,
} from '../../judgement/plans/stalled-replicas.ts'
import { kdr } from '../../model/advice.ts'
import { TOPIC_BY_COORDINATOR } from '../../model/coordinators.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import { parsePartition } from '../../model/partitions.ts'
import type { OpenTransaction } from '../../model/survey.ts'
import { confirmHangingTransactions, describeUnclear } from '../../steps/checks/hanging-transactions.ts'
import { createLossMeter, requireFullBaseline } from '../../steps/checks/loss-meter.ts'
import { recordPriorProblems } from '../../steps/checks/verify-recovery.ts'
import { requireCoordinatorsServe } from '../../steps/partitions/coordinators.ts'
import { restartDeadCleaners } from '../../steps/partitions/repair-replicas.ts'
import { repairStuckReplicas } from '../../steps/partitions/wait-for-isr.ts'
import { decideIncident } from '../../steps/polling.ts'
import { createReplicaDisks, readLeaderEpochEndOffsets } from '../../steps/replicas/replica-disks.ts'
import { isProjected, projectPart } from '../../survey/projection.ts'
import { plural, seconds } from '../../units.ts'
import type { RecoveryOptions, ScenarioSources } from '../shared/scenario.ts'
import { watchNodes, wireVerification } from '../shared/tasks.ts'
import { resolveStuckPartitions, type StuckPartitions } from './stuck.ts'

const identifyStuckPartitions = (ifNeeded?: boolean) =>
  decideIncident<StuckPartitions>({
    id: 'find-stuck',
    title: 'Find the partitions that are stuck',
    brief: true,
    why: 'kdr reads the logs of the brokers, the throttles and the open transactions. Each cause has its own repair.',
    budget: { expected: seconds(3) },
    judge: (now) => resolveStuckPartitions(now, ifNeeded),
    summary: ({ because }) => because,
  })

interface HangingTransaction extends Pick<OpenTransaction, 'partition' | 'producerId' | 'openSince'> {
  /**
   * True if the producer may have committed, and only the commit marker is lost. That is possible if the leader has
   * changed since the transaction began, or if its coordinator reports a later state or has failed to load.
   */
  readonly mayBeCommitted: boolean
}

interface TransactionAborts {
  readonly transactions: readonly HangingTransaction[]
}

/** Lists the partitions on which an abort may discard committed records. */
const listAtRisk = ({ transactions }: TransactionAborts): readonly string[] => [
  ...new Set(transactions.flatMap(({ partition, mayBeCommitted }) => (mayBeCommitted ? [partition] : []))),
]

/** The states that a coordinator reports for a producer whose last transaction is not committed. */
const UNCOMMITTED_STATES: ReadonlySet<string | null> = new Set([null, 'Empty', 'PrepareAbort', 'CompleteAbort'])

/** Builds the decision that finds the hanging transactions, and whether each of them may have been committed. */
const findHangingTransactions = (): Decision<TransactionAborts> =>
  decide<TransactionAborts>({
    id: 'find-hanging',
    title: 'Find transactions that no coordinator will end',
    isRoutine: ({ transactions }) => transactions.length === 0,
    why: 'kdr looks twice: a transaction that is just ending looks like a hanging one.',
    budget: { expected: seconds(5) },
    resolve: async (world) => {
      const first = await world.survey()
      const missed = findMissedFact(first, 'transactions')
      if (missed !== null) return missed
      // A cluster or a login that never shows transactions must still get its other repairs.
      const suspects = listProvenHanging(valueOrSafeChoice(first.transactions, []))
      if (suspects.length === 0) return { target: { transactions: [] } }
      const { now, hanging } = await confirmHangingTransactions(world, suspects, () => world.survey())
      if (!now.transactions.known) return { unknown: `the transactions could not be read: ${now.transactions.why}` }
      if (!hasFacts(now, 'brokers', 'partitions')) return explainUnread(now, 'brokers', 'partitions')

      // A coordinator that has loaded only a part of its log has forgotten transactions, which then seem to hang. Its
      // successor knows them and ends them, perhaps with a commit.
      const forgetful = listUnloadableReplicas(now).filter(
        ({ row, broker }) => row.topic === TOPIC_BY_COORDINATOR.transaction && row.leader === broker,
      )
      if (forgetful.some(({ instead }) => instead === null)) return { target: { transactions: [] } }
      const mayHaveForgotten = forgetful.length > 0 || listDoubtfulLoads(now).some(({ kind }) => kind === 'transaction')

      // Find out where the current leader epoch began, to see whether a transaction is older than its leader. That is
      // where the epoch before it ended. The epoch to ask for is -1 if the current one is the first, and -2 if it is
      // not known.
      const queries = hanging.map(({ partition }) => {
        const at = parsePartition(partition)
        return { ...at, epoch: (valueOrSafeChoice(now.partitions, null)?.find(at)?.leaderEpoch ?? -1) - 1 }
      })
      // A dry run's prediction of the cluster cannot be queried.
      const asked = isProjected(now) ? [] : queries.filter(({ epoch }) => epoch >= 0)
      const epochEnds = await readLeaderEpochEndOffsets(world, asked, 3)

      const transactions = hanging.map(({ partition, producerId, openSince, state }, at) => {
        const { epoch = -2 } = queries[at] ?? {}
        // The first leader epoch began at offset 0. If the start is not known (-1), assume that the leader has changed.
        const epochStart = epoch === -1 ? 0 : (epochEnds.get(toEpochKey(partition, epoch))?.end ?? -1)
        const mayBeCommitted =
          mayHaveForgotten || epochStart < 0 || openSince < epochStart || !UNCOMMITTED_STATES.has(state)
        return { partition, producerId, openSince, mayBeCommitted }
      })
      return { target: { transactions } }
    },
    summary: ({ transactions }) =>
      transactions.length === 0 ? 'kdr found none' : describeHangingTransactions(transactions),
  })

const describeAbort = ({ partition, producerId, openSince, mayBeCommitted }: HangingTransaction): string =>
  `${partition}: read_committed consumers skip the records of producer ${producerId} from offset ${openSince}. ` +
  (mayBeCommitted
    ? 'The producer may have committed them'
    : 'No coordinator reports a commit, and the leader has not changed since')

const abortHangingTransactions = (found: Decision<TransactionAborts>): Task => {
  const listStillOpen = (open: readonly OpenTransaction[], { transactions }: TransactionAborts) =>
    transactions.filter((each) => listHangingTransactions(open).some((one) => isSameTransaction(each, one)))
  return act<TransactionAborts>({
    id: 'abort-transactions',
    title: 'Abort hanging transactions',
    brief: true,
    why: 'read_committed consumers and the log cleaner cannot get past a transaction that never ends (KIP-664).',
    effect: 'delete',
    aspects: ['partitions', 'transactions'],
    budget: { expected: seconds(5) },
    guards: [hasQuorumGuard()],
    resolve: async (world) => {
      if (found.value().transactions.length === 0) return { nothing: 'kdr found no hanging transaction' }
      const now = await world.survey()
      if (!now.transactions.known) return { unknown: `the transactions could not be read: ${now.transactions.why}` }
      const transactions = listStillOpen(now.transactions.value, found.value())
      const proven = listProvenHanging(now.transactions.value)
      const unclear = transactions.find((each) => !proven.some((one) => isSameTransaction(each, one)))
      if (unclear !== undefined) return describeUnclear(unclear)
      return transactions.length === 0 ? { nothing: 'the transactions have ended' } : { target: { transactions } }
    },
    raiseEffect: (target) => (listAtRisk(target).length > 0 ? 'lose-data' : 'delete'),
    losses: (target) => ({
      headline: 'Consumers will lose records that their producer may have committed.',
      partitions: listAtRisk(target),
      statement: [],
      challenge: 'abort',
    }),
    challenge: ({ transactions }) => transactions[0]?.partition ?? '',
    preview: ({ transactions }, commands) => ({
      sentence: `abort the hanging transaction on ${joinTruncatedBy(transactions, ({ partition }) => partition)}`,
      changes: transactions.map(describeAbort),
      commands: transactions.slice(0, 4).map(({ partition: name, openSince }) => {
        const { topic, partition } = parsePartition(name)
        const target = ['--topic', topic, '--partition', `${partition}`, '--start-offset', `${openSince}`]
        return commands.kafka('kafka-transactions', ['abort', ...target])
      }),
    }),
    act: async (world, { transactions }, signal) => {
      for (const { partition, producerId, openSince } of transactions) {
        const at = parsePartition(partition)
        const [answer] = await world.kafka.producers([at], signal)
        if (answer?.producers.known !== true) throw new Error(`${partition}: ${answer?.producers.why}`)
        const open = answer.producers.value.find(
          (each) => each.producerId === producerId && each.openSince === openSince,
        )
        if (open !== undefined) await world.change.kafka.abortTransaction(at, open, signal)
      }
    },
    expect: (now, { transactions }) =>
      projectPart(now, 'transactions', (all) =>
        all.filter((each) => !transactions.some((one) => isSameTransaction(each, one))),
      ),
    done: (now, target) => {
      if (!now.transactions.known)
        return { state: 'unknown', detail: `the transactions could not be read: ${now.transactions.why}` }
      const stillOpen = listStillOpen(now.transactions.value, target)
      return stillOpen.length === 0
        ? { state: 'done', detail: `${plural(target.transactions.length, 'transaction')} aborted` }
        : { state: 'not-started', detail: describeHangingTransactions(stillOpen) }
    },
  })
}

/** Builds the check that no log cleaner has stopped. The common verification does not look at cleaners. */
const requireCleanersWork = (): Task =>
  inspect<string>({
    id: 'demand-cleaners',
    title: 'Check that no log cleaner has stopped',
    why: 'A cleaner that meets the same cause again stops again.',
    budget: { expected: seconds(3) },
    resolve: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'members', 'brokers', 'partitions'))
        return explainUnread(now, 'members', 'brokers', 'partitions')
      const stopped = [...listDeadCleaners(now), ...listUncleanableReplicas(now)]
      // A dry run cannot predict what the brokers will log after the repairs. So it counts only the problems that kdr
      // cannot repair, which are those with advice for the operator (`instead`).
      const remaining = isProjected(now) ? stopped.filter(({ instead }) => instead !== null) : stopped
      const [first] = remaining
      if (first !== undefined)
        return { blocked: describeStallFindings(remaining), hint: first.instead ?? kdr('diagnose') }
      const readLogCount = now.members.value.filter(({ replicaEvents }) => replicaEvents !== undefined).length
      if (readLogCount === 0) return { unknown: 'kdr could not read the log of any broker', mayContinue: true }
      return { target: `the last lines of ${plural(readLogCount, 'broker')} show none` }
    },
    summary: (text) => text,
  })

/** The repair of a slow broker has only some of these tasks. */
export type PartitionsTasks = Partial<Record<keyof ReturnType<typeof wirePartitions>, Tasks>>

export const wirePartitions = ({ thresholds, stability, ifNeeded }: RecoveryOptions, sources: ScenarioSources) => {
  const stuck = identifyStuckPartitions(ifNeeded)
  // `disks` records the brokers' replicas, to measure a loss of records. This recovery restarts no broker.
  const disks = createReplicaDisks(() => [], sources)
  const hanging = findHangingTransactions()
  const doubt = () => {
    const atRisk = listAtRisk(hanging.valueOrNull() ?? { transactions: [] })
    return atRisk.length === 0 ? null : `the aborted transaction on ${atRisk.join(', ')} may have been committed`
  }
  // The criteria by which the recovery is verified. `through` lists the brokers that kdr's test records must pass
  // through, and `before` gives the state of the cluster before the recovery, if there is one to compare with.
  const criteria = {
    through: () => stuck.value().brokers,
    before: stuck.before,
    thresholds,
    loss: createLossMeter(disks, { doubt }),
  }
  const priorProblems = recordPriorProblems({ ...criteria, restarted: () => [] })
  const verification = wireVerification({ ...criteria, priorProblems }, disks, () => null, stability)

  return {
    findStuckPartitions: stuck.step,
    recordState: [priorProblems.step, requireFullBaseline(disks.record('record-replicas'), stuck.before)],
    findHangingTransactions: hanging.step,
    abortTransactions: abortHangingTransactions(hanging),
    restartCleaners: restartDeadCleaners(),
    repairReplicas: repairStuckReplicas(priorProblems, disks),
    requireCleanersWork: requireCleanersWork(),
    requireCoordinatorsServe: requireCoordinatorsServe(),
    ...watchNodes({ brokers: () => [], priorProblems }, verification),
  }
}
