// Causes the faults of src/ports/faults.ts by combining the actions that a platform supplies, such as kill, wipe and
// start. This includes the faults that take several steps: the loss of the ISR, damage to `_schemas`, and stuck
// partitions.
import { alterResourceConfigs } from '../adapters/kafka/admin/configs.ts'
import { alterReassignments } from '../adapters/kafka/admin/controller.ts'
import { createCanaryTopic, deleteCanaryTopic } from '../adapters/kafka/admin/topics.ts'
import { ClusterClient } from '../adapters/kafka/connection/cluster.ts'
import { initProducerId } from '../adapters/kafka/data/raw-produce.ts'
import { encodePlainBatch, findLeaderEndpoint } from '../adapters/kafka/data/records.ts'
import { Produce } from '../adapters/kafka/messages/records.ts'
import { encodeRequestBody } from '../adapters/kafka/protocol/message.ts'
import { pollUntilTrue, systemClock } from '../adapters/system/clock.ts'
import { KdrError } from '../errors.ts'
import { BATCH_ATTRIBUTE, BATCH_FIELD_OFFSET, crc32c } from '../model/batches/batch.ts'
import { patchForProduce } from '../model/batches/rewrite.ts'
import { isGroupRunning } from '../model/contents.ts'
import { LAB_SAMPLE_TOPIC, type LabPair } from '../model/lab.ts'
import { formatPartition } from '../model/partitions.ts'
import {
  type Fault,
  type FaultVictim,
  getFaultRecipe,
  isPairFault,
  isPartitionFault,
  type PartitionFault,
} from '../ports/faults.ts'
import type { TopicPartition } from '../ports/kafka.ts'
import { isStillBeingDeleted } from '../ports/kafka-backup.ts'
import { poll } from '../ports/retry.ts'
import { type Millis, seconds } from '../units.ts'
import { damageCleanerCheckpoint, damageLabSegment, type SegmentDamage } from './disk-faults.ts'
import {
  applyFaultAction,
  chooseFaultTargets,
  dialDirectly,
  FAULT_TIMEOUT_MS,
  type FaultCandidate,
  type FaultPlatform,
  type LabKafka,
  type LabKafkaAccess,
  nothingToBreakError,
  pickLastRunning,
  requireFaultEffect,
  waitForFaultEffect,
  withLabKafka,
} from './fault-targets.ts'
import { probeBrokerIds } from './probe.ts'
import { injectPairFault } from './standby/faults.ts'

/**
 * How long to wait after the list of brokers has changed. The controller shrinks the ISRs in the same step, but not at
 * the same moment.
 */
const ISR_SETTLE_MS: Millis = seconds(2)

/**
 * Stops brokers in an order that leaves only an outdated replica running. Returns the brokers that stay stopped.
 *
 * - `lose-isr` kills all brokers but `lastInIsr`, waits until that one is alone in the ISRs, and wipes its disk.
 * - `isr-apart` kills `survivor` first, so that it drops out of the ISRs, and then all others at once.
 *
 * In both cases, only `survivor` is started again.
 */
