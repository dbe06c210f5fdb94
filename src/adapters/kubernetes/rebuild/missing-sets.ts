// Brings back StatefulSets of the cluster whose disks have outlived them, without starting a node:
//
// 1. Free each kept volume for a new claim of its old name.
// 2. Create lost namespaces, and those claims.
// 3. Create the other missing objects, and last the cluster's StatefulSets, at 0 replicas.
//
// No StatefulSet is scaled, and no claim replaced. Until the last StatefulSet exists, the diagnosis asks
// for this work, so a call that was cut off needs no record.
import type { V1PersistentVolume, V1PersistentVolumeClaim, V1StatefulSet } from '@kubernetes/client-node'
import { compact } from '../../../collections.ts'
import { hasCode, KdrError, onCode } from '../../../errors.ts'
import { advise, kdr, shellLine } from '../../../model/advice.ts'
import { shellQuote } from '../../../model/escaping.ts'
import type { MissingSetsPlan, MissingSetsQuery } from '../../../model/rebuild.ts'
import { describeReleasedBackups } from '../../../model/volume-deletion.ts'
import { poll } from '../../../ports/retry.ts'
import { formatDuration, minutes, seconds } from '../../../units.ts'
import { hasKafkaRole } from '../../nodes/environment.ts'
import { systemClock } from '../../system/clock.ts'
import type { KubeClient } from '../client.ts'
import { selectBackupVolumes } from '../disks/backup-claims.ts'
import { formatClientKubectl } from '../kubectl-commands.ts'
import { createKubeObject, type KubeManifest, toWorkloadRef } from '../objects.ts'
import {
  describeKeptVolume,
  formatGeneration,
  GIVEN_UP_ANNOTATION,
  getKeptClaimName,
  getVolumeCreationTime,
  listBindableVolumes,
  listKeptVolumes,
  REBOUND_ANNOTATION,
  toStandIn,
  usesClaim,
} from '../read/missing-sets.ts'
import { getTemplateRoles } from '../read/roster.ts'
import { type KubeSnapshot, takeKubeSnapshot } from '../read/snapshot.ts'
import { findByName, listResources, listVisibleObjects } from '../resources.ts'
import { retainVolume } from '../strimzi/volumes.ts'
import { scaleAndAnnotate } from './applications.ts'
import { createLikeKubectl, readLiveObject } from './apply.ts'
import { formatBindCommand, waitForKindServed } from './deploy.ts'
import { readKubeManifests } from './manifests.ts'
import { createLostNamespace, listLostNamespaces, readNamespace } from './namespaces.ts'
import { listRequiredObjects } from './obstacles.ts'
import { adviseOnSkippedManifests, canSkipManifest, isOptionalManifest } from './optional-objects.ts'
import { isClusterManifest, type KubeRebuildContext, planHelmAdoptions } from './plan.ts'
import { isClusterWorkload } from './statefulsets.ts'
import { askThroughOutages, type RebuildWait } from './waits.ts'

const BINDING_TIMEOUT_MS = minutes(2)

const nameManifest = ({ kind, metadata }: KubeManifest): string => `${kind} ${metadata.name}`
const nameVolume = ({ metadata }: V1PersistentVolume): string => metadata?.name ?? ''
const isHeldByOldClaim = ({ spec }: V1PersistentVolume): boolean => Boolean(spec?.claimRef?.uid)

/** Names the objects without which the pods of these StatefulSets do not start, or have no names in the DNS. */
const listNeededObjects = (statefulSets: readonly V1StatefulSet[]): readonly string[] =>
  statefulSets.flatMap(({ metadata, spec }) => [
    `StatefulSet ${metadata?.name}`,
    `Service ${spec?.serviceName}`,
    ...listRequiredObjects(spec?.template?.spec ?? { containers: [] }),
  ])

