// Questions to the leaders in Metadata that kdr has just read. Another broker may lead since then.
import { expect, test } from 'vitest'
import { RequestGate } from '../../../../../src/adapters/kafka/blocking/gate.ts'
import type { BrokerRoute, ClusterClient } from '../../../../../src/adapters/kafka/connection/cluster.ts'
import { requestFromLeaders } from '../../../../../src/adapters/kafka/connection/routing.ts'
import { ListOffsets } from '../../../../../src/adapters/kafka/messages/records.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'

const NOT_LEADER = 6
const ROWS = ['moved', 'stays', 'led-again', 'lost'].map((topic) => ({ topic, partition: 0 }))
const LEADERS: Readonly<Record<string, string | null>> = {
  moved: 'kafka-2',
  stays: 'kafka-1',
  'led-again': 'kafka-3',
  lost: null,
}

interface Asked {
  readonly partitions: readonly { readonly topic: string; readonly partition: number }[]
}

/** Each broker answers for what it leads by `LEADERS`. `recent` is what kdr has read before. */
const clusterOf = (recent: readonly BrokerRoute[] | null) => {
  const asked: string[] = []
  const placeOf = ({ topic }: { topic: string }): BrokerRoute => {
    const endpoint = LEADERS[topic]
    return endpoint == null ? { why: 'the partition has no leader' } : { endpoint }
  }
  const leaders = async (rows: Asked['partitions']) => {
    asked.push(`Metadata: ${rows.map(({ topic }) => topic).join(' ')}`)
    return rows.map(placeOf)
  }
  const request = async (endpoint: string, _lane: string, _message: unknown, { partitions }: Asked) => {
    asked.push(`${endpoint}: ${partitions.map(({ topic }) => topic).join(' ')}`)
    return partitions
      .map((row) => ({ ...row, error: LEADERS[row.topic] === endpoint ? 0 : NOT_LEADER, offset: 7n }))
      .reverse()
  }
  const gated = { gate: new RequestGate(), toGateTarget: (endpoint: string) => ({ endpoint }) }
  return { asked, cluster: { recentLeaders: () => recent, leaders, request, ...gated } as unknown as ClusterClient }
}

const errorsOf = async (cluster: ClusterClient) => {
  const question = (partitions: Asked['partitions']) => ({ replica: -1, isolation: 0, timestamp: -1n, partitions })
  const told = await requestFromLeaders(cluster, ROWS, ListOffsets, question, NO_ABORT)
  return told.map((one) => ('answer' in one ? `${one.answer.topic} ${one.answer.error} ${one.by}` : one.why))
}

const ANSWERS = [
  'moved 0 ListOffsets from kafka-2',
  'stays 0 ListOffsets from kafka-1',
  'led-again 0 ListOffsets from kafka-3',
  'the partition has no leader',
]

test('the Kafka client looks up the leader again only for partitions whose cached leader is wrong or missing', async () => {
  const { asked, cluster } = clusterOf([
    { endpoint: 'kafka-1' },
    { endpoint: 'kafka-1' },
    { why: 'the partition has no leader' },
    { endpoint: 'kafka-1' },
  ])
  expect(await errorsOf(cluster)).toEqual(ANSWERS)
  expect(asked).toEqual([
    'kafka-1: moved stays lost',
    'Metadata: moved led-again lost',
    'kafka-2: moved',
    'kafka-3: led-again',
  ])
})

test('the Kafka client sends only one request to each partition leader if its cache of leaders is correct', async () => {
  const { asked, cluster } = clusterOf(ROWS.map(({ topic }) => ({ endpoint: LEADERS[topic] ?? 'kafka-9' })))
  expect(await errorsOf(cluster)).toEqual(ANSWERS)
  expect(asked).toEqual(['kafka-2: moved', 'kafka-1: stays', 'kafka-3: led-again', 'kafka-9: lost', 'Metadata: lost'])
})

test('the Kafka client looks up the partition leaders before a request if it has no recent metadata', async () => {
  const { asked, cluster } = clusterOf(null)
  expect(await errorsOf(cluster)).toEqual(ANSWERS)
  expect(asked[0]).toBe('Metadata: moved stays led-again lost')
})
