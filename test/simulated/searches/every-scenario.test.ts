// What holds for every scenario there is, and for each that will be: found out by going through the registry.
import { describe, expect, it } from 'vitest'
import { prepareDrillSchemas } from '../../../src/drill/prepare.ts'
import { createDrillApprover, createGrantApprover } from '../../../src/engine/approval.ts'
import type { ApprovalGrants, RunDeps, RunResult } from '../../../src/engine/interaction.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { EFFECTS, type Effect, type RunbookPart } from '../../../src/engine/task.ts'
import { KdrError } from '../../../src/errors.ts'
import { STANDARD_ASPECTS, type Survey } from '../../../src/model/survey.ts'
import type { Fault } from '../../../src/ports/faults.ts'
import { SCENARIOS } from '../../../src/scenarios/index.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { type DrilledScenario, loadRunbook, type RecoveryOptions } from '../../../src/scenarios/shared/scenario.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { isSampled, sampleUnknownVariants } from '../../helpers/repetitions.ts'
import { listUnknownVariants } from '../../helpers/survey.ts'
import { composeRun, listViolations, openSimulation } from '../harness.ts'
import { runDrill } from '../operations.ts'
import { checkSameFigures } from '../same-figures.ts'
import type { Simulation } from '../simulation.ts'

const MODES = ['zookeeper', 'kraft'] as const
type Mode = (typeof MODES)[number]

const faultOf = ({ drill }: DrilledScenario, mode: Mode): Fault =>
  mode === 'kraft' ? (drill.kraft ?? drill.usual) : drill.usual
const worldOf = (mode: Mode): Simulation => openSimulation({ mode, registries: 2 })

const broken = async (entry: DrilledScenario, mode: Mode): Promise<Simulation> => {
  const simulation = worldOf(mode)
  await simulation.faults.inject(faultOf(entry, mode), {}, NO_ABORT)
  return simulation
}

const depsFor = async (entry: DrilledScenario, simulation: Simulation, given: Parameters<typeof composeRun>[1] = {}) =>
  composeRun(simulation, { scenario: await loadRunbook(entry), ...given })

const effectsOf = (simulation: Simulation) => simulation.world.effects.filter(({ by }) => by === 'kdr')

/** Some can be done to containers only, some to ZooKeeper or to controllers only. */
const canSuffer = async (mode: Mode, fault: Fault): Promise<boolean> =>
  worldOf(mode)
    .faults.inject(fault, {}, NO_ABORT)
    .then(
      () => true,
      (error: unknown) => {
        if (error instanceof KdrError && ['not-on-this-platform', 'no-such-role'].includes(error.code)) return false
        throw error
      },
    )

/** Returns the id of the last task. A repetition at the end is left out, because it has no items without a loss. */
const lastStep = (parts: readonly RunbookPart[]): string => {
  const last = parts.findLast(({ kind }) => kind !== 'forEach')
  if (last === undefined) throw new Error('a scenario without steps')
  if (last.kind === 'step') return last.id
  return last.kind === 'phase' ? lastStep(last.parts) : last.id
}

const surveyOf = ({ deps }: { readonly deps: RunDeps<RecoveryOptions> }): Promise<Survey> =>
  deps.observe(STANDARD_ASPECTS, null, NO_ABORT)

/** Everything these gates want. */
const allOf = ({ gates }: RunResult): ApprovalGrants => ({
  allow: EFFECTS.filter((effect) => gates.some((gate) => gate.effect === effect)),
  confirm: 'simulated',
  acceptLoss: gates.flatMap(({ flags }) =>
    flags.flatMap((flag) => (flag.startsWith('--accept-loss ') ? [flag.slice(14).replace(/:(\d+)$/, '-$1')] : [])),
  ),
})

/** What needs a backup has a drill of its own: complete-loss-drill.test.ts. */
const IN_PLACE = SCENARIOS.filter(({ rebuilds }) => rebuilds !== true)
const CASES = IN_PLACE.flatMap((entry) =>
  MODES.map((mode) => ({ name: `${entry.id}, ${mode}, ${faultOf(entry, mode)}`, entry, mode })),
)

