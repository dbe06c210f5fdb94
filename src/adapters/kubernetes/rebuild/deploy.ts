// Rebuilds a cluster on Kubernetes: first its quorum, and the brokers once the quorum is ready. Killed
// at any moment and called again, it continues where it stopped.

import { setTimeout as sleep } from 'node:timers/promises'
import type { V1Pod, V1StatefulSet } from '@kubernetes/client-node'
import { KdrError } from '../../../errors.ts'
import type { Building } from '../../../ports/rebuild.ts'
import { seconds } from '../../../units.ts'
import { findResource, type Manifest } from '../objects.ts'
import type { Inside } from '../read/inside.ts'
import { selects } from '../read/selectors.ts'
import { failureOf } from '../write/pod-failure.ts'
import { specVersion } from '../write/spec-version.ts'
import { apply, isForbiddenNamespace, readNow, withHeld } from './apply.ts'
import { claimsOf, isLost, removeLost } from './claims.ts'
import { type Scaled, scaleWith } from './hold.ts'
import { isBehind, isMarked, markFor, REBUILDING } from './mark.ts'
import { refuseLooseVolumes, refuseOldData } from './old-data.ts'
import { type Ground, type Parts, planOf } from './plan.ts'
import type { WantedSet } from './sets-left.ts'
import { clusterSets, isCluster, isQuorum } from './workloads.ts'

const POLL = seconds(1)
const NEW_KIND_TIMEOUT = seconds(60)

type Registered = NonNullable<Building['registered']>

const scaleSet = ({ client }: Ground, { metadata }: V1StatefulSet, change: (now: V1StatefulSet) => Scaled | null, signal: AbortSignal): Promise<void> =>
  scaleWith(client, { kind: 'StatefulSet', name: metadata?.name ?? '', version: specVersion(metadata) }, (now) => change(now as V1StatefulSet), signal)

const readyIn = ({ spec, status }: V1StatefulSet): boolean => (status?.readyReplicas ?? 0) >= (spec?.replicas ?? 1)

/** Adds new claims to the marks: StatefulSets create their claims one after another, while pods become ready. */
const noteClaims = async (ground: Ground, sets: readonly V1StatefulSet[], signal: AbortSignal): Promise<void> => {
  const claims = await claimsOf(ground.client, sets, signal)
  for (const set of sets.filter((each) => isMarked(each) && isBehind(each, claims)))
    await scaleSet(ground, set, (now) => ({ replicas: now.spec?.replicas ?? 1, annotations: { [REBUILDING]: markFor(now, claims, Date.now()) } }), signal)
}

/** Waits until every pod of these StatefulSets is ready. Throws `image-missing`, `start-failed`. */
const untilReady = async (ground: Ground, which: (set: V1StatefulSet) => boolean, registered: Registered | undefined, signal: AbortSignal): Promise<void> => {
  const { client, selectors } = ground
  for (;;) {
    const sets = await clusterSets(client, selectors, signal)
    await noteClaims(ground, sets, signal)
    const open = sets.filter((set) => which(set) && !readyIn(set))
    if (open.length === 0) return
    const { items } = await client.call(signal, { verb: 'list', resource: 'pods' }, (options) =>
      client.core.listNamespacedPod({ namespace: client.namespace }, options),
    )
    const isOpen = ({ metadata }: V1Pod) => open.some(({ spec }) => selects(spec?.selector, metadata?.labels ?? {}))
    for (const pod of items.filter(isOpen)) {
      const failure = await failureOf(client, pod, signal)
      if (failure !== null) throw failure
    }
    // Reports the progress, and throws when the run is to stop.
    await registered?.()
    await sleep(POLL, undefined, { signal })
  }
}

