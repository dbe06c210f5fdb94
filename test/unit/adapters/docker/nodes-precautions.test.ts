// What the engine would do to a container as `docker inspect` shows it, and what to write or type to change that.
import { expect, it } from 'vitest'
import type { DockerContainer } from '../../../../src/adapters/docker/containers.ts'
import { listDockerPrecautions } from '../../../../src/adapters/docker/nodes.ts'
import { createDockerFormatter } from '../../../../src/adapters/docker/project.ts'
import type { NodeRole } from '../../../../src/model/node.ts'

const container = (
  roles: readonly NodeRole[],
  config: object,
  host: object,
  env: Readonly<Record<string, string>> = {},
): DockerContainer =>
  ({
    name: 'kafka-1',
    service: 'kafka-1',
    roles,
    env: new Map(Object.entries(env)),
    inspected: { Config: config, HostConfig: host },
  }) as unknown as DockerContainer
const docker = createDockerFormatter({ host: null, context: 'prod' })

it("reports Docker's default stop timeout of 10 s, and the memory limit and heap size of a container", () => {
  const [kafka] = listDockerPrecautions(
    [container(['broker'], { StopTimeout: null }, { Memory: 2e9 }, { KAFKA_HEAP_OPTS: '-Xmx1G' })],
    docker,
  )
  expect(kafka).toMatchObject({
    grace: { value: 10_000 },
    memory: { value: 2e9 },
    heap: { value: 1024 ** 3 },
    boots: false,
  })
  expect(kafka?.remedies.restart?.commands).toEqual(['docker --context prod update --restart unless-stopped kafka-1'])
})

it("reads a container's stop timeout and restart policy, and treats a memory limit of 0 as no limit", () => {
  const [zookeeper] = listDockerPrecautions(
    [container(['zookeeper'], { StopTimeout: 120 }, { Memory: 0, RestartPolicy: { Name: 'unless-stopped' } })],
    docker,
  )
  expect(zookeeper).toMatchObject({ grace: { value: 120_000 }, memory: { value: null }, boots: true })
})

it('kdr does not check the stop timeout and memory limit of a container that stores no data, such as a Schema Registry', () =>
  expect(listDockerPrecautions([container(['schema-registry'], {}, {})], docker)).toEqual([]))
