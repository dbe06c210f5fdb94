// Each schema context counts its own ids, so a clash concerns only the records that mean the id of its context.
import { expect, it } from 'vitest'
import { listClashingIds, toAmbiguousIdKey } from '../../../src/judgement/schema-ids.ts'
import type { SchemaUse, SchemaVersion } from '../../../src/model/schema-registry.ts'

const toVersion = (subject: string): SchemaVersion => ({
  subject,
  version: 1,
  id: 1,
  deleted: false,
  type: 'AVRO',
  schema: subject,
  references: [],
})
const toUse = (topic: string): SchemaUse => ({
  topic,
  of: 'value',
  id: 1,
  hasSubject: true,
  since: 0,
  data: Buffer.of(),
})
const IN_TEAM = { saved: toVersion(':.team:bills-value'), live: toVersion(':.team:mails-value') }
const IN_DEFAULT = { saved: toVersion('orders-value'), live: toVersion('parcels-value') }

it.each([
  [[IN_TEAM], { ':.team:1': ['bills', 'mails'] }],
  [[IN_DEFAULT], { 1: ['orders', 'unnamed'] }],
  [[IN_TEAM, IN_DEFAULT], { ':.team:1': ['bills', 'mails'], 1: ['orders', 'unnamed'] }],
])('blames only the topics that use a clashing id in its context (%#)', (clashes, expected) => {
  const versions = [IN_TEAM, IN_DEFAULT].flatMap(({ saved, live }) => [saved, live])
  const found = listClashingIds(clashes, ['orders', 'bills', 'mails', 'unnamed'].map(toUse), new Set(), versions)
  expect(Object.fromEntries(found.map((each) => [toAmbiguousIdKey(each), each.topics]))).toEqual(expected)
})
