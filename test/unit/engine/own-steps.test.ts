// A team's own steps in the engine: their places, their questions, and what happens when they or the run go wrong.
import { describe, expect, it } from 'vitest'
import { formatRunEnding } from '../../../src/cli/output/run-messages.ts'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { decide, forEach, phase } from '../../../src/engine/task.ts'
import type { OwnStep, OwnStepAnswer, OwnStepFacts } from '../../../src/model/own-steps.ts'
import { shortfall } from '../../../src/model/verdict.ts'
import type { OwnCallResult } from '../../../src/ports/services.ts'
import {
  createRoom,
  getLampState,
  type LampRunOptions,
  makeLampRunbook,
  prepareLampRun,
  switchOn,
  verifyLight,
} from '../../helpers/lamps.ts'
import { createSimulation } from '../../simulated/simulation.ts'

const makeStep = (id: string, place: string, more: Partial<OwnStep> = {}): OwnStep => {
  const [position, anchor = ''] = place.split(' ') as [OwnStep['position'], string]
  const action = { sentence: `run ${id}`, commands: [id], prepare: () => ({ command: [id], cwd: '/', env: {} }) }
  const usual = { why: '', effect: 'notify', when: 'success', optional: false, digest: '1', timeout: 5000 } as const
  return { id, title: `Do ${id}`, position, anchor, action, ...usual, ...more }
}

const MANUAL = { action: { instruction: 'Call the caretaker of {{cluster}}' } }
const UNATTENDED = {
  approver: createGrantApprover({ allow: ['restart', 'change'], confirm: null, acceptLoss: [] }, ''),
}

interface OwnRunOptions extends LampRunOptions {
  readonly steps?: readonly OwnStep[]
  readonly answers?: Readonly<Record<string, OwnStepAnswer>>
  readonly deps?: Partial<RunDeps<null>>
}

/** Two dark lamps. `log` has the lamps and the own steps in the order in which they ran. */
const createHouse = (steps: readonly OwnStep[]) => {
  const room = createRoom('a', 'b')
  let simulation = createSimulation({ seed: 7, mode: 'kraft' })
  const [facts, stopped] = [[] as OwnStepFacts[], [] as number[]]
  const results: Record<string, OwnCallResult['state'] | 'crash' | undefined> = {}
  const listParts = () => [
    phase(
      'look',
      'Look',
      decide<null>({
        ...{ id: 'find', title: 'Find', why: '', budget: { expected: 1, deadline: 1000 }, summary: () => 'it is dark' },
        resolve: async () => (room.lamps.get('b') === 'on' ? { blocked: 'nothing to recover' } : { target: null }),
      }).step,
    ),
    phase(
      'light',
      'Light',
      forEach({
        id: 'each',
        title: 'Each dark lamp',
        sample: () => [],
        readsSurvey: true,
        items: (now) =>
          ['a', 'b']
            .filter((lamp) => getLampState(now, lamp) !== 'on')
            .map((lamp) => ({ key: lamp, title: lamp, parts: [{ ...switchOn(room, lamp), id: 'switch' }] })),
      }),
    ),
    phase('check', 'Verify', verifyLight('b')),
  ]
  const prepare = ({ steps: own = steps, answers = {}, deps, ...options }: OwnRunOptions = {}) => {
    const run = prepareLampRun(room, { ...makeLampRunbook(), steps: listParts }, { ...options, simulation })
    const ownStepExecutor: NonNullable<RunDeps<null>['ownStepExecutor']> = {
      check: () => {},
      isRunning: () => stopped.length === 0,
      stop: async ({ pid }) => stopped.push(pid) > 0,
      execute: async (_, given, { signal, onStart }) => {
        facts.push(given)
        room.switched.push(`${given.step}${given.item}`)
        const state = results[given.step] ?? 'done'
        if (state === 'crash') {
          onStart({ pid: 42, start: 'boot/1' })
          simulation.kill()
        }
        if (state === 'timeout') await simulation.clock.sleep(60_000, signal).catch(() => {})
        return { state: state === 'crash' ? 'done' : state, detail: 'exit code 3', output: 'first\nlogin hunter2' }
      },
    }
    const ownSteps = { steps: own, answers: new Map(Object.entries(answers)) }
    return { ...run, deps: { ...run.deps, ownSteps, ownStepExecutor, ...deps } }
  }
  const id = () => simulation.store.list()[0] ?? ''
  return {
    ...{ room, log: room.switched, facts, results, stopped, prepare },
    start: (options?: OwnRunOptions) => executeRun(prepare(options).deps),
    resume: (options?: OwnRunOptions) => executeRun(prepare(options).deps, id()),
    crashIn: async (step: string) => {
      results[step] = 'crash'
      await expect(executeRun(prepare().deps)).rejects.toThrow('killed')
      results[step] = undefined
      simulation = simulation.reboot()
    },
  }
}

