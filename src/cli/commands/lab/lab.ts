// The code that `kdr lab` and `kdr drill` share: choosing a lab, and printing its status. A lab can have a standby,
// which is a second cluster that MirrorMaker 2 fills.
import { usageError } from '../../../errors.ts'
import { shellQuote } from '../../../model/escaping.ts'
import {
  LAB_MIRROR_KINDS,
  type LabProfile,
  type LabStandbyOptions,
  type LabStatus,
  type LabVersion,
} from '../../../model/lab.ts'
import { MIRROR_POLICIES } from '../../../model/pair/pair.ts'
import type { OptionsOf } from '../../flags.ts'
import type { Invocation } from '../../invocation.ts'
import { formatTable } from '../../output/text.ts'
import type { Terminal } from '../../terminal.ts'
import { openLabLookup } from '../../wiring/world.ts'

export const DEFAULT_LAB_NAME = 'lab'
export const LAB_NAME_FLAG = { '--name <lab>': 'name of the lab (default: the only lab)' } as const
export const LAB_PROFILE_HELP =
  'messy: as irregular as real clusters (ids from 101, racks, two log directories, topics with one replica, ' +
  'a chroot or combined nodes)'

export const STANDBY_FLAGS = {
  '--mirror <kind>': {
    help: 'with a standby: how MirrorMaker 2 runs; dedicated by default',
    choices: LAB_MIRROR_KINDS,
  },
  '--policy <policy>': {
    help: 'with a standby: how the mirror names topics; identity (the same names) by default',
    choices: MIRROR_POLICIES,
  },
  '--brokers <count>': { help: 'with a standby: brokers on each side; 1 by default', choices: ['1', '3'] },
} as const

type StandbyFlagOptions = OptionsOf<typeof STANDBY_FLAGS> & {
  readonly kafka?: LabVersion
  readonly profile?: LabProfile
}

/** Throws a usage error if a flag for a standby was given although there is no standby. `hint` says how to get one. */
export const rejectStandbyFlags = (options: StandbyFlagOptions, hint: string): void => {
  const given = (['mirror', 'policy', 'brokers'] as const).find((name) => options[name] !== undefined)
  if (given !== undefined) throw usageError(`--${given} applies only with a standby`, `remove --${given}, or ${hint}`)
}

/** Returns the options of a lab's standby, with defaults. Throws `usageError` for a lab that cannot have one. */
export const toStandbyOptions = (options: StandbyFlagOptions): LabStandbyOptions => {
  const { mirror = 'dedicated', policy = 'identity', brokers = '1', kafka, profile = 'tidy' } = options
  if (kafka === '3.5') throw usageError('a standby needs Kafka 3.9 or 4', 'change or remove --kafka')
  if (profile !== 'tidy') throw usageError(`a ${profile} cluster has no standby`, 'remove --profile')
  return { mirror, policy, brokers: Number(brokers) }
}

/**
 * Returns the name that was given, or else that of the only lab. Throws `lab-not-found` (exit usage) if there are
 * several labs and none is called `lab`.
 */
const findLabName = async (named: string | undefined, env: Invocation['env']): Promise<string> => {
  if (named !== undefined) return named
  const labs = (await openLabLookup(env)).listMain?.() ?? []
  if (labs.length <= 1) return labs[0] ?? DEFAULT_LAB_NAME
  if (labs.includes(DEFAULT_LAB_NAME)) return DEFAULT_LAB_NAME
  throw usageError(`no lab was named; known labs: ${labs.join(', ')}`, 'name one with --name <lab>', 'lab-not-found')
}

/** Chooses the lab. Only --name selects one, so this throws `other-cluster` if --cluster names something else. */
export const resolveLabName = async ({
  options,
  globals: { cluster },
  env,
}: Invocation<OptionsOf<typeof LAB_NAME_FLAG>>): Promise<string> => {
  const name = await findLabName(options.name, env)
  if (cluster === undefined || cluster === name) return name
  throw usageError(
    `this command would use the lab ${name}, and not ${cluster}`,
    `replace --cluster with --name ${shellQuote(cluster)}`,
    'other-cluster',
  )
}

const formatLabStatus = (lab: LabStatus): readonly string[] => {
  const incomplete = lab.complete ? '' : ', INCOMPLETE: the lab is still starting, or its start was interrupted'
  const platform = lab.platform === 'docker' ? 'in Docker' : 'as processes'
  const heading = `${lab.name}: Kafka ${lab.kafka} ${platform}${incomplete}`
  const rows = lab.members.map((node) => [
    node.name,
    node.role,
    `${node.id ?? '?'}`,
    `${node.pid ?? '-'}`,
    node.state,
    node.address,
  ])

  const table = formatTable([['NODE', 'ROLE', 'ID', 'PID', 'STATE', 'ADDRESS'], ...rows])
  const labLines = [heading, ...table, `Bootstrap: ${lab.bootstrap}`]
  const { standby } = lab
  if (standby === undefined) return labLines

  const how = standby.connect === null ? 'dedicated' : `on Connect at ${standby.connect}`
  const mirror = `Mirror: MirrorMaker 2, ${how}, ${standby.policy} policy; it calls ${lab.name} a and ${standby.name} b`
  return [...labLines, '', ...formatLabStatus(standby), '', mirror]
}

export const printLabStatus = (terminal: Terminal, lab: LabStatus): void => {
  if (terminal.format === 'json') terminal.json(lab)
  else terminal.out(...formatLabStatus(lab))
}
