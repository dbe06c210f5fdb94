// Every command and flag that a released kdr had is still taken, and the exit codes mean what they meant.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Command } from 'commander'
import { expect, it } from 'vitest'
import { loadCommandTree } from '../../src/cli/command-loader.ts'
import { buildCommandTree } from '../../src/cli/tree.ts'
import { EXIT_CODES } from '../../src/errors.ts'
import { unpackReleasedSamples } from './release-samples.ts'

interface Released {
  readonly command: string
  readonly arguments: readonly string[]
  readonly flags: readonly string[]
}
const released: readonly Released[] = JSON.parse(readFileSync(new URL('commands.json', import.meta.url), 'utf8'))

/** Something to type for each kind of value. */
const VALUES: Readonly<Record<string, string>> = {
  '--kafka': '4',
  '--platform': 'docker',
  '--with': 'schema-registry',
  '--fault': 'kill-broker',
  '--allow': 'lose-data',
  '--output': 'json',
  '--compression': 'zstd',
  '--level': 'record',
  '--existing': 'recreate',
  '--offsets': 'auto',
  '--gone': '3,4',
  '--to-time': '2026-11-23T03:15:00Z',
  '--from-time': '2026-11-23T03:15:00Z',
  '--deleted-since': '2026-11-23T03:15:00Z',
  '--store-as-of': '2026-11-23T03:15:00Z',
  '--rate': '10MB',
  '--timeout': '30s',
  '--shard-timeout': '10m',
  '--detected': '2026-11-23T03:15:00Z',
  '--shard': '2/8',
  '--step': 'dns=done',
}
const ARGUMENTS: Readonly<Record<string, string>> = {
  '<what>': 'all',
  '<fault>': 'kill-broker',
  '<shell>': 'bash',
  '<scenario>': 'single-broker',
}

/** What `kdr` was understood to be told; null: nothing was run. */
const told = async (
  args: readonly string[],
): Promise<{ readonly command: string; readonly options: Readonly<Record<string, unknown>> } | null> => {
  let seen: { readonly command: string; readonly options: Readonly<Record<string, unknown>> } | null = null
  const program = buildCommandTree('1', async (_, command) => {
    seen = { command: command.name(), options: command.optsWithGlobals() }
  })
  const quiet = (at: typeof program): void => {
    at.exitOverride().configureOutput({ writeOut: () => {}, writeErr: () => {} })
    for (const each of at.commands) quiet(each)
  }
  quiet(program)
  await program.parseAsync(args, { from: 'user' })
  return seen
}

const runnable = released.filter(({ command }) => !['', 'runs', 'backup', 'schemas', 'config', 'lab'].includes(command))
const typed = runnable.map(({ command, arguments: wanted, flags }) => {
  const before = [
    ...command.split(' '),
    ...wanted.filter((each) => each.startsWith('<')).map((each) => ARGUMENTS[each] ?? 'name'),
  ]
  return { command, before, flags }
})

it.each(typed)(
  'still accepts kdr $command with each flag that an earlier release had',
  async ({ command, before, flags }) => {
    expect(await told(before)).toMatchObject({ command: command.split(' ').at(-1) })
    for (const flag of flags) {
      const [long = ''] = /--[\w-]+/.exec(flag) ?? []
      const value = flag.includes('<') ? [VALUES[long] ?? '1'] : []
      const name = long.replace(/^--(no-)?/, '').replaceAll(/-(\w)/g, (_, letter: string) => letter.toUpperCase())
      expect((await told([...before, long, ...value]))?.options, `${command} ${flag}`).toHaveProperty(name)
    }
  },
)

/** By command: its flags, long and short, without their values. */
const releasedFlags = (
  ['7d68559', '0.2.0', '0.3.0', '0.4.0', '0.5.0', '0.6.0', '0.7.0', '0.8.0', '0.9.0', '0.10.0', '0.11.0'] as const
).flatMap((release) => {
  const samples = unpackReleasedSamples(release)
  const flags: Record<string, readonly string[]> = JSON.parse(readFileSync(join(samples.folder, 'flags.json'), 'utf8'))
  samples.remove()
  return Object.entries(flags).map(([name, each]) => [name, release, each] as const)
})

const SHORT: Readonly<Record<string, string>> = {
  '-V': '--version',
  '-h': '--help',
  '-o': '--output',
  '-q': '--quiet',
  '-v': '--verbose',
  '-n': '--dry-run',
  '-f': '--follow',
}
/** These print and end, so no command runs. */
const PRINTS: Readonly<Record<string, string>> = {
  '--help': 'commander.helpDisplayed',
  '--version': 'commander.version',
}

const wholeTree = await loadCommandTree(buildCommandTree('1', async () => {}))

/** The command itself, then those above it. */
const lineageOf = (words: readonly string[]): readonly Command[] => {
  const lineage = [wholeTree]
  for (const word of words) lineage.unshift(...(lineage[0]?.commands.filter((each) => each.name() === word) ?? []))
  return lineage
}

it.each(releasedFlags)('still accepts kdr %s with each flag that it had in release %s', async (name, _, flags) => {
  const words = name.split(' ').filter((word) => word !== '')
  const lineage = lineageOf(words)
  expect(lineage).toHaveLength(words.length + 1)
  // A group has no action, so its flags are typed before one of its commands.
  const [group] = lineage
  const below = group?.commands[0]
  const wanted =
    (below ?? group)?.registeredArguments
      .filter(({ required }) => required)
      .map((each) => ARGUMENTS[`<${each.name()}>`] ?? 'name') ?? []
  const typedWith = (...flag: readonly string[]) =>
    below === undefined ? [...words, ...wanted, ...flag] : [...words, ...flag, below.name(), ...wanted]
  for (const flag of flags) {
    const long = SHORT[flag] ?? flag
    const prints = PRINTS[long]
    if (prints !== undefined) {
      await expect(told([...words, flag]), flag).rejects.toMatchObject({ code: prints, exitCode: 0 })
      continue
    }
    const option = lineage.flatMap(({ options }) => options).find((each) => each.long === long)
    const value =
      option?.required === true
        ? [option.argChoices?.[0] ?? VALUES[long] ?? (/duration|time|interval/.test(option.flags) ? '10m' : '1')]
        : []
    const [without, given] = [await told(typedWith()), await told(typedWith(flag, ...value))]
    expect(given?.options, flag).toHaveProperty(option?.attributeName() ?? long)
    // A flag that repeats the default changes nothing.
    if (value.length === 0) expect(given?.options, flag).not.toEqual(without?.options)
  }
})

it('keeps the exit codes of earlier releases', () => {
  const then = {
    ok: 0,
    failed: 1,
    usage: 2,
    declined: 3,
    approvalMissing: 4,
    refused: 5,
    stopped: 6,
    unknown: 7,
    locked: 8,
    breached: 9,
  }
  const beyond = { backupIncomplete: 20, corrupt: 21, wrongKey: 22, noSuchStore: 23, interrupted: 130, terminated: 143 }
  for (const [name, code] of Object.entries({ ...then, ...beyond }))
    expect(EXIT_CODES).toHaveProperty([name, 'code'], code)
})
