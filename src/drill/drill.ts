// Runs a drill:
//
// 1. Wait until the cluster is healthy.
// 2. Begin to write a ledger: records with unique ids, whose acknowledgements the drill remembers.
// 3. Make the backups that the recovery needs, and cause the fault.
// 4. Diagnose, and recover with the same steps as in an incident.
// 5. Read the ledger back, and count the acknowledged records that are missing.
//
// Only disposable clusters have a `FaultInjector`, so a drill cannot break any other cluster.
import { AnswerLog } from '../engine/answer-log.ts'
import type { RunEvent } from '../engine/events.ts'
import type { RunDeps } from '../engine/interaction.ts'
import { Journal, type JournalLine } from '../engine/journal.ts'
import { errorMessage, KdrError } from '../errors.ts'
import type { RestoredPartitionReport } from '../judgement/loss/partition.ts'
import { advise, kdr, kdrNext } from '../model/advice.ts'
import { hasFacts, listAllBrokerIds, type SurveyWith } from '../model/facts.ts'
import { isMissedAnswer } from '../model/missed-answers.ts'
import type { SavedSurvey } from '../model/saved-survey.ts'
import { type Diagnosis, nameVerdict, type Survey } from '../model/survey.ts'
import { toOnlyStore } from '../operations/backups.ts'
import { diagnose } from '../operations/diagnose/diagnose.ts'
import { type OperationPorts, onOpenWorld } from '../operations/ports.ts'
import { recover } from '../operations/recover/recover.ts'
import type { Clock } from '../ports/clock.ts'
import type { FaultInjector } from '../ports/faults.ts'
import { DEFAULT_STALL_TIMEOUT_MS, poll, retry } from '../ports/retry.ts'
import type { ReadPorts } from '../ports/world.ts'
import { assessLosses, findRestoresInEvents } from '../steps/checks/assess-loss.ts'
import { takeSavedSurvey } from '../survey/saved-survey.ts'
import { formatDuration, formatInstant, type Instant, type Millis, minutes, seconds } from '../units.ts'
import { type DrillLedger, type LedgerScore, openLedger, removeOldLedgers } from './ledger.ts'
import { type BackedUpDrill, DRILL_SURVEY_TIMEOUT_MS, type PreparedDrill } from './prepare.ts'
import { buildDrillReport, type DrillDiagnoses, type DrillReport, type DrillSetup } from './report.ts'

export interface DrillRequest extends DrillSetup {
  /** The ports of the recovery. The drill replaces their backup stores by its own. */
  readonly operations: OperationPorts
  readonly faults: FaultInjector
  /** Creates test data, such as schemas, before the fault. */
  readonly prepare?: (healthy: SurveyWith<'brokers'>) => Promise<PreparedDrill>
  /** Makes backups while the ledger is being written, for a drill whose recovery needs them. */
  readonly save?: (ledger: DrillLedger, healthy: Survey) => Promise<BackedUpDrill>
  /** Reports the beginning of each phase. */
  readonly onPhase: (line: string) => void
  /** The phases that have already passed, such as starting the cluster. The report lists them first. */
  readonly before: DrillReport['phases']
  /** Set if the cluster is removed after the drill. */
  readonly isTemporary?: boolean
}

/** The diagnosis must find the fault within this time, counted from its last missed answer. */
const DIAGNOSIS_TIMEOUT_MS: Millis = seconds(60)
/**
 * How long the drill waits for the expected verdict. During an election or a session timeout, the diagnosis may differ.
 */
const VERDICT_SETTLE_MS: Millis = seconds(10)
/** How long the drill writes records before the fault. */
const WARM_UP_MS: Millis = seconds(3)

/** The titles of the phases whose names, which JSON keeps, would not be clear on the screen. */
const PHASE_TITLES: ReadonlyMap<string, string> = new Map([
  ['check that it is healthy', 'check that the cluster is healthy'],
  ['prepare', 'register test schemas, and export them'],
  ['write a ledger of acknowledged records', 'write test records'],
  ['failover-planned', 'planned failover'],
  ['recover: verify', 'verify'],
  ['read the ledger back', 'read the test records back'],
])

