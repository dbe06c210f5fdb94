// The tasks that verify a restore and report on it:
// 1. `compareRestoredRecords` compares the first and last records of sampled partitions with the backup. It runs before
//    the topic settings are restored, because compaction and retention may delete records after that.
// 2. `verifyRestoredTopics` checks the log end offset of every partition and the settings of every topic.
// 3. `reportRestore` lists what was restored and what was not.
//
// A partition that cannot be read never passes. `kdr backup verify --level record` compares every record.

import { isExpiredGap } from '../../backup/format/manifest.ts'
import { createLazyArray } from '../../backup/format/packed-rows.ts'
import { decodeGap, withoutArchiveName } from '../../backup/format/stored-reasons.ts'
import type { StoredPartition } from '../../backup/read/stored-partitions.ts'
import { readBackupRecord, readTargetRecord } from '../../backup/restore/checkpoint.ts'
import {
  type NotRestoredItem,
  RESTORE_REPORT_TASK_ID,
  type RestoredPartition,
  type RestoreReport,
} from '../../backup/restore/options.ts'
import type { PartitionRestorePlan } from '../../backup/restore/plan.ts'
import { restoresNoTopic } from '../../backup/restore/select-topics.ts'
import { LOAD_TASK_ID } from '../../backup/restore/task-ids.ts'
import { diffTopicConfigs } from '../../backup/restore/topic-configs.ts'
import { compact } from '../../collections.ts'
import {
  createReceipt,
  type Decision,
  decide,
  perform,
  type Task,
  type TaskProgress,
  verify,
} from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { joinTruncated, joinTruncatedBy } from '../../judgement/findings.ts'
import { advise, kdrNext, type Message, spellCommands } from '../../model/advice.ts'
import { isSameRecordContent } from '../../model/batches/records.ts'
import { hasLoadModeConfigs, keepsLoadedRecords, type OffsetExtent } from '../../model/contents.ts'
import { claimGoodNews, toEvidence } from '../../model/evidence.ts'
import { findTopicId } from '../../model/facts.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { type FollowUp, type Shortfall, shortfall } from '../../model/verdict.ts'
import { mapConcurrently } from '../../ports/async.ts'
import { firstTimeOnly } from '../../ports/retry.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { formatExactUtcTime, type Instant, minutes, plural, seconds } from '../../units.ts'
import { surveyUntil } from '../polling.ts'
import { SKIP_SCHEMA_IDS_TASK_ID } from '../registry/skip-ids.ts'
import { listUnrestoredClientSettings } from './client-settings.ts'
import type { RestoreComparison } from './comparison.ts'
import { judgeRestoreConsistency } from './consistency.ts'
import { type GroupRestorePlan, listUnrestoredShareGroups } from './consumer-groups.ts'
import {
  checkLoadProgress,
  computeCompareConcurrency,
  countExpiredRecords,
  findTargetExtent,
  findTopicOverrides,
  formatTargetPartition,
  getStoredPartition,
  listPartitionsBeforeBaseOffset,
  listRemovedConfigs,
  omitManagedTopics,
  openChosenChain,
  openStoredPartitions,
  type RestoreContext,
  readChosenMetadata,
  restoresData,
  toTargetPartition,
  toTaskId,
  VERIFY_TASK_ID,
} from './context.ts'
import { listOperatorChanges } from './declared-topics.ts'
import { listUnkeptAccess } from './declared-users.ts'
import { listLeftOutShortfalls, migrateLeftOut } from './left-out-records.ts'
import { type LoadSource, type LoadWorld, samplePartitionPlans } from './loader.ts'
import { findAccessEvidence } from './metadata-only.ts'
import { listOmittedResources } from './omitted-resources.ts'
import { listOmittedSettings } from './omitted-settings.ts'
import { findExpiring, listStateFollowUps, listStateShortfalls, listUnsavedParts } from './restored-state.ts'
import { computeFinalConfigs } from './topic-configs.ts'
import { describeTopicMismatches } from './topics.ts'

/**
 * How many times kdr tries to read a partition's offsets. That takes long enough for the partitions of a dead broker to
 * get new leaders.
 */