const injectIsrFault = async <Target>(
  platform: FaultPlatform<Target>,
  fault: 'lose-isr' | 'isr-apart',
  requestedId: number | undefined,
) => {
  const { cluster, signal } = platform
  const running = (await platform.listBrokers()).filter(({ state }) => state === 'running').sort((a, b) => a.id - b.id)
  const lastInIsr = requestedId ?? running.at(-1)?.id ?? -1
  const [survivor, ...others] = running.map(({ id }) => id).filter((id) => id !== lastInIsr)
  if (survivor === undefined || others.length === 0)
    throw nothingToBreakError(`only ${running.length} brokers run; 3 are needed`)

  const getBroker = (id: number): FaultCandidate<Target> => {
    const found = running.find((broker) => broker.id === id)
    if (found === undefined) throw nothingToBreakError(`broker ${id} of ${cluster} does not run`)
    return found
  }
  const apply = (action: 'kill' | 'wipe' | 'start', ...ids: readonly number[]) =>
    Promise.all(ids.map((id) => applyFaultAction(platform, action, getBroker(id).target)))
  /** Waits until the Metadata of broker `id` lists exactly the expected brokers, and the ISRs have followed. */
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

  const stopped = [lastInIsr, ...others]
  if (fault === 'lose-isr') {
    await apply('kill', survivor, ...others)
    await waitForBrokerList(lastInIsr, [lastInIsr])
    await apply('wipe', lastInIsr)
  } else {
    await apply('kill', survivor)
    await waitForBrokerList(lastInIsr, stopped)
    await apply('kill', ...stopped)
    // Wait until their sessions of 6 s have ended. No broker runs that kdr could ask about that.
    await systemClock.sleep(seconds(8), signal)
  }

  await apply('start', survivor)
  await waitForBrokerList(survivor, [survivor])
  return stopped.map((id) => getBroker(id).target)
}

const SCHEMAS_TOPIC_NAME = '_schemas'
const REASSIGN_TIMEOUT_MS: Millis = seconds(60)

export const withLabCluster = async <T>(
  access: LabKafkaAccess,
  use: (cluster: ClusterClient) => Promise<T>,
  requestTimeout = seconds(15),
): Promise<T> => {
  const { bootstrap, dial = dialDirectly } = access
  const cluster = new ClusterClient(bootstrap, { clientId: 'kdr-lab', tls: null, sasl: null, dial, requestTimeout })
  return use(cluster).finally(() => cluster.close())
}

/**
 * Reads the replicas of `_schemas`, with the leader first, and its ISR. Throws `nothing-to-break` if there is no such
 * topic.
 */
const readSchemasReplicas = async (cluster: ClusterClient, signal: AbortSignal) => {
  const { answer } = await cluster.metadata([SCHEMAS_TOPIC_NAME], signal)
  const row = answer.topics.find(({ name }) => name === SCHEMAS_TOPIC_NAME)?.partitions[0]
  if (row === undefined) throw nothingToBreakError(`there is no topic ${SCHEMAS_TOPIC_NAME}`)
  return {
    replicas: [...row.replicas].sort((a, b) => Number(b === row.leader) - Number(a === row.leader)),
    isr: row.isr,
  }
}

/** Deletes `_schemas`. Stop the registries first. The first one that starts again silently creates an empty topic. */
export const deleteLabSchemasTopic = (access: LabKafkaAccess, signal: AbortSignal): Promise<void> =>
  withLabCluster(access, (cluster) => deleteCanaryTopic(cluster, SCHEMAS_TOPIC_NAME, signal))

/**
 * Moves `_schemas` to a single broker, with min ISR 1, as in clusters where its replication factor was never set.
 * Returns that broker, which is the requested one, or else the last that has a replica. When that broker is killed,
 * `_schemas` is offline while all other topics keep a majority. Throws `nothing-to-break` or `not-reassigned`.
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
    const [refusal] = (
      await alterReassignments(cluster, [{ topic: SCHEMAS_TOPIC_NAME, partition: 0, replicas: [chosen] }], signal)
    ).values()
    if (refusal !== undefined)
      throw nothingToBreakError(`cannot move ${SCHEMAS_TOPIC_NAME} to broker ${chosen} alone: ${refusal}`)

    const isAlone = () =>
      readSchemasReplicas(cluster, signal).then(
        (current) => current.replicas.length === 1 && current.isr.includes(chosen),
      )
    if (await pollUntilTrue(isAlone, { every: 200, timeout: REASSIGN_TIMEOUT_MS, signal })) return chosen
    throw new KdrError(`${SCHEMAS_TOPIC_NAME} is not on broker ${chosen} alone after ${REASSIGN_TIMEOUT_MS / 1000} s`, {
      code: 'not-reassigned',
    })
  })

/** Kafka 3.6 and later ask the coordinator before they take the records of a transaction (KIP-890). */
const VERIFY_TRANSACTIONS_KEY = 'transaction.partition.verification.enable'

