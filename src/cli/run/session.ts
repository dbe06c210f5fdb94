// The parts that recover, dry runs and resume share: questions, output, records and the result.
import { loadConfig } from '../../config/load.ts'
import type { EventSink, RunEvent } from '../../engine/events.ts'
import { grantApprover } from '../../engine/gate.ts'
import type { RehearsalDeps, RunDeps, RunResult } from '../../engine/interaction.ts'
import type { Runbook } from '../../engine/step.ts'
import { EXIT_CODES, type Exit } from '../../errors.ts'
import type { Need } from '../../ports/platform.ts'
import { diagnose } from '../../scenarios/diagnose.ts'
import { seconds } from '../../units.ts'
import { type Invocation, optionText } from '../invocation.ts'
import { junitReport, writeJunit } from '../output/junit.ts'
import { liveRenderer } from '../output/live.ts'
import { plainRenderer } from '../output/plain.ts'
import { planRenderer } from '../output/plan.ts'
import { fanOut, ndjsonRenderer, type Renderer, silent } from '../output/renderer.ts'
import { type Style, styleFor, wrap } from '../output/text.ts'
import { callWords, endingLines } from '../output/words.ts'
import { configRequest } from '../wiring/choose-cluster.ts'
import { loadEverything } from '../wiring/load-everything.ts'
import { notifierFor } from '../wiring/notifier.ts'
import { type Keeping, openKeeping, type World } from '../wiring/open-world.ts'
import { examineState } from '../wiring/state-folder.ts'
import { asksOperator, forcedGuards, grantNotes, grantsOf } from './grants.ts'
import { pastRuns } from './past-runs.ts'
import { demandPermissions } from './platform-permissions.ts'
import { prompter, stopDesk } from './prompter.ts'
import { baselineOf } from './saved-survey.ts'

/** An API server that never answers must not keep the operator waiting. */
const PREFLIGHT = seconds(20)
const PACE = { poll: seconds(0.5), heartbeat: seconds(15) }

type Of<T extends RunEvent['type']> = Extract<RunEvent, { readonly type: T }>

export interface Session {
  readonly keeping: Keeping
  readonly renderer: Renderer
  readonly style: Style
  readonly events: EventSink
  /** Surveys the world, and prints the cluster id when it is first known. */
  readonly observe: World['observe']
  /** Writes the JUnit file, prints the result, returns the exit. */
  finish(result: RunResult): Exit
  /** Takes the clock, the target and the name from the beginning of a resumed run. */
  recall(started: Of<'run.started'>): void
  close(): void
}

/** Output that a command adds to the result of its run. */
export interface Report {
  readonly sink: EventSink
  /** The document for `--output json`, based on the one that every run has. */
  json(run: Readonly<Record<string, unknown>>): unknown
  /** Lines for a person, printed before the result. */
  lines(): readonly string[]
}

const NO_REPORT: Report = { sink: () => {}, json: (run) => run, lines: () => [] }

/** ndjson goes to stdout by its own renderer. People read stderr. A dry run's plan is a result and goes to stdout. */
const rendererFor = (invocation: Invocation, style: Style, { clock }: World['ports'], dryRun: boolean): Renderer => {
  const { terminal } = invocation
  if (terminal.format === 'ndjson') return silent
  if (dryRun) return terminal.format === 'text' ? planRenderer(terminal, style) : silent
  if (terminal.live && !terminal.quiet) return liveRenderer(terminal, { style, now: () => clock.now(), asks: asksOperator(invocation) })
  return plainRenderer(terminal, style, asksOperator(invocation))
}

/** With ndjson on stdout, a person at the terminal still sees the steps on stderr, because kdr asks that person. */
const personToo = (invocation: Invocation, style: Style): Renderer =>
  asksOperator(invocation) && invocation.terminal.format === 'ndjson' ? plainRenderer(invocation.terminal, style, true) : silent

/** The result of a run for scripts; docs/json.md describes it. */
const resultJson = (result: RunResult, started: Of<'run.started'> | null): Readonly<Record<string, unknown>> => ({
  schema: 'kdr/run/1',
  run: result.run,
  scenario: started?.scenario ?? null,
  cluster: started?.cluster ?? null,
  mode: started?.mode ?? null,
  outcome: result.outcome,
  exitCode: EXIT_CODES[result.exit].code,
  rtoSeconds: result.rtoSeconds,
  rpoRecords: result.rpoRecords,
  rpoSeconds: result.rpoSeconds,
  lossAccepted: result.lossAccepted,
  why: result.why,
  hint: result.hint,
  gates: result.gates,
})

