// Hides facts in a seeded sample of the disasters. test/long/hidden-facts.test.ts takes all of them.

import { expect, it } from 'vitest'
import { createSeededRandom } from '../../../src/adapters/simulated/clock.ts'
import { valueForDisplay } from '../../../src/model/known.ts'
import { pickSeveral } from '../../chaos/plan.ts'
import { sampleOrAll } from '../../helpers/repetitions.ts'
import { openSimulation } from '../harness.ts'
import { DISASTERS } from '../hidden-facts/disasters.ts'
import { takeSurvey } from '../hidden-facts/judge-diagnosis.ts'
import { describeUnexcused } from '../hidden-facts/report.ts'
import { answer, Search } from '../hidden-facts/search.ts'

const SAMPLE_SIZE = sampleOrAll(9, 20)
const random = createSeededRandom(Number(process.env['KDR_SEED'] ?? 1), 'hidden facts')

it.each(pickSeveral(random, DISASTERS, SAMPLE_SIZE))('no hidden fact makes good news: $name', async ({ judge }) => {
  const search = new Search()
  await judge(search)
  expect(describeUnexcused(search.findings)).toEqual([])
})

it('finds a judgement that takes an unread fact for a no, whether of one node or of all', async () => {
  const [search, survey] = [new Search(), await takeSurvey(openSimulation())]
  await search.hideEachFact('healthy', (view) => {
    const node = valueForDisplay(view(survey).members, []).find(({ name }) => name === 'kafka2')
    return { careless: answer(node && valueForDisplay(node.state, null) === 'running' ? 'bad' : 'good', '') }
  })
  expect(search.findings.map(({ fact }) => fact)).toEqual([
    { kind: 'members', of: null },
    { kind: 'members.state', of: null },
    { kind: 'members.state', of: 'kafka2' },
  ])
})
