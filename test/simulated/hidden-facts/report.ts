// Words the findings of a search for a failing test.
import { isExcused } from './exceptions.ts'
import type { Finding } from './search.ts'

export const nameFinding = ({ subject, fact }: Finding): string => `${subject} without ${fact.kind}`

/** Gives one example for each subject and kind of fact that no exception covers. */
export const describeUnexcused = (findings: readonly Finding[]): readonly string[] =>
  [
    ...Map.groupBy(
      findings.filter((each) => !isExcused(each)),
      nameFinding,
    ),
  ].flatMap(([name, all]) =>
    all
      .slice(0, 1)
      .map(
        ({ fact, state, before, after }) => `${name} of ${fact.of ?? 'all'} [${state}]: "${before}" became "${after}"`,
      ),
  )
