// Checks and replays the files of a KRaft metadata log, and encodes the seal. The seal is a segment that kdr appends to
// a copy of the log before it restarts a quorum from that copy. It reserves producer ids, corrects ISRs, and turns off
// unclean elections.
//
// The record layouts are in Kafka's metadata/src/main/resources/common/metadata, and in VotersRecord of its clients.
import { errorMessage } from '../../errors.ts'
import { BATCH_FIELD_OFFSET, type BatchView, hasValidBatchCrc, walkBatches } from '../../model/batches/batch.ts'
import { decodeRecords, encodeBatches } from '../../model/batches/records.ts'
import type { NodeFile } from '../../model/disks.ts'
import type {
  IsrCorrection,
  MetadataLogCopy,
  MetadataLogSeal,
  MetadataVoter,
} from '../../model/formats/metadata-log.ts'
import { UNCLEAN_ELECTION_KEY } from '../../model/partitions.ts'
import { KIB } from '../../units.ts'
import { MetadataImage, parseMetadataRecord } from '../kafka/admin/metadata-image.ts'
import { i16, i32, str, structs, u16, untagged, uuid } from '../kafka/protocol/layout.ts'
import { WireReader, WireWriter } from '../kafka/protocol/wire.ts'

const SNAPSHOT_PATTERN = /^(\d{20})-(\d{10})\.checkpoint$/
const SEGMENT_PATTERN = /^\d{20}\.log$/

/** The base offset of a segment, or the end offset of a snapshot. */
const parseNameOffset = (name: string): number => Number(name.slice(0, 20))

/** Returns the files needed for a replay: the newest snapshot, then the segments that may have later records. */
export const selectMetadataFiles = <T extends { readonly name: string }>(files: readonly T[]): readonly T[] => {
  const sorted = files.toSorted((a, b) => (a.name < b.name ? -1 : 1))
  const snapshot = sorted.filter(({ name }) => SNAPSHOT_PATTERN.test(name)).slice(-1)
  const snapshotEnd = parseNameOffset(snapshot[0]?.name ?? '0')
  const segments = sorted.filter(({ name }) => SEGMENT_PATTERN.test(name))
  const firstNeeded = segments.findLastIndex(({ name }) => parseNameOffset(name) <= snapshotEnd)
  return [...snapshot, ...segments.slice(Math.max(0, firstNeeded))]
}

const RECORD_KEY = { config: 4, partitionChange: 5, producerIds: 15 } as const
const CONTROL_TYPE = { snapshotFooter: 4, voters: 6 } as const
/** How many of the last batches are remembered, to compare copies. An idle leader writes that many in half an hour. */
const MAX_LAST_BATCHES = 4096

const VOTER_FIELDS = untagged({
  id: i32,
  directoryId: uuid,
  endpoints: structs({ name: str, host: str, port: u16 }),
  minVersion: i16,
  maxVersion: i16,
})

const readVoter = (reader: WireReader): MetadataVoter => {
  const { id, directoryId, endpoints } = VOTER_FIELDS.read(reader)
  reader.tags() // of the versions
  reader.tags()
  return { id, directoryId, hosts: endpoints.map(({ host }) => host) }
}

/** The broker id in the ProducerIdsRecord of kdr's seal. kdr recognises a seal by it. */
const NO_BROKER = -1

/** Collects the state that results from applying the records of a log in order. */
class MetadataReplay {
  readonly image = new MetadataImage()
  /** By topic id, the offset of the batch that created the topic. It is 0 for a topic of the snapshot. */
  readonly topicOffsets = new Map<string, number>()
  voters: readonly MetadataVoter[] | null = null
  nextProducerId = 0n
  hasBrokers = false
  /** True if the log has a seal, and no leader has used it since. */
  isSealed = false
  lastControlType: number | null = null
  epoch = 0
  end = 0
  /** The first damage that was found, or null. */
  damage: string | null = null
  lastBatches: BatchView[] = []

  apply(batch: BatchView, offset: number): void {
    this.lastControlType = null
    for (const { key, value } of decodeRecords(batch)) {
      if (value === null) continue
      // The key of a control record has a version and then the type, two bytes each.
      if (batch.control) this.#applyControl(key?.readInt16BE(2) ?? -1, new WireReader(value))
      else this.#applyData(value, offset)
    }
  }

