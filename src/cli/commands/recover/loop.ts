// `kdr recover` without a scenario works in a loop: it diagnoses the cluster, runs the recovery that fits, and
// diagnoses again, until the cluster is healthy or needs a person. The loop itself is `recoverUntilHealthy`. This file
// gives it the diagnosis and the recoveries, and prints how it has ended.
import { setTimeout as sleep } from 'node:timers/promises'
import { compact, omitUndefined } from '../../../collections.ts'
import type { RunEvent } from '../../../engine/events.ts'
import { NOTHING_CHANGED_EXITS } from '../../../engine/outcome.ts'
import { isRunFinal } from '../../../engine/run-state.ts'
import { EXIT_CODES, type ExitName, KdrError, usageError } from '../../../errors.ts'
import { needsRepair } from '../../../judgement/diagnosis/client-findings.ts'
import { describeLargestTopics, MAKE_ROOM_ADVICE } from '../../../judgement/full-disks.ts'
import { describeDifferingLists } from '../../../judgement/schema-registry.ts'
import { UNREAD_STORE_WARNING } from '../../../judgement/store-evidence.ts'
import { advise, formatKdrCommand, kdr, type Message } from '../../../model/advice.ts'
import { nameBrokers } from '../../../model/broker-names.ts'
import { formatLostRecords, isLossFound } from '../../../model/loss.ts'
import { listKeptVolumeNames } from '../../../model/node.ts'
import { listRecoveryArguments } from '../../../model/recovery.ts'
import { nameNextCommand } from '../../../model/survey.ts'
import { nameDeletion, type VolumeDeletion } from '../../../model/volume-deletion.ts'
import { hasFailedWrite, type WriteTest } from '../../../model/write-test.ts'
import { diagnoseAndAdvise } from '../../../operations/diagnose/advise.ts'
import { buildDiagnosisView, type DiagnosisView } from '../../../operations/diagnose/view.ts'
import type { OperationPorts } from '../../../operations/ports.ts'
import { resolveScenario } from '../../../operations/recover/options.ts'
import { resume as resumeRun } from '../../../operations/resume.ts'
import { verifyWrites } from '../../../operations/verify.ts'
import { needsRunningServers } from '../../../operations/waiting-restore.ts'
import { diagnoseCluster } from '../../../scenarios/shared/diagnose.ts'
import {
  awaitsDeletion,
  type DiagnosedState,
  findRunEnd,
  hasCompleted,
  type RecoveryEnd,
  type RecoveryLoopResult,
  type RecoveryRequest,
  recoverUntilHealthy,
} from '../../../scenarios/shared/recovery-loop.ts'
import { formatRepairCommand } from '../../../steps/checks/repair-records.ts'
import { describeWriteTest } from '../../../steps/checks/write-test.ts'
import type { InvocationOf } from '../../invocation.ts'
import { createJunitReport, formatJunitXml, writeJunit, writeUnfinishedJunit } from '../../output/junit.ts'
import { openBusyLine } from '../../output/progress.ts'
import { getQuotedErrors } from '../../output/quoted-errors.ts'
import { loadTextStyle, printLines, printWrapped, type TextStyle } from '../../output/text.ts'
import { buildDataOptions } from '../../run/data-recovery.ts'
import { openDiagnosisPorts } from '../../run/diagnosis-ports.ts'
import { openOperationPorts } from '../../run/ports.ts'
import { pickStartFlags, validateScenarioFlags } from '../../run/scenario.ts'
import { watchRunHistory } from '../../run/team-history.ts'
import { openVerifySession } from '../../run/verify-session.ts'
import { withWorld } from '../../wiring/world.ts'
import { endDiagnosedIncident, toDiagnosisJson } from '../diagnose/diagnose.ts'
import { formatDiagnosis, formatVerdict } from '../diagnose/screen.ts'
import { keepVolumes, surveyDeletion } from './keep-volumes.ts'
import { readRecoveryChoices, recoverOrExplain } from './run-scenario.ts'
import type { spec } from './spec.ts'

