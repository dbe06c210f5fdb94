// The Schema Registry suite in Docker, on the lab of a drill, and what only containers show: Connect down too, brokers
// paused or disconnected.
import { afterAll, describe, expect, it } from 'vitest'
import type { LabVersion } from '../../src/model/lab.ts'
import {
  expectDiagnosis,
  expectRegistryRecovery,
  type RegistryTestLab,
  testRegistryRecovery,
  waitForScenarios,
} from '../lab/schema-registry.suite.ts'
import { expectRecovery, expectRefusal, runDiagnose, useLab, waitForHealthyLab } from '../lab/test-lab.ts'
import type { KdrSandbox } from '../real/harness.ts'
import { expectExit } from '../real/kdr-run.ts'
import { waitUntil } from '../real/waiting.ts'
import { type DockerTestLab, openDockerTestLab } from './docker-lab.ts'
import { createDockerSandbox } from './harness.ts'

/** The versions that the drill registers: ids with gaps, a reference, a soft-deleted version. */
const DRILL_VERSIONS = [
  '__kdr_drill_orders-value 1 107',
  '__kdr_drill_orders-value 2 109',
  'kdr-drill-basket 1 112',
  'kdr-drill-customer 1 104',
  'kdr-drill-retired 1 103 deleted',
]

type DockerRegistryLab = RegistryTestLab & DockerTestLab

/** The drill loses every schema under load, restores them under their old ids, and keeps its lab. */
const openDrilledLab = async (sandbox: KdrSandbox, kafka: LabVersion): Promise<DockerRegistryLab> => {
  const name = `drill-docker-${kafka}-schema-registry`
  const services = ['schema-registry', 'schema-registry-2']
  const workloads = services.map((service) => `${name}-${service}`)
  const drill = async () => {
    const result = await sandbox.kdr([
      'drill',
      'schema-registry',
      '--platform',
      'docker',
      '--kafka',
      kafka,
      '--fault',
      'lose-schemas',
      '--keep',
      '--output',
      'json',
    ])
    const report = {
      platform: 'docker',
      fault: 'lose-schemas',
      broken: workloads,
      ledger: { lost: 0 },
      outcome: 'recovered',
      problems: [],
    }
    expect(JSON.parse(expectExit(result, 0).out)).toMatchObject(report)
  }
  const lab = await openDockerTestLab({ name, kafka, sandbox, up: drill })
  return {
    ...lab,
    versions: DRILL_VERSIONS,
    fullSubject: 'kdr-drill-customer',
    workloads,
    listUrls: () => services.map((service) => `http://${service}:8081`),
  }
}

const getNetworkName = ({ project }: DockerTestLab): string => `${project}_kafka-network`

const createConnectContainer = async (lab: DockerTestLab) => {
  const broker = await lab.container('kafka-1').inspect()
  return lab.engine.docker.createContainer({
    name: `${lab.name}-kafka-connect`,
    Image: broker.Image,
    Labels: { ...broker.Config.Labels, 'com.docker.compose.service': 'kafka-connect' },
    Env: [
      'CONNECT_BOOTSTRAP_SERVERS=kafka-1:29092,kafka-2:29092,kafka-3:29092',
      'CONNECT_GROUP_ID=kafka-connect',
      ...['CONFIG', 'OFFSET', 'STATUS'].flatMap((of) => [
        `CONNECT_${of}_STORAGE_TOPIC=connect-${of.toLowerCase()}`,
        `CONNECT_${of}_STORAGE_REPLICATION_FACTOR=3`,
        ...(of === 'CONFIG' ? [] : [`CONNECT_${of}_STORAGE_PARTITIONS=1`]),
      ]),
      'CONNECT_KEY_CONVERTER=org.apache.kafka.connect.storage.StringConverter',
      'CONNECT_VALUE_CONVERTER=org.apache.kafka.connect.storage.StringConverter',
      'CONNECT_PLUGIN_DISCOVERY=service_load',
    ],
    Healthcheck: { Test: ['NONE'] },
    HostConfig: { NetworkMode: getNetworkName(lab) },
    NetworkingConfig: { EndpointsConfig: { [getNetworkName(lab)]: { Aliases: ['kafka-connect'] } } },
  })
}

const testContainerFaults = (getLab: () => DockerRegistryLab): void => {
  it("lists failures of a broker, Schema Registry and Connect in the order of repair, and requires the broker's recovery first", async () => {
    const lab = getLab()
    const connect = await createConnectContainer(lab)
    try {
      await connect.start()
      await waitForHealthyLab(lab)
      await connect.kill({ signal: 'SIGKILL' })
      await waitForScenarios(lab, 'connect')
      await lab.injectFault('schemas-leaderless')
      await lab.injectFault('kill-registry')
      await expectDiagnosis(lab, 'single-broker', 'schema-registry', 'connect')
      expect(await expectRefusal(lab, 'schema-registry')).toContain('kdr recover single-broker')
    } finally {
      await connect.remove({ force: true })
    }
    await expectRecovery(lab, 'single-broker')
    await expectRegistryRecovery(lab)
  })

  const network = () => getLab().engine.docker.getNetwork(getNetworkName(getLab()))
  it.each([
    [
      'paused',
      (service: string) => getLab().container(service).pause(),
      (service: string) => getLab().container(service).unpause(),
    ],
    [
      'disconnected',
      (service: string) => network().disconnect({ Container: `${getLab().name}-${service}`, Force: true }),
      (service: string) =>
        network().connect({ Container: `${getLab().name}-${service}`, EndpointConfig: { Aliases: [service] } }),
    ],
  ])('diagnoses a multi-broker failure when two of three brokers are %s', async (_, lose, repair) => {
    const lab = getLab()
    await waitForHealthyLab(lab)
    for (const id of [1, 2]) await lose(`kafka-${id}`)
    try {
      await waitUntil(
        'kdr diagnoses multi-broker',
        async () => (await runDiagnose(lab)).verdict === 'multi-broker',
        60_000,
      )
      const diagnosis = await runDiagnose(lab)
      expect(diagnosis.verdict, JSON.stringify(diagnosis)).toBe('multi-broker')
    } finally {
      for (const id of [1, 2]) await repair(`kafka-${id}`)
    }
    await waitForHealthyLab(lab)
  })
}

export const describeDockerRegistry = (kafka: LabVersion) =>
  describe(`kdr on Kafka ${kafka} in Docker`, () => {
    const sandbox = createDockerSandbox()
    afterAll(() => sandbox.clear())
    const getLab = useLab(() => openDrilledLab(sandbox, kafka))
    testRegistryRecovery(getLab, () => testContainerFaults(getLab))
  })