/** A Job has done its work on these disks long ago, and a Deployment would start Kafka on a disk that kdr has not read. */
const mayCreate = ({ selectors }: KubeRebuildContext, manifest: KubeManifest): boolean =>
  manifest.kind !== 'Job' &&
  !(manifest.kind === 'Deployment' && hasKafkaRole(getTemplateRoles(manifest as V1StatefulSet, selectors)))

/**
 * Finds the objects to create. While another StatefulSet of the cluster exists, those are only the missing ones and
 * what their pods need. Otherwise they are all that the deployment lacks. An object that kdr may not read is `unread`.
 */
const findObjectsToCreate = async (
  context: KubeRebuildContext,
  manifests: readonly KubeManifest[],
  sets: readonly KubeManifest[],
  snapshot: KubeSnapshot,
  signal: AbortSignal,
) => {
  const { client, selectors } = context
  const isAllGone =
    sets.length > 0 && !listVisibleObjects(snapshot.statefulSets).some((each) => isClusterWorkload(each, selectors))
  const needed = listNeededObjects(sets)
  const isNeeded = (each: KubeManifest) =>
    each.metadata.namespace === client.namespace && needed.includes(nameManifest(each))
  const wanted = manifests.filter(
    (each) => each.kind !== 'Namespace' && (isNeeded(each) || (isAllGone && !isClusterManifest(each, context))),
  )

  const namespaces = (await listLostNamespaces(client, isAllGone ? manifests : [], signal)).filter(({ metadata }) =>
    wanted.some((each) => each.metadata.namespace === metadata.name),
  )
  const readState = async (manifest: KubeManifest) => {
    const live = await readLiveObject(client, manifest, signal).catch(onCode(undefined, 'forbidden'))
    const isInLostNamespace = namespaces.some(({ metadata }) => metadata.name === manifest.metadata.namespace)
    return live === undefined && isInLostNamespace ? null : live
  }
  const states = await Promise.all(wanted.map(readState))
  const missing = wanted.filter((_, at) => states[at] === null)

  return {
    namespaces,
    isNeeded,
    objects: [...missing.filter((each) => mayCreate(context, each) && !sets.includes(each)), ...sets],
    leftOut: missing.filter((each) => !mayCreate(context, each)),
    unread: wanted.filter((_, at) => states[at] === undefined),
  }
}

/** Builds the claim for a kept volume. Size and class are the volume's, which may have grown since it was declared. */
const buildClaimForKeptVolume = (
  volume: V1PersistentVolume,
  owner: V1StatefulSet | KubeManifest,
  user: V1StatefulSet | undefined,
): KubeManifest => {
  const name = getKeptClaimName(volume)
  const { metadata, spec } = owner as V1StatefulSet
  const template = spec?.volumeClaimTemplates?.find((each) =>
    name.startsWith(`${each.metadata?.name}-${metadata?.name}-`),
  )
  const declared = (template ?? (owner.kind === 'PersistentVolumeClaim' ? owner : {})) as V1PersistentVolumeClaim
  const { accessModes, volumeMode, capacity, storageClassName = '' } = volume.spec ?? {}
  const labels = { ...declared.metadata?.labels, ...(template && spec?.selector?.matchLabels) }
  const annotations = {
    ...declared.metadata?.annotations,
    ...(user && { [REBOUND_ANNOTATION]: formatGeneration(user) }),
  }
  const claim = {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { name, labels, annotations },
    spec: {
      accessModes: declared.spec?.accessModes ?? accessModes,
      volumeMode,
      storageClassName,
      volumeName: nameVolume(volume),
      resources: { requests: { storage: capacity?.['storage'] } },
    },
  }
  return claim
}

