// Disturbs each distinct call of each task in every way. KDR_SEED chooses other repetitions of the calls.
import { expect, it } from 'vitest'
import { FIVE_SCENARIOS, planDisturbances, SEED } from '../simulated/disturbed-calls.ts'

it.each(FIVE_SCENARIOS)('%s ends as usual whichever call is disturbed', async (id) => {
  const { cases, listDifferences } = await planDisturbances(id, SEED)
  expect(cases.length).toBeGreaterThan(100)
  expect(await listDifferences(cases)).toEqual([])
})
