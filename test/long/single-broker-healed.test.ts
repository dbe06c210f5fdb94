// Real nodes that recover by themselves after the diagnosis: kdr leaves them running, and verifies the cluster.
import { describe, expect, it } from 'vitest'
import { expectUntouched, runDiagnose, type TestLab, useLab, waitForHealthyLab } from '../lab/test-lab.ts'
import { areAllInSync } from '../real/harness.ts'
import { expectExit, expectRecovered, grantRecovery, listIntentKeys, parseEvents } from '../real/kdr-run.ts'
import { KILL_PRELOAD } from '../real/kill-and-resume.ts'
import { openProcessTestLab } from '../real/process-lab.ts'
import { waitUntil } from '../real/waiting.ts'

const UNATTENDED_WAIT_MS = 180_000

const runUnattended = (lab: TestLab, words: readonly string[], env: Readonly<Record<string, string>> = {}) =>
  lab.sandbox.kdr([...words, ...grantRecovery(lab.name), '--output', 'ndjson'], { env, preload: KILL_PRELOAD })

/** The process id of the newest run if that has not ended, else null. */
const findRunningKdr = async ({ sandbox }: TestLab): Promise<number | null> => {
  const result = await sandbox.kdr(['runs', 'show', '--output', 'ndjson'])
  const events = result.code === 0 ? parseEvents(result) : []
  const [started] = events
  return started === undefined || events.some(({ type }) => type === 'run.finished')
    ? null
    : (started['actor'] as { readonly pid: number }).pid
}

const waitForVerdict = (lab: TestLab, verdict: string) =>
  waitUntil(`the verdict is ${verdict}`, async () => (await runDiagnose(lab)).verdict === verdict, UNATTENDED_WAIT_MS)

/** Freezes broker 3 until the diagnosis names it. Returns a function that lets it continue. */
const freezeBroker = async (lab: TestLab): Promise<() => void> => {
  const pid = Number.parseInt((await lab.clients.uids())['kafka3'] ?? '', 10)
  await lab.injectFault('hang-broker', 3)
  await waitForVerdict(lab, 'single-broker')
  return () => void process.kill(pid, 'SIGCONT')
}

describe.each(['3.5', '4'] as const)('the recovery of a broker that heals by itself, on Kafka %s', (kafka) => {
  const getLab = useLab(async () => {
    const lab = await openProcessTestLab('healed', kafka)
    await lab.ledger.stop()
    return lab
  })

  it('does not restart a broker that has started between the diagnosis and the recovery', async () => {
    const lab = getLab()
    await lab.stopLastNode('broker')
    const env = { KDR_KILL_TYPE: 'run.started', KDR_KILL_SIGNAL: 'SIGSTOP' }
    const recovery = runUnattended(lab, ['recover', ...lab.flags], env)
    const pid = await waitUntil('kdr has begun its run', () => findRunningKdr(lab), UNATTENDED_WAIT_MS)

    const before = await lab
      .startNode('broker', 3)
      .then(() =>
        waitUntil('broker 3 is in sync', async () => areAllInSync(await lab.clients.rows()), UNATTENDED_WAIT_MS),
      )
      .then(() => lab.snapshot())
      .finally(() => process.kill(pid, 'SIGCONT'))
    const events = parseEvents(expectExit(await recovery, 0))
    expect(await lab.snapshot()).toEqual(before)
    expect(events).toContainEqual(expect.objectContaining({ type: 'step.settled', step: 'check-stability' }))
  })

  it('does not restart a frozen broker that has woken up since the diagnosis printed its command', async () => {
    const lab = getLab()
    const thaw = await freezeBroker(lab)
    const { next } = (await lab.sandbox.json(['diagnose', ...lab.flags])) as { readonly next: readonly string[] }
    thaw()
    await waitForHealthyLab(lab)
    await expectUntouched(lab, async () =>
      expectRecovered(await runUnattended(lab, next.slice(next.indexOf('recover')))),
    )
  })

  it('does not restart a frozen broker that wakes up between a kill of kdr and the resume', async () => {
    const lab = getLab()
    const thaw = await freezeBroker(lab)
    const env = { KDR_KILL_TYPE: 'step.intent', KDR_KILL_STEP: 'stop-remains' }
    expectExit(await runUnattended(lab, ['recover', ...lab.flags], env), 'SIGKILL')
    thaw()
    const events = await expectUntouched(lab, async () => expectRecovered(await runUnattended(lab, ['runs', 'resume'])))
    expect(listIntentKeys(events)).not.toContain('stop-remains')
  })
})
