// The Kubernetes node of pod kafka-2 loses power, and the pod fits on no other one. kdr names that node, and deletes
// nothing.
import { afterAll, beforeAll, expect, it } from 'vitest'
import { cutPower, type KafkaDeployment, openKafkaDeployment, powerUp } from '../kubernetes/harness.ts'
import { expectExit, grantRecovery } from '../real/kdr-run.ts'
import { waitUntil } from '../real/waiting.ts'

let deployment: KafkaDeployment
beforeAll(async () => {
  deployment = await openKafkaDeployment('zookeeper')
  await deployment.healthy()
})
afterAll(async () => {
  powerUp()
  await deployment?.close()
})

const kubectlGet = (...what: readonly string[]) => deployment.kubectl('get', ...what)

it('names the Kubernetes node that is gone, and deletes nothing', async () => {
  const node = kubectlGet('pod', 'kafka-2', '-o', 'jsonpath={.spec.nodeName}')
  cutPower(node)
  await waitUntil(
    'the node is NotReady',
    async () =>
      kubectlGet('node', node, '-o', 'jsonpath={.status.conditions[?(@.type=="Ready")].status}') === 'Unknown',
  )

  const old = await deployment.recover('--broker', '3', ...grantRecovery(deployment.namespace), '--output', 'ndjson')
  expectExit(old, [5, 7])
  expect(old.out + old.err).toContain(node)

  await deployment.deletePod('kafka-2', '--force', '--grace-period=0')
  await waitUntil(
    'its successor is Pending',
    async () => kubectlGet('pod', 'kafka-2', '-o', 'jsonpath={.status.conditions[0].reason}') === 'Unschedulable',
  )
  const before = deployment.uids()
  const diagnosis = (await deployment.diagnosis()) as { readonly brokers: readonly number[] }
  expect(diagnosis.brokers).toEqual([3])
  const dry = await deployment.recover('--dry-run')
  expectExit(dry, 5)
  const said = dry.out.replace(/\s+/g, ' ')
  expect(said).toMatch(/scheduling: .*didn't match pod anti-affinity rules/)
  expect(said).toMatch(new RegExp(`${node}: unreachable`))
  expect(said).toContain('bring the Kubernetes node back or make room on it')
  const result = await deployment.recover(...grantRecovery(deployment.namespace), '--output', 'ndjson')
  expectExit(result, 5)
  expect(deployment.uids()).toEqual(before)
})

it('recovers once the Kubernetes node is back, and has lost no record', async () => {
  powerUp()
  await deployment.healthy()
  await deployment.ledger.stop()
  expect(await deployment.ledger.score(AbortSignal.timeout(120_000))).toMatchObject({ lost: 0 })
})
