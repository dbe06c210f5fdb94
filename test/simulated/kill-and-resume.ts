// Kills kdr at the journal lines of any scenario, then resumes. The end state must be the same, and no effect may be
// applied twice. One file per scenario lists the cases.
import { describe, expect, it } from 'vitest'
import type { RunOutcome } from '../../src/engine/events.ts'
import type { RunResult } from '../../src/engine/interaction.ts'
import type { PlainWord } from '../../src/model/evidence.ts'
import { seconds } from '../../src/units.ts'
import { KILLS_ALL } from '../helpers/repetitions.ts'
import { composeRun, listViolations } from './harness.ts'
import { operate } from './operations.ts'
import type { Simulation } from './simulation.ts'

export interface KillCase {
  readonly name: string
  /** Creates a new simulation for every journal line, broken and prepared for the branch. */
  readonly broken: () => Promise<Simulation>
  /** Scenario, options, approver and the other input of `composeRun`. */
  readonly given?: Parameters<typeof composeRun>[1]
  /** How the run ends if it is not killed, and so must every run that was killed and resumed; omitted: `recovered`. */
  readonly outcome?: PlainWord<RunOutcome>
  /** The state that must be equal wherever the run was killed. `always` is the default state. */
  readonly same?: (simulation: Simulation, always: ReturnType<typeof snapshotEndState>) => unknown
  /**
   * Invariants that must hold after each run; default: `listViolations`. A case that accepts a loss may exempt only
   * that loss.
   */
  readonly invariants?: (simulation: Simulation) => readonly string[]
}

/** Leaders, ISRs, registrations, what kdr started and stopped, and the number of partitions that it left behind. */
const snapshotEndState = ({ world }: Simulation) => ({
  isr: world
    .partitions()
    .map(({ topic, index, isr, leader }) => `${topic.name}-${index} ${leader} [${[...isr].sort().join()}]`),
  registered: world.registered(),
  kdr: world.effects
    .filter(({ by, what }) => by === 'kdr' && (what === 'start' || what === 'stop'))
    .map(({ what, target }) => `${what} ${target}`),
  leftovers: world.partitions().filter(({ topic }) => topic.name.startsWith('__kdr_')).length,
})

/** Continues in a new process. Returns null if the run had finished before it was killed. */
const resumeAfterKill = async (second: Simulation, given: KillCase['given']): Promise<RunResult | null> => {
  const [id] = second.store.list()
  const { deps } = composeRun(second, { pace: SLOW_POLLING, ...given, ...(id === undefined ? {} : { takeOver: id }) })
  const lines = id === undefined ? [] : second.store.find(id).read().lines
  if (id === undefined || lines.length === 0) return operate(deps)
  return lines.at(-1)?.includes('"type":"run.finished"') === true ? null : operate(deps, id)
}

/** Polls less often than at a terminal: most of a run is polling, which is not under test here. */
const SLOW_POLLING = { poll: seconds(2), heartbeat: seconds(15) }

/** Between other lines kdr only reads. */
const EFFECT_LINE_TYPES: ReadonlySet<string> = new Set(['step.intent', 'step.acted'])

const parseLine = (line: string) => JSON.parse(line) as { readonly type: string; readonly step: string }

/**
 * Returns the numbers of the journal lines at which to kill a run: the lines around effects, and for `torn` only those
 * of the first effect. `addsEachType` adds one line of each type. A later case of a file leaves out the effects of the
 * steps in `killedSteps`, except its own first effect. KDR_KILLS=all takes every line for `after`, and one line of each
 * type for `torn`.
 */
export const selectKillLines = (
  kind: 'after' | 'torn',
  lines: readonly string[],
  killedSteps: ReadonlySet<string> = new Set(),
  addsEachType = killedSteps.size === 0,
): readonly number[] => {
  const parsed = lines.map(parseLine)
  const types = parsed.map(({ type }) => type)
  // A run without effects has no other lines to offer.
  const takesEachType = KILLS_ALL || addsEachType || !types.includes('step.intent')
  return parsed.flatMap(({ type, step }, at) => {
    const isEffect = EFFECT_LINE_TYPES.has(type)
    const isChosen =
      types.indexOf(type) === at
        ? takesEachType || isEffect
        : kind === 'after' && (KILLS_ALL || (isEffect && !killedSteps.has(step)))
    return isChosen ? [at + 1] : []
  })
}

const killAndResume = async (killCase: KillCase, line: number, kind: 'after' | 'torn') => {
  const first = await killCase.broken()
  if (kind === 'after') first.crashAfterLine(line)
  else first.crashBeforeLine(line)
  await operate(composeRun(first, { pace: SLOW_POLLING, ...killCase.given }).deps).catch(() => {})
  const second = first.reboot()
  return { second, result: await resumeAfterKill(second, killCase.given) }
}

const describeCases = (cases: readonly KillCase[], testsEngine: boolean): void => {
  const killedSteps = { after: new Set<string>(), torn: new Set<string>() }
  describe.each(cases)('a run that is killed just before or after each change: $name', (killCase) => {
    const { outcome = 'recovered', invariants = listViolations } = killCase
    const end = (simulation: Simulation) =>
      killCase.same?.(simulation, snapshotEndState(simulation)) ?? snapshotEndState(simulation)
    // The engine handles a torn line in the same way for every case.
    const kinds =
      KILLS_ALL || (testsEngine && killCase === cases[0]) ? (['after', 'torn'] as const) : (['after'] as const)
    it.each(kinds)(
      'resumes to the same state as without a kill (kind of kill: %s)',
      async (kind) => {
        const unkilled = await killCase.broken()
        const {
          run,
          outcome: ended,
          why,
        } = await operate(composeRun(unkilled, { pace: SLOW_POLLING, ...killCase.given }).deps)
        expect(ended, why).toBe(outcome)
        expect(invariants(unkilled), 'not killed').toEqual([])
        const journal = unkilled.store.find(run).read().lines
        const lines = selectKillLines(kind, journal, killedSteps[kind], testsEngine && killedSteps[kind].size === 0)
        for (const { type, step } of journal.map(parseLine)) if (type === 'step.intent') killedSteps[kind].add(step)
        expect(lines).not.toEqual([])
        for (const line of lines) {
          const { second, result } = await killAndResume(killCase, line, kind)
          expect(result?.outcome ?? outcome, `line ${line}: ${result?.why}`).toBe(outcome)
          expect(end(second), `line ${line}`).toEqual(end(unkilled))
          expect(invariants(second), `line ${line}`).toEqual([])
        }
      },
      3_600_000,
    )
  })
}

/** Kills each case around its changes. The first case is also killed at a line of each type, and in a torn line. */
export const describeKills = (cases: readonly KillCase[]): void => describeCases(cases, true)

/**
 * Kills each case only around its changes, unless KDR_KILLS=all. The engine handles the other lines in the same way for
 * every scenario, and brokers/kill.test.ts tests that.
 */
export const describeKillsAtChanges = (cases: readonly KillCase[]): void => describeCases(cases, false)