type LoopInvocation = InvocationOf<typeof spec>
type ViewedState = DiagnosedState & { readonly view: DiagnosisView }

interface LoopSession {
  readonly invocation: LoopInvocation
  readonly style: TextStyle
  readonly ports: OperationPorts
  /** The events of the last run. */
  events: readonly RunEvent[]
  /** The last diagnosis, if it has found a slow broker. A few quick answers must not clear that broker. */
  slowView?: DiagnosisView | undefined
  /** The advice of the last run, while the loop has yet to find out whether it is the next thing to do. */
  advice?: { readonly format: (label: string) => readonly string[]; readonly events: readonly RunEvent[] } | undefined
}

/** Prints the advice of the last run as the one to follow. */
const printRunAdvice = ({ invocation, advice }: LoopSession): void =>
  printLines(invocation.terminal, advice?.format('Next') ?? [])

/** Prints what still holds of the last run's advice when a newer diagnosis names the next command. */
const supersedeRunAdvice = (session: LoopSession): void => {
  const { invocation, advice } = session
  const finished = advice?.events.findLast((event) => event.type === 'run.finished')
  session.advice = undefined
  if (advice === undefined || finished === undefined) return
  const hasRepair = finished.verdict.shortfalls.some(({ repair }) => repair !== undefined)
  if (finished.advice?.command === null || hasRepair) printLines(invocation.terminal, advice.format('Note'))
  else if (finished.hint === null && isRunFinal(finished)) printLines(invocation.terminal, advice.format('Report'))
}

/** Extracts from a diagnosis what the loop needs to decide on the next recovery. */
export const toDiagnosedState = (view: DiagnosisView): ViewedState => {
  const { survey, serverDiagnosis, clients, action, openRun } = view
  return {
    view,
    survey,
    diagnosis: serverDiagnosis,
    clientsNeedRepair: clients.findings.some(needsRepair),
    action,
    openRun: openRun && {
      id: openRun.id,
      hasLock: openRun.hasLock,
      scenario: openRun.summary?.started?.scenario ?? null,
      mayWork: openRun.state === 'running' || openRun.state === 'unknown',
      ...(openRun.summary &&
        needsRunningServers(openRun.summary) && { restore: { hadOutage: openRun.hadOutage === true } }),
    },
  }
}

/** Diagnoses the cluster. It opens the cluster again each time, because a recovery may have replaced its nodes. */
const diagnoseReopenedCluster = async (session: LoopSession, writeTest?: WriteTest): Promise<ViewedState> => {
  const { invocation, style, slowView } = session
  const runs = await watchRunHistory(invocation, { quick: true })
  const view = await withWorld({ ...invocation, gateRole: 'recovery' }, 'read', (world) => {
    const busy = openBusyLine(invocation.terminal, style)
    busy.update(`diagnosing ${world.name}`)
    const request = {
      world,
      writeTest,
      previous: slowView?.clientView,
      onWait: busy.update,
      signal: invocation.interruption.signal,
      selection: invocation.terminal.selection,
    }
    return diagnoseAndAdvise(request, openDiagnosisPorts(invocation, runs)).finally(busy.close)
  }).finally(runs.close)
  session.slowView = view.serverDiagnosis.isSlowVerdict && view
  return toDiagnosedState(view)
}

const findDeletion = async ({ invocation }: LoopSession): Promise<ViewedState | null> => {
  const found = await surveyDeletion(invocation)
  if (found === null) return null
  const naming = { cluster: found.cluster, hasPlatform: true, selection: invocation.terminal.selection }
  return toDiagnosedState(buildDiagnosisView(naming, found.survey, diagnoseCluster(found.survey), null))
}

