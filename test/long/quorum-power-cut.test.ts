// A power cut of labs of processes, with up to 1,000 partitions.
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { describe } from 'vitest'
import { compact } from '../../src/collections.ts'
import { testPowerCut } from '../lab/power-cut.suite.ts'
import { useLab } from '../lab/test-lab.ts'
import { openCombinedTestLab, openProcessTestLab } from '../real/process-lab.ts'
import { waitUntil } from '../real/waiting.ts'

describe.each([
  ['ZooKeeper', () => openProcessTestLab('power-35', '3.5'), 1000, 'copy-replicas'],
  ['KRaft controllers of Kafka 4', () => openProcessTestLab('power-4', '4'), 1000, 'elect-whole'],
  ['combined brokers and controllers', () => openCombinedTestLab('power-combined'), 12, 'copy-replicas'],
] as const)('the recovery from a power cut in a cluster with %s', (_, open, partitions, step) => {
  testPowerCut(useLab(open), {
    partitions,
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
