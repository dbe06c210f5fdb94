// How long kdr waits for a cluster, by its platform.
import type { PlatformSettings } from '../../config/load.ts'
import { type Millis, seconds } from '../../units.ts'

const isTunnelled = (kind: PlatformSettings['kind']): boolean => kind === 'kubernetes' || kind === 'hosts'

/**
 * Timeout of one request to one broker or ZooKeeper server, so that a hung server costs no more. A tunnel alone takes 1
 * s. With --timeout, the request gets its usual share of that time.
 */
export const computeRequestTimeout = (
  kind: PlatformSettings['kind'],
  surveyTimeout: Millis = getDefaultSurveyTimeout(kind),
): Millis => Math.round((seconds(isTunnelled(kind) ? 4 : 2) * surveyTimeout) / getDefaultSurveyTimeout(kind))

/**
 * Backups and restores wait longer for busy brokers: one late answer would make the whole backup or restore incomplete.
 */
export const BACKUP_TIMEOUT_FACTOR = 3

/** For a whole survey of a small cluster: aspects without an answer by then are unknown. */
export const getDefaultSurveyTimeout = (kind: PlatformSettings['kind']): Millis => seconds(isTunnelled(kind) ? 12 : 8)
