// The real prompts, with input from a stream.
import { EventEmitter } from 'node:events'
import { PassThrough } from 'node:stream'
import { describe, expect, it } from 'vitest'
import { loadTextStyle } from '../../../../src/cli/output/text.ts'
import { createPrompter } from '../../../../src/cli/run/approval.ts'
import { listenForSignals } from '../../../../src/cli/signals.ts'
import { openTerminal } from '../../../../src/cli/terminal.ts'
import type { AskedGate } from '../../../../src/engine/events.ts'
import type { ChangePlan } from '../../../../src/engine/interaction.ts'
import type { Effect } from '../../../../src/engine/task.ts'
import { spellCommands } from '../../../../src/model/advice.ts'

const style = await loadTextStyle({ colour: false, unicode: true })
const yes: AskedGate = {
  effect: 'restart',
  ask: 'yes',
  requires: {},
  challenge: 'y',
  text: ['start kafka2 (restart, on prod)'],
  flags: ['--allow restart'],
}
const type: AskedGate = {
  effect: 'stop',
  ask: 'type',
  requires: {},
  challenge: 'kafka2',
  text: ['stop kafka2 (stop, on prod)'],
  flags: ['--allow stop', '--confirm prod'],
}
const [ENTER, CTRL_C, CTRL_D] = ['\r', '\u0003', '\u0004']

/** Types an answer when each question is on the screen. */
const atTerminal = (answers: readonly string[], allow: readonly Effect[] = []) => {
  const stdin = new PassThrough()
  const stderr = new PassThrough()
  let shown = ''
  const left = [...answers]
  stderr.on('data', (bytes) => {
    shown += String(bytes)
  })
  // Each question listens for the end of the input.
  stdin.on('newListener', (name) => {
    const next = name === 'close' ? left.shift() : undefined
    if (next !== undefined) setTimeout(() => (next === 'END' ? stdin.end() : stdin.write(next)), 30)
  })
  const host = Object.assign(new EventEmitter(), {
    stdin,
    stdout: stderr,
    stderr,
    env: {},
  }) as unknown as NodeJS.Process
  const terminal = openTerminal({ color: false, quiet: false, verbose: false }, 'text', host)
  const interruption = listenForSignals(host, terminal.err)
  return { ...createPrompter({ terminal, style, interruption, host, allow }), interruption, stdin, shown: () => shown }
}

