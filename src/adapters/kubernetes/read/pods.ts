// Reads one pod from the API server, and interprets its status and log. The pod's main container is the one that runs
// the Kafka or ZooKeeper node.
import { constants } from 'node:os'
import type {
  V1Container,
  V1ContainerStateTerminated,
  V1ContainerStatus,
  V1Pod,
  V1PodSpec,
} from '@kubernetes/client-node'
import { errorMessage, KdrError } from '../../../errors.ts'
import { advise, kdr } from '../../../model/advice.ts'
import { isStackFrame } from '../../../model/formats/log-lines.ts'
import { type Known, known, unknown } from '../../../model/known.ts'
import type { ClusterNode, NodeExitStatus, NodeState } from '../../../model/node.ts'
import { asWaitingCode, type WaitingReason } from '../../../model/node.ts'
import { poll } from '../../../ports/retry.ts'
import {
  formatDuration,
  formatInstant,
  type Instant,
  MIB,
  type Millis,
  minutes,
  toInstantOrNull,
} from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import type { KubeClient } from '../client.ts'
import { formatClientKubectl } from '../kubectl-commands.ts'
import { nullIfNotFound } from '../objects.ts'
import { getResource, requestPodLog } from '../resources.ts'
import { isTransientKubeError, KUBE_REQUEST_TIMEOUT_MS, kubeOutcomeUnknownError, withRequestTimeout } from '../retry.ts'

/**
 * Names that charts, operators and manifests give the main container; a service mesh may put its own container first.
 */
const MAIN_CONTAINER_NAMES = [
  'kafka',
  'broker',
  'controller',
  'kafka-broker',
  'kafka-controller',
  'zookeeper',
  'schema-registry',
  'schemaregistry',
  'connect',
  'kafka-connect',
  'cp-kafka',
]

/** Matches names with a prefix or suffix, as charts build them, such as cp-kafka-broker. */
const MAIN_CONTAINER_PATTERN = /kafka|broker|controller|zookeeper|registry|connect/i
const SIDECAR_PATTERN = /exporter|jmx|metric|agent|proxy|sidecar/i

/**
 * Finds the main container: the one in kubectl's default-container annotation, or else one with a usual name, or else
 * one with a similar name, or else the first.
 */
export const findMainContainer = (
  spec: V1PodSpec | undefined,
  annotations: Readonly<Record<string, string>> = {},
): V1Container | undefined => {
  const containers = spec?.containers ?? []
  const named = annotations['kubectl.kubernetes.io/default-container']
  return (
    containers.find(({ name }) => name === named) ??
    containers.find(({ name }) => MAIN_CONTAINER_NAMES.includes(name)) ??
    containers.find(({ name }) => MAIN_CONTAINER_PATTERN.test(name) && !SIDECAR_PATTERN.test(name)) ??
    containers[0]
  )
}

export const getMainContainer = (pod: V1Pod): V1Container | undefined =>
  findMainContainer(pod.spec, pod.metadata?.annotations)

export const getMainContainerStatus = (pod: V1Pod): V1ContainerStatus | undefined => {
  const name = getMainContainer(pod)?.name
  return pod.status?.containerStatuses?.find((status) => status.name === name)
}

