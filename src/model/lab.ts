// The options of a lab and its status, shared by the command line and the code that starts labs.

export const LAB_VERSIONS = ['3.5', '3.9', '4'] as const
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

/** The output of `kdr lab up|status --output json`; docs/json.md documents these fields. */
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
    /** null: the node does not run, or is a container. */
    readonly pid: number | null
    readonly state: 'running' | 'stopped' | 'paused' | 'unknown'
    readonly address: string
  }[]
}
