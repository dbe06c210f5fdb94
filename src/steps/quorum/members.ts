// Steps that bring back one node of the quorum. kdr refuses to stop or start a node that has another incarnation by then. These
// steps do not touch brokers.

import { act, look, type Part, type Step } from '../../engine/step.ts'
import { START_UP } from '../../judgement/diagnosis/status.ts'
import { memberStartGuards, memberStopGuards } from '../../judgement/guards/quorum-guards.ts'
import { nameOfQuorum, quorumOf } from '../../judgement/quorum/quorum.ts'
import { known } from '../../model/known.ts'
import { memberOf, type Survey } from '../../model/survey.ts'
import { GRACEFUL_STOP } from '../../ports/platform.ts'
import { withMember, withQuorumMember } from '../../survey/project.ts'
import { minutes, seconds } from '../../units.ts'
import { type From, lookAtQuorum, QUORUM } from './failed-quorum.ts'
import { type MemberNow, type Of, type Seen, seen, standing, startsAsBroker, targetOf, unseen } from './member-now.ts'
import { awaitMember, startMember } from './start-member.ts'

/** Docker containers can lose their network. */
const reconnectMember = (of: Of): Step =>
  act<MemberNow>({
    id: 'reconnect-member',
    title: 'Reconnect the node to its network',
    why: 'A node that was cut off has its data. A restart would only make the outage longer.',
    effect: 'change',
    aspects: QUORUM,
    budget: { expected: seconds(20), deadline: minutes(3) },
    guards: memberStartGuards(),
    resolve: (world) =>
      lookAtQuorum(world, (now) => {
        const it = seen(now, of.member)
        if (it === null || !it.member.waiting.known) return unseen(of.member)
        return it.member.waiting.value?.reason === 'NoNetwork' ? { target: targetOf(now, of, it.uid) } : { nothing: `${of.member} is connected to its network` }
      }),
    preview: ({ member }, commands) => ({
      sentence: `connect ${member} to the network of the other nodes`,
      changes: [`${member} reaches the other nodes again`],
      commands: [commands.reconnect(member)],
    }),
    act: async (world, { member, uid }, signal) => {
      await world.change.platform.reconnect({ name: member, uid }, signal)
      return undefined
    },
    expect: (now, { member }) => withQuorumMember(now, member),
    done: (now, { member }) => {
      const waiting = memberOf(now, member)?.waiting
      if (waiting?.known !== true) return { state: 'unknown', detail: `${member} could not be read` }
      return waiting.value?.reason === 'NoNetwork' ? { state: 'not-started', detail: waiting.value.message } : standing(now, member)
    },
  })

/** The node runs but takes no part in the quorum: it is frozen, or the quorum has left it behind. */
const isStuck = (now: Survey, { member, state }: Seen): boolean => {
  if (state === 'paused') return true
  const quorum = quorumOf(now)
  if (!quorum.known || quorum.value.held !== true || state !== 'running') return false
  const young = !member.startedAt.known || member.startedAt.value === null || now.takenAt - member.startedAt.value < START_UP
  return !young && quorum.value.members.some(({ name, serves, voteless }) => name === member.name && serves === false && voteless !== true)
}

const stopStuck = (of: Of): Step =>
  act<MemberNow>({
    id: 'stop-member',
    title: 'Stop the remains of the node',
    why: 'A frozen or half-dead node must stop before a new one starts on the same disk.',
    effect: 'stop',
    aspects: QUORUM,
    budget: { expected: seconds(15), deadline: minutes(5) },
    guards: memberStopGuards(),
    challenge: ({ member }) => member,
    resolve: (world) =>
      lookAtQuorum(world, (now) => {
        const it = seen(now, of.member)
        if (it === null) return unseen(of.member)
        return isStuck(now, it) ? { target: targetOf(now, of, it.uid) } : { nothing: `${of.member} is ${it.state}` }
      }),
    preview: ({ member }, commands) => ({
      sentence: `stop ${member}, which takes no part in the quorum`,
      changes: [`${member} stays stopped until kdr starts it`],
      commands: [commands.stop(member, GRACEFUL_STOP)],
    }),
    act: async (world, { member, uid }, signal) => {
      await world.change.platform.stop({ name: member, uid }, { grace: GRACEFUL_STOP }, signal)
      return undefined
    },
    expect: (now, { member }) => withMember(now, member, { state: known('stopped', 'projected'), uid: known(null, 'projected') }),
    done: (now, { member, uid }) => {
      const it = seen(now, member)
      if (it === null) return { state: 'unknown', detail: `${member} could not be read` }
      return it.uid === uid
        ? { state: 'not-started', detail: `${member} is ${it.state}` }
        : { state: 'done', detail: `${member} no longer runs in its old incarnation` }
    },
  })

/** All steps that one node may need, in order. */
export const repairMember = (of: Of): readonly Part[] => [reconnectMember(of), stopStuck(of), startMember(of), awaitMember(of)]

/** Runs when every node is back: a majority must follow a leader. The answers of single nodes do not prove that. */
export const awaitQuorum = ({ from, disks }: From): Step =>
  look<{ readonly kind: 'zookeeper' | 'kraft' }>({
    id: 'await-quorum',
    title: 'Wait until there is a quorum',
    why: 'A node that answers is not a quorum. One node must lead, and a majority must follow it.',
    effect: 'read',
    aspects: QUORUM,
    budget: { expected: seconds(10), deadline: minutes(5) },
    resolve: async () => ({ target: { kind: from.value().kind } }),
    preview: (quorum, commands) => ({
      sentence: `wait until the ${nameOfQuorum(quorum)} has a leader and a majority that follows it`,
      changes: [],
      commands: quorum.kind === 'kraft' ? [commands.kafka('kafka-metadata-quorum', ['describe', '--status'])] : [],
    }),
    expect: (now) => now,
    done: (now) => {
      const quorum = quorumOf(now)
      if (!quorum.known) return { state: 'unknown', detail: quorum.why }
      // An empty combined node starts later, as a broker.
      const later = new Set((from.taken()?.broken ?? []).flatMap(({ name, disk, combined }) => (combined && disk === 'blank' ? [name] : [])))
      const out = quorum.value.members
        .filter(({ serves, name }) => serves !== true && !later.has(name) && !startsAsBroker(now, { disks, member: name }))
        .map(({ name }) => name)
      if (quorum.value.held !== true) return { state: 'under-way', detail: 'no majority has a leader yet' }
      return out.length > 0 || !quorum.value.synced
        ? { state: 'under-way', detail: `there is a quorum, but ${out.join(', ') || 'a follower'} is not in sync yet` }
        : { state: 'done', detail: `the ${nameOfQuorum(quorum.value)} has quorum, and every node serves` }
    },
  })
