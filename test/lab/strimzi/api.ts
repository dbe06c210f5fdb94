// The API server, as the stand-in's operators use it from their pods: read, write and watch in one namespace.
import { readFileSync } from 'node:fs'
import type { IncomingMessage } from 'node:http'
import { Agent, request } from 'node:https'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'

export const WATCHED_NAMESPACE = process.env['STRIMZI_NAMESPACE'] ?? ''

const ACCOUNT_FOLDER = '/var/run/secrets/kubernetes.io/serviceaccount'

const API_VERSION_BY_KIND = {
  ConfigMap: 'v1',
  PersistentVolumeClaim: 'v1',
  Pod: 'v1',
  Secret: 'v1',
  Service: 'v1',
  ServiceAccount: 'v1',
  Deployment: 'apps/v1',
  PodDisruptionBudget: 'policy/v1',
  Role: 'rbac.authorization.k8s.io/v1',
  RoleBinding: 'rbac.authorization.k8s.io/v1',
  StorageClass: 'storage.k8s.io/v1',
  Kafka: 'kafka.strimzi.io/v1',
  KafkaNodePool: 'kafka.strimzi.io/v1',
  KafkaTopic: 'kafka.strimzi.io/v1',
  KafkaUser: 'kafka.strimzi.io/v1',
  StrimziPodSet: 'core.strimzi.io/v1',
} as const

type WatchedKind = keyof typeof API_VERSION_BY_KIND
export type TextMap = Readonly<Record<string, string>>

/** `Spec` and `Status` are the fields that the caller reads. */
export interface LabObject<Spec = unknown, Status = unknown> {
  readonly kind: WatchedKind
  readonly metadata: {
    readonly name: string
    readonly uid?: string
    readonly generation?: number
    readonly deletionTimestamp?: string
    readonly labels?: TextMap
    readonly annotations?: TextMap
    readonly finalizers?: readonly string[]
    readonly ownerReferences?: readonly { readonly kind: string; readonly name: string }[]
  }
  readonly spec?: Spec
  readonly status?: Status & { readonly conditions?: readonly TextMap[] }
  readonly data?: TextMap
}

export const log = (message: string): void => void process.stdout.write(`${new Date().toISOString()} ${message}\n`)

const agent = new Agent({ keepAlive: true })

const send = (method: string, path: string, body?: unknown): Promise<IncomingMessage> =>
  new Promise((resolve, reject) => {
    const headers = {
      authorization: `Bearer ${readFileSync(`${ACCOUNT_FOLDER}/token`, 'utf8')}`,
      'content-type': method === 'PATCH' ? 'application/merge-patch+json' : 'application/json',
    }
    const [host, ca] = [process.env['KUBERNETES_SERVICE_HOST'], readFileSync(`${ACCOUNT_FOLDER}/ca.crt`)]
    request({ agent, host, ca, method, path, headers }, resolve)
      .on('error', reject)
      .end(body === undefined ? undefined : JSON.stringify(body))
  })

/** null if the object does not exist. */
const call = async <T>(method: string, path: string, body?: unknown): Promise<T | null> => {
  const response = await send(method, path, body)
  const [answer, code] = [await text(response), response.statusCode ?? 500]
  if (code === 404) return null
  if (code >= 300) throw new Error(`${method} ${path}: ${JSON.parse(answer).message}`)
  return JSON.parse(answer)
}

const buildPath = (kind: WatchedKind, name?: string): string => {
  const version = API_VERSION_BY_KIND[kind]
  const scope = kind === 'StorageClass' ? 'storageclasses' : `namespaces/${WATCHED_NAMESPACE}/${kind.toLowerCase()}s`
  return `/${version === 'v1' ? 'api' : 'apis'}/${version}/${scope}${name === undefined ? '' : `/${name}`}`
}

export const readObject = <T extends LabObject = LabObject>(kind: WatchedKind, name: string): Promise<T | null> =>
  call('GET', buildPath(kind, name))

export const listObjects = async <T extends LabObject = LabObject>(kind: WatchedKind, labels = ''): Promise<T[]> => {
  const list = await call<{ items: T[] }>('GET', `${buildPath(kind)}?labelSelector=${encodeURIComponent(labels)}`)
  return (list?.items ?? []).map((item) => ({ ...item, kind }))
}

export const createObject = <T extends LabObject>(object: T): Promise<T | null> =>
  call('POST', buildPath(object.kind), { apiVersion: API_VERSION_BY_KIND[object.kind], ...object })

export const patchObject = <T extends LabObject>({ kind, metadata }: T, patch: unknown): Promise<T | null> =>
  call('PATCH', buildPath(kind, metadata.name), patch)

export const deleteObject = (kind: WatchedKind, name: string): Promise<unknown> => call('DELETE', buildPath(kind, name))

