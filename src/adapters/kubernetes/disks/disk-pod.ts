// Reads and changes the disks of a node whose own pod is not running. A volume claim can be reached only through a pod,
// so kdr creates a temporary "disk pod" that mounts the claims, runs commands in it, and then deletes it. If
// Kubernetes allows no second pod on a claim, disk-container.ts takes its place.

import type { V1Pod, V1StatefulSet } from '@kubernetes/client-node'
import { omitUndefined } from '../../../collections.ts'
import { hasCode, KdrError, onCode } from '../../../errors.ts'
import type { LogDirEntries, LogDirFiles } from '../../../model/damaged-files/formats.ts'
import type { ReplicaOnDisk } from '../../../model/disks.ts'
import { shellQuote } from '../../../model/escaping.ts'
import type { MetadataLogCopy } from '../../../model/formats/metadata-log.ts'
import { createSerialQueue } from '../../../ports/async.ts'
import type { DiskCleanupResult } from '../../../ports/platform.ts'
import { KDR_CONTAINER_NAME } from '../../../ports/workers.ts'
import { formatDuration, type Millis } from '../../../units.ts'
import type { BrokerDisks } from '../../log-dir/copy-replicas.ts'
import { moveAsideByShell, readDataFilesByShell } from '../../log-dir/data-files.ts'
import { deleteLeftoversByShell } from '../../log-dir/disk-usage-by-shell.ts'
import { createShellInstaller, type FileInstaller } from '../../log-dir/install-files.ts'
import { readReplicasByShell } from '../../log-dir/replicas-by-shell.ts'
import type { DiskShell } from '../../log-dir/shell.ts'
import { listDefaultZooKeeperDirs } from '../../nodes/images.ts'
import { systemClock } from '../../system/clock.ts'
import type { KubeClient } from '../client.ts'
import { formatClientKubectl } from '../kubectl-commands.ts'
import { execInPodRaw } from '../network/exec.ts'
import { createKubeObject } from '../objects.ts'
import { getPodStartProgress, podChangedError } from '../pod-writes.ts'
import { getPodIncarnation, getPodName, hasPodEnded, podOutcomeUnknownError, pollPod } from '../read/pods.ts'
import { buildClaimName, type ExpectedPod, formatLabelSelector, getContainerEnv } from '../read/roster.ts'
import { listObjectEvents, takeKubeSnapshot } from '../read/snapshot.ts'
import { findByName, listResources, requestPodDeletion } from '../resources.ts'
import { replaceLostClaims } from '../strimzi/pod-set-writes.ts'
import { readKubeWorkload } from '../workload-writes.ts'
import { buildNewVolumeAffinity } from './affinity.ts'
import { buildDiskCommand, buildUnmountedDiskCommand, parseDiskScriptOutput, readPodMetadataLog } from './contents.ts'
import { findExclusivePod, submitDiskContainer, withEphemeralDiskContainer } from './disk-container.ts'
import { type DiskPodRules, requireUnselectedLabels, submitDiskPod } from './disk-pod-admission.ts'
import {
  buildDiskPod,
  DISK_POD_START_TIMEOUT_MS,
  type DiskPodRequest,
  KDR_LABELS,
  PURPOSE_LABEL,
} from './disk-pod-spec.ts'
import { listDataMounts, type PodDataMount, type PodDisk } from './volumes.ts'

const DISK_POD_POLL_INTERVAL_MS: Millis = 300
/** How long kdr waits for a pod that shows no sign of ever starting, and for a crashing container to exit. */
const STUCK_DISK_POD_TIMEOUT_MS: Millis = 60_000
const DISK_POD_DELETE_TIMEOUT_MS: Millis = 60_000

interface ClaimMount extends PodDataMount {
  readonly claim: string
  readonly subPath: string
}

/**
 * Returns where the node mounts its volume claims. Throws `disk-unreachable` for a `subPathExpr`, which depends on
 * variables that only the node's own pod has.
 */