export const openSession = async (invocation: Invocation, world: World, dryRun: boolean, report = NO_REPORT): Promise<Session> => {
  const { terminal, interruption } = invocation
  if (!dryRun) await loadEverything()
  const keeping = await openKeeping(invocation.env)
  const style = await styleFor(terminal)
  const calls = dryRun ? await notifierFor(invocation, world) : null
  let clusterId: string | null = null
  let started: Of<'run.started'> | null = null
  let finished: Of<'run.finished'> | null = null
  const renderer = rendererFor(invocation, style, world.ports, dryRun)
  const beside = dryRun ? silent : personToo(invocation, style)
  const machine = terminal.format === 'ndjson' ? ndjsonRenderer(terminal) : silent
  const file = optionText(invocation, 'junit')
  // Written first, so that a wrong path is a usage error and does not end a recovery later.
  if (file !== undefined) writeJunit(file, junitReport().text())
  const junit = file === undefined ? null : junitReport()
  const remember: EventSink = (event) => {
    if (event.type === 'run.started') started = event
    if (event.type === 'run.finished') finished = event
  }
  const finish = (result: RunResult): Exit => {
    renderer.close()
    if (junit !== null && file !== undefined) writeJunit(file, terminal.redact(junit.text()))
    if (terminal.format === 'json') terminal.json(report.json(resultJson(result, started)))
    else if (terminal.format === 'text') {
      for (const line of report.lines()) terminal.out(line)
      if (calls !== null && started !== null)
        for (const line of callWords(calls, started.rtoTargetSeconds)) terminal.out(...wrap(line, terminal.columns, '', '  '))
      for (const line of ['', ...endingLines(finished ?? endOf(result), started)]) terminal.out(...wrap(line, terminal.columns, '', '  '))
    }
    return result.exit
  }
  interruption.onFirst(() => {
    renderer.yield()
    terminal.err(
      ...wrap('Stopping: kdr finishes the change under way, stops waiting and undoes nothing. Press Ctrl-C again to exit at once.', terminal.columns),
    )
  })
  const observe: World['observe'] = async (...asked) => {
    const survey = await world.observe(...asked)
    if (survey.clusterId.known && survey.clusterId.value !== clusterId) {
      clusterId = survey.clusterId.value
      for (const each of [renderer, beside]) each.tell(`Cluster id ${clusterId}`)
    }
    return survey
  }
  const events = fanOut(remember, report.sink, interruption.watch, renderer.sink, beside.sink, machine.sink, junit?.sink ?? silent.sink)
  const recall = fanOut(remember, report.sink, interruption.watch, renderer.sink, beside.sink, junit?.sink ?? silent.sink)
  return { keeping, renderer, style, events, observe, finish, recall, close: () => renderer.close() }
}

const endOf = (result: RunResult): Of<'run.finished'> => ({
  type: 'run.finished',
  at: '',
  run: result.run,
  outcome: result.outcome,
  exitCode: EXIT_CODES[result.exit].code,
  rtoSeconds: result.rtoSeconds,
  rpoRecords: result.rpoRecords,
  rpoSeconds: result.rpoSeconds,
  lossAccepted: result.lossAccepted,
  why: result.why,
  hint: result.hint,
})

/** The read half of a run's needs. A dry run gets nothing else. */
export const rehearsalDeps = <Options>(
  invocation: Invocation,
  world: World,
  session: Session,
  scenario: Runbook<Options>,
  options: Options,
): RehearsalDeps<Options> => ({
  scenario,
  options,
  ports: world.ports,
  observe: session.observe,
  diagnose,
  events: session.events,
  interrupt: invocation.interruption,
  redact: invocation.terminal.redact,
  actor: session.keeping.actor,
  force: forcedGuards(invocation),
})

/** Everything a run needs: the write half, the journal, the lock, and the operator or the flags that approve. */
export const runDeps = async <Options>(
  invocation: Invocation,
  world: World,
  session: Session,
  { scenario, options, need }: { readonly scenario: Runbook<Options>; readonly options: Options; readonly need: Need },
): Promise<RunDeps<Options>> => {
  const { keeping } = session
  if (world.write === null) throw new Error('a run needs a world with a write half')
  const asks = asksOperator(invocation)
  const asked = prompter({
    terminal: invocation.terminal,
    style: session.style,
    interruption: invocation.interruption,
    stepAside: () => session.renderer.yield(),
    host: process,
    allow: grantsOf(invocation).allow,
  })
  const { root, inMemory } = await examineState(invocation.env)
  const notes = [
    ...grantNotes(invocation),
    ...(inMemory ? [`the journal is in memory (${root}): a reboot deletes it, and then this run cannot be resumed`] : []),
  ]
  for (const note of notes) invocation.terminal.err(`note: ${note}`)
  const signal = world.ports.clock.deadline(PREFLIGHT, invocation.interruption.signal)
  await demandPermissions(world, need, signal)
  const { identity } = await world.ports.platform.identity(signal)
  return {
    ...rehearsalDeps(invocation, world, session, scenario, options),
    write: world.write,
    baseline: baselineOf(world),
    store: keeping.store,
    lock: world.lock,
    notifier: await notifierFor(invocation, world),
    approver: asks ? asked.approver : grantApprover(grantsOf(invocation), world.name),
    desk: asks ? asked.desk : stopDesk,
    mode: asks ? 'interactive' : 'scripted',
    takeOver: optionText(invocation, 'takeOver') ?? null,
    config: world.kind === 'lab' ? null : loadConfig(configRequest(invocation)).path,
    clusterFlags: world.flags,
    reason: optionText(invocation, 'reason') ?? null,
    pastRunsSeconds: pastRuns(keeping.store, scenario.id, identity),
    pace: PACE,
    timeout: world.timeout,
  }
}
