// What every failover drill must show, on any platform.
import { expect } from 'vitest'
import type { PairDrillResult } from '../../src/drill/failover/drill.ts'
import type { KdrSandbox } from '../real/harness.ts'
import { expectExit } from '../real/kdr-run.ts'

/** By bookmarks, a group at rest reads at most this many records again. */
const MAX_IDLE_REREAD = 50

export const expectPassedDrill = (result: PairDrillResult): PairDrillResult => {
  expect(result.problems).toEqual([])
  expect(result).toMatchObject({
    result: 'PASS',
    ledger: { lost: 0, duplicated: 0 },
    stranded: expect.any(Number),
    groups: [
      { idle: false, skipped: 0 },
      { idle: true, skipped: 0 },
    ],
  })
  expect(result.ledger.acknowledged).toBeGreaterThan(10_000)
  expect(result.groups[1]?.reread).toBeLessThanOrEqual(MAX_IDLE_REREAD)
  return result
}

export const runFailoverDrill = async (
  sandbox: KdrSandbox,
  flags: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<PairDrillResult> => {
  const result = await sandbox.kdr(['drill', 'failover', ...flags, '--output', 'json'], { env })
  if (!result.out.includes('"problems"')) expectExit(result, 0)
  const report = expectPassedDrill(JSON.parse(result.out))
  expectExit(result, 0)
  return report
}
