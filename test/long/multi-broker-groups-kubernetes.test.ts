// Brokers that an operator has scaled to 0: started together, and started in turn.
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type KafkaDeployment, openKafkaDeployment } from '../kubernetes/harness.ts'
import { expectNoRecordLost } from '../lab/test-lab.ts'
import { expectRecovered, grantRecovery } from '../real/kdr-run.ts'
import { waitUntil } from '../real/waiting.ts'

const TIMEOUT_MS = 900_000

let deployment: KafkaDeployment
beforeAll(async () => {
  deployment = await openKafkaDeployment('zookeeper')
})
afterAll(() => deployment?.close())

const read = (object: string, path: string) => deployment.kubectl('get', object, '-o', `jsonpath={${path}}`)

const recoverFromZero = async (effects: readonly string[], ...flags: readonly string[]) => {
  const { sandbox, cluster, namespace, kubectl } = deployment
  await deployment.healthy()
  kubectl('scale', 'statefulset', 'kafka', '--replicas=0')
  await waitUntil(
    'the pods are gone',
    async () => kubectl('get', 'pods', '-l', 'app=kafka', '-o', 'name') === '',
    TIMEOUT_MS,
  )
  const grants = grantRecovery(namespace, ...effects)
  return expectRecovered(
    await sandbox.kdr(['recover', 'multi-broker', ...cluster, ...grants, '--output', 'ndjson', ...flags]),
  )
}

it('starts two pods of a Parallel StatefulSet before it waits for either', { timeout: TIMEOUT_MS }, async () => {
  const events = await recoverFromZero(['delete'], '--parallel-pods')
  const plan = events.find(({ type, step }) => type === 'step.settled' && step === 'plan-starts')
  expect(plan?.['detail']).toContain('brokers 2, 3 together')
  await deployment.healthy()
  // A pod of the lab is ready sooner than kdr has checked the next one, so the pods' own times show nothing.
  const results = events.filter(
    ({ type, step }) =>
      ['step.settled', 'step.nothing'].includes(type) && ['start-broker', 'await-rejoin'].includes(`${step}`),
  )
  expect(results.slice(-4)).toMatchObject([
    { key: 'start-broker[2]', detail: 'kafka-1 is starting' },
    { key: 'start-broker[3]', detail: 'kafka-2 is starting' },
    { key: 'await-rejoin[2]' },
    { key: 'await-rejoin[3]' },
  ])
  expect(read('statefulset/kafka', '.spec.podManagementPolicy')).toBe('OrderedReady')
})

it('scales an OrderedReady StatefulSet up without deleting it', { timeout: TIMEOUT_MS }, async () => {
  const uid = read('statefulset/kafka', '.metadata.uid')
  await recoverFromZero([])
  expect(read('statefulset/kafka', '.metadata.uid')).toBe(uid)
  await expectNoRecordLost(deployment.ledger, 1)
})
