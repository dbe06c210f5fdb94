// Which flags of the operator's command an advised command repeats.
import { expect, it } from 'vitest'
import { DEFAULT_RESTORE_OPTIONS, formatRestoreOfTopics } from '../../../src/backup/restore/options.ts'
import { loadCommandTree } from '../../../src/cli/command-loader.ts'
import { APPROVAL_FLAGS, CLUSTER_FLAGS } from '../../../src/cli/flags.ts'
import { buildCommandTree } from '../../../src/cli/tree.ts'
import { formatKdrCommand, kdrWithout, type Message, spellCommands } from '../../../src/model/advice.ts'
import { splitCommand } from '../../../src/model/typed-command.ts'
import { listCommands, parseCommand } from '../../helpers/advised-command.ts'

const spell = (typed: string, advice: string | Message): string =>
  spellCommands(typeof advice === 'string' ? formatKdrCommand(advice.split(' ')) : advice, {
    typed: typed.split(' '),
  }).replace('kdr ', '')

it.each([
  [
    'recover complete-loss --backup b --retained-only --allow stop',
    'recover complete-loss',
    '--backup b --retained-only',
  ],
  ['--cluster recover -vn -o json recover --no-fence complete-loss', 'recover complete-loss', '--dry-run --no-fence'],
  ['recover complete-loss --backup a --to-time=2026-01-01', 'recover complete-loss --backup b', '--to-time=2026-01-01'],
  ['recover complete-loss --backup a --no-fence --first x', 'backup restore a all --existing recreate', '--first x'],
  ['recover quorum --snapshot copy', 'recover zookeeper', '--snapshot copy'],
  ['recover topic t --backup a --retained-only', 'recover topic t --to-time TIME', '--retained-only'],
  ['backup restore latest data --topic a --topic b', 'backup restore a metadata', '--topic a --topic b'],
  ['backup restore a all --in-cluster --workers 2 --lossy', 'backup restore a all --shard 1/4', '--lossy'],
  ['failback --no-replay --take-over r', 'failback shop', '--no-replay'],
  ['runs abandon --topics delete --producers-stopped', 'runs abandon r', '--topics delete --producers-stopped'],
  ['verify --watch 30 system --schemas file', 'verify', 'system --schemas file'],
])('after kdr %s, the advice kdr %s gets %s', (typed, advice, added) => {
  expect(spell(typed, advice)).toBe(`${advice} ${added}`)
})

it.each([
  ['recover multi-broker --gone 3 -n', 'recover single-broker --broker 2'],
  ['recover single-broker --broker 1 -n', 'recover single-broker --broker 2'],
  ['recover single-broker --broker 2 --if-needed', 'recover single-broker --broker 2'],
  ['recover topic offsets --backup a', 'recover offsets'],
  ['recover topic a --backup a', 'recover topic b'],
  ['recover --max-starts 2', 'recover quorum'],
  ['recover schema-registry --backup a', 'recover schema-registry --schemas FILE'],
  ['recover complete-loss --retained-only', 'backup restore a retention'],
  ['recover complete-loss --retained-only', 'recover complete-loss --help'],
  ['backup restore a all --exclude-topic t', 'backup restore a data --topic t'],
  ['failover --planned -n', 'failover shop'],
  ['runs abandon a --topics delete', 'runs abandon b'],
  ['runs abandon a --close-only', 'runs abandon a'],
  ['verify system --schemas file', 'verify performance'],
])('after kdr %s, the advice kdr %s is another request, and stays as it is', (typed, advice) => {
  expect(spell(typed, advice)).toBe(advice)
})

it('adds a node to those that the operator has given up', () => {
  expect(spell('recover multi-broker --gone 3', 'recover multi-broker --gone 4')).toBe(
    'recover multi-broker --gone 3,4',
  )
})

it('leaves out the flag that the advice means to drop', () => {
  const advice = kdrWithout('--snapshot', 'recover', 'zookeeper')
  expect(spell('recover zookeeper --snapshot copy -n', advice)).toBe('recover zookeeper --dry-run')
})

it('restores other topics with the same choices, but does not replace them unasked', async () => {
  const pods = { workers: 2, image: 'kdr:1', secret: null, claim: null, runAs: 7 }
  const chosen = { toTime: Date.UTC(2026, 0, 1), replicationFactor: 1, bytesPerSecond: 5e6, groups: false, pods }
  const options = { ...DEFAULT_RESTORE_OPTIONS, store: '/b', name: 'a', topics: ['x'], ...chosen }
  const advice = formatRestoreOfTopics({ ...options, existing: 'recreate', fence: false }, 'data', ['t'])
  expect((await parseCommand(spell('', advice).split(' '))).options).toMatchObject({
    ...{ topic: ['t'], toTime: chosen.toTime, replicationFactor: 1, rate: 5e6, groups: false, existing: 'refuse' },
    ...{ inCluster: true, workers: 2, image: 'kdr:1', runAs: 7 },
  })
})

/** These flags select the cluster or the output, answer one attempt, or make the command another request. */
const NOT_REPEATED = [
  ...Object.keys({ ...APPROVAL_FLAGS, ...CLUSTER_FLAGS }).map((syntax) => syntax.replace(/ .*/, '')),
  ...['--cluster', '--config', '--timeout', '--store', '--store-as-of', '--deployment', '--unfenced'],
  ...['--output', '--no-color', '--quiet', '--verbose', '--watch', '--run', '--planned', '--close-only'],
].filter((flag) => flag !== '--stall-timeout')

it.each(['recover complete-loss', 'backup restore a all', 'failover', 'failback', 'runs abandon', 'verify'])(
  'knows every flag of kdr %s: whether it has a value, and whether advice repeats it',
  async (line) => {
    const program = buildCommandTree('0', async () => {})
    const words = line.split(' ')
    const named = program.commands.find((each) => each.name() === words[0])!
    await loadCommandTree(named)
    const command = listCommands(named).findLast((each) => words.includes(each.name()))!
    for (const { long = '', required, optional } of [...command.options, ...program.options]) {
      if (long === '--version') continue
      const flag = required || optional ? `${long} 1` : long
      expect(splitCommand(`${flag} ${line}`.split(' ')).args, long).toEqual(words)
      expect(spell(`${line} ${flag}`, line)).toBe(NOT_REPEATED.includes(long) ? line : `${line} ${flag}`)
    }
  },
)
