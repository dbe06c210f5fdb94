// Decides whether something keeps a pod from being created or started for good, whatever the role of its node is. A slow
// pull, a volume that is being attached and a Kubernetes node that an autoscaler is adding are no such obstacles.

import { compact } from '../../collections.ts'
import { advise, kdrNext, type Message, shellLine } from '../../model/advice.ts'
import { isKnownAs, valueForDisplay } from '../../model/known.ts'
import { type ClusterNode, hasOldRevision, type ManualRepair, type WaitingCode } from '../../model/node.ts'
import type { Survey } from '../../model/survey.ts'
import { findManualRepair, hasQuorum } from '../brokers/status.ts'
import { adviseMissingObjects, describeMissingObject, listBlockingObjects } from './missing-objects.ts'

export interface StartObstacle {
  readonly kind:
    | 'disk-full'
    | 'volume'
    | 'fatal-start-up'
    | 'no-identity'
    | 'image'
    | 'scheduling'
    | 'missing-object'
    | 'probe'
  readonly because: string
  /** What a person must change before the start. */
  readonly cure: Message
  readonly by: string
}

/** The platform is at work on these, or kdr has a repair of its own. */
const PASSING_REASONS: readonly WaitingCode[] = [
  'Attaching',
  'ContainerCreating',
  'Scheduling',
  'ScaledDown',
  'Terminating',
  'VolumeLost',
]

const IMAGE_ERROR_PATTERN = /ImagePull|ErrImage|InvalidImage|ImageInspect|no such image|manifest unknown/i
const VOLUME_ERROR_PATTERN = /FailedMount|FailedAttachVolume|VolumeBinding|PersistentVolumeClaim|unbound/i
const CONTAINER_CONFIG_PATTERN = /CreateContainerConfigError|RunContainerError|CreateContainerError/
const UNSCHEDULABLE_PATTERN = /Unschedulable|FailedScheduling|affinity|Insufficient (?:cpu|memory)/i

const POD_REFUSED_ADVICE =
  'fix the cause in the message (quota, admission, an earlier pod): the controller then tries again by itself'
const UNSCHEDULABLE_ADVICE =
  'bring the Kubernetes node back, uncordon it or make room on it; ' +
  'deleting the pod does not help while its volume affinity names a lost Kubernetes node'

export const describeKubernetesNode = ({ machine, nodeTrouble }: ClusterNode): string => {
  const [name, trouble] = [valueForDisplay(machine, null), valueForDisplay(nodeTrouble, null)]
  return name === null ? '' : ` (node ${compact([name, trouble]).join(': ')})`
}

/** Advises how to repair a volume. A claim in the phase Lost has no data, and keeps its pod from starting. */
const adviseOnVolume = ({ name, volumes }: ClusterNode): string => {
  const lost = volumes.flatMap(({ backing }) => (backing?.phase === 'Lost' ? [backing.claim] : []))
  return lost.length === 0
    ? 'repair the volume or its claim; do not delete the claim, it is the data'
    : 'if its disk still exists, create the volume again. Otherwise check that other brokers have all its replicas ' +
        `in sync, then delete volume claim ${lost.join(', ')} and pod ${name}: the broker starts on an empty volume`
}

export const hasFailingInitContainer = ({ state, waiting }: ClusterNode): boolean =>
  isKnownAs(state, 'pending') && waiting.known && waiting.value?.reason === 'CrashLoopBackOff'

/** Turns the platform's own reason into an obstacle. A pod on an old revision has none, because kdr replaces it. */
export const findReportedObstacle = (node: ClusterNode): StartObstacle | null => {
  const { waiting } = node
  if (!waiting.known || waiting.value === null) return null
  const { reason, message, isRefused } = waiting.value
  if (reason === 'NamespaceDeleted') {
    const cure = advise`no pod can start there any more: ${kdrNext('recover')} keeps the volumes`
    return { kind: 'volume', because: message, cure, by: waiting.by }
  }
  if (hasOldRevision(node) || PASSING_REASONS.includes(reason)) return null
  const text = `${reason}: ${message}`
  const build = (kind: StartObstacle['kind'], cure: string, because = text) => ({ kind, because, cure, by: waiting.by })

  if (reason === 'NotCreated') return isRefused ? build('scheduling', POD_REFUSED_ADVICE, message) : null
  if (hasFailingInitContainer(node))
    return build('fatal-start-up', 'read the log of the container in the message: it exits before the node starts')
  if (CONTAINER_CONFIG_PATTERN.test(reason))
    return build('fatal-start-up', 'repair the cause in the message: a restart would fail in the same way')
  if (IMAGE_ERROR_PATTERN.test(text))
    return build('image', 'repair the image name, tag or pull secret; a restart pulls the same image')
  if (VOLUME_ERROR_PATTERN.test(text)) return build('volume', adviseOnVolume(node))
  return UNSCHEDULABLE_PATTERN.test(text)
    ? build('scheduling', UNSCHEDULABLE_ADVICE, `${text}${describeKubernetesNode(node)}`)
    : null
}

export const formatManualRepair = ({ advice, command }: ManualRepair): Message =>
  advise`${advice}: ${shellLine(command)}`

export const findMissingObjectObstacle = (now: Survey, node: ClusterNode): StartObstacle | null => {
  const objects = listBlockingObjects(now, node)
  if (objects[0] === undefined) return null
  return {
    kind: 'missing-object',
    because: describeMissingObject(objects[0]),
    cure: adviseMissingObjects(objects),
    by: 'Kubernetes API',
  }
}

/** Finds a cause that lies outside the pod's template and its log. */
export const findOutsideObstacle = (now: Survey, node: ClusterNode): StartObstacle | null => {
  const missing = findMissingObjectObstacle(now, node)
  if (missing !== null) return missing
  const repair = findManualRepair(now, node)
  if (repair?.cause !== 'cordon' && repair?.cause !== 'probe') return null
  const kind = repair.cause === 'probe' ? 'probe' : 'scheduling'
  return { kind, because: repair.because, cure: formatManualRepair(repair), by: node.state.by }
}

/** Returns what keeps the node's pod from starting until a person acts, or null if waiting may help. */
export const findLastingObstacle = (now: Survey, node: ClusterNode): StartObstacle | null => {
  // An init container may only be waiting for the quorum.
  const mayAwaitQuorum = hasFailingInitContainer(node) && !hasQuorum(now)
  return findOutsideObstacle(now, node) ?? (mayAwaitQuorum ? null : findReportedObstacle(node))
}
