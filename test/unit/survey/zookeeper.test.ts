// Whose znodes they are, where several clusters share an ensemble; and what `srvr` alone, the only word allowed by
// default, tells.
import { describe, expect, it } from 'vitest'
import { KdrError } from '../../../src/errors.ts'
import { type Known, known, unknown } from '../../../src/model/known.ts'
import type { ClusterNode } from '../../../src/model/node.ts'
import { isEnsembleInSync } from '../../../src/model/quorum.ts'
import type { ZNodeReader, ZooKeeperReader } from '../../../src/ports/services.ts'
import { readZnodePartitionTable } from '../../../src/survey/partitions.ts'
import { buildZooKeeperView, readZooKeeper, resolveZooKeeperAddresses } from '../../../src/survey/zookeeper.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { asKnown, makeNode } from '../../helpers/survey.ts'

const stage = {
  clock: { monotonic: () => 0, deadline: (_: number, outer: AbortSignal) => outer } as never,
  surveySignal: NO_ABORT,
}
const SERVERS = ['zk1:2181', 'zk2:2181', 'zk3:2181']

const cluster = (chroot: string, id: string): Record<string, string> => ({
  [`${chroot}/cluster/id`]: JSON.stringify({ version: '1', id }),
  [`${chroot}/brokers/ids/1`]: JSON.stringify({ endpoints: ['PLAINTEXT://b1:9092'] }),
  [`${chroot}/brokers/topics/orders`]: JSON.stringify({ partitions: { 0: [1] } }),
  [`${chroot}/brokers/topics/orders/partitions/0/state`]: JSON.stringify({ leader: 1, leader_epoch: 2, isr: [1] }),
})

const refused = (path: string) => new KdrError(`ZooKeeper does not let kdr read ${path}`, { code: 'zookeeper-no-auth' })

/** As the adapter has it, over znodes in memory. */
const zooKeeper = (
  data: Readonly<Record<string, string>>,
  {
    chroot = null as string | null,
    hidden = /^$/,
    srvr = ['leader', 'follower', 'follower'] as readonly (string | null)[],
  } = {},
): ZooKeeperReader => {
  const paths = Object.keys({ ...data, '/zookeeper/quota': '' })
  const all: ZNodeReader = {
    get: async (path) => {
      if (hidden.test(path)) throw refused(path)
      const text = data[path]
      const there = text !== undefined || paths.some((each) => each.startsWith(`${path}/`))
      return there ? { data: Buffer.from(text ?? ''), czxid: 5n, version: 0 } : null
    },
    children: async (path) => {
      if (hidden.test(path)) throw refused(path)
      const folder = path === '/' ? '/' : `${path}/`
      const below = paths
        .filter((each) => each.startsWith(folder))
        .map((each) => each.slice(folder.length).split('/')[0] ?? '')
      return below.length === 0 && data[path] === undefined ? null : [...new Set(below)]
    },
  }
  let root = chroot
  const words = new Map(
    SERVERS.map((server, at): [string, Known<string>] => [
      server,
      srvr[at] == null ? unknown('silent', server) : known(`Zxid: 0x300000007\nMode: ${srvr[at]}\n`, server),
    ]),
  )
  return {
    fourLetterWord: async (word) =>
      word === 'srvr'
        ? words
        : new Map(SERVERS.map((server) => [server, unknown('mntr is not in its 4lw.commands.whitelist', server)])),
    get: (path, signal) => all.get(`${root ?? ''}${path}`, signal),
    children: (path, signal) => all.children(`${root ?? ''}${path}`, signal),
    ensemble: {
      ...all,
      get chroot() {
        return root
      },
      setChroot: (found) => {
        root = found
      },
    },
    onServer: () => all,
    preferServers: () => false,
    close: async () => {},
  }
}

const zookeepers = [1, 2, 3].map((id) => makeNode(`zk${id}`, ['zookeeper'], id, { addresses: [`zk${id}:2181`] }))
const broker = (more: Partial<ClusterNode> = {}): ClusterNode =>
  makeNode('kafka1', ['broker'], 1, { volumes: [], ...more })

const look = async (
  zk: ZooKeeperReader,
  answered: string | null,
  members: readonly ClusterNode[] = [...zookeepers, broker()],
) => {
  const read = await readZooKeeper(stage, zk, SERVERS, 1000, {
    members: asKnown(members),
    clusterId: Promise.resolve(answered),
  })
  return buildZooKeeperView(read, SERVERS, asKnown(members))
}