const listClaimMounts = (entry: ExpectedPod): readonly ClaimMount[] =>
  listDataMounts(entry).flatMap(({ claim, ...mount }): ClaimMount[] => {
    if (claim === null) return []
    const { subPath = '', subPathExpr } =
      entry.container?.volumeMounts?.find(({ mountPath }) => mountPath === mount.path) ?? {}
    if (subPathExpr === undefined) return [{ ...mount, claim, subPath }]
    throw new KdrError(
      `${entry.name} keeps its data in a folder whose name comes from its pod's environment (${subPathExpr})`,
      { code: 'disk-unreachable' },
    )
  })

/** Mounts the claims at the node's own paths, for writing. */
const mountForWriting = (purpose: DiskPodRequest['purpose'], claims: readonly ClaimMount[]): DiskPodRequest => {
  const names = [...new Set(claims.map(({ claim }) => claim))]
  return {
    purpose,
    mounts: claims.map(({ claim, path, subPath }) => ({
      name: `v${names.indexOf(claim)}`,
      mountPath: path,
      ...(subPath === '' ? {} : { subPath }),
    })),
    volumes: names.map((claim, index) => ({ name: `v${index}`, persistentVolumeClaim: { claimName: claim } })),
  }
}

const podNotRemovedError = (client: KubeClient, name: string, cause: unknown): KdrError =>
  new KdrError(
    `pod ${name}, which kdr created to mount a disk, ` +
      `still exists ${formatDuration(DISK_POD_DELETE_TIMEOUT_MS)} after kdr deleted it`,
    {
      code: 'not-removed',
      hint:
        `${formatClientKubectl(client, `delete pod ${shellQuote(name)}`)}; ` +
        'add --force only if its Kubernetes node is gone for good',
      cause,
    },
  )

/** Deletes a pod and waits until it is gone, so that the next pod finds the disk free. Throws `not-removed`. */
const deletePodAndWait = async (client: KubeClient, name: string): Promise<void> => {
  const signal = systemClock.deadline(DISK_POD_DELETE_TIMEOUT_MS)
  try {
    await requestPodDeletion(client, name, { gracePeriodSeconds: 1 }, signal)
    await pollPod(client, name, (pod) => pod === null, { every: DISK_POD_POLL_INTERVAL_MS, signal })
  } catch (error) {
    if (hasCode(error, 'not-found')) return
    if (!signal.aborted) throw error
    throw podNotRemovedError(client, name, error)
  }
}

/**
 * Deletes the disk pods that a killed kdr has left behind. This is safe, because kdr's lock allows one run at a time.
 *
 * It skips the pods in `spared`: those of this run, and those that could not be deleted before, for example because
 * their Kubernetes node is gone. Only the pod with `neededName`, which kdr is about to create, must be gone.
 */
const deleteLeftoverPods = async (
  client: KubeClient,
  neededName: string,
  spared: Set<string>,
  signal: AbortSignal,
): Promise<void> => {
  const leftovers = await listResources(client, 'pods', signal, {
    labelSelector: `${formatLabelSelector(KDR_LABELS)},${PURPOSE_LABEL}`,
  })
  const names = leftovers
    .flatMap(({ metadata }) => metadata?.name ?? [])
    .filter((each) => each === neededName || !spared.has(each))
  const deleteOrSpare = (each: string): Promise<void> =>
    deletePodAndWait(client, each).catch((error: unknown) => {
      if (each === neededName) throw error
      spared.add(each)
    })
  await Promise.all(names.map(deleteOrSpare))
}

const BAD_CONTAINER_PATTERN =
  /^(?:ErrImageNeverPull|InvalidImageName|CreateContainer(?:Config)?Error)\b|^\w*ImagePull.*not found/
/** The scheduler's words for a volume that no working Kubernetes node can mount. */
const STRANDED_VOLUME_PATTERN =
  /volume node affinity conflict|PersistentVolume's node affinity|non-existent persistentvolume|not found/
/** The scheduler's words for a Kubernetes node that is only full or cordoned. */
const BUSY_NODE_PATTERN = /Insufficient|Too many pods|unschedulable/
/** The events by which the Cluster Autoscaler and Karpenter announce a new Kubernetes node for a pod. */
const SCALE_UP_REASONS = ['TriggeredScaleUp', 'Nominated']

