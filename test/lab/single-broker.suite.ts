// The single-broker recovery on any platform: broker 3 is lost under load, and bin/kdr.js brings it back.
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { expectExit, flattenOutput } from '../real/kdr-run.ts'
import {
  expectNoRecordLost,
  expectPreviewOnly,
  expectRecovery,
  expectRefusal,
  expectUntouched,
  runDiagnose,
  type TestLab,
  waitForHealthyLab,
} from './test-lab.ts'

interface SingleBrokerOptions {
  /** The ledger must have acknowledged more records than this at the end. */
  readonly minRecords: number
  /** Adds the faults of one platform, which run on a healthy cluster while the ledger still writes. */
  readonly testPlatform: () => void
}

const testStoppedBroker = (getLab: () => TestLab): void => {
  it('finds nothing to recover in a healthy cluster, and exits with 5', async () => {
    await waitForHealthyLab(getLab())
    expect(await expectRefusal(getLab(), 'single-broker')).toContain('no broker is down')
  })

  it('names the broker that is down, and changes nothing in a dry run', async () => {
    const lab = getLab()
    await lab.stopLastNode('broker')
    expect(await runDiagnose(lab)).toMatchObject({
      schema: 'kdr/diagnosis/1',
      cluster: lab.name,
      verdict: 'single-broker',
      brokers: [3],
      next: expect.arrayContaining(['recover', 'single-broker']),
    })
    const events = await expectPreviewOnly(lab, 'single-broker')
    expect(events.filter(({ type, gate }) => type === 'step.withheld' && gate !== null)).not.toEqual([])
  })

  it.each([
    ['--non-interactive', ['--non-interactive'], {}],
    ['no terminal', [], {}],
    ['CI=1', [], { CI: '1' }],
    ['only some of the required --allow values', ['--non-interactive', '--allow', 'restart'], {}],
  ])(
    'changes nothing without approval, names the missing approval flags, and exits with 4 (%s)',
    async (_, flags, env) => {
      const lab = getLab()
      const result = await expectUntouched(lab, () =>
        lab.sandbox.kdr(['recover', 'single-broker', ...lab.flags, ...flags], { env, input: 'y\ny\ny\n' }),
      )
      expect(flattenOutput(expectExit(result, 4))).toContain('--allow')
    },
  )

  it('starts only the stopped broker, and deletes the test topic with which it verifies the recovery', async () => {
    const lab = getLab()
    const node = lab.nodeName('broker', 3)
    const junit = path.join(lab.sandbox.home, 'junit.xml')
    const before = await lab.snapshot()
    const { result: events, changes } = await lab.recordChanges(() =>
      expectRecovery(lab, 'single-broker', '--junit', junit),
    )
    expect(events.at(-1)).toMatchObject({ rtoSeconds: expect.any(Number) })
    // This shows that the event log, which was empty in the dry run, does record changes.
    if (lab.platform === 'docker') expect(changes).toContain('container start')
    const after = await lab.snapshot()
    expect(after[node]).toContain('running')
    expect({ ...after, [node]: null }).toEqual({ ...before, [node]: null })
    await waitForHealthyLab(lab)
    expect(readFileSync(junit, 'utf8')).toMatch(/<testsuites?[\s>]/)
    expect((await lab.clients.rows()).filter(({ topic }) => topic.startsWith('__kdr_canary_'))).toEqual([])
  })
}

export const testSingleBrokerRecovery = (
  getLab: () => TestLab,
  { minRecords, testPlatform }: SingleBrokerOptions,
): void => {
  describe('recovery of a single broker', () => {
    testStoppedBroker(getLab)
    testPlatform()
    it('loses no acknowledged record in any of these recoveries', () => expectNoRecordLost(getLab().ledger, minRecords))
  })
}
