// Composes the faults of the fault table from a platform's primitives, those in several steps included: loss of the
// ISR, and damage to `_schemas`.
import { connect } from 'node:net'
import { alterResourceConfigs } from '../adapters/kafka/admin/configs.ts'
import { alterReassignments } from '../adapters/kafka/admin/controller.ts'
import { deleteCanaryTopic } from '../adapters/kafka/admin/topics.ts'
import { ClusterClient } from '../adapters/kafka/connection/cluster.ts'
import { openKafka } from '../adapters/kafka/open-kafka.ts'
import { pollUntilTrue, systemClock } from '../adapters/system/clock.ts'
import { KdrError } from '../errors.ts'
import { isGroupRunning } from '../model/contents.ts'
import { LAB_SAMPLE_TOPIC } from '../model/lab.ts'
import { type Fault, type FaultVictim, getFaultRecipe, type NodeFaultAction } from '../ports/faults.ts'
import { isStillBeingDeleted } from '../ports/kafka-backup.ts'
import { poll } from '../ports/retry.ts'
import { type Millis, seconds } from '../units.ts'
import {
  chooseFaultTargets,
  FAULT_TIMEOUT_MS,
  type FaultCandidate,
  type FaultPlatform,
  type LabKafkaAccess,
  nothingToBreakError,
  pickLastRunning,
  requireFaultEffect,
} from './fault-targets.ts'
import { probeBrokerIds } from './probe.ts'

/** The controller shrinks ISRs and informs the brokers in one step, but not at the same moment. */
const ISR_SETTLE_MS: Millis = seconds(2)

const applyAction = <Target>(
  { actions }: FaultPlatform<Target>,
  action: NodeFaultAction | 'start',
  target: Target,
  address = '',
): Promise<unknown> => {
  const act = actions[action]
  if (act === undefined) throw new RangeError(`this platform has no action ${action}`)
  return act(target, address)
}

/**
 * Which brokers are lost, and in which order, decides which replica can become leader. Only `survivor` comes back.
 * Returns the stopped brokers. `lose-isr` shrinks the ISRs to `last` and wipes it. With `isr-apart`, `survivor` falls
 * behind before the others die at once, so it is in no ISR.
 */
const injectIsrFault = async <Target>(
  platform: FaultPlatform<Target>,
  fault: 'lose-isr' | 'isr-apart',
  requestedId: number | undefined,
) => {
  const { cluster, signal } = platform
  const running = (await platform.listBrokers()).filter(({ state }) => state === 'running').sort((a, b) => a.id - b.id)
  const last = requestedId ?? running.at(-1)?.id ?? -1
  const [survivor, ...others] = running.map(({ id }) => id).filter((id) => id !== last)
  if (survivor === undefined || others.length === 0)
    throw nothingToBreakError(`only ${running.length} brokers run; 3 are needed`)
  const getBroker = (id: number): FaultCandidate<Target> => {
    const found = running.find((broker) => broker.id === id)
    if (found === undefined) throw nothingToBreakError(`broker ${id} of ${cluster} does not run`)
    return found
  }
  const apply = (action: 'kill' | 'wipe' | 'start', ...ids: readonly number[]) =>
    Promise.all(ids.map((id) => applyAction(platform, action, getBroker(id).target)))
  const waitForBrokerList = async (id: number, expected: readonly number[]) => {
    const isListed = async () =>
      (await probeBrokerIds(getBroker(id).address))?.toSorted().join() === expected.toSorted().join()
    await requireFaultEffect(
      `broker ${id} does not list exactly ${expected.join(', ')} after ${FAULT_TIMEOUT_MS / 1000} s`,
      isListed,
      signal,
    )
    await systemClock.sleep(ISR_SETTLE_MS, signal)
  }
  const stopped = [last, ...others]
  if (fault === 'lose-isr') {
    await apply('kill', survivor, ...others)
    await waitForBrokerList(last, [last])
    await apply('wipe', last)
  } else {
    await apply('kill', survivor)
    await waitForBrokerList(last, stopped)
    await apply('kill', ...stopped)
    await systemClock.sleep(seconds(8), signal) // their sessions end; no broker runs that could list them
  }
  await apply('start', survivor)
  await waitForBrokerList(survivor, [survivor])
  return stopped.map((id) => getBroker(id).target)
}