/** The name of the phase that causes the fault begins with this. */
export const FAULT_PHASE_PREFIX = 'break it: '

export const toPhaseName = ({ phase }: { readonly phase: string }): string => `recover: ${phase}`

/** The name of a phase of the recovery has only its id, so its title comes from the recovery's `journal`. */
export const getPhaseTitle = (name: string, journal: readonly JournalLine[] = []): string => {
  const started = journal.filter((line) => line.type === 'phase.started').find((line) => toPhaseName(line) === name)
  return PHASE_TITLES.get(name) ?? started?.title.replace(/^./, (first) => first.toLowerCase()) ?? name
}

/**
 * Returns `timed`, which runs and measures one phase of a drill, and the list of the measured `phases`. Their names
 * appear in the JSON report, so they must not change once released.
 */
export const createPhaseTimer = (clock: Clock, onPhase: (line: string) => void, before: DrillReport['phases'] = []) => {
  const phases = [...before]
  const timed = async <T>(name: string, work: () => Promise<T>): Promise<T> => {
    onPhase(getPhaseTitle(name))
    const start = clock.monotonic()
    const result = await work()
    phases.push({ name, seconds: (clock.monotonic() - start) / 1000 })
    return result
  }
  return { phases, timed }
}

/** Runs the drill and returns its report. Throws `not-healthy` (exit 5) if the cluster is not healthy at first. */
export const runDrill = async (request: DrillRequest): Promise<DrillReport> => {
  const { deps, onPhase, prepare, save } = request
  const { clock } = deps.ports
  const { signal } = deps.interrupt
  const { phases, timed } = createPhaseTimer(clock, onPhase, request.before)
  const ports = { clock, kafka: deps.ports.kafka, probe: deps.write.probe }
  const healthy = await timed('check that it is healthy', () => waitUntilHealthy(request))
  await retryMissedAnswers(request, () => removeOldLedgers(ports, signal, onPhase))

  const prepared = prepare === undefined ? null : await timed('prepare', () => prepare(healthy))
  const ledger = await openLedger(ports, listAllBrokerIds(healthy), signal)
  const settledSteps: RunEvent[] = []
  let backedUp: BackedUpDrill | null = null
  let recovered = false

  /**
   * Scales up the nodes that the fault has scaled down, after a failed recovery. Otherwise kdr could not read the
   * ledger, and the next drill could not begin. Calling it twice is harmless.
   */
  const scaleUp = async (): Promise<void> =>
    request.faults
      .restore?.(clock.deadline(minutes(5)))
      .catch((error: unknown) => onPhase(`kdr could not scale everything up again: ${errorMessage(error)}`))

  try {
    await timed('write a ledger of acknowledged records', () => clock.sleep(WARM_UP_MS, signal))
    if (save !== undefined) backedUp = await timed('make a full and an incremental backup', () => save(ledger, healthy))
    const surveyBeforeFault =
      backedUp?.before ??
      (await retryMissedAnswers(request, () =>
        takeSavedSurvey(deps.ports, { cluster: healthy.target.cluster, timeout: DRILL_SURVEY_TIMEOUT_MS }, signal),
      ))
    const faultAt = formatInstant(clock.now())
    const brokenNodes = await timed(`${FAULT_PHASE_PREFIX}${request.fault}`, () =>
      request.faults.inject(request.fault, backedUp?.victim ?? {}, signal),
    )
    await backedUp?.afterFault?.()

    const diagnoses = await timed('diagnose', () => waitForVerdict(request))
    onPhase('recover')
    const onEvent = (event: RunEvent): void => {
      if (event.type === 'phase.finished') phases.push({ name: toPhaseName(event), seconds: event.seconds })
      if (event.type === 'step.settled') settledSteps.push(event)
    }
    const { choices = {}, store = null, rebuild } = backedUp ?? prepared ?? {}
    const world = await request.operations.openWorld('write')
    const run = await recover(
      { scenario: request.scenario, choices, onEvent, faultAt, stateBeforeFault: surveyBeforeFault },
      {
        ...onOpenWorld(request.operations, { ...world, settings: { ...world.settings, ...(rebuild && { rebuild }) } }),
        stores: toOnlyStore(store),
        readHealthyAt: async () => healthy.takenAt,
      },
    )
    recovered = run.outcome === 'recovered'
    if (!recovered && request.faults.restore !== undefined) await timed('scale the stopped nodes up again', scaleUp)
    signal.throwIfAborted()
    await timed('stop writing', () => ledger.stop())

    const score = await timed('read the ledger back', () =>
      ledger.score(clock.deadline(recovered ? minutes(2) : seconds(30), signal)),
    )
    // The loss is also counted from offsets. That count must know which partitions the recovery has restored.
    const restored = findRestoresInEvents(settledSteps, surveyBeforeFault.takenAt)
    const assessedLoss = await timed('assess the losses', () =>
      assessLedgerLoss(deps.ports, ledger.topic, surveyBeforeFault, restored, signal),
    )
    const findings = (await (backedUp ?? prepared)?.check?.(clock.deadline(seconds(30), signal))) ?? []
    const report = buildDrillReport(request, {
      healthy,
      broken: brokenNodes,
      diagnoses,
      run,
      score,
      lost: assessedLoss,
      phases,
      findings,
    })
    recordDrillScore(deps, report)
    return report
  } finally {
    if (!recovered) await scaleUp()
    await ledger.stop()
    // A broken cluster would let this wait until its deadline.
    if (recovered || request.isTemporary !== true)
      await ledger
        .remove(clock.deadline(seconds(30)))
        .catch(() => onPhase(`kdr could not delete the topic ${ledger.topic}; the next drill deletes it`))
    // After a failed recovery, a resumed run still needs the backups.
    for (const each of recovered ? [prepared, backedUp] : [prepared])
      await each
        ?.clear(clock.deadline(seconds(30)))
        .catch(() => onPhase('kdr could not delete the data that the drill prepared'))
  }
}

