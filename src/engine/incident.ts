// An incident consists of all recoveries of one cluster until kdr sees that cluster healthy. This file finds the
// earlier runs of an incident in their journals, and collects what all of them have found out about the loss.

import {
  buildLossFinding,
  decideLoss,
  isLossFound,
  type Loss,
  type LossFinding,
  listCurrentFindings,
  mergeLostRecords,
} from '../model/loss.ts'
import { isSameCluster, type TargetIdentity, toSharedIdentity } from '../model/node.ts'
import { isOwnStepKey } from '../model/own-steps.ts'
import { ABANDON_RUNBOOK_ID, formatRunId, isRoutineRun, isRunOfScenario } from '../model/run-id.ts'
import type { Diagnosis, Verdict } from '../model/survey.ts'
import type { RunStore } from '../ports/run-store.ts'
import type { IncidentLog } from '../ports/world.ts'
import { hours, type Instant, parseInstant } from '../units.ts'
import { type Journal, type JournalLine, readJournal } from './journal.ts'
import { isSameTarget } from './journal-values.ts'
import { isRunFinal, replayJournal } from './run-state.ts'
import { isHarmlessEffect } from './task.ts'

/** A run that has been idle for longer than this belongs to an earlier incident. */
export const MAX_INCIDENT_IDLE_MS = hours(24)

/** The results of a diagnosis with which the brokers and their quorum work. */
const SERVING_VERDICTS: ReadonlySet<Verdict> = new Set(['healthy', 'at-risk', 'connect', 'applications'])

/**
 * Tells whether a diagnosis ends the incident. Normally the cluster must be healthy. If the health checks of a recovery
 * have just passed (`isVerified`), only another failure or missing data keeps the incident open. An incident with lost
 * data also stays open while kdr cannot read the backup store.
 */
export const isIncidentOver = (
  { verdict, recovery, storedData, unfinishedRestore }: Diagnosis,
  { isVerified, hasLostData }: { readonly isVerified: boolean; readonly hasLostData: boolean },
): boolean => {
  if (storedData === 'missing' || unfinishedRestore !== undefined || (storedData === 'unread' && hasLostData))
    return false
  return isVerified
    ? recovery === null && (SERVING_VERDICTS.has(verdict) || verdict === 'unknown')
    : verdict === 'healthy'
}

export interface IncidentRun {
  readonly run: string
  readonly lines: readonly JournalLine[]
  /** True if the end of the journal is unreadable. That part may have recorded a loss. */
  readonly isDamaged?: boolean
}

export interface IncidentSources {
  /** The runs of this machine, and those that colleagues share. */
  readonly runs: RunStore
  /** The time when kdr last saw the cluster healthy outside a recovery, or null if it never has. */
  readonly healthyAt: Instant | null
}

type ClusterTest = (started: Pick<TargetIdentity, 'cluster' | 'identity'>) => boolean

/**
 * Reads a run if it is a recovery of this cluster, and otherwise returns an empty list. A damaged journal is read up to
 * the damage. An unreadable one is ignored, because it must not block a recovery.
 */
const readRecovery = (store: RunStore, run: string, isOwn: ClusterTest): readonly IncidentRun[] => {
  try {
    const { lines, broken } = readJournal(store.find(run))
    const [first] = lines
    return first?.type === 'run.started' &&
      // Only the recovery of a cluster has this field.
      first.earlierRuns &&
      first.run === run &&
      isOwn(first)
      ? [{ run, lines, isDamaged: broken !== null }]
      : []
  } catch {
    return []
  }
}

const getLastActivity = ({ lines }: IncidentRun): Instant => parseInstant(lines.at(-1)?.at ?? '')

/** Lists the earlier runs that this run has recorded as part of its incident. */
export const listJoinedRuns = ({ lines }: IncidentRun): readonly string[] =>
  lines.flatMap((line) => ('earlierRuns' in line ? (line.earlierRuns ?? []) : []))

const hasEndedIncident = ({ lines }: IncidentRun): boolean =>
  lines.findLast((line) => line.type === 'run.finished')?.verdict.incident?.over === true

/** kdr reads this many of the newest journals however old they are, because an old run may have been resumed. */
const MIN_JOURNALS = 200

