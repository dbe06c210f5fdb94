// Adds to the verdict of a run what it has left changed.

import { EXIT_CODES } from '../../errors.ts'
import { kdr, spellCommands } from '../../model/advice.ts'
import { type DescribedChange, listLeftItems, outlastsRun } from '../../model/left-changes.ts'
import { isPairRunKind } from '../../model/pair/pair.ts'
import type { FollowUp } from '../../model/verdict.ts'
import type { RunFolder } from '../../ports/run-store.ts'
import { seconds } from '../../units.ts'
import type { RunContext } from '../context.ts'
import { CREATE_SETS_TASK } from '../cut-off-sets.ts'
import { readJournal } from '../journal.ts'
import { isRunFinal } from '../run-state.ts'
import type { JudgedRun } from '../verdict.ts'
import { MARKED_TOPICS } from './check.ts'
import { readTemporaryChanges } from './journal.ts'
import { observeLeftChanges } from './observe.ts'

const CHECK_TIMEOUT_MS = { usual: seconds(10), interrupted: seconds(2) } as const

/** Scripts know the fence as a follow-up of the kind `lift-fence`. */
const toFenceFollowUps = (left: readonly DescribedChange[]): readonly FollowUp[] => {
  const items = listLeftItems(left, 'fence')
  const ofType = (wanted: string) => items.flatMap(({ name, type }) => (type === wanted ? [name] : [])).sort()
  const text =
    'finish this restore to remove its DENY ACLs. Until then, they refuse clients, and some producers drop refused records'
  return items.length === 0
    ? []
    : [{ kind: 'lift-fence', text, command: null, topics: ofType('topic'), groups: ofType('group') }]
}

export const reportLeftChanges = async (context: RunContext, folder: RunFolder, end: JudgedRun): Promise<JudgedRun> => {
  const { deps, changed, failure, surveyMemory } = context
  const isFinal = isRunFinal({ outcome: end.outcome, exitCode: EXIT_CODES[end.exit].code })
  const inherited = deps.scenario.inheritedChanges?.(deps.options)
  if (inherited === undefined && !changed) return end
  const isComplete = inherited === undefined && isFinal
  const made = readTemporaryChanges(readJournal(folder).lines).filter((each) => !isComplete || outlastsRun(each))
  if (isComplete && made.length === 0) return end

  const { signal } = deps.interrupt
  const changes = [...(inherited ?? []), ...made]
  const mayHaveMarks = deps.ports.platform.declarations !== undefined && !isPairRunKind(deps.scenario.id)
  const described = await observeLeftChanges(mayHaveMarks ? [...changes, MARKED_TOPICS] : changes, {
    ports: deps.ports,
    observe: deps.observe,
    survey: surveyMemory.last,
    ...(signal.aborted
      ? { timeout: CHECK_TIMEOUT_MS.interrupted }
      : { timeout: deps.timeout ?? CHECK_TIMEOUT_MS.usual, signal }),
    findFolder: (run) => folder.path.replace(folder.id, run),
    isAbandoned: (run) => run !== folder.id && (changed || isFinal),
  })
  const left = spellCommands(described, deps.selection)
  const own = left.filter(({ run }) => run === folder.id)
  const followUps = [...toFenceFollowUps(own), ...(end.verdict.followUps ?? [])]
  const reported = { ...end, verdict: { ...end.verdict, left, ...(followUps.length > 0 && { followUps }) } }

  // Without its StatefulSet no broker starts, so that comes first, whatever else has ended the run.
  const deleted = own.find(({ kind }) => kind === 'deleted-sets')
  if (deleted === undefined) return reported
  const keepsHint = failure?.key === CREATE_SETS_TASK || failure?.kind === 'failed'
  return {
    ...reported,
    why: `${deleted.what}; ${end.why}`,
    hint: keepsHint ? end.hint : kdr('runs', 'resume', folder.id),
  }
}
