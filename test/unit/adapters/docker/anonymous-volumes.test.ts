// A new container has an empty anonymous volume. Only a complete search proves that the old one is lost.
import { createServer } from 'node:http'
import { expect, it } from 'vitest'
import { matchAnonymousVolumes } from '../../../../src/adapters/docker/anonymous-volumes.ts'
import { resolveDockerEndpoint } from '../../../../src/adapters/docker/endpoint.ts'
import { openDockerEngine } from '../../../../src/adapters/docker/engine.ts'
import type { ComposeSnapshot } from '../../../../src/adapters/docker/volumes.ts'
import { classifyByVolume } from '../../../../src/judgement/brokers/failure-rules.ts'
import { classifyCompleteLoss } from '../../../../src/judgement/loss/complete-loss.ts'
import { listenDuringTest } from '../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { asKnown, makeHealthySurvey, makeNode, makeVolume, UNKNOWN_VALUE } from '../../../helpers/survey.ts'

const OLD_VOLUMES = [{ Name: 'a'.repeat(64) }]
const SERVICES = asKnown([{ name: 'kafka1', service: 'kafka', image: 'kafka', definition: '{}' }])

/** `volumes` is null if the engine refuses to list them. */
const readFromRemoteEngine = async (volumes: typeof OLD_VOLUMES | null, services = SERVICES) => {
  const server = createServer(({ url }, response) => {
    response.writeHead(volumes === null ? 403 : 200, { connection: 'close' })
    response.end(JSON.stringify(url?.includes('/volumes') ? { Volumes: volumes } : []))
  })
  const host = `tcp://127.0.0.1:${await listenDuringTest(server)}`
  const snapshot = {
    engine: openDockerEngine(resolveDockerEndpoint({ host, context: null }, {})),
    engineInfo: { reachesContainers: false },
    containers: [],
    services,
    commands: { docker: 'docker', compose: 'docker compose' },
  } as unknown as ComposeSnapshot
  const disk = makeVolume('data', { state: asKnown('blank'), anonymousMount: '/var/lib/kafka' })
  const node = makeNode('kafka1', ['broker'], 1, { state: asKnown('stopped'), volumes: [disk] })
  const nodes = await matchAnonymousVolumes(snapshot, [node], NO_ABORT)
  const survey = { ...makeHealthySurvey(), members: asKnown(nodes), coordination: UNKNOWN_VALUE, volumes: asKnown([]) }
  return { node: nodes[0], judge: (...gone: number[]) => classifyCompleteLoss(survey, { gone, goneNodes: [] }).state }
}

it.each([
  ['read the contents of a volume', OLD_VOLUMES, SERVICES],
  ['list the volumes', null, SERVICES],
  ['read the volumes or the compose files', OLD_VOLUMES, UNKNOWN_VALUE],
])(
  'kdr does not assume that a node on a new, empty Docker volume has lost its data if kdr is not allowed to %s, unless --gone declares the loss',
  async (_, volumes, services) => {
    const { node, judge } = await readFromRemoteEngine(volumes, services)
    expect(node?.volumes[0]?.state).toMatchObject({ known: false, code: 'not-mounted' })
    expect([judge(), judge(1)]).toEqual(['unseen', 'lost'])
  },
)

it("kdr suggests a command to search for a node's previous Docker volume, and does not pick a volume itself", async () => {
  const { node } = await readFromRemoteEngine(OLD_VOLUMES)
  expect(node?.detached).toMatchObject({ isChosen: false, search: expect.stringContaining('docker volume ls') })
})

it("kdr advises reattaching the previous volume if one broker's container has come back on a new, empty volume", async () => {
  const { node } = await readFromRemoteEngine(OLD_VOLUMES)
  const failure = JSON.stringify(classifyByVolume({ node, survey: {} } as Parameters<typeof classifyByVolume>[0]))
  expect(failure).toMatch(/attach the old volumes again.*start its container by hand/)
})

it("kdr reports data loss if a node's volume is empty and no other Docker volume could hold its data", async () => {
  expect((await readFromRemoteEngine([])).judge()).toBe('lost')
})