const SCHEMAS_TOPIC_NAME = '_schemas'
const REASSIGN_TIMEOUT_MS: Millis = seconds(60)

const dialDirectly = (host: string, port: number) => connect({ host, port })

export const withLabCluster = async <T>(
  access: LabKafkaAccess,
  use: (cluster: ClusterClient) => Promise<T>,
  requestTimeout = seconds(15),
): Promise<T> => {
  const { bootstrap, dial = dialDirectly } = access
  const cluster = new ClusterClient(bootstrap, { clientId: 'kdr-lab', tls: null, sasl: null, dial, requestTimeout })
  return use(cluster).finally(() => cluster.close())
}

/** Broker ids, the leader's first. Throws `nothing-to-break`, exit usage. */
const readSchemasReplicas = async (cluster: ClusterClient, signal: AbortSignal) => {
  const { answer } = await cluster.metadata([SCHEMAS_TOPIC_NAME], signal)
  const row = answer.topics.find(({ name }) => name === SCHEMAS_TOPIC_NAME)?.partitions[0]
  if (row === undefined) throw nothingToBreakError(`there is no topic ${SCHEMAS_TOPIC_NAME}`)
  return {
    replicas: [...row.replicas].sort((a, b) => Number(b === row.leader) - Number(a === row.leader)),
    isr: row.isr,
  }
}

/** Stop the registries first. The first one that starts again silently creates an empty topic. */
export const deleteLabSchemasTopic = (access: LabKafkaAccess, signal: AbortSignal): Promise<void> =>
  withLabCluster(access, (cluster) => deleteCanaryTopic(cluster, SCHEMAS_TOPIC_NAME, signal))

/**
 * Leaves `_schemas` on one broker alone, with min ISR 1, as in clusters where the replication factor was never set.
 * Returns that broker: the requested one, else the last that has a replica. Without it, `_schemas` is offline, and all
 * other topics keep a majority. Throws `nothing-to-break` (exit usage), `not-reassigned`.
 */
export const shrinkSchemasToOneReplica = (
  access: LabKafkaAccess,
  requestedId: number | undefined,
  signal: AbortSignal,
): Promise<number> =>
  withLabCluster(access, async (cluster) => {
    const { replicas } = await readSchemasReplicas(cluster, signal)
    const chosen = requestedId ?? replicas.at(-1) ?? -1
    await alterResourceConfigs(
      cluster,
      { type: 'topic', name: SCHEMAS_TOPIC_NAME },
      { 'min.insync.replicas': '1' },
      signal,
    )
    const [why] = (
      await alterReassignments(cluster, [{ topic: SCHEMAS_TOPIC_NAME, partition: 0, replicas: [chosen] }], signal)
    ).values()
    if (why !== undefined)
      throw nothingToBreakError(`cannot move ${SCHEMAS_TOPIC_NAME} to broker ${chosen} alone: ${why}`)
    const isAlone = () =>
      readSchemasReplicas(cluster, signal).then((now) => now.replicas.length === 1 && now.isr.includes(chosen))
    if (await pollUntilTrue(isAlone, { every: 200, timeout: REASSIGN_TIMEOUT_MS, signal })) return chosen
    throw new KdrError(`${SCHEMAS_TOPIC_NAME} is not on broker ${chosen} alone after ${REASSIGN_TIMEOUT_MS / 1000} s`, {
      code: 'not-reassigned',
    })
  })

const injectSequence = async <Target>(
  platform: FaultPlatform<Target>,
  fault: Fault,
  broker: number | undefined,
): Promise<readonly Target[]> => {
  switch (fault) {
    case 'lose-isr':
    case 'isr-apart':
      return injectIsrFault(platform, fault, broker)
    case 'stop-registry':
      return platform.stopRegistries()
    case 'lose-schemas': {
      const access = await platform.getKafkaAccess()
      const registries = await platform.stopRegistries()
      await deleteLabSchemasTopic(access, platform.signal)
      await platform.startRegistries(registries)
      return registries
    }
    case 'schemas-leaderless':
      await platform.listRunning('schema-registry') // refuses a lab without one
      return injectLabFault(
        platform,
        'kill-broker',
        await shrinkSchemasToOneReplica(await platform.getKafkaAccess(), broker, platform.signal),
      )
    default:
      throw new RangeError(`this platform does not compose the fault ${fault}`)
  }
}

