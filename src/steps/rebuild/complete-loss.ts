// The tasks before a lost cluster is rebuilt:
// 1. `checkCompleteLoss` decides whether everything is really lost. While any data is left, another scenario can save
//    it.
// 2. `checkBackupCoverage` plans the restore, so that its problems show before the cluster is built.
// 3. `acceptLossSinceBackup` asks the operator to accept that records written after the backup are lost for good.

import { describeBorrowedParts } from '../../backup/moment/describe.ts'
import { listGapWarnings } from '../../backup/read/chain-gaps.ts'
import { listExcludedTopics, listTopicsLeftOutOfBackup } from '../../backup/read/topic-selection.ts'
import { findUnfinishedRebuild } from '../../backup/restore/earlier-loads.ts'
import { describeForecast, isForecastNotable, migrateForecast } from '../../backup/restore/forecast.ts'
import type { RestoreOptions } from '../../backup/restore/options.ts'
import { compareChoices } from '../../backup/restore/past-restores.ts'
import type { RestorePlan } from '../../backup/restore/plan.ts'
import { compact, sumBy } from '../../collections.ts'
import { act, type Decision, decide, type Task, type TaskResolution } from '../../engine/task.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import {
  classifyCompleteLoss,
  type DeclaredLosses,
  describeManualRebuild,
  listDataNodes,
  toLossResolution,
} from '../../judgement/loss/complete-loss.ts'
import { advise, joinAdvice, kdr, type Message } from '../../model/advice.ts'
import { findProvenStop, type StopEvidence } from '../../model/broker-stop.ts'
import { type ClusterContents, isInfrastructureTopic } from '../../model/contents.ts'
import { hasFacts } from '../../model/facts.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import { isKnownAs, isKnownTrue, known, unknown } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { askForRecordLoss } from '../../model/typed-answers.ts'
import type { ReadWorld } from '../../ports/world.ts'
import {
  formatDuration,
  formatExactUtcTime,
  formatInstant,
  formatUtcTime,
  hours,
  type Instant,
  minutes,
  parseInstant,
  plural,
  seconds,
} from '../../units.ts'
import type { StillLostCheck } from '../applications/applications.ts'
import { surveyUntil } from '../polling.ts'
import { listMissingRecords } from '../restore/consistency.ts'
import { type ChosenBackup, isFullyLoaded, type RestoreContext } from '../restore/context.ts'
import { getChainChoices, listPastRestores } from '../restore/earlier-restores.ts'
import { listLeftOutFacts, migrateLeftOut } from '../restore/left-out-records.ts'
import { resolveRestorePlan } from '../restore/plan.ts'
import { selectTopicsWithoutRecords } from '../restore/topics-without-records.ts'
import { describeNewerFolders, type NewerFolders } from './backups.ts'
import { type OldDiskInputs, resolveOldDisks, resolveServingCluster } from './old-disks.ts'

interface CompleteLoss {
  /**
   * The state of the cluster:
   * - `lost`: nothing is left.
   * - `built`: a new cluster already exists.
   * - `old`: disks are left, but the backup has all their records.
   */
  readonly how: 'lost' | 'built' | 'old'
  readonly because: string
  /** The latest time at which the old cluster can have taken a record, in RFC 3339. */
  readonly before: string
  /** Whether the platform's stop times show that every broker had stopped by then. */
  readonly isProven: boolean
}

/** How long kdr waits for nodes that have just started to report their cluster. */
const STARTUP_GRACE_MS = minutes(1)

/**
 * Returns a time that is certainly after the loss: the start of the oldest node of a rebuilt cluster, or else the
 * current time. Only nodes with an intact disk count, because a node that runs on a lost disk may have started before
 * the loss.
 */
const estimateLossTime = (now: Survey, how: CompleteLoss['how']): Instant => {
  const rebuiltNodes =
    how !== 'built' || !hasFacts(now, 'members')
      ? []
      : listDataNodes(now).filter(({ volumes }) => volumes.some(({ state }) => isKnownAs(state, 'intact')))
  return rebuiltNodes.reduce(
    (first, { startedAt }) => (startedAt.known && startedAt.value !== null ? Math.min(first, startedAt.value) : first),
    now.takenAt,
  )
}

