// Follows `Next:` as an operator does: that of `kdr diagnose`, then that at the end of each run. The operator gives
// approval flags or answers at a terminal, and may repair by hand what kdr names.
import { createGrantApprover } from '../../src/engine/approval.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import type { RunDeps, RunResult } from '../../src/engine/interaction.ts'
import { loadRunState } from '../../src/engine/runner.ts'
import type { TextPart } from '../../src/message.ts'
import { isCommandPart, listTextParts, spellCommands } from '../../src/model/advice.ts'
import { findGuardId } from '../../src/model/guards.ts'
import { SCENARIOS } from '../../src/scenarios/index.ts'
import { loadRunbook } from '../../src/scenarios/shared/scenario.ts'
import { type Millis, seconds } from '../../src/units.ts'
import { judgeIncident } from '../chaos/judge.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { listProblems } from './false-claims.ts'
import { composeRun, openSimulation } from './harness.ts'
import { handOverRecords } from './ledger.ts'
import { diagnoseComposed, operate } from './operations.ts'
import { checkSameFigures } from './same-figures.ts'
import type { Simulation, SimulationOptions } from './simulation.ts'

const SLOW_POLLING = { poll: seconds(5), heartbeat: seconds(60) }
const LOSSLESS_GRANTS = {
  allow: ['restart', 'change', 'stop', 'delete'],
  confirm: 'simulated',
  acceptLoss: [],
} as const

/** Like the grants, this operator approves everything but a loss. After a failure, they stop. */
export const AT_TERMINAL = {
  mode: 'interactive',
  approver: {
    needsPlan: true,
    ask: async ({ effect }) => ({ approved: effect !== 'lose-data', by: 'operator', answer: 'test' }),
  },
  failureHandler: { by: 'operator', choose: async () => ({ choice: 'stop' }) },
} satisfies Operator

/** Empty for a run with approval flags. */
type Operator = Partial<Pick<RunDeps<never>, 'mode' | 'approver' | 'failureHandler'>>

/** How many commands may follow the fault, or a repair by hand. */
const MAX_COMMANDS = 4
/** Advice that begins like this names neither a command nor a repair. */
const VAGUE_ADVICE_PATTERN = /^(?:try again|look again|run (?:this|the same command) again|kdr doctor)/i

export interface FollowedAdvice {
  /** Each command with its result, and the last advice. */
  readonly story: readonly string[]
  readonly end: 'healthy' | 'by hand' | 'stuck'
  readonly problems: readonly string[]
  /** The virtual time of the longest run that did not recover. */
  readonly longestFailedRun: Millis
}

export const openWithRecords = async (options: Partial<SimulationOptions>): Promise<Simulation> => {
  const simulation = openSimulation({ registries: 2, partitions: 3, ...options })
  for (const partition of [0, 1, 2])
    await simulation.write.kafka.append(
      { topic: 'orders', partition },
      [{ key: null, value: Buffer.from('first') }],
      NO_ABORT,
    )
  return simulation
}

const readFlag = (words: readonly string[], flag: string): readonly number[] =>
  words.includes(flag) ? (words[words.indexOf(flag) + 1] ?? '').split(',').map(Number) : []

/** `words`: those after `kdr`. Each command is a process of its own. */
export const runCommand = async (
  world: Simulation,
  words: readonly string[],
  events: (event: RunEvent) => void = () => {},
  operator: Operator = {},
): Promise<RunResult> => {
  const simulation = world.beside()
  const run = words[0] === 'runs' ? (words[2] ?? '') : null
  const id = run === null ? words[1] : loadRunState(simulation.store.find(run)).scenario
  const scenario = SCENARIOS.find((each) => [each.id, ...(each.aliases ?? [])].some((name) => name === id))
  if (scenario === undefined) throw new Error(`kdr ${words.join(' ')} is no command`)
  const [broker] = readFlag(words, '--broker')
  const { deps } = composeRun(simulation, {
    scenario: await loadRunbook(scenario),
    approver: createGrantApprover(LOSSLESS_GRANTS, 'simulated'),
    pace: SLOW_POLLING,
    gone: readFlag(words, '--gone'),
    ifNeeded: words.includes('--if-needed'),
    ifStalled: words.includes('--if-stalled'),
    force: words.flatMap((word) => findGuardId(/^--force=(.*)/.exec(word)?.[1] ?? '') ?? []),
    events,
    ...operator,
    ...(broker === undefined ? {} : { broker }),
  })
  return operate(deps, run ?? undefined)
}

