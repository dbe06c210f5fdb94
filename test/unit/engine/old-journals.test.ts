// Reads facts that the journals of older releases have only as text.
import { expect, it } from 'vitest'
import type { RunEvent } from '../../../src/engine/events.ts'
import { upgradeJournalLine } from '../../../src/engine/old-journals.ts'

const upgradeEvidence = (target: object) =>
  upgradeJournalLine(
    { type: 'step.settled', step: 'capture-evidence', target: { files: [], ...target } } as RunEvent,
    [],
  )

it('kdr tells unreadable node logs from empty ones by the wording of the entry if an old journal has no separate field for them', () => {
  const missing = ['kafka1.log (empty)', 'kafka2.log (permission denied)']
  expect(upgradeEvidence({ missing })).toHaveProperty('target.unreadable', ['kafka2.log (permission denied)'])
})

it('kdr takes the list of unreadable node logs from its own field in a newer journal, whatever the wording of the entries', () => {
  const unreadable = ['kafka2.log (empty)']
  const missing = ['kafka1.log (no lines)', ...unreadable]
  expect(upgradeEvidence({ missing, unreadable })).toHaveProperty('target.unreadable', unreadable)
})
