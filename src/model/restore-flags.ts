// The table of the options of a restore that the operator chooses with flags. Every list of such options or flags is
// derived from it. The compiler checks it against `RestoreOptions` (backup/restore/options.ts), and against the flags
// that the commands declare (cli/commands/runs/repeated-flags.ts).
import { formatInstant } from '../units.ts'

interface RestoreFlag {
  /** The flag, as its commands declare it. */
  readonly flag: string
  /**
   * - `records`: which records a topic gets. Two restores that differ in it must never load the same topic.
   * - `layout`: where the records are loaded. To change it, the operator must abandon an unfinished restore.
   */
  readonly chooses?: 'records' | 'layout'
  /** Set if a worker that is given this flag must have the same value as its coordinator. */
  readonly workers?: true
  /**
   * The advice that repeats the flag. `same` is only the advice to run the operator's command again. `always`
   * is also the advice to restore other topics of the same backup with `kdr backup restore`.
   */
  readonly advice: 'always' | 'same'
  /** Set if the flag means nothing without a load of records, so that the restore of retention refuses it. */
  readonly needsLoad?: true
  /** Set if the flag turns its option off. */
  readonly isOpposite?: true
  /** Set for --in-cluster and the flags that need it. */
  readonly isForPods?: true
}

const FOR_PODS = { advice: 'always', needsLoad: true, isForPods: true } as const

/** The keys are those of `RestoreOptions`, and from `workers` on those of its field `pods`. */
export const RESTORE_OPTIONS = {
  name: { flag: '--backup <name>', chooses: 'records', advice: 'same' },
  topics: { flag: '--topic <glob>', workers: true, advice: 'same' },
  excludeTopics: { flag: '--exclude-topic <glob>', chooses: 'layout', workers: true, advice: 'same', needsLoad: true },
  first: { flag: '--first <glob>', advice: 'same', needsLoad: true },
  existing: { flag: '--existing <policy>', advice: 'same' },
  topicPrefix: { flag: '--topic-prefix <prefix>', workers: true, advice: 'always' },
  fromTime: { flag: '--from-time <time>', chooses: 'records', workers: true, advice: 'always', needsLoad: true },
  toTime: { flag: '--to-time <time>', chooses: 'records', workers: true, advice: 'always' },
  offsets: { flag: '--offsets <how>', chooses: 'layout', workers: true, advice: 'always', needsLoad: true },
  retainedOnly: {
    flag: '--restore-purged',
    isOpposite: true,
    chooses: 'records',
    workers: true,
    advice: 'always',
    needsLoad: true,
  },
  acceptsEmptied: { flag: '--retained-only', advice: 'always', needsLoad: true },
  allowGaps: { flag: '--allow-gaps', chooses: 'records', workers: true, advice: 'always' },
  acceptLossy: { flag: '--lossy', advice: 'always' },
  groups: { flag: '--no-groups', advice: 'always' },
  replicationFactor: { flag: '--replication-factor <n>', advice: 'always', needsLoad: true },
  bytesPerSecond: { flag: '--rate <bytes>', advice: 'always', needsLoad: true },
  verifyFirst: { flag: '--verify-first', advice: 'always', needsLoad: true },
  restoreRetention: { flag: '--restore-retention', advice: 'same' },
  fence: { flag: '--no-fence', advice: 'same' },
  connectStopped: { flag: '--connect-stopped', advice: 'same' },
  streamsStateEmpty: { flag: '--streams-state-empty', advice: 'same' },
  shards: { flag: '--shard <k/n>', advice: 'same', needsLoad: true },
  pods: { flag: '--in-cluster', ...FOR_PODS },
  workers: { flag: '--workers <n>', ...FOR_PODS },
  image: { flag: '--image <image>', ...FOR_PODS },
  secret: { flag: '--secret <name>', ...FOR_PODS },
  claim: { flag: '--claim <name>', ...FOR_PODS },
  runAs: { flag: '--run-as <user>', ...FOR_PODS },
  cpuLimit: { flag: '--cpu-limit <cpus>', ...FOR_PODS },
  mesh: { flag: '--mesh <mode>', ...FOR_PODS },
} as const satisfies Record<string, RestoreFlag>

type Table = typeof RESTORE_OPTIONS
export type RestoreOptionName = keyof Table
type RecordOption = { [Name in RestoreOptionName]: Table[Name] extends { chooses: 'records' } ? Name : never }
export type RecordOptionName = RecordOption[RestoreOptionName]

/** The options of a restore, or a part of them. */
type OptionValues = { readonly [Name in RestoreOptionName]?: unknown }

/** Lists the options whose row passes the test, in the order of the table. */
export const listRestoreOptions = (test: (row: RestoreFlag) => unknown = () => true): readonly RestoreOptionName[] =>
  (Object.keys(RESTORE_OPTIONS) as RestoreOptionName[]).filter((name) => test(RESTORE_OPTIONS[name]))

export const RECORD_OPTIONS = listRestoreOptions(({ chooses }) => chooses === 'records') as readonly RecordOptionName[]

/** Returns the flag of an option without its value: `--to-time` for `toTime`. */
export const getRestoreFlag = (name: RestoreOptionName): string => RESTORE_OPTIONS[name].flag.replace(/ .*/, '')

/** Returns the parsed value of the flag that gives these options. For a flag without a value, it is a boolean. */
export const readFlagValue = (options: OptionValues, name: RestoreOptionName): unknown => {
  const { flag, isOpposite }: RestoreFlag = RESTORE_OPTIONS[name]
  const value = { ...options, ...(options.pods as OptionValues) }[name]
  if (flag.includes(' ')) return value ?? null
  if (isOpposite) return !value
  return flag.startsWith('--no-') ? value === false : Boolean(value)
}

/** Returns the words that set one option as in `options`. The list is empty if the option is not set. */
export const formatRestoreFlag = (options: OptionValues, name: RestoreOptionName): readonly string[] =>
  [readFlagValue(options, name) ?? []].flat().flatMap((value) => {
    if (typeof value === 'boolean') return value ? [getRestoreFlag(name)] : []
    const isTime = RESTORE_OPTIONS[name].flag.endsWith('<time>')
    return [getRestoreFlag(name), isTime ? formatInstant(Number(value)) : String(value)]
  })
