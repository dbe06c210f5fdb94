// Says which backups a recovery of a topic uses, and how: for the operator, for the prune, and for the note of its
// load. All functions are pure.
import { compact, unique } from '../../collections.ts'
import type { Instant } from '../../units.ts'
import type { TopicOrigin } from '../resets/loaded-topics.ts'
import type { RecipePart } from '../store/load-origin.ts'
import type { TopicPart } from './incarnations.ts'
import type { PurgeSources } from './purged-records.ts'

/** An incarnation that a recovery has come across. The last three fates say why it does not belong to the incident. */
export interface JudgedLife extends Pick<TopicPart, 'backup' | 'deletedBy'> {
  /** The number of offsets in its logs. */
  readonly records: number
  /** Only the records up to this time come back. */
  readonly toTime: Instant | null
  readonly fate: 'restored' | 'appended' | 'accepted' | 'deleted-before' | 'older'
}

/** What the recovered topic is made of, in this order. */
export interface TopicSources {
  /** The backup whose records all come back, or null if there is none from before `--to-time`. */
  readonly base: TopicPart | null
  /** With `--to-time`, a later copy of the same topic. It supplies the records between the base and that time. */
  readonly continuation: TopicPart | null
  /** The last copy of the original topic. It supplies the settings and the offsets of the groups. */
  readonly original: TopicPart
  /** The later incarnations, oldest first. */
  readonly appended: readonly TopicPart[]
  /** The incarnations for the operator to see, oldest first. */
  readonly lives: readonly JudgedLife[]
  /**
   * Null without `--restore-purged`. With it, `continuation` is the original, and `base` is only the oldest archive
   * that is used. That archive identifies the choice of records, because it stays the same while its chain grows.
   */
  readonly purged: PurgeSources | null
  /** Backups that may have more of the topic, and why kdr cannot use them. */
  readonly damage: readonly string[]
  readonly notes: readonly string[]
  /** The loads that stand in for backups among these sources, each with the backups that have its records. */
  readonly loads: readonly { readonly name: string; readonly backups: readonly string[] }[]
  /** A load after the original's backup that kdr cannot repeat. `isCut` is set if it went back to an earlier time. */
  readonly unrepeated: { readonly at: Instant; readonly records: number; readonly isCut: boolean } | null
}

/** Reads the sources in a journal. Those of an older kdr lack some fields. */
export const migrateTopicSources = (journalled: unknown): TopicSources => {
  const { purged, ...rest } = journalled as { readonly purged?: object | null }
  const added = { lives: [], loads: [], unrepeated: null, purged: purged ? { formerRetention: {}, ...purged } : null }
  return { ...added, ...rest } as unknown as TopicSources
}

const listRecipeBackupNames = (parts: readonly (TopicPart | null)[]) =>
  parts.flatMap((part) => part?.backup?.name ?? [])

/** Replaces the name of each load by the backups that have its records. */
const toBackupNames = ({ loads }: TopicSources, names: readonly string[]): readonly string[] =>
  unique(names.flatMap((name) => loads.find((load) => load.name === name)?.backups ?? name))

/**
 * Returns the backups that the records come from, in order: `base` or those with the purged records, then the one that
 * continues them, then those of the later topics.
 */
export const listSourceBackups = (sources: TopicSources): readonly string[] => {
  const { base, purged, continuation, appended } = sources
  return toBackupNames(sources, [
    ...(purged?.backups ?? listRecipeBackupNames([base])),
    ...listRecipeBackupNames([continuation, ...appended]),
  ])
}

/** Returns the last backup with the records of the topic that is brought back, if that was deleted. */
export const findOriginalBackup = (sources: TopicSources): string | undefined =>
  toBackupNames(sources, listRecipeBackupNames([sources.original])).at(-1)

/** Lists every backup and load that the recovery opens, also for the settings and the groups alone. */
export const listPartNames = ({ base, purged, continuation, original, appended }: TopicSources): readonly string[] => [
  ...(purged?.searched ?? listRecipeBackupNames([base])),
  ...listRecipeBackupNames([continuation, original, ...appended]),
]

/** Lists every backup that the recovery reads, except its saved copy. */
export const listReadBackups = (sources: TopicSources): readonly string[] =>
  unique([...listSourceBackups(sources), ...toBackupNames(sources, listPartNames(sources))])

interface FinishedRecovery {
  readonly sources: TopicSources
  readonly withheld: readonly string[]
  readonly foundAt: Instant
  readonly chosenAt: Instant | null
  readonly toTime: Instant | null
  readonly retainedOnly: boolean
}

/** Describes a recovery for the note of its load. `saved` names the copy of the live topic, if that needed one. */
export const describeRecoveryOrigin = (
  { sources, withheld, foundAt, chosenAt, toTime, retainedOnly }: FinishedRecovery,
  saved: string | null,
): TopicOrigin => {
  const toRecipePart = (part: TopicPart | null): RecipePart | null => {
    const backup = part?.backup ?? (saved === null ? null : { name: saved, at: foundAt })
    return part && backup && { ...part, backup }
  }
  const original = toRecipePart(sources.original)
  const recipe = original && {
    base: toRecipePart(sources.base),
    continuation: toRecipePart(sources.continuation),
    original,
    appended: compact(sources.appended.map(toRecipePart)),
    withheld: [...withheld],
    purged: sources.purged && [...sources.purged.searched],
    toTime,
    retainedOnly,
    chosenAt,
  }
  return { sources: compact([...listSourceBackups(sources), saved]), ...(recipe && { recipe }) }
}
