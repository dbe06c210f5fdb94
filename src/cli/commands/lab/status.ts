// kdr lab status: shows the nodes of a lab, as a table or as JSON (docs/json.md). Their state comes from the process
// table, not from a file. The other lab commands choose and print their lab in the same way.
import { type ExitName, usageError } from '../../../errors.ts'
import type { LabStatus } from '../../../model/lab.ts'
import { getTextOption, type Invocation } from '../../invocation.ts'
import { formatTable } from '../../output/text.ts'
import type { Terminal } from '../../terminal.ts'
import { getLabsFolder } from '../../wiring/cluster-names.ts'
import { loadLabApi } from '../../wiring/labs.ts'
import { openLabLookup } from '../../wiring/world.ts'

const DEFAULT_LAB_NAME = 'lab'

/** The named lab, else the only one. Throws `lab-not-found` (exit usage) if there are several labs and none is called `lab`. */
export const resolveLabName = async (invocation: Invocation): Promise<string> => {
  const named = getTextOption(invocation, 'name')
  if (named !== undefined) return named
  const labs = (await openLabLookup(invocation.env)).list()
  const [only = DEFAULT_LAB_NAME] = labs
  if (labs.length <= 1 || labs.includes(DEFAULT_LAB_NAME)) return labs.length <= 1 ? only : DEFAULT_LAB_NAME
  throw usageError(`no lab was named; known labs: ${labs.join(', ')}`, 'name one with --name <lab>', 'lab-not-found')
}

export const printLabStatus = (terminal: Terminal, lab: LabStatus): void => {
  if (terminal.format === 'json') {
    terminal.json(lab)
    return
  }
  terminal.out(
    `${lab.name}: Kafka ${lab.kafka} ${lab.platform === 'docker' ? 'in Docker' : 'as processes'}${lab.complete ? '' : ', INCOMPLETE: the lab is still starting, or its start was interrupted'}`,
  )
  const rows = lab.members.map((node) => [node.name, node.role, `${node.id ?? '?'}`, `${node.pid ?? '-'}`, node.state, node.address])
  for (const line of formatTable([['NODE', 'ROLE', 'ID', 'PID', 'STATE', 'ADDRESS'], ...rows])) terminal.out(line)
  terminal.out(`Bootstrap: ${lab.bootstrap}`)
}

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { labStatus } = await loadLabApi()
  printLabStatus(invocation.terminal, await labStatus(await resolveLabName(invocation), getLabsFolder(invocation.env)))
  return 'ok'
}
