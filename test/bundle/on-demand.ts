// Which modules the built kdr loads on demand, and which of them a test has used through bin/kdr.js. The bundle can
// break a module that works in the source, and that shows only when kdr calls it.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

/** The source module or package of each file in dist, such as `inquirer`. build.mjs writes the list. */
const MODULES_BY_CHUNK: Readonly<Record<string, string>> = JSON.parse(
  readFileSync(new URL('../../dist/on-demand.json', import.meta.url), 'utf8'),
)

export const LAZY_MODULES: readonly string[] = Object.values(MODULES_BY_CHUNK).sort()

/** Packages that kdr loads by `import()` or `require`. */
export const listLazyPackages = (): readonly string[] => {
  const source = join(import.meta.dirname, '..', '..', 'src')
  const files = readdirSync(source, { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.ts'))
  const loads =
    /(?:(?<!typeof )\bimport|\brequire|createRequire\(import\.meta\.url\))\('(?!node:|\.)((?:@[^/']+\/)?[^/']+)/g
  return [
    ...new Set(
      files.flatMap((file) =>
        [...readFileSync(join(source, file), 'utf8').matchAll(loads)].map(([, name = '']) => name),
      ),
    ),
  ].sort()
}

/**
 * kdr loads these only after a broker has answered. test/real/on-demand.suite.ts uses them; commands.test.ts uses all
 * others.
 */
export const MODULES_NEEDING_BROKERS: readonly string[] = [
  'adapters/system/process-mark.ts',
  'backup/create/create-backup.ts',
  'backup/read/catalog.ts',
  'backup/create/shard-files.ts',
  'cli/commands/backup/restore/shard.ts',
  'cli/commands/backup/create/shard.ts',
  'operations/diagnose/store-evidence.ts',
  'steps/checks/assess-loss.ts',
]

/** kdr loads these only when a pair of clusters runs. test/real/failover-drill.test.ts uses them. */
export const MODULES_NEEDING_PAIR: readonly string[] = ['lab/standby/clients.ts']

export interface ModuleTracer {
  /** The environment variables that make bin/kdr.js record the modules that it uses. */
  readonly env: Readonly<Record<string, string>>
  /** Those of `modules` that no command has used so far. */
  unused(modules: readonly string[]): readonly string[]
}

export const createModuleTracer = (folder: string): ModuleTracer => {
  const file = join(folder, 'used-modules')
  return {
    env: { NODE_OPTIONS: `--import=${new URL('trace.mjs', import.meta.url).href}`, KDR_TEST_TRACE: file },
    unused: (modules) => {
      const used = (existsSync(file) ? readFileSync(file, 'utf8') : '')
        .split('\n')
        .map((chunk) => MODULES_BY_CHUNK[chunk])
      return modules.filter((module) => !used.includes(module))
    },
  }
}
