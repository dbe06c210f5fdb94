// Words what a restore to a moment cannot prove, and the metadata that it takes from other backups. All functions are
// pure.
import { compact, joinTruncated, joinTruncatedBy, unique } from '../../collections.ts'
import { advise, kdr, type Message, shellLine } from '../../model/advice.ts'
import { describeAcl } from '../../model/contents.ts'
import { type Instant, parseInstant, plural } from '../../units.ts'
import type { BackupMetadata } from '../format/manifest.ts'
import { toSchemaManifest } from '../format/schema-manifest.ts'
import type { MetadataPart } from '../format/stored-reasons.ts'
import type { BorrowedPart, NotRestoredItem, RestoreChain, RestoreOptions } from '../restore/options.ts'
import { createTopicMatcher } from '../restore/select-topics.ts'
import type { CompletedMetadata } from './borrow.ts'
import type { SettingChange } from './settings.ts'
import type { ArchiveIndex, ClusterAtMoment, MomentDoubt, TopicAtMoment, UncertainChange } from './state.ts'

/** `before` and `next` name the two backups. */
export const explainDoubt = (doubt: MomentDoubt, before: string, next: string): string =>
  ({
    vanished: `${before} is their last backup, so no backup has what was written after it`,
    replaced: `the log was recreated or truncated between ${before} and ${next}, and kdr cannot tell when`,
    purged: 'Kafka deleted offsets before a backup read them, perhaps after --to-time',
    compacted: `Kafka compacted offsets before ${next} read them`,
    unread: 'an open transaction or an outage kept the backups from reading that far',
  })[doubt]

const describeUncertainChange = (
  change: UncertainChange,
  topics: readonly TopicAtMoment[],
  next: string,
): NotRestoredItem => {
  const names = joinTruncatedBy(topics, ({ topic }) => topic)
  const unknown = `kdr cannot tell whether that was before --to-time`
  if (change === 'trimmed')
    return {
      what: `a deletion of records in ${names}`,
      why: `${next} shows it first; ${unknown}, and keeps the records`,
    }
  if (change === 'grown') {
    const counts = joinTruncatedBy(topics, ({ topic, partitions }) => `${topic} gets ${partitions}`)
    return {
      what: `the exact number of partitions of ${names}`,
      why: `some were added before ${next}; ${unknown}: ${counts}`,
    }
  }
  return topics[0]?.existed
    ? { what: `the time of creation of ${names}`, why: `${unknown}, and creates these topics empty` }
    : {
        what: `${topics.length === 1 ? 'topic' : 'topics'} ${names}`,
        why: advise`new in ${next}, without a record up to --to-time; to create one:
          ${kdr('backup', 'restore', next, 'metadata', '--topic', topics[0]?.topic ?? 'NAME')}`,
      }
}

/** Returns one item for each change, with all topics that have it. */
export const describeSettingChanges = (
  changes: Iterable<readonly [string, readonly SettingChange[]]>,
): readonly NotRestoredItem[] => {
  const rows = [...changes].flatMap(([topic, own]) => own.map((change) => ({ topic, change })))
  return Array.from(Map.groupBy(rows, ({ change }) => JSON.stringify(change)).values(), (same) => {
    const { key, earlier, later, takesLater } = (same[0] as (typeof rows)[number]).change
    const [from, to] = [earlier ?? 'the default', later ?? 'the default']
    return {
      what: `the ${takesLater ? 'earlier' : 'later'} ${key} of ${joinTruncatedBy(same, ({ topic }) => topic)}`,
      why:
        `it changed from ${from} to ${to} between the backups around --to-time; ` +
        (takesLater ? `kdr takes ${to}, because ${from} would delete restored records` : `kdr takes ${from}`),
    }
  })
}

export const describeMoment = (
  { archives }: ArchiveIndex,
  { topics, ...sides }: ClusterAtMoment,
  changes: ReadonlyMap<string, readonly SettingChange[]>,
  { toTime, what, sources }: RestoreOptions & { readonly toTime: Instant },
): NonNullable<RestoreChain['moment']> => {
  const [before = '', next = ''] = [sides.before, sides.next].map((at) => archives[at]?.manifest.name)
  const lastDate = archives[Math.max(sides.before, sides.next)]?.manifest.backup_date ?? ''
  const differences = [
    ...describeSettingChanges(topics.map(({ topic }) => [topic, changes.get(topic) ?? []])),
    ...unique(topics.flatMap(({ uncertain }) => uncertain)).map((change) =>
      describeUncertainChange(
        change,
        topics.filter(({ uncertain }) => uncertain.includes(change)),
        next,
      ),
    ),
  ]
  if (what === 'metadata') return { missing: [], afterLastBackup: null, differences }

  const missing = unique(topics.flatMap(({ doubts }) => doubts)).map((doubt) => ({
    what: `possible records of ${joinTruncated(topics.flatMap(({ topic, doubts }) => (doubts.includes(doubt) ? topic : [])))}`,
    why: explainDoubt(doubt, before, next),
  }))
  const why = sources?.unusable
  return {
    missing: compact([why !== undefined && { what: `any topics that were deleted before ${next}`, why }, ...missing]),
    afterLastBackup:
      parseInstant(lastDate) >= toTime
        ? null
        : { what: `any records after ${lastDate}`, why: `${next || before} is older than --to-time` },
    differences,
  }
}