const MAX_SURVEY_ATTEMPTS = 30

type CompareWorld = Pick<LoadWorld, 'survey' | 'reportProgress' | 'clock' | 'backup'>

/** Returns a survey with the offsets and settings of every partition in `plans`, or throws `not-compared`. */
const surveyUntilReadable = async (
  world: CompareWorld,
  plans: readonly PartitionRestorePlan[],
  signal: AbortSignal,
): Promise<Survey> => {
  const listUnreadable = (now: Survey) =>
    plans.filter((plan) => findTargetExtent(now, plan) === null || findTopicOverrides(now, plan.target) === null)
  const nameUnreadable = (now: Survey) => joinTruncatedBy(listUnreadable(now), formatTargetPartition, 3)
  const isReadable = (now: Survey) => listUnreadable(now).length === 0
  const onWait = firstTimeOnly((now: Survey) =>
    world.reportProgress({ detail: `waiting for the offsets and settings of ${nameUnreadable(now)}` }),
  )
  const last = await surveyUntil(world, isReadable, {
    survey: () => world.survey(['contents'], ({ contents }) => [contents]),
    every: seconds(2),
    attempts: MAX_SURVEY_ATTEMPTS,
    signal,
    onWait,
  })
  if (isReadable(last)) return last

  throw new KdrError(`the offsets or settings of ${nameUnreadable(last)} could not be read: kdr has compared nothing`, {
    code: 'not-compared',
    exit: 'unknown',
    hint: advise`run ${kdrNext('diagnose')}; once the brokers answer, run the same command again: the loaded records stay`,
  })
}

/** Creates the error for missing first records. Nothing expires during the load, so a client has deleted them. */
const recordsDeletedError = (plan: PartitionRestorePlan, { start }: OffsetExtent): KdrError =>
  new KdrError(
    `${formatTargetPartition(plan)} begins at offset ${start}, not at ${plan.base}: ` +
      'something deleted its first records during the restore',
    {
      code: 'restored-deleted',
      hint:
        'stop the application that deletes records or recreates topics, ' +
        'then restore with another --topic-prefix, or back up its new records and restore with --existing recreate',
    },
  )

/**
 * Compares the first and last record of each partition with the backup. Returns the number of partitions in which at
 * least one could be compared. Throws `restore-differs` (exit 21) or `restored-deleted`.
 */
export const compareBoundaryRecords = async (
  world: CompareWorld,
  { options, stored }: Pick<LoadSource, 'options' | 'stored'>,
  plans: readonly PartitionRestorePlan[],
  signal: AbortSignal,
) => {
  const now = await surveyUntilReadable(world, plans, signal)
  const compared = await mapConcurrently(plans, computeCompareConcurrency(stored.values()), async (plan) => {
    const partitionBackup = stored.get(plan)
    const extent = findTargetExtent(now, plan)
    const overrides = findTopicOverrides(now, plan.target)
    if (partitionBackup === undefined || extent === null || overrides === null)
      throw new Error(`${formatTargetPartition(plan)} has disappeared from the plan or the survey`)
    // `base` is the offset of the first restored record. `gone` counts the records of an earlier restore that had
    // already expired when this one was planned.
    if (keepsLoadedRecords(overrides) && extent.start > plan.base + BigInt(plan.gone))
      throw recordsDeletedError(plan, extent)

    let hasMatch = false
    for (const index of new Set([0, plan.records - 1])) {
      const offset = plan.base + BigInt(index)
      // Records that expired after their retention was restored cannot be compared.
      if (offset < extent.start || offset >= extent.end) continue

      const [expected, found] = await Promise.all([
        readBackupRecord(partitionBackup, index, options.toTime, signal),
        readTargetRecord(world.backup, toTargetPartition(plan), offset, signal),
      ])
      if (expected === null)
        throw new KdrError(`the backup has no record ${index} for ${formatTargetPartition(plan)}`, {
          code: 'archive-corrupt',
          exit: 'corrupt',
        })
      if (found !== null && isSameRecordContent(expected, found)) {
        hasMatch = true
        continue
      }
      // Compaction may have removed the record, if the topic already has its own settings back, as in a resumed run.
      if (found === null && !keepsLoadedRecords(overrides)) continue

      throw new KdrError(`${formatTargetPartition(plan)}: the record at offset ${offset} differs from the backup`, {
        code: 'restore-differs',
        exit: 'corrupt',
      })
    }
    return hasMatch
  })
  return compared.filter((same) => same).length
}