/** Writes the first batch of a transaction that no coordinator has heard of, so that it stays open forever. */
const writeOrphanTransaction = async (cluster: ClusterClient, at: TopicPartition, signal: AbortSignal) => {
  // Build an idempotent producer's batch, mark it as transactional, and compute its checksum again.
  const batch = encodePlainBatch([{ key: null, value: Buffer.from('never committed') }], systemClock.now())
  patchForProduce(batch, await initProducerId(cluster, 'unassigned', signal), 0)
  batch.writeInt16BE(BATCH_ATTRIBUTE.transactional, BATCH_FIELD_OFFSET.attributes)
  batch.writeUInt32BE(crc32c(batch.subarray(BATCH_FIELD_OFFSET.attributes)), BATCH_FIELD_OFFSET.crc)

  // kdr's own Produce request begins with a null transactional id, which takes one byte. Replace it with an id.
  const encode: typeof Produce.encode = (writer, request) =>
    writer.string('kdr-lab').raw(encodeRequestBody(Produce, request).subarray(1))
  const isStored = async () => {
    const request = { rows: [{ ...at, batch }], timeout: seconds(5) }
    const endpoint = await findLeaderEndpoint(cluster, at, signal)
    return (await cluster.request(endpoint, 'write', { ...Produce, encode }, request, signal)).rows[0]?.error === 0
  }

  const setVerification = (value: string | null) =>
    alterResourceConfigs(cluster, { type: 'broker', name: '' }, { [VERIFY_TRANSACTIONS_KEY]: value }, signal)
  await setVerification('false')
  try {
    await waitForFaultEffect('the write of the transaction', isStored, signal)
  } finally {
    await setVerification(null)
  }
}

/** How long to wait for the log cleaner. An idle cleaner looks for work every 15 s (log.cleaner.backoff.ms). */
const CLEANER_WAKE_MS: Millis = seconds(20)

/**
 * Creates a topic, and makes one of its partitions stuck in the way that the fault names. Returns the brokers that were
 * hit.
 */
