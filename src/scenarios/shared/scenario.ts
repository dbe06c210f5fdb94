// Defines `Scenario`, one object with everything that kdr says and does about one kind of disaster. Commands, flags,
// help, completion, diagnosis, drills and `kdr show` are all derived from the list of scenarios in ../index.ts.

import type { NewestBackupFinder } from '../../backup/choose/newest-logs.ts'
import type { PartitionBackupFinder } from '../../backup/choose/partition-backups.ts'
import type { ArchiveSource, RestoreOptions } from '../../backup/restore/options.ts'
import { refuseSupersededRun } from '../../backup/restore/past-restores.ts'
import type { ShardedLoadSetup } from '../../backup/restore/shard-markers.ts'
import { type Outline, type Runbook, type RunbookPart, UndecidedError } from '../../engine/task.ts'
import { adviseOnGivenUpNodes } from '../../judgement/brokers/gone-brokers.ts'
import { adviseOnSlowBroker } from '../../judgement/diagnosis/slow-brokers.ts'
import type { ScenarioDiagnosis } from '../../judgement/diagnosis/table.ts'
import type { HealthThresholds } from '../../judgement/findings.ts'
import { adviseOnFailedNodes } from '../../judgement/starts/cures.ts'
import type { StoreComparer } from '../../judgement/store-evidence.ts'
import { listLeftUpdateStrategies } from '../../judgement/update-strategy.ts'
import type { StopEvidence } from '../../model/broker-stop.ts'
import { hasFacts } from '../../model/facts.ts'
import { unknown } from '../../model/known.ts'
import type { LabService } from '../../model/lab.ts'
import type { PlatformLocation } from '../../model/location.ts'
import type { PlatformKind } from '../../model/node.ts'
import type { RecoveryObjectives } from '../../model/objectives.ts'
import { DEPLOYING_TASKS, type RebuildQuery } from '../../model/rebuild.ts'
import type { Recovery } from '../../model/recovery.ts'
import type { ScenarioFlag } from '../../model/scenario-flags.ts'
import type { Diagnosis, Survey, SurveyAspect, Verdict } from '../../model/survey.ts'
import type { Fault } from '../../ports/faults.ts'
import type { PermissionScope } from '../../ports/platform.ts'
import { warnOfAffectedGroups } from '../../steps/checks/affected-groups.ts'
import type { GroupFindingsReader } from '../../steps/checks/repair-records.ts'
import { findEarlierRecoveries } from '../../steps/data/earlier-recoveries.ts'
import { type DataRecoveryOptions, listNamedTopics, type RecoveryStoreOpener } from '../../steps/data-context.ts'
import type { ZkSnapshotFiles } from '../../steps/quorum/snapshot.ts'
import type { StoredClusterIdFinder } from '../../steps/rebuild/foreign-volumes.ts'
import type { StoreUser } from '../../steps/rebuild/protection.ts'
import type { ScramPasswordLookup } from '../../steps/rebuild/users-and-configs.ts'
import type { SchemaManifestFile } from '../../steps/registry/assess.ts'
import type { SavedStateFinder } from '../../steps/replicas/saved-replicas.ts'
import type { TopicRestoreNoter } from '../../steps/restore/note-topic-restore.ts'
import { findRestoreOutage } from '../../steps/restore/outage.ts'
import { assignBrokersToIdlessNodes } from '../../survey/brokers.ts'
import type { ProjectedDisaster } from '../../survey/projection-disasters.ts'
import type { Millis } from '../../units.ts'
import type { PageSite } from './by-hand/site.ts'
import type { PageTexts } from './by-hand/text.ts'

/**
 * An application to start once Kafka has its data. The order of the list is the start order: each waits until the one
 * before is ready.
 */
interface ApplicationToStart {
  /** The application's name on the platform, for example `deployment/billing`. */
  readonly name: string
  /** URLs that must answer with 2xx before the next application starts. */
  readonly health: readonly string[]
}

