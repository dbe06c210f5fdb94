// Real brokers that run and do not do their work, a second failure during a run, and a broker without an id: kdr names
// each, and recovers it.
import { describe, expect, it } from 'vitest'
import { expectRecovery, runDiagnose, runRecover, type TestLab, useLab, waitForHealthyLab } from '../lab/test-lab.ts'
import { areAllInSync } from '../real/harness.ts'
import { expectExit, flattenOutput, grantRecovery } from '../real/kdr-run.ts'
import { openProcessTestLab } from '../real/process-lab.ts'
import { waitUntil } from '../real/waiting.ts'

const recoverAndExpectHealth = async (lab: TestLab, scenario: string, ...flags: readonly string[]): Promise<void> => {
  await expectRecovery(lab, scenario, ...flags)
  await waitForHealthyLab(lab)
}

/** After a second failure, kdr waits 30 s for the broker that it has started. On a busy machine, a start takes longer. */
const followOutdatedAdvice = async (lab: TestLab): Promise<string> => {
  await waitUntil('broker 3 has rejoined', async () => (await runDiagnose(lab)).verdict === 'single-broker', 120_000)
  return flattenOutput(expectExit(await runRecover(lab, 'multi-broker', ...grantRecovery(lab.name)), 5))
}

describe.each(['3.5', '4'] as const)('the recovery from failures of running brokers on Kafka %s', (kafka) => {
  const getLab = useLab(async () => {
    const lab = await openProcessTestLab('running', kafka)
    await lab.ledger.stop()
    return lab
  })

  it('restarts a broker that flaps', async () => {
    const lab = getLab()
    await lab.injectFault('flap-broker', 3)
    await waitUntil('it is in sync again', async () => areAllInSync(await lab.clients.rows()))
    expect(await runDiagnose(lab)).toMatchObject({
      verdict: 'at-risk',
      because: expect.stringContaining('broker 3 flaps'),
      next: expect.arrayContaining(['single-broker', '3']),
    })
    await recoverAndExpectHealth(lab, 'single-broker', '--broker', '3')
  })

  it.skipIf(process.platform !== 'linux')('restarts a broker that has no file descriptors left', async () => {
    const lab = getLab()
    await lab.injectFault('exhaust-files', 3)
    expect(await runDiagnose(lab)).toMatchObject({
      verdict: 'single-broker',
      because: expect.stringContaining('Too many open files'),
      impact: { level: expect.stringMatching(/affected|unknown/) },
    })
    await recoverAndExpectHealth(lab, 'single-broker')
  })

  it.skipIf(kafka === '4')(
    'replaces an active controller that no longer acts on failures, and starts a broker that has died meanwhile',
    async () => {
      const lab = getLab()
      const [controller] = await lab.injectFault('stall-controller')
      await lab.injectFault('kill-broker', controller === 'kafka3' ? 2 : 3)
      expect(await runDiagnose(lab)).toMatchObject({
        verdict: 'zookeeper',
        because: expect.stringContaining('no longer acts'),
      })
      const before = await lab.snapshot()
      await recoverAndExpectHealth(lab, 'zookeeper')
      expect((await lab.snapshot())[controller ?? '']).toBe(before[controller ?? ''])
    },
  )

  it.skipIf(kafka === '3.5')(
    'stops the recovery when a second broker dies, and names the command that repairs that broker',
    async () => {
      const lab = getLab()
      await lab.injectFault('kill-broker', 3)
      const running = runRecover(lab, 'single-broker', ...grantRecovery(lab.name))
      await waitUntil('kdr has started broker 3', async () => (await lab.clients.uids())['kafka3'] !== null)
      await lab.injectFault('kill-broker', 2)
      const output = flattenOutput(expectExit(await running, 6))
      expect(output).toContain('a second failure: broker 2')
      const advice = output.includes('Next: kdr recover multi-broker') ? await followOutdatedAdvice(lab) : output
      expect(advice).toContain('Next: kdr recover single-broker --broker 2')
      await recoverAndExpectHealth(lab, 'single-broker', '--broker', '2')
    },
  )

  it('names an expired certificate, and restarts the broker with the new one', async () => {
    const lab = getLab()
    await lab.injectFault('expire-certificate', 2)
    expect(await runDiagnose(lab)).toMatchObject({
      verdict: 'single-broker',
      because: expect.stringContaining('its certificate has expired'),
      instead: expect.stringContaining('renew the certificate of broker 2'),
    })
    expect(flattenOutput(expectExit(await lab.sandbox.kdr(['doctor', ...lab.flags]), 1))).toContain(
      'renew the certificate',
    )
    await recoverAndExpectHealth(lab, 'single-broker', '--broker', '2')
  })

  it.skipIf(kafka === '4')('does not start a broker that has lost its id, and moves its replicas', async () => {
    const lab = getLab()
    await lab.injectFault('lose-broker-id', 3)
    await waitUntil('its session has ended', async () =>
      (await lab.clients.rows()).every(({ isr }) => !isr.includes(3)),
    )
    const refused = await runRecover(lab, 'single-broker', ...grantRecovery(lab.name))
    expect(flattenOutput(expectExit(refused, 5))).toContain('--gone 3')
    await expectRecovery(lab, 'multi-broker', '--gone', '3')
    expect((await lab.clients.rows()).flatMap(({ replicas }) => replicas)).not.toContain(3)
  })
})
