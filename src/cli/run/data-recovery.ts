// Supports `kdr recover topic` and `kdr recover offsets`, which recover topics or one consumer group from backups.
// It builds their options and prints their report. It also has the report of `kdr recover complete-loss`, which lists
// what was not restored.

import { BACKUPS_TASK_ID } from '../../backup/protect/after-rebuild.ts'
import { RESTORE_REPORT_TASK_ID, type RestoreReport } from '../../backup/restore/options.ts'
import { compact, omitUndefined, sumBy, unique } from '../../collections.ts'
import type { EventSink } from '../../engine/events.ts'
import { decodeJournalValue } from '../../engine/journal-values.ts'
import { hasCode, usageError } from '../../errors.ts'
import { advise, kdr, type Message, type Spelt } from '../../model/advice.ts'
import { formatPartition } from '../../model/partitions.ts'
import { listSetSwitches, SCENARIO_FLAG_ROWS } from '../../model/scenario-flags.ts'
import { toBackupName } from '../../operations/backup-names.ts'
import type { BackupStores } from '../../operations/ports.ts'
import type { Scenario } from '../../scenarios/shared/scenario.ts'
import { describeUnsavedPeriod, migrateTopicsReport } from '../../steps/data/report-topics.ts'
import {
  DATA_REPORT_TASK_ID,
  type DataRecoveryOptions,
  type OffsetsReport,
  type RepairsReport,
  type TopicReport,
  type TopicsReport,
  toTopicNames,
} from '../../steps/data-context.ts'
import { formatExactUtcTime, formatUtcTime, plural } from '../../units.ts'
import type { ScenarioFlagTable } from '../commands/recover/spec.ts'
import { type CommonOptions, type OptionsOf, toFlagName } from '../flags.ts'
import type { Invocation } from '../invocation.ts'
import { type AdviceLayout, formatLabelledValues, formatTable, joinWithLimit, wrapText } from '../output/text.ts'
import { readRestoreSettings } from '../wiring/backup-store.ts'

type DataRecoveryFlags = CommonOptions & OptionsOf<ScenarioFlagTable>

const TOPIC_NAME_PATTERN = /^[\w.-]{1,249}$/

const refuseContradictions = (given: DataRecoveryFlags): void => {
  const isGiven = (name: string) => Reflect.get(given, name) !== undefined
  for (const { name, word, contradicts = {} } of SCENARIO_FLAG_ROWS)
    for (const [other, difference] of Object.entries(contradicts))
      if (isGiven(name) && isGiven(other))
        throw usageError(
          `${word} and ${toFlagName(other)} contradict each other`,
          compact(['use one of them', difference]).join(': '),
        )
}

/** Reads the topics to recover: their names, the time of `--deleted-since`, or both. */
const readTopicNames = ({ args, options: { deletedSince } }: Invocation<DataRecoveryFlags>) => {
  const names = unique(args[1] ? args[1].split(' ') : [])
  const usage = kdr('recover', 'topic', 'orders', 'payments')
  if (deletedSince !== undefined && deletedSince > Date.now())
    throw usageError(`--deleted-since ${formatExactUtcTime(deletedSince)} is in the future`, 'Z means UTC')
  if (names.length === 0 && deletedSince === undefined)
    throw usageError('the name of the topic is missing', advise`${usage}, or name a time with --deleted-since`)
  const wrong = names.find((name) => !TOPIC_NAME_PATTERN.test(name))
  if (wrong !== undefined)
    throw usageError(
      `${wrong} is not the name of a topic`,
      advise`name each topic, without wildcards or commas: ${usage}`,
    )
  return { ...toTopicNames(names), ...omitUndefined({ deletedSince }) }
}

/** Builds the options of `--after-loss`. It needs a store only for `--backup`, because the journals have the rest. */
const buildRepairOptions = ({ group, backup }: DataRecoveryFlags, stores: BackupStores): DataRecoveryOptions => {
  if (group === '') throw usageError('the name of the group is missing', 'name a group, or leave out --group')
  const given = backup?.split(',') ?? []
  const baselines = given.map((each) => toBackupName(each).replace(/\.json\.gz$/, ''))
  if (baselines.some((name) => name === '' || name === 'latest'))
    throw usageError(
      `--after-loss needs a saved state or backup from before the loss, but got --backup ${backup}`,
      advise`${kdr('assess')} prints the command with its name`,
    )

  const options = { name: group ?? '', backup: null, toTime: null, afterLoss: { baselines } }
  try {
    return { ...options, store: stores.choose(given[0]).where }
  } catch (error) {
    if (given.length > 0 || !hasCode(error, 'no-store')) throw error
    return { ...options, store: '' }
  }
}

/**
 * Builds the options of the recovery from the command line. Throws a usage error if they are wrong or no store is
 * named.
 */
