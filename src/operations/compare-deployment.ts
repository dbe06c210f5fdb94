// Reads the deployment files and the cluster, or what a backup has kept of it, and compares them.
import { openArchive } from '../backup/read/read-archive.ts'
import { errorMessage, KdrError, unlessAborted } from '../errors.ts'
import {
  compareDeployment,
  type DeploymentComparison,
  describeDifference,
  listDifferenceLines,
} from '../judgement/deployment-differences.ts'
import { advise, shellLine } from '../model/advice.ts'
import type { DeployedNode } from '../model/deployment-facts.ts'
import { type Known, known, unknown } from '../model/known.ts'
import type { DeploymentFactReader, DeploymentRefresh } from '../ports/platform.ts'
import type { RebuildOptions } from '../scenarios/shared/scenario.ts'
import { minutes } from '../units.ts'
import type { OperationPorts } from './ports.ts'
import type { World } from './world.ts'

const COMPARISON_TIMEOUT_MS = minutes(1)

/** Returns null if the platform has no facts, or no file is named. A rebuild then uses what the platform still has. */
const findFactReader = ({ ports, settings: { platform } }: World, files: readonly string[]) => {
  const hasFiles = files.length > 0 || (platform.kind === 'docker' && platform.files.length > 0)
  return (hasFiles && ports.platform.rebuild?.facts) || null
}

const compareWithNodes = async (
  reader: DeploymentFactReader,
  files: readonly string[],
  nodes: readonly DeployedNode[],
  signal: AbortSignal,
): Promise<DeploymentComparison> => {
  const names = nodes.map(({ name }) => name)
  return compareDeployment(await reader.readFiles(files, names, signal), nodes)
}

/**
 * Compares the files with the running cluster. Returns null if there is nothing to compare: there are no files, an
 * operator runs the cluster, or it has no node. Throws only after an interrupt.
 */
export const compareRunningDeployment = async (
  world: World,
  files: readonly string[],
  interrupt: AbortSignal,
): Promise<Known<DeploymentComparison & DeploymentRefresh> | null> => {
  const reader = findFactReader(world, files)
  if (reader === null) return null
  const signal = world.ports.clock.deadline(COMPARISON_TIMEOUT_MS, interrupt)
  try {
    const nodes = await reader.readRunning(signal)
    if (nodes.length === 0) return null
    const comparison = await compareWithNodes(reader, files, nodes, signal)
    return known({ ...comparison, ...(await reader.adviseRefresh(files, signal)) }, 'deployment')
  } catch (error) {
    interrupt.throwIfAborted()
    return unknown(errorMessage(error), 'deployment', error instanceof KdrError ? error.hint : undefined)
  }
}

const noteDifferences = (
  { note }: OperationPorts,
  { differences, unread }: DeploymentComparison,
  cluster: string,
  side?: string,
): void => {
  if (differences.length > 0) note(`warning: the deployment files differ from ${cluster}:`)
  for (const line of listDifferenceLines(differences, (each) => describeDifference(each, side))) note(line)
  for (const why of unread) note(`note: not compared with the deployment files: ${why}`)
}

const noteDifferencesToBackup = async (
  ports: OperationPorts,
  world: World,
  { deployment, backup }: Pick<RebuildOptions, 'deployment' | 'backup'>,
): Promise<void> => {
  const reader = findFactReader(world, deployment)
  if (reader === null || backup === null || backup.acceptLossy) return
  const { signal } = ports.interrupt
  const chosen = ports.stores.at(backup.store)
  const { deployedNodes } = await chosen.use(async (store) =>
    (await openArchive(store, backup.name, await chosen.loadKeyring(), signal)).metadata(signal),
  )
  if (deployedNodes === undefined)
    return ports.note('note: the backup does not say how the cluster was deployed, so the files may be out of date')

  const deadline = world.ports.clock.deadline(COMPARISON_TIMEOUT_MS, signal)
  const comparison = await compareWithNodes(reader, deployment, deployedNodes, deadline)
  noteDifferences(ports, comparison, 'the cluster that was backed up', 'at the backup')
  if (comparison.differences.length > 0)
    ports.note('kdr builds what the files say. To build what ran, change them first, unless that caused the loss.')
}

/**
 * Prints before a rebuild how its files differ from the cluster. It refuses nothing, because what ran last may have been
 * the fault. A rehearsal on a cluster that still exists compares with that, and any other run with its backup.
 */
export const noteDeploymentDifferences = async (
  ports: OperationPorts,
  world: World,
  options: Pick<RebuildOptions, 'deployment' | 'backup'>,
  isRehearsal: boolean,
): Promise<void> => {
  const { signal } = ports.interrupt
  const noteFailure = (why: string) => ports.note(`note: kdr cannot tell whether the files are out of date: ${why}`)
  const compared = isRehearsal ? await compareRunningDeployment(world, options.deployment, signal) : null
  if (compared === null)
    return noteDifferencesToBackup(ports, world, options).catch(
      unlessAborted(signal, (error) => noteFailure(errorMessage(error))),
    )
  if (!compared.known) return noteFailure(compared.why)

  const { differences, fix, commands } = compared.value
  noteDifferences(ports, compared.value, 'the cluster that runs')
  if (differences.length === 0) return
  ports.note(`fix: ${fix}${commands.length > 0 ? ':' : ''}`)
  for (const command of commands) ports.note(advise`  ${shellLine(command)}`, true)
}
