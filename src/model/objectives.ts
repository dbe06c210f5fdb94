// The targets of a recovery: how long it may take (RTO), and how much it may lose (RPO).
import type { Millis } from '../units.ts'

export interface RecoveryObjectives {
  /** 0 if the run recovers nothing, and so has no objectives. */
  readonly rto: Millis
  /** The largest acceptable loss of acknowledged records. */
  readonly rpoRecords: number
  /**
   * The longest acceptable period whose records are lost, provided that the operator has accepted the loss or that
   * they went with a deleted topic. If a step reports a lost period, this objective applies instead of `rpoRecords`.
   * Counted records have no times, so any such loss misses it.
   */
  readonly rpoWindow?: Millis
}

/** A cluster's own targets, by the id of the runbook. */
export type ConfiguredObjectives = Readonly<Record<string, Partial<RecoveryObjectives>>>

/** Returns the scenario or runbook with the cluster's own targets in place of its defaults. */
export const withObjectives = <T extends { readonly id: string; readonly objectives: RecoveryObjectives }>(
  runbook: T,
  configured: ConfiguredObjectives | undefined,
): T => ({ ...runbook, objectives: { ...runbook.objectives, ...configured?.[runbook.id] } })
