// The first thing that `kdr recover` does on Kubernetes: it looks whether the namespace or volume claims are being
// deleted, and offers to keep their volumes. That is a race, so it opens only the platform, and asks no broker.
import { pick } from '../../../collections.ts'
import { NOTHING_CHANGED_EXITS } from '../../../engine/outcome.ts'
import { type ExitName, KdrError } from '../../../errors.ts'
import type { Survey } from '../../../model/survey.ts'
import { SIGNAL_EXITS } from '../../../model/verdict.ts'
import {
  adviseAfterRetain,
  describeVolumeDeletion,
  needsRetain,
  type VolumeDeletion,
} from '../../../model/volume-deletion.ts'
import { runPlan } from '../../../operations/plans.ts'
import { type OperationPorts, onOpenWorld } from '../../../operations/ports.ts'
import type { RunRequest } from '../../../operations/requests.ts'
import type { World } from '../../../operations/world.ts'
import { capitalizeSentence } from '../../../report/journal-summary.ts'
import type { Scenario } from '../../../scenarios/shared/scenario.ts'
import type { InvocationOf } from '../../invocation.ts'
import { printWrapped } from '../../output/text.ts'
import { openOperationPorts } from '../../run/ports.ts'
import { loadCommandConfig } from '../../wiring/cluster-names.ts'
import { getDefaultSurveyTimeout } from '../../wiring/timeouts.ts'
import { openWorldWithoutNodes, resolveChosenCluster } from '../../wiring/world.ts'
import type { spec } from './spec.ts'

type RecoverInvocation = InvocationOf<typeof spec>

/** kdr changes no cluster that it has only discovered, and a second search for one would take long. */
const isClusterNamed = (invocation: RecoverInvocation): boolean =>
  Boolean(invocation.options.namespace ?? invocation.globals.cluster ?? invocation.env['KDR_CLUSTER']) ||
  Object.keys(loadCommandConfig(invocation).settings.clusters ?? {}).length > 0

/** Returns a survey that has read nothing but the deletion, or null if kdr sees none. */
export const surveyDeletion = async (
  invocation: RecoverInvocation,
): Promise<{ readonly cluster: World['name']; readonly survey: Survey } | null> => {
  const chosen = isClusterNamed(invocation) ? await resolveChosenCluster(invocation) : null
  if (chosen?.settings.platform.kind !== 'kubernetes') return null
  // A short --timeout is meant for hung brokers, and must not make kdr miss a deletion.
  const timeout = Math.max(invocation.globals.timeout ?? 0, getDefaultSurveyTimeout('kubernetes'))
  const patient = { ...invocation, globals: { ...invocation.globals, timeout } }
  const world = await openWorldWithoutNodes(chosen, 'read', patient)
  const survey = await world.observe(['volume-deletion'], null, invocation.interruption.signal).finally(world.close)
  return survey.volumeDeletion === undefined ? null : { cluster: world.name, survey }
}

export const keepVolumes = async (
  invocation: RecoverInvocation,
  ports: OperationPorts,
  deletion: VolumeDeletion,
  request: RunRequest = {},
) => {
  const { terminal, options } = invocation
  if (!terminal.quiet && terminal.format !== 'ndjson')
    printWrapped(terminal, `${capitalizeSentence(describeVolumeDeletion(deletion))}.`)
  const access = options.dryRun ? 'read' : 'write'
  const world = await openWorldWithoutNodes(await resolveChosenCluster(invocation, access), access, invocation)
  const basis = { ...request, ...pick(options, ['dryRun']) }
  return runPlan(onOpenWorld(ports, world), { kind: 'keep-volumes', deletion }, basis).finally(world.close)
}

/**
 * Keeps the volumes, and then calls `recover` if that can still help. A deleted claim blocks no recovery, even if its
 * volume was not kept. In a namespace that is being deleted, only a rebuild can start, which waits until it has gone.
 */
export const keepVolumesFirst = async (
  invocation: RecoverInvocation,
  scenario: Scenario,
  recover: () => Promise<ExitName>,
): Promise<ExitName> => {
  const deletion = (await surveyDeletion(invocation))?.survey.volumeDeletion
  if (deletion === undefined) return recover()
  if (!needsRetain(deletion)) {
    if (deletion.namespace === null || scenario.rebuilds) return recover()
    const hint = adviseAfterRetain(deletion)
    throw new KdrError(describeVolumeDeletion(deletion), { code: 'namespace-deleted', exit: 'refused', hint })
  }
  if (deletion.namespace !== null)
    return (await keepVolumes(invocation, await openOperationPorts(invocation), deletion)).exit

  // The command prints one JSON document, which is that of its scenario.
  const { exit, verdict } = await keepVolumes(
    invocation,
    await openOperationPorts(invocation, { onJson: () => {} }),
    deletion,
  )
  if ((verdict.cause ?? '') in SIGNAL_EXITS) return exit
  const ofScenario = await recover()
  return verdict.cause === 'prepared' && NOTHING_CHANGED_EXITS.has(ofScenario) ? exit : ofScenario
}
