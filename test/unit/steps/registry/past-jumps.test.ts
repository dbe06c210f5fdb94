// The jumps of the schema ids in the journals of kdr 0.9.0, which has no event for them.
import { expect, it } from 'vitest'
import { createFileRunStore } from '../../../../src/adapters/system/run-store.ts'
import type { StoredJournalEntry } from '../../../../src/engine/events.ts'
import { RESERVES_IDS, readPastJumps } from '../../../../src/steps/registry/past-jumps.ts'
import { makeRunStarted, writeRunJournal } from '../../../helpers/runs.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

const [EARLIER, OWN] = ['20270101-000000-schema-registry-aaaa', '20270102-000000-complete-loss-bbbb']
const preview = { sentence: 'write', changes: [], commands: [] }
const intent = (step: string, target = {}) => ({
  type: 'step.intent',
  step,
  key: step,
  effect: 'change',
  target,
  preview,
})
const acted = (step: string, receipt?: unknown) => ({ type: 'step.acted', step, key: step, receipt })
const RESTORED = {
  type: 'step.settled',
  step: 'check-registry',
  key: 'check-registry',
  effect: 'read',
  target: { expected: [{ subject: ':.team:a', version: 1, id: 7, deleted: false }] },
  detail: '',
  seconds: 0,
  proves: null,
}

const read = (entries: readonly object[], started = {}) => {
  const runs = createFileRunStore(createTestFolder('jumps'))
  writeRunJournal(runs, EARLIER, [makeRunStarted(EARLIER, started), ...(entries as StoredJournalEntry[])])
  writeRunJournal(runs, OWN, [makeRunStarted(OWN)])
  return readPastJumps({ runs, own: OWN })
}

it.each(['replay-schemas', 'restore-schemas', 'copy-schemas', 'overwrite-schema-ids'])(
  'reads the receipt of %s',
  (step) => {
    const entries = [RESTORED, intent(step), acted(step, { versions: 1, nextId: 1008 })]
    expect(read(entries)).toEqual({ highestId: 1007, contexts: [':.team:'], unread: [] })
  },
)

it.each(['skip-schema-ids', 'first-skip-schema-ids', 'abandon-skip-schema-ids'])(
  'counts a begun %s as a jump',
  (step) => {
    const begun = intent(step, { topic: '_schemas', highestId: 1 })
    expect(read([begun])).toEqual({ highestId: 1001, contexts: [], unread: [] })
    expect(read([begun, acted(step, 1005)]).highestId).toBe(1004)
  },
)

it.each([
  ['an import', [intent('import-schemas'), acted('import-schemas')]],
  ['a killed replay', [intent('replay-schemas')]],
  ['a resumed replay', [intent('replay-schemas'), intent('replay-schemas'), acted('replay-schemas', { nextId: null })]],
])('does not know how far %s has jumped', (_, entries) => {
  expect(read([RESTORED, ...entries])).toMatchObject({ highestId: 7, unread: [expect.stringContaining(EARLIER)] })
})

it.each(['import-schemas', 'replay-schemas'])(
  'knows that a %s of today without a reservation has not jumped',
  (step) => {
    expect(read([RESTORED, intent(step, RESERVES_IDS)])).toMatchObject({ highestId: 7, unread: [] })
    expect(read([RESTORED, intent(step), intent(step, RESERVES_IDS)]).unread).toEqual([
      expect.stringContaining(EARLIER),
    ])
  },
)

it.each([
  [{ identity: 'before the rebuild' }, 1001],
  [{ cluster: 'another name' }, 1001],
  [{ cluster: 'another name', identity: 'another' }, 0],
])('knows the cluster by its identity or its name: %j', (started, highestId) => {
  expect(read([intent('skip-schema-ids', { highestId: 1 })], started).highestId).toBe(highestId)
})
