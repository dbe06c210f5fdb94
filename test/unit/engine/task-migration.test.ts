// A run goes on with the steps of another kdr than the one that began it: by their ids, and never by what cannot be
// read.
import { describe, expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { choose, type Decision, decide, phase, type RunbookPart, type Task } from '../../../src/engine/task.ts'
import { buildLossFinding } from '../../../src/model/loss.ts'
import { BUILD_VERSION, VERSION } from '../../../src/version.ts'
import {
  createRoom,
  type LampRoom,
  makeLampRunbook,
  prepareLampRun,
  readRunJournal,
  switchOn,
  verifyLight,
} from '../../helpers/lamps.ts'
import { setVersions } from '../../simulated/journal-versions.ts'

interface Plan {
  readonly lamp: string
  readonly room: { readonly floor: number }
}

/** Which lamp; `value` is what this kdr makes of it. */
const which = <T>(value: T, seen: T[] = [], more: object = {}): Decision<T> =>
  decide<{ readonly value: T }>({
    id: 'which',
    title: 'Decide which lamp',
    why: 'One of them is out',
    effect: 'read',
    aspects: [],
    budget: { expected: 1000, deadline: 5000 },
    resolve: async () => {
      seen.push(value)
      return { target: value }
    },
    preview: () => ({ sentence: 'a lamp', changes: [], commands: [] }),
    expect: (now: never) => now,
    done: () => ({ state: 'done', detail: 'decided' }),
    ...more,
  } as never) as unknown as Decision<T>

/** Reads the decision as a later step does, and throws its switch. */
const switchAs = (room: LampRoom, read: () => string, lamp = 'hall'): Task => {
  const step = switchOn(room, lamp)
  const resolve = async (world: never) => {
    read()
    return step.resolve(world)
  }
  return { ...step, resolve } as unknown as Task
}

/** A life of kdr `version` with `first`, killed after `line` lines and a sample, and the next with `second`. */
const lives = async (
  room: LampRoom,
  first: readonly RunbookPart[],
  line: number,
  second: readonly RunbookPart[],
  version: string | null = null,
) => {
  const at = prepareLampRun(room, makeLampRunbook(...first))
  at.simulation.crashAfterLine(line + 1)
  await expect(executeRun(at.deps)).rejects.toThrow('killed')
  const simulation = at.simulation.reboot()
  setVersions(simulation, version)
  return goOn(room, simulation, second)
}

const goOn = async (
  room: LampRoom,
  simulation: ReturnType<typeof prepareLampRun>['simulation'],
  parts: readonly RunbookPart[],
) => {
  const again = prepareLampRun(room, makeLampRunbook(...parts), { simulation })
  const run = again.simulation.store.list()[0] ?? ''
  const result = await executeRun(again.deps, run)
  const notes = readRunJournal(again, run).flatMap((line) => (line.type === 'note' ? [line.text] : []))
  return { result, again, notes }
}

describe('a run that is resumed by a kdr version with different steps', () => {
  it('runs the new steps and skips the removed ones', async () => {
    const room = createRoom('hall', 'stairs', 'attic')
    // run.started, gate.asked, gate.answered, step.intent, step.acted, step.settled
    const { result, notes } = await lives(room, [switchOn(room, 'hall'), verifyLight('hall')], 6, [
      switchOn(room, 'stairs'),
      verifyLight('stairs'),
    ])
    expect(result).toMatchObject({ outcome: 'recovered', exit: 'ok' })
    expect(room.switched).toEqual(['hall', 'stairs'])
    expect(notes).toEqual(['another version of kdr began this run: kdr runs new steps and skips removed ones'])
  })

  it('stops with exit 7 and names the unfinished change if the step that began it no longer exists, and continues on the next resume', async () => {
    const room = createRoom('hall', 'stairs')
    const parts = [switchOn(room, 'stairs'), verifyLight('stairs')]
    const { result, again } = await lives(room, [switchOn(room, 'hall'), verifyLight('hall')], 4, parts)
    expect(result).toMatchObject({
      outcome: 'unknown',
      exit: 'unknown',
      why: expect.stringContaining('switch hall on'),
    })
    expect(result.hint).toContain('its commands: switch hall')
    expect(room.switched).toEqual([])
    expect((await goOn(room, again.simulation.reboot(), parts)).result).toMatchObject({
      outcome: 'recovered',
      exit: 'ok',
    })
    expect(room.switched).toEqual(['stairs'])
  })

  it('ignores an unfinished test write of a step that was removed', async () => {
    const room = createRoom('hall')
    const { result } = await lives(room, [switchOn(room, 'hall', { effect: 'probe' })], 2, [verifyLight('hall')])
    expect(result.why).not.toContain('no such step')
  })

  it('asks for approval again if a completed step now makes a different kind of change', async () => {
    const room = createRoom('hall')
    const first = [switchOn(room, 'hall'), verifyLight('hall')]
    const at = prepareLampRun(room, makeLampRunbook(...first))
    at.simulation.crashAfterLine(7)
    await expect(executeRun(at.deps)).rejects.toThrow('killed')
    room.lamps.set('hall', 'off')
    const { result, again } = await goOn(room, at.simulation.reboot(), [
      switchOn(room, 'hall', { effect: 'stop' }),
      verifyLight('hall'),
    ])
    expect(result).toMatchObject({ outcome: 'recovered' })
    expect(again.asked).toMatchObject([{ effect: 'stop' }])
  })

  it('chooses a branch again if the journalled branch no longer exists', async () => {
    const room = createRoom('hall', 'stairs')
    const fork = (id: string, lamp: string) =>
      choose({
        id: 'fork',
        title: 'Which way?',
        pick: () => ({ branch: id, because: 'it is' }),
        branches: [{ id, when: 'always', parts: [switchOn(room, lamp)] }],
      })
    const { result } = await lives(room, [fork('left', 'hall'), verifyLight('hall')], 7, [
      fork('right', 'stairs'),
      verifyLight('stairs'),
    ])
    expect(result).toMatchObject({ outcome: 'recovered' })
    expect(room.switched).toEqual(['hall', 'stairs'])
  })
})

describe('a decision that a different kdr version wrote to the journal', () => {
  const killedBeforeTheSwitch = 2 // run.started, step.settled

  it('is reused if it has every field that this version reads', async () => {
    const room = createRoom('hall')
    const taken: Plan[] = []
    const old = which({ lamp: 'old', room: { floor: 1 }, more: 1 })
    const now = which<Plan>({ lamp: 'new', room: { floor: 2 } }, taken)
    const read: string[] = []
    const reading = () => read[read.push(`${now.value().lamp} ${now.value().room.floor}`)] ?? ''
    const { result } = await lives(room, [old.step, switchOn(room, 'hall')], killedBeforeTheSwitch, [
      now.step,
      switchAs(room, reading),
      verifyLight('hall'),
    ])
    expect(result).toMatchObject({ outcome: 'recovered' })
    expect(read[0]).toBe('old 1')
    expect(taken).toEqual([])
  })

  it.each([
    ['lacks a field', { lamp: 'old' }],
    ['lacks a nested field', { lamp: 'old', room: {} }],
    ['is an array instead of an object', ['old']],
  ])('is made again if it %s', async (_, value) => {
    const room = createRoom('hall')
    const now = which<Plan>({ lamp: 'new', room: { floor: 2 } })
    const read: string[] = []
    const reading = () => read[read.push(`${now.value().room.floor > 1}`)] ?? ''
    const { result, notes } = await lives(
      room,
      [which<unknown>(value).step, switchOn(room, 'hall')],
      killedBeforeTheSwitch,
      [now.step, phase('light', 'Light', switchAs(room, reading)), verifyLight('hall')],
    )
    expect(result).toMatchObject({ outcome: 'recovered' })
    expect(new Set(read)).toEqual(new Set(['true']))
    expect(notes.at(-1)).toContain('another version of kdr took this decision')
  })

  it.each([null, 'old'])('is made again if its own step cannot read it, because it is %j', async (value) => {
    const room = createRoom('hall')
    const taken: Plan[] = []
    const done = (_: unknown, plan: Plan) => ({ state: 'done', detail: `floor ${plan.room.floor}` })
    const { result, notes } = await lives(
      room,
      [which<unknown>(value).step, switchOn(room, 'hall')],
      killedBeforeTheSwitch,
      [
        which<Plan>({ lamp: 'new', room: { floor: 2 } }, taken, { done }).step,
        switchOn(room, 'hall'),
        verifyLight('hall'),
      ],
    )
    expect(result).toMatchObject({ outcome: 'recovered' })
    expect(taken).toHaveLength(1)
    expect(notes.at(-1)).toContain('another version of kdr took this decision')
  })

  it('is made again if it is unusable, and the data loss is then reported as unknown if the cluster had already been changed', async () => {
    const room = createRoom('hall', 'stairs')
    const now = which<Plan>({ lamp: 'new', room: { floor: 2 } })
    const light = verifyLight('hall')
    const proof = {
      ...light,
      loss: () => buildLossFinding('leaders', `floor ${now.value().room.floor}`),
    } as typeof light
    const first = [which<unknown>({}).step, switchOn(room, 'hall')]
    const second = [now.step, switchOn(room, 'hall'), switchAs(room, () => `${now.value().room.floor}`, 'stairs')]
    expect((await lives(room, first, 7, [...second, light])).result).toMatchObject({
      outcome: 'recovered',
      rpoRecords: 0,
    })
    room.lamps.set('hall', 'off')
    const { result } = await lives(room, first, 7, [...second, proof])
    expect(result).toMatchObject({ outcome: 'unverified', exit: 'breached', rpoRecords: null })
  })

  it('still leaves the data loss unknown after a second resume', async () => {
    const room = createRoom('hall')
    const now = which<Plan>({ lamp: 'new', room: { floor: 2 } })
    const light = verifyLight('hall')
    const proof = {
      ...light,
      loss: () => buildLossFinding('leaders', `floor ${now.value().room.floor}`),
    } as typeof light
    const at = prepareLampRun(room, makeLampRunbook(which<unknown>({}).step, switchOn(room, 'hall')))
    at.simulation.crashAfterLine(8)
    await expect(executeRun(at.deps)).rejects.toThrow('killed')
    const second = at.simulation.reboot()
    setVersions(second, null)
    // run.resumed, a sample, two notes, and the decision that was taken again.
    second.crashAfterLine(5)
    const parts = [now.step, switchOn(room, 'hall'), proof]
    await expect(goOn(room, second, parts)).rejects.toThrow('killed')
    const { result, notes } = await goOn(room, second.reboot(), parts)
    expect(notes.filter((note) => note.includes('deciding again'))).toHaveLength(1)
    expect(result).toMatchObject({ outcome: 'unverified', rpoRecords: null })
  })

  it('is made again if the choice of a branch needs a field that the journalled decision lacks', async () => {
    const room = createRoom('hall')
    const now = which<Plan>({ lamp: 'new', room: { floor: 2 } })
    const fork = choose({
      id: 'fork',
      title: 'Which floor?',
      pick: () => ({ branch: now.value().room.floor === 2 ? 'second' : 'first', because: 'it is there' }),
      branches: [
        { id: 'first', when: 'below', parts: [] },
        { id: 'second', when: 'above', parts: [switchOn(room, 'hall')] },
      ],
    })
    const { result } = await lives(
      room,
      [which<unknown>({ lamp: 'old' }).step, switchOn(room, 'hall')],
      killedBeforeTheSwitch,
      [now.step, fork, verifyLight('hall')],
    )
    expect(result).toMatchObject({ outcome: 'recovered' })
    expect(room.switched).toEqual(['hall'])
  })
})

describe('the versions in a journal', () => {
  const OTHER_BUILD = `${VERSION}+3fa9c1d2`

  it.each([
    [[BUILD_VERSION, BUILD_VERSION], 'as journalled'],
    [[null, BUILD_VERSION], 'migrated'],
    [[OTHER_BUILD, OTHER_BUILD], 'migrated'],
    [[OTHER_BUILD, BUILD_VERSION], 'migrated'],
    [[BUILD_VERSION, null], 'migrated'],
    [[BUILD_VERSION, '99.0.0+3fa9c1d2'], 'migrated'],
  ])('are %j, so a decision is restored %s', async (versions, lamp) => {
    const room = createRoom('hall')
    const decision = which({ lamp: 'as journalled' }, [], { migrate: () => ({ lamp: 'migrated' }) })
    const parts = [decision.step, switchOn(room, 'hall'), verifyLight('hall')]
    const first = prepareLampRun(room, makeLampRunbook(...parts))
    first.simulation.crashAfterLine(3)
    await expect(executeRun(first.deps)).rejects.toThrow('killed')
    const second = first.simulation.reboot()
    second.crashAfterLine(1)
    await expect(goOn(room, second, parts)).rejects.toThrow('killed')
    const third = second.reboot()
    setVersions(third, ...versions)

    expect((await goOn(room, third, parts)).result).toMatchObject({ outcome: 'recovered' })
    expect(decision.value().lamp).toBe(lamp)
  })

  it.each([BUILD_VERSION, null])('lets no TypeError of a later step discard a decision of kdr %s', async (version) => {
    const room = createRoom('hall', 'stairs')
    const taken: Plan[] = []
    const now = which<Plan>({ lamp: 'hall', room: { floor: 2 } }, taken)
    const proof = { ...verifyLight('hall'), loss: () => buildLossFinding('leaders', now.value().lamp) } as Task
    const listParts = (read: () => string) => [now.step, switchOn(room, 'hall'), switchAs(room, read, 'stairs'), proof]
    const sound = listParts(() => now.value().lamp)
    const faulty = listParts(() => {
      throw new TypeError('a fault of the step')
    })

    const failed = await lives(room, sound, 7, faulty, version)
    expect(failed.result).toMatchObject({ outcome: 'failed', why: expect.stringContaining('a fault of the step') })

    const { result, notes } = await goOn(room, failed.again.simulation.reboot(), sound)
    expect(result).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(taken).toHaveLength(1)
    expect(notes).toEqual([])
  })
})
