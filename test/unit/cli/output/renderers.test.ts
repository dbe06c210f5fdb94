// The text output in 80 columns and without colour.
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { createDryRunRenderer } from '../../../../src/cli/output/dry-run.ts'
import { createJunitReport } from '../../../../src/cli/output/junit.ts'
import { createLiveRenderer, createLogRenderer } from '../../../../src/cli/output/renderers.ts'
import { formatRunEnding, formatRunObjectives } from '../../../../src/cli/output/run-messages.ts'
import { clipText, formatTable, loadTextStyle, measureColumns, wrapText } from '../../../../src/cli/output/text.ts'
import type { Footer } from '../../../../src/cli/screen.ts'
import { type Terminal, toTerminalText } from '../../../../src/cli/terminal.ts'
import type { AskedGate, RunEvent } from '../../../../src/engine/events.ts'
import { upgradeJournalLine } from '../../../../src/engine/old-journals.ts'
import type { TaskPreview } from '../../../../src/engine/task.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import { buildLossFinding } from '../../../../src/model/loss.ts'
import { buildVerdict, shortfall } from '../../../../src/model/verdict.ts'

interface TestTerminal extends Terminal {
  readonly text: () => string
  readonly liveLine: () => string | undefined
}

const screen = (given: Partial<Terminal> = {}): TestTerminal => {
  let footer: Footer | undefined
  let text = ''
  const write = (line: string): void => {
    text += line
  }
  const base = {
    format: 'text',
    interactive: true,
    live: true,
    colour: false,
    unicode: true,
    columns: 80,
    rows: 24,
    quiet: false,
    verbose: false,
  } as const
  return {
    ...base,
    out: (...lines) => write(lines.map((line) => `${spellCommands(line)}\n`).join('')),
    err: (...lines) => write(lines.map((line) => `${spellCommands(line)}\n`).join('')),
    pin: (pinned) => {
      footer = pinned
      return { refresh: () => {}, close: () => {} }
    },
    file: () => {},
    redraw: () => {},
    json: () => {},
    records: async () => true,
    redact: (line) => spellCommands(line),
    registerSecrets: () => {},
    ...given,
    text: () => text,
    liveLine: () => footer?.lines()[0],
  }
}

const at = (seconds: number) => ({ at: new Date(Date.UTC(2026, 10, 22, 3, 0, seconds)).toISOString() })
const preview: TaskPreview = {
  sentence: 'start kafka2, broker 2, on its own disk',
  changes: ['broker 2 registers again and catches up'],
  commands: ['nohup sh /srv/labs/lab/kafka2/start.sh > /dev/null 2>&1 &'],
}
const gate: AskedGate = {
  effect: 'restart',
  ask: 'yes',
  requires: { allow: 'restart' },
  challenge: 'y',
  text: ['start kafka2 (restart, on prod)'],
  flags: ['--allow restart'],
}
const key = { step: 'start-broker', key: 'start-broker' }

const started: RunEvent = {
  ...at(0),
  type: 'run.started',
  schema: 'kdr/events/1',
  run: '20261122-030000-single-broker-ab12',
  scenario: 'single-broker',
  title: 'Single broker failure',
  cluster: 'prod',
  platform: 'process',
  identity: 'x',
  options: null,
  mode: 'interactive',
  actor: { user: 'ann', host: 'box', pid: 1 },
  rtoTargetSeconds: 600,
  rpoTargetRecords: 0,
  pastRunsSeconds: [48.2, 52],
  fence: 1,
  planDigest: '',
}