  #applyControl(type: number, reader: WireReader): void {
    this.lastControlType = type
    // Every leader begins its epoch with a control record, so a leader has used the log since any earlier seal.
    this.isSealed = false
    if (type !== CONTROL_TYPE.voters) return
    if (reader.i16() !== 0) throw new Error('it lists its voters in a version that kdr does not know')
    this.voters = reader.array(readVoter)
  }

  #applyData(value: Buffer, offset: number): void {
    const record = parseMetadataRecord(value)
    if (record !== null) {
      this.image.apply(record)
      this.hasBrokers ||= record.kind === 'broker'
      if (record.kind === 'topic') this.topicOffsets.set(record.id, offset)
      return
    }

    // `parseMetadataRecord` does not know the ProducerIdsRecord, so it is read here.
    const reader = new WireReader(value)
    reader.uvarint() // frame version
    if (reader.uvarint() !== RECORD_KEY.producerIds) return
    reader.uvarint() // version
    this.isSealed = reader.i32() === NO_BROKER
    reader.skip(8) // the epoch of that broker
    this.nextProducerId = reader.i64()
  }

  /** Runs `work`, and records an error that it throws as damage of the file `name`. */
  check(name: string, work: () => void): void {
    try {
      work()
    } catch (error) {
      this.damage ??= `${name}: ${errorMessage(error)}`
    }
  }
}

const requireChecksum = (batch: BatchView): void => {
  if (!hasValidBatchCrc(batch.bytes)) throw new Error(`the checksum at offset ${batch.baseOffset} is wrong`)
}

const replaySnapshot = (replay: MetadataReplay, { name, content }: NodeFile): void => {
  replay.end = parseNameOffset(name)
  replay.epoch = Number(SNAPSHOT_PATTERN.exec(name)?.[2])
  replay.check(name, () => {
    for (const batch of walkBatches(content)) {
      requireChecksum(batch)
      replay.apply(batch, 0)
    }
    if (replay.lastControlType !== CONTROL_TYPE.snapshotFooter) throw new Error('its end is missing')
  })
}

/** Returns a segment's length without trailing zeros or a half-written last batch. Kafka cuts such a tail off too. */
const measureBeforeTornTail = (content: Buffer): number => {
  for (let position = 0; ;) {
    const rest = content.subarray(position)
    if (rest.length < BATCH_FIELD_OFFSET.records) return position
    // A batch's length field counts the bytes from the leader epoch on.
    const length = BATCH_FIELD_OFFSET.leaderEpoch + rest.readInt32BE(BATCH_FIELD_OFFSET.length)
    // This is no batch. Zeros are cut off, but other bytes are kept, so that the replay reports them as damage.
    if (length < BATCH_FIELD_OFFSET.records) return rest.some((byte) => byte !== 0) ? content.length : position
    if (length > rest.length) return position
    position += length
  }
}

/**
 * Applies the batches of a segment. After damage it applies no more records, but still tracks the end offset, because
 * kdr must know if a damaged copy reaches further than the one that it chooses.
 */
const replaySegment = (replay: MetadataReplay, { name, content }: NodeFile, snapshotEnd: number): void =>
  replay.check(name, () => {
    for (const batch of walkBatches(content)) {
      const [base, last] = [Number(batch.baseOffset), Number(batch.lastOffset)]
      replay.check(name, () => {
        requireChecksum(batch)
        if (last < snapshotEnd) return
        if (base !== replay.end) throw new Error(`offset ${base} follows offset ${replay.end - 1}`)
        if (batch.leaderEpoch < replay.epoch) throw new Error(`the epoch goes back at offset ${base}`)
        if (replay.damage === null) replay.apply(batch, base)
      })
      // The list is trimmed only at twice its limit, so that it is not shifted for every batch.
      if (replay.lastBatches.push(batch) > 2 * MAX_LAST_BATCHES) replay.lastBatches.splice(0, MAX_LAST_BATCHES)
      if (last >= snapshotEnd) Object.assign(replay, { end: last + 1, epoch: batch.leaderEpoch })
    }
  })

type ParsedMetadataLog = Omit<MetadataLogCopy, 'fingerprint' | 'identity' | 'electionEpoch' | 'unwritable'>

