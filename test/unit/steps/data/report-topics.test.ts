// What the report of a topic's recovery counts as lost.
import { expect, it } from 'vitest'
import type { Survey } from '../../../../src/model/survey.ts'
import type { RecoveredTopic } from '../../../../src/steps/data/combine-records.ts'
import { reportTopicRecovery } from '../../../../src/steps/data/report-topics.ts'
import { NO_DATA_OPTIONS } from '../../../../src/steps/data-context.ts'

it.each([
  [false, 29],
  [true, null],
])('counts 29 lost offsets as records only without transactions (transactional: %s)', (transactional, records) => {
  const unsaved = [{ from: '2026-01-15T03:00:00Z', to: '2026-01-15T03:01:00Z', atLeast: 29, damaged: false }]
  const topic = { topic: 'ledger', transactional, unsaved, purged: null, warnings: [], sources: { damage: [] } }
  const step = reportTopicRecovery(NO_DATA_OPTIONS, {
    listTopics: () => [topic as unknown as RecoveredTopic],
    listObstacles: () => [],
    listIntact: () => [],
  })
  expect(step.shortfalls?.({} as Survey, { notRecovered: [] })).toMatchObject([
    { what: expect.stringContaining('at least 29 offsets'), records },
  ])
})
