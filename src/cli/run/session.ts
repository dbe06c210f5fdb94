// A session connects one run of the engine to the command line: to the screen, the questions, the JUnit report and the
// operator's colleagues. It also prints the result.
import type { RestoreOptions } from '../../backup/restore/options.ts'
import { compact, omitUndefined, pick } from '../../collections.ts'
import { createGrantApprover } from '../../engine/approval.ts'
import type { EventSink } from '../../engine/events.ts'
import type { RunResult } from '../../engine/interaction.ts'
import { EXIT_CODES } from '../../errors.ts'
import type { OwnStep } from '../../model/own-steps.ts'
import type { RunOperator, RunSession } from '../../operations/ports.ts'
import type { RunPlan } from '../../operations/requests.ts'
import type { World } from '../../operations/world.ts'
import type { RecoveryOptions } from '../../scenarios/shared/scenario.ts'
import { formatInstant, type Instant } from '../../units.ts'
import type { ApprovalOptions } from '../flags.ts'
import type { Invocation } from '../invocation.ts'
import { createDryRunRenderer } from '../output/dry-run.ts'
import { createJunitReport, writeJunit, writeUnfinishedJunit } from '../output/junit.ts'
import { trackMadeChanges } from '../output/made-changes.ts'
import { getQuotedErrors } from '../output/quoted-errors.ts'
import {
  combineSinks,
  createLiveRenderer,
  createLogRenderer,
  createNdjsonRenderer,
  type RunRenderer,
  type RunResultReport,
  SILENT_RENDERER,
} from '../output/renderers.ts'
import { formatPlannedCalls, formatRunEnding, formatRunNext, type RunEventOfType } from '../output/run-messages.ts'
import { loadTextStyle, printLines, printWrapped, type TextStyle, wrapText } from '../output/text.ts'
import type { Terminal } from '../terminal.ts'
import { describeTimeFlag, TIME_FLAGS } from '../typed-times.ts'
import { loadCommandConfig } from '../wiring/cluster-names.ts'
import { preloadAllModules } from '../wiring/preload.ts'
import { inspectStateFolder, loadOwnStepExecutor, openRunNotifier } from '../wiring/world.ts'
import {
  type Approving,
  canAskOperator,
  createPrompter,
  describeIgnoredGrants,
  parseForcedGuards,
  parseGrants,
  readTypedCommand,
} from './approval.ts'
import { watchClientImpact } from './impact.ts'
import { openOwnSteps } from './own-steps.ts'
import { buildTeamDeps, type ResumedRun } from './team-deps.ts'

/** How the sessions of a command differ from those of a command that makes one run. */
export interface SessionSettings {
  /** The flags that approve and record each run, if these are not the command's own. */
  readonly flags?: ApprovalOptions
  /** Takes the document for `--output json`, which is then not printed. */
  readonly onJson?: (document: unknown) => void
  /** Takes over the `Next:` of each run, because only the last one is to be followed. */
  readonly deferNext?: (format: (label: string) => readonly string[]) => void
  /** The run whose place in a team's store this one takes. */
  readonly resumed?: ResumedRun | undefined
}

const NO_REPORT: RunResultReport = { sink: () => {}, json: (run) => run, lines: () => [] }

const openReport = async (plan: RunPlan, terminal: Terminal): Promise<RunResultReport> => {
  if (plan.kind === 'move') return (await import('./pair-report.ts')).createPairReporter(terminal)
  if (plan.kind === 'abandon') return { ...NO_REPORT, json: (run) => ({ ...run, abandons: plan.options.run }) }
  if (plan.kind === 'restore') {
    const { createRestoreReporter, withForecast } = await import('./restore-report.ts')
    return withForecast(createRestoreReporter(plan.options, terminal))
  }
  if (plan.kind !== 'recovery' || !(plan.scenario.rebuilds || plan.scenario.subject)) return NO_REPORT
  const { createDataRecoveryReporter, createRebuildReporter } = await import('./data-recovery.ts')
  if (plan.scenario.subject) return createDataRecoveryReporter(terminal)
  return (await import('./restore-report.ts')).withForecast(createRebuildReporter(terminal))
}

/**
 * Chooses how the events are shown to people. A run goes to stderr. A dry run goes to stdout, because it is the
 * command's result. With ndjson, this returns a silent renderer, and a separate one writes the JSON.
 */
