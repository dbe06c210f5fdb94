// Builds and stores the report of a drill. A drill writes records to a test topic (the ledger). It passes if the
// diagnosis and the outcome are the expected ones, and no acknowledged record is lost unless that loss was accepted.
import { putSmallObject, removeIfPermitted } from '../backup/store/small-objects.ts'
import { compact, joinTruncated } from '../collections.ts'
import { ALL_PARTITIONS, listGateLosses } from '../engine/accepted-loss.ts'
import type { Gate } from '../engine/events.ts'
import type { RunDeps, RunResult } from '../engine/interaction.ts'
import { spellCommands } from '../model/advice.ts'
import { claimGoodNews, type GoodNews, toEvidence } from '../model/evidence.ts'
import { listKnownValues } from '../model/known.ts'
import { type Diagnosis, findBrokerById, type Survey, type Verdict } from '../model/survey.ts'
import { type IncidentTime, nameOutcome } from '../model/verdict.ts'
import type { BackupStore, BackupStoreReader } from '../ports/backup-store.ts'
import type { Fault } from '../ports/faults.ts'
import type { Scenario } from '../scenarios/shared/scenario.ts'
import { formatInstant, type Instant, parseInstant } from '../units.ts'
import type { LedgerScore } from './ledger.ts'

export interface DrillReport {
  readonly schema: 'kdr/drill/1'
  readonly scenario: string
  readonly platform: string
  readonly kafka: string
  readonly fault: Fault
  /** What the fault has hit, such as the names of nodes. */
  readonly broken: readonly string[]
  /** The verdicts: the expected one, the `first` that showed a failure, and the final one (`got`). */
  readonly diagnosis: {
    readonly expected: string
    readonly first: string
    readonly got: string
    readonly right: boolean
  }
  readonly ledger: LedgerScore
  /** The number of lost ledger records as `kdr assess` counts them from offsets, or null if that is unknown. */
  readonly assessment: { readonly lost: number | null }
  readonly phases: readonly { readonly name: string; readonly seconds: number }[]
  readonly outcome: RunResult['outcome']
  /** The expected outcome: `refused` if kdr cannot repair the fault and the run must say so. */
  readonly expectedOutcome: 'recovered' | 'refused'
  /** The partitions whose loss was accepted when the recovery asked about it. */
  readonly lossAccepted: readonly string[]
  readonly run: string
  readonly rtoSeconds: number | null
  readonly incidentTime: IncidentTime | null
  /** A drill passes only if it has looked for at least one acknowledged record and found no problem. */
  readonly result: GoodNews<'PASS'> | 'FAIL'
  /** Why the drill failed; empty if it passed. */
  readonly problems: readonly string[]
}

export interface DrillDiagnoses {
  readonly first: Diagnosis
  readonly got: Diagnosis
}

/** What a drill itself works with, before and after its recovery. */
export type DrillDeps = Pick<
  RunDeps<never>,
  'ports' | 'write' | 'observe' | 'interrupt' | 'actor' | 'store' | 'redact' | 'selection'
>

export interface DrillSetup {
  readonly deps: DrillDeps
  readonly scenario: Scenario
  readonly fault: Fault
  readonly kafka: string
  /**
   * What the drill expects, if that is not the scenario's usual diagnosis followed by a successful recovery. With
   * `grantsLoss`, the drill agrees when the recovery asks to accept a possible loss, but still requires that no record
   * is lost.
   */
  readonly expects?: { readonly verdict?: Verdict; readonly outcome?: 'refused'; readonly grantsLoss?: true }
}

interface DrillResults extends Pick<DrillReport, 'broken' | 'phases'> {
  readonly healthy: Survey
  readonly diagnoses: DrillDiagnoses
  readonly run: RunResult
  readonly score: LedgerScore
  readonly lost: number | null
  /** Problems that the drill has found apart from its ledger. */
  readonly findings?: readonly string[]
}

/**
 * Maps each partition with an accepted loss to the number of records that was confirmed, or to null if the question
 * named no number. The key `all` stands for every partition.
 */
const listAcceptedLosses = ({ gates }: RunResult): ReadonlyMap<string, number | null> => {
  const getAcceptedCount = (name: string, gate: Gate) => (name === ALL_PARTITIONS ? null : (gate.maxRecords ?? null))
  return new Map(
    gates.flatMap((gate) => [
      ...listGateLosses(gate).map((name) => [name, getAcceptedCount(name, gate)] as const),
      // The limit of a single partition replaces the total of its question.
      ...(gate.details ?? []).flatMap(({ partition, maxRecords }) =>
        maxRecords === null ? [] : [[partition, maxRecords] as const],
      ),
    ]),
  )
}

/** The longest period whose records may be lost while kdr protect makes a backup every 10 s. */
export const MAX_PROTECTED_LOSS_SECONDS = 15

/**
 * Lists the losses that fail a drill: in partitions without an accepted loss, beyond the accepted number, and in
 * unreadable partitions.
 */
