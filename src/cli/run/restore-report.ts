// Collects what a restore adds to the result of its run: its report, and the forecast of its duration.
import type { RestoreForecast } from '../../backup/restore/forecast.ts'
import { RESTORE_REPORT_TASK_ID, type RestoreOptions, type RestoreReport } from '../../backup/restore/options.ts'
import { isPlainObject } from '../../collections.ts'
import type { EventSink } from '../../engine/events.ts'
import { decodeJournalValue } from '../../engine/journal-values.ts'
import type { RunbookPart } from '../../engine/task/runbook.ts'
import type { Spelt } from '../../model/advice.ts'
import { formatRestoreReport } from '../commands/backup/output.ts'
import type { RunResultReport } from '../output/renderers.ts'
import type { AdviceLayout } from '../output/text.ts'

const isRestoreReport = (value: unknown): value is Spelt<RestoreReport> =>
  typeof value === 'object' && value !== null && 'notRestored' in value

/** The fields of the JSON document if no restore was verified. */
const EMPTY_RESTORE_JSON = {
  status: null,
  topics: null,
  records: null,
  expiring: null,
  leftOut: null,
  offsets: null,
  groups: null,
  partitions: [],
  notRestored: [],
  inconsistent: [],
} as const

/** Takes the report of a restore from the run's events, and offers it as text and as JSON. */
export const createRestoreReporter = ({ name, what }: Pick<RestoreOptions, 'name' | 'what'>, layout: AdviceLayout) => {
  let report: Spelt<RestoreReport> | null = null
  const sink: EventSink = (event) => {
    if (event.type !== 'step.settled' || event.step !== RESTORE_REPORT_TASK_ID) return
    const target: unknown = decodeJournalValue(event.target)
    if (isRestoreReport(target)) report = target
  }
  return {
    sink,
    json: (run: object) => ({ ...run, schema: 'kdr/restore/1', name, what, ...(report ?? EMPTY_RESTORE_JSON) }),
    lines: () => (report === null ? [] : formatRestoreReport(report, layout)),
  }
}

/**
 * Adds the forecast that a task of the restore computes to the JSON report. It wraps the list of steps to see the
 * result of that task, because a dry run reports it in no event.
 */
export const withForecast = (report: RunResultReport): RunResultReport => {
  let forecast: RestoreForecast | null = null
  const watchPart = (part: RunbookPart): RunbookPart => {
    if (part.kind === 'phase') return { ...part, parts: part.parts.map(watchPart) }
    if (part.kind !== 'step' || part.onDecided === undefined) return part
    const onDecided = (target: unknown): void => {
      part.onDecided?.(target)
      if (isPlainObject(target) && 'forecast' in target) forecast = target['forecast'] as RestoreForecast | null
    }
    return { ...part, onDecided }
  }
  return {
    ...report,
    watch: (runbook) => ({ ...runbook, steps: (options) => runbook.steps(options).map(watchPart) }),
    json: (run) => report.json({ ...run, forecast }),
  }
}