const injectPartitionFault = async <Target>(
  platform: FaultPlatform<Target>,
  kafka: LabKafka,
  fault: PartitionFault,
  broker: number | undefined,
): Promise<readonly Target[]> => {
  const { cluster, signal } = platform
  const chosen = chooseFaultTargets(cluster, await platform.listBrokers(), { count: 3, broker, from: ['running'] })
  const [victim, leader, other] = chosen as readonly [
    FaultCandidate<Target>,
    FaultCandidate<Target>,
    FaultCandidate<Target>,
  ]
  const access = await platform.getKafkaAccess()

  const topic = `sample-${fault}-${systemClock.randomHex(2)}`
  const at = { topic, partition: 0 }
  const isAboutCleaner = fault === 'damage-compacted-copy' || fault === 'kill-cleaner'
  // The victim leads for the faults of the log cleaner, and is a follower for the others.
  const replicas = (isAboutCleaner ? [victim, leader, other] : [leader, other, victim]).map(({ id }) => id)
  // Only partition 0 is broken. Partition 1 stays intact, so that its ISR shows when the follower has fetched.
  // `segment.ms` closes each segment at once, because a cleaner reads only closed segments.
  await withLabCluster(access, (client) =>
    createCanaryTopic(client, topic, [replicas, replicas], isAboutCleaner ? { 'segment.ms': '1' } : {}, signal),
  )

  const write = async (batches: number, bytes: number) => {
    for (let count = 0; count < batches; count += 1) {
      await kafka.append(at, [{ key: Buffer.from('key'), value: Buffer.alloc(bytes, 'kdr') }], signal)
      // Let the timestamps differ by more than `segment.ms`, so that each batch begins a new segment where that is set.
      await systemClock.sleep(5, signal)
    }
  }
  const listDirs = async ({ target }: FaultCandidate<Target>) => (await platform.listDataDirs?.(target)) ?? []
  const damage = async (owner: FaultCandidate<Target>, how: SegmentDamage) =>
    damageLabSegment(await listDirs(owner), formatPartition(at), how)
  const setThrottle = async (side: 'leader' | 'follower', id: number, isOn: boolean) => {
    const [replicasKey, rateKey] = [`${side}.replication.throttled.replicas`, `${side}.replication.throttled.rate`]
    await kafka.alterConfigs({ type: 'topic', name: topic }, { [replicasKey]: isOn ? `0:${id}` : null }, signal)
    await kafka.alterConfigs({ type: 'broker', name: String(id) }, { [rateKey]: isOn ? '2000' : null }, signal)
  }
  const waitForVictim = (isInSync: boolean) => {
    const read = async () =>
      (await kafka.partialMetadata([topic], signal)).rows.find(({ partition }) => partition === 1)
    const what = `the ${isInSync ? 'return' : 'stop'} of broker ${victim.id}`
    return waitForFaultEffect(what, async () => (await read())?.isr.includes(victim.id) === isInSync, signal)
  }

  if (fault === 'hang-transaction') {
    await withLabCluster(access, (client) => writeOrphanTransaction(client, at, signal))
    await write(5, 100)
    return [leader.target]
  }

  if (isAboutCleaner) {
    await write(5, 100)
    const undo =
      fault === 'kill-cleaner' ? damageCleanerCheckpoint(await listDirs(victim)) : await damage(victim, 'magic')
    // Turn compaction on only now, so that the cleaner first runs after the damage.
    await kafka.alterConfigs({ type: 'topic', name: topic }, { 'cleanup.policy': 'compact' }, signal)
    await systemClock.sleep(CLEANER_WAKE_MS, signal)
    // Repair the checkpoint again. The cleaner's thread stays dead all the same.
    if (fault === 'kill-cleaner') undo()
    return [victim.target]
  }

  // The remaining faults keep a follower from catching up. The victim misses some records while it is stopped, and then
  // cannot fetch them, because of a throttle or because the leader's segment is damaged.
  if (fault === 'leave-throttle') {
    await setThrottle('follower', victim.id, true)
    // With KRaft, a starting broker fetches before it has loaded its own throttle. Until then, the leader limits it.
    await setThrottle('leader', leader.id, true)
  }
  await applyFaultAction(platform, 'stop', victim.target)
  await waitForVictim(false)
  // At 2,000 bytes a second, the 12 MB for the throttle take more than an hour to copy.
  await (fault === 'leave-throttle' ? write(20, 600_000) : write(5, 100))
  const undo = fault === 'leave-throttle' ? null : await damage(leader, fault === 'fail-follower' ? 'offset' : 'value')

  await applyFaultAction(platform, 'start', victim.target)
  await waitForVictim(true)
  if (fault === 'leave-throttle') await setThrottle('leader', leader.id, false)
  await systemClock.sleep(ISR_SETTLE_MS, signal)

  // Repair the leader's segment again, as if the bytes had changed only on their way. The fetcher has given up and does
  // not retry.
  if (fault === 'fail-follower') undo?.()
  return fault === 'damage-leader-copy' ? [leader.target, victim.target] : [victim.target]
}

/** Causes a fault that takes several steps, and returns the nodes that it has hit. */
const injectSequence = async <Target>(
  platform: FaultPlatform<Target>,
  fault: Fault,
  broker: number | undefined,
): Promise<readonly Target[]> => {
  if (isPartitionFault(fault))
    return withLabKafka(await platform.getKafkaAccess(), (kafka) =>
      injectPartitionFault(platform, kafka, fault, broker),
    )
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
      // This call only serves to throw if the lab has no Schema Registry.
      await platform.listRunning('schema-registry')
      return injectLabFault(
        platform,
        'kill-broker',
        await shrinkSchemasToOneReplica(await platform.getKafkaAccess(), broker, platform.signal),
      )
    default:
      throw new RangeError(`this platform does not compose the fault ${fault}`)
  }
}