/** Tells whether waiting cannot help, so that one lost disk does not hold up the recovery of the other brokers. */
const isDiskPodStuck = async (client: KubeClient, pod: V1Pod, signal: AbortSignal): Promise<boolean> => {
  const { waits } = getPodStartProgress(pod, null)
  if (pod.spec?.nodeName !== undefined) {
    const kubeNode = findByName((await takeKubeSnapshot(client, signal)).nodes, pod.spec.nodeName)
    const isSilent = kubeNode?.status?.conditions?.some(({ type, status }) => type === 'Ready' && status === 'Unknown')
    return isSilent === true || BAD_CONTAINER_PATTERN.test(waits)
  }
  if (!STRANDED_VOLUME_PATTERN.test(waits) || BUSY_NODE_PATTERN.test(waits)) return false
  const events = await listObjectEvents(client, signal, getPodName(pod))
  return events.known && !events.value.some(({ reason = '' }) => SCALE_UP_REASONS.includes(reason))
}

const waitForRunning = async (
  client: KubeClient,
  name: string,
  { purpose }: DiskPodRequest,
  signal: AbortSignal,
): Promise<void> => {
  const isOver = (pod: V1Pod | null) => pod === null || pod.status?.phase === 'Running' || hasPodEnded(pod)
  // A copy may need a new volume, for which the scheduler may retry only after 5 min.
  const givesUp = async (pod: V1Pod | null) =>
    pod === null ||
    hasPodEnded(pod) ||
    (purpose !== 'place-copy' && (await isDiskPodStuck(client, pod, signal).catch(() => false)))
  for (let waited = 0; ;) {
    const last = await pollPod(client, name, isOver, {
      every: DISK_POD_POLL_INTERVAL_MS,
      timeout: STUCK_DISK_POD_TIMEOUT_MS,
      signal,
    })
    waited += last.waited
    if ('pod' in last && last.pod?.status?.phase === 'Running') return
    if (waited < DISK_POD_START_TIMEOUT_MS && ('error' in last || !(await givesUp(last.pod)))) continue
    if ('error' in last) throw podOutcomeUnknownError(`pod ${name} runs`, waited, last.error)
    const why = last.pod?.status?.message ?? getPodStartProgress(last.pod, null).waits
    throw new KdrError(
      `pod ${name}, which kdr created to mount a disk, does not run after ${formatDuration(waited)}: ${why}`,
      { code: 'disk-unreachable' },
    )
  }
}

/**
 * Runs `work` with a shell in a disk pod, and returns once that pod is deleted again. Throws `disk-unreachable`,
 * `outcome-unknown`, `not-removed`, and the API server's errors.
 */
type DiskPodRunner = <T>(
  entry: ExpectedPod,
  request: DiskPodRequest,
  work: (run: DiskShell) => Promise<T>,
  signal: AbortSignal,
) => Promise<T>

/**
 * Creates the runner for disk pods, several of which may run in parallel. Use only one runner for a cluster, because it
 * deletes all disk pods that it has not created itself.
 */
export const openDiskPodRunner = (client: KubeClient, rules: DiskPodRules): DiskPodRunner => {
  const spared = new Set<string>()
  const enqueue = createSerialQueue()
  return async (entry, request, work, signal) => {
    const exclusive = await findExclusivePod(client, entry, request, signal)
    if (exclusive !== null) return withEphemeralDiskContainer(client, exclusive, request, work, signal)

    // Only controllers get new volumes while no other pod of their workload runs.
    const affinity =
      entry.pod === null && entry.roles.includes('controller')
        ? buildNewVolumeAffinity(entry, await takeKubeSnapshot(client, signal))
        : undefined
    const body = buildDiskPod(entry, request, rules.diskPod ?? {}, affinity)
    await requireUnselectedLabels(client, body, rules, signal)
    const name = getPodName(body)

    // Pods are created one at a time. Otherwise the cleanup of one call could delete the new pod of another.
    await enqueue(async () => {
      await deleteLeftoverPods(client, name, spared, signal)
      await submitDiskPod(client, entry, body, 'create', signal)
      spared.add(name)
    })

    try {
      await waitForRunning(client, name, request, signal)
      return await work((argv, input) => execInPodRaw(client, name, KDR_CONTAINER_NAME, argv, signal, input))
    } finally {
      await deletePodAndWait(client, name).finally(() => spared.delete(name))
    }
  }
}

