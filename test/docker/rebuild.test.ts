// What the adapter does where a compose project is built again: applications held back whatever restarts the engine,
// volumes that still have data refused, and a rebuild that was cut short known as one. With shells instead of servers.
import { afterAll, assert, beforeAll, describe, expect, it } from 'vitest'
import { openDocker } from '../../src/adapters/docker/open-docker.ts'
import type { KafkaApplication } from '../../src/model/rebuild.ts'
import type { PlatformReader, PlatformWriter } from '../../src/ports/platform.ts'
import { captureErrorCode, requireKnown } from '../contract/subject.ts'
import { newDeadline } from '../real/waiting.ts'
import { makeShellEntrypoint, type ShellProject, startShellProject } from './shell-project.ts'

const PROJECT = 'kdr-rebuild-test'
const getContainerName = (service: string) => `${PROJECT}-${service}-1`

/** A broker writes its disk at its first start; one on another cluster's disk would not. */
const makeBrokerService = (image: string, id: number, volume: string) => ({
  image,
  environment: {
    KAFKA_BROKER_ID: id,
    KAFKA_ZOOKEEPER_CONNECT: 'nowhere:2181',
    KAFKA_LOG_DIRS: '/var/lib/kafka/data',
    KAFKA_LISTENERS: 'PLAINTEXT://:29092',
  },
  volumes: [`${volume}:/var/lib/kafka/data`],
  entrypoint: makeShellEntrypoint(
    `printf "version=0\\nbroker.id=${id}\\ncluster.id=abc\\n" > /var/lib/kafka/data/meta.properties; mkdir -p /var/lib/kafka/data/orders-0`,
  ),
})
const makeServices = (image: string) => ({
  one: makeBrokerService(image, 1, 'data'),
  two: makeBrokerService(image, 2, 'more'),
  billing: {
    image,
    restart: 'always',
    scale: 2,
    depends_on: ['create-topics', 'database'],
    environment: { BROKERS: 'one:29092' },
    entrypoint: makeShellEntrypoint('true'),
  },
  'create-topics': { image, environment: { BROKERS: 'one:29092' }, entrypoint: ['true'] },
  database: { image, entrypoint: makeShellEntrypoint('true') },
})