describe('a Kafka cluster in a ZooKeeper chroot', () => {
  const shared = { ...cluster('/kafka', 'mine'), ...cluster('/teams/other', 'theirs'), '/hbase/rs': '' }

  it('is found by the cluster id that its brokers report', async () => {
    expect(await look(zooKeeper(shared), 'mine')).toMatchObject({
      chroot: '/kafka',
      clusterId: { value: 'mine' },
      brokerIds: { value: [1] },
    })
    expect(await look(zooKeeper(shared), 'theirs')).toMatchObject({
      chroot: '/teams/other',
      clusterId: { value: 'theirs' },
    })
  })

  it('is found beside another cluster at the root, and even if the configured chroot is wrong', async () => {
    const both = { ...shared, ...cluster('', 'root') }
    expect(await look(zooKeeper(both), 'mine')).toMatchObject({ chroot: '/kafka' })
    expect(await look(zooKeeper(both), 'root')).toMatchObject({ chroot: '', clusterId: { value: 'root' } })
    expect(await look(zooKeeper(both, { chroot: '/gone' }), 'mine')).toMatchObject({ chroot: '/kafka' })
  })

  it('is found by the zookeeper.connect of its brokers if none of them answers', async () => {
    const members = [...zookeepers, broker({ zookeeperConnect: 'zk1:2181,zk2:2181/teams/other/' })]
    expect(await look(zooKeeper(shared), null, members)).toMatchObject({
      chroot: '/teams/other',
      clusterId: { value: 'theirs' },
    })
  })

  it('is reported as unknown, not guessed or called lost, if several chroots could be the right one', async () => {
    const view = await look(zooKeeper(shared), null)
    expect(view.clusterId).toMatchObject({
      known: false,
      why: expect.stringMatching(/if the cluster uses a chroot.*mine below \/kafka, theirs below \/teams\/other/),
    })
    expect([view.brokerIds.known, view.migrating.known, view.controller.known]).toEqual([false, false, false])
  })

  it.each([
    [
      'part of the tree may not be read',
      zooKeeper({ '/secret/a': '' }, { hidden: /^\/secret/ }),
      [...zookeepers, broker()],
    ],
    ['the ZooKeeper may belong to another cluster', zooKeeper({}), [broker()]],
  ])('is unknown, not lost, if %s', async (_, zk, members) => {
    expect((await look(zk, 'mine', members)).clusterId).toMatchObject({
      known: false,
      why: expect.stringContaining('if the cluster uses a chroot'),
    })
  })

  it('counts as lost if kdr has searched its whole ZooKeeper ensemble and has not found it', async () => {
    expect((await look(zooKeeper({}), 'mine')).clusterId).toMatchObject({ known: true, value: null })
    expect((await look(zooKeeper(cluster('', 'new')), 'mine')).clusterId).toMatchObject({ value: 'new' })
  })
})

describe('a broker that registered an IPv6 address', () => {
  it('has that address in brackets, like the address of its node', async () => {
    const data = {
      ...cluster('', 'mine'),
      '/brokers/ids/1': JSON.stringify({ endpoints: ['PLAINTEXT://[fd00::7]:9092'] }),
    }
    const { registrations } = await readZooKeeper(stage, zooKeeper(data), SERVERS, 1000)
    expect(registrations).toMatchObject({
      value: [{ id: 1, listeners: [{ name: 'PLAINTEXT', endpoint: '[fd00::7]:9092' }] }],
    })
  })
})