/** Reads the newest recoveries, the needed ones, and all that these have joined. */
const readRecoveries = (runs: RunStore, isOwn: ClusterTest, isNeeded = (_run: string) => false): IncidentRun[] => {
  const listed = runs.list().filter((run) => !isRoutineRun(run))
  const wanted = new Set(listed.filter((run, at) => at < MIN_JOURNALS || isNeeded(run)))
  const recoveries: IncidentRun[] = []
  // The loop also visits the runs that it adds.
  for (const run of wanted)
    for (const recovery of readRecovery(runs, run, isOwn)) {
      recoveries.push(recovery)
      for (const joined of listJoinedRuns(recovery)) wanted.add(joined)
    }
  return recoveries
}

/**
 * Finds the runs of the open incident, oldest first:
 *
 * 1. Read the recent recoveries of this cluster, and sort them by their last activity.
 * 2. Find the last closed one: it ended its incident, the cluster was seen healthy after it, or a long pause followed.
 * 3. Return the runs after that one.
 *
 * For a resume, the result omits the `resumed` run itself, and includes the runs of that run's own incident. No pause
 * closes an `abandoned` run: nothing else would pass its loss on to the next recovery.
 */
export const findIncidentRuns = (
  { runs, healthyAt }: IncidentSources,
  target: TargetIdentity,
  now: Instant,
  resumed?: string,
  abandoned?: string,
): readonly IncidentRun[] => {
  const isOwn: ClusterTest = ({ identity }) => isSameCluster(target, identity)
  // Later runs on other clusters, however many, must not hide a run of the incident.
  const oldestRecent = formatRunId(now - MAX_INCIDENT_IDLE_MS, '', '')
  const isNeeded = (run: string) => run >= oldestRecent || run === resumed || run === abandoned
  const recoveries = readRecoveries(runs, isOwn, isNeeded).sort(
    (a, b) => getLastActivity(a) - getLastActivity(b) || listJoinedRuns(a).length - listJoinedRuns(b).length,
  )

  const lastClosed = recoveries.findLastIndex((each, at) => {
    const [lastActiveAt, next] = [getLastActivity(each), recoveries[at + 1]]
    const isContinued = each.run === abandoned || (next !== undefined && listJoinedRuns(next).includes(each.run))
    const isIdle = (next === undefined ? now : getLastActivity(next)) - lastActiveAt > MAX_INCIDENT_IDLE_MS
    return hasEndedIncident(each) || lastActiveAt <= (healthyAt ?? 0) || (isIdle && !isContinued)
  })

  const joinedByResumed = recoveries.filter(({ run }) => run === resumed).flatMap(listJoinedRuns)
  const isRelated = (each: IncidentRun): boolean =>
    joinedByResumed.includes(each.run) || listJoinedRuns(each).some((run) => run === resumed)
  return recoveries.filter((each, at) => each.run !== resumed && (at > lastClosed || isRelated(each)))
}

export interface IncidentEnd {
  /** The run that has ended the incident, or null if another command has found the cluster healthy. */
  readonly by: string | null
}

/** kdr looks for the end of an incident in this many later journals. */
const MAX_LATER_RUNS = 50

/** Whether a recovery of the Schema Registry has found lost schemas. An empty registry can look healthy. */
const hasFoundLostSchemas = ({ lines }: IncidentRun): boolean =>
  lines.some((line) => line.type === 'choice.made' && line.choose === 'restore' && line.branch !== 'none')

/**
 * Finds what has ended the incident of an unfinished repair, which then needs no resume. Returns null for any other
 * run: a healthy cluster does not show that a restore, a rebuild, an undoing or a team's closing task is done.
 */
