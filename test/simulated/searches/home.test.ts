// Where every disk is whole, following what `kdr diagnose` names leads back to a cluster that serves, and costs
// nothing.

import { expect, it } from 'vitest'
import { countSeeds } from '../../helpers/repetitions.ts'
import { followDiagnosis, listRecoveryProblems } from '../follow-diagnosis.ts'
import { drawIncidentPlan, injectIncidents } from '../incidents.ts'

const SEEDS = countSeeds(120)
/** A test each, so that a night that fails hides no more than these. */
const TOGETHER = 25

const starts = Array.from({ length: Math.ceil(SEEDS / TOGETHER) }, (_, at) => at * TOGETHER + 1)

it.each(starts)(
  'recovers from random incidents by following the advice of kdr diagnose, starting with seed %i',
  async (start) => {
    for (let seed = start; seed < Math.min(start + TOGETHER, SEEDS + 1); seed += 1) {
      const plan = drawIncidentPlan(seed)
      const { simulation, injected } = await injectIncidents(plan)
      for (const { repair } of injected) repair(simulation)
      const turns = await followDiagnosis(simulation)
      expect(
        listRecoveryProblems(simulation, turns),
        `seed ${seed}, ${plan.shape}: ${injected.map(({ description }) => description).join('; ')}`,
      ).toEqual([])
    }
  },
)