/** Reads what there is to do. */
const findWork = async (
  context: KubeRebuildContext,
  files: readonly string[],
  query: MissingSetsQuery,
  signal: AbortSignal,
) => {
  const { client } = context
  const snapshot = await takeKubeSnapshot(client, signal)
  const existing = listVisibleObjects(snapshot.statefulSets).filter(({ metadata }) =>
    query.sets.includes(metadata?.name ?? ''),
  )
  const manifests = readKubeManifests(files, client.namespace)
  const sets = manifests.filter(
    (each) =>
      isClusterManifest(each, context) &&
      query.sets.includes(each.metadata.name) &&
      findByName(snapshot.statefulSets, each.metadata.name) === undefined,
  )
  const found = await findObjectsToCreate(context, manifests, sets, snapshot, signal)

  // The volumes of other StatefulSets and claims of the deployment come back too. They would otherwise get empty ones.
  const kept = listKeptVolumes(snapshot, client.namespace)
  const listVolumesOf = (each: KubeManifest) => {
    if (each.metadata.namespace !== client.namespace) return []
    const isOwn = (claim: string) =>
      each.kind === 'PersistentVolumeClaim'
        ? claim === each.metadata.name
        : each.kind === 'StatefulSet' && usesClaim(each, claim)
    return kept.filter((volume) => isOwn(getKeptClaimName(volume)))
  }
  const owners = new Map<V1PersistentVolume, V1StatefulSet | KubeManifest>([
    ...existing.flatMap((set) =>
      listBindableVolumes(set, kept, snapshot, context.selectors).map((volume) => [volume, set] as const),
    ),
    ...found.objects.toReversed().flatMap((each) => listVolumesOf(each).map((volume) => [volume, each] as const)),
  ])

  // A StatefulSet that kdr creates begins with the first generation, whatever its manifest says.
  const users = [...existing, ...sets.map((each) => ({ ...each, metadata: { name: each.metadata.name } }))]
  const findUser = (volume: V1PersistentVolume) => users.find((each) => usesClaim(each, getKeptClaimName(volume)))
  const chosen = [...owners].filter(([volume]) => !query.gone.includes(nameVolume(volume)))
  return {
    ...found,
    manifests,
    sets,
    existing,
    backupVolumes: selectBackupVolumes(client, listVisibleObjects(snapshot.volumes), snapshot.pods),
    volumes: chosen.map(([volume]) => volume),
    claims: chosen.map(([volume, owner]) => buildClaimForKeptVolume(volume, owner, findUser(volume))),
    givenUp: [...owners.keys()].filter((volume) => query.gone.includes(nameVolume(volume))),
  }
}

/** Returns why kdr must not begin, or null if it may. */
const findProblem = async (
  client: KubeClient,
  { volumes, givenUp, namespaces }: Awaited<ReturnType<typeof findWork>>,
  { gone }: MissingSetsQuery,
  signal: AbortSignal,
): Promise<MissingSetsPlan['problem']> => {
  for (const { metadata } of namespaces) {
    if ((await readNamespace(client, metadata.name, signal)) === null) continue
    const describe = formatClientKubectl(client, `describe namespace ${shellQuote(metadata.name)}`, 'cluster')
    return {
      why: `namespace ${metadata.name} is still being deleted`,
      hint: advise`once it is gone, run ${kdr('recover')}. This shows what is left: ${shellLine(describe)}`,
    }
  }

  const byClaim = [...Map.groupBy(volumes, getKeptClaimName)]
  const rivals = byClaim.filter(([, all]) => all.length > 1)
  if (rivals.length > 0)
    return {
      why: rivals
        .map(([claim, all]) => `${all.map(describeKeptVolume).join(' and ')} fit volume claim ${claim}`)
        .join('; '),
      hint: advise`name the volumes that are not to be used; kdr leaves them as they are:
        ${kdr('recover', '--gone', [...gone, 'VOLUME'].join())}`,
    }

  // Kubernetes would give such a volume to the new claim, and kdr would take that disk for an empty one.
  const [freed] = givenUp.filter(
    (volume) => !isHeldByOldClaim(volume) && !byClaim.some(([claim]) => claim === getKeptClaimName(volume)),
  )
  return freed === undefined
    ? null
    : {
        why: `volume ${nameVolume(freed)} was already freed for volume claim ${getKeptClaimName(freed)}`,
        hint: 'leave it out of --gone, or change its claimRef',
      }
}

