// kdr lab up: starts a lab as local processes or in Docker.
import { join } from 'node:path'
import { compact } from '../../../collections.ts'
import { type ExitName, usageError } from '../../../errors.ts'
import { advise, kdr, kdrOn, type Message } from '../../../model/advice.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { LAB_PROFILES, LAB_SAMPLE_TOPIC, LAB_SERVICES, LAB_VERSIONS, type LabStatus } from '../../../model/lab.ts'
import { createListParser } from '../../flags.ts'
import { defineCommand, type InvocationOf } from '../../invocation.ts'
import { getLabsFolder } from '../../wiring/cluster-names.ts'
import { getLabPaths, loadLabApi } from '../../wiring/labs.ts'
import {
  DEFAULT_LAB_NAME,
  LAB_PROFILE_HELP,
  printLabStatus,
  rejectStandbyFlags,
  STANDBY_FLAGS,
  toStandbyOptions,
} from './lab.ts'

const LAB_EXTRAS = [...LAB_SERVICES, 'standby'] as const

const parseServicesFlag = createListParser(
  LAB_EXTRAS,
  (word) => `A lab has no service ${word}; the services are ${LAB_EXTRAS.join(', ')}.`,
)

export const spec = defineCommand({
  flags: {
    '--name <lab>': { help: 'name of the lab, also its cluster name', default: DEFAULT_LAB_NAME },
    '--platform <platform>': { help: 'where to run it', choices: ['process', 'docker'], default: 'process' },
    '--kafka <version>': {
      help: 'Kafka version: 3.5 has ZooKeeper, 3.9 and 4 have KRaft; a messy 3.9 also has ZooKeeper',
      choices: LAB_VERSIONS,
    },
    '--with <services>': {
      help:
        `also start, separated by commas: ${LAB_SERVICES.join(', ')} (Connect in Docker only), ` +
        'standby (a second cluster that MirrorMaker 2 fills)',
      parse: parseServicesFlag,
    },
    '--profile <profile>': { help: LAB_PROFILE_HELP, choices: LAB_PROFILES, default: 'tidy' },
    ...STANDBY_FLAGS,
    '--empty': 'without the sample topic',
  },
  examples: [
    'kdr lab up',
    'kdr lab up --name old --kafka 3.5',
    'kdr lab up --profile messy',
    'kdr lab up --with schema-registry',
    'kdr lab up --with standby --mirror connect',
    'kdr lab up --platform docker --name boxes --with schema-registry,kafka-connect',
    'kdr diagnose --cluster lab',
  ],
})

export const run = async ({
  env,
  terminal,
  interruption: { signal },
  options,
}: InvocationOf<typeof spec>): Promise<ExitName> => {
  const { name, platform, kafka = '4', profile, empty } = options
  const services = LAB_SERVICES.filter((service) => options.with?.includes(service))
  if (services.includes('kafka-connect') && platform !== 'docker')
    throw usageError('only a lab in Docker has Kafka Connect', 'add --platform docker, or remove --with kafka-connect')
  if (profile !== 'tidy' && platform === 'docker')
    throw usageError(`--profile ${profile} needs a lab of processes`, 'remove --platform docker or --profile')

  const standby = options.with?.includes('standby') ? toStandbyOptions(options) : null
  if (standby === null) rejectStandbyFlags(options, 'add --with standby')
  if (standby !== null && platform === 'docker' && services.length > 0)
    throw usageError(
      'in Docker, a lab with a standby has no other service',
      `remove ${services.join(', ')} from --with`,
    )

  const progress = terminal.quiet ? () => {} : (line: string) => terminal.err(line)
  const { startLab } = await loadLabApi()
  const status = await startLab({
    name,
    platform,
    kafka,
    profile,
    ...getLabPaths(env),
    progress,
    signal,
    with: services,
    ...(standby && { standby }),
    sample: !empty,
  })
  printLabStatus(terminal, status)
  if (terminal.format === 'text')
    for (const line of formatNextSteps(join(getLabsFolder(env), name), status)) terminal.err(line)
  return 'ok'
}

/** Suggests commands to try on the new lab, in the usual order. */
const formatNextSteps = (folder: string, { name, platform, bootstrap, standby }: LabStatus): readonly Message[] => {
  const consumer =
    `${folder}/bin/kafka-console-consumer --bootstrap-server ${bootstrap.split(',')[0]} ` +
    `--topic ${LAB_SAMPLE_TOPIC} --from-beginning --max-messages 5`
  const lab = shellQuote(name)
  const practice: readonly (readonly [string, Message])[] = standby
    ? [
        ['Protect', advise`${kdrOn(lab, 'protect', '--store', './backups')} &`],
        ['Break', kdr('lab', 'break', 'kill-primary', '--name', lab)],
        ['Move', kdr('failover', lab, '--store', './backups')],
        ['Restart', kdr('lab', 'break', 'return-primary', '--name', lab)],
        ['Return', kdr('failback', lab, '--store', './backups')],
      ]
    : [
        ['Break', kdr('lab', 'break', 'kill-broker', '--name', lab)],
        ['Recover', kdrOn(lab, 'recover', 'single-broker')],
        ['Back up', kdrOn(lab, 'backup', 'create', '--store', './backups')],
      ]

  const rows = compact<readonly [string, Message]>([
    platform === 'process' && ['Read', consumer],
    ['Look', kdrOn(lab, 'diagnose')],
    ...practice,
    ['Remove', kdr('lab', 'down', '--name', lab)],
  ])
  return rows.map(([what, how]) => advise`${what.padEnd(9)}${how}`)
}
