// Disturbs each distinct call of each task in every way. KDR_SEED chooses other repetitions of the calls. A release
// plays all rare calls, and a sample of the others.
import { expect, it } from 'vitest'
import { createSampler } from '../helpers/repetitions.ts'
import { FIVE_SCENARIOS, planDisturbances, SEED } from '../simulated/disturbed-calls.ts'

/** A call is rare if at most this many tasks make it. */
const RARE_TASKS = 4

it.each(FIVE_SCENARIOS)('%s ends as usual whichever call is disturbed', async (id) => {
  const { cases, listDifferences } = await planDisturbances(id, SEED)
  expect(cases.length).toBeGreaterThan(100)
  const isSampled = createSampler(7)
  const chosen = cases.filter(({ name, how, tasks }) => tasks <= RARE_TASKS || isSampled(`${name} ${how}`))
  expect(await listDifferences(chosen)).toEqual([])
})
