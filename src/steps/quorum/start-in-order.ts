// Starts the stopped brokers in the order of the comparison, each when the one before serves: the first one that is up may become leader.

import { act, type Decision, forEach, look, type Part, type Step } from '../../engine/step.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import { brokerStatus } from '../../judgement/diagnosis/status.ts'
import { reviveGuards } from '../../judgement/guards/guards.ts'
import { recordsKeptAtStart, startingWith } from '../../judgement/guards/replica-guards.ts'
import { sessionsOver } from '../../judgement/plans/sessions.ts'
import { isKnownFalse, known } from '../../model/known.ts'
import { brokerOf, memberOf, memberOfBroker, type Survey } from '../../model/survey.ts'
import { withMember } from '../../survey/project.ts'
import { withBrokerBack, withBrokerOut } from '../../survey/project-partitions.ts'
import { type Millis, minutes, seconds } from '../../units.ts'
import { recoveryOf } from '../brokers/rejoined.ts'
import { comesByItself } from '../brokers/start-broker.ts'
import type { ReplicaDisks } from '../partitions/replica-disks.ts'
import { seenRunning } from './standstill.ts'

export interface Order {
  readonly order: readonly number[]
}

/** The snapshot also contains sessions. The registrations in it last until these sessions expire. */
export const awaitExpired = (plan: Decision<Order>): Step =>
  look<{ readonly brokers: readonly number[]; readonly session: Millis }>({
    id: 'await-expired',
    title: 'Wait until the registrations in the snapshot have expired',
    why: 'A broker that starts while an old registration of its id exists exits with NODEEXISTS.',
    effect: 'read',
    aspects: ['members', 'brokers', 'coordination'],
    budget: { expected: seconds(20), deadline: minutes(3) },
    resolve: async (world) => {
      const brokers = plan.taken()?.order ?? []
      return brokers.length === 0 ? { nothing: 'no broker was stopped' } : { target: { brokers, session: sessionsOver(await world.survey()) } }
    },
    takes: ({ session }) => session,
    preview: ({ brokers }) => ({ sentence: `wait until broker ${few(brokers)} is no longer registered`, changes: [], commands: [] }),
    expect: (now, { brokers }) => brokers.reduce(withBrokerOut, now),
    done: (now, { brokers }) => {
      const left = brokers.filter((id) => !isGone(now, id))
      return left.length === 0
        ? { state: 'done', detail: 'no broker is registered' }
        : { state: 'under-way', detail: `broker ${few(left)} is still registered` }
    },
  })

/** The broker is not registered, or it runs again, which makes the registration its own. */
const isGone = (now: Survey, id: number): boolean => {
  const registered = brokerOf(now, id)?.registered
  const state = memberOfBroker(now, id)?.state
  return (registered !== undefined && isKnownFalse(registered)) || (state?.known === true && state.value !== 'stopped')
}

interface Starting {
  readonly broker: number
  readonly member: string
}

const startOne = (broker: number, disks: ReplicaDisks): Step =>
  act<Starting>({
    id: 'start-stopped-broker',
    title: 'Start the broker again and wait until it serves',
    why: 'The first broker that is up may become leader. Brokers that lack records start last.',
    effect: 'restart',
    aspects: ['members', 'signals', 'brokers', 'coordination', 'partitions'],
    budget: { expected: minutes(1), deadline: minutes(15) },
    guards: [...reviveGuards(), recordsKeptAtStart(disks.facts)],
    lasting: true,
    resolve: async (world) => {
      const now = await world.survey()
      const member = memberOfBroker(now, broker)
      if (member === undefined || !member.state.known) return { unknown: `kdr cannot tell whether broker ${broker} runs` }
      if (member.state.value !== 'stopped') return { nothing: `${member.name} is ${member.state.value}` }
      if (comesByItself(member)) return { nothing: `the platform is starting ${member.name}` }
      await disks.refresh(world, now, startingWith(now, broker))
      return { target: { broker, member: member.name } }
    },
    preview: ({ member }, commands) => ({
      sentence: `start ${member} (broker ${broker})`,
      changes: [`broker ${broker} registers again`],
      commands: [commands.start(member)],
    }),
    act: async (world, { member }, signal) => {
      disks.expire([broker])
      await world.change.platform.start({ name: member, uid: null }, signal)
      return undefined
    },
    expect: (now, { member }) =>
      withBrokerBack(
        withMember(now, member, { state: known('running', 'projected'), uid: known('projected', 'projected'), waiting: known(null, 'projected') }),
        broker,
      ),
    done: (now, { member }) => {
      const it = seenRunning(now, member)
      if (it === null) return { state: 'unknown', detail: `${member} could not be read` }
      if (it.state === 'stopped') {
        const own = memberOf(now, member)
        if (own !== undefined && comesByItself(own)) return { state: 'under-way', detail: `the platform is starting ${member}` }
        return { state: 'not-started', detail: `${member} does not run`, hopeless: `${member} does not run: its log says why` }
      }
      const { status, because } = brokerStatus(now, broker)
      const own = memberOf(now, member)
      if (status !== 'up') return { state: 'under-way', detail: because, ...(own === undefined ? {} : recoveryOf(own)) }
      const waiting = leaderlessOf(now, broker)
      return waiting === 0
        ? { state: 'done', detail: `broker ${broker} serves` }
        : { state: 'under-way', detail: `${waiting} partitions that broker ${broker} may lead have no leader yet` }
    },
  })

/** These partitions need a leader before the next broker starts, because that broker may lack records. */
const leaderlessOf = (now: Survey, broker: number): number =>
  now.partitions.known ? [...now.partitions.value.rows()].filter(({ leader, isr }) => leader < 0 && isr.includes(broker)).length : 0

export const startInOrder = (plan: Decision<Order>, disks: ReplicaDisks): Part =>
  forEach({
    id: 'start-brokers',
    title: 'each stopped broker, in the order of the comparison: start it, wait until it serves',
    items: () => (plan.taken()?.order ?? []).map((broker) => ({ key: String(broker), title: `broker ${broker}`, parts: [startOne(broker, disks)] })),
  })
