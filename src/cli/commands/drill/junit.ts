// Writes the JUnit report of a drill. It follows the drill's result and not the steps of its recovery, because a drill
// can fail after a recovery that succeeded, and pass after one that was meant to be refused.
import { sumBy } from '../../../collections.ts'
import type { DrillReport } from '../../../drill/report.ts'
import type { Invocation } from '../../invocation.ts'
import { formatJunitXml, writeJunit } from '../../output/junit.ts'

type DrillOutcome = Pick<DrillReport, 'result' | 'scenario' | 'phases' | 'problems'> &
  Partial<Pick<DrillReport, 'platform'>>

export const writeDrillJunit = (
  { options, terminal }: Invocation & { readonly options: { readonly junit?: string | undefined } },
  { result, scenario, phases, problems, platform }: DrillOutcome,
): void => {
  if (options.junit === undefined) return
  const drill = {
    name: platform === 'simulated' ? `${scenario} (simulated)` : scenario,
    group: 'drill',
    seconds: sumBy(phases, ({ seconds }) => seconds),
    result: result === 'PASS' ? 'passed' : 'failure',
    message: terminal.redact(problems.join('\n')),
  } as const
  writeJunit(options.junit, formatJunitXml('drill', [drill]))
}