/**
 * Causes a fault that hits nodes, and returns those nodes. Several nodes are hit at the same time, as in a real
 * disaster.
 */
export const injectLabFault = async <Target>(
  platform: FaultPlatform<Target>,
  fault: Fault,
  broker: number | undefined,
): Promise<readonly Target[]> => {
  const platformFault = platform.own[fault]
  if (platformFault !== undefined) return platformFault(broker)

  // The recipe says which nodes the fault hits: some `brokers`, `one` node of a role, or a whole `quorum`.
  const recipe = getFaultRecipe(fault)
  switch (recipe.hits) {
    case 'brokers': {
      // These are the states that a broker may be in if the user has named it.
      const from = recipe.from.filter((state) => !platform.refuses?.(recipe.action, state))
      const chosen = chooseFaultTargets(platform.cluster, await platform.listBrokers(), {
        count: recipe.count,
        broker,
        from,
      })
      await Promise.all(chosen.map(({ target, address }) => applyFaultAction(platform, recipe.action, target, address)))
      return chosen.map(({ target }) => target)
    }
    case 'one': {
      const target = await pickLastRunning(platform, recipe.role)
      await applyFaultAction(platform, recipe.action, target)
      return [target]
    }
    case 'quorum': {
      const all = await platform.killQuorum(recipe.role)
      // The first `keptDisks` nodes keep their disks. Infinity means that all do.
      if (Number.isFinite(recipe.keptDisks)) await platform.wipeStopped(all.slice(recipe.keptDisks))
      if (recipe.restarts === true) await platform.startFormatted(all)
      return all
    }
    default:
      return injectSequence(platform, fault, broker)
  }
}

/** Moves the offsets of the named group, or else of any stopped group, to the end of its topics. Returns its name. */
const resetGroupOffsets = async (kafka: LabKafka, name: string | undefined, signal: AbortSignal): Promise<string> => {
  const groups = await kafka.groupOffsets(name === undefined ? null : [name], signal)
  const stoppedGroup = groups.find((group) => group.offsets.length > 0 && !isGroupRunning(group))
  if (stoppedGroup === undefined)
    throw nothingToBreakError(
      `the lab has no stopped group ${name === undefined ? '' : `${name} `}with committed offsets`,
    )

  const highWatermarks = await kafka.offsets({ kind: 'high-watermark' }, stoppedGroup.offsets, signal)
  const offsets = stoppedGroup.offsets.map((row, at) => {
    const end = highWatermarks[at]?.offset
    return { ...row, offset: end?.known === true ? end.value : row.offset, leaderEpoch: -1 }
  })
  await kafka.commitOffsets(stoppedGroup.group, offsets, signal)
  return stoppedGroup.group
}

/** Deletes a topic, and returns its name. With `recreate`, it creates the topic again with one partition. */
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

  // Kafka refuses the name while it is still deleting the old topic, so try until that is over.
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

/** Causes any fault, and returns the names of the nodes, or of the topic or group, that it has hit. */
export const injectNamedFault = async <Target extends { readonly name: string }>(
  platform: FaultPlatform<Target>,
  fault: Fault,
  { broker, topic = LAB_SAMPLE_TOPIC, group }: FaultVictim,
  pair: LabPair | null = null,
): Promise<readonly string[]> => {
  if (isPairFault(fault)) return injectPairFault(platform, pair, fault)
  if (getFaultRecipe(fault).hits !== 'data')
    return (await injectLabFault(platform, fault, broker)).map(({ name }) => name)
  const hit = (kafka: LabKafka) =>
    fault === 'reset-offsets'
      ? resetGroupOffsets(kafka, group, platform.signal)
      : deleteLabTopic(kafka, topic, fault === 'recreate-topic', platform.signal)
  return [await withLabKafka(await platform.getKafkaAccess(), hit)]
}
