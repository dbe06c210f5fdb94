// What kdr says, against what the world's own ledger knows. Bad news and "unknown" are always allowed here: only a false good claim counts.
import type { Simulation } from '../../src/adapters/simulated/open.ts'
import type { AcknowledgedRecord } from '../../src/adapters/simulated/truth.ts'
import type { RunDeps, RunResult } from '../../src/engine/interaction.ts'
import { startRun } from '../../src/engine/runner.ts'
import { impactOf } from '../../src/judgement/diagnosis/impact.ts'
import { OFFSETS_TOPIC } from '../../src/model/groups.ts'
import type { SavedSurvey } from '../../src/model/saved-survey.ts'
import { ALL_ASPECTS } from '../../src/model/survey.ts'
import { diagnose } from '../../src/scenarios/diagnose.ts'
import { VERIFY_THRESHOLDS, type VerifyOptions } from '../../src/scenarios/verify/options.ts'
import { verification } from '../../src/scenarios/verify/runbook.ts'
import { assessLosses } from '../../src/steps/checks/losses.ts'
import { takeSavedSurvey } from '../../src/survey/saved.ts'
import { seconds } from '../../src/units.ts'
import { compose } from './stage.ts'

const never = new AbortController().signal

/** Its value tells a record from a later one at the same offset. */
export const keyOf = ({ topic, partition, offset, value }: AcknowledgedRecord): string => `${topic}-${partition} ${offset} ${value}`

/** What clients lack: a partition without a serving leader, or without one of its replicas. */
const harmedPartitions = ({ world }: Simulation): readonly string[] => {
  const serving = new Set(world.members().flatMap(({ role, id, state, serving: serves }) => (role === 'broker' && state === 'running' && serves ? [id] : [])))
  return world
    .partitions()
    .filter(({ leader, replicas, isr }) => leader < 0 || replicas.some((id) => !serving.has(id) || !isr.includes(id)))
    .map(({ topic, index }) => `${topic.name}-${index}`)
}

const troublesOf = (simulation: Simulation): readonly string[] => [
  ...harmedPartitions(simulation),
  ...simulation.world.members().flatMap(({ name, state, cutOff, misled }) => (state !== 'running' || cutOff || misled ? [name] : [])),
  ...(simulation.world.emptied() ? ['a quorum that has lost its data'] : []),
]

/** Only what held before and after kdr looked speaks against it. */
const throughout = async <T>(truth: () => readonly string[], look: () => Promise<T>): Promise<readonly [T, readonly string[]]> => {
  const before = truth()
  const said = await look()
  return [said, truth().filter((each) => before.includes(each))]
}

const against = (claim: string, truth: readonly string[]): readonly string[] => (truth.length === 0 ? [] : [`false claim "${claim}": ${truth.join(', ')}`])

/** `healthy` and `Impact: none` of `kdr diagnose`. */
export const falseInDiagnosis = async (simulation: Simulation): Promise<readonly string[]> => {
  const harmed = harmedPartitions(simulation)
  const [survey, troubles] = await throughout(
    () => troublesOf(simulation),
    () => compose(simulation).deps.observe(ALL_ASPECTS, null, never),
  )
  const diagnosis = diagnose(survey)
  return [
    ...(diagnosis.verdict === 'healthy' ? against('healthy', troubles) : []),
    ...(impactOf(survey, diagnosis).level === 'no impact'
      ? against(
          'Impact: none',
          troubles.filter((each) => harmed.includes(each)),
        )
      : []),
  ]
}

/** The PASS of `kdr verify system`. */
export const falseInVerification = async (simulation: Simulation): Promise<readonly string[]> => {
  const options: VerifyOptions = {
    parts: ['system'],
    thresholds: { ...VERIFY_THRESHOLDS, uptime: 0 },
    platform: true,
    schemas: null,
    applications: [],
    event: null,
    baseline: null,
    load: null,
  }
  const { deps } = compose(simulation, { pace: { poll: seconds(10), heartbeat: seconds(60) } })
  const run = { ...deps, scenario: verification(null, simulation.ports.kafka), options } as unknown as RunDeps<VerifyOptions>
  const [result, troubles] = await throughout(
    () => troublesOf(simulation),
    () => startRun(run).catch(() => null),
  )
  return result?.exit === 'ok' ? against('PASS', troubles) : []
}

export interface Saved {
  /** null: no broker answered. */
  readonly survey: SavedSurvey | null
  /** The records that were acknowledged by then. */
  readonly records: ReadonlySet<string>
}

export const save = async ({ ports, world }: Simulation): Promise<Saved> => ({
  records: new Set(world.acknowledged().map(keyOf)),
  survey: await takeSavedSurvey(ports, { cluster: 'simulated', within: seconds(60) }, never).catch(() => null),
})

/** `Nothing was lost` of `kdr assess`, which speaks of the records at the time of its baseline. */
export const falseInAssessment = async (simulation: Simulation, before: Saved): Promise<readonly string[]> => {
  const { survey: now } = await save(simulation)
  if (before.survey === null || now === null) return []
  const compared = { against: { kind: 'survey', name: 'before', survey: before.survey }, now, restored: [] } as const
  const assessed = await assessLosses(simulation.ports.kafka, compared, simulation.clock.deadline(seconds(60))).catch(() => null)
  // It compares the offsets of consumer groups by themselves, not as records.
  const lost = simulation.world.lost().flatMap((record) => (record.topic === OFFSETS_TOPIC ? [] : keyOf(record)))
  return assessed?.verdict === 'nothing lost'
    ? against(
        'Nothing was lost',
        lost.filter((key) => before.records.has(key)),
      )
    : []
}

/** `recovered`, and the loss figure of a run. `givenUp`: records that a leader already lacked when the run began. */
export const falseInResult = (simulation: Simulation, result: RunResult | null, givenUp: ReadonlySet<string>): readonly string[] => {
  const { world } = simulation
  const lost = world
    .lost()
    .filter((record) => record.readable === false && !givenUp.has(keyOf(record)))
    .map(keyOf)
  // A log directory that had failed before is another repair, and so is a broker that the run was not about.
  const runs = new Set(world.members().flatMap(({ role, id, state, serving }) => (role === 'broker' && state === 'running' && serving ? [id] : [])))
  const behind = world
    .partitions()
    .filter((partition) => partition.replicas.every((id) => runs.has(id) && world.hosts(id, partition)))
    .filter(({ leader, isr, replicas }) => leader < 0 || isr.length < replicas.length)
    .map(({ topic, index }) => `${topic.name}-${index}`)
  const figure = result?.rpoRecords ?? null
  return [
    ...(result?.outcome === 'recovered' ? against('recovered', [...behind, ...(world.emptied() ? ['the quorum has lost its data'] : [])]) : []),
    ...(figure !== null && figure < lost.length ? against(`Acknowledged records lost: ${figure}`, lost) : []),
  ]
}
