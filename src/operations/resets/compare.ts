// Compares a cluster with its earlier states in the backup store, and decides which of its losses are still open.

import { areContainerAddresses } from '../../backup/choose/candidates.ts'
import {
  type ClusterIds,
  type EarlierState,
  isUserTopic,
  listUserTopics,
  sharesTopic,
} from '../../backup/history/cluster-states.ts'
import { type FoundReset, findReset } from '../../backup/history/find-reset.ts'
import { isOpenReset, listLossBackups } from '../../backup/history/noted-losses.ts'
import { isTopicLoadAt } from '../../backup/history/notes.ts'
import type { BackupListing } from '../../backup/read/links.ts'
import { readManifestPair } from '../../backup/read/read-archive.ts'
import { countNewRecords } from '../../backup/resets/count-records.ts'
import { findTruncations, type Truncation, type TruncationSearch } from '../../backup/resets/find-truncations.ts'
import type { TopicLoad } from '../../backup/resets/loaded-topics.ts'
import { findMetadataLacks } from '../../backup/resets/metadata-lacks.ts'
import { isClusterRefilled, isLossCounted } from '../../backup/resets/remaining-loss.ts'
import { checkReturnedRecords, listBackedUpLogs, mapPresentTopics } from '../../backup/resets/returned-records.ts'
import { openChainEnd, openChainUnlessDamaged } from '../../backup/resets/shrunken-logs.ts'
import type { ClosingReason, ResetNote, ShrunkenTopic } from '../../backup/store/reset-notes.ts'
import { sumBy, unique } from '../../collections.ts'
import { countLostByPartition } from '../../engine/incident.ts'
import { isRunFinal } from '../../engine/run-state.ts'
import { errorMessage, onKdrError, unlessAborted } from '../../errors.ts'
import type { ClusterReset, SmallLoss } from '../../judgement/store-evidence.ts'
import { listKnownValues } from '../../model/known.ts'
import type { PairSettings } from '../../model/pair/pair.ts'
import { isRunOfScenario } from '../../model/run-id.ts'
import { isToolTopic } from '../../model/tool-topics.ts'
import { raceAbort } from '../../ports/async.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { RunStore } from '../../ports/run-store.ts'
import { readRunSummary } from '../../report/history.ts'
import { listWholeRestores } from '../../report/restore-records.ts'
import { readReporterTopics } from '../../survey/reporter-topics.ts'
import { type Instant, parseInstant } from '../../units.ts'
import type { DiagnosisPorts, StoreAccess } from '../ports.ts'
import type { World } from '../world.ts'

/** A cluster and its backup store, with what this machine knows about them. */
export interface ResetTarget extends Pick<TruncationSearch, 'uncompared'> {
  readonly world: World
  readonly access: StoreAccess
  readonly ports: DiagnosisPorts
  /** Aborts when the operator interrupts kdr. */
  readonly interrupt: AbortSignal
  /** What the restore that asks for this comparison has written. */
  readonly loaded?: TopicLoad
}

export interface ResetContext extends ResetTarget, Pick<TruncationSearch, 'table' | 'after'> {
  readonly store: BackupStoreReader
  readonly listing: BackupListing
  readonly present: ClusterIds & { readonly endpoints: readonly string[] }
  /** The topics that the brokers' reporters are set to write. kdr reads them only once it has found a loss. */
  readonly reporterTopics?: readonly string[]
  readonly signal: AbortSignal
}

const omitToolTopics = ({ reporterTopics }: ResetContext, topics: readonly string[]): readonly string[] =>
  topics.filter((topic) => !isToolTopic(topic, reporterTopics))

/**
 * Whether a broker is seen to run since before this time. A backup of that time with another id is then not its own.
 */
const hasBrokerSince = async ({ world, signal }: ResetContext, time: Instant): Promise<boolean> => {
  const nodes = await world.ports.platform.members(signal).catch(() => [])
  const brokers = nodes.filter(({ roles }) => roles.includes('broker'))
  return listKnownValues(brokers.map(({ startedAt }) => startedAt)).some((at) => at !== null && at < time)
}

