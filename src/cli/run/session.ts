// A session connects one run of the engine to the command line: to the screen, the questions and the JUnit report. It
// also builds the dependencies that the engine needs, and prints the result. Recoveries, restores, drills, dry runs and
// resumes all use it.
//
// In the code, a dry run is called a rehearsal.

import { compact, pick } from '../../collections.ts'
import { createGrantApprover } from '../../engine/approval.ts'
import type { EventSink, RunEvent } from '../../engine/events.ts'
import type { RehearsalDeps, RunDeps, RunResult } from '../../engine/interaction.ts'
import type { Runbook } from '../../engine/step.ts'
import { EXIT_CODES, type ExitName } from '../../errors.ts'
import { advise } from '../../model/advice.ts'
import type { OwnStep } from '../../model/own-steps.ts'
import { listAccessWarnings, requireRecoveryPermissions } from '../../operations/permissions.ts'
import { createBaselineCapture } from '../../operations/saved-survey.ts'
import { findWaitingRestore } from '../../operations/waiting-restore.ts'
import type { World } from '../../operations/world.ts'
import type { PermissionScope } from '../../ports/platform.ts'
import { listPastRtoSeconds } from '../../report/history.ts'
import { diagnoseCluster } from '../../scenarios/diagnose.ts'
import { seconds } from '../../units.ts'
import { createDryRunRenderer } from '../output/dry-run.ts'
import { createJunitReport, writeJunit, writeUnfinishedJunit } from '../output/junit.ts'
import { getQuotedErrors } from '../output/quoted-errors.ts'
import {
  combineSinks,
  createLiveRenderer,
  createLogRenderer,
  createNdjsonRenderer,
  type RunRenderer,
  SILENT_RENDERER,
} from '../output/renderers.ts'
import { formatPlannedCalls, formatRunEnding, formatRunNext, type RunEventOfType } from '../output/run-messages.ts'
import { loadTextStyle, printLines, printWrapped, type TextStyle, wrapText } from '../output/text.ts'
import { loadCommandConfig } from '../wiring/cluster-names.ts'
import { preloadAllModules } from '../wiring/preload.ts'
import {
  inspectStateFolder,
  type LocalState,
  loadOwnStepExecutor,
  openLocalState,
  openRunNotifier,
} from '../wiring/world.ts'
import {
  type ApprovalInvocation,
  canAskOperator,
  createPrompter,
  describeIgnoredGrants,
  parseForcedGuards,
  parseGrants,
  readTypedCommand,
  type SessionInvocation,
  STOP_ON_FAILURE,
} from './approval.ts'
import { diagnoseWithStore } from './evidence.ts'
import { readIncidentSources } from './incident.ts'
import { openOwnSteps } from './own-steps.ts'
import { buildTeamDeps, type ResumedRun } from './team-deps.ts'

/**
 * The timeout for the permission checks before a run, so that a silent API server does not keep the operator waiting.
 */
const PREFLIGHT_TIMEOUT_MS = seconds(20)
export const RUN_PACE = { poll: seconds(0.5), heartbeat: seconds(15) }

/** The output and the shared state of one run. The engine sends its events to `events`. */
export interface RunSession {
  readonly localState: LocalState
  readonly style: TextStyle
  readonly events: EventSink
  /** Reads the cluster's state, and prints the cluster id when it is first known. */
  readonly observe: World['observe']
  /** Returns the steps that the team has added to this runbook in its configuration. */
  readonly ownSteps: (runbook: string) => readonly OwnStep[]
  /** Returns the id of the run, or null if it has not begun. */
  readonly getRun: () => string | null
  /** Writes the JUnit file, prints the result, returns the exit. */
  finish(result: RunResult): ExitName
  /**
   * Replays the journal of a resumed run, so that the output knows its start time, its targets and its report so far.
   */
  recall(lines: readonly RunEvent[]): void
  close(): void
}

