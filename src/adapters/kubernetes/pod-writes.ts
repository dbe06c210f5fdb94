// Stops and starts a node. On Kubernetes, kdr does that by deleting the pod, which its controller then recreates, or by
// scaling the StatefulSet. Before every deletion, kdr reads the pod once more.
//
// An incarnation identifies one start of a node's container, and is null while that does not run. `ref.uid` is the
// incarnation that kdr saw when it planned the change.

import type { V1Pod, V1StatefulSet } from '@kubernetes/client-node'
import { KdrError, onCode } from '../../errors.ts'
import { advise, kdrNext } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import { extendOrdinalRange, type NodeRole, parsePodOrdinal } from '../../model/node.ts'
import { GRACEFUL_STOP_MS, type NodeRef, type NodeStart } from '../../ports/platform.ts'
import { formatDuration, type Millis, seconds } from '../../units.ts'
import type { KubeClient } from './client.ts'
import { formatClientKubectl } from './kubectl-commands.ts'
import { toWorkloadRef } from './objects.ts'
import { computeMaxMinReadyWait } from './read/min-ready.ts'
import {
  getMainContainerStatus,
  getPodIncarnation,
  getPodName,
  getPodRevision,
  getPodWaitReason,
  hasPodEnded,
  podOutcomeUnknownError,
  pollPod,
  readPod,
} from './read/pods.ts'
import { isStuckOnOldRevision } from './read/rollouts.ts'
import { type ExpectedPod, getOrdinalRange, hasStatefulRole } from './read/roster.ts'
import { unlessNamespaceIsDeleted } from './rebuild/namespaces.ts'
import { findRegistryReplicas } from './registry-replicas.ts'
import { getControllerRef, requestPodDeletion } from './resources.ts'
import { scaleKubeWorkload, setOrdinalRange, withRolloutPartition } from './workload-writes.ts'

const POD_POLL_INTERVAL_MS: Millis = 500
/** How long kdr waits beyond the grace period for the kubelet to kill the pod, unmount its volumes and report that. */
const KILL_TIMEOUT_MS: Millis = 60_000
/** A deletion is retried, because the kubelet may write the pod's status between kdr's read and its deletion. */
const MAX_DELETE_ATTEMPTS = 5

export const podChangedError = (ref: NodeRef, uid: string | null): KdrError =>
  new KdrError(`${ref.name} has changed since kdr checked it: it has ${uid === null ? 'stopped' : 'started again'}`, {
    code: 'member-changed',
    exit: 'refused',
    hint: advise`Look again: ${kdrNext('diagnose')}`,
  })

const computeGraceSeconds = (pod: V1Pod, grace: Millis): number =>
  Math.max(Math.ceil(Math.max(grace, GRACEFUL_STOP_MS) / 1000), pod.spec?.terminationGracePeriodSeconds ?? 0)

/** Builds the refusal to delete a pod that no controller would create again. */
const noControllerError = (pod: V1Pod): KdrError =>
  new KdrError(`pod ${pod.metadata?.name} has no controller: once deleted, nothing would create it again`, {
    code: 'no-controller',
    exit: 'refused',
    hint: 'restart its container by hand, or run it in a StatefulSet',
  })

/** Controllers that create a new pod before the old one is gone, so that two brokers could write to one disk. */
const OVERLAPPING_CONTROLLERS = ['ReplicaSet', 'ReplicationController']

/** Returns the error that says why kdr must not delete this pod to have it recreated, or null if it may. */
export const checkPodReplaceable = (pod: V1Pod, roles: readonly NodeRole[]): KdrError | null => {
  const controller = getControllerRef(pod.metadata)
  if (controller === undefined) return noControllerError(pod)
  if (!OVERLAPPING_CONTROLLERS.includes(controller.kind) || !hasStatefulRole(roles)) return null
  const message =
    `pod ${pod.metadata?.name} belongs to ${controller.kind} ${controller.name}: ` +
    'the new pod would start while the old one still uses the same disk'
  return new KdrError(message, {
    code: 'replica-set',
    exit: 'refused',
    hint: 'scale the Deployment to 0, wait until the pod is gone, scale it to 1',
  })
}

