// Fills the metadata that a backup could not read from the last earlier backup that has it, the lender. A cluster often
// degrades before it dies, so its last backups may have all records and lack only such parts.

import { unique } from '../../collections.ts'
import type { ArchiveManifest, BackupMetadata, TopicBackup } from '../format/manifest.ts'
import { toSchemaManifest } from '../format/schema-manifest.ts'
import { decodeMetadataLack, type MetadataLack, type MetadataPart } from '../format/stored-reasons.ts'
import type { BorrowedPart, RestoreArchive } from '../restore/options.ts'
import { joinGroups } from './view.ts'

export const listMetadataLacks = ({ manifest, mended }: Pick<RestoreArchive, 'manifest' | 'mended'>) =>
  (mended ?? manifest.incomplete).flatMap((why) => decodeMetadataLack(why) ?? [])

export const lacksOnlyMetadata = ({ incomplete }: Pick<ArchiveManifest, 'incomplete'>): boolean =>
  incomplete.length > 0 && incomplete.every((why) => decodeMetadataLack(why) !== null)

/** Returns the archive with only those reasons for being incomplete that concern its records. */
export const omitMetadataLacks = (archive: RestoreArchive): RestoreArchive => {
  const { manifest } = archive
  const incomplete = manifest.incomplete.filter((why) => decodeMetadataLack(why) === null)
  if (incomplete.length === manifest.incomplete.length) return archive
  return {
    ...archive,
    manifest: { ...manifest, incomplete, status: incomplete.length > 0 ? 'incomplete' : 'complete' },
  }
}

/** Returns a test for whether a backup has a part that another one lacks. Topic ids are not compared here. */
export const createLenderTest = (lender: Pick<RestoreArchive, 'manifest' | 'mended'>) => {
  const lacks = new Set(listMetadataLacks(lender).map(({ part, name }) => `${part} ${name ?? ''}`))
  const leftOut = new Set(lender.manifest.left_out.map(({ topic }) => topic))
  return ({ part, name = '' }: MetadataLack): boolean =>
    !lacks.has(`${part} ${name}`) && !lacks.has(`${part} `) && !(part === 'settings' && leftOut.has(name))
}

const borrowSettings = (own: BackupMetadata, lender: BackupMetadata) => {
  const lent = new Map([...lender.topics, ...(lender.excludedTopics ?? [])].map((topic) => [topic.name, topic]))
  const names: string[] = []
  const fill = (topic: TopicBackup): TopicBackup => {
    const same = lent.get(topic.name)
    if (topic.configs !== null || same?.id !== topic.id || same.configs === null) return topic
    names.push(topic.name)
    return { ...topic, configs: same.configs }
  }
  const metadata = {
    ...own,
    topics: own.topics.map(fill),
    ...(own.excludedTopics && { excludedTopics: own.excludedTopics.map(fill) }),
    // A backup learns the brokers' defaults from the topics whose settings it could read.
    inheritedSettings: { ...lender.inheritedSettings, ...own.inheritedSettings },
  }
  return { metadata: names.length === 0 ? own : metadata, names }
}

/** Returns `own` with one part of the lender. `names` limits it to these groups, unless it is empty. */
const borrowPart = (
  own: BackupMetadata,
  lender: BackupMetadata,
  part: Exclude<MetadataPart, 'settings'>,
  names: readonly string[],
): BackupMetadata => {
  if (part === 'inheritedSettings') return { ...own, [part]: { ...lender[part], ...own[part] } }
  if (part !== 'groups' && part !== 'shareGroups') return lender[part] == null ? own : { ...own, [part]: lender[part] }
  const lent = (lender[part] ?? []).filter(({ group }) => names.length === 0 || names.includes(group))
  const sources = [own, { ...lender, [part]: lent }].map((metadata) => ({ metadata, supplies: () => true }))
  return { ...own, [part]: joinGroups(sources, own.topics)[part] }
}

export interface CompletedMetadata {
  readonly metadata: BackupMetadata
  readonly borrowed: readonly BorrowedPart[]
}

/** Reads the metadata of an archive, with the missing parts from `earlier` archives, which has the oldest first. */
export const readCompletedMetadata = async (
  archive: RestoreArchive,
  earlier: readonly RestoreArchive[],
  signal: AbortSignal,
): Promise<CompletedMetadata> => {
  let metadata = await archive.metadata(signal)
  // An export has the schemas if either the registry or its topic has answered.
  let lacks = listMetadataLacks(archive).filter(
    ({ part }) => part !== 'schemas' || !toSchemaManifest(metadata.schemas)?.versions.length,
  )
  const borrowed: BorrowedPart[] = []
  const listNames = (all: readonly MetadataLack[], part: MetadataPart): readonly string[] => {
    const names = all.filter((lack) => lack.part === part).map(({ name }) => name)
    return names.includes(undefined) ? [] : unique(names as string[])
  }

  for (const lender of earlier.toReversed()) {
    if (lacks.length === 0) break
    const has = createLenderTest(lender)
    const { name, backup_date: date, topics, left_out: leftOut } = lender.manifest
    const known = new Set([...topics, ...leftOut.map(({ topic }) => topic)])
    const offered = lacks.filter((lack) => (lack.part === 'settings' ? known.has(lack.name ?? '') : has(lack)))
    for (const part of unique(offered.map((lack) => lack.part))) {
      const [lent, asked] = [await lender.metadata(signal), listNames(offered, part)]
      // A backup that was made without a registry says nothing about the schemas.
      if (part === 'schemas' && lent.schemas == null) continue
      const filled =
        part === 'settings'
          ? borrowSettings(metadata, lent)
          : { metadata: borrowPart(metadata, lent, part, asked), names: asked }
      if (part === 'settings' && filled.names.length === 0) continue
      const names = new Set(filled.names)
      metadata = filled.metadata
      lacks = lacks.filter((lack) => lack.part !== part || (names.size > 0 && !names.has(lack.name ?? '')))
      borrowed.push({ part, names: filled.names, from: { name, date } })
    }
  }
  const missing = unique(lacks.map(({ part }) => part))
  return {
    metadata,
    borrowed: [...borrowed, ...missing.map((part) => ({ part, names: listNames(lacks, part), from: null }))],
  }
}

const FOREVER_MS = '9223372036854775807'

/**
 * Postpones the compaction of these topics, and returns the names of those that are compacted. Their policy stays,
 * because Kafka Connect and other clients refuse to start without it.
 */
export const postponeCompaction = (metadata: BackupMetadata, names: ReadonlySet<string>) => {
  const postponed: string[] = []
  const topics = metadata.topics.map((topic) => {
    if (!names.has(topic.name) || topic.internal || topic.configs === null) return topic
    const effective = { ...metadata.inheritedSettings, ...topic.configs }
    if (!effective['cleanup.policy']?.includes('compact')) return topic
    postponed.push(topic.name)
    // Kafka refuses a minimum above the maximum.
    const hasMaximum = (effective['max.compaction.lag.ms'] ?? FOREVER_MS) !== FOREVER_MS
    const lags = { 'min.compaction.lag.ms': FOREVER_MS, ...(hasMaximum && { 'max.compaction.lag.ms': FOREVER_MS }) }
    return { ...topic, configs: { ...topic.configs, ...lags } }
  })
  return { metadata: { ...metadata, topics }, postponed }
}