const RUN: readonly RunEvent[] = [
  started,
  { ...at(1), type: 'phase.started', phase: 'look', title: 'Look before touching anything' },
  {
    ...at(1),
    type: 'step.started',
    step: 'check',
    key: 'check',
    title: 'Check cluster status',
    why: '',
    effect: 'read',
  },
  {
    ...at(2),
    type: 'step.settled',
    step: 'check',
    key: 'check',
    effect: 'read',
    target: null,
    detail: 'broker 2 (kafka2) is stopped, seen by the platform, by the controller and by a refused connection',
    seconds: 1.2,
    proves: null,
  },
  { ...at(2), type: 'phase.started', phase: 'restore', title: 'Bring the broker back' },
  { ...at(3), type: 'step.started', ...key, title: 'Start the failed broker', why: '', effect: 'restart' },
  { ...at(3), type: 'step.preview', ...key, preview, effect: 'restart', projected: false },
  { ...at(3), type: 'gate.asked', ...key, gate },
  { ...at(9), type: 'gate.answered', ...key, approved: true, by: 'operator', answer: 'y' },
  { ...at(9), type: 'step.intent', ...key, effect: 'restart', target: null, preview },
  { ...at(10), type: 'step.acted', ...key },
  {
    ...at(11),
    type: 'step.progress',
    ...key,
    detail: 'not registered yet',
    done: 3,
    total: 12,
    unit: 'replicas',
    elapsedSeconds: 1,
    remainingSeconds: 20,
    deadlineSeconds: 180,
  },
  {
    ...at(30),
    type: 'step.settled',
    ...key,
    effect: 'restart',
    target: null,
    detail: 'broker 2 is registered again',
    seconds: 19,
    proves: null,
  },
  {
    ...at(31),
    type: 'step.started',
    step: 'skew',
    key: 'skew[2]',
    title: 'Give it back its leaders',
    why: '',
    effect: 'change',
  },
  {
    ...at(31),
    type: 'step.nothing',
    step: 'skew',
    key: 'skew[2]',
    why: 'every partition that prefers it is led by it',
  },
  {
    ...at(32),
    type: 'run.finished',
    run: '20261122-030000-single-broker-ab12',
    outcome: 'recovered',
    exitCode: 0,
    rtoSeconds: 32,
    rpoRecords: 0,
    why: 'recovered and verified',
    hint: null,
    advice: null,
    verdict: buildVerdict({ loss: { kind: 'none', records: 0, why: null, partitions: {} } }),
  },
]

const PROTECTED = Array.from({ length: 14 }, (_, index) => `t-${index}`)

const REFUSED: readonly RunEvent[] = [
  { ...at(3), type: 'step.started', ...key, title: 'Start the failed broker', why: '', effect: 'restart' },
  {
    ...at(3),
    type: 'guard.refused',
    ...key,
    guard: 'G1',
    because: 'broker 3 is down too',
    protects: PROTECTED,
    forced: false,
  },
  {
    ...at(3),
    type: 'step.failed',
    ...key,
    why: `min-isr refuses: broker 3 is down too [${PROTECTED.join(', ')}]`,
    hint: 'bring broker 3 back first',
    kind: 'refused',
  },
]

const style = await loadTextStyle({ colour: false, unicode: true })

