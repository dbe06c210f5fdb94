// One row of the corpus: a deployment with the traits of one that other people wrote, on any platform.
import type { KdrResult } from '../real/harness.ts'

export const TOPIC = 'orders'

export interface Deployment {
  /** Begins the titles of its tests, so that `-t` selects it. */
  readonly name: string
  /** Containers or pods. A combined node is in both lists. */
  readonly brokers: readonly string[]
  readonly voters: readonly string[]
  /** Resolves when all brokers serve and TOPIC exists, with a replica on each broker. Cleans up if it fails. */
  start(): Promise<RunningDeployment>
}

export interface RunningDeployment {
  /** All that kdr is told: `--project NAME` or `--namespace NAME`. */
  readonly flags: readonly string[]
  /** The value of `--confirm`. */
  readonly cluster: string
  readonly hasOrderedPods?: boolean
  /** Added to the diagnosis of a complete loss, because only the user knows it: `--deployment FILE`. */
  readonly rebuildFlags: readonly string[]
  /** Runs kdr without a configuration, and with no more permissions than a user has. */
  kdr(args: readonly string[]): Promise<KdrResult>
  /** Writes to TOPIC with acks=all, by a client that is not kdr's. */
  produce(values: readonly string[]): Promise<void>
  /** Every value in TOPIC, by the same client. */
  consume(): Promise<readonly string[]>
  /** Kills these nodes, so that they stay down until a recovery. Their disks stay. */
  kill(nodes: readonly string[]): Promise<void>
  /** Removes all nodes with their disks. */
  destroy(): Promise<void>
  /** Removes everything that `start` has made. */
  remove(): Promise<void>
}