const describeRecordComparison = (compared: number, sampled: number): string => {
  if (compared === 0)
    return (
      `nothing to compare: the first and last records of ${plural(sampled, 'partition')} have ` +
      'expired or were compacted'
    )
  const rest = compared < sampled ? `; ${sampled - compared} more could not be compared` : ''
  return `first and last records match the backup in ${plural(compared, 'partition')}${rest}`
}

export const compareRestoredRecords = (restore: RestoreContext): Task => {
  const sample = () => samplePartitionPlans(restore.plan.value().partitions)
  // The task's result is the number of compared partitions, or `by-pods` if the pods that loaded them have compared
  // them.
  const receipt = createReceipt<number | 'by-pods'>()
  return perform<{ readonly partitions: number }, number | 'by-pods'>({
    id: toTaskId(restore, 'compare-records'),
    title: 'Compare first and last records with the backup',
    brief: true,
    why: 'A matching count does not prove that the records are the same.',
    effect: 'probe',
    guards: [],
    budget: { expected: seconds(10), deadline: minutes(60) },
    receipt,
    isRoutine: ({ partitions }) => receipt.value === partitions,
    resolve: async () => {
      const { length } = sample()
      return length === 0 ? { nothing: 'no records to compare' } : { target: { partitions: length } }
    },
    preview: ({ partitions }) => `compare the first and the last record of ${plural(partitions, 'partition')}`,
    act: async (world, _, signal) => {
      if ((await restore.sharing?.loaders?.finished(world.run, signal)) === true) return 'by-pods'
      const stored = await openStoredPartitions(restore, world, signal)
      return compareBoundaryRecords(world, { options: restore.options, stored }, sample(), signal)
    },
    summary: (compared, { partitions }) =>
      compared === 'by-pods'
        ? 'each pod has compared the partitions that it loaded'
        : describeRecordComparison(compared, partitions),
    coverage: (compared) => ({ extent: compared === 0 ? 'nothing' : 'sample', what: 'the contents of the records' }),
  })
}

// The next functions build the report's row for each partition. It says at which offsets the records are now, and up to
// which offset of the original log they were restored. `kdr assess` needs both to count losses, because offsets of two
// different logs cannot be subtracted.

/**
 * Counts the records that the source had and the target does not have: those that --to-time left out, and those in gaps
 * of the backup. Gaps whose records the source itself had deleted do not count. `kept` records were restored.
 */
const countUnrestoredRecords = ({ records, gaps }: StoredPartition, kept: number): number =>
  gaps
    .filter((gap) => !isExpiredGap(gap) && decodeGap(withoutArchiveName(gap)) !== 'deleted')
    .reduce((sum, { from, to }) => sum + Number(BigInt(to) - BigInt(from)), Math.max(0, records - kept))

const computeRestoredUntil = ({ maxTimestamp }: StoredPartition, toTime: Instant | null): Instant =>
  toTime === null ? maxTimestamp : Math.min(maxTimestamp, toTime)

const listRestoredPartitions = async (
  restore: RestoreContext,
  world: ReadWorld,
  now: Survey,
  signal: AbortSignal,
): Promise<readonly RestoredPartition[]> => {
  const { partitions } = restore.plan.value()
  if (partitions.length === 0) return []
  const stored = await openStoredPartitions(restore, world, signal)

  const toRow = (plan: PartitionRestorePlan): RestoredPartition => {
    // The first `gone` records were loaded by an earlier restore and have expired since, so the row leaves them out.
    const { target, partition, how, base, records, gone } = plan
    const partitionBackup = getStoredPartition(stored, plan)
    return {
      topic: target,
      partition,
      offsets: how,
      base: (base + BigInt(gone)).toString(),
      records: records - gone,
      topicId: findTopicId(now, target),
      sourceTopicId: partitionBackup.topicId,
      through: partitionBackup.end.toString(),
      lacking: countUnrestoredRecords(partitionBackup, records),
      until: computeRestoredUntil(partitionBackup, restore.options.toTime),
    }
  }

  return createLazyArray(partitions.length, (at) => toRow(partitions[at] as PartitionRestorePlan))
}