/** Returns what `applyMissingSets` would do. Throws `bad-deployment`. */
export const planMissingSets = async (
  context: KubeRebuildContext,
  files: readonly string[],
  query: MissingSetsQuery,
  signal: AbortSignal,
): Promise<MissingSetsPlan> => {
  const { client } = context
  const work = await findWork(context, files, query, signal)
  const { namespaces, objects, volumes, leftOut } = work
  const isOptional = (manifest: KubeManifest) => isOptionalManifest(manifest, work.manifests)
  const unread = work.unread.filter((each) => !isOptional(each))
  const toFree = volumes.filter(isHeldByOldClaim).map(nameVolume)
  const planned = objects.map((manifest) => ({ manifest, change: null }))

  return {
    creations: [...namespaces, ...objects].map(nameManifest),
    bindings: volumes.map((volume) => ({
      volume: nameVolume(volume),
      claim: getKeptClaimName(volume),
      createdAt: getVolumeCreationTime(volume),
    })),
    givenUp: work.givenUp.map(nameVolume),
    bindCommand: toFree.length === 0 ? null : formatBindCommand(client, toFree),
    problem: await findProblem(client, work, query, signal),
    ifRefused: adviseOnSkippedManifests(client, files, objects.filter(isOptional)),
    followUps: compact([
      ...adviseOnSkippedManifests(client, files, work.unread.filter(isOptional)).map(({ objects: _, ...toDo }) => toDo),
      leftOut.length > 0 && {
        text: `kdr has not created ${leftOut.map(nameManifest).join(', ')}: apply what you still need`,
        command: null,
      },
      unread.length > 0 && {
        text: `kdr may not read ${unread.map(nameManifest).join(', ')}: check that nothing of it is missing`,
        command: null,
      },
      ...(planHelmAdoptions(context, files, planned).followUps ?? []),
      ...work.backupVolumes.map(
        ({ giveBack, ...kept }) =>
          giveBack !== undefined &&
          !toFree.includes(kept.volume) && { ...giveBack, text: `${describeReleasedBackups(kept)}: ${giveBack.text}` },
      ),
    ]),
  }
}

const annotateGivenUp = (
  statefulSet: V1StatefulSet,
  volumes: readonly V1PersistentVolume[],
): Record<string, string> => {
  const own = volumes.filter((volume) => usesClaim(statefulSet, getKeptClaimName(volume))).map(nameVolume)
  const earlier = statefulSet.metadata?.annotations?.[GIVEN_UP_ANNOTATION]
  return own.length === 0 ? {} : { [GIVEN_UP_ANNOTATION]: compact([earlier, ...own]).join() }
}

const freeVolumes = async (client: KubeClient, volumes: readonly V1PersistentVolume[], signal: AbortSignal) => {
  for (const volume of volumes)
    await retainVolume(client, volume, true, signal).catch((cause: unknown) => {
      if (!hasCode(cause, 'forbidden')) throw cause
      const command = formatBindCommand(client, volumes.map(nameVolume))
      throw new KdrError('kdr may not patch persistentvolumes, and so cannot bind the kept volumes', {
        code: 'permission-missing',
        exit: 'refused',
        hint: advise`let an administrator run ${shellLine(command)}, then run ${kdr('recover')}`,
        cause,
      })
    })
}

