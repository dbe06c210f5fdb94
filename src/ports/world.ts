// The read half and the write half of all ports. Code that looks gets the read half, and only `act` gets the write half, so a step that writes too
// early does not compile. A dry run has no write half at all.
import type { Diagnosis } from '../model/diagnosis.ts'
import type { Aspect, Survey } from '../model/survey.ts'
import type { Clock } from './clock.ts'
import type { ConnectReader } from './connect.ts'
import type { CoordinationReader } from './coordination.ts'
import type { FileReader } from './files.ts'
import type { KafkaProbe, KafkaReader, KafkaWriter } from './kafka.ts'
import type { KafkaRestoreReader, KafkaRestoreWriter } from './kafka-backup.ts'
import type { PlatformReader, PlatformWriter } from './platform.ts'
import type { SchemaRegistryProbe, SchemaRegistryReader, SchemaRegistryWriter } from './schema-registry.ts'
import type { ServiceProbe } from './services.ts'

/** All ports that a survey uses. */
export interface ReadPorts {
  readonly clock: Clock
  readonly platform: PlatformReader
  readonly kafka: KafkaReader
  readonly backup: KafkaRestoreReader
  /** null: the cluster has no ZooKeeper. */
  readonly coordination: CoordinationReader | null
  /** null: kdr is configured not to check Connect. */
  readonly connect: ConnectReader | null
  readonly registry: SchemaRegistryReader
  readonly files: FileReader
}

export interface WritePorts {
  readonly platform: PlatformWriter
  readonly kafka: KafkaWriter
  readonly probe: KafkaProbe
  readonly restore: KafkaRestoreWriter
  readonly registry: SchemaRegistryWriter & SchemaRegistryProbe
  readonly services: ServiceProbe
}

/** The progress of long work. It is shown but not journalled. */
export interface Told {
  readonly detail: string
  readonly measure?: { readonly done: number; readonly total: number; readonly unit: string }
}

export interface ReadWorld {
  readonly clock: Clock
  readonly platform: PlatformReader
  /** The one question to brokers that depends on what a step has read before. */
  readonly kafka: Pick<KafkaReader, 'endOfEpoch'>
  readonly backup: KafkaRestoreReader
  /** null: the cluster has no ZooKeeper. */
  readonly coordination: CoordinationReader | null
  readonly files: FileReader
  /** The diagnosis of a survey, from the same table as `kdr diagnose`. Pure. */
  readonly diagnose: (now: Survey) => Diagnosis
  /** A fresh survey, or only these aspects, with the rest from the last one. */
  survey(aspects?: readonly Aspect[]): Promise<Survey>
  /** Saves redacted evidence in the run's folder and returns its path. A dry run saves nothing, and does not call `content`. */
  evidence(name: string, content: string | (() => string)): string
  /** Saves bytes unchanged and without redaction, and returns the path. A dry run does not read `source`. */
  keep(name: string, source: AsyncIterable<Uint8Array>): Promise<string>
  /** Reports progress. Long work may call it as often as it likes. */
  readonly tell: (told: Told) => void
}

export interface WriteWorld extends ReadWorld {
  /** Aborted by the first Ctrl-C. An act may then stop at any point if it loses nothing by that, because the target shows its progress. */
  readonly stopping: AbortSignal
  /** The id of the run. Objects that probes create have it in their name, so that a resumed run finds them. */
  readonly run: string
  readonly kafka: KafkaReader
  readonly registry: SchemaRegistryReader
  readonly change: WritePorts
}
