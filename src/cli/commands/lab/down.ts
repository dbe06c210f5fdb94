// kdr lab down: stops the processes of a lab and deletes its folder.
import type { ExitName } from '../../../errors.ts'
import { defineCommand, type InvocationOf } from '../../invocation.ts'
import { getLabsFolder } from '../../wiring/cluster-names.ts'
import { loadLabApi } from '../../wiring/labs.ts'
import { LAB_NAME_FLAG, resolveLabName } from './lab.ts'

export const spec = defineCommand({ flags: LAB_NAME_FLAG, examples: ['kdr lab down --name old'] })

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> => {
  const { terminal, env } = invocation
  const name = await resolveLabName(invocation)
  await (await loadLabApi()).takeLabDown(name, getLabsFolder(env))
  if (terminal.format === 'json') terminal.json({ schema: 'kdr/lab-down/1', name })
  else terminal.out(`${name} is removed`)
  return 'ok'
}
