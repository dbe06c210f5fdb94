// The flags that several `kdr backup` commands share, and the parsers for their values.
import { InvalidArgumentError } from 'commander'
import { KIB } from '../../../units.ts'
import { collectRepeated, createIntegerParser } from '../../flags.ts'
import { parseWorkersFlag } from '../../jobs/job-spec.ts'

/** Matches a size. Units are decimal, as for disks, unless they have an `i`. */
const SIZE_PATTERN = /^(\d+(?:\.\d+)?)\s*([kMGT]?)(i?)B?(?:\/s)?$/i
const SIZE_PREFIXES = ['', 'k', 'm', 'g', 't']

/** Parses a rate such as `50MB`, `50MB/s` or `1.5GiB` into bytes a second. */
export const parseRateFlag = (value: string): number => {
  const [, count, prefix = '', binary] = SIZE_PATTERN.exec(value.trim()) ?? []
  const bytes = Math.floor(Number(count) * (binary ? KIB : 1000) ** SIZE_PREFIXES.indexOf(prefix.toLowerCase()))
  if (count === undefined || bytes < KIB)
    throw new InvalidArgumentError('Write bytes a second, at least 1 KiB, as 50MB or 1.5GiB/s.')
  return bytes
}

export interface ShardFlag {
  readonly shard: number
  readonly of: number
}

/** Parses `--shard 2/8`, which means that this process does part 2 of 8. */
export const parseShardFlag = (value: string): ShardFlag => {
  const [, number, of] = /^(\d{1,4})\/(\d{1,4})$/.exec(value.trim()) ?? []
  const parsed = { shard: Number(number), of: Number(of) }
  if (of === undefined || parsed.shard < 1 || parsed.shard > parsed.of)
    throw new InvalidArgumentError('Write the shard and their number, as 2/8.')
  return parsed
}

export const BACKUP_ARGUMENT = { backup: 'its name, its path, or latest' }

export const WORKERS_FLAG = {
  '--workers <n>': {
    help: 'with --in-cluster: number of pods that share the work (default: 1)',
    parse: parseWorkersFlag,
  },
} as const

export const READ_RECORDS_FLAGS = {
  '--exclude-topic <glob>': {
    help: 'keep only the settings of these topics, no records (repeatable; else backup.excludeTopics)',
    parse: collectRepeated,
  },
  '--compression <how>': {
    help: 'compression of records that the producers did not compress',
    choices: ['auto', 'none', 'gzip', 'zstd'],
    default: 'auto',
  },
  '--rate <bytes>': { help: 'read at most this much a second, as 50MB', parse: parseRateFlag },
  '--parallel <n>': { help: 'number of partitions to read at once', parse: createIntegerParser(1, 64) },
  '--no-schemas': 'do not back up the Schema Registry',
} as const

export const KEEP_FLAGS = {
  '--keep-days <n>': {
    help: 'keep backups that are at most N days older than the newest (else backup.keep.days)',
    parse: createIntegerParser(0, 36_500),
  },
  '--keep-full <n>': {
    help: 'keep the newest N backup chains of every topic (else backup.keep.full)',
    parse: createIntegerParser(1, 10_000),
  },
  '--forget-topic <glob>': {
    help:
      'also delete the last copy of matching topics, as tmp-*; orders@former: ' +
      'only of a deleted topic that was recreated under the same name (repeatable; else backup.keep.forgetTopics)',
    parse: collectRepeated,
  },
} as const
