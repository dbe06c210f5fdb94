// A search for the name of a function or a limit finds one definition. If two do the same job, keep one. Otherwise
// give each a name that says its job.
import { readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it } from 'vitest'

const SRC = path.join(import.meta.dirname, '..', '..', 'src')

/** The formatter begins each top-level declaration in the first column, so patterns find them without a parser. */
const DECLARATION_PATTERNS = [
  /^export const (\w+)/gm,
  /^(?:export )?(?:async )?function\*? (\w+)/gm,
  /^const ([a-z]\w*)(?:: .+?)? =\s+(?:async )?[(<]/gm,
  /^const ([A-Z][A-Z\d_]*)(?:: \w+)? =\s+(?:-?\d|[KMG]IB\b|(?:seconds|minutes|hours|days)\(|[A-Z_]+ [-+*/] )/gm,
]

/** Lists the exports, functions and limits of a module. */
const listDeclaredNames = (source: string): readonly string[] =>
  DECLARATION_PATTERNS.flatMap((pattern) => Array.from(source.matchAll(pattern), ([, name = '']) => name))

/** Every command's module has these two exports, by which `src/cli/tree.ts` loads it. */
const isCommandExport = (file: string, name: string): boolean =>
  file.startsWith('cli/commands/') && (name === 'spec' || name === 'run')

it('finds each form of a function and a limit, but no local one', () => {
  const source = [
    'export const exported = build()',
    'async function* generator() {}',
    'const arrow = async <T>(item: T) => item',
    'const typed: Rule<Nodes> = (ledger) => ledger',
    'const curried =\n  (first) =>\n  (second) => {}',
    'const TIMEOUT_MS: Millis = seconds(3)',
    'const MAX_BYTES = 4 * MIB',
    '  const local = () => {}',
  ].join('\n')
  expect(listDeclaredNames(source).join(' ')).toBe('exported generator arrow typed curried TIMEOUT_MS MAX_BYTES')
})

it('gives no two functions, limits or exports of the source the same name', () => {
  const files = readdirSync(SRC, { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.ts'))
  const declared = files.flatMap((file) =>
    listDeclaredNames(readFileSync(path.join(SRC, file), 'utf8'))
      .filter((name) => !isCommandExport(file, name))
      .map((name) => ({ name, file })),
  )
  const shared = [...Map.groupBy(declared, ({ name }) => name)].filter(([, places]) => places.length > 1)
  expect(declared.length).toBeGreaterThan(files.length)
  expect(shared.map(([name, places]) => `${name}: ${places.map(({ file }) => file).join(', ')}`)).toEqual([])
})