/** Output that a command adds to the result of its run. */
export interface RunResultReport {
  readonly sink: EventSink
  /** The document for `--output json`, based on the one that every run has. */
  json(run: Readonly<Record<string, unknown>>): unknown
  /** Lines for a person, printed before the result. */
  lines(): readonly string[]
}

const NO_REPORT: RunResultReport = { sink: () => {}, json: (run) => run, lines: () => [] }

/**
 * Chooses how the events are shown to people. A run goes to stderr. A dry run goes to stdout, because it is the
 * command's result. With ndjson, this returns a silent renderer, and a separate one writes the JSON.
 */
const selectRenderer = (
  invocation: SessionInvocation,
  style: TextStyle,
  { clock }: World['ports'],
  dryRun: boolean,
): RunRenderer => {
  const { terminal } = invocation
  if (terminal.format === 'ndjson') return SILENT_RENDERER
  if (dryRun)
    return terminal.format === 'text'
      ? createDryRunRenderer(terminal, style, 'assumeFailure' in invocation.options)
      : SILENT_RENDERER
  if (terminal.live && !terminal.quiet)
    return createLiveRenderer(terminal, { style, now: () => clock.now(), asks: canAskOperator(invocation) })
  return createLogRenderer(terminal, style, { now: () => clock.now(), asks: canAskOperator(invocation) })
}

/**
 * Returns an extra renderer for ndjson at a terminal. kdr still asks the operator then, who needs to see the steps on
 * stderr.
 */
const selectPromptRenderer = (invocation: SessionInvocation, style: TextStyle): RunRenderer =>
  canAskOperator(invocation) && invocation.terminal.format === 'ndjson'
    ? createLogRenderer(invocation.terminal, style, { asks: true })
    : SILENT_RENDERER

const toRunOutcome = (result: RunResult) => ({
  outcome: result.outcome,
  exitCode: EXIT_CODES[result.exit].code,
  ...pick(result, ['rtoSeconds', 'rpoRecords', 'rpoSeconds', 'lossAccepted', 'why', 'hint', 'verdict']),
})

/** Returns the result of a run for scripts, which docs/reference/json.md describes. */
const toRunResultJson = (
  result: RunResult,
  started: RunEventOfType<'run.started'> | null,
): Readonly<Record<string, unknown>> => ({
  schema: 'kdr/run/1',
  run: result.run,
  scenario: started?.scenario ?? null,
  cluster: started?.cluster ?? null,
  mode: started?.mode ?? null,
  ...toRunOutcome(result),
  gates: result.gates,
  outline: started?.outline ?? null,
  stoppedAt: result.stoppedAt ?? null,
})

