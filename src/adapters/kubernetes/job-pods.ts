// Interprets the pods of the Indexed Job in which kdr runs itself inside Kubernetes. Each pod is one worker. The
// functions say which worker a pod is, how far it has come, and why it does not start. They do no I/O, and jobs.ts
// decides how long to wait.
import type { CoreV1Event, V1ContainerStatus, V1Pod } from '@kubernetes/client-node'
import { advise, kdrNext, type Message, shellLine } from '../../model/advice.ts'
import { type JobResult, KDR_CONTAINER_NAME } from '../../ports/workers.ts'
import type { KubectlFormatter } from './kubectl-commands.ts'
import { getPodName } from './read/pods.ts'

/** The label with the Job's name, on the pods of kdr's Jobs. */
export const JOB_NAME_LABEL = 'kdr.dev/job'
/** The annotation of a Job that says which user on which host has started it. */
export const STARTED_BY_ANNOTATION = 'kdr.dev/started-by'
const COMPLETION_INDEX_KEY = 'batch.kubernetes.io/job-completion-index'

/** Returns the worker's number, counted from 1, or null if the pod does not belong to an Indexed Job. */
export const getPodWorkerNumber = (pod: V1Pod): number | null => {
  const index = pod.metadata?.annotations?.[COMPLETION_INDEX_KEY] ?? pod.metadata?.labels?.[COMPLETION_INDEX_KEY]
  return index === undefined ? null : Number(index) + 1
}
const getWorkerStatus = (pod: V1Pod): V1ContainerStatus | undefined =>
  pod.status?.containerStatuses?.find(({ name }) => name === KDR_CONTAINER_NAME)

/** Matches the reasons that mean that the container runtime could not run the program at all. */
const START_ERROR_PATTERN = /^(?:StartError|ContainerCannotRun)$/

const hasStartError = (pod: V1Pod): boolean =>
  START_ERROR_PATTERN.test(getWorkerStatus(pod)?.state?.terminated?.reason ?? '')

/** Returns whether kdr is running or has run in this pod. */
export const hasWorkerRun = (pod: V1Pod): boolean => {
  const { running, terminated } = getWorkerStatus(pod)?.state ?? {}
  return running !== undefined || (terminated !== undefined && !hasStartError(pod))
}

/** Returns why a worker's pod has failed, such as `OOMKilled, exit 137`, or null if it has not. */
export const describeWorkerFailure = (pod: V1Pod): string | null => {
  if (pod.status?.phase !== 'Failed') return null
  const disruption = pod.status.conditions?.find(({ type, status }) => type === 'DisruptionTarget' && status === 'True')
  const { reason, exitCode } = getWorkerStatus(pod)?.state?.terminated ?? {}
  const parts = [
    disruption?.message ?? pod.status.message,
    reason === 'Error' ? undefined : reason,
    exitCode === undefined ? undefined : `exit ${exitCode}`,
  ]
  return parts.filter((word) => word).join(', ') || 'no reason given'
}

/**
 * Returns the result of a Job whose workers have exited while their sidecars still run. In that case Kubernetes neither
 * ends the Job nor replaces a failed worker, so the exit codes of kdr's containers decide. Returns null if the workers
 * are not done, or no sidecar is in the way.
 */
export const findEndBehindSidecars = (pods: readonly V1Pod[], workers: number): JobResult | null => {
  const getExitCode = (pod: V1Pod) => getWorkerStatus(pod)?.state?.terminated?.exitCode
  const findSidecar = (pod: V1Pod) => pod.status?.containerStatuses?.find(({ state }) => state?.running !== undefined)
  const live = pods.filter(({ metadata }) => metadata?.deletionTimestamp === undefined)
  const lingering = live.filter((pod) => getExitCode(pod) !== undefined && findSidecar(pod) !== undefined)
  const failed = lingering.find((pod) => getExitCode(pod) !== 0)
  if (failed !== undefined)
    return {
      complete: false,
      why:
        `worker ${getPodWorkerNumber(failed) ?? 1} ended with exit ${getExitCode(failed)}, ` +
        `and its sidecar ${findSidecar(failed)?.name} keeps Kubernetes from starting it again`,
    }
  const done = new Set(pods.filter((pod) => getExitCode(pod) === 0).map(getPodWorkerNumber))
  return lingering.length > 0 && done.size >= workers ? { complete: true, why: null } : null
}