/** Returns the nodes that were hit. Several nodes are hit at the same time, as in a real disaster. */
export const injectLabFault = async <Target>(
  platform: FaultPlatform<Target>,
  fault: Fault,
  broker: number | undefined,
): Promise<readonly Target[]> => {
  const own = platform.own[fault]
  if (own !== undefined) return own(broker)
  const recipe = getFaultRecipe(fault)
  switch (recipe.hits) {
    case 'brokers': {
      const from = recipe.from.filter((state) => !platform.refuses?.(recipe.action, state))
      const chosen = chooseFaultTargets(platform.cluster, await platform.listBrokers(), {
        count: recipe.count,
        broker,
        from,
      })
      await Promise.all(chosen.map(({ target, address }) => applyAction(platform, recipe.action, target, address)))
      return chosen.map(({ target }) => target)
    }
    case 'one': {
      const target = await pickLastRunning(platform, recipe.role)
      await applyAction(platform, recipe.action, target)
      return [target]
    }
    case 'quorum': {
      const all = await platform.killQuorum(recipe.role)
      if (Number.isFinite(recipe.keptDisks)) await platform.wipeStopped(all.slice(recipe.keptDisks))
      if (recipe.restarts === true) await platform.startFormatted(all)
      return all
    }
    default:
      return injectSequence(platform, fault, broker)
  }
}

type LabKafka = ReturnType<typeof openKafka>

const resetGroupOffsets = async (kafka: LabKafka, name: string | undefined, signal: AbortSignal): Promise<string> => {
  const groups = await kafka.groupOffsets(name === undefined ? null : [name], signal)
  const found = groups.find((group) => group.offsets.length > 0 && !isGroupRunning(group))
  if (found === undefined)
    throw nothingToBreakError(
      `the lab has no stopped group ${name === undefined ? '' : `${name} `}with committed offsets`,
    )
  const ends = await kafka.offsets({ kind: 'high-watermark' }, found.offsets, signal)
  const offsets = found.offsets.map((row, at) => {
    const end = ends[at]?.offset
    return { ...row, offset: end?.known === true ? end.value : row.offset, leaderEpoch: -1 }
  })
  await kafka.commitOffsets(found.group, offsets, signal)
  return found.group
}

const deleteLabTopic = async (
  kafka: LabKafka,
  name: string,
  recreate: boolean,
  signal: AbortSignal,
): Promise<string> => {
  const replicationFactor = (await kafka.topics([name], signal)).topics[0]?.partitions[0]?.replicas.length
  if (replicationFactor === undefined) throw nothingToBreakError(`the lab has no topic ${name}`)
  await kafka.deleteTopics([name], signal)
  if (!recreate) return name
  const create = async () =>
    (await kafka.createTopics([{ name, partitions: 1, replicationFactor, configs: {} }], signal)).get(name)
  const refused = await poll(systemClock, create, {
    until: (why) => !isStillBeingDeleted(why),
    every: 200,
    timeout: FAULT_TIMEOUT_MS,
    signal,
  })
  if (refused !== undefined) throw new KdrError(`${name} was not created again: ${refused}`, { code: 'not-broken' })
  return name
}

/** Returns the names of the nodes, or of the topic or group, that the fault has hit. */
export const injectNamedFault = async <Target extends { readonly name: string }>(
  platform: FaultPlatform<Target>,
  fault: Fault,
  { broker, topic = LAB_SAMPLE_TOPIC, group }: FaultVictim,
): Promise<readonly string[]> => {
  if (getFaultRecipe(fault).hits !== 'data')
    return (await injectLabFault(platform, fault, broker)).map(({ name }) => name)
  const { bootstrap, dial = dialDirectly } = await platform.getKafkaAccess()
  const kafka = openKafka({ bootstrap, clientId: 'kdr-lab', tls: null, sasl: null, dial, requestTimeout: seconds(15) })
  const hit =
    fault === 'reset-offsets'
      ? resetGroupOffsets(kafka, group, platform.signal)
      : deleteLabTopic(kafka, topic, fault === 'recreate-topic', platform.signal)
  return [await hit.finally(() => kafka.close())]
}
