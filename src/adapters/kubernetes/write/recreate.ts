// Deletes a StatefulSet but not its pods, then creates it again: only so can its immutable fields
// change. After the deletion, kdr must create it again, so only errors of the API server can stop it.
import { setTimeout as sleep } from 'node:timers/promises'
import type { V1StatefulSet } from '@kubernetes/client-node'
import { KdrError, wordsOf } from '../../../errors.ts'
import { shellWord } from '../../../model/shell-word.ts'
import type { Millis } from '../../../units.ts'
import type { KubeClient } from '../client.ts'
import { createObject, type Manifest, readObject, unlessNotFound } from '../objects.ts'
import { mayPass, patiently } from '../patience.ts'
import { atVersion, type WorkloadRef } from './spec-version.ts'

const POLL: Millis = 200
/** For the deletion and for the creation, each. */
const DEADLINE: Millis = 60_000
const RESOURCE = 'statefulsets.apps'

interface Change {
  readonly podManagementPolicy: 'Parallel' | 'OrderedReady'
  readonly replicas: number
}

const hasCode = (thrown: unknown, code: string): boolean => thrown instanceof KdrError && thrown.code === code

/** The manifest as written, without the API server's own fields, so that it can be created again. */
const manifestOf = ({ metadata, spec }: V1StatefulSet): V1StatefulSet => {
  const { name, namespace, labels, annotations, ownerReferences, finalizers } = metadata ?? {}
  const kept = Object.fromEntries(
    Object.entries({ name, namespace, labels, annotations, ownerReferences, finalizers }).filter(([, value]) => value !== undefined),
  )
  return { apiVersion: 'apps/v1', kind: 'StatefulSet', metadata: kept, ...(spec === undefined ? {} : { spec }) }
}

const withChange = (set: V1StatefulSet, change: Change): V1StatefulSet => ({ ...set, ...(set.spec === undefined ? {} : { spec: { ...set.spec, ...change } }) })

const create = (client: KubeClient, set: V1StatefulSet, signal: AbortSignal, dryRun = false): Promise<unknown> =>
  createObject(client, set as Manifest, signal, { dryRun })

/** Finds out by a dry run what the API server would refuse, before the deletion. Its own name is taken, so it uses another. */
const rehearse = (client: KubeClient, { metadata, ...rest }: V1StatefulSet, signal: AbortSignal): Promise<unknown> =>
  create(client, { ...rest, metadata: { ...metadata, name: `${metadata?.name?.slice(0, 40)}-kdr-rehearsal` } }, signal, true)

/** As plain JSON, with the fields that the client library does not know. */
const readSet = (client: KubeClient, name: string, signal: AbortSignal): Promise<V1StatefulSet | null> =>
  unlessNotFound(readObject<V1StatefulSet>(client, { apiVersion: 'apps/v1', kind: 'StatefulSet', metadata: { name } }, signal))

/** Ignores the caller's signal: if an answer was lost, the StatefulSet may already be gone. A repeated request finds out. */
const orphan = async (client: KubeClient, { metadata }: V1StatefulSet, resourceVersion: string): Promise<void> => {
  const { apps, namespace } = client
  const { name = '', uid = '' } = metadata ?? {}
  const body = { propagationPolicy: 'Orphan', preconditions: { uid, resourceVersion } }
  // Counted here, because the client itself also repeats requests.
  let sent = 0
  const send = (options: Parameters<typeof apps.deleteNamespacedStatefulSet>[1]) => {
    sent += 1
    return apps.deleteNamespacedStatefulSet({ name, namespace, body }, options)
  }
  await patiently(AbortSignal.timeout(DEADLINE), async (signal) => {
    try {
      await client.call(signal, { verb: 'delete', resource: RESOURCE, name }, send)
    } catch (thrown) {
      // An earlier try succeeded, though its answer was lost: the StatefulSet is gone or being deleted.
      const now = sent > 1 && (hasCode(thrown, 'not-found') || hasCode(thrown, 'conflict')) ? await readSet(client, name, signal) : undefined
      if (now === undefined || (now?.metadata?.uid === uid && now.metadata.deletionTimestamp === undefined)) throw thrown
    }
  })
}

const untilGone = (client: KubeClient, { metadata }: V1StatefulSet): Promise<void> => {
  const limit = AbortSignal.timeout(DEADLINE)
  return patiently(limit, async (signal) => {
    while ((await readSet(client, metadata?.name ?? '', signal))?.metadata?.uid === metadata?.uid) await sleep(POLL, undefined, { signal })
  })
}

/** If the name is taken, an earlier try has created the StatefulSet, unless another client has created a different one. */
const createAgain = (client: KubeClient, set: V1StatefulSet): Promise<void> =>
  patiently(AbortSignal.timeout(DEADLINE), async (signal) => {
    try {
      await create(client, set, signal)
    } catch (thrown) {
      const now = hasCode(thrown, 'conflict') ? await readSet(client, set.metadata?.name ?? '', signal) : null
      if (now === null || now.spec?.podManagementPolicy !== set.spec?.podManagementPolicy) throw thrown
    }
  })

/** The StatefulSet is gone: a person must create it by hand from the kept manifest. */
const lost = (name: string, cause: unknown): KdrError =>
  new KdrError(`StatefulSet ${name} was deleted and cannot be created again; its pods still run: ${wordsOf(cause)}`, {
    code: 'workload-lost',
    hint: 'create it at once from its manifest, which kdr has saved: kubectl create -f FILE',
    cause,
  })

const unsure = (name: string, cause: unknown): KdrError =>
  new KdrError(`cannot tell whether StatefulSet ${name} was deleted: ${wordsOf(cause)}`, {
    code: 'outcome-unknown',
    exit: 'unknown',
    hint: `kubectl get statefulset ${shellWord(name)}; if it is gone, create it from its manifest, which kdr has saved: kubectl create -f FILE`,
    cause,
  })

/**
 * Pods and claims stay and keep their UIDs: the new StatefulSet adopts them by its selector. Throws
 * `workload-changed`, the reason why its creation would be refused, `outcome-unknown`, and
 * `workload-lost` when it was deleted and cannot be created again.
 */
export const recreateSet = async (
  client: KubeClient,
  of: { readonly name: string; readonly version: string },
  change: Change,
  keep: (manifest: string) => void,
  signal: AbortSignal,
): Promise<void> => {
  const set: WorkloadRef = { kind: 'StatefulSet', ...of }
  const before = await atVersion(client, set, signal, async (_, now) => now)
  await rehearse(client, withChange(manifestOf(before as V1StatefulSet), change), signal)
  const deleted = await atVersion(client, set, signal, async (resourceVersion, now) => {
    const own = now as V1StatefulSet
    keep(`${JSON.stringify(manifestOf(own), null, 2)}\n`)
    await orphan(client, own, resourceVersion).catch((thrown: unknown) => {
      throw mayPass(thrown) ? unsure(of.name, thrown) : thrown
    })
    return own
  })
  try {
    await untilGone(client, deleted)
    await createAgain(client, withChange(manifestOf(deleted), change))
  } catch (thrown) {
    throw lost(of.name, thrown)
  }
}
