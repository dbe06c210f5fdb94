// The flags that a dry run with --assume-failure prints on a healthy day must suffice on the day of that failure.
import { describe, expect, it } from 'vitest'
import type { RunEvent } from '../../../src/engine/events.ts'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import { SCENARIOS } from '../../../src/scenarios/index.ts'
import { loadRunbook, type RecoveryOptions } from '../../../src/scenarios/shared/scenario.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRebuild, openBackedUpCluster } from '../complete-loss-setup.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun } from '../harness.ts'

const IDS = ['single-broker', 'multi-broker', 'zookeeper', 'schema-registry', 'complete-loss']

const listFlags = (events: readonly RunEvent[]) => [
  ...new Set(events.flatMap((event) => ('gate' in event ? (event.gate?.flags ?? []) : []))),
]

describe.each(['zookeeper', 'kraft'] as const)('with %s', (mode) => {
  it.each(SCENARIOS.filter(({ id }) => IDS.includes(id)))(
    'the assumed plan of $id names every grant',
    async (entry) => {
      const cluster = await openBackedUpCluster({ mode, registries: entry.id === 'schema-registry' ? 2 : 0 })
      const { simulation } = cluster
      const scenario = await loadRunbook(entry)
      const compose = () => (entry.rebuilds ? composeRebuild(cluster) : composeRun(simulation, { scenario }))

      const assumed = compose()
      const observe: RunDeps<RecoveryOptions>['observe'] = async (aspects, _, ...rest) => {
        const now = await assumed.deps.observe(
          [...STANDARD_ASPECTS, ...(entry.aspects ?? []), ...aspects],
          null,
          ...rest,
        )
        return entry.example(now, null)?.survey ?? now
      }
      await rehearse({ ...assumed.deps, observe, isDryRun: true, assumesFailure: true })

      const { usual, kraft = usual } = entry.drill
      if (entry.rebuilds) getDisasters(simulation).loseEverything()
      else await simulation.faults.inject(mode === 'kraft' ? kraft : usual, {}, NO_ABORT)
      await simulation.clock.sleep(seconds(30))
      const real = compose()
      expect((await executeRun(real.deps)).outcome).toBe('recovered')
      expect(listFlags(assumed.events)).toEqual(expect.arrayContaining(listFlags(real.events)))
    },
  )
})
