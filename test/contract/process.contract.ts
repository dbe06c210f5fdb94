// The same contracts on real Kafka, as processes of this machine: one lab per version, shared by all suites.
import { appendFileSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, describe } from 'vitest'
import { openProcess } from '../../src/adapters/process/open-process.ts'
import { readProcessState } from '../../src/adapters/process/state-file.ts'
import { openLabFaults } from '../../src/lab/faults.ts'
import { findLab } from '../../src/lab/labs.ts'
import { startLab, takeLabDown } from '../../src/lab/lifecycle.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import type { LabService, LabVersion } from '../../src/model/lab.ts'
import { seconds } from '../../src/units.ts'
import { KDR_CACHE_FOLDER } from '../lab/real-lab.ts'
import { connectLabClients } from '../real/harness.ts'
import { describeCoordinationContract } from './coordination.contract.ts'
import { describeElectionsContract } from './elections.contract.ts'
import { describeFaultsContract } from './faults.contract.ts'
import { describeKafkaContract } from './kafka.contract.ts'
import { describeKafkaBackupContract } from './kafka-backup.contract.ts'
import { describeDegradedKafkaContract } from './kafka-degraded.contract.ts'
import { describeKafkaRawContract } from './kafka-raw.contract.ts'
import { describePlatformContract } from './platform.contract.ts'
import { describeRebuildContract } from './rebuild.contract.ts'
import { describeRegistryContract } from './registry.contract.ts'
import { describeRemovedSegmentsContract } from './removed-segments.contract.ts'
import { type ClusterSubject, toClusterSubject } from './subject.ts'

interface ProcessSubject {
  readonly subject: ClusterSubject
  readonly stateFile: string
  close(): Promise<void>
}

const startProcessSubject = async (
  home: string,
  name: string,
  kafka: LabVersion,
  services: readonly LabService[],
): Promise<ProcessSubject> => {
  const { signal } = new AbortController()
  await startLab({
    name,
    platform: 'process',
    with: services,
    kafka,
    home,
    cache: KDR_CACHE_FOLDER,
    kafkaHome: process.env['KAFKA_HOME'] ?? null,
    progress: () => {},
    signal,
  })
  const lab = findLab(name, home)
  if (lab === null) throw new Error(`lab ${name} did not come up`)
  const clients = connectLabClients(openProcess(lab.stateFile), lab)
  // Reads give up soon, so that a hung broker shows as silent. A write cannot be repeated, so it waits for a busy one.
  const patient = connectLabClients(openProcess(lab.stateFile), lab, seconds(25))
  const write = { ...clients.write, probe: patient.kafka }
  return {
    subject: toClusterSubject({ ...clients, write }, KAFKA_RELEASES[kafka].mode, openLabFaults(lab.stateFile)),
    stateFile: lab.stateFile,
    close: async () => void (await Promise.all([clients.close(), patient.close()])),
  }
}

/** Runs suites on their own lab. Use one lab per test file, so that two files can run in parallel. */
const describeWithLab = (
  kafka: LabVersion,
  services: readonly LabService[],
  suites: (subject: () => Promise<ClusterSubject>, getStateFile: () => string) => void,
): void => {
  describe(`Kafka ${kafka} as processes`, () => {
    const lab = ['contract', kafka, ...services].join('-')
    let home = ''
    let opened: ProcessSubject | null = null
    beforeAll(async () => {
      home = mkdtempSync(path.join(tmpdir(), 'kdr-contract-'))
      opened = await startProcessSubject(home, lab, kafka, services)
    })
    afterAll(async () => {
      await opened?.close()
      await takeLabDown(lab, home)
      rmSync(home, { recursive: true, force: true })
    })
    const getOpened = (): ProcessSubject => {
      if (opened === null) throw new Error('the lab is not up')
      return opened
    }
    suites(
      async () => getOpened().subject,
      () => getOpened().stateFile,
    )
  })
}

const REQUEST_CONTRACTS = [describeKafkaContract, describeKafkaBackupContract, describeKafkaRawContract]

/** The contracts of Kafka's requests. They stop no node. */
export const describeRequestContracts = (kafka: LabVersion): void =>
  describeWithLab(kafka, [], (subject) => {
    for (const describeContract of REQUEST_CONTRACTS) describeContract(kafka, subject)
  })

/** The cluster contracts that stop nodes, on a lab of this version. `withRequests` adds those that stop none. */
export const describeProcessContracts = (kafka: LabVersion, { withRequests = false } = {}): void =>
  describeWithLab(kafka, [], (subject, getStateFile) => {
    describePlatformContract(kafka, subject)
    describeFaultsContract(kafka, subject)
    if (withRequests) for (const describeContract of REQUEST_CONTRACTS) describeContract(kafka, subject)
    describeDegradedKafkaContract(kafka, subject)
    describeRemovedSegmentsContract(kafka, subject)
    if (KAFKA_RELEASES[kafka].mode === 'zookeeper')
      describe('with ZooKeeper', () => describeCoordinationContract(kafka, subject))
    if (kafka === '4')
      describe('with eligible leader replicas', () =>
        describeElectionsContract(kafka, subject, (name, key, value) => {
          const node = readProcessState(getStateFile()).nodes.find((each) => each.name === name)
          appendFileSync(node?.file ?? '', `${key}=${value}\n`)
        }))
  })

/** The registry contract, then the rebuild contract, which replaces the cluster below the services. */
export const describeServiceContracts = (kafka: LabVersion): void =>
  describeWithLab(kafka, ['schema-registry', 'application'], (subject) => {
    describeRegistryContract(kafka, subject)
    describeRebuildContract(kafka, subject)
  })
