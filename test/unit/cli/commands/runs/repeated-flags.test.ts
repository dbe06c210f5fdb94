// kdr runs resume takes the flags of the command that began the run, if their values are the same.
import { Command } from 'commander'
import { expect, it } from 'vitest'
import { DEFAULT_RESTORE_OPTIONS } from '../../../../../src/backup/restore/options.ts'
import { addFlags } from '../../../../../src/cli/command-loader.ts'
import { spec as restoreSpec } from '../../../../../src/cli/commands/backup/restore/restore.ts'
import { spec as failbackSpec } from '../../../../../src/cli/commands/failback.ts'
import { spec as failoverSpec } from '../../../../../src/cli/commands/failover.ts'
import { spec as recoverSpec } from '../../../../../src/cli/commands/recover/spec.ts'
import { listRepeatableFlags, requireSameFlags } from '../../../../../src/cli/commands/runs/repeated-flags.ts'
import { spec } from '../../../../../src/cli/commands/runs/resume.ts'
import { APPROVAL_FLAGS, type FlagTable } from '../../../../../src/cli/flags.ts'
import type { RunStarted } from '../../../../../src/engine/events.ts'
import { encodeJournalValue } from '../../../../../src/engine/journal-values.ts'
import { makeRunStarted } from '../../../../helpers/runs.ts'

const listLongFlags = (flags: FlagTable) => addFlags(new Command(), flags).options.map(({ long }) => long)

const resume = (flags: string, started: Partial<RunStarted>) => () =>
  requireSameFlags(
    ['runs', 'resume', 'r1', ...flags.split(' ')],
    { ...makeRunStarted('r1', { scenario: 'complete-loss', options: {} }), ...started } as RunStarted,
    listRepeatableFlags(APPROVAL_FLAGS),
  )

const FLAGS = '--restore-retention --gone 3,kafka --first a --first b --rate 2MB'
const TYPED = { command: `recover complete-loss --cluster prod ${FLAGS}`.split(' ') }

it('kdr runs resume accepts every flag of the commands that start a run, except the dry-run flags', () => {
  const own = listLongFlags(spec.flags)
  const all = [recoverSpec, restoreSpec, failoverSpec, failbackSpec].flatMap(({ flags }) => listLongFlags(flags))
  expect(new Set(all.filter((flag) => !own.includes(flag)))).toEqual(new Set(['--dry-run', '--assume-failure']))
})

it.each([FLAGS, '--gone=kafka,3', '--first b --first a', '--rate 2000KB --allow change', '--non-interactive'])(
  'accepts %s in kdr runs resume if the flags do not differ from those that started the run',
  (flags) => expect(resume(flags, TYPED)).not.toThrow(),
)

it.each([
  ['--rate 5MB', 'run r1 began with --rate 2MB, not --rate 5MB'],
  ['--first a', 'run r1 began with --first a --first b, not --first a'],
  ['--verify-first', 'run r1 did not begin with --verify-first'],
  ['--no-groups', 'run r1 did not begin with --no-groups'],
  ['--planned', 'run r1 did not begin with --planned'],
])('refuses %s in kdr runs resume, and says how the run was started', (flags, message) => {
  expect(resume(flags, TYPED)).toThrow(
    expect.objectContaining({ exit: 'usage', message: expect.stringContaining(message) }),
  )
})

it('kdr runs resume checks its flags against the options in the journal if an older journal does not record the command line', () => {
  const backup = { ...DEFAULT_RESTORE_OPTIONS, restoreRetention: true, first: ['a', 'b'], bytesPerSecond: 2_000_000 }
  const older = { options: encodeJournalValue({ gone: [3], rebuild: { backup, goneNodes: ['kafka'] } }) }
  expect(resume(`${FLAGS} --offsets auto`, older)).not.toThrow()
  expect(resume('--gone 4', older)).toThrow('did not begin with --gone 4')
})

it.each(['2027-03-02T10:00:00', '2027-02-30T10:00:00+01:00'])(
  'kdr runs resume compares --to-time with the moment that the run has used, and not with %s in an older journal',
  (typed) => {
    const backup = { ...DEFAULT_RESTORE_OPTIONS, toTime: Date.UTC(2027, 2, 2, 9) }
    const older = { command: ['recover', '--to-time', typed], options: encodeJournalValue({ rebuild: { backup } }) }
    expect(resume('--to-time 2027-03-02T09:00:00Z', older)).not.toThrow()
    expect(resume('--to-time 2027-03-02T10:00:00Z', older)).toThrow('began with --to-time 2027-03-02T09:00:00.000Z')
  },
)