describe('user-defined steps', () => {
  const everywhere = [
    makeStep('end', 'after run'),
    makeStep('phase', 'after check'),
    makeStep('proof', 'after verify'),
    makeStep('pre', 'before switch'),
    makeStep('post', 'after switch'),
    makeStep('light', 'before light'),
    makeStep('look', 'before look', { effect: 'read' }),
    makeStep('begin', 'before run'),
  ]

  it('can run before and after the whole run, a phase, or each iteration of a repeated step', async () => {
    const house = createHouse(everywhere)
    expect(await house.start()).toMatchObject({ outcome: 'recovered', exit: 'ok' })
    expect(house.log.join(' ')).toBe('begin look light prea a posta preb b postb proof phase end')
    expect(house.facts.at(0)).toMatchObject({ scenario: 'lights', operator: 'ada@laptop', outcome: '' })
    expect(house.facts.at(-1)).toMatchObject({ step: 'end', outcome: 'recovered' })
  })

  it('do not run if there is nothing to recover', async () => {
    const house = createHouse([...everywhere, makeStep('always', 'after run', { when: 'always' })])
    house.room.lamps.set('b', 'on')
    expect(await house.start()).toMatchObject({ exit: 'refused', why: 'nothing to recover' })
    expect(house.log).toEqual([])
  })

  it('do not run in a dry run, in a drill or on a lab cluster, even if they are declared harmless', async () => {
    const house = createHouse([...everywhere, makeStep('hand', 'before run', MANUAL)])
    const dry = house.prepare()
    await rehearse(dry.deps)
    const withheld = dry.events.flatMap((event) => (event.type === 'step.withheld' ? [event.key] : []))
    expect(withheld).toEqual(expect.arrayContaining(['own:look', 'own:hand', 'own:pre[b]', 'own:end']))
    expect(await house.start({ deps: { mode: 'drill' } })).toMatchObject({ exit: 'ok' })
    const lab = createHouse(everywhere.map((own) => ({ ...own, withheld: 'on a lab' })))
    expect(await lab.start()).toMatchObject({ exit: 'ok' })
    expect([house.log, lab.log].flat()).toEqual(['a', 'b', 'a', 'b'])
  })

  it('leave the run incomplete if they are configured to run next to a step that does not exist', async () => {
    const house = createHouse([makeStep('dns', 'after verfy', { unplaced: true })])
    expect(await house.start()).toMatchObject({ exit: 'stopped', why: expect.stringContaining('NOT DONE: Do dns') })
    expect(await house.resume({ steps: [makeStep('dns', 'after verify')] })).toMatchObject({ exit: 'ok' })
    expect(house.log).toEqual(['a', 'b', 'dns'])
  })
})

