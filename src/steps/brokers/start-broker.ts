// Starts the failed broker, unless its platform does, and waits until it has rejoined.

import { act, type Step } from '../../engine/step.ts'
import { brokerStatus } from '../../judgement/diagnosis/status.ts'
import { classifyFailure } from '../../judgement/failures/classify.ts'
import { startGuards } from '../../judgement/guards/guards.ts'
import { foreignFolders, recordsKeptAtStart, startingWith } from '../../judgement/guards/replica-guards.ts'
import type { Member } from '../../model/member.ts'
import { memberOf } from '../../model/survey.ts'
import { minutes } from '../../units.ts'
import { movedTo, runsAnew } from './failed-broker.ts'
import { orLeft, rejoined, withRejoined } from './rejoined.ts'
import { diedAgain, noteStart, type Question, questionLines, questionOf } from './repaired.ts'
import type { Starting } from './restart.ts'

interface GoOn {
  /** Other brokers start after this one. If it keeps exiting, the recovery continues and asks for it at the end. */
  readonly goOn?: true
}

interface ToStart {
  readonly broker: number
  readonly member: string
  readonly uid: string | null
  readonly disk: 'intact' | 'blank' | 'unknown'
  readonly question: Question | null
}

/** `blank`: the broker will copy everything. `intact` needs proof for every volume. */
const diskOf = (member: Member): ToStart['disk'] => {
  const states = member.volumes.map(({ state }) => (state.known ? state.value : 'unknown'))
  if (states.some((state) => state === 'blank' || state === 'gone')) return 'blank'
  return states.length > 0 && states.every((state) => state === 'intact') ? 'intact' : 'unknown'
}

/** The platform is about to start the node itself. A start by kdr could only disturb that. */
export const comesByItself = ({ revives, state, waiting }: Member): boolean => {
  if (revives === 'never' || !state.known || !waiting.known) return false
  const heldBack = waiting.value !== null && ['CrashLoopBackOff', 'ScaledDown'].includes(waiting.value.reason)
  return state.value === 'pending' || (revives === 'always' && state.value === 'stopped' && !heldBack)
}

const DISK: Readonly<Record<ToStart['disk'], string>> = { intact: 'its own disk', blank: 'a BLANK disk', unknown: 'a disk that kdr could not read' }

export const startBroker = ({ from, disks, guards = startGuards(), goOn }: Starting & GoOn): Step => {
  /** Whether this process has tried a start. Before a resume, the operator may have repaired the broker. */
  let tried = false
  return act<ToStart>({
    id: 'start-broker',
    title: 'Start the failed broker and wait until it has rejoined',
    why: 'The replicas of the broker are on its disk. If it starts there, it copies only what it missed.',
    effect: 'restart',
    aspects: ['members', 'signals', 'brokers', 'coordination'],
    budget: { expected: minutes(1), deadline: minutes(15) },
    guards: [...guards, recordsKeptAtStart(disks.facts)],
    resolve: async (world) => {
      const now = await world.survey()
      const { broker, member: name } = from.value()
      const moved = movedTo(now, from.value())
      if (moved !== null) return { blocked: moved, hint: 'kdr diagnose' }
      const member = memberOf(now, name)
      if (member === undefined || !member.state.known || !member.uid.known) return { unknown: `kdr cannot tell whether ${name} runs` }
      if (comesByItself(member)) return { nothing: `the platform is starting ${name}` }
      if (member.state.value === 'stopped') {
        const question = questionOf(now, broker)
        if (goOn === true && question !== null && diedAgain(from, broker, question))
          return { nothing: `NOT BACK: this run already started ${name}, and it died again: ${question.line}` }
        await disks.refresh(world, now, startingWith(now, broker))
        return foreignFolders(now, disks.facts(), broker) ?? { target: { broker, member: name, uid: null, disk: diskOf(member), question } }
      }
      if (brokerStatus(now, broker).status === 'up') return { nothing: `${name} runs and serves` }
      if (runsAnew(now, from.value()) || classifyFailure(now, broker).restart === 'wait') return { nothing: `${name} runs` }
      return { blocked: `${name} is ${member.state.value}: stop it first, then start it` }
    },
    lasting: true,
    raise: ({ disk }) => (disk === 'intact' ? 'restart' : 'change'),
    preview: ({ broker, member, disk, question }, commands) => ({
      sentence: `start ${member} (broker ${broker}) on ${DISK[disk]}${question === null ? '' : ': was it repaired?'}`,
      changes: [
        ...(question === null ? [] : questionLines(question)),
        disk === 'blank'
          ? `kdr formats the disk if necessary, and broker ${broker} copies all its replicas again from their leaders`
          : `broker ${broker} registers again and catches up`,
      ],
      commands: [commands.start(member)],
    }),
    act: async (world, { broker, member, uid, question }, signal) => {
      tried = true
      disks.expire([broker])
      if (question !== null) noteStart(from, broker, question)
      await world.change.platform.start({ name: member, uid }, signal)
      return undefined
    },
    expect: (now, { broker, member }) => withRejoined(now, broker, member),
    done: (now) => (tried && goOn === true ? orLeft(now, from.value(), rejoined(now, from.value())) : rejoined(now, from.value())),
  })
}