/**
 * Deletes exactly the pod that was just read, and returns false if it has changed. The resourceVersion must match as
 * well as the UID, because a container that was restarted in place keeps the pod's UID.
 */
export const deleteExactPod = (
  client: KubeClient,
  pod: V1Pod,
  graceSeconds: number,
  signal: AbortSignal,
): Promise<boolean> => {
  const { name = '', uid = '', resourceVersion = '' } = pod.metadata ?? {}
  const body = { gracePeriodSeconds: graceSeconds, preconditions: { uid, resourceVersion } }
  return requestPodDeletion(client, name, body, signal).then(() => true, onCode(false, 'conflict', 'not-found'))
}

const notStoppedError = (client: KubeClient, pod: V1Pod, waited: Millis): KdrError => {
  const { nodeName } = pod.spec ?? {}
  return new KdrError(
    `pod ${pod.metadata?.name} is still being deleted ${formatDuration(waited)} after kdr deleted it`,
    {
      code: 'not-stopped',
      hint:
        `its kubelet has not confirmed the end of the pod: ${formatClientKubectl(client, `get node ${nodeName ?? ''}`, 'cluster')}; ` +
        'force-delete the pod only if that Kubernetes node is certainly off',
    },
  )
}

/**
 * Waits until no pod has that UID. Throws `not-stopped`; `outcome-unknown` if the API server does not answer at the
 * end.
 */
const waitForPodGone = async (
  client: KubeClient,
  pod: V1Pod,
  graceSeconds: number,
  signal: AbortSignal,
): Promise<void> => {
  const { name = '', uid } = pod.metadata ?? {}
  const timeout = seconds(graceSeconds) + KILL_TIMEOUT_MS
  const isGone = (current: V1Pod | null) => current?.metadata?.uid !== uid
  const last = await pollPod(client, name, isGone, { every: POD_POLL_INTERVAL_MS, timeout, signal })
  if ('error' in last) throw podOutcomeUnknownError(`pod ${name} is gone`, timeout, last.error)
  if (!isGone(last.pod)) throw notStoppedError(client, pod, timeout)
}

const podUnstableError = (name: string): KdrError =>
  new KdrError(`pod ${name} changes so often that kdr cannot delete it safely`, {
    code: 'conflict',
    hint: advise`look again: ${kdrNext('diagnose')}`,
  })

/**
 * Stops a node by deleting its pod, and waits until that pod is gone. Its successor may be running by then.
 *
 * The grace period is at least 120 s and at least the pod's own, unless `skipMinGrace` is set. A pod that is not
 * running is deleted only with `evenIfEnded`, or if its workload no longer wants it. That is needed because, under
 * OrderedReady, two unready pods block a scale-down.
 *
 * Throws `member-changed`, `no-controller`, `replica-set`, `not-stopped` and `outcome-unknown`.
 */
export const stopNodePod = async (
  client: KubeClient,
  ref: NodeRef,
  { roles, statefulSet, strimzi }: Pick<ExpectedPod, 'roles' | 'statefulSet' | 'strimzi'>,
  {
    grace,
    skipMinGrace,
    evenIfEnded,
  }: { readonly grace: Millis; readonly skipMinGrace?: true; readonly evenIfEnded?: true },
  signal: AbortSignal,
): Promise<void> => {
  for (let attempt = 0; attempt < MAX_DELETE_ATTEMPTS; attempt += 1) {
    const pod = await readPod(client, ref.name, signal)
    const incarnation = getPodIncarnation(pod)
    if (incarnation !== ref.uid) throw podChangedError(ref, incarnation)

    // Under Strimzi, `saved` means that kdr has taken the pod out of its pod set.
    const isUnwanted = evenIfEnded || statefulSet?.spec?.replicas === 0 || strimzi?.listing === 'saved'
    if (pod === null || (incarnation === null && !isUnwanted)) return

    const refusal = checkPodReplaceable(pod, roles)
    if (refusal !== null) throw refusal
    const graceSeconds = skipMinGrace === true ? Math.ceil(grace / 1000) : computeGraceSeconds(pod, grace)
    if (await deleteExactPod(client, pod, graceSeconds, signal))
      return waitForPodGone(client, pod, graceSeconds, signal)
  }
  throw podUnstableError(ref.name)
}

