// Defines the interfaces to the services around Kafka: ZooKeeper, Kafka Connect, the Schema Registry, applications,
// monitoring, paging, and the commands that a team adds to a run.
import type { EscalationLevel, PageMessage } from '../model/escalation.ts'
import type { Known } from '../model/known.ts'
import type { OwnCommand, OwnRequest, OwnStepFacts, OwnStepProcess } from '../model/own-steps.ts'
import type { SchemaVersion, SubjectConfig } from '../model/schema-registry.ts'
import type { Connector } from '../model/survey.ts'
import type { Instant, Millis } from '../units.ts'

export interface ZNode {
  readonly data: Buffer
  /** The transaction that created the znode. For a broker's registration, it changes with every start of the broker. */
  readonly czxid: bigint
  readonly version: number
  /** The transaction that last changed it, and its time by ZooKeeper's clock. */
  readonly modified?: { readonly zxid: bigint; readonly at: Instant }
}

export interface ZNodeReader {
  /** Reads a znode, or returns null if it does not exist. Throws `zookeeper-unreachable` if no server serves. */
  get(path: string, signal: AbortSignal): Promise<ZNode | null>
  /** Lists the children of a znode, or returns null if it does not exist. */
  children(path: string, signal: AbortSignal): Promise<readonly string[] | null>
}

/** Every znode of the ensemble by its full path, including those of other clusters. */
interface EnsembleReader extends ZNodeReader {
  /** The chroot of this cluster: `/kafka`, or '' for the root; null: not configured, and kdr reads at the root. */
  readonly chroot: string | null
  /** Sets the chroot for all later reads. */
  setChroot(chroot: string): void
}

/** Paths are those of Kafka, for example `/brokers/ids`. The chroot is added to them. */
export interface ZooKeeperReader extends ZNodeReader {
  /**
   * Asks all servers in parallel for `srvr`, `mntr` or `ruok`; the answers are by `host:port`. An answer may be cut
   * short once it matches `enough`.
   */
  fourLetterWord(
    word: 'srvr' | 'mntr' | 'ruok',
    servers: readonly string[],
    signal: AbortSignal,
    enough?: RegExp,
  ): Promise<ReadonlyMap<string, Known<string>>>
  /** Reads from this one server, which is given as `host:port`. */
  onServer(server: string): ZNodeReader
  /** Makes later reads try these servers first. Returns whether the earlier reads may have gone to another one. */
  preferServers(servers: readonly string[]): boolean
  /** Reads outside the chroot. Omitted if the whole ensemble belongs to this cluster. */
  readonly ensemble?: EnsembleReader
  close(): Promise<void>
}

/** The only change that kdr makes to a running ensemble. */
export interface ZooKeeperWriter {
  /** Makes the brokers elect a controller. Throws `zookeeper-no-auth`, `zookeeper-unreachable`. */
  deleteController(signal: AbortSignal): Promise<void>
}

// Kafka Connect, read only: the state of connectors and of every task. A connector may be RUNNING although all its
// tasks have failed.

export interface ConnectReader {
  /**
   * Every connector in the group of the worker at `url` (`http://host:port`). Throws `connect-unreachable`,
   * `connect-silent`, `connect-failed`, `connect-forbidden`, `connect-odd-answer`.
   */
  connectors(url: string, signal: AbortSignal): Promise<readonly Connector[]>
}

// The following interfaces control single connectors. A failover uses them for the connectors of MirrorMaker.

/** A source partition with its offset, as Connect stores them; a null offset deletes it. */
export interface ConnectorOffset {
  readonly partition: Readonly<Record<string, unknown>>
  readonly offset: Readonly<Record<string, unknown>> | null
}

