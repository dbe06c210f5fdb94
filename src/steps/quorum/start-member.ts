// Starts one node of the quorum. kdr never formats the disk of a controller: it says when that is safe, and how to do it.

import { act, look, type Step } from '../../engine/step.ts'
import { leftBehind } from '../../judgement/diagnosis/left-behind.ts'
import { memberStartGuards } from '../../judgement/guards/quorum-guards.ts'
import { brokersOn, recordsKept } from '../../judgement/guards/replica-guards.ts'
import { quorumOf } from '../../judgement/quorum/quorum.ts'
import type { Member } from '../../model/member.ts'
import type { Survey } from '../../model/survey.ts'
import { withQuorumMember } from '../../survey/project.ts'
import { minutes, seconds } from '../../units.ts'
import { comesByItself } from '../brokers/start-broker.ts'
import { lookAtQuorum, QUORUM } from './failed-quorum.ts'
import { type MemberNow, noVote, type Of, seen, startedOf, startsAsBroker, targetOf, unseen } from './member-now.ts'

/** The disk is empty and not formatted for any cluster. A controller exits on such a disk (kafka.server.KafkaRaftServer). */
const isUnformatted = ({ volumes }: Member): boolean => !volumes.some(({ clusterId }) => clusterId.known && clusterId.value !== null)

/**
 * A dynamic quorum (KIP-853) refuses a controller that was formatted like a static one. With --standalone, which Kafka then suggests,
 * the controller would start a quorum of its own. Judged by the controllers' configuration files, else by the voters' disks.
 */
const isDynamic = ({ members, coordination }: Survey): boolean => {
  const files = (members.known ? members.value : []).flatMap(({ roles, configured }) =>
    roles.includes('controller') && configured?.known === true ? [configured.value] : [],
  )
  if (files.length > 0) return files.every((file) => file['controller.quorum.voters'] === undefined)
  const view = coordination.known && coordination.value.kind === 'kraft' ? coordination.value : null
  return view?.voters.known === true && view.voters.value.some(({ directoryId }) => directoryId !== undefined)
}

const DISK: Readonly<Record<MemberNow['disk'], string>> = { intact: 'its own disk', unknown: 'a disk that could not be read', blank: 'an EMPTY disk' }

const startsLater = (member: string): string => `${member} lacks records of other brokers: it starts once the others have a quorum`

/** `again`: after the cause of its exit was repaired. */
export const startMember = (of: Of, id: 'start-member' | 'start-member-again' = 'start-member'): Step => {
  /** Whether this process has tried a start. Before a resume, the operator may have repaired the node. */
  let tried = false
  /** The brokers on this node and on those that start with it. */
  let brokers: readonly number[] = []
  return act<MemberNow>({
    id,
    title: 'Start the node and wait until it takes part',
    why: 'These nodes have the metadata of the cluster on their disks. An empty node copies it from the others.',
    effect: 'restart',
    aspects: QUORUM,
    budget: { expected: seconds(30), deadline: minutes(6) },
    guards: [...memberStartGuards<MemberNow>(), recordsKept(of.disks.facts, (now, { member, besides }) => brokersOn(now, [member, ...besides]))],
    lasting: true,
    raise: ({ disk }) => (disk === 'blank' ? 'change' : 'restart'),
    resolve: async (world) => {
      const resolution = await lookAtQuorum<MemberNow>(world, (now) => {
        const it = seen(now, of.member)
        if (it === null) return unseen(of.member)
        if (it.state !== 'stopped') return { nothing: `${of.member} is ${it.state}` }
        if (comesByItself(it.member)) return { nothing: `the platform is starting ${of.member}` }
        if (leftBehind(now).has(of.member)) return { nothing: noVote(of.member) }
        if (startsAsBroker(now, of)) return { nothing: startsLater(of.member) }
        const target = targetOf(now, of, null)
        const { kind } = of.from.value()
        const bare = kind === 'kraft' && target.disk === 'blank' && isUnformatted(it.member)
        const format = bare ? world.platform.commands.format(of.member, target.clusterId ?? '<cluster.id>') : null
        if (format === null) return { target }
        const quorum = quorumOf(now)
        const refused = memberStartGuards<MemberNow>()
          .map((guard) => guard.check(now, target))
          .find((refusal) => refusal !== null)
        if (!quorum.known || quorum.value.held !== true || refused != null)
          return { blocked: refused?.because ?? `${of.member} has an empty disk, and no majority has the committed log yet: do not format the disk` }
        return {
          blocked: `${of.member} has an empty disk, which must be formatted first. A majority has the committed log, so this is safe now`,
          hint: `${format}${isDynamic(now) ? ' --no-initial-controllers' : ''}; then run this again`,
        }
      })
      if ('target' in resolution && of.from.value().broken.some(({ combined }) => combined)) {
        const now = await world.survey()
        brokers = brokersOn(now, [of.member, ...resolution.target.besides])
        await of.disks.refresh(world, now, brokers)
      }
      return resolution
    },
    preview: ({ member, disk, besides }, commands) => ({
      sentence: `start ${member} on ${DISK[disk]}`,
      changes: [
        disk === 'blank' ? `${member} has no data and copies everything from the other nodes` : `${member} keeps its data and joins the other nodes`,
        ...(besides.length > 0 ? [`${besides.join(', ')} starts too: the StatefulSet starts lower ordinals first`] : []),
      ],
      commands: [commands.start(member)],
    }),
    act: async (world, { member, uid }, signal) => {
      tried = true
      of.disks.expire(brokers)
      await world.change.platform.start({ name: member, uid }, signal)
      return undefined
    },
    expect: (now, { member, besides }) => [...besides, member].reduce(withQuorumMember, now),
    done: (now) => {
      const progress = startedOf(now, of)
      if (!tried || id !== 'start-member' || progress.hopeless === undefined) return progress
      return { state: 'done', detail: `${progress.hopeless}: kdr finds out why once the others run` }
    },
  })
}

export const awaitMember = (of: Of): Step => {
  const { member } = of
  return look<{ readonly member: string }>({
    id: 'await-member',
    title: 'Wait until the node takes part',
    why: 'kdr continues with the next node only when this one serves and is in sync with its leader.',
    effect: 'read',
    aspects: QUORUM,
    budget: { expected: seconds(20), deadline: minutes(6) },
    resolve: async (world) => {
      const now = await world.survey(QUORUM)
      if (startsAsBroker(now, of)) return { nothing: startsLater(member) }
      const { state, hopeless } = startedOf(now, of)
      if (state === 'done') return { nothing: `${member} runs` }
      return hopeless === undefined ? { target: { member } } : { nothing: `${hopeless}: kdr finds out why once the others run` }
    },
    preview: (_, commands) => ({ sentence: `wait until ${member} serves or waits for the other nodes`, changes: [], commands: [commands.list()] }),
    expect: (now) => withQuorumMember(now, member),
    done: (now) => startedOf(now, of),
  })
}
