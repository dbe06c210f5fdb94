// Reads the state of all partitions from the KRaft controllers' metadata log, for the case that no broker answers. The
// reader keeps what it has replayed, so that the next read fetches only newer records, even if the last read timed out.
import { omitUndefined } from '../../../collections.ts'
import { KdrError } from '../../../errors.ts'
import { type Known, known } from '../../../model/known.ts'
import {
  MIN_ISR_KEY,
  NODE_DEFAULT_KEYS,
  type PartitionRow,
  PartitionTable,
  type TopicInfo,
  UNCLEAN_ELECTION_KEY,
} from '../../../model/partitions.ts'
import { createSerialQueue } from '../../../ports/async.ts'
import type { ControllerMetadata } from '../../../ports/kafka.ts'
import { MIB } from '../../../units.ts'
import type { ClusterClient } from '../connection/cluster.ts'
import { requestFromAll } from '../connection/failures.ts'
import { decodeLogBatches } from '../data/records.ts'
import { DescribeQuorum, FetchMetadataLog, FetchSnapshot, type RaftSnapshotId } from '../messages/quorum.ts'
import { throwOnKafkaError } from '../protocol/error-codes.ts'
import { noQuorumLeaderError } from './controller.ts'
import { CLEANUP_POLICY_CONFIG, readTopicPolicies, TIERING_CONFIG, type TopicPolicies } from './metadata.ts'
import { MetadataImage, parseMetadataRecord } from './metadata-image.ts'

const MAX_METADATA_FETCH_BYTES = 8 * MIB

interface RaftLeaderAddress {
  readonly endpoint: string
  readonly epoch: number
}

/**
 * Finds the leader of the quorum, which is the only controller that answers DescribeQuorum
 * (KafkaRaftClient.handleDescribeQuorumRequest). Throws `no-quorum-leader`.
 */
const findRaftLeader = async (
  cluster: ClusterClient,
  controllers: readonly string[],
  signal: AbortSignal,
): Promise<RaftLeaderAddress> => {
  const requestOne = async (endpoint: string): Promise<RaftLeaderAddress> => {
    const answer = await cluster.request(endpoint, 'controller', DescribeQuorum, null, signal)
    throwOnKafkaError(`DescribeQuorum of ${endpoint}`, answer.error)
    return { endpoint, epoch: answer.leaderEpoch }
  }
  const { responses, why } = await requestFromAll(controllers, requestOne, 0, signal)
  const [first, ...others] = responses
  if (first === undefined) throw noQuorumLeaderError(why)
  return others.reduce((best, next) => (next.epoch > best.epoch ? next : best), first)
}

/** Follows the metadata log. Each call of `view` fetches the new records, and returns the resulting state. */
export class MetadataLogReader {
  readonly #cluster: ClusterClient
  /** The state of the cluster after the records that were replayed so far. */
  #image = new MetadataImage()
  /** The offset of the next record to replay. */
  #offset = 0n
  /** The leader epoch of the last replayed batch. The leader uses it to check that kdr's copy matches its log. */
  #lastEpoch = 0
  /** One reader at a time, so that each record is applied only once. */
  readonly #enqueue = createSerialQueue()

  constructor(cluster: ClusterClient) {
    this.#cluster = cluster
  }

  async view(controllers: readonly string[], signal: AbortSignal): Promise<ControllerMetadata> {
    signal.throwIfAborted()
    const leader = await findRaftLeader(this.#cluster, controllers, signal)
    // Requests for the controller can now go to this leader while no broker answers.
    this.#cluster.setQuorumLeader(leader.endpoint)
    await this.#enqueue(() => this.#catchUp(leader, signal))
    return this.#buildView(leader, signal)
  }

  #restart(): void {
    this.#image = new MetadataImage()
    this.#offset = 0n
    this.#lastEpoch = 0
  }

  /**
   * Replays the log up to its high watermark. If the leader no longer has the next records, it names a snapshot, which
   * kdr loads first. If kdr's copy has diverged from the leader's log, kdr starts again from the beginning.
   */
  async #catchUp({ endpoint, epoch }: RaftLeaderAddress, signal: AbortSignal): Promise<void> {
    // The high watermark is -1 until a response with records has reported it.
    for (let highWatermark = -1n; highWatermark < 0n || this.#offset < highWatermark;) {
      const request = {
        leaderEpoch: epoch,
        offset: this.#offset,
        lastEpoch: this.#lastEpoch,
        maxBytes: MAX_METADATA_FETCH_BYTES,
      }
      const answer = await this.#cluster.request(endpoint, 'fetch', FetchMetadataLog, request, signal)
      throwOnKafkaError(`Fetch of the controllers' log from ${endpoint}`, answer.error)
      if (answer.diverged) this.#restart()
      else if (answer.snapshot !== null) await this.#loadSnapshot(endpoint, epoch, answer.snapshot, signal)
      else if (answer.highWatermark < 0n)
        throw new KdrError(`${endpoint} does not know yet which records are committed`, { code: 'no-quorum-leader' })
      else {
        highWatermark = answer.highWatermark
        if (!this.#applyBatches(answer.batches, highWatermark) && this.#offset < highWatermark)
          throw new KdrError(
            `${endpoint} returned no records after offset ${this.#offset}, but its log ends at ${highWatermark}`,
            { code: 'malformed-answer' },
          )
      }
    }
  }

