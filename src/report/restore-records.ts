// Keeps a small record about each restore for later commands: how fast it loaded, and on which topics it left retention
// suspended. A record is derived from the run's journal. A copy in the backup store, without the names of topics,
// serves machines that lack the journal.
import * as v from 'valibot'
import { parseChecksummedJson } from '../backup/format/json.ts'
import { countLoadWorkers, MIN_TRIAL_BYTES } from '../backup/restore/forecast.ts'
import {
  type MeasuredLoad,
  RESTORE_REPORT_TASK_ID,
  type RestoreOptions,
  type RestoreReport,
} from '../backup/restore/options.ts'
import type { RestorePlan } from '../backup/restore/plan.ts'
import { RESTORE_KINDS, type RestoreRun, readRestoreRun } from '../backup/restore/restore-run.ts'
import { LOAD_TASK_ID, listStageTaskIds, PRESERVE_OFFSETS_TASK_ID } from '../backup/restore/task-ids.ts'
import { listStoredObjects, putIfAbsent, readWholeObject } from '../backup/store/small-objects.ts'
import { compact, pick, sumBy, unique } from '../collections.ts'
import type { JournalLine } from '../engine/journal.ts'
import { decodeJournalValue } from '../engine/journal-values.ts'
import { readTemporaryChanges } from '../engine/left-changes/journal.ts'
import { isRunFinal } from '../engine/run-state.ts'
import { KdrError, onCode } from '../errors.ts'
import { withChecksum } from '../model/formats/checksum.ts'
import { listLeftItems } from '../model/left-changes.ts'
import { isRunOfScenario } from '../model/run-id.ts'
import { mapConcurrently } from '../ports/async.ts'
import type { BackupStoreReader, BackupStoreWriter } from '../ports/backup-store.ts'
import type { RunStore } from '../ports/run-store.ts'
import { parseInstant } from '../units.ts'
import { type RunSummary, readRunSummary } from './history.ts'
import { isLineType, RETENTION_RUNBOOK_ID } from './journal-summary.ts'

const positiveSchema = v.pipe(v.number(), v.finite(), v.gtValue(0))

const recordSchema = v.object({
  schema: v.literal('kdr/restore-record/1'),
  run: v.string(),
  load: v.nullable(
    v.object({
      run: v.string(),
      at: v.string(),
      bytes: positiveSchema,
      weight: v.nullish(positiveSchema, null),
      seconds: positiveSchema,
      workers: positiveSchema,
      offsetsPerSecond: v.nullable(positiveSchema),
    }),
  ),
  /** The topics whose retention the restore has suspended. The backup store keeps them under this name. */
  heldRetention: v.nullable(
    v.object({
      backup: v.string(),
      toTime: v.nullable(v.number()),
      topicPrefix: v.optional(v.string()),
      topicIds: v.array(v.string()),
      /**
       * The settings that turn it on, by topic id, or by name on a Kafka without ids. A record that kdr 0.11.0 or older
       * has stored lacks them.
       */
      settings: v.optional(v.record(v.string(), v.record(v.string(), v.nullable(v.string())))),
    }),
  ),
  /** The ids of the topics whose retention this run has turned on again. */
  returnedIds: v.optional(v.array(v.string())),
})

export type RestoreRecord = v.InferOutput<typeof recordSchema>

/** Lists the journalled results of every task with this id. */
const listSettledTargets = <T>(lines: readonly JournalLine[], id: string): readonly T[] =>
  lines
    .filter(isLineType('step.settled'))
    .flatMap(({ step, target }) => (step === id && target !== null ? [decodeJournalValue(target) as T] : []))

/**
 * Sums up the records and the time of one task over all stages of a restore. The time of questions does not count, and
 * a task that was begun twice is left out.
 */
const measureTask = (lines: readonly JournalLine[], id: string) => {
  const ids = listStageTaskIds(id)
  const stepLines = lines.filter(isLineType('step.intent', 'step.acted')).filter(({ step }) => ids.includes(step))
  const spans = unique(stepLines.map(({ key }) => key)).flatMap((key) => {
    const [intent, acted, secondAttempt] = stepLines.filter((line) => line.key === key)
    if (intent?.type !== 'step.intent' || acted?.type !== 'step.acted' || secondAttempt !== undefined) return []
    const { records } = intent.target as { readonly records: number }
    return [{ records, seconds: Math.max(1, parseInstant(acted.at) - parseInstant(intent.at)) / 1000 }]
  })
  return { records: sumBy(spans, ({ records }) => records), seconds: sumBy(spans, ({ seconds }) => seconds) }
}

