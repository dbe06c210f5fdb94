// `defineLab` and `defineDrill` in the command tree, with their options and help.
import { type Command, InvalidArgumentError, Option } from 'commander'
import { LAB_PROFILES, LAB_SERVICES, LAB_VERSIONS } from '../../../model/lab.ts'
import { ALL_FAULTS } from '../../../ports/faults.ts'
import { type BindAction, collectCommaList, formatExamples, formatFaultHelp, parseBrokerIdFlag, STREAMING_FORMATS } from '../../flags.ts'

const PROFILE_HELP = 'messy: as irregular as real clusters (ids from 101, racks, two log directories, topics with one replica, a chroot or combined nodes)'

const parseServicesFlag = (value: string, before: readonly string[] | undefined): readonly string[] => {
  const given = collectCommaList(value, before)
  const invalid = given.find((word) => !LAB_SERVICES.some((service) => service === word))
  if (invalid !== undefined) throw new InvalidArgumentError(`A lab has no service ${invalid}; the services are ${LAB_SERVICES.join(', ')}.`)
  return given
}

export const defineDrill = (command: Command, plan: BindAction): void => {
  command
    .option('--simulated', 'use a simulated cluster: takes seconds, needs no Java')
    .addOption(
      new Option(
        '--platform <platform>',
        'where to run it; kubernetes: in a new namespace of the current context, which must be labelled disposable, or on the cluster that --cluster names',
      ).choices(['process', 'docker', 'kubernetes', 'simulated']),
    )
    .addOption(new Option('--kafka <version>', 'Kafka version').choices(LAB_VERSIONS))
    .addOption(new Option('--fault [name]', 'what to break (default: the usual cause); without a name, list the faults of this scenario').choices(ALL_FAULTS))
    .addOption(new Option('--profile <profile>', PROFILE_HELP).choices(LAB_PROFILES))
    .option('--image <images>', 'images for a drill on Kubernetes, separated by commas (default: those in deploy/)')
    .addOption(new Option('--allow <effect>', 'required for lose-isr, whose recovery loses records').choices(['lose-data']))
    .option('--store <where>', 'complete-loss: also write the backups to this folder or s3://bucket/prefix, and restore the cluster from there')
    .option('--keep', 'keep the lab afterwards; a lab named by --cluster always stays')
    .option('--seed <number>', 'seed of a simulated drill; the same seed gives the same drill')
    .addHelpText(
      'after',
      formatExamples(
        'kdr drill single-broker',
        'kdr drill multi-broker --simulated',
        'kdr drill single-broker --kafka 3.9 --fault hang-broker --keep',
        'kdr drill zookeeper --profile messy',
        'kdr drill multi-broker --cluster lab',
        'kdr drill complete-loss --store s3://rehearsals/kafka',
        'kdr drill single-broker --platform docker --kafka 3.5 --fault remove-broker',
        'kdr drill single-broker --platform kubernetes --kafka 4',
        'kdr drill single-broker --platform kubernetes --cluster staging',
      ),
    )
  plan(command, () => import('../drill/drill.ts'), STREAMING_FORMATS)
}

export const defineLab = (group: Command, plan: BindAction): void => {
  const named = (command: Command) => command.option('--name <lab>', 'name of the lab (default: the only lab)')
  const up = group
    .command('up')
    .description('start a lab; leaves an existing one as it is')
    .option('--name <lab>', 'name of the lab, also its cluster name', 'lab')
    .addOption(new Option('--platform <platform>', 'where to run it').choices(['process', 'docker']).default('process'))
    .addOption(new Option('--kafka <version>', 'Kafka version: 3.5 has ZooKeeper, 3.9 and 4 have KRaft; a messy 3.9 also has ZooKeeper').choices(LAB_VERSIONS))
    .addOption(
      new Option('--with <services>', `also start, separated by commas: ${LAB_SERVICES.join(', ')} (Connect in Docker only)`).argParser(parseServicesFlag),
    )
    .addOption(new Option('--profile <profile>', PROFILE_HELP).choices(LAB_PROFILES).default('tidy'))
    .option('--empty', 'without the sample topic')
    .addHelpText(
      'after',
      formatExamples(
        'kdr lab up',
        'kdr lab up --name old --kafka 3.5',
        'kdr lab up --profile messy',
        'kdr lab up --with schema-registry',
        'kdr lab up --platform docker --name boxes --with schema-registry,kafka-connect',
        'kdr diagnose --cluster lab',
      ),
    )
  plan(up, () => import('./up.ts'))
  plan(
    named(group.command('status').description('show the nodes of a lab')).addHelpText('after', formatExamples('kdr lab status --output json')),
    () => import('./status.ts'),
  )
  const breaking = named(group.command('break <fault>').description('break a lab, to practise kdr diagnose and kdr recover'))
    .option('--broker <id>', 'the broker to break', parseBrokerIdFlag)
    .addHelpText('after', () => formatFaultHelp())
    .addHelpText('after', formatExamples('kdr lab break kill-broker --broker 2', 'kdr lab break hang-broker', 'kdr lab break disconnect-broker --name boxes'))
  plan(breaking, () => import('./break.ts'))
  plan(
    named(group.command('down').description('stop a lab and delete everything in it')).addHelpText('after', formatExamples('kdr lab down --name old')),
    () => import('./down.ts'),
  )
}
