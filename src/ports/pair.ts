// The two clusters of a pair, and the requests that direct MirrorMaker's connectors on Kafka Connect. kdr directs a
// dedicated MirrorMaker through the platform and through its topics, so that needs no port of its own.
import type { MirrorControl, PairMember, PairSettings } from '../model/pair/pair.ts'
import type { Connector } from '../model/survey.ts'
import type { ReadPorts, WritePorts } from './world.ts'

/** A source partition with its offset, as Connect stores them; a null offset deletes it. */
export interface ConnectorOffset {
  readonly partition: Readonly<Record<string, unknown>>
  readonly offset: Readonly<Record<string, unknown>> | null
}

/** `url` is a worker. Errors: as for `ConnectReader`. */
export interface ConnectorReader {
  /** null: there is no such connector. */
  describe(
    url: string,
    name: string,
    signal: AbortSignal,
  ): Promise<(Connector & { readonly config: Readonly<Record<string, string>> }) | null>
  /** KIP-875, Kafka 3.5 and later. */
  offsets(url: string, name: string, signal: AbortSignal): Promise<readonly ConnectorOffset[]>
}

export interface ConnectorWriter {
  /** Stops it, or pauses it before Kafka 3.5. Connect stores that, so it outlasts a restart of the worker. */
  stop(url: string, name: string, signal: AbortSignal): Promise<void>
  /** Also restarts its failed tasks. */
  resume(url: string, name: string, signal: AbortSignal): Promise<void>
  /** Only for a stopped connector, Kafka 3.6 and later. */
  setOffsets(url: string, name: string, offsets: readonly ConnectorOffset[], signal: AbortSignal): Promise<void>
}

export interface PairSide extends PairMember {
  readonly ports: Omit<ReadPorts, 'pair'>
  readonly connectors: ConnectorReader
  /** Configured Connect workers; empty: those of the platform. */
  readonly connectUrls: readonly string[]
}

export interface PairPorts {
  readonly settings: PairSettings
  readonly primary: PairSide
  readonly standby: PairSide
}

export interface PairSideWriter extends Omit<WritePorts, 'pair'> {
  readonly connectors: ConnectorWriter
}

/** One direction of a pair. */
export interface MirrorDirection {
  readonly source: PairSide
  readonly target: PairSide
  readonly control: MirrorControl
}

/** The direction that leads away from the cluster with this alias. */
export const getMirrorDirection = ({ settings, primary, standby }: PairPorts, source: string): MirrorDirection =>
  source === primary.alias
    ? { source: primary, target: standby, control: settings.forward }
    : { source: standby, target: primary, control: settings.reverse ?? { kind: 'manual' } }