describe('the output of a run on a terminal', () => {
  const play = (events: readonly RunEvent[], given: Partial<Terminal> = {}) => {
    const terminal = screen(given)
    let now = Date.UTC(2026, 10, 22, 3, 0, 0)
    const renderer = createLiveRenderer(terminal, { style, now: () => now, asks: true })
    for (const event of events) {
      now = Date.parse(event.at)
      renderer.sink(event)
    }
    renderer.close()
    return terminal
  }
  const until = (type: RunEvent['type']) => RUN.slice(0, RUN.findIndex((event) => event.type === type) + 1)

  it('leaves a checklist of the finished steps on the screen', () => {
    expect(play(RUN).text()).toMatchInlineSnapshot(`
      "Single broker failure on prod
      Run 20261122-030000-single-broker-ab12 (RTO 10 min, RPO 0 records)

      Look before touching anything
        • Check cluster status: broker 2 (kafka2) is stopped, seen by the platform, by
            the controller and by a refused connection (1.2 s)

      Bring the broker back
        ✔ Start the failed broker: broker 2 is registered again (19 s)
      "
    `)
  })

  it('shows routine checks and steps that had nothing to do only with -v', () => {
    const pods = { ...at(1), step: 'pods', key: 'pods' }
    const events: readonly RunEvent[] = [
      { ...at(1), type: 'phase.started', phase: 'pods', title: 'Pods' },
      { ...pods, type: 'step.started', title: 'Check the pods', why: '', effect: 'read' },
      { ...pods, type: 'step.preview', preview, effect: 'read', projected: false, routine: true },
      { ...pods, type: 'step.settled', effect: 'read', target: null, detail: 'no pod waits', seconds: 9, proves: null },
      ...RUN.slice(-3),
    ]
    expect(play(events).text()).toBe('')
    expect(play(events.slice(0, 3)).liveLine()).not.toContain('Check the pods')
    expect(play(events, { verbose: true }).text()).toMatch(/Pods\n[\s\S]*no pod waits[\s\S]*nothing to do/)
  })

  describe('the output of a run whose steps are numbered', () => {
    const outline = ['Check', 'Stop', 'Start'].map((title, index) => ({ number: index + 1, title }))
    const task = { ...at(1), ...key, number: 3 }
    const begun: readonly RunEvent[] = [
      { ...started, outline },
      { ...at(1), type: 'phase.started', phase: 'restore', title: 'Bring the broker back' },
      { ...task, type: 'step.started', title: 'Start the failed broker', why: '', effect: 'read' },
    ]
    const settled = { ...task, type: 'step.settled', effect: 'read', target: null, seconds: 0, proves: null } as const
    const shown = (...events: readonly RunEvent[]) =>
      play([...begun, ...events])
        .text()
        .split('\n')
        .slice(3, -1)

    const showAll = (...events: readonly RunEvent[]) => play([...begun, ...events]).text()

    it('lets neighbours with the same remark share a line, if all their titles fit', () => {
      expect(showAll({ ...settled, detail: 'it runs' })).toContain('[1-2/3] Check; Stop: skipped\n[3/3]')
      expect(play([...begun, ...RUN.slice(-1)], { columns: 30 }).text()).toContain(
        '[1/3] Check: skipped\n[2/3] Stop: skipped\n[3/3] Start: skipped',
      )
    })

    const check = { ...settled, number: 1, detail: 'all in sync', routine: true, passed: true } as const
    const idle = { ...task, number: 2, type: 'step.nothing', why: 'it is stopped' } as const

    it('tells a check that passed from a step that was not needed or skipped', () => {
      expect(showAll(check, { ...idle, number: 1 }, idle, ...RUN.slice(-1))).toContain(
        '[1/3] Check: passed\n[2/3] Stop: not needed\n[3/3] Start: skipped',
      )
    })

    const place = (project: string) => ({ context: null, engine: 'unix:///run/docker.sock', project }) as const
    const resumed = {
      ...at(2),
      type: 'run.resumed',
      mode: 'scripted',
      actor: started.actor,
      fence: 2,
      reason: null,
    } as const

    it('says after a resume that a step was done earlier', () => {
      const text = showAll(check, idle, { ...resumed, outline }, { ...settled, detail: 'it runs' })
      expect(text).toContain('Resumed\n[1/3] Check: done earlier\n[2/3] Stop: not needed\n[3/3]')
    })

    it('repeats the place at a resume only if it has changed', () => {
      const listPlaces = (project: string) =>
        play([
          { ...started, location: place('shop') },
          { ...resumed, location: place(project) },
        ])
          .text()
          .match(/^Where: /gm)
      expect(listPlaces('shop')).toHaveLength(1)
      expect(listPlaces('other')).toHaveLength(2)
    })

    it('gives a loss no tick', () => {
      const change = { ...settled, effect: 'change', detail: '', brief: 'done' } as const
      const lose = (found: Parameters<typeof buildLossFinding>[2]) => ({
        ...change,
        loss: buildLossFinding('leaders', 'test', found),
      })
      expect(shown(lose({}))).toContain('  ✔ done')
      const losses: RunEvent[][] = [
        [lose({ partitions: { 'orders-0': 3 } })],
        [lose({ doubts: ['a disk is unread'] })],
        [{ ...change, shortfalls: [shortfall('not-restored', 'a topic')] }],
        [{ ...task, type: 'step.intent', effect: 'lose-data', target: null, preview }, change],
      ]
      for (const events of losses) expect(shown(...events)).toContain('  ! done')
    })

    it('always shows a warning, and neither ticks it nor calls it not needed', () => {
      const result = { ...settled, detail: '', brief: 'not back', warning: true } as const
      expect(shown({ ...result, effect: 'change' })).toContain('  ! not back')
      expect(shown({ ...result, routine: true })).toContain('  ! not back')

      const nothing = { ...task, type: 'step.nothing', why: 'kdr cannot', warning: true } as const
      const changes = [{ key: task.key, effect: 'change', sentence: 'fence' }] as const
      const plan = { ...at(1), type: 'plan.made', done: 0, changes, endsAt: null } as const
      for (const lines of [shown(nothing), shown(plan, nothing)]) expect(lines.at(-1)).toMatch(/! [^:]+: kdr cannot$/)
    })

    it('shows the step number in the heading and in the progress line', () => {
      expect(shown({ ...settled, detail: 'it runs', brief: 'broker 2 runs' })).toEqual([
        '[3/3] Start',
        '  • broker 2 runs',
      ])
      expect(play(begun).liveLine()).toMatch(/^… \[3\/3\] Start: looking at the cluster/)
    })

    it('hides the result of a routine check unless it changed something, left something undone, or needs urgent action from the operator', () => {
      const routine = { ...settled, detail: 'fine', routine: true }
      const need = { text: 'stop the clients', command: null, when: 'before-opening' } as const
      expect(shown(routine)).toEqual([])
      expect(shown({ ...routine, effect: 'change' })).toHaveLength(2)
      expect(shown({ ...routine, shortfalls: [shortfall('doubt', 'a topic')] })).toHaveLength(2)
      expect(shown({ ...routine, followUps: [need] })).toEqual(['[3/3] Start', '  ! stop the clients'])
    })

    it('prints a data loss on the screen even if flags approved it without a prompt', () => {
      const loss = '8 records will be lost.'
      const lossGate: AskedGate = { ...gate, effect: 'lose-data', loss, text: ['elect broker 2', loss] }
      expect(
        shown(
          { ...task, type: 'gate.asked', gate: lossGate },
          { ...task, type: 'gate.answered', approved: true, by: 'drill', answer: '' },
        ),
      ).toEqual(['[3/3] Start', `  ! ${loss}`, '      elect broker 2'])
    })
  })

  it('says when a planned change turns out not to be needed', () => {
    const changes = [{ key: 'skew[2]', effect: 'change', sentence: 'elect' }] as const
    expect(play([{ ...at(1), type: 'plan.made', done: 0, changes, endsAt: null }, ...RUN.slice(-3)]).text()).toContain(
      '– elect: not needed: every partition',
    )
  })

  it('fits 80 columns, except for commands, which are not wrapped', () => {
    for (const line of play([...RUN, ...REFUSED])
      .text()
      .split('\n'))
      if (!line.includes('$ ')) expect(measureColumns(line)).toBeLessThanOrEqual(80)
  })

  it('shows one updating line with the step, its progress and the time left', () => {
    expect(play(until('step.acted')).liveLine()).toBe('… Start the failed broker (1 s, 9 min to target)')
    expect(play(until('step.progress')).liveLine()).toBe(
      '… 3 of 12 replicas, not registered yet (2 s, about 20 s left)',
    )
    expect(play(until('step.progress'), { columns: 50 }).liveLine()).toMatch(/^… 3 of 12 replicas.*20 s left\)$/)
    expect(play(RUN).liveLine()).toBeUndefined()
  })

  it('reports how much of the recovery time objective is used', () => {
    const used = {
      ...at(8),
      type: 'rto.used',
      percent: 80,
      elapsedSeconds: 480,
      rtoTargetSeconds: 600,
      rpoSeconds: null,
      rpoTargetSeconds: null,
    } as const
    expect(play([used, { ...used, percent: 100, elapsedSeconds: 600 }]).text()).toBe(
      '  RTO 10 min: 80 % used\n  RTO 10 min: TARGET MISSED, the run continues\n',
    )
  })

  it('prints the refusal of a safety check once, and shortens a long list of affected partitions', () => {
    expect(play(REFUSED).text()).toMatchInlineSnapshot(`
      "  ✘ Start the failed broker: min-isr refuses: broker 3 is down too [t-0, t-1,
            t-2, t-3, t-4, t-5, t-6, t-7, t-8, t-9, t-10, t-11 and 2 more]
      "
    `)
  })

  it('has ASCII symbols for terminals without Unicode', async () => {
    const ascii = await loadTextStyle({ colour: false, unicode: false })
    expect(
      Object.values(ascii)
        .filter((value) => typeof value === 'string')
        .join(''),
    ).toMatch(/^[ -~]+$/)
  })
})