export const buildDataOptions = (
  invocation: Invocation<DataRecoveryFlags>,
  { id, subject }: Scenario,
  stores: BackupStores,
): DataRecoveryOptions => {
  refuseContradictions(invocation.options)
  if (invocation.options.afterLoss) return buildRepairOptions(invocation.options, stores)
  const { group, backup, toTime = null, fromRun, fence } = invocation.options
  if (subject === 'group' && !group)
    throw usageError('the name of the group is missing', kdr('recover', id, '--group', 'billing'))
  const named = subject === 'group' ? { name: group ?? '' } : readTopicNames(invocation)
  if (toTime !== null && toTime > Date.now())
    throw usageError(
      `--to-time ${formatExactUtcTime(toTime)} is in the future`,
      'check the zone of that time: Z means UTC',
    )

  const { where } = stores.choose(backup)
  return {
    store: where,
    ...named,
    backup: backup === undefined ? null : toBackupName(backup),
    toTime,
    ...Object.fromEntries(listSetSwitches(invocation.options).map(({ name }) => [name, true])),
    ...(subject === 'topic' &&
      (fence === false || readRestoreSettings(invocation).fence === false) && { fence: false }),
    ...omitUndefined({ fromRun }),
  }
}

type ReportRows = readonly (readonly [label: string, value: Message])[]

const describeRepeatingGroups = (topics: readonly TopicReport[]): string => {
  const names = joinWithLimit(unique(topics.flatMap(({ groups }) => groups.map(({ group }) => group))))
  const mayRepeat = topics.some(({ groups, appended }) => groups.length > 0 && appended > 0)
  return mayRepeat ? `${names}; all appended records may be read a second time` : names
}

const describeLeftOutRecords = (count: number): string =>
  `${plural(count, 'record')} that Kafka had deleted before the last backup`

const listRestoredRows = ({ backups, saved, restored, purged }: TopicReport): ReportRows => {
  if (purged === null) return [['restored', `${plural(restored, 'record')} from ${backups[0] ?? saved}`]]
  return compact<ReportRows[number]>([
    ['restored', `${plural(purged.records, 'purged record')} from ${joinWithLimit(backups)}`],
    ['kept', `${plural(restored - purged.records, 'record')} that the topic still had`],
    purged.expiring > 0 && [
      'expiring',
      `at least ${plural(purged.expiring, 'restored record')} beyond its retention, which Kafka deletes once that is on`,
    ],
  ])
}

const listTopicRows = (report: TopicReport): ReportRows => {
  const { topic, saved, appended, removed, leftOut, unsaved, groups } = report
  const readCopy = kdr(
    'backup',
    'restore',
    `${saved}`,
    'all',
    '--topic',
    topic,
    '--topic-prefix',
    'saved.',
    '--no-groups',
  )
  return compact<ReportRows[number]>([
    ...listRestoredRows(report),
    appended > 0 && ['appended', `${plural(appended, 'record')} written since the deletion`],
    removed > 0 && ['removed', advise`${plural(removed, 'record')}; to read them: ${readCopy}`],
    leftOut > 0 && ['left out', describeLeftOutRecords(leftOut)],
    saved !== null && ['saved', `the replaced topic, as ${saved}`],
    ...unsaved.map((period) => ['lost', describeUnsavedPeriod(period)] as const),
    ['groups', groups.length === 0 ? 'none has an offset in the backups' : describeRepeatingGroups([report])],
  ])
}

/** Formats one row for each topic. A column that is 0 for all of them is left out. */
const formatTopicTable = ({ topics }: TopicsReport): readonly string[] => {
  const counts: Readonly<Record<string, (report: TopicReport) => number>> = {
    RESTORED: ({ restored }) => restored,
    APPENDED: ({ appended }) => appended,
    REMOVED: ({ removed }) => removed,
    'LEFT OUT': ({ leftOut }) => leftOut,
  }
  const columns = Object.entries(counts).filter(([, count], at) => at === 0 || topics.some((each) => count(each) > 0))
  const describeLoss = ({ unsaved }: TopicReport) => {
    const atLeast = sumBy(unsaved, (period) => period.atLeast ?? 0)
    return compact([
      unsaved[0] && `from ${formatUtcTime(unsaved[0].from).slice(11)}`,
      atLeast > 0 && `at least ${plural(atLeast, 'offset')}`,
    ])
  }
  const hasLoss = topics.some(({ unsaved }) => unsaved.length > 0)
  return formatTable([
    compact(['  TOPIC', ...columns.map(([title]) => title), hasLoss && 'LOST']),
    ...topics.map((each) => [
      `  ${each.topic}`,
      ...columns.map(([, count]) => String(count(each))),
      describeLoss(each).join(', '),
    ]),
  ])
}

