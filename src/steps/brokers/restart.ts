// Steps that stop the failed broker and start it again. An earlier step decided which broker that is.

import { act, type Decision, type Guard, look, type Progress, type Step } from '../../engine/step.ts'
import { brokerStatus, quorumHeld } from '../../judgement/diagnosis/status.ts'
import { classifyFailure } from '../../judgement/failures/classify.ts'
import { startOf, stopGuards } from '../../judgement/guards/guards.ts'
import { recordsKeptIfRevived } from '../../judgement/guards/replica-guards.ts'
import { sessionsOver } from '../../judgement/plans/sessions.ts'
import { known } from '../../model/known.ts'
import { brokerOf, memberOf, type Survey } from '../../model/survey.ts'
import { GRACEFUL_STOP } from '../../ports/platform.ts'
import { withBroker, withMember } from '../../survey/project.ts'
import { withBrokerOut } from '../../survey/project-partitions.ts'
import { formatDuration, type Millis, minutes, seconds } from '../../units.ts'
import type { ReplicaDisks } from '../partitions/replica-disks.ts'
import { type FailedBroker, incarnationGone, movedTo, runsAnew } from './failed-broker.ts'

export type From = {
  readonly from: Decision<FailedBroker>
  readonly guards?: readonly Guard<{ readonly broker: number }>[]
}

/** For a step that may start the broker. */
export type Starting = From & { readonly disks: ReplicaDisks }

/** The node as it is now. kdr refuses to stop or start it when it has another incarnation by then. */
interface MemberNow {
  readonly broker: number
  readonly member: string
  readonly uid: string | null
  /** The broker's status now: approval for a hung broker does not cover one that works again. */
  readonly status: string
  /** The platform restarts the node after every exit. */
  readonly revives: boolean
}

/** kdr does not stop a serving broker that G2 would not let it start again. */
const ableToStart: Guard<{ readonly broker: number }> = {
  name: 'G2',
  check: (now, { broker }) => {
    const member = brokerOf(now, broker)?.member
    return member?.known === true && brokerStatus(now, broker).status === 'up' ? startOf(now, member.value) : null
  },
}

export const stopRemains = ({ from, disks, guards = [...stopGuards(), ableToStart] }: Starting): Step =>
  act<MemberNow>({
    id: 'stop-remains',
    title: 'Stop the remains of the failed broker',
    why: 'A frozen or half-dead broker must stop before a new one starts on the same disk. A graceful stop takes up to 120 s.',
    effect: 'stop',
    aspects: ['members'],
    // A pod's own terminationGracePeriodSeconds may be longer than 120 s.
    budget: { expected: seconds(30), deadline: minutes(10) },
    guards: [...guards, recordsKeptIfRevived(disks.facts)],
    challenge: ({ member }) => member,
    resolve: async (world) => {
      const now = await world.survey()
      const { broker, member: name, healthy } = from.value()
      const moved = movedTo(now, from.value())
      if (moved !== null) return { blocked: moved, hint: 'kdr diagnose' }
      if (runsAnew(now, from.value())) return { nothing: `${name} already runs again` }
      const member = memberOf(now, name)
      if (member === undefined || !member.state.known || !member.uid.known) return { unknown: `kdr cannot tell whether ${name} still runs` }
      if (member.state.value === 'stopped') return { nothing: `${name} does not run` }
      const { status, because } = brokerStatus(now, broker)
      if (status === 'up' && !healthy) return { nothing: `kdr leaves it running, because it serves again: ${because}` }
      const failure = classifyFailure(now, broker)
      if (failure.restart === 'wait') return { nothing: `kdr leaves it running: ${failure.because}` }
      if (failure.restart === 'no') return { blocked: `${failure.kind}: ${failure.because}`, ...(failure.instead === null ? {} : { hint: failure.instead }) }
      if (member.revives === 'always') await disks.refresh(world, now, [broker])
      return { target: { broker, member: name, uid: member.uid.value, status, revives: member.revives === 'always' } }
    },
    preview: ({ broker, member, status, revives }, commands) => ({
      sentence: `stop ${member} (broker ${broker})${revives ? '; the platform then starts it again' : ''}`,
      changes: [
        revives ? `the platform starts ${member} again on the same disk` : `${member} stays stopped until kdr starts it`,
        ...(status === 'up' ? [`broker ${broker} answers and is registered: it looks healthy, so check whether it needs this recovery`] : []),
      ],
      commands: [commands.stop(member, GRACEFUL_STOP)],
    }),
    act: async (world, { member, uid }, signal) => {
      await world.change.platform.stop({ name: member, uid }, { grace: GRACEFUL_STOP }, signal)
      return undefined
    },
    expect: (now, { broker, member, revives }) =>
      withBroker(withMember(now, member, { state: known(revives ? 'pending' : 'stopped', 'projected'), uid: known(null, 'projected') }), broker, {
        reachable: known(false, 'projected'),
      }),
    done: (now, { member, uid }) => {
      const gone = incarnationGone(now, { ...from.value(), member, uid })
      if (gone === 'unknown') return { state: 'unknown', detail: `${member} could not be read` }
      const waiting = memberOf(now, member)?.waiting
      if (!gone && waiting?.known === true && waiting.value?.reason === 'Terminating') return { state: 'under-way', detail: `${member} is shutting down` }
      return gone ? { state: 'done', detail: `${member} no longer runs` } : { state: 'not-started', detail: `${member} still runs` }
    },
  })

