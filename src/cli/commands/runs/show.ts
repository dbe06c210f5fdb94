// kdr runs show [run]: prints the timeline of a run from its journal. With --follow, it keeps printing new events, also
// those of a colleague's run, whose journal is shared through the backup store.
import { formatResumeWithLock } from '../../../backup/runs/sharing.ts'
import { compact } from '../../../collections.ts'
import { adviseAfterAbandonment } from '../../../engine/abandonment.ts'
import type { RunEvent } from '../../../engine/events.ts'
import type { JournalLine } from '../../../engine/journal.ts'
import { type ExitName, KdrError, usageError } from '../../../errors.ts'
import { advise, kdr, kdrNext, type Message, trackCommands } from '../../../model/advice.ts'
import { getGuardName } from '../../../model/guards.ts'
import { PRUNE_RUNBOOK_ID } from '../../../model/run-id.ts'
import { formatFollowUp } from '../../../model/verdict.ts'
import { formatResumeCommand } from '../../../operations/resume-command.ts'
import type { LocalState } from '../../../operations/world.ts'
import { poll } from '../../../ports/retry.ts'
import type { RunStore } from '../../../ports/run-store.ts'
import { isFromColleague, isResumable, type RunSummary, readRunSummary, resolveRunId } from '../../../report/history.ts'
import {
  describeDrillScore,
  describeFoundLoss,
  describeRunResult,
  findDrillFailure,
  findTaskTitle,
  hasRunSucceeded,
  isOvertakenMark,
  type JournalLineOf,
} from '../../../report/journal-summary.ts'
import { getStepNumber, readOutline } from '../../../report/numbered-steps.ts'
import { formatDuration, type Millis, plural, seconds } from '../../../units.ts'
import { STORE_FLAG, STREAMING_FORMATS } from '../../flags.ts'
import { defineCommand, type Invocation, type InvocationOf } from '../../invocation.ts'
import { Checklist } from '../../output/checklist.ts'
import { Headings } from '../../output/headings.ts'
import {
  formatClusterSample,
  formatDurationSeconds,
  formatGateSummary,
  formatPagingEvent,
  formatRtoUsage,
  formatRunEnding,
} from '../../output/run-messages.ts'
import { joinWithLimit, loadTextStyle, printLines, printWrapped, type TextStyle, wrapText } from '../../output/text.ts'
import { adoptClusterOfRun, formatOpenRun, type RunHistory, watchRunHistory } from '../../run/team-history.ts'
import type { Terminal } from '../../terminal.ts'
import { isProcessRunning, openLocalState } from '../../wiring/world.ts'
import { toRunListJson } from './list.ts'

export const spec = defineCommand({
  flags: { '-f, --follow': 'print new lines until the run has ended or crashed', ...STORE_FLAG },
  examples: ['kdr runs show', 'kdr runs show d990a4 --follow', 'kdr runs show <run> --output json'],
  formats: STREAMING_FORMATS,
})

const formatFinishedLine = (lines: readonly JournalLine[], line: JournalLineOf<'run.finished'>): string => {
  const evidence = line.examined ? ` (${plural(line.examined.count, line.examined.what)})` : ''
  const verb = hasRunSucceeded(line) ? 'finished' : 'ended'
  return `${verb}: ${describeRunResult(lines, line)}, exit ${line.exitCode}${evidence}`
}

const formatResumedLine = ({ actor, mode, reason }: JournalLineOf<'run.resumed'>): string =>
  `resumed by ${actor.user}@${actor.host} (${mode})${reason === null ? '' : `: ${reason}`}`

const formatRefusalLine = (
  task: string,
  { guard, forced, because, protects }: JournalLineOf<'guard.refused'>,
): string => {
  const protectedItems = protects.length === 0 ? '' : ` (${joinWithLimit(protects)})`
  return `${task} ${getGuardName(guard)} ${forced ? 'was forced' : 'refused'}: ${because}${protectedItems}`
}

const formatSettledLine = (task: string, { seconds, detail, proves }: JournalLineOf<'step.settled'>): string =>
  `${task} done in ${formatDurationSeconds(seconds)}: ${detail}${proves === null ? '' : ` [proves ${proves}]`}`

/**
 * Formats how the run has ended. Returns nothing for a damaged journal, whose last good line may be the one that was
 * changed.
 */
const formatRunSummary = (
  { started, finished, broken, lines }: RunSummary,
  { selection }: Terminal,
): readonly string[] => {
  if (finished === null || broken !== null) return []
  const failure = findDrillFailure(lines)
  return compact([
    '',
    failure !== null && `${describeDrillScore(failure)}. The run itself said:`,
    ...formatRunEnding(finished, started, { columns: Number.POSITIVE_INFINITY, selection }),
  ])
}

