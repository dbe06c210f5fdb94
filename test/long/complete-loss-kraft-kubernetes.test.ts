// A complete loss on Kubernetes with KRaft, rebuilt from the manifests that were deployed.
import { afterAll, describe, expect, it } from 'vitest'
import { KUBECONFIG, REBUILT_DRILL_REPORT } from '../kubernetes/harness.ts'
import { createSandbox } from '../real/harness.ts'
import { expectExit } from '../real/kdr-run.ts'

const TIMEOUT_MS = 15 * 60_000

describe('a complete loss on Kubernetes with KRaft', () => {
  const sandbox = createSandbox()
  afterAll(() => sandbox.clear())

  it('is recovered from the manifests that were deployed, with the application running again', {
    timeout: 2 * TIMEOUT_MS,
  }, async () => {
    const result = await sandbox.kdr(
      ['drill', 'complete-loss', '--platform', 'kubernetes', '--kafka', '4', '--output', 'json'],
      { env: { KUBECONFIG } },
    )
    expectExit(result, 0)
    expect(JSON.parse(result.out)).toMatchObject({ ...REBUILT_DRILL_REPORT, kafka: '4' })
    expect(result.err).toContain('app1 is ready')
  })
})