export interface UnmountedDiskContents {
  readonly disks: readonly PodDisk[]
  /** The replicas on the disks, or null if the caller did not ask for them. */
  readonly replicas: readonly ReplicaOnDisk[] | null
}

/**
 * Reads the volume claims of a node whose own pod is not running. The result has the paths that the node's own pod
 * would use. Throws `disk-unreachable`, `data-unreachable`, and the errors of `DiskPodRunner`.
 */
export const readUnmountedDisks = async (
  withDiskPod: DiskPodRunner,
  entry: ExpectedPod,
  withReplicas: boolean,
  signal: AbortSignal,
): Promise<UnmountedDiskContents> => {
  const claims = listClaimMounts(entry)
  if (claims.length === 0)
    throw new KdrError(`${entry.name} has no volume claim that kdr could read`, { code: 'disk-unreachable' })

  // Each claim is mounted whole, because the folder of its subPath may not exist yet. A claim with several
  // mounts gets one volume: the kubelet never starts a pod that lists a claim twice.
  const names = [...new Set(claims.map(({ claim }) => claim))]
  const request = {
    purpose: 'look-at-disks' as const,
    mounts: claims.map(({ claim }, at) => ({
      name: `v${names.indexOf(claim)}`,
      mountPath: `/kdr/${at}`,
      readOnly: true,
    })),
    volumes: names.map((claim, at) => ({
      name: `v${at}`,
      persistentVolumeClaim: { claimName: claim, readOnly: true },
    })),
  }

  const readDisks = async (run: DiskShell): Promise<UnmountedDiskContents> => {
    const parsed = parseDiskScriptOutput(
      // The two slashes separate the volume's root from the subPath. The script reads the root if the subPath is
      // missing.
      await run(buildUnmountedDiskCommand(claims.map(({ subPath }, at) => `/kdr/${at}//${subPath}`))),
    )
    if (parsed.length !== claims.length)
      throw new KdrError(
        `the script in kdr's pod did not report every disk of ${claims.map(({ claim }) => claim).join(', ')}`,
        { code: 'disk-unreachable' },
      )
    const disks = parsed.map((disk, at) => ({ ...disk, path: claims[at]?.path ?? disk.path }))
    const folders = claims.map(({ subPath }, at) => `/kdr/${at}/${subPath}`.replace(/\/$/, ''))
    return { disks, replicas: withReplicas ? await readReplicasByShell(run, folders) : null }
  }

  return withDiskPod(entry, request, readDisks, signal)
}

/**
 * Frees space on a stopped broker's claims by deleting the files that Kafka has marked for deletion. Throws
 * `disk-unreachable`, `data-unreachable`, and the errors of `DiskPodRunner`.
 */
export const clearLeftoversOnClaims = (
  withDiskPod: DiskPodRunner,
  entry: ExpectedPod,
  signal: AbortSignal,
): Promise<DiskCleanupResult> => {
  const claims = listClaimMounts(entry)
  const paths = claims.map(({ path }) => path)
  return withDiskPod(
    entry,
    mountForWriting('clear-leftovers', claims),
    (run) => deleteLeftoversByShell(run, paths),
    signal,
  )
}

/** Mounts the claims read-only at the node's own paths. */
const mountReadOnly = (entry: ExpectedPod): DiskPodRequest => {
  const request = mountForWriting('look-at-disks', listClaimMounts(entry))
  return { ...request, mounts: request.mounts.map((mount) => ({ ...mount, readOnly: true })) }
}

/**
 * Submits the node's disk pod as a server-side dry run, as it would be while the node has no pod, and also the
 * ephemeral container if its claims need one. Throws `disk-unreachable`, and the API server's errors.
 */
export const tryDiskPod = async (client: KubeClient, rules: DiskPodRules, entry: ExpectedPod, signal: AbortSignal) => {
  const body = buildDiskPod(entry, mountReadOnly(entry), rules.diskPod ?? {})
  delete body.spec?.nodeName
  await requireUnselectedLabels(client, body, rules, signal)
  // The API server notices a pod of the same name only after it has admitted this one.
  await submitDiskPod(client, entry, body, 'dry-run', signal).catch(onCode(null, 'conflict'))
  const exclusive = await findExclusivePod(client, entry, mountReadOnly(entry), signal)
  if (exclusive !== null) await submitDiskContainer(client, exclusive, mountReadOnly(entry), 'dry-run', signal)
}