/** Whether the cluster of this backup, which has another id, ran in this cluster's place. */
const isFormerCluster = async (context: ResetContext, last: EarlierState): Promise<boolean> => {
  const { endpoints, takenAt } = last
  const { world, store, listing, present, signal } = context
  const { settings } = world
  const own = [...present.endpoints, ...world.endpoints, ...settings.bootstrap]
  const hasOwnAddress = endpoints.some((address) => own.includes(address))
  // Two Kubernetes clusters may use the same names.
  if (context.ports.isStoreShared(world.name, context.access.where))
    return hasOwnAddress && !(await hasBrokerSince(context, takenAt))
  if (hasOwnAddress) return true
  const otherIds = new Set(listing.backups.map(({ cluster_id }) => cluster_id).filter((id) => id !== present.clusterId))
  if (otherIds.size > 1) return false

  // New hosts and a new managed cluster have new addresses too. Their clients create only the old topics again.
  const formerTopics = new Set(listUserTopics(last))
  const mayReplaceIt =
    !context.ports.stores.isNamed && listUserTopics(present).every((topic) => formerTopics.has(topic))
  if (mayReplaceIt && !(await hasBrokerSince(context, takenAt))) return true

  if (settings.platform.kind !== 'docker') return false
  const criteria = { isOnDocker: true, project: settings.platform.project }
  return areContainerAddresses({ store, criteria, signal }, endpoints)
}

/** Lists the finished restores that have loaded the present topics from a backup of `lastSeenAt` or earlier. */
const listRestoringRuns = (runs: RunStore, { world, present }: ResetContext, lastSeenAt: Instant) =>
  listWholeRestores(runs).filter(({ cluster, finishedAt, report }) => {
    const topics = report.partitions.map(({ topic, topicId }) => ({ name: topic, id: topicId }))
    // Without topic ids, only the name and the time tie a run to this cluster.
    const isIdentified = topics.every(({ id }) => id !== null) || (cluster === world.name && finishedAt > lastSeenAt)
    return (
      isIdentified && parseInstant(report.backedUpAt) <= lastSeenAt && sharesTopic({ clusterId: null, topics }, present)
    )
  })

/** Says when restores have ended this reset, and whether they have left records of its last backup behind. */
export const judgeRestoringRuns = async (context: ResetContext, { before, lastSeenAt }: FoundReset) => {
  const restores = listRestoringRuns((await context.ports.readRuns()).store, context, lastSeenAt)
  const isPartial = ({ report, options }: (typeof restores)[number]) =>
    Math.min(parseInstant(report.backedUpAt), options.toTime ?? before.takenAt) < before.takenAt ||
    (options.excludeTopics ?? []).length > 0 ||
    options.allowGaps === true
  if (restores.length === 0) return { isPartial: false, restoredAt: undefined }
  return { isPartial: restores.every(isPartial), restoredAt: Math.max(...restores.map(({ finishedAt }) => finishedAt)) }
}

/**
 * Whether a finished run has filled the present topics with the data from before the reset, later than `since`. That
 * ends the alarm, because the run has told the operator what it has left out. Alone, it releases no backup.
 */
const hasRestoringRun = (
  runs: RunStore,
  context: ResetContext,
  { lastSeenAt }: Pick<FoundReset, 'lastSeenAt'>,
  pair: PairSettings | null,
  since = 0,
): boolean => {
  const { world } = context
  const isRestored = listRestoringRuns(runs, context, lastSeenAt).some(({ finishedAt }) => finishedAt > since)
  const isFailback = (run: string): boolean => {
    const { started, finished } = readRunSummary(runs, run)
    return (
      started?.cluster === pair?.name &&
      finished !== null &&
      isRunFinal(finished) &&
      parseInstant(finished.at) > Math.max(lastSeenAt, since)
    )
  }
  return (
    isRestored ||
    (pair?.primary.cluster === world.name &&
      runs.list().some((run) => isRunOfScenario(run, 'failback') && isFailback(run)))
  )
}

/** Checks by topic whether the cluster has the users' records of this backup. Returns null if its chain is damaged. */
export const checkBackedUpTopics = async (context: ResetContext, backup: EarlierState) => {
  const { world, store, table, signal, reporterTopics } = context
  const chain = await openChainUnlessDamaged(store, backup, signal)
  const topics = chain
    .at(-1)
    ?.manifest.topics.filter((topic) => isUserTopic(topic) && !isToolTopic(topic, reporterTopics))
  if (topics === undefined) return null
  const backedUp = listBackedUpLogs(chain, topics)
  const logs = await checkReturnedRecords(world.ports.kafka, mapPresentTopics(table), backedUp, signal)
  return { logs, hasEveryTopic: topics.every((topic) => table.topic(topic) !== undefined) }
}

