// The quorum suite in Docker.
import { writeFile } from 'node:fs/promises'
import path from 'node:path'
import { describe } from 'vitest'
import { testQuorumRecovery } from '../lab/quorum.suite.ts'
import { type TestLab, useLab } from '../lab/test-lab.ts'
import { newDeadline } from '../real/waiting.ts'
import { openDockerTestLab } from './docker-lab.ts'
import type { SharedDockerLab } from './shared-lab.ts'

/** A container has two volumes: snapshots and transaction logs. */
const copyZooKeeperData = async ({ clients, sandbox, nodeName }: TestLab): Promise<string> => {
  const copies = await clients.platform.archiveDataDirs(nodeName('zookeeper', 1), newDeadline())
  const files = copies.map((_, at) => path.join(sandbox.home, `zookeeper-1-${at}.tar.gz`))
  for (const [at, { tar }] of copies.entries()) await writeFile(files[at] ?? '', tar)
  return files.join()
}

export const describeDockerQuorum = (lab: SharedDockerLab) =>
  describe(`kdr on Kafka ${lab.kafka} in Docker`, () => {
    const getLab = useLab(() => openDockerTestLab(lab))
    testQuorumRecovery(getLab, { copyZooKeeperData })
  })
