// Reads ZooKeeper's data without a server: the snapshots and transaction logs in a copy of a data directory. This file
// also parses zookeeper.connect, and finds the znode under which a Kafka cluster keeps its data (its chroot).
import { gunzipSync } from 'node:zlib'
import { parseJsonObject } from '../../collections.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { formatBytes, type Instant, MIB } from '../../units.ts'
import type { NodeFile } from '../disks.ts'

interface ZooKeeperConnect {
  /** `host:port` */
  readonly servers: readonly string[]
  readonly chroot: string
}

const ZOOKEEPER_CLIENT_PORT = 2181

/** `/kafka/` and `//kafka` become `/kafka`; `/` is the root. */
const normalizeChroot = (path: string): string => path.replace(/\/+/g, '/').replace(/\/$/, '')

/**
 * Parses zookeeper.connect like ZooKeeper's own client (ConnectStringParser): the path comes once, at the end, and
 * applies to all servers.
 */
export const parseZooKeeperConnect = (text: string): ZooKeeperConnect => {
  const slash = text.indexOf('/')
  const hosts = slash < 0 ? text : text.slice(0, slash)
  const servers = hosts
    .split(',')
    .map((host) => host.trim())
    .filter((host) => host !== '')
    .map((host) => (/^(?:\[[^\]]+\]|[^:]+):\d+$/.test(host) ? host : `${host}:${ZOOKEEPER_CLIENT_PORT}`))
  return { servers, chroot: slash < 0 ? '' : normalizeChroot(text.slice(slash).trim()) }
}

/**
 * A chroot is the znode under which one Kafka cluster stores everything, so that several clusters can share an ensemble
 * (zookeeper.connect=zk-1:2181,zk-2:2181/kafka). '' is the root.
 */
export interface KafkaChroot {
  readonly chroot: string
  readonly clusterId: string
}

export const CLUSTER_ID_ZNODE = '/cluster/id'

/** The id in /cluster/id; null if that is not from a Kafka cluster. */
export const parseClusterIdZnode = (data: Buffer): string | null => {
  try {
    const id = parseJsonObject(data)?.['id']
    return typeof id === 'string' ? id : null
  } catch {
    return null
  }
}

/** Every Kafka cluster in a copy of an ensemble's data, with its path. */
export const findKafkaChroots = (data: ReadonlyMap<string, Buffer>): readonly KafkaChroot[] =>
  [...data].flatMap(([path, content]) => {
    const clusterId = path.endsWith(CLUSTER_ID_ZNODE) ? parseClusterIdZnode(content) : null
    return clusterId === null ? [] : [{ chroot: path.slice(0, -CLUSTER_ID_ZNODE.length), clusterId }]
  })

/** The znodes of one cluster, with paths relative to its chroot. */
export const selectChroot = (data: ReadonlyMap<string, Buffer>, chroot: string): ReadonlyMap<string, Buffer> =>
  chroot === ''
    ? data
    : new Map(
        [...data].flatMap(([path, content]) =>
          path.startsWith(`${chroot}/`) ? [[path.slice(chroot.length), content] as const] : [],
        ),
      )

const ADLER_MODULUS = 65_521
/** The number of bytes that can be added before a sum no longer fits into 32 bits (NMAX in zlib). */
const ADLER_BLOCK_BYTES = 5552

/** Adler-32, the checksum in ZooKeeper's files, as an unsigned value. zlib has it, but Node does not export it. */
export const adler32 = (bytes: Uint8Array): number => {
  let low = 1
  let high = 0
  for (let from = 0; from < bytes.length; from += ADLER_BLOCK_BYTES) {
    const to = Math.min(bytes.length, from + ADLER_BLOCK_BYTES)
    for (let at = from; at < to; at += 1) {
      low += bytes[at] as number
      high += low
    }
    low %= ADLER_MODULUS
    high %= ADLER_MODULUS
  }
  return high * 0x10000 + low
}

/** One file of ZooKeeper's `version-2`. */
export type ZooKeeperFile = NodeFile

/** The largest uncompressed snapshot that kdr reads. A snapshot of 200,000 partitions has 100 MB. */
export const MAX_ZK_SNAPSHOT_BYTES = 256 * MIB
/** The largest total size of the files in a copy that kdr reads. */
export const MAX_ZK_COPY_BYTES = 512 * MIB

/**
 * Reads the binary format of ZooKeeper's files (jute's BinaryOutputArchive): big-endian. Throws RangeError after the
 * end.
 */
class JuteFileReader {
  readonly #body: Buffer
  at = 0

  constructor(body: Buffer) {
    this.#body = body
  }

  get left(): number {
    return this.#body.length - this.at
  }

  int32(): number {
    this.skip(4)
    return this.#body.readInt32BE(this.at - 4)
  }

  int64(): bigint {
    this.skip(8)
    return this.#body.readBigInt64BE(this.at - 8)
  }

  skip(length: number): void {
    if (length < 0 || length > this.left) throw new RangeError('the file is incomplete')
    this.at += length
  }

