// Runs a drill: writes a ledger, causes a fault, diagnoses it, recovers with the same steps as in an incident, and checks the
// ledger. Only disposable clusters have a Faults port, so a drill cannot break any other cluster.
import type { RunEvent } from '../engine/events.ts'
import type { RunDeps, RunResult } from '../engine/interaction.ts'
import { Journal } from '../engine/journal.ts'
import { startRun } from '../engine/runner.ts'
import { KdrError, wordsOf } from '../errors.ts'
import type { Restored } from '../judgement/assess/types.ts'
import type { Diagnosis } from '../model/diagnosis.ts'
import type { SavedSurvey } from '../model/saved-survey.ts'
import { ALL_ASPECTS, type Survey } from '../model/survey.ts'
import type { Faults } from '../ports/faults.ts'
import { assessLosses, restoredIn } from '../steps/checks/losses.ts'
import { takeSavedSurvey } from '../survey/saved.ts'
import { type Instant, type Millis, minutes, seconds } from '../units.ts'
import type { Saved } from './backups.ts'
import { type Ledger, openLedger, removeOldLedgers } from './ledger.ts'
import { type Drilled, type DrillReport, reportOf, type Told } from './report.ts'
import type { Prepared } from './schemas.ts'

export interface DrillRequest<Options> extends Drilled<Options> {
  readonly faults: Faults
  /** Prepares the cluster before the fault, and returns the run that can recover it. Undefined if nothing has to be prepared. */
  readonly prepare?: (healthy: Survey) => Promise<Prepared<Options>>
  /**
   * Backs up the ledger during its writes, then stops it, for a recovery from backups only. The records after the last backup are
   * lost. Undefined if the drill needs no backups.
   */
  readonly save?: (ledger: Ledger, healthy: Survey) => Promise<Saved<Options>>
  /** Reports the beginning of each phase. */
  readonly tell: (line: string) => void
  /** Phases before the drill, such as the start of the lab. */
  readonly before: DrillReport['phases']
}

/** The diagnosis must find the fault within this time. */
const SEEN: Millis = seconds(60)
/** During this time, an election or a session expiry may cause another verdict. */
const SETTLED: Millis = seconds(10)
/** The limit for a survey of the small cluster. */
const LOOK: Millis = seconds(20)
/** How long the drill writes records before the fault. */
const WARM: Millis = seconds(3)

/** Throws `not-healthy` (exit 5) if the cluster is not healthy before the fault. */
export const runDrill = async <Options>(request: DrillRequest<Options>): Promise<DrillReport> => {
  const { deps, tell } = request
  const { clock } = deps.ports
  const signal = deps.interrupt.signal
  const phases = [...request.before]
  // Scripts read these names in the JSON report, so released ones must not change.
  const timed = async <T>(name: string, work: () => Promise<T>): Promise<T> => {
    tell(name)
    const start = clock.monotonic()
    const result = await work()
    phases.push({ name, seconds: (clock.monotonic() - start) / 1000 })
    return result
  }
  const ports = { clock, kafka: deps.ports.kafka, probe: deps.write.probe }
  const healthy = await timed('check that it is healthy', () => soundCluster(deps, signal))
  await removeOldLedgers(ports, signal, tell)
  const { prepare } = request
  const prepared = prepare === undefined ? null : await timed('prepare', () => prepare(healthy))
  const brokers = healthy.brokers.known ? healthy.brokers.value.map(({ id }) => id) : []
  const { save } = request
  const ledger = await openLedger(ports, brokers, signal)
  const settled: RunEvent[] = []
  let saved: Saved<Options> | null = null
  let recovered = false
  /**
   * Scales nodes up again after a failed recovery. Otherwise kdr could not read the ledger, and the next drill could not begin. A
   * second call changes nothing.
   */
  const scaleUp = async (): Promise<void> => {
    const told = (thrown: unknown) => tell(`kdr could not scale everything up again: ${wordsOf(thrown)}`)
    await request.faults.restore?.(clock.deadline(minutes(5))).catch(told)
  }
  try {
    await timed('write a ledger of acknowledged records', () => clock.sleep(WARM, signal))
    if (save !== undefined) saved = await timed('make a full and an incremental backup', () => save(ledger, healthy))
    const before = saved?.before ?? (await takeSavedSurvey(deps.ports, { cluster: healthy.target.cluster, within: LOOK }, signal))
    const broken = await timed(`break it: ${request.fault}`, () => request.faults.inject(request.fault, {}, signal))
    const told = await timed('diagnose', () => settledVerdict(request))
    const run = await recoverTimed({ ...request, deps: saved?.deps ?? prepared?.deps ?? deps }, phases, settled)
    recovered = run.outcome === 'recovered'
    if (!recovered && request.faults.restore !== undefined) await timed('scale the stopped nodes up again', scaleUp)
    await timed('stop writing', () => ledger.stop())
    const patience = run.outcome === 'recovered' ? minutes(2) : seconds(30)
    const score = await timed('read the ledger back', () => ledger.score(clock.deadline(patience, signal)))
    const restored = restoredIn(settled, before.takenAt)
    const lost = await timed('assess the losses', () => lostSince(deps, { before, restored, topic: ledger.topic }, signal))
    const report = reportOf(request, { healthy, broken, told, run, score, lost, phases })
    recordScore(deps, report)
    return report
  } finally {
    if (!recovered) await scaleUp()
    await ledger.stop()
    await ledger.remove(clock.deadline(seconds(30))).catch(() => tell(`kdr could not delete the topic ${ledger.topic}`))
    // After a failed recovery, a resumed run still needs the backups.
    for (const each of recovered ? [prepared, saved] : [prepared])
      await each?.clear(clock.deadline(seconds(30))).catch(() => tell('kdr could not delete the data that the drill prepared'))
  }
}

