// Hundreds of random disasters, thousands with KDR_SEEDS: every run makes nothing worse, for any outcome, and no good
// news is false. A seed names a disaster and always repeats it: KDR_SEED=4711 runs that one.

import { describe, expect, it } from 'vitest'
import { chooseSeeds, countSeeds } from '../../helpers/repetitions.ts'
import { drawChaosCase, drawCrashLoopCase, drawNineBrokerCase, runChaosCase } from '../chaos.ts'
import { FOLDER_INCIDENTS } from '../incidents.ts'
import { withoutDiskComparison, withoutLossCounting } from '../mutants.ts'

const ALL_SEEDS = 300
const CI_SEEDS = ALL_SEEDS / 3
const SEEDS = chooseSeeds(countSeeds(ALL_SEEDS))
/** A test each, so that a night that fails hides no more than these. */
const TOGETHER = 50

describe('random incidents', () => {
  const starts = SEEDS.filter((_, at) => at % TOGETHER === 0)
  it.each(starts)('break no safety invariant, starting with seed %i', async (start) => {
    for (const seed of SEEDS.slice(SEEDS.indexOf(start)).slice(0, TOGETHER)) {
      const chaosCase = drawChaosCase(seed)
      const { story, result, problems } = await runChaosCase(chaosCase)
      expect(problems, `seed ${seed}, ${chaosCase.scenario} ended ${result?.outcome}: ${story.join('; ')}`).toEqual([])
    }
  })
})

describe('random crash loops', () => {
  it.each(chooseSeeds(countSeeds(40)))(
    'break no safety invariant, and end every wait in time, with seed %i',
    async (seed) => {
      const { story, result, problems } = await runChaosCase(drawCrashLoopCase(seed))
      expect(problems, `${result?.why}: ${story.join('; ')}`).toEqual([])
    },
  )
})

describe('random outages of nine brokers', () => {
  // With seed 410, only a disk that kdr may not read has the last record of a partition. With 376, a broker has led
  // with an empty log for two epochs.
  it.each([...new Set([...chooseSeeds(countSeeds(16)), 376, 410])])(
    'break no safety invariant with seed %i',
    async (seed) => {
      const { story, result, problems } = await runChaosCase(drawNineBrokerCase(seed))
      expect(problems, `${result?.why}: ${story.join('; ')}`).toEqual([])
    },
  )
})

describe.each([
  ['the comparison of the disks', withoutDiskComparison, /records are gone that a disk had/],
  ['the counting of lost records', withoutLossCounting, /false count: kdr says none/],
])('a deliberately broken kdr without %s', (_, build, problem) => {
  it('is caught by the invariants within the seeds that CI plays', async () => {
    const found: string[] = []
    for (let seed = 1; seed <= CI_SEEDS && found.length === 0; seed += 1) {
      const chaosCase = drawChaosCase(seed)
      if (chaosCase.incidents.some((blow) => FOLDER_INCIDENTS.some((each) => each === blow)))
        found.push(...(await runChaosCase(chaosCase, build)).problems)
    }
    expect(found.join()).toMatch(problem)
  })
})
