// Finds the backups that have records which their cluster has lost. A later backup of the same topic is no copy of
// those records, so the prune keeps their chains until the operator gives the records up, or until a restore has
// brought them back and a newer backup has them.
import { compact, joinTruncated, unique } from '../../collections.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { isUserTopic, selectStateBackups } from '../history/cluster-states.ts'
import {
  isLeftByRestore,
  isOpenReset,
  listLossBackups,
  listNotedLosses,
  listRestoreSources,
  type NotedLoss,
} from '../history/noted-losses.ts'
import { getRestoredUntil, listSettlingNotes } from '../history/notes.ts'
import { findTruncatedTopics, listBackupsToCompare, selectUnnotedTruncations } from '../history/truncations.ts'
import { isSavedCopy } from '../read/chain-ids.ts'
import { linkBackups } from '../read/links.ts'
import { type ResetNote, readAllNotes } from '../store/reset-notes.ts'
import { groupIntoChains, type InventoriedBackup } from './inventory.ts'
import { findUnreturnedRecords } from './unreturned-records.ts'
import { findUnsavedRestores, listAbandonedTopics, type UnsavedRestore } from './unsaved-restores.ts'

/** A backup whose chain stays because of a loss. */
export interface LossHold {
  readonly backup: string
  readonly why: Message
  readonly isOpenReset: boolean
  /** The hold ends if --forget-topic names all these topics. With null, that flag does not end it. */
  readonly topics: readonly { readonly topic: string; readonly id: string | null }[] | null
  /**
   * The topics of an open loss, those that a loss may have hit too, and those that a restore has left for later. The
   * hold ends only if --forget-topic has their own names.
   */
  readonly deferred?: readonly string[]
}

const holdLostRecords = (backup: string, topics: LossHold['topics'], suspected: readonly string[] = []): LossHold => {
  const of = topics === null ? '' : ` of ${joinTruncated(topics.map(({ topic }) => topic))}`
  const wider = suspected.length === 0 ? '' : `, and perhaps of ${joinTruncated(suspected)}`
  return { backup, topics, isOpenReset: false, why: `it has records${of} that the cluster has lost${wider}` }
}

/** Lists the later restores into the same cluster that have used a backup from before this one. */
const listLaterRestores = (note: ResetNote, notes: readonly ResetNote[]): readonly ResetNote[] =>
  listSettlingNotes(notes, note.lastSeenAt).filter(({ restore, clusterId }) => restore && clusterId === note.clusterId)

const holdUnrestoredTopics = ({ note, backup }: NotedLoss, notes: readonly ResetNote[]): LossHold => {
  const later = listLaterRestores(note, notes)
  const deferred = (note.restore?.pending ?? []).filter((topic) =>
    later.every(({ restore }) => restore?.pending.includes(topic)),
  )
  const why = `it has records of ${joinTruncated([...(note.lacking ?? []), ...deferred])} that a restore has not brought back`
  return { backup: backup.name, why, isOpenReset: false, topics: note.lacking ? null : [], deferred }
}

/** Lists the backups that a restore has left behind. If its search has failed, every newer backup may be one. */
const listNewerBackups = (note: ResetNote, backups: readonly BackupManifest[]) =>
  note.restore?.unsearched
    ? selectStateBackups(backups)
        .filter(({ cluster_id }) => cluster_id === note.formerClusterId)
        .map(({ name, date }) => ({ backup: name, at: parseInstant(date) }))
        .filter(({ at }) => at > getRestoredUntil(note) && at <= note.lastSeenAt)
    : compact([note.restore?.newer])

const holdNewerBackups = (
  note: ResetNote,
  notes: readonly ResetNote[],
  backups: readonly BackupManifest[],
): readonly LossHold[] => {
  const restoredUntil = Math.max(...listLaterRestores(note, notes).map(getRestoredUntil))
  const newer = listNewerBackups(note, backups).filter(({ at }) => at > restoredUntil)
  if (newer.length === 0) return []
  const { findStandIn } = linkBackups({ backups, damaged: [] })
  const why = `it ${note.restore?.unsearched ? 'may have' : 'has'} newer records than a restore has brought back`
  return newer.map(({ backup }) => ({
    backup: findStandIn(backup)?.name ?? backup,
    why,
    isOpenReset: false,
    topics: null,
  }))
}

type TruncatedTopics = Awaited<ReturnType<typeof findTruncatedTopics>>

/** Holds a loss that only the `next` backup shows. That one stays too, or the next prune would not see the loss. */
const holdWithEvidence = (backup: string, next: string, topics: LossHold['topics']): readonly LossHold[] => {
  const hold = holdLostRecords(backup, topics)
  return [hold, { ...hold, backup: next, why: `it shows that records of ${backup} were lost` }]
}

