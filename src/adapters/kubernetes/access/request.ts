// What the operator has said about the connection, and what the search for a listener answers.
import type { KafkaLogin } from '../../../model/connection.ts'
import type { DeclaredListener } from '../../../ports/platform.ts'
import type { ToolLogin } from './secrets.ts'

/** The configured values win: kdr reads no Secret for them. */
export interface ListenerRequest {
  readonly bootstrap: readonly string[]
  readonly tls: { readonly ca: string | null; readonly cert: string | null } | null
  readonly sasl: KafkaLogin | null
  readonly kafkaUser?: string
  /** Gets keys and passwords before anything uses them. */
  readonly onSecrets?: (secrets: readonly string[]) => void
}

export interface KubeListener extends DeclaredListener {
  /** Its port in the brokers' pods; null: none is chosen. */
  readonly port: number | null
  /** `host:port` of its bootstrap Service. */
  readonly services: readonly string[]
  /** The names of the pods may not be enough to reach it. */
  readonly isExternal: boolean
  /** null: printed commands need no login, or kdr knows no Secret with one. */
  readonly toolLogin: ToolLogin | null
}

export const NO_LISTENER: KubeListener = {
  port: null,
  services: [],
  isExternal: false,
  tls: null,
  sasl: null,
  toolLogin: null,
  problem: null,
  reads: [],
}
