// `kdr assess` and `kdr objectives` in the command tree.
import type { Command } from 'commander'
import { type BindAction, formatExamples, TEXT_JSON_CSV_FORMATS } from '../../flags.ts'

export const defineAssess = (command: Command, plan: BindAction): void => {
  plan(
    command
      .option(
        '--against <baseline>',
        'a time, the name of a saved survey or backup, a file, or cluster:NAME (default: latest, the newest from before each run of the latest recovery)',
      )
      .option('--save [file]', 'save a survey for a later comparison: to this file, or beside the backups')
      .option('--store <where>', 'a folder, or s3://bucket/prefix (else backup.store of the configuration)')
      .option('--overwrite', 'with --save: replace an existing file')
      .addHelpText(
        'after',
        formatExamples(
          'kdr assess --save --cluster prod            # every minute, by cron',
          'kdr assess --cluster prod',
          'kdr assess --against 2026-11-23T02:59:00Z   # the newest from before then',
          'kdr assess --against full_backup_20261123_031500',
          'kdr assess --output csv > lost.csv',
        ),
      ),
    () => import('./assess.ts'),
    TEXT_JSON_CSV_FORMATS,
  )
}

export const defineObjectives = (command: Command, plan: BindAction): void => {
  plan(command.addHelpText('after', formatExamples('kdr objectives', 'kdr objectives --cluster prod --output json')), () => import('../objectives.ts'))
}