export const findIncidentEnd = ({ runs, healthyAt }: IncidentSources, repair: IncidentRun): IncidentEnd | null => {
  const [started] = repair.lines
  if (started?.type !== 'run.started' || !started.earlierRuns || hasEndedIncident(repair)) return null
  const finished = replayJournal(repair.lines)?.finished
  if (['complete-loss', ABANDON_RUNBOOK_ID].includes(started.scenario) || finished?.outcome === 'recovered') return null

  // A crashed run still has the lock, and only a recovery can count a loss that was accepted.
  const needsRecovery =
    !finished ||
    hasFoundLostSchemas(repair) ||
    repair.lines.some((line) => line.type === 'step.intent' && line.effect === 'lose-data')
  const lastActiveAt = getLastActivity(repair)
  const endsIncident = (other: IncidentRun): boolean =>
    hasEndedIncident(other) &&
    (hasFoundLostSchemas(other) || !hasFoundLostSchemas(repair)) &&
    getLastActivity(other) >= lastActiveAt &&
    (other.lines.some((line) => line.type === 'step.settled' && line.proves === 'recovery') ||
      listJoinedRuns(other).includes(repair.run))
  const isOwn: ClusterTest = ({ identity }) => toSharedIdentity({ ...started, identity }) === toSharedIdentity(started)
  // Ids begin with the second of the start. An older run may have been resumed since.
  const later = runs.list().filter((run) => run >= repair.run.slice(0, 'YYYYMMDD-HHMMSS'.length) && !isRoutineRun(run))
  const by = [...listJoinedRuns(repair), ...later.slice(-MAX_LATER_RUNS).reverse()].find(
    (run) => run !== repair.run && readRecovery(runs, run, isOwn).some(endsIncident),
  )
  if (by !== undefined) return { by }
  return !needsRecovery && lastActiveAt <= (healthyAt ?? 0) ? { by: null } : null
}

/**
 * Selects the runs whose loss a repair of servers includes. A rebuild that has deployed a new cluster reports the loss
 * of the old one: it waits for its resume, or has ended with every record of its backup. The repair then reports only
 * the loss of the new cluster.
 */
export const omitRebuiltCluster = (runs: readonly IncidentRun[]): readonly IncidentRun[] => {
  const at = runs.findLastIndex(({ run, lines }) => {
    const state = isRunOfScenario(run, 'complete-loss') ? replayJournal(lines) : null
    if (!state?.passed.has('apply-deployment')) return false
    const { finished } = state
    if (finished === null || !isRunFinal(finished)) return true
    const shortfalls = lines.findLast((line) => line.type === 'run.finished')?.verdict.shortfalls
    return finished.outcome === 'recovered' && shortfalls?.every(({ records }) => !records) === true
  })
  const later = runs.slice(at + 1)
  return later.some(({ run }) => isRunOfScenario(run, ABANDON_RUNBOOK_ID) || isRunOfScenario(run, 'complete-loss'))
    ? runs
    : later
}

/** Collects the findings about an incident's loss, oldest first. A task that runs again replaces its own finding. */
export class LossLedger {
  readonly #findings = new Map<string, LossFinding>()

  /** Reads the findings from journals. `live` is the current run, which has yet to measure the loss it accepted. */
  constructor(runs: readonly IncidentRun[], live?: string) {
    const entries = runs.flatMap(({ run, lines }) => lines.map((line) => ({ run, line, at: parseInstant(line.at) })))
    for (const { run, line } of entries.sort((a, b) => a.at - b.at)) {
      if (line.type === 'loss.found') this.add(run, line.loss.witness, line.loss)
      if (line.type === 'step.settled' && line.loss) this.add(run, line.key, line.loss)
      if (line.type === 'step.settled' && line.proves === 'recovery') this.#findings.delete(`${run} lose-data`)
      // An earlier run gave up records, and only that run knew what to compare in order to count them. Record a doubt,
      // which is removed above if that run went on to verify its recovery.
      if (line.type === 'step.intent' && line.effect === 'lose-data' && run !== live && !isOwnStepKey(line.key)) {
        const doubts = [`run ${run} has not measured the loss that was accepted in it`]
        this.add(run, 'lose-data', buildLossFinding('journal', line.key, { doubts }))
      }
    }

    for (const { run } of runs.filter(({ isDamaged }) => isDamaged))
      this.add(run, 'damaged', buildLossFinding('journal', run, { doubts: [`the journal of run ${run} is damaged`] }))
  }

