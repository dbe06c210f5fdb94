// Defines the interface through which kdr gets the time and random values, so that a simulation can replace them and
// repeat a run exactly.
import type { Instant, Millis } from '../units.ts'

export interface Clock {
  /** Wall-clock time, for records that people read. */
  now(): Instant
  /** For measuring. It never goes back, and its zero has no meaning. */
  monotonic(): Millis
  /** Rejects with the signal's reason as soon as it is aborted. */
  sleep(length: Millis, signal?: AbortSignal): Promise<void>
  /** Lower-case hexadecimal, two characters per byte. */
  randomHex(bytes: number): string
  /** A signal that is aborted after `length`, or as soon as `parent` is. Waits for a Kafka quota do not count. */
  deadline(length: Millis, parent?: AbortSignal): AbortSignal
}
