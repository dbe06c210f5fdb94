// Defines the options and the status of a lab, which is a disposable Kafka cluster for drills and tests. The command
// line and the code that starts labs share these types.
import type { MirrorPolicy } from './pair/pair.ts'

export const LAB_VERSIONS = ['3.5', '3.9', '4'] as const
/** Labs of this version have ZooKeeper. All others run KRaft. */
export const ZOOKEEPER_LAB_VERSION = '3.5'
export type LabVersion = (typeof LAB_VERSIONS)[number]

/** Services in addition to brokers and their quorum. Connect is available only in Docker. */
export const LAB_SERVICES = ['schema-registry', 'kafka-connect', 'application'] as const
export type LabService = (typeof LAB_SERVICES)[number]

/** The kind of cluster. `messy` is like many production clusters, and available only with processes. */
export const LAB_PROFILES = ['tidy', 'messy'] as const
export type LabProfile = (typeof LAB_PROFILES)[number]

/** Every new lab has this topic, unless it should be empty. */
export const LAB_SAMPLE_TOPIC = 'sample-orders'

/** The lab's application writes to this topic and reads it. */
export const LAB_APPLICATION_TOPIC = 'app-events'

/** How a lab's MirrorMaker 2 runs. */
export const LAB_MIRROR_KINDS = ['dedicated', 'connect'] as const

export interface LabStandbyOptions {
  readonly mirror: (typeof LAB_MIRROR_KINDS)[number]
  readonly policy: MirrorPolicy
  /** The number of brokers in each of the two clusters. They are also the controllers. */
  readonly brokers: number
}

/** Two labs and a mirror. MirrorMaker knows the primary as `a`, and the standby as `b`. */
export interface LabPair extends LabStandbyOptions {
  readonly primary: string
  readonly standby: string
  /** The URL of the Connect worker that runs both directions; null: the mirror is dedicated. */
  readonly connect: string | null
  /** The listeners at which applications log in, as `host:port`. */
  readonly logins: { readonly a: readonly string[]; readonly b: readonly string[] }
}

/**
 * The names of the mirror's two directions. A dedicated MirrorMaker runs as a service in the lab that it writes to. On
 * Connect, one worker runs both directions, and has the service name of the forward one.
 */
export const LAB_MIRROR = {
  forward: { from: 'a', to: 'b', service: 'mirror', connectors: ['a-to-b-source', 'a-to-b-checkpoint'] },
  reverse: { from: 'b', to: 'a', service: 'mirror-back', connectors: ['b-to-a-source', 'b-to-a-checkpoint'] },
} as const

/** The SASL/PLAIN login of applications in a lab with a standby. It exists only so that a failover can block it. */
export const LAB_LOGIN = { username: 'app', password: 'app' } as const

/** The output of `kdr lab up|status --output json`; docs/reference/json.md documents these fields. */
export interface LabStatus {
  readonly schema: 'kdr/lab/1'
  readonly name: string
  readonly platform: 'process' | 'docker'
  readonly kafka: string
  readonly complete: boolean
  readonly bootstrap: string
  readonly members: readonly {
    readonly name: string
    readonly role: string
    readonly id: number | null
    /** The process id, or null if the node does not run or is a container. */
    readonly pid: number | null
    readonly state: 'running' | 'stopped' | 'paused' | 'unknown'
    readonly address: string
  }[]
  /** The status of the standby, if the lab has one. */
  readonly standby?: LabStatus & Pick<LabPair, 'mirror' | 'policy' | 'connect' | 'logins'>
}
