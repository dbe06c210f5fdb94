// Reads the restores of a cluster from the journals of this machine and of colleagues, and says how they relate: which
// of them chose other records, and which unfinished one a later restore has superseded.

import { compact } from '../../collections.ts'
import { type Abandonment, findAbandonment, listAbandonAttempts } from '../../engine/abandonment.ts'
import { readJournal } from '../../engine/journal.ts'
import { isRunFinal } from '../../engine/run-state.ts'
import { KdrError } from '../../errors.ts'
import { advise, kdrNext, type Message } from '../../model/advice.ts'
import { toSharedIdentity } from '../../model/node.ts'
import { formatRestoreFlag, getRestoreFlag, RECORD_OPTIONS } from '../../model/restore-flags.ts'
import { isRunOfScenario } from '../../model/run-id.ts'
import type { RunStore } from '../../ports/run-store.ts'
import { type Instant, parseInstant } from '../../units.ts'
import { getTopicChoices, RESTORE_KINDS, type RecordChoices, type RestoreRun, readRestoreRuns } from './restore-run.ts'

export interface PastRestore extends RestoreRun {
  /** Whether the run has nothing left to do. */
  readonly isFinished: boolean
  /** Whether the run may have done more than its journal shows, as with a damaged one or a colleague's copy. */
  readonly mayLackLines: boolean
  /** When the run began, and when it or the run that abandoned it last wrote to its journal. */
  readonly startedAt: Instant
  readonly activeAt: Instant
  readonly abandoned: Abandonment | null
  /** The later restore that makes a resume of this unfinished one needless or harmful, or null. */
  readonly supersededBy: string | null
}

const isSameBackup = (a: RecordChoices, b: RecordChoices): boolean =>
  a.digests.length > 0 && b.digests.length > 0
    ? a.digests.some((digest) => b.digests.includes(digest))
    : a.backup === b.backup

/** For each option that chooses records, apart from the backup: a function that says how a restore has set it. */
const OTHER_RECORD_CHOICES = RECORD_OPTIONS.filter((name) => name !== 'name').map(
  (name) => (choices: RecordChoices) => formatRestoreFlag(choices, name).join(' ') || `no ${getRestoreFlag(name)}`,
)
const describeBackup = ({ backup }: RecordChoices): string => (backup === null ? 'no backup' : `the backup ${backup}`)

/** Lists each choice in which two restores differ, as the earlier one made it and as the later one does. */
export const compareChoices = (earlier: RecordChoices, later: RecordChoices): readonly (readonly [string, string])[] =>
  compact([
    !isSameBackup(earlier, later) && describeBackup,
    ...OTHER_RECORD_CHOICES.filter((describe) => describe(earlier) !== describe(later)),
    // Only the recovery of a topic, which has no digests, would bring these records back.
    earlier.hasSavedRecords &&
      later.digests.length > 0 &&
      ((choices: RecordChoices) => (choices === earlier ? 'saved records of the topic' : 'only those of the backup')),
  ]).map((describe) => [describe(earlier), describe(later)])

const findSuccessor = (restore: PastRestore, all: readonly PastRestore[]): PastRestore | undefined => {
  if (restore.isFinished || restore.abandoned !== null) return undefined
  const later = all.filter(({ startedAt, run }) => run !== restore.run && startedAt >= restore.startedAt)
  const takers = all.filter(({ run }) => [...restore.takenOver.values()].includes(run))

  // A resume would take the other run's records for those of clients. It no longer touches a topic that it has opened.
  const opened = new Set(restore.opened.topics)
  const withOtherRecords = takers.findLast((taker) =>
    [...restore.takenOver].some(
      ([name, by]) =>
        by === taker.run &&
        !opened.has(name) &&
        !taker.topics.get(name)?.isWithoutRecords &&
        compareChoices(getTopicChoices(restore, name), getTopicChoices(taker, name)).length > 0,
    ),
  )
  if (withOtherRecords !== undefined) return withOtherRecords

  // Only another rebuild does all the work of a rebuild, such as starting the applications.
  if (restore.kind === 'complete-loss')
    return [...later, ...takers].findLast(
      ({ kind, isFinished, activeAt }) => kind === 'complete-loss' && isFinished && activeAt >= restore.changedAt,
    )
  const isDoneByOthers =
    [...restore.topics.values()].every(
      ({ isWithoutRecords, state }) => isWithoutRecords || (restore.kind === 'topic' && state === 'open'),
    ) && takers.every(({ isFinished, options }) => isFinished && [restore.options.what, 'all'].includes(options.what))
  return isDoneByOthers ? takers.at(-1) : undefined
}

