// The plan of a Docker lab, without an engine.
import { mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { canMountTmpfs } from '../../../../src/lab/disk-faults.ts'
import { isDockerLab, readDockerLab, toLabProjectName, writeDockerLab } from '../../../../src/lab/docker/lab-file.ts'
import { listDockerPortOffsets, planDockerLab } from '../../../../src/lab/docker/plan.ts'
import { openLabFaults } from '../../../../src/lab/faults.ts'
import { readLabStatus } from '../../../../src/lab/labs.ts'
import { KAFKA_RELEASES } from '../../../../src/lab/versions.ts'
import type { LabService, LabVersion } from '../../../../src/model/lab.ts'
import { FAULTS_BY_PLATFORM } from '../../../../src/ports/faults.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

const plan = (kafka: LabVersion, name = 'old', services: readonly LabService[] = []) =>
  planDockerLab({
    name,
    release: KAFKA_RELEASES[kafka],
    clusterId: 'AAAAAAAAAAAAAAAAAAAAAA',
    images: { KDR_KAFKA_IMAGE: 'kafka:1' },
    base: 19_000,
    host: '127.0.0.1',
    bind: '127.0.0.1',
    with: services,
  })

const LAB = {
  name: 'old',
  project: 'kdr-old',
  host: null,
  context: null,
  kafka: '3.5.2',
  mode: 'zookeeper' as const,
  files: ['/labs/old/docker-compose.yml'],
  bootstrap: ['127.0.0.1:19001'],
  zookeeper: [],
  settingUp: null,
}

const inFolder = (test: (file: string, home: string) => Promise<void> | void) => async () => {
  const home = createTestFolder('lab-file')
  await test(path.join(home, 'lab.json'), home)
}

describe('planning a Docker lab', () => {
  it.each<LabVersion>(['3.5', '3.9', '4'])(
    'publishes exactly the reserved ports for Kafka %s, on loopback only',
    (kafka) => {
      const { variables, bootstrap, zookeeper } = plan(kafka)
      const claimed = listDockerPortOffsets(KAFKA_RELEASES[kafka], []).map((offset) => 19_000 + offset)
      const published = [...bootstrap, ...zookeeper].map((address) => Number(address.split(':')[1]))
      expect(published.sort()).toEqual([...claimed].sort())
      expect(variables['KAFKA_BIND']).toBe('127.0.0.1')
    },
  )

  it('picks the compose file for ZooKeeper or for KRaft, and sets a cluster id only for KRaft', () => {
    expect(plan('3.5')).toMatchObject({
      shipped: 'docker-compose.yml',
      quorum: ['zookeeper-1', 'zookeeper-2', 'zookeeper-3'],
    })
    expect(plan('4')).toMatchObject({
      shipped: 'docker-compose-kraft.yml',
      quorum: ['controller-1', 'controller-2', 'controller-3'],
    })
    expect([plan('3.5').variables['CLUSTER_ID'], plan('4').variables['CLUSTER_ID']]).toEqual([
      undefined,
      'AAAAAAAAAAAAAAAAAAAAAA',
    ])
  })

  it('adds two Schema Registries on request, each on its own port', () => {
    expect(plan('4').registries).toEqual([])
    const { registries, services: started, override, variables } = plan('4', 'old', ['schema-registry'])
    expect(started).toEqual(['schema-registry', 'schema-registry-2'])
    const claimed = listDockerPortOffsets(KAFKA_RELEASES['4'], ['schema-registry']).map((offset) => 19_000 + offset)
    for (const address of registries) expect(claimed).toContain(Number(address.split(':')[1]))
    expect(new Set(registries).size).toBe(2)
    expect(registries[0]).toBe(`127.0.0.1:${variables['SCHEMA_REGISTRY_PORT']}`)
    const { services } = override as { services: Record<string, { ports?: string[] }> }
    expect(services['schema-registry-2']?.ports).toEqual([`${registries[1]}:8081`])
  })

  it("adds an application on request, with every broker's address and its own port", () => {
    expect(plan('4').application).toBeNull()
    const { application, services: started, override } = plan('4', 'old', ['application'])
    expect(started).toEqual(['app1'])
    expect(
      listDockerPortOffsets(KAFKA_RELEASES['4'], ['application']).map((offset) => `127.0.0.1:${19_000 + offset}`),
    ).toContain(application)
    const { services } = override as {
      services: Record<string, { ports?: string[]; environment?: Record<string, unknown> }>
    }
    expect(services['app1']?.ports).toEqual([`${application}:8080`])
    expect(services['app1']?.environment?.['APPLICATION_BOOTSTRAP_SERVERS']).toBe(
      'kafka-1:29092,kafka-2:29092,kafka-3:29092',
    )
  })

  it("uses plain container names in the default lab, and prefixes them with the lab's name in other labs", () => {
    expect([plan('4', 'lab').variables['KDR_PREFIX'], plan('4', 'old').variables['KDR_PREFIX']]).toEqual(['', 'old-'])
    expect(toLabProjectName('Old.3')).toBe('kdr-old-3')
  })
})

describe('the state file of a Docker lab', () => {
  it(
    'reads back what was written, and distinguishes a Docker lab from a lab of processes',
    inFolder((file) => {
      expect(isDockerLab(file)).toBe(false)
      writeFileSync(file, '{"schema":"kdr/process/1"}')
      expect(isDockerLab(file)).toBe(false)
      writeDockerLab(file, LAB)
      expect(isDockerLab(file)).toBe(true)
      expect(readDockerLab(file)).toEqual({ schema: 'kdr/docker-lab/1', ...LAB })
    }),
  )

  it(
    'rejects a damaged file',
    inFolder((file) => {
      writeFileSync(file, '{"schema":"kdr/docker-lab/1","name"')
      expect(() => readDockerLab(file)).toThrow(expect.objectContaining({ code: 'state-file-invalid', exit: 'usage' }))
    }),
  )

  it(
    "fails to read the lab's status if its Docker engine is unreachable",
    inFolder(async (_, home) => {
      mkdirSync(path.join(home, 'old'))
      writeDockerLab(path.join(home, 'old', 'lab.json'), { ...LAB, host: `unix://${home}/nothing.sock` })
      await expect(readLabStatus('old', home)).rejects.toMatchObject({ code: 'docker-unreachable' })
    }),
  )
})

describe('the faults that a lab supports', () => {
  it(
    'offers container faults in a Docker lab, and refuses them in a lab of processes',
    inFolder(async (file) => {
      writeDockerLab(file, LAB)
      expect([...openLabFaults(file).supported].sort()).toEqual(
        FAULTS_BY_PLATFORM.docker.filter((fault) => fault !== 'fill-disk' || canMountTmpfs()).sort(),
      )
      const node = {
        name: 'kafka1',
        roles: ['broker'],
        file: '/k/n',
        home: '/k',
        dataDirs: ['/k/d'],
        listeners: ['127.0.0.1:1'],
        argv: ['java', 'M', '/k/n'],
        format: null,
      }
      const state = {
        schema: 'kdr/process/1',
        cluster: 'p',
        id: 'x',
        kafka: '4.3.1',
        mode: 'kraft',
        ports: [1],
        tools: '/k/bin',
        settingUp: null,
        nodes: [node],
      }
      writeFileSync(file, JSON.stringify(state))
      const faults = openLabFaults(file)
      expect(faults.supported).not.toContain('pause-broker')
      await expect(faults.inject('pause-broker', {}, NO_ABORT)).rejects.toMatchObject({
        code: 'not-on-this-platform',
        exit: 'usage',
      })
    }),
  )
})