/** Holds the truncations between two backups that no note mentions, for example because an older kdr has made them. */
const holdUnnotedLosses = (truncated: TruncatedTopics, notes: readonly ResetNote[]): readonly LossHold[] => {
  const unnoted = selectUnnotedTruncations(truncated, notes).filter(({ topic }) => isUserTopic(topic))
  return [...Map.groupBy(unnoted, ({ last }) => last.name)].flatMap(([name, found]) => {
    const topics = found.map(({ topic, topicId }) => ({ topic, id: topicId }))
    return holdWithEvidence(name, found[0]?.next.name ?? name, topics)
  })
}

/** Holds a backup for as long as kdr cannot read the `next` one, which may be the only sign of a loss. */
const holdUncompared = (backup: string, next: string): LossHold => ({
  backup,
  why: `kdr cannot read ${next}, which would show whether the cluster has lost records of this chain`,
  isOpenReset: false,
  topics: null,
})

const holdBeforeUnreadable = (inventory: readonly InventoriedBackup[]): readonly LossHold[] => {
  const unreadable = new Set(inventory.flatMap(({ backupManifest, broken }) => (broken === null ? [] : backupManifest)))
  if (unreadable.size === 0) return []
  const backups = inventory.map(({ backupManifest }) => backupManifest)
  return [...Map.groupBy(backups, ({ cluster_id }) => cluster_id).values()]
    .flatMap((own) => listBackupsToCompare(own, Number.POSITIVE_INFINITY))
    .flatMap(({ last, next }) => (last && unreadable.has(next) ? holdUncompared(last.name, next.name) : []))
}

/** A cluster without backups here, such as one for a trial, has not taken the place of the old one. */
const hasBackups = ({ clusterId }: ResetNote, backups: readonly BackupManifest[]): boolean =>
  backups.some(({ cluster_id }) => cluster_id === clusterId)

/** Whether a loss has hit only topics that a later restore has left out, because a metrics reporter writes them. */
const isLossOfMetrics = (loss: ResetNote, notes: readonly ResetNote[]): boolean => {
  const { topics, suspected = [] } = loss.truncation ?? {}
  const reporterTopics = listLaterRestores(loss, notes).flatMap(({ restore }) => restore?.reporterTopics ?? [])
  const lost = [...(topics ?? []).map(({ name }) => name), ...suspected]
  return lost.length > 0 && lost.every((topic) => reporterTopics.includes(topic))
}

/** Lists the holds that these notes call for. `truncated` has, by cluster id, what the backups themselves show. */
const listHolds = (
  notes: readonly ResetNote[],
  backups: readonly BackupManifest[],
  truncated: ReadonlyMap<string | null, TruncatedTopics>,
): readonly LossHold[] => {
  const holds = listNotedLosses(notes, backups).flatMap((loss): LossHold | LossHold[] => {
    if (isLeftByRestore(loss.note)) return hasBackups(loss.note, backups) ? holdUnrestoredTopics(loss, notes) : []
    if (isLossOfMetrics(loss.note, notes)) return []
    const topics = loss.note.truncation?.topics.map(({ name, id }) => ({ topic: name, id })) ?? null
    const names = listLossBackups(loss, notes, backups)
    if (!isOpenReset(loss)) {
      const { suspected = [] } = loss.note.truncation ?? {}
      // A schedule's `*@former` gives up no loss of which the operator has not been told.
      const deferred = [...suspected, ...(loss.state === 'open' ? (topics ?? []).map(({ topic }) => topic) : [])]
      return names.map((name) => ({ ...holdLostRecords(name, topics, suspected), deferred }))
    }
    const why = advise`it has the data from before a reset that is still open; see ${kdr('diagnose')}`
    return names.map((backup) => ({ backup, why, isOpenReset: true, topics: null }))
  })
  holds.push(...notes.flatMap((note) => (hasBackups(note, backups) ? holdNewerBackups(note, notes, backups) : [])))
  for (const [id, found] of truncated) {
    const ownNotes = notes.filter(({ clusterId }) => clusterId === id)
    holds.push(...holdUnnotedLosses(found, ownNotes))
  }
  return holds
}

/**
 * A held chain may lack the very records that were lost, if its full backup could not read them. So the last earlier
 * chain with a complete copy of that topic stays for as long.
 */
