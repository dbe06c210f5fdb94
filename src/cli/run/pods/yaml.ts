// Writes YAML documents. Long lines stay whole, and a text is quoted where YAML 1.2 or kubectl would read something else: `no`, `1_000`.
import { createRequire } from 'node:module'

const require = createRequire(import.meta.url)

/** Loads the library, which is large. */
export const yamlOf = (documents: readonly unknown[]): string => {
  const { stringify } = require('yaml') as typeof import('yaml')
  return documents.map((document) => stringify(document, { compat: 'yaml-1.1', lineWidth: 0, aliasDuplicateObjects: false })).join('---\n')
}
