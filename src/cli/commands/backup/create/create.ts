// kdr backup create: reads the cluster and writes one archive. It changes nothing in the cluster, so it asks for no
// approval. An incomplete or inconsistent backup lists what is missing and exits 20.
import { type ExitName, usageError } from '../../../../errors.ts'
import { kdr } from '../../../../model/advice.ts'
import { CLUSTER_FLAGS, collectRepeated, STORE_FLAG, STREAMING_FORMATS } from '../../../flags.ts'
import { defineCommand, type InvocationOf } from '../../../invocation.ts'
import { FOLLOW_JOB_FLAG, IN_CLUSTER_FLAGS, isInClusterRequested } from '../../../jobs/job-spec.ts'
import { printLines } from '../../../output/text.ts'
import { parseShardFlag, READ_RECORDS_FLAGS, WORKERS_FLAG } from '../flags.ts'
import {
  formatBackupResult,
  getBackupExit,
  markIfUndecryptable,
  noteNewStore,
  toBackupResultJson,
  withBackupSetup,
} from './setup.ts'

export const spec = defineCommand({
  flags: {
    ...STORE_FLAG,
    ...IN_CLUSTER_FLAGS,
    ...FOLLOW_JOB_FLAG,
    ...WORKERS_FLAG,
    '--full': { help: 'a full backup (the default)', conflicts: 'incremental' },
    '--incremental': 'only records since the last backup; a full backup if records would be missing otherwise',
    '--topic <glob>': { help: 'only topics that match, as orders.* (repeatable)', parse: collectRepeated },
    ...READ_RECORDS_FLAGS,
    '--rack <rack>':
      'read from followers in this rack, if the brokers allow it; ' +
      'with --shard 1/3, the racks of all three machines, as a,b,c',
    '--shard <k/n>': {
      help: 'read shard k of n, as 2/8; other machines read the others, then kdr backup seal makes the backup',
      parse: parseShardFlag,
    },
    '--of <backup>': 'with --shard: the backup that the shard belongs to (default: the newest that waits for it)',
    ...CLUSTER_FLAGS,
  },
  examples: [
    'kdr backup create --store /var/kafka-backups',
    'kdr backup create --incremental --cluster prod --output json',
    "kdr backup create --topic 'orders.*' --topic payments --rate 50MB",
    'kdr backup create --store s3://kafka-backups/prod --rack eu-central-1a',
    'kdr backup create --store s3://kafka-backups/prod --shard 1/4',
    'kdr backup create --in-cluster --workers 4 --image registry.example/kdr:0.12.0',
  ],
  formats: STREAMING_FORMATS,
})

export type CreateInvocation = InvocationOf<typeof spec>

export const run = async (invocation: CreateInvocation): Promise<ExitName> => {
  const { terminal, interruption } = invocation
  const { of, shard, workers } = invocation.options
  if (of !== undefined && shard === undefined)
    throw usageError(
      '--of selects the backup that a shard belongs to, and needs --shard',
      kdr('backup', 'create', '--shard', '2/4', '--of', 'NAME'),
    )
  if (isInClusterRequested(invocation)) return (await import('./in-cluster.ts')).createBackupInCluster(invocation)
  if (workers !== undefined) return (await import('./shard.ts')).runCreateWorker(invocation)
  if (shard !== undefined) return (await import('./shard.ts')).runCreateShard(invocation, shard)

  return withBackupSetup(invocation, async ({ chosen, options, ports, line, onEvent }) => {
    const began = ports.clock.monotonic()
    noteNewStore(chosen.where, line)
    interruption.onFirstSignal(() =>
      line.note('Stopping: kdr deletes the unfinished archive. Press Ctrl-C again to exit at once.'),
    )

    const { createBackup } = await import('../../../../backup/create/create-backup.ts')
    const created = await createBackup(options, ports, onEvent, interruption.signal)
    line.close()

    const took = ports.clock.monotonic() - began
    const result = await markIfUndecryptable(created, chosen, options)
    if (terminal.format === 'text')
      printLines(terminal, formatBackupResult(result, ports.store.location, took, terminal.columns))
    else terminal.json(toBackupResultJson(result, ports.store.location, took))
    return getBackupExit(result)
  })
}