/** Opens the session of a run. The caller must call `finish` with the result, and `close` in any case. */
export const openRunSession = async (
  invocation: SessionInvocation,
  world: World,
  dryRun: boolean,
  report = NO_REPORT,
): Promise<RunSession> => {
  const { terminal, interruption } = invocation
  if (!dryRun) await preloadAllModules()
  const localState = await openLocalState(invocation.env)
  const style = await loadTextStyle(terminal)
  // A dry run opens the notifier only to show whom a real run would call. `buildRunDeps` opens that of a real run.
  const notifier = dryRun ? await openRunNotifier(invocation, world) : null
  const ownSteps = await openOwnSteps(invocation, world)
  let clusterId: string | null = null
  let started: RunEventOfType<'run.started'> | null = null
  let finished: RunEventOfType<'run.finished'> | null = null
  const renderer = selectRenderer(invocation, style, world.ports, dryRun)
  const promptRenderer = dryRun ? SILENT_RENDERER : selectPromptRenderer(invocation, style)
  const jsonRenderer = terminal.format === 'ndjson' ? createNdjsonRenderer(terminal) : SILENT_RENDERER
  const quotedErrors = getQuotedErrors(terminal)
  const junitFile = invocation.options.junit
  // Write the JUnit file now, so that a wrong path is reported before the recovery begins.
  if (junitFile !== undefined) writeUnfinishedJunit(junitFile)

  const junit = junitFile === undefined ? null : createJunitReport()
  const rememberStartAndEnd: EventSink = (event) => {
    if (event.type === 'run.started') started = event
    if (event.type === 'run.finished') finished = event
  }

  const finish = (result: RunResult): ExitName => {
    renderer.close()
    // If the engine has sent no final event, one is built from the result.
    const finishedEvent = finished ?? {
      type: 'run.finished' as const,
      at: '',
      run: result.run,
      ...toRunOutcome(result),
    }
    if (junit !== null && junitFile !== undefined) writeJunit(junitFile, terminal.redact(junit.text()))
    const assumedFailure = 'assumeFailure' in invocation.options && { assumedFailure: true }
    if (terminal.format === 'json')
      terminal.json(report.json({ ...toRunResultJson(result, started), ...assumedFailure }))
    else if (terminal.format === 'text') {
      printLines(terminal, report.lines())
      const calls =
        notifier === null || !started?.rtoTargetSeconds ? [] : formatPlannedCalls(notifier, started.rtoTargetSeconds)
      for (const line of calls) printWrapped(terminal, line, 'out')
      printLines(terminal, [
        '',
        ...formatRunEnding(finishedEvent, started, terminal, { withNext: !invocation.deferNext }),
      ])
      invocation.deferNext?.((label) => formatRunNext(finishedEvent, started, terminal, label))
    }
    return result.exit
  }

  interruption.onFirstSignal(() => {
    const stopping =
      'Stopping: kdr finishes the change under way, stops waiting and undoes nothing. ' +
      'Press Ctrl-C again to exit at once.'
    terminal.err(...wrapText(stopping, terminal.columns))
  })

  const observe: World['observe'] = async (...surveyArgs) => {
    const survey = await world.observe(...surveyArgs)
    quotedErrors.learn(survey)
    if (survey.clusterId.known && survey.clusterId.value !== clusterId) {
      clusterId = survey.clusterId.value
      for (const each of [renderer, promptRenderer]) each.note(`Cluster id ${clusterId}`)
    }
    return survey
  }

  const sinks = [
    rememberStartAndEnd,
    report.sink,
    interruption.watch,
    invocation.onRunEvent ?? SILENT_RENDERER.sink,
    terminal.format === 'text' && !dryRun ? quotedErrors.filter(renderer.sink) : renderer.sink,
    promptRenderer.sink,
    junit?.sink ?? SILENT_RENDERER.sink,
  ]

  const events = combineSinks(...sinks, jsonRenderer.sink)
  // Events from the journal are not printed as JSON again.
  const recall: RunSession['recall'] = (lines) => {
    for (const line of lines) (line.type === 'run.started' ? combineSinks(...sinks) : report.sink)(line)
  }

  const getRun = () => started?.run ?? null
  const close = (): void => {
    renderer.close()
    promptRenderer.close()
  }
  return { localState, style, events, observe, ownSteps, getRun, finish, recall, close }
}

/** Builds the read-only dependencies of a run. A dry run gets nothing else. */
export const buildRehearsalDeps = <Options>(
  invocation: SessionInvocation,
  world: World,
  session: RunSession,
  scenario: Runbook<Options>,
  options: Options,
): RehearsalDeps<Options> => ({
  scenario,
  options,
  ports: world.ports,
  observe: session.observe,
  diagnose: diagnoseCluster,
  diagnoseWithStore: (now) => diagnoseWithStore(invocation, world, now, invocation.interruption.signal),
  isDryRun: world.write === null,
  events: session.events,
  interrupt: invocation.interruption,
  redact: invocation.terminal.redact,
  selection: invocation.terminal.selection,
  typed: readTypedCommand(invocation),
  actor: session.localState.actor,
  force: parseForcedGuards(invocation),
  ownSteps: {
    steps: session.ownSteps(scenario.id),
    answers: new Map(invocation.options.step),
  },
})

