// kdr runs resume [run]: continues a recovery, restore or failover that has stopped or crashed.
import type { ExitName } from '../../../errors.ts'
import { type ResumeRequest, resume } from '../../../operations/resume.ts'
import {
  APPROVAL_FLAGS,
  CLUSTER_FLAGS,
  DEPLOYMENT_FLAG,
  STORE_FLAG,
  STREAMING_FORMATS,
  UNFENCED_FLAG,
} from '../../flags.ts'
import { defineCommand, type InvocationOf } from '../../invocation.ts'
import { openOperationPorts } from '../../run/ports.ts'
import { listRepeatableFlags, requireSameFlags } from './repeated-flags.ts'

const OWN_FLAGS = { ...APPROVAL_FLAGS, ...UNFENCED_FLAG, ...STORE_FLAG, ...DEPLOYMENT_FLAG, ...CLUSTER_FLAGS }
const REPEATABLE_FLAGS = listRepeatableFlags(OWN_FLAGS)

export const spec = defineCommand({
  // The type leaves the repeatable flags out, because a resume takes its options from the journal.
  flags: { ...OWN_FLAGS, ...REPEATABLE_FLAGS } as typeof OWN_FLAGS,
  moreHelp: () => '\nIt also takes every flag of the command that began the run, with the same value.',
  examples: [
    'kdr runs resume',
    'kdr runs resume <run> --non-interactive --allow restart',
    'kdr runs resume <run> --take-over <run> --store s3://kafka-backups/prod',
  ],
  formats: STREAMING_FORMATS,
})

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> => {
  const { args, argv = [], options } = invocation
  const request: ResumeRequest = {
    run: args[0],
    takeOver: options.takeOver,
    confirms: options as NonNullable<ResumeRequest['confirms']>,
    requireSameChoices: (started) => requireSameFlags(argv, started, REPEATABLE_FLAGS),
  }
  return (await resume(request, await openOperationPorts(invocation))).exit
}
