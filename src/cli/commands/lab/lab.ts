// What the commands for labs and drills share: how they choose and print a lab, and the help on faults.
import { Help } from 'commander'
import { usageError } from '../../../errors.ts'
import type { LabStatus } from '../../../model/lab.ts'
import { FAULT_DESCRIPTIONS, FAULTS_BY_PLATFORM, type Fault } from '../../../ports/faults.ts'
import type { Invocation } from '../../invocation.ts'
import { formatTable } from '../../output/text.ts'
import type { Terminal } from '../../terminal.ts'
import { openLabLookup } from '../../wiring/world.ts'

export const DEFAULT_LAB_NAME = 'lab'
export const LAB_NAME_FLAG = { '--name <lab>': 'name of the lab (default: the only lab)' } as const
export const LAB_PROFILE_HELP =
  'messy: as irregular as real clusters (ids from 101, racks, two log directories, topics with one replica, ' +
  'a chroot or combined nodes)'

/**
 * The named lab, else the only one. Throws `lab-not-found` (exit usage) if there are several labs and none is called
 * `lab`.
 */
export const resolveLabName = async (named: string | undefined, env: Invocation['env']): Promise<string> => {
  if (named !== undefined) return named
  const labs = (await openLabLookup(env)).list()
  if (labs.length <= 1) return labs[0] ?? DEFAULT_LAB_NAME
  if (labs.includes(DEFAULT_LAB_NAME)) return DEFAULT_LAB_NAME
  throw usageError(`no lab was named; known labs: ${labs.join(', ')}`, 'name one with --name <lab>', 'lab-not-found')
}

export const printLabStatus = (terminal: Terminal, lab: LabStatus): void => {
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
  if (terminal.format === 'json') terminal.json(lab)
  else
    terminal.out(
      heading,
      ...formatTable([['NODE', 'ROLE', 'ID', 'PID', 'STATE', 'ADDRESS'], ...rows]),
      `Bootstrap: ${lab.bootstrap}`,
    )
}

const FAULT_PLATFORMS = ['process', 'docker', 'kubernetes'] as const

/** The platforms of a fault; empty if every platform has it. */
const formatFaultPlatforms = (fault: Fault): string => {
  const having = FAULT_PLATFORMS.filter((platform) => FAULTS_BY_PLATFORM[platform].includes(fault))
  return having.length === FAULT_PLATFORMS.length ? '' : ` (${having.join(', ')})`
}

export const formatFaultList = (faults: readonly Fault[]): readonly string[] => {
  const help = new Help()
  const width = Math.max(...faults.map((fault) => fault.length))
  return faults.flatMap((fault) =>
    help.formatItem(fault, width, `${FAULT_DESCRIPTIONS[fault]}${formatFaultPlatforms(fault)}`, help).split('\n'),
  )
}
