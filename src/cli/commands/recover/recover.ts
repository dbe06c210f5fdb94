// kdr recover [scenario]: runs a recovery, or its dry run. Without a scenario, loop.ts diagnoses the cluster and
// chooses it.
import { resolve } from 'node:path'
import { pick } from '../../../collections.ts'
import { type ExitName, usageError } from '../../../errors.ts'
import { kdr, type Message } from '../../../model/advice.ts'
import { replayZooKeeperFiles } from '../../../model/formats/zookeeper-data.ts'
import { type OperationPorts, onOpenWorld } from '../../../operations/ports.ts'
import { resolveScenario } from '../../../operations/recover/options.ts'
import type { RecoverRequest } from '../../../operations/recover/recover.ts'
import type { RecoveryOptions, Scenario } from '../../../scenarios/shared/scenario.ts'
import { adviseOnNamespace } from '../../flags.ts'
import type { InvocationOf } from '../../invocation.ts'
import { isInClusterRequested } from '../../jobs/job-spec.ts'
import { openOperationPorts } from '../../run/ports.ts'
import { validateScenarioFlags } from '../../run/scenario.ts'
import { readSchemasFlag } from '../../run/schemas-file.ts'
import { openLocalFileReader } from '../../wiring/world.ts'
import { keepVolumesFirst } from './keep-volumes.ts'
import { readRecoveryChoices, recoverOrExplain } from './run-scenario.ts'
import { spec } from './spec.ts'

export { spec }

type RecoverInvocation = InvocationOf<typeof spec>

/** Reads and checks the ZooKeeper files of `--snapshot`. Returns their paths and checksum, or null without the flag. */
const readSnapshotFlag = async (named: string | undefined): Promise<RecoveryOptions['snapshot']> => {
  if (named === undefined) return null
  const paths = named.split(',').map((path) => resolve(path))
  const { files, sha256 } = await (await openLocalFileReader()).readZooKeeperFiles(paths)
  replayZooKeeperFiles(files)
  return { paths, sha256 }
}

/** Guesses what the operator meant by an argument that this scenario does not take. */
const adviseOnStrayName = ({ id, subject, flags }: Scenario, name: string): Message => {
  if (subject === 'group') return kdr('recover', id, '--group', name)
  if (!('broker' in flags)) return kdr('recover', id, '--help')
  return /^\d+$/.test(name)
    ? `write --broker ${name}`
    : `leave out ${name}, because kdr finds the failed broker itself; or write --broker ${name}`
}

/** Checks the flags, so that a typing error fails before kdr reads the cluster, and builds the request from them. */
const readRequest = async (
  invocation: RecoverInvocation,
  scenario: Scenario,
  ports: OperationPorts,
): Promise<RecoverRequest> => {
  const { options, args } = invocation
  const name = args[1] || undefined
  validateScenarioFlags(scenario, options)
  if (!isInClusterRequested(invocation) && options.workers !== undefined)
    throw usageError('--workers needs --in-cluster', 'add --in-cluster, or leave out --workers')
  if (name !== undefined && scenario.subject !== 'topic')
    throw usageError(
      `${args[0]} takes no name, but got ${name}`,
      adviseOnNamespace(invocation.argv, name) ?? adviseOnStrayName(scenario, name),
    )
  // A scenario with a `subject` recovers topics or a group from the backup store, and needs no platform.
  const data = scenario.subject && {
    data: (await import('../../run/data-recovery.ts')).buildDataOptions(invocation, scenario, ports.stores),
  }
  if (options.schemas !== undefined && options.backup !== undefined)
    throw usageError('--schemas and --backup contradict each other', 'use one of them')

  const choices = {
    ...readRecoveryChoices(invocation, scenario),
    ...data,
    schemas: await readSchemasFlag(options.schemas, invocation.terminal),
    snapshot: await readSnapshotFlag(options.snapshot),
  }
  return { ...pick(options, ['dryRun', 'takeOver']), scenario, choices, assumesFailure: options.assumeFailure }
}

export const run = async (invocation: RecoverInvocation): Promise<ExitName> => {
  const { args, argv, options } = invocation
  const [id] = args
  if (id === undefined) return (await import('./loop.ts')).runRecoveryLoop(invocation)
  if (options.assumeFailure && !options.dryRun)
    throw usageError('--assume-failure applies to a dry run only', 'add --dry-run')

  const scenario = resolveScenario(id, adviseOnNamespace(argv, id))
  const ports = await openOperationPorts(invocation)
  if (!options.assumeFailure) {
    // Disks have newer records than a backup, so kdr prefers them unless the operator asks for an earlier state.
    const prefersDisks = scenario.rebuilds && (options.backup ?? options.toTime) === undefined
    const startOnDisks = async () => (await import('./loop.ts')).runRecoveryLoop(invocation, true)
    const request = await readRequest(invocation, scenario, ports)
    return keepVolumesFirst(invocation, scenario, () =>
      recoverOrExplain(request, ports, options, prefersDisks ? startOnDisks : undefined),
    )
  }

  const start = async (assumed: OperationPorts) =>
    recoverOrExplain(await readRequest(invocation, scenario, assumed), assumed, options)
  const { world, store } = await (await import('./assume-failure.ts')).assumeFailure(invocation, scenario)
  return start(onOpenWorld(ports.select({ store }), world)).finally(world.close)
}
