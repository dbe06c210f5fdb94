// A dry run with --assume-failure on a healthy day must name the recovery that the real failure needs, and approvals
// that suffice for it.
import { describe, expect, it } from 'vitest'
import { fillSimDisk } from '../../../src/adapters/simulated/disks.ts'
import { injectSimKill, injectSimTotalLoss } from '../../../src/adapters/simulated/faults.ts'
import type { SimNode } from '../../../src/adapters/simulated/state.ts'
import { joinGrantFlags } from '../../../src/engine/approval.ts'
import type { AskedGate } from '../../../src/engine/events.ts'
import { unknown } from '../../../src/model/known.ts'
import type { ClusterNode, NodeRole } from '../../../src/model/node.ts'
import { ALL_SCENARIOS } from '../../../src/scenarios/index.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { isSampled } from '../../helpers/repetitions.ts'
import { useCommandLine } from '../command-line.ts'
import { type Cluster, produce } from '../lost-data-setup.ts'

const open = useCommandLine()
type Layout = NonNullable<Parameters<ReturnType<typeof open>['deploy']>[0]>

/** The first `combined` brokers of `ids` are controllers too. */
const LAYOUTS = {
  'three brokers with ZooKeeper': { mode: 'zookeeper' },
  'one broker with ZooKeeper': { mode: 'zookeeper', ids: [1] },
  'five brokers with dedicated controllers': { mode: 'kraft', ids: [1, 2, 3, 4, 5] },
  'one combined node': { mode: 'kraft', ids: [1], combined: 1 },
  'three combined nodes': { mode: 'kraft', combined: 3 },
  'five combined nodes': { mode: 'kraft', ids: [1, 2, 3, 4, 5], combined: 5 },
  'five brokers, of which 1, 2 and 3 are controllers': { mode: 'kraft', ids: [1, 2, 3, 4, 5], combined: 3 },
  'five brokers, of which 1, 4 and 5 are controllers': { mode: 'kraft', ids: [1, 4, 5, 2, 3], combined: 3 },
  'three brokers, of which 1 is the only controller': { mode: 'kraft', combined: 1 },
} satisfies Record<string, Layout>

const kill = ({ state }: Cluster, isHit: (node: SimNode) => boolean): void => {
  for (const node of state.nodes.filter(isHit)) injectSimKill(state, node)
}
const killBrokers = (cluster: Cluster, isHit: (id: number) => boolean) =>
  kill(cluster, ({ role, id }) => role === 'broker' && isHit(id))

/** The words after `kdr recover`, and the failure that they assume. */
const FAILURES: Readonly<Record<string, (cluster: Cluster) => unknown>> = {
  'single-broker': (cluster) => killBrokers(cluster, (id) => id === 1),
  'single-broker --broker 3': (cluster) => killBrokers(cluster, (id) => id === 3),
  'multi-broker': (cluster) => killBrokers(cluster, (id) => id >= cluster.state.brokers.length / 2),
  zookeeper: (cluster) => kill(cluster, ({ role, combined }) => combined || ['zookeeper', 'controller'].includes(role)),
  'disk-full': ({ state }) => {
    for (const node of state.brokers.filter(({ id }) => id === 1)) fillSimDisk(state, node, { leftovers: 0 })
  },
  partitions: ({ faults }) => faults.inject('leave-throttle', {}, NO_ABORT),
  'schema-registry': (cluster) => kill(cluster, ({ role }) => role === 'schema-registry'),
  'complete-loss': ({ state }) => injectSimTotalLoss(state),
  'topic orders': ({ faults }) => faults.inject('delete-topic', { topic: 'orders' }, NO_ABORT),
  'offsets --group billing': ({ state }) => state.groups.delete('billing'),
}
const NEEDS_THREE_BROKERS = ['single-broker --broker 3', 'partitions']
const NEEDS_BACKUP = ['complete-loss', 'topic orders', 'offsets --group billing']

/**
 * The layouts on which CI plays a failure. One without an entry gets every layout, as `multi-broker` does, which depends
 * most on where the controllers are. A dead broker is played where it takes the quorum with it, and where it does not.
 */
const SAMPLED_LAYOUTS: Readonly<Record<string, readonly (keyof typeof LAYOUTS)[]>> = {
  'single-broker': ['one combined node', 'three combined nodes', 'three brokers, of which 1 is the only controller'],
  'single-broker --broker 3': ['five brokers, of which 1, 4 and 5 are controllers'],
  zookeeper: ['three brokers with ZooKeeper', 'five brokers with dedicated controllers', 'five combined nodes'],
  'disk-full': ['one combined node', 'three combined nodes'],
  partitions: ['five brokers with dedicated controllers'],
  'schema-registry': ['one broker with ZooKeeper'],
  'complete-loss': ['three brokers with ZooKeeper', 'three combined nodes'],
  'topic orders': ['one combined node'],
  'offsets --group billing': ['three brokers with ZooKeeper'],
}

