// Gets the permission for a task that changes something. `approveTask` proceeds in this order:
//
// 1. Run the guards on a fresh survey. A refusal stops the task, unless the operator has forced that guard.
// 2. Show the preview, and ask at the gate.
// 3. If the task starts a node, wait for stale DNS answers to expire (stale-dns.ts). Then let the task find its target
//    again, and run the guards again, because time has passed.
// 4. If the target or the possible loss has changed, start over. An approval is valid only for the facts that it was
//    given for.

import { compact, joinTruncated, omitUndefined, unique } from '../collections.ts'
import { KdrError } from '../errors.ts'
import {
  adviseDoctor,
  isCommandPart,
  joinAdvice,
  listTextParts,
  type Message,
  referTo,
  spellCommands,
} from '../model/advice.ts'
import { getGuardName } from '../model/guards.ts'
import type { CommandSelection } from '../model/kdr-command.ts'
import type { Survey } from '../model/survey.ts'
import { plural } from '../units.ts'
import { ALL_PARTITIONS, formatPartitionRanges, joinPartitions, mergeAcceptLossFlags } from './accepted-loss.ts'
import { askAgain, noteOnce } from './ask-again.ts'
import { explainChangedClusterId, explainChangedTarget } from './changed-target.ts'
import type { RunContext } from './context.ts'
import type { AskedGate, GateRequirements } from './events.ts'
import { waitForLockRenewal } from './expired-lock.ts'
import { findUnmetRequirements, formatRequirements, requireEffect, toGateFields } from './gate-requirements.ts'
import type { ApprovalGrants, Approver, PlannedChange } from './interaction.ts'
import { isSameTarget } from './journal-values.ts'
import { addLossWarning } from './loss-warning.ts'
import { RunHalt, TaskFailure } from './outcome.ts'
import { buildPreview, buildWarnedPreview } from './preview.ts'
import { waitForStaleDns } from './stale-dns.ts'
import {
  EFFECTS,
  type Effect,
  type GuardRefusal,
  isDestructiveEffect,
  isHarmlessEffect,
  isWriteTask,
  type PossibleLosses,
  type Task,
  type TaskPreview,
  type WriteTask,
} from './task.ts'

interface GuardResults {
  /** Why the task must not act, or null if every refusal is forced. */
  readonly refused: GuardRefusal | null
  /** Refusals that the operator has forced by name. */
  readonly forced: readonly GuardRefusal[]
}

/**
 * Chooses what to report of the refusals that stop a task. It offers no `--force` that another refusal makes useless,
 * and an offer names everything that the flag would override.
 */
const summarizeRefusals = (open: readonly GuardRefusal[]): GuardRefusal | null => {
  const [first] = open
  if (first === undefined || first.force === null) return first ?? null
  // The first refusal decides whether kdr waits for information, because the later ones may follow from it.
  const final = open.find(({ force, lacksData }) => force === null && (first.lacksData || !lacksData))
  if (final !== undefined) return { ...final, ...omitUndefined({ lacksData: first.lacksData }) }

  const sameFlag = open.filter(({ guard, force }) => guard === first.guard && force !== null)
  return {
    ...first,
    because: unique(sameFlag.map(({ because }) => because)).join('; '),
    protects: unique(sameFlag.flatMap(({ protects }) => protects)),
    force: {
      as: raiseByForce(first.force.as, sameFlag),
      partitions: listForces(sameFlag).some(risksAnyPartition) ? [] : listForcedPartitions(sameFlag),
    },
  }
}

const listForces = (refusals: readonly GuardRefusal[]) => compact(refusals.map(({ force }) => force))

const listForcedPartitions = (refusals: readonly GuardRefusal[]): readonly string[] =>
  unique(listForces(refusals).flatMap(({ partitions }) => partitions))

const raiseByForce = (effect: Effect, refusals: readonly GuardRefusal[]): Effect =>
  listForces(refusals).reduce((highest, force) => maxEffect(highest, force.as), effect)

