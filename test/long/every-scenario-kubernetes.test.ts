// Drills every scenario on Kubernetes, with ZooKeeper. Each drill deploys a cluster of its own.
import { afterAll, describe } from 'vitest'
import { KUBECONFIG } from '../kubernetes/harness.ts'
import { testEveryDrill } from '../lab/drills.suite.ts'
import { createSandbox } from '../real/harness.ts'

describe('drills on Kafka 3.5 on Kubernetes', () => {
  const sandbox = createSandbox()
  afterAll(() => sandbox.clear())
  const flags = ['--platform', 'kubernetes', '--kafka', '3.5']
  testEveryDrill(() => ({ sandbox, flags, env: { KUBECONFIG } }))
})
