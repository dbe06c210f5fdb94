// Reads the kubeconfig as kubectl does: it merges the files, chooses a context, and checks only that context with its
// cluster and user. This file does not load the Kubernetes client library, which is slow.
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { CORE_SCHEMA, loadAll, Type, YAMLException } from 'js-yaml'
import * as v from 'valibot'
import { unique } from '../../collections.ts'
import { errorMessage, type KdrError, usageError } from '../../errors.ts'
import { advise, shellLine } from '../../model/advice.ts'
import { formatHostPort } from '../../model/connection.ts'
import { decodeText } from '../../model/formats/text.ts'
import { findExceededYamlLimit } from '../../model/formats/yaml-limits.ts'
import { resolveProxyUrl } from '../http/proxy.ts'
import {
  isRunningInPod,
  type KubeconfigChoice,
  listKubeconfigFiles,
  SERVICE_ACCOUNT_FOLDER,
} from './kubeconfig-files.ts'
import {
  contextSchema,
  findClusterMistake,
  findUserMistake,
  type KubeCluster,
  type KubeUser,
  kubeconfigClusterSchema,
  kubeconfigUserSchema,
} from './kubeconfig-schema.ts'

export interface LoadedKubeconfig {
  readonly context: string
  /** URL of the API server. */
  readonly server: string
  /** The namespace in which kubectl would work without `-n`. */
  readonly defaultNamespace: string
  readonly inCluster: boolean
  readonly proxy: URL | null
  readonly cluster: KubeCluster
  readonly user: KubeUser
}

const entriesSchema = v.nullish(v.array(v.nullish(v.record(v.string(), v.unknown()), {})), [])
const fileSchema = v.object({
  'current-context': v.nullish(v.pipe(v.unknown(), v.transform(String)), ''),
  contexts: entriesSchema,
  clusters: entriesSchema,
  users: entriesSchema,
})

type KubeconfigFile = v.InferOutput<typeof fileSchema> & { readonly file: string }

const unreadableError = (
  message: string,
  hint = advise`repair the kubeconfig; ${shellLine('kubectl config view')} shows it`,
): KdrError => usageError(message, hint, 'kubeconfig-unreadable')

/** Has merge keys but no dates, so that a name such as 2026-01-31 stays a text. */
const YAML_SCHEMA = CORE_SCHEMA.extend({
  implicit: [new Type('tag:yaml.org,2002:merge', { kind: 'scalar', resolve: (key) => key === '<<' })],
})

/** Errors name a line or a field, but never quote it, because it may have a token. */
const readKubeconfigFile = (file: string): KubeconfigFile => {
  try {
    const text = decodeText(readFileSync(file))
    // Only the first document counts. With `json`, the last of two equal keys wins.
    const content = loadAll(text, null, { json: true, schema: YAML_SCHEMA })[0] ?? {}
    const limit = findExceededYamlLimit(content, text)
    if (limit !== null) throw new Error(`its aliases expand to ${limit}`)
    const parsed = v.safeParse(fileSchema, content)
    if (!parsed.success) throw new Error(`${v.getDotPath(parsed.issues[0]) ?? 'its content'} has the wrong type`)
    return { ...parsed.output, file }
  } catch (error) {
    const why =
      error instanceof YAMLException ? `line ${(error.mark?.line ?? 0) + 1}: ${error.reason}` : errorMessage(error)
    throw unreadableError(`cannot read the kubeconfig ${file}: ${why}`, 'check its path and its content')
  }
}

/** Reads an entry from the first file that has its name. Returns null if none has. */
const readEntry = <Fields extends object>(
  files: readonly KubeconfigFile[],
  [kind, name]: readonly ['context' | 'cluster' | 'user', string],
  schema: v.GenericSchema<unknown, Fields>,
  findMistake?: (entry: Fields & { readonly folder: string }) => string | null,
) => {
  for (const { file, [`${kind}s` as const]: entries } of files) {
    const [first, ...others] = entries.filter((each) => String(each['name'] ?? '') === name)
    if (first === undefined) continue

    const refuse = (why: string) => unreadableError(`${kind} ${name} in the kubeconfig ${file} ${why}`)
    if (others.some((other) => !isDeepStrictEqual(other, first))) throw refuse('is defined twice')
    const parsed = v.safeParse(schema, first[kind] ?? {})
    if (!parsed.success) throw refuse(`has no valid ${v.getDotPath(parsed.issues[0]) ?? 'content'}`)
    const entry = { ...parsed.output, folder: path.dirname(path.resolve(file)) }
    const mistake = findMistake?.(entry)
    if (mistake) throw refuse(mistake)
    return entry
  }
  return null
}