/** Replays the files that `selectMetadataFiles` has chosen, and returns the resulting state with any damage. */
export const parseMetadataFiles = (selected: readonly NodeFile[]): ParsedMetadataLog => {
  const replay = new MetadataReplay()
  const snapshots = selected.filter(({ name }) => SNAPSHOT_PATTERN.test(name))
  for (const snapshot of snapshots) replaySnapshot(replay, snapshot)
  const snapshotEnd = replay.end

  const segments = selected
    .filter(({ name }) => SEGMENT_PATTERN.test(name))
    .map(({ name, content }) => ({ name, content: content.subarray(0, measureBeforeTornTail(content)) }))
    .filter(({ content }) => content.length > 0)
  for (const segment of segments) replaySegment(replay, segment, snapshotEnd)

  const { image, voters, nextProducerId, hasBrokers, epoch, end, damage, lastBatches } = replay

  // A node that died right after it had fetched a snapshot still has segments that end before it.
  const reachesSnapshot = Number(lastBatches.at(-1)?.lastOffset ?? -1n) + 1 >= snapshotEnd
  const topics = [...image.topics.values()]
  const uncleanElection = topics.flatMap(({ name }) => {
    const value = image.setting(name, UNCLEAN_ELECTION_KEY)
    return value === null ? [] : [[name, value.trim().toLowerCase() === 'true'] as const]
  })

  return {
    epoch,
    end,
    damage,
    voters,
    hasBrokers,
    isSealed: replay.isSealed,
    topics: new Map(topics.map(({ id, name }) => [id, name])),
    topicOffsets: replay.topicOffsets,
    lastBatches: lastBatches.map(
      ({ baseOffset, leaderEpoch, bytes }) =>
        `${baseOffset}/${leaderEpoch}/${bytes.readUInt32BE(BATCH_FIELD_OFFSET.crc)}`,
    ),
    content: {
      files: reachesSnapshot ? [...snapshots, ...segments] : snapshots,
      partitions: topics.flatMap(({ id: topicId, name: topic, partitions }) =>
        [...partitions].map(([partition, state]) => ({ topic, topicId, partition, ...state })),
      ),
      uncleanElection: new Map(uncleanElection),
      nextProducerId,
    },
  }
}

// The records that kdr appends.

const FRAME_VERSION = 1
const CONFIG_RECORD_TYPE_TOPIC = 2
/** Far below the 8 MiB that Kafka allows for a batch of this log. */
const MAX_SEAL_BATCH_BYTES = 512 * KIB

const beginRecord = (key: number, version = 0): WireWriter =>
  new WireWriter().uvarint(FRAME_VERSION).uvarint(key).uvarint(version)

const encodeIds = (ids: readonly number[]): Buffer =>
  new WireWriter().array(ids, (writer, id) => writer.i32(id)).finish()

/**
 * Encodes a PartitionChangeRecord that sets a leader and an ISR. Version 2 is used only if the eligible leader replicas
 * must be cleared, because an older Kafka does not know that version.
 */
const encodeCorrection = ({ topicId, partition, leader, isr, clearsElr }: IsrCorrection): Buffer => {
  // The tagged fields are the ISR (0), the leader (1), the eligible leader replicas (6) and the last known ones (7).
  const tags: (readonly [number, Buffer])[] = [
    [0, encodeIds(isr)],
    [1, new WireWriter().i32(leader).finish()],
    ...(clearsElr ? [6, 7].map((tag) => [tag, encodeIds([])] as const) : []),
  ]
  const writer = beginRecord(RECORD_KEY.partitionChange, clearsElr ? 2 : 0)
  writer.i32(partition).uuid(topicId).uvarint(tags.length)
  for (const [tag, bytes] of tags) writer.uvarint(tag).uvarint(bytes.length).raw(bytes)
  return writer.finish()
}

const encodeUncleanOff = (topic: string): Buffer =>
  beginRecord(RECORD_KEY.config)
    .i8(CONFIG_RECORD_TYPE_TOPIC)
    .string(topic)
    .string(UNCLEAN_ELECTION_KEY)
    .string('false')
    .tags()
    .finish()

/** Encodes the seal as a separate segment, so that the files of the copy stay unchanged. */
export const encodeSealSegment = (seal: MetadataLogSeal): NodeFile => {
  const { epoch, offset, at, nextProducerId, corrections, uncleanOff } = seal
  const values = [
    // No broker gets this block of producer ids.
    beginRecord(RECORD_KEY.producerIds).i32(NO_BROKER).i64(-1n).i64(nextProducerId).tags().finish(),
    ...uncleanOff.map(encodeUncleanOff),
    ...corrections.map(encodeCorrection),
  ]
  const records = values.map((value, index) => ({
    offset: BigInt(offset + index),
    timestamp: at,
    key: null,
    value,
    headers: [],
  }))
  const batches = encodeBatches(records, { codec: 0, maxBytes: MAX_SEAL_BATCH_BYTES }).map(({ batch, baseOffset }) => {
    batch.writeBigInt64BE(baseOffset, BATCH_FIELD_OFFSET.baseOffset)
    batch.writeInt32BE(epoch, BATCH_FIELD_OFFSET.leaderEpoch)
    return batch
  })
  return { name: `${String(offset).padStart(20, '0')}.log`, content: Buffer.concat(batches) }
}