/** Starts a cluster with records and a group. Its topics have one, two and three replicas, as far as brokers exist. */
const stage = async (layout: Layout) => {
  const { deploy, kdr, configure } = open()
  configure({ stability: { interval: '1s' } })
  const brokers = layout.ids?.length ?? 3
  const topics = Object.entries({ __consumer_offsets: 3, orders: 3, clicks: 2, scratch: 1 }).map(([name, factor]) => ({
    name,
    partitions: name === '__consumer_offsets' ? 1 : brokers,
    replicationFactor: Math.min(factor, brokers),
    configs: { 'min.insync.replicas': Math.min(factor, brokers) === 3 ? '2' : '1' },
  }))
  const cluster = deploy({ topics, ...layout })
  await produce(cluster, ['orders', 'clicks', 'scratch'], 'a', 'b')
  const position = { topic: 'orders', partition: 0, offset: 1n, leaderEpoch: -1, metadata: '' }
  await cluster.write.restore.commitOffsets('billing', [position], NO_ABORT)

  const readJson = async (line: string) => JSON.parse((await kdr(`${line} -o json`)).out)
  /** Rehearses a failure, and follows its `Next:`. Returns the last dry run. */
  const rehearse = async (words: string, refusal?: object) => {
    const first = await readJson(`recover ${words} --dry-run --assume-failure`)
    const needsOther = first.verdict.cause === 'other-recovery'
    const last = needsOther ? await readJson(first.hint.replace(/^kdr /, '')) : first
    // The dry run of the other recovery assumes its own failure, and so meets no refusal of this one.
    expect(first).toMatchObject({ exitCode: 0, assumedFailure: true, ...(!needsOther && refusal) })
    expect(last).toMatchObject({ exitCode: needsOther ? 0 : first.exitCode, assumedFailure: true, hint: null })
    return last as { scenario: string; gates: readonly AskedGate[] }
  }
  const diagnose = async (): Promise<readonly string[]> => {
    await cluster.ports.clock.sleep(seconds(30))
    return (await readJson('diagnose')).next
  }
  return { cluster, kdr, readJson, rehearse, diagnose }
}

it('has a failure for every scenario', () => {
  expect(new Set(Object.keys(FAILURES).map((words) => words.split(' ')[0]))).toEqual(
    new Set(ALL_SCENARIOS.map(({ id }) => id)),
  )
})

describe.each(Object.entries<Layout>(LAYOUTS))('on %s', (name, layout) => {
  const failures = Object.entries(FAILURES).filter(
    ([words]) => layout.ids?.length !== 1 || !NEEDS_THREE_BROKERS.includes(words),
  )
  const sample = failures.filter(([words]) => isSampled(SAMPLED_LAYOUTS[words]?.some((each) => each === name) ?? true))

  it.each(sample)('the rehearsal of %s predicts the recovery and its approvals', async (words, cause) => {
    const { cluster, kdr, readJson, rehearse, diagnose } = await stage({
      ...layout,
      registries: words === 'schema-registry' ? 2 : 0,
    })
    if (NEEDS_BACKUP.includes(words)) await kdr('backup create')
    // Only a person can make room on this disk.
    const refusal = words === 'disk-full' ? { exitCode: 5, why: expect.stringContaining('room') } : undefined
    const { scenario, gates } = await rehearse(words, refusal)
    const grants = joinGrantFlags(gates.flatMap(({ flags }) => flags))
    if (!NEEDS_BACKUP.includes(words)) expect(grants).not.toMatch(/lose-data|delete/)

    await cause(cluster)
    const next = await diagnose()
    // No diagnosis finds the failure of one topic or group.
    const isNamed = ALL_SCENARIOS.some(({ id, subject }) => id === scenario && subject !== undefined)
    const command = isNamed ? `recover ${words}` : next.join(' ')
    const real = await readJson(`${command} --non-interactive ${grants}`)
    expect(real, real.why).toMatchObject({ scenario, exitCode: 0, ...refusal })
  })
})

describe.each([
  ['zookeeper', 'multi-broker', 'zookeeper'],
  ['zookeeper', 'single-broker', 'zookeeper'],
  ['zookeeper', 'zookeeper', 'zookeeper'],
  ['schema-registry', 'schema-registry', 'multi-broker'],
  ['schema-registry', 'single-broker', 'single-broker'],
] as const)('if each broker shares its node with the role %s', (role, words, expected) => {
  /** The simulation has no such nodes, so its platform reports two of its nodes as one. */
  const mergeNodes = (nodes: readonly ClusterNode[]): readonly ClusterNode[] => {
    const listWith = (each: NodeRole) => nodes.filter(({ roles }) => roles.includes(each))
    const merged = listWith('broker').map((node, at) => ({
      ...node,
      roles: [...node.roles, role],
      addresses: [...node.addresses, ...(listWith(role)[at]?.addresses ?? [])],
    }))
    return [...merged, ...nodes.filter(({ roles }) => !roles.includes('broker') && !roles.includes(role))]
  }

  it(`the rehearsal of ${words} leads to ${expected}, as the diagnosis does`, async () => {
    const { cluster, rehearse, diagnose } = await stage({ registries: role === 'schema-registry' ? 3 : 0 })
    const { platform } = cluster.ports
    const { members } = platform
    platform.members = async (signal) => mergeNodes(await members(signal))
    expect((await rehearse(words)).scenario).toBe(expected)

    await FAILURES[words]?.(cluster)
    const failed = cluster.state.nodes.filter(({ state }) => state === 'stopped').map(({ id }) => id)
    kill(cluster, (node) => ['broker', role].includes(node.role) && failed.includes(node.id))
    expect((await diagnose())[1]).toBe(expected)
  })
})

