// What the adapter does where a compose project is built again: applications held back whatever restarts the engine, volumes that still
// have data refused, and a rebuild that was cut short known as one. With shells instead of servers.
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { openDocker } from '../../src/adapters/docker/open-docker.ts'
import type { KafkaApplication } from '../../src/model/rebuild.ts'
import type { PlatformReader, PlatformWriter } from '../../src/ports/platform.ts'
import { seconds } from '../../src/units.ts'
import { captureErrorCode, requireKnown } from '../contract/subject.ts'
import { makeShellEntrypoint, type ShellProject, startShellProject } from './shell-project.ts'

const PROJECT = 'kdr-rebuild-test'
const soon = () => AbortSignal.timeout(seconds(60))
const nameOf = (service: string) => `${PROJECT}-${service}-1`

/** A broker writes its disk at its first start; one on another cluster's disk would not. */
const broker = (image: string, id: number, volume: string) => ({
  image,
  environment: { KAFKA_BROKER_ID: id, KAFKA_ZOOKEEPER_CONNECT: 'nowhere:2181', KAFKA_LOG_DIRS: '/var/lib/kafka/data', KAFKA_LISTENERS: 'PLAINTEXT://:29092' },
  volumes: [`${volume}:/var/lib/kafka/data`],
  entrypoint: makeShellEntrypoint(
    `printf "version=0\\nbroker.id=${id}\\ncluster.id=abc\\n" > /var/lib/kafka/data/meta.properties; mkdir -p /var/lib/kafka/data/orders-0`,
  ),
})
const services = (image: string) => ({
  one: broker(image, 1, 'data'),
  two: broker(image, 2, 'more'),
  billing: { image, restart: 'always', scale: 2, environment: { BROKERS: 'one:29092' }, entrypoint: makeShellEntrypoint('true') },
  'create-topics': { image, environment: { BROKERS: 'one:29092' }, entrypoint: ['true'] },
  database: { image, entrypoint: makeShellEntrypoint('true') },
})

describe('a compose project that is built again', () => {
  let shells: ShellProject
  let platform: PlatformReader & PlatformWriter
  const open = () => openDocker({ cluster: 'shells', project: PROJECT, host: null, context: null, files: [shells.file], env: process.env })
  const builder = () => {
    if (platform.builder === null || platform.rebuild === null) throw new Error('Docker builds clusters')
    return { ...platform.rebuild, ...platform.builder }
  }
  const applications = (): Promise<readonly KafkaApplication[]> => builder().applications([], soon())
  const policyOf = (name: string) => shells.docker('inspect', '--format', '{{.HostConfig.RestartPolicy.Name}}', name)

  beforeAll(async () => {
    shells = await startShellProject(PROJECT, services)
    platform = open()
  })
  afterAll(async () => {
    await platform?.close()
    await shells?.down()
  })

  it('holds an application back with its count, which another kdr reads, and brings all of it back', async () => {
    const [billing, ...others] = await applications()
    expect(others).toEqual([])
    expect(billing).toMatchObject({ name: 'billing', role: 'application', replicas: 2, held: null, because: 'BROKERS names one:29092' })
    if (billing === undefined) return
    await builder().hold(billing, soon())
    await platform.close()
    platform = open()
    const [held] = await applications()
    expect(held).toMatchObject({ name: 'billing', replicas: 0, ready: { value: 0 }, held: 2 })
    // The engine would start it again with its own next start.
    expect(await policyOf(nameOf('billing'))).toBe('no')
    expect(await captureErrorCode(builder().release(billing, 2, soon()))).toBe('application-changed')
    if (held === undefined) return
    await shells.docker('rm', `${PROJECT}-billing-2`)
    const [left] = await applications()
    await builder().release(left ?? held, 2, soon())
    expect((await applications())[0]).toMatchObject({ replicas: 2, ready: { value: 2 }, held: null })
    expect(await policyOf(nameOf('billing'))).toBe('always')
  })

  it('builds nothing over a volume that has its data, whether its container is stopped or gone', async () => {
    expect((await builder().plan([], soon())).changes).toEqual([])
    await shells.docker('kill', nameOf('one'), nameOf('two'))
    await shells.docker('rm', nameOf('one'), nameOf('two'))
    await shells.docker('volume', 'rm', `${PROJECT}_more`)
    const plan = await builder().plan([], soon())
    expect(plan.changes.map(({ what, change }) => `${change} ${what}`)).toEqual([
      `create node ${nameOf('one')}`,
      `create volume ${PROJECT}_more`,
      `create node ${nameOf('two')}`,
    ])
    expect(await captureErrorCode(builder().deploy([], { digest: 'another' }, soon()))).toBe('deployment-changed')
    expect(await captureErrorCode(builder().deploy([], plan, soon()))).toBe('old-data')
    // The operator's word is no match for what is seen.
    expect(await captureErrorCode(builder().deploy([], { ...plan, lost: ['1', nameOf('one')] }, soon()))).toBe('old-data')
    expect(await shells.docker('ps', '--all', '--quiet', '--filter', `name=${nameOf('one')}`)).toBe('')
  })

  it('finds a volume that no file names any more, and how its data is given back', async () => {
    const image = await shells.docker('inspect', '--format', '{{.Config.Image}}', nameOf('billing'))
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
    const [found, ...others] = await builder().looseVolumes(soon())
    expect(others).toEqual([])
    expect(found?.name).toBe(`${PROJECT}_old`)
    // On an engine elsewhere nothing can look into it.
    if (found?.state.known) expect(found).toMatchObject({ state: { value: 'intact' }, giveBack: expect.stringContaining(`-v ${PROJECT}_data:/to ${image}`) })
    await shells.docker('volume', 'rm', `${PROJECT}_old`)
  })

  it('makes every node on a new volume, and goes on after it was cut short', async () => {
    await shells.docker('volume', 'rm', `${PROJECT}_data`)
    const plan = await builder().plan([], soon())
    const cut = new Error('killed')
    await expect(builder().deploy([], { ...plan, registered: async () => Promise.reject(cut) }, soon())).rejects.toBe(cut)
    const members = await platform.members(soon())
    expect(members.filter(({ roles }) => roles.includes('broker')).map(({ state }) => requireKnown(state))).toEqual(['running', 'running'])
    expect((await applications()).map(({ replicas }) => replicas)).toEqual([2])
    // Its own disks have no topics; these shells make one at once, as a cluster that was used since would have it.
    const used = await builder().plan([], soon())
    expect(used).toMatchObject({ changes: [], digest: plan.digest })
    expect(used.begun).toBeUndefined()
    for (const name of ['one', 'two']) await shells.docker('exec', nameOf(name), 'rm', '-r', '/var/lib/kafka/data/orders-0')
    const begun = await builder().plan([], soon())
    expect([begun.begun, begun.changes.length]).toEqual([true, 1])
    await builder().deploy([], { ...begun, registered: async () => true }, soon())
    expect(await builder().plan([], soon())).toMatchObject({ changes: [] })
    expect((await builder().plan([], soon())).begun).toBeUndefined()
  })
})
