// The harness fails a run whose task has forgotten to ask for a fact.
import { describe, expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { inspect } from '../../../src/engine/task.ts'
import type { SurveyAspect } from '../../../src/model/survey.ts'
import { seconds } from '../../../src/units.ts'
import { singleBrokerRunbook } from '../../helpers/runbooks.ts'
import { composeRun, openSimulation } from '../harness.ts'

describe.each(['throttles', 'tiered'] as const)('a task that looks at the fact %s', (fact) => {
  const run = async (aspects?: readonly SurveyAspect[]) => {
    const task = inspect<boolean>({
      id: 'look',
      title: 'Look',
      why: 'A test needs it.',
      budget: { expected: seconds(1), deadline: seconds(30) },
      resolve: async (world) => ({ target: (await world.survey(aspects))[fact]?.known === true }),
      summary: String,
    })
    const { deps, events } = composeRun(openSimulation(), { scenario: { ...singleBrokerRunbook, steps: () => [task] } })
    await executeRun(deps)
    return events.flatMap((event) => (event.type === 'step.failed' ? event.why : []))
  }

  it('fails without its aspect', async () => {
    expect(await run()).toEqual([expect.stringContaining(`the task look looks at the fact ${fact}`)])
  })

  it('works with its aspect', async () => {
    expect(await run([fact])).toEqual([])
  })
})