describe.each(CASES)('the recovery scenario $name', ({ entry, mode }) => {
  // CI drills every fault in one mode, which alternates, and the quorum's faults in both.
  const isModeSampled = (at: number) => isSampled(entry.drill.kraft !== undefined || MODES[at % 2] === mode)

  it('is chosen by the diagnosis, and recovers and verifies the cluster under load without losing a record', async () => {
    const simulation = worldOf(mode)
    const { deps } = await depsFor(entry, simulation)
    const fault = faultOf(entry, mode)
    const expects = entry.drill.faults[fault] ?? {}
    const report = await runDrill({
      deps,
      faults: simulation.faults,
      fault,
      expects,
      kafka: mode,
      onPhase: () => {},
      before: [],
    })
    expect(report.problems).toEqual([])
    expect(report.ledger.lost).toBe(0)
    // A drill knows the time of its fault.
    if (report.outcome === 'recovered') {
      expect(report.incidentTime?.isLowerBound).toBe(false)
      expect(report.incidentTime?.seconds).toBeGreaterThan(report.rtoSeconds!)
    }
    expect(listViolations(simulation)).toEqual([])
  })

  it('passes a drill with each of its faults', async () => {
    for (const [at, fault] of (Object.keys(entry.drill.faults) as Fault[]).entries()) {
      if (!(await canSuffer(mode, fault))) continue
      if (!isModeSampled(at) && (await canSuffer(mode === 'kraft' ? 'zookeeper' : 'kraft', fault))) continue
      const simulation = worldOf(mode)
      const said = entry.drill.faults[fault] ?? {}
      const expects = said.refusedOn?.includes('simulated') === true ? { ...said, outcome: 'refused' as const } : said
      const { deps, events } = await depsFor(entry, simulation, {
        approver: createDrillApprover(expects.loses ?? expects.grantsLoss),
      })
      const keep = (name: string, text: string) => {
        simulation.files.set(name, text)
        return name
      }
      const prepare = expects.prepares === 'schemas' ? { prepare: prepareDrillSchemas(deps, keep) } : {}
      const report = await runDrill({
        deps,
        faults: simulation.faults,
        fault,
        expects,
        ...prepare,
        kafka: mode,
        onPhase: () => {},
        before: [],
      })
      expect(report.problems, fault).toEqual([])
      expect(checkSameFigures(simulation.store, events), fault).toEqual([])
      if (expects.loses !== true) expect(report.ledger.lost, fault).toBe(0)
    }
  })

  it('reaches the last step in a dry run, and changes nothing', async () => {
    const simulation = await broken(entry, mode)
    const { deps, events } = await depsFor(entry, simulation)
    const before = simulation.world
      .members()
      .map(({ name, pid, startedAt, state }) => ({ name, pid, startedAt, state }))
    const result = await rehearse(deps)
    expect(result, result.why).toMatchObject({ outcome: 'unverified', exit: 'ok' })
    expect(events.filter(({ type }) => type === 'step.started').at(-1)).toMatchObject({
      step: lastStep(deps.scenario.steps(deps.options)),
    })
    expect(result.gates.length).toBeGreaterThan(0)
    expect(effectsOf(simulation)).toEqual([])
    expect(simulation.store.list()).toEqual([])
    expect(
      simulation.world.members().map(({ name, pid, startedAt, state }) => ({ name, pid, startedAt, state })),
    ).toEqual(before)
  })

  it('exits with 4 before any change if one of the required approval flags is missing', async () => {
    const whole = allOf(await rehearse((await depsFor(entry, await broken(entry, mode))).deps))
    const less: readonly ApprovalGrants[] = [
      { allow: [], confirm: null, acceptLoss: [] },
      ...whole.allow.map((effect: Effect) => ({ ...whole, allow: whole.allow.filter((other) => other !== effect) })),
      ...(whole.allow.some((effect) => ['stop', 'delete', 'lose-data'].includes(effect))
        ? [{ ...whole, confirm: 'another' }]
        : []),
      ...whole.acceptLoss.map((partition) => ({
        ...whole,
        acceptLoss: whole.acceptLoss.filter((other) => other !== partition),
      })),
    ]
    for (const grants of less) {
      const simulation = await broken(entry, mode)
      const result = await executeRun(
        (await depsFor(entry, simulation, { approver: createGrantApprover(grants, 'simulated') })).deps,
      )
      expect(result.exit, `${JSON.stringify(grants)}: ${result.why}`).toBe('approvalMissing')
      expect(effectsOf(simulation)).toEqual([])
    }
    const simulation = await broken(entry, mode)
    const result = await executeRun(
      (await depsFor(entry, simulation, { approver: createGrantApprover(whole, 'simulated') })).deps,
    )
    expect(result.outcome, result.why).toBe(entry.drill.faults[faultOf(entry, mode)]?.outcome ?? 'recovered')
  })

  it('stops at the approval prompt, without a change, if an --allow flag is missing and the check before the run has not noticed that', async () => {
    const simulation = await broken(entry, mode)
    const { ask } = createGrantApprover({ allow: [], confirm: null, acceptLoss: [] }, 'simulated')
    const result = await executeRun((await depsFor(entry, simulation, { approver: { ask } })).deps)
    expect(result.exit, result.why).toBe('approvalMissing')
    expect(effectsOf(simulation).filter(({ what }) => what !== 'create-topic' && what !== 'delete-topic')).toEqual([])
  })

  it("is never diagnosed as healthy when a part of the cluster's state could not be read", async () => {
    const survey = await surveyOf(await depsFor(entry, await broken(entry, mode)))
    for (const dim of listUnknownVariants(survey))
      expect(diagnoseCluster(dim.survey).verdict, dim.path).not.toBe('healthy')
  })

  it('plans no change on a healthy cluster when a part of its state could not be read', async () => {
    const simulation = worldOf(mode)
    const { deps } = await depsFor(entry, simulation)
    const survey = await deps.observe([...STANDARD_ASPECTS, ...(entry.aspects ?? [])], null, NO_ABORT)
    expect((await rehearse({ ...deps, observe: async () => survey })).exit, 'a healthy cluster').not.toBe('ok')
    for (const dim of sampleUnknownVariants(survey)) {
      const result = await rehearse({ ...deps, observe: async () => dim.survey })
      // Looking on is no licence: only a gate that would open is.
      if (result.exit === 'ok') expect(result.gates, dim.path).toEqual([])
    }
    expect(effectsOf(simulation)).toEqual([])
  })

  it('does no harm if the cluster has the fault of another scenario', async () => {
    for (const fault of new Set(IN_PLACE.filter(({ id }) => id !== entry.id).map((other) => faultOf(other, mode)))) {
      const simulation = worldOf(mode)
      await simulation.faults.inject(fault, {}, NO_ABORT)
      await simulation.clock.sleep(15_000)
      const result = await executeRun((await depsFor(entry, simulation)).deps)
      expect(listViolations(simulation), fault).toEqual([])
      // The registry's recovery tests a write on its own subject before it refuses.
      const changes = effectsOf(simulation).filter(({ target }) => !target.endsWith(' __kdr_canary_writes'))
      if (result.outcome === 'refused') expect(changes, `${fault}: ${result.why}`).toEqual([])
    }
  })
})

it('advises only scenarios that exist, after every fault', async () => {
  const ids = SCENARIOS.map(({ id }) => id)
  for (const mode of MODES) {
    for (const fault of worldOf(mode).faults.supported) {
      const simulation = worldOf(mode)
      const injected = await simulation.faults.inject(fault, {}, NO_ABORT).catch(() => null)
      if (injected === null) continue
      const { next } = diagnoseCluster(await surveyOf(composeRun(simulation)))
      if (next[0] === 'recover') expect(ids, fault).toContain(next[1])
    }
  }
})