/** Returns what is left of a reset with new ids: all of it (`{}`), only metadata, or nothing (null). */
const findResetRemainder = async (
  context: ResetContext,
  found: FoundReset,
  pair: PairSettings | null,
): Promise<Pick<ClusterReset, 'lacks'> | null> => {
  const { world, access, store, present, signal } = context
  const { kind, name } = found.before
  if (listUserTopics(present).length === 0) return {}
  if (hasRestoringRun((await context.ports.openLocalState()).store, context, found, pair)) return null

  // This recognises a restore whose journal is on another machine.
  const hasRecords = async () => {
    const checked = await checkBackedUpTopics(context, found.before)
    return checked?.hasEveryTopic === true && isClusterRefilled([...checked.logs.values()])
  }
  const isFilled = kind === 'backup' && (await hasRecords().catch(onKdrError(signal, () => false)))
  const lacks =
    isFilled && (await findMetadataLacks(world.ports, { store, keyring: await access.loadKeyring() }, name, signal))
  if (lacks === null) return null
  if (hasRestoringRun((await context.ports.readRuns()).store, context, found, pair)) return null
  return lacks ? { lacks } : {}
}

/** Waits for a number that only the advice needs. A loss is reported even if kdr cannot count it. */
const tryCount = ({ signal, interrupt }: ResetContext, counting: Promise<number | null>): Promise<number | null> =>
  raceAbort(counting, signal).catch(unlessAborted(interrupt, () => null))

const countBackedUpRecords = async ({ store, signal }: ResetContext, backup: string, topics: readonly string[]) => {
  const chain = await openChainEnd(store, backup, signal)
  return sumBy(listBackedUpLogs(chain, topics), ({ records }) => records)
}

/** Counts the records that the users' topics would lose if this backup replaced them. */
const countRecordsSince = (context: ResetContext, backup: string, shrunken: readonly ShrunkenTopic[]) => {
  const { world, store, table, signal } = context
  // Without the size of the loss, kdr cannot tell at which offsets the newer records begin.
  if (shrunken.some(({ atLeast }) => atLeast !== undefined)) return null
  const counting = readManifestPair(store, backup, signal).then(({ manifest }) =>
    countNewRecords(
      world.ports.kafka,
      table,
      { ...manifest, topics: omitToolTopics(context, manifest.topics) },
      shrunken,
      signal,
    ),
  )
  return tryCount(context, counting)
}

const judgeNewIds = async (context: ResetContext, found: FoundReset): Promise<ClusterReset | null> => {
  const { present, signal } = context
  const pair = await context.ports.findPair(context.world.name)
  const { before } = found
  // The store has shown a reset. It stays open if kdr cannot find out whether it was undone.
  const remainder = await raceAbort(findResetRemainder(context, found, pair), signal).catch(
    unlessAborted(context.interrupt, () => ({})),
  )
  if (remainder === null) return null

  const isBackup = before.kind === 'backup'
  const topics = omitToolTopics(context, listUserTopics(before))
  return {
    source: `${isBackup ? 'backup' : 'the saved state'} ${before.name}`,
    name: before.name,
    backup: isBackup ? before.name : null,
    formerClusterId: before.clusterId === present.clusterId ? null : before.clusterId,
    topics: topics.length > 0 ? topics : listUserTopics(before),
    hasTopics: omitToolTopics(context, listUserTopics(present)).length > 0,
    isInPair: pair !== null,
    records: isBackup ? await tryCount(context, countBackedUpRecords(context, before.name, topics)) : null,
    newRecords: isBackup ? await countRecordsSince(context, before.name, []) : null,
    ...remainder,
  }
}

/** Whether a backup lies between the losses of two notes. Otherwise both notes may measure the same loss. */
const isEarlierLoss = (one: ResetNote, other: ResetNote): boolean =>
  one.lastSeenAt < other.lastSeenAt && one.at < other.at

