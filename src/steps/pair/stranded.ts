// The first part of a failback. It finds the stranded records, and saves them as an archive before anything else
// happens to either cluster. A later task replays them.
//
// A failback moves the clients from the standby (the `source`) to the primary (the `target`). So `incoming` is the
// reverse mirror, which copies to the primary, and `outgoing` is the forward mirror, which copies to the standby.
//
// `now` is a survey of the primary. `getPairRecord(now)` is the state that the failover has stored on both clusters. A
// task's `resolve` returns the task's data as `{ target: … }`, which has nothing to do with the target cluster.
import { createHash } from 'node:crypto'
import { requireKeyOfStore } from '../../backup/create/require-key.ts'
import { maxOffset } from '../../backup/format/offsets.ts'
import { scanBackupStore } from '../../backup/read/catalog.ts'
import { verifyArchiveFiles } from '../../backup/read/verify-file.ts'
import { compact, pick, sumBy, unique } from '../../collections.ts'
import { type Decision, decide, type Guard, perform, type Task } from '../../engine/task.ts'
import { onCode } from '../../errors.ts'
import { buildRefusal, joinTruncated } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { findEndOffset } from '../../judgement/guards/pair.ts'
import {
  explainUnreadSide,
  getPair,
  getPairRecord,
  hasSwitched,
  listGroupsOf,
  listGrowingTopics,
  listPairTopics,
} from '../../judgement/pair.ts'
import { advise, kdrNext } from '../../model/advice.ts'
import { isUnknownBecause, valueOrSafeChoice } from '../../model/known.ts'
import { formatMoveCommand } from '../../model/pair/move-command.ts'
import type { ReturnedPartition, StrandedFindings } from '../../model/pair/pair.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { createSharedSignal, mapConcurrently } from '../../ports/async.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { readSourceOffsets } from '../../survey/mirror/mirror-topics.ts'
import { findStranded, type StrandedRecords } from '../../survey/mirror/stranded.ts'
import { toMirrorLink } from '../../survey/pair/observe-pair.ts'
import { hours, plural, seconds } from '../../units.ts'
import { surveyUntil } from '../polling.ts'
import { saveCopy } from '../restore/replace-topic.ts'
import { isMoveProjected, PAIR_ASPECTS, type PairMove, projectRecord, resolveOnPair, SHORT_BUDGET } from './context.ts'
import {
  adviseOnOpenTransaction,
  doAllHang,
  listUnstablePartitions,
  TRANSACTION_END_TIMEOUT_MS,
} from './transactions.ts'

/** The highest offset in Kafka. To leave a partition out of an archive, kdr starts to read it there. */
const MAX_OFFSET = 2n ** 63n - 1n
const NO_STRANDED_FINDINGS: StrandedFindings = { partitions: [], exact: true, readTwice: [], copiedAfterCut: [] }

/** Records that only the old primary has. */
export type UnmirroredRecords = Pick<StrandedFindings, 'partitions' | 'exact'>

export const listStrandedPartitions = ({ partitions }: UnmirroredRecords) => partitions.filter(({ count }) => count > 0)
export const countStranded = ({ partitions }: UnmirroredRecords): number => sumBy(partitions, ({ count }) => count)

/**
 * The primary may have lost records that the standby still has. This returns the standby's offset from which to copy
 * such a partition back.
 *
 * kdr takes the timestamp of the primary's newest record, and finds the first record of that time or later on the
 * standby. If that does not work, it returns 0, so that the whole partition is copied back.
 */
const findCopyBackStart = async (
  { incoming: { source: standby, target: primary } }: PairMove,
  row: StrandedRecords,
  signal: AbortSignal,
) => {
  // If the partition has stranded records, its newest record may be one of them. The standby lacks that record, so its
  // timestamp does not show where the loss begins.
  if (row.count > 0 || row.end === 0n) return 0n
  const [newest] = await primary.ports.kafka.offsets({ kind: 'latest-time' }, [row], signal)
  if ((newest?.timestamp ?? 0) <= 0) return 0n
  const [first] = await standby.ports.kafka.offsets({ kind: 'since', time: newest?.timestamp ?? 0 }, [row], signal)
  // Kafka answers -1 if no record is that new.
  return maxOffset(first === undefined ? 0n : valueOrSafeChoice(first.offset, 0n), 0n)
}

/**
 * Counts, for each group, the stranded records that it has read on the old primary and would get again from a replay.
 * `records` counts up to the group's committed offsets. The group may have read further without a commit, so `atMost`
 * counts all stranded records in its topics.
 */
