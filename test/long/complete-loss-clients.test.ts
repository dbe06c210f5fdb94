// A complete loss while Java and librdkafka clients keep running. test/real has the case with ACLs and automatic topic
// creation.
import type { ChildProcess } from 'node:child_process'
import { expect, it, onTestFinished } from 'vitest'
import { expectExit, flattenOutput } from '../real/kdr-run.ts'
import { KILL_PRELOAD } from '../real/kill-and-resume.ts'
import { AUTHORIZER, type LosableNode, startLosableNode } from '../real/live-clients/losable-node.ts'
import { APPLICATION_ACLS, beginOutage, RECOVER, RESUME } from '../real/live-clients/outage.ts'

/** Recovers the cluster. kdr stands still after `step`, until every producer has written a record. */
const recoverAfterProducers = async (
  node: LosableNode,
  outage: Awaited<ReturnType<typeof beginOutage>>,
  step: string,
) => {
  const env = { KDR_KILL_TYPE: 'step.settled', KDR_KILL_STEP: step, KDR_KILL_SIGNAL: 'SIGSTOP' }
  let kdr: ChildProcess | undefined
  const recovery = node.kdr(RECOVER, { env, preload: KILL_PRELOAD, started: (child) => (kdr = child) })
  onTestFinished(() => void kdr?.kill('SIGKILL'))
  await outage.waitForProducers()
  const waking = setInterval(() => kdr?.kill('SIGCONT'), 200)
  return recovery.finally(() => clearInterval(waking))
}

it.each([true, false])(
  'a recovery of a lost cluster without ACLs stops if clients write during the restore, and finishes on resume once they are stopped (automatic topic creation: %s)',
  async (createsTopics) => {
    const node = await startLosableNode([`auto.create.topics.enable=${createsTopics}`])
    const outage = await beginOutage(node, [])
    const result = await recoverAfterProducers(node, outage, createsTopics ? 'apply-deployment' : 'create-topics')
    const [, held] =
      /all topics are restored except (.*?) Stop the producers/.exec(flattenOutput(expectExit(result, 6))) ?? []
    expect(held).toContain('java-ledger')
    await outage.apps.stop()
    // 20: a consumer came early, and reads some records twice.
    expectExit(await node.kdr(RESUME), [0, 20])
    await outage.expectRestored()
    await outage.restartClients()
    await outage.waitForClients()
  },
)

it('kdr recovers a lost cluster with one command, although clients create its topics and write to them before the ACLs are restored', async () => {
  // The clients create their topics with other partitions than the backup has.
  const node = await startLosableNode([AUTHORIZER, 'allow.everyone.if.no.acl.found=true'])
  const outage = await beginOutage(node, APPLICATION_ACLS)
  // Every producer comes before the fence.
  const result = await recoverAfterProducers(node, outage, 'apply-deployment')
  expect(flattenOutput(expectExit(result, [0, 20]))).toContain('4 of 4 topics replaced')
  await outage.waitForProducers()
  await outage.restartClients()
  await outage.waitForClients()
  await outage.expectRestored()
})

it('recovers a lost cluster that has ACLs and no automatic topic creation, using one command and restarting no client', async () => {
  const node = await startLosableNode([AUTHORIZER, 'auto.create.topics.enable=false'])
  const outage = await beginOutage(node, APPLICATION_ACLS)
  expectExit(await node.kdr(RECOVER), 0)
  await outage.waitForClients()
  await outage.expectRestored()
})