it('prints a timestamped line for each event of a step if there is no terminal', () => {
  const terminal = screen({ live: false })
  const { sink } = createLogRenderer(terminal, style)
  for (const event of RUN) sink(event)
  expect(terminal.text()).toMatchInlineSnapshot(`
    "03:00:00 Single broker failure on prod
    03:00:00 Run 20261122-030000-single-broker-ab12 (RTO 10 min, RPO 0 records)
             Times are in UTC.
    03:00:02 Look before touching anything
    03:00:02   • Check cluster status: broker 2 (kafka2) is stopped, seen by the platform, by the controller and by a refused connection (1.2 s)
    03:00:03 Bring the broker back
    03:00:09   … start kafka2, broker 2, on its own disk
    03:00:30   ✔ Start the failed broker: broker 2 is registered again (19 s)
    "
  `)
  for (const control of ['\u001b', '\r']) expect(terminal.text()).not.toContain(control)
})

describe('a wait in a log', () => {
  const progress = RUN.find((event) => event.type === 'step.progress')!
  const open = () => {
    vi.useFakeTimers({ now: Date.parse(at(0).at) })
    onTestFinished(() => void vi.useRealTimers())
    const terminal = screen({ live: false })
    return { ...createLogRenderer(terminal, style), lines: () => terminal.text().trimEnd().split('\n') }
  }

  it('gets a short line after 5 s, and then every 15 s', () => {
    const { sink, lines } = open()
    for (let second = 0; second < 40; second += 1)
      sink({
        ...progress,
        ...at(second),
        elapsedSeconds: second,
        done: null,
        detail: `${second} ${'segment '.repeat(40)}`,
      })
    expect(lines().map((line) => line.slice(0, 8))).toEqual(['03:00:05', '03:00:20', '03:00:35'])
    for (const line of lines()) expect(line.length).toBeLessThanOrEqual(120)
  })

  it('says at once why a load has stalled, and does not repeat it', () => {
    const { sink, lines } = open()
    sink({ ...progress, ...at(5), elapsedSeconds: 5 })
    for (const second of [7, 8])
      sink({ ...progress, ...at(second), elapsedSeconds: second, done: null, detail: 'waiting for broker 2' })
    expect(lines().slice(1)).toEqual([expect.stringMatching(/^03:00:07 .*waiting for broker 2/)])
  })

  it('is logged until it ends, even if its task reports it only once', () => {
    const { sink, lines } = open()
    sink({ ...progress, ...at(0), elapsedSeconds: 0 })
    vi.advanceTimersByTime(21_000)
    sink({ ...at(21), type: 'step.acted', ...key })
    vi.advanceTimersByTime(60_000)
    expect(lines()).toEqual([
      '03:00:05   … start broker: 3 of 12 replicas, not registered yet (5 s, about 15 s left)',
      '03:00:20   … start broker: 3 of 12 replicas, not registered yet (20 s, gives up at 3 min)',
    ])
  })
})