  bytes(length: number): Buffer {
    this.skip(length)
    return this.#body.subarray(this.at - length, this.at)
  }

  /** Reads a null buffer as an empty one. */
  buffer(): Buffer {
    return this.bytes(Math.max(0, this.int32()))
  }

  text(): string {
    return this.buffer().toString('utf8')
  }
}

const FILE_MAGIC = { snapshot: 'ZKSN', log: 'ZKLG' } as const

/** Checks the magic, and returns a reader positioned after the file's header. Throws RangeError. */
const skipFileHeader = (content: Buffer, kind: keyof typeof FILE_MAGIC): JuteFileReader => {
  if (content.subarray(0, 4).toString('latin1') !== FILE_MAGIC[kind])
    throw new RangeError(`the file does not begin like a ${kind}`)
  const cursor = new JuteFileReader(content)
  // The header has the magic, a version of 4 bytes, and a database id of 8.
  cursor.skip(16)
  return cursor
}

// Rebuilds the tree from a copied ZooKeeper data directory: its newest complete snapshot, and the transactions logged
// since, in the same way as a server at its start (FileTxnSnapLog.restore). Transactions that a server would ignore do
// not count. Formats of ZooKeeper 3.4 to 3.9: FileSnap, SnapStream, FileTxnLog, SerializeUtils, zookeeper.jute.

interface ReplayPosition {
  /** The last transaction in the tree. */
  readonly zxid: bigint
  /** The time of that transaction; null: no log has it. */
  readonly at: Instant | null
}

interface ReplayedZnodes extends ReplayPosition {
  /** Data by path. It may include ephemeral nodes of sessions that have ended since. */
  readonly data: ReadonlyMap<string, Buffer>
}

const badSnapshotError = (what: string, cause?: unknown): KdrError =>
  new KdrError(what, { code: 'bad-snapshot', exit: 'usage', cause })

/** Skips the ACL lists of a snapshot. Each has an id, and entries with permissions, a scheme and a principal. */
const skipAcls = (cursor: JuteFileReader): void => {
  for (let lists = cursor.int32(); lists > 0; lists -= 1) {
    cursor.int64()
    for (let count = cursor.int32(); count > 0; count -= 1) {
      cursor.int32()
      cursor.text()
      cursor.text()
    }
  }
}

/** The size of the seal at the end of a snapshot, which is a checksum and the text `/`. */
const SEAL_BYTES = 8 + 5

/** ACL reference, then czxid, mzxid, ctime, mtime, version, cversion, aversion, ephemeralOwner, pzxid. */
const ZNODE_STAT_BYTES = 8 + 60

/** SnapStream.sealStream writes a checksum of all data before it, then `/`. */
const checkSeal = (content: Buffer, cursor: JuteFileReader): void => {
  const expected = BigInt(adler32(content.subarray(0, cursor.at)))
  if (cursor.int64() !== expected || cursor.text() !== '/') throw new RangeError('the checksum is wrong')
}

/**
 * Reads a snapshot into a map from path to data. Throws RangeError if it is incomplete or damaged.
 *
 * A snapshot has the sessions, the ACLs, and then every znode. The path `/` marks the end, as the root itself has an
 * empty path. A checksum follows. Version 3.6 and later add a digest and the last transaction, with another checksum.
 */
const readSnapshot = (content: Buffer): Map<string, Buffer> => {
  const cursor = skipFileHeader(content, 'snapshot')
  // Each session has an id of 8 bytes and a timeout of 4.
  cursor.skip(cursor.int32() * 12)
  skipAcls(cursor)
  const data = new Map<string, Buffer>()
  for (let path = cursor.text(); path !== '/'; path = cursor.text()) {
    data.set(path === '' ? '/' : path, cursor.buffer())
    cursor.skip(ZNODE_STAT_BYTES)
  }
  checkSeal(content, cursor)
  if (cursor.left >= SEAL_BYTES) {
    cursor.skip(cursor.left - SEAL_BYTES)
    checkSeal(content, cursor)
  }
  return data
}

/**
 * The codes of the operations that create or change a znode (ZooDefs.OpCode). Their records begin with its path and
 * data.
 */
const WRITE_OPCODES = new Set([1, 5, 15, 19, 21])
const DELETE_OPCODES = new Set([2, 20])
const MULTI_OPCODE = 14

const applyOperation = (data: Map<string, Buffer>, type: number, record: JuteFileReader): void => {
  if (WRITE_OPCODES.has(type)) data.set(record.text(), record.buffer())
  else if (DELETE_OPCODES.has(type)) data.delete(record.text())
}

/** A multi-operation never contains another one. */
const applyTransaction = (data: Map<string, Buffer>, type: number, record: JuteFileReader): void => {
  if (type !== MULTI_OPCODE) applyOperation(data, type, record)
  else
    for (let count = record.int32(); count > 0; count -= 1)
      applyOperation(data, record.int32(), new JuteFileReader(record.buffer()))
}

