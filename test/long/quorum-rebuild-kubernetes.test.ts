// Controllers on Kubernetes lose their volume claims under load, and kdr rebuilds their quorum. The drill deploys a
// namespace of its own.
import { afterAll, describe } from 'vitest'
import { KUBECONFIG } from '../kubernetes/harness.ts'
import { testLostControllerDrills } from '../lab/drills.suite.ts'
import { createSandbox, type KdrSandbox } from '../real/harness.ts'

describe('Kafka 4 on Kubernetes', () => {
  const own = createSandbox()
  const sandbox: KdrSandbox = { ...own, kdr: (args) => own.kdr(args, { env: { KUBECONFIG } }) }
  afterAll(() => own.clear())
  testLostControllerDrills(
    () => ({ sandbox, flags: ['--platform', 'kubernetes', '--kafka', '4'] }),
    ['lose-controllers'],
  )
})