/**
 * The fewest offsets that a restore must have filled for their rate to count. It fills offsets with empty records, so
 * that the real records get their old ones.
 */
const MIN_MEASURED_OFFSETS = 50e6
/**
 * The share of the planned records that must have been loaded for the speed to count. Tasks count records, and record
 * sizes differ by topic, so the bytes are known only if nearly all were loaded.
 */
const MIN_LOADED_SHARE = 0.9

/**
 * Returns how fast the run has loaded its records, or null if that says nothing about other restores, for example
 * because its speed was limited.
 */
const measureLoad = ({ run, lines }: RunSummary, options: RestoreOptions, plan: RestorePlan): MeasuredLoad | null => {
  const [load, fill] = [measureTask(lines, LOAD_TASK_ID), measureTask(lines, PRESERVE_OFFSETS_TASK_ID)]
  const share = Math.min(1, load.records / plan.records)
  // The plan of an older kdr has no forecast, and its rate says nothing about this one.
  const bytes = Math.round((plan.forecast?.bytes ?? 0) * share)
  if (options.bytesPerSecond !== null || !(share >= MIN_LOADED_SHARE && bytes > 0)) return null
  // With a weight that is too high, the rate would make later forecasts too short.
  if (plan.forecast?.isWeightGuessed) return null
  return {
    run,
    at: lines.at(-1)?.at ?? '',
    bytes,
    weight: plan.forecast?.weight ?? null,
    seconds: load.seconds,
    workers: countLoadWorkers(options),
    offsetsPerSecond: fill.records < MIN_MEASURED_OFFSETS ? null : fill.records / fill.seconds,
  }
}

/** Finds the topics on which the restore has left retention suspended. Returns null if there are none. */
const findJournalledSuspension = (
  { lines }: RunSummary,
  { options: { name: backup, toTime, topicPrefix }, topics }: RestoreRun,
): RestoreRecord['heldRetention'] => {
  const left = listLeftItems(readTemporaryChanges(lines), 'suspended-retention')
  if (left.length === 0) return null
  const topicIds = compact(left.map(({ name }) => topics.get(name)?.id))
  const settings = Object.fromEntries(left.map(({ name, settings }) => [topics.get(name)?.id ?? name, settings]))
  return { backup, toTime, ...(topicPrefix && { topicPrefix }), topicIds, settings }
}

/**
 * Builds the record of a run, or returns null if the run has neither planned a restore nor turned a retention on. The speed is
 * included only if the run loaded from the store at `where`. The recovery of a topic loads from memory.
 */
export const toRestoreRecord = (summary: RunSummary, where: string | null): RestoreRecord | null => {
  const returnedIds = listSettledTargets<{ topics: { id?: string | null }[] }>(
    summary.lines,
    'restore-retention',
  ).flatMap(({ topics }) => compact(topics.map(({ id }) => id)))
  const empty = { schema: 'kdr/restore-record/1', run: summary.run, load: null, heldRetention: null } as const
  if (returnedIds.length > 0) return { ...empty, returnedIds }

  const restore = readRestoreRun(summary.lines)
  if (restore?.plan == null) return null
  const { kind, options, plan } = restore
  return {
    ...empty,
    load: kind !== 'topic' && options.store === where ? measureLoad(summary, options, plan) : null,
    heldRetention: findJournalledSuspension(summary, restore),
  }
}

/**
 * How many records of each kind of run are read. The limit is for each kind, so that many trial restores do not hide a
 * complete loss. It is low because the metrics read the records often.
 */
const MAX_RECORDS = 10

/** One incident may need a recovery for each topic. The store has only those that have left retention suspended. */
const MAX_STORED_TOPIC_RECORDS = 200

/** Selects the recent runs that load records or turn a retention on from `names`, which has the newest first. */
const selectRecent = (names: readonly string[], ofTopics = MAX_RECORDS): readonly string[] =>
  [...RESTORE_KINDS, RETENTION_RUNBOOK_ID].flatMap((kind) =>
    names
      .filter((name) => isRunOfScenario(name, kind))
      .slice(0, kind === 'topic' || kind === RETENTION_RUNBOOK_ID ? ofTopics : MAX_RECORDS),
  )