const holdCompleteCopies = (
  inventory: readonly InventoriedBackup[],
  holds: readonly LossHold[],
): readonly LossHold[] => {
  const chains = holds.length === 0 ? [] : groupIntoChains(inventory).chains.filter(({ full }) => !isSavedCopy(full))
  return holds.flatMap((hold) => {
    const full = chains.find(({ backups }) => backups.some(({ name }) => name === hold.backup))?.full
    if (full === undefined) return []
    const earlier = chains.filter((chain) => parseInstant(chain.full.date) < parseInstant(full.date))
    const lost = hold.topics && new Set([...hold.topics.map(({ topic }) => topic), ...(hold.deferred ?? [])])
    const saved = inventory.find(({ backupManifest }) => backupManifest.name === full.name)?.topics ?? []
    return [...saved].flatMap(([key, { topic, missing }]): LossHold | [] => {
      const hasGap = [...missing.values()].some(({ ranges }) => ranges.some(([from, to]) => from < to))
      if (!hasGap || lost?.has(topic) === false) return []
      const whole = earlier.findLast(
        (chain) =>
          chain.full.cluster_id === full.cluster_id &&
          chain.copies.get(key)?.some(({ coverage }) => coverage.missing.size === 0),
      )
      const why = `it may have lost records of ${topic} that ${full.name} could not read`
      return whole === undefined ? [] : { ...hold, backup: whole.full.name, why, isOpenReset: false }
    })
  })
}

const holdRestoredRecords = (backup: string): LossHold => ({
  backup,
  why: 'its records are back in the cluster, but no newer complete backup has them yet',
  isOpenReset: false,
  topics: null,
})

const holdAbandonedRecords = (backup: string, topics: NonNullable<LossHold['topics']>): LossHold => ({
  backup,
  why: `it has restored records of ${joinTruncated(unique(topics.map(({ topic }) => topic)))}, and no newer complete backup has them yet`,
  isOpenReset: false,
  topics,
})

/** Lists the holds, those of open resets first. Throws the store's errors: an unread note may be such a reset. */
export const findLossHolds = async (
  store: BackupStoreReader,
  inventory: readonly InventoriedBackup[],
  signal: AbortSignal,
  readNotes?: readonly ResetNote[],
): Promise<readonly LossHold[]> => {
  const backups = inventory.map(({ backupManifest }) => backupManifest)
  const notes = readNotes ?? (await readAllNotes(store, signal))
  const truncated = new Map<string | null, TruncatedTopics>()
  for (const [id, own] of Map.groupBy(backups, ({ cluster_id }) => cluster_id))
    truncated.set(id, await findTruncatedTopics(store, own, Number.POSITIVE_INFINITY, signal))
  const unreturned = await findUnreturnedRecords(store, notes, backups, signal)
  const holds = [
    ...listHolds(notes, backups, truncated),
    ...unreturned.flatMap(({ backup, next, topics }) =>
      topics === null ? holdUncompared(backup, next) : holdWithEvidence(backup, next, topics),
    ),
  ].sort((a, b) => Number(b.isOpenReset) - Number(a.isOpenReset))

  // Until a backup follows a restore, its source stays, and so does every backup that would stay without it.
  const unsaved = findUnsavedRestores(inventory, notes)
  const isHeld = (name: string, among: readonly LossHold[]) => among.some(({ backup }) => backup === name)
  // --forget-topic ends some holds, but not the one after a restore.
  const lasting = holds.filter(({ topics }) => topics === null)
  const listSources = ({ note }: UnsavedRestore) =>
    note.closes === undefined && hasBackups(note, backups) ? listRestoreSources(note, backups) : []
  const listReleased = (restores: readonly UnsavedRestore[]): readonly string[] => {
    const saved = notes.filter((note) => restores.every((restore) => restore.note !== note))
    const without = restores.length === 0 ? [] : listHolds(saved, backups, truncated)
    return without.flatMap(({ backup }) => (isHeld(backup, holds) ? [] : backup))
  }
  const awaited = unsaved.filter(({ abandoned }) => abandoned === null)
  const restored = unique([
    ...awaited.flatMap(listSources).filter((name) => !isHeld(name, lasting)),
    ...listReleased(awaited),
  ])

  // If no backup will ever have a restored topic, those backups are its last copy, and stay until --forget-topic.
  const released = listReleased(unsaved)
  const lastCopies = unique([...unsaved.flatMap(listSources), ...released]).flatMap((backup) => {
    const restores = unsaved.filter((restore) => released.includes(backup) || listSources(restore).includes(backup))
    const topics = listAbandonedTopics(inventory, backup, restores)
    return topics.length === 0 ? [] : holdAbandonedRecords(backup, topics)
  })
  return [
    ...holds,
    ...holdCompleteCopies(inventory, holds),
    ...restored.map(holdRestoredRecords),
    ...lastCopies,
    ...holdBeforeUnreadable(inventory),
  ]
}
