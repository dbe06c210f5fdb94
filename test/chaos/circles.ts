// The rule that no `Next:` leads back to a command that has failed in the same state of the cluster. Advice that names
// something to change first has no next command in its data, and so passes.
import { unique } from '../../src/collections.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import { isRunFinal } from '../../src/engine/run-state.ts'
import { SCENARIOS } from '../../src/scenarios/index.ts'

/** One run, or one resume of it. A state is a text that is equal if the test sees no difference. */
export interface WatchedRun {
  readonly id: string
  /** The scenario, and the broker that the run was told to recover. */
  readonly command: string
  readonly isResume: boolean
  readonly before: string
  readonly after: string
  readonly hasFailed: boolean
  /** The words after `kdr` of the command that its ending advises at once. */
  readonly next: readonly string[] | null
}

const formatCommand = (scenario: string | undefined, broker: unknown): string => {
  const { id } = SCENARIOS.find(({ id, aliases = [] }) => [id, ...aliases].some((name) => name === scenario)) ?? {}
  return `${id} ${broker ?? ''}`
}

/** Flags that make a recovery do something else than before, or grant what it has lacked. */
const CHOICE_FLAGS = ['--gone', '--snapshot', '--parallel-pods', '--take-over', '--allow']

const repeats = (words: readonly string[], run: WatchedRun): boolean => {
  if (words.some((word) => CHOICE_FLAGS.includes(word))) return false
  if (words[0] === 'runs') return words[1] === 'resume' && words[2] === run.id
  const broker = words.includes('--broker') ? words[words.indexOf('--broker') + 1] : null
  // A new run plans for the present failure, so it is no repetition of a resume.
  return words[0] === 'recover' && !run.isResume && formatCommand(words[1], broker) === run.command
}

/** `diagnosed` is what `kdr diagnose` advises after the last run. */
export const judgeAdvice = (runs: readonly WatchedRun[], diagnosed: readonly string[] = []): readonly string[] =>
  unique(
    runs.flatMap(({ next, after }, at) => {
      const words = next?.[0] === 'diagnose' && at === runs.length - 1 ? diagnosed : next
      const failed = runs.slice(0, at + 1).filter(({ hasFailed, before }) => hasFailed && before === after)
      return words !== null && failed.some((run) => repeats(words, run))
        ? `circle: Next leads to kdr ${words.join(' ')}, which has failed in the same state`
        : []
    }),
  )

/** Collects the runs of an episode from their events. `readNodes` describes the nodes at the moment of the call. */
export const watchRuns = (readNodes: () => Promise<string>) => {
  const runs: Promise<WatchedRun>[] = []
  const commands = new Map<string, string>()
  let began = { state: Promise.resolve(''), isResume: false }
  let changes = 0
  const readState = (count = changes) => readNodes().then((nodes) => `${nodes} after ${count} changes`)
  /** Notes a fault or a repair that the states of the nodes may not show. */
  const noteChange = (): void => {
    changes += 1
  }

  const onEvent = (event: RunEvent): void => {
    if (event.type === 'run.started')
      commands.set(event.run, formatCommand(event.scenario, (event.options as { broker?: unknown }).broker))
    if (event.type === 'run.started' || event.type === 'run.resumed')
      began = { state: readState(), isResume: event.type === 'run.resumed' }
    // A start that fails changes nothing, and one that works shows in the states of the nodes.
    if (event.type === 'step.acted' && event.step !== 'start-broker' && event.step !== 'start-member') noteChange()
    if (event.type !== 'run.finished') return

    const { run: id, advice } = event
    const { state, isResume } = began
    const run = { id, isResume, command: commands.get(id) ?? '', hasFailed: !isRunFinal(event) }
    const next = advice?.command?.words ?? null
    runs.push(Promise.all([state, readState()]).then(([before, after]) => ({ ...run, next, before, after })))
  }
  return { onEvent, noteChange, list: () => Promise.all(runs) }
}
