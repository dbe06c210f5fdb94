// kdr config steps [scenario]: lists the places at which a team can add its own steps to a recovery. It needs no
// cluster.
//
// Each scenario has numbered steps. These consist of tasks, and are grouped into phases. The configuration uses the id
// of a phase or task in `before` and `after`. The list also shows the own steps that are already configured. In the
// code, a task has the kind `step`.
import { formatDidYouMean } from '../../../config/suggest.ts'
import { withOwnSteps } from '../../../engine/own-steps/placement.ts'
import { getOwnStep, type Outline, type RunbookPart } from '../../../engine/task.ts'
import { type ExitName, usageError } from '../../../errors.ts'
import { defineCommand, type Invocation } from '../../invocation.ts'
import { printLines, wrapText } from '../../output/text.ts'
import { listRunbookOutlines, openOwnStepsOffline } from '../../run/own-steps.ts'

export const spec = defineCommand({ examples: ['kdr config steps single-broker', 'kdr config steps --cluster prod'] })

interface ListedPlace {
  readonly kind: 'phase' | 'step' | 'own'
  /**
   * The id for `before` and `after`, or null for a phase that has only own steps. For an own step, this is the id for
   * `--step`.
   */
  readonly id: string | null
  readonly title: string
  /** Whether the task runs once for each broker, node or partition. */
  readonly repeated: boolean
  /** The numbered step that it belongs to. For a phase, the step in which it begins. */
  readonly number: number
}

/** Flattens `parts` into a list of phases and tasks. `withoutOwnSteps` has the same parts, but only those of kdr. */
const flattenPlaces = (
  parts: readonly RunbookPart[],
  withoutOwnSteps: readonly RunbookPart[],
): readonly ListedPlace[] => {
  let number = 1
  const list = (part: RunbookPart, repeated: boolean): readonly ListedPlace[] => {
    const listAll = (inner: readonly RunbookPart[], isRepeated = repeated) =>
      inner.flatMap((each) => list(each, isRepeated))
    const { id, title } = part
    // A part without a number belongs to the same numbered step as the part before it.
    number = part.number ?? number
    // `sample` returns the tasks of a loop for one example item.
    if (part.kind === 'forEach') return listAll(part.sample(), true)
    if (part.kind === 'choose') return part.branches.flatMap((branch) => listAll(branch.parts))
    if (part.kind === 'phase') {
      const isPhaseOfKdr = withoutOwnSteps.some((each) => each.id === id)
      return [{ kind: 'phase', id: isPhaseOfKdr ? id : null, title, repeated, number }, ...listAll(part.parts)]
    }
    const own = getOwnStep(part)
    return [{ kind: own ? 'own' : 'step', id: own?.id ?? id, title, repeated, number }]
  }
  return parts.flatMap((part) => list(part, false))
}

/** Removes duplicates within a phase, because the same task can appear in several branches or loops. */
const dropRepetitions = (places: readonly ListedPlace[]): readonly ListedPlace[] =>
  places.filter((place, index) => {
    const phaseIndex = places.findLastIndex(({ kind }, at) => at <= index && kind === 'phase')
    return !places.slice(phaseIndex + 1, index).some(({ kind, id }) => kind === place.kind && id === place.id)
  })

const ID_COLUMNS = 30

const formatPlace = ({ kind, id, title, repeated }: ListedPlace, columns: number): readonly string[] => {
  const name = kind === 'own' ? `    + ${id}` : `    ${id ?? ''}`
  const text = `${kind === 'phase' ? 'Phase: ' : ''}${title}${repeated ? ' (repeated)' : ''}`
  const [first, ...more] = wrapText(text, Math.max(20, columns - ID_COLUMNS), '')
  return [`${name.padEnd(ID_COLUMNS - 1)} ${first}`, ...more.map((line) => `${' '.repeat(ID_COLUMNS)}${line}`)]
}

const formatSteps = (outline: Outline, places: readonly ListedPlace[], columns: number): readonly string[] =>
  outline.flatMap(({ number, title }) => [
    `  [${number}/${outline.length}] ${title}`,
    ...places.filter((place) => place.number === number).flatMap((place) => formatPlace(place, columns)),
  ])

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { args, terminal } = invocation
  const [named] = args
  const all = await listRunbookOutlines()
  const chosen = all.filter(({ names }) => named === undefined || names.includes(named))
  const ids = all.map(({ names }) => names[0] ?? '')
  if (chosen.length === 0)
    throw usageError(
      `there is no scenario ${named}${formatDidYouMean(named ?? '', ids)}`,
      `scenarios: ${ids.join(', ')}`,
      'scenario-not-found',
    )

  const selectSteps = await openOwnStepsOffline(invocation)
  const scenarios = chosen.map(({ names: [id = ''], outline, parts }) => ({
    id,
    outline,
    places: dropRepetitions(flattenPlaces(withOwnSteps(parts, { steps: selectSteps(id), answers: new Map() }), parts)),
  }))
  if (terminal.format === 'json') terminal.json({ schema: 'kdr/config-steps/1', scenarios })
  else {
    for (const { id, outline, places } of scenarios)
      printLines(terminal, [id, ...formatSteps(outline, places, terminal.columns), ''])
    terminal.out(
      'before and after take run, or one of these ids. + marks a step of your own.',
      'A phase lasts until the next one begins.',
    )
  }
  return 'ok'
}