export interface WorkerStartProblem {
  /** The worker's number, or null if Kubernetes refuses to create the Job's pods. */
  readonly worker: number | null
  readonly code:
    | 'image-missing'
    | 'secret-missing'
    | 'account-missing'
    | 'start-failed'
    | 'pods-refused'
    | 'quota-exceeded'
    | 'no-room'
  readonly message: string
  readonly hint: Message
}

interface JobPodsView {
  readonly job: string
  readonly pods: readonly V1Pod[]
  /** The events of the Job and its pods, oldest first. */
  readonly events: readonly CoreV1Event[]
  readonly workers: number
  readonly kubectl: KubectlFormatter
}

const PULL_ERROR_PATTERN = /^(?:ErrImagePull|ImagePullBackOff|InvalidImageName|ErrImageNeverPull|RegistryUnavailable)$/
const CANNOT_START_PATTERN = /^(?:CreateContainerError|RunContainerError|CreateContainerConfigError|CrashLoopBackOff)$/
const NO_SECRET_PATTERN =
  /secrets? "?[\w.-]+"? not found|couldn't find key \S+ in Secret|references non-existent secret key/i
/** Cluster autoscalers announce with these that a Kubernetes node is on its way. */
const SCALE_UP_PATTERN = /^(?:TriggeredScaleUp|Nominated)$/

/** Removes the kubelet's standard prefixes and extra white space from a message. */
const cleanKubeletMessage = (text: string): string =>
  text
    .replaceAll(/\s+/g, ' ')
    .replace(/^Back-off pulling image "[^"]*": /, '')
    .replace(/^MountVolume\.SetUp failed for volume "[^"]*" : /, '')
    .replace(/^Error: /, '')
    .trim()

const getImage = (pod: V1Pod): string =>
  pod.spec?.containers.find(({ name }) => name === KDR_CONTAINER_NAME)?.image ?? ''

type PodStartProblem = Omit<WorkerStartProblem, 'worker'>

