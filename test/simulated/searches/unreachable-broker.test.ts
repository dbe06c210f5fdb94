// Random incidents, while the network drops kdr's packets to one broker that works. Whatever else has failed, kdr never
// stops that broker unless the operator has named it.
import { expect, it } from 'vitest'
import { createSeededRandom } from '../../../src/adapters/simulated/clock.ts'
import { isNodeUp } from '../../../src/adapters/simulated/state.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { pickRandom } from '../../chaos/plan.ts'
import { countSeeds } from '../../helpers/repetitions.ts'
import { getDisasters } from '../disasters.ts'
import { runCommand } from '../follow-next.ts'
import { drawIncidentPlan, injectIncidents } from '../incidents.ts'
import { recoverAlone } from '../recover-alone.ts'

const ONE = process.env['KDR_SEED']
const SEEDS = ONE === undefined ? Array.from({ length: countSeeds(12) }, (_, at) => at + 1) : [Number(ONE)]

it.each(SEEDS)('never stops a working broker that only kdr cannot reach, with seed %i', async (seed) => {
  // These random numbers are its own, so every seed has the same incidents as in the other searches.
  const random = createSeededRandom(seed, 'unreachable broker')
  const shape = pickRandom(random, ['tidy', 'five', 'combined', 'half combined'] as const)
  const slowCatchUp = { by: minutes(2), probability: pickRandom(random, [0, 0.5]) }
  const plan = drawIncidentPlan(seed, { shape, incidents: [pickRandom(random, ['kill', 'stop', 'hang', 'moving'])] })
  const { simulation, injected } = await injectIncidents({
    ...plan,
    options: { ...plan.options, faults: { slowCatchUp } },
  })
  const { state, world, clock } = simulation

  // In half of the episodes, the failed brokers are back and catch up.
  if (random.next() < 0.5) for (const { name } of state.brokers) getDisasters(simulation).revive(name)
  await clock.sleep(seconds(30))
  const working = state.brokers.filter(isNodeUp)
  const hidden = pickRandom(random, working.length > 0 ? working : state.brokers)
  if (hidden.state === 'stopped') getDisasters(simulation).revive(hidden.name)
  getDisasters(simulation).hideFromKdr(hidden.name, true)

  await recoverAlone(simulation, { stallTimeout: seconds(30) })
  await runCommand(simulation, ['recover', 'single-broker', '--broker', `${hidden.id}`, '--if-needed'])
  const stops = world.effects.filter(
    ({ by, what, target }) => by === 'kdr' && what === 'stop' && target === hidden.name,
  )
  expect([...stops, ...world.harms], injected.map(({ description }) => description).join('; ')).toEqual([])
})
