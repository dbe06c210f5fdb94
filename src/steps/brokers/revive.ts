// Brings dead brokers back in place, in the order that their partitions need: the plan of that order, and the steps for each
// broker.

import { type Decision, decide, type ForEach, forEach, look, type Part, type Step } from '../../engine/step.ts'
import { brokerStatus } from '../../judgement/diagnosis/status.ts'
import { remainsGuards, reviveGuards } from '../../judgement/guards/guards.ts'
import { type StartOrder, startOrder, type ToStart } from '../../judgement/plans/start-order.ts'
import { compareExposed } from '../../judgement/replicas/compare.ts'
import { memberOfBroker, type Survey } from '../../model/survey.ts'
import { isProjected } from '../../survey/project.ts'
import { withBrokerBack } from '../../survey/project-partitions.ts'
import { minutes, seconds } from '../../units.ts'
import { electBeforeStart } from '../partitions/elect-whole.ts'
import type { ReplicaDisks } from '../partitions/replica-disks.ts'
import { disableUnclean, seeUnclean, type UncleanSeen } from '../topics/unclean-off.ts'
import type { Outage } from './find-outage.ts'
import { oneOf } from './outage.ts'
import { reconnectBroker } from './reconnect.ts'
import { awaitRejoin } from './rejoined.ts'
import { awaitExpiry, stopRemains } from './restart.ts'
import { startBroker } from './start-broker.ts'

export type StartPlan = StartOrder

const line = ({ broker, because }: ToStart): string => `broker ${broker}: ${because}`

/** `plan-starts` is the first plan. `plan-rest` follows after elections, when brokers on empty disks may start too. */
export const planStarts = (outage: Decision<Outage>, id: 'plan-starts' | 'plan-rest', disks: ReplicaDisks): Decision<StartPlan> =>
  decide<StartPlan>({
    id,
    title: id === 'plan-starts' ? 'Plan the start order of the brokers' : 'Plan which other brokers can start now',
    why: 'Only a live broker of the last known ISR may lead. The broker that most partitions wait for starts first, brokers on empty disks last.',
    effect: 'read',
    aspects: [],
    budget: { expected: seconds(3), deadline: minutes(20) },
    resolve: async (world) => {
      const now = await world.survey()
      const { dead, gone } = outage.value()
      const wanted = dead.map(({ broker }) => broker).filter((broker) => !gone.includes(broker) && brokerStatus(now, broker).status !== 'up')
      await disks.refresh(world, now, wanted)
      const compared = now.partitions.known ? compareExposed(now, disks.facts(), wanted) : []
      return { target: startOrder(now, wanted, id === 'plan-starts' ? 'held' : 'too', compared) }
    },
    // Journals of older runs have no `atRisk`.
    revise: (journalled) => ({ atRisk: [], ...journalled }),
    preview: ({ order, held }) => ({
      sentence: order.length === 0 ? 'start no broker' : `start ${order.map(({ broker }) => `broker ${broker}`).join(', then ')}`,
      changes: [...order.map((each, at) => `${at + 1}. ${line(each)}`), ...held.map((each) => `not now: ${line(each)}`)],
      commands: [],
    }),
    expect: (now) => now,
    done: (_, { order, held }) => {
      const words = [...order.map((each, at) => `${at + 1}. ${line(each)}`), ...held.map((each) => `not now: ${line(each)}`)]
      return { state: 'done', detail: words.join('; ') || 'no broker is left to start' }
    },
  })

const partsFor = (outage: Decision<Outage>, unclean: Decision<UncleanSeen>, broker: number, disks: ReplicaDisks): readonly Part[] => {
  const from = oneOf(outage, broker)
  const guards = reviveGuards()
  return [
    unclean.step,
    disableUnclean(),
    ...electBeforeStart(disks, broker),
    reconnectBroker({ from, guards, disks }),
    stopRemains({ from, guards: remainsGuards(), disks }),
    awaitExpiry({ from }),
    startBroker({ from, guards, disks, goOn: true }),
    awaitRejoin({ from, goOn: true }),
  ]
}

export interface Revival {
  readonly each: ForEach
  /** Topics that had unclean election on before one of these starts. */
  readonly uncleanSeen: () => readonly string[]
}

/** The items depend on the plan only, so a resumed run has the same ones. */
export const reviveEach = (outage: Decision<Outage>, plan: Decision<StartPlan>, id: 'revive' | 'rest', disks: ReplicaDisks): Revival => {
  const looks = new Map<number, Decision<UncleanSeen>>()
  const lookFor = (broker: number): Decision<UncleanSeen> => {
    const found = looks.get(broker) ?? seeUnclean()
    looks.set(broker, found)
    return found
  }
  const each = forEach({
    id,
    title: 'For each broker, in this order',
    items: () =>
      (plan.taken()?.order ?? []).map(({ broker }) => ({
        key: id === 'revive' ? `${broker}` : `${id}-${broker}`,
        title: `broker ${broker}`,
        parts: partsFor(outage, lookFor(broker), broker, disks),
      })),
  })
  return { each, uncleanSeen: () => [...looks.values()].flatMap((look) => look.taken()?.on ?? []) }
}

interface Left {
  readonly brokers: readonly string[]
}

/** The brokers that are not back, with the reason from the plan or their state now. */
const missing = (now: Survey, { dead, gone }: Outage, { held }: StartPlan): readonly ToStart[] =>
  dead
    .filter(({ broker }) => !gone.includes(broker) && brokerStatus(now, broker).status !== 'up')
    .map(({ broker }) => held.find((each) => each.broker === broker) ?? { broker, because: stateNow(now, broker) })

const stateNow = (now: Survey, broker: number): string => {
  const { because } = brokerStatus(now, broker)
  const member = memberOfBroker(now, broker)
  const line = member?.signals.known === true ? member.signals.value.at(-1)?.line : undefined
  return line === undefined ? because : `${because}: ${line}`
}

/** A recovery does not end while a broker that should be back is missing. */
export const demandRest = (outage: Decision<Outage>, plan: Decision<StartPlan>): Step =>
  look<Left>({
    id: 'demand-rest',
    title: 'Check that every broker is back',
    why: 'This step names brokers that need a repair before they can start. The others already serve.',
    effect: 'read',
    aspects: ['members', 'brokers'],
    budget: { expected: seconds(1), deadline: minutes(1) },
    resolve: async (world) => {
      const now = await world.survey()
      const left = missing(now, outage.value(), plan.value())
      if (left.length === 0) return { nothing: 'every expected broker is back' }
      const brokers = left.map(line)
      if (isProjected(now)) return { target: { brokers } }
      return {
        blocked: `not back yet: ${brokers.join('; ')}`,
        hint: `repair it and resume the run; if it will never come back, start a new run with --gone ${left.map(({ broker }) => broker).join(',')}`,
      }
    },
    preview: ({ brokers }) => ({ sentence: `repair first: ${brokers.join('; ')}`, changes: [], commands: [] }),
    expect: (now) => missing(now, outage.value(), plan.value()).reduce((after, { broker }) => withBrokerBack(after, broker), now),
    done: (now) => {
      const left = missing(now, outage.value(), plan.value())
      return left.length === 0 ? { state: 'done', detail: 'every broker is back' } : { state: 'under-way', detail: left.map(line).join('; ') }
    },
  })