/**
 * Adds the drill's score to the journal of its recovery. Otherwise a drill that has lost records could look successful
 * there.
 */
export const recordDrillScore = (
  { store, ports, redact }: Pick<RunDeps<never>, 'store' | 'redact'> & { readonly ports: Pick<ReadPorts, 'clock'> },
  {
    run,
    ledger,
    problems,
  }: Pick<DrillReport, 'run' | 'problems'> & { ledger: Pick<LedgerScore, 'acknowledged' | 'lost'> },
): void => {
  const journal = new Journal(store.find(run), { clock: ports.clock, redact, events: () => {}, check: () => {} })
  try {
    journal.record({ type: 'drill.scored', acknowledged: ledger.acknowledged, lost: ledger.lost, problems })
  } finally {
    journal.close()
  }
}

/**
 * Counts the lost records as `kdr assess` would, or returns null if that is unknown. It counts only the ledger's topic,
 * because the drill knows nothing of what applications write to other topics.
 */
const assessLedgerLoss = async (
  ports: ReadPorts,
  topic: string,
  before: SavedSurvey,
  restored: readonly RestoredPartitionReport[],
  signal: AbortSignal,
): Promise<number | null> => {
  try {
    const now = await takeSavedSurvey(ports, { cluster: before.cluster, timeout: DRILL_SURVEY_TIMEOUT_MS }, signal)
    const { partitions } = await assessLosses(
      ports.kafka,
      { against: { kind: 'survey', name: 'before', survey: before }, now, restored },
      signal,
    )
    const ledgerPartitions = partitions.filter((each) => each.topic === topic)
    return ledgerPartitions.length === 0
      ? null
      : ledgerPartitions.reduce<number | null>(
          (sum, { lost }) => (sum === null || lost === null ? null : sum + lost),
          0,
        )
  } catch {
    signal.throwIfAborted()
    return null
  }
}

const readStallTimeout = async ({ operations }: DrillRequest): Promise<Millis> =>
  (await operations.openWorld('read')).settings.stallTimeout ?? DEFAULT_STALL_TIMEOUT_MS

/** Repeats work of the drill itself that is harmless to repeat, for as long as a run would wait for an answer. */
const retryMissedAnswers = async <T>(request: DrillRequest, work: () => Promise<T>): Promise<T> =>
  retry(request.deps.ports.clock, work, {
    when: isMissedAnswer,
    every: seconds(1),
    timeout: await readStallTimeout(request),
    signal: request.deps.interrupt.signal,
  })