const listUnreadableConfigs = (restore: RestoreContext, now: Survey): readonly string[] =>
  restore.plan.value().topics.flatMap(({ target }) => (findTopicOverrides(now, target) === null ? [target] : []))

const listMismatchedConfigs = (restore: RestoreContext, now: Survey): readonly string[] =>
  omitManagedTopics(now, restore.plan.value().topics).flatMap((plan) => {
    const current = findTopicOverrides(now, plan.target)
    const matches =
      current !== null &&
      Object.keys(diffTopicConfigs(current, computeFinalConfigs(restore, now, plan), listRemovedConfigs(restore, plan)))
        .length === 0
    return matches ? [] : [plan.target]
  })

interface RestoreCheck {
  readonly topics: number
  /** Whether every partition was seen fully loaded. If so, any later records are those of clients, and are no error. */
  readonly wasLoaded: boolean
  /** Whether the topic was verified before. If so, its owners may have changed its settings since. */
  readonly wasVerified: (topic: string) => boolean
}

/** Checks that every planned topic has its records, offsets, partitions and settings. */
export const checkRestoredTopics = (
  restore: RestoreContext,
  now: Survey,
  { topics, wasLoaded, wasVerified }: RestoreCheck,
): TaskProgress => {
  if (topics === 0) return { state: 'done', detail: 'not checked: the restore has no topic' }
  const loadProgress = checkLoadProgress(restore, now, wasLoaded)
  if (loadProgress.state !== 'done')
    return { ...loadProgress, state: loadProgress.state === 'not-started' ? 'under-way' : loadProgress.state }

  // kdr preserves offsets with filler records. A broker crash can bring them back.
  const [withFiller] = listPartitionsBeforeBaseOffset(restore, now)
  if (withFiller !== undefined) {
    const detail =
      `${formatTargetPartition(withFiller)} begins with empty records again: ` +
      'its broker died before it saved their deletion. Run the same command again to delete them'
    return { state: 'not-started', detail, fatalReason: detail }
  }

  const [mismatch] = describeTopicMismatches(
    now,
    omitManagedTopics(now, restore.plan.value().topics).filter(({ target }) => !wasVerified(target)),
  )
  if (mismatch !== undefined) return { state: 'not-started', detail: mismatch, fatalReason: mismatch }

  const unreadable = listUnreadableConfigs(restore, now)
  if (unreadable.length > 0)
    return { state: 'unknown', detail: `the settings of ${joinTruncated(unreadable, 3)} could not be read` }

  const mismatched = listMismatchedConfigs(restore, now).filter(
    (topic) => !wasVerified(topic) || hasLoadModeConfigs(findTopicOverrides(now, topic) ?? new Map()),
  )
  if (mismatched.length > 0)
    return { state: 'under-way', detail: `${mismatched.slice(0, 3).join(', ')} do not have their settings yet` }
  return { state: 'done', detail: advise`the backup matches ${plural(topics, 'topic')}; ${loadProgress.detail}` }
}