const describePullProblem = (pod: V1Pod, waitingMessage: string, { events }: JobPodsView): PodStartProblem => {
  const event = events.findLast(
    ({ involvedObject, message }) =>
      involvedObject.name === getPodName(pod) && message?.startsWith('Failed to pull image'),
  )
  const why = cleanKubeletMessage(event?.message?.replace(/^Failed to pull image "[^"]*": /, '') ?? waitingMessage)
  const needsLogin = /unauthorized|denied|forbidden|401|403/i.test(why)

  return {
    code: 'image-missing',
    message: `the image ${getImage(pod)} cannot be pulled: ${why}`,
    hint: needsLogin
      ? 'let the cluster log in to the registry (kubectl create secret docker-registry), and name that Secret ' +
        `under imagePullSecrets of the service account ${pod.spec?.serviceAccountName ?? 'default'}`
      : 'push the image, or name another one with --image; deploy/image/Dockerfile builds it',
  }
}

const describeMissingSecret = (why: string, { kubectl }: JobPodsView): PodStartProblem => ({
  code: 'secret-missing',
  message: `the credentials for the workers are missing: ${why}`,
  hint: advise`create the Secret; ${shellLine(kubectl('get secrets'))} lists those that exist`,
})

/** Returns why a worker's pod cannot start, or null if it is starting or running. */
const findPodProblem = (pod: V1Pod, view: JobPodsView): PodStartProblem | null => {
  const { waiting, terminated } = getWorkerStatus(pod)?.state ?? {}
  const podEvents = view.events.filter(({ involvedObject }) => involvedObject.name === getPodName(pod))
  const unschedulable = pod.status?.conditions?.find(
    ({ type, status, reason }) => type === 'PodScheduled' && status === 'False' && reason === 'Unschedulable',
  )
  if (unschedulable !== undefined) {
    if (podEvents.some(({ reason }) => SCALE_UP_PATTERN.test(reason ?? ''))) return null
    return {
      code: 'no-room',
      message: `no Kubernetes node is free for the workers: ${cleanKubeletMessage(unschedulable.message ?? '')}`,
      hint: advise`${shellLine(view.kubectl('describe nodes', 'cluster'))} shows what is taken; fewer workers need less: --workers 1`,
    }
  }

  const waitingMessage = waiting?.message ?? ''
  if (PULL_ERROR_PATTERN.test(waiting?.reason ?? '')) return describePullProblem(pod, waitingMessage, view)

  const failedSecretMount = podEvents.findLast(
    ({ reason, message }) => reason === 'FailedMount' && NO_SECRET_PATTERN.test(message ?? ''),
  )
  // The event stays after the Secret was created, so it counts only while the container is still being created.
  const mountMessage = waiting?.reason === 'ContainerCreating' ? failedSecretMount?.message : undefined
  if (mountMessage !== undefined) return describeMissingSecret(cleanKubeletMessage(mountMessage), view)
  if (NO_SECRET_PATTERN.test(waitingMessage)) return describeMissingSecret(cleanKubeletMessage(waitingMessage), view)
  if (!CANNOT_START_PATTERN.test(waiting?.reason ?? '') && !hasStartError(pod)) return null

  const why = cleanKubeletMessage(waitingMessage || (terminated?.message ?? terminated?.reason ?? ''))
  return {
    code: 'start-failed',
    message: `the container of the workers cannot start: ${why}`,
    hint: `check that ${getImage(pod)} is an image of kdr: deploy/image/Dockerfile builds it`,
  }
}

/** Returns why Kubernetes refuses to create the Job's pods, or null if no event says that it does. */
const findCreationProblem = ({ job, events, kubectl }: JobPodsView): PodStartProblem | null => {
  const why = cleanKubeletMessage(
    events.findLast(({ involvedObject, reason }) => involvedObject.name === job && reason === 'FailedCreate')
      ?.message ?? '',
  )
  if (why === '') return null
  if (/must specify .*limits\.cpu|No limit is specified/.test(why))
    return {
      code: 'quota-exceeded',
      message: `the namespace demands a CPU limit of the workers: ${why}`,
      hint: 'add --cpu-limit 1',
    }
  if (/security context constraint|runAsUser|fsGroup/.test(why))
    return {
      code: 'pods-refused',
      message: `a policy refuses the user of the workers: ${why}`,
      hint: 'add --run-as with a user id that the policy allows; on OpenShift, --run-as auto',
    }
  if (/exceeded quota|must specify .*(?:limits|requests)/.test(why))
    return {
      code: 'quota-exceeded',
      message: `the quota of the namespace has no room for the workers: ${why}`,
      hint: advise`${shellLine(kubectl('describe quota'))} shows what is left; fewer workers need less: --workers 1`,
    }
  if (/service ?account/i.test(why))
    return {
      code: 'account-missing',
      message: `the service account of the workers is missing: ${why}`,
      hint: advise`${kdrNext('readiness', 'install', 'workers')} | ${kubectl('apply -f -')}`,
    }

  return {
    code: 'pods-refused',
    message: `Kubernetes refuses the pods of the workers: ${why}`,
    hint: advise`${shellLine(kubectl('get events'))} shows what refused them`,
  }
}

/** Returns one problem for each worker that cannot start. A pod that is only slow has none. */
export const findWorkerStartProblems = (view: JobPodsView): readonly WorkerStartProblem[] => {
  const livePods = view.pods.filter(({ metadata }) => metadata?.deletionTimestamp === undefined)
  const podProblems = livePods.flatMap((pod): readonly WorkerStartProblem[] => {
    const problem = findPodProblem(pod, view)
    return problem === null ? [] : [{ ...problem, worker: getPodWorkerNumber(pod) }]
  })
  const creationProblem =
    new Set(livePods.map(getPodWorkerNumber)).size < view.workers ? findCreationProblem(view) : null
  return creationProblem === null ? podProblems : [...podProblems, { worker: null, ...creationProblem }]
}
