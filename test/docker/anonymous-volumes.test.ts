// Which anonymous volume kdr gives to which node, and whether its commands work. With shells instead of servers.
import { execFileSync } from 'node:child_process'
import { expect, it, onTestFinished } from 'vitest'
import { openDocker } from '../../src/adapters/docker/open-docker.ts'
import type { ClusterNode } from '../../src/model/node.ts'
import { valueOr } from '../helpers/facts.ts'
import { newDeadline } from '../real/waiting.ts'
import { startShellProject } from './shell-project.ts'

const PROJECT = 'kdr-anonymous-test'
const DATA = '/var/lib/kafka/data'

const makeBroker = (image: string, id: number, cluster = 'ours') => ({
  image,
  user: '0',
  environment: { KAFKA_BROKER_ID: id, KAFKA_ZOOKEEPER_CONNECT: 'zk:2181', KAFKA_LOG_DIRS: DATA },
  volumes: ['/var/lib/kafka'],
  entrypoint: [
    'bash',
    '-c',
    `mkdir -p ${DATA}/orders-0; printf "version=0\\nbroker.id=${id}\\ncluster.id=${cluster}\\n" > ${DATA}/meta.properties`,
  ],
})

const paste = (command = '') => execFileSync('sh', ['-c', command], { encoding: 'utf8', stdio: 'pipe' })

const start = async (make: (image: string) => object, project = PROJECT, backupIds: readonly string[] = []) => {
  const { docker, down, file } = await startShellProject(project, make)
  const left: string[] = []
  const settings = { cluster: 'x', project, host: null, context: null, files: [file], env: process.env }
  const platform = openDocker({
    ...settings,
    backups: { listClusterIds: async () => backupIds, readNewest: async () => null },
  })
  onTestFinished(async () => {
    await Promise.all([platform.close(), down()])
    await docker('volume', 'rm', '--force', ...left)
  })
  await docker('wait', ...Object.keys(make('')).map((service) => `${project}-${service}-1`))
  return {
    docker,
    platform,
    read: async (service: string) =>
      (await platform.members(newDeadline())).find(({ name }) => name === `${project}-${service}-1`) as ClusterNode,
    /** Returns its volumes, in the order of their paths. */
    remove: async (service: string) => {
      const name = `${project}-${service}-1`
      const mounts = await docker('inspect', '--format', '{{range .Mounts}}{{println .Destination .Name}}{{end}}', name)
      const volumes = mounts
        .split('\n')
        .sort()
        .map((line) => line.slice(-64))
      await docker('rm', '--force', name)
      left.push(...volumes)
      return volumes
    },
  }
}

const listMatches = ({ detached }: ClusterNode) => detached?.matches.map(({ volume }) => volume)
const listStates = ({ volumes }: ClusterNode) => volumes.map(({ state }) => valueOr(state, 'unknown'))

it('finds the anonymous volumes of a removed container by node id and cluster id, even if an empty container has replaced it, and notices when they are deleted', async () => {
  await (await start((image) => ({ a: makeBroker(image, 811, 'theirs') }), `${PROJECT}-other`)).remove('a')
  const { docker, read, remove } = await start((image) => ({
    a: makeBroker(image, 811),
    b: makeBroker(image, 812),
    c: makeBroker(image, 813),
  }))
  const [ofA, ofB] = [await remove('a'), await remove('b')]
  expect([listMatches(await read('a')), listMatches(await read('b'))]).toEqual([ofA, ofB])

  paste((await read('a')).detached?.attach.split(' && ')[1])
  const recreated = await read('a')
  expect([listStates(recreated), listMatches(recreated)]).toEqual([['unknown'], ofA])
  paste(recreated.detached?.attach)
  expect((await read('a')).volumes).toMatchObject([{ name: ofA[0], state: { value: 'intact' } }])

  await docker('volume', 'rm', ...ofB, ...recreated.volumes.map(({ name }) => name))
  expect(listStates(await read('b'))).toEqual(['gone'])
})

it('chooses no anonymous volume for a node if two candidates differ only in cluster id and nothing identifies the right one', async () => {
  const theirs = await (
    await start((image) => ({ a: makeBroker(image, 821, 'x$$RANDOM') }), `${PROJECT}-other`)
  ).remove('a')
  const { read, remove } = await start((image) => ({ a: makeBroker(image, 821, 'y$$RANDOM') }))
  const ours = await remove('a')
  const node = await read('a')
  expect(listMatches(node)?.sort()).toEqual([...ours, ...theirs].sort())
  expect(() => paste(node.detached?.attach)).toThrow(/VOLUME.* not found/)
})

