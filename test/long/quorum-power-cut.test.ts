// A power cut of labs of processes, with up to 1,000 partitions.
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { describe } from 'vitest'
import { compact } from '../../src/collections.ts'
import { testPowerCut } from '../lab/power-cut.suite.ts'
import { useLab } from '../lab/test-lab.ts'
import { openCombinedTestLab, openCustomTestLab, openProcessTestLab } from '../real/process-lab.ts'
import { waitUntil } from '../real/waiting.ts'

const brokerIds = [1, 2, 3, 4, 5, 6]

describe.each([
  ['ZooKeeper', () => openProcessTestLab('power-35', '3.5'), 1000, 'copy-replicas', 3],
  ['KRaft controllers of Kafka 4', () => openProcessTestLab('power-4', '4'), 1000, 'elect-furthest', 3],
  ['combined brokers and controllers', () => openCombinedTestLab('power-combined'), 12, 'copy-replicas', 3],
  [
    'six brokers and ZooKeeper',
    () => openCustomTestLab('power-six-35', { kafka: '3.5', brokerIds }),
    6,
    'start-broker',
    6,
  ],
  ['six brokers and KRaft', () => openCustomTestLab('power-six-4', { kafka: '4', brokerIds }), 6, 'start-broker', 6],
] as const)('the recovery from a power cut in a cluster with %s', (_, open, partitions, step, brokers) => {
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
