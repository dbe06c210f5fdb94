// Describes the schema ids that a registry may have given out, and that a jump of its id counter must pass.
import { unique } from '../../collections.ts'
import type { Instant } from '../../units.ts'
import { getSubjectContext, type SchemaKey } from '../schema-registry.ts'

/**
 * How many ids kdr skips after a loss. Producers, and records that kdr has not sampled, may use ids that it has not
 * seen.
 */
export const RESERVED_IDS = 1000

/** The highest id in any context, and the named contexts that have ids, such as `:.team:`. */
export interface GivenSchemaIds {
  readonly highestId: number
  readonly contexts: readonly string[]
}

/** What earlier runs have recorded. `margin` is the number of further ids to skip for records that kdr cannot read. */
export interface EarlierSchemaIds extends GivenSchemaIds {
  readonly margin: number
}

export const NO_EARLIER_IDS: EarlierSchemaIds = { highestId: 0, contexts: [], margin: 0 }

export const uniteSchemaIds = (all: readonly GivenSchemaIds[]): GivenSchemaIds => ({
  highestId: all.reduce((highest, { highestId }) => Math.max(highest, highestId), 0),
  contexts: unique(all.flatMap(({ contexts }) => contexts)).filter((context) => context !== ''),
})

export const toGivenIds = (versions: readonly Pick<SchemaKey, 'subject' | 'id'>[]): GivenSchemaIds =>
  uniteSchemaIds(versions.map(({ subject, id }) => ({ highestId: id, contexts: [getSubjectContext(subject)] })))

/** Returns the id of the placeholder for a jump above `highestId` and above all earlier jumps. */
export const computeJumpTarget = (highestId: number, earlier: EarlierSchemaIds): number =>
  Math.max(highestId, earlier.highestId) + earlier.margin + RESERVED_IDS

/**
 * Returns the margin for unreadable records: room for at least 100 unknown jumps. It varies with the time, so that two
 * runs which cannot read each other's record do not land on the same ids. It stays below a million, because the samples
 * of records take ids that lie further above the known ones for other data.
 */
export const chooseBlindMargin = (now: Instant): number => (100 + (Math.floor(now / 1000) % 800)) * RESERVED_IDS
