// Creates the namespaces that a rebuild needs. The manifests often do not: `helm get manifest` prints no Namespace.
import type { V1Namespace } from '@kubernetes/client-node'
import { compact, pick, unique } from '../../../collections.ts'
import { hasCode, KdrError, onCode } from '../../../errors.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { toKnown } from '../../../model/known.ts'
import { poll } from '../../../ports/retry.ts'
import { seconds } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import type { KubeClient } from '../client.ts'
import { formatClientKubectl } from '../kubectl-commands.ts'
import { IDENTITY_ANNOTATION, toLostNamespaceId } from '../lease.ts'
import { createKubeObject, type KubeManifest, nullIfNotFound } from '../objects.ts'
import { askThroughOutages, type RebuildWait } from './waits.ts'

/** Reads a namespace, or returns null if it does not exist. */
export const readNamespace = (client: KubeClient, name: string, signal: AbortSignal): Promise<V1Namespace | null> =>
  nullIfNotFound(
    client.call(signal, { verb: 'get', resource: 'namespaces', name }, (options) =>
      client.core.readNamespace({ name }, options),
    ),
  )

export const isNamespaceLost = (namespace: V1Namespace | null): boolean =>
  namespace === null || namespace.metadata?.deletionTimestamp !== undefined

/**
 * Builds a Namespace with the labels and annotations that the manifests give it, which an admission policy may demand.
 */
export const toNamespaceManifest = (name: string, manifests: readonly KubeManifest[]): KubeManifest => {
  const declared = manifests.find(({ kind, metadata }) => kind === 'Namespace' && metadata.name === name)
  const metadata = { ...(declared && pick(declared.metadata, ['labels', 'annotations'])), name }
  return { apiVersion: 'v1', kind: 'Namespace', metadata }
}

/**
 * Returns a manifest for each namespace of these objects that is lost, which means gone or being deleted. One that kdr
 * may not read counts as present.
 */
export const listLostNamespaces = async (
  client: KubeClient,
  manifests: readonly KubeManifest[],
  signal: AbortSignal,
): Promise<readonly KubeManifest[]> => {
  const found = unique(manifests.map(({ metadata }) => metadata.namespace ?? client.namespace)).map(async (name) => {
    const isLost = await readNamespace(client, name, signal).then(isNamespaceLost, onCode(false, 'forbidden'))
    return isLost && toNamespaceManifest(name, manifests)
  })
  return compact(await Promise.all(found))
}

/**
 * Creates a lost namespace. kdr's lock is a Lease in that namespace, and so cannot protect this step. But of two runs,
 * only one can create the namespace, and the other fails with `conflict`.
 */
export const createLostNamespace = async (
  client: KubeClient,
  namespace: KubeManifest,
  signal: AbortSignal,
  dryRun = false,
): Promise<void> => {
  const { name, annotations } = namespace.metadata
  // This annotation stands in for the namespace's UID, so that the run keeps the identity and the lock that it began
  // with.
  const identity = name === client.namespace && { [IDENTITY_ANNOTATION]: toLostNamespaceId(client) }
  const metadata = { ...namespace.metadata, annotations: { ...annotations, ...identity } }
  await createKubeObject(client, { ...namespace, metadata }, signal, { dryRun }).catch((cause: unknown) => {
    // In a dry run, a conflict means success: the API server checks the name only after it has admitted the request.
    if (dryRun && hasCode(cause, 'conflict')) return
    if (!(cause instanceof KdrError && cause.code === 'forbidden')) throw cause
    const create = formatClientKubectl(client, `create namespace ${shellQuote(name)}`, 'cluster')
    throw new KdrError(cause.message, { code: 'forbidden', hint: `let an administrator create it: ${create}`, cause })
  })
}

export const waitForNamespaceDeletion = (
  client: KubeClient,
  name: string,
  wait: RebuildWait,
  signal: AbortSignal,
): Promise<unknown> =>
  poll(systemClock, () => askThroughOutages((attempt) => readNamespace(client, name, attempt), wait, signal), {
    until: (namespace) => namespace?.metadata?.deletionTimestamp === undefined,
    onWait: () =>
      wait.report?.(
        `namespace ${name} is Terminating: ${formatClientKubectl(client, `describe namespace ${name}`, 'cluster')} shows what is left`,
      ),
    every: seconds(1),
    signal,
  })

const NAMESPACE_POLL_INTERVAL_MS = seconds(3)

/**
 * Calls `wait`, but gives up with null once the cluster's namespace is being deleted: no pod can come then, and its
 * volumes are about to go. A namespace that kdr cannot read ends nothing.
 */
export const unlessNamespaceIsDeleted = async <T>(
  client: KubeClient,
  signal: AbortSignal,
  wait: (signal: AbortSignal) => Promise<T>,
): Promise<T | null> => {
  const ended = new AbortController()
  const either = AbortSignal.any([signal, ended.signal])
  const watch = async (): Promise<null> => {
    for (;;) {
      await systemClock.sleep(NAMESPACE_POLL_INTERVAL_MS, either)
      const namespace = await toKnown(readNamespace(client, client.namespace, either), 'Namespace', either)
      if (namespace.known && isNamespaceLost(namespace.value)) return null
    }
  }
  return Promise.race([wait(either), watch()]).finally(() => ended.abort())
}
