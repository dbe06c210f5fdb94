// Defines what an operation works on: an opened cluster (`World`), an opened pair, and kdr's state on this machine.
import type { ClusterSettings } from '../config/load.ts'
import type { PlatformLocation } from '../model/location.ts'
import type { ClusterNode } from '../model/node.ts'
import type { Clock } from '../ports/clock.ts'
import type { PairPorts } from '../ports/pair.ts'
import type { AcquiredLock, RunLock, RunStore } from '../ports/run-store.ts'
import type { PairSideWriter, ReadPorts, WritePorts } from '../ports/world.ts'
import type { SurveyTaker } from '../survey/observe.ts'
import type { Millis } from '../units.ts'

export interface World extends ChosenCluster {
  readonly location?: PlatformLocation
  readonly ports: ReadPorts
  readonly observe: SurveyTaker
  /** Set with --assume-failure: only the surveys show the failure, and the ports reach the intact cluster. */
  readonly isFailureAssumed?: true
  /** With --assume-failure: shows the failure as if the other roles of the failed nodes still worked. */
  readonly observeWithOneRole?: SurveyTaker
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

export interface ChosenCluster {
  readonly name: string
  /** Where the cluster comes from. `found` means that flags have named it or that kdr has discovered it. */
  readonly kind: 'config' | 'lab' | 'found'
  readonly settings: ClusterSettings
  /** The flags that name it, for printed commands and for a resume. If omitted, they are `--cluster` and its name. */
  readonly flags?: readonly string[]
}

export interface PairWorld {
  readonly ports: PairPorts
  /** Both opened clusters, keyed by their MirrorMaker aliases. */
  readonly worlds: Readonly<Record<string, World>>
  /** The clients that can change each cluster, by alias. Null unless the pair was opened with `write`. */
  readonly write: Readonly<Record<string, PairSideWriter>> | null
  close(): Promise<void>
}

export interface LocalState {
  readonly store: RunStore
  readonly clock: Clock
  readonly actor: { readonly user: string; readonly host: string; readonly pid: number }
}

/** Stands in for the lock of a run that needs none. */
export const createUnheldLock = (actor: LocalState['actor'], run: string): AcquiredLock => ({
  holder: { ...actor, run, processStart: '', since: 0, fence: 0 },
  check: () => {},
  release: async () => {},
})

/** Returns the name under which this kdr takes the lock of a backup store. */
export const formatStoreLockHolder = ({ user, host, pid }: LocalState['actor']): string =>
  `${user}@${host}, process ${pid}`