describe('the approval of a user-defined step', () => {
  it('requires the flag for the kind of change that the step declares, and an unattended run names the missing flags before any change', async () => {
    const house = createHouse([
      makeStep('wipe', 'after light', { effect: 'delete' }),
      makeStep('call', 'after light', MANUAL),
    ])
    const { exit, why } = await house.start(UNATTENDED)
    expect([exit, why]).toEqual(['approvalMissing', expect.stringMatching(/--allow delete .*--step call=done/)])
    expect(await house.start({ ...UNATTENDED, answers: { wipe: 'skip', call: 'done' } })).toMatchObject({
      exit: 'ok',
      why: expect.stringContaining('Left out: Do wipe'),
    })
    expect(house.log).toEqual(['a', 'b'])
  })

  it('stops the run if it is declined, unless the step is optional', async () => {
    const steps = [
      makeStep('may', 'before run', { effect: 'change', optional: true }),
      makeStep('must', 'before run', { effect: 'stop' }),
    ]
    const house = createHouse(steps)
    const result = await house.start({ answer: () => false })
    expect(result).toMatchObject({ exit: 'declined', hint: expect.stringContaining('--step must=skip') })
    expect([result.gates.map(({ ask }) => ask), house.log]).toEqual([['yes', 'type'], []])
  })

  it('shows the instruction of a manual step with its placeholders filled in, and says on a resume that it was shown before', async () => {
    const house = createHouse([makeStep('call', 'before run', MANUAL)])
    const { gates } = await house.start({ answer: () => false })
    expect(gates).toMatchObject([
      { manual: true, challenge: 'done', text: [expect.any(String), expect.stringMatching(/of \w/)] },
    ])
    expect(await house.resume(UNATTENDED)).toMatchObject({ exit: 'approvalMissing' })
    expect((await house.resume()).gates[0]?.text.at(-1)).toContain('shown this instruction before')
  })

  it('stops waiting for a manual step at its timeout', async () => {
    const house = createHouse([makeStep('call', 'before run', { ...MANUAL, optional: true })])
    const { deps } = house.prepare()
    const ask: typeof deps.approver.ask = async (gate, signal) => {
      if (gate.manual) await deps.ports.clock.sleep(60_000, signal)
      return { approved: true, by: 'operator', answer: '' }
    }
    expect(await house.start({ approver: { ask } })).toMatchObject({
      exit: 'ok',
      why: expect.stringContaining('not ticked off within 5 s'),
    })
  })

  it('is refused if --step names a step that the run does not have', async () => {
    await expect(createHouse([]).start({ answers: { dns: 'skip' } })).rejects.toMatchObject({ exit: 'usage' })
  })
})

describe('a user-defined step that fails', () => {
  it.each(['failed', 'timeout'] as const)(
    'does not stop the recovery if it is optional, with the result: %s',
    async (state) => {
      const house = createHouse([makeStep('post', 'before run', { optional: true })])
      house.results['post'] = state
      const { exit, why } = await house.start({ choices: [{ choice: 'stop' }] })
      expect([exit, why]).toEqual(['ok', expect.stringContaining('Left out: Do post')])
    },
  )

  it('stops the run with secrets redacted from its output, and runs again on a resume', async () => {
    const house = createHouse([makeStep('drain', 'before run')])
    house.results['drain'] = 'failed'
    expect(await house.start()).toMatchObject({ exit: 'failed', why: 'Do drain: exit code 3: login ‹redacted›' })
    house.results['drain'] = 'done'
    expect(await house.resume()).toMatchObject({ exit: 'ok' })
    expect(house.log).toEqual(['drain', 'drain', 'a', 'b'])
  })

  it('is not repeated after a timeout unless the operator says so', async () => {
    const house = createHouse([makeStep('drain', 'before run')])
    house.results['drain'] = 'timeout'
    expect([(await house.start()).exit, (await house.resume()).exit]).toEqual(['unknown', 'unknown'])
    expect(house.log).toEqual(['drain'])
  })

  it('does not change the outcome or time of a recovery that was already verified', async () => {
    const house = createHouse([
      makeStep('dns', 'after run'),
      makeStep('cheer', 'after run'),
      makeStep('end', 'after run', { when: 'always' }),
    ])
    house.results['dns'] = 'failed'
    const first = await house.start()
    expect(first).toMatchObject({
      outcome: 'recovered',
      exit: 'stopped',
      why: expect.stringMatching(/NOT DONE: Do dns.*Do cheer$/),
    })
    await house.prepare().deps.ports.clock.sleep(3_600_000)
    expect(await house.resume({ answers: { dns: 'done' } })).toMatchObject({ exit: 'ok', rtoSeconds: first.rtoSeconds })
    expect(house.log).toEqual(['a', 'b', 'dns', 'end', 'cheer'])
  })
})

