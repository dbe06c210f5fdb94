// Formats backups and restores for the `kdr backup` commands. "The old script" is the shell script that made backups
// before kdr; kdr can still read its archives.
import {
  type BackupManifest,
  type BackupStatus,
  type BlockingTransaction,
  getBackupStatus,
} from '../../../backup/format/manifest.ts'
import type { RestoreReport } from '../../../backup/restore/options.ts'
import type { Spelt } from '../../../model/advice.ts'
import { type PlainWord, toPlainWord } from '../../../model/evidence.ts'
import type { DeploymentSummary } from '../../../model/rebuild.ts'
import { days, formatBytes, formatUtcTime, hours, type Instant, minutes, parseInstant, plural } from '../../../units.ts'
import { type AdviceLayout, formatLabelledValues, formatTable, formatThousands, wrapText } from '../../output/text.ts'

/** A row of a listing: kdr's own backups and those of the old script. */
export interface BackupListRow {
  readonly name: string
  /** The type of the backup, or null if it is unknown. */
  readonly type: 'full' | 'incremental' | null
  /**
   * `corrupt` means that the backup is known to be damaged. `lossy` marks an archive of the old script, which kept
   * records only as text.
   */
  readonly status: BackupStatus | 'lossy' | 'corrupt'
  readonly date: string | null
  /** The id of the backup's chain, or null if it belongs to none. */
  readonly chain: string | null
  readonly sequence: number | null
  readonly parent: string | null
  readonly bytes: number | null
  readonly topics: number | null
  readonly records: number | null
  readonly encrypted: boolean | null
}

/** Returns the row of a backup. `chained` says whether the store has every earlier backup that it needs. */
export const toBackupListRow = (backupManifest: BackupManifest, chained = true): BackupListRow => ({
  name: backupManifest.name,
  type: backupManifest.type,
  status: chained ? getBackupStatus(backupManifest) : 'incomplete',
  date: backupManifest.date,
  chain: backupManifest.chain.id,
  sequence: backupManifest.chain.sequence,
  parent: backupManifest.chain.parent?.name ?? null,
  bytes: backupManifest.bytes,
  topics: backupManifest.topics,
  records: backupManifest.records,
  encrypted: backupManifest.encrypted,
})

/** Returns the row of a backup that has no usable manifest, so that only its name is known. */
export const toBareListRow = (name: string, status: 'corrupt' | 'lossy'): BackupListRow => ({
  name,
  type: null,
  status,
  date: null,
  chain: null,
  sequence: null,
  parent: null,
  bytes: null,
  topics: null,
  records: null,
  encrypted: null,
})

const BACKUP_STATUS_LABELS: Readonly<Record<PlainWord<BackupListRow['status']>, string>> = {
  complete: 'complete',
  empty: 'EMPTY',
  incomplete: 'INCOMPLETE',
  lossy: 'LOSSY',
  corrupt: 'CORRUPT',
}

export const formatBackupStatus = (status: BackupListRow['status']): string => BACKUP_STATUS_LABELS[toPlainWord(status)]

/** Formats the age of a backup as `12 min`, `7 h` or `33 d`. */
export const formatBackupAge = (date: string | null, now: Instant): string => {
  const age = date === null ? Number.NaN : now - parseInstant(date)
  if (Number.isNaN(age)) return '?'
  if (age < hours(1)) return `${Math.max(0, Math.floor(age / minutes(1)))} min`
  return age < days(2) ? `${Math.floor(age / hours(1))} h` : `${Math.floor(age / days(1))} d`
}

/** Formats the timestamp of a record. Kafka uses -1 for a record that has none. */
export const formatRecordTimestamp = (at: number): string => (at < 0 ? '-' : formatUtcTime(at))

/** Formats a date as `20 Nov 03:15`, in UTC like the names of backups. */
const formatShortDate = (date: string): string => {
  const [, day, month, , time] = new Date(parseInstant(date)).toUTCString().split(' ')
  return time === undefined ? '?' : `${day} ${month} ${time.slice(0, 5)}`
}

