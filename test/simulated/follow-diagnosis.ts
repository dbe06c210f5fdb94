// Recovers as an operator does: diagnose, run the advised command, and diagnose again.
import { createGrantApprover } from '../../src/engine/approval.ts'
import { KdrError } from '../../src/errors.ts'
import { spellCommands } from '../../src/model/advice.ts'
import { SCENARIOS } from '../../src/scenarios/index.ts'
import { loadRunbook } from '../../src/scenarios/shared/scenario.ts'
import { minutes, seconds } from '../../src/units.ts'
import { composeRun, listViolations } from './harness.ts'
import { diagnoseComposed, operate } from './operations.ts'
import type { Simulation } from './simulation.ts'

const SLOW_POLLING = { poll: seconds(2), heartbeat: seconds(60) }

/** Everything but lose-data: no recovery may lose records while the disks are intact. */
const LOSSLESS_GRANTS = {
  allow: ['restart', 'change', 'stop', 'delete'],
  confirm: 'simulated',
  acceptLoss: [],
} as const

export interface DiagnosisRound {
  /** The result of `kdr diagnose`, and the command that it advised. */
  readonly verdict: string
  readonly because: string
  readonly command: string
  /** The outcome of that command; null if there was none. */
  readonly outcome: string | null
  readonly why: string
}

/** Every node runs, and every replica on an existing broker is in sync. */
const isRecovered = ({ world }: Simulation): boolean => {
  const brokers = world.members().flatMap(({ role, id }) => (role === 'broker' ? [id] : []))
  return (
    world.members().every(({ state, serving }) => state === 'running' && serving) &&
    world
      .partitions()
      .every(
        ({ replicas, isr, leader }) => leader >= 0 && replicas.every((id) => isr.includes(id) || !brokers.includes(id)),
      )
  )
}

const parseFlagValues = (args: readonly string[], flag: string): readonly number[] =>
  args.flatMap((arg, at) => (arg === flag ? [Number(args[at + 1])] : []))

const runAdvisedCommand = async (
  simulation: Simulation,
  next: readonly string[],
): Promise<Pick<DiagnosisRound, 'outcome' | 'why'>> => {
  const [verb, id, ...args] = next
  const entry = SCENARIOS.find((each) => each.id === id)
  if (verb !== 'recover' || entry === undefined) return { outcome: 'unknown command', why: next.join(' ') }
  const [broker = null] = parseFlagValues(args, '--broker')
  const given = {
    scenario: await loadRunbook(entry),
    approver: createGrantApprover(LOSSLESS_GRANTS, 'simulated'),
    pace: SLOW_POLLING,
    gone: parseFlagValues(args, '--gone'),
    ifNeeded: args.includes('--if-needed'),
  }
  const { deps } = composeRun(simulation, broker === null ? given : { ...given, broker })
  const failed = (error: unknown) => {
    if (error instanceof KdrError) return { outcome: `threw ${error.code}`, why: error.message }
    throw error
  }
  return operate(deps).then(({ outcome, why }) => ({ outcome, why }), failed)
}

/** Ends when no command is advised and the cluster has recovered, or after `maxRounds`. */
export const followDiagnosis = async (simulation: Simulation, maxRounds = 5): Promise<readonly DiagnosisRound[]> => {
  const rounds: DiagnosisRound[] = []
  const { deps } = composeRun(simulation)
  // Gives the platform time to restart nodes by itself.
  await simulation.clock.sleep(minutes(1))
  for (let round = 0; round < maxRounds; round += 1) {
    await simulation.clock.sleep(seconds(20))
    const { verdict, because, next, instead } = (await diagnoseComposed(deps)).diagnosis
    if (next.length === 0) {
      rounds.push(spellCommands({ verdict, because, command: '', outcome: null, why: instead ?? '' }))
      if (isRecovered(simulation)) return rounds
      // Lagging replicas, and a platform that restarts nodes by itself, only need time.
      await simulation.clock.sleep(minutes(1))
      continue
    }
    rounds.push(
      spellCommands({ verdict, because, command: next.join(' '), ...(await runAdvisedCommand(simulation, next)) }),
    )
  }
  return rounds
}

/** Empty if the recovery went as it should. */
export const listRecoveryProblems = (simulation: Simulation, rounds: readonly DiagnosisRound[]): readonly string[] => {
  const failed = rounds.filter(({ outcome }) => outcome !== null && outcome !== 'recovered')
  const last = rounds.at(-1)
  return [
    ...failed.map(({ command, outcome, why }) => `kdr ${command}: ${outcome}, ${why}`),
    ...(isRecovered(simulation) ? [] : [`it did not come back: ${last?.verdict}, ${last?.because}`]),
    ...(isRecovered(simulation) && last?.outcome !== null
      ? [`everything is back, and kdr still names ${last?.command}`]
      : []),
    ...listViolations(simulation),
  ]
}