/** The byte after every entry ('B'). */
const END_OF_ENTRY = 0x42
/** No server accepts a longer entry: jute.maxbuffer is 1 MiB by default. */
const MAX_ENTRY_BYTES = 64 * MIB

/**
 * Reads the next entry of a transaction log. Returns null at the end of the log, which may be the zeros with which the
 * file is preallocated, or an entry that a crash left incomplete. Throws RangeError for an entry that a server would
 * refuse (FileTxnLog.FileTxnIterator).
 */
const readLogEntry = (log: JuteFileReader): JuteFileReader | null => {
  // An entry begins with a checksum of 8 bytes and a length of 4.
  if (log.left < 12) return null
  const checksum = log.int64()
  const length = log.int32()
  if (length < 0 || length > MAX_ENTRY_BYTES)
    throw new RangeError(`a transaction has an invalid length of ${length} bytes`)
  if (length === 0 || length + 1 > log.left) return null
  const entry = log.bytes(length)
  if (log.bytes(1)[0] !== END_OF_ENTRY) return null
  if (checksum !== BigInt(adler32(entry))) throw new RangeError('the checksum of a transaction is wrong')
  return new JuteFileReader(entry)
}

/** Applies every complete entry after `from`. */
const replayLog = (content: Buffer, data: Map<string, Buffer>, from: ReplayPosition): ReplayPosition => {
  const log = skipFileHeader(content, 'log')
  let last = from
  for (let entry = readLogEntry(log); entry !== null; entry = readLogEntry(log)) {
    // A transaction begins with the session id and the cxid, which are skipped. Its zxid, time and type follow.
    entry.skip(12)
    const zxid = entry.int64()
    const at = Number(entry.int64())
    if (zxid <= last.zxid) continue
    applyTransaction(data, entry.int32(), entry)
    last = { zxid, at }
  }
  return last
}

const ZOOKEEPER_SNAPSHOT_PATTERN = /^snapshot\.([0-9a-f]+)(?:\.(gz|snappy))?$/
const LOG_NAME_PATTERN = /^log\.([0-9a-f]+)$/

const listByZxid = (files: readonly ZooKeeperFile[], pattern: RegExp) =>
  files
    .flatMap(({ name, content }) => {
      const [, hex, compression = null] = pattern.exec(name) ?? []
      return hex === undefined ? [] : [{ name, content, compression, zxid: BigInt(`0x${hex}`) }]
    })
    .sort((a, b) => (a.zxid < b.zxid ? -1 : 1))

const decompressSnapshot = (content: Buffer, compression: string | null): Buffer => {
  if (compression === 'snappy') throw new RangeError('kdr cannot read snapshots compressed with snappy')
  if (compression === null) return content
  try {
    return gunzipSync(content, { maxOutputLength: MAX_ZK_SNAPSHOT_BYTES })
  } catch (error) {
    throw error instanceof RangeError
      ? new RangeError(`its content is larger than ${formatBytes(MAX_ZK_SNAPSHOT_BYTES)}`)
      : error
  }
}

/** The newest complete snapshot. A server also uses an older one if it crashed while it wrote the newest. */
const readNewestSnapshot = (
  files: readonly ZooKeeperFile[],
): { readonly zxid: bigint; readonly data: Map<string, Buffer> } => {
  let why = 'this is not a copy of a ZooKeeper data directory: there is no snapshot'
  for (const { name, content, compression, zxid } of listByZxid(files, ZOOKEEPER_SNAPSHOT_PATTERN).reverse()) {
    try {
      return { zxid, data: readSnapshot(decompressSnapshot(content, compression)) }
    } catch (error) {
      why = `${name} cannot be read: ${errorMessage(error)}`
    }
  }
  throw badSnapshotError(why)
}

/**
 * The logs that a server reads after `zxid`: the last one that begins before the next transaction, and all later ones.
 */
const listLogsAfter = (files: readonly ZooKeeperFile[], zxid: bigint) => {
  const logs = listByZxid(files, LOG_NAME_PATTERN)
  const first = logs.findLastIndex((log) => log.zxid <= zxid + 1n)
  return logs.slice(Math.max(0, first))
}

/** Rebuilds the znodes from the files of a ZooKeeper data directory. Throws `bad-snapshot` (a usage error). */
export const replayZooKeeperFiles = (files: readonly ZooKeeperFile[]): ReplayedZnodes => {
  const { zxid, data } = readNewestSnapshot(files)
  let last: ReplayPosition = { zxid, at: null }
  for (const { name, content } of listLogsAfter(files, zxid)) {
    try {
      last = replayLog(content, data, last)
    } catch (error) {
      if (!(error instanceof RangeError)) throw error
      throw badSnapshotError(`${name} cannot be read: ${errorMessage(error)}`, error)
    }
  }
  return { ...last, data }
}

/** Names the broker that is the controller, and lasts as long as its session. */
export const CONTROLLER_ZNODE = '/controller'