/** Runs the guards of a task on one survey. Naming a guard in `force` overrides only its refusals that allow it. */
export const runGuards = (
  step: Pick<WriteTask<unknown>, 'guards'>,
  now: Survey,
  target: unknown,
  force: readonly string[],
): GuardResults => {
  const refusals: GuardRefusal[] = []
  for (const guard of step.guards) {
    refusals.push(...guard.check(now, target))
    // The task cannot act any more, and a later guard may rely on what this one has found missing.
    if (refusals.some((refusal) => refusal.force === null)) break
  }
  const isForced = (refusal: GuardRefusal) => refusal.force !== null && force.includes(refusal.guard)
  return { refused: summarizeRefusals(refusals.filter((each) => !isForced(each))), forced: refusals.filter(isForced) }
}

/** Describes a refusal in one sentence, which also names everything that the guard protects. */
export const describeRefusal = ({ guard, because, protects }: GuardRefusal): string => {
  const protectedNames = protects.length > 0 ? ` [${joinPartitions(protects)}]` : ''
  return `${getGuardName(guard)} refuses: ${because}${protectedNames}`
}

type Force = NonNullable<GuardRefusal['force']>

/** Whether forcing may lose records of partitions that kdr cannot name. */
const risksAnyPartition = ({ as, partitions }: Force): boolean => as === 'lose-data' && partitions.length === 0

const formatForceFlag = (guard: GuardRefusal['guard']): string => `--force=${getGuardName(guard)}`

const describeForce = (force: Force): string => {
  if (risksAnyPartition(force)) return 'continues and may lose records of any partition'
  return force.partitions.length === 0
    ? 'continues anyway'
    : `continues and may lose: ${joinPartitions(force.partitions)}`
}

/**
 * Builds the hint for a refusal: what to do instead, or how to make missing information readable, and what a forced
 * task would risk.
 */
export const formatRefusalHint = ({
  guard,
  force,
  lacksData,
  instead = lacksData === true ? adviseDoctor() : undefined,
}: GuardRefusal): Message | null => {
  const flag = formatForceFlag(guard)
  const isAdvised = listTextParts(instead ?? '').some((part) => isCommandPart(part) && part.words.includes(flag))
  const hints = compact([instead, force !== null && !isAdvised && `${flag} ${describeForce(force)}`])
  return hints.length === 0 ? null : joinAdvice(hints, '; ')
}

class GuardFailure extends TaskFailure {
  override readonly forceOffer: string | null

  constructor(refusal: GuardRefusal) {
    super('refused', describeRefusal(refusal), formatRefusalHint(refusal))
    this.forceOffer = refusal.force && `${formatForceFlag(refusal.guard)} ${describeForce(refusal.force)}`
  }
}

export const toRefusalFailure = (refusal: GuardRefusal): TaskFailure => new GuardFailure(refusal)

// The following functions build a gate according to the task's risk: the question, the text to type, and the flags that
// grant it when there is no terminal. A missing terminal never means yes.

/** Returns the riskier of two effects. */
const maxEffect = (a: Effect, b: Effect): Effect => (EFFECTS.indexOf(a) >= EFFECTS.indexOf(b) ? a : b)

/**
 * Returns the task's effect for this target. The task itself or a forced guard can raise the effect, but never lower
 * it.
 */
export const computeTaskEffect = (
  step: WriteTask<unknown>,
  target: unknown,
  forced: readonly GuardRefusal[],
): Effect => {
  const raised = step.raiseEffect === undefined ? step.effect : maxEffect(step.effect, step.raiseEffect(target))
  return raiseByForce(raised, forced)
}

interface GateRequest {
  readonly step: WriteTask<unknown>
  readonly target: unknown
  readonly preview: TaskPreview
  readonly selection?: CommandSelection | undefined
  /** Refusals that `--force` overrides. Each one may lose what it names. */
  readonly forced: readonly GuardRefusal[]
  readonly cluster: string
}

