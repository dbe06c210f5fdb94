// Supports `kdr recover topic` and `kdr recover offsets`, which recover one topic or one consumer group from backups.
// It builds their options and prints their report. It also has the report of `kdr recover complete-loss`, which lists
// what was not restored.
import { BACKUPS_STEP_ID } from '../../backup/protect/after-rebuild.ts'
import { RESTORE_REPORT_STEP_ID, type RestoreReport } from '../../backup/restore/options.ts'
import { compact, omitUndefined } from '../../collections.ts'
import type { EventSink } from '../../engine/events.ts'
import { decodeJournalValue } from '../../engine/journal-values.ts'
import { hasCode, usageError } from '../../errors.ts'
import { advise, kdr, type Spelt, spellCommands } from '../../model/advice.ts'
import type { CommandSelection } from '../../model/kdr-command.ts'
import { formatPartition } from '../../model/partitions.ts'
import { toBackupName } from '../../operations/backup-names.ts'
import type { BackupStores } from '../../operations/ports.ts'
import type { Scenario } from '../../scenarios/shared/scenario.ts'
import {
  DATA_REPORT_STEP_ID,
  type DataRecoveryOptions,
  type OffsetsReport,
  type RepairsReport,
  type TopicReport,
} from '../../steps/data/context.ts'
import { describeUnsavedPeriod } from '../../steps/data/find-topic.ts'
import { formatExactUtcTime, formatUtcTime, type Instant, plural } from '../../units.ts'
import type { CommonOptions } from '../flags.ts'
import type { Invocation } from '../invocation.ts'
import type { AdviceLayout } from '../output/next.ts'
import { formatLabelledValues, joinWithLimit, wrapListItem, wrapText } from '../output/text.ts'

interface DataRecoveryFlags extends CommonOptions {
  readonly group?: string
  readonly backup?: string
  readonly toTime?: Instant
  readonly retainedOnly?: boolean
  readonly restorePurged?: boolean
  readonly fromRun?: string
  readonly afterLoss?: boolean
}

const TOPIC_NAME_PATTERN = /^[\w.-]{1,249}$/

/** Builds the options of `--after-loss`. It needs a store only for `--backup`, because the journals have the rest. */
const buildRepairOptions = (
  { group, backup, toTime, fromRun }: DataRecoveryFlags,
  stores: BackupStores,
): DataRecoveryOptions => {
  if (toTime !== undefined)
    throw usageError(
      '--after-loss and --to-time contradict each other',
      'use one of them: --after-loss sets groups back to where a log was cut, and --to-time to their earlier offsets',
    )
  if (fromRun !== undefined) throw usageError('--after-loss and --from-run contradict each other', 'use one of them')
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
  if (invocation.options.afterLoss) return buildRepairOptions(invocation.options, stores)
  const { group, backup, toTime = null, retainedOnly, restorePurged, fromRun } = invocation.options
  const name = subject === 'group' ? group : invocation.args[1]
  const usage = subject === 'group' ? kdr('recover', id, '--group', 'billing') : kdr('recover', id, 'orders')
  if (name === undefined || name === '') throw usageError(`the name of the ${subject} is missing`, usage)
  if (subject === 'topic' && !TOPIC_NAME_PATTERN.test(name))
    throw usageError(`${name} is not the name of a topic`, advise`name one topic, without wildcards: ${usage}`)
  if (backup !== undefined && toTime !== null)
    throw usageError('--backup and --to-time contradict each other', 'use one of them')
  if (fromRun !== undefined && (backup !== undefined || toTime !== null))
    throw usageError(
      `--from-run and ${toTime === null ? '--backup' : '--to-time'} contradict each other`,
      'use one of them',
    )
  if (restorePurged && toTime !== null)
    throw usageError(
      '--restore-purged and --to-time contradict each other',
      'use one of them: --restore-purged keeps the newer records, and --to-time removes them',
    )
  if (restorePurged && retainedOnly)
    throw usageError(
      '--restore-purged and --retained-only contradict each other',
      'use one of them: --restore-purged brings back the records that --retained-only leaves out',
    )
  if (toTime !== null && toTime > Date.now())
    throw usageError(
      `--to-time ${formatExactUtcTime(toTime)} is in the future`,
      'a time without a zone is local; Z means UTC',
    )

  const { where } = stores.choose(backup)
  return {
    store: where,
    name,
    backup: backup === undefined ? null : toBackupName(backup),
    toTime,
    ...(retainedOnly && { retainedOnly }),
    ...(restorePurged && { restorePurged }),
    ...omitUndefined({ fromRun }),
  }
}

type ReportRows = readonly (readonly [label: string, value: string])[]

