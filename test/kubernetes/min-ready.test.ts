// An OrderedReady StatefulSet whose minReadySeconds is longer than the time that kdr usually gives a pod to start.
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import { newDeadline } from '../real/waiting.ts'
import { makeBusyboxStatefulSet, openTestNamespace, type TestNamespace } from './test-namespace.ts'

const NAMESPACE = 'kdr-min-ready'

let lab: TestNamespace
beforeAll(async () => {
  lab = await openTestNamespace(NAMESPACE, { broker: 'app=broker' })
})
afterAll(() => lab.remove())

it('says what the next pod waits for, and waits for its start', async () => {
  const platform = openKubernetes(lab.settings)
  onTestFinished(platform.close)
  const script = `trap 'exit 0' TERM; sleep 9999 & wait`
  const statefulSet = makeBusyboxStatefulSet(NAMESPACE, 'broker', script, { replicas: 2 })
  await lab.apply({ ...statefulSet, spec: { ...(statefulSet['spec'] as object), minReadySeconds: 130 } })
  await lab.ready('broker-0')

  expect(await platform.members(newDeadline())).toMatchObject([
    { name: 'broker-0', minReadyLeft: expect.any(Number) },
    { waiting: { value: { message: expect.stringMatching(/broker-0 has been ready for .*minReadySeconds/) } } },
  ])
  await platform.start({ name: 'broker-1', uid: null }, newDeadline(400_000))

  const [first, second] = await platform.members(newDeadline())
  expect([first?.minReadyLeft, second?.state]).toMatchObject([undefined, { value: 'running' }])
}, 600_000)
