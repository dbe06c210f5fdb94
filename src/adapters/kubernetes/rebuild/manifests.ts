// Reads the manifests from which a cluster is rebuilt, as `kubectl apply -f` reads them.
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { FAILSAFE_SCHEMA, loadAll, Type, YAMLException } from 'js-yaml'
import { isNumeric } from '../../../collections.ts'
import { errorMessage, hasCode, KdrError } from '../../../errors.ts'
import { advise, type Message, shellLine } from '../../../model/advice.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { decodeText } from '../../../model/formats/text.ts'
import { findExceededYamlLimit } from '../../../model/formats/yaml-limits.ts'
import { formatBytes, MIB } from '../../../units.ts'
import { isKubeJsonObject, type KubeJsonObject, type KubeManifest } from '../objects.ts'

const YAML_KEYWORDS = new Map<string, boolean | null>([
  ...'y Y yes Yes YES true True TRUE on On ON'.split(' ').map((word) => [word, true] as const),
  ...'n N no No NO false False FALSE off Off OFF'.split(' ').map((word) => [word, false] as const),
  ...['', '~', 'null', 'Null', 'NULL'].map((word) => [word, null] as const),
])
const INTEGER_PATTERN = /^([-+]?)(0x[\da-f]+|0b[01]+|0o?[0-7]+|0|[1-9]\d*)$/i
const FLOAT_PATTERN = /^[-+]?(?:\.\d+|\d+(?:\.\d*)?)(?:e[-+]?\d+)?$/i
const NOT_FINITE_PATTERN = /^(?:[-+]?\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN))$/

/**
 * Parses a YAML integer, or returns null if it is not one of 64 bits. The result is a bigint only if a number would
 * lose digits.
 */
const parseYamlInteger = (text: string): number | bigint | null => {
  const [, sign, digits] = INTEGER_PATTERN.exec(text) ?? []
  if (digits === undefined) return null
  // A leading 0 means octal, which BigInt writes as 0o.
  const value = BigInt(digits.replace(/^0(?=\d)/, '0o')) * (sign === '-' ? -1n : 1n)
  if (value < -(2n ** 63n) || value >= 2n ** (sign === '' ? 64n : 63n)) return null
  return Number.isSafeInteger(Number(value)) ? Number(value) : value
}

/** Returns the value of an unquoted YAML scalar. */
const parsePlainScalar = (text: string): unknown => {
  if (YAML_KEYWORDS.has(text)) return YAML_KEYWORDS.get(text)
  if (NOT_FINITE_PATTERN.test(text)) return Number.NaN
  // A number begins with a sign, a digit, or a dot and a digit. It may have underscores, as in 1_000.
  if (!/^(?:[-+\d]|\.\d+(?:_\d+)*(?:e.*)?$)/i.test(text)) return text
  const digits = text.replaceAll('_', '')
  return (
    parseYamlInteger(digits) ?? (FLOAT_PATTERN.test(digits) && Number.isFinite(Number(digits)) ? Number(digits) : text)
  )
}

/**
 * Replaces the merge key `<<` during parsing. A number is appended, so that a mapping can have several in their order.
 * No YAML file contains the NUL character.
 */
const MERGE_KEY_MARKER = '\0<<'
let mergeKeyCount = 0

const createTaggedType = (name: string, accepts: (value: unknown) => boolean): Type =>
  new Type(`tag:yaml.org,2002:${name}`, {
    kind: 'scalar',
    resolve: (text) => accepts(parsePlainScalar(text ?? '')),
    construct: (text) => parsePlainScalar(text ?? ''),
  })

const KUBECTL_YAML_SCHEMA = FAILSAFE_SCHEMA.extend({
  implicit: [
    new Type('!plain', {
      kind: 'scalar',
      construct: (text) => (text === '<<' ? `${MERGE_KEY_MARKER}${mergeKeyCount++}` : parsePlainScalar(text ?? '')),
    }),
  ],
  explicit: [
    createTaggedType('null', (value) => value === null),
    createTaggedType('bool', (value) => typeof value === 'boolean'),
    createTaggedType('int', (value) => typeof value === 'bigint' || Number.isInteger(value)),
    createTaggedType('float', isNumeric),
    new Type('tag:yaml.org,2002:binary', {
      kind: 'scalar',
      construct: (text) => Buffer.from(text ?? '', 'base64').toString(),
    }),
    // kubectl ignores every other tag.
    ...(['scalar', 'sequence', 'mapping'] as const).map(
      (kind) => new Type('', { kind, multi: true, construct: (value) => value ?? '' }),
    ),
  ],
})

/**
 * Copies aliases and resolves merge keys. As in kubectl, `<<` overwrites the keys above it, and the first mapping of
 * its list wins.
 */
