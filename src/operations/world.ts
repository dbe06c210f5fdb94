// Defines `World`, which is an opened cluster as a command gets it. It has the ports, the function `observe`, and the
// cluster's lock. `observe` takes a survey.
//
// The type has its own file, so that world.ts need not load the large compose-world.ts until it opens a cluster.

import type { ChosenCluster } from '../cli/wiring/cluster-names.ts'
import type { PlatformLocation } from '../model/location.ts'
import type { ClusterNode } from '../model/node.ts'
import type { RunLock } from '../ports/run-store.ts'
import type { ReadPorts, WritePorts } from '../ports/world.ts'
import type { SurveyTaker } from '../survey/observe.ts'
import type { Millis } from '../units.ts'

export interface World extends ChosenCluster {
  readonly location?: PlatformLocation
  readonly ports: ReadPorts
  readonly observe: SurveyTaker
  /** The ports that change the cluster. Null unless the world was opened with `write`. */
  readonly write: WritePorts | null
  /** `host:port` of brokers, as advertised inside the platform. */
  readonly endpoints: readonly string[]
  /** The nodes that the Kubernetes manifests declare. They are listed only if no broker pod is left. */
  readonly plannedNodes?: readonly Pick<ClusterNode, 'roles' | 'addresses'>[]
  /** The timeout of one survey of a small cluster. */
  readonly surveyTimeout: Millis
  /** The value of --timeout, if given. kdr then does not lengthen the timeout for a large cluster. */
  readonly timeout?: Millis
  /** The lock that allows only one recovery at a time on this cluster. */
  readonly lock: RunLock
  close(): Promise<void>
}
