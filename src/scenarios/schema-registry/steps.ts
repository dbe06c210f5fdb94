// Runbook page 5: the Schema Registry fails. This list follows the registry's source code where the runbook does not: kdr checks
// dependencies first, restarts only where that helps, and never registers schemas with new ids, because old records have old ids.

import { type Part, phase } from '../../engine/step.ts'
import { checkRegistryHealth } from '../../judgement/health/registry-health.ts'
import type { Survey } from '../../model/survey.ts'
import { canaryRoundTrip } from '../../steps/checks/canary.ts'
import { noteBefore } from '../../steps/checks/found-before.ts'
import { lossMeter } from '../../steps/checks/loss-meter.ts'
import { checkStability, verifyRecovery } from '../../steps/checks/verify-recovery.ts'
import { readReplicaDisks } from '../../steps/partitions/replica-disks.ts'
import { checkRegistry } from '../../steps/registry/case.ts'
import { checkDependencies, checkUrls } from '../../steps/registry/dependencies.ts'
import { captureRegistry } from '../../steps/registry/evidence.ts'
import { importParts } from '../../steps/registry/import.ts'
import { leaveImport } from '../../steps/registry/import-mode.ts'
import { proveLoss, restoreLost } from '../../steps/registry/loss.ts'
import { probeRegistry } from '../../steps/registry/probe.ts'
import { replay } from '../../steps/registry/replay.ts'
import { awaitRegistry, rollingRestart } from '../../steps/registry/restart.ts'
import type { Options } from '../options.ts'

export const steps = (options: Options): readonly Part[] => {
  const from = checkRegistry(options)
  const loss = proveLoss(from)
  const { thresholds, stability } = options
  const disks = readReplicaDisks(() => [])
  const proof = {
    through: () => [],
    before: from.before,
    loss: lossMeter(disks),
    thresholds,
    also: (now: Survey) => checkRegistryHealth(now, from.value().expected),
    alsoLooks: ['registry', 'schemas'] as const,
  }
  const noted = noteBefore(proof)
  return [
    phase(
      'look',
      'Look before touching anything',
      from.step,
      noted.step,
      disks.record('record-replicas').step,
      captureRegistry(from).step,
      checkDependencies(),
      checkUrls(),
      loss.step,
    ),
    phase(
      'restore',
      'Bring the registry back',
      restoreLost(loss, {
        none: [rollingRestart('restart-registry', from)],
        replay: replay(from),
        import: [rollingRestart('restart-for-import', from), awaitRegistry('await-for-import'), ...importParts(from)],
      }),
      awaitRegistry('await-registry'),
      leaveImport(from, loss),
    ),
    phase(
      'verify',
      'Verify',
      probeRegistry(),
      canaryRoundTrip(proof),
      verifyRecovery({ ...proof, noted }),
      checkStability({ ...proof, noted, interval: stability }),
    ),
  ]
}
