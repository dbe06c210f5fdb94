// kdr backup restore NAME metadata|data|all: restores a backup into a cluster. Like a recovery, it asks before changes
// and keeps a journal, so `kdr runs resume` can continue it.
//
// Several processes can share the loading of records, each with one shard. The first is the coordinator, which does
// everything else.
import type { RestoreOptions } from '../../../../backup/restore/options.ts'
import { pick } from '../../../../collections.ts'
import { type ExitName, usageError } from '../../../../errors.ts'
import { advise, kdr, type Message } from '../../../../model/advice.ts'
import { limitHeapGrowth } from '../../../../model/memory.ts'
import type { RestoreChoices } from '../../../../operations/requests.ts'
import { chooseRestoreOptions, restore } from '../../../../operations/restore/restore.ts'
import { groupFlags } from '../../../command-loader.ts'
import {
  APPROVAL_FLAGS,
  CLUSTER_FLAGS,
  collectRepeated,
  createTimeoutParser,
  DRY_RUN_FLAG,
  STORE_AS_OF_FLAG,
  STORE_FLAG,
  STREAMING_FORMATS,
} from '../../../flags.ts'
import { defineCommand, type InvocationOf } from '../../../invocation.ts'
import { isInClusterRequested, readJobWorker } from '../../../jobs/job-spec.ts'
import { openOperationPorts } from '../../../run/ports.ts'
import { parseTimeFlag } from '../../../typed-times.ts'
import { chooseBackupStore } from '../../../wiring/backup-store.ts'
import { BACKUP_ARGUMENT, parseShardFlag } from '../flags.ts'
import { LOAD_FLAGS, LOAD_POD_FLAGS, readRestoreFlags } from './flags.ts'
import { rejectLoadFlags } from './retention.ts'

export const spec = defineCommand({
  arguments: {
    ...BACKUP_ARGUMENT,
    what: {
      help:
        'metadata: topics, ACLs and quotas; data: records and consumer groups; ' +
        'retention: only the retention that a restore has left off (with latest: that any run has left off)',
      choices: ['metadata', 'data', 'all', 'retention'],
    },
  },
  flags: {
    ...DRY_RUN_FLAG,
    ...STORE_FLAG,
    '--topic <glob>': { help: 'only topics that match (repeatable)', parse: collectRepeated },
    '--topic-prefix <prefix>': 'put this before the name of every restored topic',
    '--to-time <time>': { help: 'go back to this time, as 2026-11-23T03:15:00Z', parse: parseTimeFlag },
    '--no-groups': 'do not restore the offsets of consumer groups',
    '--existing <policy>': {
      help: 'what to do with topics that already hold records; recreate deletes them first',
      choices: ['refuse', 'recreate'],
      default: 'refuse',
    },
    ...groupFlags('What is restored, and how:', {
      '--from-time <time>': {
        help: 'only records from this time on, into a copy; needs --topic-prefix',
        parse: parseTimeFlag,
      },
      '--restore-purged': 'also restore the records that retention or DeleteRecords had already removed from Kafka',
      '--retained-only': 'accept that records which were deleted early, as by a purge, stay out',
      '--restore-retention':
        'give each topic its retention without a question, even if most restored records then expire',
      ...LOAD_FLAGS,
      ...STORE_AS_OF_FLAG,
      '--lossy': 'accept an archive of the old script (text only: no headers, no binary values)',
    }),
    ...groupFlags('Approvals and the journal:', APPROVAL_FLAGS),
    ...groupFlags('A cluster without a configuration:', CLUSTER_FLAGS),
    ...groupFlags('Loading in pods:', LOAD_POD_FLAGS),
    ...groupFlags('Loading on several machines:', {
      '--shard <k/n>': {
        help: 'load shard k of n, as 2/4; shard 1 leads: it checks, asks and verifies, the others only load records',
        parse: parseShardFlag,
      },
      '--shard-timeout <time>': {
        help:
          'shard 1: take over a shard that has loaded nothing for this time (default: 10m); ' +
          'others: wait this long for shard 1 (default: 24h)',
        parse: createTimeoutParser(24),
      },
    }),
    '--run <run>': { help: 'of a pod: the restore that it works for', hidden: true },
  },
  examples: [
    'kdr backup restore latest all --dry-run',
    'kdr backup restore full_backup_20261123_031500 metadata --cluster new',
    "kdr backup restore latest metadata --exclude-topic '*'",
    'kdr backup restore latest retention --cluster prod',
    'kdr backup restore full_backup_20261123_031500 data --cluster new',
    "kdr backup restore latest all --topic 'orders.*' --topic-prefix restored. --to-time 2026-11-23T03:00:00Z",
    'kdr backup restore latest all --topic orders --topic-prefix copy. --from-time 2026-11-23T02:00:00Z',
    'kdr backup restore latest all --cluster new --non-interactive --allow change --output json',
    "kdr backup restore latest all --cluster new --first 'payments*' --exclude-topic clicks",
    'kdr backup restore latest all --cluster new --shard 1/4',
    'kdr backup restore latest all --cluster new --in-cluster --workers 4 --image registry.example/kdr:0.12.0',
  ],
  formats: STREAMING_FORMATS,
})

