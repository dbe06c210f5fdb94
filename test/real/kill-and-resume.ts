// One killed recovery and its resumption, checked against what the processes themselves show.
import path from 'node:path'
import { expect } from 'vitest'
import { waitForFullIsr } from '../lab/test-lab.ts'
import type { ProcessLab } from './harness.ts'
import { expectExit, grantRecovery, parseEvents } from './kdr-run.ts'

export const KILL_PRELOAD = path.join(import.meta.dirname, 'kill-at.mjs')

/** Returns the journal of the recovery. */
export const runWithoutKill = async ({ sandbox, name }: ProcessLab): Promise<ReturnType<typeof parseEvents>> => {
  await sandbox.kdr(['lab', 'break', 'kill-broker', '--broker', '2', '--name', name])
  const result = await sandbox.kdr([
    'recover',
    'single-broker',
    '--cluster',
    name,
    '--broker',
    '2',
    ...grantRecovery(name),
  ])
  expectExit(result, 0)
  return parseEvents(await sandbox.kdr(['runs', 'show', '--output', 'ndjson']))
}

/**
 * Breaks broker 2, kills kdr where `env` says, resumes. Returns false when there was no such line, or nothing left to
 * resume after it.
 */
export const killAndResume = async (
  { sandbox, clients, name }: ProcessLab,
  env: Readonly<Record<string, string>>,
  flags: readonly string[] = [],
): Promise<boolean> => {
  const label = JSON.stringify(env)
  await sandbox.kdr(['lab', 'break', 'kill-broker', '--broker', '2', '--name', name])
  const killed = await sandbox.kdr(
    ['recover', 'single-broker', '--cluster', name, '--broker', '2', ...flags, ...grantRecovery(name)],
    {
      env,
      preload: KILL_PRELOAD,
    },
  )
  const wasKilled = killed.signal === 'SIGKILL'
  if (!wasKilled) expectExit(killed, 0, label)
  const between = await clients.uids()
  const { runs } = (await sandbox.json(['runs', 'list'])) as { runs: { outcome: string | null }[] }
  const finished = runs[0]?.outcome === 'recovered'
  if (wasKilled && !finished) {
    const resumed = await sandbox.kdr(['runs', 'resume', ...grantRecovery(name)])
    expectExit(resumed, 0, label)
  }
  const after = await clients.uids()
  expect(after['kafka2'], label).not.toBeNull()
  // No node is started twice: every process that ran when kdr was killed still runs.
  for (const [node, uid] of Object.entries(between))
    if (uid !== null) expect(after[node], `${label}: ${node}`).toBe(uid)
  await waitForFullIsr({ clients })
  expect(
    (await clients.rows()).filter(({ topic }) => topic.startsWith('__kdr_canary_')),
    label,
  ).toEqual([])
  return wasKilled && !finished
}
