// Prints one backup with its topics, for kdr backup show.
import type { BackupStatus, Manifest, PartitionBackup, Sidecar } from '../../../backup/format/manifest.ts'
import { formatBytes, plural } from '../../../units.ts'
import { some, table, wrap } from '../../output/text.ts'
import { countWords } from '../../output/transfer.ts'
import { factLines, gapsOf, gapWords, stampWords, statusWord, timeWords } from './output.ts'

interface TopicSum {
  readonly topic: string
  readonly partitions: number
  readonly records: number
  readonly bytes: number
  readonly minTimestamp: number
  readonly maxTimestamp: number
}

const earliest = (a: number, b: number): number => (a < 0 ? b : b < 0 ? a : Math.min(a, b))

export const topicSums = (partitions: readonly PartitionBackup[]): readonly TopicSum[] => {
  const sums = new Map<string, TopicSum>()
  for (const { topic, records, bytes, minTimestamp, maxTimestamp } of partitions) {
    const sum = sums.get(topic)
    sums.set(topic, {
      topic,
      partitions: (sum?.partitions ?? 0) + 1,
      records: (sum?.records ?? 0) + records,
      bytes: (sum?.bytes ?? 0) + bytes,
      minTimestamp: earliest(sum?.minTimestamp ?? -1, minTimestamp),
      maxTimestamp: Math.max(sum?.maxTimestamp ?? -1, maxTimestamp),
    })
  }
  return [...sums.values()]
}

export interface Shown {
  readonly manifest: Manifest
  readonly sidecar: Sidecar
  readonly where: string
  /** The names of the chain's backups up to this one, the full backup first. */
  readonly links: readonly string[]
  readonly status: BackupStatus
  /** What it lacks, also an earlier backup that a restore needs. */
  readonly incomplete: readonly string[]
  /** What an archive of the old script lacks; null for a backup of kdr. */
  readonly lossy: string | null
  /**
   * For each topic, which records Kafka would delete right after a restore; null if the topic settings are encrypted and kdr has
   * no key.
   */
  readonly expires: ReadonlyMap<string, 'all' | 'part'> | null
}

const EXPIRES = { all: 'all at once', part: 'its older part', none: '-' } as const

const sum = (rows: readonly PartitionBackup[], pick: (row: PartitionBackup) => number): number => rows.reduce((total, row) => total + pick(row), 0)

export const showLines = ({ manifest, sidecar, where, links, status, incomplete, lossy, expires }: Shown, columns: number): readonly string[] => {
  const { partitions } = manifest
  const stamps = topicSums(partitions)
  const from = stamps.reduce((least, row) => earliest(least, row.minTimestamp), -1)
  const encryption =
    manifest.encryption === null
      ? 'no'
      : `${manifest.encryption.scheme}, for ${manifest.encryption.recipients.map((one) => (one === 'passphrase' ? 'a passphrase' : one)).join(', ')}`
  const facts: (readonly [string, string])[] = [
    ['store', `${where}, ${plural(sidecar.parts.length, 'part')}, ${formatBytes(sidecar.bytes)}`],
    ['taken', `${timeWords(manifest.backup_date)} from cluster ${manifest.cluster_id ?? 'without an id'}, by kdr ${manifest.kdr_version}`],
    ['chain', links.join(' + ')],
    [
      'holds',
      `${plural(manifest.topics_count, 'topic')}, ${plural(partitions.length, 'partition')}, ${countWords(sum(partitions, (row) => row.records))} records, ${formatBytes(manifest.backup_size_bytes)} of batches`,
    ],
    ['records of', `${stampWords(from)} to ${stampWords(sidecar.max_timestamp)}`],
    ['groups', manifest.consumer_groups_count === 0 ? 'none in this backup' : some(manifest.consumer_groups)],
    ['encrypted', encryption],
  ]
  if (manifest.left_out.length > 0) facts.push(['left out', some(manifest.left_out.map(({ topic, why }) => `${topic} (${why})`))])
  const rows = stamps.map(({ topic, partitions: count, records, bytes, maxTimestamp }) => [
    topic,
    String(count),
    countWords(records),
    formatBytes(bytes),
    stampWords(maxTimestamp).slice(0, 16),
    ...(expires === null ? [] : [EXPIRES[expires.get(topic) ?? 'none']]),
  ])
  const gaps = gapsOf(partitions)
  return [
    `${manifest.name}: ${manifest.backup_type}, ${statusWord(lossy === null ? status : 'lossy')}`,
    ...factLines(facts, columns),
    ...incomplete.flatMap((why) => wrap(lossy === null ? `INCOMPLETE: ${why}` : why, columns, '', '  ')),
    '',
    ...table([['TOPIC', 'PARTS', 'RECORDS', 'SIZE', 'LATEST', ...(expires === null ? [] : ['EXPIRES'])], ...rows]),
    ...(gaps.length === 0 ? [] : ['', 'Gaps:', ...gaps.flatMap((gap) => wrap(gapWords(gap), columns, '  ', '    '))]),
  ]
}
