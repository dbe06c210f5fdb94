// Runs jobs in worker threads, which start when they are needed. The caller does a job itself if it gets no thread, or
// if its thread dies.
import { existsSync, readFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import path from 'node:path'
import type { Worker } from 'node:worker_threads'
import { errorMessage } from '../../errors.ts'
import { trackThreadWork } from '../../model/thread-work.ts'

/** The files with a container's quota of processor time and its period, for cgroup v2 and v1. */
const QUOTA_FILES = [['cpu.max'], ['cpu/cpu.cfs_quota_us', 'cpu/cpu.cfs_period_us']]

/** Counts the cores that this process can keep busy. Node knows a container's limit only since 22.12. */
export const countUsableCores = (cgroup = '/sys/fs/cgroup', cores = availableParallelism()): number => {
  try {
    const files = QUOTA_FILES.map((names) => names.map((name) => path.join(cgroup, name)))
    const texts = files.find((all) => all.every(existsSync))?.map((file) => readFileSync(file, 'utf8')) ?? []
    const [quota = 0, period = 0] = texts.join(' ').split(/\s+/).map(Number)
    // Without a limit, the quota is `max` or -1.
    return quota > 0 && period > 0 ? Math.min(cores, Math.ceil(quota / period)) : cores
  } catch {
    return cores
  }
}

export interface PoolThread {
  /** Returns the answer to a job. `moved` is memory that the job takes along. Rejects if the thread dies. */
  run<Result>(job: unknown, moved?: readonly ArrayBuffer[]): Promise<Result>
  /** The waiting jobs, in the order in which the thread answers. */
  readonly jobs: readonly unknown[]
}

let reportThreadFailure: (text: string) => void = () => {}

/** Sets the function that tells the operator of a failed thread, once for each pool. */
export const onThreadFailure = (report: typeof reportThreadFailure): void => {
  reportThreadFailure = report
}

export class ThreadPool {
  readonly #createWorker: () => Worker
  readonly #threads: PoolThread[] = []
  /** Becomes false once a thread has died or could not start. */
  #isUsable = true

  constructor(createWorker: () => Worker) {
    this.#createWorker = createWorker
  }

  /**
   * Chooses an idle thread, else starts a new one up to the limit, else takes the one with the fewest jobs. Returns
   * null if the main thread should do the job.
   */
  choose(maxThreads: number): PoolThread | null {
    if (!this.#isUsable) return null
    const [leastBusy = null] = this.#threads.toSorted((one, other) => one.jobs.length - other.jobs.length)
    if (leastBusy?.jobs.length === 0 || this.#threads.length >= maxThreads) return leastBusy
    try {
      return this.#start()
    } catch (error) {
      this.#giveUp(error)
      return null
    }
  }

  #giveUp(cause: unknown): void {
    if (this.#isUsable)
      reportThreadFailure(
        `a worker thread has failed, so kdr continues more slowly in its main thread: ${errorMessage(cause)}`,
      )
    this.#isUsable = false
  }

  #start(): PoolThread {
    const worker = this.#createWorker()
    const jobs: { resolve(result: unknown): void; reject(error: unknown): void }[] = []

    const retire = (cause: unknown): void => {
      this.#giveUp(cause)
      for (const job of jobs.splice(0)) job.reject(new Error('a worker thread of kdr has died', { cause }))
    }

    worker.on('error', retire).on('exit', (code) => retire(new Error(`it ended with code ${code}`)))
    worker.on('message', (result: unknown) => {
      jobs.shift()?.resolve(result)
      // An idle thread does not keep the process alive.
      if (jobs.length === 0) worker.unref()
    })
    worker.unref()

    const thread: PoolThread = {
      jobs,
      run: (job, moved) =>
        trackThreadWork(
          new Promise((resolve, reject) => {
            worker.postMessage(job, moved)
            worker.ref()
            jobs.push({ resolve, reject })
          }),
        ),
    }
    this.#threads.push(thread)
    return thread
  }
}
