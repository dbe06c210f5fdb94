// Defines the ports of the operations: everything that they need from the machine, the configuration and the operator.
// src/cli/run/ports.ts implements them for a command line. Drills and simulated tests replace some or all of them.

import type { BackupCandidate, BackupCriteria } from '../backup/choose/candidates.ts'
import type { ArchiveEncrypter, ArchiveKeyring } from '../backup/format/encryption.ts'
import type { TopicLoad } from '../backup/resets/loaded-topics.ts'
import type { RestoreOptions } from '../backup/restore/options.ts'
import type { ShardedLoadSetup } from '../backup/restore/shard-markers.ts'
import type { EventSink, RunEvent } from '../engine/events.ts'
import type { Approver, InterruptSource, RehearsalDeps, RunDeps, RunResult } from '../engine/interaction.ts'
import type { Runbook } from '../engine/task/runbook.ts'
import type { Message } from '../message.ts'
import type { StopEvidence } from '../model/broker-stop.ts'
import type { PlatformLocation } from '../model/location.ts'
import type { TargetIdentity } from '../model/node.ts'
import type { PairSettings } from '../model/pair/pair.ts'
import type { BackupStore } from '../ports/backup-store.ts'
import type { RunLock, RunStore } from '../ports/run-store.ts'
import type { RunSummary } from '../report/history.ts'
import type { RebuildOptions, RecoveryOptions } from '../scenarios/shared/scenario.ts'
import type { TopicRestoreNoter } from '../steps/restore/note-topic-restore.ts'
import type { Instant } from '../units.ts'
import type { KnownRuns, RunPlan } from './requests.ts'
import type { LocalState, PairWorld, World } from './world.ts'

/** A backup store that is chosen, but not opened yet. */
export interface StoreAccess {
  /** A folder's absolute path, or the URL of a bucket. */
  readonly where: string
  /** `create` makes a missing folder. The caller closes the store. */
  open(create?: boolean): Promise<BackupStore>
  /** Opens the store, and closes it after `work`. */
  use<T>(work: (store: BackupStore) => Promise<T>): Promise<T>
  /** Returns the same store, but failing at once if its bucket does not answer. */
  withoutOutageWait(): StoreAccess
  loadKeyring(): Promise<ArchiveKeyring | null>
  loadEncrypter(): Promise<ArchiveEncrypter | null>
}

export interface BackupStores {
  /** Whether the operator has named a store, which then also replaces that of an earlier run. */
  readonly isNamed: boolean
  /** Returns the named store, else that in the path of `backup`, else the configured one. Throws `no-store`. */
  choose(backup?: string): StoreAccess
  /** Returns the store that the options of a run name. */
  at(where: string): StoreAccess
  /** Returns the configured store of a cluster, whatever the flags name. A lab has none beside real clusters. */
  findConfigured(cluster: Pick<World, 'name' | 'kind'>): StoreAccess | null
}

/** Who approves the changes of a real run, and whatever else replaces the usual dependencies of the engine. */
export interface RunOperator extends Partial<Omit<RunDeps<never>, 'scenario' | 'options'>> {
  readonly approver: Approver
  readonly mode: RunDeps<never>['mode']
  /** Returns the local runs together with those of colleagues. `quick` waits only about a second for the store. */
  readonly readRuns?: (local: RunStore, quick: boolean) => Promise<RunStore>
  /** Set in a drill, which has broken its cluster before the run, and must not be refused then. */
  readonly skipsPermissionCheck?: boolean
}

/** Connects one run to whoever follows it. */
export interface RunSession {
  readonly events: EventSink
  /** Returns what a dry run and a real run both need. It may wrap the runbook and the surveys to watch them. */
  connect<Options>(
    runbook: Runbook<Options>,
  ): Pick<RehearsalDeps<Options>, 'redact'> & Partial<Omit<RehearsalDeps<Options>, 'options'>>
  /** `home` is the cluster whose backup store shares the run, and whose contacts kdr calls. */
  openOperator(world: World, home: World, takeOver: string | null): Promise<RunOperator>
  /** Replays the journal of a resumed run, so that the output knows its start time, its targets and its report. */
  recall?(lines: readonly RunEvent[]): void
  finish?(result: RunResult): void
  close?(): void
}

