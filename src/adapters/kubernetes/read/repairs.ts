// Finds the repairs of a pod that the user must make by hand, each with its kubectl command. They declare a machine
// dead, uncordon it, or give more memory or time to a container that Kubernetes keeps killing.
import type {
  CoreV1Event,
  V1Container,
  V1ContainerStateTerminated,
  V1Node,
  V1PersistentVolume,
} from '@kubernetes/client-node'
import { compact } from '../../../collections.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { isKnownAs, valueOrSafeChoice } from '../../../model/known.ts'
import type { ClusterNode, ManualRepair } from '../../../model/node.ts'
import { MIN_LOOP_RESTARTS } from '../../../model/node.ts'
import { GIB, type Instant, MIB, seconds, toInstantOrNull } from '../../../units.ts'
import { resolveMaxHeapBytes } from '../../nodes/environment.ts'
import { parseKubeQuantity } from '../disks/claims.ts'
import type { KubectlFormatter } from '../kubectl-commands.ts'
import { findByName, listVisibleObjects } from '../resources.ts'
import { describeCordon, describeNotReady } from './placement.ts'
import { findEarlyExit, getMainContainerStatus, getPodRevision } from './pods.ts'
import { type ExpectedPod, getContainerEnv, matchesObjectSelector } from './roster.ts'
import { getEventTime, type KubeSnapshot } from './snapshot.ts'
import { buildPatchWithoutRollout, isOnDelete } from './update-strategy.ts'

const LOG_RECOVERY_SECONDS = 3600
const PROBE_KILL_PATTERN = /^Container (\S+) failed (liveness|startup) probe/
/** The exit codes after SIGKILL and SIGTERM. A JVM without heap ends by itself. */
const KILLED_EXIT_CODES = [137, 143]
const OUT_OF_SERVICE_TAINT = 'node.kubernetes.io/out-of-service=nodeshutdown:NoExecute'

interface RepairSubject {
  readonly entry: ExpectedPod
  readonly node: Pick<ClusterNode, 'machine' | 'volumes' | 'owner' | 'waiting'>
  readonly snapshot: Pick<KubeSnapshot, 'nodes' | 'volumes'>
  /** The pod's events, oldest first. */
  readonly events: readonly CoreV1Event[]
  readonly kubectl: KubectlFormatter
  readonly now: Instant
}

/**
 * Advises what to do if the pod's Kubernetes node is down. kdr does not move the pod itself, because only a person can
 * know that the machine is off. If it still ran, two pods would write to the same volume.
 */
const findMachineRepair = ({ entry, node, snapshot, kubectl }: RepairSubject): ManualRepair | null => {
  const name = valueOrSafeChoice(node.machine, null) ?? ''
  const kubeNode = findByName(snapshot.nodes, name)
  if (snapshot.nodes.known && kubeNode === undefined && entry.pod?.spec?.nodeName === name)
    return {
      cause: 'machine',
      because: `${entry.name} is on ${name}, which was deleted`,
      advice: 'wait about a minute, until Kubernetes has replaced the pod',
      command: kubectl(`get pod ${entry.name} --watch`),
    }

  const problem = kubeNode === undefined ? null : describeNotReady(kubeNode)
  // A pinned volume is local to that machine, so the pod cannot move to another one.
  const isPinned = node.volumes.some(({ backing }) => backing?.node === name)
  if (problem === null || (!isPinned && entry.pod?.spec?.nodeName !== name)) return null
  const because = `${entry.name} is on ${name}: ${problem}`
  if (isPinned) {
    const advice = `bring ${name} back: it has the volume of ${entry.name}. Only if that machine and its disk are lost for good`
    return { cause: 'machine', because, advice, command: kubectl(`delete node ${shellQuote(name)}`, 'cluster') }
  }

  const advice =
    `bring ${name} back. Or let Kubernetes move its pods and volumes, by a taint that you remove when it is back. ` +
    'Only if that machine is certainly off'
  const command = kubectl(`taint node ${shellQuote(name)} ${OUT_OF_SERVICE_TAINT} --overwrite`, 'cluster')
  return { cause: 'machine', because, advice, command }
}

/** Whether a volume's node affinity, such as its zone, allows this Kubernetes node. */
const fitsVolumeAffinity = ({ spec }: V1PersistentVolume, { metadata }: V1Node): boolean =>
  spec?.nodeAffinity?.required?.nodeSelectorTerms.some(
    ({ matchExpressions = [], matchFields = [] }) =>
      matchesObjectSelector({ matchExpressions }, metadata?.labels ?? {}) &&
      matchesObjectSelector({ matchExpressions: matchFields }, { 'metadata.name': metadata?.name ?? '' }),
  ) ?? true