const findEndOfLoss = (now: Survey, how: CompleteLoss['how'], evidence: StopEvidence | undefined) => {
  const latest = estimateLossTime(now, how)
  const proven =
    evidence && now.members.known ? findProvenStop(evidence, now.members.value, now.target.location ?? null) : null
  const isProven = proven !== null && proven <= latest
  return { before: formatInstant(isProven ? proven : latest), isProven }
}

const hasStartingNodes = (now: Survey): boolean =>
  hasFacts(now, 'members') &&
  listDataNodes(now).some(
    ({ state, startedAt }) =>
      isKnownAs(state, 'running') && startedAt.known && now.takenAt - (startedAt.value ?? 0) < STARTUP_GRACE_MS,
  )

/** Says why an earlier run must have built this cluster, or returns null. This may read a whole backup. */
type PriorRestoreCheck = (world: ReadWorld) => Promise<string | null>

/**
 * Decides in which of the three states of `CompleteLoss` the cluster is, or refuses because data is left.
 *
 * In the result of `classifyCompleteLoss`, `instead` is null if the cluster may be rebuilt, and otherwise advises what
 * to do instead. `full` marks a running cluster with topics, which an earlier run may have restored. `declared` has the
 * nodes that the operator has declared gone for good.
 */
const resolveCompleteLoss = async (
  world: ReadWorld,
  declared: DeclaredLosses,
  findPriorRestore: PriorRestoreCheck,
  oldDisks: OldDiskInputs | null,
  evidence: StopEvidence | undefined,
): Promise<TaskResolution<CompleteLoss>> => {
  const classify = (now: Survey) => classifyCompleteLoss(now, declared, world.platform.rebuild !== null)
  // Require the deployment files now, so that applications are not stopped for a cluster that cannot be built.
  const lacksFiles = (now: Survey) =>
    classify(now).state === 'lost' && world.platform.rebuild !== null && !now.deployment.known
  const isDecided = (now: Survey) => classify(now).instead === null || ('full' in classify(now) && now.contents.known)
  let previousSurvey: Survey | null = null

  // Read all aspects. If the new cluster already exists, a dry run plans the restore from this same survey.
  const now = await surveyUntil(world, (each) => lacksFiles(each) || isDecided(each) || !hasStartingNodes(each), {
    every: seconds(2),
    timeout: STARTUP_GRACE_MS,
    onWait: (each) => {
      previousSurvey = each
    },
  })
  const verdict = classify(now)

  const toTarget = (how: CompleteLoss['how'], because: string) => ({
    target: { how, because, ...findEndOfLoss(now, how, evidence) },
  })

  const requireFiles = (how: CompleteLoss['how'], because: string): TaskResolution<CompleteLoss> => {
    if (now.deployment.known) return toTarget(how, because)
    const { why, hint = 'name the files of its deployment: --deployment PATH' } = now.deployment
    return { unknown: `${because}, and the deployment files of the cluster could not be read: ${why}`, hint }
  }
  if (lacksFiles(now)) return requireFiles('lost', verdict.because)

  const resolution = toLossResolution(verdict)
  if ('target' in resolution) return toTarget(resolution.target, verdict.because)
  const priorRestore = 'full' in verdict ? await findPriorRestore(world) : null
  if (priorRestore !== null) return toTarget('built', priorRestore)
  // Some nodes are still starting, and a later survey would show which cluster they belong to. A dry run gets the same
  // survey each time, so it cannot tell.
  if (now === previousSurvey && verdict.instead !== null)
    return { unknown: `${verdict.because}, and some nodes have only just started`, hint: verdict.instead }

  if (oldDisks === null || !('blocked' in resolution)) return resolution

  // Some data is left, but it may be only an old copy of what the backup has.
  const oldDisksResult = await ('full' in verdict ? resolveServingCluster : resolveOldDisks)(
    world,
    now,
    oldDisks,
    resolution,
  )
  if (!('target' in oldDisksResult)) return oldDisksResult
  if (!now.deployment.known || now.deployment.value.changes.length > 0)
    return requireFiles('old', oldDisksResult.target)

  const hint = 'set replicas in the manifests of the StatefulSets, then run the same command again'
  return { blocked: `${oldDisksResult.target}, but the deployment would start no node`, hint }
}

