// With KRaft, the session of a killed broker may time out after its next process has started.
import { expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { appendLog, expireSimSession, renewSimSession } from '../../../src/adapters/simulated/lifecycle.ts'
import { seconds } from '../../../src/units.ts'
import { diagnoseNow } from '../follow-next.ts'
import { openSimulation } from '../harness.ts'

const KAFKA_3_5 = 'Re-registered broker id'
const KAFKA_4 = 'Replayed RegisterBrokerRecord establishing a new incarnation of broker'

it.each([
  { words: KAFKA_4, id: 2, laterLosses: 2, verdict: 'healthy' },
  { words: KAFKA_3_5, id: 2, laterLosses: 2, verdict: 'healthy' },
  { words: KAFKA_4, id: 2, laterLosses: 3, verdict: 'at-risk' },
  { words: KAFKA_4, id: 21, laterLosses: 2, verdict: 'at-risk' },
])('counts only the sessions that broker 2 has lost since it registered: %j', async (given) => {
  const { words, id, laterLosses, verdict } = given
  const simulation = openSimulation({ mode: 'kraft' })
  const { state, clock } = simulation
  const loseSession = async () => {
    for (const change of [expireSimSession, renewSimSession]) {
      change(state, getSimNode(state, 'kafka2'))
      await clock.sleep(seconds(18))
    }
  }

  await loseSession()
  for (const controller of state.ensemble.nodes)
    appendLog(state, controller, [`INFO ${words} ${id}: RegisterBrokerRecord(brokerId=${id}, brokerEpoch=112)`])
  for (let count = 0; count < laterLosses; count += 1) await loseSession()

  expect((await diagnoseNow(simulation)).verdict).toBe(verdict)
})
