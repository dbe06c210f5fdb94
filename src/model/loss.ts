// Defines which records are lost in an incident, which consists of all runs for one failure of a cluster. The loss is
// decided from the findings of witnesses. A witness is a source that can show a loss: the disks, the leaders' logs, the
// metadata, a backup, a mirror or the journal.
import { compact, sumBy, unique } from '../collections.ts'
import { plural } from '../units.ts'

/** Lost records by partition name, counted in offsets. */
export type LostRecords = Readonly<Record<string, number>>

/** The offsets at which logs end after a loss, by partition name; null: kdr does not know the offset. */
export type LogEnds = Readonly<Record<string, number | null>>

/** What one witness shows. With no count, no doubt and nothing unchecked, it proves that nothing is lost. */
export interface LossFinding {
  /**
   * The source of the finding. `disks` means that checkpoints name records which no disk has, although a better disk
   * may still turn up. `leaders` means the logs after a recovery, compared with all disks that kdr has read and with
   * the backup store.
   */
  readonly witness: 'disks' | 'leaders' | 'metadata' | 'backup' | 'mirror' | 'journal'
  readonly partitions: LostRecords
  /** True if more may be lost than counted, because a count comes from a checkpoint, which is a few seconds old. */
  readonly isLowerBound: boolean
  /** Why other records may be lost. */
  readonly doubts: readonly string[]
  /**
   * Describes records that the witness could not compare, although nothing suggests that they are lost. The loss is
   * then not reported as `none`, but the run does not count as having missed its objective.
   */
  readonly unchecked?: string
  /**
   * Set if a broker was cut off from the quorum, and may have acknowledged writes with acks=1 that no witness can
   * count. Such a finding measures nothing: it only limits what the others prove.
   */
  readonly onlyAcksAll?: true
  /** Describes what the witness has examined. */
  readonly by: string
}

/**
 * Whether a verification has a doubt to report. A backup never counts the records that came after it, so its doubt is
 * no news: the rebuild states that loss as a period.
 */
export const hasUnexpectedDoubt = ({ doubts, witness }: LossFinding): boolean =>
  doubts.length > 0 && witness !== 'backup'

export const buildLossFinding = (
  witness: LossFinding['witness'],
  by: string,
  found: Partial<Pick<LossFinding, 'partitions' | 'isLowerBound' | 'doubts' | 'unchecked' | 'onlyAcksAll'>> = {},
): LossFinding => ({ witness, partitions: {}, isLowerBound: false, doubts: [], by, ...found })

export const sumLostRecords = (partitions: LostRecords): number =>
  sumBy(Object.values(partitions), (records) => records)

/**
 * Merges counts by taking the largest for each partition. They are not added, because two witnesses may have seen the
 * same records.
 */
export const mergeLostRecords = (all: readonly LostRecords[]): LostRecords => {
  const merged = new Map<string, number>()
  for (const [name, records] of all.flatMap((each) => Object.entries(each)))
    if (records > (merged.get(name) ?? 0)) merged.set(name, records)
  return Object.fromEntries(merged)
}

/** Adds a reason why more may be lost to a finding. `partitions` says what is lost at least for that reason. */
export const addDoubt = (finding: LossFinding, doubt: string | null, partitions: LostRecords = {}): LossFinding =>
  doubt === null
    ? finding
    : {
        ...finding,
        partitions: mergeLostRecords([finding.partitions, partitions]),
        doubts: [...finding.doubts, doubt],
      }

export type Loss = {
  /**
   * The reason why more may be lost, or null. If the kind is `unknown` and this is null, nothing has measured the loss.
   */
  readonly why: string | null
  /** The part of `records` whose partitions are known. */
  readonly partitions: LostRecords
  /** Set if writes with acks=1 may be lost without being counted. */
  readonly onlyAcksAll?: true
} & (
  | { readonly kind: 'none' | 'exact' | 'at-least'; readonly records: number }
  | { readonly kind: 'unknown'; readonly records: null }
)

interface LossWitnesses {
  /** The findings of all runs of the incident, oldest first. */
  readonly findings: readonly LossFinding[]
  /** What the run did not bring back. */
  readonly shortfalls?: readonly { readonly records: number | null }[]
  /** The run has reached its end, and has measured the loss. Until then, a count is a lower bound. */
  readonly isComplete: boolean
}

