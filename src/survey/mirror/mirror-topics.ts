// Reads the internal topics that MirrorMaker 2 writes on the cluster that it copies to (the target): mirrored
// heartbeats, checkpoints, its progress and its stored configuration. A "direction" or "route" is the mirror from one
// cluster to the other. In the binary records, numbers are big-endian, and a string begins with a two-byte length.
import { compact, isPlainObject, parseJsonObject } from '../../collections.ts'
import { onKdrError } from '../../errors.ts'
import type { DecodedRecord } from '../../model/batches/records.ts'
import { type Known, known, unknown, unknownAfter, unknownBecause, valueOrSafeChoice } from '../../model/known.ts'
import {
  type MirrorConnectorConfig,
  type MirrorRoute,
  type MirrorSettings,
  toMirrorSettings,
  toTargetTopic,
} from '../../model/pair/mirror.ts'
import { PartitionMap } from '../../model/partitions.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { TopicMetadata } from '../../ports/kafka-backup.ts'
import type { Instant } from '../../units.ts'
import {
  describeMirrorLogs,
  listTopicPartitions,
  type MirrorOffset,
  type MirrorSide,
  readCommitted,
  readRecordsBefore,
  requireMirrorLog,
} from './records.ts'

interface KeyedRecord {
  readonly key: Buffer
  /** The value, or null if the key is deleted. */
  readonly value: Buffer | null
  readonly at: Instant
}

/** Reads the last record of each key, in log order. `onReplaced` is called for each earlier record of the same key. */
const readLatestByKey = async (
  side: MirrorSide,
  topics: readonly TopicMetadata[],
  signal: AbortSignal,
  onReplaced?: (before: KeyedRecord, after: KeyedRecord) => void,
): Promise<KeyedRecord[]> => {
  const partitions = listTopicPartitions(topics)
  const logs = await describeMirrorLogs(side, partitions, signal)
  const latest = new Map<string, KeyedRecord>()
  for (const at of partitions) {
    const { start, end } = requireMirrorLog(logs, at)
    for await (const records of readCommitted(side, at, start, end, signal))
      for (const { key, value, timestamp } of records) {
        if (key === null) continue
        const name = `${at.topic} ${key.toString('latin1')}`
        const record = { key: Buffer.from(key), value: value && Buffer.from(value), at: Number(timestamp) }
        const before = latest.get(name)
        if (before !== undefined) onReplaced?.(before, record)
        // Delete the key first, so that it moves to the end of the map's order.
        latest.delete(name)
        latest.set(name, record)
      }
  }
  return [...latest.values()]
}