describe('the rebuild of a compose project', () => {
  let shells: ShellProject
  let platform: PlatformReader & PlatformWriter
  const open = () =>
    openDocker({
      cluster: 'shells',
      project: PROJECT,
      host: null,
      context: null,
      files: [shells.file],
      env: process.env,
    })
  const builder = () => {
    if (platform.builder === null || platform.rebuild === null) throw new Error('Docker builds clusters')
    return { ...platform.rebuild, ...platform.builder }
  }
  const applications = (): Promise<readonly KafkaApplication[]> => builder().applications([], newDeadline())
  const policyOf = (name: string) => shells.docker('inspect', '--format', '{{.HostConfig.RestartPolicy.Name}}', name)

  beforeAll(async () => {
    shells = await startShellProject(PROJECT, makeServices)
    platform = open()
  })
  afterAll(async () => {
    await platform?.close()
    await shells?.down()
  })

  it('stops an application and saves its replica count, so that a later kdr process can restart it', async () => {
    const [billing, ...others] = await applications()
    expect(others).toMatchObject([{ name: 'create-topics', replicas: 0, finished: true }])
    expect(billing).toMatchObject({
      name: 'billing',
      role: 'application',
      replicas: 2,
      savedReplicas: null,
      because: 'BROKERS names one:29092',
    })
    assert(billing !== undefined)
    await builder().hold(billing, newDeadline())
    await platform.close()
    platform = open()
    const [held] = await applications()
    expect(held).toMatchObject({ name: 'billing', replicas: 0, ready: { value: 0 }, savedReplicas: 2 })
    // The engine would start it again with its own next start.
    expect(await policyOf(getContainerName('billing'))).toBe('no')
    expect(await captureErrorCode(builder().release(billing, 2, newDeadline()))).toBe('application-changed')
    assert(held !== undefined)
    await shells.docker('rm', `${PROJECT}-billing-2`)
    const [left] = await applications()
    await builder().release(left ?? held, 2, newDeadline())
    expect((await applications())[0]).toMatchObject({ replicas: 2, ready: { value: 2 }, savedReplicas: null })
    expect(await policyOf(getContainerName('billing'))).toBe('always')
  })

  it("starts an application's stopped database, but does not rerun a finished job that writes to Kafka", async () => {
    const inspect = (service: string, field: string) =>
      shells.docker('inspect', '--format', `{{.State.${field}}}`, getContainerName(service))
    const before = await inspect('create-topics', 'StartedAt')
    await shells.docker('stop', getContainerName('database'))
    expect((await applications())[0]).toMatchObject({ name: 'billing', prerequisites: ['start database'] })
    await builder().prepare?.('billing', newDeadline())
    expect([await inspect('database', 'Status'), await inspect('create-topics', 'StartedAt')]).toEqual([
      'running',
      before,
    ])
  })

  it('detects that starting one application would also start a dependency that kdr has stopped on purpose', async () => {
    const find = async (name: string) =>
      (await builder().applications([name], newDeadline())).find((each) => each.name === name) as KafkaApplication
    await builder().hold(await find('database'), newDeadline())
    expect((await find('billing')).startsClients).toEqual(['database'])
    await builder().prepare?.('billing', newDeadline())
    expect((await find('billing')).startsClients).toBeUndefined()
  })

  it('refuses to rebuild while a volume still has its data, even if its container is gone', async () => {
    expect((await builder().plan([], newDeadline())).changes).toEqual([])
    await shells.docker('kill', getContainerName('one'), getContainerName('two'))
    await shells.docker('rm', getContainerName('one'), getContainerName('two'))
    await shells.docker('volume', 'rm', `${PROJECT}_more`)
    const plan = await builder().plan([], newDeadline())
    expect(plan.changes.map(({ what, change }) => `${change} ${what}`)).toEqual([
      `create node ${getContainerName('one')}`,
      `create volume ${PROJECT}_more`,
      `create node ${getContainerName('two')}`,
    ])
    expect(await captureErrorCode(builder().deploy([], { digest: 'another' }, newDeadline()))).toBe(
      'deployment-changed',
    )
    expect(await captureErrorCode(builder().deploy([], plan, newDeadline()))).toBe('old-data')
    // The operator's word is no match for what is seen.
    expect(
      await captureErrorCode(builder().deploy([], { ...plan, lost: ['1', getContainerName('one')] }, newDeadline())),
    ).toBe('old-data')
    expect(await shells.docker('ps', '--all', '--quiet', '--filter', `name=${getContainerName('one')}`)).toBe('')
  })

  it('finds a volume that no compose file names any more, and says how to recover its data', async () => {
    const image = await shells.docker('inspect', '--format', '{{.Config.Image}}', getContainerName('billing'))
    const copy = [
      'run',
      '--rm',
      '--user',
      '0',
      '--entrypoint',
      'cp',
      '-v',
      `${PROJECT}_data:/from:ro`,
      '-v',
      `${PROJECT}_old:/to`,
      image,
      '-a',
      '/from/.',
      '/to/',
    ]
    await shells.docker(...copy)
    const [found, ...others] = await builder().unusedVolumes(newDeadline())
    expect(others).toEqual([])
    expect(found?.name).toBe(`${PROJECT}_old`)
    // On an engine elsewhere nothing can look into it.
    if (found?.state.known)
      expect(found).toMatchObject({
        state: { value: 'intact' },
        giveBack: expect.stringContaining(`-v ${PROJECT}_data:/to ${image}`),
      })
    await shells.docker('volume', 'rm', `${PROJECT}_old`)
  })

  it('recreates every node on a new volume, and resumes after an interruption', async () => {
    await shells.docker('volume', 'rm', `${PROJECT}_data`)
    const plan = await builder().plan([], newDeadline())
    const cut = new Error('killed')
    await expect(
      builder().deploy([], { ...plan, registered: async () => Promise.reject(cut) }, newDeadline()),
    ).rejects.toBe(cut)
    const members = await platform.members(newDeadline())
    expect(members.filter(({ roles }) => roles.includes('broker')).map(({ state }) => requireKnown(state))).toEqual([
      'running',
      'running',
    ])
    expect(await applications()).toMatchObject([
      { name: 'billing', replicas: 2 },
      { name: 'create-topics', finished: true },
    ])
    // Its own disks have no topics; these shells make one at once, as a cluster that was used since would have it.
    const used = await builder().plan([], newDeadline())
    expect(used).toMatchObject({ changes: [], digest: plan.digest })
    expect(used.begun).toBeUndefined()
    for (const name of ['one', 'two'])
      await shells.docker('exec', getContainerName(name), 'rm', '-r', '/var/lib/kafka/data/orders-0')
    const begun = await builder().plan([], newDeadline())
    expect([begun.begun, begun.changes.length]).toEqual([true, 1])
    await builder().deploy([], { ...begun, registered: async () => true }, newDeadline())
    expect(await builder().plan([], newDeadline())).toMatchObject({ changes: [] })
    expect((await builder().plan([], newDeadline())).begun).toBeUndefined()
  })
})