/** The other processes that load a part of a restore's records. */
export interface LoadSharing {
  /** The run must use this lock. It stops this kdr from starting or removing pods after another has taken over. */
  readonly lock: RunLock
  readonly sharing: ShardedLoadSetup
  readonly hasRemainingPods?: ((run: string, signal: AbortSignal) => Promise<boolean>) | undefined
  /** Removes the pods, or leaves them running after an interrupt. Calling it again does no harm. */
  close(): Promise<void>
}

export interface LoadSharingRequest {
  readonly store: BackupStore
  readonly options: RestoreOptions
  /** True if kdr is rebuilding a lost cluster, whose namespace may not exist yet. */
  readonly isRebuild: boolean
  readonly events: EventSink
}

export interface FoundRun {
  readonly past: RunSummary
  readonly history: KnownRuns
  /**
   * Returns the ports for the cluster of `run`, and its backup store if nothing else selects that. A run on these
   * ports is shared where `continued` was.
   */
  openCluster(run: RunSummary, continued: RunSummary): { ports: OperationPorts; store: string | undefined }
}

/** The ports that a diagnosis needs. They are apart so that `kdr diagnose` loads nothing of a run. */
export interface DiagnosisPorts {
  readonly stores: BackupStores
  /** Whether another configured cluster has the store `where` too. */
  isStoreShared(cluster: string, where: string): boolean
  findPair(cluster: string): Promise<PairSettings | null>
  /** Opens the pair that has this name or this cluster, or else the only one. */
  openPair(name: string | undefined, access: 'read' | 'write'): Promise<PairWorld>
  openLocalState(): Promise<LocalState>
  /** Returns the runs of this machine, and those of colleagues if the store (of `cluster`) answers at once. */
  readRuns(cluster?: string): Promise<KnownRuns>
  /** Returns when a command last found this cluster healthy after a failure. */
  readHealthyAt(target: TargetIdentity): Promise<Instant | null>
  /** Returns the place in which kdr last saw this cluster, or the cluster of the backup. */
  findLastLocation(
    world: World,
    pinned: Pick<RebuildOptions, 'backup' | 'backupOf'>,
  ): Promise<PlatformLocation | undefined>
}

export interface OperationPorts extends DiagnosisPorts {
  readonly interrupt: InterruptSource
  readonly localState: LocalState
  readonly stateFolder: string
  /** Returns the ports for another cluster of the configuration, or with this store as the named one. */
  select(selection: { readonly cluster?: string; readonly store?: string | undefined }): OperationPorts
  /** `isRebuild` logs in as the configuration says for a rebuilt cluster. */
  openWorld(access: 'read' | 'write', isRebuild?: boolean): Promise<World>
  openSession(world: World, plan: RunPlan, dryRun: boolean): Promise<RunSession>
  openLoadSharing(world: World, request: LoadSharingRequest): Promise<LoadSharing>
  /** Finds the run with this id, or else the latest that can be resumed. */
  findRun(run: string | undefined): Promise<FoundRun>
  /** Returns the runs of this machine and of colleagues, where no run has begun yet or none will. */
  openHistory(world: World): Promise<RunStore>
  /** Returns when and where the cluster of the backup was last alive. */
  findStopEvidence(world: World, pinned: Pick<RebuildOptions, 'backup' | 'backupOf'>): Promise<StopEvidence | undefined>
  /** Tells other machines if a restore has brought back the last topics that a reset had taken. */
  noteTopicRestore(world: World, where: string, loaded: TopicLoad): ReturnType<TopicRestoreNoter>
  /** Saves the schemas of a backup in a file, where a resumed run finds them again. */
  saveBackupSchemas(world: World, backup: string): Promise<RecoveryOptions['schemas']>
  exists(path: string): boolean
  /** Tells the operator something. A `verbatim` line is never wrapped, so that it can be copied. */
  note(text: Message, verbatim?: boolean): void
  showCandidates(all: readonly BackupCandidate[], selected: BackupCandidate | null, criteria: BackupCriteria): void
  /** Makes the commands that kdr advises from now on name this cluster of a pair. */
  adviseOnCluster(name: string, pair: string): void
}

/** Returns ports on a cluster that is open already. Whoever has opened it also closes it. */
export const onOpenWorld = (ports: OperationPorts, world: World): OperationPorts => ({
  ...ports,
  openWorld: async () => ({ ...world, close: async () => {} }),
})