/** Tests writes. It diagnoses again if the result settles a doubt, or if the servers may have logged a failure. */
const testClusterWrites = async (session: LoopSession, state: ViewedState): Promise<ViewedState> => {
  const { invocation, ports, style } = session
  const writeTest = await verifyWrites(state.survey, {
    ...ports,
    openSession: async (world) => openVerifySession(invocation, world, style),
  }).catch((error: unknown): WriteTest => {
    // kdr writes only to a cluster that the operator has named, and only with a journal.
    if (!(error instanceof KdrError && (error.exit === 'usage' || error.code === 'run-store-unwritable'))) throw error
    return { kafka: { result: 'not-tested', detail: error.message }, registry: null }
  })
  return hasFailedWrite(writeTest) || describeDifferingLists(state.survey) !== null
    ? diagnoseReopenedCluster(session, writeTest)
    : toDiagnosedState({ ...state.view, survey: { ...state.survey, writeTest } })
}

const printNotes = ({ invocation: { terminal } }: LoopSession, ...lines: readonly Message[]): void => {
  if (!terminal.quiet && terminal.format !== 'ndjson') for (const line of lines) printWrapped(terminal, line)
}

const describeState = ({ diagnosis, survey }: DiagnosedState): Message =>
  advise`Diagnosis: ${formatVerdict(diagnosis, survey)}: ${diagnosis.because}`

/** Collects the events of the next run, and returns the fields that every request for a run has. */
const beginRun = (session: LoopSession, takeOver?: string) => {
  const events: RunEvent[] = []
  session.events = events
  const onEvent = (event: RunEvent) => void (event.type === 'step.progress' || events.push(event))
  return { events, request: { takeOver: takeOver ?? session.invocation.options.takeOver, onEvent } }
}

/** Runs `kdr recover offsets --after-loss`. Once the groups are set back, the advice of the recovery applies again. */
const runGroupRepair = async (session: LoopSession, { scenario }: RecoveryRequest) => {
  const { invocation, ports, advice } = session
  printNotes(session, '', advise`Consumer groups would skip new records. Running: ${formatRepairCommand()}`, '')
  const { events, request } = beginRun(session)
  const entry = resolveScenario(scenario)
  const options = { ...invocation.options, afterLoss: true }
  const data = buildDataOptions({ ...invocation, options }, entry, ports.stores)
  const exit = await recoverOrExplain({ ...request, scenario: entry, choices: { data } }, ports)
  if (exit === 'ok') session.advice = advice
  return { exit, events }
}

const runKeepVolumes = async (session: LoopSession, deletion: VolumeDeletion) => {
  supersedeRunAdvice(session)
  const { events, request } = beginRun(session)
  const { exit } = await keepVolumes(session.invocation, session.ports, deletion, request)
  return { exit, events }
}