/** Returns a function that names, by its date, the full backup of a backup's chain. A full backup has `sequence` 0. */
const createFullBackupNamer = (backups: readonly BackupListRow[]): ((backup: BackupListRow) => string) => {
  const dateByChain = new Map(backups.filter(({ sequence }) => sequence === 0).map(({ chain, date }) => [chain, date]))
  return ({ chain, sequence }) => {
    if (sequence === null) return '-'
    if (sequence === 0) return 'this one'
    const date = dateByChain.get(chain) ?? null
    return date === null ? 'not found' : formatShortDate(date)
  }
}

/**
 * Returns the table of `backups`, which are the shown ones of `all`. A narrow terminal gets no columns for type and
 * date, because the name has both.
 */
export const formatBackupList = (
  backups: readonly BackupListRow[],
  now: Instant,
  columns: number,
  all = backups,
): readonly string[] => {
  const nameFullBackup = createFullBackupNamer(all)
  const wide = columns >= 110
  const rows = backups.map((backup) => {
    const { name, type, status, date, bytes } = backup
    const typeAndDate = wide ? [type ?? '?', formatUtcTime(date ?? '?')] : []
    return [
      name,
      ...typeAndDate,
      formatBackupStatus(status),
      formatBackupAge(date, now),
      nameFullBackup(backup),
      bytes === null ? '?' : formatBytes(bytes),
    ]
  })
  return formatTable([['NAME', ...(wide ? ['TYPE', 'DATE'] : []), 'STATUS', 'AGE', 'FULL (UTC)', 'SIZE'], ...rows])
}

/**
 * Returns the note on a transaction that was open during the backup. Its records are not a gap, because the next backup
 * will have them.
 */
export const formatOpenTransactionNote = ({
  topic,
  partition,
  from,
  transactionalId,
  producerId,
}: BlockingTransaction): string => {
  const owner = transactionalId ?? (producerId === null ? null : `producer ${producerId}`)
  const transaction = `an open transaction${owner === null ? '' : ` of ${owner}`}`
  return `${topic}-${partition}: ${transaction} is left out from offset ${from} on; the next backup will have it`
}

const OFFSET_MODE_TEXTS = {
  preserved: 'preserved in every partition',
  mapped: 'translated: the records have new offsets, and kdr has translated the committed offsets of the groups',
} as const

const formatNotRestoredCount = ({ status, notRestored }: Pick<RestoreReport, 'status' | 'notRestored'>): string => {
  if (notRestored.length > 0) return String(notRestored.length)
  if (status === 'empty') return 'not checked: there was no topic to restore'
  return status === 'complete'
    ? 'nothing: the restore is complete'
    : 'some records or offsets: the steps above name them'
}

/** Returns the summary of a restore: what was restored, and what is missing. */
export const formatRestoreReport = (
  { name, what: part, status, topics, records, expiring = 0, offsets, groups, notRestored }: Spelt<RestoreReport>,
  layout: AdviceLayout,
): readonly string[] => [
  '',
  `Restored from ${name}${status === 'complete' ? '' : `, ${formatBackupStatus(status)}`}`,
  ...formatLabelledValues(
    [
      [
        'holds',
        `${plural(topics, 'topic')}, ${formatThousands(records - expiring)} records, offsets of ${plural(groups, 'group')}`,
      ],
      [
        'offsets',
        part === 'metadata'
          ? 'not changed: a restore of metadata loads no records'
          : OFFSET_MODE_TEXTS[offsets] +
            (offsets === 'preserved' && status !== 'incomplete' ? ': consumers continue where they were' : ''),
      ],
      ['not restored', formatNotRestoredCount({ status, notRestored })],
    ],
    layout,
  ),
  ...notRestored.flatMap(({ what, why }) => wrapText(`${what}: ${why}`, layout, '  - ', '    ')),
]

/** Counts the saved resources by kind, as in `1 Kafka, 2 KafkaNodePools`. */
export const formatDeploymentObjects = ({ objects }: DeploymentSummary): string =>
  Object.entries(objects)
    .map(([kind, count]) => plural(count, kind))
    .join(', ') || 'none'

/** Returns the lines that say which Kubernetes resources a backup could not save. */
export const formatDeploymentLacks = (summary: DeploymentSummary | null | undefined, columns: number) =>
  (summary?.lacks ?? []).flatMap((lack) => wrapText(`NOT IN THIS BACKUP: ${lack}`, columns, '', '  '))
