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
afterAll(async () => {
  if (deployment === undefined) return
  await deployment.close()
  setSlowStart(false)
})

const read = (object: string, path: string) => deployment.kubectl('get', object, '-o', `jsonpath={${path}}`)

const scaleToZero = async () => {
  const { kubectl } = deployment
  await deployment.healthy()
  kubectl('scale', 'statefulset', 'kafka', '--replicas=0')
  await waitUntil(
    'the pods are gone',
    async () => kubectl('get', 'pods', '-l', 'app=kafka', '-o', 'name') === '',
    TIMEOUT_MS,
  )
}

const recover = async (effects: readonly string[], ...flags: readonly string[]) => {
  const { sandbox, cluster, namespace } = deployment
  const grants = grantRecovery(namespace, ...effects)
  return expectRecovered(
    await sandbox.kdr(['recover', 'multi-broker', ...cluster, ...grants, '--output', 'ndjson', ...flags]),
  )
}

/** A broker of the lab has no logs to load, so an init container stands in for that time. */
const SLOW_START_SECONDS = 20

const setSlowStart = (isSlow: boolean) => {
  const image = read('statefulset/kafka', '.spec.template.spec.containers[0].image')
  const container = isSlow ? { image, command: ['sleep', `${SLOW_START_SECONDS}`] } : { $patch: 'delete' }
  const template = { spec: { initContainers: [{ name: 'slow-start', ...container }] } }
  deployment.kubectl('patch', 'statefulset/kafka', '-p', JSON.stringify({ spec: { template } }))
}

const readPodTimes = (pod: string) => ({
  created: Date.parse(read(`pod/${pod}`, '.metadata.creationTimestamp')),
  running: Date.parse(read(`pod/${pod}`, '.status.containerStatuses[0].state.running.startedAt')),
})

it('starts one pod of a Parallel StatefulSet, and then two together', { timeout: TIMEOUT_MS }, async () => {
  await scaleToZero()
  setSlowStart(true)
  const events = await recover(['delete'], '--parallel-pods')
  const plan = events.find(({ type, step }) => type === 'step.settled' && step === 'plan-starts')
  expect(plan?.['detail']).toContain('brokers 2, 3 together')

  const [first, second, third] = [readPodTimes('kafka-0'), readPodTimes('kafka-1'), readPodTimes('kafka-2')]
  console.info(`the pods of the group were created ${(third.created - second.created) / 1000} s apart`)
  expect(second.created).toBeGreaterThan(first.running)
  expect(third.created).toBeLessThan(second.running)
  expect(second.created).toBeLessThan(third.running)
  expect(read('statefulset/kafka', '.spec.podManagementPolicy')).toBe('OrderedReady')
})

it('scales an OrderedReady StatefulSet up without deleting it', { timeout: TIMEOUT_MS }, async () => {
  const uid = read('statefulset/kafka', '.metadata.uid')
  await scaleToZero()
  setSlowStart(false)
  await recover([])
  expect(read('statefulset/kafka', '.metadata.uid')).toBe(uid)
  await expectNoRecordLost(deployment.ledger, 1)
})