/** Shortens `containerd://0123…` to its first 12 digits, as crictl and docker print them. */
const shortenContainerId = (containerId: string): string => containerId.replace(/^.*:\/\//, '').slice(0, 12)

/**
 * Returns an id of the current start of the main container, or null if it is not running. It has the container id as
 * well as the pod's UID, because a restart in place changes only the container id.
 */
export const getPodIncarnation = (pod: V1Pod | null): string | null => {
  if (pod === null) return null
  const status = getMainContainerStatus(pod)
  const uid = pod.metadata?.uid
  return uid === undefined || status?.state?.running === undefined || !status.containerID
    ? null
    : `${uid}/${shortenContainerId(status.containerID)}`
}

export const isPodReady = (pod: V1Pod): boolean =>
  (pod.status?.conditions ?? []).some(({ type, status }) => type === 'Ready' && status === 'True')

export const hasPodEnded = (pod: V1Pod): boolean => pod.status?.phase === 'Succeeded' || pod.status?.phase === 'Failed'

// The code below interprets a pod's status: whether its node runs, since when, how its last run ended and what it waits
// for. When the kubelet no longer reports, the status is out of date and counts as unknown.

export type PodWaitReason = WaitingReason

/**
 * Waiting reasons of a container that has ended and that the kubelet will start again. All other reasons
 * mean a start that is in progress or stuck.
 */
const RESTART_PENDING_REASONS = ['CrashLoopBackOff', 'Completed', 'Error']

export const getPodName = (pod: V1Pod): string => pod.metadata?.name ?? ''
const formatStatusSource = (pod: V1Pod): string => `status of pod ${getPodName(pod)}`

/**
 * Returns a node's state from its pod's status. `kubeletProblem` says why its kubelet no longer reports, and makes the
 * state unknown.
 */
export const getPodState = (pod: V1Pod, kubeletProblem: string | null): Known<NodeState> => {
  const { phase, reason } = pod.status ?? {}
  const kubeNode = pod.spec?.nodeName
  if (kubeNode !== undefined && (kubeletProblem !== null || reason === 'NodeLost' || phase === 'Unknown'))
    return unknown(
      `its Kubernetes node ${kubeNode} is ${kubeletProblem ?? 'lost'}; the pod's last status is out of date`,
      formatStatusSource(pod),
    )
  if (hasPodEnded(pod)) return known('stopped', formatStatusSource(pod))

  const { running, terminated, waiting } = getMainContainerStatus(pod)?.state ?? {}
  if (running !== undefined) return known('running', formatStatusSource(pod))
  if (terminated !== undefined || RESTART_PENDING_REASONS.includes(waiting?.reason ?? ''))
    return known('stopped', formatStatusSource(pod))
  if (phase === 'Pending' || waiting !== undefined || kubeNode === undefined)
    return known('pending', formatStatusSource(pod))
  return unknown(`phase ${phase ?? 'unknown'}, and no state of its container`, formatStatusSource(pod))
}

/** Returns when the main container of a stopped pod ended. Kubernetes records whole seconds, so this rounds up. */
export const getPodStopTime = (pod: V1Pod): { readonly stoppedAt?: Instant } => {
  const status = getMainContainerStatus(pod)
  const endedAt = status?.state?.running ? null : toInstantOrNull(getLastTermination(status)?.finishedAt)
  return endedAt ? { stoppedAt: endedAt + 1000 } : {}
}

/** Returns what the pod's status says of its past, from which kdr dates a crash loop. */
export const getPodHistory = (pod: V1Pod): Pick<ClusterNode, 'lastProcess' | 'createdAt' | 'unreadySince'> => {
  const last = getLastTermination(getMainContainerStatus(pod))
  const endedAt = toInstantOrNull(last?.finishedAt)
  const unready = pod.status?.conditions?.find(({ type, status }) => type === 'Ready' && status === 'False')
  const [createdAt, unreadySince] = [pod.metadata?.creationTimestamp, unready?.lastTransitionTime].map(toInstantOrNull)
  // Kubernetes records whole seconds. Rounding up keeps the time since a failure a lower bound.
  return {
    ...(endedAt && { lastProcess: { startedAt: toInstantOrNull(last?.startedAt) || null, endedAt: endedAt + 1000 } }),
    ...(createdAt && { createdAt }),
    ...(unreadySince && { unreadySince: unreadySince + 1000 }),
  }
}

export const getPodStartTime = (pod: V1Pod): Known<Instant | null> => {
  const running = getMainContainerStatus(pod)?.state?.running
  const startedAt = toInstantOrNull(running?.startedAt)
  return running?.startedAt !== undefined && startedAt === null
    ? unknown('it runs, but the API server does not say since when', formatStatusSource(pod))
    : known(startedAt, formatStatusSource(pod))
}

const SIGNAL_NAMES = new Map(Object.entries(constants.signals).map(([name, number]) => [number, name]))

const toExitStatus = ({ exitCode, signal, reason }: V1ContainerStateTerminated): NodeExitStatus => ({
  code: exitCode,
  // An exit code above 128 means death by a signal. For example, 137 is 128 + 9, which is SIGKILL.
  signal: SIGNAL_NAMES.get(signal || (exitCode > 128 ? exitCode - 128 : 0)) ?? null,
  oomKilled: reason === 'OOMKilled',
})

const getLastTermination = (status: V1ContainerStatus | undefined): V1ContainerStateTerminated | undefined =>
  status?.state?.terminated ?? status?.lastState?.terminated

/** A run of this length counts as stable. After it, the kubelet also forgets the earlier crashes. */
const STABLE_RUN_MS = minutes(10)

/**
 * Returns the container's last exit if it looks like a crash at startup: it came soon after the start, and the
 * container has not run much longer since. Otherwise returns null.
 */
export const findEarlyExit = (pod: V1Pod, now: Instant): V1ContainerStateTerminated | null => {
  const status = getMainContainerStatus(pod)
  const exit = getLastTermination(status)
  if (exit === undefined) return null

  const lastRunMs = (toInstantOrNull(exit.finishedAt) ?? now) - (toInstantOrNull(exit.startedAt) ?? 0)
  const currentRunMs = now - (toInstantOrNull(status?.state?.running?.startedAt) ?? now)
  // If the last run ended after 20 s, the current one counts as recovered once it has lasted 80 s.
  return lastRunMs < STABLE_RUN_MS && currentRunMs < lastRunMs + minutes(1) ? exit : null
}

export const getPodRevision = (pod: V1Pod): string | undefined => pod.metadata?.labels?.['controller-revision-hash']

/** Returns how the main container last exited. For a running node, that is its previous run in the same pod. */
export const getPodLastExit = (pod: V1Pod): Known<NodeExitStatus | null> => {
  const status = getMainContainerStatus(pod)
  const ended = getLastTermination(status)
  if (ended !== undefined) return known(toExitStatus(ended), formatStatusSource(pod))
  if ((status?.restartCount ?? 0) > 0)
    return unknown('the kubelet no longer knows how it ended', formatStatusSource(pod))
  return pod.status?.phase === 'Failed'
    ? unknown(
        `the pod failed (${pod.status.reason ?? 'no reason given'}) and took its record with it`,
        formatStatusSource(pod),
      )
    : known(null, formatStatusSource(pod))
}

/** Init containers run one after the other; this finds the first that is stuck. */
const findStuckInitContainer = (pod: V1Pod): PodWaitReason | null => {
  for (const { name, state, lastState } of pod.status?.initContainerStatuses ?? []) {
    const { waiting } = state ?? {}
    const ended = state?.terminated ?? lastState?.terminated
    if (waiting?.reason !== undefined && waiting.reason !== 'PodInitializing')
      return {
        reason: asWaitingCode(waiting.reason),
        message: `init container ${name}: ${waiting.message ?? waiting.reason}${formatLastRun(ended)}`,
      }
    if (state?.terminated !== undefined && state.terminated.exitCode !== 0)
      return {
        reason: asWaitingCode(state.terminated.reason ?? 'Error'),
        message: `init container ${name}${formatLastRun(ended)}`,
      }
  }
  return null
}

const formatLastRun = (ended: V1ContainerStateTerminated | undefined): string => {
  if (ended === undefined) return ''
  const message = ended.message === undefined ? '' : `: ${ended.message.trim()}`
  const reason = ended.reason === undefined ? '' : ` (${ended.reason})`
  return `; its last run ended with exit ${ended.exitCode}${reason}${message}`
}

export const getUnschedulableReason = (pod: V1Pod): string | null => {
  const scheduling = pod.status?.conditions?.find(({ type }) => type === 'PodScheduled')
  return scheduling?.status === 'False' &&
    (scheduling.reason === 'Unschedulable' || scheduling.reason === 'SchedulingGated')
    ? (scheduling.message ?? 'the scheduler found no Kubernetes node for it')
    : null
}

const describeTermination = (pod: V1Pod): PodWaitReason | null => {
  const { deletionTimestamp } = pod.metadata ?? {}
  if (deletionTimestamp === undefined) return null
  const at = toInstantOrNull(deletionTimestamp)
  const grace = pod.metadata?.deletionGracePeriodSeconds ?? 0
  return {
    reason: 'Terminating',
    message: `the pod is being deleted${at === null ? '' : `, and has until ${formatInstant(at)}`} (grace ${grace} s)`,
  }
}

/** Returns what the pod's own status says it is waiting for. placement.ts adds the causes in scheduling and volumes. */
export const getPodWaitReason = (pod: V1Pod): PodWaitReason | null => {
  const status = getMainContainerStatus(pod)
  const { waiting } = status?.state ?? {}
  const containerReason =
    waiting?.reason === undefined || waiting.reason === 'PodInitializing'
      ? null
      : {
          reason: asWaitingCode(waiting.reason),
          message: `${waiting.message ?? waiting.reason}${formatLastRun(status?.lastState?.terminated)}`,
        }
  const { phase, reason, message } = pod.status ?? {}
  const podFailure =
    phase === 'Failed' && reason !== undefined ? { reason: asWaitingCode(reason), message: message ?? reason } : null
  // A native sidecar is an init container that keeps running. Once the main container has run, it waits for none.
  const initReason = findStuckInitContainer(pod)
  const [first, second] = hasEverRun(status) ? [containerReason, initReason] : [initReason, containerReason]
  return describeTermination(pod) ?? first ?? second ?? podFailure
}

// The code below reads a node's log. The kubelet keeps the log of the latest run, and of the run before. When a pod is
// deleted, its log is gone too.

/** The most that kdr reads of a log. This is enough for any `tail` that it asks for, even with very long lines. */
const MAX_POD_LOG_BYTES = 8 * MIB

interface PodLogQuery {
  readonly previous: boolean
  /** The part to read: the last `tail` lines, or the first `head` bytes. */
  readonly part: { readonly tail: number } | { readonly head: number }
}

const splitLogLines = (text: string): readonly string[] => {
  const lines = text.split(/\r?\n/)
  if (lines.at(-1) === '') lines.pop()
  return lines
}

const hasEverRun = (status: V1ContainerStatus | undefined): boolean =>
  status?.state?.running !== undefined ||
  status?.state?.terminated !== undefined ||
  status?.lastState?.terminated !== undefined

/**
 * Returns whether the container had a run before its latest one. While it waits for a restart, the kubelet gives the
 * latest run as both current and previous, and kdr treats it as current.
 */
const hasPreviousRun = (status: V1ContainerStatus | undefined): boolean =>
  status?.lastState?.terminated !== undefined && status.state?.waiting === undefined

/**
 * Returns the log of the main container, oldest line first. It is empty if there was no such run, or the kubelet no
 * longer has its log.
 */
export const readPodLog = async (
  client: KubeClient,
  pod: V1Pod,
  { previous, part }: PodLogQuery,
  signal: AbortSignal,
): Promise<readonly string[]> => {
  const status = getMainContainerStatus(pod)
  if (!hasEverRun(status) || (previous && !hasPreviousRun(status))) return []
  const name = getPodName(pod)
  const container = getMainContainer(pod)?.name ?? ''
  const bounds = 'tail' in part ? { tailLines: part.tail, limitBytes: MAX_POD_LOG_BYTES } : { limitBytes: part.head }
  if ('tail' in part && part.tail <= 0) return []

  try {
    return splitLogLines((await requestPodLog(client, { name, container, previous, ...bounds }, signal)) ?? '')
  } catch (error) {
    const text = error instanceof KdrError ? error.message : ''
    // These refusals mean that there is no such log: the container was restarted meanwhile, or waits for its first
    // start, or the kubelet has removed the dead container.
    if (/previous terminated container .* not found|is waiting to start|unable to retrieve container logs/.test(text))
      return []
    throw error
  }
}

// Reads one pod: once, or repeatedly during a wait. An API server that restarts, or a network that drops
// a request, must not end such a wait.

/** Reads a pod, or returns null if it does not exist. */
export const readPod = (client: KubeClient, name: string, signal: AbortSignal): Promise<V1Pod | null> =>
  nullIfNotFound(getResource(client, 'pods', name, signal))

type PodReadResult = { readonly pod: V1Pod | null } | { readonly error: KdrError }

/** Returns a transient error instead of throwing it. Rejects with the signal's reason, and with every other error. */
const tryReadPod = async (client: KubeClient, name: string, signal: AbortSignal): Promise<PodReadResult> => {
  try {
    return { pod: await readPod(client, name, withRequestTimeout(signal)) }
  } catch (error) {
    signal.throwIfAborted()
    if (!isTransientKubeError(error)) throw error
    if (error instanceof KdrError) return { error }
    const timeout = formatDuration(KUBE_REQUEST_TIMEOUT_MS)
    const text = `cannot get pods ${name}: no answer within ${timeout}: ${errorMessage(error)}`
    return { error: new KdrError(text, { code: 'kubernetes-unreachable', cause: error }) }
  }
}

/** Polls a pod until `until` accepts it or the time is up. Returns the last result, and how long it has waited. */
export const pollPod = async (
  client: KubeClient,
  name: string,
  until: (pod: V1Pod | null) => boolean,
  schedule: { readonly every: Millis; readonly timeout?: Millis; readonly signal: AbortSignal },
): Promise<PodReadResult & { readonly waited: Millis }> => {
  const startedAt = performance.now()
  const last = await poll(systemClock, () => tryReadPod(client, name, schedule.signal), {
    ...schedule,
    until: (read) => 'pod' in read && until(read.pod),
  })
  return { ...last, waited: performance.now() - startedAt }
}

/** Builds the error for a wait that has timed out while the API server did not answer. */
export const podOutcomeUnknownError = (what: string, waited: Millis, cause: KdrError): KdrError => {
  const hint = advise`once the API server answers, check the cluster: ${kdr('diagnose')}`
  return kubeOutcomeUnknownError(
    `cannot tell after ${formatDuration(waited)} whether ${what}: ${cause.message}`,
    hint,
    cause,
  )
}

/** After this many restarts, a start has failed. A pod may exit once or twice while other nodes are not serving yet. */
const MAX_STARTUP_RESTARTS = 5
const FAILURE_LOG_LINES = 8
const PULL_ERROR_PATTERN = /^(?:ErrImagePull|ImagePullBackOff|InvalidImageName|ErrImageNeverPull)$/

/**
 * Returns the error `image-missing` or `start-failed` if a new pod's status shows that it will not become ready.
 * Returns null if it still may.
 */
export const findPodStartFailure = async (
  client: KubeClient,
  pod: V1Pod,
  signal: AbortSignal,
): Promise<KdrError | null> => {
  const name = getPodName(pod)
  const status = getMainContainerStatus(pod)
  const waiting = status?.state?.waiting
  if (waiting?.reason !== undefined && PULL_ERROR_PATTERN.test(waiting.reason))
    return new KdrError(`${name} has no image: ${waiting.message ?? waiting.reason}`, {
      code: 'image-missing',
      hint: formatClientKubectl(client, `describe pod ${name}`),
    })
  if (status === undefined || status.restartCount < MAX_STARTUP_RESTARTS) return null

  // The API server refuses a request without a container if the pod has several.
  const request = { name, container: status.name, previous: true, tailLines: 200 }
  const tail = await requestPodLog(client, request, signal).catch(errorMessage)
  const lines = tail.split('\n').filter((line) => line !== '' && !isStackFrame(line))
  const log = lines.slice(-FAILURE_LOG_LINES).join('\n')
  return new KdrError(`${name} exits right after each start; the last lines of its log:\n${log}`, {
    code: 'start-failed',
  })
}
