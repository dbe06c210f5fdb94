// A restore loads its records without the quotas that apply to kdr, and sets them afterwards.
import { describe, expect, it, vi } from 'vitest'
import { openArchiveSource } from '../../../src/backup/open/archive-source.ts'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { RunbookPart } from '../../../src/engine/task.ts'
import { type ClientQuota, toQuotaKeys } from '../../../src/model/contents.ts'
import { NO_SCENARIO_SOURCES } from '../../../src/scenarios/shared/scenario.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeAbandon } from '../abandon-and-recover.ts'
import { composeRebuild, openBackedUpCluster, openLostCluster } from '../complete-loss-setup.ts'
import { openSimulation } from '../harness.ts'
import { composeRestore } from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const OTHER = { entity: [{ type: 'user', name: 'alice' }], values: { producer_byte_rate: 1000 } }
const OF_CLIENT = { entity: [{ type: 'client-id', name: 'kdr' }], values: { request_percentage: 5 } }
const ALL: readonly ClientQuota[] = [
  OTHER,
  OF_CLIENT,
  { entity: [{ type: 'user', name: null }], values: { producer_byte_rate: 1000, consumer_byte_rate: 1000 } },
  { entity: [{ type: 'user', name: 'ANONYMOUS' }], values: { controller_mutation_rate: 1 } },
]

const toKeys = (quotas: Iterable<ClientQuota>) => [...quotas].flatMap(toQuotaKeys).sort()
const listQuotas = ({ state }: Simulation) => toKeys(state.security.quotas.values())

/** Collects the quotas that were set at any write of the load. */
const watchLoad = (simulation: Simulation) => {
  const [seen, { produceRaw }] = [new Set<string>(), simulation.write.restore]
  const spy = vi.spyOn(simulation.write.restore, 'produceRaw').mockImplementation((...request) => {
    for (const key of listQuotas(simulation)) seen.add(key)
    return produceRaw(...request)
  })
  return { list: () => [...seen].sort(), failOnce: () => spy.mockRejectedValueOnce(new Error('stopped')), seen }
}

const stageRebuild = async () => {
  const loss = await openLostCluster({ rights: { quotas: ALL } })
  return { target: loss.simulation, kept: [OTHER], compose: () => composeRebuild(loss).deps as RunDeps<unknown> }
}

/** This target has one of the quotas from before the restore. */
const stageRestore = async () => {
  const { store, name } = await openBackedUpCluster({ rights: { quotas: ALL } })
  const target = openSimulation({ topics: [{ name: '__consumer_offsets', partitions: 5 }], groups: [] })
  await target.write.restore.alterQuotas([OF_CLIENT], NO_ABORT)
  return {
    target,
    kept: [OTHER, OF_CLIENT],
    compose: () => composeRestore(target, store, { name }).deps as RunDeps<unknown>,
  }
}

/** Without its decision, a run sets every quota before the load, as kdr 0.5.0 did. */
const omitPlan = (parts: readonly RunbookPart[]): readonly RunbookPart[] =>
  parts.flatMap((part): readonly RunbookPart[] => {
    if (part.kind === 'phase') return [{ ...part, parts: omitPlan(part.parts) }]
    return part.kind === 'step' && ['plan-quotas', 'lift-own-quotas'].includes(part.id) ? [] : [part]
  })

describe.each([
  ['a rebuild', stageRebuild],
  ['kdr backup restore', stageRestore],
])('%s', (_, stage) => {
  it.each([false, true])(
    'sets its own quotas after the load, also in a resume (of an older kdr: %s)',
    async (isOld) => {
      const { target, kept, compose } = await stage()
      const [load, deps] = [watchLoad(target), compose()]
      const steps = (options: unknown) => omitPlan(deps.scenario.steps(options))
      load.failOnce()
      const stopped = await executeRun(isOld ? { ...deps, scenario: { ...deps.scenario, steps } } : deps)
      expect(listQuotas(target)).toEqual(toKeys(isOld ? ALL : kept))
      expect(JSON.stringify(stopped.verdict).includes('--entity-default --add-config producer_byte_rate=1000')).toBe(
        !isOld,
      )

      load.seen.clear()
      const result = await executeRun({ ...compose(), store: deps.store }, stopped.run)
      expect(result.outcome, result.why).toBe('recovered')
      expect([load.list(), listQuotas(target)]).toEqual([toKeys(kept), toKeys(ALL)])
    },
  )
})

it.each([
  ['keep', false, ALL],
  ['delete', false, [OTHER]],
  ['delete', true, ALL],
] as const)(
  'kdr runs abandon --topics %s leaves the quotas that the next step needs (older kdr: %s)',
  async (topics, isOld, expected) => {
    const loss = await openLostCluster({ rights: { quotas: ALL } })
    const { deps } = composeRebuild(loss)
    const { store, simulation } = loss
    const saveOptions = async () => ({ encryption: null, kdrVersion: '0', holder: 'test' })
    const sources = {
      ...NO_SCENARIO_SOURCES,
      archives: openArchiveSource(store, null, simulation.clock),
      openStore: async () => ({ store, keyring: null, saveOptions }),
    }
    const load = watchLoad(simulation)
    load.failOnce()
    const steps: typeof deps.scenario.steps = (options) => omitPlan(deps.scenario.steps(options))
    const { run } = await executeRun(isOld ? { ...deps, scenario: { ...deps.scenario, steps } } : deps)
    const result = await executeRun(
      await composeAbandon(deps as RunDeps<unknown>, run, { sources, options: { topics, producersStopped: true } }),
    )
    expect(result.outcome, result.why).toBe('abandoned')
    expect(listQuotas(loss.simulation)).toEqual(toKeys(expected))
    if (topics === 'keep') return

    load.seen.clear()
    const { why } = await executeRun(composeRebuild(loss).deps)
    expect([load.list(), listQuotas(simulation)], why).toEqual([toKeys([OTHER]), toKeys(ALL)])
  },
)