/** Names a task by its title. With -v, or without a title, it has the key by which JSON and the configuration know it. */
const nameTask = (
  lines: readonly JournalLine[],
  line: Extract<JournalLine, { key: string }>,
  verbose: boolean,
): string => {
  // The key of a prune's task has the name of a backup.
  const title = verbose || line.key.includes('/') ? undefined : findTaskTitle(lines, line)
  return title ? `${title}:` : line.key
}

/** Formats a journal line as text. Returns null if the lines around it already say the same. */
const formatJournalLine = (lines: readonly JournalLine[], line: JournalLine, verbose: boolean): string | null => {
  const task = 'key' in line ? nameTask(lines, line, verbose) : ''
  switch (line.type) {
    case 'run.started':
      return `${line.title} started on ${line.cluster} by ${line.actor.user}@${line.actor.host} (${line.mode})`
    case 'run.resumed':
      return formatResumedLine(line)
    case 'phase.started':
      // Print the title of a phase only for old journals. Newer ones have numbered steps as their headings.
      return readOutline(lines, line.seq).length > 0 ? null : `-- ${line.title}`
    case 'phase.finished':
    case 'baseline.kept':
      return null
    case 'choice.made':
      return `${line.title ?? line.choose}: ${line.because}`
    case 'gate.asked':
      return `${task} ${formatGateSummary(line.gate)}`
    case 'gate.answered':
      return `${task} ${line.approved ? 'approved' : 'declined'} by ${line.by}: ${line.answer}`
    case 'guard.refused':
      return formatRefusalLine(task, line)
    case 'step.intent':
      return `${task} begins: ${line.preview.sentence}`
    case 'step.acted':
      return `${task} has acted, waiting for the effect`
    case 'step.settled':
      return formatSettledLine(task, line)
    case 'step.nothing':
      return `${task} nothing to do: ${line.why}`
    case 'step.failed':
      return `${task} ${line.kind}: ${line.why}`
    case 'step.skipped':
      return `${task} skipped: ${line.reason}`
    case 'failure.answered':
      return `${task} ${line.by === 'policy' ? 'without a question, kdr' : line.by} chose: ${line.choice}`
    case 'loss.found':
      return describeFoundLoss(line)
    case 'schema-ids.reserved':
      return `reserved the schema ids up to ${line.highestId}`
    case 'change.confirmed':
      return `${findTaskTitle(lines, { step: line.task, key: line.task }) ?? line.task}: Kafka has accepted a part of the change`
    case 'todo.foreseen':
      return `to do: ${line.followUps.map((each) => formatFollowUp(each)).join('; ')}`
    case 'evidence.kept':
      return `kept ${line.file}`
    case 'note':
      return `note: ${line.text}`
    case 'page.begun':
    case 'page.ended':
      return formatPagingEvent(line)
    case 'cluster.sampled':
      return formatClusterSample(line)
    case 'rto.used':
      return isOvertakenMark(line) ? null : formatRtoUsage(line)
    case 'run.finished':
      return formatFinishedLine(lines, line)
    case 'drill.scored':
      return describeDrillScore(line)
    default:
      // An event type from a newer kdr: print only its name.
      return String((line as JournalLine).type)
  }
}

/** Prints the journal with the time of each line, and a heading wherever a new numbered step begins. */
const printTimeline = (terminal: Terminal, style: TextStyle, lines: readonly JournalLine[]): void => {
  const start = Date.parse(lines[0]?.at ?? '')
  const headings = new Headings({ style, columns: () => terminal.columns })
  for (const line of lines) {
    if (line.type !== 'phase.started') headings.follow(line as RunEvent)
    // An evidence file is recorded before the line of the task that saved it. So take the step number from the next
    // line.
    const isEvidence = line.type === 'evidence.kept' && headings.current !== null
    const owner = (isEvidence && lines.slice(line.seq).find(({ type }) => type !== 'evidence.kept')) || line
    const number = getStepNumber(owner)
    if (number !== undefined) headings.enter(number)
    printLines(terminal, headings.take())

    const text = formatJournalLine(lines, line, terminal.verbose)
    if (text === null) continue
    const stamp = `${line.at.slice(11, 19)} +${formatDuration(Date.parse(line.at) - start).padStart(11)}  `
    const layout = { columns: terminal.columns, selection: trackCommands(undefined, line.lines) }
    terminal.out(...wrapText(text, layout, stamp, ' '.repeat(stamp.length)))
  }
}

/**
 * Prints the journal as the operator of the run sees it, beginning at line `firstLine`. The earlier lines are formatted
 * too, because the checklist takes titles from them.
 */
