// The text of `kdr --help`. It ends with the examples, so that they stay on a small screen.
import type { Command } from 'commander'
import { wrapText } from './text.ts'

export const HELP_COLUMNS = 80

/** Commands that are not named here are listed under "Preparation". */
const COMMANDS_BY_HEADING = {
  'In an incident:': [
    'diagnose',
    'recover',
    'failover',
    'failback',
    'verify',
    'assess',
    'runs',
    'contacts',
    'escalate',
  ],
  'Backups:': ['protect', 'backup', 'schemas'],
  'Help:': ['completion', 'help'],
}

const findHeading = (command: Command): string =>
  Object.entries(COMMANDS_BY_HEADING).find(([, names]) => names.includes(command.name()))?.[0] ?? 'Preparation:'

export const formatOverview = (program: Command): string =>
  [
    'Usage: kdr [options] [command]',
    program.description(),
    ...[...Map.groupBy(program.commands, findHeading)].flatMap(([heading, commands]) => [
      '',
      heading,
      ...commands.map((command) => `  ${command.name().padEnd(12)}${command.description()}`),
    ]),
    '',
    'Options of every command (kdr diagnose --help explains them):',
    ...wrapText([...program.options.map(({ long }) => long), '--help'].join(', '), HELP_COLUMNS, '  ', '  '),
    '',
    'Examples:',
    '  kdr recover                                 # in an incident',
    '  kdr recover --dry-run                       # only show the plan',
    '  kdr drill single-broker --simulated --ask   # practise; needs no cluster',
    '',
  ].join('\n')