/** Reads single connectors from the worker at `url`. Its methods throw the same errors as `ConnectReader`. */
export interface ConnectorReader {
  /** Returns the id of the Kafka cluster that the worker is connected to, or null if it does not say. */
  clusterId(url: string, signal: AbortSignal): Promise<string | null>
  /** Returns a connector with its configuration, or null if there is no such connector. */
  describe(
    url: string,
    name: string,
    signal: AbortSignal,
  ): Promise<(Connector & { readonly config: Readonly<Record<string, string>> }) | null>
}

export interface ConnectorWriter {
  /** Stops it, or pauses it before Kafka 3.5. Connect stores that, so it outlasts a restart of the worker. */
  stop(url: string, name: string, signal: AbortSignal): Promise<void>
  /** Resumes the connector, and restarts its failed tasks. */
  resume(url: string, name: string, signal: AbortSignal): Promise<void>
  /** Sets the offsets of a stopped connector. Needs Kafka 3.6 or later. */
  setOffsets(url: string, name: string, offsets: readonly ConnectorOffset[], signal: AbortSignal): Promise<void>
}

// The requests that kdr sends to a Schema Registry (Confluent's REST v1). Every call names the instance, because the
// answer of another one would prove nothing about it.

/** The schema with a given id. */
export type SchemaText = Pick<SchemaVersion, 'type' | 'schema' | 'references'>

/**
 * `url` is the instance, `http://host:port`. Errors: `registry-unreachable` (nothing listens there), `registry-silent`,
 * `registry-failed` (TLS, an incomplete answer, an unknown format), `registry-unauthorized`, `registry-<error_code>`
 * with Confluent's numbers, otherwise `registry-<status>`.
 */
export interface SchemaRegistryReader {
  subjects(url: string, options: { readonly deleted: boolean }, signal: AbortSignal): Promise<readonly string[]>
  /**
   * Every version in every context with its schema; null: the registry does not support `GET /schemas` (before 6.0).
   */
  list(
    url: string,
    options: { readonly deleted: boolean },
    signal: AbortSignal,
  ): Promise<readonly Omit<SchemaVersion, 'deleted'>[] | null>
  /** Ascending. With `deleted` also soft-deleted versions. Empty if the subject does not exist. */
  versions(
    url: string,
    subject: string,
    options: { readonly deleted: boolean },
    signal: AbortSignal,
  ): Promise<readonly number[]>
  /** Reads one version of a subject, even a soft-deleted one. */
  schema(url: string, subject: string, version: number, signal: AbortSignal): Promise<Omit<SchemaVersion, 'deleted'>>
  /** Reads the schema with this id, or returns null. `context` is like `:.team:`; empty means the default one. */
  byId(url: string, id: number, signal: AbortSignal, context?: string): Promise<SchemaText | null>
  /** Reads a subject's own configuration, or returns null if it has none. A null subject means the global one. */
  config(url: string, subject: string | null, signal: AbortSignal): Promise<SubjectConfig | null>
  /** Like `config`. */
  mode(url: string, subject: string | null, signal: AbortSignal): Promise<string | null>
  /** Compares with the latest version of the subject. */
  compatible(url: string, subject: string, schema: SchemaText, signal: AbortSignal): Promise<boolean>
}

/**
 * Changes a Schema Registry. Any instance accepts a change and forwards it to its leader. Without a leader, the methods
 * throw `registry-50004` or `registry-50003`.
 */
export interface SchemaRegistryWriter {
  /**
   * Sets the mode of a subject, or the global mode if the subject is null. It never forces the change, so a registry
   * that is not empty refuses IMPORT with `registry-42205`.
   */
  setMode(url: string, subject: string | null, mode: string, signal: AbortSignal): Promise<void>
  setConfig(url: string, subject: string | null, config: SubjectConfig, signal: AbortSignal): Promise<void>
  /** With its original id and version, only in mode IMPORT. */
  importVersion(url: string, version: SchemaVersion, signal: AbortSignal): Promise<void>
  /** Registers the subject's next version as a client would, under an id that the registry chooses. */
  addVersion(url: string, subject: string, schema: SchemaText, signal: AbortSignal): Promise<void>
  /** A soft deletion: the version is no longer listed, its id stays. */
  deleteVersion(url: string, subject: string, version: number, signal: AbortSignal): Promise<void>
}