const expandAliases = (document: unknown): unknown => {
  const mergedEntries = (sources: unknown): (readonly [string, unknown])[] => {
    const mappings = [sources].flat()
    if (!mappings.every(isKubeJsonObject)) throw new Error('<< needs a mapping or a list of mappings')
    return mappings.reverse().flatMap((each) => Object.entries(each))
  }

  const copy = (value: unknown): unknown => {
    if (Number.isNaN(value)) throw new Error('.inf and .nan are not allowed: put them in quotes')
    if (typeof value === 'string') return value.startsWith(MERGE_KEY_MARKER) ? '<<' : value
    if (Array.isArray(value)) return value.map(copy)
    if (!isKubeJsonObject(value)) return value
    // The parser turns a key that is a mapping into the text `[object Object]`.
    if (Object.hasOwn(value, String({})))
      throw new Error('a key is itself a mapping, as in a template with {{ }} that was not rendered')

    const entries = Object.entries(value).map(([key, each]) => [key, copy(each)] as const)
    // JavaScript moves numeric keys to the front of an object. kdr assumes that they were written below `<<`, as is
    // usual.
    const numbered = entries.filter(([key]) => /^\d+$/.test(key))
    return Object.fromEntries([
      ...entries.flatMap(([key, each]) =>
        key.startsWith(MERGE_KEY_MARKER) ? mergedEntries(each) : [[key, each] as const],
      ),
      ...numbered,
    ])
  }

  return copy(document)
}

/** Splits JSON objects that follow each other without `---`, as jq prints them. */
const splitJsonDocuments = (text: string): readonly string[] => {
  const starts = [0]
  let depth = 0
  // The pattern also matches whole strings, so that the braces inside them are not counted.
  for (const { 0: token, index } of text.matchAll(/"(?:[^"\\]|\\.)*"|\}\s*(?=\{)|[{}]/g)) {
    if (token === '{') depth += 1
    if (token.startsWith('}')) depth -= 1
    if (token.startsWith('}') && depth === 0 && text[index + token.length] === '{') starts.push(index + token.length)
  }
  return starts.map((start, at) => text.slice(start, starts[at + 1]))
}

/**
 * Parses YAML or JSON as kubectl does, and returns every document that is not empty. An error names the line but does
 * not quote it, because it may contain a secret.
 *
 * kubectl's YAML is neither version 1.1 nor 1.2: `0755` is octal, `no` is false and `<<` merges, but dates and `1:30`
 * stay text (see go-yaml v2). The parser is js-yaml 4, because it accepts the same loose indentation as kubectl, which
 * js-yaml 5 and the package `yaml` refuse.
 */
