// The comparison of each broker's metadata with the other servers. Simulated brokers share one view, so a test bends it.
import { describe, expect, it } from 'vitest'
import { listNotChecked } from '../../../src/judgement/diagnosis/diagnose.ts'
import { DIAGNOSIS_ASPECTS } from '../../../src/model/survey.ts'
import type { BrokerMetadata } from '../../../src/ports/kafka.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { openSimulation } from '../harness.ts'

type Topics = BrokerMetadata['topics']
const withoutOrders = (topics: Topics): Topics => topics.filter(({ name }) => name !== 'orders')
const withOldLeader = (topics: Topics): Topics =>
  topics.map((each) => ({ ...each, partitions: each.partitions.map((row) => ({ ...row, leader: 9 })) }))

describe('a KRaft broker with other metadata', () => {
  it.each([
    ['lacks a topic', withoutOrders, 60, /topic orders: broker 3 has nothing, but broker 1 has 1 partition/],
    ['has another leader', withOldLeader, 60, /orders-0: broker 3 has leader 9/],
    ['lacks a topic for a moment', withoutOrders, 2, /all 3 brokers are up/],
  ])('%s', async (_, bend, length, because) => {
    const { ports, endpoints, clock } = openSimulation({ mode: 'kraft', topics: [{ name: 'orders', partitions: 1 }] })
    const until = clock.now() + seconds(length)
    const brokerMetadata = async (endpoint: string): Promise<BrokerMetadata> => {
      const { brokers, partitions } = await ports.kafka.metadata(NO_ABORT)
      const topics = partitions.topics.map((each) => ({ ...each, partitions: [...partitions.rowsOf(each.name)] }))
      const isBent = endpoint === endpoints[2] && clock.now() < until
      return { brokers: brokers.map(({ id }) => id), topics: isBent ? bend(topics) : topics }
    }
    const kafka = { ...ports.kafka, brokerMetadata }
    const observe = createSurveyTaker({ ...ports, kafka }, { endpoints, zookeeper: [], deadline: seconds(8) })
    expect(diagnoseCluster(await observe(DIAGNOSIS_ASPECTS, null, NO_ABORT)).because).toMatch(because)
  })
})

it.each([
  [60, [{ item: 'the metadata log', brokers: [3], theirs: 'offset 1' }]],
  [2, []],
])('judges a broker that stays at one offset of the metadata log for %i s', async (length, found) => {
  const { ports, endpoints, clock } = openSimulation({ mode: 'kraft' })
  const until = clock.now() + seconds(length)
  const kafka: typeof ports.kafka = {
    ...ports.kafka,
    brokerMetadata: async () => ({ brokers: [1, 2, 3], topics: [] }),
    metadataOffset: async (endpoint, signal) =>
      endpoint === endpoints[2] && clock.now() < until ? 1n : ports.kafka.metadataOffset(endpoint, signal),
    quorum: async (...request) => {
      const quorum = await ports.kafka.quorum(...request)
      const stuck = { logEndOffset: 2n, lastFetchAgo: seconds(90), lastCaughtUpAgo: seconds(90) }
      return (
        quorum && { ...quorum, observers: quorum.observers.map((one) => (one.id === 3 ? { ...one, ...stuck } : one)) }
      )
    },
  }
  const observe = createSurveyTaker({ ...ports, kafka }, { endpoints, zookeeper: [], deadline: seconds(8) })
  const survey = await observe(DIAGNOSIS_ASPECTS, null, NO_ABORT)
  expect(survey.disagreements ?? []).toMatchObject(found)
  // The controllers may have lost their metadata, so that doubt comes before the advice to restart the broker.
  expect(diagnoseCluster(survey)).toMatchObject({ verdict: 'unknown', next: [] })
})

it.each([
  [1, []],
  [3000, [expect.stringMatching(/^the brokers' agreement on 7 partitions: /)]],
])('says what it has not compared behind a topic of %i partitions', async (partitions, notChecked) => {
  const topics = [
    { name: 'a', partitions },
    { name: 'b', partitions: 7 },
  ]
  const { ports, endpoints } = openSimulation({ mode: 'kraft', topics })
  const kafka = { ...ports.kafka, brokerMetadata: async () => ({ brokers: [1, 2, 3], topics: [] }) }
  const observe = createSurveyTaker({ ...ports, kafka }, { endpoints, zookeeper: [], deadline: seconds(8) })
  const survey = await observe(DIAGNOSIS_ASPECTS, null, NO_ABORT)
  expect(diagnoseCluster(survey).verdict).toBe('healthy')
  expect(listNotChecked(survey)).toEqual(notChecked)
})
