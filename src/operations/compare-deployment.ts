// Reads the deployment files and the cluster, or what a backup has kept of it, and compares them.
import { openArchive } from '../backup/read/read-archive.ts'
import { compact } from '../collections.ts'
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
import { callWithin } from '../ports/async.ts'
import type { DeploymentFactReader, DeploymentRefresh } from '../ports/platform.ts'
import type { RebuildOptions } from '../scenarios/shared/scenario.ts'
import { formatDuration, minutes, seconds } from '../units.ts'
import { findStore } from './backups.ts'
import type { OperationPorts, StoreAccess } from './ports.ts'
import { readNewestBackupName } from './recover/choose-backup.ts'
import type { World } from './world.ts'

const COMPARISON_TIMEOUT_MS = minutes(1)
/** A repair needs no backup, so a store that does not answer must not hold it up for long. */
const REPAIR_READ_TIMEOUT_MS = seconds(20)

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
  folder?: string,
): Promise<DeploymentComparison> => {
  const names = nodes.map(({ name }) => name)
  return compareDeployment(await reader.readFiles(files, names, signal, folder), nodes)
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

const readDeployedNodes = (chosen: StoreAccess, name: string, signal: AbortSignal) =>
  chosen.use(async (store) => {
    const archive = await openArchive(store, name, await chosen.loadKeyring(), signal)
    return (await archive.metadata(signal)).deployedNodes
  })

/** `fixes` say how to get what ran. */
const noteDifferencesAtBackup = (
  ports: OperationPorts,
  comparison: DeploymentComparison,
  fixes: readonly string[],
): void => {
  noteDifferences(ports, comparison, 'the cluster that was backed up', 'at the backup')
  if (comparison.differences.length === 0) return
  for (const fix of fixes) ports.note(fix)
  ports.note('If records have survived, a differing setting applies to them at once: a shorter retention deletes them.')
}

/** Reads the files in the folder in which kdr will run them, because its `env_file` and mounts may differ. */
const noteDifferencesOfFiles = async (
  ports: OperationPorts,
  world: World,
  reader: DeploymentFactReader,
  files: readonly string[],
  backedUp: readonly DeployedNode[],
): Promise<void> => {
  const signal = world.ports.clock.deadline(COMPARISON_TIMEOUT_MS, ports.interrupt.signal)
  const folder = await reader.findOtherFolder?.(files, signal)
  noteDifferencesAtBackup(
    ports,
    await compareWithNodes(reader, files, backedUp, signal, folder),
    compact([
      'kdr builds what the files say. To build what ran, change them first, unless that caused the loss.',
      folder && `Each env_file and each mounted file comes from ${folder}, so change those there.`,
    ]),
  )
}

/** A container keeps the settings that it was created with, so a later correction of the files must not hide them. */
const noteDifferencesOfUnstarted = (
  ports: OperationPorts,
  unstarted: readonly DeployedNode[],
  backedUp: readonly DeployedNode[],
): void => {
  const before = backedUp.filter(({ name }) => unstarted.some((each) => each.name === name))
  noteDifferencesAtBackup(ports, compareDeployment(unstarted, before), [
    'These containers were created from the files, and have not run yet. To start what ran, correct the files, and ' +
      'create the containers again first.',
  ])
}

const NO_FACTS_NOTE = 'note: the backup does not say how the cluster was deployed, so the files may be out of date'

const noteDifferencesToBackup = async (
  ports: OperationPorts,
  world: World,
  { deployment, backup }: Pick<RebuildOptions, 'deployment' | 'backup'>,
): Promise<void> => {
  const reader = findFactReader(world, deployment)
  if (reader === null || backup === null || backup.acceptLossy) return
  const backedUp = await readDeployedNodes(ports.stores.at(backup.store), backup.name, ports.interrupt.signal)
  if (backedUp === undefined) return ports.note(NO_FACTS_NOTE)
  await noteDifferencesOfFiles(ports, world, reader, deployment, backedUp)
}

const noteUncompared = ({ note }: OperationPorts, why: string): void =>
  note(`note: kdr cannot tell whether the files are out of date: ${why}`)

/**
 * Prints how the files differ from the newest backup, if a repair may start nodes from them on their old disks. It
 * refuses nothing, and throws only after an interrupt.
 */
export const noteDifferencesOfMissingNodes = async (ports: OperationPorts, world: World): Promise<void> => {
  const { clock, platform } = world.ports
  const reader = platform.rebuild?.facts
  if (reader === undefined) return
  const { signal: interrupt } = ports.interrupt
  const readInTime = <T>(what: string, read: (signal: AbortSignal) => Promise<T>): Promise<T> =>
    callWithin(clock, REPAIR_READ_TIMEOUT_MS, read, {
      parent: interrupt,
      buildError: () => new Error(`${what} did not answer within ${formatDuration(REPAIR_READ_TIMEOUT_MS)}`),
    })
  try {
    const [files, unstarted = []] = await readInTime(
      'the platform',
      async (signal) => [await reader.listFilesOfMissingNodes(signal), await reader.readUnstarted?.(signal)] as const,
    )
    if (files.length + unstarted.length === 0) return
    const backup = await readInTime('the backup store', async (signal) => {
      const name = findStore(ports.stores) && (await readNewestBackupName(ports, world, signal))
      return name === null ? null : { nodes: await readDeployedNodes(ports.stores.choose(), name, signal) }
    })
    if (backup === null) return noteUncompared(ports, 'it has found no backup of this cluster')
    if (backup.nodes === undefined) return ports.note(NO_FACTS_NOTE)
    if (files.length > 0) await noteDifferencesOfFiles(ports, world, reader, files, backup.nodes)
    if (unstarted.length > 0) noteDifferencesOfUnstarted(ports, unstarted, backup.nodes)
  } catch (error) {
    interrupt.throwIfAborted()
    noteUncompared(ports, errorMessage(error))
  }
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
  const compared = isRehearsal ? await compareRunningDeployment(world, options.deployment, signal) : null
  if (compared === null)
    return noteDifferencesToBackup(ports, world, options).catch(
      unlessAborted(signal, (error) => noteUncompared(ports, errorMessage(error))),
    )
  if (!compared.known) return noteUncompared(ports, compared.why)

  const { differences, fix, commands } = compared.value
  noteDifferences(ports, compared.value, 'the cluster that runs')
  if (differences.length === 0) return
  ports.note(`fix: ${fix}${commands.length > 0 ? ':' : ''}`)
  for (const command of commands) ports.note(advise`  ${shellLine(command)}`, true)
}
