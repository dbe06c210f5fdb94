// A power cut of a lab of processes.
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { describe } from 'vitest'
import { compact } from '../../src/collections.ts'
import { testPowerCut } from '../lab/power-cut.suite.ts'
import { useLab } from '../lab/test-lab.ts'
import type { openProcessTestLab } from './process-lab.ts'
import { waitUntil } from './waiting.ts'

interface PowerCut {
  readonly open: () => ReturnType<typeof openProcessTestLab>
  readonly partitions: number
  readonly brokers: number
  /** The step that the recovery must take. */
  readonly step: string
}

export const describeProcessPowerCut = (layout: string, { open, partitions, brokers, step }: PowerCut) =>
  describe(`the recovery from a power cut in a cluster with ${layout}`, () => {
    testPowerCut(useLab(open), {
      partitions,
      brokers,
      steps: [step],
      cutPower: async ({ clients }) => {
        const listRunning = async () => compact(Object.values(await clients.uids()))
        for (const uid of await listRunning()) process.kill(Number.parseInt(uid, 10), 'SIGKILL')
        await waitUntil('no node runs', async () => (await listRunning()).length === 0)
      },
      runOnDisk: (lab, broker, script) =>
        promisify(execFile)('sh', ['-c', script], { cwd: lab.nodePath(`kafka${broker}`, 'data') }),
    })
  })
