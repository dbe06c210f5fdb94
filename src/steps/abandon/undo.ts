// Turns the task that takes a temporary change back into one that acts only if that is safe now. In a recovery, a
// refusal ends the run. Here the change stays instead, and the ending says why.
import { compact } from '../../collections.ts'
import { describeRefusal, runGuards } from '../../engine/approval.ts'
import { checkLeftChanges, listLeftAspects } from '../../engine/left-changes/check.ts'
import { describeLeftChanges } from '../../engine/left-changes/describe.ts'
import { inspect, isWriteTask, type Task, type TaskResolution } from '../../engine/task.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { advise, kdr, type Message, spellCommands } from '../../model/advice.ts'
import { hasFacts, listNodesWithRole } from '../../model/facts.ts'
import { isKnownAs } from '../../model/known.ts'
import type { LeftKind, TemporaryChange } from '../../model/left-changes.ts'
import { isAnyNodeDown } from '../../model/missed-answers.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { seconds } from '../../units.ts'
import type { AbandonedRun } from './close-run.ts'

export interface UndoContext {
  readonly run: AbandonedRun
  /** The changes that kdr may take back. Those of a move are never among them. */
  readonly changes: readonly TemporaryChange[]
  /** Why this process has left each change. */
  readonly reasons: Map<UndoRule, Message>
}

/** Why a change must stay, or null if nothing speaks against taking it back. */
export type Obstacle = Extract<TaskResolution<never>, { blocked: Message } | { unknown: Message }> | null

interface UndoRule {
  readonly kind: LeftKind
  /** Limits the task to one item. */
  readonly item?: string
  /** The words after "kdr does not", without the item. */
  readonly action: string
  readonly findObstacle?: (now: Survey, world: ReadWorld) => Obstacle | Promise<Obstacle>
}

/** The rules have the same action. */
const describeKept = (rules: readonly UndoRule[], why: Message): Message => {
  const items = joinTruncated(rules.flatMap(({ item }) => item ?? []))
  return advise`kdr does not ${[rules[0]?.action, items].join(' ').trim()}: ${why}`
}

/** A cluster that is scaled to 0, or not deployed, counts too. */
const isInOutage = (now: Survey): boolean =>
  isAnyNodeDown(now) ||
  (hasFacts(now, 'members') && !listNodesWithRole(now, 'broker').some(({ state }) => isKnownAs(state, 'running')))

/** Returns no task if the run has made no such change. */
export const undoIfSafe = ({ changes, reasons }: UndoContext, rule: UndoRule, step: Task): readonly Task[] => {
  const { kind, item, findObstacle } = rule
  const ofKind = changes.filter((each) => each.kind === kind)
  if (ofKind.length === 0 || !isWriteTask(step)) return []

  const findTarget = async (world: ReadWorld, now: Survey): Promise<TaskResolution<unknown>> => {
    const left = checkLeftChanges(ofKind, now).filter(
      ({ state, items }) => state !== 'gone' && (item === undefined || items.some(({ name }) => name === item)),
    )
    const [first] = left
    if (first === undefined) return { nothing: 'the change is gone' }
    const obstacle = await findObstacle?.(now, world)
    if (obstacle) return obstacle
    if (first.state === 'unchecked' && left.every(({ state }) => state === 'unchecked')) return { unknown: first.why }

    const resolution = await step.resolve(world)
    if (!('target' in resolution)) return resolution
    const { refused } = runGuards(step, await world.survey(), resolution.target, [])
    if (refused === null) return resolution
    return refused.lacksData ? { unknown: describeRefusal(refused) } : { blocked: describeRefusal(refused) }
  }

  const resolve: Task['resolve'] = async (world) => {
    reasons.delete(rule)
    const now = await world.survey()
    const resolution = await findTarget(world, now)
    if ('target' in resolution || 'nothing' in resolution) return resolution
    // A missed answer is worth asking again. A cluster that is down must not keep the run open.
    if ('unknown' in resolution && !resolution.isFinal && !isInOutage(now)) return { unknown: resolution.unknown }
    const why = 'blocked' in resolution ? resolution.blocked : resolution.unknown
    reasons.set(rule, why)
    // `explainKeptChanges` shows each reason once.
    return { nothing: describeKept([rule], why) }
  }
  return [{ ...step, resolve, optional: true }]
}

const UNFINISHED_MOVE = 'an unfinished move, so a mirror may still run, and both clusters may take writes'

/** Builds the task that shows, before any question, what the run has left. */
export const showLeftChanges = ({ changes, unfinishedMove }: AbandonedRun): Task =>
  inspect<{ readonly left: readonly string[] }>({
    id: 'abandon-find-changes',
    title: 'Find the temporary changes of the run',
    why: 'The journal names them, and the cluster shows which of them are still there.',
    aspects: listLeftAspects(changes),
    budget: { expected: seconds(3) },
    brief: true,
    resolve: async (world) => {
      if (changes.length === 0) return { target: { left: unfinishedMove ? [UNFINISHED_MOVE] : [] } }
      const survey = await world.survey()
      const described = describeLeftChanges(checkLeftChanges(changes, survey), {
        survey,
        commands: world.platform.commands,
      })
      const left = described.map(({ what, state }) => advise`${what}${state === 'unchecked' ? ' (not checked)' : ''}`)
      return { target: { left: compact([...spellCommands(left, world.selection), unfinishedMove && UNFINISHED_MOVE]) } }
    },
    summary: ({ left }) =>
      left.length === 0 ? 'The run has left no temporary change' : `Left by the run: ${left.join('; ')}`,
  })

/** Builds the task that says why changes stay. The ending lists them with their commands. */
export const explainKeptChanges = ({ run, reasons }: UndoContext): Task =>
  inspect<{ readonly kept: readonly string[] }>({
    id: 'abandon-explain-changes',
    title: 'List the changes that are not safe to undo',
    why: 'The same command undoes them later, once that is safe.',
    budget: { expected: seconds(1) },
    brief: true,
    resolve: async ({ selection }) => {
      const alike = Map.groupBy([...reasons], ([{ action }, why]) => `${action} ${spellCommands(why)}`)
      const kept = [...alike.values()].map((all) =>
        spellCommands(
          describeKept(
            all.map(([rule]) => rule),
            all[0]?.[1] ?? '',
          ),
          selection,
        ),
      )
      return kept.length === 0 ? { nothing: 'kdr holds no undo back' } : { target: { kept } }
    },
    preview: ({ kept }) => ({ sentence: kept.join('. '), commands: [kdr('runs', 'abandon', run.id)] }),
    warning: () => 'followed-up',
    summary: ({ kept }) => kept.join('. '),
  })