describe('the ZooKeeper servers that kdr discovers', () => {
  it("are taken from the brokers' zookeeper.connect if neither the configuration nor the platform names any", () => {
    const members = [broker({ zookeeperConnect: 'a:2181,b/kafka' })]
    expect(resolveZooKeeperAddresses([], asKnown(members))).toEqual(['a:2181', 'b:2181'])
    expect(resolveZooKeeperAddresses([], asKnown([...zookeepers, ...members]))).toEqual(SERVERS)
    expect(resolveZooKeeperAddresses(['zk1:2281'], asKnown(zookeepers))).toEqual(['zk1:2281'])
  })

  it('include the whole StatefulSet of a configured server, but not another StatefulSet', () => {
    const set = (name: string) =>
      asKnown({
        kind: 'StatefulSet',
        name,
        version: '1',
        replicas: 3,
        first: 0,
        ordered: true,
        deletesClaims: { whenScaled: false, whenDeleted: false },
      })
    const own = zookeepers.map((each) => ({ ...each, workload: set('zk') }))
    const other = makeNode('solr-zk-0', ['zookeeper'], 1, { addresses: ['solr-zk-0:2181'], workload: set('solr-zk') })
    expect(resolveZooKeeperAddresses(['zk2:2281'], asKnown([...own, other]))).toEqual([
      'zk2:2281',
      'zk1:2281',
      'zk3:2281',
    ])
    expect(resolveZooKeeperAddresses(SERVERS, asKnown([...own, other]))).toEqual(SERVERS)
  })

  it('are shown to be in sync by srvr alone, without mntr', async () => {
    const view = await look(zooKeeper(cluster('', 'mine')), 'mine')
    expect(view.servers[0]?.syncedFollowers.known).toBe(false)
    expect(isEnsembleInSync(view)).toMatchObject({ known: true, value: true })
  })

  it('are not known to be in sync if the leader does not answer', async () => {
    expect(
      isEnsembleInSync(await look(zooKeeper(cluster('', 'mine'), { srvr: [null, 'follower', 'follower'] }), 'mine'))
        .known,
    ).toBe(false)
  })

  const config = (more = '') => ({
    ...cluster('', 'mine'),
    '/zookeeper/config': `server.1=zk1:2888:3888:participant;2181\nserver.2=zk2:2888:3888:participant\nserver.3=zk3:2888:3888:observer\n${more}version=0`,
  })

  it('do not count towards the majority if they are observers', async () => {
    const view = await look(zooKeeper(config(), { srvr: ['leader', 'follower', 'observer'] }), 'mine')
    expect(view.servers.map(({ mode }) => (mode.known ? mode.value : null))).toEqual(['leader', 'follower', 'observer'])
    expect(view).toMatchObject({ majority: { value: 2 }, quorum: { value: true } })
  })

  it('have an unknown quorum during an election', async () => {
    const out = 'This ZooKeeper instance is not currently serving requests'
    const words = (texts: readonly string[]) =>
      new Map(SERVERS.map((server, at) => [server, known(texts[at] ?? '', server)]))
    const nothing = unknown('not read', 'ZooKeeper')
    const read = (texts: readonly string[]) => ({
      fourLetterReplies: asKnown({ srvr: words(texts), mntr: words([]) }),
      ...{ registrations: nothing, clusterId: nothing, controller: nothing, migration: nothing, topics: nothing },
    })
    expect(buildZooKeeperView(read([out, out, 'Mode: leader']), SERVERS, asKnown(zookeepers)).quorum.known).toBe(false)
    expect(buildZooKeeperView(read([out, out, out]), SERVERS, asKnown(zookeepers)).quorum).toMatchObject({
      known: true,
      value: false,
    })
  })

  it('count as having a quorum behind a single DNS name as long as that name serves', async () => {
    const one = ['zk.example.internal:2181']
    const zk = zooKeeper(config())
    const fourLetterWord = async () => new Map(one.map((server) => [server, known('Mode: follower\n', server)]))
    const read = await readZooKeeper(stage, { ...zk, fourLetterWord }, one, 1000)
    expect(buildZooKeeperView(read, one, asKnown([broker()])).quorum).toMatchObject({ known: true, value: true })
    const out = async () =>
      new Map(one.map((server) => [server, known('This ZooKeeper instance is not currently serving requests', server)]))
    const lost = {
      ...(await readZooKeeper(stage, { ...zk, fourLetterWord: out }, one, 1000)),
      votes: unknown('no session', 'ZooKeeper'),
    }
    expect(buildZooKeeperView(lost, one, asKnown([broker()])).quorum).toMatchObject({ known: true, value: false })
  })

  it('are counted from their own configuration on ZooKeeper before 3.5, regardless of leftover volume claims', async () => {
    const servers = SERVERS.map((_, at) => `zk${at + 1}:2888:3888`).join(';')
    const told = zookeepers.map((each) => ({ ...each, configured: asKnown({ servers }) }))
    const claims = ['old-3', 'old-4'].map((name) => ({
      ...(told[0] as ClusterNode),
      name,
      addresses: [`${name}:2181`],
      state: asKnown('stopped' as const),
    }))
    const all = [...SERVERS, ...claims.flatMap(({ addresses }) => addresses)]
    const read = await readZooKeeper(stage, zooKeeper(cluster('', 'mine')), SERVERS, 1000)
    expect(buildZooKeeperView(read, all, asKnown([...told, ...claims]))).toMatchObject({
      majority: { value: 2 },
      votes: { value: 3 },
      quorum: { value: true },
    })
    expect(buildZooKeeperView(read, all, asKnown([...zookeepers, ...claims]))).toMatchObject({
      majority: { value: 3 },
      votes: { known: false },
    })
  })

  it('have an unknown majority if the ensemble uses weights', async () => {
    const view = await look(zooKeeper(config('weight.1=2\n')), 'mine')
    expect(view).toMatchObject({ majority: { known: false }, quorum: { value: true } })
  })
})

describe('the partition state that kdr reads from a ZooKeeper with zookeeper.set.acl', () => {
  const secured = zooKeeper(cluster('', 'mine'), { hidden: /^\/config\/(?:brokers|users)/ })

  it("includes every partition, and lacks only the brokers' dynamic default settings, which ACLs hide", async () => {
    const members = asKnown([...zookeepers, broker({ configured: asKnown({}) })])
    const read = await readZooKeeper(stage, secured, SERVERS, 1000, { members, clusterId: Promise.resolve('mine') })
    const table = await readZnodePartitionTable({ ...stage, timeLeft: () => 1000 }, secured, read, members)
    expect(table.known && [...table.value.rows()]).toMatchObject([{ topic: 'orders', isr: [1], leader: 1 }])
    expect(table.known && table.value.topics[0]?.uncleanElection).toMatchObject({
      known: false,
      why: expect.stringContaining('/config/brokers'),
    })
  })
})
