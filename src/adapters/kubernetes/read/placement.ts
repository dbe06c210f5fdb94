// Finds the Kubernetes node on which a pod runs or last ran, and explains why it does not run there now. The cause may
// lie in scheduling, in volumes or in the Kubernetes node, which the pod's own status covers only in part. While a
// Kubernetes node is not ready, the state of its pods is out of date.
import type { CoreV1Event, V1Node, V1ObjectMeta, V1Pod, V1StatefulSet } from '@kubernetes/client-node'
import { compact } from '../../../collections.ts'
import { type Known, known, unknown, valueForDisplay } from '../../../model/known.ts'
import type { NodeVolume, VolumeBacking } from '../../../model/node.ts'
import { asWaitingCode } from '../../../model/node.ts'
import { formatInstant, type Instant, type Millis, minutes, toInstantOrNull } from '../../../units.ts'
import { findByName } from '../resources.ts'
import { getPodWaitReason, getUnschedulableReason, type PodWaitReason } from './pods.ts'
import type { ExpectedPod } from './roster.ts'
import { getEventTime, type KubeSnapshot } from './snapshot.ts'

const formatSince = (time: Date | undefined): string => {
  const since = toInstantOrNull(time)
  return since === null ? '' : ` since ${formatInstant(since)}`
}

/** Returns ` by <manager>` for the client that cordoned a Kubernetes node, such as kubectl or the autoscaler. */
const formatCordonedBy = (node: V1Node): string => {
  const entry = node.metadata?.managedFields?.find(({ fieldsV1 }) => {
    const spec: unknown = fieldsV1 === undefined ? undefined : Reflect.get(fieldsV1, 'f:spec')
    return typeof spec === 'object' && spec !== null && 'f:unschedulable' in spec
  })
  return entry?.manager === undefined ? '' : ` by ${entry.manager}`
}

export const describeCordon = (node: V1Node): string => {
  const taint = node.spec?.taints?.find(({ key }) => key === 'node.kubernetes.io/unschedulable')
  return `cordoned${formatCordonedBy(node)}${formatSince(taint?.timeAdded)}`
}

/** Returns why a Kubernetes node is not ready, or null if it is. */
export const describeNotReady = (node: V1Node): string | null => {
  const ready = node.status?.conditions?.find(({ type }) => type === 'Ready')
  if (ready?.status === 'True') return null
  const state = ready?.status === 'Unknown' || ready === undefined ? 'unreachable' : 'NotReady'
  const message = ready?.message === undefined ? '' : `: ${ready.message}`
  return `${state}${formatSince(ready?.lastTransitionTime)}${message}`
}

const describeKubeNodeProblem = (node: V1Node): string | null => {
  const parts = [describeNotReady(node), node.spec?.unschedulable === true ? describeCordon(node) : null].filter(
    (part) => part !== null,
  )
  return parts.length === 0 ? null : parts.join('; ')
}

const NODE_GONE = 'gone: the cluster no longer has this Kubernetes node'

/** Returns what is wrong with the Kubernetes node of this name, if anything. If it is not in `nodes`, it is gone. */
export const findKubeNodeProblem = (
  name: Known<string | null>,
  nodes: Known<readonly V1Node[]>,
): Known<string | null> => {
  if (!name.known) return unknown(name.why, name.by)
  if (name.value === null) return known(null, name.by)
  if (!nodes.known) return unknown(nodes.why, nodes.by)
  const node = findByName(nodes, name.value)
  return known(node === undefined ? NODE_GONE : describeKubeNodeProblem(node), nodes.by)
}

/** Describes every Kubernetes node that has a problem, to explain why a pod cannot be scheduled. */
const listKubeNodeProblems = (nodes: Known<readonly V1Node[]>): readonly string[] =>
  valueForDisplay(nodes, []).flatMap((node) => {
    const problem = describeKubeNodeProblem(node)
    return problem === null ? [] : [`${node.metadata?.name}: ${problem}`]
  })

/** Events of the pod, of its StatefulSet and of its claims that are not bound, by the object's name. */
export type EventsByObject = ReadonlyMap<string, Known<readonly CoreV1Event[]>>

const getEventsByName = (objectEvents: EventsByObject, name: string): readonly CoreV1Event[] => {
  const events = objectEvents.get(name)
  return events?.known ? events.value : []
}

