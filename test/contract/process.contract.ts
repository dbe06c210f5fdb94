// The same contracts on real Kafka, as processes of this machine: one lab per version, shared by all suites.
import { mkdtempSync, rmSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, describe } from 'vitest'
import { openServiceProbe } from '../../src/adapters/http/client.ts'
import { openKafka } from '../../src/adapters/kafka/open-kafka.ts'
import { openProcess } from '../../src/adapters/process/open-process.ts'
import { openSchemaRegistry } from '../../src/adapters/schema-registry/open-registry.ts'
import { systemClock } from '../../src/adapters/system/clock.ts'
import { createFileReader } from '../../src/adapters/system/file-reader.ts'
import { openZooKeeper } from '../../src/adapters/zookeeper/open-zookeeper.ts'
import { openLabFaults } from '../../src/lab/faults.ts'
import { findLab } from '../../src/lab/labs.ts'
import { startLab, takeLabDown } from '../../src/lab/lifecycle.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import type { LabService, LabVersion } from '../../src/model/lab.ts'
import { describeCoordinationContract } from './coordination.contract.ts'
import { describeFaultsContract } from './faults.contract.ts'
import { describeKafkaContract } from './kafka.contract.ts'
import { describeKafkaBackupContract } from './kafka-backup.contract.ts'
import { describeDegradedKafkaContract } from './kafka-degraded.contract.ts'
import { describeKafkaRawContract } from './kafka-raw.contract.ts'
import { describePlatformContract } from './platform.contract.ts'
import { describeRebuildContract } from './rebuild.contract.ts'
import { describeRegistryContract } from './registry.contract.ts'
import type { ClusterSubject } from './subject.ts'

interface ProcessSubject {
  readonly subject: ClusterSubject
  close(): Promise<void>
}

const startProcessSubject = async (home: string, name: string, kafka: LabVersion, services: readonly LabService[]): Promise<ProcessSubject> => {
  const cache = path.join(process.env['XDG_CACHE_HOME'] ?? path.join(homedir(), '.cache'), 'kdr')
  const { signal } = new AbortController()
  await startLab({ name, platform: 'process', with: services, kafka, home, cache, kafkaHome: process.env['KAFKA_HOME'] ?? null, progress: () => {}, signal })
  const lab = findLab(name, home)
  if (lab === null) throw new Error(`lab ${name} did not come up`)
  const platform = openProcess(lab.stateFile)
  const dial = platform.dial
  const opened = openKafka({ bootstrap: lab.bootstrap, clientId: 'kdr-contract', tls: null, sasl: null, dial, requestTimeout: 3000 })
  const registry = openSchemaRegistry({ dial, ca: null, auth: null, timeout: 3000 })
  const coordination = lab.zookeeper.length === 0 ? null : openZooKeeper({ servers: lab.zookeeper, dial, timeout: 3000 })
  const subject: ClusterSubject = {
    mode: KAFKA_RELEASES[kafka].mode,
    ports: { clock: systemClock, platform, kafka: opened, backup: opened, coordination, connect: null, registry, files: createFileReader() },
    write: { platform, kafka: opened, probe: opened, restore: opened, registry, services: openServiceProbe({ dial, ca: null, auth: null, timeout: 3000 }) },
    faults: openLabFaults(lab.stateFile),
    endpoints: lab.bootstrap,
    zookeeperServers: lab.zookeeper,
  }
  const close = async () => {
    await opened.close()
    await coordination?.close()
    await platform.close()
  }
  return { subject, close }
}

/** Runs suites on their own lab. Use one lab per test file, so that two files can run in parallel. */
const describeWithLab = (kafka: LabVersion, services: readonly LabService[], suites: (subject: () => Promise<ClusterSubject>) => void): void => {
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
    suites(async () => {
      if (opened === null) throw new Error('the lab is not up')
      return opened.subject
    })
  })
}

/** All cluster contracts, on a lab of this version. */
export const describeProcessContracts = (kafka: LabVersion): void =>
  describeWithLab(kafka, [], (subject) => {
    describePlatformContract(kafka, subject)
    describeFaultsContract(kafka, subject)
    describeKafkaContract(kafka, subject)
    describeKafkaBackupContract(kafka, subject)
    describeKafkaRawContract(kafka, subject)
    describeDegradedKafkaContract(kafka, subject)
    if (KAFKA_RELEASES[kafka].mode === 'zookeeper') describeCoordinationContract(kafka, subject)
  })

/** The registry contract, then the rebuild contract, which replaces the cluster below the services. */
export const describeServiceContracts = (kafka: LabVersion): void =>
  describeWithLab(kafka, ['schema-registry', 'application'], (subject) => {
    describeRegistryContract(kafka, subject)
    describeRebuildContract(kafka, subject)
  })
