// Reads what `kdr runs abandon` needs to know about the run that it gives up.
import { readAbandonAttempt, readJournalsOf } from '../../engine/abandonment.ts'
import { type JournalLine, readJournal } from '../../engine/journal.ts'
import { readTemporaryChanges } from '../../engine/left-changes/journal.ts'
import { isHarmlessEffect } from '../../engine/task.ts'
import { toSharedIdentity } from '../../model/node.ts'
import { isPairRunKind, PAIR_RUN_KINDS } from '../../model/pair/pair.ts'
import { ABANDON_RUNBOOK_ID } from '../../model/run-id.ts'
import type { RunStore } from '../../ports/run-store.ts'
import { RETENTION_RUNBOOK_ID } from '../../report/journal-summary.ts'
import type { AbandonedRun } from '../../steps/abandon/close-run.ts'
import { parseInstant } from '../../units.ts'
import { NAMED_SCENARIOS } from '../index.ts'
import { RESTORE_RUNBOOK_ID } from '../restore/runbook.ts'

type Lines = readonly JournalLine[]

const CHANGING_RUNBOOKS = [
  ...NAMED_SCENARIOS.map(({ id }) => id),
  ...PAIR_RUN_KINDS,
  RESTORE_RUNBOOK_ID,
  RETENTION_RUNBOOK_ID,
  ABANDON_RUNBOOK_ID,
]

/** Names the cluster of a run, or its pair. */
const nameSubject = ([first]: Lines): string | null => {
  if (first?.type !== 'run.started') return null
  return isPairRunKind(first.scenario) ? `pair ${first.cluster}` : toSharedIdentity(first)
}

const getLastChange = (lines: Lines) => parseInstant(lines.findLast(({ type }) => type === 'step.intent')?.at ?? '')

/** Lists the temporary changes of the run that no later run has taken back or taken over. */
const readRemainingChanges = (store: RunStore, id: string, lines: Lines): AbandonedRun['changes'] => {
  const later = readJournalsOf(store, CHANGING_RUNBOOKS)
    .filter((each) => nameSubject(each) === nameSubject(lines) && getLastChange(each) > getLastChange(lines))
    // An attempt that is resumed must have the same tasks as before.
    .filter((each) => readAbandonAttempt(each)?.isFinished !== false)
    .sort((a, b) => getLastChange(a) - getLastChange(b))
  return readTemporaryChanges(lines, ...later).filter(({ run }) => run === id)
}

const findUnfinishedMove = (store: RunStore, lines: Lines): AbandonedRun['unfinishedMove'] => {
  const [first] = lines
  if (first?.type !== 'run.started' || !isPairRunKind(first.scenario)) return undefined
  const hasBegun = lines.some((line) => line.type === 'step.intent' && !isHarmlessEffect(line.effect))
  const isFinished = readJournalsOf(store, PAIR_RUN_KINDS)
    .filter((each) => nameSubject(each) === nameSubject(lines) && getLastChange(each) >= getLastChange(lines))
    .some((each) => each.some((line) => line.type === 'step.settled' && line.step === 'finish-move'))
  return hasBegun && !isFinished ? { pair: first.cluster, kind: first.scenario } : undefined
}

/** `applications` are those of the configuration, because a journal lacks the secrets in their URLs. */
export const readAbandonedRun = (
  store: RunStore,
  id: string,
  applications: readonly { readonly name: string; readonly health: readonly string[] }[] = [],
): AbandonedRun => {
  const readAgain = () => readJournal(store.find(id)).lines
  const lines = readAgain()
  return {
    id,
    folder: store.find(id).path,
    lines,
    mayLackLines: store.find(id).shared?.copy?.complete === false,
    changes: readRemainingChanges(store, id, lines),
    unfinishedMove: findUnfinishedMove(store, lines),
    healthUrls: new Map(applications.map(({ name, health }) => [name, health])),
    readAgain,
    readRuns: (scenarios) => readJournalsOf(store, scenarios),
  }
}
