// `kdr backup` in the command tree, with its options and help.
import { Argument, type Command, InvalidArgumentError, Option } from 'commander'
import {
  addApprovalFlags,
  addFollowJobFlags,
  addInClusterFlags,
  type BindAction,
  collectRepeated,
  createIntegerParser,
  createTimeoutParser,
  formatExamples,
  parseEffectsFlag,
  parseTimeFlag,
  STREAMING_FORMATS,
} from '../../flags.ts'

const COMPRESSIONS = ['auto', 'none', 'gzip', 'zstd'] as const
/** Decimal units, as for disks; binary units with an `i`. */
const SIZE_PATTERN = /^(\d+(?:\.\d+)?)\s*([kMGT]?)(i?)B?(?:\/s)?$/i
const SIZE_PREFIXES = ['', 'k', 'm', 'g', 't']

/** `50MB`, `50MB/s`, `1.5GiB`: bytes. */
const parseRateFlag = (value: string): number => {
  const [, count, prefix = '', binary] = SIZE_PATTERN.exec(value.trim()) ?? []
  const bytes = Math.floor(Number(count) * (binary ? 1024 : 1000) ** SIZE_PREFIXES.indexOf(prefix.toLowerCase()))
  if (count === undefined || bytes < 1024) throw new InvalidArgumentError('Write bytes a second, at least 1 KiB, as 50MB or 1.5GiB/s.')
  return bytes
}

export interface ShardFlag {
  readonly shard: number
  readonly of: number
}

/** `2/8`. */
const parseShardFlag = (value: string): ShardFlag => {
  const [, number, of] = /^(\d{1,4})\/(\d{1,4})$/.exec(value.trim()) ?? []
  const parsed = { shard: Number(number), of: Number(of) }
  if (of === undefined || parsed.shard < 1 || parsed.shard > parsed.of) throw new InvalidArgumentError('Write the shard and their number, as 2/8.')
  return parsed
}

const addStoreFlag = (command: Command): Command =>
  command.option('--store <where>', 'a folder, or s3://bucket/prefix (else backup.store of the configuration)')

const defineCreate = (group: Command): Command =>
  addFollowJobFlags(addStoreFlag(group.command('create').description('back up topics with all records, consumer groups, ACLs, quotas and schemas')))
    .option('--workers <n>', 'with --in-cluster: number of pods that share the work (default: 1)', createIntegerParser(1, 1000))
    .addOption(new Option('--full', 'a full backup (the default)').conflicts('incremental'))
    .option('--incremental', 'only records since the last backup; a full backup if records would be missing otherwise')
    .option('--topic <glob>', 'only topics that match, as orders.* (repeatable)', collectRepeated)
    .addOption(new Option('--compression <how>', 'compression of records that the producers did not compress').choices(COMPRESSIONS).default('auto'))
    .option('--rate <bytes>', 'read at most this much a second, as 50MB', parseRateFlag)
    .option('--rack <rack>', 'read from followers in this rack, if the brokers allow it; with --shard 1/3, the racks of all three machines, as a,b,c')
    .option('--parallel <n>', 'number of partitions to read at once', createIntegerParser(1, 64))
    .option('--no-schemas', 'do not back up the Schema Registry')
    .addOption(
      new Option('--shard <k/n>', 'read shard k of n, as 2/8; other machines read the others, then kdr backup seal makes the backup').argParser(parseShardFlag),
    )
    .option('--of <backup>', 'with --shard: the backup that the shard belongs to (default: the newest that waits for it)')
    .addHelpText(
      'after',
      formatExamples(
        'kdr backup create --store /var/kafka-backups',
        'kdr backup create --incremental --cluster prod --output json',
        "kdr backup create --topic 'orders.*' --topic payments --rate 50MB",
        'kdr backup create --store s3://kafka-backups/prod --rack eu-central-1a',
        'kdr backup create --store s3://kafka-backups/prod --shard 1/4',
        'kdr backup create --in-cluster --workers 4 --image registry.example/kdr:1',
      ),
    )

