// Topics that come first in a complete loss are open to real clients while a large topic still loads, and stay open
// through kills. KDR_GIGABYTES is the size of the large topic.
import type { ChildProcess } from 'node:child_process'
import { expect, it, onTestFinished } from 'vitest'
import { valueOr } from '../helpers/facts.ts'
import { expectExit, listIntentKeys, parseEvents } from '../real/kdr-run.ts'
import { KILL_PRELOAD } from '../real/kill-and-resume.ts'
import { AUTHORIZER, startLosableNode } from '../real/live-clients/losable-node.ts'
import { APPLICATION_ACLS, beginOutage, RECOVER, RESUME } from '../real/live-clients/outage.ts'
import { newDeadline, waitForValue } from '../real/waiting.ts'

const RECOVER_FIRST = [...RECOVER, '--first', 'java-*', '--first', 'rdkafka-*', '--first', 'archive']

/** The topic `bulk` has this many random records of 1 kB. */
const beginOutageWithBulk = async (records: number) => {
  const node = await startLosableNode([AUTHORIZER])
  await node.fill('bulk', `head -c ${records * 750} /dev/urandom | base64 -w 1000`)
  const countBulk = async (): Promise<number> => {
    const [end] = await node.kafka.offsets({ kind: 'high-watermark' }, [{ topic: 'bulk', partition: 0 }], newDeadline())
    return Number(valueOr(end!.offset, -1n))
  }
  return { node, countBulk, outage: await beginOutage(node, APPLICATION_ACLS) }
}

it('a rebuild that restores priority topics (--first) resumes after each of five kills, and never restores such a topic again once clients may use it', async () => {
  const records = 50_000
  const { node, outage, countBulk } = await beginOutageWithBulk(records)
  const killAt = async (command: readonly string[], type: string, step: string, delay = 0) => {
    const env = { KDR_KILL_TYPE: type, KDR_KILL_STEP: step, KDR_KILL_DELAY: String(delay) }
    expectExit(await node.kdr(command, { env, preload: KILL_PRELOAD }), 'SIGKILL', `${type} of ${step}`)
  }
  // The delays put the kill into the probe of the fence, and into the load.
  await killAt(RECOVER_FIRST, 'step.intent', 'fence-clients', 700)
  await killAt(RESUME, 'step.acted', 'first-load-data')
  await killAt(RESUME, 'step.acted', 'first-lift-fence')
  await outage.restartClients()
  await outage.waitForClients()
  await killAt(RESUME, 'step.intent', 'load-data', 400)
  await outage.waitForProducers()
  await killAt(RESUME, 'step.intent', 'lift-fence')
  expectExit(await node.kdr(RESUME), 0)
  const intents = listIntentKeys(parseEvents(await node.kdr(['runs', 'show', '--output', 'ndjson'])))
  expect(intents.findLast((key) => /^(first-|written-|fence-clients)/.test(key))).toBe('first-lift-fence[1]')
  expect(await countBulk()).toBe(records)
  await outage.waitForClients()
  await outage.expectRestored()
})

it('a rebuild lets clients use the priority topics (--first) before it has restored a fifth of the other data', async () => {
  const records = Math.round(Number(process.env['KDR_GIGABYTES'] ?? 1) * 1e6)
  const { node, outage, countBulk } = await beginOutageWithBulk(records)
  let kdr: ChildProcess | undefined
  const recovery = node.kdr(RECOVER_FIRST, { started: (child) => (kdr = child) })
  onTestFinished(() => void kdr?.kill('SIGKILL'))
  const isLoading = async () => kdr?.exitCode !== null || (await countBulk().catch(() => 0)) > 0
  await waitForValue('the large topic loads', isLoading, { timeout: 1_800_000, every: 100 })
  // kdr stands still meanwhile, so the result does not depend on how fast a JVM starts.
  if (!kdr?.kill('SIGSTOP')) expectExit(await recovery, 'SIGSTOP')
  await outage.waitForProducers()
  await outage.restartClients()
  await outage.waitForClients()
  expect(await countBulk()).toSatisfy((loaded: number) => loaded > 0 && loaded < records / 5)
  kdr?.kill('SIGCONT')
  expectExit(await recovery, 0)
  expect(await countBulk()).toBe(records)
  await outage.expectRestored()
})
