// Records are judged only by a wire format that they are known to have.
import { expect, it } from 'vitest'
import { systemClock } from '../../../../src/adapters/system/clock.ts'
import { describeRecordCheck } from '../../../../src/judgement/registry-health.ts'
import { known } from '../../../../src/model/known.ts'
import type { WriteWorld } from '../../../../src/ports/world.ts'
import { checkRecordSchemas } from '../../../../src/steps/registry/check-records.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const SCHEMA = {
  subject: 'orders-value',
  version: 1,
  id: 1,
  deleted: false,
  type: 'AVRO',
  schema: '"int"',
  references: [],
}

/** Checks a topic with one record. */
const check = async (hex: string, header: string, ruleSet?: object): Promise<string> => {
  const headers = [{ key: Buffer.from(header), value: Buffer.alloc(17, 1) }]
  const records = [{ offset: 0n, timestamp: 0, key: null, value: Buffer.from(hex, 'hex'), headers }]
  const kafka = {
    offsets: async ({ kind }: { kind: string }, all: readonly object[]) =>
      all.map((at) => ({ ...at, offset: known(kind === 'log-start' ? 0n : 1n, 'test') })),
    fetch: async () => ({ records, next: 1n }),
  }
  const backup = { topics: async () => ({ topics: [{ name: 'orders', partitions: [{}] }] }) }
  const world = { kafka, backup, clock: systemClock, reportProgress: () => {} } as unknown as WriteWorld
  const request = { urls: [], versions: [{ ...SCHEMA, ruleSet }], saved: [], topics: null }
  return describeRecordCheck(await checkRecordSchemas(world, request, NO_ABORT))
}

it('reads no schema id from a record value if a header names the schema of the value', async () => {
  expect(await check('000002044445', '__key_schema_id')).toContain('lacks the schema with id 132164')
  expect(await check('000002044445', '__value_schema_id')).toBe(
    'no record was tested against its schema; NOT checked, because a header names the schema: records of orders',
  )
})

it('does not decode a payload that a Schema Registry rule has encrypted', async () => {
  expect(await check('0000000001020304', 'trace')).toContain('do not fit the schema')
  expect(await check('0000000001020304', 'trace', { encodingRules: [{ type: 'ENCRYPT_PAYLOAD' }] })).toBe(
    'no record was tested against its schema; NOT decoded, only their schema ids were checked: orders',
  )
})