const defineRestore = (group: Command): Command =>
  addApprovalFlags(
    addInClusterFlags(addStoreFlag(group.command('restore').description('restore topics, consumer groups, ACLs, quotas and records into a cluster')))
      .argument('<backup>', 'its name, its path, or latest')
      .addArgument(new Argument('<what>', 'metadata: topics, ACLs and quotas; data: records and consumer groups').choices(['metadata', 'data', 'all']))
      .option('--topic <glob>', 'only topics that match (repeatable)', collectRepeated)
      .option('--topic-prefix <prefix>', 'put this before the name of every restored topic')
      .option('--to-time <time>', 'only records up to this time, as 2026-11-23T03:15:00Z', parseTimeFlag)
      .addOption(
        new Option('--existing <policy>', 'what to do with topics that already hold records; recreate deletes them first')
          .choices(['refuse', 'recreate'])
          .default('refuse'),
      )
      .addOption(
        new Option('--offsets <how>', 'auto: keep the offsets if possible; mapped: new offsets, and translated offsets for the groups')
          .choices(['auto', 'mapped'])
          .default('auto'),
      )
      .option('--replication-factor <n>', 'replicas of each restored topic (default: as in the backup)', createIntegerParser(1, 32_767))
      .option('--rate <bytes>', 'write at most this much a second, as 50MB', parseRateFlag)
      .option('--lossy', 'accept an archive of the old script (text only: no headers, no binary values)')
      .option('--no-groups', 'do not restore the offsets of consumer groups')
      .addOption(
        new Option('--shard <k/n>', 'load shard k of n, as 2/4; shard 1 leads: it checks, asks and verifies, the others only load records').argParser(
          parseShardFlag,
        ),
      )
      .addOption(
        new Option(
          '--shard-timeout <time>',
          'shard 1: take over a shard that has loaded nothing for this time (default: 10m); others: wait this long for shard 1 (default: 24h)',
        ).argParser(createTimeoutParser(24)),
      )
      .option('--workers <n>', 'with --in-cluster: number of pods that load the records (default: 1)', createIntegerParser(1, 1000))
      .addOption(new Option('--run <run>', 'of a pod: the restore that it works for').hideHelp())
      .option('-n, --dry-run', 'show every step, question and refusal; change nothing'),
  ).addHelpText(
    'after',
    formatExamples(
      'kdr backup restore latest all --dry-run',
      'kdr backup restore full_backup_20261123_031500 metadata --cluster new',
      'kdr backup restore full_backup_20261123_031500 data --cluster new',
      "kdr backup restore latest all --topic 'orders.*' --topic-prefix restored. --to-time 2026-11-23T03:00:00Z",
      'kdr backup restore latest all --cluster new --non-interactive --allow change --output json',
      'kdr backup restore latest all --cluster new --shard 1/4',
      'kdr backup restore latest all --cluster new --in-cluster --workers 4 --image registry.example/kdr:1',
    ),
  )

const definePrune = (group: Command): Command =>
  addStoreFlag(group.command('prune').description('delete old backup chains and unfinished archives; never the last copy of a topic'))
    .option('--keep-days <n>', 'keep backups that are at most N days older than the newest (else backup.keep.days)', createIntegerParser(0, 36_500))
    .option('--keep-full <n>', 'keep the newest N backup chains of every topic (else backup.keep.full)', createIntegerParser(1, 10_000))
    .option(
      '--forget-topic <glob>',
      'also delete the last copy of matching topics, as tmp-*; orders@former: only of a deleted topic that was recreated under the same name (repeatable)',
      collectRepeated,
    )
    .option('-n, --dry-run', 'show the plan; delete nothing')
    .option('--non-interactive', 'never ask; do only what the flags below allow')
    .addOption(new Option('--allow <effects>', 'effects allowed without a question: delete').argParser(parseEffectsFlag))
    .option('--confirm <store>', "the store's name, as kdr backup list prints it; also required for delete")
    .addHelpText(
      'after',
      formatExamples(
        'kdr backup prune --keep-days 30 --keep-full 4 --dry-run',
        'kdr backup prune --keep-days 30 --keep-full 4',
        "kdr backup prune --keep-days 30 --forget-topic 'tmp-*'",
        'kdr backup prune --store /var/kafka-backups --keep-days 30 --keep-full 4 --non-interactive --allow delete --confirm /var/kafka-backups',
      ),
    )

export const defineBackup = (group: Command, plan: BindAction): void => {
  plan(defineCreate(group), () => import('./create/create.ts'), STREAMING_FORMATS)
  plan(
    addStoreFlag(group.command('seal').description('make one backup of all shards that kdr backup create --shard has stored'))
      .argument('<backup>', 'its name, as the first shard printed it')
      .addHelpText('after', formatExamples('kdr backup seal full_backup_20261123_031500 --store s3://kafka-backups/prod')),
    () => import('./seal.ts'),
  )
  plan(
    addStoreFlag(group.command('list').description('list the backups of a store, oldest first')).addHelpText(
      'after',
      formatExamples('kdr backup list', 'kdr backup list --store s3://kafka-backups/prod --output json'),
    ),
    () => import('./list.ts'),
  )
  plan(
    addStoreFlag(group.command('show').description('show the contents of a backup: topics, offsets, gaps, groups, its chain'))
      .argument('<backup>', 'its name, its path, or latest')
      .addHelpText('after', formatExamples('kdr backup show latest', 'kdr backup show /var/kafka-backups/full_backup_20261123_031500.tar.gz')),
    () => import('./show.ts'),
  )
  plan(
    addFollowJobFlags(addStoreFlag(group.command('verify').description('read every byte of a backup and its chain, and name what is damaged')))
      .argument('<backup>', 'its name, its path, or latest')
      .addOption(new Option('--level <level>', 'file: check every digest; record: also decode every record batch').choices(['file', 'record']).default('file'))
      .option('--workers <n>', 'with --in-cluster: number of pods that share the work (default: 1)', createIntegerParser(1, 1000))
      .option('--relist', 'write a lost backup manifest again, if the archive is complete')
      .addHelpText(
        'after',
        formatExamples(
          'kdr backup verify latest',
          'kdr backup verify latest --level record --output json',
          'kdr backup verify latest --in-cluster --workers 4 --image registry.example/kdr:1',
        ),
      ),
    () => import('./verify/verify.ts'),
    STREAMING_FORMATS,
  )
  plan(defineRestore(group), () => import('./restore/restore.ts'), STREAMING_FORMATS)
  plan(definePrune(group), () => import('./prune/prune.ts'))
}
