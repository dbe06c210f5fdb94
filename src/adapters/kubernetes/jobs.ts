// Starts, follows and removes the Kubernetes Jobs in which kdr runs itself inside the cluster (`--in-cluster`). Each
// pod of such a Job is called a worker.
import type { CoreV1Event, V1Job, V1Pod } from '@kubernetes/client-node'
import { errorMessage, hasCode, KdrError } from '../../errors.ts'
import { advise, shellLine } from '../../model/advice.ts'
import { poll } from '../../ports/retry.ts'
import {
  type JobResult,
  type JobRunner,
  type JobState,
  KDR_CONTAINER_NAME,
  type NamespacePolicy,
  type WorkerEvent,
} from '../../ports/workers.ts'
import { formatDuration, type Millis, minutes, seconds } from '../../units.ts'
import { systemClock } from '../system/clock.ts'
import { isKubeUnauthorized, KDR_FIELD_MANAGER, type KubeClient, openKubeClient } from './client.ts'
import {
  describeWorkerFailure,
  findEndBehindSidecars,
  findWorkerStartProblems,
  getPodWorkerNumber,
  hasWorkerRun,
  JOB_NAME_LABEL,
  STARTED_BY_ANNOTATION,
  type WorkerStartProblem,
} from './job-pods.ts'
import { createKubectlFormatter, type KubectlFormatter, toCommandTarget } from './kubectl-commands.ts'
import { nullIfNotFound } from './objects.ts'
import type { KubernetesSettings } from './open-kubernetes.ts'
import { checkKubePermissions } from './permissions.ts'
import { getPodName, hasPodEnded } from './read/pods.ts'
import { getRolesOfPod, parseRoleSelectors } from './read/roster.ts'
import { getEventTime } from './read/snapshot.ts'
import { getResource, listResources, requestPodLog } from './resources.ts'
import { isTransientKubeError, kubeOutcomeUnknownError, retryKubeRequest, withRequestTimeout } from './retry.ts'

/**
 * Each request for a log reaches this far back into the previous one, because the kubelet counts whole seconds and may
 * answer late.
 */
const LOG_OVERLAP_MS: Millis = 3000

interface PodLogCursor {
  /**
   * The timestamp of the last returned line, as the kubelet writes it. Its length never varies, so these texts compare
   * like times.
   */
  stamp: string
  /** How many lines have exactly that timestamp. */
  same: number
  /** When kdr last requested the log. */
  at: Millis
  /** True if the pod had already ended at that request, so that no further lines can come. */
  complete: boolean
}

/** Returns the lines of a timestamped log that come after the cursor, and advances the cursor. */
export const takeNewLogLines = (text: string, cursor: Pick<PodLogCursor, 'stamp' | 'same'>): readonly string[] => {
  const lines = text.split('\n').filter((line) => line !== '')
  let skipped = 0
  const { stamp: lastStamp, same: alreadyReturned } = cursor

  return lines.flatMap((line) => {
    const stampEnd = line.indexOf(' ')
    const [stamp, content] = [line.slice(0, stampEnd), line.slice(stampEnd + 1)]
    if (stamp < lastStamp) return []
    if (stamp === lastStamp && skipped < alreadyReturned) {
      skipped += 1
      return []
    }
    cursor.same = stamp === cursor.stamp ? cursor.same + 1 : 1
    cursor.stamp = stamp
    return [content]
  })
}

type PodLogTail = (pod: V1Pod, signal: AbortSignal) => Promise<readonly string[]>

/**
 * Returns a function that polls a worker's log, and returns only its new lines. It returns none for a pod that has not
 * run, or whose log the kubelet no longer has.
 */
