// The JSON Schema of the configuration file, for editors. It is derived from the valibot schema in schema.ts, and
// accepts every file that kdr accepts. With it, an editor finds unknown keys and values of the wrong type. Rules that
// involve several keys are checked only by `kdr config check`.
import { toJsonSchema } from '@valibot/to-json-schema'
import { findKeyDescription } from './descriptions.ts'
import { configFileSchema } from './schema.ts'

export interface SchemaNode {
  readonly type?: string | readonly string[]
  readonly description?: string
  readonly enum?: readonly unknown[]
  readonly anyOf?: readonly SchemaNode[]
  readonly items?: SchemaNode
  readonly properties?: Readonly<Record<string, SchemaNode>>
  readonly required?: readonly string[]
  readonly additionalProperties?: SchemaNode | false
  readonly minimum?: number
}

/** Makes a schema allow null too, because kdr ignores a key or an item without a value. */
const allowEmpty = (node: SchemaNode): SchemaNode => ({
  ...node,
  ...(node.type && { type: [node.type, 'null'].flat() }),
  ...(node.enum && { enum: [...node.enum, null] }),
  ...(node.anyOf && { anyOf: [...node.anyOf, { type: 'null' }] }),
})

/** The keys to ignore: `x-…` templates, and the merge key for a parser that does not resolve it. */
const IGNORED_KEYS = { '^(?:x-|<<$)': {} }

/** Adds the descriptions, and allows the empty values and templates that kdr removes before it validates a file. */
const adaptForEditors = (node: SchemaNode, path: readonly string[]): SchemaNode => {
  const { anyOf, items, properties, required = [], additionalProperties: restSchema, minimum, ...others } = node
  const toProperty = ([key, value]: [string, SchemaNode]) => {
    const inner = adaptForEditors(value, [...path, key])
    const description = value.description ?? findKeyDescription([...path, key])
    return [key, { description, ...(required.includes(key) ? inner : allowEmpty(inner)) }]
  }
  return {
    ...others,
    // Drop the minimum of a duration: it is in milliseconds, but the file has a text such as `5s`.
    ...(minimum !== undefined && node.type !== 'string' && { minimum }),
    ...(anyOf && { anyOf: anyOf.map((each) => adaptForEditors(each, path)) }),
    ...(items && { items: allowEmpty(adaptForEditors(items, path)) }),
    ...(properties && {
      properties: Object.fromEntries(Object.entries(properties).map(toProperty)),
      ...(required.length > 0 && { required }),
      patternProperties: IGNORED_KEYS,
      additionalProperties: false,
    }),
    ...(!properties && restSchema && { additionalProperties: allowEmpty(adaptForEditors(restSchema, path)) }),
  }
}

/** Builds the JSON Schema in draft 7, which all editors know. */
export const buildConfigJsonSchema = (): SchemaNode & Readonly<Record<'$schema' | 'title', string | undefined>> => {
  const derived = toJsonSchema(configFileSchema, {
    target: 'draft-07',
    typeMode: 'output',
    errorMode: 'ignore',
    // Leave out the patterns. kdr applies them only after it has trimmed or split a text, which an editor does not do.
    ignoreActions: ['regex'],
  })
  const { $schema, ...root } = derived
  return { $schema, title: 'kdr.yaml', ...allowEmpty(adaptForEditors(root as SchemaNode, [])) }
}

export const renderConfigJsonSchema = (): string => `${JSON.stringify(buildConfigJsonSchema(), null, 2)}\n`
