// One killed recovery and its resumption, checked against what the processes themselves show.
import path from 'node:path'
import { expect } from 'vitest'
import { areAllInSync, type ProcessLab, parseEvents, waitUntil } from './harness.ts'

const KILL_PRELOAD = path.join(import.meta.dirname, 'kill-at.mjs')
const GRANT_FLAGS = ['--non-interactive', '--allow', 'restart,change,stop', '--confirm']

/** Returns the journal of the recovery. */
export const runWithoutKill = async ({ sandbox, name }: ProcessLab): Promise<ReturnType<typeof parseEvents>> => {
  await sandbox.kdr(['lab', 'break', 'kill-broker', '--broker', '2', '--name', name])
  const result = await sandbox.kdr(['recover', 'single-broker', '--cluster', name, '--broker', '2', ...GRANT_FLAGS, name])
  expect(result.code, result.out + result.err).toBe(0)
  return parseEvents(await sandbox.kdr(['runs', 'show', '--output', 'ndjson']))
}

/** Breaks broker 2, kills kdr where `env` says, resumes. Returns false when there was no such line, or nothing left to resume after it. */
export const killAndResume = async (
  { sandbox, clients, name }: ProcessLab,
  env: Readonly<Record<string, string>>,
  flags: readonly string[] = [],
): Promise<boolean> => {
  const label = JSON.stringify(env)
  await sandbox.kdr(['lab', 'break', 'kill-broker', '--broker', '2', '--name', name])
  const killed = await sandbox.kdr(['recover', 'single-broker', '--cluster', name, '--broker', '2', ...flags, ...GRANT_FLAGS, name], {
    env,
    preload: KILL_PRELOAD,
  })
  const wasKilled = killed.signal === 'SIGKILL'
  if (!wasKilled) expect(killed.code, `${label}: ${killed.err}`).toBe(0)
  const between = await clients.uids()
  const { runs } = (await sandbox.json(['runs', 'list'])) as { runs: { outcome: string | null }[] }
  const finished = runs[0]?.outcome === 'recovered'
  if (wasKilled && !finished) {
    const resumed = await sandbox.kdr(['runs', 'resume', ...GRANT_FLAGS, name])
    expect(resumed.code, `${label}: ${resumed.out}${resumed.err}`).toBe(0)
  }
  const after = await clients.uids()
  expect(after['kafka2'], label).not.toBeNull()
  // No node is started twice: every process that ran when kdr was killed still runs.
  for (const [node, uid] of Object.entries(between)) if (uid !== null) expect(after[node], `${label}: ${node}`).toBe(uid)
  await waitUntil('full ISR', async () => areAllInSync(await clients.rows()))
  expect(
    (await clients.rows()).filter(({ topic }) => topic.startsWith('__kdr_canary_')),
    label,
  ).toEqual([])
  return wasKilled && !finished
}