const waitForBindings = async (
  client: KubeClient,
  claims: readonly string[],
  wait: RebuildWait,
  signal: AbortSignal,
) => {
  const listUnbound = async (attempt: AbortSignal) => {
    const all = await listResources(client, 'persistentvolumeclaims', attempt)
    return claims.filter((name) => all.find(({ metadata }) => metadata?.name === name)?.status?.phase !== 'Bound')
  }
  const [unbound] = await poll(systemClock, () => askThroughOutages(listUnbound, wait, signal), {
    until: ({ length }) => length === 0,
    onWait: () => wait.report?.('waiting for Kubernetes to bind the volumes'),
    every: seconds(0.5),
    timeout: BINDING_TIMEOUT_MS,
    signal,
  })
  if (unbound === undefined) return
  throw new KdrError(`volume claim ${unbound} is not bound after ${formatDuration(BINDING_TIMEOUT_MS)}`, {
    code: 'disk-unreachable',
    hint: `see why: ${formatClientKubectl(client, `describe pvc ${shellQuote(unbound)}`)}`,
  })
}

/**
 * Does what the top of this file describes, and returns the objects that kdr may not create and that the cluster's
 * nodes can do without. Throws `deployment-changed` if the volumes to bind are no longer the `approved` ones.
 */
export const applyMissingSets = async (
  context: KubeRebuildContext,
  files: readonly string[],
  { approved, ...request }: MissingSetsQuery & RebuildWait & { readonly approved: readonly string[] },
  signal: AbortSignal,
): Promise<readonly string[]> => {
  const { client } = context
  const ask = <T>(call: (attempt: AbortSignal) => Promise<T>) => askThroughOutages(call, request, signal)
  const work = await ask((attempt) => findWork(context, files, request, attempt))
  const { volumes, claims, sets, givenUp } = work
  if (volumes.some((volume) => !approved.includes(nameVolume(volume))))
    throw new KdrError('other volumes are kept now than those that kdr has shown', {
      code: 'deployment-changed',
      exit: 'refused',
      hint: kdr('recover'),
    })

  await ask((attempt) => freeVolumes(client, volumes.filter(isHeldByOldClaim), attempt))
  for (const namespace of work.namespaces) await createLostNamespace(client, namespace, signal)
  for (const claim of claims)
    await ask((attempt) => createKubeObject(client, claim, attempt).catch(onCode(null, 'conflict')))

  // An earlier call may have created claims that are not bound yet.
  const allClaims = await ask((attempt) => listResources(client, 'persistentvolumeclaims', attempt))
  const toBind = allClaims.flatMap(({ metadata, spec, status }) => {
    const name = metadata?.name ?? ''
    const isOwn = claims.some((each) => each.metadata.name === name) || sets.some((each) => usesClaim(each, name))
    return isOwn && spec?.volumeName && status?.phase === 'Pending' ? [name] : []
  })
  await waitForBindings(client, toBind, request, signal)

  for (const statefulSet of work.existing) {
    const annotations = annotateGivenUp(statefulSet, givenUp)
    const change = { replicas: null, annotate: () => annotations }
    if (GIVEN_UP_ANNOTATION in annotations)
      await scaleAndAnnotate(client, toWorkloadRef('StatefulSet', statefulSet), change, signal)
  }

  const withoutPods = (manifest: KubeManifest): KubeManifest => {
    const standIn = toStandIn(manifest) as KubeManifest
    const annotations = { ...standIn.metadata.annotations, ...annotateGivenUp(manifest, givenUp) }
    return { ...standIn, metadata: { ...standIn.metadata, annotations } }
  }

  const refused: string[] = []
  for (const manifest of work.objects) {
    const desired = sets.includes(manifest) ? withoutPods(manifest) : manifest
    if (
      manifest.kind === 'PersistentVolumeClaim' &&
      claims.some((each) => nameManifest(each) === nameManifest(manifest))
    )
      continue
    if (work.objects.some(({ kind }) => kind === 'CustomResourceDefinition'))
      await waitForKindServed(client, manifest, request, signal)
    await ask((attempt) => createLikeKubectl(client, { manifest, desired }, attempt)).catch((error: unknown) => {
      const isRefused =
        hasCode(error, 'forbidden', 'bad-deployment') || canSkipManifest(manifest, work.manifests, error)
      if (work.isNeeded(manifest) || !isRefused) throw error
      refused.push(nameManifest(manifest))
    })
  }
  return refused
}
