// Reads the manifests from which a cluster is rebuilt, as `kubectl apply -f` reads them.
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { KdrError, wordsOf } from '../../../errors.ts'
import { shellWord } from '../../../model/shell-word.ts'
import { parseDocuments } from '../kubectl-yaml.ts'
import { isJsonObject, type JsonObject, type Manifest } from '../objects.ts'

export const badDeployment = (message: string, hint: string, cause?: unknown): KdrError =>
  new KdrError(message, { code: 'bad-deployment', exit: 'usage', hint, cause })

/** Files that show that a folder must be rendered first, and the command that does it. */
const MAKERS: Readonly<Record<string, (folder: string) => string>> = {
  'kustomization.yaml': (folder) => `kubectl kustomize ${shellWord(folder)} > kafka.yaml`,
  'kustomization.yml': (folder) => `kubectl kustomize ${shellWord(folder)} > kafka.yaml`,
  'Chart.yaml': (folder) => `helm template RELEASE ${shellWord(folder)} > kafka.yaml`,
}

const filesIn = (path: string): readonly string[] => {
  if (!existsSync(path)) throw badDeployment(`${path} does not exist`, 'name existing files or folders: --deployment PATH')
  if (!statSync(path).isDirectory()) return [path]
  const names = readdirSync(path).sort()
  const maker = names.map((name) => MAKERS[name]).find((each) => each !== undefined)
  if (maker !== undefined) throw badDeployment(`${path} must be rendered first`, `${maker(path)}, then --deployment kafka.yaml`)
  return names
    .filter((name) => /\.(?:ya?ml|json)$/.test(name))
    .map((name) => join(path, name))
    .filter((file) => statSync(file, { throwIfNoEntry: false })?.isDirectory() !== true)
}

const isText = (value: unknown): value is string => typeof value === 'string' && value !== ''

/** Throws an Error. A list is whatever has `items`, not whatever is called …List; the items of a ServiceList need not name their kind. */
const manifestsIn = (value: unknown, place: string): readonly Manifest[] => {
  const { apiVersion, kind, metadata, items } = isJsonObject(value) ? value : ({} as JsonObject)
  if (!isText(apiVersion) || !isText(kind)) throw new Error(`${place} lacks its apiVersion or kind`)
  if (items === null) return []
  if (Array.isArray(items)) {
    const inherited = kind === 'List' ? {} : { apiVersion, kind: kind.replace(/List$/, '') }
    return items.flatMap((item, at) => manifestsIn({ ...inherited, ...item }, `item ${at + 1} of ${place}`))
  }
  const { name, namespace = null } = isJsonObject(metadata) ? metadata : ({} as JsonObject)
  if (!isText(name)) throw new Error(`the ${kind} in ${place} lacks its name, or the name needs quotes`)
  if (namespace !== null && typeof namespace !== 'string') throw new Error(`the namespace of ${kind} ${name} needs quotes`)
  return [value as Manifest]
}

const objectsIn = (file: string): readonly Manifest[] => {
  try {
    return parseDocuments(readFileSync(file)).flatMap((document, at) => manifestsIn(document, `document ${at + 1}`))
  } catch (error) {
    throw badDeployment(`${file} is not a Kubernetes manifest: ${wordsOf(error)}`, 'name the manifests that the cluster was deployed with', error)
  }
}

/** The API server refuses an object that refers to a missing object of these kinds. */
const STAGES = [
  ['Namespace', 'CustomResourceDefinition'],
  ['PriorityClass', 'ServiceAccount', 'ClusterRole', 'Role'],
]

/** Groups in the order to apply them: an object needs only objects of earlier groups. Each group keeps the order of the files. */
export const inStages = (manifests: readonly Manifest[]): readonly (readonly Manifest[])[] => [
  ...STAGES.map((kinds) => manifests.filter(({ kind }) => kinds.includes(kind))),
  manifests.filter(({ kind }) => !STAGES.flat().includes(kind)),
]

const identityOf = ({ apiVersion, kind, metadata }: Manifest): string => [apiVersion.split('/').at(-2), kind, metadata.namespace, metadata.name].join(' ')

/** In the order to apply them. Of two manifests for one object, the last one counts. Throws `bad-deployment`. */
export const readManifests = (paths: readonly string[], namespace: string): readonly Manifest[] => {
  const read = paths
    .flatMap(filesIn)
    .flatMap(objectsIn)
    .map((object) => ({ ...object, metadata: { ...object.metadata, namespace: object.metadata.namespace || namespace } }))
  return inStages([...new Map(read.map((manifest) => [identityOf(manifest), manifest])).values()]).flat()
}
