// Nodes of the quorum that exited after their start: their logs say why. A ZooKeeper with a truncated transaction log (after a full
// disk, for example) exits at every start. If the others have quorum, the leader sends it all data again.

import { act, forEach, type Guard, type Part, type Resolution, type Step } from '../../engine/step.ts'
import { within } from '../../engine/within.ts'
import { wordsOf } from '../../errors.ts'
import { leftBehind } from '../../judgement/diagnosis/left-behind.ts'
import { memberStartGuards, type QuorumTarget } from '../../judgement/guards/quorum-guards.ts'
import { blind, refusal } from '../../judgement/guards/refusals.ts'
import { quorumOf } from '../../judgement/quorum/quorum.ts'
import type { LogSignal } from '../../model/member.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { recognise } from '../../survey/log-signals.ts'
import { minutes, seconds } from '../../units.ts'
import { comesByItself } from '../brokers/start-broker.ts'
import { type From, QUORUM, survivorsOf } from './failed-quorum.ts'
import { type Of, seen, startsAsBroker, targetOf, unseen } from './member-now.ts'
import { dataAside } from './standstill.ts'
import { awaitMember, startMember } from './start-member.ts'

interface Unreadable extends QuorumTarget {
  readonly line: string
}

const TAIL = 200

/** The last telling line of the node's log; null: no line says anything. */
const lastWords = async (world: ReadWorld, member: string): Promise<LogSignal | null> => {
  const limit = world.clock.deadline(seconds(15))
  const signals = recognise(await within(world.platform.logs(member, { tail: TAIL, previous: false }, limit), limit))
  return signals.find(({ kind }) => kind === 'corrupt-data') ?? signals.at(-1) ?? null
}

/** G2: kdr does not move the data of a node that a majority needs. Cannot be forced. */
const othersHold: Guard<QuorumTarget> = {
  name: 'G2',
  check: (now, { member }) => {
    const quorum = quorumOf(now)
    if (!quorum.known || quorum.value.held === null)
      return blind('G2', `kdr cannot tell whether the other nodes have quorum: ${quorum.known ? 'no answer' : quorum.why}`, [member])
    const { members, majority, held } = quorum.value
    const serving = members.filter(({ name, serves, disk }) => name !== member && serves === true && disk !== 'blank')
    if (held && serving.length >= majority) return null
    return refusal('G2', `there is no quorum without ${member}: its data may be needed`, [member], 'bring another node of the quorum back first')
  },
}

/** How long the running nodes may take to elect a leader. */
const ELECTION = seconds(60)

const settled = async (world: ReadWorld): Promise<Survey> => {
  const end = world.clock.monotonic() + ELECTION
  for (;;) {
    const now = await world.survey(QUORUM)
    const quorum = quorumOf(now)
    const running = quorum.known ? quorum.value.members.filter(({ state }) => state === 'running').length : 0
    const electing = !quorum.known || (quorum.value.held !== true && running >= quorum.value.majority)
    if (!electing || world.clock.monotonic() >= end) return now
    await world.clock.sleep(seconds(1))
  }
}

const judge = async (world: ReadWorld, of: Of): Promise<Resolution<Unreadable>> => {
  const now = await settled(world)
  const { member } = of
  const it = seen(now, member)
  if (it === null) return unseen(member)
  if (it.state !== 'stopped' || comesByItself(it.member)) return { nothing: `${member} is ${it.state}` }
  const target = targetOf(now, of, null)
  if (target.disk === 'blank') return { nothing: `${member} has no data to move` }
  const said = await lastWords(world, member).catch((thrown: unknown) => wordsOf(thrown))
  const logs = world.platform.commands.logs(member)
  if (said === null || typeof said === 'string')
    return { blocked: `${member} exits at every start, and its log does not say why${said === null ? '' : `: ${said}`}`, hint: `read its log: ${logs}` }
  const line = said.line.trim()
  if (of.from.value().kind !== 'zookeeper' || said.kind !== 'corrupt-data')
    return { blocked: `${member} exits at every start: ${line}`, hint: `repair the cause that its log shows (${logs}), then resume` }
  const refused = othersHold.check(now, target)
  if (refused !== null)
    return { blocked: `${member} cannot read its data (${line}), and ${refused.because}`, hint: 'bring back another node of the quorum first, then resume' }
  const paths = it.member.volumes.map(({ path }) => `${path}/version-2`)
  if (it.member.revives === 'always' && it.uid !== null)
    return {
      blocked: `${member} cannot read its data: ${line}`,
      hint: `scale its StatefulSet so that it does not run, move ${paths.join(' and ')} aside on its volume, then start it: the leader sends all data again`,
    }
  return { target: { member, clusterId: target.clusterId, line } }
}

const setAside = (of: Of): Step =>
  act<Unreadable>({
    id: 'set-data-aside',
    title: 'Move the unreadable data of the node aside',
    why: 'ZooKeeper exits at every start if its transaction log is truncated. The leader sends all data again to a node without data.',
    effect: 'change',
    aspects: QUORUM,
    budget: { expected: seconds(5), deadline: minutes(5) },
    guards: [...memberStartGuards(), othersHold],
    resolve: (world) => judge(world, of),
    preview: ({ member, line }) => ({
      sentence: `move version-2 of ${member} aside, because ${member} cannot read it: ${line}`,
      changes: ['nothing is deleted: the old version-2 stays as version-2.kept-1', `${member} copies all data from the leader when it starts`],
      commands: [],
    }),
    ...dataAside,
    done: (now, { member }) => {
      const quorum = quorumOf(now)
      const own = quorum.known ? quorum.value.members.find(({ name }) => name === member) : undefined
      if (own === undefined || own.disk === 'unknown') return { state: 'unknown', detail: `the disk of ${member} was not seen` }
      return own.disk === 'blank' || own.state !== 'stopped'
        ? { state: 'done', detail: `the old version-2 of ${member} is kept next to the new one` }
        : { state: 'not-started', detail: `${member} still has the data that it cannot read` }
    },
  })

/** Such a node may not have been started yet. The quorum needs it now, because another one has exited. */
const isLate = ({ disks }: From, member: string): boolean => disks.lateNodes().includes(member)

/** Runs after every node that has its data was started. */
export const repairExited = (from: From): Part =>
  forEach({
    id: 'exited-members',
    title: 'each node that exited again: find out why, repair it, start it',
    items: (now) =>
      survivorsOf(from.from.taken())
        .filter((name) => {
          const it = seen(now, name)
          return it?.state === 'stopped' && !comesByItself(it.member) && !leftBehind(now).has(name) && !startsAsBroker(now, { ...from, member: name })
        })
        .sort((a, b) => Number(isLate(from, b)) - Number(isLate(from, a)))
        .map((member) => {
          const of = { ...from, member }
          return {
            key: member,
            title: member,
            parts: [...(isLate(from, member) ? [] : [setAside(of)]), startMember(of, 'start-member-again'), awaitMember(of)],
          }
        }),
  })