/** Starts or resumes the recovery that the loop asks for. Returns its exit and its events. */
const runRecovery = async (
  session: LoopSession,
  { scenario, broker, resume, takeOver, isRestore }: RecoveryRequest,
  state: ViewedState,
) => {
  const { invocation, ports } = session
  const { terminal, options } = invocation
  // A restore starts no groups of brokers, and a plain one has no scenario.
  const starts = isRestore ? { words: [], options: {} } : pickStartFlags(resolveScenario(scenario), options)
  const { run, mirror, survey } = state.view
  const recoverWords = ['recover', ...listRecoveryArguments({ scenario, broker, ifNeeded: true }), ...starts.words]
  const command =
    resume === null ? formatKdrCommand(nameNextCommand(recoverWords, survey)) : kdr('runs', 'resume', resume)
  // If the cluster has a standby, the last of its choices is the failover.
  const failover = mirror?.choices.at(-1)
  supersedeRunAdvice(session)
  printNotes(
    session,
    '',
    ...compact([
      describeState(state),
      run,
      failover && advise`Instead, you can fail over (${failover.loss}): ${formatKdrCommand(failover.command)}`,
      advise`${options.dryRun ? 'Would run' : 'Running'}: ${command}`,
      resume !== null &&
        starts.words.length > 0 &&
        `A resumed run keeps the options that it began with: ${starts.words.join(' ')} applies only to new runs.`,
    ]),
    '',
  )

  getQuotedErrors(terminal).learn(survey)
  if (terminal.format === 'text') getQuotedErrors(terminal).markShown(state.diagnosis.because)

  const { events, request } = beginRun(session, takeOver)
  // A resume has no dry run. A dry run of a new recovery cannot stand in for it here, because it would refuse a
  // half-repaired cluster.
  if (options.dryRun && resume !== null && state.diagnosis.recovery?.scenario !== scenario) {
    printNotes(session, 'A resume has no dry run.', advise`Record: ${kdr('runs', 'show', resume)}`)
    return { exit: 'ok' as const, events }
  }

  if (resume !== null && !options.dryRun) {
    const { exit } = await resumeRun({ ...request, run: resume }, ports)
    return { exit, events }
  }

  const entry = resolveScenario(scenario)
  const { maxStarts, parallelPods, clusterId, ...others } = readRecoveryChoices(invocation, entry)
  const goneVolumes = options.gone?.map(String)
  const choices = {
    ...others,
    ...starts.options,
    ...(goneVolumes && { goneVolumes }),
    ...(broker !== null && { broker }),
    ifNeeded: true,
  }
  const exit = await recoverOrExplain({ ...request, dryRun: options.dryRun, scenario: entry, choices }, ports)
  return { exit, events }
}

const END_TEXTS: Readonly<Record<RecoveryEnd, string>> = {
  healthy: 'The cluster is healthy',
  'by-hand': 'NOT RECOVERED: the cluster needs a repair by hand',
  decision: 'NOT RECOVERED: the next command needs your decision',
  unknown: 'NOT RECOVERED: kdr sees too little of the cluster',
  locked: 'NOT RECOVERED: another run may be working on the cluster',
  'no-progress': 'NOT RECOVERED: another recovery would find the same failure',
  'run-stopped': 'NOT RECOVERED: the last run has stopped',
  'volumes-kept': 'NOT RECOVERED yet: kdr has only kept the volumes',
  'dry-run': 'After this recovery, kdr would diagnose again',
}

const hasClientFindings = ({ end, state }: RecoveryLoopResult<ViewedState>): boolean =>
  end === 'healthy' && state.view.clients.findings.length > 0

const describeLoopEnd = (result: RecoveryLoopResult<ViewedState>): string => {
  const { storedData, isStoreVerdict, isSlowVerdict, verdict, volumeDeletion } = result.state.diagnosis
  if (result.end === 'by-hand' && volumeDeletion !== undefined) return `NOT RECOVERED: ${nameDeletion(volumeDeletion)}`
  // A slow broker needs a repair, even if kdr has not watched it for long enough to change the verdict.
  const slow = result.state.view.clients.findings.find(({ kind }) => kind === 'unresponsive-broker')
  if (result.end === 'by-hand' && (verdict === 'healthy' || isSlowVerdict) && slow !== undefined)
    return `DEGRADED: ${nameBrokers(slow.names, 'answers', 'answer')} far more slowly than the others`
  if (result.end === 'unknown' && isStoreVerdict)
    return `NOT RECOVERED: ${storedData === 'unread' ? UNREAD_STORE_WARNING : 'the cluster may have lost its data'}`
  if (result.end === 'healthy' && storedData === 'unread')
    return 'The servers are healthy, but kdr could not compare them with the backup store'
  return hasClientFindings(result) ? 'The servers are healthy, but some clients may not work' : END_TEXTS[result.end]
}

