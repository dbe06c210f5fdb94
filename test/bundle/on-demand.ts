// Which modules the built kdr loads on demand, and which of them a test has used through bin/kdr.js. The bundle can break a module that
// works in the source, and that shows only when kdr calls it.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

/** By file of dist: `backup/read/chain.ts`, `inquirer`. build.mjs writes it. */
const PARTS: Readonly<Record<string, string>> = JSON.parse(readFileSync(new URL('../../dist/on-demand.json', import.meta.url), 'utf8'))

export const ON_DEMAND: readonly string[] = Object.values(PARTS).sort()

/** Packages that kdr loads by `import()` or `require`. */
export const packagesOnDemand = (): readonly string[] => {
  const source = join(import.meta.dirname, '..', '..', 'src')
  const files = readdirSync(source, { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.ts'))
  const loads = /(?:(?<!typeof )\bimport|\brequire|createRequire\(import\.meta\.url\))\('(?!node:|\.)((?:@[^/']+\/)?[^/']+)/g
  return [...new Set(files.flatMap((file) => [...readFileSync(join(source, file), 'utf8').matchAll(loads)].map(([, name = '']) => name)))].sort()
}

/** kdr gets to these only after a broker has answered. test/real/on-demand.suite.ts uses them; commands.test.ts uses all others. */
export const NEED_BROKERS: readonly string[] = [
  'adapters/system/processes.ts',
  'backup/create/create-backup.ts',
  'backup/read/good-backups.ts',
  'backup/shards/open-plans.ts',
  'backup/shards/plan-shards.ts',
  'backup/shards/read-shard.ts',
  'backup/shards/work-together.ts',
  'backup/surveys/from-backup.ts',
  'backup/surveys/last-seen.ts',
  'backup/surveys/store.ts',
  'cli/commands/backup/restore-shard.ts',
  'cli/commands/backup/shard.ts',
  'cli/commands/backup/worker.ts',
  'steps/backups/help-load.ts',
  'steps/checks/losses.ts',
]

export interface Tracer {
  /** The variables that make bin/kdr.js note what it uses. */
  readonly env: Readonly<Record<string, string>>
  /** Those of `modules` that no command has used so far. */
  unused(modules: readonly string[]): readonly string[]
}

export const tracerIn = (folder: string): Tracer => {
  const file = join(folder, 'used-modules')
  return {
    env: { NODE_OPTIONS: `--import=${new URL('trace.mjs', import.meta.url).href}`, KDR_TEST_TRACE: file },
    unused: (modules) => {
      const used = (existsSync(file) ? readFileSync(file, 'utf8') : '').split('\n').map((part) => PARTS[part])
      return modules.filter((module) => !used.includes(module))
    },
  }
}
