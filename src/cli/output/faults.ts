// Lists the faults that a drill or `kdr lab break` can cause, for the help.
import { Help } from 'commander'
import { FAULT_DESCRIPTIONS, FAULTS_BY_PLATFORM, type Fault } from '../../ports/faults.ts'

const FAULT_PLATFORMS = ['process', 'docker', 'kubernetes'] as const

/** Names the platforms that support a fault. Returns an empty text if all do. */
const formatFaultPlatforms = (fault: Fault): string => {
  const platforms = FAULT_PLATFORMS.filter((platform) => FAULTS_BY_PLATFORM[platform].includes(fault))
  return platforms.length === FAULT_PLATFORMS.length ? '' : ` (${platforms.join(', ')})`
}

export const formatFaultList = (faults: readonly Fault[]): readonly string[] => {
  const help = new Help()
  const width = Math.max(...faults.map((fault) => fault.length))
  return faults.flatMap((fault) =>
    help.formatItem(fault, width, `${FAULT_DESCRIPTIONS[fault]}${formatFaultPlatforms(fault)}`, help).split('\n'),
  )
}
