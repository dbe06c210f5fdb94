// Connects a command line to the search for lost data in src/operations/resets.
import { describeOpenLosses, describeReset } from '../../judgement/store-evidence.ts'
import { advise, kdr } from '../../model/advice.ts'
import type { ResetTarget } from '../../operations/resets/compare.ts'
import { tryNoteLosses } from '../../operations/resets/notes.ts'
import type { World } from '../../operations/world.ts'
import type { Invocation } from '../invocation.ts'
import { printWrapped } from '../output/text.ts'
import { type ChosenStore, toStoreAccess } from '../wiring/backup-store.ts'
import { openDiagnosisPorts } from './diagnosis-ports.ts'

interface CommandTarget {
  readonly invocation: Invocation
  readonly world: World
  readonly chosen: ChosenStore
}

export const toResetTarget = ({ invocation, world, chosen }: CommandTarget): ResetTarget => ({
  world,
  access: toStoreAccess(chosen),
  ports: openDiagnosisPorts(invocation),
  interrupt: invocation.interruption.signal,
})

/** Warns if a new backup or saved state lacks data that an earlier backup has. */
export const noteBackup = async (target: CommandTarget, what: 'backup' | 'saved state' = 'backup'): Promise<void> => {
  const { terminal } = target.invocation
  const found = await tryNoteLosses(toResetTarget(target), what === 'backup' ? 'backup' : 'check')
  const [reset, lost] = [found?.reset, found && describeOpenLosses(found)]
  if (reset)
    printWrapped(
      terminal,
      advise`warning: ${describeReset(reset)}. The new ${what} lacks that data; ${kdr('diagnose')} lists your choices`,
    )
  else if (lost) printWrapped(terminal, advise`warning: the cluster has lost ${lost}`)
}