/** Returns whether the pod has ended, or its container has exited and waits for the kubelet's next attempt. */
const hasContainerEnded = (pod: V1Pod): boolean => {
  const { terminated, waiting } = getMainContainerStatus(pod)?.state ?? {}
  return hasPodEnded(pod) || terminated !== undefined || waiting?.reason === 'CrashLoopBackOff'
}

/**
 * Deletes a pod whose container has exited, so that its controller recreates it at once. The kubelet itself would wait
 * up to 5 min. If the pod is already being deleted, this only waits until it is gone. Any other pod is left for the
 * kubelet to start. Throws the same errors as `stopNodePod`.
 */
const replaceEndedPod = async (
  client: KubeClient,
  firstRead: V1Pod,
  roles: readonly NodeRole[],
  signal: AbortSignal,
): Promise<void> => {
  const { name = '', uid } = firstRead.metadata ?? {}
  let pod: V1Pod | null = firstRead
  for (let attempt = 0; attempt < MAX_DELETE_ATTEMPTS; attempt += 1) {
    if (pod === null || pod.metadata?.uid !== uid) return
    const terminating: boolean = pod.metadata?.deletionTimestamp !== undefined
    if (!terminating && (!hasContainerEnded(pod) || getControllerRef(pod.metadata) === undefined)) return

    const refusal = checkPodReplaceable(pod, roles)
    if (refusal !== null) throw refusal
    const graceSeconds = terminating
      ? (pod.metadata?.deletionGracePeriodSeconds ?? 0)
      : computeGraceSeconds(pod, GRACEFUL_STOP_MS)
    if (terminating || (await deleteExactPod(client, pod, graceSeconds, signal)))
      return waitForPodGone(client, pod, graceSeconds, signal)
    pod = await readPod(client, name, signal)
  }
  throw podUnstableError(name)
}

/** Returns an id for each run of the main container that the pod's status still mentions. */
const listContainerRuns = (pod: V1Pod): readonly string[] => {
  const { state, lastState, containerID } = getMainContainerStatus(pod) ?? {}
  const running = state?.running === undefined ? undefined : containerID
  const ids = [running, state?.terminated?.containerID, lastState?.terminated?.containerID]
  return ids.flatMap((id) => (id === undefined ? [] : [`${pod.metadata?.uid}/${id}`]))
}

/**
 * Returns whether the container has started since kdr read the pod as `before`, and in `waits` what it is waiting for.
 * `before` is null if there was no pod.
 */
export const getPodStartProgress = (
  pod: V1Pod | null,
  before: V1Pod | null,
): { readonly started: boolean; readonly waits: string } => {
  if (pod === null) return { started: false, waits: 'there is no such pod' }
  const earlierRuns = before === null ? [] : listContainerRuns(before)
  const started =
    getMainContainerStatus(pod)?.state?.running !== undefined ||
    listContainerRuns(pod).some((run) => !earlierRuns.includes(run))

  const notScheduled = pod.status?.conditions?.find(({ type, status }) => type === 'PodScheduled' && status === 'False')
  const waiting = getPodWaitReason(pod)
  const text = waiting === null ? notScheduled?.message : `${waiting.reason}: ${waiting.message}`
  return {
    started: started && pod.metadata?.deletionTimestamp === undefined,
    waits: text ?? `it is ${pod.status?.phase ?? 'unknown'}`,
  }
}

// The code below starts a node. It makes sure that the StatefulSet includes the node's ordinal, and that no old pod is
// in its place. The controller and the kubelet do the rest.

