// Samples that kdr wrote at released commits. Never regenerate them. They are packed, so that no formatter changes
// hashed content.
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

export const RELEASED_COMMITS = ['246e94d', '7d68559'] as const
export type ReleasedCommit = (typeof RELEASED_COMMITS)[number]

/** Runs that were killed right after they had started a broker. */
export const UNFINISHED_RUNS = {
  '246e94d': { run: '20261218-171924-single-broker-fb80de', broker: 3 },
  '7d68559': { run: '20261226-022833-single-broker-64b15b', broker: 2 },
} as const

export interface ReleasedSamples {
  readonly folder: string
  remove(): void
}

export const unpackReleasedSamples = (
  commit: ReleasedCommit | '1cfabf4' | '63d993d' | '0.4.0' | '314776c' | 'merged-full',
): ReleasedSamples => {
  const home = mkdtempSync(join(tmpdir(), 'kdr-released-'))
  execFileSync('tar', ['-xzf', join(import.meta.dirname, `${commit}.tar.gz`), '-C', home])
  return { folder: join(home, commit), remove: () => rmSync(home, { recursive: true, force: true }) }
}
