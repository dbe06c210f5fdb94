// Follows `Next:` as an operator does: that of `kdr diagnose`, then that at the end of each run.
import { createGrantApprover } from '../../src/engine/approval.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import type { RunResult } from '../../src/engine/interaction.ts'
import { loadRunState } from '../../src/engine/runner.ts'
import { spellCommands } from '../../src/model/advice.ts'
import { findGuardId } from '../../src/model/guards.ts'
import { SCENARIOS } from '../../src/scenarios/index.ts'
import { loadRunbook } from '../../src/scenarios/scenario.ts'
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
    ...(broker === undefined ? {} : { broker }),
  })
  return operate(deps, run ?? undefined)
}

export const diagnoseNow = async (simulation: Simulation) =>
  (await diagnoseComposed(composeRun(simulation.beside()).deps)).diagnosis

/** A rebuild needs a backup, and the operator's choice of it. */
const isCommand = (advice: string): boolean =>
  /^kdr (?:recover (?!complete-loss)[\w-]+|runs resume \S+)(?: --if-needed| --\S+ \S+)*$/.test(advice)

/** `meanwhile` gets the events of the first run, and may break more. */
export const followNext = async (
  simulation: Simulation,
  meanwhile: (event: RunEvent) => void = () => {},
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
  for (let commands = 0; ; commands += 1) {
    // A person needs time to read and to type.
    await simulation.clock.sleep(seconds(15))
    if (advice === null || advice.startsWith('kdr diagnose')) {
      const { verdict, because, next, instead } = await diagnoseNow(simulation)
      story.push(`diagnose: ${verdict}, ${spellCommands(because)}`)
      if (verdict === 'healthy') return finish('healthy')
      advice = next.length > 0 ? `kdr ${next.join(' ')}` : spellCommands(instead ?? '')
    }
    if (!isCommand(advice)) {
      story.push(`by hand: ${advice}`)
      return advice === '' || VAGUE_ADVICE_PATTERN.test(advice)
        ? finish('stuck', 'no repair is named')
        : finish('by hand')
    }
    if (commands === MAX_COMMANDS) return finish('stuck', `${MAX_COMMANDS} commands were not enough: next is ${advice}`)
    const watch = (event: RunEvent): void => {
      events.push(event)
      if (commands === 0) meanwhile(event)
    }
    const began = simulation.clock.monotonic()
    const { outcome, why, hint, exit }: RunResult = await runCommand(simulation, advice.split(' ').slice(1), watch)
    if (outcome !== 'recovered') longestFailedRun = Math.max(longestFailedRun, simulation.clock.monotonic() - began)
    story.push(`${advice}: ${outcome}, ${why}`)
    if (hint === null && exit !== 'ok' && exit !== 'breached') return finish('stuck', 'the run names nothing next')
    advice = hint
  }
}
