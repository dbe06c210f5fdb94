// Drills every scenario on Kubernetes, in the mode of this release. Each drill deploys a cluster of its own.
import { afterAll, describe } from 'vitest'
import { KUBECONFIG } from '../kubernetes/harness.ts'
import { testEveryDrill } from '../lab/drills.suite.ts'
import { RELEASE_KAFKA } from '../lab/release-mode.ts'
import { createSandbox } from '../real/harness.ts'

describe(`drills on Kafka ${RELEASE_KAFKA.kubernetes} on Kubernetes`, () => {
  const sandbox = createSandbox()
  afterAll(() => sandbox.clear())
  const flags = ['--platform', 'kubernetes', '--kafka', RELEASE_KAFKA.kubernetes]
  testEveryDrill(() => ({ sandbox, flags, env: { KUBECONFIG } }))
})
