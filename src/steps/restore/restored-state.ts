// Brings to the ending of a restore what its backups could not supply: records of the chosen moment, and metadata.
import { describeBorrowedParts, describeParts } from '../../backup/moment/describe.ts'
import { formatRetentionCommand, type NotRestoredItem, type RestoreChain } from '../../backup/restore/options.ts'
import { compact, joinTruncated } from '../../collections.ts'
import type { Message } from '../../model/advice.ts'
import { type FollowUp, type Shortfall, shortfall } from '../../model/verdict.ts'
import { plural } from '../../units.ts'
import { listMissingRecords } from './consistency.ts'
import type { RestoreContext } from './context.ts'

export const listUnsavedParts = ({ borrowed = [] }: RestoreChain): readonly NotRestoredItem[] =>
  borrowed.flatMap((one) => (one.from ? [] : { what: describeParts([one]), why: 'no backup could read them' }))

/** Lists what the backups could not supply. `isLossAccepted` excuses the records after the last backup. */
export const listStateShortfalls = (chain: RestoreChain, isLossAccepted: boolean): readonly Shortfall[] => {
  const { moment, rewound } = chain
  // A run of kdr 0.6.0 has no `moment`, and counts only the records that a merge has put out of reach.
  const records = moment !== undefined || rewound?.isMerged ? (rewound?.skippedRecords ?? 0) : 0
  const items = compact([
    ...listMissingRecords(chain),
    ...(moment?.missing ?? []),
    !isLossAccepted && moment?.afterLastBackup,
    ...listUnsavedParts(chain),
  ])
  return compact([
    records > 0 &&
      shortfall('not-restored', `not restored: ${plural(records, 'record')} before --to-time`, { records }),
    ...items.map(({ what }) => shortfall('not-restored', `not restored: ${what}`)),
  ])
}

export const listStateFollowUps = ({
  options,
  plan,
  chosen,
  asksForRetention,
}: RestoreContext): readonly FollowUp<Message>[] => {
  const { borrowed, postponed } = chosen.value()
  const unknown = borrowed.flatMap(({ part, from, names }) => (part === 'settings' && from === null ? names : []))
  const suspended = asksForRetention ? [] : plan.value().beyond.map(({ topic }) => topic)
  return compact([
    ...describeBorrowedParts(borrowed).map((text) => ({ text: `check for later changes: ${text}`, command: null })),
    unknown.length > 0 && {
      text: `give ${joinTruncated(unknown)} the right settings: no backup has them, so kdr lets no record expire`,
      command: null,
    },
    postponed.length > 0 && {
      text: `reset the compaction lags of ${joinTruncated(postponed)}: kdr has raised min.compaction.lag.ms, so that borrowed settings delete no record`,
      command: null,
    },
    suspended.length > 0 && {
      text: `turn on the retention of ${joinTruncated(suspended)}, which deletes restored records`,
      command: formatRetentionCommand(options),
    },
  ])
}