const printChecklist = (terminal: Terminal, style: TextStyle, lines: readonly JournalLine[], firstLine = 0): void => {
  const checklist = new Checklist({ columns: () => terminal.columns, style, verbose: terminal.verbose, asks: false })
  printLines(
    terminal,
    lines
      .map((line) => checklist.formatJournalled(line as RunEvent))
      .slice(firstLine)
      .flat(),
  )
}

const describeRunPlace = ({ path, shared }: RunSummary): string =>
  shared?.copy
    ? `a copy from ${shared.store}; the evidence stays with ${shared.copy.by}`
    : `journal and evidence: ${path}`

const formatResumeHint = (summary: RunSummary): Message =>
  summary.started === null || isResumable(summary)
    ? formatResumeWithLock(summary.run, summary.shared?.lock)
    : formatResumeCommand(summary.started)

const printRun = (invocation: Invocation, style: TextStyle, summary: RunSummary, following: boolean): void => {
  const { terminal } = invocation
  const { started, finished, torn, broken, abandoned, supersededBy, closed } = summary
  terminal.out(style.bold(`${summary.run}${started === null ? '' : `: ${started.title} on ${started.cluster}`}`))
  terminal.out(`${started?.at.slice(0, 10) ?? ''} (times are UTC); ${describeRunPlace(summary)}`)
  // Skip the first line, `run.started`, because the heading above already names the run.
  if (following) printChecklist(terminal, style, summary.lines, 1)
  else printTimeline(terminal, style, summary.lines)
  if (torn)
    terminal.out(style.yellow('A crash cut off the last line of the journal. The change in that line did not happen.'))
  if (broken !== null) terminal.out(style.red(`The journal is corrupted from here on: ${broken}.`))
  if (summary.shared?.copy?.diverged === true)
    printWrapped(
      terminal,
      'note: this machine has lines of the run that this copy lacks; they stay in its state folder',
    )
  if (abandoned !== undefined) printWrapped(terminal, `This run was abandoned by run ${abandoned.by}.`, 'out')
  if (supersededBy !== undefined) printWrapped(terminal, `The restore ${supersededBy} has taken its place.`, 'out')
  if (closed !== undefined)
    printWrapped(
      terminal,
      `The incident is over: ${closed.by ? `run ${closed.by}` : 'kdr'} has found the cluster working since.`,
      'out',
    )
  if (finished !== null) printLines(terminal, formatRunSummary(adoptClusterOfRun(invocation, summary), terminal))
  else if (abandoned !== undefined) terminal.out(advise`Next: ${adviseAfterAbandonment(abandoned)}`)
  else if (supersededBy !== undefined) terminal.out(advise`Next: ${kdr('runs', 'abandon', summary.run)}`)
  else if (summary.copyOf !== null) terminal.out(`This is a copy of run ${summary.copyOf}; kdr cannot resume a copy.`)
  else if (broken === null && started !== null && closed === undefined && !following)
    terminal.out(isResumable(summary) ? formatOpenRun(summary) : advise`Unfinished: ${formatResumeCommand(started)}`)
}

const JOURNAL_POLL_INTERVAL_MS = 500
/**
 * How long to wait for the last lines of a colleague's run. A background process uploads them after that kdr has died.
 */
const LAST_LINES_TIMEOUT_MS: Millis = seconds(10)

/**
 * Whether the process that last worked on the run is gone. For a colleague's run, this relies on its lock in the backup
 * store.
 */
const hasCrashed = async ({ lines, shared }: RunSummary, { actor: localActor }: LocalState): Promise<boolean> => {
  // A complete copy of the journal gets no more lines.
  if (shared?.copy) return shared.copy.complete || shared.lock?.alive === false
  const actor = lines
    .flatMap((line) => (line.type === 'run.started' || line.type === 'run.resumed' ? line.actor : []))
    .at(-1)
  return actor?.host === localActor.host && !(await isProcessRunning(actor.pid))
}

