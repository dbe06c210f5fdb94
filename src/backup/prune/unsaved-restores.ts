// Finds the restores whose records no later backup has yet. Until one has, the cluster and the old backups are the only
// two copies, so such a restore releases nothing to the prune. A backup counts only if it has the restored topic
// itself: a later topic of the same name is no copy of it. All functions are pure.

import { type Instant, parseInstant } from '../../units.ts'
import { selectStateBackups } from '../history/cluster-states.ts'
import { listRestoreSources } from '../history/noted-losses.ts'
import { listNotedReturns, type NotedReturn, type RestoredTopic } from '../history/noted-returns.ts'
import { isSavedCopy } from '../read/chain-ids.ts'
import { countLoadedRecords } from '../recover/topic-loads.ts'
import type { ResetNote } from '../store/reset-notes.ts'
import { groupIntoChains, type InventoriedBackup, type TopicCoverage } from './inventory.ts'

/** A topic in the last backup of a chain that has all its records. */
interface CompleteCopy extends Pick<TopicCoverage, 'topic' | 'id'> {
  readonly cluster: string | null
  readonly at: Instant
}

/** Maps each name to the complete copies of the topics that had it. */
const mapCompleteCopies = (backups: readonly InventoriedBackup[]): ReadonlyMap<string, readonly CompleteCopy[]> => {
  const regular = groupIntoChains(backups).chains.filter(({ full }) => !isSavedCopy(full))
  const complete = regular.flatMap(({ full, copies }) =>
    [...copies.values()].flatMap((points): CompleteCopy | [] => {
      const point = points.find(({ coverage }) => coverage.missing.size === 0)
      return point ? { topic: point.coverage.topic, id: point.coverage.id, cluster: full.cluster_id, at: point.at } : []
    }),
  )
  return Map.groupBy(complete, ({ topic }) => topic)
}

const isSameTopic = ({ name, id }: RestoredTopic, copy: Pick<TopicCoverage, 'topic' | 'id'>): boolean =>
  copy.topic === name && (id === null || copy.id === id)

export interface UnsavedRestore {
  readonly note: ResetNote
  /** When the records were back. */
  readonly at: Instant
  /**
   * Set if no backup will ever have these topics, because a later complete one lacks them: they are deleted, recreated
   * or excluded. With null, the next backup may still save the restore.
   */
  readonly abandoned: readonly string[] | null
}

export const findUnsavedRestores = (
  inventory: readonly InventoriedBackup[],
  notes: readonly ResetNote[],
): readonly UnsavedRestore[] => {
  const restores = listNotedReturns(notes)
  if (restores.length === 0) return []
  const copies = mapCompleteCopies(inventory)
  const backups = inventory.map(({ backupManifest }) => backupManifest)
  const readable = new Map(
    inventory.flatMap((one) => (one.broken === null ? [[one.backupManifest, one] as const] : [])),
  )
  const complete = selectStateBackups([...readable.keys()]).filter(({ status }) => status === 'complete')

  /** Whether a later load has taken at least as many records of this topic from the same backups. It holds them now. */
  const isLoadedAgain = ({ note, repeats }: NotedReturn, topic: RestoredTopic): boolean =>
    restores.some(({ note: other, topics }) => {
      const again = other.at > note.at ? topics.find(({ name }) => name === topic.name) : undefined
      if (again === undefined || repeats.includes(other)) return again !== undefined
      if (other.clusterId !== note.clusterId || !topic.logs || countLoadedRecords(again) < countLoadedRecords(topic))
        return false
      const sources = listRestoreSources(other, backups)
      return listRestoreSources(note, backups).every((name) => sources.includes(name))
    })

  return restores.flatMap((restore): UnsavedRestore | [] => {
    const { note, topics, clusters } = restore
    const at = note.restoredAt ?? note.at
    const isSaved = (topic: RestoredTopic) =>
      copies
        .get(topic.name)
        ?.some((copy) => isSameTopic(topic, copy) && clusters.includes(copy.cluster) && copy.at > at)
    const lacking = topics.filter((topic) => !isSaved(topic))
    if (topics.length > 0 && lacking.length === 0) return []

    const later = complete.findLast(({ cluster_id, date }) => clusters.includes(cluster_id) && parseInstant(date) > at)
    if (later === undefined) return { note, at, abandoned: null }
    const present = Map.groupBy(readable.get(later)?.topics.values() ?? [], ({ topic }) => topic)
    const isPresent = (topic: RestoredTopic) => present.get(topic.name)?.some((copy) => isSameTopic(topic, copy))
    if (lacking.some(isPresent)) return { note, at, abandoned: null }
    const abandoned = lacking.filter((topic) => !isLoadedAgain(restore, topic)).map(({ name }) => name)
    return abandoned.length === 0 ? [] : { note, at, abandoned }
  })
}

/**
 * Lists the topics that --forget-topic must name to give up this backup of abandoned restores. Each is the last topic
 * of its name that a backup had before the restore, so `*@former` matches only once a backup has a still later one.
 */
export const listAbandonedTopics = (
  inventory: readonly InventoriedBackup[],
  backup: string,
  restores: readonly UnsavedRestore[],
): readonly Pick<TopicCoverage, 'topic' | 'id'>[] => {
  const held = inventory.find(({ backupManifest }) => backupManifest.name === backup)
  const names = new Set(Array.from(held?.topics.values() ?? [], ({ topic }) => topic))
  return restores.flatMap(({ at, abandoned }) => {
    const wanted = new Set(abandoned?.filter((name) => names.has(name)))
    const earlier = inventory.filter(
      (one) =>
        one === held ||
        (one.backupManifest.cluster_id === held?.backupManifest.cluster_id &&
          parseInstant(one.backupManifest.date) <= at),
    )
    const found =
      wanted.size === 0
        ? []
        : earlier.flatMap(({ topics }) => [...topics.values()].filter(({ topic }) => wanted.has(topic)))
    return [...new Map(found.map(({ topic, id }) => [topic, { topic, id }])).values()]
  })
}