it('shows in a dry run the approval prompts, the commands and the tasks that could not be evaluated', () => {
  const terminal = screen()
  const { sink } = createDryRunRenderer(terminal, style)
  const look = { sentence: 'look at the cluster', changes: [], commands: [] }
  const dry: readonly RunEvent[] = [
    { ...started, mode: 'dry-run' },
    ...RUN.slice(1, 3),
    { ...at(2), type: 'step.preview', step: 'check', key: 'check', preview: look, effect: 'read', projected: false },
    RUN[3] as RunEvent,
    RUN[5] as RunEvent,
    { ...at(3), type: 'step.preview', ...key, preview, effect: 'restart', projected: true },
    { ...at(3), type: 'step.withheld', ...key, gate, evaluated: true, why: 'withheld' },
    {
      ...at(4),
      type: 'choice.previewed',
      choose: 'skew',
      title: 'Are leaders skewed?',
      branch: 'yes',
      when: 'it leads fewer than it should',
    },
    { ...at(4), type: 'step.started', step: 'verify', key: 'verify', title: 'Verify', why: '', effect: 'read' },
    { ...at(4), type: 'step.preview', step: 'verify', key: 'verify', preview: look, effect: 'read', projected: true },
    {
      ...at(4),
      type: 'step.withheld',
      step: 'verify',
      key: 'verify',
      gate: null,
      evaluated: false,
      why: 'not evaluated: a plan cannot verify',
    },
    ...RUN.slice(-3, -1),
    ...['one', 'two'].flatMap((step): RunEvent[] => [
      { ...at(4), type: 'step.started', step, key: step, title: step, why: '', effect: 'read' },
      { ...at(4), type: 'step.withheld', step, key: step, gate: null, evaluated: false, why: 'no preview' },
    ]),
    ...RUN.slice(-1),
  ]
  for (const event of dry) sink(event)
  expect(terminal.text()).toMatchInlineSnapshot(`
    "Single broker failure on prod (dry run: nothing is changed)
    Targets: RTO 10 min, RPO 0 records


    Look before touching anything
      now: Check cluster status: broker 2 (kafka2) is stopped, seen by the platform,
          by the controller and by a refused connection
    From here on, the plan assumes that the steps above work.
      start kafka2, broker 2, on its own disk
          • broker 2 registers again and catches up
            $ nohup sh /srv/labs/lab/kafka2/start.sh > /dev/null 2>&1 &
          kdr asks y/N; unattended: --allow restart
      Are leaders skewed?: if it leads fewer than it should
      NOT EVALUATED: look at the cluster

    NOT EVALUATED: 2 later tasks, for lack of an earlier result; -v lists them
    "
  `)
})

