// Checks for open transactions on the cluster to which a failover or failback takes the clients. A read_committed
// consumer cannot read past the start of an open transaction (the last stable offset).
//
// `now` and `initial` are surveys of that cluster.
import { inspect, type Task } from '../../engine/task.ts'
import { listProvenHanging } from '../../judgement/diagnosis/hanging-transactions.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { getPair, listPairTopics } from '../../judgement/pair.ts'
import { advise, asNext, kdr, kdrOn, type Message } from '../../model/advice.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { describeMirrorLogs, listTopicPartitions } from '../../survey/mirror/records.ts'
import { minutes, seconds } from '../../units.ts'
import { surveyUntil } from '../polling.ts'
import { isMoveProjected, resolveOnPair, startReadDeadline } from './context.ts'

/** How long to wait for a transaction to end. It is longer than the default of transaction.max.timeout.ms. */
export const TRANSACTION_END_TIMEOUT_MS = minutes(16)

/**
 * Returns the partitions that have an open transaction or cannot be read. `end` is the last stable offset. The offsets
 * of an unreadable partition are null.
 */
export const listUnstablePartitions = async (world: ReadWorld, now: Survey) => {
  const signal = startReadDeadline(world)
  const partitions = listTopicPartitions((await world.backup.topics(listPairTopics(now), signal)).topics)
  return [...(await describeMirrorLogs(world, partitions, signal))]
    .filter(([, log]) => !log.known || log.value.end < log.value.highWatermark)
    .map(([at, log]) => {
      const name = formatPartition(at)
      const text = log.known ? `a transaction is open in ${name}` : `kdr cannot read ${name}: ${log.why}`
      const { end = null, highWatermark = null } = valueOrSafeChoice(log, null) ?? {}
      return { name, text, end, highWatermark }
    })
}

/** Tells whether a transaction is proven to hang in each of these partitions, so that no wait will end them. */
export const doAllHang = ({ transactions }: Survey, open: readonly { readonly name: string }[]): boolean => {
  const hanging = listProvenHanging(valueOrSafeChoice(transactions, []))
  return open.every(({ name }) => hanging.some(({ partition }) => partition === name))
}

/** The diagnosis tells whether a transaction hangs, and how to end it. `goOn` continues the move after that. */
export const adviseOnOpenTransaction = (now: Survey, goOn: Message) =>
  advise`${asNext(kdrOn(getPair(now).to.cluster, 'diagnose'))}, then ${goOn}`

/** Builds the task that waits for the transactions that are open when it begins. Later ones are normal traffic. */
export const verifyStableOffsets = (): Task =>
  inspect<null>({
    id: 'verify-stable-offsets',
    title: 'Verify that no transaction hangs',
    isRoutine: () => true,
    why: 'A read_committed consumer gets no record behind a transaction that never ends.',
    budget: { expected: seconds(2), deadline: TRANSACTION_END_TIMEOUT_MS + minutes(4) },
    resolve: resolveOnPair<null>(async (initial, world) => {
      // A dry run has only a prediction of the cluster, and no transactions to wait for.
      if (isMoveProjected(initial)) return { nothing: 'kdr checks this after the switch' }

      let open = await listUnstablePartitions(world, initial)
      // A partition stays in `open` until its last stable offset reaches the high watermark that it had at first. The
      // wait also ends early if every remaining transaction is known to hang.
      const isWaitOver = async (now: Survey) => {
        const firstWatermarks = new Map(open.map(({ name, highWatermark }) => [name, highWatermark]))
        open = (await listUnstablePartitions(world, initial))
          .map((row) => ({ ...row, highWatermark: firstWatermarks.get(row.name) ?? row.highWatermark }))
          .filter(({ name, end, highWatermark }) => firstWatermarks.has(name) && (end ?? -1n) < (highWatermark ?? 0n))
        return doAllHang(now, open)
      }

      const describe = () => joinTruncated(open.map(({ text }) => text))
      const onWait = () => world.reportProgress({ detail: `waiting: ${describe()}` })
      if (open.length > 0)
        await surveyUntil(world, isWaitOver, {
          aspects: ['transactions'],
          every: seconds(3),
          timeout: TRANSACTION_END_TIMEOUT_MS,
          onWait,
        })
      if (open.length === 0) return { target: null }

      const { cluster } = getPair(initial).to
      const hint = adviseOnOpenTransaction(initial, kdr('runs', 'resume'))
      // If kdr could read none of these partitions, it does not know that a transaction hangs.
      if (open.every(({ end }) => end === null)) return { unknown: describe(), hint }
      return { blocked: `${cluster} is active, but read_committed consumers are stuck: ${describe()}`, hint }
    }),
    summary: () => 'every last stable offset has reached the high watermark',
  })
