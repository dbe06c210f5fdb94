// Runbook page 3: everything is lost, disks included. This list differs from the runbook: kdr proves the loss for every volume,
// verifies the backup before it creates anything, and starts the applications only when the cluster has its data again.

import { AS_IT_WAS, type RestoreOptions } from '../../backup/restore/options.ts'
import { type Part, phase } from '../../engine/step.ts'
import { checkRegistryHealth } from '../../judgement/health/registry-health.ts'
import { quorumChecks } from '../../judgement/quorum/quorum.ts'
import type { Survey } from '../../model/survey.ts'
import { checkTarget } from '../../steps/backups/check-target.ts'
import { chooseBackup } from '../../steps/backups/choose-backup.ts'
import { compareRecords } from '../../steps/backups/compare-records.ts'
import { commitGroups, mapGroups } from '../../steps/backups/groups.ts'
import { loadData } from '../../steps/backups/load.ts'
import { checkPermissions } from '../../steps/backups/permissions.ts'
import { preserveOffsets } from '../../steps/backups/preserve.ts'
import { openedOnce } from '../../steps/backups/restoring.ts'
import { restoreAcls, restoreQuotas } from '../../steps/backups/rights.ts'
import { enterLoadMode, restoreConfigs } from '../../steps/backups/settings.ts'
import { createTopics, deleteTopics } from '../../steps/backups/topics.ts'
import { reportRestore, verifyRestore } from '../../steps/backups/verify-restore.ts'
import { canaryRoundTrip } from '../../steps/checks/canary.ts'
import { uncountable } from '../../steps/checks/loss-meter.ts'
import { checkStability, verifyRecovery } from '../../steps/checks/verify-recovery.ts'
import { acceptLoss, checkCoverage } from '../../steps/rebuild/accept-loss.ts'
import { restoreBrokerSettings, settingsLeft } from '../../steps/rebuild/broker-settings.ts'
import { checkLoss } from '../../steps/rebuild/check-loss.ts'
import { applyDeployment, awaitBuiltBrokers, awaitElection, noteBrokers } from '../../steps/rebuild/deploy.ts'
import { restoredBefore } from '../../steps/rebuild/restored-before.ts'
import { restoreUsers, usersLeft } from '../../steps/rebuild/users.ts'
import { probeRegistry } from '../../steps/registry/probe.ts'
import { askApplications, demandApplications, everyApplication, type Troubles } from '../../steps/services/check-applications.ts'
import { anyStarted, findApplications, hasRole, holdApplications } from '../../steps/services/hold.ts'
import { sendEvent } from '../../steps/services/send-event.ts'
import { startApplications } from '../../steps/services/start-applications.ts'
import { expireOld } from '../../steps/topics/expiry.ts'
import { repairOffsets } from '../../steps/topics/repair-offsets.ts'
import type { Options } from '../options.ts'
import type { Sources } from '../scenario.ts'

/** For a page that is printed without a backup. */
const NO_BACKUP: RestoreOptions = { ...AS_IT_WAS, store: '', name: '', topics: [] }

/** `archives` has the key of encrypted archives, `passwordOf` the passwords of SCRAM users: no journal may have them. */
export const stepsFrom = ({ archives, passwordOf }: Sources): ((options: Options) => readonly Part[]) => {
  // A plan and its run read the archives only once.
  const opening = openedOnce(archives)
  return ({ gone, rebuild, thresholds, stability }: Options): readonly Part[] => {
    const options = rebuild?.backup ?? NO_BACKUP
    const given = { gone, goneNodes: rebuild?.goneNodes ?? [] }
    const order = rebuild?.applications ?? []
    const health = new Map(order.map((each) => [each.name, each.health]))
    const open = opening(options.name)
    const lost = checkLoss(given, rebuild?.backup ?? null, restoredBefore(options, open, rebuild?.backupOf ?? null))
    const chosen = chooseBackup(options, open)
    const coverage = checkCoverage(options, open)
    const found = findApplications(order.map(({ name }) => name))
    const built = noteBrokers()
    const from = { options, open, chosen, plan: checkTarget(options, open, { contentsOf: (now) => now.contents }) }
    const groups = mapGroups(from)
    const troubles: Troubles = new Map()
    const registry = () => hasRole(found, 'schema-registry')
    const proof = {
      through: () => built.value().brokers,
      before: () => null,
      thresholds,
      also: (now: Survey) => [...quorumChecks(now), ...(registry() ? checkRegistryHealth(now, []) : [])],
      alsoLooks: ['registry', 'schemas'] as const,
      loss: uncountable('records written after the backup cannot be counted', 'backup'),
    }
    return [
      phase('look', 'Look before touching anything', lost.step, chosen.step, coverage.step, acceptLoss({ lost, chosen, coverage, toTime: options.toTime })),
      phase(
        'infrastructure',
        'Rebuild the cluster',
        found.step,
        holdApplications(found, () => coverage.value().whole),
        applyDeployment(rebuild?.deployment ?? [], given),
        awaitElection(),
        awaitBuiltBrokers(),
        built.step,
        canaryRoundTrip({ ...proof, id: 'canary-when-built' }),
        from.plan.step,
        checkPermissions(from),
        restoreUsers(from, passwordOf),
        restoreAcls(from),
        restoreQuotas(from),
        restoreBrokerSettings(from),
      ),
      phase(
        'data',
        'Restore the data from the backup',
        deleteTopics(from),
        createTopics(from),
        enterLoadMode(from),
        preserveOffsets(from),
        loadData(from),
        compareRecords(from),
        restoreConfigs(
          from,
          'Compaction, limits and retention apply again. A topic with records beyond its retention keeps them until you agree to their loss.',
        ),
        groups.step,
        commitGroups(groups),
        verifyRestore(from, (now) => anyStarted(now, found)),
        reportRestore(from, groups, (saved, now) => [...usersLeft(saved, now), ...settingsLeft(saved, now)]),
        expireOld(from),
      ),
      phase(
        'services',
        'Start the services again',
        repairOffsets(),
        startApplications('schema-registry', found, health),
        probeRegistry(() => (registry() ? null : 'there is no Schema Registry')),
        startApplications('connect', found, health),
        startApplications('application', found, health),
        sendEvent(rebuild?.event ?? null, troubles),
      ),
      phase(
        'verify',
        'Verify',
        canaryRoundTrip(proof),
        verifyRecovery(proof),
        checkStability({ ...proof, interval: stability }),
        askApplications(() => everyApplication(found.value()), health, troubles),
        demandApplications(found, troubles),
      ),
    ]
  }
}