/** Builds the task that verifies the restore. `skipReason` can say why that is no longer possible. */
export const verifyRestoredTopics = (restore: RestoreContext, skipReason?: (now: Survey) => string | null): Task =>
  verify<RestoreCheck>({
    id: VERIFY_TASK_ID,
    title: 'Verify the restore',
    brief: true,
    why: 'Every topic must have its settings, and every partition must end after its last record.',
    proves: 'recovery',
    closes: 'earlier-steps',
    coverage: () => ({ extent: 'all', what: 'the log end offsets and topic settings' }),
    examined: (now, { topics }) => toEvidence(topics - listUnreadableConfigs(restore, now).length, 'topic'),
    aspects: ['contents', 'declarations'],
    budget: { expected: seconds(5), deadline: minutes(10) },
    resolve: async (world) => {
      const nothing = skipReason === undefined ? null : skipReason(await world.survey())
      if (nothing !== null) return { nothing }
      const isRepeated = world.hasSettled(VERIFY_TASK_ID)
      const open = new Set(world.listOpened().flatMap(({ topics }) => topics))
      const wasVerified = (topic: string) => isRepeated || open.has(topic)
      // The placeholder for the skipped schema ids comes after the loaded records.
      const wasLoaded = isRepeated || open.size > 0 || [LOAD_TASK_ID, SKIP_SCHEMA_IDS_TASK_ID].some(world.hasSettled)
      return { target: { topics: restore.plan.value().topics.length, wasLoaded, wasVerified } }
    },
    preview: ({ topics }) => `check partitions, settings and log end offsets of ${plural(topics, 'topic')}`,
    done: (now, check) => checkRestoredTopics(restore, now, check),
  })

const listUnrestoredGaps = async (
  restore: RestoreContext,
  world: ReadWorld,
  signal: AbortSignal,
): Promise<readonly NotRestoredItem[]> => {
  const stored = [...(await openStoredPartitions(restore, world, signal)).values()]
  return stored.flatMap((partition) =>
    partition.gaps.map(({ from, to, why }) => ({ what: `${formatPartition(partition)} ${from} to ${to}`, why })),
  )
}

const listOmittedRecords = ({ options, chosen }: RestoreContext): readonly NotRestoredItem[] =>
  compact([
    ...(options.earlierTopics ?? []),
    ...(options.otherBackups ?? []),
    options.fromTime !== undefined && {
      what: 'records older than --from-time',
      why: `their timestamps are before ${formatExactUtcTime(options.fromTime)}`,
    },
    options.toTime !== null && {
      what: 'records younger than --to-time',
      why: `kdr compares ${formatExactUtcTime(options.toTime)} with the timestamps of the records, which their producers may have set`,
    },
    chosen.value().lossy !== null && {
      what: 'records that the old script did not keep',
      why: chosen.value().lossy ?? '',
    },
    ...chosen.value().incomplete.map((why) => ({ what: 'part of the backup', why })),
  ])