describe('user-defined steps that are configured to run after the recovery', () => {
  const steps = [
    makeStep('silence', 'before run'),
    makeStep('dns', 'after run'),
    makeStep('alarm', 'after run', { when: 'failure' }),
    makeStep('end', 'after run', { when: 'always' }),
  ]

  it('run for the outcomes that they are configured for, and are otherwise listed as not done', async () => {
    const house = createHouse(steps)
    expect(await house.start({ answer: () => false })).toMatchObject({
      exit: 'declined',
      why: expect.stringMatching(/NOT DONE: Do dns$/),
    })
    expect(house.facts.at(-1)).toMatchObject({ outcome: 'declined', item: '' })
    await house.resume({ answer: () => false })
    await house.resume()
    expect(house.log.join(' ')).toBe('silence alarm end a b dns end')
  })

  it('still run after Ctrl-C if they need no approval', async () => {
    const house = createHouse([...steps, makeStep('undo', 'after run', { when: 'always', effect: 'change' })])
    const { deps, interrupt } = house.prepare()
    house.room.hooks.before = () => interrupt.abort()
    expect(await executeRun(deps)).toMatchObject({
      exit: 'stopped',
      why: expect.stringMatching(/NOT DONE: Do dns; Do undo$/),
    })
    expect(house.log.join(' ')).toBe('silence a alarm end')
  })

  it('are listed as NOT DONE in the summary if the run stops early, together with other user-defined steps that it did not reach', async () => {
    const house = createHouse([...steps.slice(0, 2), makeStep('undo', 'after light')])
    const { deps, events } = house.prepare({ answer: () => false })
    await executeRun(deps)
    const finished = events.find((event) => event.type === 'run.finished')
    expect(finished && formatRunEnding(finished, null)).toContain('NOT DONE: Do undo; Do dns')
  })

  it('run as they would after a failure if the restore was incomplete', async () => {
    const house = createHouse(steps)
    const { scenario } = house.prepare().deps
    const lacking = { ...verifyLight('a'), id: 'count', shortfalls: () => [shortfall('not-restored', 'one bulb')] }
    await house.start({ deps: { scenario: { ...scenario, steps: () => [...scenario.steps(null), lacking] } } })
    expect([house.log.join(' '), house.facts.at(-1)?.outcome]).toEqual(['silence a b alarm end', 'incomplete'])
  })
})

describe('a resume after kdr crashed in a user-defined step', () => {
  const steps = [makeStep('dns', 'before run', { effect: 'change' })]

  it.each([
    ['done', 'dns a b', []],
    ['skip', 'dns a b', []],
    ['retry', 'dns dns a b', [42]],
  ] as const)(
    'stops with an unknown outcome until the operator says with --step what became of that step (answer: %s)',
    async (answer, log, stopped) => {
      const house = createHouse(steps)
      await house.crashIn('dns')
      expect(await house.resume(UNATTENDED)).toMatchObject({
        exit: 'unknown',
        why: expect.stringContaining('its process 42 still runs'),
        hint: expect.stringContaining('--step dns=done'),
      })
      expect(await house.resume({ ...UNATTENDED, answers: { dns: answer } })).toMatchObject({ exit: 'ok' })
      expect([house.log.join(' '), house.stopped]).toEqual([log, stopped])
    },
  )

  it("applies the operator's answer to the interrupted iteration of a repeated step, even if that iteration is no longer needed", async () => {
    const house = createHouse([makeStep('post', 'after switch')])
    await house.crashIn('post')
    expect(await house.resume({ answers: { post: 'done' } })).toMatchObject({ exit: 'ok' })
    expect(house.log.join(' ')).toBe('a posta b postb')
  })

  it('still runs the remaining user-defined steps of the interrupted iteration of a repeated step', async () => {
    const house = createHouse([makeStep('first', 'after switch'), makeStep('second', 'after switch')])
    await house.crashIn('first')
    await house.resume({ choices: [{ choice: 'done' }] })
    expect(house.log.join(' ')).toBe('a firsta b firstb secondb seconda')
  })

  it('asks the operator to do a step by hand if it has been removed from the configuration, and does not run a step that has been added', async () => {
    const house = createHouse([...steps, makeStep('end', 'after run')])
    await house.crashIn('dns')
    const other = { steps: [...steps, makeStep('new', 'after light')], answers: { dns: 'done' } } as const
    expect(await house.resume({ ...other, ...UNATTENDED })).toMatchObject({
      why: expect.stringContaining('--step end=done'),
    })
    expect((await house.resume(other)).gates.at(-1)).toMatchObject({ manual: true })
    expect(house.log.join(' ')).toBe('dns a b')
  })
})