/** How to rebuild a cluster after everything was lost. */
export interface RebuildOptions {
  /** The backup to restore; null: there is no store, or no backup in it. */
  readonly backup: RestoreOptions | null
  /** Id of the cluster that was backed up; null or omitted: not known. */
  readonly backupOf?: string | null
  /** Where kdr last saw the cluster. It is set only if the rebuild deploys somewhere else. */
  readonly movedFrom?: PlatformLocation
  readonly stopEvidence?: StopEvidence
  /** When kdr protect last saw that the backup had everything. Set only if the rebuild restores all of that backup. */
  readonly restorableAt?: number
  /**
   * Set if the cluster is built from the Kubernetes resources in the backup, and not from `deployment`. With `new` it
   * gets new disks and a restore. With `kept` it starts on its surviving volumes without a restore.
   */
  readonly fromBackup?: 'new' | 'kept'
  /**
   * Set if old disks may be left, which kdr then compares with the backup. `visible` means those that it can read as
   * they are. With `all`, it also mounts volume claims to read them.
   */
  readonly compareDisks?: 'visible' | 'all'
  /** Absolute paths of the deployment's files and folders; empty: kdr uses what the platform knows. */
  readonly deployment: readonly string[]
  /** Empty: kdr finds the applications by their settings, in no particular order. */
  readonly applications: readonly ApplicationToStart[]
  /** kdr sends one event to `url` (POST, JSON with its id) and must find it in `topic`; null: no event. */
  readonly event: { readonly url: string; readonly topic: string } | null
  /** Names of nodes that are lost for good, as the operator says. Brokers by id are in `gone`. */
  readonly goneNodes: readonly string[]
}

/** The options of all scenarios. Each scenario reads those that concern it. */
export interface RecoveryOptions {
  /** The broker to recover if several are possible; null: the one that is down. */
  readonly broker: number | null
  /**
   * True if the diagnosis has chosen this run. If the failure has ended since, the run then only waits and verifies.
   * Without this option, the run restarts `broker` even if it is healthy, and refuses if there is nothing to recover.
   */
  readonly ifNeeded?: boolean
  /** True if a `broker` that serves is to be restarted only if one of its replicas still copies nothing. */
  readonly ifStalled?: boolean
  /** Brokers that will not come back: kdr moves their replicas to others. */
  readonly gone: readonly number[]
  /** Kept volumes that are not to be bound again. */
  readonly goneVolumes?: readonly string[]
  /** The cluster id that kept volumes must have, in place of the one in the store. */
  readonly clusterId?: string
  /** The most brokers that start together. There is no limit by default. */
  readonly maxStarts?: number
  /** True if kdr may recreate an OrderedReady StatefulSet only to start its brokers in groups. */
  readonly parallelPods?: boolean
  /** A manifest from `kdr schemas export`, to restore lost schemas; null: none. */
  readonly schemas: SchemaManifestFile | null
  /** A copy of a ZooKeeper node's data, for an ensemble that has lost all its data; null: none. */
  readonly snapshot: ZkSnapshotFiles | null
  /** The options of the complete-loss scenario. */
  readonly rebuild?: RebuildOptions
  /** The options of the scenarios that recover one topic or one consumer group. */
  readonly data?: DataRecoveryOptions
  readonly thresholds: HealthThresholds
  /** How long the cluster must stay healthy after the verification. */
  readonly stability: Millis
}

/** What a drill expects after a fault. By default, that is the scenario's own verdict and a verified recovery. */
interface DrillExpectation {
  /** The diagnosis that the drill expects after the fault. */
  readonly verdict?: Verdict
  /** `refused`: the damage cannot be repaired, and the run must say so. */
  readonly outcome?: 'refused'
  /** Refused on these platforms only, because nothing there formats a controller's empty disk. */
  readonly refusedOn?: readonly PlatformKind[]
  /** The recovery itself may lose acknowledged records: the drill must permit that. */
  readonly loses?: true
  /**
   * Set if the recovery asks to accept a possible loss. The drill says yes, but still requires that no record is lost.
   */
  readonly grantsLoss?: true
  /**
   * What the drill prepares before the fault:
   * - `schemas`: schemas and an export of them.
   * - `backups`: backups of the cluster, after which the drill goes on writing.
   * - `topic` and `offsets`: backups of the drill's topic, and of a consumer group that reads it.
   */
  readonly prepares?: 'schemas' | 'backups' | 'topic' | 'offsets'
  /**
   * A platform that restarts the killed nodes before a recovery could begin, so that the fault has no lasting effect
   * there.
   */
  readonly undoneOn?: PlatformKind
}