const openLogTail = (client: KubeClient): PodLogTail => {
  const cursors = new Map<string, PodLogCursor>()
  return async (pod, signal) => {
    const name = getPodName(pod)
    const lastCursor = cursors.get(name)
    if (!hasWorkerRun(pod) || lastCursor?.complete === true) return []
    const now = performance.now()
    const bounds =
      lastCursor === undefined ? {} : { sinceSeconds: Math.ceil((now - lastCursor.at + LOG_OVERLAP_MS) / 1000) }
    try {
      const text = await requestPodLog(
        client,
        { name, container: KDR_CONTAINER_NAME, timestamps: true, ...bounds },
        signal,
      )
      const cursor: PodLogCursor = { stamp: '', same: 0, ...lastCursor, at: now, complete: hasPodEnded(pod) }
      const lines = takeNewLogLines(text ?? '', cursor)
      cursors.set(name, cursor)
      return lines
    } catch (error) {
      if (hasCode(error, 'not-found', 'invalid')) return []
      if (/is waiting to start|unable to retrieve container logs/.test(String(error))) return []
      throw error
    }
  }
}

// Follows a Job to its end: the logs of its workers, what Kubernetes does with them, and whether they start at all.

const FOLLOW_INTERVAL_MS: Millis = seconds(1)
/** Each poll reads the logs of all workers, so many workers are polled less often. */
const EXTRA_MS_PER_WORKER: Millis = 30
/** A problem that lasts this long is not transient. */
const PROBLEM_GRACE_MS: Millis = seconds(12)
const UNREACHABLE_TIMEOUT_MS: Millis = minutes(10)

interface KubeJobSnapshot {
  readonly job: V1Job
  readonly pods: readonly V1Pod[]
  readonly events: readonly CoreV1Event[]
}

const getJobEnd = ({ status }: V1Job): JobResult | null => {
  const condition = status?.conditions?.find(
    (each) => (each.type === 'Complete' || each.type === 'Failed') && each.status === 'True',
  )
  if (condition === undefined) return null
  return condition.type === 'Complete'
    ? { complete: true, why: null }
    : { complete: false, why: condition.message ?? condition.reason ?? 'no reason given' }
}

/**
 * Reads the Job, its pods and, while workers are starting, their events. The Job comes first: if it has ended, the logs
 * that are read afterwards are complete.
 */
const readJobSnapshot = async (client: KubeClient, name: string, signal: AbortSignal): Promise<KubeJobSnapshot> => {
  const job = await getResource(client, 'jobs.batch', name, signal)
  const pods = await listResources(client, 'pods', signal, { labelSelector: `${JOB_NAME_LABEL}=${name}` })
  const starting = pods.filter((pod) => !hasWorkerRun(pod) && !hasPodEnded(pod)).length
  if (starting === 0 && pods.length >= (job.spec?.completions ?? 1)) return { job, pods, events: [] }
  const events = await listResources(client, 'events', signal)
  const jobEvents = events.filter(
    ({ involvedObject }) => involvedObject.name === name || involvedObject.name?.startsWith(`${name}-`) === true,
  )
  return { job, pods, events: jobEvents.sort((one, other) => getEventTime(one) - getEventTime(other)) }
}

/** The state that `followKubeJob` keeps from one poll to the next. */
export class KubeJobFollower {
  readonly #name: string
  readonly #report: (event: WorkerEvent) => void
  readonly #tail: PodLogTail
  readonly #kubectl: KubectlFormatter
  /** When each problem was first seen. */
  readonly #firstSeenAt = new Map<string, Millis>()
  /** The keys of the notes that the user has already got. Each note is reported only once. */
  readonly #reported = new Set<string>()
  /** The numbers of the workers that are running or have run. */
  readonly #ran = new Set<number | null>()
  /** Since when kdr cannot read the log of a worker. */
  readonly #unreadableSince = new Map<number | null, Millis>()

  constructor(client: KubeClient, kubectl: KubectlFormatter, name: string, report: (event: WorkerEvent) => void) {
    this.#name = name
    this.#report = report
    this.#tail = openLogTail(client)
    this.#kubectl = kubectl
  }

  #note(key: string, text: string): void {
    if (this.#reported.has(key)) return
    this.#reported.add(key)
    this.#report({ type: 'note', text })
  }