/** Returns the refusal and the manual steps for a platform on which kdr cannot build clusters. */
const explainManualRebuild = ({ how, because }: CompleteLoss, restore: Message): TaskResolution<CompleteLoss> => ({
  blocked: `${because}, and kdr cannot rebuild clusters on this platform`,
  hint: how === 'lost' ? describeManualRebuild(restore) : advise`restore the backup: ${restore}`,
})

/** Returns the restore command. It names this run's store, because the configuration may have another one. */
const formatRestoreCommand = ({ name, store }: RebuildBackupRef, cluster: string): Message =>
  kdr('backup', 'restore', name, 'all', '--store', store, ...(cluster === '' ? [] : ['--cluster', cluster]))

type RebuildBackupRef = Pick<RestoreOptions, 'name' | 'store'>

/**
 * Builds the task that checks that everything is lost. It refuses if `backup` is null, as there is nothing to restore.
 */
export const checkCompleteLoss = (
  declared: DeclaredLosses,
  backup: RebuildBackupRef | null,
  findPriorRestore: PriorRestoreCheck,
  oldDisks: OldDiskInputs | null,
  evidence?: StopEvidence,
): Decision<CompleteLoss> =>
  decide<CompleteLoss>({
    id: 'check-loss',
    title: 'Check that everything is really lost',
    brief: true,
    why:
      'A volume that is only released, detached or not mounted still has its data. ' +
      'A new cluster next to it would never get that data back.',
    budget: { expected: seconds(5), deadline: hours(12) },
    resolve: async (world) => {
      const found = await resolveCompleteLoss(world, declared, findPriorRestore, oldDisks, evidence)
      if (!('target' in found)) return found
      if (backup === null)
        return {
          blocked: `${found.target.because}, and there is no backup to restore from`,
          hint:
            'if another store has backups, add --store FOLDER or --store s3://bucket/prefix. ' +
            `To rehearse on a cluster that still works, first make one with ${nameCommand('backup create')}`,
        }
      if (world.platform.rebuild !== null) return found
      const { cluster } = (await world.survey()).target
      return explainManualRebuild(found.target, formatRestoreCommand(backup, cluster))
    },
    migrate: (journalled) => ({ isProven: false, ...journalled }),
    preview: ({ because }, commands) => ({ sentence: because, commands: [commands.list()] }),
    summary: ({ because }) => because,
  })

/**
 * The ids of the tasks that build the new cluster. Once one of them has begun, any data that kdr sees belongs to the new
 * cluster.
 */
const BUILDING_TASKS = ['apply-deployment', 'note-brokers']

/**
 * Returns a check for the tasks before the new cluster is built. The check blocks a task if data of the lost cluster
 * has come back since kdr proved the loss, for example with its machines.
 */
export const createStillLostCheck =
  (lost: Decision<CompleteLoss>, declared: DeclaredLosses): StillLostCheck =>
  async (world, stepId) => {
    const mayBeRebuilt = lost.value().how !== 'lost' || [stepId, ...BUILDING_TASKS].some((id) => world.hasSettled?.(id))
    if (mayBeRebuilt || BUILDING_TASKS.some((id) => world.isUnderWay?.(id))) return null

    const { state, because } = classifyCompleteLoss(await world.survey(), declared)
    return state === 'kept' ? { blocked: `not everything is lost any more: ${because}`, hint: kdr('diagnose') } : null
  }

/**
 * Whether the cluster has exactly the backup's records, and another id than the cluster that was backed up. That shows
 * an earlier restore even without its journal.
 */
const hasRecordsOfBackup = async (
  world: ReadWorld,
  options: RestoreOptions,
  open: RestoreContext['open'],
  sourceClusterId: string | null,
): Promise<boolean> => {
  const now = await world.survey()
  if (
    sourceClusterId === null ||
    !now.clusterId.known ||
    now.clusterId.value === sourceClusterId ||
    !now.contents.known
  )
    return false

  const planned = await resolveRestorePlan(world, options, open, ({ contents }) => contents, { isForecast: true })
  if (!('target' in planned)) return false

  // `was` is `there` for a topic that already exists, and has no other records than those of the backup.
  const { topics, partitions, records } = planned.target
  const restored = new Set(topics.filter(({ was }) => was === 'there').map(({ target }) => target))
  const signal = world.clock.deadline(hours(12))
  const metadata = await (await open(world, signal)).archives.at(-1)?.metadata(signal)
  for (const { name } of metadata ? selectTopicsWithoutRecords(metadata, options) : []) restored.add(name)
  const otherTopics = [...now.contents.value.topics.keys()].filter(
    (name) => !isInfrastructureTopic(name, planned.target.reporterTopics) && !restored.has(name),
  )
  return records > 0 && otherTopics.length === 0 && partitions.every((plan) => isFullyLoaded(now, plan))
}

