// Opens the pair of a failover drill: the lab that --cluster names, a new lab of processes or in Docker, or two new
// namespaces on Kubernetes.
import type { DrillReport } from '../../../drill/report.ts'
import { usageError } from '../../../errors.ts'
import { shellQuote } from '../../../model/escaping.ts'
import type { LabPair } from '../../../model/lab.ts'
import type { FaultInjector } from '../../../ports/faults.ts'
import { getLabsFolder, type LabLookup } from '../../wiring/cluster-names.ts'
import { createNamespacePair, getLabPaths, loadLabApi } from '../../wiring/labs.ts'
import { openLabLookup } from '../../wiring/world.ts'
import { toStandbyOptions } from '../lab/lab.ts'
import { createLabProgressPrinter, DEFAULT_DRILL_KAFKA_VERSION, type DrillClusterInvocation } from './cluster.ts'
import { findNamedLab, startDrillLab } from './open-cluster.ts'

export interface DrillPair {
  readonly pair: LabPair
  /** Finds both clusters by name. */
  readonly labs: LabLookup
  readonly faults: FaultInjector
  readonly kafka: string
  readonly phases: DrillReport['phases']
  cleanUp(): Promise<void>
}

const openNamespaces = async (invocation: DrillClusterInvocation): Promise<DrillPair> => {
  const { env, terminal, interruption, options, globals } = invocation
  const { kafka = DEFAULT_DRILL_KAFKA_VERSION, image = '', keep, fault } = options
  const standby = toStandbyOptions(options)
  if (globals.cluster !== undefined)
    throw usageError('on Kubernetes, a failover drill deploys a pair of its own', 'remove --cluster')
  if (standby.mirror === 'connect' || fault === 'freeze-link' || fault === 'kill-mirror')
    throw usageError(
      'on Kubernetes, a failover drill has a dedicated mirror, and the faults kill-primary and fail-mirror-task',
      'remove --mirror and --fault, or drill on processes or in Docker',
      'not-on-this-platform',
    )
  const progress = createLabProgressPrinter(terminal)
  const images = image.split(',').filter((each) => each !== '')
  const start = performance.now()
  const request = { env, kafka, images, services: [], standby, progress, signal: interruption.signal }
  const { pair, labs, faults, context, down } = await createNamespacePair({ ...getLabPaths(env), ...request })
  const names = `${pair.primary} ${pair.standby}`
  const cleanUp = async (): Promise<void> => {
    const remove = `kubectl --context ${shellQuote(context)} delete namespace ${names}`
    progress(keep ? `kept both namespaces; to delete them: ${remove}` : `removing the namespaces ${names}`)
    if (!keep) await down()
  }
  return {
    pair,
    labs,
    faults,
    kafka,
    cleanUp,
    phases: [{ name: 'lab up', seconds: (performance.now() - start) / 1000 }],
  }
}

/** Throws the errors of starting a lab, and `usageError`. */
export const openDrillPair = async (invocation: DrillClusterInvocation): Promise<DrillPair> => {
  const { env, options } = invocation
  const { platform = 'process', kafka = DEFAULT_DRILL_KAFKA_VERSION } = options
  if (options.simulated || platform === 'simulated')
    throw usageError(
      'a failover drill needs a real MirrorMaker',
      'remove --simulated: it needs Java 17 and Maven, or Docker',
    )
  if (platform === 'kubernetes') return openNamespaces(invocation)
  const named = await findNamedLab(invocation)
  const { name, phases, cleanUp } =
    named === null
      ? await startDrillLab(invocation, platform, [], toStandbyOptions(options))
      : { name: named, phases: [], cleanUp: async () => {} }
  const { findLab, findLabPair, openLabFaults } = await loadLabApi()
  const [lab, pair] = [findLab(name, getLabsFolder(env)), findLabPair(name, getLabsFolder(env))]
  if (lab === null || pair === null)
    throw usageError(
      `lab ${name} has no standby`,
      'remove --cluster, or start a lab with one: kdr lab up --with standby',
    )
  const faults = openLabFaults(lab.stateFile)
  return { pair, labs: await openLabLookup(env), faults, kafka: named === null ? kafka : lab.kafka, phases, cleanUp }
}
