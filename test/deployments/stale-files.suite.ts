// What kdr says of deployment files that were saved before the cluster got a new setting, image and password.
import { execFileSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import path from 'node:path'
import { expect } from 'vitest'
import type { KdrResult } from '../real/harness.ts'
import { expectExit, flattenOutput } from '../real/kdr-run.ts'
import { runKdr } from './corpus.suite.ts'
import type { RunningDeployment } from './deployment.ts'

const NEW_PASSWORD = 'rotated-4711'
export const NEW_JAAS = `org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="${NEW_PASSWORD}";`

interface StaleFiles {
  readonly files: string
  readonly store: string
  /** The configuration that names the files, for kdr doctor. */
  readonly config: string
  /** The flags without which kdr does not take the disks for lost. */
  readonly gone?: readonly string[]
  /** Parts of the lines that kdr must print, with `WHERE` for the side of the cluster. */
  readonly differences: readonly string[]
}

const expectDifferences = (result: KdrResult, { differences }: StaleFiles, where: string): void => {
  for (const each of differences) expect(flattenOutput(result)).toContain(each.replace('WHERE', where))
  expect(result.out + result.err).not.toContain(NEW_PASSWORD)
}

/** Checks every command that compares, and loses the cluster on the way. */
export const expectStaleFilesFound = async (running: RunningDeployment, stale: StaleFiles) => {
  const { files, store, config, gone = [] } = stale
  const flags = [...running.flags, '--deployment', files, '--store', store]
  expectExit(await runKdr(running, ['backup', 'create', ...running.flags, '--store', store]), 0)
  const archive = readdirSync(store).find((name) => name.endsWith('.tar.gz')) ?? ''
  const kept = String(execFileSync('tar', ['-xzOf', path.join(store, archive), 'metadata/deployed-nodes.json']))
  expect(kept).toContain('"image"')
  expect(kept).not.toContain(NEW_PASSWORD)

  expectDifferences(expectExit(await runKdr(running, ['readiness', '-v', ...flags]), 1), stale, 'in the cluster')
  expectDifferences(await runKdr(running, ['doctor', '--config', config]), stale, 'in the cluster')
  const rehearsal = await runKdr(running, ['recover', 'complete-loss', '--dry-run', '--assume-failure', ...flags])
  expectDifferences(expectExit(rehearsal, 0), stale, 'in the cluster')

  await running.destroy()
  // Without a flag that answers, the rebuild ends at its first question.
  const rebuild = await runKdr(running, ['recover', 'complete-loss', '--non-interactive', ...flags, ...gone])
  expectDifferences(expectExit(rebuild, 4), stale, 'at the backup')
}