/** Returns the sentence that begins the question about a loss. */
const describeLossToAccept = (stepLosses: PossibleLosses | undefined, refusals: readonly GuardRefusal[]): string => {
  const atRisk = listForces(refusals).some(risksAnyPartition) ? ['any partition'] : listForcedPartitions(refusals)
  const forced = atRisk.length > 0 && `With --force, records of ${joinTruncated(atRisk)} may be lost.`
  return compact([stepLosses?.headline, forced]).join(' ') || 'This step may lose records.'
}

/** Builds the question that must be answered before the task acts. Returns null if the task needs none. */
export const buildGate = ({ step, target, preview, forced, cluster, selection }: GateRequest): AskedGate | null => {
  const effect = computeTaskEffect(step, target, forced)
  // A team's own step (`own`) needs no question if it is only shown and not run (`withheld`). If it is an instruction,
  // the operator types `done` after carrying it out.
  if (step.own?.withheld !== undefined) return null
  if (step.own !== undefined && 'instruction' in step.own.action) {
    return {
      effect,
      ask: 'type',
      challenge: 'done',
      manual: true,
      text: [`${preview.sentence} (${effect}, on ${cluster})`, ...preview.changes],
      ...toGateFields({ doneByHand: step.own.id }),
      ...(step.optional && { optional: true }),
    }
  }

  if (isHarmlessEffect(effect)) return null

  const stepLosses = spellCommands(step.losses?.(target), selection)
  const forcedPartitions = listForcedPartitions(forced)
  const losses = [...(stepLosses?.partitions ?? []), ...forcedPartitions]
  const losesAll = stepLosses?.allPartitions === true

  const requires = {
    ...requireEffect(effect, cluster),
    ...step.requires?.(target),
    ...(effect === 'lose-data' && { acceptLoss: losesAll ? [ALL_PARTITIONS, ...forcedPartitions] : losses }),
  }

  const loss = effect === 'lose-data' ? describeLossToAccept(stepLosses, forced) : undefined
  const text = [`${preview.sentence} (${effect}, on ${cluster})`, ...compact([loss]), ...preview.changes]
  for (const line of stepLosses?.statement ?? []) text.push(line)
  for (const refusal of forced)
    text.push(
      `${getGuardName(refusal.guard)} is overridden by --force: ${refusal.because}`,
      ...listForcedPartitions([refusal]).map((name) => `  may lose records: ${name}`),
    )

  const passedGuards = step.guards
    .filter(({ name }) => !forced.some(({ guard }) => guard === name))
    .map(({ name }) => getGuardName(name))
  const routine = forced.length === 0 && !isDestructiveEffect(effect) ? preview.routine : undefined
  const details = {
    text,
    ...toGateFields(requires),
    commands: preview.commands,
    passed: unique(passedGuards),
    ...omitUndefined({ loss, routine }),
  }

  if (step.needsOperator) {
    const challenge = step.challenge?.(target) ?? cluster
    return { effect, ask: 'type', challenge, ...details, ...toGateFields({}), optional: true }
  }
  // A restart or a change needs only a yes. For anything riskier, the operator must type a challenge.
  if (effect === 'restart' || effect === 'change' || (effect === 'stop' && step.stopsNothing?.(target)))
    return { effect, ask: 'yes', challenge: 'y', ...details }
  if (effect !== 'lose-data') return { effect, ask: 'type', challenge: step.challenge?.(target) ?? cluster, ...details }
  const challenge = stepLosses?.challenge ?? `risk ${plural(losses.length, 'partition')}`
  const lossDetails = omitUndefined({
    maxRecords: stepLosses?.maxRecords,
    losses: losesAll ? formatPartitionRanges(stepLosses.partitions) : undefined,
    details: stepLosses?.details,
    optional: step.optional || undefined,
  })
  return { effect, ask: 'type', challenge, ...details, ...lossDetails }
}