const countReadTwice = (now: Survey, partitions: readonly ReturnedPartition[]): StrandedFindings['readTwice'] =>
  [...listGroupsOf(now)].flatMap(([group, { offsets }]) => {
    const countRead = ({ count, ranges, ...at }: ReturnedPartition) =>
      Math.min(count, Math.max(0, Number((offsets.get(at)?.offset ?? 0n) - (ranges[0]?.from ?? 0n))))
    const topics = new Set([...offsets].map(([{ topic }]) => topic))
    const atMost = sumBy(partitions, ({ topic, count }) => (topics.has(topic) ? count : 0))
    return atMost === 0 ? [] : [{ group, records: sumBy(partitions, countRead), atMost }]
  })

/**
 * Describes why the old primary's logs may still change: growing topics, and open transactions. A transaction that was
 * open at the failure ends only after its timeout, and may turn out to be committed. One that hangs never ends.
 */
const listWritesUnderWay = async (world: ReadWorld, now: Survey): Promise<readonly string[]> => {
  const growing = listGrowingTopics(now, 'target', listPairTopics(now)).map((topic) => `${topic} is not quiet yet`)
  if (!now.contents.known) return [...growing, now.contents.why]
  const open = await listUnstablePartitions(world, now)
  const mayEnd = open.length > 0 && !doAllHang(await world.survey(['transactions']), open)
  return [...growing, ...(mayEnd ? open.map(({ text }) => text) : [])]
}

/**
 * Returns the partitions in which the forward mirror ran again after the failover, and copied stranded records to the
 * standby. The mirror stores how far it has copied, and kdr compares that with the offsets that it noted at the
 * failover (the `cut`).
 */
const listCopiedAfterCut = async (
  { outgoing: forwardMirror }: PairMove,
  now: Survey,
  rows: readonly StrandedRecords[],
  signal: AbortSignal,
) => {
  const mirrorOffsets = await readSourceOffsets(forwardMirror.target.ports, getPair(now).outgoing.route, signal)
  // Some set-ups never show these offsets. But a missed answer must not hide records that a replay would double.
  if (!mirrorOffsets.known)
    return isUnknownBecause(mirrorOffsets, 'timeout')
      ? { unknown: `the mirror's offsets could not be read: ${mirrorOffsets.why}` }
      : []
  const copiedByNow = new PartitionMap(mirrorOffsets.value.map((row) => [row, row.offset]))
  const copiedAtCut = new PartitionMap(getPairRecord(now).cut.map((row) => [row, row.copied]))
  const hasCopiedStranded = (row: StrandedRecords) => {
    const offset = copiedByNow.get(row) ?? -1n
    return row.ranges.some(({ from }) => from <= offset) && offset > (copiedAtCut.get(row) ?? -1n)
  }
  return rows.filter(hasCopiedStranded).map(formatPartition)
}

export const describeCopiedAfterCut = ({ copiedAfterCut }: StrandedFindings): string | false =>
  copiedAfterCut.length > 0 &&
  `the forward mirror has run again after the failover: records of ${joinTruncated(copiedAfterCut)} are DOUBLED, ` +
    'and groups read more again than kdr forecasts'

const describeStrandedFindings = (findings: StrandedFindings): string => {
  const rows = listStrandedPartitions(findings)
  const withLostRecords = findings.partitions.filter(({ lacksFrom }) => lacksFrom !== null).map(formatPartition)
  return compact([
    rows.length === 0
      ? 'no record is stranded'
      : `${findings.exact ? '' : 'at most '}${plural(countStranded(findings), 'stranded record')} in ${joinTruncated(rows.map(formatPartition))}`,
    withLostRecords.length > 0 &&
      `records from before the failover are gone from ${joinTruncated(withLostRecords)}, and are copied back too`,
    describeCopiedAfterCut(findings),
  ]).join('; ')
}

