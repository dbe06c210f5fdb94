// The journals of the deletions of kdr protect expire with the retention. No other journal does.
import { expect, it } from 'vitest'
import { createFileRunStore } from '../../../../src/adapters/system/run-store.ts'
import { openProtectDeletions } from '../../../../src/cli/commands/protect/journal.ts'
import type { ApprovalInvocation } from '../../../../src/cli/run/approval.ts'
import { formatRunId } from '../../../../src/model/run-id.ts'
import type { LocalState } from '../../../../src/operations/world.ts'
import { days } from '../../../../src/units.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { makeRunFinished, makeRunStarted, writeRunJournal } from '../../../helpers/runs.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

const NOW = Date.UTC(2027, 0, 5)
const WHERE = '/backups'

it.each([
  [{ keepDays: 7 }, 7],
  [{ keepFull: 2 }, 30],
  [null, 30],
])('with the rule %o, keeps the journals of kdr protect for %i days', async (policy, kept) => {
  const store = createFileRunStore(createTestFolder('runs'))
  const record = (age: number, scenario: string, title: string, cluster = WHERE) => {
    const run = formatRunId(NOW - days(age), scenario, 'abcdef')
    writeRunJournal(store, run, [makeRunStarted(run, { scenario, title, cluster }), makeRunFinished(run)])
    return run
  }
  record(kept + 2, 'prune-backups', 'Deletions of kdr protect')
  const remaining = [
    record(kept, 'prune-backups', 'Deletions of kdr protect'),
    record(400, 'prune-backups', 'Deletions of kdr protect', '/other'),
    record(401, 'prune-backups', 'Prune backups'),
    record(402, 'single-broker', 'Recover a broker'),
  ]

  const invocation = {
    options: { allow: ['delete'], confirm: WHERE },
    terminal: { redact: (text: string) => text },
    interruption: { signal: NO_ABORT },
  } as unknown as ApprovalInvocation
  const clock = { now: () => NOW, monotonic: () => 0, randomHex: () => '000000' } as unknown as LocalState['clock']
  const localState = { store, clock, actor: { user: 'ops', host: 'here', pid: 1 } }
  const deletions = await openProtectDeletions(invocation, localState, WHERE, policy)
  await deletions?.journal('one archive', ['a'], async () => [])
  deletions?.close()

  expect(store.list()).toEqual([formatRunId(NOW, 'prune-backups', '000000'), ...remaining])
})
