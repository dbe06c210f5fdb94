// Calls the operation `recover` for `kdr recover`, with a scenario and in its loop.
import { resolve } from 'node:path'
import { pick } from '../../../collections.ts'
import type { ExitName } from '../../../errors.ts'
import { canStartOnKeptDisks } from '../../../judgement/diagnosis/missing-sets.ts'
import { advise, kdrNext } from '../../../model/advice.ts'
import { needsOnlyKafka } from '../../../model/recovery.ts'
import { type OperationPorts, onOpenWorld } from '../../../operations/ports.ts'
import { type RecoverRequest, recover } from '../../../operations/recover/recover.ts'
import type { RecoveryChoices } from '../../../operations/requests.ts'
import type { Scenario } from '../../../scenarios/shared/scenario.ts'
import type { InvocationOf } from '../../invocation.ts'
import { resolveBrokerFlags, type TypedScenarioChoices } from '../../run/scenario.ts'
import { readRestoreSettings } from '../../wiring/backup-store.ts'
import { noPlatformError } from '../../wiring/no-platform.ts'
import { readRestoreFlags } from '../backup/restore/flags.ts'
import type { spec } from './spec.ts'

/** Reads the flags that say how the scenario recovers, except for those that name files to read, or brokers. */
export const readRecoveryChoices = (invocation: InvocationOf<typeof spec>, { rebuilds }: Scenario): RecoveryChoices => {
  const { options } = invocation
  const { deployment, restoreRetention, fence, connectStopped, streamsStateEmpty } = options
  return {
    ...pick(options, ['ifNeeded', 'ifStalled', 'maxStarts', 'parallelPods', 'clusterId', 'backup']),
    ...(deployment && { deployment: deployment.map((path) => resolve(path)) }),
    ...(rebuilds && {
      restore: {
        ...readRestoreFlags(invocation),
        ...(restoreRetention && { restoreRetention }),
        ...((fence === false || readRestoreSettings(invocation).fence === false) && { fence: false }),
        ...(connectStopped && { connectStopped }),
        ...(streamsStateEmpty && { streamsStateEmpty }),
      },
    }),
  }
}

/**
 * Without a platform, kdr cannot start or stop nodes. It then refuses, and says how to get the steps by hand. `typed`
 * has the flags that name brokers. `startOnDisks` replaces a rebuild if the cluster's disks are still there.
 */
export const recoverOrExplain = async (
  request: RecoverRequest,
  ports: OperationPorts,
  typed: TypedScenarioChoices = {},
  startOnDisks?: () => Promise<ExitName>,
): Promise<ExitName> => {
  const { scenario, choices, dryRun } = request
  const world = await ports.openWorld(dryRun ? 'read' : 'write', scenario.rebuilds)
  try {
    const named = typed.broker ?? choices.broker
    const needsPlatform = scenario.subject === undefined && !needsOnlyKafka({ scenario: scenario.id, broker: named })
    if (world.settings.platform.kind === 'none' && needsPlatform) {
      const broker = named === undefined ? [] : ['--broker', named]
      // Without a survey, kdr does not know the kind of the quorum. `quorum` names the recovery of both kinds.
      const name = scenario.aliases?.includes('quorum') ? 'quorum' : scenario.id
      throw noPlatformError(world.name, advise`${kdrNext('show', name, ...broker)} prints the steps to do by hand`)
    }
    const readSurvey = () => world.observe(['members', 'brokers'], null, ports.interrupt.signal)
    const mayHaveDisks = startOnDisks !== undefined && world.ports.platform.rebuild?.planMissingSets !== undefined
    if (mayHaveDisks && canStartOnKeptDisks(await readSurvey(), typed.gone?.map(String))) return await startOnDisks()

    const brokers = await resolveBrokerFlags(typed, scenario, readSurvey)
    return (await recover({ ...request, choices: { ...choices, ...brokers } }, onOpenWorld(ports, world))).exit
  } finally {
    await world.close()
  }
}
