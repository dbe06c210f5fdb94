// A newcomer's first guess leads to the right command, and never to one that only looks alike.
import type { CommanderError } from 'commander'
import { expect, it } from 'vitest'
import { loadCommandTree } from '../../../src/cli/command-loader.ts'
import { adviseOnNamespace } from '../../../src/cli/flags.ts'
import { buildCommandTree } from '../../../src/cli/tree.ts'
import { toUsageError } from '../../../src/cli/usage-errors.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { resolveScenario } from '../../../src/operations/recover/options.ts'

const explain = async (line: string) => {
  const program = await loadCommandTree(buildCommandTree('0', async () => {}))
  for (const command of [program, ...program.commands.flatMap((each) => [each, ...each.commands])])
    command.exitOverride().configureOutput({ outputError: () => {} })

  const words = line.split(' ')
  const error = await program.parseAsync(words, { from: 'user' }).catch((thrown: unknown) => thrown)
  const { message, hint = '' } = toUsageError(error as CommanderError, words)
  return { message, hint: spellCommands(hint) }
}

it.each([
  ['status', 'kdr diagnose'],
  ['health', 'kdr diagnose'],
  ['resume', 'kdr runs resume'],
  ['ls', 'kdr backup list'],
  ['backup ls', 'kdr backup list'],
  ['runs ls', 'kdr runs list'],
  ['validate', 'kdr config check'],
  ['config validate', 'kdr config check'],
  ['backup validate', 'kdr backup verify'],
  ['continue', 'kdr runs resume'],
  ['history', 'kdr runs list'],
  ['cancel', 'kdr runs abandon'],
  ['runs abort', 'kdr runs abandon'],
  ['report', 'kdr runs report'],
  ['init', 'kdr config init'],
  ['version', 'kdr --version'],
  ['plan', 'kdr recover --dry-run'],
  ['rollback', 'kdr runs show'],
  ['single-broker', 'kdr recover single-broker --dry-run'],
  ['backup status', 'kdr backup --help'],
  ['recover --yes', '--allow'],
  ['recover --auto-approve', '--allow'],
  ['recover --ci', '--non-interactive'],
  ['recover --no-input', '--non-interactive'],
  ['postmortem', 'kdr runs report'],
  ['schemas import', 'kdr recover schema-registry --schemas FILE'],
  ['drill --list', 'single-broker'],
  ['backup full', 'kdr backup create --full'],
  ['backup incremental', 'kdr backup create --incremental'],
  ['backup cleanup', 'kdr backup prune --dry-run'],
  ['backup restore latest full', 'write all'],
  ['diagnose -n kafka', '--namespace'],
  ['backup restore latest all -n kafka', '--namespace'],
])('answers the mistaken command kdr %s by pointing to %s, and suggests nothing else', async (line, pointer) => {
  const { message, hint } = await explain(line)
  expect(hint).toContain(pointer)
  expect(message).not.toContain('Did you mean')
})

it.each([
  ['diagnsoe', 'diagnose'],
  ['drlil', 'drill'],
  ['backup lst', 'list'],
  ['diagnose --namespce kafka', '--namespace'],
])('suggests the right spelling for the typo in kdr %s', async (line, meant) => {
  expect((await explain(line)).message).toContain(`(Did you mean ${meant}?)`)
})

it('advises --namespace if the word after -n is not a scenario', () => {
  expect(() => resolveScenario('kafka', adviseOnNamespace(['recover', '-n', 'kafka'], 'kafka'))).toThrow(
    expect.objectContaining({ hint: expect.stringContaining('--namespace kafka') }),
  )
})