const selectRenderer = (
  invocation: Approving,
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
const selectPromptRenderer = (invocation: Approving, style: TextStyle): RunRenderer =>
  canAskOperator(invocation) && invocation.terminal.format === 'ndjson'
    ? createLogRenderer(invocation.terminal, style, { asks: true })
    : SILENT_RENDERER

const toRunOutcome = (result: RunResult) => ({
  outcome: result.outcome,
  exitCode: EXIT_CODES[result.exit].code,
  ...pick(result, ['rtoSeconds', 'rpoRecords', 'rpoSeconds', 'lossAccepted', 'why', 'hint', 'verdict']),
})

/** Returns the moment of --to-time from the options of a run, or null if it has none. */
const findToTime = ({ options }: RunEventOfType<'run.started'>): Instant | null => {
  const { toTime, data, rebuild } = (options ?? {}) as Partial<RecoveryOptions & RestoreOptions>
  return toTime ?? data?.toTime ?? rebuild?.backup?.toTime ?? null
}

/**
 * Shows the --to-time with which a resumed run began. The journal has the moment, whatever the zone of this machine is.
 */
const showResumedToTime = (terminal: Terminal, at: Instant | null): void => {
  const flag = TIME_FLAGS.toTime
  const note = at === null ? null : describeTimeFlag(flag, at)
  if (note === null || terminal.timeNotes?.get(flag)?.startsWith(note)) return
  terminal.timeNotes = new Map(terminal.timeNotes).set(flag, note)
  if (!terminal.quiet) terminal.err(note)
}

const toTimeField = (at: Instant | null) => (at === null ? {} : { toTime: formatInstant(at) })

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
  ...toTimeField(started && findToTime(started)),
  ...toRunOutcome(result),
  gates: result.gates,
  outline: started?.outline ?? null,
  stoppedAt: result.stoppedAt ?? null,
})

/** Returns the operator or the flags that approve a real run, and begins to share it with colleagues. */
const openOperator = async (
  invocation: Invocation,
  {
    approving,
    style,
    resumed,
    plan,
  }: { approving: Approving; style: TextStyle; resumed: ResumedRun | undefined; plan: RunPlan },
  ...[world, home, takeOver]: Parameters<RunSession['openOperator']>
): Promise<RunOperator> => {
  const { terminal, interruption } = invocation
  const { reason = null, stallTimeout } = approving.options
  const grants = parseGrants(approving)
  // Keeping volumes is a race, which must not wait for the lock in the backup store.
  const team =
    plan.kind === 'keep-volumes'
      ? {}
      : await buildTeamDeps(invocation, { ...world, name: home.name }, resumed, takeOver)
  const { approver, desk } = createPrompter({ terminal, style, interruption, host: process, allow: grants.allow })

  const { root, inMemory } = await inspectStateFolder(invocation.env)
  const notes = compact([
    ...describeIgnoredGrants(approving),
    inMemory && `the journal is in memory (${root}): a reboot deletes it, and then this run cannot be resumed`,
  ])
  for (const note of notes) terminal.err(`note: ${note}`)

  return {
    ...(canAskOperator(approving)
      ? { mode: 'interactive', approver, failureHandler: desk }
      : { mode: 'scripted', approver: createGrantApprover(grants, world.name) }),
    typed: readTypedCommand(approving, grants.allow),
    notifier: await openRunNotifier(invocation, home),
    ownStepExecutor: await loadOwnStepExecutor(invocation),
    config: world.kind === 'lab' && team.sharing === undefined ? null : loadCommandConfig(invocation).path,
    clusterFlags: world.flags,
    reason,
    ...omitUndefined({ stallTimeout }),
    ...team,
  }
}

