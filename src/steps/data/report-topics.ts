// The task that ends `kdr recover topic`. It reports what has come back of each topic, what is lost, and which topics
// are left for another run.

import { getBackupStatus } from '../../backup/format/manifest.ts'
import { listSourceBackups } from '../../backup/recover/recipe.ts'
import { DEFAULT_RESTORE_OPTIONS } from '../../backup/restore/options.ts'
import { compact, joinTruncatedBy, sumBy } from '../../collections.ts'
import { decide, type Task } from '../../engine/task.ts'
import { formatRestoreFlag } from '../../model/restore-flags.ts'
import { listSetSwitches } from '../../model/scenario-flags.ts'
import { type Shortfall, shortfall } from '../../model/verdict.ts'
import { formatUtcTime, plural, seconds } from '../../units.ts'
import {
  DATA_REPORT_TASK_ID,
  type DataRecoveryOptions,
  listNamedTopics,
  type TopicObstacle,
  type TopicReport,
  type TopicsReport,
  type UnsavedPeriod,
} from '../data-context.ts'
import { adviseOnLoweredRetention, adviseOnRescue, describeEarlyRecords } from '../restore/left-out-records.ts'
import { listPurgeShortfalls, type RecoveredTopic } from './combine-records.ts'
import { describeTopicObstacle } from './each-topic.ts'

export const describeUnsavedPeriod = ({ from, to, atLeast, damaged }: UnsavedPeriod): string =>
  compact([
    `writes from ${formatUtcTime(from)} until the deletion (before ${formatUtcTime(to)})`,
    Boolean(atLeast) && `: at least ${plural(atLeast ?? 0, 'offset')}`,
    damaged && '; they are in no backup that kdr can use',
  ]).join('')

const listTopicShortfalls = (recovered: RecoveredTopic): readonly Shortfall[] => [
  ...listPurgeShortfalls(recovered.topic, recovered),
  ...recovered.sources.damage.map((what) => shortfall('backup-gap', what)),
  ...recovered.warnings.map((what) => shortfall('doubt', what)),
]

/** These records lie in the lost period, which the run judges by its length. So they do not make it incomplete. */
const listCountedLosses = ({ topic, unsaved, transactional }: RecoveredTopic): readonly Shortfall[] =>
  unsaved.flatMap((period) =>
    period.atLeast
      ? shortfall('records-lost', `${topic} has lost the ${describeUnsavedPeriod(period)}`, {
          // Markers and aborted records have offsets too, so their count is no lower limit for the records.
          records: transactional ? null : period.atLeast,
          accepted: true,
        })
      : [],
  )

const toStatus = (warnings: readonly string[]) =>
  getBackupStatus({ status: warnings.length === 0 ? 'complete' : 'incomplete', topics: 1 })

const toTopicReport = (recovered: RecoveredTopic): TopicReport => {
  const { topic, sources, unsaved, restored, purged, appended, removed, saved, groups, retainedOnly } = recovered
  const warnings = listTopicShortfalls(recovered).map(({ what }) => what)
  return {
    topic,
    status: toStatus(warnings),
    backups: listSourceBackups(sources),
    saved: saved?.name ?? null,
    restored,
    appended,
    removed,
    leftOut: retainedOnly ? Math.max(recovered.deleted?.records ?? 0, recovered.early) : 0,
    purged,
    unsaved,
    groups: groups.map(({ group }) => ({ group, repeats: appended })),
    warnings,
  }
}

/** Reads the result of the task in a journal. Up to kdr 0.10.0, it was the report of one topic. */
export const migrateTopicsReport = (journalled: object): TopicsReport => {
  if ('topics' in journalled) return journalled as TopicsReport
  const report = { purged: null, leftOut: 0, ...journalled } as TopicReport
  return { ...report, topics: [report], notRecovered: [], intact: [] }
}

/** Returns the words after `kdr` that recover these topics with the choices of this run. */
export const formatRecovery = (options: DataRecoveryOptions, topics: readonly string[]): readonly string[] => [
  'recover',
  'topic',
  ...topics,
  ...(options.backup === null ? [] : ['--backup', options.backup]),
  ...formatRestoreFlag(options, 'toTime'),
  ...listSetSwitches(options).map(({ word }) => word),
  ...formatRestoreFlag(options, 'fence'),
]

/** Lists the commands that bring back the records which were deleted early. A copy needs one for each backup. */
const listRescues = ({ store, toTime }: DataRecoveryOptions, topics: readonly RecoveredTopic[]) => {
  const isCopy = ({ sources }: RecoveredTopic) => toTime !== null || sources.original.id === null
  const early = topics.filter((each) => each.early > 0)
  return Array.from(
    Map.groupBy(early, (each) => (isCopy(each) ? each.sources.base?.backup?.name : undefined)),
    ([name, own]) => {
      const options = {
        ...DEFAULT_RESTORE_OPTIONS,
        store,
        name: name ?? 'latest',
        topics: own.map(({ topic }) => topic),
      }
      const facts = describeEarlyRecords(own.map(({ topic, early: records }) => ({ topic, records })))
      return adviseOnRescue(options, options.topics, `${facts}, so kdr has left them out`, name === undefined)
    },
  )
}

export interface RecoveryProgress {
  /** The topics that are still part of the run. */
  readonly listTopics: () => readonly RecoveredTopic[]
  readonly listObstacles: () => readonly TopicObstacle[]
  /** The topics that a guard has refused. The same command would not recover them either. */
  readonly listRefused?: () => readonly string[]
  readonly listIntact: () => readonly string[]
}

const listObstacleShortfalls = (
  options: DataRecoveryOptions,
  obstacles: readonly TopicObstacle[],
  refused: readonly string[],
) => {
  const retried = obstacles.flatMap(({ topic }) => (refused.includes(topic) ? [] : topic))
  return obstacles.map((obstacle) => ({
    ...shortfall('not-restored', describeTopicObstacle(obstacle)),
    ...(retried.length > 0 && { repair: formatRecovery(options, retried) }),
  }))
}

export const reportTopicRecovery = (options: DataRecoveryOptions, progress: RecoveryProgress): Task =>
  decide<TopicsReport>({
    id: DATA_REPORT_TASK_ID,
    title: 'Say what came back, and what no backup has',
    brief: true,
    why: 'Records between the last backup and the deletion are lost. Their producers may be able to send them again.',
    budget: { expected: seconds(1) },
    resolve: async () => {
      const [topics, notRecovered] = [progress.listTopics().map(toTopicReport), progress.listObstacles()]
      const warnings = [...notRecovered.map(describeTopicObstacle), ...topics.flatMap((each) => each.warnings)]
      const single = listNamedTopics(options).length === 1 && topics[0]
      return {
        target: {
          ...single,
          status: toStatus(warnings),
          warnings,
          topics,
          notRecovered,
          intact: progress.listIntact(),
        },
      }
    },
    migrate: migrateTopicsReport,
    followUps: () => [
      ...listRescues(options, progress.listTopics()),
      ...adviseOnLoweredRetention(progress.listTopics()),
    ],
    shortfalls: (_, { notRecovered }) => [
      ...listObstacleShortfalls(options, notRecovered, progress.listRefused?.() ?? []),
      ...progress.listTopics().flatMap((each) => [...listTopicShortfalls(each), ...listCountedLosses(each)]),
    ],
    summary: ({ topics }) => {
      const records = sumBy(topics, ({ restored, appended }) => restored + appended)
      return `${plural(records, 'record')} for ${joinTruncatedBy(topics, ({ topic }) => topic)}`
    },
  }).step