/** KRaft: the broker itself retries after DUPLICATE_BROKER_REGISTRATION until its old session is fenced (BrokerLifecycleManager). kdr need not wait. */
const waitsItself = (now: Survey, broker: number): boolean =>
  now.coordination.known && now.coordination.value.kind === 'kraft' && quorumHeld(now) && brokerOf(now, broker)?.registered.known === false

interface Expiring {
  readonly broker: number
  /** The broker's configured session time-out, which may be longer than the default 18 s. */
  readonly session: Millis
}

/** In ZooKeeper mode the broker's ephemeral node outlives the process by its session. A start before that exits with NODEEXISTS. */
export const awaitExpiry = ({ from }: From): Step =>
  look<Expiring>({
    id: 'await-expiry',
    title: 'Wait until the old registration of the broker has expired',
    why: 'A broker that starts while its old registration exists exits with NODEEXISTS.',
    effect: 'read',
    aspects: ['members', 'brokers', 'coordination'],
    budget: { expected: seconds(18), deadline: minutes(2) },
    resolve: async (world) => {
      const now = await world.survey()
      if (runsAnew(now, from.value())) return { nothing: 'the broker already runs again' }
      const member = memberOf(now, from.value().member)
      if (member?.state.known === true && member.state.value === 'running') return { nothing: 'the broker runs, so the registration is its own' }
      if (waitsItself(now, from.value().broker))
        return { nothing: 'no broker answers to show registrations; with KRaft the starting broker itself waits for the old one to expire' }
      return { target: { broker: from.value().broker, session: sessionsOver(now) } }
    },
    takes: ({ session }) => session,
    preview: ({ broker }, commands) => ({
      sentence: `wait until broker ${broker} is no longer registered`,
      changes: [],
      commands: [commands.kafka('kafka-broker-api-versions', [])],
    }),
    expect: (now, { broker }) => withBrokerOut(now, broker),
    done: (now, { broker }) => {
      const gone = registrationGone(now, broker)
      const taken = memberOf(now, from.value().member)?.addressTaken
      if (gone.state !== 'done' || taken === undefined) return gone
      return { state: 'under-way', detail: `${gone.detail}; for ${formatDuration(taken)}, Kafka may still take it for another broker that had its address` }
    },
  })

const registrationGone = (now: Survey, broker: number): Progress => {
  if (!now.brokers.known) return { state: 'unknown', detail: `the registrations could not be read: ${now.brokers.why}` }
  const registered = now.brokers.value.find(({ id }) => id === broker)?.registered
  if (registered === undefined) return { state: 'done', detail: `broker ${broker} is not registered` }
  if (!registered.known) return { state: 'unknown', detail: `kdr cannot tell whether broker ${broker} is registered: ${registered.why}` }
  return registered.value
    ? { state: 'under-way', detail: `broker ${broker} is still registered (${registered.by})` }
    : { state: 'done', detail: `broker ${broker} is not registered` }
}