export const openRunSession = async (
  invocation: Invocation,
  world: World,
  { plan, dryRun }: { readonly plan: RunPlan; readonly dryRun: boolean },
  { flags = invocation.options, onJson, deferNext, resumed }: SessionSettings = {},
) => {
  const { terminal, interruption } = invocation
  const approving = { ...pick(invocation, ['argv', 'terminal']), options: flags }
  const report = await openReport(plan, terminal)
  if (!dryRun) preloadAllModules()

  const style = await loadTextStyle(terminal)
  // A dry run opens the notifier only to show whom a real run would call. `openOperator` opens that of a real run.
  const notifier = dryRun ? await openRunNotifier(invocation, world) : null
  const ownSteps = await openOwnSteps(invocation, world)
  let clusterId: string | null = null
  let started: RunEventOfType<'run.started'> | null = null
  let finished: RunEventOfType<'run.finished'> | null = null
  const renderer = selectRenderer(approving, style, world.ports, dryRun)
  const promptRenderer = dryRun ? SILENT_RENDERER : selectPromptRenderer(approving, style)
  const jsonRenderer = terminal.format === 'ndjson' ? createNdjsonRenderer(terminal) : SILENT_RENDERER
  const quotedErrors = getQuotedErrors(terminal)
  const changes = trackMadeChanges()
  // The recovery of one topic or group does not look at the whole cluster.
  const impact = plan.kind === 'recovery' && !plan.scenario.subject ? watchClientImpact(renderer.showImpact) : null
  const junitFile = flags.junit
  // Write the JUnit file now, so that a wrong path is reported before the recovery begins.
  if (junitFile !== undefined) writeUnfinishedJunit(junitFile)

  const junit = junitFile === undefined ? null : createJunitReport()
  const rememberStartAndEnd: EventSink = (event) => {
    if (event.type === 'run.started') started = event
    if (event.type === 'run.started' && resumed !== undefined) showResumedToTime(terminal, findToTime(event))
    if (event.type === 'run.finished') finished = event
  }

  let steps: readonly OwnStep[] = []
  const finish = (result: RunResult): void => {
    renderer.close()
    if (!dryRun) report.end?.(result, steps)
    // If the engine has sent no final event, one is built from the result.
    const finishedEvent = finished ?? {
      type: 'run.finished' as const,
      at: '',
      run: result.run,
      advice: result.advice ?? null,
      ...toRunOutcome(result),
    }
    if (junit !== null && junitFile !== undefined) writeJunit(junitFile, terminal.redact(junit.text()))
    const assumedFailure = 'assumeFailure' in invocation.options && { assumedFailure: true }
    const printJson = onJson ?? ((document: unknown) => terminal.json(document))
    if (terminal.format === 'json') printJson(report.json({ ...toRunResultJson(result, started), ...assumedFailure }))
    else if (terminal.format === 'text') {
      printLines(terminal, report.lines())
      const calls =
        notifier === null || !started?.rtoTargetSeconds ? [] : formatPlannedCalls(notifier, started.rtoTargetSeconds)
      for (const line of calls) printWrapped(terminal, line, 'out')
      const ending = formatRunEnding(finishedEvent, started, terminal, {
        withNext: !deferNext,
        madeChanges: changes.describe(),
      })
      printLines(terminal, renderer.formatLastScreen(['', ...ending]))
      deferNext?.((label) => formatRunNext(finishedEvent, started, terminal, label))
    }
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
    impact?.learn(survey, surveyArgs[0])
    if (survey.clusterId.known && survey.clusterId.value !== clusterId) {
      clusterId = survey.clusterId.value
      for (const each of [renderer, promptRenderer]) each.note(`Cluster id ${clusterId}`)
    }
    return survey
  }

  const sinks = [
    rememberStartAndEnd,
    report.sink,
    changes.sink,
    interruption.watch,
    impact?.sink ?? SILENT_RENDERER.sink,

    terminal.format === 'text' && !dryRun ? quotedErrors.filter(renderer.sink) : renderer.sink,
    promptRenderer.sink,
    junit?.sink ?? SILENT_RENDERER.sink,
  ]

  const events = combineSinks(...sinks, jsonRenderer.sink)
  // Events from the journal are not printed as JSON again.
  const recall: RunSession['recall'] = (lines) => {
    const silentSinks = [report.sink, changes.sink, renderer.recall, promptRenderer.recall]
    for (const line of lines) combineSinks(...(line.type === 'run.started' ? sinks : silentSinks))(line)
  }

  const close = (): void => {
    renderer.close()
    promptRenderer.close()
  }
  const connect: RunSession['connect'] = (runbook) => {
    steps = ownSteps(runbook.id)
    return {
      scenario: report.watch?.(runbook) ?? runbook,
      observe,
      ...pick(terminal, ['redact', 'selection']),
      typed: readTypedCommand(approving),
      force: parseForcedGuards(approving),
      ownSteps: { steps, answers: new Map(flags.step) },
    }
  }
  const session: RunSession = {
    events,
    connect,
    openOperator: (runWorld, home, takeOver) =>
      openOperator(invocation, { approving, style, resumed, plan }, { ...runWorld, observe }, home, takeOver),
    recall,
    finish,
    close,
  }
  return { ...session, style, observe, close }
}