const containsFields = (actual: unknown, wanted: unknown): boolean => {
  if (typeof wanted !== 'object' || wanted === null) return wanted === undefined || actual === wanted
  if (typeof actual !== 'object' || actual === null) return false
  if (Array.isArray(wanted) && wanted.length !== (actual as unknown[]).length) return false
  return Object.entries(wanted).every(([key, value]) => containsFields((actual as Record<string, unknown>)[key], value))
}

/** Creates the object, or sets again each of its fields that differs. */
export const ensureObject = async (wanted: LabObject): Promise<void> => {
  const actual = await readObject(wanted.kind, wanted.metadata.name)
  if (actual === null) await createObject(wanted)
  else if (!containsFields(actual, wanted)) await patchObject(wanted, wanted)
}

/** Replaces the status. Writes nothing if only the time of the condition would change. */
export const writeStatus = async (object: LabObject, fields: object, condition?: TextMap): Promise<void> => {
  const current = await readObject(object.kind, object.metadata.name)
  if (current === null || current.metadata.uid !== object.metadata.uid) return
  const buildStatus = (lastTransitionTime: string | undefined) => ({
    ...fields,
    observedGeneration: object.metadata.generation,
    conditions: condition === undefined ? [] : [{ status: 'True', ...condition, lastTransitionTime }],
  })
  const unchanged = JSON.parse(JSON.stringify(buildStatus(current.status?.conditions?.[0]?.['lastTransitionTime'])))
  if (isDeepStrictEqual(current.status, unchanged)) return
  const status = buildStatus(new Date().toISOString())
  await call('PUT', `${buildPath(object.kind, object.metadata.name)}/status`, { ...current, status })
}

export const isPaused = ({ metadata }: LabObject): boolean =>
  metadata.annotations?.['strimzi.io/pause-reconciliation'] === 'true'

/** Calls `onEvent` for every change from now on, for ever. Resolves to the objects that exist now. */
export const watchObjects = async (kind: WatchedKind, onEvent: (object: LabObject) => void): Promise<LabObject[]> => {
  const list = () => call<{ metadata: { resourceVersion: string }; items: LabObject[] }>('GET', buildPath(kind))
  const first = await list()
  let version = first?.metadata.resourceVersion
  const follow = async (): Promise<void> => {
    if (version === undefined) {
      const again = await list()
      version = again?.metadata.resourceVersion
      for (const item of again?.items ?? []) onEvent(item)
    }
    const input = await send('GET', `${buildPath(kind)}?watch=true&resourceVersion=${version}`)
    for await (const line of createInterface({ input })) {
      const { type, object } = JSON.parse(line)
      version = object?.metadata?.resourceVersion
      if (version !== undefined && type !== 'ERROR') onEvent(object)
    }
  }
  void (async () => {
    for (; ; await sleep(500)) await follow().catch((error) => log(`watch of ${kind}: ${error}`))
  })()
  return first?.items ?? []
}

/** Calls `onChange` for each object now, and when its spec or annotations change. A new status is no change. */
export const watchChanges = async (kind: WatchedKind, onChange: (object: LabObject) => void): Promise<void> => {
  const revisions = new Map<string, string>()
  const compare = (object: LabObject): void => {
    const { name, uid, generation, annotations } = object.metadata
    const revision = JSON.stringify([uid, generation, annotations])
    if (revisions.get(name) === revision) return
    revisions.set(name, revision)
    onChange(object)
  }
  for (const object of await watchObjects(kind, compare)) compare(object)
}

/** Runs one reconciliation of a name at a time. A request that arrives meanwhile starts one more afterwards. */
export const createWorkQueue = (reconcile: (name: string) => Promise<void>): ((name: string) => void) => {
  const [running, requested] = [new Set<string>(), new Set<string>()]
  return async (name) => {
    requested.add(name)
    if (running.has(name)) return
    running.add(name)
    while (requested.delete(name)) await reconcile(name).catch((error) => log(`${name}: ${error}`))
    running.delete(name)
  }
}

/** The timer of a loop: requests a reconciliation of every object of the kind. */
export const requestPeriodically = (kind: WatchedKind, ms: number, enqueue: (name: string) => void): void => {
  setInterval(async () => {
    for (const { metadata } of await listObjects(kind).catch(() => [])) enqueue(metadata.name)
  }, ms)
}

export const FULL_RECONCILIATION_INTERVAL_MS = Number(process.env['STRIMZI_FULL_RECONCILIATION_INTERVAL_MS'])

export const encodeSecretData = (values: TextMap): TextMap =>
  Object.fromEntries(Object.entries(values).map(([key, value]) => [key, Buffer.from(value).toString('base64')]))

/** Empty if the Secret does not exist. */
export const readSecretData = async (name: string): Promise<TextMap> => {
  const entries = Object.entries((await readObject('Secret', name))?.data ?? {})
  return Object.fromEntries(entries.map(([key, value]) => [key, Buffer.from(value, 'base64').toString()]))
}
