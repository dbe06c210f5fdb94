// Defines the world, which is everything that a step may use to reach the cluster. It consists of ports, which are the
// interfaces that the adapters implement. The ports are split into a read half and a write half. Only a step's `act`
// gets the write half, so a step that writes too early does not compile. A dry run has no write half at all.

import type { KdrError } from '../errors.ts'
import type { Message } from '../model/advice.ts'
import type { ZooKeeperFile } from '../model/formats/zookeeper-data.ts'
import type { CommandSelection } from '../model/kdr-command.ts'
import type { Known } from '../model/known.ts'
import type { LossFinding } from '../model/loss.ts'
import type { GivenSchemaIds } from '../model/schemas/given-ids.ts'
import type { Diagnosis, Survey, SurveyAspect } from '../model/survey.ts'
import type { Opening } from '../model/verdict.ts'
import type { Millis } from '../units.ts'
import type { BackupStore } from './backup-store.ts'
import type { Clock } from './clock.ts'
import type { KafkaProbe, KafkaReader, KafkaWriter } from './kafka.ts'
import type { KafkaRestoreReader, KafkaRestoreWriter } from './kafka-backup.ts'
import type { PlatformReader, PlatformWriter } from './platform.ts'
import type { JournalSource } from './run-store.ts'
import type {
  ConnectorWriter,
  ConnectReader,
  SchemaRegistryProbe,
  SchemaRegistryReader,
  SchemaRegistryWriter,
  ServiceProbe,
  ZooKeeperReader,
  ZooKeeperWriter,
} from './services.ts'

/** All ports that a survey uses. */
export interface ReadPorts {
  readonly clock: Clock
  readonly platform: PlatformReader
  readonly kafka: KafkaReader
  readonly backup: KafkaRestoreReader
  /** Reads ZooKeeper. null if the cluster has none. */
  readonly coordination: ZooKeeperReader | null
  /** Reads Kafka Connect. null if kdr is configured not to check it. */
  readonly connect: ConnectReader | null
  readonly registry: SchemaRegistryReader
  readonly files: InputFileReader
  /** Why the latest login to Kafka has got no token or ticket; null: it has got one. */
  readonly findLoginFailure?: () => KdrError | null
}

export interface WritePorts {
  readonly platform: PlatformWriter
  readonly kafka: KafkaWriter
  readonly probe: KafkaProbe
  readonly restore: KafkaRestoreWriter
  readonly registry: SchemaRegistryWriter & SchemaRegistryProbe
  readonly services: ServiceProbe
  /** Writes to ZooKeeper. Omitted if the cluster has none. */
  readonly coordination?: ZooKeeperWriter
  /** In a run on a pair, the write ports of both clusters, by their aliases. */
  readonly pair?: Readonly<Record<string, PairSideWriter>>
}

export interface PairSideWriter extends WritePorts {
  readonly connectors: ConnectorWriter
}

/** The progress of long work. It is shown but not journalled. */
export interface ProgressUpdate {
  readonly detail: Message
  readonly measure?: { readonly done: number; readonly total: number; readonly unit: string }
  /** A text that changes while the work goes on, if `measure` may not change for long. */
  readonly activity?: string
}

/** A change that a run of the incident has begun. */
export interface JournalledChange {
  readonly target: unknown
  /** kdr has seen the change work. */
  readonly isDone: boolean
  /** The current run has made it, perhaps before a resume. */
  readonly isOwn: boolean
}

/** Hands facts about a loss from one run to the next, through their journals. */
export interface IncidentLog {
  /**
   * Lists the baselines that earlier runs and processes have journalled: the results of these `steps` in other runs,
   * and everything that `keepBaseline` has stored. `hasChanged` says whether the baseline's run changed the cluster.
   */
  listBaselines(steps: readonly string[]): readonly { readonly baseline: unknown; readonly hasChanged: boolean }[]
  /** Lists the changes of this step in all runs of the incident, oldest first: once when begun, and again when done. */
  listChanges(step: string): readonly JournalledChange[]
  /**
   * Stores a baseline for later runs. Set `isDecision` if the baseline is also the result of the current step, because
   * the journal then has it already.
   */
  keepBaseline(baseline: unknown, about: { readonly isDecision: boolean; readonly showsLoss: boolean }): void
  /** Journals what one source of evidence shows about lost records, if that has changed. */
  recordLoss(finding: LossFinding): void
}