/**
 * Reads the small files of a stopped node's log directories, and the state of its disks, with the replicas if `replicas`
 * is set. Throws the same errors as `readUnmountedDisks`.
 */
export const readDataFilesOnClaims = (
  withDiskPod: DiskPodRunner,
  entry: ExpectedPod,
  { paths, replicas }: { readonly paths: readonly string[]; readonly replicas: boolean },
  signal: AbortSignal,
): Promise<UnmountedDiskContents & { readonly files: readonly LogDirFiles[] }> => {
  const mounted = listClaimMounts(entry).map(({ path }) => path)
  const read = async (run: DiskShell) => ({
    files: await readDataFilesByShell(run, paths),
    ...(await readMountedDisks({ run, paths: mounted }, replicas)),
  })
  return withDiskPod(entry, mountReadOnly(entry), read, signal)
}

/** Reads the disks in a disk pod that has mounted the claims at the node's own paths. */
export const readMountedDisks = async (
  { run, paths }: BrokerDisks,
  withReplicas: boolean,
): Promise<UnmountedDiskContents> => ({
  disks: parseDiskScriptOutput(await run(buildDiskCommand(paths))),
  replicas: withReplicas ? await readReplicasByShell(run, paths).catch(onCode(null, 'data-unreachable')) : null,
})

/** Runs `work` with access to the disks of a stopped broker, to copy replicas. Throws the errors of `DiskPodRunner`. */
export const withBrokerClaims = <T>(
  withDiskPod: DiskPodRunner,
  entry: ExpectedPod,
  mode: 'ro' | 'rw',
  signal: AbortSignal,
  work: (disks: BrokerDisks) => Promise<T>,
): Promise<T> => {
  const [claims, purpose] = [listClaimMounts(entry), 'copy-replicas' as const]
  const request = mode === 'ro' ? { ...mountReadOnly(entry), purpose } : mountForWriting(purpose, claims)
  const paths = claims.map(({ path }) => path)
  return withDiskPod(entry, request, (run) => work({ run, paths, runsAsBroker: true }), signal)
}

/**
 * Moves files aside on the claims of a crashing node. Returns where they are now (`kept`), and the new state of its
 * disks, with the replicas if `replicas` is set. The kubelet keeps restarting the node's container, so kdr waits for a
 * moment when it is not running. Throws `member-changed`, and the errors of `readUnmountedDisks`.
 */
export const moveAsideOnClaims = (
  client: KubeClient,
  withDiskPod: DiskPodRunner,
  entry: ExpectedPod,
  { entries, replicas }: { readonly entries: readonly LogDirEntries[]; readonly replicas: boolean },
  signal: AbortSignal,
): Promise<UnmountedDiskContents & { readonly kept: readonly string[] }> => {
  const claims = listClaimMounts(entry)
  const paths = claims.map(({ path }) => path)

  const move = async (run: DiskShell) => {
    const schedule = { every: DISK_POD_POLL_INTERVAL_MS, timeout: STUCK_DISK_POD_TIMEOUT_MS, signal }
    // A pod's incarnation identifies the current start of its container, and is null while that does not run.
    const last = await pollPod(client, entry.name, (pod) => getPodIncarnation(pod) === null, schedule)
    if ('error' in last) throw last.error
    const incarnation = getPodIncarnation(last.pod)
    if (incarnation !== null) throw podChangedError({ name: entry.name, uid: null }, incarnation)
    return { kept: await moveAsideByShell(run, entries), ...(await readMountedDisks({ run, paths }, replicas)) }
  }

  return withDiskPod(entry, mountForWriting('move-aside', claims), move, signal)
}

// The code below installs a copy of the cluster's metadata on the volume claims of a node. The copy appears complete or
// not at all, and the files that it replaces are kept beside it.

const placeFailedError = (text: string): KdrError =>
  new KdrError(text, {
    code: 'data-unreachable',
    hint:
      'put the copy on the volume claim yourself, with a pod that mounts it (folder version-2, beside myid), ' +
      'then run the same command again',
  })

const isUnderMount = (path: string, { path: mount }: ClaimMount): boolean =>
  path === mount || path.startsWith(`${mount}/`)