/** Returns the advice for the case that a recovery has completed, but the cluster shows the same failure as before. */
const adviseAfterUselessRun = ({ diagnosis: { fullDisks } }: DiagnosedState): readonly string[] =>
  fullDisks === undefined
    ? ['Next: read the log of the failed node: it has failed again after its recovery']
    : [
        `kdr could not make enough room; ${describeLargestTopics(fullDisks)}. Never delete segments by hand.`,
        `Next: ${MAKE_ROOM_ADVICE}`,
      ]

/** Whether the diagnosis says what to do next, instead of the last run. */
const endsWithDiagnosis = (result: RecoveryLoopResult<ViewedState>): boolean => {
  const { end, state, attempts } = result
  const lastAttempt = attempts.at(-1)
  if (lastAttempt === undefined) return true
  if (end === 'healthy')
    return (
      hasClientFindings(result) || state.diagnosis.storedData === 'unread' || state.diagnosis.lostRecords !== undefined
    )
  return end === 'no-progress' ? findRunEnd(lastAttempt) === undefined : end !== 'dry-run'
}

/** Prints how the loop has ended, with the only `Next:` of the screen. */
const printEnding = (session: LoopSession, result: RecoveryLoopResult<ViewedState>): void => {
  const {
    invocation: { terminal },
    style,
  } = session
  const { end, state, attempts, loss } = result
  const print = (...lines: readonly Message[]) => {
    for (const line of lines) printWrapped(terminal, line, 'out')
  }

  const lastAttempt = attempts.at(-1)
  const finished = lastAttempt && findRunEnd(lastAttempt)
  if (end === 'run-stopped' || end === 'volumes-kept') {
    printRunAdvice(session)
    return
  }

  const wasUseless = end === 'no-progress' && lastAttempt !== undefined && hasCompleted(lastAttempt)
  if (wasUseless || endsWithDiagnosis(result)) supersedeRunAdvice(session)
  if (lastAttempt !== undefined) print('')
  print(`${describeLoopEnd(result)}${attempts.length > 1 ? ` (after ${attempts.length} runs)` : ''}.`)
  const { writeTest } = state.survey
  // The diagnosis below may have a failed write as its reason.
  if (writeTest && state.diagnosis.because !== writeTest.kafka?.detail) print(...describeWriteTest(writeTest))
  const differingLists = describeDifferingLists(state.survey)
  if (differingLists) print(`${writeTest?.registry?.result === 'passed' ? 'Note' : 'Warning'}: ${differingLists}.`)
  // Print the loss of all runs, unless the last run has just printed the same.
  if (loss && isLossFound(loss) && loss !== finished?.verdict.loss)
    print(`Loss: ${formatLostRecords(loss) ?? 'not known'} (all runs together)`)

  const isVerified = finished?.outcome === 'recovered'
  if (endsWithDiagnosis(result)) printLines(terminal, formatDiagnosis({ ...state.view, isVerified }, style, terminal))
  else if (wasUseless) print(describeState(state), ...adviseAfterUselessRun(state))
  else printRunAdvice(session)
}

const formatLoopJunit = (result: RecoveryLoopResult<ViewedState>): string =>
  formatJunitXml('recover', [
    ...result.attempts.flatMap(({ events }) => {
      const report = createJunitReport()
      for (const event of events) report.sink(event)
      return report.listCases()
    }),
    {
      name: 'recover',
      group: 'recover',
      seconds: 0,
      result: result.exit === 'ok' ? 'passed' : 'failure',
      message: `${describeLoopEnd(result)}; ${EXIT_CODES[result.exit].means}`,
    },
  ])

/**
 * Changes the exit of an error to `stopped` if it would say that nothing was changed. Use it once an earlier recovery
 * has changed something.
 */
const toErrorAfterChange = (error: unknown): unknown =>
  error instanceof KdrError && NOTHING_CHANGED_EXITS.has(error.exit)
    ? new KdrError(error.text, {
        code: error.code,
        exit: 'stopped',
        cause: error,
        ...omitUndefined({ hint: error.hint }),
      })
    : error

