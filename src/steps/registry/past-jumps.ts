// Reads from the journals of earlier runs how far they have raised a registry's id counter.
//
// A run journals `schema-ids.reserved` before it does that. For kdr 0.9.0 and older, the ids come from the intents and
// receipts of the tasks. An intent without a result counts as a jump, because it may have happened.
import { isPlainObject } from '../../collections.ts'
import { type JournalLine, readJournal } from '../../engine/journal.ts'
import { toSharedIdentity } from '../../model/node.ts'
import { isRoutineRun } from '../../model/run-id.ts'
import { type GivenSchemaIds, RESERVED_IDS, toGivenIds, uniteSchemaIds } from '../../model/schemas/given-ids.ts'
import type { JournalSource, RunStore } from '../../ports/run-store.ts'

// These are the task ids of released journals, so the lists never change.
const SKIP_TASKS = ['', 'first-', 'written-', 'last-', 'abandon-'].map((prefix) => `${prefix}skip-schema-ids`)
const REPLAY_TASKS = ['replay-schemas', 'restore-schemas', 'copy-schemas', 'overwrite-schema-ids']
const IMPORT_TASK = 'import-schemas'

/**
 * Marks the target of a task that journals `schema-ids.reserved` before it raises the id counter. If the journal lacks
 * that event, the task has not raised the counter. Tasks of kdr 0.9.0 and older have no such mark.
 */
export const RESERVES_IDS = { reservesIds: true } as const

const getPlainField = (value: unknown, name: string): unknown => (isPlainObject(value) ? value[name] : undefined)

const toIds = (id: unknown, offset = 0): readonly GivenSchemaIds[] =>
  typeof id === 'number' ? [{ highestId: id + offset, contexts: [] }] : []

const readIdsOfLine = (line: JournalLine): readonly GivenSchemaIds[] => {
  if (line.type === 'schema-ids.reserved') return [line]
  if (line.type === 'step.intent' && SKIP_TASKS.includes(line.step))
    return toIds(getPlainField(line.target, 'highestId'), RESERVED_IDS)
  // A receipt has the first id after the placeholder.
  if (line.type === 'step.acted' && SKIP_TASKS.includes(line.step)) return toIds(line.receipt, -1)
  if (line.type === 'step.acted' && REPLAY_TASKS.includes(line.step))
    return toIds(getPlainField(line.receipt, 'nextId'), -1)
  // The restore may have deleted the only topic that had this id.
  if (line.type === 'step.settled' && line.step === 'note-schema-ids')
    return toIds(getPlainField(getPlainField(line.target, 'ids'), 'highestId'))
  return []
}

/** Returns the ids of the schemas that a recovery of the registry has set out to restore. */
const readRestoredIds = (lines: readonly JournalLine[]): GivenSchemaIds => {
  const decision = lines.findLast((line) => line.type === 'step.settled' && line.step === 'check-registry')
  const expected = getPlainField(getPlainField(decision, 'target'), 'expected')
  return toGivenIds(
    (Array.isArray(expected) ? expected : []).filter(
      (key) => typeof key?.subject === 'string' && typeof key.id === 'number',
    ),
  )
}

const readJumpsOfRun = (lines: readonly JournalLine[]) => {
  const intents = lines.flatMap((line) =>
    line.type === 'step.intent' && [...REPLAY_TASKS, IMPORT_TASK].includes(line.step) ? [line] : [],
  )
  const hasReserved = lines.some(({ type }) => type === 'schema-ids.reserved')
  const hasReceipt = ({ key, seq }: (typeof intents)[number]) => {
    const next = lines
      .slice(seq + 1)
      .find((line) => /^step\.(acted|intent)$/.test(line.type) && getPlainField(line, 'key') === key)
    return next?.type === 'step.acted' && next.receipt !== undefined
  }
  const reservesIds = ({ target }: (typeof intents)[number]) => getPlainField(target, 'reservesIds') === true
  return {
    ids: [...lines.flatMap(readIdsOfLine), ...(intents.length > 0 ? [readRestoredIds(lines)] : [])],
    hasReserved,
    isVague: !hasReserved && !intents.every((intent) => reservesIds(intent) || hasReceipt(intent)),
  }
}

const readPastRunJournal = (runs: RunStore, run: string) => {
  try {
    const { lines, broken } = readJournal(runs.find(run))
    return { lines, started: lines.find((line) => line.type === 'run.started'), isDamaged: broken !== null }
  } catch {
    return { lines: [], started: undefined, isDamaged: true }
  }
}

/**
 * Reads the runs on the cluster of the current run. The name also counts, because a rebuilt cluster may have another
 * identity. `unread` has a sentence for each run that may have jumped further.
 */
export const readPastJumps = ({
  runs,
  own,
}: JournalSource): GivenSchemaIds & { readonly unread: readonly string[] } => {
  const current = own === null ? undefined : readPastRunJournal(runs, own).started
  const [found, unread]: [GivenSchemaIds[], string[]] = [[], []]
  // The list begins with the newest run. One that has reserved ids has allowed for the unreadable runs before it.
  let isCovered = false
  for (const run of runs.list().filter((each) => each !== own && !isRoutineRun(each))) {
    const { lines, started, isDamaged } = readPastRunJournal(runs, run)
    if (
      started &&
      current &&
      started.cluster !== current.cluster &&
      toSharedIdentity(started) !== toSharedIdentity(current)
    )
      continue
    const { ids, hasReserved, isVague } = readJumpsOfRun(lines)
    found.push(...ids)
    if (!isCovered && isDamaged) unread.push(`the journal of run ${run} cannot be read`)
    else if (!isCovered && isVague) unread.push(`the journal of run ${run} does not say how far the ids have jumped`)
    isCovered ||= hasReserved
  }
  return { ...uniteSchemaIds(found), unread }
}
