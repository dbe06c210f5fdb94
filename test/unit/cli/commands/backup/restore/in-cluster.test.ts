// The pods of a restore as kdr starts and removes them: nothing is left behind, and a damaged backup does not pass.
import { expect, it } from 'vitest'
import { ProcessLife } from '../../../../../../src/adapters/simulated/clock.ts'
import { createSimLock, SimLockTable } from '../../../../../../src/adapters/simulated/run-store.ts'
import { RestorePods } from '../../../../../../src/cli/commands/backup/restore/in-cluster.ts'
import type { Invocation } from '../../../../../../src/cli/invocation.ts'
import { CoordinatorLock } from '../../../../../../src/cli/jobs/follow-job.ts'
import type { KdrPodSettings } from '../../../../../../src/cli/jobs/job-spec.ts'
import { createJobSupervisor } from '../../../../../../src/cli/jobs/supervisor.ts'
import { KdrError } from '../../../../../../src/errors.ts'
import { spellCommands } from '../../../../../../src/model/advice.ts'
import type { JobRunner, JobState } from '../../../../../../src/ports/workers.ts'
import { NO_ABORT } from '../../../../../helpers/no-abort.ts'

const BACKUP = 'full_backup_20261123_031500'
const RUN = '20261124-031500-restore-backup-a1b2c3'
const silent = new KdrError('the API server does not answer', { code: 'kubernetes-unreachable' })
const invocation = { interruption: { signal: NO_ABORT } } as unknown as Invocation

/** Pods that say these lines. */
const setUpPods = (
  lines: readonly object[],
  more: Partial<JobRunner> = {},
  guard: (jobs: JobRunner) => JobRunner = (jobs) => jobs,
) => {
  const jobStates = new Map<string, JobState>()
  const created: string[] = []
  const notes: string[] = []
  const jobs = {
    state: async (job: string) => jobStates.get(job) ?? null,
    list: async () => [],
    start: async ({ metadata: { name } }: { readonly metadata: { readonly name: string } }) => {
      created.push(name)
      jobStates.set(name, 'at-work')
    },
    remove: async (job: string) => void jobStates.delete(job),
    follow: async (_: string, tell: Parameters<JobRunner['follow']>[1]) => {
      for (const line of lines) tell({ type: 'line', worker: 1, text: JSON.stringify(line) })
      return { complete: true, why: null }
    },
    commands: { list: '', remove: (job: string) => `kubectl delete job ${job}` },
    ...more,
  } as unknown as JobRunner
  const setting = {
    namespace: 'kafka',
    config: { options: [], variables: [], settings: {} },
    folder: null,
    policy: { user: null, cpuLimit: null, joinsMesh: false },
  } as unknown as KdrPodSettings
  const supervisor = createJobSupervisor(
    guard(jobs),
    setting,
    { user: 'ada', host: 'here' },
    (text) => void notes.push(spellCommands(text)),
  )
  return {
    jobStates,
    created,
    notes,
    loaders: new RestorePods({ jobs: supervisor, backup: BACKUP, workers: 1 }),
  }
}

it('kdr starts no restore pods if the pods that first verify the backup find damage', async () => {
  const problems = [{ what: 'wrong digest', where: BACKUP }]
  const { loaders, jobStates, created } = setUpPods([
    { schema: 'kdr/backup-verification/1', outcome: 'corrupt', problems },
  ])
  await expect(loaders.start(RUN, () => {}, NO_ABORT, true)).rejects.toMatchObject({ code: 'archive-corrupt' })
  expect([...jobStates]).toEqual([])
  // A kdr that follows such a Job removes it at its end, and would take it from the restore.
  expect(created).toEqual([expect.not.stringMatching(/^kdr-backup-verify-/)])
})

it('kdr removes a restore Job that Kubernetes has created even though the request to create it got no answer', async () => {
  const jobNames: string[] = []
  const start: JobRunner['start'] = async (manifest) => {
    jobNames.push((manifest as { readonly metadata: { readonly name: string } }).metadata.name)
    throw silent
  }
  const { loaders } = setUpPods([], {
    start,
    remove: async (job) => void jobNames.splice(jobNames.indexOf(job), 1),
  })
  await expect(loaders.start(RUN, () => {}, NO_ABORT)).rejects.toBe(silent)
  expect(jobNames).toEqual([])
})

it('kdr starts restore pods even if it cannot list the Jobs that other machines have started', async () => {
  const { loaders, notes } = setUpPods([{ schema: 'kdr/restore-shard/1' }], {
    list: () => Promise.reject(silent),
  })
  await loaders.start(RUN, () => {}, NO_ABORT)
  expect(loaders.done()).toBe(true)
  expect(notes).toEqual([expect.stringContaining('the API server does not answer')])
})

it('removes a restore Job that finished while no kdr process was coordinating it', async () => {
  const { loaders, jobStates } = setUpPods([{ schema: 'kdr/restore-shard/1' }])
  await loaders.start(RUN, () => {}, NO_ABORT)
  for (const job of jobStates.keys()) jobStates.set(job, 'complete')
  const later = setUpPods([], {
    state: async (job) => jobStates.get(job) ?? null,
    remove: async (job) => void jobStates.delete(job),
  }).loaders
  expect(await later.finished(RUN, NO_ABORT)).toBe(true)
  await later.end(invocation)
  expect([...jobStates]).toEqual([])
})

/**
 * A kdr that leads the run, and another one that can take it over. `seen` is called before kdr sees who has the lock.
 */
