// Reads facts that the journals of older releases have only as text.
import { expect, it } from 'vitest'
import { listUnreadableLogs } from '../../../src/engine/old-journals.ts'

it('kdr tells unreadable node logs from empty ones by the wording of the entry if an old journal has no separate field for them', () => {
  const missing = ['kafka1.log (empty)', 'kafka2.log (permission denied)']
  expect(listUnreadableLogs({ missing })).toEqual(['kafka2.log (permission denied)'])
})

it('kdr takes the list of unreadable node logs from its own field in a newer journal, whatever the wording of the entries', () => {
  const unreadable = ['kafka2.log (empty)']
  expect(listUnreadableLogs({ missing: ['kafka1.log (no lines)', ...unreadable], unreadable })).toEqual(unreadable)
})