const describeRepeatingGroups = ({ groups }: TopicReport): string =>
  joinWithLimit(
    groups.map(({ group, repeats }) =>
      repeats === 0 ? group : `${group} (reads ${plural(repeats, 'appended record')} again)`,
    ),
  )

const listRestoredRows = ({ backups, saved, restored, purged }: TopicReport): ReportRows => {
  // The report of a run that an older kdr has journalled lacks the field.
  if (purged == null) return [['restored', `${plural(restored, 'record')} from ${backups[0] ?? saved}`]]
  return compact<ReportRows[number]>([
    ['restored', `${plural(purged.records, 'purged record')} from ${joinWithLimit(backups)}`],
    ['kept', `${plural(restored - purged.records, 'record')} that the topic still had`],
    purged.expiring > 0 && [
      'expiring',
      `at least ${plural(purged.expiring, 'restored record')} beyond its retention, which Kafka deletes again`,
    ],
  ])
}

const listTopicRows = (report: TopicReport, selection: CommandSelection | undefined): ReportRows => {
  const { topic, saved, appended, removed, unsaved, groups } = report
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
    removed > 0 && ['removed', `${plural(removed, 'record')}; to read them: ${spellCommands(readCopy, selection)}`],
    saved !== null && ['saved', `the replaced topic, as ${saved}`],
    ...unsaved.map((period) => ['lost', describeUnsavedPeriod(period)] as const),
    ['groups', groups.length === 0 ? 'none has an offset in the backups' : describeRepeatingGroups(report)],
  ])
}

const describeRepairedOffsets = (offsets: OffsetsReport['offsets']): string =>
  joinWithLimit(offsets.map((at) => `${formatPartition(at)} ${at.offset} (was ${at.before ?? 'none'})`))

const listOffsetRows = ({ source, offsets }: OffsetsReport): ReportRows => [
  ['as of', `${formatUtcTime(source.at)}, from ${source.name}`],
  ['offsets', describeRepairedOffsets(offsets)],
]

type DataReport = TopicReport | OffsetsReport | RepairsReport

const describeDataReport = (report: DataReport, { selection }: AdviceLayout): readonly [title: string, ReportRows] => {
  if ('topic' in report) return [`Topic ${report.topic}`, listTopicRows(report, selection)]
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
    if (event.step === DATA_REPORT_STEP_ID) recoveryReport = decodeJournalValue(event.target) as DataReport
    if (event.step === RESTORE_REPORT_STEP_ID) restoreReport = decodeJournalValue(event.target) as Spelt<RestoreReport>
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
    const [title, rows] = describeDataReport(report, layout)
    const remarks = [
      ...report.warnings,
      ...(restoreReport?.notRestored ?? []).map(({ what, why }) => `${what}: ${why}`),
    ]
    return [
      '',
      `${title}${report.status === 'incomplete' ? ', INCOMPLETE' : ''}`,
      ...formatLabelledValues(rows, layout.columns),
      ...remarks.flatMap((remark) => wrapListItem(remark, layout.columns)),
    ]
  }

  return {
    sink,
    lines,
    json: (run: object) => ({ ...run, recovery: getReport() }),
  }
}

/** Collects the report of a rebuilt cluster, which names what was not restored, and says whether backups run. */
export const createRebuildReporter = (columns: number) => {
  let restoreReport: Spelt<RestoreReport> | null = null
  let hasUnacceptedShortfall = false
  let backups: { readonly target: unknown; readonly detail: string } | undefined
  const sink: EventSink = (event) => {
    if (event.type === 'step.settled' && event.step === BACKUPS_STEP_ID) backups = event
    if (event.type === 'run.finished')
      hasUnacceptedShortfall = event.verdict?.shortfalls.some(({ accepted }) => !accepted) === true
    if (event.type === 'step.settled' && event.step === RESTORE_REPORT_STEP_ID)
      restoreReport = decodeJournalValue(event.target) as Spelt<RestoreReport> | null
  }

  const getReport = () => (hasUnacceptedShortfall ? restoreReport : null)
  return {
    sink,
    lines: (): readonly string[] => {
      const items = getReport()?.notRestored ?? []
      const lines = items.flatMap(({ what, why }) => wrapListItem(`${what}: ${why}`, columns))
      return [
        ...(lines.length === 0 ? [] : ['', 'The cluster is back, but the restore is INCOMPLETE', ...lines]),
        ...(backups === undefined ? [] : ['', ...wrapText(`Backups: ${backups.detail}`, columns)]),
      ]
    },
    json: (run: object) => ({
      ...run,
      ...omitUndefined({ notRestored: getReport()?.notRestored, backups: backups?.target }),
    }),
  }
}
