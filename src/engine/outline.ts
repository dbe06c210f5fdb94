// Defines the numbered steps of a runbook. An operator follows a short list whose numbers never change: "step 4 of 7".
// Each numbered step consists of tasks, which are what the engine runs, asks about and journals (`Task` in step.ts).
//
// 1. A runbook declares its list with `defineNumberedSteps`. The list does not depend on the cluster or on an option.
// 2. `arrangeTasks` puts the tasks of one run into the order of the list, and gives each the number of its step.
// 3. While the tasks run, walk.ts reports each number as it reaches it. A part without one, such as a task inside a
//    branch or a team's own step, belongs to the step that has begun last.
// 4. `withStepNumber` adds the current number to the events of tasks and choices.
import { compact } from '../collections.ts'
import type { Outline, RunbookPart, RunbookPhase, Step } from './task.ts'

/** One task, or several that belong together. It is undefined if this run does not have the task. */
export type Tasks = RunbookPart | readonly RunbookPart[] | undefined

/** The tasks of one run, by the names that its list uses. */
type NamedTasks = Readonly<Record<string, Tasks>>

/**
 * Names a phase, which is a group of neighbouring numbered steps. Journals record the phases, and a team can add its
 * own steps before or after one.
 */
export type PhaseName = Pick<RunbookPhase, 'id' | 'title'>

interface NumberedStep<Id extends string, Named> {
  /** Stable, and unique within its list. */
  readonly id: Id
  readonly title: string
  /** The phase of the step's tasks, or null if they are in none. */
  readonly phase: PhaseName | null
  /** Picks the step's tasks. It is null for a step that the team does, and in which kdr has nothing to do. */
  readonly selectTasks: ((tasks: Named) => readonly Tasks[]) | null
}

/** The ids of a list of numbered steps, as a union type. */
export type StepIdOf<List extends readonly { readonly id: string }[]> = List[number]['id']

/** Returns the function that declares the steps of a list. `Named` is the type of the runbook's tasks. */
export const defineNumberedSteps =
  <Named>() =>
  <Id extends string>(
    id: Id,
    title: string,
    phase: PhaseName | null,
    selectTasks: NumberedStep<Id, Named>['selectTasks'],
  ): NumberedStep<Id, Named> => ({ id, title, phase, selectTasks })

export const toOutline = (
  list: readonly (Pick<Step, 'id' | 'title'> & { readonly selectTasks?: unknown })[],
): Outline =>
  list.map(({ id, title, selectTasks }, index) => ({
    number: index + 1,
    id,
    title,
    ...(selectTasks === null && { byHand: true }),
  }))

/** Throws if a task belongs to no numbered step, because it would silently never run. */
const requireAllSelected = (tasks: NamedTasks, selected: readonly Tasks[]): void => {
  const missing = Object.keys(tasks).filter((name) => tasks[name] !== undefined && !selected.includes(tasks[name]))
  if (missing.length > 0) throw new Error(`no numbered step has the tasks ${missing.join(', ')}`)
}

/**
 * Returns what the engine runs: the tasks in the order of the list, with their numbers, inside their phases. A step for
 * which this run has no task is left out, and the others keep their numbers.
 */
export const arrangeTasks = <Named extends NamedTasks>(
  list: readonly NumberedStep<string, NoInfer<Named>>[],
  tasks: Named,
): readonly RunbookPart[] => {
  const selections = list.map(({ selectTasks }) => selectTasks?.(tasks) ?? [])
  requireAllSelected(tasks, selections.flat())

  const arranged: RunbookPart[] = []
  for (const [index, { phase, selectTasks }] of list.entries()) {
    const number = index + 1
    const parts = compact(selections[index] ?? [])
      .flat()
      .map((part) => ({ ...part, number }))
    // A step that the team does by hand (`selectTasks` is null) has no tasks either, but keeps its phase.
    if (parts.length === 0 && selectTasks !== null) continue

    const last = arranged.at(-1)
    if (phase === null) arranged.push(...parts)
    else if (last?.kind === 'phase' && last.id === phase.id)
      arranged[arranged.length - 1] = { ...last, parts: [...last.parts, ...parts] }
    else arranged.push({ kind: 'phase', ...phase, number, parts })
  }
  return arranged
}

/**
 * Groups the tasks by their numbered steps, for listings. This reverses `arrangeTasks`, and includes a team's own
 * steps.
 */
export const groupByStep = (
  outline: Outline,
  parts: readonly RunbookPart[],
): readonly (Step & { readonly parts: readonly RunbookPart[] })[] => {
  const groups = outline.map((step) => ({ ...step, parts: [] as RunbookPart[] }))
  let current = 1
  const add = (part: RunbookPart): void => {
    current = part.number ?? current
    if (part.kind === 'phase') part.parts.forEach(add)
    else groups[current - 1]?.parts.push(part)
  }
  parts.forEach(add)
  return groups
}

/** Returns the field `outline`, which lists the numbered steps in the first event of a run or a resume. */
export const toOutlineField = (outline: Outline) =>
  outline.length === 0 ? {} : { outline: outline.map(({ id: _, ...step }) => step) }

/** Adds `number` to an event about a task or a choice. The number is null before the run has reached its first step. */
export const withStepNumber = <Entry extends object>(entry: Entry, number: number | null): Entry =>
  number !== null && ('key' in entry || 'choose' in entry) ? { ...entry, number } : entry

/**
 * Removes `number` from an event. kdr makes dry runs to look ahead, and their events must not seem to advance the run.
 */
export const withoutStepNumber = <Entry extends { readonly number?: number }>({ number: _, ...entry }: Entry) => entry

/** The step that a run has reached, and how many steps its runbook has. */
export interface StepPosition {
  readonly number: number
  readonly of: number
  readonly title: string
}

/** Looks up a numbered step. Returns undefined if the run has reached none, or its journal has no numbers. */
export const findStepPosition = (
  outline: readonly Pick<Step, 'number' | 'title'>[],
  number: number | null | undefined,
): StepPosition | undefined => {
  const step = outline.find((each) => each.number === number)
  return step && { number: step.number, of: outline.length, title: step.title }
}
