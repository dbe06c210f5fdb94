// Deadlines of steps where surveys are slow, the cluster is large, or the operator gives more time.
import { expect, it } from 'vitest'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { Task } from '../../../src/engine/task.ts'
import { DEFAULT_HEALTH_THRESHOLDS } from '../../../src/judgement/findings.ts'
import type { ReadWorld } from '../../../src/ports/world.ts'
import { sendCanaryRecords } from '../../../src/steps/canary.ts'
import { createUnknownLossMeter } from '../../../src/steps/checks/loss-meter.ts'
import { verifyRecovery } from '../../../src/steps/checks/verify-recovery.ts'
import { type Millis, minutes, seconds } from '../../../src/units.ts'
import { createRoom, makeLampRunbook, prepareLampRun, switchOn, verifyLight } from '../../helpers/lamps.ts'
import { composeRun, openSimulation } from '../../simulated/harness.ts'

/** Each survey takes 2 min. The step has 10 s, and waits for `pause` after the survey of its resolution. */
const surveyedSlowly = (pause: Millis) => {
  const room = createRoom('hall')
  const step = switchOn(room, 'hall')
  const resolve = async (world: ReadWorld) => {
    const found = await step.resolve(world)
    await world.clock.sleep(pause)
    return found
  }
  const { deps, simulation } = prepareLampRun(room, makeLampRunbook({ ...step, resolve } as Task, verifyLight('hall')))
  return executeRun({
    ...deps,
    observe: (...asked) => simulation.clock.sleep(minutes(2)).then(() => deps.observe(...asked)),
  })
}

it("does not count the time spent reading the cluster's state towards the timeout of a step", async () => {
  expect(await surveyedSlowly(seconds(9))).toMatchObject({ outcome: 'recovered' })
})

it("still times out a step that is too slow after the cluster's state has been read", async () => {
  expect((await surveyedSlowly(seconds(11))).why).toContain('no answer within 10 s')
})

const PROOF = {
  through: () => [1],
  before: () => null,
  loss: createUnknownLossMeter('not measured here', 'test'),
  thresholds: DEFAULT_HEALTH_THRESHOLDS,
}
const SIZES = [
  { name: 'a small cluster', partitions: 3, given: {}, waits: false },
  { name: 'a small cluster with a timeout of 2 min', partitions: 3, given: { timeout: minutes(2) }, waits: true },
  { name: 'a cluster of 10,000 partitions', partitions: 10_000, given: {}, waits: true },
]

/** Surveys tell this number of partitions. The simulation would be slow with so many. */
const sized =
  (observe: RunDeps<never>['observe'], size: number): RunDeps<never>['observe'] =>
  async (...asked) => {
    const now = await observe(...asked)
    if (now.partitions.known) Object.defineProperty(now.partitions.value, 'size', { value: size, configurable: true })
    return now
  }

it.each(SIZES)(
  'decides by cluster size and --timeout whether to wait 130 s for its test records in $name: $waits',
  async ({ partitions, given, waits }) => {
    const simulation = openSimulation()
    const { clock, kafka } = simulation.ports
    const end = clock.monotonic() + seconds(130)
    const fetch: typeof kafka.fetch = async (at, next, ...rest) =>
      clock.monotonic() < end ? { records: [], next } : kafka.fetch(at, next, ...rest)
    const { deps, events } = composeRun(simulation, given)
    const scenario = { ...deps.scenario, steps: () => [sendCanaryRecords(PROOF)] }
    await executeRun({
      ...deps,
      scenario,
      observe: sized(deps.observe, partitions),
      ports: { ...deps.ports, kafka: { ...kafka, fetch } },
    })
    expect(events.some(({ type }) => type === 'step.settled')).toBe(waits)
  },
)

it.each(SIZES)(
  'decides by cluster size and --timeout whether to wait 6 min for the verification in $name: $waits',
  async ({ partitions, given, waits }) => {
    const simulation = openSimulation()
    const end = simulation.clock.monotonic() + minutes(6)
    const done = () => ({ state: simulation.clock.monotonic() < end ? 'under-way' : 'done', detail: 'checking' })
    const { deps, events } = composeRun(simulation, { ...given, pace: { poll: seconds(10), heartbeat: minutes(1) } })
    const scenario = {
      ...deps.scenario,
      steps: () => [sendCanaryRecords(PROOF), { ...verifyRecovery(PROOF), done } as Task],
    }
    await executeRun({ ...deps, scenario, observe: sized(deps.observe, partitions) })
    expect(events.some((event) => event.type === 'step.settled' && event.step === 'verify-recovery')).toBe(waits)
  },
)