describe('the summary at the end of a run', () => {
  const finished = {
    ...at(32),
    type: 'run.finished',
    run: 'r1',
    outcome: 'recovered',
    exitCode: 0,
    rtoSeconds: 32,
    rpoRecords: 0,
    why: 'recovered and verified',
    hint: null,
  } as const
  const begun = started as Extract<RunEvent, { type: 'run.started' }>
  /** An end without a verdict gets it as in the journal of an older kdr. */
  const formatEnd = (end: object, start: typeof begun) =>
    formatRunEnding(upgradeJournalLine(end as RunEvent, [start]) as Extract<RunEvent, { type: 'run.finished' }>, start)
  it.each([
    [finished, 'RECOVERED and verified'],
    [
      { ...finished, exitCode: 20, verdict: buildVerdict({ cause: 'incomplete' }) },
      'RECOVERED, but the restore is INCOMPLETE',
    ],
    [{ ...finished, exitCode: 9, rtoSeconds: 700 }, 'RECOVERED and verified, but a target was missed'],
    [
      { ...finished, outcome: 'declined', exitCode: 3, why: 'declined: Start', rtoSeconds: null },
      'DECLINED, nothing changed: the answer to "Start" was no',
    ],
    [
      { ...finished, outcome: 'refused', exitCode: 4, why: 'approval is missing', rtoSeconds: null },
      'APPROVAL MISSING, nothing changed: approval is missing',
    ],
    [
      { ...finished, outcome: 'stopped', exitCode: 130, why: 'stopped by SIGINT', rtoSeconds: null },
      'INTERRUPTED before anything changed',
    ],
    [
      { ...finished, outcome: 'unknown', exitCode: 7, why: 'it cannot be seen', rtoSeconds: null },
      'UNKNOWN: check the cluster before you do anything else: it cannot be seen',
    ],
  ] as const)('begins with a headline that states the outcome, case %#', (event, first) => {
    expect(formatEnd(event, begun)[0]).toBe(first)
  })

  const inTime = { ...begun, rpoTargetRecords: null, rpoTargetSeconds: 3600, pastRunsSeconds: [] }
  const lost = {
    ...finished,
    rpoRecords: null,
    rpoSeconds: 2100,
    lossAccepted: ['all'],
    why: 'recovered and verified; the records of 35 min are lost, as accepted',
  }

  it('states the outcome, the time, the data loss and the next command once each', () => {
    expect(formatEnd(finished, begun)).toEqual([
      'RECOVERED and verified',
      'Time: 32 s; RTO 10 min: target met',
      'Past runs took 48.2 s, 52 s',
      'Loss: none',
      'Next: kdr runs report r1',
    ])
    expect(formatRunObjectives(inTime)).toBe('RTO 10 min, RPO 1 h')
    expect(formatEnd(lost, inTime)).toEqual([
      'RECOVERED and verified',
      'Time: 32 s; RTO 10 min: target met',
      'Loss: the last 35 min of records, as accepted; RPO 1 h: target met',
      'Next: kdr runs report r1',
    ])
  })

  it('gives the time of the incident first, and judges only that', () => {
    const after = (seconds: number, isLowerBound: boolean) => {
      const verdict = buildVerdict({
        incidentTime: { failedAt: null, seconds, isLowerBound, isTargetMissed: seconds > 600 },
      })
      return formatEnd({ ...finished, verdict }, begun).slice(1, 3)
    }
    expect(after(174, false)).toEqual(['Time: 2 min 54 s since the failure; RTO 10 min: target met', 'This run: 32 s'])
    expect(after(174, true)).toEqual([
      'Time: at least 2 min 54 s since the failure; RTO 10 min',
      'This run: 32 s, which met the target',
    ])
    expect(after(632, true)).toContain('Time: at least 10 min 32 s since the failure; RTO 10 min: TARGET MISSED')
  })

  it('claims neither that an objective was met nor that nothing was lost if the run has not recovered the cluster', () => {
    const stopped = {
      outcome: 'stopped',
      exitCode: 6,
      why: 'stopped by SIGINT part-way',
      hint: 'kdr runs resume r1',
    } as const
    expect(formatEnd({ ...lost, ...stopped }, inTime)).toEqual([
      'STOPPED before the end, by Ctrl-C',
      'Time: 32 s so far; RTO 10 min',
      'Loss: the last 35 min of records, as accepted; RPO 1 h',
      'Record: kdr runs show r1',
      'Next: kdr runs resume r1',
    ])
    expect(formatEnd({ ...finished, ...stopped }, begun)).toContain('Loss: not measured')
  })

  it.each([
    [{ rtoSeconds: 700 }, begun, /^Time: 11 min 40 s; RTO 10 min: TARGET MISSED/m],
    [{ rpoRecords: 3 }, begun, /^Loss: 3 records; RPO 0 records: TARGET MISSED$/m],
    [{ ...lost, rpoSeconds: 4000 }, inTime, /^Loss: .*RPO 1 h: TARGET MISSED$/m],
    [{ ...lost, lossAccepted: [] }, inTime, /^Loss: the last 35 min of records, which no one has accepted; RPO 1 h$/m],
    [{ outcome: 'unverified', rpoRecords: null }, begun, /^Loss: not known$/m],
  ] as const)('names the recovery objective that was missed (case %#)', (fields, start, line) => {
    expect(formatEnd({ ...finished, ...fields, exitCode: 9 }, start).join('\n')).toMatch(line)
  })
})

