import { expect, it } from 'vitest'
import { type ClientQuota, toQuotaKeys } from '../../src/model/contents.ts'
import { expectExit, flattenOutput } from '../real/kdr-run.ts'
import { startLosableNode } from '../real/live-clients/losable-node.ts'
import { RECOVER } from '../real/live-clients/outage.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const TOPIC = { name: 'clicks', partitions: 1, replicationFactor: 1, configs: {} }
const DEFAULT_USER = [{ type: 'user', name: null }]
const QUOTAS: readonly ClientQuota[] = [
  { entity: DEFAULT_USER, values: { producer_byte_rate: 300_000, controller_mutation_rate: 50 } },
  { entity: [{ type: 'client-id', name: 'kdr' }], values: { consumer_byte_rate: 50_000_000, request_percentage: 900 } },
  { entity: [{ type: 'user', name: 'shop' }], values: { producer_byte_rate: 1000 } },
  { entity: [{ type: 'ip', name: null }], values: { connection_creation_rate: 500 } },
]

it('a rebuild is not throttled by the quotas of its backup, and a later restore names them and shows its rate', {
  timeout: 900_000,
}, async () => {
  const node = await startLosableNode([])
  const waitForQuotas = (expected: readonly ClientQuota[]) =>
    waitUntil('the broker has the quotas', async () => {
      const live = await node.kafka.quotas(newDeadline())
      expect(live.known && live.value.flatMap(toQuotaKeys).sort()).toEqual(expected.flatMap(toQuotaKeys).sort())
      return true
    })
  await node.kafka.createTopics([TOPIC], newDeadline())
  await node.fill('clicks', 'head -c 9000000 /dev/urandom | base64 -w 1000', '-X batch.size=100000')
  await node.kafka.alterQuotas(QUOTAS, newDeadline())
  await waitForQuotas(QUOTAS)
  expectExit(await node.kdr(['backup', 'create']), 0)

  await node.lose()
  const rebuilt = flattenOutput(expectExit(await node.kdr(RECOVER), 0))
  expect(rebuilt).toContain('kdr sets 5 quotas only after the load')
  expect(rebuilt).not.toContain('throttled')
  await waitForQuotas(QUOTAS)

  const trial = await node.kdr(['backup', 'restore', 'latest', 'all', '--topic-prefix', 'trial.', '--allow', 'change'])
  const output = flattenOutput(expectExit(trial, 0))
  expect(output).toMatch(/\d \w*B\/s.{0,80}throttled by a Kafka quota on broker 1/)
  expect(output).not.toContain('no answer')

  const removals = ['producer_byte_rate', 'controller_mutation_rate'].map((key) => ({
    entity: DEFAULT_USER,
    values: { [key]: null },
  }))
  await node.kafka.alterQuotas(removals, newDeadline())
  await waitForQuotas(QUOTAS.slice(1))
})