/** What the steps read apart from the cluster. */
export interface ScenarioSources {
  /** The archives of the backups. They are opened only when a step reads them. */
  readonly archives: ArchiveSource
  readonly passwordOf: ScramPasswordLookup
  readonly openStore: RecoveryStoreOpener
  /** How pods take part in the restore of a rebuilt cluster; omitted where none can. */
  readonly sharing?: ShardedLoadSetup
  /** Finds the newest backup in the store. Omitted if there is no store. */
  readonly findNewestBackup?: NewestBackupFinder
  /** Omitted if there is no store, or the platform binds no kept volumes. */
  readonly findStoredClusterId?: StoredClusterIdFinder
  /** Finds the backups that have the records of lost partitions. */
  readonly findPartitionBackups?: PartitionBackupFinder
  /** Finds the newest survey that is saved in the store. */
  readonly findNewestSurvey?: NewestBackupFinder
  /** Finds the saved states that show which replicas were in sync. */
  readonly findStatesBeforeOutage?: SavedStateFinder
  /** Omitted if there is no store. */
  readonly compareWithStore?: StoreComparer
  /** For a recovery of nodes. Omitted if there is no store. */
  readonly useStore?: StoreUser
  readonly noteLosses?: TopicRestoreNoter
  readonly readGroupFindings?: GroupFindingsReader
}

/** The archives for `kdr show`, which has chosen no backup. Steps that would read one then have no preview. */
const NO_ARCHIVES: ArchiveSource = { open: () => Promise.reject(new UndecidedError('the choice of a backup')) }
export const NO_SCENARIO_SOURCES: ScenarioSources = {
  archives: NO_ARCHIVES,
  openStore: () => Promise.reject(new UndecidedError('the choice of a store')),
  passwordOf: () => unknown('no password is configured', 'configuration'),
}

export interface Scenario {
  /** The name that people type: `kdr recover <id>`. */
  readonly id: string
  readonly aliases?: readonly string[]
  readonly title: string
  /** The title of a run on a cluster without ZooKeeper. */
  readonly kraftTitle?: string
  /** The diagnosis that this scenario repairs. */
  readonly verdict: Verdict
  readonly symptoms: readonly string[]
  /** The symptoms on a cluster without ZooKeeper. */
  readonly kraftSymptoms?: readonly string[]
  readonly objectives: RecoveryObjectives
  /** Help texts of the flags that only some scenarios have. */
  readonly flags: Readonly<Partial<Record<ScenarioFlag, string>>>
  /** Examples for its help: what follows `kdr recover ID`. */
  readonly usages: readonly string[]
  /** The scenario's diagnosis rules and its test of whether it applies. null if only the operator can choose it. */
  readonly diagnosis: ScenarioDiagnosis | null
  /**
   * Returns what the survey would look like with this disaster, for `kdr show` and for --assume-failure. Returns null
   * if too little of the cluster is known. `broker` is the one that fails, and `name` is that of the topic or group.
   */
  readonly example: (now: Survey, broker: number | null, name?: string) => ProjectedDisaster | null
  /** Returns which set of permissions the recovery needs on the platform, for these options. */
  readonly need: (options: RecoveryOptions) => PermissionScope
  /** Set if the scenario rebuilds the cluster. Its options then have `rebuild`, and `--gone` also names nodes. */
  readonly rebuilds?: true
  /** See `Runbook.probesFirst`. */
  readonly probesFirst?: true
  /** See `Runbook.replacesClusterIdUntil`. */
  readonly replacesClusterIdUntil?: string
  /** Set if the scenario recovers one topic or group from a store, without a platform. Its options have `data`. */
  readonly subject?: 'topic' | 'group'
  /** Aspects that its surveys need in addition to those of every survey. */
  readonly aspects?: readonly SurveyAspect[]
  /** Returns the applications and deployment files about which the surveys of a rebuild ask the platform. */
  readonly about?: (options: RecoveryOptions) => RebuildQuery
  /** Omitted if no lab can have this failure on every platform. */
  readonly drill?: {
    /** All faults that its drill can cause. */
    readonly faults: Readonly<Partial<Record<Fault, DrillExpectation>>>
    /** The default fault. */
    readonly usual: Fault
    /** The default fault on a platform that restarts killed nodes by itself. */
    readonly revived?: Fault
    /** The default fault for a KRaft cluster. */
    readonly kraft?: Fault
    /** Services that its lab needs in addition to brokers and their quorum. */
    readonly services?: readonly LabService[]
  }
  /** The numbered steps of its steps.ts. */
  readonly outline: Outline
  /** Loads the texts that `kdr show` prints for the numbered steps. */
  readonly page: () => Promise<(site: PageSite) => PageTexts>
  /** Loads the function that builds the tasks of a run. */
  readonly steps: (sources: ScenarioSources) => Promise<(options: RecoveryOptions) => readonly RunbookPart[]>
}