/**
 * Returns the check for a cluster that an earlier run has built. `sourceClusterId` is the id of the cluster that was
 * backed up, or null if it is not known.
 */
export const createPriorRestoreCheck =
  (options: RestoreOptions, open: RestoreContext['open'], sourceClusterId: string | null): PriorRestoreCheck =>
  async (world) => {
    const now = await world.survey()
    const rebuild = findUnfinishedRebuild(listPastRestores(world, now), world.clock.now())
    if (rebuild !== undefined && options.name !== '' && now.partitions.known) {
      const signal = world.clock.deadline(hours(12))
      const chain = await open(world, signal)
      // With the same choices, an open run should be resumed. With others, the plan judges its records.
      const startsAgain =
        rebuild.abandoned !== null || compareChoices(rebuild.choices, getChainChoices(options, chain)).length > 0
      const { topics = [] } = (await chain.archives.at(-1)?.metadata(signal)) ?? {}
      const table = now.partitions.value
      // A topic with the id from the backup is the original: the old disks are back, or the backup is of this cluster.
      if (startsAgain && !topics.some(({ name, id }) => table.topic(name)?.id === id))
        return `run ${rebuild.run} has built this cluster, and has not finished`
    }
    return (await hasRecordsOfBackup(world, options, open, sourceClusterId))
      ? 'there is already a cluster with the records of the backup'
      : null
  }

interface TopicPartitionCount {
  readonly topic: string
  readonly partitions: number
}

const sumPartitionCounts = (topics: readonly TopicPartitionCount[]): number =>
  sumBy(topics, ({ partitions }) => partitions)

interface RebuildCoverage extends Pick<RestorePlan, 'forecast' | 'diskWarning'> {
  readonly topics: readonly TopicPartitionCount[]
  readonly records: number
  /** Whether the cluster already has every topic of the backup, fully loaded. */
  readonly whole: boolean
  /** Topics of the lost cluster that the backup left out on purpose. */
  readonly leftOut: readonly string[]
  /** Topics that come back empty, because backups exclude their records. */
  readonly emptied: readonly string[]
  /** The records that stay out because Kafka had deleted them. */
  readonly deleted: RestorePlan['leftOut']
}

/** Stands in for the cluster that is not built yet. It has no topics, and enough brokers for any replication factor. */
const EMPTY_CONTENTS: ClusterContents = {
  brokers: Number.MAX_SAFE_INTEGER,
  topics: new Map(),
  complete: known(true, 'projected'),
  defaults: unknown('no broker answers yet', 'projected'),
}

/**
 * Returns the cluster's topics for the forecast. A cluster in which no broker answers counts as empty: an earlier task
 * has proved the loss, and the restore is planned again on the running brokers.
 */
const getFutureContents = ({ contents, brokers }: Survey): Survey['contents'] =>
  contents.known || (brokers.known && brokers.value.some(({ reachable }) => isKnownTrue(reachable)))
    ? contents
    : known(EMPTY_CONTENTS, 'projected')

const describeCoverage = ({ topics, records }: RebuildCoverage): string =>
  `${plural(records, 'record')} of ${plural(sumPartitionCounts(topics), 'partition')}`

/** Returns the warning about disk space, and the forecast of the restore if it matters for the operator's answer. */
const describeOutlook = (coverage: RebuildCoverage | null): readonly Message[] =>
  coverage === null
    ? []
    : compact([
        coverage.diskWarning,
        ...(isForecastNotable(coverage.forecast) ? describeForecast(coverage.forecast) : []),
      ])