/** Lists what the table of several topics has no room for. */
const listSharedRows = ({ topics, intact }: TopicsReport): ReportRows => {
  const copies = unique(compact(topics.map(({ saved }) => saved)))
  return compact<ReportRows[number]>([
    copies.length > 0 && ['saved', `the replaced topics, as ${joinWithLimit(copies)}`],
    topics.some(({ groups }) => groups.length > 0) && ['groups', describeRepeatingGroups(topics)],
    intact.length > 0 && ['intact', `nothing to recover: ${joinWithLimit(intact)}`],
  ])
}

const describeRepairedOffsets = (offsets: OffsetsReport['offsets']): string =>
  joinWithLimit(offsets.map((at) => `${formatPartition(at)} ${at.offset} (was ${at.before ?? 'none'})`))

const listOffsetRows = ({ source, offsets }: OffsetsReport): ReportRows => [
  ['as of', `${formatUtcTime(source.at)}, from ${source.name}`],
  ['offsets', describeRepairedOffsets(offsets)],
]

type DataReport = TopicsReport | OffsetsReport | RepairsReport

const describeDataReport = (report: DataReport): readonly [title: string, ReportRows, table?: readonly string[]] => {
  if ('topics' in report) {
    const [first] = report.topics
    return first !== undefined && 'topic' in report
      ? [`Topic ${first.topic}`, listTopicRows(first)]
      : [plural(report.topics.length, 'topic'), listSharedRows(report), formatTopicTable(report)]
  }
  if ('group' in report) return [`Offsets of group ${report.group}`, listOffsetRows(report)]
  return [
    'Groups set back',
    report.repairs.map(({ group, offsets }) => ['group', `${group}: ${describeRepairedOffsets(offsets)}`]),
  ]
}

/** Returns a collector that builds the report from the recovery's events, and formats it as text or JSON. */
export const createDataRecoveryReporter = (layout: AdviceLayout) => {
  let recoveryReport: DataReport | null = null
  let restoreReport: Spelt<RestoreReport> | null = null
  const sink: EventSink = (event) => {
    if (event.type !== 'step.settled' || event.target === null) return
    if (event.step === DATA_REPORT_TASK_ID) {
      const report = decodeJournalValue(event.target) as DataReport
      recoveryReport = 'topic' in report ? migrateTopicsReport(report) : report
    }
    if (event.step === RESTORE_REPORT_TASK_ID) restoreReport = decodeJournalValue(event.target) as Spelt<RestoreReport>
  }

  const getReport = () => {
    if (recoveryReport === null || restoreReport === null) return recoveryReport
    return {
      ...recoveryReport,
      status: restoreReport.status === 'incomplete' ? restoreReport.status : recoveryReport.status,
      notRestored: restoreReport.notRestored,
    }
  }

  const lines = (): readonly string[] => {
    const report = getReport()
    if (report === null) return []
    const [title, rows, table = []] = describeDataReport(report)
    const remarks = [
      ...report.warnings,
      ...(restoreReport?.notRestored ?? []).map(({ what, why }) => `${what}: ${why}`),
    ]
    return [
      '',
      `${title}${report.status === 'incomplete' ? ', INCOMPLETE' : ''}`,
      ...table,
      ...formatLabelledValues(rows, layout),
      ...remarks.flatMap((remark) => wrapText(remark, layout, '  - ', '    ')),
    ]
  }

  return {
    sink,
    lines,
    json: (run: object) => ({ ...run, recovery: getReport() }),
  }
}

/** Collects the report of a rebuilt cluster, which names what was not restored, and says whether backups run. */
export const createRebuildReporter = (layout: AdviceLayout) => {
  let restoreReport: Spelt<RestoreReport> | null = null
  let hasUnacceptedShortfall = false
  let backups: { readonly target: unknown; readonly detail: string } | undefined
  const sink: EventSink = (event) => {
    if (event.type === 'step.settled' && event.step === BACKUPS_TASK_ID) backups = event
    if (event.type === 'run.finished')
      hasUnacceptedShortfall = event.verdict.shortfalls.some(({ accepted }) => !accepted)
    if (event.type === 'step.settled' && event.step === RESTORE_REPORT_TASK_ID)
      restoreReport = decodeJournalValue(event.target) as Spelt<RestoreReport> | null
  }

  const getReport = () => (hasUnacceptedShortfall ? restoreReport : null)
  return {
    sink,
    lines: (): readonly string[] => {
      const items = getReport()?.notRestored ?? []
      const lines = items.flatMap(({ what, why }) => wrapText(`${what}: ${why}`, layout, '  - ', '    '))
      return [
        ...(lines.length === 0 ? [] : ['', 'The cluster is back, but the restore is INCOMPLETE', ...lines]),
        ...(backups === undefined ? [] : ['', ...wrapText(`Backups: ${backups.detail}`, layout)]),
      ]
    },
    json: (run: object) => ({
      ...run,
      ...omitUndefined({ notRestored: getReport()?.notRestored, backups: backups?.target }),
    }),
  }
}
