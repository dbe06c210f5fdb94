// Every incident of abandon-cases.ts is stopped around each change, abandoned and recovered again, and the abandon is
// killed at every line of its journal.
import { it } from 'vitest'
import { minutes } from '../../src/units.ts'
import { checkAbandonCase } from '../simulated/abandon-and-recover.ts'
import { ABANDON_CASES } from '../simulated/abandon-cases.ts'

it.each(ABANDON_CASES)(
  'ends as after one undisturbed run: $name',
  (each) => checkAbandonCase(each, { stops: () => true, kills: () => true }),
  minutes(20),
)
