// A lab in Docker, for the scenario suites of test/lab.
import type Docker from 'dockerode'
import type { DockerEngine } from '../../src/adapters/docker/engine.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import { createLabFaults, openTestLedger, type TestLab } from '../lab/test-lab.ts'
import { openDockerLabClients, openTestEngine, snapshotProject, watchProjectEvents } from './harness.ts'
import type { SharedDockerLab } from './shared-lab.ts'

export interface DockerTestLab extends TestLab {
  readonly engine: DockerEngine
  readonly project: string
  /** By its compose service, such as `kafka-1`. */
  container(service: string): Docker.Container
}

/** Connects to a lab, and starts it first if necessary. `close` leaves it up. */
export const openDockerTestLab = async ({ name, kafka, sandbox, up }: SharedDockerLab): Promise<DockerTestLab> => {
  await up()
  const engine = openTestEngine()
  const clients = openDockerLabClients(sandbox, name)
  const { project } = clients
  const ledger = await openTestLedger(clients)
  const nodeName: TestLab['nodeName'] = (role, id) => `${name}-${role === 'broker' ? 'kafka' : role}-${id}`
  return {
    ...createLabFaults(sandbox, name, nodeName),
    platform: 'docker',
    mode: KAFKA_RELEASES[kafka].mode,
    sandbox,
    name,
    flags: ['--cluster', name],
    clients,
    ledger,
    engine,
    project,
    nodeName,
    container: (service) => engine.docker.getContainer(`${name}-${service}`),
    startNode: async (role, id) => void (await engine.docker.getContainer(nodeName(role, id)).start()),
    snapshot: () => snapshotProject(engine, project),
    recordChanges: async (work) => {
      const listChanges = await watchProjectEvents(engine, project)
      const result = await work()
      return { result, changes: await listChanges() }
    },
    close: async () => {
      await ledger.stop()
      await clients.close()
      engine.close()
    },
  }
}
