// Gives `kdr recover topic` the partitions and settings of the topic that it brings back, by the same rules as a
// restore (see src/backup/moment). The saved copy of a living topic counts as the backup after the moment.
import { compact } from '../../collections.ts'
import { spellCommands } from '../../model/advice.ts'
import type { Instant } from '../../units.ts'
import { withSources } from '../choose/sources.ts'
import type { BackupMetadata, TopicBackup } from '../format/manifest.ts'
import { listMetadataLacks } from '../moment/borrow.ts'
import { describeSettingChanges, explainDoubt } from '../moment/describe.ts'
import { describeTopicsAtMoment, openLatestState } from '../moment/open.ts'
import { decideMoment, indexArchives } from '../moment/state.ts'
import { viewArchives } from '../moment/view.ts'
import type { OpenedStore, StoredTopic } from '../read/opened-store.ts'
import { openArchive } from '../read/read-archive.ts'
import { DEFAULT_RESTORE_OPTIONS, type RestoreArchive, type RestoreChain } from '../restore/options.ts'

export type Borrowing = Pick<RestoreChain, 'borrowed' | 'postponed' | 'unprovenSettings'>

export const joinBorrowings = (all: readonly Borrowing[]): Borrowing => ({
  borrowed: [
    ...new Map(all.flatMap(({ borrowed = [] }) => borrowed).map((one) => [JSON.stringify(one), one])).values(),
  ],
  postponed: all.flatMap(({ postponed = [] }) => postponed),
  unprovenSettings: new Set(all.flatMap(({ unprovenSettings = [] }) => [...unprovenSettings])),
})

export type CompletedTopic = StoredTopic & { readonly borrowing?: Borrowing }

/** Returns the topic with the settings and group offsets that its backup lacks, from earlier backups. */
export const completeStoredTopic = async (
  opened: OpenedStore,
  stored: StoredTopic,
  topic: string,
  signal: AbortSignal,
): Promise<CompletedTopic> => {
  if (listMetadataLacks(stored.archive).length === 0) return stored
  const { name } = stored.archive.manifest
  const named = { ...DEFAULT_RESTORE_OPTIONS, what: 'data', store: '', name, topics: [topic] } as const
  const { sources } = await withSources(opened, named, 0, signal)
  const lenders = await Promise.all(
    (sources?.lenders ?? []).map((one) => openArchive(opened.store, one, opened.keyring, signal)),
  )
  const { archives, ...borrowing } = await openLatestState(stored.chain, lenders, named, signal)
  const borrowed = (borrowing.borrowed ?? []).filter(({ part, from }) => from !== null || part === 'settings')
  const { metadata } = archives.at(-1) as RestoreArchive
  return { ...stored, archive: { ...stored.archive, metadata }, borrowing: { ...borrowing, borrowed } }
}

interface MomentRequest {
  /** The topic as its last copy has it. */
  readonly latest: TopicBackup
  readonly time: Instant
  readonly now: Instant
}

/** `base` is the last backup before the moment. `continuation` is the next copy, if there is one yet. */
export const describeTopicAtMoment = async (
  { latest, time, now }: MomentRequest,
  base: StoredTopic | null,
  continuation: StoredTopic | null,
  signal: AbortSignal,
) => {
  const isOneChain = continuation?.chain.some(({ manifest }) => manifest.name === base?.archive.manifest.name)
  const chains = compact([!isOneChain && base?.chain, continuation?.chain])
  const index = indexArchives(chains.flat())
  const counts = { activeCount: chains[0]?.length ?? 0, nextCount: chains[1]?.length ?? 0 }
  const [state] = decideMoment(index, counts, time, [latest.name]).topics
  if (state === undefined) return null

  const before = await base?.archive.metadata(signal)
  const next: BackupMetadata | undefined =
    (await continuation?.archive.metadata(signal)) ?? (before && { ...before, topics: [latest] })
  // Until the living topic is saved, kdr cannot see which of its partitions had records at that time.
  const partitions = continuation === null ? latest.partitions : state.partitions
  const topic = { ...state, topicId: latest.id, partitions, seenBy: 'both' } as const
  const views = await viewArchives(index, [state], signal)
  const { described, changes, inheritedSettings } = describeTopicsAtMoment([topic], [before, next], {
    views,
    time,
    now,
  })
  return {
    description: { ...(described[0] as TopicBackup), replicationFactor: latest.replicationFactor },
    inheritedSettings,
    purged: state.doubts.includes('purged')
      ? `records of ${latest.name} may be missing: ${explainDoubt('purged', '', '')}`
      : null,
    notes: compact([
      ...describeSettingChanges(changes).map(({ what, why }) => `not restored: ${what}: ${spellCommands(why)}`),
      partitions < latest.partitions &&
        `${latest.name} gets ${partitions} of its ${latest.partitions} partitions: the others had no record at that time`,
    ]),
  }
}
