// Records a prune as a run: the question, the answer, and every deletion before and after it happens. Journal, gate and answers
// come from the engine. The engine does not run the deletions itself, because it surveys a cluster, and a store has none.
import { createHash } from 'node:crypto'
import type { PrunePlan } from '../../../backup/prune/plan.ts'
import { type Pruned, type RemovalRecord, removalsOf } from '../../../backup/prune/remove.ts'
import type { PrunePolicy } from '../../../backup/prune/rules.ts'
import { encode } from '../../../engine/codec.ts'
import type { Gate, JournalOutcome } from '../../../engine/events.ts'
import { Journal } from '../../../engine/journal.ts'
import { EXIT_CODES, type Exit, KdrError, wordsOf } from '../../../errors.ts'
import { claim, examined } from '../../../model/evidence.ts'
import { PRUNE } from '../../../report/result.ts'
import { formatInstant, plural } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { planAnew } from '../../output/words.ts'
import { asksOperator } from '../../run/grants.ts'
import type { Keeping } from '../../wiring/open-world.ts'

const GATE = { step: 'prune', key: 'prune' } as const

/** The digest of all deletions of a plan, to tell whether a second plan is the same. */
export const digestOf = (plan: PrunePlan): string =>
  createHash('sha256')
    .update(JSON.stringify(removalsOf(plan)))
    .digest('hex')
    .slice(0, 16)

export interface PruneRun {
  readonly id: string
  /** Writes the question to the journal. */
  asked(gate: Gate): void
  answered(answer: { readonly approved: boolean; readonly by: 'operator' | 'grant' | 'drill'; readonly answer: string }): void
  readonly record: RemovalRecord
  finish(exit: Exit, why: string): void
  /** Ends the run after an error. Returns the error for the operator, with the deletions made so far. */
  failed(thrown: unknown): unknown
}

const OUTCOMES: Partial<Readonly<Record<Exit, JournalOutcome>>> = {
  ok: 'ended',
  declined: 'declined',
  refused: 'refused',
  approvalMissing: 'declined',
  stopped: 'stopped',
  interrupted: 'stopped',
  terminated: 'stopped',
}

/** The result of a prune as text and as the exit of the command. */
export const endOf = (plan: PrunePlan, { removed, locked, stopped }: Pruned, interrupted: Exit): { readonly exit: Exit; readonly why: string } => {
  const left = removalsOf(plan).length - removed.length - locked.length
  const why = `${plural(removed.length, 'deletion')} made${locked.length === 0 ? '' : `, ${locked.length} not possible`}${stopped ? `, then interrupted; ${left} left` : ''}`
  if (stopped) return { exit: removed.length === 0 ? interrupted : 'stopped', why }
  if (locked.length === 0) return { exit: 'ok', why }
  return { exit: removed.length === 0 ? 'refused' : 'failed', why }
}

/** The deletions so far, for the error message: the operator must not search for deleted backups. */
interface Progress {
  readonly of: number
  gone: number
  /** The backup whose deletion has begun, with an unknown result. */
  open: string | null
}

/** Adds the deletions made so far to an error. An error before the first deletion stays as it is. */
const brokenOff = (thrown: unknown, { of, gone, open }: Progress, where: string, run: string): unknown => {
  const anew = planAnew(where)
  if (gone === 0 && open === null)
    return thrown instanceof KdrError && thrown.code === 'journal-failed'
      ? new KdrError(thrown.message, {
          code: thrown.code,
          exit: thrown.exit,
          hint: `free disk space or fix the permissions of the run folder; ${anew}`,
          cause: thrown,
        })
      : thrown
  const part = open === null ? '' : `; ${open} may be partly deleted`
  return new KdrError(`kdr could not finish pruning ${where}: ${gone} of ${plural(of, 'deletion')} made, ${of - gone} left${part}: ${wordsOf(thrown)}`, {
    code: thrown instanceof KdrError ? thrown.code : 'failed',
    hint: `${thrown instanceof KdrError && thrown.code !== 'journal-failed' && thrown.hint !== undefined ? `${thrown.hint}; ` : ''}kdr runs show ${run} lists the deleted backups, ${anew}`,
    cause: thrown,
  })
}

/** Throws `run-store-unwritable`, `journal-failed`: without a journal, kdr deletes nothing. */
export const beginPruneRun = (invocation: Invocation, { store, clock, actor }: Keeping, where: string, plan: PrunePlan, policy: PrunePolicy): PruneRun => {
  const stamp = formatInstant(clock.now()).slice(0, 19).replaceAll(/[-:]/g, '').replace('T', '-')
  const id = `${stamp}-${PRUNE}-${clock.randomHex(3)}`
  const { redact } = invocation.terminal
  const journal = new Journal(store.create(id), { clock, redact, events: invocation.interruption.watch, check: () => {} })
  journal.record({
    type: 'run.started',
    schema: 'kdr/events/1',
    run: id,
    scenario: PRUNE,
    title: 'Prune backups',
    cluster: where,
    platform: 'store',
    identity: where,
    options: encode(policy),
    mode: asksOperator(invocation) ? 'interactive' : 'scripted',
    actor,
    rtoTargetSeconds: 0,
    rpoTargetRecords: 0,
    pastRunsSeconds: [],
    fence: 0,
    planDigest: digestOf(plan),
  })
  const placeOf = (name: string) => ({ step: 'delete-backup', key: `delete-backup/${name}` })
  let since = clock.monotonic()
  const progress: Progress = { of: removalsOf(plan).length, gone: 0, open: null }
  const finish = (exit: Exit, why: string): void => {
    const deleted = exit === 'ok' ? examined(progress.gone, 'deletion') : null
    const outcome = deleted === null ? (OUTCOMES[exit] ?? 'failed') : claim('finished', deleted)
    const ending = { outcome, examined: deleted, exitCode: EXIT_CODES[exit].code, rtoSeconds: null, rpoRecords: null, why, hint: null }
    journal.record({ type: 'run.finished', run: id, ...ending })
    journal.close()
  }
  return {
    id,
    asked: (gate) => void journal.record({ type: 'gate.asked', ...GATE, gate }),
    answered: (answer) => void journal.record({ type: 'gate.answered', ...GATE, ...answer }),
    record: {
      announce: ({ name, objects }) => {
        since = clock.monotonic()
        const preview = { sentence: `Delete ${name} from ${where}`, changes: objects.map((object) => `deletes ${object}`), commands: [] }
        journal.record({ type: 'step.intent', ...placeOf(name), effect: 'delete', target: { where, objects }, preview })
        progress.open = name
      },
      gone: ({ name, objects }) => {
        progress.gone += 1
        progress.open = null
        const seconds = (clock.monotonic() - since) / 1000
        journal.record({ type: 'step.settled', ...placeOf(name), effect: 'delete', target: { where, objects }, detail: 'deleted', seconds, proves: null })
      },
      stays: ({ name }, why) => {
        progress.open = null
        journal.record({ type: 'step.failed', ...placeOf(name), why, hint: null, kind: 'refused' })
      },
    },
    finish,
    failed: (thrown) => {
      const told = brokenOff(thrown, progress, where, id)
      try {
        if (progress.open !== null) journal.record({ type: 'step.failed', ...placeOf(progress.open), why: wordsOf(thrown), hint: null, kind: 'failed' })
        finish(told instanceof KdrError ? told.exit : 'failed', wordsOf(told))
      } catch {
        // The journal itself may have failed. The operator still gets the first error.
      }
      return told
    },
  }
}
