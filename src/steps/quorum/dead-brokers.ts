// Starts brokers that are down although the quorum is back: a power cut takes both. They start as in a multi-broker recovery,
// in the order that their partitions need.

import { type Decision, decide, forEach, look, type Part, type Resolution, type Step } from '../../engine/step.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import { brokerStatus, nobodyRuns, quorumHeld } from '../../judgement/diagnosis/status.ts'
import type { FoundBefore } from '../../judgement/health/found-before.ts'
import { memberOfBroker, type Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/project.ts'
import { withBrokerBack } from '../../survey/project-partitions.ts'
import { minutes, seconds } from '../../units.ts'
import { awaitReplicas } from '../brokers/await-replicas.ts'
import { type FailedBroker, targetOf } from '../brokers/failed-broker.ts'
import type { Outage } from '../brokers/find-outage.ts'
import { planStarts, reviveEach, type StartPlan } from '../brokers/revive.ts'
import type { ReplicaDisks } from '../partitions/replica-disks.ts'

/** How long ZooKeeper sessions may outlive the last broker. Until they end, the last known ISRs cannot be read. */
const SESSIONS = seconds(40)

const notUp = (now: Survey): readonly number[] =>
  (now.brokers.known ? now.brokers.value : []).map(({ id }) => id).filter((id) => !nobodyRuns(now, id) && brokerStatus(now, id).status !== 'up')

/** A running broker whose status is unknown is not restarted: the verification checks it again. */
const downOf = (now: Survey): readonly number[] =>
  notUp(now).filter((id) => {
    const state = memberOfBroker(now, id)?.state
    return brokerStatus(now, id).status !== 'unknown' || state?.known !== true || state.value !== 'running'
  })

const resolveDead = (now: Survey): Resolution<Outage> => {
  if (!now.brokers.known) return { unknown: `the brokers could not be read: ${now.brokers.why}`, hint: 'kdr doctor' }
  const down = downOf(now)
  const dead: FailedBroker[] = []
  for (const id of down) {
    const found = targetOf(now, id, 'multi-broker')
    if (!('target' in found)) return found as Resolution<never>
    dead.push(found.target)
  }
  const survivors = now.brokers.value.map(({ id }) => id).filter((id) => !down.includes(id) && !nobodyRuns(now, id))
  return {
    target: {
      dead,
      survivors,
      gone: [],
      unrun: now.brokers.value.map(({ id }) => id).filter((id) => nobodyRuns(now, id)),
    },
  }
}

const lookUntilSettled = async (world: ReadWorld): Promise<Survey> => {
  const end = world.clock.monotonic() + SESSIONS
  for (let last: Survey | null = null; ; await world.clock.sleep(seconds(1))) {
    const now = await world.survey()
    const clear = now.partitions.known && notUp(now).every((id) => brokerStatus(now, id).status !== 'unknown')
    if (clear || now === last || !quorumHeld(now) || world.clock.monotonic() >= end) return now
    last = now
  }
}

/** A decision, so that a resumed run continues with the same brokers. */
export const findDead = (): Decision<Outage> =>
  decide<Outage>({
    id: 'find-dead-brokers',
    title: 'Check which brokers are still down',
    why: 'A power cut takes down brokers and quorum at once. kdr starts only brokers that are still down.',
    effect: 'read',
    aspects: ['members', 'brokers', 'coordination', 'partitions'],
    budget: { expected: seconds(3), deadline: minutes(2) },
    resolve: async (world) => resolveDead(await lookUntilSettled(world)),
    preview: ({ dead }) => ({ sentence: wordsOf(dead), changes: [], commands: [] }),
    expect: (now) => now,
    done: (_, { dead }) => ({ state: 'done', detail: wordsOf(dead) }),
  })

const wordsOf = (dead: readonly FailedBroker[]): string =>
  dead.length === 0 ? 'every broker is back' : `down: ${dead.map(({ broker, because }) => `${broker} (${because})`).join('; ')}`

/** Why each broker is not back: the reason from the plan, or its state now. */
const leftOf = (now: Survey, { dead }: Outage, { held }: StartPlan): readonly string[] =>
  dead
    .filter(({ broker }) => brokerStatus(now, broker).status !== 'up')
    .map(({ broker }) => `broker ${broker}: ${held.find((each) => each.broker === broker)?.because ?? brokerStatus(now, broker).because}`)

const demandBrokers = (outage: Decision<Outage>, plan: Decision<StartPlan>): Step =>
  look<{ readonly left: readonly string[] }>({
    id: 'demand-brokers',
    title: 'Check that every broker is back',
    why: 'This step names brokers that need a repair before they can start. The others already serve.',
    effect: 'read',
    aspects: ['members', 'brokers', 'coordination'],
    budget: { expected: seconds(1), deadline: minutes(1) },
    resolve: async (world) => {
      const now = await world.survey()
      const left = leftOf(now, outage.value(), plan.value())
      if (left.length === 0) return { nothing: 'every broker is back' }
      if (isProjected(now)) return { target: { left } }
      const ids = outage.value().dead.flatMap(({ broker }) => (brokerStatus(now, broker).status === 'up' ? [] : [broker]))
      return {
        blocked: `the quorum is back, but not every broker: ${left.join('; ')}`,
        hint: `repair it and resume the run; if it will never come back: kdr recover multi-broker --gone ${ids.join(',')}`,
      }
    },
    preview: ({ left }) => ({ sentence: `repair first: ${left.join('; ')}`, changes: [], commands: [] }),
    expect: (now) => outage.value().dead.reduce((after, { broker }) => withBrokerBack(after, broker), now),
    done: (now) => {
      const left = leftOf(now, outage.value(), plan.value())
      return left.length === 0 ? { state: 'done', detail: 'every broker is back' } : { state: 'under-way', detail: few(left) }
    },
  })

export interface Revived {
  readonly each: Part
  /** Topics that had unclean election on before one of the starts. */
  readonly uncleanSeen: () => readonly string[]
  /** Partitions for which no start order keeps every record. */
  readonly atRisk: () => readonly string[]
}

/** Brokers whose disks lost their data start last, when the others lead. */
export const reviveDead = (outage: Decision<Outage>, noted: Decision<FoundBefore>, disks: ReplicaDisks): Revived => {
  const starts = planStarts(outage, 'plan-starts', disks)
  const rest = planStarts(outage, 'plan-rest', disks)
  const revived = reviveEach(outage, starts, 'revive', disks)
  const others = reviveEach(outage, rest, 'rest', disks)
  const parts = [
    starts.step,
    revived.each,
    awaitReplicas(outage, 'await-replicas', noted),
    rest.step,
    others.each,
    demandBrokers(outage, rest),
    awaitReplicas(outage, 'await-rest', noted),
  ]
  const each = forEach({
    id: 'dead-brokers',
    title: 'the brokers that are down: start them in the order that their partitions need',
    items: () => ((outage.taken()?.dead ?? []).length === 0 ? [] : [{ key: 'brokers', title: 'the brokers that are down', parts }]),
  })
  return {
    each,
    atRisk: () => rest.taken()?.atRisk ?? [],
    uncleanSeen: () => [...revived.uncleanSeen(), ...others.uncleanSeen()],
  }
}
