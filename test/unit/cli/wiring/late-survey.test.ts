// On a busy machine, a survey may end late. kdr still uses it: only the missing parts are unknown.
import { expect, it } from 'vitest'
import { surveyAllAspects } from '../../../../src/cli/wiring/world.ts'
import type { World } from '../../../../src/operations/world.ts'
import { createSurveyTaker } from '../../../../src/survey/observe.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createSimulation } from '../../../simulated/simulation.ts'

it("kdr still uses a reading of the cluster's state that arrives long after its timeout", async () => {
  const { ports, clock, endpoints } = createSimulation({ seed: 1, mode: 'kraft' })
  const late: World['observe'] = async (aspects, base, signal) => {
    await clock.sleep(60_000)
    return createSurveyTaker(ports, { endpoints, zookeeper: [], deadline: 8000 })(aspects, base, signal)
  }
  const world = { observe: late, ports: { clock }, within: 8000 }
  expect(await surveyAllAspects(world, NO_ABORT)).toMatchObject({ members: { known: true } })
})
