// Prints backups as text and tables in 80 columns, and as JSON for scripts (docs/json.md).
import { type BackupStatus, backupStatus, type OpenTransaction, type PartitionBackup, type Sidecar } from '../../../backup/format/manifest.ts'
import type { RestoreReport } from '../../../backup/restore/options.ts'
import { type Plain, plain } from '../../../model/evidence.ts'
import { formatBytes, formatInstant, type Instant, parseInstant, plural } from '../../../units.ts'
import { table, wrap } from '../../output/text.ts'
import { countWords } from '../../output/transfer.ts'

/** A row of a listing: kdr's own backups and those of the old script. */
export interface Listed {
  readonly name: string
  /** null if unknown. */
  readonly type: 'full' | 'incremental' | null
  /**
   * `corrupt`: the listing already shows the damage. `lossy`: text of the old script, which cannot restore the original records.
   */
  readonly status: BackupStatus | 'lossy' | 'corrupt'
  readonly date: string | null
  /** null if the backup belongs to no chain. */
  readonly chain: string | null
  readonly sequence: number | null
  readonly parent: string | null
  readonly bytes: number | null
  readonly topics: number | null
  readonly records: number | null
  readonly encrypted: boolean | null
}

/** `chained`: the store has every earlier backup that a restore of this one needs. */
export const listedOf = (sidecar: Sidecar, chained = true): Listed => ({
  name: sidecar.name,
  type: sidecar.type,
  status: chained ? backupStatus(sidecar) : 'incomplete',
  date: sidecar.date,
  chain: sidecar.chain.id,
  sequence: sidecar.chain.sequence,
  parent: sidecar.chain.parent?.name ?? null,
  bytes: sidecar.bytes,
  topics: sidecar.topics,
  records: sidecar.records,
  encrypted: sidecar.encrypted,
})

/** The row of a damaged backup, without any of its own data: kdr cannot trust it. */
export const damagedOf = ({ name }: { readonly name: string }): Listed => ({
  name,
  type: null,
  status: 'corrupt',
  date: null,
  chain: null,
  sequence: null,
  parent: null,
  bytes: null,
  topics: null,
  records: null,
  encrypted: null,
})

const STATUS: Readonly<Record<Plain<Listed['status']>, string>> = {
  complete: 'complete',
  empty: 'EMPTY',
  incomplete: 'INCOMPLETE',
  lossy: 'LOSSY',
  corrupt: 'CORRUPT',
}

export const statusWord = (status: Listed['status']): string => STATUS[plain(status)]

const MINUTE = 60_000
const HOUR = 60 * MINUTE
const DAY = 24 * HOUR

/** `12 min`, `7 h`, `33 d`. */
export const ageWords = (date: string | null, now: Instant): string => {
  const age = date === null ? Number.NaN : now - parseInstant(date)
  if (Number.isNaN(age)) return '?'
  if (age < HOUR) return `${Math.max(0, Math.floor(age / MINUTE))} min`
  return age < 2 * DAY ? `${Math.floor(age / HOUR)} h` : `${Math.floor(age / DAY)} d`
}

/** `2026-11-23 03:15:00Z` */
export const timeWords = (date: string | null): string => (date === null ? '?' : date.replace('T', ' ').replace(/\.\d+/, ''))
export const stampWords = (at: number): string => (at < 0 ? '-' : timeWords(formatInstant(at)))

/** Shortens chain ids as far as they stay different in this listing. */
const shortChains = (backups: readonly Listed[]): ((id: string | null) => string) => {
  const ids = [...new Set(backups.flatMap(({ chain }) => (chain === null ? [] : [chain])))]
  let length = 4
  while (length < 40 && new Set(ids.map((id) => id.slice(0, length))).size < ids.length) length += 1
  return (id) => (id === null ? '-' : id.slice(0, length))
}

/** Oldest first. A narrow terminal gets no columns for type and time: the name has both. */
export const listLines = (backups: readonly Listed[], now: Instant, columns: number): readonly string[] => {
  const short = shortChains(backups)
  const wide = columns >= 110
  const rows = backups.map(({ name, type, status, date, chain, sequence, bytes }) => {
    const link = sequence === null ? '-' : `${short(chain)}.${sequence}`
    return [name, ...(wide ? [type ?? '?', timeWords(date)] : []), statusWord(status), ageWords(date, now), link, bytes === null ? '?' : formatBytes(bytes)]
  })
  return table([['NAME', ...(wide ? ['TYPE', 'DATE'] : []), 'STATUS', 'AGE', 'CHAIN', 'SIZE'], ...rows])
}

export interface GapRow {
  readonly topic: string
  readonly partition: number
  readonly from: string
  readonly to: string
  readonly why: string
}

export const gapsOf = (partitions: readonly PartitionBackup[]): readonly GapRow[] =>
  partitions.flatMap(({ topic, partition, gaps }) => gaps.map((gap) => ({ topic, partition, ...gap })))

export const gapWords = ({ topic, partition, from, to, why }: GapRow): string =>
  from === to ? `${topic}-${partition} at offset ${from}: ${why}` : `${topic}-${partition} offsets ${from} to ${BigInt(to) - 1n}: ${why}`

/** Records of an open transaction are not a gap: the next backup has them. */
export const openWords = ({ topic, partition, from, to, transactionalId, producerId }: OpenTransaction): string => {
  const whose = transactionalId ?? (producerId === null ? null : `producer ${producerId}`)
  const transaction = `an open transaction${whose === null ? '' : ` of ${whose}`}`
  return `${topic}-${partition}: ${plural(Number(BigInt(to) - BigInt(from)), 'offset')} left out because of ${transaction}; the next backup will have them`
}

/** Prints facts, with their names in the first column. */
export const factLines = (facts: readonly (readonly [name: string, value: string])[], columns: number): readonly string[] => {
  const width = Math.max(...facts.map(([name]) => name.length)) + 2
  return facts.flatMap(([name, value]) => wrap(value, columns, `  ${name.padEnd(width)}`, ' '.repeat(width + 2)))
}

const OFFSETS = {
  preserved: 'preserved in every partition: consumers continue where they were',
  mapped: 'translated: the records have new offsets, and kdr has translated the committed offsets of the groups',
} as const

const notRestoredCount = ({ status, notRestored }: Pick<RestoreReport, 'status' | 'notRestored'>): string => {
  if (notRestored.length > 0) return String(notRestored.length)
  if (status === 'empty') return 'not checked: there was no topic to restore'
  return status === 'complete' ? 'nothing: the restore is complete' : 'some records or offsets: the steps above name them'
}

/** The restored and the missing parts. */
export const restoreLines = ({ name, status, topics, records, offsets, groups, notRestored }: RestoreReport, columns: number): readonly string[] => [
  '',
  `Restored from ${name}${status === 'complete' ? '' : `, ${statusWord(status)}`}`,
  ...factLines(
    [
      ['holds', `${plural(topics, 'topic')}, ${countWords(records)} records, offsets of ${plural(groups, 'group')}`],
      ['offsets', OFFSETS[offsets]],
      ['not restored', notRestoredCount({ status, notRestored })],
    ],
    columns,
  ),
  ...notRestored.flatMap(({ what, why }) => wrap(`${what}: ${why}`, columns, '  - ', '    ')),
]