/**
 * Returns the events of exactly this object. Events are kept for an hour, so an earlier object of the same name may
 * have some too.
 */
export const getEventsByUid = (
  objectEvents: EventsByObject,
  { name = '', uid }: V1ObjectMeta = {},
): readonly CoreV1Event[] =>
  getEventsByName(objectEvents, name).filter(({ involvedObject }) => uid !== undefined && involvedObject.uid === uid)

const findLastWarning = (events: readonly CoreV1Event[]): CoreV1Event | undefined =>
  events.findLast(({ type }) => type === 'Warning')

const ASSIGNED_PATTERN = /Successfully assigned \S+ to (\S+)/

/** Returns the Kubernetes node that the scheduler last chose, for this pod or an earlier one of the same name. */
const findScheduledNode = (events: readonly CoreV1Event[]): string | null => {
  const last = events.findLast(({ reason, message }) => reason === 'Scheduled' && ASSIGNED_PATTERN.test(message ?? ''))
  return ASSIGNED_PATTERN.exec(last?.message ?? '')?.[1] ?? null
}

/**
 * Returns the Kubernetes node of a pod: the one in its spec, or else the one that has its volume, or else the one that
 * the scheduler last chose. `backings` has the volume claim and the volume behind each of its data mounts.
 */
export const findPodKubeNode = (
  { name, pod }: ExpectedPod,
  backings: readonly VolumeBacking[],
  objectEvents: EventsByObject,
): Known<string | null> => {
  if (pod?.spec?.nodeName !== undefined) return known(pod.spec.nodeName, `spec of pod ${name}`)
  const pinned = backings.find(({ node }) => node !== null)?.node
  if (pinned != null) return known(pinned, 'node affinity of its volume')
  const events = objectEvents.get(name)
  if (events?.known === false) return unknown(events.why, events.by)
  const lastScheduled = findScheduledNode(getEventsByName(objectEvents, name))
  return lastScheduled === null
    ? unknown('it is on no Kubernetes node, and no event says where it last was', 'Events')
    : known(lastScheduled, `events of pod ${name}`)
}

/**
 * Returns why the pod's kubelet no longer reports. Returns null if it does, or if kdr cannot read its Kubernetes node.
 */
export const findKubeletProblem = ({ pod }: ExpectedPod, { nodes }: KubeSnapshot): string | null => {
  const name = pod?.spec?.nodeName
  if (name === undefined || !nodes.known) return null
  const node = findByName(nodes, name)
  return node === undefined ? NODE_GONE : describeNotReady(node)
}

const describeClaim = (
  { claim, phase, volume }: VolumeBacking,
  { claims }: KubeSnapshot,
  objectEvents: EventsByObject,
): string => {
  if (phase === 'Missing') return `PersistentVolumeClaim ${claim} does not exist`
  if (phase === 'Released')
    return `PersistentVolumeClaim ${claim} does not exist, but its volume ${volume} still exists and is kept for it`
  if (phase === 'Lost') return `PersistentVolumeClaim ${claim} is Lost: its volume ${volume} no longer exists`
  const claimObject = findByName(claims, claim)
  const events = getEventsByUid(objectEvents, claimObject?.metadata)
  const event = findLastWarning(events) ?? events.at(-1)
  const text = event === undefined ? '' : `: ${event.reason}: ${event.message}`
  const storageClass = claimObject?.spec?.storageClassName ?? 'default'
  return `PersistentVolumeClaim ${claim} is ${phase} (storage class ${storageClass})${text}`
}

const explainUnboundClaims = (
  backings: readonly VolumeBacking[],
  snapshot: KubeSnapshot,
  objectEvents: EventsByObject,
): PodWaitReason | null => {
  const unbound = backings.filter(({ phase }) => phase !== 'Bound' && phase !== 'Unknown')
  if (unbound.length === 0) return null
  const message = unbound.map((backing) => describeClaim(backing, snapshot, objectEvents)).join('; ')
  return { reason: 'PersistentVolumeClaim', message }
}

