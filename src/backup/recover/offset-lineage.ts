// Carries an old offset of a group over the recoveries of its topic. Each recovery gives the topic a new id, and the
// note of its load names the former id and the offsets that were kept. kdr follows these notes from the id in a backup
// or saved survey to the present one. Where a load has changed the offsets, kdr counts the records in its sources.
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { formatExactUtcTime } from '../../units.ts'
import { minOffset } from '../format/offsets.ts'
import type { OpenedStore } from '../read/opened-store.ts'
import { countInChainBefore } from '../restore/group-offsets.ts'
import { type ResetNote, readAllNotes } from '../store/reset-notes.ts'
import { listNotedLoads, type NotedLoad, type StoreWithLoads, withTopicLoads } from './topic-loads.ts'

interface OffsetInTopic {
  readonly topic: string
  readonly topicId: string
  readonly partition: number
  readonly offset: bigint
}

/**
 * The offset of the same record in the present topic. `lacksRecords` is set if a recovery has left out that record, so
 * that `offset` is a later one. `why` explains what kdr has done to the topic that makes the offset useless.
 */
type CarriedOffset = { readonly offset: bigint; readonly lacksRecords: boolean } | { readonly why: string }

const describeLoad = ({ at }: NotedLoad): string => `kdr recovered it at ${formatExactUtcTime(at)}`

const findKeptOffsets = ({ former }: NotedLoad, partition: number) => {
  const [, from, to] = former?.kept.find(([each]) => each === partition) ?? []
  return from === undefined || to === undefined ? null : { from: BigInt(from), to: BigInt(to) }
}

/** Lists the loads that have led to the topic with this id, newest first. */
const listAncestry = (loads: readonly NotedLoad[], id: string | null | undefined): readonly NotedLoad[] => {
  // A restore into the same topic has changed no id. A restore may also have two notes, and only one has `former`.
  const own = loads.filter((load) => load.id === id && load.former?.id !== id)
  const load = own.find(({ former }) => former !== undefined) ?? own[0]
  if (load === undefined) return []
  const others = loads.filter((each) => each.id !== id)
  return [load, ...listAncestry(others, load.former?.id)]
}

/** Explains why no path leads from a topic id to the end of this ancestry. Returns null if kdr had no part in that. */
const explainNoPath = (ancestry: readonly NotedLoad[], id: string): { readonly why: string } | null => {
  const appending = ancestry.find(({ recipe }) => recipe?.appended.some((part) => part.id === id))
  if (appending !== undefined)
    return { why: `${describeLoad(appending)}, and appended the records of that time at other offsets` }
  const oldest = ancestry.at(-1)
  return oldest === undefined || oldest.former !== undefined
    ? null
    : { why: `${describeLoad(oldest)}, but the note of that run does not say which offsets it kept` }
}

const createLoadLister = (store: BackupStoreReader, signal: AbortSignal) => {
  let notes: readonly ResetNote[] | undefined
  return async (topic: string) => {
    notes ??= await readAllNotes(store, signal)
    return listNotedLoads(notes, [], topic)
  }
}

/**
 * Returns a function that carries an offset into the topic with the id `presentId`. That function returns null if kdr
 * has not built the present topic from the old one, and throws the errors of the store.
 */
export const createOffsetCarrier = (opened: OpenedStore, signal: AbortSignal) => {
  const listLoads = createLoadLister(opened.store, signal)
  const stores = new Map<string, StoreWithLoads>()

  /** Carries an offset from the former topic of a load into the loaded one. */
  const carryOver = async (load: NotedLoad, { topic, partition, offset }: OffsetInTopic): Promise<CarriedOffset> => {
    const kept = findKeptOffsets(load, partition)
    const loadedFrom = load.logs.find(([each]) => each === partition)?.[1]
    // The records beyond the range are gone, so the first unread one is the one that follows the range now.
    if (kept !== null && offset >= kept.from) return { offset: minOffset(offset, kept.to), lacksRecords: false }
    // Loaded records before the range have moved up, to close a gap.
    if (kept !== null && (loadedFrom === undefined || loadedFrom >= kept.from))
      return { offset: kept.from, lacksRecords: true }

    const store = stores.get(topic) ?? (await withTopicLoads(opened, topic, signal))
    stores.set(topic, store)
    const sources = (await store.tryOpenLoad(load.name, signal))?.sources
    if (sources === undefined)
      return { why: `${describeLoad(load)} with other offsets, and the backups to translate them are gone or damaged` }
    const source = sources.partitions[partition]
    if (source === undefined) return { why: `${describeLoad(load)} with fewer partitions` }

    const before = await countInChainBefore(source, minOffset(offset, source.end), null, signal)
    return { offset: BigInt((loadedFrom ?? 0) + before), lacksRecords: !sources.isCompacted && offset < source.first }
  }

  return async (past: OffsetInTopic, presentId: string): Promise<CarriedOffset | null> => {
    const loads = await listLoads(past.topic)
    const ancestry = listAncestry(loads, presentId)
    const findPath = (id: string | null | undefined) =>
      ancestry.slice(0, ancestry.findIndex(({ former }) => former?.id === id) + 1).reverse()

    // A second recovery may have begun again with the sources of the first. The way then leads back to those.
    let { offset } = past
    let path = findPath(past.topicId)
    for (const load of path.length > 0 ? [] : listAncestry(loads, past.topicId)) {
      if (load.former?.id == null) break
      path = findPath(load.former.id)
      const kept = findKeptOffsets(load, past.partition)
      if (kept === null || offset < kept.from)
        return path.length > 0 ? { why: `${describeLoad(path[0] as NotedLoad)} with other offsets` } : null
      offset = minOffset(offset, kept.to)
      if (path.length > 0) break
    }
    if (path.length === 0) return explainNoPath(ancestry, past.topicId)

    let lacksRecords = false
    for (const load of path) {
      const carried = await carryOver(load, { ...past, offset })
      if ('why' in carried) return carried
      offset = carried.offset
      lacksRecords ||= carried.lacksRecords
    }
    return { offset, lacksRecords }
  }
}