export const reportRestore = (
  restore: RestoreContext,
  groupPlan: Pick<Decision<GroupRestorePlan>, 'value'>,
  comparison: RestoreComparison,
): Task => {
  // The target is the JSON report, so it has no place for the follow-ups.
  let followUps: readonly FollowUp<Message>[] = []
  return decide<RestoreReport & { readonly shortfalls: readonly Shortfall[] }>({
    id: RESTORE_REPORT_TASK_ID,
    title: 'List what was restored and what was not',
    isRoutine: ({ notRestored }) => notRestored.length === 0,
    why:
      'A backup cannot bring back passwords, some settings and the offsets of running groups. ' +
      'These need your attention.',
    budget: { expected: seconds(2), deadline: minutes(10) },
    resolve: async (world) => {
      // Include the aspect `partitions`, which has the ids of the new topics.
      const now = await world.survey(
        ['partitions', 'contents', 'rights', 'declarations'],
        ({ partitions, contents, rights }) => [partitions, contents, rights],
      )
      const signal = world.clock.deadline(minutes(10))
      const plan = restore.plan.value()
      const chain = await openChosenChain(restore, world, signal)
      const consistency = await judgeRestoreConsistency(chain, plan, signal)
      const compared = await comparison.getLatest(world, now)
      const shareGroups = listUnrestoredShareGroups(now, groupPlan.value())
      const settings = await listUnrestoredClientSettings(restore, world)
      const operatorChanges = listOperatorChanges(restore, now)
      // A Kubernetes topic or user operator may undo parts of the restore.
      const undone = [...operatorChanges.lost, ...(await listUnkeptAccess(restore, world, now))]
      const { name, status } = restore.chosen.value()
      const { behind: groupsBehind } = groupPlan.value()
      const expired = countExpiredRecords(plan.partitions)
      const expiring = await findExpiring(restore, world, now, signal)

      // The recovery of topics has a report of its own for these.
      const refused = (restore.options.isTopicRecovery ? [] : plan.refused).map(({ topic, why }) => ({
        what: `topic ${topic}`,
        why,
      }))

      const shortfalls = compact([
        // In a complete loss, the operator has already accepted the loss of all records that the backup lacks.
        status === 'incomplete' &&
          shortfall('backup-gap', `${name} is incomplete`, { accepted: world.hasSettled('accept-loss') }),
        expired > 0 &&
          shortfall('records-lost', `${plural(expired, 'record')} of an earlier restore expired or were deleted`, {
            records: expired,
          }),
        consistency.inconsistent.length > 0 &&
          shortfall('inconsistent', `${joinTruncated(consistency.inconsistent)} may be inconsistent`),
        ...listStateShortfalls(chain, world.hasSettled('accept-loss')),
        ...listLeftOutShortfalls(restore.options, plan.leftOut),
        groupsBehind.length > 0 &&
          shortfall('not-restored', `not restored: the offsets of ${joinTruncated(groupsBehind)}`),
        ...refused.map(({ what, why }) => shortfall('not-restored', `not restored: ${what}: ${why}`)),
        ...[...undone, ...shareGroups, ...settings.lost, ...(restore.options.earlierTopics ?? [])].map(({ what }) =>
          shortfall('not-restored', `not restored: ${what}`),
        ),
      ])

      const metadata = await readChosenMetadata(restore, world, signal)
      const evidence = restoresNoTopic(restore.options)
        ? findAccessEvidence(now, metadata)
        : toEvidence(plan.topics.length, 'topic')
      const statusIfWhole = evidence === null ? 'empty' : claimGoodNews('complete', evidence)
      const report: RestoreReport = {
        schema: 'kdr/restore/1',
        name,
        what: restore.options.what,
        status: shortfalls.length + compared.shortfalls.length > 0 ? 'incomplete' : statusIfWhole,
        topics: plan.topics.length,
        records: plan.records - expired,
        expiring: expiring.records,
        leftOut: plan.leftOut,
        offsets: plan.partitions.every(({ how }) => how === 'preserved') ? 'preserved' : 'mapped',
        groups: groupPlan.value().groups.length - shareGroups.length,
        partitions: await listRestoredPartitions(restore, world, now, signal),
        backedUpAt: restore.chosen.value().date,
        inconsistent: consistency.inconsistent,
        undone: undone.length,
        notRestored: [
          ...undone,
          ...refused,
          ...expiring.notRestored,
          ...(await listOmittedResources(restore, world, metadata, signal)),
          ...operatorChanges.changed,
          ...consistency.notRestored,
          ...listUnsavedParts(chain),
          ...plan.notRestored,
          ...listOmittedSettings(restore, now, metadata),
          ...(restoresData(restore) ? await listUnrestoredGaps(restore, world, signal) : []),
          ...compared.notRestored,
          ...groupPlan.value().notRestored,
          ...shareGroups,
          ...settings.lost,
          ...settings.changed,
          ...listOmittedRecords(restore),
        ],
      }

      world.saveEvidence(
        'restore-report.json',
        () => `${JSON.stringify(spellCommands(report, world.selection), null, 2)}\n`,
      )
      followUps = listStateFollowUps(restore, now, world.history?.own ?? undefined)
      return { target: { ...report, shortfalls } }
    },
    shortfalls: (_, { shortfalls }) => shortfalls,
    followUps: () => followUps,
    preview: ({ notRestored }) => `write the report; ${plural(notRestored.length, 'item')} cannot be restored`,
    migrate: (journalled) => ({ expiring: 0, ...journalled, leftOut: migrateLeftOut(journalled['leftOut']) }),
    summary: ({ records, expiring, topics, notRestored }) => {
      const restored = `${plural(topics, 'topic')}, ${plural(records - expiring, 'record')}`
      const names = notRestored.slice(0, 5).map(({ what }) => what)
      if (names.length === 0) return restored
      const more = notRestored.length > 5 ? ' …' : ''
      return `${restored}; not restored: ${names.join(', ')}${more}`
    },
  }).step
}