export const parseKubectlYaml = (bytes: Buffer): readonly unknown[] => {
  // Files that were joined with `---` each keep their byte order mark.
  const text = decodeText(bytes).replaceAll(/^(---.*\r?\n)\ufeff/gm, '$1')
  const documents: unknown[] = []
  let line = 1
  for (const part of /^\s*\{/.test(text) ? splitJsonDocuments(text) : [text]) {
    try {
      // With `json`, the last of two equal keys wins.
      documents.push(...loadAll(part, null, { schema: KUBECTL_YAML_SCHEMA, json: true }))
    } catch (error) {
      if (!(error instanceof YAMLException)) throw error
      throw new Error(`line ${line + (error.mark?.line ?? 0)}: ${error.reason}`)
    }
    line += part.split('\n').length - 1
  }

  const limit = findExceededYamlLimit(documents, text)
  if (limit !== null) throw new Error(`its aliases expand to ${limit}`)
  return documents.filter((document) => document !== null && document !== undefined).map(expandAliases)
}

export const badDeploymentError = (message: string, hint: Message, cause?: unknown): KdrError =>
  new KdrError(message, { code: 'bad-deployment', exit: 'usage', hint, cause })

/** Files that show that a folder must be rendered first, and the command that does it. */
const RENDER_COMMANDS: Readonly<Record<string, (folder: string) => string>> = {
  'kustomization.yaml': (folder) => `kubectl kustomize ${shellQuote(folder)} > kafka.yaml`,
  'kustomization.yml': (folder) => `kubectl kustomize ${shellQuote(folder)} > kafka.yaml`,
  'Chart.yaml': (folder) => `helm template RELEASE ${shellQuote(folder)} > kafka.yaml`,
}

/** Returns the file itself, or the YAML and JSON files directly in a folder. Throws `bad-deployment`. */
const listManifestFiles = (path: string): readonly string[] => {
  if (!existsSync(path))
    throw badDeploymentError(`${path} does not exist`, 'name existing files or folders: --deployment PATH')
  if (!statSync(path).isDirectory()) return [path]
  const names = readdirSync(path).sort()
  const renderCommand = names.map((name) => RENDER_COMMANDS[name]).find((each) => each !== undefined)
  if (renderCommand !== undefined)
    throw badDeploymentError(
      `${path} must be rendered first`,
      advise`${shellLine(renderCommand(path))}, then --deployment kafka.yaml`,
    )
  return names
    .filter((name) => /\.(?:ya?ml|json)$/.test(name))
    .map((name) => join(path, name))
    .filter((file) => statSync(file, { throwIfNoEntry: false })?.isDirectory() !== true)
}

const isNonEmptyString = (value: unknown): value is string => typeof value === 'string' && value !== ''

/**
 * Returns the objects in a document, and throws if one is invalid. Any object with `items` is treated as a list. The
 * items of a typed list such as ServiceList inherit its kind.
 */
const extractManifests = (value: unknown, location: string): readonly KubeManifest[] => {
  const { apiVersion, kind, metadata, items } = isKubeJsonObject(value) ? value : ({} as KubeJsonObject)
  if (!isNonEmptyString(apiVersion) || !isNonEmptyString(kind))
    throw new Error(`${location} lacks its apiVersion or kind`)
  if (items === null) return []
  if (Array.isArray(items)) {
    const inherited = kind === 'List' ? {} : { apiVersion, kind: kind.replace(/List$/, '') }
    return items.flatMap((item, at) => extractManifests({ ...inherited, ...item }, `item ${at + 1} of ${location}`))
  }
  const { name, namespace = null } = isKubeJsonObject(metadata) ? metadata : ({} as KubeJsonObject)
  if (!isNonEmptyString(name)) throw new Error(`the ${kind} in ${location} lacks its name, or the name needs quotes`)
  if (namespace !== null && typeof namespace !== 'string')
    throw new Error(`the namespace of ${kind} ${name} needs quotes`)
  return [value as KubeManifest]
}

const MAX_MANIFEST_BYTES = 32 * MIB

const readKubeManifestFile = (file: string): readonly KubeManifest[] => {
  try {
    if (statSync(file).size > MAX_MANIFEST_BYTES) throw new Error(`it has more than ${formatBytes(MAX_MANIFEST_BYTES)}`)
    return parseKubectlYaml(readFileSync(file)).flatMap((document, at) =>
      extractManifests(document, `document ${at + 1}`),
    )
  } catch (error) {
    throw badDeploymentError(
      `${file} is not a Kubernetes manifest: ${errorMessage(error)}`,
      'name the manifests that the cluster was deployed with',
      error,
    )
  }
}

/**
 * Returns whether Helm has rendered these files, by the `# Source:` comments that it writes. A chart need not set any
 * label.
 */
export const isHelmOutput = (paths: readonly string[]): boolean =>
  paths.flatMap(listManifestFiles).some((file) => /^# Source: \S+\/templates\//m.test(decodeText(readFileSync(file))))

/**
 * The kinds that are applied first, in groups. The API server refuses an object that refers to a missing one of these.
 */
const APPLY_STAGES = [
  ['Namespace', 'CustomResourceDefinition'],
  ['PriorityClass', 'ServiceAccount', 'ClusterRole', 'Role'],
]

/**
 * Groups manifests in the order in which to apply them, so that an object needs only objects of earlier groups. Each
 * group keeps the order of the files.
 */
export const groupByApplyStage = (manifests: readonly KubeManifest[]): readonly (readonly KubeManifest[])[] => [
  ...APPLY_STAGES.map((kinds) => manifests.filter(({ kind }) => kinds.includes(kind))),
  manifests.filter(({ kind }) => !APPLY_STAGES.flat().includes(kind)),
]

/** Identifies an object by its API group, kind, namespace and name. The version of the API does not count. */
const getObjectKey = ({ apiVersion, kind, metadata }: KubeManifest): string =>
  [apiVersion.split('/').at(-2), kind, metadata.namespace, metadata.name].join(' ')

/**
 * Reads the manifests in these files and folders, in the order in which to apply them. Of two manifests for one object,
 * the last counts. Throws `bad-deployment`.
 */
export const readKubeManifests = (paths: readonly string[], namespace: string): readonly KubeManifest[] => {
  const manifests = paths
    .flatMap(listManifestFiles)
    .flatMap(readKubeManifestFile)
    .map((object) => ({
      ...object,
      metadata: { ...object.metadata, namespace: object.metadata.namespace || namespace },
    }))
  return groupByApplyStage([
    ...new Map(manifests.map((manifest) => [getObjectKey(manifest), manifest])).values(),
  ]).flat()
}

/** Returns a function that reads the manifests once. A wrong file must not fail a diagnosis: `kdr doctor` reports it. */
export const openManifestReader = (paths: readonly string[], namespace: string): (() => readonly KubeManifest[]) => {
  let manifests: readonly KubeManifest[] | undefined
  return () => {
    try {
      manifests ??= readKubeManifests(paths, namespace)
    } catch (error) {
      if (!hasCode(error, 'bad-deployment')) throw error
      manifests = []
    }
    return manifests
  }
}

/** Lists those of the files in these paths that have one of the manifests. Throws `bad-deployment`. */
export const listFilesWith = (paths: readonly string[], manifests: readonly KubeManifest[], namespace: string) => {
  const keys = new Set(manifests.map(getObjectKey))
  return paths
    .flatMap(listManifestFiles)
    .filter((file) => readKubeManifests([file], namespace).some((each) => keys.has(getObjectKey(each))))
}
