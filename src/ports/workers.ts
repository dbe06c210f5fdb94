// Defines the interfaces for running kdr itself inside Kubernetes, as the workers of one Indexed Job. The data of a
// backup or restore then does not pass through the user's machine.
import type { PlatformPermission } from './platform.ts'

/** The name of kdr's container in every pod that it creates. Admission policies may add other containers. */
export const KDR_CONTAINER_NAME = 'kdr'

/** Asks Istio, Linkerd, Kuma and Consul to add no sidecar: a Job with a classic sidecar never ends. */
export const NO_SIDECAR_METADATA = {
  labels: { 'sidecar.istio.io/inject': 'false', 'kuma.io/sidecar-injection': 'disabled' },
  annotations: {
    'sidecar.istio.io/inject': 'false',
    'linkerd.io/inject': 'disabled',
    'consul.hashicorp.com/connect-inject': 'false',
  },
}

/** What a namespace demands of pods. A field is also false if kdr lacks the permission to find out. */
export interface NamespacePolicy {
  /** OpenShift accepts only the user ids of the namespace. */
  readonly assignsUsers: boolean
  /** A quota counts CPU limits, and no LimitRange sets one. */
  readonly needsCpuLimit: boolean
  /** The brokers have the sidecar of a service mesh, which may admit only its own members. */
  readonly hasMesh: boolean
}

/** What `follow` reports. Workers count from 1. */
export type WorkerEvent =
  /** A line of a worker's log, each once and in order. */
  | { readonly type: 'line'; readonly worker: number; readonly text: string }
  /** What Kubernetes does with the workers, as text: one is not scheduled yet, or was killed and starts again. */
  | { readonly type: 'note'; readonly text: string }

export interface JobResult {
  readonly complete: boolean
  /** Why the Job failed, as Kubernetes says it; null if it is complete. */
  readonly why: string | null
}

export type JobState = 'at-work' | 'complete' | 'failed'

interface RunningJob {
  readonly job: string
  /** `ada@laptop`; null: unknown. */
  readonly by: string | null
}

export interface JobRunner {
  /** What this principal needs to start, follow and remove Jobs. */
  permissions(signal: AbortSignal): Promise<readonly PlatformPermission[]>
  /** Throws if the API server does not answer. */
  policy(signal: AbortSignal): Promise<NamespacePolicy>
  /** Access modes of a volume claim, as `ReadWriteMany`; null: there is no such claim. */
  claimModes(claim: string, signal: AbortSignal): Promise<readonly string[] | null>
  /** Returns the state of a Job, or null if there is no such Job. */
  state(job: string, signal: AbortSignal): Promise<JobState | null>
  /** The running Jobs of kdr in this namespace, from any machine. */
  list(signal: AbortSignal): Promise<readonly RunningJob[]>
  /** Creates the Job of this manifest. Throws what the API refuses. */
  start(manifest: Readonly<Record<string, unknown>>, signal: AbortSignal): Promise<void>
  /**
   * Follows a Job, and resolves when it has ended and `onEvent` has had every line of its logs. A second call gets the
   * lines again. It throws:
   * - as soon as it is clear that the Job cannot begin (all exit 5): `image-missing`, `secret-missing`,
   *   `account-missing`, `start-failed`, `pods-refused`, `quota-exceeded` or `no-room`
   * - `job-gone` if someone else has deleted the Job
   * - `outcome-unknown` if the API server does not answer for long, in which case the Job keeps running
   */
  follow(job: string, onEvent: (event: WorkerEvent) => void, signal: AbortSignal): Promise<JobResult>
  /** Resolves when the Job and its pods are gone; a missing Job is no error. Throws `not-removed`. */
  remove(job: string, signal: AbortSignal): Promise<void>
  /** The equivalent commands for an operator. */
  readonly commands: { readonly list: string; remove(job: string): string; logs(job: string): string }
  close(): void
}

// Pods that load the records of a restore. The kdr that coordinates the restore runs elsewhere and loads none.

export interface RestoreWorkerPods {
  /** How many pods share the records. */
  readonly workers: number
  readonly namespace: string
  /** The command that lists them. */
  readonly command: string
  /**
   * Starts the pods of this run, unless they already run. With `verifies`, pods first read the whole backup. Resolves
   * when the pods wait for records to load, or already load them. Throws `archive-corrupt`, and the reason why pods
   * cannot start: then no pod is left.
   */
  start(run: string, onProgress: (detail: string) => void, signal: AbortSignal, verifies?: boolean): Promise<void>
  /**
   * Whether every pod has loaded its share and compared it with the backup. Throws the error with which they have
   * failed.
   */
  done(): boolean
  /** Like `done`, also for pods that finished while no kdr coordinated them. */
  finished(run: string, signal: AbortSignal): Promise<boolean>
}

// Identifies processes of kdr on any machine, so that a worker can tell whether another one still runs.

export interface ProcessIdentity {
  readonly user: string
  readonly host: string
  /**
   * The id of the machine. Host names are not enough to tell machines apart, because they repeat (`localhost`,
   * containers).
   */
  readonly machine: string
  /** The pid namespace of the process. */
  readonly namespace: string
  /** The id of the machine's current boot. */
  readonly boot: string
  readonly pid: number
  readonly processStart: string
}

export interface ProcessLiveness {
  readonly own: ProcessIdentity
  /**
   * Tells whether it is proven that a process has ended. That can be proven only on the same machine and in the same
   * pid namespace. A process from before a reboot counts as ended.
   */
  isGone(process: ProcessIdentity): boolean
  /**
   * Whether Kubernetes started this process to replace the given one. That proves that the given one has ended. It is
   * omitted on a platform that replaces no processes.
   */
  readonly replaces?: (process: ProcessIdentity) => boolean
}