const explainWait = (state: DiagnosedState): string => {
  if (awaitsDeletion(state)) return 'Kubernetes has yet to finish the deletion'
  return state.action === null ? 'the cluster may recover by itself' : 'Kafka has yet to notice the failure'
}

/** Without a scenario, `--gone` names only kept volumes. Anything else belongs to a scenario, and is a usage error. */
const validateLoopFlags = async (invocation: LoopInvocation): Promise<void> => {
  const { gone = [], ...others } = invocation.options
  validateScenarioFlags(null, gone.every((each) => typeof each === 'string') ? others : invocation.options)
  if (gone.length === 0) return
  const nodes = await withWorld(invocation, 'read', ({ ports }) =>
    ports.platform.members(invocation.interruption.signal),
  )
  const kept = nodes.flatMap(listKeptVolumeNames)
  if (kept.length === 0 || nodes.some(({ name }) => gone.includes(name)))
    validateScenarioFlags(null, invocation.options)
}

/**
 * Diagnoses and recovers in a loop, prints the ending, and returns the exit. `isHandedOver` is set if the operator has
 * typed a scenario, whose flags were already checked.
 */
export const runRecoveryLoop = async (invocation: LoopInvocation, isHandedOver = false): Promise<ExitName> => {
  const { terminal, options, interruption } = invocation
  if (options.assumeFailure)
    throw usageError('--assume-failure needs a scenario', kdr('recover', 'SCENARIO', '--dry-run', '--assume-failure'))

  if (!isHandedOver) await validateLoopFlags(invocation)
  // The loop writes one JUnit report and one JSON document for all runs, and prints the only `Next:`.
  const { junit: _, ...flags } = options
  const documents: unknown[] = []
  const ports = await openOperationPorts(invocation, {
    flags,
    onJson: (document) => documents.push(document),
    deferNext: (format) => {
      session.advice = { format, events: session.events }
    },
  })
  if (options.junit !== undefined) writeUnfinishedJunit(options.junit)

  const session: LoopSession = { invocation, ports, style: await loadTextStyle(terminal), events: [] }
  let announcedVerdict = ''
  const result = await recoverUntilHealthy({
    diagnose: () => diagnoseReopenedCluster(session),
    findDeletion: () => findDeletion(session),
    testWrites: (state) => testClusterWrites(session, state),
    run: (request, state) => {
      if (request.deletion !== undefined) return runKeepVolumes(session, request.deletion)
      return request.isAfterLoss ? runGroupRepair(session, request) : runRecovery(session, request, state)
    },
    wait: (duration, state) => {
      const why = explainWait(state)
      if (announcedVerdict !== state.diagnosis.verdict) printNotes(session, describeState(state), `kdr waits: ${why}.`)
      announcedVerdict = state.diagnosis.verdict
      return sleep(duration, undefined, { signal: interruption.signal })
    },
    endIncident: ({ view }) => endDiagnosedIncident(invocation, view),
    now: () => performance.now(),
    takeOver: options.takeOver ?? null,
    isDryRun: options.dryRun === true,
  }).catch((error: unknown) => {
    if (error instanceof KdrError && error.hint) supersedeRunAdvice(session)
    else printRunAdvice(session)
    throw interruption.acted() ? toErrorAfterChange(error) : error
  })

  const { end, exit, state } = result
  if (options.junit !== undefined) writeJunit(options.junit, terminal.redact(formatLoopJunit(result)))
  if (terminal.format === 'text') printEnding(session, result)
  else
    terminal.json({
      schema: 'kdr/recovery/1',
      cluster: state.view.cluster,
      end,
      exitCode: EXIT_CODES[exit].code,
      loss: result.loss,
      writeTest: state.survey.writeTest ?? null,
      ...(terminal.format === 'json' && { runs: documents }),
      diagnosis: toDiagnosisJson(state.view),
    })
  return exit
}
