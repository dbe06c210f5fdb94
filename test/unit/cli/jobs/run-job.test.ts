// What kdr takes for the end of a Job: it removes the Job then, and with it the work of hours.
import { expect, it } from 'vitest'
import { run } from '../../../../src/cli/commands/runs/resume.ts'
import type { Invocation } from '../../../../src/cli/invocation.ts'
import { followJobToResult, type JobTask } from '../../../../src/cli/jobs/follow-job.ts'
import type { KdrPodSettings } from '../../../../src/cli/jobs/job-spec.ts'
import { listLeftoverJobs, runInClusterJob, startAndFollowJob } from '../../../../src/cli/jobs/run-job.ts'
import { createJobSupervisor } from '../../../../src/cli/jobs/supervisor.ts'
import { openLocalState } from '../../../../src/cli/wiring/world.ts'
import { KdrError } from '../../../../src/errors.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import type { ChosenCluster } from '../../../../src/operations/world.ts'
import type { JobRunner } from '../../../../src/ports/workers.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

const task = { commandPath: ['backup', 'create'], onMessage: () => null, note: () => {} } as unknown as JobTask<string>
const followed = (runner: JobRunner['follow']) =>
  followJobToResult({ follow: runner }, 'job', task, 'kdr … --follow job', NO_ABORT)

it('reports an unknown outcome if the API server stops accepting the credentials while kdr follows a Job', async () => {
  const forbidden = new KdrError('cannot list pods: the API server does not accept the credentials', {
    code: 'forbidden',
  })
  await expect(followed(() => Promise.reject(forbidden))).rejects.toMatchObject({
    code: 'outcome-unknown',
    exit: 'unknown',
    hint: 'kdr … --follow job',
  })
})

it('kdr passes on the original error if its Kubernetes Job cannot be scheduled, or if a worker pod fails', async () => {
  const noRoom = new KdrError('no Kubernetes node is free', { code: 'no-room', exit: 'refused' })
  await expect(followed(() => Promise.reject(noRoom))).rejects.toBe(noRoom)
  const said = JSON.stringify({ schema: 'kdr/error/1', code: 'wrong-key', message: 'wrong key', exitCode: 22 })
  const ended = followed(async (_, tell) => {
    tell({ type: 'line', worker: 2, text: said })
    return { complete: false, why: 'PodFailurePolicy' }
  })
  await expect(ended).rejects.toMatchObject({ code: 'wrong-key', exit: 'wrongKey' })
})

it('--follow refuses a Kubernetes Job that the same kdr command did not start, because kdr deletes a followed Job when it ends', async () => {
  const invocation = { options: { follow: 'nightly-etl' }, interruption: { signal: NO_ABORT } } as unknown as Invocation
  await expect(runInClusterJob(invocation, task)).rejects.toMatchObject({
    exit: 'usage',
    message: 'nightly-etl is not a Job of kdr backup create',
  })
})

it('kdr records a Job in the journal before creating it, so that a later kdr process can report the Job if the first one is killed', async () => {
  const home = createTestFolder('jobs')
  const env = { XDG_STATE_HOME: home }
  const localState = await openLocalState(env)
  const there = new Set<string>()
  const jobs = {
    state: async (job: string) => (there.has(job) ? 'at-work' : null),
    list: async () =>
      [...there, 'kdr-backup-create-far', 'kdr-backup-verify-far'].map((job) => ({ job, by: 'ada@laptop' })),
    remove: async (job: string) => void there.delete(job),
    commands: { remove: (job: string) => `kubectl delete job ${job}` },
  } as unknown as JobRunner
  const interruption = { signal: NO_ABORT, setBackgroundWork: () => {}, watch: () => {} }
  const invocation = {
    options: {},
    globals: {},
    interruption,
    terminal: { interactive: false, redact: (text: string) => text },
  } as unknown as Invocation
  const chosen = { name: 'prod' } as ChosenCluster
  const setting = {
    namespace: 'kafka',
    config: { options: [], variables: [], settings: {} },
    folder: null,
    policy: { user: null, cpuLimit: null, joinsMesh: false },
  } as unknown as KdrPodSettings
  const notes: string[] = []
  const working: JobTask<string> = {
    ...task,
    args: [],
    workers: 2,
    needsCluster: true,
    onMessage: () => 'done',
    note: (text) => void notes.push(spellCommands(text)),
    cleanUp: async () => '',
  }
  const work = (job: string, more: Partial<JobRunner>) =>
    startAndFollowJob(
      invocation,
      {
        job,
        jobs: createJobSupervisor({ ...jobs, ...more }, setting, localState.actor, working.note),
        localState,
        chosen,
      },
      working,
    )

  const command = 'kdr backup create --cluster prod --in-cluster --follow kdr-backup-create-one'
  const killed = new Promise<void>((resolve) => {
    const start = async (): Promise<void> => {
      there.add('kdr-backup-create-one')
      expect(listLeftoverJobs(localState.store, 'prod')).toEqual([{ job: 'kdr-backup-create-one', follow: command }])
      resolve()
      await new Promise(() => {})
    }
    void work('kdr-backup-create-one', { start })
  })
  await killed
  await expect(run({ ...invocation, env, args: localState.store.list() })).rejects.toMatchObject({
    code: 'not-resumable',
    hint: command,
  })
  const said = JSON.stringify({ schema: 'kdr/backup/1' })
  const ending: Partial<JobRunner> = {
    start: async (manifest) => void there.add((manifest as { metadata: { name: string } }).metadata.name),
    follow: async (_, tell) => {
      tell({ type: 'line', worker: 1, text: said })
      return { complete: true, why: null }
    },
  }
  notes.length = 0
  expect(await work('kdr-backup-create-two', ending)).toBe('done')
  expect(spellCommands(notes).filter((note) => note.includes('to follow it'))).toEqual([
    `Job kdr-backup-create-one, which kdr started earlier, is still in the cluster; to follow it: ${command}`,
    `Job kdr-backup-create-far, which ada@laptop started, does the same work; to follow it: ${command.replace('one', 'far')}`,
  ])
  expect(listLeftoverJobs(localState.store, 'prod').map(({ job }) => job)).toEqual(['kdr-backup-create-one'])
})
