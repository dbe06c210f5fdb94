// The failover drill on two namespaces.
import { afterAll, expect, it } from 'vitest'
import { KUBECONFIG } from '../kubernetes/harness.ts'
import { runFailoverDrill } from '../lab/failover-drill.ts'
import { createSandbox } from '../real/harness.ts'

const sandbox = createSandbox()
afterAll(() => sandbox.clear())

it('fails over and back on Kubernetes', async () => {
  const report = await runFailoverDrill(sandbox, ['--platform', 'kubernetes'], { KUBECONFIG })
  expect(report).toMatchObject({ platform: 'kubernetes', standby: { missing: 0, duplicated: 0 } })
})
