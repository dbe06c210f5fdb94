// The retention of a topic: its own settings override those of the brokers, and count only with cleanup.policy delete.
import { expect, it } from 'vitest'
import { getRetentionBytes, getRetentionMs } from '../../../../src/model/retention.ts'

const BROKERS = new Map<string, string | null>([
  ['log.retention.hours', '168'],
  ['log.retention.bytes', '1073741824'],
])

it("derives a topic's retention time from its own configs or the broker defaults", () => {
  expect(getRetentionMs({}, BROKERS)).toBe(168 * 3_600_000)
  expect(getRetentionMs({ 'retention.ms': '-1' }, BROKERS)).toBeNull()
  expect(getRetentionMs({ 'cleanup.policy': 'compact', 'retention.ms': '5' }, BROKERS)).toBeNull()
  expect(getRetentionMs({ 'cleanup.policy': 'compact, delete', 'retention.ms': '5' }, BROKERS)).toBe(5)
  expect(getRetentionMs({ 'retention.ms': '5' }, null)).toBe(5)
})

it("derives a topic's retention size from its own configs or the broker defaults", () => {
  expect(getRetentionBytes({}, BROKERS)).toBe(1_073_741_824)
  expect(getRetentionBytes({ 'retention.bytes': '5' }, BROKERS)).toBe(5)
  expect(getRetentionBytes({ 'retention.bytes': '-1' }, BROKERS)).toBeNull()
  expect(getRetentionBytes({ 'cleanup.policy': 'compact' }, BROKERS)).toBeNull()
  expect(getRetentionBytes({}, null)).toBeNull()
})
