import { expect, it } from 'vitest'
import { wrapText } from '../../../src/cli/output/text.ts'
import { addSelection, formatKdrCommand, kdr, kdrOn, splitOutsideCommands } from '../../../src/model/kdr-command.ts'
import { reprintStoredAdvice } from '../../../src/report/stored-advice.ts'
import { selectForTest } from '../../helpers/selection.ts'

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
])('prints %s with what it takes of the selection', (words, line) => {
  selectForTest(STAGING)
  expect(formatKdrCommand(words.split(' '))).toBe(`kdr ${line}`)
})

it('names a cluster without a configuration by its flags, where the command has them', () => {
  selectForTest({ cluster: { name: 'shop', flags: ['--project', 'shop'] }, timeout: 60_000 })
  expect(kdr('doctor')).toBe('kdr doctor --project shop --timeout 1m')
  expect(kdr('backup', 'list')).toBe('kdr backup list --cluster shop')
  expect(kdrOn('standby', 'doctor')).toBe('kdr doctor --cluster standby --timeout 1m')
  expect(addSelection([])).toEqual([])
})

it('finds the run of a move by the name of its pair', () => {
  selectForTest({ cluster: { name: 'west', pair: 'shop' } })
  expect([kdr('runs', 'resume'), kdr('doctor')]).toEqual([
    'kdr runs resume --cluster shop',
    'kdr doctor --cluster west',
  ])
})

it('never breaks a line within a command', () => {
  selectForTest(STAGING)
  const command = kdr('recover', 'offsets', '--group', "it's mine", '--dry-run')
  expect(wrapText(`first look, then run ${command}; it asks`, 20)).toEqual([
    'first look, then run',
    `${command};`,
    'it asks',
  ])
  expect(wrapText(`Next: ${command}`, 20)).toEqual([`Next: ${command}`])
  for (const text of ['', ' a  b ', "kdr doctor --x 'open", 'kdr diagnoses it'])
    expect(splitOutsideCommands(text).join(' ')).toBe(text)
})

it.each([
  ['kdr recover single-broker --broker 2', 'kdr recover single-broker --broker 2 --cluster staging --store /b'],
  ['repair it, then kdr runs resume 1-a --config /home/bob/k.yaml', 'repair it, then kdr runs resume 1-a --store /b'],
  ['kdr doctor shows more', 'kdr doctor --cluster staging --store /b shows more'],
  ['check the disk', 'check the disk'],
])('prints the stored advice "%s" for its reader', (stored, printed) => {
  selectForTest({ cluster: { name: 'staging' }, store: '/b' })
  expect(reprintStoredAdvice(stored)).toBe(printed)
})