/** What every step gets: the ports that read, the surveys, and the run's folder. */
export interface ReadWorld
  extends Pick<ReadPorts, 'clock' | 'platform' | 'backup' | 'coordination' | 'registry' | 'files'> {
  /**
   * The few Kafka requests that a step sends itself, because they depend on what it has read. All others are part of a
   * survey.
   */
  readonly kafka: Pick<
    KafkaReader,
    'endOfEpoch' | 'offsets' | 'fetch' | 'capabilities' | 'partialMetadata' | 'configs' | 'ping' | 'producers'
  >
  /** The diagnosis of a survey, from the same table as `kdr diagnose`. Pure. */
  readonly diagnose: (now: Survey) => Diagnosis
  /**
   * Takes a new survey. With `aspects`, it reads only those parts, and takes the rest from the last survey.
   * `selectWanted` names facts that the task can do without: a real run asks again while they may still come.
   */
  survey(aspects?: readonly SurveyAspect[], selectWanted?: (now: Survey) => readonly Known<unknown>[]): Promise<Survey>
  /**
   * Saves redacted evidence in the run's folder and returns its path. A dry run saves nothing, and does not call
   * `content`.
   */
  saveEvidence(name: string, content: string | (() => string), kind?: 'manifest'): string
  /** Saves bytes unchanged and without redaction, and returns the path. A dry run does not read `source`. */
  saveFile(name: string, source: AsyncIterable<Uint8Array>): Promise<string>
  /** The run's folder. The paths that `saveEvidence` and `saveFile` return are relative to it. */
  readonly folder: string
  /**
   * Whether this run has done the step with this key, also before a resume. In a dry run, it tells whether the step
   * would have been done.
   */
  readonly hasSettled: (key: string) => boolean
  /** Whether this run has begun the change of this task, and not yet seen its result. Omitted in a dry run. */
  readonly isUnderWay?: (key: string) => boolean
  /** Returns the id of this run once it may have changed the cluster, and null before. Omitted in a dry run. */
  readonly findRunToResume?: () => string | null
  /** Omitted in a dry run. */
  readonly listCutOffSets?: () => readonly CutOffSet[]
  /** Lists the topics and groups that this run has opened to clients, also before a resume. */
  readonly listOpened: () => readonly Opening[]
  readonly incident: IncidentLog
  /** Omitted in a dry run that needs no other runs. */
  readonly history?: JournalSource | undefined
  /**
   * The operator's flags that select the cluster, such as --cluster. A step needs them if it writes a kdr command into
   * a file, an error or a finding (see `spellCommands`).
   */
  readonly selection?: CommandSelection | undefined
  /** The guards that --force names, for a plan that leaves out what one of them would refuse. */
  readonly forced?: readonly string[]
  /** The run's target time, against which it forecasts long work. */
  readonly rto?: Millis
  /** How long the run waits for a missed answer. */
  readonly stallTimeout: Millis
  /**
   * Aborted by the first Ctrl-C. An `act` may then stop early, provided that a resume can see on the cluster how far it
   * got.
   */
  readonly interruptSignal: AbortSignal
  /** Shows the progress of long work. It may be called as often as is convenient. */
  readonly reportProgress: (update: ProgressUpdate) => void
}

/** The backup stores that keep the notes of reserved schema ids. */
export interface SchemaIdStores {
  /** Each returns a store or null. It throws if the store is configured wrongly. */
  readonly choices: readonly (() => { use<T>(work: (store: BackupStore) => Promise<T>): Promise<T> } | null)[]
  readonly timeout: Millis
}

/** What a step's `act` gets in addition. `change` has the ports that change the cluster. */
export interface WriteWorld extends ReadWorld {
  /** The id of the run. kdr's test topics have it in their names, so that a resumed run finds them. */
  readonly run: string
  readonly kafka: KafkaReader
  readonly change: WritePorts
  /** Omitted in a drill. */
  readonly schemaIdStores?: SchemaIdStores | undefined
  /** Journals the schema ids that the run is about to reserve. */
  readonly journalSchemaIds: (ids: GivenSchemaIds) => void
  /** Journals a part of a step's target that Kafka has accepted. `listChanges` then lists that part as done. */
  readonly journalConfirmedChange: (step: string, target: object) => void
  /**
   * For a single call of `change` that waits and then changes more. Throws if the lock is lost, or if it had expired, so
   * that the guards must run again. Only an `act` has it.
   */
  readonly confirmLock?: () => Promise<void>
  /**
   * For an `act` that lets other processes write, if the run's lock needs renewals. `waitForRenewal` returns once the
   * lock is not expired, and throws if it is lost or stays expired.
   */
  readonly lock?: { readonly isExpired: () => boolean; readonly waitForRenewal: () => Promise<void> } | undefined
}

// Files that the operator names. A run reads them when it needs them, and again after a resume.

export interface InputFileReader {
  /** Throws `file-unreadable`, exit usage. */
  read(path: string): Promise<string>
  /** Lower-case hexadecimal SHA-256. */
  digest(text: string): Promise<string>
  /**
   * Snapshots, logs and epochs of a ZooKeeper data directory, by name. `paths` may be folders (the directory, or its
   * `version-2`) and tars of them (`.tar.gz`, as a run saves them). They are combined, because data and logs may be on
   * separate disks. `sha256` covers names and contents. Zeros at the end of a preallocated log are omitted. If a
   * directory is larger than `MAX_ZK_COPY_BYTES`, only the files that a starting server needs are read. Throws
   * `file-unreadable`, `bad-snapshot`, `copy-too-large`, exit usage.
   */
  readZooKeeperFiles(
    paths: readonly string[],
  ): Promise<{ readonly files: readonly ZooKeeperFile[]; readonly sha256: string }>
}

/** A StatefulSet that a run may have deleted without creating it again. `file` is its manifest in the run's folder. */
export interface CutOffSet {
  readonly name: string
  readonly file: string
}