/**
 * Advises to uncordon the Kubernetes node that has the pod's volume. For a pod that could run elsewhere, a cordon counts
 * only if the scheduler names it and no lack of room, and if the pod's volumes can be attached there.
 */
const findCordonRepair = ({ entry, node, snapshot, kubectl }: RepairSubject): ManualRepair | null => {
  const waiting = valueOrSafeChoice(node.waiting, null)
  if (waiting?.reason !== 'Unschedulable') return null
  const pinnedTo = node.volumes.find(({ backing }) => backing?.node)?.backing?.node
  const isBlamed = waiting.message.includes('were unschedulable') && !waiting.message.includes('Insufficient')
  const volumes = compact(node.volumes.map(({ backing }) => findByName(snapshot.volumes, backing?.volume ?? '')))
  const cordoned = listVisibleObjects(snapshot.nodes).filter(
    (each) =>
      each.spec?.unschedulable === true &&
      describeNotReady(each) === null &&
      (pinnedTo
        ? each.metadata?.name === pinnedTo
        : isBlamed && volumes.every((volume) => fitsVolumeAffinity(volume, each))),
  )
  // Of several, the pod most likely fits where it last ran.
  const kubeNode = cordoned.find(({ metadata }) => isKnownAs(node.machine, metadata?.name ?? '')) ?? cordoned[0]
  if (kubeNode === undefined) return null

  const name = kubeNode.metadata?.name ?? ''
  return {
    cause: 'cordon',
    because: pinnedTo
      ? `the volume of ${entry.name} is on ${name}, which is ${describeCordon(kubeNode)}`
      : `${entry.name} cannot be scheduled while ${name} is ${describeCordon(kubeNode)}`,
    advice: `find out why ${name} was cordoned. If its maintenance is over, uncordon it`,
    command: kubectl(`uncordon ${shellQuote(name)}`, 'cluster'),
  }
}

/**
 * Returns the last exit of a container that keeps exiting soon after its start. Returns null if it does not, or if its
 * template has changed since.
 */
export const findCrashLoopExit = (
  { pod, statefulSet }: ExpectedPod,
  now: Instant,
): V1ContainerStateTerminated | null => {
  if (pod === null || (statefulSet !== null && statefulSet.status?.updateRevision !== getPodRevision(pod))) return null
  return (getMainContainerStatus(pod)?.restartCount ?? 0) < MIN_LOOP_RESTARTS ? null : findEarlyExit(pod, now)
}

interface ContainerRepair extends Pick<ManualRepair, 'cause' | 'because' | 'advice'> {
  readonly change: Partial<V1Container>
}

const toMebibytes = (bytes: number): number => Math.ceil(bytes / MIB)

/**
 * Plans a higher memory limit if the container was OOM-killed, and otherwise twice the heap. The new limit is at least
 * 1 GiB, twice the old limit, and twice the new heap, because a JVM needs about that much.
 */
const planMoreMemory = (
  container: V1Container,
  { name, roles }: ExpectedPod,
  isOomKilled: boolean,
): ContainerRepair | null => {
  const limit = container.resources?.limits?.['memory']
  const heapOptions = getContainerEnv(container, 'KAFKA_HEAP_OPTS')
  const heap = resolveMaxHeapBytes(heapOptions, roles) ?? 0
  const newLimitBytes = Math.max(GIB, 2 * (parseKubeQuantity(limit ?? '') ?? 0), (isOomKilled ? 2 : 4) * heap)
  const raisedLimit =
    limit === undefined ? null : { resources: { limits: { memory: `${toMebibytes(newLimitBytes)}Mi` } } }
  if (isOomKilled) {
    const because = `${name} is killed after each start (OOMKilled): its memory limit is ${limit}`
    return raisedLimit && { cause: 'memory', because, advice: 'raise the memory limit', change: raisedLimit }
  }

  const newHeapOptions = heapOptions?.replace(/-Xmx\S+/g, `-Xmx${toMebibytes(2 * heap)}m`)
  const growsWithLimit = raisedLimit !== null && heapOptions?.includes('MaxRAMPercentage') === true
  // If the options have no -Xmx, the heap can grow only as a percentage of a higher limit.
  if (newHeapOptions === undefined || (newHeapOptions === heapOptions && !growsWithLimit)) return null
  const change = { ...raisedLimit, env: [{ name: 'KAFKA_HEAP_OPTS', value: newHeapOptions }] }
  return { cause: 'heap', because: `${name} runs out of heap after each start`, advice: 'raise the heap', change }
}