it("offers to reattach only the anonymous volume that has the backup's cluster id, and reports the data as lost once that volume is deleted", async () => {
  const other = await start((image) => ({ a: makeBroker(image, 851, 'x$$RANDOM') }), `${PROJECT}-other`)
  const [theirs = ''] = await other.remove('a')
  const { docker, platform, read, remove } = await start((image) => ({ a: makeBroker(image, 851) }), PROJECT, ['ours'])
  const ours = await remove('a')
  expect(listMatches(await read('a'))).toEqual(ours)

  const plan = await platform.rebuild?.plan([], newDeadline())
  await expect(platform.builder?.deploy([], { digest: plan?.digest ?? '' }, newDeadline())).rejects.toMatchObject({
    hint: expect.stringContaining(`kdr recover complete-loss --gone ${PROJECT}-a-1`),
  })

  await docker('volume', 'rm', ...ours)
  expect(listStates(await read('a'))).toEqual(['gone'])
  expect((await platform.rebuild?.plan([], newDeadline()))?.skipped).toContainEqual(
    expect.stringContaining(theirs.slice(0, 12)),
  )
})

it.each([
  ['another', 'A'.repeat(22), ['gone', 'gone']],
  ['this', 'B'.repeat(22), ['unknown', 'unknown']],
])(
  "tells by the cluster id in ZooKeeper's transaction log that detached anonymous volumes belong to %s cluster",
  async (_, id, states) => {
    // The id is in two parts, because an id that the compose file names counts as the cluster's own.
    const script =
      'mkdir /data{,log}/version-2; echo 86 > /data/myid; touch /data/version-2/snapshot.0; ' +
      `printf '/cluster/id\\0{"version":"1","id":"%s%s"}' ${id.slice(0, 11)} ${id.slice(11)} > /datalog/version-2/log.1`
    const environment = { ZOO_MY_ID: 86, ZOO_DATA_DIR: '/data', ZOO_DATA_LOG_DIR: '/datalog' }
    const zk = { user: '0', environment, volumes: ['/data', '/datalog'], entrypoint: ['bash', '-c', script] }
    const { read, remove } = await start((image) => ({ zk: { image, ...zk } }), PROJECT, ['B'.repeat(22)])
    await remove('zk')
    expect(listStates(await read('zk'))).toEqual(states)
  },
)

it("distinguishes ZooKeeper's snapshot volume from its transaction log volume", async () => {
  const script =
    'mkdir /data{,log}/version-2; echo 83 > /data/myid; touch /data/version-2/snapshot.0 /datalog/version-2/log.1f'
  const environment = { ZOO_MY_ID: 83, ZOO_DATA_DIR: '/data', ZOO_DATA_LOG_DIR: '/datalog' }
  const { read, remove } = await start((image) => ({
    zk: { image, user: '0', environment, volumes: ['/data', '/datalog'], entrypoint: ['bash', '-c', script] },
  }))
  const volumes = await remove('zk')
  expect((await read('zk')).detached?.matches.filter(({ volume }) => volumes.includes(volume))).toEqual([
    { volume: volumes[0], path: '/data', contents: expect.stringContaining('server 83') },
    { volume: volumes[1], path: '/datalog', contents: expect.stringContaining('zxid 0x1f') },
  ])
})

it("does not declare a removed container's data lost while any Docker volume is unreadable, and prints a command to search for the data", async () => {
  const { docker, read, remove } = await start((image) => ({ a: makeBroker(image, 841) }))
  const [volume = ''] = await remove('a')
  const unreadable = await docker('volume', 'create', '--opt', 'type=tmpfs', '--opt', 'device=tmpfs')
  onTestFinished(async () => void (await docker('volume', 'rm', unreadable)))
  const { detached } = await read('a')
  expect(detached?.isChosen).toBe(false)
  expect(paste(`${detached?.search}; true`)).toContain(`/${volume}/data/meta.properties:broker.id=841`)
  await docker('volume', 'rm', volume)
  expect(listStates(await read('a'))).toEqual(['unknown'])
})
