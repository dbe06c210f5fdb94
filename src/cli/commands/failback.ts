// kdr failback [pair]: moves the clients back from the standby cluster to the primary, after a failover. The command
// also recovers the stranded records.
import { pick } from '../../collections.ts'
import type { ExitName } from '../../errors.ts'
import { move } from '../../operations/move/move.ts'
import { APPROVAL_FLAGS, DRY_RUN_FLAG, STORE_FLAG, STREAMING_FORMATS } from '../flags.ts'
import { defineCommand, type InvocationOf } from '../invocation.ts'
import { openOperationPorts } from '../run/ports.ts'
import { selectPairToMove } from '../wiring/pair.ts'

export const spec = defineCommand({
  arguments: { pair: 'the name of the pair, or of one of its clusters (default: the only pair)' },
  flags: {
    '--replay': 'give the stranded records to the consumers, after a question (the default)',
    '--no-replay': 'only save the stranded records; you accept that no consumer gets them',
    '--store <where>': `${STORE_FLAG['--store <where>']}; stranded records go into its folder stranded-PAIR`,
    ...DRY_RUN_FLAG,
    ...APPROVAL_FLAGS,
  },
  examples: [
    'kdr failback shop --dry-run',
    'kdr failback shop',
    'kdr failback shop --non-interactive --allow change,stop --confirm shop',
  ],
  formats: STREAMING_FORMATS,
})

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> => {
  const { name: pair } = await selectPairToMove(invocation)
  const request = { ...pick(invocation.options, ['replay', 'dryRun', 'takeOver']), pair }
  return (await move({ ...request, move: 'failback' }, await openOperationPorts(invocation))).exit
}