it('writes a JUnit test case for each step, for each safety check that refused, and for the run', () => {
  const report = createJunitReport()
  for (const event of [
    ...RUN.slice(0, 4),
    ...REFUSED,
    {
      ...(RUN.at(-1) as RunEvent),
      outcome: 'refused',
      exitCode: 5,
      why: '<refused> & "over"',
      verdict: buildVerdict({ detail: '<refused> & "over"' }),
    } as RunEvent,
  ])
    report.sink(event)
  expect(report.text()).toMatchInlineSnapshot(`
    "<?xml version="1.0" encoding="UTF-8"?>
    <testsuites name="kdr" tests="4" failures="3" errors="0" skipped="0">
      <testsuite name="single-broker" tests="4" failures="3" errors="0" skipped="0">
        <testcase classname="single-broker.look" name="Check cluster status" time="1.200"/>
        <testcase classname="single-broker.look" name="Start the failed broker" time="0.000"><failure message="min-isr refuses: broker 3 is down too [t-0, t-1, t-2, t-3, t-4, t-5, t-6, t-7, t-8, t-9, t-10, t-11, t-12, t-13]"/></testcase>
        <testcase classname="single-broker.guards" name="G1 before start-broker" time="0.000"><failure message="broker 3 is down too"/></testcase>
        <testcase classname="single-broker.look" name="run" time="32.000"><failure message="REFUSED, nothing changed: &lt;refused&gt; &amp; &quot;over&quot;&#10;Time: 32 s so far; RTO 10 min&#10;Loss: not measured"/></testcase>
      </testsuite>
    </testsuites>
    "
  `)
})

