// kdr lab down: stops the processes of a lab and deletes its folder.
import type { ExitName } from '../../../errors.ts'
import type { Invocation } from '../../invocation.ts'
import { getLabsFolder } from '../../wiring/cluster-names.ts'
import { loadLabApi } from '../../wiring/labs.ts'
import { resolveLabName } from './status.ts'

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { terminal, env } = invocation
  const name = await resolveLabName(invocation)
  const { labDown } = await loadLabApi()
  await labDown(name, getLabsFolder(env))
  if (terminal.format === 'json') terminal.json({ schema: 'kdr/lab-down/1', name })
  else terminal.out(`${name} is removed`)
  return 'ok'
}