type RestoreInvocation = InvocationOf<typeof spec>

const formatShardExample = (): Message => kdr('backup', 'restore', 'latest', 'all', '--shard', '1/4')

const listWorkerHints = (backup: string) => ({
  machines: advise`on machines of your own, start ${kdr('backup', 'restore', backup, 'all', '--shard', '1/4')} on one, 2/4 on the next, and so on`,
  alone: 'without --in-cluster, this machine loads the records',
})
const formatInClusterExample = (): Message =>
  kdr('backup', 'restore', 'latest', 'all', '--in-cluster', '--workers', '4')

const parseRestoreScope = (word: string | undefined): RestoreOptions['what'] =>
  word === 'metadata' || word === 'data' ? word : 'all'

export const run = async (invocation: RestoreInvocation): Promise<ExitName> => {
  // The load would do this too, but the listing of a long chain comes first.
  limitHeapGrowth()
  const { args, options } = invocation
  const inPods = isInClusterRequested(invocation)
  const [backupArgument = '', what] = args
  const ports = await openOperationPorts(invocation)
  if (what === 'retention') rejectLoadFlags(options)

  // A worker is a pod of the Job that the coordinator has started.
  const isWorker = !inPods && options.workers !== undefined
  const shard = isWorker ? readJobWorker(invocation, listWorkerHints(backupArgument)) : options.shard
  if (inPods && shard !== undefined)
    throw usageError(
      '--shard is for kdr on machines of your own, and --in-cluster starts pods',
      formatInClusterExample(),
    )
  if (options.shardTimeout !== undefined && shard === undefined)
    throw usageError('--shard-timeout needs --shard', formatShardExample())

  const choices: RestoreChoices = {
    ...readRestoreFlags(invocation),
    ...pick(options, ['fromTime']),
    what: parseRestoreScope(what),
    topics: options.topic ?? [],
    topicPrefix: options.topicPrefix ?? null,
    existing: options.existing,
    acceptLossy: options.lossy === true,
    groups: options.groups !== false,
    ...(options.restoreRetention && { restoreRetention: true }),
    ...(shard === undefined || shard.of === 1 ? {} : { shards: shard.of }),
  }

  const request = { ...pick(options, ['dryRun', 'takeOver']), backup: backupArgument, choices }
  // The coordinator runs the restore. Any other shard only loads its part of the records.
  if (shard === undefined || (!isWorker && shard.shard === 1))
    return (await restore({ ...request, retentionOnly: what === 'retention' }, ports)).exit

  return (await import('./shard.ts')).runRestoreShard(
    invocation,
    chooseBackupStore(invocation, backupArgument),
    await chooseRestoreOptions(request, ports, false),
    shard,
    isWorker ? (options.run ?? '') : null,
  )
}