export const listLocalRestoreRecords = (runs: RunStore, where: string | null): readonly RestoreRecord[] =>
  compact(selectRecent(runs.list()).map((run) => toRestoreRecord(readRunSummary(runs, run), where)))

/** Lists the finished restores that have loaded all topics of a backup under their own names. */
export const listWholeRestores = (runs: RunStore) =>
  selectRecent(runs.list(), 0).flatMap((run) => {
    const summary = readRunSummary(runs, run)
    const [{ started, finished, lines }, options] = [summary, readRestoreRun(summary.lines)?.options]
    if (started === null || finished === null || !isRunFinal(finished) || options === undefined) return []
    if (options.what === 'metadata' || options.topics.length > 0 || options.topicPrefix !== null) return []
    return listSettledTargets<RestoreReport>(lines, RESTORE_REPORT_TASK_ID).map((report) => ({
      cluster: started.cluster,
      finishedAt: parseInstant(finished.at),
      options,
      report,
    }))
  })

const RECORD_FOLDER = 'restored/'
const PARALLEL_RESTORE_RECORD_READS = 8

/** Reads the recent records from the store, except damaged ones and those of a later kdr. Throws the store's errors. */
export const listStoredRestoreRecords = async (
  store: BackupStoreReader,
  signal: AbortSignal,
): Promise<readonly RestoreRecord[]> => {
  const objects = await listStoredObjects(store, RECORD_FOLDER, signal)
  const recent = selectRecent(objects.map(({ name }) => name).toReversed(), MAX_STORED_TOPIC_RECORDS)
  const files = await mapConcurrently(
    objects.filter(({ name }) => recent.includes(name)),
    PARALLEL_RESTORE_RECORD_READS,
    (object) => readWholeObject(store, object, signal),
  )
  return files.flatMap((file) => {
    try {
      return [
        parseChecksummedJson(recordSchema, file.toString(), (why) => new KdrError(why, { code: 'archive-corrupt' })),
      ]
    } catch (error) {
      return onCode([], 'archive-corrupt')(error)
    }
  })
}

/** Returns the record for the store, without the name of any topic, or null if other machines have no use for it. */
export const toSharedRecord = (record: RestoreRecord): RestoreRecord | null => {
  const { load, heldRetention: held, returnedIds } = record
  if (returnedIds !== undefined) return record
  if (held?.topicIds.length)
    return { ...record, heldRetention: { ...held, settings: pick(held.settings ?? {}, held.topicIds) } }
  return (load?.bytes ?? 0) >= MIN_TRIAL_BYTES ? { ...record, heldRetention: null } : null
}

/** Writes a record to the store. After a resume it gets a new name, because a store may forbid overwriting. */
export const storeRestoreRecord = (
  store: BackupStoreWriter,
  record: RestoreRecord,
  journalLines: number,
  signal: AbortSignal,
) =>
  putIfAbsent(
    store,
    `${RECORD_FOLDER}${record.run}.${journalLines}.json`,
    `${JSON.stringify(withChecksum(record))}\n`,
    signal,
  )

/** Leaves out each retention that a later run has turned on. If it is off again, that is the operator's choice. */
export const omitReturnedRetention = (records: readonly RestoreRecord[]): readonly RestoreRecord[] =>
  records.map(({ heldRetention: held, ...record }) => {
    const returned = new Set(records.flatMap(({ run, returnedIds = [] }) => (run > record.run ? returnedIds : [])))
    const omit = (ids: readonly string[]) => ids.filter((id) => !returned.has(id))
    const settings = held?.settings && { settings: pick(held.settings, omit(Object.keys(held.settings))) }
    return { ...record, heldRetention: held && { ...held, topicIds: omit(held.topicIds), ...settings } }
  })

/** Lists the measured loads, newest first, one for each run. */
export const listMeasuredLoads = (records: readonly RestoreRecord[]): readonly MeasuredLoad[] =>
  [...new Map(compact(records.map(({ load }) => load)).map((load) => [load.run, load])).values()].sort((a, b) =>
    b.at.localeCompare(a.at),
  )
