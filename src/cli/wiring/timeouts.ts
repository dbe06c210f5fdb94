// The timeouts for requests to a cluster, and for a survey. They are longer on Kubernetes and on remote hosts, where
// kdr connects through a tunnel.
import { systemClock } from '../../adapters/system/clock.ts'
import type { PlatformSettings } from '../../config/load.ts'
import { type Millis, seconds } from '../../units.ts'

/** Returns a signal that aborts after `duration`, for a command that has not opened a cluster and its clock. */
export const abortAfter = (duration: Millis): AbortSignal => systemClock.deadline(duration)

const isTunnelled = (kind: PlatformSettings['kind']): boolean => kind === 'kubernetes' || kind === 'hosts'

/**
 * Returns the timeout of one request to one broker or ZooKeeper server, which limits the cost of a hung server. It is
 * longer through a tunnel, which alone takes 1 s. With --timeout, it grows in proportion.
 */
export const computeRequestTimeout = (
  kind: PlatformSettings['kind'],
  surveyTimeout: Millis = getDefaultSurveyTimeout(kind),
): Millis => Math.round((seconds(isTunnelled(kind) ? 4 : 2) * surveyTimeout) / getDefaultSurveyTimeout(kind))

/**
 * Backups and restores multiply the request timeout by this factor, because one late answer would make them incomplete.
 */
export const BACKUP_TIMEOUT_FACTOR = 3

/** Returns the timeout of a whole survey of a small cluster. Facts without an answer by then are unknown. */
export const getDefaultSurveyTimeout = (kind: PlatformSettings['kind']): Millis => seconds(isTunnelled(kind) ? 12 : 8)