/** Prints new lines of the journal until the run has ended or crashed. */
const followJournal = async (
  initial: RunSummary,
  { terminal, interruption, env }: Invocation,
  readHistory: () => Promise<RunHistory>,
): Promise<RunSummary> => {
  const localState = await openLocalState(env)
  let summary = initial
  let aliveAt = localState.clock.monotonic()
  let wasSilent = false

  // Returns true when there is nothing more to wait for.
  const printNewLines = async (): Promise<boolean> => {
    // Check for a crash before reading the journal, so that a last line written just before the exit is not missed.
    const crashed = await hasCrashed(summary, localState)
    const earlierLines = summary.lines
    // Ask the backup store only for a colleague's run, or when a local run has ended, because a colleague may have
    // taken it over.
    if (!summary.shared?.copy) summary = readRunSummary(localState.store, initial.run)
    if (summary.shared?.copy || crashed || summary.state !== 'unfinished')
      summary = readRunSummary((await readHistory()).store, initial.run)

    const { lines, shared } = summary
    // Count the lines that were already printed. After a take-over, the journal's last lines may have been replaced. So
    // compare each line by its time and by `prev`, the hash of the line before it.
    const printedCount =
      lines.findLastIndex(({ prev, at }, seq) => earlierLines[seq]?.prev === prev && earlierLines[seq].at === at) + 1
    if (terminal.format === 'ndjson') for (const line of lines.slice(printedCount)) terminal.json(line)
    else printChecklist(terminal, await loadTextStyle(terminal), lines, printedCount)

    const isSilent = shared?.lock?.alive === 'unknown'
    if (isSilent && !wasSilent)
      printWrapped(terminal, `note: ${shared.copy?.by} is silent: its kdr may have stopped, or work without the store`)
    wasSilent = isSilent
    if (!crashed || lines.length > printedCount) aliveAt = localState.clock.monotonic()

    // After a colleague's kdr has died, wait a while for the rest of an incomplete copy.
    const mayGetMore =
      shared?.copy?.complete === false && localState.clock.monotonic() - aliveAt < LAST_LINES_TIMEOUT_MS
    return summary.state !== 'unfinished' || (crashed && lines.length === printedCount && !mayGetMore)
  }

  await poll(localState.clock, printNewLines, {
    until: Boolean,
    every: JOURNAL_POLL_INTERVAL_MS,
    signal: interruption.signal,
  })
  return summary
}

/** Whether the run may concern this cluster. A colleague's configuration may have another name for it. */
const mayConcernCluster = (summary: RunSummary, cluster: string | undefined): boolean =>
  cluster === undefined ||
  summary.started === null ||
  [summary.started.cluster, ...Object.keys(summary.started.pairLocations ?? {})].includes(cluster) ||
  isFromColleague(summary)

/** Whether this is a prune that has not ended. `kdr protect` keeps such a journal for as long as it runs. */
const isOpenPrune = ({ started, finished }: RunSummary): boolean =>
  started?.scenario === PRUNE_RUNBOOK_ID && finished === null

/** Chooses the run that is working now, even if a later one was refused, and otherwise the latest. */
const chooseLatestRun = (store: RunStore, cluster: string | undefined): string | undefined => {
  const working = store.list().filter((run) => store.find(run).shared?.lock?.alive === true)
  let openPrune: string | undefined
  for (const run of [...working, ...store.list()]) {
    const summary = readRunSummary(store, run)
    if (summary.copyOf !== null || !mayConcernCluster(summary, cluster)) continue
    if (!isOpenPrune(summary)) return run
    openPrune ??= run
  }
  return openPrune
}

const showRun = async (
  invocation: InvocationOf<typeof spec>,
  readHistory: () => Promise<RunHistory>,
): Promise<ExitName> => {
  const { args, terminal } = invocation
  const following = invocation.options.follow === true
  const { store } = await readHistory()
  const { cluster } = invocation.globals
  const chosen = args[0] === undefined ? chooseLatestRun(store, cluster) : resolveRunId(store, args[0])
  if (chosen === undefined)
    throw usageError(
      cluster === undefined ? 'there are no runs yet' : `there is no run on ${cluster}`,
      advise`${kdrNext('diagnose')}, then ${kdr('recover', 'SCENARIO')}`,
      'run-not-found',
    )

  const summary = readRunSummary(store, chosen)
  if (terminal.format === 'ndjson') for (const line of summary.lines) terminal.json(line)
  else if (terminal.format === 'json')
    terminal.json({
      schema: 'kdr/runs/1',
      ...toRunListJson(summary),
      torn: summary.torn,
      broken: summary.broken,
      timeline: summary.lines,
    })
  else printRun(invocation, await loadTextStyle(terminal), summary, following)
  if (following && summary.state === 'unfinished') {
    const ended = await followJournal(summary, invocation, readHistory)
    if (ended.state === 'unfinished' && ended.started !== null)
      throw new KdrError(`the process of run ${chosen} has ended, but the run is unfinished`, {
        code: 'run-crashed',
        exit: 'stopped',
        hint: formatResumeHint(ended),
      })
    if (terminal.format === 'text')
      printLines(terminal, formatRunSummary(adoptClusterOfRun(invocation, ended), terminal))
    return ended.broken === null ? 'ok' : 'corrupt'
  }
  return summary.broken === null ? 'ok' : 'corrupt'
}

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> => {
  if (invocation.options.follow === true && invocation.terminal.format === 'json')
    throw usageError(
      '--follow cannot be used with --output json',
      'use --output ndjson: it prints a line for each event',
    )
  const { read, close } = await watchRunHistory(invocation)
  return showRun(invocation, read).finally(close)
}
