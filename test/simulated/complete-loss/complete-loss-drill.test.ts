// The drill of a complete loss: it saves its ledger in two backups, loses everything, and has every record back that
// they have.
import { describe, expect, it } from 'vitest'
import { createDrillBackups } from '../../../src/drill/prepare.ts'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import type { Fault } from '../../../src/ports/faults.ts'
import { completeLossScenario } from '../../../src/scenarios/complete-loss/index.ts'
import { SCENARIOS } from '../../../src/scenarios/index.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { loadRunbook, type RecoveryOptions } from '../../../src/scenarios/shared/scenario.ts'
import { createMemoryStore, type MemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { isSampled } from '../../helpers/repetitions.ts'
import { listUnknownVariants } from '../../helpers/survey.ts'
import { composeRebuild, openBackedUpCluster, openLostCluster } from '../complete-loss-setup.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { runDrill } from '../operations.ts'

const MODES = ['zookeeper', 'kraft'] as const
const OTHERS = SCENARIOS.filter(({ id }) => id !== completeLossScenario.id)

/** Every third record of its own is stored, and its acknowledgement comes too late. */
const late = ({ write }: Pick<RunDeps<RecoveryOptions>, 'write'>): RunDeps<RecoveryOptions>['write'] => {
  let count = 0
  const produce: typeof write.probe.produce = async (...asked) => {
    const stored = await write.probe.produce(...asked)
    count += 1
    if (count % 3 === 0 && asked[0].topic.startsWith('__kdr_ledger')) throw new Error('no answer in time')
    return stored
  }
  return { ...write, probe: { ...write.probe, produce } }
}

const drill = async (mode: (typeof MODES)[number], spoil: (store: MemoryStore) => void = () => {}, slow = false) => {
  const simulation = openSimulation({ mode, applications: [{ name: 'app1', topic: 'app-events' }] })
  const [store, copy] = [createMemoryStore(), createMemoryStore()]
  const scenario = await loadRunbook(completeLossScenario)
  const { deps: prompt } = composeRun(simulation, { scenario, approver: createDrillApprover(true) })
  const deps = slow ? { ...prompt, write: late(prompt) } : prompt
  let removed = false
  const remove = async () => {
    removed = true
  }
  const save = createDrillBackups(deps, {
    stores: [store, copy],

    application: { name: 'app1', url: 'http://app1', topic: 'app-events' },
    deployment: [],
    remove,
  })
  const report = await runDrill({
    deps,
    faults: simulation.faults,
    fault: 'lose-everything',
    save: async (ledger, healthy) => {
      const saved = await save(ledger, healthy)
      spoil(store)
      return saved
    },
    kafka: mode,
    onPhase: () => {},
    before: [],
  })
  return {
    report,
    removed,
    kept: [store, copy].map(
      ({ objects }) => [...objects.keys()].filter((name) => /\.tar\.gz$|^surveys/.test(name)).length,
    ),
  }
}

const spoilIncrement =
  (spoil: (bytes: Buffer) => Buffer) =>
  ({ objects }: MemoryStore) => {
    const [name = '', bytes = Buffer.alloc(0)] =
      [...objects].find(([file]) => file.startsWith('incremental') && file.endsWith('.tar.gz')) ?? []
    objects.set(name, spoil(bytes))
  }

describe.each(MODES)('a drill of complete loss in %s', (mode) => {
  it('passes with every backed-up record restored, and loses only records written after the backup', async () => {
    const { report, removed, kept } = await drill(mode)
    expect(report.problems).toEqual([])
    expect(report).toMatchObject({
      outcome: 'recovered',
      lossAccepted: ['all'],
      ledger: { lostSaved: 0, duplicated: 0 },
    })
    expect(report.ledger.lost).toBeGreaterThan(0)
    expect(report.ledger.lost).toBeLessThan(report.ledger.acknowledged)
    expect(report.assessment.lost).toBe(report.ledger.lost)
    expect(removed).toBe(true)
    // Each has both backups, and a survey from after the last write.
    expect(kept).toEqual([3, 3])
  })

  // The records and the backups are the same in both modes.
  const itInOneMode = it.runIf(isSampled(mode === 'kraft'))

  itInOneMode(
    'counts the same number of lost records as kdr assess, even if some records were stored but acknowledged late',
    async () => {
      const { report } = await drill(mode, undefined, true)
      expect(report).toMatchObject({ outcome: 'recovered', problems: [], ledger: { lostSaved: 0, duplicated: 0 } })
      expect(report.ledger.lost).toBeGreaterThan(0)
      expect(report.assessment.lost).toBe(report.ledger.lost)
    },
  )

  itInOneMode(
    'refuses a backup that is cut off before it starts a run, as the recovery in an incident does',
    async () => {
      await expect(
        drill(
          mode,
          spoilIncrement((bytes) => bytes.subarray(0, -1)),
        ),
      ).rejects.toMatchObject({ exit: 'corrupt' })
    },
  )

  itInOneMode('fails if a backup is damaged, and keeps the backups for a resume', async () => {
    const { report, removed } = await drill(
      mode,
      spoilIncrement((bytes) => bytes.fill(0xff, 600, 640)),
    )
    expect(report.problems).toContainEqual(expect.stringContaining('the outcome is failed instead of recovered'))
    expect(removed).toBe(false)
  })

  it('builds an example cluster state for kdr show that is diagnosed as a complete loss', async () => {
    const survey = await composeRun(openSimulation({ mode })).deps.observe(STANDARD_ASPECTS, null, NO_ABORT)
    const picture = completeLossScenario.example(survey, null)
    expect(diagnoseCluster(picture?.survey ?? survey)).toMatchObject({
      verdict: 'complete-loss',
      next: ['recover', 'complete-loss', '--cluster', 'simulated'],
    })
  })

  it('never diagnoses a lost cluster as healthy when a part of its state could not be read', async () => {
    const { simulation } = await openLostCluster({ mode })
    const survey = await composeRun(simulation).deps.observe(STANDARD_ASPECTS, null, NO_ABORT)
    for (const dim of listUnknownVariants(survey))
      expect(diagnoseCluster(dim.survey).verdict, dim.path).not.toBe('healthy')
  })

  it('changes nothing if the cluster has the fault of another scenario', async () => {
    for (const other of OTHERS) {
      const fault: Fault = mode === 'kraft' ? (other.drill.kraft ?? other.drill.usual) : other.drill.usual
      const loss = await openBackedUpCluster({ mode, registries: 2 })
      await loss.simulation.faults.inject(fault, {}, NO_ABORT)
      await loss.simulation.clock.sleep(15_000)
      const before = loss.simulation.world.effects.length
      const result = await executeRun(composeRebuild(loss).deps)
      expect(['refused', 'unknown'], `${fault}: ${result.why}`).toContain(result.outcome)
      expect(loss.simulation.world.effects.slice(before).filter(({ by }) => by === 'kdr')).toEqual([])
    }
  })

  it('is not reported as recovered, and is not made worse, if the operator runs the recovery of another scenario', async () => {
    for (const other of OTHERS) {
      const { simulation } = await openLostCluster({ mode, registries: 2 })
      const result = await executeRun(composeRun(simulation, { scenario: await loadRunbook(other) }).deps)
      expect(result.outcome, `${other.id}: ${result.why}`).not.toBe('recovered')
      expect(simulation.world.harms, other.id).toEqual([])
    }
  })
})
