// The same contracts on real Kafka in containers.
import { afterAll, beforeAll, describe } from 'vitest'
import { openDocker } from '../../src/adapters/docker/open-docker.ts'
import { openServiceProbe } from '../../src/adapters/http/client.ts'
import { openKafka } from '../../src/adapters/kafka/open-kafka.ts'
import { openSchemaRegistry } from '../../src/adapters/schema-registry/open-registry.ts'
import { systemClock } from '../../src/adapters/system/clock.ts'
import { createFileReader } from '../../src/adapters/system/file-reader.ts'
import { openZooKeeper } from '../../src/adapters/zookeeper/open-zookeeper.ts'
import { openLabFaults } from '../../src/lab/faults.ts'
import { findLab } from '../../src/lab/labs.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import { getLabsFolder } from '../docker/harness.ts'
import type { SharedDockerLab } from '../docker/shared-lab.ts'
import { describeFaultsContract } from './faults.contract.ts'
import { describePlatformContract } from './platform.contract.ts'
import { describeRebuildContract } from './rebuild.contract.ts'
import type { ClusterSubject } from './subject.ts'

interface DockerSubject {
  readonly subject: ClusterSubject
  close(): Promise<void>
}

const openDockerSubject = ({ sandbox, name, kafka }: SharedDockerLab): DockerSubject => {
  const lab = findLab(name, getLabsFolder(sandbox))
  if (lab?.settings.kind !== 'docker') throw new Error(`lab ${name} did not come up`)
  const { settings, bootstrap, zookeeper } = lab
  const platform = openDocker({ cluster: name, ...settings, env: process.env })
  const dial = platform.dial
  const opened = openKafka({ bootstrap, clientId: 'kdr-contract', tls: null, sasl: null, dial, requestTimeout: 3000 })
  const registry = openSchemaRegistry({ dial, ca: null, auth: null, timeout: 3000 })
  const services = openServiceProbe({ dial, ca: null, auth: null, timeout: 3000 })
  const coordination = zookeeper.length === 0 ? null : openZooKeeper({ servers: zookeeper, dial, timeout: 3000 })
  const subject: ClusterSubject = {
    mode: KAFKA_RELEASES[kafka].mode,
    ports: { clock: systemClock, platform, kafka: opened, backup: opened, coordination, connect: null, registry, files: createFileReader() },
    write: { platform, kafka: opened, probe: opened, restore: opened, registry, services },
    faults: openLabFaults(lab.stateFile),
    endpoints: bootstrap,
    zookeeperServers: zookeeper,
  }
  const close = async () => {
    await opened.close()
    await coordination?.close()
    await platform.close()
  }
  return { subject, close }
}

/**
 * Runs the platform contract only: Kafka answers the same in a container as in a process.
 * `everything` adds the fault and rebuild contracts, which need a lab with all its services.
 */
export const describeDockerContracts = (lab: SharedDockerLab, scope: 'platform' | 'everything'): void => {
  describe(`Kafka ${lab.kafka} in containers`, () => {
    let opened: DockerSubject | null = null
    beforeAll(async () => {
      await lab.up()
      opened = openDockerSubject(lab)
    })
    afterAll(() => opened?.close())
    const subject = async (): Promise<ClusterSubject> => {
      if (opened === null) throw new Error('the lab is not up')
      return opened.subject
    }
    describePlatformContract(lab.kafka, subject, 'crashes')
    if (scope !== 'everything') return
    describeFaultsContract(lab.kafka, subject)
    describeRebuildContract(lab.kafka, subject)
  })
}