export type DrilledScenario = Scenario & Required<Pick<Scenario, 'drill'>>

const adviseOnSlowWrites = (now: Survey, { broker }: RecoveryOptions) =>
  broker !== null && hasFacts(now, 'partitions') ? adviseOnSlowBroker(now, broker) : null

const adviseAfterRecovery = (now: Survey, diagnosis: Diagnosis, { gone }: RecoveryOptions) =>
  adviseOnGivenUpNodes(now, diagnosis, (brokers) => brokers.every((id) => gone.includes(id)))

const listFollowUps = (now: Survey) =>
  listLeftUpdateStrategies(now).map(({ text, advice, command }) => ({ text: `${text}. ${advice}`, command }))

/** Fills in the broker id of a node that has lost it, from the operator's `--broker` or `--gone`. */
const assignNamedBrokers = (now: Survey, { broker, gone }: RecoveryOptions): Survey =>
  assignBrokersToIdlessNodes(now, broker === null ? gone : [broker])

/** Returns a test of whether a recovery is of this scenario, and names no other broker than this run's. */
const isRecoveryOf =
  ({ id, aliases = [] }: Scenario) =>
  (advised: Recovery, { broker }: RecoveryOptions): boolean =>
    [id, ...aliases].includes(advised.scenario) && (broker === null || (advised.broker ?? broker) === broker)

/** Turns a scenario into a runbook. */
export const loadRunbook = async (
  scenario: Scenario,
  sources: ScenarioSources = NO_SCENARIO_SOURCES,
): Promise<Runbook<RecoveryOptions>> => {
  const { id, title, verdict, symptoms, objectives, aspects, about: rebuildQuery, subject, rebuilds } = scenario
  const steps = await scenario.steps(sources)
  return {
    id,
    title,
    verdict,
    symptoms,
    objectives,
    ...(aspects && { aspects }),
    ...(scenario.probesFirst && { probesFirst: true }),
    ...(scenario.replacesClusterIdUntil && { replacesClusterIdUntil: scenario.replacesClusterIdUntil }),
    ...(rebuildQuery && { rebuildQuery }),
    // The recovery of topics needs to survey only those, and that of a group needs none.
    ...(subject && { topics: ({ data }) => (subject === 'topic' && data !== undefined ? listNamedTopics(data) : []) }),
    // Only a repair of existing nodes takes broker ids from the operator, and warns of groups that a loss affects.
    ...(!subject && !rebuilds && { amendSurvey: assignNamedBrokers, warnOfLoss: warnOfAffectedGroups }),
    ...(!subject && !rebuilds && { adviseOnFailedNodes, adviseAfterRecovery, adviseOnSlowWrites, listFollowUps }),
    ...(!subject && { isOwnRecovery: isRecoveryOf(scenario), restoresData: rebuilds === true, joinsIncident: true }),
    ...(rebuilds && { outageWatch: { after: DEPLOYING_TASKS, find: findRestoreOutage } }),
    ...(subject === 'topic' && { outageWatch: { find: findRestoreOutage }, asksOnce: true }),
    ...(subject === 'topic' && {
      findEarlierRuns: (runs, { data }, search) => (data ? findEarlierRecoveries(runs, data, search) : []),
    }),
    ...((rebuilds || subject === 'topic') && { checkOtherRuns: refuseSupersededRun }),
    outline: scenario.outline,
    steps,
  }
}
