// Compares what kdr reports with the simulation's own ledger. Bad news and "unknown" are always allowed here: only
// false good news counts.

import { toDiagnosedState } from '../../src/cli/commands/recover/loop.ts'
import { compact } from '../../src/collections.ts'
import type { RunDeps, RunResult } from '../../src/engine/interaction.ts'
import { computeClientImpact } from '../../src/judgement/diagnosis/impact.ts'
import { checkReadiness } from '../../src/judgement/readiness/readiness.ts'
import { spellCommands } from '../../src/model/advice.ts'
import { OFFSETS_TOPIC } from '../../src/model/contents.ts'
import { VERIFY_RUNBOOK_ID } from '../../src/model/run-id.ts'
import type { SavedSurvey } from '../../src/model/saved-survey.ts'
import { recoverUntilHealthy } from '../../src/scenarios/shared/recovery-loop.ts'
import { DEFAULT_VERIFY_THRESHOLDS, type VerifyOptions } from '../../src/scenarios/verify/report.ts'
import { assessLosses } from '../../src/steps/checks/assess-loss.ts'
import { takeSavedSurvey } from '../../src/survey/saved-survey.ts'
import { seconds } from '../../src/units.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { makeReadyFacts } from '../helpers/readiness.ts'
import { readDiagnosisView } from './diagnose-screen.ts'
import { composeRun } from './harness.ts'
import { getRecordId } from './ledger.ts'
import { diagnoseComposed, operate } from './operations.ts'
import type { Simulation } from './simulation.ts'
import { UNASKED_FACT } from './unasked-facts.ts'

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

/** `healthy` and the level `no impact` of `kdr diagnose`. */
export const checkDiagnosisClaims = async (simulation: Simulation): Promise<readonly string[]> => {
  const degraded = listDegradedPartitions(simulation)
  const [{ survey, diagnosis }, problems] = await observeWithProblems(
    () => listProblems(simulation),
    () => diagnoseComposed(composeRun(simulation).deps),
  )
  return [
    ...(diagnosis.verdict === 'healthy' ? reportFalseClaim('healthy', problems) : []),
    ...(computeClientImpact(survey, diagnosis).level === 'no impact'
      ? reportFalseClaim(
          'no impact',
          problems.filter((each) => degraded.includes(each)),
        )
      : []),
  ]
}

const passesVerification = async (simulation: Simulation): Promise<boolean> => {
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
    scenario: { id: VERIFY_RUNBOOK_ID },
    options,
  } as unknown as RunDeps<VerifyOptions>
  const result = await operate(run).catch(() => null)
  // A verification that ends at a trap claims nothing, and would pass every search.
  if (result?.why.includes(UNASKED_FACT)) throw new Error(result.why)
  return result?.exit === 'ok'
}

const passesReadiness = async (simulation: Simulation): Promise<boolean> => {
  const found = await diagnoseComposed(composeRun(simulation).deps, { skipsClients: true, needsStore: true })
  const health = checkReadiness(makeReadyFacts(found), []).find(({ id }) => id === 'health')
  return health?.result === 'PASS'
}

/** Whether `kdr recover` would end as healthy without a run. */
const needsNoRecovery = async (simulation: Simulation): Promise<boolean> => {
  const { end } = await recoverUntilHealthy({
    diagnose: async () => toDiagnosedState(await readDiagnosisView(simulation)),
    run: async () => ({ exit: 'ok', events: [] }),
    testWrites: () => Promise.reject(new Error('a dry run writes nothing')),
    wait: (duration) => simulation.clock.sleep(duration),
    now: () => simulation.clock.now(),
    takeOver: null,
    isDryRun: true,
  })
  return end === 'healthy'
}

/** Returns the reason of a diagnosis that needs a repair or a decision. */
const findDiagnosedNeed = async (simulation: Simulation): Promise<string | null> => {
  const { verdict, because, storedData } = (await diagnoseComposed(composeRun(simulation).deps)).diagnosis
  return storedData === 'missing' || (verdict !== 'healthy' && verdict !== 'unknown') ? spellCommands(because) : null
}

/**
 * The health that `kdr verify system`, `kdr readiness` and `kdr recover` report. The simulation must bear it out, and
 * the diagnosis must not need a repair or a decision both before and after.
 */
export const checkHealthClaims = async (simulation: Simulation): Promise<readonly string[]> => {
  const need = await findDiagnosedNeed(simulation)
  const [claims, problems] = await observeWithProblems(
    () => listProblems(simulation),
    async () =>
      compact([
        (await passesVerification(simulation)) && 'PASS of kdr verify',
        need !== null && (await passesReadiness(simulation)) && 'health of kdr readiness',
        need !== null && (await needsNoRecovery(simulation)) && 'healthy of kdr recover',
      ]),
  )
  const isLasting = need !== null && claims.length > 0 && (await findDiagnosedNeed(simulation)) !== null
  return claims.flatMap((claim) => reportFalseClaim(claim, isLasting ? [...problems, need] : problems))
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