/**
 * Returns the probe that has ended the container's last run, whatever its exit code was. The kubelet drops repeated
 * events, so an older one counts too, unless the run has ended before that probe could have killed it.
 */
const findKillingProbe = (container: V1Container, exit: V1ContainerStateTerminated, events: readonly CoreV1Event[]) => {
  const kill = events.findLast(({ message = '' }) => PROBE_KILL_PATTERN.exec(message)?.[1] === container.name)
  const probe = PROBE_KILL_PATTERN.exec(kill?.message ?? '')?.[2]
  if (kill === undefined || probe === undefined) return null
  const settings = probe === 'startup' ? container.startupProbe : container.livenessProbe
  const { initialDelaySeconds = 0, periodSeconds = 10, failureThreshold = 3 } = settings ?? {}
  const startedAt = toInstantOrNull(exit.startedAt) ?? 0
  const earliestKill = startedAt + seconds(initialDelaySeconds + periodSeconds * (failureThreshold - 1))
  return getEventTime(kill) >= startedAt || (toInstantOrNull(exit.finishedAt) ?? 0) >= earliestKill ? probe : null
}

/** Plans an hour for the start of a container that a probe has killed. */
const planMoreTime = (container: V1Container, { name }: ExpectedPod, probe: string): ContainerRepair => {
  const failureThreshold = Math.ceil(LOG_RECOVERY_SECONDS / (container.startupProbe?.periodSeconds ?? 10))
  return {
    cause: 'probe',
    because: `the ${probe} probe kills ${name} after each start`,
    advice: 'correct the probe if it is wrong. Otherwise let it wait for an hour',
    change:
      probe === 'startup'
        ? { startupProbe: { failureThreshold } }
        : { livenessProbe: { initialDelaySeconds: LOG_RECOVERY_SECONDS } },
  }
}

/**
 * Returns the repair for a container that keeps crashing for lack of memory or time, or null. Its command deletes
 * the pod, so its data must be on bound claims, and no tool may manage it that would undo the change. Otherwise only a
 * probe is named, without that command.
 */
const findContainerRepair = (subject: RepairSubject): ManualRepair | null => {
  const { entry, node, kubectl, now } = subject
  const { container, statefulSet } = entry
  const exit = findCrashLoopExit(entry, now)
  // The guard OWNER refuses the repair if the owner is unknown.
  const owner = valueOrSafeChoice(node.owner, null)
  const wouldBeUndone = owner !== null && !owner.isPassive && (owner.reconciles === 'restart' || owner.pause === null)
  const outlivesPod = node.volumes.length > 0 && node.volumes.every(({ backing }) => backing?.phase === 'Bound')
  if (exit === null || container === undefined) return null

  const isOutOfMemory = exit.reason === 'OOMKilled'
  const probe = isOutOfMemory ? null : findKillingProbe(container, exit, subject.events)
  if (probe === null && !isOutOfMemory && KILLED_EXIT_CODES.includes(exit.exitCode)) return null
  const plan = probe === null ? planMoreMemory(container, entry, isOutOfMemory) : planMoreTime(container, entry, probe)
  if (plan === null) return null

  const { change, advice, ...causeOfCrash } = plan
  if (statefulSet === null || wouldBeUndone || !outlivesPod) {
    const byHand = 'correct the probe or give it more time, where it is declared. To see its settings and failures'
    return probe === null ? null : { ...causeOfCrash, advice: byHand, command: kubectl(`describe pod ${entry.name}`) }
  }
  const template = { spec: { containers: [{ name: container.name, ...change }] } }
  const patch = shellQuote(JSON.stringify(buildPatchWithoutRollout(statefulSet, template)))
  const name = shellQuote(statefulSet.metadata?.name ?? '')

  return {
    ...causeOfCrash,
    advice:
      `${advice}, also in your ${owner?.isPassive ? "chart's values (Helm 4 then needs --force-conflicts once)" : 'manifests'}. ` +
      `This command restarts only ${entry.name}` +
      (isOnDelete(statefulSet) ? '' : '; set updateStrategy back once the cluster is healthy'),
    command: compact([
      owner?.pause,
      kubectl(`patch statefulset ${name} -p ${patch}`),
      kubectl(`delete pod ${entry.name} --wait=false`),
    ]).join(' && '),
  }
}

export const findPodRepair = (subject: RepairSubject): ManualRepair | null =>
  findMachineRepair(subject) ?? findCordonRepair(subject) ?? findContainerRepair(subject)