/** Builds the task that plans the restore before the cluster exists, and journals what the backup covers. */
export const checkBackupCoverage = (options: RestoreOptions, open: RestoreContext['open']): Decision<RebuildCoverage> =>
  decide<RebuildCoverage>({
    id: 'check-coverage',
    title: 'Check what the backup can restore',
    // Hide the result, because the next task shows the same warnings when it asks the operator to accept the loss.
    isRoutine: () => true,
    why: 'Problems with the restore must show up before the cluster is built.',
    budget: { expected: seconds(10), deadline: hours(12) },
    resolve: async (world) => {
      const planned = await resolveRestorePlan(world, options, open, getFutureContents, { isForecast: true })
      if (!('target' in planned)) return planned
      const { topics, records, partitions: plans, forecast, diskWarning } = planned.target
      const { archives } = await open(world, world.clock.deadline(hours(12)))
      const backup = archives.at(-1)?.manifest
      const now = await world.survey()
      const isFullyRestored =
        now.contents.known &&
        topics.every(({ was }) => was === 'there') &&
        plans.every((plan) => isFullyLoaded(now, plan))
      const leftOut = backup === undefined ? [] : listTopicsLeftOutOfBackup(backup)

      return {
        target: {
          topics: topics.map(({ target: topic, partitions }) => ({ topic, partitions })),
          records,
          whole: isFullyRestored,
          forecast,
          diskWarning,
          leftOut,
          emptied: backup === undefined ? [] : listExcludedTopics(backup),
          deleted: planned.target.leftOut,
        },
      }
    },
    migrate: (journalled) => ({
      diskWarning: null,
      emptied: [],
      ...journalled,
      deleted: migrateLeftOut(journalled['deleted']),
      forecast: migrateForecast(journalled['forecast']),
    }),
    preview: (coverage) => `restore ${describeCoverage(coverage)}`,
    summary: (coverage) => joinAdvice([describeCoverage(coverage), ...describeOutlook(coverage)], '; '),
  })

interface AcceptedLossWindow extends Pick<RebuildCoverage, 'topics' | 'leftOut'> {
  /** The period whose records are lost, in RFC 3339. */
  readonly from: string
  readonly to: string
  /**
   * If the backup is a text archive from the backup script that kdr replaces: what its records lack. Otherwise null.
   */
  readonly lossy: string | null
}

const listLostPartitions = ({ topics, leftOut }: AcceptedLossWindow): readonly string[] => [
  ...topics.flatMap(({ topic, partitions }) =>
    Array.from({ length: partitions }, (_, partition) => formatPartition({ topic, partition })),
  ),
  // The number of partitions of such a topic is not known, so partition 0 represents it.
  ...leftOut.map((topic) => formatPartition({ topic, partition: 0 })),
]

const computeWindowLength = ({ from, to }: AcceptedLossWindow): number => parseInstant(to) - parseInstant(from)

/** Whether the backup is dated after the loss. One of the clocks is wrong then, and the period is unknown. */
const isDatedAhead = (window: AcceptedLossWindow): boolean => computeWindowLength(window) < 0

const describeWrongDate = ({ from, to }: AcceptedLossWindow, backup: string): string =>
  `${backup} is dated ${from}, but the cluster was lost before ${to}: one of the clocks is wrong`

/** Formats the period as the ending of the run does. The operator types this figure. */
const formatWindowLength = (window: AcceptedLossWindow): string =>
  isDatedAhead(window) ? 'unknown' : formatDuration(computeWindowLength(window))

const summarizeWindowLoss = (window: AcceptedLossWindow, emptied: readonly string[], isProven: boolean): string => {
  const length = isProven
    ? `${formatWindowLength(window)}, until the brokers had stopped`
    : `at most ${formatWindowLength(window)}`
  const period = isDatedAhead(window) ? 'the backup' : `${formatUtcTime(window.from)} (${length})`
  const fullyLostTopics = new Set([...emptied, ...window.leftOut]).size
  const topics = fullyLostTopics === 0 ? '' : `, and so will all records of ${plural(fullyLostTopics, 'topic')}`
  return `Everything written since ${period} will be lost${topics}.`
}

const describeWindowLoss = (
  window: AcceptedLossWindow,
  backup: string,
  emptied: readonly string[],
): readonly string[] => {
  const { topics, leftOut, lossy } = window
  const partitions = plural(sumPartitionCounts(topics), 'partition')
  return compact([
    lossy !== null && `${backup} is LOSSY: ${lossy}`,
    isDatedAhead(window) &&
      `Records of an unknown period are lost in ${partitions}. ${describeWrongDate(window, backup)}`,
    emptied.length > 0 && `These topics come back empty, because backups exclude their records: ${emptied.join(', ')}`,
    leftOut.length > 0 &&
      `All records of ${plural(leftOut.length, 'topic')} that the backup leaves out are lost: ${leftOut.join(', ')}`,
  ])
}

