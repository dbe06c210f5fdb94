// kdr lab break <fault>: breaks a lab on purpose. It cannot break any other cluster.
import { formatDidYouMean } from '../../../config/suggest.ts'
import { type ExitName, usageError } from '../../../errors.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { ALL_FAULTS } from '../../../ports/faults.ts'
import type { Invocation } from '../../invocation.ts'
import { getLabsFolder } from '../../wiring/cluster-names.ts'
import { loadLabApi } from '../../wiring/labs.ts'
import { resolveLabName } from './status.ts'

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { terminal, interruption, args, env } = invocation
  const name = await resolveLabName(invocation)
  const fault = ALL_FAULTS.find((known) => known === args[0])
  if (fault === undefined)
    throw usageError(`there is no fault ${args[0]}${formatDidYouMean(args[0] ?? '', ALL_FAULTS)}`, `faults: ${ALL_FAULTS.join(', ')}`, 'fault-not-found')
  const { findLab, openFaults } = await loadLabApi()
  const lab = findLab(name, getLabsFolder(env))
  if (lab === null) throw usageError(`there is no lab named ${name}`, `kdr lab up --name ${shellQuote(name)}`, 'lab-not-found')
  const { broker } = invocation.options
  const members = await openFaults(lab.stateFile).inject(fault, typeof broker === 'number' ? { broker } : {}, interruption.signal)
  if (terminal.format === 'json') terminal.json({ schema: 'kdr/lab-break/1', name, fault, members })
  else terminal.out(`${fault}: ${members.join(', ')}`)
  return 'ok'
}
