// kdr lab break <fault>: breaks a lab on purpose, for example by killing a broker. The command cannot break any other
// cluster.
import { omitUndefined, pick } from '../../../collections.ts'
import { formatDidYouMean } from '../../../config/suggest.ts'
import { type ExitName, usageError } from '../../../errors.ts'
import { kdr } from '../../../model/advice.ts'
import { findBrokerIdByName } from '../../../model/broker-reference.ts'
import { LAB_SAMPLE_TOPIC } from '../../../model/lab.ts'
import { ALL_FAULTS } from '../../../ports/faults.ts'
import { parseBrokerFlag } from '../../flags.ts'
import { defineCommand, type InvocationOf } from '../../invocation.ts'
import { formatFaultList } from '../../output/faults.ts'
import { getLabsFolder } from '../../wiring/cluster-names.ts'
import { loadLabApi } from '../../wiring/labs.ts'
import { LAB_NAME_FLAG, resolveLabName } from './lab.ts'

export const spec = defineCommand({
  flags: {
    ...LAB_NAME_FLAG,
    '--broker <id>': { help: 'the id or name of the broker to break', parse: parseBrokerFlag },
    '--topic <name>': `the topic to delete (default: ${LAB_SAMPLE_TOPIC})`,
    '--group <name>': 'the group to reset (default: the first stopped one with offsets)',
  },
  moreHelp: () => ['', 'Faults:', ...formatFaultList(ALL_FAULTS)].join('\n'),
  examples: [
    'kdr lab break kill-broker --broker 2',
    'kdr lab break hang-broker --broker kafka1',
    'kdr lab break recreate-topic --topic orders',
    'kdr lab break disconnect-broker --name boxes',
  ],
})

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> => {
  const { terminal, interruption, args, options, env } = invocation
  const name = await resolveLabName(invocation)
  const fault = ALL_FAULTS.find((known) => known === args[0])
  if (fault === undefined)
    throw usageError(
      `there is no fault ${args[0]}${formatDidYouMean(args[0] ?? '', ALL_FAULTS)}`,
      `faults: ${ALL_FAULTS.join(', ')}`,
      'fault-not-found',
    )

  const { findLab, openLabFaults, readLabStatus } = await loadLabApi()
  const lab = findLab(name, getLabsFolder(env))
  if (lab === null) throw usageError(`there is no lab named ${name}`, kdr('lab', 'up', '--name', name), 'lab-not-found')

  const findId = async (node: string): Promise<number> => {
    const status = await readLabStatus(name, getLabsFolder(env))
    return findBrokerIdByName(status?.members.filter(({ role }) => role === 'broker') ?? [], '--broker', node)
  }
  const broker = typeof options.broker === 'string' ? await findId(options.broker) : options.broker
  const members = await openLabFaults(lab.stateFile).inject(
    fault,
    { ...pick(options, ['topic', 'group']), ...omitUndefined({ broker }) },
    interruption.signal,
  )
  if (terminal.format === 'json') terminal.json({ schema: 'kdr/lab-break/1', name, fault, members })
  else terminal.out(`${fault}: ${members.join(', ')}`)
  return 'ok'
}
