// Which worker of which Job a pod is.
import { expect, it } from 'vitest'
import type { CreateInvocation } from '../../../../../../src/cli/commands/backup/create/create.ts'
import { runCreateWorker } from '../../../../../../src/cli/commands/backup/create/shard.ts'

it('a backup worker pod refuses to run if it is not told which Job it belongs to, as on Kubernetes before 1.27', async () => {
  const invocation = {
    env: { KDR_JOB: '', JOB_COMPLETION_INDEX: '0' },
    options: { workers: 2 },
  } as unknown as CreateInvocation
  await expect(runCreateWorker(invocation)).rejects.toMatchObject({
    exit: 'usage',
    message: '--workers needs Kubernetes 1.27 or later',
  })
})