/** Returns the PEM of a field that is given as a path or as base64, or null. A file is read at every call. */
export const readPemField = <Field extends string>(
  entry: Readonly<Record<NoInfer<Field | `${Field}-data`> | 'folder', string>>,
  field: Field,
): string | null => {
  const [file, data] = [entry[field], entry[`${field}-data`]]
  if (!file && !data) return null
  try {
    const pem = String(file ? readFileSync(path.resolve(entry.folder, file)) : Buffer.from(data, 'base64'))
    if (!pem.includes('-----BEGIN ')) throw new Error('it is not in the PEM format')
    return pem
  } catch (error) {
    throw unreadableError(`cannot read ${field}${file ? '' : '-data'} of the kubeconfig: ${errorMessage(error)}`)
  }
}

const POD_CONTEXT = 'inClusterContext'

const readPodNamespace = (): string => {
  try {
    return readFileSync(`${SERVICE_ACCOUNT_FOLDER}/namespace`, 'utf8').trim()
  } catch {
    return ''
  }
}

/** Describes the service account of kdr's pod as a kubeconfig. */
const buildPodKubeconfig = (env: KubeconfigChoice['env']): KubeconfigFile => {
  const [name, port] = [POD_CONTEXT, Number(env['KUBERNETES_SERVICE_PORT'] || 443)]
  const server = `https://${formatHostPort(env['KUBERNETES_SERVICE_HOST'] ?? '', port)}`
  return {
    file: `${SERVICE_ACCOUNT_FOLDER}/token`,
    'current-context': name,
    contexts: [{ name, context: { cluster: name, user: name, namespace: readPodNamespace() } }],
    clusters: [{ name, cluster: { server, 'certificate-authority': 'ca.crt' } }],
    users: [{ name, user: { tokenFile: 'token' } }],
  }
}

const chooseProxy = (cluster: KubeCluster, env: KubeconfigChoice['env']): URL | null => {
  const url = cluster['proxy-url'] || resolveProxyUrl(cluster.server, env)
  if (url === null) return null
  if (/^(?:https?|socks(?:4a?|5h?)?):\/\//i.test(url) && URL.canParse(url)) return new URL(url)
  throw unreadableError(
    `${cluster['proxy-url'] ? 'proxy-url of the kubeconfig' : 'HTTPS_PROXY or HTTP_PROXY'} names no proxy that kdr can use`,
    'write it as http://host:port, https://host:port or socks5://host:port',
  )
}

const noContextError = (files: readonly KubeconfigFile[], context: string): KdrError => {
  const names = unique(files.flatMap(({ contexts }) => contexts.map(({ name }) => String(name ?? ''))))
  return usageError(
    `the kubeconfig has no ${context ? `context ${context}` : 'current context'}`,
    `set platform.kubernetes.context to one of ${names.join(', ') || '(it has none)'}`,
    'no-such-context',
  )
}

const ANONYMOUS_USER: KubeUser = { ...v.parse(kubeconfigUserSchema, {}), folder: '' }

/**
 * Loads the kubeconfig and chooses its context, without connecting. It reads the files at every call, because a person
 * may have switched the context. Throws the usage errors `no-kubeconfig`, `kubeconfig-unreadable` and
 * `no-such-context`.
 */
export const loadKubeconfig = (choice: KubeconfigChoice): LoadedKubeconfig => {
  const found = listKubeconfigFiles(choice).map(readKubeconfigFile)
  const isEmpty = choice.kubeconfig === null && found.every(({ contexts }) => contexts.length === 0)
  const inCluster = isEmpty && isRunningInPod(choice.env)
  const files = inCluster ? [buildPodKubeconfig(choice.env)] : found
  if (files.length === 0)
    throw usageError(
      'no kubeconfig was found: neither KUBECONFIG nor ~/.kube/config names one',
      'set platform.kubernetes.kubeconfig of the cluster, or KUBECONFIG',
      'no-kubeconfig',
    )

  const context = choice.context ?? files.map((file) => file['current-context']).find(Boolean) ?? ''
  const names = context === '' ? null : readEntry(files, ['context', context], contextSchema)
  if (names === null) throw noContextError(files, context)
  const cluster = readEntry(files, ['cluster', names.cluster], kubeconfigClusterSchema, findClusterMistake)
  if (cluster === null)
    throw usageError(
      `context ${context} names no cluster`,
      advise`repair the kubeconfig: ${shellLine('kubectl config view')}`,
      'no-such-context',
    )
  const server = cluster.server.replace(/\/$/, '')
  if (!/^https?:/i.test(server) || !URL.canParse(server))
    throw unreadableError(
      `the kubeconfig has no URL as the server of context ${context}`,
      'write it as https://host:port',
    )

  const user = readEntry(files, ['user', names.user], kubeconfigUserSchema, findUserMistake) ?? ANONYMOUS_USER
  const defaultNamespace = names.namespace || 'default'
  return { context, server, defaultNamespace, inCluster, proxy: chooseProxy(cluster, choice.env), cluster, user }
}
