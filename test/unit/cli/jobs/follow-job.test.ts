// After Ctrl-C: what kdr says of a Job that it could not delete.
import { PassThrough } from 'node:stream'
import { expect, it } from 'vitest'
import type { Invocation } from '../../../../src/cli/invocation.ts'
import { detachOrDeleteJob } from '../../../../src/cli/jobs/follow-job.ts'
import { listenForSignals } from '../../../../src/cli/signals.ts'
import { KdrError } from '../../../../src/errors.ts'
import type { JobRunner } from '../../../../src/ports/workers.ts'

it('reports a Job that could not be deleted, and prints the command that deletes it', async () => {
  const [stdin, stderr, said] = [new PassThrough(), new PassThrough(), [] as string[]]
  const host = { stdin, stderr, on: () => {}, off: () => {}, exit: () => {} } as unknown as NodeJS.Process
  const interruption = listenForSignals(host, () => {})
  interruption.raise('SIGINT')
  const terminal = {
    columns: 200,
    colour: false,
    unicode: true,
    interactive: true,
    pin: () => {
      setTimeout(() => stdin.write('y\r'), 30)
      return { refresh: () => {}, close: () => {} }
    },
    err: (...lines: readonly string[]) => said.push(...lines),
  }
  const jobs = {
    remove: () =>
      Promise.reject(new KdrError('Job one still has pods 90 s after kdr deleted it', { code: 'not-removed' })),
    commands: { remove: (job: string) => `kubectl delete job ${job}` },
  } as unknown as JobRunner
  const errand = { clearProgress: () => {}, deleteWarning: '', cleanUp: async () => '' }
  expect(
    await detachOrDeleteJob(
      { terminal, interruption } as unknown as Invocation,
      jobs,
      'one',
      errand,
      'kdr runs resume',
      host,
    ),
  ).toBe(false)
  expect(said.slice(-2)).toEqual([
    'kdr could not remove Job one: Job one still has pods 90 s after kdr deleted it; remove it:',
    '  kubectl delete job one',
  ])
})
