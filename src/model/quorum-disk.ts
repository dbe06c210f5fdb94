// Decides by file names whether a node's data directories have data: a server that starts on an empty disk also writes files, and none of them
// is data. An empty or missing directory proves a loss only if it is a separate disk.

import { type Known, known, unknown } from './known.ts'
import type { Role } from './member.ts'
import { isProbeTopic } from './partitions.ts'

/** Contents of ZooKeeper's `version-2`. `begun`: the files of a server that started empty (db.autocreate, ZOOKEEPER-3644). */
export type ZooKeeperContent = 'data' | 'begun' | 'nothing'

/** Only a server that took part writes a transaction log, or a snapshot later than transaction 0 (FileTxnSnapLog). */
const DATA = /^(?:log\.[0-9a-f]+|snapshot\.0*[1-9a-f][0-9a-f]*(?:\.\w+)?)$/

/** `names`: the files in `version-2`; null: there is no such folder. */
export const zooKeeperContent = (names: readonly string[] | null): ZooKeeperContent => {
  if (names === null) return 'nothing'
  if (names.some((name) => DATA.test(name))) return 'data'
  return names.some((name) => name.startsWith('snapshot.')) ? 'begun' : 'nothing'
}

/** If snapshots and transaction logs are on separate disks, the first snapshot also counts as data if there are logs after it. */
export const zooKeeperState = (own: ZooKeeperContent, all: readonly ZooKeeperContent[], by: string): Known<'intact' | 'blank'> =>
  known(own === 'data' || (own === 'begun' && all.includes('data')) ? 'intact' : 'blank', by)

const ZXID = /^(?:log|snapshot)\.([0-9a-f]+)(?:\.\w+)?$/

/** The highest transaction in a file name: a log has its first, a snapshot its last (FileTxnLog, FileSnap). The disk has at least that one; null: not known. */
export const lastZxid = (names: readonly string[]): bigint | null =>
  names.reduce<bigint | null>((last, name) => {
    const hex = ZXID.exec(name)?.[1]
    const zxid = hex === undefined ? null : BigInt(`0x${hex}`)
    return zxid !== null && zxid > (last ?? -1n) ? zxid : last
  }, null)

/** The controller's log. A disk that is only formatted has an identity but no log yet (KafkaRaftManager). */
export const METADATA_LOG = '__cluster_metadata-0'

const IDENTITY = 'meta.properties'

/** Files that are no data: from a formatter before it writes meta.properties, from `mkfs`, and from ZooKeeper images at every start. */
export const NOT_DATA = ['bootstrap.checkpoint', 'meta.properties.tmp', 'lost+found', 'myid'] as const

export const isData = (name: string): boolean => !NOT_DATA.some((prefix) => name.startsWith(prefix))

type State = Known<'intact' | 'blank' | 'gone'>

const NOT_MOUNTED = 'is its disk not mounted?'

/** For a missing or empty directory that is no separate disk. Kafka creates such directories itself, so they say nothing about the data. */
export const notMounted = (path: string, how: 'missing' | 'empty', by: string): Known<never> => unknown(`${path} is ${how}: ${NOT_MOUNTED}`, by)

export const mayBeUnmounted = (state: Known<unknown>): boolean => !state.known && state.why.includes(NOT_MOUNTED)

/** One data directory, as the platform sees it. */
export interface KafkaDir {
  readonly path: string
  /** The relevant names in it: its identity, the controller's log, and any one data file; null: there is no such directory. */
  readonly names: readonly string[] | null
  /** If it is missing or empty, this proves a loss: it is the root of a file system, a named volume or a volume claim. */
  readonly own: boolean
  /** Why the directory could not be listed. Its state is then unknown. */
  readonly unread?: string
}

export interface DiskState {
  readonly state: State
  /** Set for the directory of the controller's log: whether the log is there. Omitted if the log belongs elsewhere. */
  readonly metadata?: boolean
  /** The name of any one partition's folder in it. */
  readonly partitionFolder?: string
}

/** mkfs creates this folder only in the root of a file system. */
const isOwn = ({ own, names }: KafkaDir): boolean => own || names?.includes('lost+found') === true

/** The state of a directory without `mark`, which every data directory has. */
const unmarked = (dir: KafkaDir, mark: string, by: string): State => {
  const { path, names, unread } = dir
  if (unread !== undefined) return unknown(unread, by)
  if (names === null) return isOwn(dir) ? known('gone', by) : notMounted(path, 'missing', by)
  const data = names.find(isData)
  if (data !== undefined) return unknown(`it has ${data} but no ${mark}`, by)
  return isOwn(dir) ? known('blank', by) : notMounted(path, 'empty', by)
}

/** The state of a ZooKeeper directory without `version-2`. A myid file proves no disk: images and playbooks write it into dataDir in any case. */
export const unusedZooKeeper = (dir: KafkaDir, by: string): State => unmarked(dir, 'version-2', by)

/** Formatted and never used: a new disk, or a directory that was formatted while the real disk was not mounted. */
const bare = (dir: KafkaDir, what: string, by: string): State =>
  isOwn(dir) ? known('blank', `${by}: formatted, without ${what}`) : unknown(`${dir.path} is formatted, without ${what}`, by)

const ofBroker = (dir: KafkaDir, by: string): State => {
  if (!dir.names?.includes(IDENTITY)) return unmarked(dir, IDENTITY, by)
  return dir.names.some((name) => name !== IDENTITY && isData(name)) ? known('intact', by) : bare(dir, 'data', by)
}

/** `orders-3`, or `orders-3.0f5c…-stray` once a broker has found no such partition in the metadata (LocalLog.StrayDirPattern). */
const PARTITION_FOLDER = /^\S+-\d+(?:\.\w+-stray)?$/

const brokerDisk = (dir: KafkaDir, by: string): DiskState => {
  const partitionFolder = dir.names?.find((name) => PARTITION_FOLDER.test(name) && name !== METADATA_LOG && !isProbeTopic(name))
  return { state: ofBroker(dir, by), ...(partitionFolder === undefined ? {} : { partitionFolder }) }
}

/** The state of the directory for the controller's log. */
const ofController = (dir: KafkaDir, by: string): State => {
  if (!dir.names?.includes(IDENTITY)) return unmarked(dir, IDENTITY, by)
  return dir.names.includes(METADATA_LOG) ? known('intact', by) : bare(dir, 'a log', by)
}

/**
 * A state for each of `dirs`, in the order of log.dirs. `metadataDir`: metadata.log.dir, or null if that is not set. The controller's log is in
 * metadata.log.dir, otherwise in the first of log.dirs (KRaftConfigs), but every directory is formatted. The other directories of a controller
 * need no data, so they have the state of that one.
 */
export const kafkaDisks = (
  { roles, metadataDir }: { readonly roles: readonly Role[]; readonly metadataDir: string | null },
  dirs: readonly KafkaDir[],
  by: string,
): readonly DiskState[] => {
  const home = dirs.find(({ path }) => path === metadataDir) ?? dirs[0]
  if (!roles.includes('controller') || home === undefined) return dirs.map((dir) => brokerDisk(dir, by))
  const log = ofController(home, by)
  const metadata = log.known ? { metadata: log.value === 'intact' } : {}
  if (roles.includes('broker')) return dirs.map((dir) => ({ ...brokerDisk(dir, by), ...(dir === home ? metadata : {}) }))
  const beside = log.known && log.value === 'gone' ? known('blank' as const, log.by) : log
  return dirs.map((dir) => (dir === home ? { state: log, ...metadata } : { state: dir.names?.includes(IDENTITY) ? beside : unmarked(dir, IDENTITY, by) }))
}
