// What a play needs of a cluster and of a change. Everything that differs between the platforms is behind these types.
import type { Millis } from '../../src/units.ts'
import type { StoredReplica } from '../chaos/ledger.ts'
import type { ClientConnection } from './clients.ts'

export const CLUSTER_NAME = 'prod'

/** What the platform itself shows. */
export interface PlatformState {
  /** The names of the nodes that do not run. */
  readonly down: readonly string[]
  readonly brokers: { readonly down: number; readonly total: number }
  /** What breaks no client yet, but will. */
  readonly dangers: readonly string[]
}

export interface PlayedCluster {
  /** A folder of the play's own, which also gets kdr's state. */
  readonly folder: string
  readonly kdrConfig: string
  /** The variables that kdr and its printed commands need. */
  readonly environment: Readonly<Record<string, string>>
  readonly connection: ClientConnection
  /** The command behind which a client reaches the brokers. Empty: it runs on this machine. */
  readonly clientLauncher: readonly string[]
  /** The platform restarts what dies, so the undoing of a change alone may end its outage. */
  readonly healsByItself: boolean
  /** Starts the nodes, and waits for them. */
  start(timeout: Millis): Promise<void>
  /** Waits until no node is on its way up. */
  waitForStarts(timeout: Millis): Promise<unknown>
  readState(): Promise<PlatformState>
  readDisks(): readonly StoredReplica[]
  /** The records that clients have written since the last call, beside the rounds of the judge. */
  takeAcknowledged(): readonly string[]
  /** The shell line for a command that kdr has printed; null: it would reach beyond this cluster. */
  toShellLine(printed: string): string | null
  /** Copies the logs of the nodes to this folder. */
  saveLogs(folder: string): unknown
  remove(): Promise<void>
}

/** The clusters that would outlive this process. */
export const openClusters = new Set<PlayedCluster>()

export interface MadeChange {
  /** kdr has named the change if it prints one of these. Empty: kdr itself has to end the outage. */
  readonly names: readonly (string | RegExp)[]
  /** Runs a wrong client for a moment, and returns its errors. */
  runWrongClient?(): Promise<readonly string[]>
  /** What the platform does next, whatever kdr has done. It happens after the first recovery. */
  goOn?(): Promise<void>
  /** It starts and restarts no process, unless the outage is a passing one. */
  undo(): unknown
  /** Restarts the node whose settings were changed, because it keeps the wrong ones. False: it does not run. */
  restart?(): Promise<boolean>
}

export interface PlayedChange<Cluster> {
  readonly title: string
  /** It is made while the nodes run. All others are made before they start. */
  readonly isLive?: boolean
  /** Clients fail by chance under it, so one that has worked and then fails is not blamed on kdr's looking. */
  readonly isErratic?: boolean
  /**
   * Set for a passing outage, which ends before an operator looks. It names the only sign of that end: a session with
   * ZooKeeper, or a log that grows.
   */
  readonly passingSign?: 'session' | 'growth'
  /** Sets up what a live change needs, before the nodes start. */
  prepare?(cluster: Cluster): unknown
  make(cluster: Cluster): MadeChange | Promise<MadeChange>
}

/** Matches a sentence that has both, in any order. */
export const near = (one: string, other: string): RegExp =>
  new RegExp(`(${one})[^.;]{0,100}(${other})|(${other})[^.;]{0,100}(${one})`, 'i')
