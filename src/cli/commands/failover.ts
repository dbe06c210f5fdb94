// kdr failover [pair]: moves the clients from a primary cluster to its standby, either because the primary is lost or
// as a planned switch. To "fence" the primary means to block writes to it.
import { type ExitName, usageError } from '../../errors.ts'
import { move } from '../../operations/move/move.ts'
import { APPROVAL_FLAGS, DRY_RUN_FLAG, STORE_FLAG, STREAMING_FORMATS, UNFENCED_FLAG } from '../flags.ts'
import { defineCommand, type InvocationOf } from '../invocation.ts'
import { openOperationPorts } from '../run/ports.ts'
import { selectPairToMove } from '../wiring/pair.ts'

export const spec = defineCommand({
  arguments: { pair: 'the name of the pair, or of one of its clusters (default: the only pair)' },
  flags: {
    '--planned':
      'both clusters serve: fence the primary, drain the mirror, then switch; no acknowledged record is lost',
    '--store <where>': `${STORE_FLAG['--store <where>']}; its newest backup has the ACLs and schemas of a lost primary`,
    ...DRY_RUN_FLAG,
    ...APPROVAL_FLAGS,
    ...UNFENCED_FLAG,
  },
  examples: [
    'kdr failover shop --dry-run',
    'kdr failover shop',
    'kdr failover shop --planned',
    'kdr failover shop --non-interactive --allow change,stop,lose-data --confirm shop --accept-loss all',
  ],
  formats: STREAMING_FORMATS,
})

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> => {
  const { planned, dryRun, takeOver, unfenced } = invocation.options
  const settings = await selectPairToMove(invocation)
  if (unfenced !== undefined && (planned || unfenced !== settings.primary.cluster))
    throw usageError(
      planned ? 'a planned move always fences the primary' : `the primary of ${settings.name} is not ${unfenced}`,
      planned ? 'remove --unfenced' : `--unfenced ${settings.primary.cluster}`,
    )
  const kind = planned ? 'failover-planned' : 'failover'
  return (await move({ move: kind, pair: settings.name, dryRun, takeOver }, await openOperationPorts(invocation))).exit
}
