// A power cut in Docker. The restart policy of one broker starts it again and again while ZooKeeper is down.
import { execFileSync } from 'node:child_process'
import { describe } from 'vitest'
import { openDockerTestLab } from '../docker/docker-lab.ts'
import { shareDockerLab } from '../docker/shared-lab.ts'
import { testPowerCut } from '../lab/power-cut.suite.ts'
import { NODE_IDS, useLab } from '../lab/test-lab.ts'

describe('kdr on a test cluster of Kafka 3.5', () => {
  const shared = shareDockerLab('3.5', [], 'power-docker')
  testPowerCut(
    useLab(() => openDockerTestLab(shared)),
    {
      partitions: 6,
      steps: ['hold-brokers', 'copy-replicas'],
      cutPower: async ({ container }) => {
        for (const role of ['zookeeper', 'kafka'])
          await Promise.all(NODE_IDS.map((id) => container(`${role}-${id}`).stop({ t: 0 })))
      },
      runOnDisk: async ({ container }, broker, script) => {
        const { Mounts } = await container(`kafka-${broker}`).inspect()
        const volume = Mounts.find(({ Destination }) => Destination === '/var/lib/kafka/data')
        execFileSync('sh', ['-c', script], { cwd: volume?.Source ?? '/no/volume' })
      },
      powerUp: async ({ container }) => {
        await container('kafka-2').update({ RestartPolicy: { Name: 'always' } })
        await container('kafka-2').start()
      },
    },
  )
})