/** Builds the task that waits until the old primary's logs are stable, and then finds its stranded records. */
export const findStrandedRecords = (move: PairMove): Decision<StrandedFindings> =>
  decide<StrandedFindings>({
    id: 'find-stranded',
    title: `Find the records that never reached ${move.incoming.source.cluster}`,
    why: 'Their producers got an acknowledgement, but no consumer on the standby has seen them.',
    budget: { expected: seconds(10), deadline: hours(2) },
    resolve: resolveOnPair<StrandedFindings>(async (initial, world) => {
      const { seeded, stranded, cut } = getPairRecord(initial)
      // Once the reverse mirror has its start offsets (`seeded`), it may have written to the primary, and a new search
      // would be wrong. Use the earlier findings from the pair's record instead.
      if (seeded || hasSwitched(initial))
        return {
          target:
            stranded === null
              ? NO_STRANDED_FINDINGS
              : pick(stranded, ['partitions', 'exact', 'readTwice', 'copiedAfterCut']),
        }

      const isQuiet = async (each: Survey) => {
        const writes = await listWritesUnderWay(world, each)
        if (writes.length > 0) world.reportProgress({ detail: `waiting: ${joinTruncated(writes, 3)}` })
        return writes.length === 0
      }

      const now = await surveyUntil(world, isQuiet, { aspects: PAIR_ASPECTS, timeout: TRANSACTION_END_TIMEOUT_MS })
      if (!now.contents.known) return { unknown: now.contents.why }
      const unread = explainUnreadSide(now, 'source', 'topics') ?? explainUnreadSide(now, 'target', 'groups')
      if (unread !== null) return { unknown: unread }
      const [unstable] = await listUnstablePartitions(world, now)
      // `kdr runs resume` finds a run without changes only while it is the latest, and a repair would be a later run.
      const goOn = formatMoveCommand('failback', getPair(now).settings.name)
      if (unstable !== undefined) return { unknown: unstable.text, hint: adviseOnOpenTransaction(now, goOn) }

      const signal = createSharedSignal(world.clock.deadline(hours(2)))
      // The `cut` says where things stood at the failover: `end` is the standby's end offset, and `copied` is the last
      // offset of the primary that the mirror had copied.
      const query = {
        cut: cut.map(({ topic, partition, end }) => ({ topic, partition, offset: end })),
        sourceOffsets: cut.flatMap(({ topic, partition, copied }) =>
          copied === null ? [] : [{ topic, partition, offset: copied }],
        ),
      }
      const mirroredTopics = new Set(listPairTopics(now))
      const rows = await findStranded(toMirrorLink(move.outgoing, getPair(now).outgoing), query, signal)
      const mirroredRows = rows.filter(({ topic }) => mirroredTopics.has(topic))
      const partitions = await mapConcurrently(mirroredRows, 8, async (row) => ({
        ...pick(row, ['topic', 'partition', 'end', 'ranges', 'count']),
        // The search follows the forward mirror, so the "source" in `sourceLostRecords` is the primary.
        lacksFrom: row.sourceLostRecords ? await findCopyBackStart(move, row, signal) : null,
      }))
      const copiedAfterCut = await listCopiedAfterCut(move, now, mirroredRows, signal)
      if ('unknown' in copiedAfterCut) return copiedAfterCut

      return {
        target: {
          partitions,
          exact: mirroredRows.every(({ exact }) => exact),
          readTwice: countReadTwice(now, partitions),
          copiedAfterCut,
        },
      }
    }),
    summary: describeStrandedFindings,
  })

/**
 * Returns the safety check that refuses if the old primary got records after the search for stranded ones. The archive
 * does not have those records.
 */
export const noNewStrandedGuard = (found: Decision<StrandedFindings>): Guard<unknown> =>
  defineGuard({
    name: 'stranded-saved',
    needs: ['contents'],
    check: (now) => {
      const grown = found.value().partitions.filter((row) => (findEndOffset(now, row) ?? 0n) > row.end)
      if (grown.length === 0) return null
      const because = `${getPair(now).to.cluster} has got records since kdr looked for stranded ones`
      return buildRefusal(
        'stranded-saved',
        because,
        grown.map(formatPartition),
        'stop their producers, then start a new run',
      )
    },
  })

/**
 * Returns the chain id of the archive, which is the id by which a store groups related backups. It depends only on the
 * cluster and the stranded offsets, so that a later run finds the same archive.
 */
const nameChain = (now: Survey, findings: UnmirroredRecords): string => {
  const rows = listStrandedPartitions(findings).map(
    (row) => `${formatPartition(row)} ${row.ranges[0]?.from} ${row.end}`,
  )
  return createHash('sha256')
    .update([valueOrSafeChoice(now.clusterId, ''), ...rows].join())
    .digest('hex')
    .slice(0, 16)
}

/** Finds the newest complete archive of this chain and verifies it. Returns its location, or null if there is none. */
const findVerifiedArchive = async (move: PairMove, world: ReadWorld, chain: string, records: number) => {
  const opened = await move.openStranded(false).catch(onCode(null, 'no-such-store'))
  if (opened === null) return null
  const { store, keyring } = opened
  const signal = world.clock.deadline(hours(2))
  const listing = await scanBackupStore(store, signal).catch(onCode(null, 'no-such-store'))
  const archive = listing?.backups.findLast((one) => one.chain.id === chain && one.records >= records)
  if (archive === undefined) return null
  const problems = await verifyArchiveFiles(store, archive.name, keyring, () => {}, signal)
  return problems.length === 0 ? `${store.location}/${archive.name}` : null
}

export interface SavedStranded {
  readonly records: number
  /** The archive's store and name, or null if there is nothing to save or this is a dry run. */
  readonly archive: string | null
}