  get findings(): readonly LossFinding[] {
    return listCurrentFindings([...this.#findings.values()])
  }

  add(run: string, key: string, finding: LossFinding): void {
    // Delete the old finding first, so that the new one moves to the end of the map's order.
    this.#findings.delete(`${run} ${key}`)
    this.#findings.set(`${run} ${key}`, finding)
  }
}

/** Returns the loss that these runs have found so far. */
export const readLossSoFar = (runs: readonly IncidentRun[]): Loss =>
  decideLoss({ findings: new LossLedger(runs).findings, isComplete: false })

/** The recoveries that were active after `since`, and that began between the two other times. */
interface RecoveryPeriod {
  readonly since: Instant
  readonly begunAfter: Instant
  readonly begunBefore: Instant
}

/** Counts by partition the records that these recoveries have found missing from the cluster's logs. */
export const countLostByPartition = (runs: RunStore, name: string, period: RecoveryPeriod) => {
  const later = readRecoveries(runs, ({ cluster }) => cluster === name).filter((run) => {
    const began = parseInstant(run.lines[0]?.at ?? '')
    return getLastActivity(run) > period.since && began > period.begunAfter && began < period.begunBefore
  })
  const findings = later.flatMap((run) => new LossLedger([run]).findings)
  return mergeLostRecords(findings.flatMap(({ witness, partitions }) => (witness === 'backup' ? [] : [partitions])))
}

/** Whether these runs have found a loss, have left something unrestored, or have set out to rebuild the cluster. */
export const involvesLostData = (runs: readonly IncidentRun[]): boolean =>
  isLossFound(readLossSoFar(runs)) ||
  runs.some(
    ({ run, lines }) =>
      isRunOfScenario(run, 'complete-loss') ||
      lines.some((line) => line.type === 'run.finished' && line.verdict.shortfalls.length > 0),
  )

/**
 * Opens the log through which tasks read and record the baselines and losses of the incident. `own` is the current
 * run's journal from before this resume. The results of its tasks are not listed as baselines, because the engine hands
 * them back to those tasks directly. `readOwnLines` reads that journal as it is now.
 */
export const openIncidentLog = (
  journal: Journal,
  ledger: LossLedger,
  own: IncidentRun,
  earlier: readonly IncidentRun[],
  readOwnLines: () => readonly JournalLine[],
): IncidentLog => ({
  listChanges: (step) =>
    [...earlier, { run: own.run, lines: readOwnLines() }].flatMap(({ run, lines }) =>
      lines.flatMap((line) =>
        ((line.type === 'step.intent' || line.type === 'step.settled') && line.step === step) ||
        (line.type === 'change.confirmed' && line.task === step)
          ? [{ target: line.target, isDone: line.type !== 'step.intent', isOwn: run === own.run }]
          : [],
      ),
    ),
  listBaselines: (steps) =>
    [...earlier, own].flatMap(({ run, lines }) => {
      const hasChanged = lines.some((line) => line.type === 'step.intent' && !isHarmlessEffect(line.effect))
      return lines.flatMap((line) =>
        line.type === 'baseline.kept' || (line.type === 'step.settled' && run !== own.run && steps.includes(line.step))
          ? [{ baseline: line.target, hasChanged }]
          : [],
      )
    }),
  keepBaseline: (target, { isDecision }) => {
    // A baseline that is the result of a task needs no entry here, because the journal gets it when that task ends.
    if (!isDecision) journal.record({ type: 'baseline.kept', target })
  },
  recordLoss: (loss) => {
    // Journal a finding only if it differs from the last one of the same source (`witness`).
    const {
      partitions = {},
      doubts = [],
      onlyAcksAll,
    } = ledger.findings.findLast(({ witness }) => witness === loss.witness) ?? {}
    if (onlyAcksAll === loss.onlyAcksAll && isSameTarget([partitions, doubts], [loss.partitions, loss.doubts])) return
    journal.record({ type: 'loss.found', loss })
    ledger.add(own.run, loss.witness, loss)
  },
})

/**
 * Returns the incident log for the tasks of a rehearsal, which is a dry run that a real run makes to look ahead. A
 * rehearsal journals no results of its tasks, so each baseline that shows a loss is stored in the real run's log,
 * `ofRun`. For `--dry-run` there is no real run, and nothing is stored.
 */
export const toRehearsalIncidentLog = (ofRun: IncidentLog | undefined): IncidentLog => ({
  listChanges: () => [],
  listBaselines: (steps) => ofRun?.listBaselines(steps) ?? [],
  keepBaseline: (baseline, { showsLoss }) => {
    if (showsLoss) ofRun?.keepBaseline(baseline, { isDecision: false, showsLoss })
  },
  recordLoss: (finding) => ofRun?.recordLoss(finding),
})
