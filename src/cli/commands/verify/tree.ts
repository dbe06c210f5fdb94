// `kdr verify` in the command tree.
import { type Command, Option } from 'commander'
import { VERIFY_PARTS } from '../../../scenarios/verify/id.ts'
import { type BindAction, formatExamples, parseIntervalFlag, STREAMING_FORMATS } from '../../flags.ts'

export const defineVerify = (command: Command, plan: BindAction): void => {
  const [part] = command.registeredArguments
  if (part !== undefined) part.choices(VERIFY_PARTS).description = 'what to check (default: everything)'
  plan(
    command
      .addOption(new Option('--watch [seconds]', 'repeat (default: every 60 s); without a terminal, print a line per change').argParser(parseIntervalFlag))
      .option('--schemas <file>', 'the file that kdr schemas export wrote: the registry must have every subject, version and id in it')
      .option('--save-baseline', 'measure the speed of a healthy cluster, and keep it and the schemas for later verifications')
      .option('--junit <file>', 'write a JUnit report with a case per check')
      .addHelpText(
        'after',
        formatExamples(
          'kdr verify --cluster prod',
          'kdr verify system --cluster prod --schemas schemas.json',
          'kdr verify performance --save-baseline   # on a healthy day',
          'kdr verify --watch --output ndjson >> verified.ndjson',
          'kdr verify system --bootstrap kafka-1:9092 --junit verify.xml',
        ),
      ),
    () => import('./verify.ts'),
    STREAMING_FORMATS,
  )
}
