// Finds the backups of a topic that was deleted, recreated or written to by mistake. Topics of the same name with
// different ids are incarnations. They are the lives of src/backup/history, opened with their records.

import { compact } from '../../collections.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { Instant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { listClusterHistory } from '../history/predecessors.ts'
import { listTopicStates, type TopicState, type TopicStateReader, toTopicState } from '../history/topic-states.ts'
import { type ScanRequest, scanStoreFor } from '../read/catalog.ts'
import { isAbandonedCopy } from '../read/chain-ids.ts'
import { getOriginal, linkBackups } from '../read/links.ts'
import { type OpenedStore, readManifestOnce, readOnce } from '../read/opened-store.ts'
import { tryReadNotes } from '../store/reset-notes.ts'

/** Describes one incarnation from which a recovery takes records. */
export interface TopicPart {
  readonly id: string | null
  /** The backup that has this incarnation. null stands for the live topic, which the run saves first. */
  readonly backup: { readonly name: string; readonly at: Instant } | null
  /**
   * The latest time at which the topic may have been deleted. Records between its backup and this time may be lost. It
   * is null if the backup has all the records that are wanted.
   */
  readonly deletedBy: Instant | null
  /**
   * Whether an interrupted restore was loading this incarnation. If so, only its records that no earlier incarnation
   * has are new.
   */
  readonly interrupted: boolean
}

/** Returns the time in the name of a backup, at the end of that second. */
const parseNameDate = (name: string): string =>
  name.replace(/^.*?_(\d{4})(\d\d)(\d\d)_(\d\d)(\d\d)(\d\d).*$/, '$1-$2-$3T$4:$5:$6.999Z')

/** Lists the usable backups of a cluster and its former ids, oldest first, and the unusable ones with their reasons. */
export const listUsableBackups = async (
  store: BackupStoreReader,
  clusterId: string | null,
  signal: AbortSignal,
  around: ScanRequest['around'] = [],
) => {
  const listing = await scanStoreFor(store, { around }, signal)
  const unusable = new Map([
    ...listing.damaged.map(({ name, why }) => [name, why] as const),
    ...linkBackups(listing).broken,
  ])
  const history = listClusterHistory(listing.backups, clusterId, await tryReadNotes(store, signal))
  const clusterBackups = history.filter((backup) => !isAbandonedCopy(backup))
  const backups = clusterBackups.filter(({ name }) => !unusable.has(name))
  // A merged archive and the last backup in it restore the same moment, which is lost only if both are unusable.
  const usableMoments = new Set(backups.map((backup) => getOriginal(backup).name))
  const listed = new Set(listing.backups.map(({ name }) => name))

  // Backups with an invalid manifest file are listed as unusable too. They may be of any cluster, and their date comes
  // from their name.
  const lost = [
    ...clusterBackups.filter((backup) => !usableMoments.has(getOriginal(backup).name)),
    ...listing.damaged.filter(({ name }) => !listed.has(name)).map(({ name }) => ({ name, date: parseNameDate(name) })),
  ]
  return { listing, backups, unusable: lost.map(({ name, date }) => ({ name, date, why: unusable.get(name) ?? '' })) }
}

export const listUsableBackupsOnce = (
  opened: OpenedStore,
  clusterId: string | null,
  signal: AbortSignal,
  around: ScanRequest['around'] = [],
) =>
  readOnce(opened, `backups of ${clusterId} ${compact(around)}`, () =>
    listUsableBackups(opened.store, clusterId, signal, around),
  )

/** Creates a reader of the topics in backups, which reports each damaged backup once. It throws the other errors. */
export const createStateReader = (
  opened: OpenedStore,
  signal: AbortSignal,
  onDamage?: (backup: BackupManifest, why: string) => void,
): TopicStateReader => {
  const states = new Map<string, Promise<TopicState | null>>()
  const read = (backup: BackupManifest) =>
    readOnce(opened, `topics of ${backup.name}`, async () =>
      toTopicState(backup, await readManifestOnce(opened, backup.name, signal)),
    ).catch((error: unknown) => {
      if (!(error instanceof KdrError) || (error.exit !== 'corrupt' && error.code !== 'no-such-backup')) throw error
      onDamage?.(backup, errorMessage(error))
      return null
    })
  return (backup) => states.getOrInsertComputed(backup.name, () => read(backup))
}

/** The start of the key of a topic that has no id. */
export const NO_ID_PREFIX = '?'

/**
 * Returns the key of a topic in a backup, or undefined if the backup lacks it. The key is the topic id. On a Kafka
 * without topic ids, it is different for each backup.
 */
export const findTopicKey = (state: TopicState | null, topic: string): string | undefined => {
  const saved = state?.topics.get(topic)
  return saved && (saved.id ?? `${NO_ID_PREFIX}${state?.backup.name}`)
}

export interface StoredIncarnation {
  readonly key: string
  /** The last backup that has this incarnation. */
  readonly last: BackupManifest
}

/** Yields the incarnations of a topic, newest first, each with its last backup. */
export async function* listIncarnations(
  backups: readonly BackupManifest[],
  topic: string,
  read: TopicStateReader,
): AsyncGenerator<StoredIncarnation> {
  const yielded = new Set<string>()
  for await (const state of listTopicStates(backups, read, { topic })) {
    const key = findTopicKey(state, topic)
    if (key === undefined || yielded.has(key)) continue
    yielded.add(key)
    yield { key, last: state.backup }
  }
}