/**
 * Joins approval flags for a command line. Duplicates are dropped, all `--allow` flags become one, and so do the
 * `--accept-loss` flags of each topic.
 */
export const joinGrantFlags = (flags: readonly string[]): string => {
  const allow = flags.filter((flag) => flag.startsWith('--allow ')).map((flag) => flag.slice('--allow '.length))
  const others = flags.filter((flag) => !flag.startsWith('--allow '))
  return compact([
    allow.length > 0 && `--allow ${unique(allow).join(',')}`,
    ...mergeAcceptLossFlags(unique(others)),
  ]).join(' ')
}

/** Thrown when a run without a terminal lacks approval. One error names all the missing flags. */
export class ApprovalMissingError extends KdrError {
  readonly flags: readonly string[]
  /** The gates that these flags would answer. */
  readonly gates: readonly AskedGate[]
  /** True if one of the missing flags confirms that a team's own step was done by hand. */
  readonly isManual: boolean

  constructor(unmet: readonly GateRequirements[], gates: readonly AskedGate[] = []) {
    const flags = unique(unmet.flatMap(formatRequirements))
    const all = joinGrantFlags(flags)
    const isManual = unmet.some(({ doneByHand }) => doneByHand !== undefined)
    const manual = isManual ? ' (=done: you have done that step by hand; =skip leaves it out)' : ''
    super(`approval is missing, and there is no terminal to ask for it: ${all}`, {
      code: 'approval-missing',
      exit: 'approvalMissing',
      hint: unmet.some(({ broker }) => broker !== undefined)
        ? `only kdr's own timing shows that the broker is slow. Run the command in a terminal, or run the scenario ` +
          `partitions without --if-needed, and with --non-interactive ${all}`
        : referTo('approval', `run the command in a terminal, or add --non-interactive ${all}${manual}`),
    })
    const missing = new Set(flags)
    this.flags = flags
    this.gates = gates.filter((gate) => gate.optional !== true && gate.flags.some((flag) => missing.has(flag)))
    this.isManual = isManual
  }
}

const isMet = (unmet: GateRequirements): boolean => formatRequirements(unmet).length === 0

const listUnmet = (gates: readonly AskedGate[], grants: ApprovalGrants, cluster: string): readonly GateRequirements[] =>
  gates
    .filter(({ optional }) => optional !== true)
    .map((gate) => findUnmetRequirements(gate, grants, cluster))
    .filter((unmet) => !isMet(unmet))

/**
 * Creates the approver for a run without a terminal. The approver accepts exactly what the flags grant, and throws
 * `approval-missing` for everything else.
 */
export const createGrantApprover = (
  grants: ApprovalGrants,
  cluster: string,
): Approver & Required<Pick<Approver, 'missingFlags'>> => ({
  missingFlags: (gates) => listUnmet(gates, grants, cluster),
  ask: async (gate, _, plan) => {
    const missing = formatRequirements(findUnmetRequirements(gate, grants, cluster))
    if (missing.length > 0 && gate.optional === true)
      return { approved: false, by: 'grant', answer: `not granted: ${missing.join(' ')}` }
    // The plan begins with this gate. Add its later ones, so that one error names all missing flags.
    const gates = [gate, ...(plan?.changes ?? []).slice(1).map((change) => change.gate)]
    if (missing.length > 0) throw new ApprovalMissingError(listUnmet(gates, grants, cluster), gates)
    return { approved: true, by: 'grant', answer: joinGrantFlags(gate.flags) }
  },
})

/**
 * Creates the approver for a drill on kdr's own disposable cluster. It approves everything except a loss of data, which
 * must be granted even there.
 */
export const createDrillApprover = (allowLoss = false): Approver => ({
  ask: async (gate) => ({
    approved: allowLoss || gate.effect !== 'lose-data',
    by: 'drill',
    answer: `drill: ${gate.effect}`,
  }),
})