/** Returns when a recovery can have counted this loss, and not an earlier or a later loss of the same logs. */
const findRecoveryPeriod = (loss: ResetNote, notes: readonly ResetNote[]) => {
  const { truncation, lastSeenAt, clusterId } = loss
  const partitions = new Map(truncation?.topics.map((topic) => [topic.name, topic.partitions]))
  const sharesLog = (topic: ShrunkenTopic) => topic.partitions.some((one) => partitions.get(topic.name)?.includes(one))
  const others = notes.filter((note) => note.clusterId === clusterId && note.truncation?.topics.some(sharesLog))
  return {
    since: lastSeenAt,
    begunAfter: Math.max(
      ...others.filter((note) => isEarlierLoss(note, loss)).map(({ at }) => Math.min(at, lastSeenAt)),
    ),
    begunBefore: Math.min(...others.filter((note) => isEarlierLoss(loss, note)).map((note) => note.lastSeenAt)),
  }
}

/** Returns why a truncation needs no report, or null if it needs one. */
const findClosingReason = async (
  context: ResetContext,
  { note, state, lacking, isInDoubt, isDisplaced }: Truncation,
  notes: readonly ResetNote[],
  pair: PairSettings | null,
): Promise<ClosingReason | null> => {
  const { world } = context
  if (lacking.length === 0 && !isInDoubt) return 'restored'
  if (state !== 'open') return null
  // A doubt alone raises no alarm, but the backup stays.
  if (isInDoubt || isDisplaced) return 'explained'
  const isExplained = (runs: RunStore): boolean => {
    if (hasRestoringRun(runs, context, note, pair, note.at)) return true
    const counted = countLostByPartition(runs, world.name, findRecoveryPeriod(note, notes))
    return lacking.every((topic) => isLossCounted(topic, counted))
  }
  if (isExplained((await context.ports.openLocalState()).store)) return 'explained'
  return isExplained((await context.ports.readRuns()).store) ? 'explained' : null
}

/** Whether more may be gone than kdr has counted for this loss. */
const mayExceedCount = ({ note, lacking }: Truncation): boolean =>
  note.truncation?.suspected !== undefined || lacking.some(({ atLeast }) => atLeast !== undefined)

/** Counts the most records that these topics can have lost, or else the fewest. Not every lost offset had a record. */
const countLostTopicRecords = (topics: readonly ShrunkenTopic[], isMinimum: boolean) => {
  if (!isMinimum) return { records: sumBy(topics, ({ lost, records }) => Math.min(lost, records?.had ?? lost)) }
  // Notes against different backups may count the same records, so only the largest loss of each topic is sure.
  const counts = Array.from(Map.groupBy(topics, ({ name }) => name).values(), (same) =>
    Math.max(...same.map(({ atLeast, records }) => atLeast ?? records?.gone ?? 0)),
  )
  // With 0, the metric of lost records would raise no alert.
  return { records: Math.max(1, sumBy(counts, Number)), isMinimum: true as const }
}

/** Describes the oldest of the open resets under the same ids. */
const toTruncationReset = async (
  context: ResetContext,
  [oldest, ...later]: readonly Truncation[],
  notes: readonly ResetNote[],
  isInPair: boolean,
): Promise<ClusterReset | null> => {
  if (oldest === undefined) return null
  const [{ name }, { lacking }] = [oldest.backup, oldest]
  const otherBackups = listLossBackups(oldest, notes, context.listing.backups).slice(1)
  return {
    source: `backup ${name}`,
    name,
    backup: name,
    ...(otherBackups.length > 0 && { otherBackups }),
    formerClusterId: null,
    topics: lacking.map((topic) => topic.name),
    hasTopics: true,
    isInPair,
    logs: lacking.every(({ isEmptied }) => isEmptied) ? 'emptied' : 'shortened',
    ...countLostTopicRecords(lacking, mayExceedCount(oldest) || later.length > 0),
    newRecords: await countRecordsSince(context, name, lacking),
  }
}

/** Whether another note against the same backup has found more of this topic. Among equals, the last one counts. */
const isMeasuredAgain = (open: readonly Truncation[], at: number, { name, lost }: ShrunkenTopic): boolean =>
  open.some(
    ({ note, lacking }, index) =>
      note.lastSeenAt === open[at]?.note.lastSeenAt &&
      lacking.some((one) => one.name === name && (one.lost > lost || (one.lost === lost && index > at))),
  )