/** A journal that kdr may not read must not block a restore. Its records then count as of unknown origin. */
const readRestoreJournal = (store: RunStore, run: string) => {
  try {
    const folder = store.find(run)
    const { lines, broken } = readJournal(folder)
    return { lines, mayLackLines: broken !== null || folder.shared?.copy?.complete === false }
  } catch {
    return { lines: [], mayLackLines: true }
  }
}

const MAX_JOURNALS = 200

const isRestoreRunId = (run: string): boolean => RESTORE_KINDS.some((kind) => isRunOfScenario(run, kind))

type ClusterIdentity = Parameters<typeof toSharedIdentity>[0]

/** Reads the restores of a cluster, oldest first. */
export const readPastRestores = (store: RunStore, cluster: ClusterIdentity): readonly PastRestore[] => {
  const isOfCluster = (identity: string) => toSharedIdentity({ ...cluster, identity }) === toSharedIdentity(cluster)
  const journals = new Map(
    store
      .list()
      .filter(isRestoreRunId)
      .slice(0, MAX_JOURNALS)
      .toReversed()
      .map((run) => [run, readRestoreJournal(store, run)] as const)
      .filter(
        ([run, { lines }]) =>
          lines[0]?.type === 'run.started' && lines[0].run === run && isOfCluster(lines[0].identity),
      ),
  )
  const attempts = journals.size === 0 ? [] : listAbandonAttempts(store)

  const all = readRestoreRuns([...journals.values()].map(({ lines }) => lines)).map((restore): PastRestore => {
    const { lines = [], mayLackLines = true } = journals.get(restore.run) ?? {}
    const abandoned = findAbandonment(store, restore.run, attempts)
    const last = (abandoned && readRestoreJournal(store, abandoned.by).lines.at(-1)) ?? lines.at(-1)
    return {
      ...restore,
      isFinished: lines.some((line) => line.type === 'run.finished' && isRunFinal(line)),
      mayLackLines,
      startedAt: parseInstant(lines[0]?.at ?? ''),
      activeAt: parseInstant(last?.at ?? ''),
      abandoned,
      supersededBy: null,
    }
  })
  return all.map((restore) => ({ ...restore, supersededBy: findSuccessor(restore, all)?.run ?? null }))
}

/** Returns the id of the restore that has superseded this run, or null. */
export const findSupersedingRun = (store: RunStore, cluster: ClusterIdentity, run: string): string | null =>
  isRestoreRunId(run) ? (readPastRestores(store, cluster).find((each) => each.run === run)?.supersededBy ?? null) : null

export const adviseOnSupersededRun = (run: string): Message =>
  advise`${kdrNext('runs', 'abandon', run)} undoes what it has left changed`

/** Throws `run-superseded` if a resume of this run would undo or repeat a later restore. */
export const refuseSupersededRun = (store: RunStore, cluster: ClusterIdentity, run: string): void => {
  const successor = findSupersedingRun(store, cluster, run)
  if (successor === null) return
  throw new KdrError(`run ${run} cannot continue: the restore ${successor} has taken its place`, {
    code: 'run-superseded',
    exit: 'refused',
    hint: adviseOnSupersededRun(run),
  })
}
