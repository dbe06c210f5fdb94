// Reads from the source which facts exist, so that a fact which no simulated state has cannot go unnoticed.
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

const SOURCE = join(import.meta.dirname, '../../../src')
/** Matches a declaration with its indented lines. */
const DECLARATION_PATTERN = /^(?:export )?(?:interface|type) (\w+).*(?:\n(?: .*)?$)*/gm

const readDeclarations = (): ReadonlyMap<string, string> => {
  const source = readdirSync(join(SOURCE, 'model'), { recursive: true, encoding: 'utf8' })
    .flatMap((file) => (file.endsWith('.ts') ? join('model', file) : []))
    .concat('judgement/store-evidence.ts')
    .map((file) => readFileSync(join(SOURCE, file), 'utf8').replace(/\/\*\*.*?\*\//gs, ''))
    .join('\n')
  return new Map([...source.matchAll(DECLARATION_PATTERN)].map(([text, name = '']) => [name, text]))
}

/** Lists the names of the `Known` fields of a survey, of the store's evidence, and of every type inside them. */
export const listDeclaredFacts = (): readonly string[] => {
  const declarations = readDeclarations()
  const types = new Set(['Survey', 'StoreEvidence'])
  const fields = new Set<string>()
  for (const type of types) {
    const text = declarations.get(type) ?? ''
    for (const [inner] of text.matchAll(/\b[A-Z]\w+/g)) types.add(inner)
    for (const [, field = ''] of text.matchAll(/(\w+)\??: (?:readonly )?Known</g)) fields.add(field)
  }
  return [...fields]
}