/** After this time, a pod that still attaches a volume is left to the step's own wait, which shows the reason. */
const POD_START_TIMEOUT_MS: Millis = 120_000
/**
 * Matches the reasons for which a pod will not start. kdr still waits `STUCK_POD_TIMEOUT_MS`, in case the status is
 * outdated.
 */
const STUCK_REASON_PATTERN =
  /^(ImagePullBackOff|ErrImagePull|ErrImageNeverPull|InvalidImageName|CreateContainerConfigError|CreateContainerError|RunContainerError)\b|nodes are available/
const STUCK_POD_TIMEOUT_MS: Millis = 20_000
/**
 * Scaling is retried, because kdr starts the nodes of a quorum in parallel, and each start scales the same StatefulSet.
 */
const MAX_SCALE_ATTEMPTS = 10

const notStartedError = (client: KubeClient, name: string, waitReason: string, waited: Millis): KdrError =>
  new KdrError(`pod ${name} did not start within ${formatDuration(waited)}: ${waitReason}`, {
    code: 'start-failed',
    hint: `see more: ${formatClientKubectl(client, `describe pod ${shellQuote(name)}`)}`,
  })

/** Waits for a scaling request, and returns false if the workload had changed meanwhile. */
const tryScale = (scaling: Promise<void>): Promise<boolean> =>
  scaling.then(() => true, onCode(false, 'workload-changed'))

/** Scales the StatefulSet so that it includes this ordinal, and never down. */
const scaleToInclude = (
  client: KubeClient,
  statefulSet: V1StatefulSet,
  node: Pick<ExpectedPod, 'name'>,
  atLeast: number,
  signal: AbortSignal,
): Promise<boolean> => {
  const before = getOrdinalRange(statefulSet)
  const range = extendOrdinalRange(before, node)
  const workload = toWorkloadRef('StatefulSet', statefulSet)
  return tryScale(
    range.first === before.first
      ? scaleKubeWorkload(client, workload, Math.max(range.replicas, atLeast), signal)
      : setOrdinalRange(client, workload, range, signal),
  )
}

/**
 * Waits until the pod's container has started. `before` is the pod as kdr first read it, and the runs that it had then
 * do not count. With minReadySeconds, each pod with a lower ordinal may delay the start.
 */
const waitForPodStart = async (
  client: KubeClient,
  { name, statefulSet }: Pick<ExpectedPod, 'name' | 'statefulSet'>,
  before: V1Pod | null,
  signal: AbortSignal,
): Promise<void> => {
  let stuckSince: number | null = null

  const isStartedOrStuck = (pod: V1Pod | null): boolean => {
    const { started, waits } = getPodStartProgress(pod, before)
    stuckSince = STUCK_REASON_PATTERN.test(waits) ? (stuckSince ?? performance.now()) : null
    return started || (stuckSince !== null && performance.now() - stuckSince >= STUCK_POD_TIMEOUT_MS)
  }

  const timeout = POD_START_TIMEOUT_MS + computeMaxMinReadyWait(statefulSet, parsePodOrdinal(name))
  const last = await unlessNamespaceIsDeleted(client, signal, (waiting) =>
    pollPod(client, name, isStartedOrStuck, { every: POD_POLL_INTERVAL_MS, timeout, signal: waiting }),
  )
  // The next survey says why the pod cannot come.
  if (last === null) return
  if ('error' in last) throw podOutcomeUnknownError(`pod ${name} has started`, last.waited, last.error)
  const { started, waits } = getPodStartProgress(last.pod, before)
  const isBeingCreated =
    last.pod !== null &&
    /^(?:ContainerCreating|PodInitializing)$/.test(getMainContainerStatus(last.pod)?.state?.waiting?.reason ?? '')
  if (!started && (!isBeingCreated || stuckSince !== null)) throw notStartedError(client, name, waits, last.waited)
}

/**
 * Replaces a pod that keeps failing on an old revision of its StatefulSet. It never deletes a running container: it
 * waits until that exits again, or turns out to work.
 */
