// Compares what kdr reports with the simulation's own ledger. Bad news and "unknown" are always allowed here: only
// false good news counts.
import type { RunDeps, RunResult } from '../../src/engine/interaction.ts'
import { computeClientImpact } from '../../src/judgement/diagnosis/impact.ts'
import { OFFSETS_TOPIC } from '../../src/model/contents.ts'
import type { SavedSurvey } from '../../src/model/saved-survey.ts'
import { STANDARD_ASPECTS } from '../../src/model/survey.ts'
import { diagnoseCluster } from '../../src/scenarios/diagnose.ts'
import { DEFAULT_VERIFY_THRESHOLDS, type VerifyOptions } from '../../src/scenarios/verify/report.ts'
import { buildVerifyRunbook } from '../../src/scenarios/verify/runbook.ts'
import { assessLosses } from '../../src/steps/checks/assess-loss.ts'
import { takeSavedSurvey } from '../../src/survey/saved-survey.ts'
import { seconds } from '../../src/units.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { composeRun } from './harness.ts'
import { getRecordId } from './ledger.ts'
import { operate } from './operations.ts'
import type { Simulation } from './simulation.ts'

/** Partitions without a serving leader, or without one of their replicas. */
const listDegradedPartitions = ({ world }: Simulation): readonly string[] => {
  const serving = new Set(
    world
      .members()
      .flatMap(({ role, id, state, serving: serves }) =>
        role === 'broker' && state === 'running' && serves ? [id] : [],
      ),
  )
  return world
    .partitions()
    .filter(({ leader, replicas, isr }) => leader < 0 || replicas.some((id) => !serving.has(id) || !isr.includes(id)))
    .map(({ topic, index }) => `${topic.name}-${index}`)
}

export const listProblems = (simulation: Simulation): readonly string[] => [
  ...listDegradedPartitions(simulation),
  ...simulation.world
    .members()
    .flatMap(({ name, state, cutOff, misadvertised }) =>
      state !== 'running' || cutOff || misadvertised ? [name] : [],
    ),
  ...(simulation.world.emptied() ? ['a quorum that has lost its data'] : []),
]

/** Only a problem that existed both before and after kdr's survey counts against kdr. */
const observeWithProblems = async <T>(
  readProblems: () => readonly string[],
  observe: () => Promise<T>,
): Promise<readonly [T, readonly string[]]> => {
  const before = readProblems()
  const result = await observe()
  return [result, readProblems().filter((each) => before.includes(each))]
}

const reportFalseClaim = (claim: string, problems: readonly string[]): readonly string[] =>
  problems.length === 0 ? [] : [`false claim "${claim}": ${problems.join(', ')}`]

/** `healthy` and `Impact: none` of `kdr diagnose`. */
export const checkDiagnosisClaims = async (simulation: Simulation): Promise<readonly string[]> => {
  const degraded = listDegradedPartitions(simulation)
  const [survey, problems] = await observeWithProblems(
    () => listProblems(simulation),
    () => composeRun(simulation).deps.observe(STANDARD_ASPECTS, null, NO_ABORT),
  )
  const diagnosis = diagnoseCluster(survey)
  return [
    ...(diagnosis.verdict === 'healthy' ? reportFalseClaim('healthy', problems) : []),
    ...(computeClientImpact(survey, diagnosis).level === 'no impact'
      ? reportFalseClaim(
          'Impact: none',
          problems.filter((each) => degraded.includes(each)),
        )
      : []),
  ]
}

/** The PASS of `kdr verify system`. */
export const checkVerificationClaims = async (simulation: Simulation): Promise<readonly string[]> => {
  const options: VerifyOptions = {
    parts: ['system'],
    thresholds: { ...DEFAULT_VERIFY_THRESHOLDS, uptime: 0 },
    platform: true,
    schemas: null,
    applications: [],
    event: null,
    baseline: null,
    load: null,
  }
  const { deps } = composeRun(simulation, { pace: { poll: seconds(10), heartbeat: seconds(60) } })
  const run = {
    ...deps,
    scenario: buildVerifyRunbook(null, simulation.ports.kafka),
    options,
  } as unknown as RunDeps<VerifyOptions>
  const [result, problems] = await observeWithProblems(
    () => listProblems(simulation),
    () => operate(run).catch(() => null),
  )
  return result?.exit === 'ok' ? reportFalseClaim('PASS', problems) : []
}

export interface SavedBaseline {
  /** null: no broker answered. */
  readonly survey: SavedSurvey | null
  /** The ids of the records that were acknowledged by then. */
  readonly records: ReadonlySet<string>
}

export const saveBaseline = async ({ ports, world }: Simulation): Promise<SavedBaseline> => ({
  records: new Set(world.acknowledged().map(getRecordId)),
  survey: await takeSavedSurvey(ports, { cluster: 'simulated', timeout: seconds(60) }, NO_ABORT).catch(() => null),
})

/** `Nothing was lost` of `kdr assess`, which covers the records at the time of its baseline. */
export const checkAssessmentClaims = async (
  simulation: Simulation,
  before: SavedBaseline,
): Promise<readonly string[]> => {
  const { survey: now } = await saveBaseline(simulation)
  if (before.survey === null || now === null) return []
  const compared = { against: { kind: 'survey', name: 'before', survey: before.survey }, now, restored: [] } as const
  const assessed = await assessLosses(simulation.ports.kafka, compared, simulation.clock.deadline(seconds(60))).catch(
    () => null,
  )
  // `kdr assess` compares consumer group offsets separately, not as records.
  const lost = simulation.world.lost().flatMap((record) => (record.topic === OFFSETS_TOPIC ? [] : getRecordId(record)))
  return assessed?.verdict === 'nothing lost'
    ? reportFalseClaim(
        'Nothing was lost',
        lost.filter((key) => before.records.has(key)),
      )
    : []
}

/** `recovered` of a run. */
export const checkResultClaims = ({ world }: Simulation, result: RunResult | null): readonly string[] => {
  // A log directory that had failed before needs another repair, and so does a broker that the run was not about.
  const servingBrokers = new Set(
    world
      .members()
      .flatMap(({ role, id, state, serving }) => (role === 'broker' && state === 'running' && serving ? [id] : [])),
  )
  const behind = world
    .partitions()
    .filter((partition) => partition.replicas.every((id) => servingBrokers.has(id) && world.hosts(id, partition)))
    .filter(({ leader, isr, replicas }) => leader < 0 || isr.length < replicas.length)
    .map(({ topic, index }) => `${topic.name}-${index}`)
  return result?.outcome === 'recovered'
    ? reportFalseClaim('recovered', [...behind, ...(world.emptied() ? ['the quorum has lost its data'] : [])])
    : []
}
