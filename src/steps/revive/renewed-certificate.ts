// The wait between the restarts of brokers whose certificates have expired. `--force=min-isr` lifts the guard that
// would otherwise keep the next broker running, so this task does that.

import { sumBy } from '../../collections.ts'
import { type Task, type TaskProgress, waitFor } from '../../engine/task.ts'
import { adviseRestartsByHand } from '../../judgement/brokers/connection-repair.ts'
import { describeRepeatedError } from '../../judgement/brokers/status.ts'
import { advise } from '../../model/advice.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import { findBrokerById, findBrokerNode, type Survey } from '../../model/survey.ts'
import { projectBrokerBack } from '../../survey/projection.ts'
import { formatDuration, type Instant, minutes } from '../../units.ts'
import { awaitBroker, checkBrokerRejoined } from '../brokers/start.ts'
import type { FailedBroker, FailedBrokerInputs } from '../outage/failed-broker.ts'
import { checkBrokerInSync } from '../partitions/wait-for-isr.ts'

/** A registered broker that has copied nothing for this long cannot connect to its leaders. */
const STANDSTILL_TIMEOUT_MS = minutes(1)

/** Adds up the log end offsets of the broker's lagging replicas. kdr cannot ask their leaders for the lag. */
const sumLogEnds = ({ lagging }: Survey, broker: number): number =>
  sumBy(valueOrSafeChoice(lagging, []), (each) => (each.broker === broker ? (each.end ?? 0) : 0))

const explainStandstill = (now: Survey, broker: number): string => {
  const node = findBrokerNode(now, broker)
  const cause = (node && describeRepeatedError(node)) ?? 'the certificates between the brokers may have expired too'
  return `broker ${broker} has copied nothing for ${formatDuration(STANDSTILL_TIMEOUT_MS)}: ${cause}`
}

export const waitForRenewedBroker = ({ from }: FailedBrokerInputs): Task => {
  let lastChange: { readonly activity: string; readonly at: Instant } | null = null

  const checkProgress = (now: Survey, failed: FailedBroker): TaskProgress => {
    const { broker } = failed
    // kdr checks the certificate of every connection, so an answer proves a valid one.
    const rejoined = checkBrokerRejoined(now, failed)
    if (rejoined.state !== 'done') return rejoined
    const progress = checkBrokerInSync(now, failed)
    if (progress.state === 'done')
      return { state: 'done', detail: advise`its certificate is valid, and ${progress.detail}` }
    // A broker that no controller has reached cannot report its lag.
    const isMeasured = now.lagging.known || findBrokerById(now, broker)?.uninformed === true
    if (progress.state !== 'under-way' || !isMeasured) return progress

    const activity = `${progress.measure?.done} ${sumLogEnds(now, broker)}`
    if (lastChange?.activity !== activity) lastChange = { activity, at: now.takenAt }
    if (now.takenAt - lastChange.at < STANDSTILL_TIMEOUT_MS) return { ...progress, activity }
    return { ...progress, fatalReason: explainStandstill(now, broker), repair: adviseRestartsByHand(now) }
  }

  return waitFor<FailedBroker>({
    id: 'await-renewed',
    awaits: awaitBroker(from),
    title: 'Wait until the broker has a valid certificate and is in sync',
    brief: true,
    why: 'The restart of the next broker would otherwise take a second replica away.',
    aspects: ['members', 'signals', 'brokers', 'coordination', 'partitions', 'log-dirs', 'lagging', 'stalls'],
    budget: { expected: minutes(1) },
    resolve: async () => {
      lastChange = null
      return { target: from.value() }
    },
    preview: ({ broker }) => `wait until broker ${broker} shows a valid certificate, and is in all its ISRs`,
    expect: (now, { broker }) => projectBrokerBack(now, broker),
    done: checkProgress,
  })
}