const replaceOldRevision = async (
  client: KubeClient,
  old: V1Pod,
  statefulSet: V1StatefulSet,
  signal: AbortSignal,
): Promise<void> => {
  const name = getPodName(old)
  const isStuck = (pod: V1Pod | null) => isStuckOnOldRevision({ pod, statefulSet })
  const worksOrHasExited = (pod: V1Pod | null) => !isStuck(pod) || getPodIncarnation(pod) === null

  const replace = async (): Promise<void> => {
    for (let attempt = 0; attempt < MAX_DELETE_ATTEMPTS; attempt += 1) {
      const last = await pollPod(client, name, worksOrHasExited, {
        every: POD_POLL_INTERVAL_MS,
        timeout: POD_START_TIMEOUT_MS,
        signal,
      })
      if ('error' in last) throw last.error
      const { pod } = last
      if (pod === null || !isStuck(pod) || !worksOrHasExited(pod))
        return waitForPodStart(client, { name, statefulSet }, old, signal)
      const graceSeconds = computeGraceSeconds(pod, GRACEFUL_STOP_MS)
      if (!(await deleteExactPod(client, pod, graceSeconds, signal))) continue
      await waitForPodGone(client, pod, graceSeconds, signal)
      return waitForPodStart(client, { name, statefulSet }, pod, signal)
    }
    throw podUnstableError(name)
  }

  // If the pod's revision is the StatefulSet's `currentRevision`, Kubernetes might recreate the pod from that again.
  const isOnCurrentRevision = getPodRevision(old) === statefulSet.status?.currentRevision
  return isOnCurrentRevision ? withRolloutPartition(client, statefulSet, signal, replace) : replace()
}

/**
 * Starts a node, and waits until its container has started, which is before it serves requests. For a Deployment, it
 * only scales it up. `readEntry` reads the node's current state. Throws `member-changed`, `replica-set`,
 * `start-failed`, `outcome-unknown`, and the API server's errors.
 */
export const startNodePod = async (
  client: KubeClient,
  readEntry: () => Promise<ExpectedPod>,
  ref: NodeStart,
  signal: AbortSignal,
  manifests?: readonly string[],
): Promise<void> => {
  for (let attempt = 0; attempt < MAX_SCALE_ATTEMPTS; attempt += 1) {
    const { pod, statefulSet, deployment, absent, roles } = await readEntry()
    const incarnation = getPodIncarnation(pod)
    if (pod !== null && statefulSet !== null && ref.uid === null && isStuckOnOldRevision({ pod, statefulSet }))
      return replaceOldRevision(client, pod, statefulSet, signal)
    if (incarnation !== null || ref.uid !== null) throw podChangedError(ref, incarnation)

    if (pod !== null) {
      await replaceEndedPod(client, pod, roles, signal)
      return ref.skipWait ? undefined : waitForPodStart(client, { name: ref.name, statefulSet }, pod, signal)
    }

    // The pod does not exist. If its workload is scaled down, kdr scales it up, and tries again if that has changed
    // meanwhile. Any other missing pod is about to be created, so kdr only waits.
    const atLeast = findRegistryReplicas({ roles, deployment, statefulSet }, manifests)
    if (deployment !== null) {
      // kdr cannot wait for a Deployment's pod by name, because it gets a new one.
      if (await tryScale(scaleKubeWorkload(client, toWorkloadRef('Deployment', deployment), atLeast, signal))) return
    } else if (
      statefulSet === null ||
      absent?.reason !== 'ScaledDown' ||
      (await scaleToInclude(client, statefulSet, ref, atLeast, signal))
    )
      return ref.skipWait ? undefined : waitForPodStart(client, { name: ref.name, statefulSet }, null, signal)
  }

  throw new KdrError(`the workload of ${ref.name} changes so often that kdr cannot scale it`, {
    code: 'workload-changed',
    hint: advise`look again: ${kdrNext('diagnose')}`,
  })
}
