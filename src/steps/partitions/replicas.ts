// Steps for the replicas of a broker: they get back into the ISR, and the preferred ones lead again.
import { act, type Decision, look, type Progress, type Step } from '../../engine/step.ts'
import { fewOf } from '../../judgement/diagnosis/evidence.ts'
import { brokerStatus, outOfTouch } from '../../judgement/diagnosis/status.ts'
import { classifyFailure } from '../../judgement/failures/classify.ts'
import { governed } from '../../judgement/guards/guards.ts'
import { failedDirs, failedDirsWords } from '../../judgement/health/failed-dirs.ts'
import { waitsForOthers } from '../../judgement/health/found-before.ts'
import { isSkewed, skewedLeaders } from '../../judgement/plans/leaders.ts'
import { isKnownFalse, isKnownTrue } from '../../model/known.ts'
import { partitionName } from '../../model/partitions.ts'
import { type Broker, brokerOf, memberOf, type Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { leftToCopy } from '../../survey/lagging.ts'
import { isProjected } from '../../survey/project.ts'
import { withBrokerBack, withLeadersPreferred } from '../../survey/project-partitions.ts'
import { minutes, seconds } from '../../units.ts'
import type { FailedBroker } from '../brokers/failed-broker.ts'
import { AT_ONCE, electInParts } from './elect-in-parts.ts'
import { forPartitions } from './typed-commands.ts'

type From = { readonly from: Decision<FailedBroker> }

export const awaitIsr = ({ from }: From): Step =>
  look<FailedBroker>({
    id: 'await-isr',
    title: 'Wait until the replicas of the broker are back in the ISR',
    why: 'Until then every partition on this broker is missing one replica.',
    effect: 'read',
    aspects: ['members', 'brokers', 'partitions', 'log-dirs', 'lagging'],
    awaitsIsr: true,
    budget: { expected: minutes(5), deadline: minutes(60) },
    resolve: async () => ({ target: from.value() }),
    preview: ({ broker }, commands) => ({
      sentence: `wait until broker ${broker} is in the ISR of all its partitions`,
      changes: [],
      commands: [commands.kafka('kafka-topics', ['--describe', '--under-replicated-partitions'])],
    }),
    expect: (now, { broker }) => withBrokerBack(now, broker),
    done: (now, { broker, member }) => inSync(now, broker, member),
  })

const inSync = (now: Survey, broker: number, member: string): Progress => {
  const runs = memberOf(now, member)
  if (runs?.state.known === true && runs.state.value === 'pending') {
    const { restart, because, instead } = classifyFailure(now, broker)
    // The broker cannot start before an operator has repaired it.
    if (restart === 'no') return { state: 'under-way', detail: because, hopeless: `${because}${instead === null ? '' : `; ${instead}`}` }
  }
  const registered = brokerOf(now, broker)?.registered
  if (runs?.state.known === true && runs.state.value !== 'running' && runs.revives === 'never' && registered !== undefined && isKnownFalse(registered)) {
    return { state: 'under-way', detail: `${member} is ${runs.state.value}`, hopeless: `broker ${broker} is down again: ${brokerStatus(now, broker).because}` }
  }
  if (!now.partitions.known) return { state: 'unknown', detail: `the partitions could not be read: ${now.partitions.why}` }
  const all = Array.from(now.partitions.value.rows()).filter(({ replicas }) => replicas.includes(broker))
  const hosted = all.filter((row) => !waitsForOthers(row, [broker]))
  const waiting = all.length > hosted.length ? `; ${all.length - hosted.length} more wait for another broker, which was the last one in sync` : ''
  const back = hosted.filter(({ isr, leader }) => isr.includes(broker) && leader >= 0).length
  const measure = { done: back, total: hosted.length, unit: 'partitions in ISR' }
  const detail = `${back} of ${hosted.length} partitions have broker ${broker} in their ISR${waiting}`
  if (back === hosted.length) return { state: 'done', detail, measure }
  const hopeless = outOfTouch(now, broker)
  if (hopeless !== null) return { state: 'under-way', detail, measure, hopeless }
  // Replicas on its other disks are still copied. The broker needs a restart to use the failed disk again.
  const left = leftToCopy(now, (one) => one.broker === broker)
  return {
    state: 'under-way',
    detail,
    measure,
    ...left,
    ...(failedDirs(now, broker) === null ? {} : { hopeless: `${detail}; ${failedDirsWords(now, [broker])}` }),
  }
}

interface Skewed {
  /** null: the preferred replica of each partition. */
  readonly broker: number | null
  readonly partitions: readonly { readonly topic: string; readonly partition: number }[]
}

/** Brokers that clients cannot reach at their advertised address, or that kdr could not reach there: their partitions are out of reach too. */
const outOfReach = ({ brokers }: Survey): readonly Broker[] =>
  brokers.known ? brokers.value.filter(({ advertised }) => advertised !== undefined && !isKnownTrue(advertised)) : []

const preferred = (broker: number | null): string => (broker === null ? 'the preferred replicas' : `broker ${broker}`)
const lead = (broker: number | null): string => `${preferred(broker)} ${broker === null ? 'lead' : 'leads'}`

interface Election {
  /** The broker that gets its partitions back; null: all. */
  readonly of: () => number | null
  /** `elect-preferred` when left out. */
  readonly id?: 'elect-preferred' | 'elect-beside-lost'
  readonly title?: string
  /** Why there is no election at this place of the list; null: there is one. */
  readonly unless?: (world: ReadWorld) => Promise<string | null>
}

/** Usually comes after the proof that the cluster serves: only then a broker gets thousands of partitions to lead. */
export const electPreferred = ({ of, id = 'elect-preferred', title = 'Elect preferred leaders', unless }: Election): Step =>
  act<Skewed>({
    id,
    title,
    why: 'Other brokers carry extra load until the preferred replicas lead again. kdr elects only replicas in the ISR.',
    effect: 'change',
    optional: true,
    aspects: ['partitions'],
    budget: { expected: seconds(5), deadline: minutes(2) },
    guards: [governed()],
    resolve: async (world) => {
      const needless = (await unless?.(world)) ?? null
      if (needless !== null) return { nothing: needless }
      const now = await world.survey()
      const broker = of()
      // In a dry run without a live broker the leaders are not known yet, but the gate may open later.
      if (!now.partitions.known && isProjected(now)) return { target: { broker, partitions: [] } }
      if (!now.partitions.known) return { unknown: `the partitions could not be read: ${now.partitions.why}` }
      const table = now.partitions.value
      const lost = outOfReach(now)
      const skewed = skewedLeaders(now, broker ?? undefined)
      const partitions = skewed.filter((each) => !lost.some(({ id }) => id === table.find(each)?.replicas[0]))
      if (partitions.length > 0) return { target: { broker, partitions } }
      const [first] = skewed.length === 0 ? [] : lost
      return {
        nothing:
          first === undefined
            ? `${lead(broker)} every partition where that is possible`
            : `broker ${first.id} does not answer at its advertised address ${first.endpoint}: clients could not reach the partitions it would lead`,
      }
    },
    preview: ({ broker, partitions }, commands) => ({
      sentence: `elect ${preferred(broker)} as leader of ${partitions.length === 0 ? 'the partitions that other brokers lead at that time' : `${partitions.length} partitions`}`,
      changes: [
        ...(partitions.length === 0 ? [] : [`leaders of ${fewOf(partitions, partitionName, 8)} move; clients follow within seconds`]),
        ...(partitions.length > AT_ONCE ? [`kdr moves ${AT_ONCE} at a time; the command moves all at once, and clients wait longer`] : []),
      ],
      commands: [
        partitions.length === 0
          ? commands.kafka('kafka-leader-election', ['--election-type', 'preferred', '--all-topic-partitions'])
          : forPartitions(
              commands,
              'kafka-leader-election',
              ['--election-type', 'preferred'],
              '--path-to-json-file',
              partitions.map(({ topic, partition }) => ({ topic, partition })),
            ),
      ],
    }),
    act: async (world, { partitions }, signal) => {
      await electInParts(world, partitions, signal)
      return undefined
    },
    expect: (now, { partitions }) => withLeadersPreferred(now, partitions),
    done: (now, { broker, partitions }) => {
      if (!now.partitions.known) return { state: 'unknown', detail: `the partitions could not be read: ${now.partitions.why}` }
      const table = now.partitions.value
      const left = partitions.filter((each) => {
        const row = table.find(each)
        return row !== undefined && isSkewed(row, broker ?? undefined)
      }).length
      const measure = { done: partitions.length - left, total: partitions.length, unit: 'leaders' }
      if (left === 0) return { state: 'done', detail: `${lead(broker)} again`, measure }
      // Kafka does not go on by itself: what is left is elected by another try.
      return { state: 'not-started', detail: `${left} partitions still have another leader`, measure }
    },
  })
