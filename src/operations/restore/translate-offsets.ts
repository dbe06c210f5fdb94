// Translates positions in the topics of before a restore into positions in the restored topics, as the restore has done
// for consumer groups. The run's journal says where each partition begins, and its backups which old offsets had records.

import { maxOffset, minOffset } from '../../backup/format/offsets.ts'
import { openRestoreChain } from '../../backup/open/restore-chain.ts'
import { type OpenedStore, openStoredTopic } from '../../backup/read/opened-store.ts'
import { withBorrowedBuffer } from '../../backup/read/read-entries.ts'
import {
  findSourceEnd,
  listStoredPartitions,
  readStoredSegment,
  type StoredPartition,
} from '../../backup/read/stored-partitions.ts'
import { type StoreWithLoads, withTopicLoads } from '../../backup/recover/topic-loads.ts'
import { countInChainBefore, translateGroupOffset } from '../../backup/restore/group-offsets.ts'
import type { ArchiveSource } from '../../backup/restore/options.ts'
import type { PartitionRestorePlan, RestorePlan } from '../../backup/restore/plan.ts'
import { type RestoreRun, readRestoreRun } from '../../backup/restore/restore-run.ts'
import type { RecoveryRecipe } from '../../backup/store/load-origin.ts'
import { joinTruncated, unique } from '../../collections.ts'
import type { JournalLine } from '../../engine/journal.ts'
import { decodeJournalValue } from '../../engine/journal-values.ts'
import { hasCode, KdrError, usageError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import type { ConsumerPosition } from '../../model/formats/positions.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import { mapConcurrently } from '../../ports/async.ts'
import { hasSameArchives } from '../../steps/restore/context.ts'
import type { Instant } from '../../units.ts'

/** A restore with the partitions that it has loaded completely. */
export interface FinishedLoad extends RestoreRun {
  readonly partitions: readonly PartitionRestorePlan[]
  /** The topics in which a rebuild has appended the records of clients. */
  readonly appended: ReadonlySet<string>
}

const LOADED_STATES: readonly string[] = ['loaded', 'verified', 'open']

/** Returns null if the run is no restore. */
export const readFinishedLoad = (lines: readonly JournalLine[]): FinishedLoad | null => {
  const restore = readRestoreRun(lines)
  if (restore === null) return null
  // A rebuild plans a topic again when it replaces it, and the last plan counts.
  const replans = lines.flatMap((line) =>
    line.type === 'step.settled' && line.step === 'written-combine-records'
      ? (decodeJournalValue(line.target) as { readonly plan: RestorePlan }).plan.partitions
      : [],
  )
  const planned = restore.options.what === 'metadata' ? [] : [...(restore.plan?.partitions ?? []), ...replans]
  const partitions = [...new PartitionMap(planned.map((plan) => [plan, plan])).values()].filter(({ target }) =>
    LOADED_STATES.includes(restore.topics.get(target)?.state ?? ''),
  )
  return { ...restore, partitions, appended: new Set(replans.map(({ target }) => target)) }
}

export interface TranslatedPosition {
  readonly old: ConsumerPosition
  readonly new: ConsumerPosition
  /** Set if the old offset lies outside the restored records, so that the new one is that of their start or end. */
  readonly outside: 'before' | 'after' | null
}

interface TranslationSources {
  readonly archives: ArchiveSource
  readonly opened: OpenedStore
}

/** The old records of a topic. Those from an offset of `end` on were appended, and have no old offsets. */
interface OldRecords {
  readonly partitions: readonly StoredPartition[]
  readonly toTime: Instant | null
  readonly findEnd: (stored: StoredPartition) => bigint
  readonly replaced: ReplacedTopic | null
}

/**
 * The topic that --restore-purged has replaced by loading its former topic again (see purge-search.ts). Positions are
 * those in this topic, and not in the former one.
 */
interface ReplacedTopic {
  /** Its saved copy. */
  readonly saved: readonly StoredPartition[]
  /** By partition, the offset of its first loaded record, and the one that this record had in the former topic. */
  readonly starts: ReadonlyMap<number, { readonly own: bigint; readonly former: bigint }>
}

const lackingBackupsError = ({ store }: OpenedStore, run: string, topic: string): KdrError =>
  new KdrError(`${store.location} lacks the backups from which run ${run} has restored ${topic}`, {
    code: 'no-such-backup',
    exit: 'usage',
    hint: 'name the store of that run with --store. If a prune has deleted them, name a second copy of the store',
  })

const openReplacedTopic = async (
  store: StoreWithLoads,
  run: string,
  topic: string,
  { purged, appended: [part] }: RecoveryRecipe,
  signal: AbortSignal,
): Promise<ReplacedTopic | null> => {
  const load = purged !== null && part?.interrupted ? store.loads.find(({ id }) => id === part.id) : undefined
  if (load === undefined || part === undefined) return null
  const formers = (await store.tryOpenLoad(load.name, signal))?.sources.partitions
  const starts = load.logs.flatMap(([partition, own]) => {
    const former = formers?.[partition]?.first
    return former === undefined ? [] : [[partition, { own: BigInt(own), former }] as const]
  })
  if (starts.length < load.logs.length) throw lackingBackupsError(store, run, topic)
  return { saved: (await openStoredTopic(store, part.backup.name, topic, signal)).partitions, starts: new Map(starts) }
}

/**
 * The new topic has the loaded records of the replaced one without a hole, and ends with those that clients have
 * written. So a count from its start is exact for the first kind, and one from its end for the second. The other count
 * is never lower.
 */
const translateInReplaced = async (
  plan: PartitionRestorePlan,
  stored: StoredPartition,
  { saved, starts }: ReplacedTopic,
  offset: bigint,
  signal: AbortSignal,
): Promise<bigint> => {
  const [copy, start] = [saved[plan.partition], starts.get(plan.partition)]
  const unread = copy ? copy.records - (await countInChainBefore(copy, offset, null, signal)) : 0
  const fromEnd = plan.base + BigInt(plan.records - unread)
  if (start === undefined) return fromEnd
  const purged = BigInt(await countInChainBefore(stored, start.former, null, signal))
  return minOffset(fromEnd, plan.base + purged + maxOffset(0n, offset - start.own))
}

/** Returns the plan of each position. Throws a usage error if the run has not loaded one of the partitions. */
const findPlans = ({ run, partitions, topics }: FinishedLoad, positions: readonly ConsumerPosition[]) => {
  // A copy with a prefix goes by both names. The old name wins.
  const plans = new PartitionMap(
    (['target', 'topic'] as const).flatMap((name) =>
      partitions.map((plan) => [{ topic: plan[name], partition: plan.partition }, plan] as const),
    ),
  )
  const lacking = positions.filter((position) => plans.get(position) === undefined)
  if (lacking.length === 0) return positions.map((old) => ({ old, plan: plans.get(old) as PartitionRestorePlan }))

  const isLoaded = (topic: string) => plans.get({ topic, partition: 0 }) !== undefined
  const names = unique(lacking.map((at) => (isLoaded(at.topic) ? formatPartition(at) : at.topic)))
  const isUnfinished = names.some((name) => topics.has(name))
  throw usageError(
    `run ${run} has not ${isUnfinished ? 'finished loading' : 'restored'} ${joinTruncated(names)}`,
    advise`leave these out, or name the run that has restored them: ${kdr('runs', 'list')}`,
  )
}

/** Opens the chain of a restore. Returns null if the store no longer has it as the run read it. */
const openChainOfRun = async (
  { options, chosen, kind }: FinishedLoad,
  archives: ArchiveSource,
  signal: AbortSignal,
) => {
  if (kind === 'topic' || chosen === null) return null
  try {
    const open: Parameters<typeof openRestoreChain>[0] = (name, route, allowGaps) =>
      archives.open(name, () => {}, signal, route, allowGaps)
    const chain = await openRestoreChain(open, options, chosen.archives, signal)
    return hasSameArchives(chain, chosen.archives) ? chain : null
  } catch (error) {
    if (hasCode(error, 'no-such-backup', 'chain-broken')) return null
    throw error
  }
}

/** Combines the sources of a topic again, as the note of its load describes them. */
const repeatNotedLoad = async (
  load: FinishedLoad,
  opened: OpenedStore,
  topic: string,
  signal: AbortSignal,
): Promise<OldRecords> => {
  const store = await withTopicLoads(opened, topic, signal)
  const noted = store.loads.find(({ id }) => id === load.topics.get(topic)?.id)
  const repeated = noted && (await store.tryOpenLoad(noted.name, signal))
  if (!repeated) throw lackingBackupsError(opened, load.run, topic)
  const replaced = await openReplacedTopic(store, load.run, topic, repeated.recipe, signal)
  return { partitions: repeated.sources.partitions, toTime: null, findEnd: ({ end }) => end, replaced }
}

/** Returns a view of the partition in which positions that follow each other read their segment only once. */
const cacheLastSegment = (stored: StoredPartition): StoredPartition => {
  let last: { readonly at: number; readonly bytes: Buffer } | undefined
  const segments = Array.from(stored.segments, (each, at) => {
    const segment: typeof each.archive.segment = async (_row, _segment, signal) => {
      if (last?.at !== at)
        last = { at, bytes: await withBorrowedBuffer(readStoredSegment(each, signal), (bytes) => Buffer.from(bytes)) }
      return { bytes: last.bytes, release: () => {} }
    }
    return { ...each, archive: { ...each.archive, segment } }
  })
  return { ...stored, segments }
}

const PARALLEL_POSITIONS = 4

/** Returns the positions in their order. Throws the errors of the store. */
export const translatePositions = async (
  load: FinishedLoad,
  positions: readonly ConsumerPosition[],
  { archives, opened }: TranslationSources,
  signal: AbortSignal,
): Promise<readonly TranslatedPosition[]> => {
  const planned = findPlans(load, positions)
  const names = unique(planned.map(({ plan }) => plan.topic))
  const chain = await openChainOfRun(load, archives, signal)
  const inChain = Map.groupBy(listStoredPartitions(chain?.archives ?? [], names), ({ topic }) => topic)
  const sources = new Map<string, OldRecords>()
  for (const topic of names)
    sources.set(
      topic,
      chain === null
        ? await repeatNotedLoad(load, opened, topic, signal)
        : { partitions: inChain.get(topic) ?? [], toTime: load.options.toTime, findEnd: findSourceEnd, replaced: null },
    )

  const translated: TranslatedPosition[] = []
  const byPartition = Map.groupBy(
    planned.map((each, index) => ({ ...each, index })),
    ({ plan }) => plan,
  )
  await mapConcurrently([...byPartition], PARALLEL_POSITIONS, async ([plan, own]) => {
    const { partitions, toTime, findEnd, replaced } = sources.get(plan.topic) as OldRecords
    const found = partitions[plan.partition]
    if (found === undefined) throw new KdrError(`the backup lacks ${formatPartition(plan)}`, { code: 'no-such-backup' })
    const [stored, end] = [own.length > 1 ? cacheLastSegment(found) : found, findEnd(found)]
    // The plan also counts the appended records, so kdr has to count the old ones.
    const counted = load.appended.has(plan.target) ? { ...plan, how: 'mapped' as const } : plan
    for (const { old, index } of own.toSorted((one, other) => Number(one.old.offset - other.old.offset))) {
      if (replaced !== null) {
        const offset = await translateInReplaced(plan, stored, replaced, old.offset, signal)
        translated[index] = { old, new: { ...old, offset }, outside: null }
        continue
      }
      const position = { offset: String(minOffset(old.offset, end)), archivedIndex: null }
      const { offset } = await translateGroupOffset(counted, stored, null, position, toTime, signal)
      const outside = (old.offset > end && 'after') || (old.offset < stored.first && 'before') || null
      translated[index] = { old, new: { ...old, topic: plan.target, offset }, outside }
    }
  })
  return translated
}