  /** Applies only committed records, because others may still be removed. Returns whether there were any. */
  #applyBatches(bytes: Buffer, highWatermark: bigint): boolean {
    let hasApplied = false
    for (const { lastOffset, leaderEpoch, records } of decodeLogBatches(bytes)) {
      if (lastOffset >= highWatermark) break
      applyRecords(this.#image, records)
      this.#offset = lastOffset + 1n
      this.#lastEpoch = leaderEpoch
      hasApplied = true
    }
    return hasApplied
  }

  async #loadSnapshot(endpoint: string, leaderEpoch: number, id: RaftSnapshotId, signal: AbortSignal): Promise<void> {
    const parts: Buffer[] = []
    let position = 0n
    // Each response reports the snapshot's size. The 1 only lets the first request go out.
    for (let size = 1n; position < size;) {
      const answer = await this.#cluster.request(
        endpoint,
        'fetch',
        FetchSnapshot,
        { leaderEpoch, id, position, maxBytes: MAX_METADATA_FETCH_BYTES },
        signal,
      )
      throwOnKafkaError(`FetchSnapshot from ${endpoint}`, answer.error)
      if (answer.bytes.length === 0)
        throw new KdrError(`${endpoint} returned no data of its snapshot at position ${position}`, {
          code: 'malformed-answer',
        })
      parts.push(answer.bytes)
      position += BigInt(answer.bytes.length)
      size = answer.size
    }

    this.#restart()
    for (const { records } of decodeLogBatches(Buffer.concat(parts))) applyRecords(this.#image, records)
    this.#offset = id.endOffset
    this.#lastEpoch = id.epoch
  }

  async #buildView({ endpoint }: RaftLeaderAddress, signal: AbortSignal): Promise<ControllerMetadata> {
    const image = this.#image
    const topics = [...image.topics.values()]
    const by = `the log of controller ${endpoint}`
    const names = topics.map(({ name }) => name)
    const policies = await readTopicPolicies(this.#cluster, endpoint, names, signal)
    const infos = topics.map(
      ({ name, id }): TopicInfo => ({
        name,
        id,
        internal: name.startsWith('__'),
        ...fillPoliciesFromLog(policies(name), image, name, by),
      }),
    )
    const rows = topics.flatMap(({ name: topic, partitions }) =>
      [...partitions].map(([partition, state]): PartitionRow => ({ topic, partition, ...state })),
    )
    return {
      partitions: PartitionTable.of(infos, rows),
      registered: [...image.registered].sort((a, b) => a - b),
      by: endpoint,
    }
  }
}

const applyRecords = (image: MetadataImage, records: readonly { readonly value: Buffer | null }[]): void => {
  for (const { value } of records) {
    const record = value === null ? null : parseMetadataRecord(value)
    if (record !== null) image.apply(record)
  }
}

/**
 * Fills a topic's unknown settings from the metadata log, because controllers before Kafka 3.7 do not answer
 * DescribeConfigs. A setting that is not in the log stays unknown, since a configuration file may set it.
 */
const fillPoliciesFromLog = (policy: TopicPolicies, image: MetadataImage, topic: string, by: string): TopicPolicies => {
  const orElse = <T>(reported: Known<T>, key: string, read: (value: string) => T): Known<T> => {
    const value = reported.known ? null : image.setting(topic, key)
    return value === null ? reported : known(read(value), by)
  }
  return {
    ...omitUndefined({ minIsrCapped: policy.minIsrCapped }),
    leftToNodes: policy.leftToNodes ?? NODE_DEFAULT_KEYS.filter((key) => image.setting(topic, key) === null),
    minIsr: orElse(policy.minIsr, MIN_ISR_KEY, Number),
    uncleanElection: orElse(policy.uncleanElection, UNCLEAN_ELECTION_KEY, (value) => value === 'true'),
    cleanupPolicy: orElse(policy.cleanupPolicy, CLEANUP_POLICY_CONFIG, String),
    isTiered: policy.isTiered ?? image.setting(topic, TIERING_CONFIG)?.trim().toLowerCase() === 'true',
  }
}