/** Explains the scheduler's `message`: by the claims that are not bound, or else by the troubled Kubernetes nodes. */
const explainUnschedulable = (
  message: string,
  backings: readonly VolumeBacking[],
  snapshot: KubeSnapshot,
  objectEvents: EventsByObject,
): PodWaitReason => {
  const claim = /persistentvolumeclaim/i.test(message) ? explainUnboundClaims(backings, snapshot, objectEvents) : null
  if (claim !== null) return claim
  const problems = listKubeNodeProblems(snapshot.nodes)
  return { reason: 'Unschedulable', message: `${message}${problems.length === 0 ? '' : ` (${problems.join('; ')})`}` }
}

/** How long a complaint about a new pod may be a part of an ordinary start. An autoscaler answers within this time. */
const SETTLING_MS: Millis = minutes(1)
/** How long an autoscaler or a provisioner may take. The cluster autoscaler itself gives up after this time. */
const PROVISIONING_TIMEOUT_MS: Millis = minutes(15)
/** The events with which the cluster autoscaler, Karpenter and a provisioner of volumes begin their work, or give up. */
const PROVISIONING_REASONS = {
  begun: ['TriggeredScaleUp', 'Nominated', 'Provisioning'],
  givenUp: ['NotTriggerScaleUp', 'FailedScaleUp', 'ProvisioningFailed'],
}

/** Whether a pod that the scheduler cannot place may still get its Kubernetes node or its volume by itself. */
const mayGetScheduled = (pod: V1Pod, events: readonly CoreV1Event[], now: Instant): boolean => {
  // The scheduler is evicting other pods to make room.
  if (pod.status?.nominatedNodeName !== undefined) return true
  const { begun, givenUp } = PROVISIONING_REASONS
  const last = events
    .filter(({ reason = '' }) => begun.includes(reason) || givenUp.includes(reason))
    .toSorted((a, b) => getEventTime(a) - getEventTime(b))
    .at(-1)
  if (last !== undefined) return begun.includes(last.reason ?? '') && now - getEventTime(last) < PROVISIONING_TIMEOUT_MS
  const since = pod.status?.conditions?.find(({ type }) => type === 'PodScheduled')?.lastTransitionTime
  return now - (toInstantOrNull(since) ?? 0) < SETTLING_MS
}

/**
 * How long attaching a volume may take. It must first be detached from its old Kubernetes node, which waits for the old
 * pod to end, and 6 min more if that Kubernetes node is dead.
 */
const ATTACH_TIMEOUT_MS: Millis = minutes(10)
const ATTACH_FAILED_REASON = 'FailedAttachVolume'

const getFirstEventTime = ({ firstTimestamp, eventTime, metadata, lastTimestamp }: CoreV1Event, now: Instant) =>
  new Date(firstTimestamp ?? eventTime ?? metadata.creationTimestamp ?? lastTimestamp ?? now).getTime()

/**
 * Explains a pod that waits for its volume to attach. Kubernetes keeps retrying, so this is a failure only after a
 * while.
 */
const explainAttaching = (events: readonly CoreV1Event[], warning: CoreV1Event, now: Instant): PodWaitReason | null => {
  const firstFailure = events.find(({ type, reason }) => type === 'Warning' && reason === ATTACH_FAILED_REASON)
  // During that time, the kubelet reports a mount that timed out, which has the same cause.
  if (firstFailure === undefined || (warning.reason !== ATTACH_FAILED_REASON && !/attach/i.test(warning.message ?? '')))
    return null
  const since = getFirstEventTime(firstFailure, now)
  return {
    reason: now - since < ATTACH_TIMEOUT_MS ? 'Attaching' : asWaitingCode(ATTACH_FAILED_REASON),
    message: warning.message ?? ATTACH_FAILED_REASON,
  }
}

/** The kubelet repeats a warning every 2 min, and once it has sent many, every 5 min. */
const REPEAT_TIMEOUT_MS: Millis = minutes(6)

