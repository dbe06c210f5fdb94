// kdr lab up: starts a disposable cluster.
import { join } from 'node:path'
import { compact } from '../../../collections.ts'
import { type ExitName, usageError } from '../../../errors.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { LAB_PROFILES, LAB_SAMPLE_TOPIC, LAB_SERVICES } from '../../../model/lab.ts'
import { getListOption, getTextOption, type Invocation, isFlagSet } from '../../invocation.ts'
import { getLabsFolder } from '../../wiring/cluster-names.ts'
import { getCacheFolder, loadLabApi } from '../../wiring/labs.ts'
import { printLabStatus } from './status.ts'

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { env, terminal, interruption } = invocation
  const platform = getTextOption(invocation, 'platform') === 'docker' ? 'docker' : 'process'
  const extra = getListOption(invocation, 'with')
  if (extra.includes('kafka-connect') && platform !== 'docker') {
    throw usageError('only a lab in Docker has Kafka Connect', 'add --platform docker, or remove --with kafka-connect')
  }
  const profile = LAB_PROFILES.find((each) => each === getTextOption(invocation, 'profile')) ?? 'tidy'
  if (profile !== 'tidy' && platform === 'docker') {
    throw usageError(`--profile ${profile} needs a lab of processes`, 'remove --platform docker or --profile')
  }
  const { labUp, parseLabVersion } = await loadLabApi()
  const name = getTextOption(invocation, 'name') ?? 'lab'
  const status = await labUp({
    name,
    platform,
    kafka: parseLabVersion(getTextOption(invocation, 'kafka') ?? '4'),
    profile,
    home: getLabsFolder(env),
    cache: getCacheFolder(env),
    kafkaHome: env['KAFKA_HOME'] || null,
    progress: (line) => {
      if (!terminal.quiet) terminal.err(line)
    },
    signal: interruption.signal,
    with: LAB_SERVICES.filter((service) => extra.includes(service)),
    sample: !isFlagSet(invocation, 'empty'),
  })
  printLabStatus(terminal, status)
  if (terminal.format === 'text') for (const line of formatNextSteps(join(getLabsFolder(env), name), status)) terminal.err(line)
  return 'ok'
}

/** Commands for the new lab, in the usual order. */
const formatNextSteps = (folder: string, { name, platform, bootstrap }: { name: string; platform: string; bootstrap: string }): readonly string[] => {
  const consumer = `${folder}/bin/kafka-console-consumer --bootstrap-server ${bootstrap.split(',')[0]} --topic ${LAB_SAMPLE_TOPIC} --from-beginning --max-messages 5`
  const rows = compact([
    platform === 'process' && ['Read', consumer],
    ['Look', `kdr diagnose --cluster ${shellQuote(name)}`],
    ['Break', `kdr lab break kill-broker --name ${shellQuote(name)}`],
    ['Recover', `kdr recover single-broker --cluster ${shellQuote(name)}`],
    ['Back up', `kdr backup create --cluster ${shellQuote(name)} --store ./backups`],
    ['Remove', `kdr lab down --name ${shellQuote(name)}`],
  ])
  return rows.map(([what, how]) => `${what?.padEnd(9)}${how}`)
}