describe('text formatting', () => {
  it('wraps at spaces and keeps long words whole', () => {
    expect(wrapText('one two three-is-a-long-word four', 12, '> ', '  ')).toEqual([
      '> one two',
      '  three-is-a-long-word',
      '  four',
    ])
  })
  it('clips text to one line of a given width', () => {
    expect(clipText('one\ntwo three', 8)).toBe('one two…')
    expect(clipText('short', 8)).toBe('short')
  })
  it('nests colours, and escapes colour codes in the painted text', async () => {
    const { red, bold } = await loadTextStyle({ colour: true, unicode: true })
    expect(toTerminalText(bold(red('a\u001b[8mb')))).toBe('\u001b[1m\u001b[31ma\\x1b[8mb\u001b[39m\u001b[22m')
  })
  it('aligns columns with and without colour', async () => {
    const { red } = await loadTextStyle({ colour: true, unicode: true })
    expect(
      formatTable([
        ['a', 'bbb', 'c'],
        [red('aa'), 'b', 'c'],
      ]).map(toTerminalText),
    ).toEqual(['a   bbb  c', '\u001b[31maa\u001b[39m  b    c'])
  })
})

it('keeps advice on one line if it is only a kubectl command', () => {
  const command = `kubectl -n prod patch statefulset ledger -p '{"spec":{"replicas":1}}'`
  expect(wrapText(command, 40, 'Next: ', '  ')).toEqual([`Next: ${command}`])
})