/** Sums up the open losses that are no reset, without the topics that were deleted since. */
const toSmallLoss = async (
  context: ResetContext,
  open: readonly Truncation[],
  notes: readonly ResetNote[],
): Promise<SmallLoss | null> => {
  const exists = ({ name, id }: ShrunkenTopic) => context.table.topic(name)?.id === id
  const small = open.filter((loss) => !isOpenReset(loss) && loss.lacking.some(exists))
  const losses = small.map((loss) => ({
    backup: loss.backup.name,
    backups: listLossBackups(loss, notes, context.listing.backups),
    topics: loss.lacking.filter((topic) => exists(topic) && !isMeasuredAgain(open, open.indexOf(loss), topic)),
    suspected: loss.note.truncation?.suspected ?? [],
  }))
  const last = losses.findLast(({ topics }) => topics.length > 0)
  if (last === undefined) return null

  const topics = losses.flatMap((loss) => loss.topics)
  const names = unique(topics.map(({ name }) => name))
  const parts = [last, ...losses.toReversed()].flatMap((loss) => loss.backups.map((backup) => ({ ...loss, backup })))
  const sources = Array.from(
    Map.groupBy(parts, ({ backup }) => backup),
    ([backup, own]) => ({
      backup,
      topics: unique(own.flatMap((loss) => [...loss.topics.map(({ name }) => name), ...loss.suspected])),
    }),
  )
  return {
    backup: last.backup,
    sources: sources.filter((source) => source.topics.length > 0),
    topics: names,
    suspected: unique(losses.flatMap(({ suspected }) => suspected)).filter((name) => !names.includes(name)),
    ...countLostTopicRecords(topics, small.some(mayExceedCount)),
    newRecords: await countRecordsSince(context, last.backup, last.topics),
  }
}

/**
 * Compares the cluster with its earlier states. `reset` and `smallLoss` are the losses to report. `found` is a reset
 * with new ids that no note has settled, and `hasNewIds` says that it is still open.
 */
export const compareTopics = async (context: ResetContext, loadedAt?: Instant) => {
  const { world, store, listing, present, signal } = context
  const isFormer = world.kind === 'config' ? (last: EarlierState) => isFormerCluster(context, last) : null
  const request = { name: world.name, present, now: world.ports.clock.now(), isFormer }
  const search = await raceAbort(findReset(store, listing, request, signal), signal)
  const withReporters = async () => ({ ...context, reporterTopics: await readReporterTopics(world.ports, signal) })
  const withNewIds = search.found && (await judgeNewIds(await withReporters(), search.found))

  const cluster = { ports: world.ports, clusterId: present.clusterId }
  // A restore has just noted its load at `loadedAt`. It must still compare its topics with the backups before it.
  const earlier = search.notes.filter((note) => !isTopicLoadAt(note, loadedAt))
  const finding = findTruncations({ ...context, ...cluster, backups: listing.backups, notes: earlier })
  const { truncations: all, unread } = await raceAbort(finding, signal).catch((error: unknown) =>
    withNewIds === null ? Promise.reject(error) : { truncations: [], unread: errorMessage(error) },
  )
  const notes = [...search.notes, ...all.map(({ note }) => note)]
  const pair = all.length === 0 ? null : await context.ports.findPair(context.world.name)
  const truncations = await Promise.all(
    all.map(async (one) => ({ ...one, closing: await findClosingReason(context, one, notes, pair) })),
  )
  const unclosed = truncations.filter(({ state, closing }) => state === 'open' && closing === null)
  // A loss in a reporter's topic alone raises no alarm. Its note keeps its backup, unless a restore has followed.
  const { reporterTopics } = unclosed.length === 0 ? context : await withReporters()
  const open = unclosed.filter(
    ({ lacking }) => lacking.length === 0 || lacking.some(({ name }) => !isToolTopic(name, reporterTopics)),
  )
  const reset = withNewIds ?? (await toTruncationReset(context, open.filter(isOpenReset), notes, pair !== null))
  const smallLoss = await toSmallLoss(context, open, notes)
  return { ...search, hasNewIds: withNewIds !== null, reset, smallLoss, truncations, unread }
}
