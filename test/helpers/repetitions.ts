// How much a test repeats itself. CI plays a sample, and the run before a release plays everything.
import type { Survey } from '../../src/model/survey.ts'
import { listUnknownVariants } from './survey.ts'

export const KILLS_ALL = process.env['KDR_KILLS'] === 'all'
const DISASTERS_ALL = process.env['KDR_DISASTERS'] === 'all'

/** Returns KDR_SEEDS if it is set, `all` with KDR_DISASTERS=all, and otherwise a third of `all`. */
export const countSeeds = (all: number): number =>
  Number(process.env['KDR_SEEDS'] ?? (DISASTERS_ALL ? all : Math.ceil(all / 3)))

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
