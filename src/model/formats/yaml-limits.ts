// Limits what a YAML file may expand to. With aliases and merge keys, a few lines can stand for billions of values, and
// kdr could not even react to Ctrl-C while it expands them. So every reader of YAML first measures the expansion, which
// visits each written value only once.
import { formatBytes, MIB } from '../../units.ts'

const MAX_VALUES = 1_000_000
const MAX_CHARS = 64 * MIB
const MAX_YAML_DEPTH = 250

interface ExpandedSize {
  readonly values: number
  readonly chars: number
  readonly depth: number
}

/** The keys and values of a mapping, the items of a list, or the text of a scalar. */
type YamlContent = readonly unknown[] | string

/**
 * Returns the children of a parsed JavaScript value. In such a value, an alias is a second reference to the same
 * object.
 */
const readPlainContent = (value: unknown): YamlContent => {
  if (Array.isArray(value)) return value
  return typeof value === 'object' && value !== null ? Object.entries(value).flat() : String(value)
}

const ENDLESS: ExpandedSize = { values: 0, chars: 0, depth: Number.POSITIVE_INFINITY }

const measureExpansion = (root: unknown, readContent: (node: unknown) => YamlContent): ExpandedSize => {
  const sizes = new Map<unknown, ExpandedSize>()

  const measure = (node: unknown, level: number): ExpandedSize => {
    const measured = sizes.get(node)
    if (measured !== undefined) return measured
    if (level > MAX_YAML_DEPTH) return ENDLESS

    const content = readContent(node)
    if (typeof content === 'string') return { values: 1, chars: content.length, depth: 0 }

    // Mark the node as endless while it is measured. An alias inside its own anchor then gets that size.
    sizes.set(node, ENDLESS)
    const size = { values: 1, chars: 0, depth: 1 }
    for (const child of content) {
      const { values, chars, depth } = measure(child, level + 1)
      size.values += values
      size.chars += chars
      size.depth = Math.max(size.depth, depth + 1)
    }
    sizes.set(node, size)
    return size
  }

  return measure(root, 0)
}

/**
 * Names the limit that a parsed file exceeds once its aliases and merge keys are written out, such as "more than
 * 1,000,000 keys and values". Returns null if it exceeds none. The limit on values is never lower than the length of
 * `text`, so a large file without aliases does not exceed it.
 */
export const findExceededYamlLimit = (root: unknown, text: string, readContent = readPlainContent): string | null => {
  const { values, chars, depth } = measureExpansion(root, readContent)
  const maxValues = Math.max(MAX_VALUES, text.length)

  if (depth > MAX_YAML_DEPTH) return `more than ${MAX_YAML_DEPTH} levels`
  if (values > maxValues) return `more than ${maxValues.toLocaleString('en-US')} keys and values`
  return chars > MAX_CHARS ? `more than ${formatBytes(MAX_CHARS)} of text` : null
}