export const diagnoseNow = async (simulation: Simulation) =>
  (await diagnoseComposed(composeRun(simulation.beside()).deps)).diagnosis

/** A rebuild needs a backup, and the operator's choice of it. */
const isCommand = (advice: string): boolean =>
  /^kdr (?:recover (?!complete-loss)[\w-]+|runs resume \S+)(?: --if-needed| --\S+ \S+)*$/.test(advice)

/** Returns the first printed command that runs a recovery and gives up no broker. */
const findPrintedCommand = (parts: readonly TextPart[]): string | undefined =>
  parts
    .filter(isCommandPart)
    .map(({ words }) => `kdr ${words.join(' ')}`)
    .find((command) => isCommand(command) && !command.includes('--gone'))

export interface FollowOptions {
  /** Gets the events of the first run, and may break more. */
  readonly meanwhile?: (event: RunEvent) => void
  readonly isAtTerminal?: boolean
  /** Gets advice that needs a person, and the reason above it. Returns whether it has repaired something. */
  readonly repair?: (advice: string, reason: string) => boolean
}

export const followNext = async (
  simulation: Simulation,
  { meanwhile = () => {}, isAtTerminal = false, repair }: FollowOptions = {},
): Promise<FollowedAdvice> => {
  const story: string[] = []
  const events: RunEvent[] = []
  const readBalance = handOverRecords(simulation)
  let longestFailedRun = 0
  const finish = (end: FollowedAdvice['end'], ...more: string[]) => {
    const broken = end === 'healthy' ? listProblems(simulation) : []
    return {
      story,
      end,
      longestFailedRun,
      problems: [
        ...judgeIncident({ events, balance: readBalance(), broken }),
        ...checkSameFigures(simulation.store, events),
        ...more,
      ],
    }
  }
  let advice: string | null = null
  /** What kdr has printed above the advice, and the command to run after a repair by hand. */
  let [reason, afterRepair]: [string, string | undefined] = ['', undefined]
  for (let [runs, commands] = [0, 0]; ; runs += 1, commands += 1) {
    // A person needs time to read and to type.
    await simulation.clock.sleep(seconds(15))
    if (advice === null || advice === 'kdr recover' || advice.startsWith('kdr diagnose')) {
      const { verdict, because, next, instead } = await diagnoseNow(simulation)
      reason = spellCommands(because)
      story.push(`diagnose: ${verdict}, ${reason}`)
      if (verdict === 'healthy') return finish('healthy')
      advice = next.length > 0 ? `kdr ${next.join(' ')}` : spellCommands(instead ?? '')
      afterRepair = findPrintedCommand(listTextParts(instead ?? ''))
    }
    if (!isCommand(advice)) {
      story.push(`by hand: ${advice}`)
      if (advice === '' || VAGUE_ADVICE_PATTERN.test(advice)) return finish('stuck', 'no repair is named')
      if (!repair?.(advice, reason)) return finish('by hand')
      story.push('repaired')
      advice = afterRepair ?? null
      commands = -1
      continue
    }
    if (commands === MAX_COMMANDS) return finish('stuck', `${MAX_COMMANDS} commands were not enough: next is ${advice}`)
    const watch = (event: RunEvent): void => {
      events.push(event)
      if (runs === 0) meanwhile(event)
    }
    const began = simulation.clock.monotonic()
    const words = advice.split(' ').slice(1)
    const result: RunResult = await runCommand(simulation, words, watch, isAtTerminal ? AT_TERMINAL : {})
    const { outcome, why, hint, exit } = result
    if (outcome !== 'recovered') longestFailedRun = Math.max(longestFailedRun, simulation.clock.monotonic() - began)
    story.push(`${advice}: ${outcome}, ${why}`)
    if (events.findLast((event) => event.type === 'gate.answered')?.approved === false && exit !== 'ok') {
      story.push('by hand: decide whether to --allow lose-data')
      return finish('by hand')
    }
    if (hint === null && exit !== 'ok' && exit !== 'breached') return finish('stuck', 'the run names nothing next')

    const { command = null, text = [] } = result.advice ?? {}
    const resume = `kdr runs resume ${result.run}`
    reason = why
    advice = (command && findPrintedCommand([command])) ?? hint
    // At a terminal, kdr says after every failure that the run can be resumed.
    afterRepair = findPrintedCommand(text) ?? (isAtTerminal && outcome !== 'recovered' ? resume : undefined)
  }
}
