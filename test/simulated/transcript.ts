// What stays on a terminal of 80 by 24 after a run, with the renderers and the questions of the command line.
import { EventEmitter } from 'node:events'
import { PassThrough } from 'node:stream'
import { createDryRunRenderer } from '../../src/cli/output/dry-run.ts'
import { createLiveRenderer, createLogRenderer, SILENT_RENDERER } from '../../src/cli/output/renderers.ts'
import { formatRunEnding } from '../../src/cli/output/run-messages.ts'
import { loadTextStyle } from '../../src/cli/output/text.ts'
import { createPrompter } from '../../src/cli/run/approval.ts'
import type { Footer } from '../../src/cli/screen.ts'
import { listenForSignals } from '../../src/cli/signals.ts'
import { openTerminal, type Terminal } from '../../src/cli/terminal.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import type { Approver, RunDeps } from '../../src/engine/interaction.ts'
import { rehearse } from '../../src/engine/rehearsal.ts'
import { executeRun } from '../../src/engine/runner.ts'

const openRecordingTerminal = async (verbose: boolean) => {
  const lines: string[] = []
  const stdin = new PassThrough()
  const output = new PassThrough().on('data', (bytes) => lines.push(...String(bytes).split('\n').slice(0, -1)))
  const streams = { stdin, stdout: output, stderr: output, env: { LANG: 'C.UTF-8' } }
  const host = Object.assign(new EventEmitter(), streams) as unknown as NodeJS.Process
  const real = openTerminal({ color: false, quiet: false, verbose }, 'text', host)

  // A question stays on the screen with its answer. The live line disappears.
  const pin = (footer: Footer) => ({
    refresh: () => {},
    close: () => (footer.isQuestion ? real.err(...footer.lines()) : undefined),
  })
  const terminal: Terminal = Object.create(real, { pin: { value: pin } })
  return { lines, stdin, host, terminal, style: await loadTextStyle(terminal) }
}

const printEnding = (terminal: Terminal, events: readonly RunEvent[], renderer = SILENT_RENDERER): void => {
  const started = events.find((event) => event.type === 'run.started') ?? null
  for (const event of events)
    if (event.type === 'run.finished')
      terminal.out(...renderer.formatLastScreen(['', ...formatRunEnding(event, started, terminal)]))
}

/** The operator answers `a` where kdr offers it, and agrees to every other question. */
export const transcribeRun = async <Options>(deps: RunDeps<Options>, verbose = false) => {
  const { lines, stdin, host, terminal, style } = await openRecordingTerminal(verbose)
  const interruption = listenForSignals(host, terminal.err)
  const prompter = createPrompter({ terminal, style, interruption, host })

  let answer = ''
  const approver: Approver = {
    ...prompter.approver,
    ask: (gate, signal, plan) => {
      const offersAll = gate.ask === 'yes' && plan?.changes.slice(1).some((later) => later.gate.ask === 'yes')
      const asked = (plan?.asksOnce && plan.changes.find((each) => each.gate.effect === 'delete')?.gate) || gate
      answer = offersAll && !plan?.asksOnce ? 'a' : asked.challenge
      return prompter.approver.ask(gate, signal, plan)
    },
  }
  // Each question listens for the end of the input.
  stdin.on('newListener', (name) => name === 'close' && setTimeout(() => stdin.write(`${answer}\r`), 30))

  const events: RunEvent[] = []
  const renderer = createLiveRenderer(terminal, { style, now: () => deps.ports.clock.now(), asks: true })
  const record = (event: RunEvent): void => {
    // The simulated clients of a pair follow the events of its run.
    deps.events(event)
    events.push(event)
    renderer.sink(event)
  }
  const result = await executeRun({ ...deps, mode: 'interactive', approver, events: record }).finally(renderer.close)
  printEnding(terminal, events)
  return { lines, events, result }
}

/** The log that these events leave without a terminal. */
export const transcribeLog = async (events: readonly RunEvent[]): Promise<readonly string[]> => {
  const { lines, terminal, style } = await openRecordingTerminal(false)
  const { sink, close } = createLogRenderer(terminal, style)
  for (const event of events) sink(event)
  close()
  printEnding(terminal, events)
  return lines
}

export const transcribeDryRun = async <Options>(deps: RunDeps<Options>, verbose = false) => {
  const { lines, terminal, style } = await openRecordingTerminal(verbose)
  const events: RunEvent[] = []
  const renderer = createDryRunRenderer(terminal, style)
  const record = (event: RunEvent): void => {
    events.push(event)
    renderer.sink(event)
  }
  await rehearse({ ...deps, isDryRun: true, events: record })
  printEnding(terminal, events, renderer)
  return { lines, events }
}
