// The types for creating a backup: its options, its ports, its progress and its result.

import type { Message } from '../../model/advice.ts'
import type { DeployedNode } from '../../model/deployment-facts.ts'
import type { DeploymentSummary, SavedDeployment } from '../../model/rebuild.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import type { Clock } from '../../ports/clock.ts'
import type { KafkaReader, TopicPartition } from '../../ports/kafka.ts'
import type { KafkaBackupReader } from '../../ports/kafka-backup.ts'
import type { Millis } from '../../units.ts'
import type { ArchiveEncrypter } from '../format/encryption.ts'
import type {
  ArchiveCompression,
  ArchiveManifest,
  BackupChainLink,
  BackupStatus,
  BlockingTransaction,
  InconsistentApplication,
  OffsetGap,
} from '../format/manifest.ts'
import type { CatalogCache } from '../read/catalog-cache.ts'

export interface CreateBackupOptions {
  /** `auto` makes an incremental backup if kdr can continue a chain of this cluster, and else a full one. */
  readonly type: 'full' | 'incremental' | 'auto'
  /** The id of the chain that a full backup begins. By default, kdr chooses one. */
  readonly chainId?: string
  /**
   * Makes the backup also read the topics that a restore is still loading, including the empty records that the restore
   * writes temporarily to keep the original offsets.
   */
  readonly readsLoadingTopics?: true
  /** Returns the offset from which a full backup reads a partition. By default, that is its log start offset. */
  readonly startAt?: (at: TopicPartition) => bigint
  /** Topic patterns with `*` and `?`. An empty list means every topic. */
  readonly topics: readonly string[]
  /** Patterns of topics of which the backup keeps only the settings. */
  readonly excludeTopics?: readonly string[]
  /** The topic of the Schema Registry: kdr reads it first and marks it as internal. */
  readonly schemasTopic: string
  readonly compression: ArchiveCompression | 'auto'
  /** The encryption of the archive, or null for none. */
  readonly encryption: ArchiveEncrypter | null
  /** The limit for reading from the brokers, or null for none. */
  readonly bytesPerSecond: number | null
  /** How long a fetch is repeated while it gets no answer. */
  readonly stallTimeout?: Millis
  /** kdr reads from followers in this rack if there are any (KIP-392). */
  readonly rack: string | null
  /** The number of partitions to read in parallel. */
  readonly parallel: number
  readonly kdrVersion: string
  /** Describes this process to others that find the store locked, as in `ann@host, process 4711`. */
  readonly holder: string
}

export interface CreateBackupPorts {
  readonly backup: KafkaBackupReader
  readonly kafka: Pick<
    KafkaReader,
    'offsets' | 'endOfEpoch' | 'producers' | 'transactions' | 'configs' | 'capabilities'
  >
  /**
   * Reads the schemas as `kdr schemas export` writes them, with a list of the parts that could not be read. Returns
   * null if there is no Schema Registry. An error makes the backup incomplete.
   */
  readonly schemas: (
    signal: AbortSignal,
  ) => Promise<{ readonly content: unknown; readonly missing: readonly string[] } | null>
  /**
   * Reads the resources of the Kubernetes operator that runs the cluster. If no operator runs it, this function is
   * missing or returns null.
   */
  readonly deployment?: (signal: AbortSignal) => Promise<SavedDeployment | null>
  /**
   * Lists the running services of the compose project. The list is empty on other platforms, or if kdr cannot see them.
   */
  readonly runningServices?: (signal: AbortSignal) => Promise<readonly string[]>
  /** Returns the folder of the compose project, or null if it is not known. */
  readonly projectFolder?: (signal: AbortSignal) => Promise<string | null>
  /** Reads how the nodes are deployed. The list is empty if kdr cannot see that. */
  readonly deployedNodes?: (signal: AbortSignal) => Promise<readonly DeployedNode[]>
  readonly store: BackupStore
  readonly clock: Clock
  /** The cache of a process that makes many backups. With it, kdr reads only what is new in the store. */
  readonly cache?: CatalogCache
}

export interface BackupProgress {
  readonly partitions: number
  readonly ofPartitions: number
  readonly bytes: number
  readonly records: number
  /** Bytes per second in the last 10 s. */
  readonly rate: number
  /** The total size, estimated from the offsets still to read. It is null at the beginning. */
  readonly estimatedBytes: number | null
  readonly remaining: Millis | null
}

export type BackupEvent =
  | { readonly type: 'note'; readonly text: Message; readonly isWarning?: true }
  | { readonly type: 'progress'; readonly progress: BackupProgress }

export type BackupEventListener = (event: BackupEvent) => void

/** The values that all functions of one backup share. */
export interface BackupContext<Options = CreateBackupOptions> {
  readonly options: Options
  readonly ports: CreateBackupPorts
  readonly report: BackupEventListener
  readonly signal: AbortSignal
}

export const TOPICS_PER_CONFIG_REQUEST = 500

export interface CreateBackupResult {
  readonly name: string
  /** Set by the command if the configured identity cannot decrypt the backup. */
  readonly undecryptable?: true
  readonly type: 'full' | 'incremental'
  readonly status: BackupStatus
  readonly topics: number
  readonly partitions: number
  readonly records: number
  /** The number of consumer groups with an offset in these topics. An older kdr in a pod does not report it. */
  readonly groups?: number
  /** The size of the record batches as the brokers store them. */
  readonly bytes: number
  /** The size of all files of the archive. */
  readonly stored: number
  readonly gaps: readonly (TopicPartition & OffsetGap)[]
  /** The reasons why the backup is incomplete, one line each. */
  readonly incomplete: readonly string[]
  /** Why this is a full backup, if the operator asked for an incremental one or could expect it. */
  readonly forcedFull: string | null
  readonly chain: BackupChainLink
  readonly parent: string | null
  readonly openTransactions: readonly BlockingTransaction[]
  /** The applications of which the backup may have half a transaction. An older kdr in a pod does not report them. */
  readonly inconsistent?: readonly InconsistentApplication[]
  /** The topics that the backup leaves out, with the reasons. */
  readonly leftOut: ArchiveManifest['left_out']
  /** A summary of the saved Kubernetes resources, if an operator runs the cluster. */
  readonly deployment?: DeploymentSummary
}