const planOf = (gates: readonly AskedGate[], more: Partial<ChangePlan> = {}): ChangePlan => ({
  done: 0,
  changes: gates.map((gate, at) => ({
    key: `${at}`,
    number: 5,
    sentence: gate.text[0]?.replace(/ \(.*/, '') ?? '',
    gate,
  })),
  endsAt: null,
  revision: 1,
  ...more,
})

describe('a y/N approval prompt', () => {
  it.each([
    ['y', `y${ENTER}`, true],
    ['yes', `yes${ENTER}`, true],
    ['Enter', ENTER, false],
    ['n', `n${ENTER}`, false],
    ['Ctrl-D', CTRL_D, false],
    ['end of input', 'END', false],
  ] as const)('is approved only by y or yes, given the input: %s', async (_, typed, approved) => {
    const { approver, interruption, shown } = atTerminal([typed])
    expect(await approver.ask(yes, interruption.signal)).toMatchObject({ approved, by: 'operator' })
    expect(shown()).toContain('start kafka2 (restart, on prod)')
  })

  it('treats Ctrl-C as an interrupt, not as an answer', async () => {
    const { approver, interruption } = atTerminal([CTRL_C])
    await expect(approver.ask(yes, interruption.signal)).rejects.toMatchObject({
      code: 'interrupted',
      exit: 'interrupted',
    })
    expect(interruption.cause()).toBe('SIGINT')
  })

  it('asks again after Esc', async () => {
    const { approver, interruption, stdin } = atTerminal(['\u001b', `y${ENTER}`])
    // inquirer closes its prompt on Esc only at a terminal.
    Object.assign(stdin, { isTTY: true, setRawMode: () => stdin })
    expect(await approver.ask(yes, interruption.signal)).toMatchObject({ approved: true })
    expect(interruption.signal.aborted).toBe(false)
  })

  it('is ended by SIGTERM', async () => {
    const { approver, interruption } = atTerminal([])
    setTimeout(() => interruption.raise('SIGTERM'), 100)
    await expect(approver.ask(yes, interruption.signal)).rejects.toMatchObject({ exit: 'terminated' })
  })
})

describe('the approval prompts for a list of planned changes', () => {
  const second: AskedGate = { ...yes, text: ['start kafka3 (restart, on prod)'] }
  const later: AskedGate = { ...yes, text: ['start kafka3 on an empty disk (restart, on prod)'] }

  it('appear after a list of all changes, and the answer "a" (all) approves every listed change that needs only a yes or no', async () => {
    const { approver, interruption, shown } = atTerminal([`a${ENTER}`, ENTER, ENTER])
    const { signal } = interruption
    const change: AskedGate = { ...yes, effect: 'change', text: ['elect broker 2 (change, on prod)'] }
    expect(await approver.ask(yes, signal, planOf([yes, second, type, change]))).toMatchObject({ answer: 'a' })
    expect(shown()).toMatch(
      /Plan: 4 changes\n {2}\[5\] start kafka2 \(restart\)\n[\s\S]*Change: start kafka2[\s\S]*a = all 3 that ask y\/N/,
    )
    expect(await approver.ask(second, signal, planOf([second, type, change], { done: 1 }))).toMatchObject({
      approved: true,
    })
    expect(await approver.ask(change, signal)).toMatchObject({ approved: true })
    expect(shown().match(/Plan:/g)).toHaveLength(1)
    expect(await approver.ask(type, signal)).toMatchObject({ approved: false })
    // These are other facts than those that the operator has seen.
    const changed = planOf([later], { done: 2, revision: 2, endsAt: 'a disk was not read' })
    expect(await approver.ask(later, signal, changed)).toMatchObject({ approved: false })
    expect(shown()).toMatch(
      /The plan has changed: 1 of 3 or more changes left[\s\S]*further yet: a disk[\s\S]*Change: start kafka3 on an empty/,
    )
  })

  it.each([
    ['fewer details', true, { text: [...second.text, 'its disk is old'] }],
    ['another usual outcome', true, { text: [...second.text, 'it catches up'], routine: true as const }],
    ['a new detail', false, { text: [...second.text, 'its disk is old', 'it may lead alone'] }],
    ['another effect', false, { effect: 'change' as const, text: ['start kafka3 (change, on prod)'] }],
  ])('let the answer "a" hold for a listed change that now has %s: %s', async (_, approved, changed) => {
    const { approver, interruption } = atTerminal([`a${ENTER}`, ENTER])
    const planned = { ...second, text: [...second.text, 'its disk is old', 'kdr has not read it yet'] }
    await approver.ask(yes, interruption.signal, planOf([yes, planned]))
    expect(await approver.ask({ ...second, ...changed }, interruption.signal)).toMatchObject({ approved })
  })

  const starts = Array.from(
    { length: 30 },
    (_, at): AskedGate => ({ ...yes, text: [`start n${at} (restart, on prod)`] }),
  )

  it.each([
    ['let the answer "a" approve only the changes that were listed on the screen', [`a${ENTER}`, ENTER], false],
    ['let the answer "a" approve all changes after "?" has listed the whole plan', [`?${ENTER}`, `a${ENTER}`], true],
  ])('%s', async (_, typed, approved) => {
    const { approver, interruption, shown } = atTerminal(typed)
    await approver.ask(yes, interruption.signal, planOf([yes, ...starts]))
    expect(shown()).toContain('a = the listed ones')
    expect(await approver.ask(starts[0] as AskedGate, interruption.signal)).toMatchObject({ answer: 'a' })
    expect(await approver.ask(starts[29] as AskedGate, interruption.signal)).toMatchObject({ approved })
  })

  it('list the changes again if the plan has changed, and the answer "a" (all) approves each listed change only once', async () => {
    const { approver, interruption, shown } = atTerminal([`y${ENTER}`, `a${ENTER}`, ENTER])
    await approver.ask(yes, interruption.signal, planOf([yes, second]))
    await approver.ask(yes, interruption.signal, planOf([yes, later]))
    expect(shown()).toContain('[5] start kafka3 on an empty disk (restart)')
    expect(await approver.ask(later, interruption.signal)).toMatchObject({ approved: true })
    expect(await approver.ask(later, interruption.signal)).toMatchObject({ approved: false })
  })

  it('do not accept the answer "a" (all) if the plan has only one y/N change', async () => {
    const { approver, interruption } = atTerminal([`a${ENTER}`, ENTER])
    expect((await approver.ask(yes, interruption.signal, planOf([yes, type]))).approved).toBe(false)
  })

  it('shorten a long plan, and print a long list of losses once and in full', async () => {
    const { approver, interruption, shown } = atTerminal([ENTER])
    const losses = Array.from({ length: 200 }, (_, at) => `orders-${at} loses records`)
    const gate: AskedGate = { ...type, text: [...type.text, ...losses] }
    await approver.ask(gate, interruption.signal, planOf([gate, ...Array<AskedGate>(30).fill(yes), type]))
    const [plan = '', text = '', reminder = '', ...more] = shown().split('? Type')[0]?.split('Change: ') ?? []
    expect(plan).toMatch(/^Plan: 32 changes\n(.*\n){5}.*27 more \(\? lists them\): 26 restart, 1 stop\n$/)
    expect(text).toBe(`${gate.text.join('\n  ')}\n`)
    expect([reminder, more]).toEqual([`${gate.text[0]}\n`, []])
  })

  it('show the commands of a change and the safety checks that it passed after the answer "?"', async () => {
    const { approver, interruption, shown } = atTerminal([`?${ENTER}`, `y${ENTER}`])
    const gate: AskedGate = { ...yes, commands: ['docker start kafka2'], passed: ['min-isr'] }
    expect((await approver.ask(gate, interruption.signal)).approved).toBe(true)
    expect(shown()).toMatch(/\$ docker start kafka2[\s\S]*min-isr/)
  })

  it('print nothing for a routine change that --allow covers, but print the details of any other change', async () => {
    const { approver, interruption, shown } = atTerminal([], ['restart'])
    await approver.ask({ ...yes, text: [...yes.text, 'it catches up'], routine: true }, interruption.signal)
    expect(shown()).toBe('')
    await approver.ask({ ...yes, text: [...yes.text, 'its disk is blank'] }, interruption.signal)
    expect(shown()).toBe('Change: start kafka2 (restart, on prod)\n  its disk is blank\n')
  })

  it('are skipped with --allow, unless they require a typed word', async () => {
    const { approver, interruption } = atTerminal([ENTER], ['restart', 'stop'])
    expect(await approver.ask(yes, interruption.signal)).toMatchObject({ approved: true, by: 'grant' })
    expect(await approver.ask(type, interruption.signal)).toMatchObject({ approved: false, by: 'operator' })
  })
})

describe('a confirmation that requires typing a word', () => {
  it.each([
    ['is approved by the word', [`kafka2${ENTER}`], true],
    ['is approved by the word with spaces around it', [`  kafka2 ${ENTER}`], true],
    ['is approved by the word at the second attempt', [`kafka3${ENTER}`, `kafka2${ENTER}`], true],
    [
      'is declined after three wrong words',
      [`kafka${ENTER}`, `KAFKA2${ENTER}`, `kafka22${ENTER}`, `kafka2${ENTER}`],
      false,
    ],
    ['is not approved by the word with a space inside', [`kafka 2${ENTER}`, ENTER], false],
    ['is not approved by y', [`y${ENTER}`, ENTER], false],
    ['is declined by Enter', [ENTER], false],
    ['is declined by no', [`no${ENTER}`], false],
    ['is declined by Ctrl-D', [CTRL_D], false],
  ] as const)('%s', async (_, typed, approved) => {
    const { approver, interruption } = atTerminal(typed)
    expect((await approver.ask(type, interruption.signal)).approved).toBe(approved)
  })
})

describe('the prompt to accept a data loss', () => {
  const loss = 'The last 6 min will be lost.'
  const gate: AskedGate = {
    ...type,
    effect: 'lose-data',
    challenge: 'lose 6 min of data',
    loss,
    text: ['restore it', loss, 'more'],
  }

  it('begins by stating what will be lost, and states it only once', async () => {
    const { approver, interruption, shown } = atTerminal([ENTER])
    await approver.ask(gate, interruption.signal)
    expect(shown().split('? Type')[0]).toBe(`${loss}\nChange: restore it\n  more\n`)
  })

  it('keeps the loss next to the question if a long text has pushed it off the screen', async () => {
    const { approver, interruption, shown } = atTerminal([ENTER])
    await approver.ask({ ...gate, text: [...gate.text, ...Array<string>(30).fill('a topic')] }, interruption.signal)
    expect(shown().split('? Type')[0]).toBe(`${loss}\nChange: restore it\n  more\n${'  a topic\n'.repeat(30)}${loss}\n`)
  })

  it('shows what single partitions lose only after the answer "?"', async () => {
    const { approver, interruption, shown } = atTerminal([`?${ENTER}`, ENTER])
    const details = [{ partition: 'orders-3', maxRecords: 0, text: 'orders-3: broker 2 has the most records' }]
    await approver.ask({ ...gate, details }, interruption.signal)
    expect(shown().split('? Type')[0]).not.toContain('orders-3')
    expect(shown()).toContain(details[0]?.text)
  })

  it.each([
    ['lose 6 min of data', true],
    ['"lose 6 min of data"', true],
    ['lose', false],
    ['lose 7 min of data', false],
    ['6 min', false],
    ["'lose 6 min of data'", true],
    ['lose6minofdata', true],
    ['6', false],
    ['16 min', false],
    ['""', false],
  ])(
    'is approved only by typing the stated loss, with or without quotes and spaces, given the answer %s',
    async (typed, approved) => {
      const { approver, interruption } = atTerminal([`${typed}${ENTER}`, ENTER])
      expect((await approver.ask(gate, interruption.signal)).approved).toBe(approved)
    },
  )
})

describe('the menu after a failed step', () => {
  const failure = {
    key: 'k',
    title: 'Start the failed broker',
    why: 'it exited',
    hint: null,
    choices: ['retry', 'look', 'skip', 'stop'],
  } as const
  const [DOWN, UP] = ['\u001b[B', '\u001b[A']
  it.each([
    ['stops the run on Enter alone', [ENTER], { choice: 'stop' }],
    ['stops the run on Ctrl-D', [CTRL_D], { choice: 'stop' }],
    ['retries the step if the first entry is chosen', [`${DOWN}${ENTER}`], { choice: 'retry' }],
    [
      'asks for a reason before it skips the step',
      [`${UP}${ENTER}`, `known flake${ENTER}`],
      { choice: 'skip', reason: 'known flake' },
    ],
    ['is shown again if no reason for a skip is given', [`${UP}${ENTER}`, ENTER, ENTER], { choice: 'stop' }],
  ] as const)('%s', async (_, typed, choice) => {
    const { desk, interruption } = atTerminal(typed)
    expect(await desk.choose(failure, interruption.signal)).toEqual(choice)
  })
})

it('kdr exits at once on a second interrupt signal, and names the change that is still in progress', () => {
  const exits: number[] = []
  const said: string[] = []
  const interruption = listenForSignals(
    { on: () => {}, exit: (code: number) => exits.push(code) } as unknown as NodeJS.Process,
    (text) => said.push(spellCommands(text)),
  )
  const at = { at: '', step: 's', key: 's' }
  interruption.watch({
    at: '',
    type: 'step.started',
    step: 's',
    key: 's',
    title: 'Start it',
    why: '',
    effect: 'restart',
  })
  interruption.raise('SIGINT')
  expect(exits).toEqual([])
  interruption.watch({
    ...at,
    type: 'step.intent',
    effect: 'restart',
    target: null,
    preview: { sentence: 'start kafka2', changes: [], commands: [] },
  })
  interruption.raise('SIGTERM')
  expect(exits).toEqual([6])
  expect(said.join('\n')).toContain('start kafka2')
})