const listLossProblems = (
  { acknowledged, lost, lostSaved = 0, lostSeconds = 0, lostIn, unread }: LedgerScore,
  accepted: ReadonlyMap<string, number | null>,
): readonly string[] => {
  const partitionsWithLoss = Object.keys(lostIn)
  const unaccepted = accepted.has(ALL_PARTITIONS) ? [] : partitionsWithLoss.filter((name) => !accepted.has(name))
  const exceeded = partitionsWithLoss.filter(
    (name) => (lostIn[name] ?? 0) > (accepted.get(name) ?? Number.POSITIVE_INFINITY),
  )
  const unreadable = [...Map.groupBy(Object.keys(unread), (name) => unread[name])].map(
    ([why, names]) => `${joinTruncated(names, 2)} (${why})`,
  )
  const unacceptedNote =
    accepted.size === 0 ? '' : `, also in partitions without an accepted loss: ${unaccepted.join(', ')}`

  return compact([
    unaccepted.length > 0 && `${lost} of ${acknowledged} acknowledged records were lost${unacceptedNote}`,
    lostSaved !== 0 && `${lostSaved} lost records are in a backup`,
    lostSeconds > MAX_PROTECTED_LOSS_SECONDS &&
      `the records of ${lostSeconds} s were lost, but with kdr protect ${MAX_PROTECTED_LOSS_SECONDS} s is the limit`,
    ...exceeded.map(
      (name) => `${lostIn[name]} records of ${name} were lost, but only ${accepted.get(name)} were accepted`,
    ),
    unreadable.length > 0 && `kdr could not read all test records: ${unreadable.join('; ')}`,
  ])
}

/** Compares the diagnosis, the outcome and the ledger with what the drill expects, and builds the report. */
export const buildDrillReport = (
  { deps, scenario, fault, kafka, expects }: DrillSetup,
  { healthy, broken, diagnoses: { first, got }, run, score, lost, phases, findings = [] }: DrillResults,
): DrillReport => {
  const expected = expects?.verdict ?? scenario.verdict
  const expectedOutcome = expects?.outcome ?? 'recovered'
  const diagnosedNodes = listKnownValues(got.brokers.flatMap((id) => findBrokerById(healthy, id)?.member ?? []))
  const isDiagnosisRight = got.verdict === expected && diagnosedNodes.every((node) => broken.includes(node))
  const accepted = expects?.grantsLoss === true ? new Map<string, null>() : listAcceptedLosses(run)
  // A PASS needs evidence of what was checked. `evidence` is null if no record was acknowledged.
  const evidence = toEvidence(score.acknowledged, 'acknowledged record')
  const problems = compact([
    !isDiagnosisRight &&
      `diagnosed ${got.verdict} of ${diagnosedNodes.join(', ') || 'nothing'} instead of ${expected} of ` +
        `${broken.join(', ')}: ${spellCommands(got.because, deps.selection)}`,
    nameOutcome(run) !== expectedOutcome &&
      `the outcome is ${nameOutcome(run)} instead of ${expectedOutcome}: ${run.why}`,
    ...listLossProblems(score, accepted),
    ...findings,
    evidence === null && 'no test record was acknowledged, so the drill proves nothing',
  ])

  return {
    schema: 'kdr/drill/1',
    scenario: scenario.id,
    platform: deps.ports.platform.kind,
    kafka,
    fault,
    broken,
    diagnosis: { expected, first: first.verdict, got: got.verdict, right: isDiagnosisRight },
    ledger: score,
    assessment: { lost },
    phases,
    outcome: run.outcome,
    expectedOutcome,
    lossAccepted: run.outcome === 'declined' ? [] : [...accepted.keys()],
    run: run.run,
    rtoSeconds: run.rtoSeconds,
    incidentTime: run.verdict.incidentTime ?? null,
    result: evidence === null || problems.length > 0 ? 'FAIL' : claimGoodNews('PASS', evidence),
    problems,
  }
}

// The folder of the backup store that keeps the last successful drill of each scenario, so that `kdr readiness` finds
// it from any machine. A file's name says what was drilled and when, so a listing is enough.

const DRILL_RECORD_FOLDER = 'drilled/'
const DRILL_RECORD_PATTERN = /^drilled\/(.+)\.(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z\.json$/

export interface StoredDrill {
  readonly scenario: string
  readonly at: Instant
}

const formatDrillObjectName = ({ scenario, at }: StoredDrill): string =>
  `${DRILL_RECORD_FOLDER}${scenario}.${formatInstant(at).slice(0, 19).replaceAll(/[-:]/g, '')}Z.json`

const parseDrillObjectName = (object: string): readonly StoredDrill[] => {
  const [, scenario = '', year, month, day, hour, minute, second] = DRILL_RECORD_PATTERN.exec(object) ?? []
  const at = parseInstant(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`)
  return Number.isNaN(at) ? [] : [{ scenario, at }]
}

/** Lists the stored drills by their names alone. Throws the store's errors. */
export const listStoredDrills = async (
  store: BackupStoreReader,
  signal: AbortSignal,
): Promise<readonly StoredDrill[]> => {
  const found: StoredDrill[] = []
  for await (const { name } of store.list({ prefix: DRILL_RECORD_FOLDER }, signal))
    found.push(...parseDrillObjectName(name))
  return found
}

/** Saves the report, and removes those of earlier drills of this scenario. Throws the store's errors. */
export const storeDrillReport = async (
  store: BackupStore,
  report: DrillReport,
  at: Instant,
  signal: AbortSignal,
): Promise<void> => {
  const { scenario } = report
  const old = (await listStoredDrills(store, signal)).filter((drill) => drill.scenario === scenario && drill.at < at)
  await putSmallObject(store, formatDrillObjectName({ scenario, at }), `${JSON.stringify(report, null, 2)}\n`, signal)
  if (old.length > 0) await removeIfPermitted(store, old.map(formatDrillObjectName), signal)
}