/**
 * Returns the part of the target whose loss `--accept-loss` names, if the task can work in parts and no other flag is
 * missing. Otherwise returns the whole target.
 */
export const limitToGrantedLoss = (
  { deps, cluster }: RunContext,
  step: WriteTask<unknown> & Task,
  target: unknown,
): unknown => {
  if (step.inParts === undefined || deps.approver.missingFlags === undefined) return target
  const gate = buildGate({ step, target, preview: buildPreview(deps, step, target), forced: [], cluster })
  const { acceptLoss: ungranted = [], ...otherFlags } = deps.approver.missingFlags(compact([gate]))[0] ?? {}
  const isPartlyGranted = ungranted.length > 0 && ungranted.length < (gate?.requires.acceptLoss?.length ?? 0)
  return isPartlyGranted && isMet(otherFlags) ? step.inParts.postpone(target, ungranted) : target
}

/** How often a task's target may change while kdr waits for the approval. After that, the task fails. */
const MAX_TARGET_CHANGES = 3

export interface ApprovedAction {
  readonly target: unknown
  readonly preview: TaskPreview
  readonly effect: WriteTask<unknown>['effect']
}

/**
 * Runs the guards and asks for approval, as the top of this file describes. Returns the approved action, or undefined
 * if the task has nothing left to do or was left out. Throws `TaskFailure` if a guard refuses, and `RunHalt` if the
 * operator declines a required task.
 *
 * `first` is the target that the task has resolved. `resolveAgain` resolves it on a new survey, and returns undefined
 * if there is nothing left to do.
 */
export const approveTask = async (
  context: RunContext,
  step: WriteTask<unknown> & Task,
  key: string,
  first: unknown,
  resolveAgain: () => Promise<{ readonly value: unknown } | undefined>,
): Promise<ApprovedAction | undefined> => {
  let target = first
  for (let round = 0; round < MAX_TARGET_CHANGES; round += 1) {
    // Without a question, this is the last check before the action.
    const survey = isHarmlessEffect(step.effect) ? undefined : context.sharedSurvey.offer(step, context.world.survey)
    const forced = await runGuardsWithRetry(context, step, key, target, resolveAgain, survey)
    if (forced === undefined) return undefined

    const preview = buildWarnedPreview(context.deps, step, target, context.surveyMemory.last)
    const effect = computeTaskEffect(step, target, forced) as ApprovedAction['effect']
    context.journal.show({ type: 'step.preview', step: step.id, key, preview, effect, projected: false })
    const gate = buildGate({
      step,
      target,
      preview,
      forced,
      cluster: context.cluster,
      selection: context.deps.selection,
    })
    // There was no question, so no time has passed: the guards used a current survey.
    if (gate === null) return { target, preview, effect }

    const { deps, world, surveyMemory } = context
    const warned = await addLossWarning(deps.scenario, world, surveyMemory.last, { step, target, forced, gate })
    const change = { key, sentence: preview.sentence, gate: warned.gate }
    // Some approvals also confirm a fact that only a person can know. If that is not confirmed, the run goes on.
    if (step.needsConfirmation?.(target) === true) {
      if (!(await askForConfirmation(context, step, change))) return undefined
    } else if (!(await askAtGate(context, step, change))) return skipDeclinedTask(context, step, key, preview)

    let fresh = await resolveAgain()
    if (fresh !== undefined && (await waitForStaleDns(context, step, fresh.value))) fresh = await resolveAgain()
    if (fresh === undefined) return undefined
    if (isSameTarget(fresh.value, target)) {
      const forcedAgain = await runGuardsWithRetry(context, step, key, target, resolveAgain)
      if (forcedAgain === undefined) return undefined
      // The operator has approved this exact question. If the question would now read differently, for example because
      // it names other losses, kdr must ask again.
      if (
        isSameTarget(
          buildGate({
            step,
            target,
            preview,
            forced: forcedAgain,
            cluster: context.cluster,
            selection: context.deps.selection,
          }),
          gate,
        )
      ) {
        context.lossFollowUps.push(...spellCommands(warned.followUps, context.deps.selection))
        return { target, preview, effect }
      }
    }

    context.journal.note(`${step.title}: the facts changed during the approval; checking again`)
    target = fresh.value
  }
  throw new TaskFailure('unknown', `${step.title}: the target changed ${MAX_TARGET_CHANGES} times during the approval`)
}

