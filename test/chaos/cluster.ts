// What an episode needs of a cluster with three brokers and a quorum of three. Nodes have the names of a plan.
import type { RunEvent } from '../../src/engine/events.ts'
import type { RecordInput, TopicPartition } from '../../src/ports/kafka.ts'
import type { ReadPorts, WritePorts } from '../../src/ports/world.ts'
import type { RecoveryEnd } from '../../src/scenarios/shared/recovery-loop.ts'
import type { Instant, Millis } from '../../src/units.ts'
import type { StoredReplica } from './ledger.ts'

export interface ChaosTopic {
  readonly name: string
  readonly assignments: readonly (readonly number[])[]
  readonly configs: Readonly<Record<string, string>>
}

/** What the operator adds to `kdr recover` after kdr has asked for it. */
export interface ExtraFlags {
  readonly acceptLoss: readonly string[]
  readonly takeOver: string | null
  /** Types `kdr recover partitions` in place of `kdr recover`. */
  readonly repairsPartitions: boolean
}

export interface RecoverResult {
  readonly end: RecoveryEnd | 'killed' | 'crashed'
  readonly exitCode: number | null
  /** The reason and the advice of its last diagnosis, or the error. */
  readonly diagnosis: string
  /** The command that its last diagnosis advises, as the words after `kdr`. */
  readonly next?: readonly string[]
}

/** A producer with one transactional id. After an error, the next transaction first ends the one that was left open. */
export interface TransactionalProducer {
  /** Begins a transaction, and writes these records in it. */
  begin(records: readonly (TopicPartition & RecordInput)[]): Promise<void>
  end(outcome: 'commit' | 'abort'): Promise<void>
  close(): Promise<void>
}

export interface RecoverHooks {
  readonly onEvent: (event: RunEvent) => void
  /** kdr is held up between its diagnosis and its first run until this has ended. null: it is not held up. */
  readonly afterDiagnosis: (() => Promise<unknown>) | null
}

type NodeAction = (node: string) => unknown

export interface ChaosCluster {
  readonly ports: ReadPorts
  readonly write: WritePorts
  /** Between two records of a partition. */
  readonly writeInterval: Millis
  createTopic(topic: ChaosTopic): unknown
  openTransactionalProducer(transactionalId: string): TransactionalProducer
  /** Makes the log cleaners of these brokers look for work much more often than those of the others. */
  hurryCleaners(nodes: readonly string[]): unknown
  /** Adds a setting to the files of these nodes, and restarts those that serve, one by one. */
  configure(nodes: readonly string[], key: string, value: string): unknown
  /** Runs a colleague's requests on connections of their own: those of the clients wait for dead brokers. */
  asColleague<T>(act: (kafka: ReadPorts['kafka'], write: WritePorts['kafka']) => Promise<T>): Promise<T>
  readDisks(): readonly StoredReplica[]
  readState(node: string): Promise<'running' | 'paused' | 'stopped'>
  /** Identifies the node's process. null: it has none. */
  readUid(node: string): Promise<string | null>
  /** Whether the node answers, and a broker is also registered. */
  isServing(node: string): Promise<boolean>
  /** Separates a broker from the other brokers. Clients, kdr and the quorum still reach all of them. */
  readonly isolate: NodeAction
  /** Ends every network partition. */
  reconnect(): unknown
  readonly kill: NodeAction
  readonly stop: NodeAction
  readonly hang: NodeAction
  readonly start: NodeAction
  readonly emptyDisk: NodeAction
  /** Prepares an empty disk, so that its broker can start. */
  readonly formatDisk: NodeAction
  /** Writes a saved state to the backup store. kdr has a store only from then on. */
  saveState(): Promise<unknown>
  /** Returns a function that puts today's disk back. */
  copyDisk(node: string): Promise<() => void>
  /** Removes the older segments of the partitions with these names. */
  removeOldSegments(node: string, isChosen: (partition: string) => boolean): void
  cutLogs(node: string, drawFlushTime: () => Instant, reboots: boolean): void
  setWritable(node: string, isWritable: boolean): void
  /** Runs the command in this advice that formats the node's disk. False: there is none. */
  formatAsAdvised(node: string, advice: string): Promise<boolean>
  /** `kdr recover` without a scenario, with every grant but that for a loss. */
  recover(flags: ExtraFlags, hooks: RecoverHooks): Promise<RecoverResult>
  killKdr(): void
}

export const toNodeNumber = (node: string): number => Number(node.slice(1))
