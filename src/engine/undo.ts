// Undoes the changes that must not outlast a run, such as the pause of a Kubernetes operator, if the run ends early.
// The question of the task that made the change has announced the undo, so kdr does not ask again. Safety checks and
// the journal apply as they do to every task.

import { pick } from '../collections.ts'
import { errorMessage } from '../errors.ts'
import { advise, type Message } from '../model/advice.ts'
import { raceAbort } from '../ports/async.ts'
import { poll } from '../ports/retry.ts'
import { minutes, seconds } from '../units.ts'
import { describeRefusal, runGuards } from './approval.ts'
import { createReadWorld, type RunContext } from './context.ts'
import { encodeJournalValue } from './journal-values.ts'
import { recordIntent } from './live.ts'
import { buildPreview } from './preview.ts'
import { isWriteTask, type Task } from './task.ts'

const UNDO_TIMEOUT_MS = minutes(3)
/** Long enough for the next renewal of the lock after one lost answer. */
const RENEWAL_TIMEOUT_MS = seconds(15)

/** Throws if the lock is lost. */
const isLockExpired = ({ lock }: RunContext): boolean => {
  lock.check()
  return lock.isExpired?.() === true
}

/** Runs one undo. Returns null if the change is gone, and otherwise the reason why it stays. */
const runUndoTask = async (context: RunContext, step: Task): Promise<Message | null> => {
  if (!isWriteTask(step)) return null
  const { deps, journal, past } = context
  // Ctrl-C does not abort an undo. It is aborted only if another kdr takes the run over.
  const signal = deps.ports.clock.deadline(UNDO_TIMEOUT_MS, deps.sharing?.lost)
  const { survey } = createReadWorld(
    { ...deps, interrupt: { ...deps.interrupt, signal } },
    context.surveyMemory,
    pick(context.world, ['saveEvidence', 'saveFile', 'hasSettled', 'listOpened']),
  )
  const world = { ...context.world, survey, interruptSignal: signal }

  const resolution = await raceAbort(step.resolve(world), signal)
  if ('nothing' in resolution) return null
  if (!('target' in resolution)) return 'blocked' in resolution ? resolution.blocked : resolution.unknown
  if (context.hasDeclinedStart) return 'it would start what you have declined to start'

  await context.lock.confirm?.()
  await poll(deps.ports.clock, () => isLockExpired(context), {
    until: (isExpired) => !isExpired,
    every: seconds(1),
    timeout: RENEWAL_TIMEOUT_MS,
    signal,
  })

  const [{ target }, now] = [resolution, await survey()]
  if (now.target.identity !== past.identity) return `kdr no longer sees ${past.identity}`
  const { refused } = runGuards(step, now, target, [])
  if (refused !== null) return describeRefusal(refused)

  const eventFields = { step: step.id, key: `${step.id}[undo]`, title: step.title, effect: step.effect }
  await deps.sharing?.confirm('change')
  if (isLockExpired(context)) return 'kdr could not renew its lock'
  journal.show({ type: 'step.started', ...eventFields, why: step.why })
  const preview = buildPreview(deps, step, target)
  recordIntent(context, step, eventFields.key, { target, preview, effect: step.effect })

  await raceAbort(step.act(world, target, signal), signal)
  const { state, detail } = step.done(await survey(), target)
  if (state !== 'done') return detail

  journal.record({
    type: 'step.settled',
    ...eventFields,
    target: encodeJournalValue(target, deps.selection),
    detail,
    seconds: 0,
    proves: null,
  })
  context.open.delete(eventFields.key)
  return null
}

/** Runs every undo that is still due. Never throws: a failed undo becomes a note, and the run keeps its ending. */
export const undoTemporaryChanges = async (context: RunContext): Promise<void> => {
  for (const step of context.undoSteps.values()) {
    const why = await runUndoTask(context, step).catch(errorMessage)
    if (why === null) continue
    const text = advise`NOT DONE: ${step.title}: ${why}`
    context.journal.tryRecord({ type: 'note', text })
  }
}