/**
 * Runs the guards, and repeats that on fresh surveys while one of them only lacks information. Returns the refusals
 * that the operator has forced, or undefined if the task has nothing left to do.
 */
const runGuardsWithRetry = async (
  context: RunContext,
  step: WriteTask<unknown>,
  key: string,
  target: unknown,
  resolveAgain: () => Promise<unknown>,
  survey = context.world.survey,
): Promise<readonly GuardRefusal[] | undefined> => {
  const { force } = context.deps
  // Without guards, only the identity of the cluster matters, so a quick survey will do. However, a quick survey keeps
  // the previous identity if the platform does not answer, which is not enough for a destructive task.
  const isQuickSurveyEnough = step.guards.length === 0 && !isDestructiveEffect(computeTaskEffect(step, target, []))
  const check = async (attempt: number) => {
    await waitForLockRenewal(context)
    const now = await survey(isQuickSurveyEnough ? [] : undefined)
    return { attempt, identityFailure: checkTargetIdentity(context, now), ...runGuards(step, now, target, force) }
  }
  // A refusal for missing information may disappear with the next survey, and then needs no force.
  const findOpenQuestion = ({ identityFailure, refused, forced }: Awaited<ReturnType<typeof check>>) => {
    if (identityFailure !== null) return { unknown: identityFailure.message }
    const lacking = compact([refused, ...forced]).find(({ lacksData }) => lacksData)
    return lacking === undefined
      ? null
      : { unknown: `${step.title}: ${describeRefusal(lacking)}`, isForced: lacking !== refused }
  }
  const pollGuards = () => askAgain(context, check, findOpenQuestion, noteOnce(context), step.guardTimeout)

  let result = await pollGuards()
  // The cluster may have healed since the task was resolved. A task that it no longer needs must neither act after a
  // wait, nor end the run by a refusal.
  const mayBeOutdated = result.refused === null ? result.attempt > 1 : result.refused.lacksData !== true
  if (result.identityFailure === null && mayBeOutdated) {
    if ((await resolveAgain()) === undefined) return undefined
    // Time has passed again, and the guards must be the last check before an action, so run them once more. If a guard
    // was forced, check only once, as polling would just wait for the same missing information again.
    if (result.refused === null) result = result.forced.length === 0 ? await pollGuards() : await check(result.attempt)
  }

  if (result.identityFailure !== null) throw result.identityFailure
  return enforceGuards(context, step, key, result)
}

/**
 * Checks that the survey still shows the cluster on which the run began, and throws if it shows another one. A
 * different kubectl context or a recreated namespace counts as another cluster, and so does another cluster id after a
 * resume. Returns a failure, so that the caller can retry, if the identity could not be read.
 */
const checkTargetIdentity = ({ past }: RunContext, { target, clusterId }: Survey): TaskFailure | null => {
  const replaced = explainChangedClusterId(past, clusterId.known ? clusterId.value : null)
  if (replaced !== null) throw new TaskFailure('refused', replaced.why, replaced.hint)
  if (target.identity === past.identity) return null
  if (target.identity === '')
    return new TaskFailure('unknown', `kdr cannot tell whether this is still the target of the run, ${past.identity}`)
  const { why, hint } = explainChangedTarget(past, target)
  throw new TaskFailure('refused', why, hint)
}

