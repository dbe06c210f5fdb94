// The schemas in a move of a pair.
import { expect, it } from 'vitest'
import type { SimCluster } from '../../../src/adapters/simulated/cluster.ts'
import { encodeSchemaRecord, replaySchemaRecords, SchemasTopicState } from '../../../src/model/schemas/records.ts'
import { seconds } from '../../../src/units.ts'
import { SimPair } from '../pair.ts'
import { appendRecord, readLog } from '../pair-mirror.ts'

const register = (cluster: SimCluster, subject: string, id: number, type: string): void => {
  const { key, value } = encodeSchemaRecord({
    subject,
    version: 1,
    id,
    deleted: false,
    type: 'AVRO',
    schema: `"${type}"`,
    references: [],
  })
  appendRecord(cluster, '_schemas', 0, `${key}`, `${value}`)
}
const listSchemas = (cluster: SimCluster) =>
  replaySchemaRecords(readLog(cluster, '_schemas')).versions.map(({ id, schema }) => `${id} ${schema}`)

it.each(['default', 'identity'] as const)(
  'keeps the mirrored schemas in a failover, and names the schema ids that are missing (policy: %s)',
  async (policy) => {
    const pair = await new SimPair({ policy }).warmUp()
    register(pair.a, 'users-value', 1, 'int')
    appendRecord(pair.a, 'users', 0, 'key', Buffer.from([0, 0, 0, 0, 1, 2]))
    appendRecord(pair.a, 'payments', 0, 'key', Buffer.from([0, 0, 0, 0, 2, 2]))
    await pair.wait(seconds(2))
    const result = await (await pair.losePrimary()).run('failover')
    expect(result.exit, result.why).toBe('backupIncomplete')
    expect(result.verdict?.shortfalls.filter(({ accepted }) => !accepted)).toMatchObject([
      { what: expect.stringMatching(/payments .* id 2$/) },
    ])
    expect(listSchemas(pair.b)).toEqual(['1 "int"'])
    expect(new SchemasTopicState(readLog(pair.b, '_schemas')).findHighestId()).toBeGreaterThan(2)
  },
)

it("copies the schemas whose ids are free on the standby, and keeps the standby's own schema for a conflicting id", async () => {
  const topics = { topics: 'orders|prices' }
  const pair = await new SimPair({ forward: topics, reverse: topics }).warmUp()
  register(pair.a, 'orders-value', 1, 'int')
  register(pair.a, 'prices-value', 2, 'string')
  register(pair.b, 'orders-value', 1, 'long')
  const result = await pair.run('failover-planned')
  expect(result.exit, result.why).toBe('backupIncomplete')
  expect(listSchemas(pair.b)).toEqual(['1 "long"', '2 "string"'])
})