/** Without this line, every later reader of the journal would count a failed drill by what its run has said. */
const recordScore = <Options>({ store, ports, redact }: RunDeps<Options>, { run, ledger, problems }: DrillReport): void => {
  const journal = new Journal(store.find(run), { clock: ports.clock, redact, events: () => {}, check: () => {} })
  try {
    journal.record({ type: 'drill.scored', acknowledged: ledger.acknowledged, lost: ledger.lost, problems })
  } finally {
    journal.close()
  }
}

interface Since {
  readonly before: SavedSurvey
  readonly restored: readonly Restored[]
  readonly topic: string
}

/**
 * The losses in the ledger's topic only: applications write to other topics, and the drill does not count their records. null if
 * unknown.
 */
const lostSince = async <Options>({ ports }: RunDeps<Options>, { before, restored, topic }: Since, signal: AbortSignal): Promise<number | null> => {
  try {
    const now = await takeSavedSurvey(ports, { cluster: before.cluster, within: LOOK }, signal)
    const { partitions } = await assessLosses(ports.kafka, { against: { kind: 'survey', name: 'before', survey: before }, now, restored }, signal)
    const own = partitions.filter((each) => each.topic === topic)
    return own.length === 0 ? null : own.reduce<number | null>((sum, { lost }) => (sum === null || lost === null ? null : sum + lost), 0)
  } catch {
    signal.throwIfAborted()
    return null
  }
}

const recoverTimed = async <Options>(
  { deps, tell }: DrillRequest<Options>,
  phases: { name: string; seconds: number }[],
  settled: RunEvent[],
): Promise<RunResult> => {
  tell('recover')
  const events = (event: RunEvent): void => {
    if (event.type === 'phase.finished') phases.push({ name: `recover: ${event.phase}`, seconds: event.seconds })
    if (event.type === 'step.settled') settled.push(event)
    deps.events(event)
  }
  return startRun({ ...deps, events })
}

const soundCluster = async ({ observe, ports, diagnose }: Pick<RunDeps<never>, 'observe' | 'ports' | 'diagnose'>, signal: AbortSignal): Promise<Survey> => {
  const { clock } = ports
  const { kind } = ports.platform
  const end = clock.monotonic() + SEEN
  for (;;) {
    const survey = await observe(ALL_ASPECTS, null, signal)
    const { verdict, because } = diagnose(survey)
    if (verdict === 'healthy') return survey
    if (clock.monotonic() > end) {
      throw new KdrError(`the cluster is not healthy, so the drill does not break it: ${verdict}, ${because}`, {
        code: 'not-healthy',
        exit: 'refused',
        hint: `kdr diagnose says how to repair it${kind === 'kubernetes' ? '' : '; for a lab: kdr lab down, then start the drill again'}`,
      })
    }
    await clock.sleep(seconds(1), signal)
  }
}

/**
 * Waits for a verdict other than healthy or unknown. If it is not the expected one, waits a little longer: for example, a quorum
 * is really lost while it elects a new leader.
 */
const settledVerdict = async <Options>({ deps, expects }: DrillRequest<Options>): Promise<Told> => {
  const { clock } = deps.ports
  const signal = deps.interrupt.signal
  const expected = expects?.verdict ?? deps.scenario.verdict
  const since = clock.now()
  let first: Diagnosis | null = null
  let seenAt: Instant | null = null
  for (;;) {
    const now = deps.diagnose(await deps.observe(ALL_ASPECTS, null, signal))
    // This fault must not change the verdict, so the cluster must stay healthy for a while.
    if (expected === 'healthy') {
      first ??= now
      seenAt = now.verdict === 'healthy' ? (seenAt ?? clock.now()) : null
      if (seenAt !== null && clock.now() - seenAt > SETTLED) return { first, got: now }
    } else if (now.verdict !== 'healthy' && now.verdict !== 'unknown') {
      first ??= now
      seenAt ??= clock.now()
      if (now.verdict === expected || clock.now() - seenAt > SETTLED) return { first, got: now }
    }
    if (clock.now() - since > SEEN) return { first: first ?? now, got: now }
    await clock.sleep(seconds(1), signal)
  }
}
