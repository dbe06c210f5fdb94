// `kdr contacts` and `kdr escalate` in the command tree.
import type { Command } from 'commander'
import { type BindAction, formatExamples } from '../../flags.ts'

export const defineContacts = (command: Command, plan: BindAction): void => {
  plan(command.addHelpText('after', formatExamples('kdr contacts', 'kdr contacts --cluster prod --output json')), () => import('../contacts.ts'))
}

export const defineEscalate = (command: Command, plan: BindAction): void => {
  plan(
    command
      .option('--role <role>', 'call this role; all calls every role')
      .option('--test', 'send a message that is marked as a test')
      .option('--dry-run', 'show what would be sent, and to whom')
      .addHelpText(
        'after',
        formatExamples(
          'kdr escalate --test',
          "kdr escalate 'Two brokers are down, I need a second pair of eyes'",
          "kdr escalate --role 'Platform engineer' 'Please join'",
        ),
      ),
    () => import('../escalate.ts'),
  )
}
