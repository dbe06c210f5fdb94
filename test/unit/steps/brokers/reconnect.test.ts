// A broker gets its network back before its session has ended: Kafka may still end that session a moment later.
import { expect, it } from 'vitest'
import type { Survey } from '../../../../src/model/survey.ts'
import type { ReadWorld } from '../../../../src/ports/world.ts'
import { reconnectBroker } from '../../../../src/steps/brokers/start.ts'
import type { BrokerStartInputs } from '../../../../src/steps/brokers/stop.ts'
import { asKnown, changeNode, makeHealthySurvey, SURVEY_TIME, withExpiredBroker } from '../../../helpers/survey.ts'

const BROKER = { broker: 2, member: 'kafka2', restarts: 0 }
const kraft = makeHealthySurvey('kraft')
const fenced = withExpiredBroker(kraft, 2)

/** Gives the state of the step in a survey, some seconds after the reconnection. */
const reconnect = async (before: Survey) => {
  const inputs = { from: { value: () => BROKER }, disks: { refresh: async () => {} } }
  const step = reconnectBroker(inputs as unknown as BrokerStartInputs)
  const cutOff = changeNode(before, 'kafka2', { waiting: asKnown({ reason: 'NoNetwork', message: 'no network' }) })
  expect(await step.resolve({ survey: async () => cutOff } as ReadWorld)).toHaveProperty('target')
  return (now: Survey, second: number) => step.done({ ...now, takenAt: SURVEY_TIME + second * 1000 }, BROKER).state
}

it.each([
  ['kraft', 9],
  ['zookeeper', 18],
] as const)(
  'a broker that was reconnected to its network counts as registered once its old registration has outlasted a session timeout (%s)',
  async (kind, session) => {
    const healthy = makeHealthySurvey(kind)
    const stateAt = await reconnect(healthy)
    expect([0, session, session + 3].map((second) => stateAt(healthy, second))).toEqual([
      'under-way',
      'under-way',
      'done',
    ])
  },
)

it('kdr waits for a new registration of a broker that was reconnected to its network if the old one expires', async () => {
  const stateAt = await reconnect(kraft)
  expect([kraft, fenced, kraft].map(stateAt)).toEqual(['under-way', 'under-way', 'done'])
})

it('a broker that was reconnected to its network counts as registered at once if its old registration had already expired', async () => {
  expect((await reconnect(fenced))(kraft, 0)).toBe('done')
})