const startAsCoordinator = async (seen = () => {}) => {
  const table = new SimLockTable()
  const target = { platform: 'kubernetes', cluster: 'prod', identity: 'prod' } as const
  const lock = createSimLock(table, new ProcessLife(1), () => 0)
  const inspect: typeof lock.inspect = async (of) => {
    seen()
    return lock.inspect(of)
  }
  const lead = new CoordinatorLock({ ...lock, inspect })
  const held = await lead.acquire(target, RUN, null)
  const takeOver = () => createSimLock(table, new ProcessLife(2), () => 0).acquire(target, RUN, RUN)
  const all = setUpPods([{ type: 'restore.worker' }], {}, (jobs) => lead.guard(jobs))
  await all.loaders.start(RUN, () => {}, NO_ABORT)
  return { ...all, held, takeOver }
}

it('kdr still removes its own restore Job at the end if it has already released the cluster lock', async () => {
  const { loaders, jobStates, held } = await startAsCoordinator()
  await held.release()
  await loaders.end(invocation)
  expect([...jobStates]).toEqual([])
})

it('kdr does not remove the restore Job if another kdr process has taken over the run, even if that process has stopped since', async () => {
  const { loaders, jobStates, notes, held, takeOver } = await startAsCoordinator()
  const other = await takeOver()
  await held.release()
  await other.release()
  await loaders.end(invocation)
  expect([...jobStates.keys()]).toEqual(['kdr-restore-load-a1b2c3'])
  expect(notes).toEqual([`Job kdr-restore-load-a1b2c3 stays: this kdr no longer leads run ${RUN}`])
})

it('kdr does not remove the restore Job if another kdr process has resumed the run after the cluster lock was released', async () => {
  const { loaders, jobStates, notes, held, takeOver } = await startAsCoordinator()
  await held.release()
  await takeOver()
  await loaders.end(invocation)
  expect([...jobStates.keys()]).toEqual(['kdr-restore-load-a1b2c3'])
  expect(notes).toEqual([`Job kdr-restore-load-a1b2c3 stays: simulated@simulated leads run ${RUN} now`])
})

it('kdr does not remove the restore Job, and prints the command that does, if it cannot read who holds the cluster lock', async () => {
  let silence = false
  const { loaders, jobStates, notes, held } = await startAsCoordinator(() => {
    if (silence) throw silent
  })
  silence = true
  await held.release()
  silence = false
  await loaders.end(invocation)
  expect([...jobStates.keys()]).toEqual(['kdr-restore-load-a1b2c3'])
  expect(notes).toEqual([
    'kdr could not remove Job kdr-restore-load-a1b2c3: the API server does not answer; remove it: kubectl delete job kdr-restore-load-a1b2c3',
  ])
})

it('starts a new restore Job, and says so, if the Job of a killed kdr process has failed', async () => {
  const { loaders, jobStates, created, notes } = setUpPods([{ type: 'restore.worker' }])
  jobStates.set('kdr-restore-load-a1b2c3', 'failed')
  await loaders.start(RUN, () => {}, NO_ABORT)
  expect(created).toEqual(['kdr-restore-load-a1b2c3'])
  expect(notes).toEqual(['the pods of Job kdr-restore-load-a1b2c3 have ended; kdr starts new ones'])
})

it('starts a new restore Job if the Job of a killed kdr process fails while kdr attaches to it', async () => {
  const unled = { schema: 'kdr/error/1', code: 'run-unled', message: 'no kdr has led it for 10 min', exitCode: 8 }
  let tries = 0
  const follow: JobRunner['follow'] = async (_, tell) => {
    tries += 1
    tell({ type: 'line', worker: 1, text: JSON.stringify(tries === 1 ? unled : { schema: 'kdr/restore-shard/1' }) })
    return tries === 1 ? { complete: false, why: 'PodFailurePolicy' } : { complete: true, why: null }
  }
  const { loaders, jobStates, created, notes } = setUpPods([], { follow })
  jobStates.set('kdr-restore-load-a1b2c3', 'at-work')
  await loaders.start(RUN, () => {}, NO_ABORT)
  expect(loaders.done()).toBe(true)
  expect(created).toEqual(['kdr-restore-load-a1b2c3'])
  expect(notes).toEqual(['no kdr has led it for 10 min, so its pods have ended; kdr starts new ones'])
})

it('removes a restore Job that is still running when the restore ends', async () => {
  const { loaders, jobStates } = setUpPods([])
  jobStates.set('kdr-restore-load-a1b2c3', 'at-work')
  expect(await loaders.finished(RUN, NO_ABORT)).toBe(false)
  await loaders.end(invocation)
  expect([...jobStates]).toEqual([])
})

it('attaches to running restore pods whose logs have lost their first lines', async () => {
  const follow: JobRunner['follow'] = async (_, tell) => {
    tell({ type: 'line', worker: 1, text: JSON.stringify({ type: 'restore.progress', done: 5 }) })
    return new Promise(() => {})
  }
  const { loaders } = setUpPods([], { follow, state: async () => 'at-work' })
  await loaders.start(RUN, () => {}, AbortSignal.timeout(1000))
  expect(loaders.done()).toBe(false)
})

it('treats the restore pods as unfinished if the state of their Job cannot be read', async () => {
  const { loaders } = setUpPods([], { state: () => Promise.reject(silent) })
  expect(await loaders.finished(RUN, NO_ABORT)).toBe(false)
})
