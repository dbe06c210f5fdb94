// Drills every scenario on Kubernetes, with KRaft. Each drill deploys a cluster of its own.
import { afterAll, describe } from 'vitest'
import { KUBECONFIG } from '../kubernetes/harness.ts'
import { testEveryDrill } from '../lab/drills.suite.ts'
import { createSandbox } from '../real/harness.ts'

describe('drills on Kafka 4 on Kubernetes', () => {
  const sandbox = createSandbox()
  afterAll(() => sandbox.clear())
  const flags = ['--platform', 'kubernetes', '--kafka', '4']
  testEveryDrill(() => ({ sandbox, flags, env: { KUBECONFIG } }))
})
