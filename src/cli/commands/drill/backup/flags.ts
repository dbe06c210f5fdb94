// The flags of `kdr drill complete-loss --backup-of`, which restores a real backup into a temporary cluster as a test.
// This file also rejects the flags that apply only to other drills.
import { usageError } from '../../../../errors.ts'
import { advise, kdr } from '../../../../model/advice.ts'
import { collectRepeated, type OptionsOf, toFlagName } from '../../../flags.ts'
import type { Invocation } from '../../../invocation.ts'
import type { DrillClusterInvocation } from '../cluster.ts'

export const BACKUP_DRILL_FLAGS = {
  '--backup-of <cluster>':
    'complete-loss: restore the real backup of this configured cluster into a disposable lab, and compare ' +
    'every record; kdr never connects to that cluster',
  '--backup <name>': 'with --backup-of: this backup (default: the newest of the whole cluster)',
  '--topic <glob>': { help: 'with --backup-of: only topics that match (repeatable)', parse: collectRepeated },
} as const

export type BackupDrillInvocation = Invocation<DrillClusterInvocation['options'] & OptionsOf<typeof BACKUP_DRILL_FLAGS>>

/**
 * The options that only other drills take. This drill breaks nothing, and always uses a temporary cluster of its own.
 */
const OTHER_DRILLS_OPTIONS = [
  'simulated',
  'fault',
  'profile',
  'image',
  'allow',
  'protect',
  'planned',
  'mirror',
  'policy',
  'brokers',
  'seed',
]

/** Throws `usageError` for a flag that needs --backup-of, or that does not go with it. */
export const requireFittingBackupFlags = ({ args, options, globals }: BackupDrillInvocation): void => {
  const { backupOf } = options
  const example = kdr('drill', 'complete-loss', '--backup-of', backupOf || 'CLUSTER')

  if (backupOf === undefined) {
    const stray = (['backup', 'topic'] as const).find((name) => options[name] !== undefined)
    if (stray !== undefined) throw usageError(`--${stray} needs --backup-of`, example)
    return
  }

  if (args[0] !== 'complete-loss') throw usageError('--backup-of applies to complete-loss only', example)
  if (globals.cluster !== undefined)
    throw usageError(
      '--cluster and --backup-of cannot be used together: --cluster names a cluster that a drill breaks',
      'remove --cluster: this drill starts a lab of its own',
    )
  if (options.keep)
    throw usageError(
      '--keep and --backup-of cannot be used together: the lab has real records, so kdr always removes it',
      advise`to keep restored records, start a lab with ${kdr('lab', 'up')} and restore the backup into it`,
    )
  if (options.platform !== undefined && options.platform !== 'process')
    throw usageError(`--backup-of starts a local process, and cannot use ${options.platform}`, 'remove --platform')
  // The temporary broker logs in to itself, for which Kafka before 3.9.1 calls Subject.getSubject. Java 25 refuses that.
  if (options.kafka === '3.5')
    throw usageError(
      '--backup-of cannot use Kafka 3.5: its lab demands a login, and that Kafka cannot log in on Java 25',
      'remove --kafka, or use --kafka 3.9: both also restore a backup of Kafka 3.5',
    )

  const foreign = OTHER_DRILLS_OPTIONS.find((name) => name in options)
  if (foreign !== undefined)
    throw usageError(`${toFlagName(foreign)} and --backup-of cannot be used together`, `remove ${toFlagName(foreign)}`)
}
