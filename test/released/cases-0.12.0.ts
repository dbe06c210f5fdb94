// The incidents in which 0.12.0 wrote the samples of `0.12.0-new-formats.tar.gz`.
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { getSimNode } from '../../src/adapters/simulated/cluster.ts'
import { startSimNode, updateStatefulSet } from '../../src/adapters/simulated/lifecycle.ts'
import { createGrantApprover } from '../../src/engine/approval.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { ALLOW_EVERYONE_KEY, toAclKey } from '../../src/model/contents.ts'
import { known } from '../../src/model/known.ts'
import type { ClusterNode } from '../../src/model/node.ts'
import { listEndangeredVolumes, type VolumeDeletion } from '../../src/model/volume-deletion.ts'
import { missingObjectsScenario } from '../../src/scenarios/missing-objects/index.ts'
import { loadRunbook } from '../../src/scenarios/shared/scenario.ts'
import { topicScenario } from '../../src/scenarios/topic/index.ts'
import { days, minutes, seconds } from '../../src/units.ts'
import { listenDuringTest } from '../helpers/local-server.ts'
import { createMemoryStore, type MemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { multiBrokerRunbook, quorumRunbook } from '../helpers/runbooks.ts'
import { createTestFolder } from '../helpers/temp-folder.ts'
import { parseAcl } from '../simulated/authorizer.ts'
import type { useCommandLine } from '../simulated/command-line.ts'
import { APPLICATIONS, composeRebuild, openLostCluster } from '../simulated/complete-loss-setup.ts'
import { Shop } from '../simulated/data-recovery-setup.ts'
import { composeRun, openSimulation } from '../simulated/harness.ts'
import { composeRestore } from '../simulated/restore-setup.ts'
import type { Simulation } from '../simulated/simulation.ts'

export interface SampleIncident {
  readonly simulation: Simulation
  readonly backups: MemoryStore
  readonly deps: RunDeps<unknown>
}

const toIncident = <Options>(simulation: Simulation, backups: MemoryStore, deps: RunDeps<Options>): SampleIncident => ({
  simulation,
  backups,
  deps: deps as RunDeps<unknown>,
})

const OFFSETS_TOPIC = { name: '__consumer_offsets', partitions: 1, configs: {} }
const OWNER_ACL = parseAcl('ALLOW User:shop READ TOPIC orders')
export const [CART, MAIL] = ['shop/deployment/cart', 'shop/deployment/mail']

const createOrders = async (shop: Shop, keys: string, configs = {}) => {
  const topic = { name: 'orders', partitions: 1, replicationFactor: 3, configs }
  await shop.simulation.write.restore.createTopics([topic], NO_ABORT)
  await shop.send([...keys])
}

/** `orders` has the keys a to c at its first backup. */
const openOrders = async (configs = {}) => {
  const shop = new Shop()
  shop.simulation = openSimulation({ mode: 'kraft', topics: [OFFSETS_TOPIC], groups: [], rights: { acls: [] } })
  await shop.simulation.write.restore.createAcls([OWNER_ACL], NO_ABORT)
  await createOrders(shop, 'abc', configs)
  await shop.backUp()
  return shop
}

const deleteOrders = async ({ simulation }: Shop) => {
  await simulation.write.restore.deleteTopics(['orders'], NO_ABORT)
  await simulation.clock.sleep(seconds(1))
}

/** Kafka had deleted all but the last `left` records before the second backup. The target is an empty cluster. */
const openPurge = async (left: number, retainedOnly: boolean) => {
  const shop = await openOrders()
  await shop.purge([left])
  const name = await shop.backUp()
  const begins = shop.simulation.clock.now()
  const target = openSimulation({ seed: 2, mode: 'kraft', topics: [OFFSETS_TOPIC], rights: { acls: [] }, begins })
  return toIncident(target, shop.store, composeRestore(target, shop.store, { name, retainedOnly }).deps)
}

/** `orders` was recreated with d and e, and then deleted together with its ACL. A topic without ACLs is open to all. */
const openTwoLives = async () => {
  const shop = await openOrders()
  shop.simulation.state.hooks.files = { [ALLOW_EVERYONE_KEY]: 'true' }
  await deleteOrders(shop)
  await createOrders(shop, 'de')
  await shop.beginChain()
  await deleteOrders(shop)
  shop.simulation.state.security.acls!.delete(toAclKey(OWNER_ACL))
  return shop
}

/** The simulation has no objects. So `show` adds what Kubernetes reports of a missing one, until it exists again. */
const showUntilCreated = ({ ports: { platform } }: Simulation, show: (node: ClusterNode) => ClusterNode) => {
  const [exists, read] = [{ value: false }, platform.members]
  const members = async (signal: AbortSignal) => (await read(signal)).map((node) => (exists.value ? node : show(node)))
  Object.assign(platform, { members })
  return exists
}

export const SAMPLE_INCIDENTS = {
  purged: () => openPurge(1, true),
  emptied: () => openPurge(0, true),
  'whole-chain': () => openPurge(1, false),

  /** A copy of all records that `orders` has had. */
  window: async () => {
    const shop = await openTwoLives()
    const name = await shop.beginChain()
    const window = { name, topics: ['orders'], topicPrefix: 'copy.', fromTime: 1, retainedOnly: false, groups: false }
    return toIncident(shop.simulation, shop.store, composeRestore(shop.simulation, shop.store, window).deps)
  },

  lives: async () => {
    const shop = await openTwoLives()
    return toIncident(shop.simulation, shop.store, (await shop.compose(topicScenario)).deps)
  },

  /** The records of the deleted `orders` are past its retention. An earlier run brings them back, and leaves it off. */
  retention: async () => {
    const shop = await openOrders({ 'retention.ms': '60000' })
    await deleteOrders(shop)
    await shop.simulation.clock.sleep(days(1))
    return toIncident(shop.simulation, shop.store, (await shop.compose(topicScenario)).deps)
  },

  /** A rebuild without a terminal. Two applications run in another namespace, and the configuration names `CART`. */
  applications: async () => {
    const others = [CART, MAIL].map((name) => ({ name, topic: 'elsewhere', replicas: 2, isElsewhere: true as const }))
    const loss = await openLostCluster({ mode: 'kraft', applications: [...APPLICATIONS, ...others] })
    const { name } = loss.simulation.state
    const allow = ['restart', 'change', 'stop', 'delete', 'lose-data'] as const
    const approver = createGrantApprover({ allow, confirm: name, acceptLoss: ['all'] }, name)
    const applications = ['billing', 'shop', CART].map((each) => ({ name: each, health: [] }))
    return toIncident(loss.simulation, loss.store, composeRebuild(loss, { applications }, { approver }).deps)
  },

  /** The ZooKeeper server zk1 has a history of its own. */
  split: async () => {
    const simulation = openSimulation()
    simulation.state.ensemble.nodes[0]!.hasOwnHistory = true
    return toIncident(simulation, createMemoryStore(), composeRun(simulation, { scenario: quorumRunbook }).deps)
  },

  /** The pod of broker 2 waits for a ConfigMap. */
  'missing-objects': async () => {
    const simulation = openSimulation({ mode: 'kraft' })
    const { write, state } = simulation
    await simulation.faults.inject('stop-broker', { broker: 2 }, NO_ABORT)
    await simulation.clock.sleep(seconds(30))
    const object = { kind: 'ConfigMap', name: 'env', use: 'pod', isEssential: true, isInDeployment: true } as const
    const exists = showUntilCreated(simulation, (node) =>
      node.name === 'kafka2' ? { ...node, state: known('pending', 'test'), missingObjects: [object] } : node,
    )
    const createMissing = async () => {
      if (!exists.value) startSimNode(state, getSimNode(state, 'kafka2'))
      exists.value = true
    }
    Object.assign(write.platform.builder!, { createMissing })
    const { deps } = composeRun(simulation, { scenario: await loadRunbook(missingObjectsScenario) })
    return toIncident(simulation, createMemoryStore(), deps)
  },

  /** The StatefulSet of the brokers was deleted. Their volumes are left. */
  'missing-sets': async () => {
    const simulation = openSimulation({ set: true })
    const { ports, write, state } = simulation
    updateStatefulSet(state, state.statefulSets.find(({ role }) => role === 'broker')!, { replicas: 0 })
    await simulation.clock.sleep(minutes(2))
    const missingSet = { name: 'kafka', hasPods: false, isDeclared: true }
    const exists = showUntilCreated(simulation, (node) =>
      node.roles.includes('broker') ? { ...node, missingSet } : node,
    )
    const plan = { creations: ['StatefulSet kafka'], bindings: [], givenUp: [], followUps: [], ifRefused: [] }
    const createMissingSets = async () => {
      exists.value = true
      return []
    }
    Object.assign(ports.platform.rebuild!, {
      planMissingSets: async () => ({ ...plan, bindCommand: null, problem: null }),
    })
    Object.assign(write.platform.builder!, { createMissingSets })
    return toIncident(simulation, createMemoryStore(), composeRun(simulation, { scenario: multiBrokerRunbook }).deps)
  },
}

/** The namespace `kafka` is being deleted. Returns the reclaim policies of its volumes. */
export const stageNamespaceDeletion = ({ deploy, configure }: ReturnType<ReturnType<typeof useCommandLine>>) => {
  configure({ platform: { kubernetes: { namespace: 'kafka' } } })
  const { ports, write } = deploy()
  const policies = new Map(['pv-1', 'pv-2'].map((name) => [name, 'Delete']))
  const volumeDeletion = async (): Promise<VolumeDeletion> => {
    const claims = [...policies].map(([volume, reclaim]) => ({ claim: `claim-of-${volume}`, volume, reclaim }))
    const endangered = listEndangeredVolumes({ claims })
    const command = endangered.length === 0 ? null : `kubectl patch pv ${endangered.join(' ')} -p RETAIN`
    return { namespace: 'kafka', claims, command }
  }
  const permission = { verb: 'patch', resource: 'persistentvolumes', namespace: null, allowed: known(true, 'test') }
  const retainVolumes = async (volumes: readonly string[]) => {
    for (const volume of volumes) policies.set(volume, 'Retain')
    return { gone: [] }
  }
  Object.assign(ports.platform, {
    volumeDeletion,
    permissions: async () => [permission],
    identity: async () => ({ platform: 'kubernetes', cluster: 'prod', identity: 'context|server|uid' }),
  })
  Object.assign(write.platform, { retainVolumes })
  return policies
}

/** Serves one ConfigMap on loopback, and returns the arguments with which kdr finds it. */
export const serveConfigMap = async (configMap: { readonly binaryData: Record<string, string> }) => {
  const server = createServer(async (request, response) => {
    if (request.method === 'PATCH')
      Object.assign(configMap.binaryData, ((await json(request)) as typeof configMap).binaryData)
    response.writeHead(200, { 'content-type': 'application/json' }).end(JSON.stringify(configMap))
  })
  const cluster = { server: `http://127.0.0.1:${await listenDuringTest(server)}`, 'insecure-skip-tls-verify': true }
  const kubeconfig = join(createTestFolder('config-map'), 'kubeconfig')
  writeFileSync(
    kubeconfig,
    JSON.stringify({
      clusters: [{ name: 'test', cluster }],
      users: [{ name: 'test', user: { token: 'test' } }],
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
      'current-context': 'test',
    }),
  )
  return { kubeconfig, context: null, env: {}, namespace: 'kdr', name: 'kdr-owed-answers' }
}