interface RunRequest<Options> {
  readonly scenario: Runbook<Options>
  readonly options: Options
  /** The kind of work for which kdr checks its permissions on the platform, such as Kubernetes. */
  readonly need: PermissionScope
  readonly resumed?: ResumedRun | undefined
  /**
   * The cluster whose backup store gets a copy of the journal, for colleagues. The default is the cluster of the run.
   */
  readonly storeOf?: string
}

/**
 * Checks kdr's permissions, and builds everything that a real run needs: the clients that can change the cluster, the
 * journal, the lock, and the operator or the flags that approve.
 */
export const buildRunDeps = async <Options>(
  invocation: ApprovalInvocation,
  world: World,
  session: RunSession,
  { scenario, options, need, resumed, storeOf = world.name }: RunRequest<Options>,
): Promise<RunDeps<Options>> => {
  const { terminal, interruption } = invocation
  const { localState, style } = session
  if (world.write === null) throw new Error('a run needs a world with a write half')

  const asksOperator = canAskOperator(invocation)
  const grants = parseGrants(invocation)
  const { readRuns, ...teamDeps } = await buildTeamDeps(
    invocation,
    { ...world, name: storeOf, observe: session.observe },
    resumed,
  )

  const prompter = createPrompter({
    terminal,
    style,
    interruption,
    host: process,
    allow: grants.allow,
  })

  const { root, inMemory } = await inspectStateFolder(invocation.env)
  const notes = compact([
    ...describeIgnoredGrants(invocation),
    inMemory && `the journal is in memory (${root}): a reboot deletes it, and then this run cannot be resumed`,
  ])
  for (const note of notes) terminal.err(`note: ${note}`)

  const signal = world.ports.clock.deadline(PREFLIGHT_TIMEOUT_MS, interruption.signal)
  await requireRecoveryPermissions(world, need, signal)
  const target = await world.ports.platform.identity(signal)
  for (const warning of await listAccessWarnings(world, need, signal))
    printWrapped(terminal, advise`warning: ${warning}`)

  // The loss of a recovery includes that of earlier runs for the same failure, which colleagues may have made.
  // A restore needs the store anyway, so it waits for the journals of earlier restores.
  const isRestore = scenario.checkOtherRuns !== undefined
  const runs =
    (scenario.joinsIncident || isRestore) && readRuns ? await readRuns(localState.store, !isRestore) : localState.store
  return {
    ...buildRehearsalDeps(invocation, world, session, scenario, options),
    typed: readTypedCommand(invocation, grants.allow),
    write: world.write,
    baseline: createBaselineCapture(world),
    store: localState.store,
    incidentSources: await readIncidentSources(invocation.env, runs, target),
    findWaitingRestore: (now) => findWaitingRestore(runs, now)?.run ?? null,
    lock: world.lock,
    notifier: await openRunNotifier(invocation, world),
    ownStepExecutor: await loadOwnStepExecutor(invocation),
    approver: asksOperator ? prompter.approver : createGrantApprover(grants, world.name),
    failureHandler: asksOperator ? prompter.desk : STOP_ON_FAILURE,
    mode: asksOperator ? 'interactive' : 'scripted',
    takeOver: invocation.options.takeOver ?? null,
    config: world.kind === 'lab' && teamDeps.sharing === undefined ? null : loadCommandConfig(invocation).path,
    clusterFlags: world.flags,
    reason: invocation.options.reason ?? null,
    pastRunsSeconds: listPastRtoSeconds(localState.store, scenario.id, target.identity),
    pace: RUN_PACE,
    timeout: world.timeout,
    stallTimeout: invocation.options.stallTimeout ?? world.settings.stallTimeout,
    ...teamDeps,
  }
}
