// The same contracts on real Kafka in containers.
import { afterAll, beforeAll, describe } from 'vitest'
import { openLabFaults } from '../../src/lab/faults.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import { type DockerLabClients, openDockerLabClients } from '../docker/harness.ts'
import type { SharedDockerLab } from '../docker/shared-lab.ts'
import { describeFaultsContract } from './faults.contract.ts'
import { describePlatformContract } from './platform.contract.ts'
import { describeRebuildContract } from './rebuild.contract.ts'
import { type ClusterSubject, toClusterSubject } from './subject.ts'

/**
 * Needs a lab with all its services. It leaves out the Kafka contracts: Kafka answers the same in a container as in a
 * process.
 */
export const describeDockerContracts = (lab: SharedDockerLab): void => {
  describe(`Kafka ${lab.kafka} in containers`, () => {
    let clients: DockerLabClients
    let opened: ClusterSubject
    beforeAll(async () => {
      await lab.up()
      clients = openDockerLabClients(lab.sandbox, lab.name)
      opened = toClusterSubject(clients, KAFKA_RELEASES[lab.kafka].mode, openLabFaults(clients.stateFile))
    })
    afterAll(() => clients?.close())
    const subject = async () => opened
    describePlatformContract(lab.kafka, subject, 'crashes')
    describeFaultsContract(lab.kafka, subject)
    describeRebuildContract(lab.kafka, subject)
  })
}