  /**
   * Handles a worker that cannot start. If no worker has run yet, a lasting problem throws. Later it is only reported,
   * so that hours of work are not lost.
   */
  #checkProblem(problem: WorkerStartProblem): void {
    const { worker, code, message, hint } = problem
    const key = `${worker} ${code}`
    const since = this.#firstSeenAt.get(key) ?? performance.now()
    this.#firstSeenAt.set(key, since)
    if (performance.now() - since < PROBLEM_GRACE_MS) return
    if (this.#ran.size === 0) throw new KdrError(message, { code, exit: 'refused', hint })
    this.#note(key, `${worker === null ? 'some workers wait' : `worker ${worker} waits`}: ${message}`)
  }

  /**
   * Handles a log that cannot be read, as happens when its Kubernetes node is down. It reports a lasting failure, and
   * throws if the Job has `ended` and the log stays unreadable.
   */
  #checkLogFailure(worker: number | null, error: unknown, ended: boolean): void {
    if (!isTransientKubeError(error)) throw error
    const since = this.#unreadableSince.get(worker) ?? performance.now()
    this.#unreadableSince.set(worker, since)
    const silentMs = performance.now() - since
    const text = `kdr cannot read the log of worker ${worker ?? 1}: ${errorMessage(error)}`
    if (silentMs >= PROBLEM_GRACE_MS) this.#note(`log ${worker}`, `${text}; its Kubernetes node may be down`)
    if (!ended || silentMs <= UNREACHABLE_TIMEOUT_MS) return
    throw kubeOutcomeUnknownError(
      `Job ${this.#name} has ended, but ${text}`,
      this.#kubectl(`get pods -l ${JOB_NAME_LABEL}=${this.#name} -o wide`),
      error,
    )
  }

  /** Reports new log lines and problems. Returns the Job's result, or null while it is still running. */
  async update({ job, pods, events }: KubeJobSnapshot, signal: AbortSignal): Promise<JobResult | null> {
    const logs = await Promise.allSettled(pods.map((pod) => this.#tail(pod, signal)))
    for (const [index, pod] of pods.entries()) {
      const worker = getPodWorkerNumber(pod)
      if (hasWorkerRun(pod)) this.#ran.add(worker)
      const log = logs[index]
      if (log?.status === 'fulfilled')
        for (const text of log.value) this.#report({ type: 'line', worker: worker ?? 1, text })
    }

    const end = getJobEnd(job) ?? findEndBehindSidecars(pods, job.spec?.completions ?? 1)
    // This may throw, so it comes after the lines of the other logs were reported.
    for (const [index, pod] of pods.entries()) {
      const log = logs[index]
      if (log?.status === 'rejected') this.#checkLogFailure(getPodWorkerNumber(pod), log.reason, end !== null)
      else this.#unreadableSince.delete(getPodWorkerNumber(pod))
    }

    // The result may be in a log that kdr has yet to read.
    if (end !== null) return logs.some(({ status }) => status === 'rejected') ? null : end

    for (const pod of pods) {
      const failure = hasWorkerRun(pod) ? describeWorkerFailure(pod) : null
      if (failure !== null)
        this.#note(
          getPodName(pod),
          `worker ${getPodWorkerNumber(pod)} ended before its work was done (${failure}); Kubernetes starts it again`,
        )
    }

    const workers = job.spec?.completions ?? 1
    const problems = findWorkerStartProblems({ job: this.#name, pods, events, workers, kubectl: this.#kubectl })
    const currentKeys = new Set(problems.map(({ worker, code }) => `${worker} ${code}`))
    // A problem that has gone away must last the whole grace period again if it comes back.
    for (const key of this.#firstSeenAt.keys()) if (!currentKeys.has(key)) this.#firstSeenAt.delete(key)

    for (const problem of problems) this.#checkProblem(problem)
    return null
  }
}

const jobGoneError = (name: string): KdrError =>
  new KdrError(`Job ${name} is gone: another kdr that followed it has its result, or someone has deleted it`, {
    code: 'job-gone',
    hint: 'if no other kdr has its result, start it again',
  })

/** Follows a Job until it ends, and reports the output of its workers. This implements `JobRunner.follow`. */
const followKubeJob = async (
  client: KubeClient,
  kubectl: KubectlFormatter,
  name: string,
  report: (event: WorkerEvent) => void,
  signal: AbortSignal,
): Promise<JobResult> => {
  const follower = new KubeJobFollower(client, kubectl, name, report)
  let lastResponseAt = performance.now()
  let workers = 1

  const update = async (): Promise<JobResult | null> => {
    // The number of workers sets the time until the next poll. If this poll fails, the next one comes soon.
    workers = 1
    try {
      const timeout = withRequestTimeout(signal)
      const snapshot = await readJobSnapshot(client, name, timeout)
      workers = snapshot.pods.length
      const end = await follower.update(snapshot, timeout)
      lastResponseAt = performance.now()
      return end
    } catch (error) {
      signal.throwIfAborted()
      if (hasCode(error, 'not-found')) throw jobGoneError(name)
      if (!isTransientKubeError(error)) throw error
      const silentMs = performance.now() - lastResponseAt
      if (silentMs <= UNREACHABLE_TIMEOUT_MS) return null
      const message =
        `the API server has not answered for ${formatDuration(silentMs)}: ${errorMessage(error)}; ` +
        `Job ${name} continues without kdr`
      throw kubeOutcomeUnknownError(message, kubectl(`get job ${name}`), error)
    }
  }

  const every = () => FOLLOW_INTERVAL_MS + EXTRA_MS_PER_WORKER * workers
  return (await poll(systemClock, update, { until: (end) => end !== null, every, signal })) as JobResult
}

const DELETE_POLL_INTERVAL_MS: Millis = 500
/** The timeout for deleting a Job. Its workers first finish writing to the backup store, for which they get 30 s. */
const JOB_DELETE_TIMEOUT_MS: Millis = 90_000

const deleteJobAndWait = async (
  client: KubeClient,
  kubectl: KubectlFormatter,
  name: string,
  signal: AbortSignal,
): Promise<void> => {
  const { batch, call, namespace } = client
  const deadline = AbortSignal.any([signal, systemClock.deadline(JOB_DELETE_TIMEOUT_MS)])
  try {
    await retryKubeRequest(deadline, (timeout) =>
      call(timeout, { verb: 'delete', resource: 'jobs.batch', name }, (options) =>
        batch.deleteNamespacedJob({ name, namespace, propagationPolicy: 'Foreground' }, options),
      ),
    )
    const readJob = () =>
      retryKubeRequest(deadline, (timeout) => nullIfNotFound(getResource(client, 'jobs.batch', name, timeout)))
    await poll(systemClock, readJob, { until: (job) => job === null, every: DELETE_POLL_INTERVAL_MS, signal: deadline })
  } catch (error) {
    if (hasCode(error, 'not-found')) return
    signal.throwIfAborted()
    if (!deadline.aborted) throw error
    throw new KdrError(`Job ${name} still has pods ${formatDuration(JOB_DELETE_TIMEOUT_MS)} after kdr deleted it`, {
      code: 'not-removed',
      hint: advise`${shellLine(kubectl('get pods'))} shows them; delete one with --force only if its Kubernetes node is gone for good`,
      cause: error,
    })
  }
}

const getJobState = (job: V1Job): JobState => {
  const end = getJobEnd(job)
  if (end === null) return 'at-work'
  return end.complete ? 'complete' : 'failed'
}

const MESH_CONTAINER_NAMES = ['istio-proxy', 'linkerd-proxy']

/**
 * Returns a `catch` handler that gives `fallback` if kdr lacks a permission. An expired login has the same error code,
 * but is thrown, because it must not look like a namespace without policies.
 */
const ifDenied =
  <T>(fallback: T) =>
  (error: unknown): T => {
    if (!hasCode(error, 'forbidden') || isKubeUnauthorized(error)) throw error
    return fallback
  }

/** Reads what the namespace demands of a worker's pod, and whether the brokers are in a service mesh. */
const readNamespacePolicy = async (
  client: KubeClient,
  { selectors }: KubernetesSettings,
  signal: AbortSignal,
): Promise<NamespacePolicy> => {
  const { core, call, namespace: name } = client
  const [namespace, quotas, ranges, pods] = await Promise.all([
    call(signal, { verb: 'get', resource: 'namespaces', name }, (options) =>
      core.readNamespace({ name }, options),
    ).catch(ifDenied(null)),
    listResources(client, 'resourcequotas', signal).catch(ifDenied([])),
    listResources(client, 'limitranges', signal).catch(ifDenied([])),
    listResources(client, 'pods', signal).catch(ifDenied([])),
  ])
  const roleSelectors = parseRoleSelectors(selectors)
  const containers = pods
    .filter((pod) => getRolesOfPod(pod, roleSelectors).includes('broker'))
    .flatMap(({ spec }) => [...(spec?.containers ?? []), ...(spec?.initContainers ?? [])])
  const hasDefaultCpuLimit = ranges.some(({ spec }) =>
    spec?.limits.some((limit) => limit._default?.['cpu'] !== undefined),
  )

  return {
    assignsUsers: namespace?.metadata?.annotations?.['openshift.io/sa.scc.uid-range'] !== undefined,
    needsCpuLimit: !hasDefaultCpuLimit && quotas.some(({ spec }) => spec?.hard?.['limits.cpu'] !== undefined),
    hasMesh: containers.some((container) => MESH_CONTAINER_NAMES.includes(container.name)),
  }
}

/** Creates the runner for Jobs, without connecting yet. Throws the errors of `openKubeClient`. */
export const openKubernetesJobs = (settings: KubernetesSettings): JobRunner => {
  const client = openKubeClient(settings)
  const { batch, call, namespace } = client
  const kubectl = createKubectlFormatter(toCommandTarget(client))

  return {
    permissions: (signal) => checkKubePermissions(client, 'workers', signal),
    policy: (signal) => readNamespacePolicy(client, settings, signal),
    claimModes: async (claim, signal) => {
      const claims = await listResources(client, 'persistentvolumeclaims', signal)
      const claimObject = claims.find(({ metadata }) => metadata?.name === claim)
      return claimObject === undefined ? null : (claimObject.spec?.accessModes ?? [])
    },
    state: (name, signal) => nullIfNotFound(getResource(client, 'jobs.batch', name, signal).then(getJobState)),
    list: async (signal) => {
      const jobs = await listResources(client, 'jobs.batch', signal, { labelSelector: JOB_NAME_LABEL })
      return jobs
        .filter((job) => getJobState(job) === 'at-work')
        .map(({ metadata }) => ({
          job: metadata?.name ?? '',
          by: metadata?.annotations?.[STARTED_BY_ANNOTATION] ?? null,
        }))
    },
    start: async (manifest, signal) => {
      const body = manifest as unknown as V1Job
      const action = { verb: 'create', resource: 'jobs.batch', name: body.metadata?.name ?? '' }
      await call(signal, action, (options) =>
        batch.createNamespacedJob({ namespace, body, fieldManager: KDR_FIELD_MANAGER }, options),
      )
    },
    follow: (job, report, signal) => followKubeJob(client, kubectl, job, report, signal),
    remove: (job, signal) => deleteJobAndWait(client, kubectl, job, signal),
    commands: {
      list: kubectl(`get jobs,pods -l ${JOB_NAME_LABEL}`),
      remove: (job) => kubectl(`delete job ${job}`),
      logs: (job) => kubectl(`logs -l kdr.dev/job=${job} -c ${KDR_CONTAINER_NAME} --prefix -f --max-log-requests 100`),
    },
    close: () => client.close(),
  }
}
