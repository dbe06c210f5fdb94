import { expect, it } from 'vitest'
import { wrapText } from '../../../src/cli/output/text.ts'
import { parseStoredHint } from '../../../src/engine/old-journals.ts'
import {
  adviseLongerTimeout,
  formatGoneCommand,
  formatKdrCommand,
  kdr,
  kdrOn,
  spellCommands,
} from '../../../src/model/advice.ts'
import { addSelection, splitOutsideCommands, splitShellWords } from '../../../src/model/kdr-command.ts'

const STAGING = { cluster: { name: 'staging' }, config: 'my.yaml', store: '/a $& b', timeout: 90_000 }
const FILES = "--config my.yaml --store '/a $& b'"

it.each([
  ['diagnose', `diagnose --cluster staging ${FILES} --timeout 90s`],
  ['diagnose --timeout 3m', `diagnose --timeout 3m --cluster staging ${FILES}`],
  ['diagnose --bootstrap a:1', `diagnose --bootstrap a:1 ${FILES} --timeout 90s`],
  ['show quorum --cluster of-the-platform', 'show quorum --cluster staging --config my.yaml --timeout 90s'],
  ['backup list --store /other', 'backup list --store /other --cluster staging --config my.yaml'],
  ['runs resume', `runs resume --cluster staging ${FILES} --timeout 90s`],
  ['runs resume 1-a', `runs resume 1-a ${FILES} --timeout 90s`],
  ['drill quorum', 'drill quorum --config my.yaml'],
  ['recover topic --help', 'recover topic --help'],
])("adds the operator's flags to the advised command kdr %s, as far as that command accepts them", (words, line) => {
  expect(spellCommands(formatKdrCommand(words.split(' ')), STAGING)).toBe(`kdr ${line}`)
})

it('an advised command selects an unconfigured cluster by flags such as --project if it accepts them, and otherwise by --cluster', () => {
  const shop = { cluster: { name: 'shop', flags: ['--project', 'shop'] }, timeout: 60_000 }
  expect(spellCommands(kdr('doctor'), shop)).toBe('kdr doctor --project shop --timeout 1m')
  expect(spellCommands(kdr('backup', 'list'), shop)).toBe('kdr backup list --cluster shop')
  expect(spellCommands(kdrOn('standby', 'doctor'), shop)).toBe('kdr doctor --cluster standby --timeout 1m')
  expect(addSelection([], shop)).toEqual([])
})

it('names the cluster pair instead of a single cluster in the command that resumes a failover', () => {
  expect(spellCommands([kdr('runs', 'resume'), kdr('doctor')], { cluster: { name: 'west', pair: 'shop' } })).toEqual([
    'kdr runs resume --cluster shop',
    'kdr doctor --cluster west',
  ])
})

it('after a timeout, kdr advises a longer --timeout, or kdr doctor if the timeout was already 2 min', () => {
  expect([undefined, 30_000, 120_000].map((timeout) => spellCommands(adviseLongerTimeout(), { timeout }))).toEqual([
    'kdr diagnose --timeout 30s',
    'kdr diagnose --timeout 2m',
    'kdr doctor --timeout 2m',
  ])
})

it.each(["it's mine", '', 'a"\\b', 'two\nlines', '$& $1', "''"])('quotes the word %j for a shell', (group) => {
  const words = ['recover', 'offsets', '--group', group]
  expect(splitShellWords(spellCommands(formatKdrCommand(words)))).toEqual(['kdr', ...words])
})

const OFFSETS = kdr('recover', 'offsets', '--group', "it's mine", '--dry-run')

it.each([spellCommands(OFFSETS), spellCommands(OFFSETS, STAGING)])(
  'never breaks a line within a command (%#)',
  (command) => {
    expect(wrapText(`first look, then run ${command}; it asks`, 20)).toEqual([
      'first look, then run',
      `${command};`,
      'it asks',
    ])
    expect(wrapText(`Next: ${command}`, 20)).toEqual([`Next: ${command}`])
    for (const text of ['', ' a  b ', "kdr doctor --x 'open", 'kdr diagnoses it'])
      expect(splitOutsideCommands(text).join(' ')).toBe(text)
  },
)

it.each([
  ['kdr recover single-broker --broker 2', 'kdr recover single-broker --broker 2 --cluster staging --store /b'],
  ['repair it, then kdr runs resume 1-a --config /home/bob/k.yaml', 'repair it, then kdr runs resume 1-a --store /b'],
  ['kdr doctor shows more', 'kdr doctor --cluster staging --store /b shows more'],
  ['check the disk', 'check the disk'],
])('adds the current user\'s flags to the stored advice "%s"', (stored, printed) => {
  expect(spellCommands(parseStoredHint(stored), { cluster: { name: 'staging' }, store: '/b' })).toBe(printed)
})

it("an advised command with --gone repeats the operator's backup flags, but not approval flags such as --allow", () => {
  const typed = 'recover complete-loss --backup b1 --gone 1 --allow stop --to-time=2026-01-01 --retained-only'
  const selection = { cluster: { name: 'prod' }, typed: typed.split(' ') }
  expect(spellCommands(formatGoneCommand([1, 'kafka-2', 1]), selection)).toBe(
    'kdr recover complete-loss --gone 1,kafka-2 --cluster prod --backup b1 --to-time=2026-01-01 --retained-only',
  )
})
