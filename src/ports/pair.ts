// Bundles the interfaces to the two clusters of a pair. If the mirror runs on Kafka Connect, kdr controls it through
// `connectors`. A dedicated MirrorMaker is controlled through the platform and through its own topics.
import type { MirrorControl, PairMember, PairSettings } from '../model/pair/pair.ts'
import type { ConnectorReader } from './services.ts'
import type { ReadPorts } from './world.ts'

/** One cluster of a pair: its names, and the interfaces that read it. */
export interface PairSide extends PairMember {
  readonly ports: ReadPorts
  readonly connectors: ConnectorReader
  /** The configured workers of Kafka Connect. If the list is empty, kdr uses those that the platform runs. */
  readonly connectUrls: readonly string[]
}

export interface PairPorts {
  readonly settings: PairSettings
  readonly primary: PairSide
  readonly standby: PairSide
}

/** One direction of the mirror: the cluster that it reads, the one that it writes, and how kdr stops and starts it. */
export interface MirrorDirection {
  readonly source: PairSide
  readonly target: PairSide
  readonly control: MirrorControl
}

/** Returns the direction that copies from the cluster whose alias is `source`. */
export const getMirrorDirection = ({ settings, primary, standby }: PairPorts, source: string): MirrorDirection =>
  source === primary.alias
    ? { source: primary, target: standby, control: settings.forward }
    : { source: standby, target: primary, control: settings.reverse ?? { kind: 'manual' } }