/** Writes the mark together with the manifest that starts the pods. */
const applyOne = async ({ client, selectors }: Ground, manifest: Manifest, signal: AbortSignal): Promise<void> => {
  const now = await readNow(client, manifest, signal)
  const wanted = withHeld(manifest, now, selectors)
  if (manifest.kind !== 'StatefulSet' || !isCluster(manifest as V1StatefulSet, selectors))
    return void (await apply(client, { manifest, wanted, now }, false, signal))
  const mark = markFor(manifest as V1StatefulSet, await claimsOf(client, [manifest as V1StatefulSet], signal), Date.now())
  const annotations = { ...wanted.metadata.annotations, [REBUILDING]: mark }
  await apply(client, { manifest, wanted: { ...wanted, metadata: { ...wanted.metadata, annotations } }, now }, false, signal)
}

/** The API server serves a kind a moment after its CustomResourceDefinition was applied. If it never does, `apply` says so. */
const untilServed = async ({ client }: Ground, manifest: Manifest, signal: AbortSignal): Promise<void> => {
  const deadline = performance.now() + NEW_KIND_TIMEOUT
  while ((await findResource(client, manifest, signal)) === null && performance.now() < deadline) await sleep(POLL, undefined, { signal })
}

const buildSets = async (ground: Ground, { manifests, sets }: Parts, signal: AbortSignal): Promise<void> => {
  for (const manifest of manifests) {
    await untilServed(ground, manifest, signal)
    await applyOne(ground, manifest, signal).catch((error: unknown) => {
      if (!isForbiddenNamespace(manifest, error)) throw error
    })
  }
  const claims = await claimsOf(
    ground.client,
    sets.map(({ set }) => set),
    signal,
  )
  for (const { set, replicas } of sets)
    await scaleSet(ground, set, () => ({ replicas, annotations: { [REBUILDING]: markFor(set, claims, Date.now()) } }), signal)
}

const inTwo = (parts: Parts, ground: Ground): { readonly first: Parts; readonly brokers: Parts } => {
  const isLater = (set: V1StatefulSet) => isCluster(set, ground.selectors) && !isQuorum(set, ground.selectors)
  const later = (manifest: Manifest) => manifest.kind === 'StatefulSet' && isLater(manifest as V1StatefulSet)
  const laterSet = ({ set }: WantedSet) => isLater(set)
  return {
    first: { ...parts, manifests: parts.manifests.filter((each) => !later(each)), sets: parts.sets.filter((each) => !laterSet(each)) },
    brokers: { ...parts, manifests: parts.manifests.filter(later), sets: parts.sets.filter(laterSet) },
  }
}

/** Throws `deployment-changed`, `old-data`, both exit refused; `image-missing`, `start-failed`; and API errors. */
export const deployCluster = async (
  ground: Ground,
  inside: Inside,
  files: readonly string[],
  { digest, lost = [], registered }: Building,
  signal: AbortSignal,
): Promise<void> => {
  const { client, selectors } = ground
  const plan = await planOf(ground, files, signal)
  if (plan.digest !== digest)
    throw new KdrError(`${plan.source} has changed since kdr showed what it would create`, {
      code: 'deployment-changed',
      exit: 'refused',
      hint: 'Run the same command again',
    })
  await refuseLooseVolumes(ground, lost, signal)
  if (plan.begun !== true) await refuseOldData(ground, inside, lost, signal)
  const left = await clusterSets(client, selectors, signal)
  for (const claim of (await claimsOf(client, left, signal)).filter(isLost)) await removeLost(client, claim, signal)
  const { first, brokers } = inTwo(plan.parts, ground)
  await buildSets(ground, first, signal)
  await untilReady(ground, (set) => isQuorum(set, selectors), registered, signal)
  await buildSets(ground, brokers, signal)
  await untilReady(ground, () => true, registered, signal)
  while (registered !== undefined && !(await registered())) await sleep(POLL, undefined, { signal })
  for (const set of (await clusterSets(client, selectors, signal)).filter(isMarked))
    await scaleSet(ground, set, (now) => ({ replicas: now.spec?.replicas ?? 1, annotations: { [REBUILDING]: null } }), signal)
}