it.each([
  ['with ZooKeeper', { mode: 'zookeeper' }, 'multi-broker'],
  ['of combined nodes', { mode: 'kraft', combined: 3 }, 'zookeeper'],
] as const)('in a StatefulSet %s, only a lost quorum leads to another recovery', async (_, layout, afterMajority) => {
  const { rehearse } = await stage({ ...layout, set: true })
  expect((await rehearse('multi-broker')).scenario).toBe(afterMajority)
  for (const id of ['single-broker', 'disk-full', 'zookeeper']) expect((await rehearse(id)).scenario).toBe(id)
})

describe('with three combined nodes', () => {
  it('the dry run of the README names the recovery of the quorum first, and advises no approval', async () => {
    const { kdr } = await stage(LAYOUTS['three combined nodes'])
    const { code, text } = await kdr('recover multi-broker --dry-run --assume-failure')
    expect(code).toBe(0)
    expect(text).toMatch(/needs another recovery, kdr recover quorum .*the controller quorum is lost.*\[1\/8\]/)
    expect(text).toMatch(
      /needs another recovery.* Next: kdr recover quorum --dry-run --assume-failure --cluster prod $/,
    )
    expect(text).not.toMatch(/--allow|no change/)
  })

  it('the page of the recovery still names the brokers that it assumes to have failed', async () => {
    const { kdr } = await stage(LAYOUTS['three combined nodes'])
    expect((await kdr('show multi-broker')).text).toMatch(/start kafka2.*start kafka3/)
  })
})

it("does not take today's consumers for readers of a cluster that the rehearsal rebuilds", async () => {
  const { cluster, kdr } = await stage(LAYOUTS['three combined nodes'])
  await kdr('backup create')
  Object.assign(cluster.state.groups.get('billing') ?? {}, { state: 'Stable', topics: ['orders'] })
  const { code, text } = await kdr('recover complete-loss --dry-run --assume-failure -v')
  expect(code).toBe(0)
  expect(text).not.toContain('during the restore')
  expect(text).toContain('0 items cannot be restored')
})

it('still exits 5 if the recovery refuses because of a real failure', async () => {
  const { cluster, readJson, diagnose } = await stage(LAYOUTS['three brokers with ZooKeeper'])
  killBrokers(cluster, (id) => id === 3)
  await diagnose()
  expect(await readJson('recover single-broker --dry-run --assume-failure')).toMatchObject({
    exitCode: 5,
    hint: 'kdr recover multi-broker --dry-run --assume-failure --cluster prod',
  })
})

describe('a lost quorum of combined nodes hides no other ending', () => {
  it.each([
    ['9', 'there is no broker 9'],
    ['1', 'broker 1 is not down'],
  ])('exits 5 for the wrong --gone %s, and says why', async (id, why) => {
    const { kdr } = await stage(LAYOUTS['three combined nodes'])
    const { code, text } = await kdr(`recover multi-broker --gone ${id} --dry-run --assume-failure`)
    expect(code).toBe(5)
    expect(text).toContain(why)
  })

  it('exits 5 if another node is really down', async () => {
    const { cluster, readJson, diagnose } = await stage(LAYOUTS['three combined nodes'])
    killBrokers(cluster, (id) => id === 3)
    await diagnose()
    expect(await readJson('recover single-broker --dry-run --assume-failure')).toMatchObject({
      exitCode: 5,
      why: expect.stringContaining('brokers 1 and 3 are down'),
      hint: 'kdr recover quorum --dry-run --assume-failure --cluster prod',
    })
  })

  it('exits 7 if kdr cannot see which broker a node runs', async () => {
    const { cluster, readJson } = await stage(LAYOUTS['three combined nodes'])
    const { platform } = cluster.ports
    const { members } = platform
    const addNode = (node: ClusterNode): ClusterNode => ({
      ...node,
      name: 'kafka4',
      roles: ['broker'],
      id: unknown('its settings are unreadable', node.id.by),
      addresses: [],
    })
    platform.members = async (signal) => {
      const nodes = await members(signal)
      return [...nodes, ...nodes.slice(0, 1).map(addNode)]
    }
    expect(await readJson('recover multi-broker --dry-run --assume-failure')).toMatchObject({
      exitCode: 7,
      why: expect.stringContaining('kafka4'),
      hint: 'kdr recover quorum --dry-run --assume-failure --cluster prod',
    })
  })
})
