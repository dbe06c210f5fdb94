// Diagnoses the failure that --assume-failure pretends, as `kdr diagnose` would in the incident. The failure may need
// another recovery than the rehearsed one: two of three combined nodes, for example, take the quorum down with them.
import { advise, kdr, type Message, spellCommands } from '../model/advice.ts'
import { listRecoveryArguments } from '../model/recovery.ts'
import { DIAGNOSIS_ASPECTS, nameScenario } from '../model/survey.ts'
import type { RehearsalDeps } from './interaction.ts'

export interface OtherRecovery {
  /** The reason that the diagnosis gives. */
  readonly because: string
  /** The sentence above the tasks of the dry run. */
  readonly note: Message
  /** The command that rehearses the other recovery. */
  readonly rehearsal: Message
}

/** Returns the recovery that the diagnosis advises for the assumed failure, or null if it advises no other one. */
export const findOtherRecovery = async (deps: RehearsalDeps<never>): Promise<OtherRecovery | null> => {
  const { isOwnRecovery } = deps.scenario
  // No diagnosis finds the failure of one topic or group.
  if (isOwnRecovery === undefined) return null
  const now = await deps.observe(DIAGNOSIS_ASPECTS, null, deps.interrupt.signal)
  const { recovery, incidents } = deps.diagnose(now)
  const incident = incidents.find((each) => each.recovery !== null && each.recovery === recovery)
  if (recovery === null || incident === undefined || isOwnRecovery(recovery, deps.options as never)) return null

  const scenario = nameScenario(recovery.scenario, now)
  const words = listRecoveryArguments({ scenario, broker: recovery.broker })
  return {
    because: spellCommands(incident.because, deps.selection),
    note: advise`this failure needs another recovery, ${kdr('recover', scenario)}: ${incident.because}`,
    rehearsal: kdr('recover', ...words, '--dry-run', '--assume-failure'),
  }
}
