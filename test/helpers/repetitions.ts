// How much a test repeats itself. No sample depends on the commit or the clock.
import type { Survey } from '../../src/model/survey.ts'
import { listUnknownVariants } from './survey.ts'

export const KILLS_ALL = process.env['KDR_KILLS'] === 'all'
const DISASTERS_ALL = process.env['KDR_DISASTERS'] === 'all'

/** Returns KDR_SEEDS if it is set, `all` with KDR_DISASTERS=all, and otherwise a third of `all`. */
export const countSeeds = (all: number): number =>
  Number(process.env['KDR_SEEDS'] ?? (DISASTERS_ALL ? all : Math.ceil(all / 3)))

/** Whether to play a case: CI plays only those of its sample, and KDR_DISASTERS=all plays each. */
export const isSampled = (isInSample: boolean): boolean => isInSample || DISASTERS_ALL

/** Returns `sample` for CI, and `all` with KDR_DISASTERS=all. */
export const sampleOrAll = <T>(sample: T, all: T): T => (DISASTERS_ALL ? all : sample)

/** Returns the seeds of KDR_SEED=7,12, or else the first `count` seeds. */
export const chooseSeeds = (count: number): readonly number[] =>
  process.env['KDR_SEED']?.split(',').map(Number) ?? Array.from({ length: count }, (_, at) => at + 1)

/**
 * Makes each fact unknown in turn. A fact that several nodes have is hidden on the first and the last of them, and with
 * KDR_DISASTERS=all on each.
 */
export const sampleUnknownVariants = (survey: Survey): ReturnType<typeof listUnknownVariants> => {
  const variants = listUnknownVariants(survey)
  if (DISASTERS_ALL) return variants
  const facts = variants.map(({ path }) => path.replaceAll(/\[\d+\]/g, ''))
  return variants.filter((_, at) => [facts.indexOf(facts[at]!), facts.lastIndexOf(facts[at]!)].includes(at))
}