/**
 * Returns a ZooKeeper server's folders for snapshots and transaction logs, which are often the same. Throws
 * `data-unreachable` if one is on no volume claim.
 */
export const findPodZooKeeperDirs = (entry: ExpectedPod): { readonly log: string; readonly data: string } => {
  const { name, container } = entry
  const claims = listClaimMounts(entry)
  const isOnClaim = (path: string) => claims.some((mount) => isUnderMount(path, mount))
  const data =
    getContainerEnv(container, 'ZOO_DATA_DIR', 'ZOOKEEPER_DATA_DIR') ??
    listDefaultZooKeeperDirs('data').find(isOnClaim) ??
    claims[0]?.path ??
    ''
  const log =
    getContainerEnv(container, 'ZOO_DATA_LOG_DIR', 'ZOOKEEPER_DATA_LOG_DIR') ??
    listDefaultZooKeeperDirs('log').find(isOnClaim) ??
    data
  if (isOnClaim(data) && isOnClaim(log)) return { log, data }
  throw placeFailedError(`no volume claim of ${name} is mounted at ${isOnClaim(data) ? log : data}`)
}

/** Creates missing volume claims as the workload would; existing ones stay as they are. */
const createMissingClaims = async (
  client: KubeClient,
  { name, statefulSet, strimzi }: ExpectedPod,
  claims: readonly ClaimMount[],
  signal: AbortSignal,
) => {
  if (strimzi !== undefined)
    return replaceLostClaims(
      client,
      strimzi,
      claims.map(({ claim }) => claim),
      signal,
    )

  const ordinal = Number(name.slice(name.lastIndexOf('-') + 1))
  if (statefulSet?.metadata?.name === undefined) return

  // The StatefulSet is read again as plain JSON, because the typed client drops fields that the claim's template may
  // have.
  const rawStatefulSet = (await readKubeWorkload(
    client,
    { kind: 'StatefulSet', name: statefulSet.metadata.name },
    signal,
  )) as V1StatefulSet | null

  for (const { metadata, spec } of (rawStatefulSet ?? statefulSet).spec?.volumeClaimTemplates ?? []) {
    const claim = buildClaimName(metadata?.name ?? '', statefulSet.metadata.name, ordinal)
    if (!claims.some((each) => each.claim === claim)) continue
    const labels = { ...metadata?.labels, ...statefulSet.spec?.selector.matchLabels }
    const annotations = metadata?.annotations
    const body = {
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { name: claim, labels, ...omitUndefined({ annotations }) },
      spec,
    }
    await createKubeObject(client, body, signal).catch(onCode(null, 'conflict'))
  }
}

interface ClaimCopyResult {
  /** Where the replaced files are kept, or null if there were none. */
  readonly kept: string | null
  readonly disks: readonly PodDisk[]
}

/**
 * Creates the node's missing claims, and lets `write` install files on them. Throws `data-unreachable`,
 * `disk-unreachable`, and the errors of `DiskPodRunner`.
 */
export const placeCopyOnClaims = async (
  client: KubeClient,
  withDiskPod: DiskPodRunner,
  entry: ExpectedPod,
  write: (install: FileInstaller) => Promise<string | null>,
  signal: AbortSignal,
): Promise<ClaimCopyResult> => {
  const claims = listClaimMounts(entry)
  await createMissingClaims(client, entry, claims, signal)
  const place = async (run: DiskShell): Promise<ClaimCopyResult> => {
    const kept = await write(createShellInstaller(run))
    return { kept, disks: parseDiskScriptOutput(await run(buildDiskCommand(claims.map(({ path }) => path)))) }
  }
  return withDiskPod(entry, mountForWriting('place-copy', claims), place, signal)
}

/**
 * Reads the metadata log of a node that is not running. Throws `data-unreachable`, `disk-unreachable`, and the errors
 * of `DiskPodRunner`.
 */
export const readMetadataLogOnClaims = (
  withDiskPod: DiskPodRunner,
  entry: ExpectedPod,
  signal: AbortSignal,
): Promise<MetadataLogCopy> =>
  withDiskPod(entry, mountReadOnly(entry), (run) => readPodMetadataLog(run, entry, null, signal), signal)
