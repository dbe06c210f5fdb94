// The single-broker suite on processes, and their own faults: a broker that was just killed, hangs or lost its disk,
// and a second kdr.
import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { testSingleBrokerRecovery } from '../lab/single-broker.suite.ts'
import { expectRecovery, expectRefusal, runDiagnose, runRecover, useLab } from '../lab/test-lab.ts'
import { expectExit, grantRecovery, type NdjsonEvent } from '../real/kdr-run.ts'
import { openProcessTestLab, type ProcessTestLab } from '../real/process-lab.ts'
import { waitUntil } from '../real/waiting.ts'

const listIntentSteps = (events: readonly NdjsonEvent[]) =>
  events.filter(({ type }) => type === 'step.intent').map(({ step }) => step)

const testProcessFaults = (getLab: () => ProcessTestLab): void => {
  it('shows the platform "process" in kdr lab status', async () => {
    const { sandbox, name } = getLab()
    expect(await sandbox.json(['lab', 'status', '--name', name])).toMatchObject({
      schema: 'kdr/lab/1',
      name,
      platform: 'process',
    })
  })

  it('starts a broker right after SIGKILL without a NodeExistsException from its old registration', async () => {
    const lab = getLab()
    await lab.injectFault('kill-broker', 1)
    const steps = listIntentSteps(await expectRecovery(lab, 'single-broker'))
    expect(steps.filter((step) => step === 'start-broker')).toHaveLength(1)
    expect(readFileSync(lab.nodePath('kafka1', 'out.log'), 'utf8')).not.toContain('NodeExistsException')
  })

  it('kdr diagnoses a hung broker as failed three times in a row, and restarts it', async () => {
    const lab = getLab()
    await lab.injectFault('hang-broker', 3)
    for (let round = 0; round < 3; round += 1) {
      const diagnosis = await runDiagnose(lab)
      expect(diagnosis, `round ${round}`).toMatchObject({ verdict: 'single-broker', brokers: [3] })
    }
    expect(listIntentSteps(await expectRecovery(lab, 'single-broker'))).toEqual(
      expect.arrayContaining(['stop-remains', 'start-broker']),
    )
  })

  it('refills a wiped disk from the other replicas', async () => {
    const lab = getLab()
    await lab.injectFault('wipe-broker', 2)
    expectExit(await runRecover(lab, 'single-broker', ...grantRecovery(lab.name)), 0)
  })

  it('refuses to restart broker 1 while broker 3 is down, and names the partitions: exit 5', async () => {
    await getLab().injectFault('kill-broker', 3)
    expect(await expectRefusal(getLab(), 'single-broker', '--broker', '1', '-v')).toMatch(/min-isr.*__kdr_orders-0/)
  })

  it('refuses a second kdr process with exit code 8, and names the run that holds the cluster lock', async () => {
    const lab = getLab()
    const recover = () => runRecover(lab, 'single-broker', ...grantRecovery(lab.name))
    const first = recover()
    await waitUntil(
      'the first run has begun',
      async () => (await lab.sandbox.kdr(['runs', 'list', '--output', 'json'])).out.includes('unfinished'),
      30_000,
    )
    expect(expectExit(await recover(), 8).err).toMatch(/single-broker-[0-9a-f]+/)
    expectExit(await first, 0)
  })
}

// KRaft: single-broker-docker.
const getLab = useLab(() => openProcessTestLab('single', '3.5'))
testSingleBrokerRecovery(getLab, { minRecords: 500, testPlatform: () => testProcessFaults(getLab) })
