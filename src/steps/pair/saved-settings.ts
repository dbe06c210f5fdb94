// Reads the topic settings, ACLs and consumer groups of a lost primary from its backups, so that a failover can give
// them to the standby. Each topic comes from the newest backup that has it.
//
// A backup is `whole` if it was made of all topics, and `partial` if it was made of only some. Either kind has the
// status `complete` if nothing went wrong while it was made.
import { findNewestWholeBackup } from '../../backup/choose/whole-cluster.ts'
import type { BackupManifest, TopicBackup } from '../../backup/format/manifest.ts'
import type { OpenedStore } from '../../backup/read/opened-store.ts'
import { openArchive } from '../../backup/read/read-archive.ts'
import { listExportedRecords } from '../../backup/read/saved-schemas.ts'
import { compact, joinTruncated, unique } from '../../collections.ts'
import { toKnown } from '../../model/known.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { KnownCommits } from '../../survey/mirror/positions.ts'
import { parseInstant } from '../../units.ts'

const PARALLEL_SETTINGS_ARCHIVES = 4

/**
 * Chooses the backups to read, newest first: the newest whole one, and the partial ones after it. Complete backups are
 * preferred, because the last backups of a dying cluster may lack parts. Those are in `later`: they still show the
 * topics and partitions that were added last.
 */
const chooseBackups = async ({ store }: OpenedStore, backups: readonly BackupManifest[], signal: AbortSignal) => {
  const complete = backups.filter(({ status }) => status === 'complete')
  const amongComplete = await findNewestWholeBackup(store, complete, signal)
  const amongAll =
    complete.length < backups.length ? await findNewestWholeBackup(store, backups, signal) : amongComplete
  const { whole, partial } = amongComplete.whole === null ? amongAll : amongComplete
  const chosen = unique(compact([...amongComplete.partial, ...partial, whole]))
  const later = compact([...amongAll.partial, amongAll.whole]).filter((backup) => !chosen.includes(backup))
  return { chosen, later, hasWhole: whole !== null }
}

/**
 * Returns the primary's settings, or null if no backup is usable. `backups` lists its backups, oldest first. In the
 * result, `origin` names the backups that were read, and `incomplete` says what they lack.
 */
export const readBackedUpSettings = async (
  opened: OpenedStore,
  backups: readonly BackupManifest[],
  signal: AbortSignal,
) => {
  const { chosen, later, hasWhole } = await chooseBackups(opened, backups, signal)
  const readMetadata = async (name: string) =>
    (await openArchive(opened.store, name, opened.keyring, signal)).metadata(signal)
  const archives = await mapConcurrently(chosen, PARALLEL_SETTINGS_ARCHIVES, async ({ name, date }) => ({
    name,
    at: parseInstant(date),
    metadata: await readMetadata(name),
  }))
  const [newest] = archives
  if (newest === undefined) return null

  const topics = new Map<string, TopicBackup>()
  const backupOf = new Map<string, string>()
  const groups: KnownCommits['groups'][number][] = []
  for (const { name, at, metadata } of archives) {
    for (const group of metadata.groups) {
      // Take a topic's committed offsets only from the newest backup that has the topic.
      const offsets = group.offsets.filter(({ topic }) => !topics.has(topic))
      groups.push({ ...group, at, offsets: offsets.map((row) => ({ ...row, offset: BigInt(row.offset) })) })
    }
    for (const topic of metadata.topics) if (!topics.has(topic.name)) backupOf.set(topic.name, name)
    for (const topic of [...metadata.topics, ...(metadata.excludedTopics ?? [])])
      if (!topics.has(topic.name)) topics.set(topic.name, topic)
  }

  const unread: string[] = []
  for (const { name } of later) {
    const metadata = await toKnown(readMetadata(name), name, signal)
    if (!metadata.known) {
      unread.push(`kdr could not look for newer topics in ${name}: ${metadata.why}`)
      continue
    }
    for (const topic of metadata.value.topics) {
      const earlier = topics.get(topic.name)
      if (topic.partitions <= (earlier?.partitions ?? 0)) continue
      topics.set(topic.name, { ...(earlier?.id === topic.id ? earlier : topic), partitions: topic.partitions })
      backupOf.set(topic.name, name)
    }
  }

  return {
    // Take the ACLs, quotas and users from the newest backup: even a backup of only some topics has all of them.
    metadata: { ...newest.metadata, topics: [...topics.values()] },
    // The committed offsets are only as recent as the oldest backup that was read.
    commits: { groups, at: Math.min(...archives.map(({ at }) => at)) },
    schemas: listExportedRecords((archives.find(({ metadata }) => metadata.schemas != null) ?? newest).metadata),
    backupOf,
    origin: joinTruncated(chosen.map(({ name, date }) => `${name} of ${date}`)),
    incomplete: compact([
      ...unread,
      ...chosen.map(({ name, status }) => status !== 'complete' && `${name} is incomplete`),
      !hasWhole && `no backup has every topic: kdr knows only the settings of ${joinTruncated([...topics.keys()])}`,
    ]),
  }
}
