// A rollout or an expiry date gives every node of a role the same fault. Following `Next:` then heals the cluster, or
// names the cause and what to change; after that change it heals. No run waits to a time limit or leads in a circle.
import { describe, expect, it } from 'vitest'
import { appendToLeader } from '../../../src/adapters/simulated/controller.ts'
import { damageSimFiles } from '../../../src/adapters/simulated/disks.ts'
import { pauseSimNode } from '../../../src/adapters/simulated/lifecycle.ts'
import { refreshRegistryCache } from '../../../src/adapters/simulated/registry.ts'
import type { SimNode } from '../../../src/adapters/simulated/state.ts'
import { type Fault, getFaultRecipe, PARTITION_FAULTS, RUNNING_FAULTS } from '../../../src/ports/faults.ts'
import { minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { getDisasters, type StartupFault } from '../disasters.ts'
import { type FollowOptions, followNext, openWithRecords } from '../follow-next.ts'
import { findEffectsWithoutIntent, openSimulation } from '../harness.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'

type NodeChange = (simulation: Simulation, node: SimNode) => unknown

interface NodeFault {
  readonly inject: NodeChange
  /** Matches the cause and the advice. Without it, kdr has to heal the cluster alone. */
  readonly byHand?: readonly [cause: RegExp, advice: RegExp]
  /** The operator's repair, after which kdr has to heal the cluster. */
  readonly repair?: NodeChange
  /** Limits the fault to the clusters that can have it. */
  readonly only?: (cluster: Partial<SimulationOptions>) => boolean
  /** A finding of the judge that is known, and that this search tolerates. */
  readonly tolerated?: RegExp
  readonly options?: Partial<SimulationOptions>
}

const labFault = (fault: Fault, more: Partial<NodeFault> = {}): Record<string, NodeFault> => ({
  [fault]: { inject: ({ faults }, { id }) => faults.inject(fault, { broker: id }, NO_ABORT), ...more },
})

const startupFault = (kind: StartupFault, cause: RegExp, advice: RegExp): NodeFault => ({
  inject: (simulation, { name }) => getDisasters(simulation).ail(name, kind),
  byHand: [cause, advice],
  repair: (simulation, { name }) => getDisasters(simulation).mend(name),
})

const switchedFault = (
  kind: 'mislead' | 'isolate' | 'cutOff' | 'failDirectory',
  cause: RegExp,
  advice: RegExp,
): NodeFault => ({
  inject: (simulation, { name }) => getDisasters(simulation)[kind](name, true),
  byHand: [cause, advice],
  repair: (simulation, { name }) => getDisasters(simulation)[kind](name, false),
})

const registryFault = (fault: Fault): NodeFault => ({
  inject: ({ state }, node) => {
    refreshRegistryCache(state, node)
    Object.assign(state.registries.caches.get(node.name) ?? {}, { fault })
  },
})

const hasZooKeeper: NodeFault['only'] = ({ mode }) => mode === 'zookeeper'
const hasControllers: NodeFault['only'] = ({ mode }) => mode === 'kraft'

/** A hung registry may have schemas that its topic lacks, so the operator must approve the restart of the last one. */
const HUNG_REGISTRIES = [/paused|answers nothing/, /--allow lose-data/] as const

const kill: NodeChange = (simulation, { name }) => getDisasters(simulation).cutPower([name])
const acceptConnections: NodeChange = (_, node) => Object.assign(node, { refusing: undefined })

const PROCESS_FAULTS = {
  kill: { inject: kill },
  hang: { inject: ({ state }, node) => pauseSimNode(state, node) },
} satisfies Record<string, NodeFault>

const SETTING_FAULTS = {
  'bad-keystore': startupFault('bad-keystore', /keystore/, /undo|repair|correct/),
  'bad-configuration': startupFault('bad-configuration', /log\.retention\.hours/, /undo|correct/),
}

const DISK_FAULTS: Record<string, NodeFault> = {
  'disk-full': startupFault('disk-full', /No space left|0 B left|full/, /space|room|grow/),
  'read-only': startupFault('read-only', /not permitted|log dirs/, /permissions/),
  unmount: {
    inject: (simulation, { name }) => getDisasters(simulation).unmount(name),
    byHand: [/mount|could not read the disk/, /mount/],
    // A pod does not start without its volume, but a simulated one would.
    only: ({ set }) => !set,
  },
}

const BROKER_FAULTS: Record<string, NodeFault> = {
  ...labFault('kill-broker'),
  ...labFault('hang-broker'),
  ...labFault('stop-broker'),
  ...labFault('wipe-broker', { byHand: [/empty|blank|lost/, /complete-loss/] }),
  ...labFault('lose-broker-id', { byHand: [/empty|blank|lost/, /complete-loss/], only: hasZooKeeper }),
  ...labFault('damage-broker-files', {
    byHand: [/without the id of this topic/, /partition\.metadata/],
    // Kafka would discard a folder without its topic id, so kdr counts its record as lost until the id is back.
    tolerated: /^false count: kdr says at-least 1 \[1 of orders-0\]/,
  }),
  ...labFault('fill-disk'),
  ...labFault('flap-broker'),
  ...labFault('expire-certificate', { byHand: [/certificate has expired/, /renew/], repair: acceptConnections }),
  ...labFault('exhaust-files', {
    byHand: [/Too many open files/, /brokers 1, 2, 3 \(prlimit/],
    repair: acceptConnections,
  }),
  ...labFault('leave-throttle'),
  ...labFault('damage-leader-copy'),
  ...labFault('fail-follower'),
  ...labFault('hang-transaction'),
  ...labFault('damage-compacted-copy'),
  ...labFault('kill-cleaner'),
  ...SETTING_FAULTS,
  ...DISK_FAULTS,
  misadvertise: switchedFault('mislead', /advertise/, /advertised\.listeners/),
  isolate: {
    ...switchedFault('isolate', /network/, /check the network/),
    // A follower leaves the ISR only once it lacks a record.
    inject: async (simulation, { id, name }) => {
      const { state, clock } = simulation
      getDisasters(simulation).isolate(name, true)
      for (const partition of state.topics.get('orders')?.partitions ?? [])
        if (partition.leader === id) appendToLeader(state, partition, [{ key: null, value: Buffer.from('more') }])
      await clock.sleep(minutes(1))
    },
  },
  'fail-log-dir': { ...switchedFault('failDirectory', /log director/, /disk/), options: { logDirs: 2 } },
}

const QUORUM_FAULTS: Record<string, NodeFault> = {
  ...PROCESS_FAULTS,
  ...SETTING_FAULTS,
  ...DISK_FAULTS,
  wipe: {
    inject: (simulation, node) => {
      kill(simulation, node)
      Object.assign(node, { disk: 'blank', formatted: false })
    },
    byHand: [/data is gone|lost with every disk/, /restore the metadata|--allow lose-data/],
  },
  damage: {
    inject: ({ state }, node) => damageSimFiles(state, node, ['snapshot', 'quorum-state']),
    only: hasControllers,
    byHand: [/snapshot .* is damaged/, /move __cluster_metadata-0/],
  },
  'torn-log': { ...startupFault('torn-log', /Unable to load database|EOFException/, /log|file/), only: hasZooKeeper },
  'cut-off': {
    ...switchedFault('cutOff', /no leader/, /network/),
    // As in a rollout, each node starts with the fault.
    inject: async (simulation, node) => {
      kill(simulation, node)
      getDisasters(simulation).cutOff(node.name, true)
      getDisasters(simulation).revive(node.name)
      await simulation.clock.sleep(minutes(2))
    },
  },
}

const REGISTRY_FAULTS: Record<string, NodeFault> = {
  ...PROCESS_FAULTS,
  ...SETTING_FAULTS,
  hang: { ...PROCESS_FAULTS.hang, byHand: HUNG_REGISTRIES },
  'hang-registry': { ...registryFault('hang-registry'), byHand: HUNG_REGISTRIES },
  'kill-registry-reader': registryFault('kill-registry-reader'),
}

const CASES: readonly (readonly [string, SimNode['role'], Record<string, NodeFault>, Partial<SimulationOptions>])[] = [
  ['brokers with ZooKeeper', 'broker', BROKER_FAULTS, { mode: 'zookeeper' }],
  ['brokers with KRaft', 'broker', BROKER_FAULTS, { mode: 'kraft' }],
  ['combined nodes', 'broker', BROKER_FAULTS, { mode: 'kraft', combined: 3 }],
  ['broker pods', 'broker', BROKER_FAULTS, { mode: 'zookeeper', set: true }],
  ['ZooKeeper servers', 'zookeeper', QUORUM_FAULTS, { mode: 'zookeeper' }],
  ['controllers', 'controller', QUORUM_FAULTS, { mode: 'kraft' }],
  ['registries', 'schema-registry', REGISTRY_FAULTS, { mode: 'kraft' }],
]

const TIME_LIMIT_PATTERN = /no progress for|not done within/

const followAndCheck = async (simulation: Simulation, options: FollowOptions, tolerated?: RegExp) => {
  const { story, end, problems, longestFailedRun } = await followNext(simulation, options)
  const text = story.join('\n')
  const findings = [...problems.filter((each) => !tolerated?.test(each)), ...findEffectsWithoutIntent(simulation)]
  expect(findings, text).toEqual([])
  expect(TIME_LIMIT_PATTERN.test(text), text).toBe(false)
  expect(longestFailedRun, text).toBeLessThan(minutes(4))
  return { end, text, advice: story.find((line) => line.startsWith('by hand')) }
}

describe.each(CASES)('following "Next:" if all %s have the same fault', (title, role, faults, cluster) => {
  const row = CASES.findIndex(([each]) => each === title)
  it.each(Object.entries(faults).filter(([, { only }]) => only?.(cluster) ?? true))(
    'heals %s, or names its cause and the repair',
    async (name, { inject, byHand, repair, tolerated, options }) => {
      const simulation = await openWithRecords({ ...cluster, ...options })
      const nodes = simulation.state.nodes.filter((node) => node.role === role)
      expect(nodes.length).toBeGreaterThan(1)
      for (const node of nodes) await inject(simulation, node)

      let isRepaired = false
      const repairOnce = (): boolean => {
        if (repair === undefined || isRepaired) return false
        for (const node of nodes) repair(simulation, node)
        isRepaired = true
        return true
      }
      const isAtTerminal = (row + Object.keys(faults).indexOf(name)) % 2 === 0
      const { end, text, advice } = await followAndCheck(simulation, { isAtTerminal, repair: repairOnce }, tolerated)
      if (end === 'healthy' && !isRepaired) return
      expect(byHand, text).toBeDefined()
      expect(text.split('\nrepaired')[0]).toMatch(byHand?.[0] ?? '')
      expect(advice, text).toMatch(byHand?.[1] ?? '')
      if (repair !== undefined) expect(end, text).toBe('healthy')
    },
  )
})

it('covers every fault that a lab can give to a chosen broker', () => {
  const hitsOneBroker = (fault: Fault) => {
    const recipe = getFaultRecipe(fault)
    return recipe.hits === 'brokers' && recipe.count === 1
  }
  const faults = [...openSimulation().faults.supported.filter(hitsOneBroker), ...RUNNING_FAULTS, ...PARTITION_FAULTS]
  // Only one broker is the controller.
  expect(faults.filter((fault) => !(fault in BROKER_FAULTS))).toEqual(['stall-controller'])
})
