// kdr lab status: shows the nodes of a lab, as a table or as JSON (docs/reference/json.md). The state of its nodes is
// read live, and not from a file.
import type { ExitName } from '../../../errors.ts'
import { defineCommand, type InvocationOf } from '../../invocation.ts'
import { getLabsFolder } from '../../wiring/cluster-names.ts'
import { loadLabApi } from '../../wiring/labs.ts'
import { LAB_NAME_FLAG, printLabStatus, resolveLabName } from './lab.ts'

export const spec = defineCommand({ flags: LAB_NAME_FLAG, examples: ['kdr lab status --output json'] })

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> => {
  const { terminal, env } = invocation
  const { readLabStatus } = await loadLabApi()
  printLabStatus(terminal, await readLabStatus(await resolveLabName(invocation), getLabsFolder(env)))
  return 'ok'
}