const PART_NAMES: Readonly<Record<MetadataPart, string>> = {
  settings: 'topic settings',
  inheritedSettings: 'topic defaults',
  acls: 'ACLs',
  quotas: 'quotas',
  scramUsers: 'SCRAM users',
  brokerSettings: 'broker settings',
  clientSettings: 'client settings',
  delegationTokens: 'delegation tokens',
  schemas: 'schemas',
  groups: 'group offsets',
  shareGroups: 'share group offsets',
}

export const describeParts = (
  parts: readonly { readonly part: MetadataPart; readonly names?: readonly string[] }[],
): string =>
  unique(
    parts.map(({ part, names = [] }) => PART_NAMES[part] + (names.length === 0 ? '' : ` (${joinTruncated(names, 3)})`)),
  ).join(', ')

/** Returns one sentence for each backup that supplies parts. */
export const describeBorrowedParts = (borrowed: readonly BorrowedPart[]): readonly string[] =>
  [...Map.groupBy(borrowed, ({ from }) => from?.name).values()].flatMap((same) => {
    const from = same[0]?.from
    return from ? `the ${describeParts(same)} are from the earlier backup ${from.name}, of ${from.date}` : []
  })

const ACCESS_PARTS = ['acls', 'quotas', 'scramUsers', 'schemas'] as const

const listAccess = (
  metadata: BackupMetadata,
  part: (typeof ACCESS_PARTS)[number],
  options: RestoreOptions,
): readonly string[] => {
  const [isWhole, matches] = [options.topics.length === 0, createTopicMatcher(options)]
  if (part === 'acls')
    return metadata.acls
      .filter((acl) => isWhole || (acl.resourceType === 'TOPIC' && matches(acl.resourceName)))
      .map(describeAcl)
  if (!isWhole) return []
  if (part === 'scramUsers') return metadata.scramUsers.map(({ user }) => user)
  if (part === 'schemas')
    return (toSchemaManifest(metadata.schemas)?.versions ?? []).flatMap(({ subject, version, deleted }) =>
      deleted ? [] : `${subject} ${version}`,
    )
  return metadata.quotas.flatMap(({ entity, values }) => {
    const owner = entity
      .map(({ type, name }) => `${type} ${name ?? '(default)'}`)
      .sort()
      .join(' with ')
    return Object.entries(values).map(([key, value]) => `${key}=${value} for ${owner}`)
  })
}

const adviseOnAccess = (part: (typeof ACCESS_PARTS)[number], backup: string, { topics }: RestoreOptions): Message => {
  if (part === 'scramUsers')
    return shellLine(
      "kafka-configs --alter --entity-type users --entity-name NAME --add-config 'SCRAM-SHA-512=[password=…]'",
    )
  if (part === 'schemas') return kdr('recover', 'schema-registry', '--backup', backup)
  const flags = topics.length === 0 ? ['--exclude-topic', '*'] : topics.flatMap((glob) => ['--topic', glob])
  return kdr('backup', 'restore', backup, 'metadata', ...flags)
}

/** Lists how the newest ACLs, quotas, users and schemas differ from those of the backups around the moment. */
export const describeAccessChanges = (
  sides: readonly (CompletedMetadata & { readonly name: string })[],
  newest: CompletedMetadata,
  options: RestoreOptions,
): readonly NotRestoredItem[] =>
  (options.what === 'data' || options.topicPrefix !== null ? [] : ACCESS_PARTS).flatMap((part) => {
    const present = listAccess(newest.metadata, part, options)
    const known = sides.filter(({ borrowed }) => !borrowed.some((one) => one.part === part && one.from === null))
    const seen = new Set(present)
    const removed = known.flatMap(({ metadata, name }) => {
      const gone = listAccess(metadata, part, options).filter((item) => !seen.has(item))
      for (const item of gone) seen.add(item)
      if (gone.length === 0) return []
      return {
        what: `${PART_NAMES[part]} that were removed or changed after ${name} (${joinTruncated(gone)})`,
        why: advise`kdr restores the newest; to bring these back: ${adviseOnAccess(part, name, options)}`,
      }
    })
    const old = new Set(known[0] === undefined ? present : listAccess(known[0].metadata, part, options))
    const added = present.filter((item) => !old.has(item))
    return compact([
      ...removed,
      added.length > 0 && {
        what: `the earlier list of ${PART_NAMES[part]}`,
        why: `kdr restores the newest, with ${plural(added.length, 'entry', 'entries')} that ${known[0]?.name} lacks: ${joinTruncated(added)}`,
      },
    ])
  })