/**
 * Diagnoses until `isFinal` is true or the time is up. While the verdict is unknown for lack of an answer, as on a busy
 * machine, it waits as a run does. The backups of a disposable cluster prove no loss.
 */
const pollDiagnosis = async (request: DrillRequest, isFinal: (diagnosis: Diagnosis) => boolean) => {
  const { deps, operations, onPhase } = request
  const { clock } = deps.ports
  const { signal } = deps.interrupt
  const world = { ...(await operations.openWorld('read')), observe: deps.observe }
  const stallTimeout = await readStallTimeout(request)
  const answers = new AnswerLog(clock)
  answers.assumeContact()
  const read = async () => {
    const findings = await diagnose({ world, signal, skipsClients: true }, { ...operations, stores: toOnlyStore(null) })
    if (findings.diagnosis.verdict === 'unknown') answers.noteSurvey(findings.survey)
    return findings
  }

  const start = clock.monotonic()
  let isNoted = false
  const noteLongWait = (): void => {
    if (isNoted || answers.missedAt.survey < start + DIAGNOSIS_TIMEOUT_MS) return
    isNoted = true
    onPhase(`the cluster answers too slowly, so kdr asks again for up to ${formatDuration(stallTimeout)}`)
  }
  const isOverdue = () => clock.monotonic() - Math.max(start, answers.missedAt.survey) >= DIAGNOSIS_TIMEOUT_MS
  return poll(clock, read, {
    until: ({ diagnosis }) => isFinal(diagnosis) || isOverdue(),
    every: seconds(1),
    timeout: Math.max(stallTimeout, DIAGNOSIS_TIMEOUT_MS),
    signal,
    onWait: noteLongWait,
  })
}

const notHealthyError = (survey: Survey, diagnosis: Diagnosis, { ports }: DrillRequest['deps']): KdrError => {
  const labHint =
    ports.platform.kind === 'kubernetes'
      ? ''
      : advise`; for a lab: ${kdr('lab', 'down', '--name', 'NAME')}, then start the drill again`
  const why = advise`${nameVerdict(diagnosis.verdict, survey)}, ${diagnosis.because}`
  return new KdrError(advise`the cluster is not healthy, so the drill does not break it: ${why}`, {
    code: 'not-healthy',
    exit: 'refused',
    hint: advise`${kdrNext('diagnose')} says how to repair it${labHint}`,
  })
}

const waitUntilHealthy = async (request: DrillRequest): Promise<SurveyWith<'brokers'>> => {
  const { survey, diagnosis } = await pollDiagnosis(request, ({ verdict }) => verdict === 'healthy')
  if (diagnosis.verdict === 'healthy' && hasFacts(survey, 'brokers')) return survey
  throw notHealthyError(survey, diagnosis, request.deps)
}

/**
 * Diagnoses until the verdict shows a failure. If that is not the expected failure, it waits a little longer, because
 * the first symptoms can differ. For example, a quorum counts as lost while it elects a new leader.
 */
const waitForVerdict = async (request: DrillRequest): Promise<DrillDiagnoses> => {
  const { deps, scenario, expects } = request
  const { clock } = deps.ports
  const expected = expects?.verdict ?? scenario.verdict
  // The result has the `first` diagnosis that showed a failure, and the last one as `got`.
  let first: Diagnosis | undefined
  let settlingSince: Instant | null = null
  const { diagnosis: got } = await pollDiagnosis(request, (diagnosis) => {
    if (expected !== 'healthy' && (diagnosis.verdict === 'healthy' || diagnosis.verdict === 'unknown')) return false
    first ??= diagnosis
    if (expected !== 'healthy' && diagnosis.verdict === expected) return true
    // If the expected verdict is `healthy`, the cluster must stay healthy for the whole waiting time.
    settlingSince = expected === 'healthy' && diagnosis.verdict !== 'healthy' ? null : (settlingSince ?? clock.now())
    return settlingSince !== null && clock.now() - settlingSince > VERDICT_SETTLE_MS
  })
  return { first: first ?? got, got }
}