/**
 * The requests for kdr's own tests of a registry. They work only on kdr's test subjects, recognised by their prefix,
 * and throw `not-a-canary` for any other.
 */
export interface SchemaRegistryProbe {
  /** Returns the id. */
  register(url: string, subject: string, schema: SchemaText, signal: AbortSignal): Promise<number>
  /** Sets the subject's compatibility level, or removes it with null. */
  configure(url: string, subject: string, level: string | null, signal: AbortSignal): Promise<void>
  /** Deletes the subject permanently, with its configuration. A missing subject is no error. */
  remove(url: string, subject: string, signal: AbortSignal): Promise<void>
}

// Tests applications once Kafka has its records again: whether they are healthy, and whether an event passes through
// them.

export interface ServiceProbe {
  /**
   * The status of GET `url`. Throws `service-unreachable` (nothing listens there), `service-silent`, `service-failed`.
   */
  health(url: string, signal: AbortSignal): Promise<number>
  /** The status of POST `url` with this event as JSON. Errors as above. */
  send(url: string, event: Readonly<Record<string, unknown>>, signal: AbortSignal): Promise<number>
}

// Metrics of the past, from a monitoring system that has watched the cluster.

export interface MetricsReader {
  readonly url: string
  /**
   * The current value of a PromQL expression; null: it has none. Throws `prometheus-…` if the server does not answer,
   * or refuses.
   */
  value(expression: string, signal: AbortSignal): Promise<number | null>
  /** Label matchers of this cluster, as `namespace="kafka"`; empty: every metric belongs to it. */
  readonly selector: string
}

// Calls people: by chat, pager, email, or a command of the operator's own.

export interface Notifier {
  /** In the order in which they are called. */
  readonly levels: readonly EscalationLevel[]
  /** A question that waits this long also calls people. */
  readonly answerTimeout: Millis
  /**
   * Whether the service of this channel keeps an alert open until kdr resolves it, as PagerDuty does. A message to such
   * a service can open or resolve only one alert.
   */
  keepsAlerts(level: number, channel: number): boolean
  /**
   * One attempt. Resolves when the service has accepted the message. Throws `page-failed`, as a `TransientError` if a
   * retry may help, and `bad-reference`. `level` and `channel` are indexes into the lists.
   */
  send(level: number, channel: number, page: PageMessage, signal: AbortSignal): Promise<void>
}

// The commands and HTTP requests of a team's own steps.

export interface OwnCallOptions {
  /** The time limit. It ends a command with all processes of its group. */
  readonly signal: AbortSignal
  readonly onStart: (process: OwnStepProcess) => void
}

export interface OwnCallResult {
  /** After `unknown` and `timeout`, the call may have had its effect. */
  readonly state: 'done' | 'failed' | 'unknown' | 'timeout'
  readonly detail: string
  /** What the command wrote, or the server answered. It may have secrets. */
  readonly output: string
}

/** Runs the command or the HTTP request of a step that a team has added in its configuration. */
export interface OwnStepExecutor {
  /** Throws `bad-reference` if this machine lacks the program. */
  check(call: OwnCommand | OwnRequest): void
  /** One attempt. A failure is part of the result. */
  execute(call: OwnCommand | OwnRequest, facts: OwnStepFacts, options: OwnCallOptions): Promise<OwnCallResult>
  /** Whether the process of a command still runs on this machine. */
  isRunning(process: OwnStepProcess): boolean
  /** Stops the process group. Returns false if a part of it still runs. */
  stop(process: OwnStepProcess): Promise<boolean>
}

/** The `cause` of a timeout if the service had accepted the connection, and has sent nothing on it. */
export const ACCEPTED_BUT_SILENT = 'the connection was accepted'
