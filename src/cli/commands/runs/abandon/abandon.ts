// kdr runs abandon [run]: gives up an unfinished run.
import { pick } from '../../../../collections.ts'
import { TOPIC_CHOICES } from '../../../../engine/abandonment.ts'
import type { ExitName } from '../../../../errors.ts'
import { abandon } from '../../../../operations/abandon/abandon.ts'
import {
  APPROVAL_FLAGS,
  CLUSTER_FLAGS,
  DEPLOYMENT_FLAG,
  DRY_RUN_FLAG,
  STORE_FLAG,
  STREAMING_FORMATS,
} from '../../../flags.ts'
import { defineCommand, type InvocationOf } from '../../../invocation.ts'
import { openOperationPorts } from '../../../run/ports.ts'
import { closeWithoutCluster } from './close-only.ts'
import { askTopicChoice } from './topic-choice.ts'

const { '--step <id=answer>': _, ...ABANDON_APPROVAL_FLAGS } = APPROVAL_FLAGS

export const spec = defineCommand({
  flags: {
    '--topics <choice>': {
      help: 'for an unfinished restore: keep its topics as they are and open them, or delete them to start again',
      choices: TOPIC_CHOICES,
    },
    '--producers-stopped': 'you confirm that no producer writes to these topics; needed to delete them without a fence',
    '--start-applications': {
      help: 'start the applications that a rebuild has stopped, on the topics that you have kept',
      conflicts: 'closeOnly',
    },
    '--close-only': {
      help: 'for a cluster that is gone: close the run on this machine, and undo nothing',
      conflicts: 'topics',
    },
    ...DRY_RUN_FLAG,
    ...ABANDON_APPROVAL_FLAGS,
    ...STORE_FLAG,
    ...DEPLOYMENT_FLAG,
    ...CLUSTER_FLAGS,
  },
  moreHelp: () =>
    '\nkdr undoes the temporary changes that are safe to undo, and names the others.\n' +
    'It undoes no repair, and never reverses a failover.',
  examples: [
    'kdr runs abandon --dry-run',
    'kdr runs abandon <run> --topics delete',
    'kdr runs abandon <run> --non-interactive --allow change',
  ],
  formats: STREAMING_FORMATS,
})

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> => {
  const { args, options } = invocation
  const ports = await openOperationPorts(invocation)
  if (options.closeOnly) return closeWithoutCluster(invocation, ports)
  const choices = pick(options, ['topics', 'producersStopped', 'startApplications', 'dryRun', 'takeOver'])
  return (await abandon({ ...choices, run: args[0], askTopics: (id) => askTopicChoice(invocation, id) }, ports)).exit
}
