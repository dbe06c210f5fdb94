// The difference between two versions of an object, one line for each setting, without secrets and
// without the API server's own fields.
import { isJsonObject, type JsonObject } from '../objects.ts'
import { LAST_APPLIED } from '../read/declared.ts'

/** Written by the API server and by controllers, not by people. */
const OWN = ['managedFields', 'resourceVersion', 'generation', 'uid', 'creationTimestamp', 'selfLink']
const KDR = 'kdr.dev/'
const SECRET = /passw|secret|token|credential|jaas|api[-_.]?key|private[-_.]?key/i
const HIDDEN = '(hidden)'

/** An empty mapping has a meaning: as a rule of a NetworkPolicy, it admits everything. */
const EMPTY = '{}'

/** Items with a name are compared by that name, so that a new item at the front does not change all others. */
const keyOf = (value: unknown, at: number): string => (isJsonObject(value) && typeof value['name'] === 'string' ? value['name'] : String(at))

const settings = (value: unknown, path: string): readonly (readonly [string, string])[] => {
  if (Array.isArray(value)) return value.flatMap((each, at) => settings(each, `${path}[${keyOf(each, at)}]`))
  if (isJsonObject(value) && Object.keys(value).length === 0) return [[path, EMPTY]]
  if (isJsonObject(value)) return Object.entries(value).flatMap(([key, each]) => settings(each, path === '' ? key : `${path}.${key}`))
  if (value === null || value === undefined) return []
  const lines = String(value).trimEnd().split('\n')
  return lines.length === 1 ? [[path, String(value)]] : lines.map((line, at) => [`${path} line ${at + 1}`, line])
}

const metadataOf = ({ annotations, ...metadata }: JsonObject): JsonObject => ({
  ...Object.fromEntries(Object.entries(metadata).filter(([key]) => !OWN.includes(key))),
  annotations: Object.fromEntries(Object.entries(isJsonObject(annotations) ? annotations : {}).filter(([key]) => key !== LAST_APPLIED && !key.startsWith(KDR))),
})

/** Converts to JSON and back, so that dates and numbers look the same on both sides. */
const written = (object: unknown): ReadonlyMap<string, string> => {
  const { status: _, metadata, ...rest } = JSON.parse(JSON.stringify(object)) as JsonObject
  return new Map(settings({ ...rest, metadata: metadataOf(isJsonObject(metadata) ? metadata : {}) }, ''))
}

/** Empty: no difference. */
export const diffOf = (before: unknown, after: unknown): readonly string[] => {
  const [old, now] = [written(before), written(after)]
  const isSecret = old.get('kind') === 'Secret'
  const said = (path: string, value: string): string => {
    const hides = SECRET.test(path) || SECRET.test(value) || (isSecret && /^(?:data|stringData)\b/.test(path))
    return `${path}: ${hides ? HIDDEN : value}`
  }
  const paths = [...new Set([...old.keys(), ...now.keys()])]
  return paths.flatMap((path) => {
    const [was, is] = [old.get(path), now.get(path)]
    if (was === is) return []
    // The lines of its fields show that a mapping was filled or emptied.
    if ((was ?? is) === EMPTY && paths.some((other) => other.startsWith(`${path}.`))) return []
    return [...(was === undefined ? [] : [`- ${said(path, was)}`]), ...(is === undefined ? [] : [`+ ${said(path, is)}`])]
  })
}