/** Journals every refusal, and throws for one that is not forced. Returns the forced refusals. */
const enforceGuards = (
  context: RunContext,
  step: WriteTask<unknown>,
  key: string,
  { refused, forced }: GuardResults,
): readonly GuardRefusal[] => {
  for (const refusal of compact([...forced, refused])) {
    const { guard, because, protects } = refusal
    context.journal.record({
      type: 'guard.refused',
      step: step.id,
      key,
      guard,
      because,
      protects,
      forced: refusal !== refused,
    })
  }
  if (refused !== null) throw toRefusalFailure(refused)
  return forced
}

/** Records that the operator declined an optional task. The end of the run names it, and says how to do it later. */
const skipDeclinedTask = (context: RunContext, step: Task, key: string, preview: TaskPreview): undefined => {
  // Such a task is of no use later.
  if (isWriteTask(step) && step.needsOperator) {
    const why = 'left out: only an answer with its name at a terminal approves it'
    context.journal.record({ type: 'step.nothing', step: step.id, key, why, warning: true })
    return
  }
  context.journal.record({
    type: 'step.nothing',
    step: step.id,
    key,
    why: 'declined and left out: the recovery does not need it',
    declined: true,
  })
  context.declinedSteps.push(preview)
}

/**
 * Asks the operator to confirm a fact that only a person can know (`needsConfirmation` in step/fields.ts). Returns
 * false if the fact is not confirmed. The run then goes on, and a resume can do the task later.
 */
const askForConfirmation = async (context: RunContext, step: WriteTask<unknown> & Task, change: PlannedChange) => {
  const { isResumed, stoppedAt } = context.past
  const { confirmationRequestedBy: requestingStep } = step
  const isConfirmedByResume = isResumed && (requestingStep === undefined || stoppedAt.has(requestingStep))
  // Only an approver without a terminal has `missingFlags`. Its flags confirm the fact only at a resume, because those
  // of the first command were typed before the question arose.
  const canConfirm = context.deps.approver.missingFlags === undefined || isConfirmedByResume
  if (canConfirm && (await askAtGate(context, { ...step, optional: true }, change))) return true
  const why = 'left for a resume: the operator has not confirmed it'
  context.journal.record({ type: 'step.nothing', step: step.id, key: change.key, why })
  return false
}

/**
 * Asks the question of a gate, and journals it with its answer. Returns true if the change is approved, and false if an
 * optional task is declined. Throws `RunHalt` if a required task is declined.
 */
export const askAtGate = async (
  context: RunContext,
  step: WriteTask<unknown> & Task,
  change: PlannedChange,
  signal = context.deps.interrupt.signal,
): Promise<boolean> => {
  const { journal, deps } = context
  const { key, gate } = change

  const plan = await context.planFrom(change)
  context.gates.push({ ...gate, ...omitUndefined({ number: context.journal.stepNumber ?? undefined }) })
  journal.record({ type: 'gate.asked', step: step.id, key, gate })
  const given = await deps.approver.ask(gate, signal, plan)
  const isVoid = step.needsOperator === true && given.by !== 'operator'
  const { approved, by, answer } = isVoid ? { ...given, approved: false, answer: 'no operator to ask' } : given
  journal.record({ type: 'gate.answered', step: step.id, key, approved, by, answer })

  signal.throwIfAborted()
  if (approved) {
    context.acceptedLosses.noteApproval(key, gate)
    return true
  }

  // The declined task may be one that undoes an earlier change. Keep the end of the run from running it unasked.
  context.undoSteps.delete(step.id)
  if (step.optional === true || step.needsOperator) return false
  context.hasDeclinedStart = step.effect === 'restart'
  const earlier = context.hasChangedCluster
    ? 'earlier steps have changed the cluster'
    : 'kdr has not changed the cluster'
  const state = context.changed ? `; ${earlier}` : ''
  const detail = `the answer to "${step.title}" was no${state}`
  const outcome = context.changed ? 'stopped' : 'declined'
  throw new RunHalt(`declined: ${step.title}${state}`, outcome, outcome, null, { detail })
}