/** Drops the outdated findings of the disks. A later finding of the disks or the leaders includes the earlier ones. */
export const listCurrentFindings = (findings: readonly LossFinding[]): readonly LossFinding[] => {
  const lastIndex = findings.findLastIndex(({ witness }) => witness === 'disks' || witness === 'leaders')
  return findings.filter(({ witness }, index) => witness !== 'disks' || index === lastIndex)
}

const mergeAcksLimits = (all: readonly Pick<Loss, 'onlyAcksAll'>[]): Pick<Loss, 'onlyAcksAll'> =>
  all.some(({ onlyAcksAll }) => onlyAcksAll) ? { onlyAcksAll: true } : {}

const buildLoss = (
  counted: Pick<Loss, 'why' | 'partitions' | 'onlyAcksAll'> & { readonly records: number },
  isExact: boolean,
): Loss => {
  if (counted.records > 0) return { kind: isExact ? 'exact' : 'at-least', ...counted }
  return isExact ? { kind: 'none', ...counted } : { kind: 'unknown', ...counted, records: null }
}

/**
 * Decides the loss from all findings. For each partition the largest count applies. The result is exact only if the run
 * is complete, something was measured, and there is no doubt, lower bound or shortfall. Otherwise a count means "at
 * least", and no count means "unknown".
 */
export const decideLoss = ({ findings, shortfalls = [], isComplete }: LossWitnesses): Loss => {
  const current = listCurrentFindings(findings)
  const partitions = mergeLostRecords(current.map((each) => each.partitions))
  const shortfallRecords = sumBy(shortfalls, (each) => each.records ?? 0)
  const records = Math.max(sumLostRecords(partitions), shortfallRecords)
  const reasons = current.flatMap(({ doubts, unchecked }) =>
    unchecked ? [...doubts, `not checked: ${unchecked}`] : doubts,
  )
  const why = unique(reasons).join('; ') || null
  const isMeasured = current.some(({ onlyAcksAll }) => !onlyAcksAll)
  const isProven = isComplete && isMeasured && why === null && shortfalls.length === 0
  const isLowerBound = records > 0 && current.some((each) => each.isLowerBound)
  return buildLoss({ records, why, partitions, ...mergeAcksLimits(current) }, isProven && !isLowerBound)
}

/** Adds up two counts of different records. */
export const addLostRecords = (first: LostRecords, second: LostRecords): LostRecords => {
  const partitions = { ...first }
  for (const [name, lost] of Object.entries(second)) partitions[name] = (partitions[name] ?? 0) + lost
  return partitions
}

/** Adds up the losses of two incidents, which have lost different records. */
export const addLosses = (first: Loss, second: Loss): Loss => {
  const partitions = addLostRecords(first.partitions, second.partitions)
  const why = unique(compact([first.why, second.why])).join('; ') || null
  const records = (first.records ?? 0) + (second.records ?? 0)
  return buildLoss(
    { records, why, partitions, ...mergeAcksLimits([first, second]) },
    [first, second].every(({ kind }) => kind === 'none' || kind === 'exact'),
  )
}

/** Tells whether records are lost, or there is a reason why they may be. */
export const isLossFound = ({ records, why }: Loss): boolean => Boolean(records) || why !== null

/** Formats the count, such as `at least 59 records`. Returns null if no record was counted. */
export const formatLostRecords = ({ kind, records }: Loss): string | null =>
  records ? `${kind === 'at-least' ? 'at least ' : ''}${plural(records, 'record')}` : null

/** Returns the words that follow the figure of a loss, if it may leave out writes with acks=1. */
export const formatAcksLimit = ({ onlyAcksAll }: Pick<Loss, 'onlyAcksAll'>): string =>
  onlyAcksAll ? ' with acks=all; writes with acks=1 to a cut-off broker may be lost' : ''

/** Returns `up to 3 lost records` only if that limit is proven. */
export const formatBoundedLoss = (records: number, isMinimum: boolean | undefined, noun: string): string =>
  `${isMinimum ? 'at least' : 'up to'} ${plural(records, noun)}`
