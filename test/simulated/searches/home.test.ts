// Where every disk is whole, following what `kdr diagnose` names leads back to a cluster that serves, and costs
// nothing.

import { expect, it } from 'vitest'
import { chooseSeeds, countSeeds } from '../../helpers/repetitions.ts'
import { followDiagnosis, listRecoveryProblems } from '../follow-diagnosis.ts'
import { drawIncidentPlan, injectIncidents } from '../incidents.ts'

const SEEDS = chooseSeeds(countSeeds(120))
/** A test each, so that a night that fails hides no more than these. */
const TOGETHER = 25

const starts = SEEDS.filter((_, at) => at % TOGETHER === 0)

it.each(starts)(
  'recovers from random incidents by following the advice of kdr diagnose, starting with seed %i',
  async (start) => {
    for (const seed of SEEDS.slice(SEEDS.indexOf(start)).slice(0, TOGETHER)) {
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