const describeRestoreWithLoss = (
  { leftOut, lossy }: AcceptedLossWindow,
  backup: string,
  toTime: Instant | null,
): string => {
  const limit = toTime === null ? '' : ` up to ${formatExactUtcTime(toTime)}`
  const source = lossy === null ? backup : `${backup} (LOSSY)`
  const topics = leftOut.length === 0 ? '' : `, and lose ${plural(leftOut.length, 'topic')} that the backup leaves out`
  return `restore ${source}${limit}${topics}`
}

interface AcceptLossInputs {
  readonly lost: Decision<CompleteLoss>
  readonly chosen: Decision<ChosenBackup>
  readonly coverage: Decision<RebuildCoverage>
  readonly newerFolders: Decision<NewerFolders>
  readonly toTime: number | null
  readonly restorableAt?: Instant | undefined
  readonly checkStillLost: StillLostCheck
}

const ACCEPT_LOSS_ID = 'accept-loss'

export const acceptLossSinceBackup = ({
  lost,
  chosen,
  coverage,
  newerFolders,
  toTime,
  restorableAt,
  checkStillLost,
}: AcceptLossInputs): Task =>
  act<AcceptedLossWindow>({
    id: ACCEPT_LOSS_ID,
    title: 'Accept the loss of records written after the backup',
    brief: true,
    why: 'No copy of these records is left. Applications that need them must send them again.',
    effect: 'lose-data',
    guards: [],
    budget: { expected: seconds(1) },
    losses: (target) => ({
      headline: summarizeWindowLoss(target, coverage.value().emptied, lost.value().isProven),
      partitions: listLostPartitions(target),
      allPartitions: true,
      statement: [
        ...describeWindowLoss(target, chosen.value().name, coverage.value().emptied),
        ...listLeftOutFacts(coverage.value().deleted),
        ...listGapWarnings(chosen.value().gaps),
        ...describeNewerFolders(newerFolders.value()),
        ...describeBorrowedParts(chosen.value().borrowed).map((origin) => `Later changes are lost too: ${origin}`),
      ],
      ...(isDatedAhead(target) ? askForRecordLoss(null) : { challenge: `lose ${formatWindowLength(target)} of data` }),
    }),
    resolve: async (world) => {
      const refusal = await checkStillLost(world, ACCEPT_LOSS_ID)
      if (refusal !== null) return refusal

      const lostAt = parseInstant(lost.value().before)
      // A moment after the loss comes from a wrong clock.
      const backedUpAt =
        restorableAt !== undefined && restorableAt < lostAt ? restorableAt : parseInstant(chosen.value().date)
      const from = formatInstant(toTime === null ? backedUpAt : Math.min(backedUpAt, toTime))
      const { topics, leftOut } = coverage.value()
      return {
        target: {
          from,
          to: formatInstant(lostAt),
          topics,
          leftOut,
          lossy: chosen.value().lossy,
        },
      }
    },
    preview: (target) => ({
      sentence: describeRestoreWithLoss(target, chosen.value().name, toTime),
      changes: describeOutlook(coverage.valueOrNull()),
      commands: [kdr('backup', 'list')],
    }),
    // There is nothing to change: the task exists only to get and journal the operator's approval.
    act: async () => undefined,
    expect: (now) => now,
    done: (_, target) => ({
      state: 'done',
      detail: `records written after ${formatExactUtcTime(parseInstant(target.from))} are lost`,
    }),
    isLossUpperBound: () => !lost.value().isProven,
    lossWindow: (_, target) => {
      const { name } = chosen.value()
      const { leftOut } = target
      if (isDatedAhead(target)) return unknown(describeWrongDate(target, name), 'backup')
      const [missing] = listMissingRecords(chosen.value())
      if (missing !== undefined) return unknown(`${name} also lacks ${missing.what}`, 'backup')
      if (leftOut.length === 0) return known(computeWindowLength(target), `the date of ${name}`)
      return unknown(`${name} leaves out ${plural(leftOut.length, 'topic')}: ${joinTruncated(leftOut)}`, 'backup')
    },
  })
