// The canary check: kdr creates its own topic, sends records with acks=all to partitions led by every broker, and reads them back
// by their ids. A broker that only looks healthy does not pass.
import { act, type Step } from '../../engine/step.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import type { Thresholds } from '../../judgement/health/check.ts'
import { isKnownFalse, isKnownTrue, known } from '../../model/known.ts'
import type { Broker, Survey } from '../../model/survey.ts'
import { formatDuration, minutes, seconds } from '../../units.ts'
import { type CanaryTarget, PER_PARTITION } from './canary-round.ts'
import { canaryName, sendCanary } from './round-trip.ts'

const ADVERTISED_HINT = 'correct its advertised.listeners, restart the broker, then resume'

/** Clients can reach the broker. One that they could not reach before the run is not part of this run. */
const serves = ({ reachable, advertised }: Broker): boolean => isKnownTrue(reachable) && (advertised === undefined || isKnownTrue(advertised))

interface Canary {
  /** Brokers that must be registered, otherwise the canary proves nothing. */
  readonly through: () => readonly number[]
  readonly thresholds: Thresholds
  /** `canary` when left out. */
  readonly id?: 'canary' | 'canary-when-built'
  /** Other runs may go on at the same time. */
  readonly beside?: boolean
}

export const canaryRoundTrip = ({ through, thresholds, id = 'canary', beside = false }: Canary): Step =>
  act<CanaryTarget>({
    id,
    title: 'Send canary records through the brokers and read them back',
    why: 'A broker can be registered and in sync, and still not serve clients. Records that come back prove that it does.',
    effect: 'probe',
    aspects: [],
    budget: { expected: seconds(5), deadline: minutes(4), grows: true },
    guards: [],
    resolve: async (world) => {
      const now = await world.survey()
      if (!now.brokers.known) return { unknown: `the brokers could not be read: ${now.brokers.why}` }
      const wanted = through()
      const lost = now.brokers.value.find(({ id, advertised }) => wanted.includes(id) && advertised !== undefined && isKnownFalse(advertised))
      if (lost !== undefined) return { blocked: `broker ${lost.id} advertises ${lost.endpoint}, where it does not answer`, hint: ADVERTISED_HINT }
      // Without ZooKeeper's word, a topic that can be created proves more than any list.
      const isThere = ({ registered }: Broker) => isKnownTrue(registered) || (beside && !registered.known)
      const live = now.brokers.value.filter((broker) => isThere(broker) && (wanted.includes(broker.id) || serves(broker))).map(({ id }) => id)
      const missing = wanted.filter((id) => !live.includes(id))
      if (missing.length > 0 || live.length === 0)
        return { unknown: `${missing.length === 0 ? 'no broker' : `broker ${few(missing)}`} is ${missing.length === 0 ? '' : 'not '}registered` }
      const replicas = Math.min(3, live.length)
      const assignments = live.map((_, first) => Array.from({ length: replicas }, (__, next) => live[(first + next) % live.length] ?? -1))
      return { target: { topic: canaryName(world.clock, beside), assignments } }
    },
    preview: ({ topic, assignments }) => ({
      sentence: `create ${topic} with ${assignments.length} partitions, send ${PER_PARTITION} records to each, read them back, then delete the topic`,
      changes: ['kdr changes only its own topic, and deletes it at the end'],
      commands: [],
    }),
    act: async (world, target, signal) => ({ canary: known(await sendCanary(world, target, thresholds.roundTripP99, signal), `canary ${target.topic}`) }),
    expect: (now) => now,
    done: (now, { topic }) => {
      if (!now.canary.known || now.canary.by !== `canary ${topic}`) return { state: 'not-started', detail: 'no canary record was sent' }
      const { sent, received, p99, lost, problem, left, waited, rounds = 1 } = now.canary.value
      const limit = thresholds.roundTripP99
      const detail = [
        `${received} of ${sent} canary records came back, p99 ${formatDuration(p99)}${problem === null ? '' : `: ${problem}`}`,
        ...(p99 < limit ? [] : [`slower than ${formatDuration(limit)}${rounds > 1 ? ` in each of ${rounds} rounds` : ''}`]),
        ...(waited === true && lost === 0 ? ['some could be read only after a second wait'] : []),
        ...(left === true ? [`topic ${topic} stays, because these brokers do not delete topics (delete.topic.enable)`] : []),
      ].join('; ')
      // A retry sends the canary again, because a failed result cannot verify anything.
      return lost > 0 || problem !== null ? { state: 'not-started', detail, hopeless: detail } : { state: 'done', detail }
    },
  })

/** Whether the last canary passed through a partition that this broker leads. */
export const canaryThrough = (now: Survey, broker: number): boolean => now.canary.known && now.canary.value.ledBy.includes(broker)
