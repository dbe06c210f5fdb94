// kdr runs abandon --close-only: closes a run whose cluster kdr can no longer reach, or that was replaced. It opens no
// cluster, so it undoes nothing, takes no lock, and is known only on this machine.
import type { AbandonOptions } from '../../../../engine/abandonment.ts'
import { createGrantApprover } from '../../../../engine/approval.ts'
import type { AskedGate } from '../../../../engine/events.ts'
import { toGateFields } from '../../../../engine/gate-requirements.ts'
import { type ExitName, KdrError } from '../../../../errors.ts'
import { joinTruncatedNames } from '../../../../judgement/findings.ts'
import { advise, kdr } from '../../../../model/advice.ts'
import { ABANDON_RUNBOOK_ID } from '../../../../model/run-id.ts'
import { findRunToAbandon } from '../../../../operations/abandon/abandon.ts'
import type { OperationPorts } from '../../../../operations/ports.ts'
import type { LocalState } from '../../../../operations/world.ts'
import type { RunSummary } from '../../../../report/history.ts'
import { isLineType } from '../../../../report/journal-summary.ts'
import { CLOSE_RUN_ID } from '../../../../steps/abandon/close-run.ts'
import type { ApprovalOptions } from '../../../flags.ts'
import type { Invocation } from '../../../invocation.ts'
import { loadTextStyle, printWrapped } from '../../../output/text.ts'
import { canAskOperator, createPrompter, parseGrants } from '../../../run/approval.ts'
import { createCommandRunId, openCommandJournal } from '../../../run/command-journal.ts'
import { requireNamedCluster } from '../../../run/find-run.ts'
import { isProcessRunning } from '../../../wiring/world.ts'

type AbandonInvocation = Invocation<
  ApprovalOptions & { readonly dryRun?: boolean; readonly producersStopped?: boolean }
>

/** `closing` is the run to close. Taking it over also covers the earlier attempts to abandon it. */
const requireStopped = async (
  { run, state, lines, shared }: RunSummary,
  { actor }: LocalState,
  closing: string,
  takeOver: string | undefined,
): Promise<void> => {
  const last = lines.findLast(isLineType('run.started', 'run.resumed'))?.actor
  const worksHere = state === 'unfinished' && last?.host === actor.host && (await isProcessRunning(last.pid))
  const who = `${last?.user}@${last?.host}, pid ${last?.pid}`
  if (worksHere || shared?.lock?.alive === true)
    throw new KdrError(`run ${run} still works (${who})`, {
      code: 'locked',
      exit: 'locked',
      hint: 'stop that kdr with Ctrl-C first',
    })
  const mayWork = shared?.lock ? shared.lock.alive === 'unknown' : state === 'unfinished' && last?.host !== actor.host
  if (mayWork && takeOver !== closing && takeOver !== run)
    throw new KdrError(`kdr cannot see from here whether run ${run} still works (${who})`, {
      code: 'locked',
      exit: 'locked',
      hint: advise`make sure that it has stopped, then run ${kdr('runs', 'abandon', closing, '--close-only', '--take-over', closing)}`,
    })
}

const askApproval = async (invocation: AbandonInvocation, gate: AskedGate, cluster: string) => {
  const { terminal, interruption } = invocation
  const [grants, style] = [parseGrants(invocation), await loadTextStyle(terminal)]
  const approver = canAskOperator(invocation)
    ? createPrompter({ terminal, style, interruption, host: process, allow: grants.allow }).approver
    : createGrantApprover(grants, cluster)
  const answer = await approver.ask(gate, interruption.signal)
  if (answer.approved) return answer
  throw new KdrError('the run stays open: nothing has changed', { code: 'declined', exit: 'declined' })
}

export const closeWithoutCluster = async (invocation: AbandonInvocation, ports: OperationPorts): Promise<ExitName> => {
  const { terminal, args } = invocation
  const { dryRun = false, producersStopped = false, reason, takeOver } = invocation.options
  const local = ports.localState
  const findStoppedRun = async (named: string | undefined) => {
    const found = await findRunToAbandon(ports, named)
    requireNamedCluster(invocation, found.past)
    for (const each of [found.past, ...found.attempts.map(({ summary }) => summary)])
      await requireStopped(each, local, found.past.run, takeOver)
    return found
  }
  const { past, earlierRuns, abandoned } = await findStoppedRun(args[0])
  const { id, changes } = abandoned
  const options: AbandonOptions = { run: id, earlierRuns, topics: null, producersStopped }

  const cluster = past.started?.cluster ?? ''
  const left = changes.flatMap(({ kind, items }) =>
    items.length === 0
      ? []
      : [`NOT UNDONE, and not checked: ${kind.replaceAll('-', ' ')} (${joinTruncatedNames(items)})`],
  )
  const preview = { sentence: `close run ${id} on this machine`, changes: left, commands: [] }
  const text = [`${preview.sentence} (change, on ${cluster})`, 'it can no longer be resumed', ...left]
  const gate = { effect: 'change', ask: 'yes', challenge: 'y', text, ...toGateFields({ allow: 'change' }) } as const
  const run = dryRun ? 'dry-run' : createCommandRunId(local.clock, ABANDON_RUNBOOK_ID)
  const why = `run ${id} ${dryRun ? 'would be' : 'is'} closed on this machine, without a look at ${cluster}`

  if (!dryRun) {
    const answer = await askApproval(invocation, gate, cluster)
    // Someone may have resumed the run during the question.
    await findStoppedRun(id)
    const mode = canAskOperator(invocation) ? 'interactive' : 'scripted'
    const start = { run, scenario: ABANDON_RUNBOOK_ID, title: 'Abandon a run', cluster, options, mode } as const
    const journal = openCommandJournal(local, terminal, () => {}, { ...start, actor: local.actor })
    const task = { step: CLOSE_RUN_ID, key: CLOSE_RUN_ID }
    const change = { ...task, effect: 'change', target: { run: id } } as const
    if (reason !== undefined) journal.record({ type: 'note', text: `reason: ${reason}` })
    journal.record({ type: 'gate.asked', ...task, gate })
    journal.record({ type: 'gate.answered', ...task, ...answer })
    journal.record({ type: 'step.intent', ...change, preview })
    journal.record({ type: 'step.settled', ...change, detail: 'the run is closed', seconds: 0, proves: null })
    journal.finish({ outcome: 'abandoned' }, 'ok', why)
  }

  if (terminal.format !== 'text') {
    terminal.json({ schema: 'kdr/closed-run/1', run, abandons: id, cluster, dryRun, unchecked: changes })
    return 'ok'
  }
  const later = advise`If the cluster comes back, this cleans up and tells your colleagues: ${kdr('runs', 'abandon', id)}`
  for (const line of [`${dryRun ? 'DRY RUN' : 'ABANDONED'}: ${why}`, ...left, later])
    printWrapped(terminal, line, 'out')
  return 'ok'
}
