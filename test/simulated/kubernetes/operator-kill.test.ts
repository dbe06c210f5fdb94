// Wherever kdr is killed, the resumed run leaves no pause and no node that is held down.
import { describeKills } from '../kill-and-resume.ts'
import { type OperatedSimulation, REBUILD, withEmptyControllers, withoutPods } from '../operator.ts'

const getLeftovers = (simulation: unknown) => {
  const { operator, world } = simulation as OperatedSimulation
  return { pause: operator.pause, held: [...operator.held], registered: world.registered() }
}

describeKills([
  { name: 'an operator that does not run', broken: () => withoutPods(['kafka2'], { runs: false }), same: getLeftovers },
  { name: 'a stuck operator', broken: withEmptyControllers, given: REBUILD, same: getLeftovers },
])
