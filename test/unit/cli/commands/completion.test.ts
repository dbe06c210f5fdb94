// Completion, in the shells themselves: each loads the script that kdr prints, and Tab is pressed.
import { spawnSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { openDirectoryStore } from '../../../../src/adapters/directory/open-directory.ts'
import { type CompletionNameSource, completeCommandLine } from '../../../../src/cli/commands/completion.ts'
import { buildCommandTree } from '../../../../src/cli/tree.ts'
import { createKdrRunner, type KdrRunner } from '../../../helpers/kdr.ts'
import { writeSampleArchive } from '../../../helpers/sample-archive.ts'

const program = buildCommandTree('0', async () => {})
const FOUND: Readonly<Record<string, readonly string[]>> = {
  clusters: ['prod', 'lab'],
  backups: ['latest', 'full_2'],
  runs: ['run-1'],
  faults: ['kill-broker'],
}
const names: CompletionNameSource = async (lookup) =>
  (FOUND[lookup] ?? ['single-broker', 'restart', 'change']).map((word) => ({ word }))
const offered = async (line: string) => {
  const { words, files } = await completeCommandLine(program, line.split(' ').slice(1), names)
  return [...words.map(({ word }) => word), ...(files ? [':files'] : [])]
}

it.each([
  ['kdr rec', ['recover']],
  ['kdr recover si', ['single-broker']],
  ['kdr recover --cluster prod si', ['single-broker']],
  ['kdr recover single-broker --dr', ['--dry-run']],
  ['kdr recover single-broker --dry-run --dr', []],
  ['kdr recover single-broker --b', ['--broker', '--bootstrap']],
  ['kdr recover complete-loss --b', ['--backup', '--bootstrap']],
  ['kdr help recover si', ['single-broker']],
  ['kdr recover --allow re', ['restart']],
  ['kdr recover --allow restart,', ['restart,single-broker', 'restart,change']],
  ['kdr recover --cluster ', ['prod', 'lab']],
  ['kdr recover --cluster=p', ['--cluster=prod']],
  ['kdr recover schema-registry --schemas ', [':files']],
  ['kdr recover zookeeper --snapshot ', [':files']],
  ['kdr --cluster prod diag', ['diagnose']],
  ['kdr lab br', ['break']],
  ['kdr lab up --kafka ', ['3.5', '3.9', '4']],
  ['kdr runs show ', ['run-1']],
  ['kdr runs resume --take-over ', ['run-1']],
  ['kdr backup ver', ['verify']],
  ['kdr backup verify la', ['latest']],
  ['kdr backup restore latest da', ['data']],
  ['kdr backup create --compression z', ['zstd']],
  ['kdr schemas export ', [':files']],
  ['kdr completion f', ['fish']],
  ['kdr nonsense x', []],
])('completes the command line "%s"', async (line, words) => expect(await offered(line)).toEqual(words))

describe('the shell completion script', () => {
  let kdr: KdrRunner
  let env: Readonly<Record<string, string>>
  let folder = ''
  const SCENARIO = 'single-broker'

  beforeAll(async () => {
    kdr = createKdrRunner()
    folder = path.join(kdr.home, 'shells')
    mkdirSync(folder)
    for (const shell of ['bash', 'zsh', 'fish'])
      writeFileSync(path.join(folder, shell), (await kdr(['completion', shell])).out)
    const bin = path.join(import.meta.dirname, '..', '..', '..', '..', 'bin', 'kdr.js')
    writeFileSync(
      path.join(folder, 'kdr'),
      `#!/bin/sh\n[ "$1" = completion ] && exec '${process.execPath}' '${bin}' "$@"\nprintf 'RAN[%s]\\n' "$*"\n`,
      {
        mode: 0o755,
      },
    )
    writeFileSync(path.join(folder, 'schemas.json'), '')
    env = {
      PATH: `${folder}:${process.env['PATH']}`,
      HOME: folder,
      XDG_STATE_HOME: folder,
      TERM: 'dumb',
      LANG: 'C.UTF-8',
    }
  })
  afterAll(() => kdr.remove())

  const run = (program: string, args: readonly string[]): string => {
    const { stdout, stderr, error } = spawnSync(program, args, { cwd: folder, env, encoding: 'utf8', timeout: 60_000 })
    if (error !== undefined) throw new Error(`${program} is needed for this test: ${error.message}`)
    return stdout + stderr
  }
  const inBash = (line: string) => {
    const words = line.split(' ')
    const script = `source ./bash; COMP_WORDS=(${words.map((word) => `'${word}'`).join(' ')}); COMP_CWORD=${words.length - 1}; _kdr; printf '%s\\n' "\${COMPREPLY[@]}"`
    return run('bash', ['--norc', '-c', script]).trim().split('\n')
  }
  const inFish = (line: string) =>
    run('fish', ['--no-config', '-c', `source ./fish; complete -C '${line}'`])
      .trim()
      .split('\n')
      .map((each) => each.split('\t')[0])
  /** A real line editor on a terminal of its own; Enter runs the completed line. */
  const inZsh = (line: string) => {
    const script = `zmodload zsh/zpty; zpty z zsh -f -i
zpty -w z 'autoload -U compinit; compinit -u -D; source ./zsh; echo REA""DY'
zpty -r -t z said '*READY*' || zpty -r z said '*READY*'
zpty -w -n z "$1"$'\\t\\n'
zpty -r z said '*RAN*]*'; print -r -- "$said"`
    return /RAN\[(.*?)\s*\]/.exec(run('zsh', ['-f', '-c', script, 'zsh', line]))?.[1]
  }

  it('completes commands, scenarios and files in bash', () => {
    expect(inBash('kdr diag')).toEqual(['diagnose'])
    expect(inBash('kdr recover si')).toEqual([SCENARIO])
    expect(inBash('kdr recover schema-registry --schemas sch')).toEqual(['schemas.json'])
  })

  /** Not everybody has these shells; CI does. */
  const without = (shell: string) => process.env['KDR_TIERS'] !== 'all' && spawnSync(shell, ['--version']).status !== 0

  it.skipIf(without('fish'))('completes commands, scenarios and files in fish', () => {
    expect(inFish('kdr diag')).toEqual(['diagnose'])
    expect(inFish('kdr recover si')).toEqual([SCENARIO])
    expect(inFish('kdr recover schema-registry --schemas sch')).toEqual(['schemas.json'])
  })

  it.skipIf(without('zsh'))('completes commands, scenarios and files in zsh', () => {
    expect(inZsh('kdr diag')).toBe('diagnose')
    expect(inZsh('kdr recover si')).toBe(`recover ${SCENARIO}`)
    expect(inZsh('kdr recover schema-registry --schemas sch')).toBe('recover schema-registry --schemas schemas.json')
  })
})

it('completes backup names from the store in --store or in the configuration, newest first', async () => {
  const kdr = createKdrRunner()
  try {
    const store = openDirectoryStore({ path: path.join(kdr.home, 'backups'), create: true })
    await writeSampleArchive({ store, name: 'full_backup_20261123_031500' })
    await writeSampleArchive({ store, name: 'full_backup_20261125_031500' })
    writeFileSync(path.join(kdr.home, 'backups', 'full_backup_20261126_031500.tar.gz'), 'unfinished')
    const { out } = await kdr(['completion', 'words', '--', 'backup', 'show', '--store', 'backups', 'full'])
    expect(out.trim().split('\n')).toEqual(['full_backup_20261125_031500', 'full_backup_20261123_031500'])
    writeFileSync(path.join(kdr.home, 'kdr.yaml'), 'backup: { store: backups }\n')
    expect((await kdr(['completion', 'words', '--', 'backup', 'verify', ''])).out).toBe(`latest\n${out}`)
    expect((await kdr(['completion', 'words', '--', 'backup', 'show', '--store=nowhere', ''])).out).toBe('latest\n')
  } finally {
    kdr.remove()
  }
})