/**
 * Returns the minimum number of records that the archive must have. If the count of stranded records is not exact, it
 * may include offsets without a record, so the minimum is 1.
 */
const countRequiredRecords = (findings: UnmirroredRecords): number => (findings.exact ? countStranded(findings) : 1)

interface ArchiveSpec {
  /** The suffix of the ids of both tasks. */
  readonly id: string
  /** What the messages call one of these records, such as `stranded record`. */
  readonly noun: string
  /** The earlier task that has found the records. */
  readonly found: Pick<Decision<UnmirroredRecords>, 'value'>
  /** Whether an earlier run has already saved the records, and has stored the archive's name on the clusters. */
  readonly isRecorded?: (now: Survey) => boolean
}

/** The archive's folder lies in the primary's store. So it must not be plain if the backups there are encrypted. */
const requireKeyOfBackups = async ({ openBackups }: PairMove, { backup }: WriteWorld, signal: AbortSignal) => {
  if (openBackups === null) return
  const { store, saveOptions } = await openBackups()
  await requireKeyOfStore(await saveOptions(), { store, backup }, signal)
}

/** Builds the task that saves the records in an archive, unless a verified archive already has them. */
const saveRecords = (move: PairMove, { id, noun, found, isRecorded }: ArchiveSpec): Task =>
  perform<{ readonly chain: string }>({
    id: `save-${id}`,
    title: `Save the ${noun}s as an archive`,
    why: 'The old primary has their only copy, and its retention goes on deleting.',
    effect: 'probe',
    guards: [],
    budget: { expected: seconds(10), deadline: hours(24) },
    resolve: resolveOnPair(async (now, world) => {
      if (countStranded(found.value()) === 0 || isRecorded?.(now)) return { nothing: 'there is nothing left to save' }
      const chain = nameChain(now, found.value())
      const archive = await findVerifiedArchive(move, world, chain, countRequiredRecords(found.value()))
      return archive === null ? { target: { chain } } : { nothing: `they are saved as ${archive}` }
    }),
    preview: () => `save ${plural(countStranded(found.value()), 'record')} of ${move.incoming.target.cluster}`,
    act: async (world, { chain }, signal) => {
      await requireKeyOfBackups(move, world, signal).catch(onCode(null, 'no-such-store'))
      const rows = listStrandedPartitions(found.value())
      const starts = new PartitionMap(rows.map((row) => [row, row.ranges[0]?.from ?? 0n]))
      const topics = unique(rows.map(({ topic }) => topic))
      const selection = { topics, chainId: chain, startAt: (at: TopicPartition) => starts.get(at) ?? MAX_OFFSET }
      const { name, gaps } = await saveCopy(world, () => move.openStranded(true), selection, signal)
      if (gaps.length > 0) throw new Error(`${name} lacks records of ${joinTruncated(gaps.map(formatPartition))}`)
      return name
    },
    expect: (now) => projectRecord(now, {}),
    summary: (name) => `saved as ${name}`,
  })

/** Builds the task that reads the archive back, and refuses to go on if it is damaged or incomplete. */
const verifyArchive = (move: PairMove, { id, noun, found, isRecorded }: ArchiveSpec): Decision<SavedStranded> =>
  decide<SavedStranded>({
    id: `verify-${id}`,
    title: 'Read the archive back',
    why: 'kdr goes on only with an archive that has passed its checksums.',
    budget: { ...SHORT_BUDGET, deadline: hours(2) },
    resolve: resolveOnPair<SavedStranded>(async (now, world) => {
      const records = countStranded(found.value())
      if (isRecorded?.(now)) return { target: { records, archive: getPairRecord(now).stranded?.archive ?? null } }
      if (records === 0) return { target: { records, archive: null } }
      const archive = await findVerifiedArchive(
        move,
        world,
        nameChain(now, found.value()),
        countRequiredRecords(found.value()),
      )
      // A dry run (`isMoveProjected`) has saved nothing, so a missing archive is no error there.
      if (archive !== null || isMoveProjected(now)) return { target: { records, archive } }
      return {
        blocked: `the archive of the ${noun}s is damaged or incomplete`,
        hint: advise`${kdrNext('runs', 'resume')} saves them again`,
      }
    }),
    summary: ({ records, archive }) =>
      archive === null ? 'there is no archive' : `${archive} has ${plural(records, noun)}`,
  })

/**
 * Returns a task that saves these records, and a task that verifies the archive. The archive has each affected
 * partition of the old primary from the first of these records to its end.
 */
export const archiveRecords = (move: PairMove, spec: ArchiveSpec) => ({
  save: saveRecords(move, spec),
  verified: verifyArchive(move, spec),
})