/** Reads the last value of each key of a small compacted topic. Returns null if the cluster has no such topic. */
export const readCompactedTopic = async (
  side: MirrorSide,
  topic: string,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, Buffer | null> | null> => {
  const { topics, missing } = await side.backup.topics([topic], signal)
  const refused = missing.find(({ error }) => error !== 'UNKNOWN_TOPIC_OR_PARTITION')
  if (refused !== undefined) throw new Error(`${topic}: ${refused.error}`)
  const records = await readLatestByKey(side, topics, signal)
  return topics.length === 0 ? null : new Map(records.map(({ key, value }) => [key.toString(), value]))
}

/** Decodes the records, and leaves out those of another layout: other programs may write to these topics too. */
const decodeEach = <In, Out>(records: readonly In[], decode: (record: In) => Out | null): Out[] =>
  records.flatMap((record) => {
    try {
      return compact([decode(record)])
    } catch (error) {
      if (error instanceof RangeError || error instanceof SyntaxError) return []
      throw error
    }
  })

/** Returns the string at this position, and the position after it. */
const readShortString = (bytes: Buffer, at: number): readonly [string, number] => {
  const end = at + 2 + bytes.readUInt16BE(at)
  if (end > bytes.length) throw new RangeError('a string is incomplete')
  return [bytes.toString('utf8', at + 2, end), end]
}

/** Returns the time in a heartbeat, whose value is a two-byte version 0 and an eight-byte timestamp. */
const decodeHeartbeat = ({ value }: DecodedRecord): Instant | null =>
  value?.length === 10 && value.readInt16BE(0) === 0 ? Number(value.readBigInt64BE(2)) : null

/**
 * Reads the time of the newest heartbeat that the mirror has copied from the source. Only this shows that records
 * cross: with a dead source, tasks stay RUNNING and the target's own `heartbeats` stays fresh.
 */
export const readMirroredHeartbeat = (
  target: MirrorSide,
  route: MirrorRoute,
  signal: AbortSignal,
): Promise<Known<Instant>> => {
  const at = { topic: toTargetTopic(route, 'heartbeats'), partition: 0 }
  const read = async (): Promise<Known<Instant>> => {
    if ((await target.backup.topics([at.topic], signal)).topics.length === 0)
      return unknownBecause('no-topic', `there is no topic ${at.topic}, so no heartbeat has been mirrored`, 'Metadata')
    const log = requireMirrorLog(await describeMirrorLogs(target, [at], signal), at)
    const records = await readRecordsBefore(target, log, log.end, ({ length }) => length > 0, signal)
    const time = decodeEach(records, decodeHeartbeat).at(-1)
    return time === undefined ? unknown(`${at.topic} has no heartbeat`, at.topic) : known(time, at.topic)
  }
  return read().catch(onKdrError(signal, ({ message }) => unknown(message, at.topic)))
}

/** MirrorMaker's translation of a group's offset. `topic` and `offset` are those on the target. */
export interface MirrorCheckpoint extends MirrorOffset {
  readonly group: string
  /** What the group had committed on the source. */
  readonly upstream: bigint
  readonly metadata: string
  readonly at: Instant
  /** When a checkpoint last had a lower `upstream` than the one before it, or null if none had. */
  readonly rewoundAt: Instant | null
}

/**
 * Decodes a checkpoint. Its key has the group, topic and partition. Its value has a two-byte version 0, the offsets on
 * the source and on the target, and the group's metadata.
 */
const decodeCheckpoint = ({ key, value, at }: KeyedRecord): Omit<MirrorCheckpoint, 'rewoundAt'> | null => {
  if (value?.readInt16BE(0) !== 0) return null
  const [group, afterGroup] = readShortString(key, 0)
  const [topic, afterTopic] = readShortString(key, afterGroup)
  const [upstream, offset] = [value.readBigInt64BE(2), value.readBigInt64BE(10)]
  const [metadata] = readShortString(value, 18)
  return { group, topic, partition: key.readInt32BE(afterTopic), upstream, offset, metadata, at }
}

export const toMirrorGroupKey = ({ topic, partition, group }: TopicPartition & { readonly group: string }): string =>
  `${topic} ${partition} ${group}`

/** Reads MirrorMaker's last checkpoint of each group and partition. Throws if their topic cannot be read. */
export const readCheckpoints = async (
  target: MirrorSide,
  { source, separator }: MirrorRoute,
  signal: AbortSignal,
): Promise<MirrorCheckpoint[]> => {
  // Some releases use the separator for this name, and others do not (KIP-949).
  const names = [...new Set([separator, '.'])].map((between) =>
    [between && source, 'checkpoints', 'internal'].join(between),
  )
  const { topics } = await target.backup.topics(names, signal)
  const rewinds = new Map<string, Instant>()

  const noteRewind = (...records: KeyedRecord[]) => {
    const [before, after] = decodeEach(records, decodeCheckpoint)
    if (before !== undefined && after !== undefined && after.upstream < before.upstream)
      rewinds.set(toMirrorGroupKey(after), after.at)
  }

  return decodeEach(await readLatestByKey(target, topics, signal, noteRewind), decodeCheckpoint)
    .map((checkpoint) => ({ ...checkpoint, rewoundAt: rewinds.get(toMirrorGroupKey(checkpoint)) ?? null }))
    .toSorted((a, b) => a.at - b.at)
}

/**
 * Selects the topics that may store a mirror's configuration or offsets: that of a dedicated MirrorMaker, and those
 * that look like a Connect worker's, which can have any name.
 */
const selectStorageTopics = (topics: readonly TopicMetadata[], kind: 'config' | 'offset', source: string) =>
  topics.filter(({ name }) =>
    name.startsWith('mm2-') && name.endsWith('.internal')
      ? name === `mm2-${kind}s.${source}.internal`
      : /connect|mirror|mm2/i.test(name) && new RegExp(`${kind}s?(?:[._-](?:topic|storage))*$`, 'i').test(name),
  )

/** Reads the last offset that the mirror has copied of each partition of the source. It stores them once a minute. */
export const readSourceOffsets = (
  target: MirrorSide,
  { source, separator }: MirrorRoute,
  signal: AbortSignal,
): Promise<Known<readonly MirrorOffset[]>> => {
  const read = async (): Promise<Known<readonly MirrorOffset[]>> => {
    const topics = selectStorageTopics((await target.backup.topics(null, signal)).topics, 'offset', source)
    const records = (await readLatestByKey(target, topics, signal)).sort((a, b) => a.at - b.at)
    const offsets = decodeEach(records, ({ key, value }): MirrorOffset | null => {
      // The key is `[connector, { cluster, topic, partition }]`. kdr expects an empty alias if the separator is empty.
      const sourcePartition = parseJsonObject(key)?.[1]
      const offset = parseJsonObject(value)?.['offset']
      if (
        !isPlainObject(sourcePartition) ||
        sourcePartition['cluster'] !== (separator && source) ||
        !Number.isInteger(offset)
      )
        return null
      return {
        topic: String(sourcePartition['topic']),
        partition: Number(sourcePartition['partition']),
        offset: BigInt(offset as number),
      }
    })
    return offsets.length === 0
      ? unknown(`kdr has found no stored offsets of the mirror from ${source}`, 'Fetch')
      : known([...new PartitionMap(offsets.map((row) => [row, row])).values()], 'Fetch')
  }
  return read().catch(onKdrError(signal, (error) => unknownAfter(error, 'Fetch')))
}

/**
 * Reads the connectors from a topic of stored configurations. The result may contain passwords, and must not be passed
 * out of this file.
 */
const readStoredConnectors = async (
  side: MirrorSide,
  topic: TopicMetadata,
  signal: AbortSignal,
): Promise<MirrorConnectorConfig[]> => {
  const records = topic.partitions.length === 1 ? await readLatestByKey(side, [topic], signal) : []
  const stored = new Map(decodeEach(records, ({ key, value }) => [key.toString(), parseJsonObject(value)] as const))
  const getConfig = (key: string) => {
    const properties = stored.get(key)?.['properties']
    if (!isPlainObject(properties)) return undefined
    return Object.fromEntries(Object.entries(properties).map(([name, value]) => [name, String(value ?? '')]))
  }

  return [...stored.keys()].flatMap((key) => {
    const [name, config] = [key.slice('connector-'.length), getConfig(key)]
    if (!key.startsWith('connector-') || config === undefined) return []
    const isPaused = (stored.get(`target-state-${name}`)?.['state'] ?? 'STARTED') !== 'STARTED'
    // Connect rewrites the tasks in order from task 0, and never deletes surplus tasks of an earlier configuration. So
    // the current tasks are those from the last record of task 0 on.
    const keys = [...stored.keys()].filter((each) => each.replace(/-\d+$/, '') === `task-${name}`)
    return { name, config, taskConfigs: compact(keys.slice(keys.indexOf(`task-${name}-0`)).map(getConfig)), isPaused }
  })
}

/**
 * Finds the cluster aliases that a cluster's topics show, and the topics of a Connect worker that runs only
 * MirrorMaker.
 */
export const discoverMirror = async (side: MirrorSide, topics: readonly TopicMetadata[], signal: AbortSignal) => {
  const names = topics.map(({ name }) => name)
  const aliases = names.flatMap((name) => {
    const found = /^mm2-[a-z-]+\.(.+)\.internal$|^(.+?)[._-]+checkpoints[._-]+internal$/.exec(name)
    return found?.[1] ?? found?.[2] ?? []
  })

  for (const name of names) {
    // A topic such as `a.heartbeats` may belong to an application. Its prefix is an alias only if it has heartbeats.
    const [, source, separator] = /^(.+?)([._-]+)heartbeats$/.exec(name) ?? []
    if (source === undefined || separator === undefined || aliases.includes(source)) continue
    const route = { source, target: '', policy: 'default', separator } as const
    if ((await readMirroredHeartbeat(side, route, signal)).known) aliases.push(source)
  }

  const workerTopics = new Set<string>()
  for (const topic of selectStorageTopics(topics, 'config', '')) {
    const connectors = await readStoredConnectors(side, topic, signal).catch(onKdrError(signal, () => []))
    const mirrors = connectors.filter(({ config }) => config['connector.class']?.includes('Mirror'))
    aliases.push(...mirrors.flatMap(({ config }) => compact([config['source.cluster.alias']])))
    if (mirrors.length === 0 || mirrors.length < connectors.length) continue
    const stem = topic.name.replace(/configs?(?:[._-](?:topic|storage))*$/i, '')
    for (const name of names)
      if (name.startsWith(stem) && /^(?:config|offset|status)/i.test(name.slice(stem.length))) workerTopics.add(name)
  }
  return { aliases, workerTopics }
}

type MirrorRouteQuery = Pick<MirrorRoute, 'source' | 'target'> & {
  readonly [Key in 'policy' | 'separator']?: MirrorRoute[Key] | null | undefined
}

/** Guesses the separator and the policy from the names of the topics, unless they are given. */
const guessRoute = (names: readonly string[], { source, target, ...given }: MirrorRouteQuery): MirrorRoute => {
  const namesAfterAlias = names.filter((name) => name.startsWith(source)).map((name) => name.slice(source.length))
  const separators = namesAfterAlias.flatMap((afterAlias) => /^([._-]+)heartbeats$/.exec(afterAlias)?.[1] ?? [])
  const separator = given.separator ?? separators[0] ?? '.'
  const hasPrefixes = namesAfterAlias.some(
    (afterAlias) => afterAlias.startsWith(separator) && !/heartbeats$|internal$/.test(afterAlias),
  )
  return { source, target, separator, policy: given.policy ?? (hasPrefixes ? 'default' : 'identity') }
}

/**
 * Reads how the mirror of one direction names its topics, and its settings. `side` is the cluster on which its Connect
 * workers store their configuration. A policy or separator given in `direction` overrides what kdr finds.
 */
export const readMirrorRoute = async (
  side: MirrorSide,
  direction: MirrorRouteQuery,
  signal: AbortSignal,
): Promise<{ readonly route: MirrorRoute; readonly settings: Known<MirrorSettings> }> => {
  const { source, target } = direction
  const { topics } = await side.backup.topics(null, signal)
  let why = `kdr has found no stored configuration of a mirror from ${source} to ${target}`
  const connectors: MirrorConnectorConfig[] = []
  for (const topic of selectStorageTopics(topics, 'config', source))
    await readStoredConnectors(side, topic, signal).then(
      (stored) => connectors.push(...stored),
      onKdrError(signal, ({ message }) => (why = message)),
    )

  const found = toMirrorSettings(connectors, source, target)
  const settings = found === null ? unknown<MirrorSettings>(why, 'Fetch') : known(found, 'Fetch')

  // A custom replication policy may or may not add a prefix to topics, so kdr then guesses from the topic names.
  const isCustom = connectors.some(({ config }) => !/^org\.apache\.|^$/.test(config['replication.policy.class'] ?? ''))
  const policy = direction.policy ?? (isCustom ? undefined : found?.policy)
  const names = topics.map(({ name }) => name)

  return {
    route: guessRoute(names, { source, target, policy, separator: direction.separator ?? found?.separator }),
    settings,
  }
}

/**
 * Reads a direction's settings from the target, or else from the source, since one Connect worker may run both
 * directions. `source` is null if that cluster does not answer.
 */
export const readStoredSettings = async (
  { source, target }: { readonly source: MirrorSide | null; readonly target: MirrorSide },
  query: MirrorRouteQuery,
  signal: AbortSignal,
) => {
  const { route, settings } = await readMirrorRoute(target, query, signal)
  if (settings.known && settings.value.enabled) return { route, settings: settings.value, isWorkerOnTarget: true }
  const settingsOnSource = source && valueOrSafeChoice((await readMirrorRoute(source, query, signal)).settings, null)
  // A mirror without a source alias cannot be told from that of the other direction, so it does not count.
  const isThisDirection = settingsOnSource?.enabled === true && settingsOnSource.hasAlias
  return {
    route,
    settings: isThisDirection ? settingsOnSource : null,
    isWorkerOnTarget: isThisDirection ? false : null,
  }
}