/** Explains a pod in ContainerCreating by its events, which alone report failed mounts and attachments. */
const explainContainerCreating = (
  metadata: V1ObjectMeta | undefined,
  statusReason: PodWaitReason,
  objectEvents: EventsByObject,
  now: Instant,
): PodWaitReason => {
  const events = statusReason.reason === 'ContainerCreating' ? getEventsByUid(objectEvents, metadata) : []
  // The scheduler's complaints are over once the pod has a Kubernetes node, and all others once its image is pulled.
  const sincePull = events.slice(events.findLastIndex(({ reason }) => reason === 'Pulling') + 1)
  const warning = findLastWarning(sincePull.filter(({ reason }) => reason !== 'FailedScheduling'))
  if (warning === undefined) return statusReason
  // The kubelet repeats an error that lasts. One that it has stopped reporting is over, even if the pod still waits.
  const first = sincePull.find(({ reason }) => reason === warning.reason) ?? warning
  const lastAt = getEventTime(warning)
  const hasLasted = lastAt - getFirstEventTime(first, now) >= SETTLING_MS && now - lastAt < REPEAT_TIMEOUT_MS
  return (
    explainAttaching(events, warning, now) ?? {
      reason: hasLasted ? asWaitingCode(warning.reason ?? statusReason.reason) : statusReason.reason,
      message: warning.message ?? statusReason.message,
    }
  )
}

/**
 * Adds to the reason for a missing pod why its StatefulSet could not create it, such as a quota or an admission hook.
 */
const addCreationFailure = (
  absent: PodWaitReason,
  statefulSet: V1StatefulSet | null,
  objectEvents: EventsByObject,
): PodWaitReason => {
  // Events are kept for an hour. A refusal is over once the StatefulSet has created a pod again.
  const last = getEventsByUid(objectEvents, statefulSet?.metadata).findLast(
    ({ reason, message = '' }) =>
      reason === 'FailedCreate' || (reason === 'SuccessfulCreate' && /^create pod/i.test(message)),
  )
  return last?.reason !== 'FailedCreate' || absent.reason !== 'NotCreated'
    ? absent
    : { ...absent, isRefused: true, message: `${absent.message}; FailedCreate: ${last.message}` }
}

/** Returns why a node's pod does not run. The value is null if it waits for nothing. */
export const explainPodWaiting = (
  entry: ExpectedPod,
  volumes: readonly NodeVolume[],
  snapshot: KubeSnapshot,
  objectEvents: EventsByObject,
  now: Instant,
): Known<PodWaitReason | null> => {
  const { pod, absent, statefulSet } = entry
  const source = 'status and events'
  const backings = volumes.flatMap(({ backing }) => (backing === null ? [] : [backing]))

  // `absent` is the reason why the pod does not exist.
  if (absent !== null || pod === null)
    return known(absent === null ? null : addCreationFailure(absent, statefulSet, objectEvents), source)

  const kubeletProblem = findKubeletProblem(entry, snapshot)
  if (kubeletProblem !== null)
    return known({ reason: 'NodeLost', message: `Kubernetes node ${pod.spec?.nodeName} is ${kubeletProblem}` }, source)

  const unschedulable = getUnschedulableReason(pod)
  if (unschedulable !== null) {
    const waiting = explainUnschedulable(unschedulable, backings, snapshot, objectEvents)
    const events = [pod, ...backings.map(({ claim }) => findByName(snapshot.claims, claim))].flatMap((object) =>
      getEventsByUid(objectEvents, object?.metadata),
    )
    // No new Kubernetes node helps a pod whose volume is gone, or is on a Kubernetes node with a problem.
    const isStuck = backings.some(
      ({ phase, node }) =>
        !['Bound', 'Pending', 'Unknown'].includes(phase) ||
        valueForDisplay(findKubeNodeProblem(known(node, source), snapshot.nodes), null) !== null,
    )
    if (isStuck || !mayGetScheduled(pod, events, now)) return known(waiting, source)
    // The screen may cut the scheduler's long message, so the Kubernetes nodes come first.
    const message =
      waiting.reason === 'Unschedulable'
        ? [...listKubeNodeProblems(snapshot.nodes), unschedulable].join('; ')
        : waiting.message
    return known({ reason: 'Scheduling', message }, source)
  }

  const statusReason = getPodWaitReason(pod)
  return known(
    statusReason === null ? null : explainContainerCreating(pod.metadata, statusReason, objectEvents, now),
    source,
  )
}

/** Returns the names of the objects whose events may explain why a node is not running. */
export const listEventObjectNames = (
  { name, statefulSet, absent }: ExpectedPod,
  volumes: readonly NodeVolume[],
): readonly string[] =>
  compact([
    name,
    absent !== null && statefulSet?.metadata?.name !== undefined && statefulSet.metadata.name,
    ...volumes.flatMap(({ backing }) => (backing === null || backing.phase === 'Bound' ? [] : [backing.claim])),
  ])
