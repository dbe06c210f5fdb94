// The steps for when everything is lost, disks included. kdr proves the loss for every volume, verifies the backup
// before it creates anything, and starts the applications only when the cluster has its data again.

import { DEFAULT_RESTORE_OPTIONS, type RestoreOptions } from '../../backup/restore/options.ts'
import { phase, type RunbookPart, type Step } from '../../engine/step.ts'
import { checkQuorumHealth } from '../../judgement/quorum/status.ts'
import { checkRegistryHealth } from '../../judgement/registry-health.ts'
import type { Survey } from '../../model/survey.ts'
import { keepFirstTarget } from '../../steps/batches/batch.ts'
import { fenceUnrestoredTopics } from '../../steps/batches/order.ts'
import { RestoreSequence } from '../../steps/batches/sequence.ts'
import {
  type ApplicationProblems,
  checkApplicationHealth,
  listExpectedApplications,
  requireApplicationsBack,
  sendTestEvent,
} from '../../steps/checks/applications.ts'
import { sendCanaryRecords } from '../../steps/checks/canary.ts'
import { createUnknownLossMeter, type LossMeter } from '../../steps/checks/loss-meter.ts'
import { checkStability, verifyRecovery } from '../../steps/checks/verify-recovery.ts'
import {
  discoverApplications,
  findApplicationSkipReason,
  hasApplicationRole,
  startApplications,
  stopApplications,
} from '../../steps/rebuild/applications.ts'
import {
  acceptLossSinceBackup,
  checkBackupCoverage,
  checkCompleteLoss,
  createPriorRestoreCheck,
} from '../../steps/rebuild/complete-loss.ts'
import { applyDeployment, recordNewBrokers, waitForNewBrokers, waitForNewQuorum } from '../../steps/rebuild/deploy.ts'
import { checkKeptVolumes, createKeptVolumesLossMeter, startOnKeptVolumes } from '../../steps/rebuild/kept-volumes.ts'
import { inspectLeftClaims, setOldDisksAside } from '../../steps/rebuild/old-disks.ts'
import { checkStillStopped, requireStillStopped } from '../../steps/rebuild/still-stopped.ts'
import {
  listUnrestoredSettings,
  listUnrestoredUsers,
  restoreBrokerSettings,
  restoreScramUsers,
} from '../../steps/rebuild/users-and-configs.ts'
import { probeSchemaRegistry } from '../../steps/registry/probe.ts'
import { restoreClientSettings } from '../../steps/restore/client-settings.ts'
import { findRunningClients } from '../../steps/restore/clients.ts'
import { repairGroupOffsets } from '../../steps/restore/consumer-groups.ts'
import { cacheChainOpener } from '../../steps/restore/context.ts'
import { manageKeptTopics, manageTopics, unmanageTopics } from '../../steps/restore/declared-topics.ts'
import { waitForOperators } from '../../steps/restore/declared-users.ts'
import { checkRestorePermissions, restoreAcls, restoreQuotas } from '../../steps/restore/permissions.ts'
import { checkRestoreTarget, chooseBackupChain } from '../../steps/restore/plan.ts'
import { checkSchemasOfRestore, restoreSchemas } from '../../steps/restore/schemas.ts'
import { expireOldRecords } from '../../steps/restore/topic-configs.ts'
import { createRestoredTopics, deleteReplacedTopics } from '../../steps/restore/topics.ts'
import { createTopicsWithoutRecords, noteDeferredTopics } from '../../steps/restore/topics-without-records.ts'
import { reportRestore, verifyRestoredTopics } from '../../steps/restore/verify.ts'
import { stopEarlierLoadsFirst } from '../../steps/shards/coordinator.ts'
import { parseInstant } from '../../units.ts'
import { buildInspectionPhase } from '../phases.ts'
import type { RecoveryOptions, ScenarioSources } from '../scenario.ts'

/** For a page that is printed without a backup. */
const NO_BACKUP: RestoreOptions = { ...DEFAULT_RESTORE_OPTIONS, store: '', name: '', topics: [] }

/** The cluster is gone, but every volume is kept. This list has no step that restores or deletes anything. */
const buildKeptVolumeSteps = ({ thresholds, stability }: RecoveryOptions, loss: LossMeter): readonly RunbookPart[] => {
  const built = recordNewBrokers()
  const proof = {
    through: () => built.value().brokers,
    before: () => null,
    thresholds,
    extraChecks: checkQuorumHealth,
    extraAspects: ['contents'] as const,
    loss,
  }
  return [
    buildInspectionPhase(checkKeptVolumes()),
    phase(
      'infrastructure',
      'Rebuild the cluster',
      startOnKeptVolumes(),
      waitForNewQuorum(),
      waitForNewBrokers(),
      built.step,
      ...manageKeptTopics(),
    ),
    phase(
      'verify',
      'Verify',
      sendCanaryRecords(proof),
      verifyRecovery(proof),
      checkStability({ ...proof, interval: stability }),
    ),
  ]
}

/**
 * `archives` has the key of encrypted archives, `passwordOf` the passwords of SCRAM users: no journal may have them.
 */
export const buildCompleteLossSteps = ({
  archives,
  passwordOf,
  openStore,
  sharing,
}: ScenarioSources): ((options: RecoveryOptions) => readonly RunbookPart[]) => {
  // A plan and its run read the archives only once.
  const opening = cacheChainOpener(archives)
  return (given: RecoveryOptions): readonly RunbookPart[] => {
    const { gone, rebuild, thresholds, stability } = given
    const options = rebuild?.backup ?? NO_BACKUP
    if (rebuild?.fromBackup === 'kept')
      return buildKeptVolumeSteps(given, createKeptVolumesLossMeter(openStore, options.name))
    const declared = { gone, goneNodes: rebuild?.goneNodes ?? [] }
    const order = rebuild?.applications ?? []
    const health = new Map(order.map((each) => [each.name, each.health]))
    const open = opening(options)
    const oldDisks = rebuild?.compareDisks === undefined ? null : { declared, openStore, backup: options.name }
    const lost = checkCompleteLoss(
      declared,
      rebuild?.backup ?? null,
      createPriorRestoreCheck(options, open, rebuild?.backupOf ?? null),
      oldDisks,
    )
    const chosen = chooseBackupChain(options, open)
    const coverage = checkBackupCoverage(options, open)
    const applications = discoverApplications(order.map(({ name }) => name))
    const built = recordNewBrokers()
    const from = { options, open, chosen, sharing, plan: checkRestoreTarget(options, open, (now) => now.contents) }
    // Applications that kdr cannot stop reconnect by themselves. They are named, and do not hold up the recovery.
    const clients = findRunningClients(from)
    const fence = fenceUnrestoredTopics(from, coverage)
    const live = {
      fence,
      openStore,
      lostAt: () => (lost.value().how === 'built' ? null : parseInstant(lost.value().before)),
    }
    const startRegistry = (when = {}) => startApplications('schema-registry', applications, health, when)
    const afterEarlierLoads = stopEarlierLoadsFirst(sharing)
    const guard = (step: Step) => requireStillStopped(afterEarlierLoads(step))
    const afterSchemas = () => [startRegistry({ isEarly: true })]
    const batches = new RestoreSequence({ restore: from, clients, live, guard, afterSchemas })
    const { main, result } = batches
    const problems: ApplicationProblems = new Map()
    const hasRegistry = () => hasApplicationRole(applications, 'schema-registry')
    const proof = {
      through: () => built.value().brokers,
      before: () => null,
      thresholds,
      extraChecks: (now: Survey) => [...checkQuorumHealth(now), ...(hasRegistry() ? checkRegistryHealth(now, []) : [])],
      extraAspects: ['registry', 'schemas'] as const,
      loss: createUnknownLossMeter('records written after the backup cannot be counted', 'backup'),
    }
    return [
      buildInspectionPhase(
        ...(rebuild?.compareDisks === 'all' ? [inspectLeftClaims()] : []),
        lost.step,
        chosen.step,
        coverage.step,
        acceptLossSinceBackup({ lost, chosen, coverage, toTime: options.toTime }),
      ),
      phase(
        'infrastructure',
        'Rebuild the cluster',
        applications.step,
        stopApplications(applications, () => coverage.value().whole),
        ...(oldDisks === null ? [] : [setOldDisksAside(oldDisks, () => lost.value().how === 'old')]),
        applyDeployment(rebuild?.deployment ?? [], declared),
        waitForNewQuorum(),
        waitForNewBrokers(),
        ...fence.steps,
        built.step,
        sendCanaryRecords({ ...proof, id: 'canary-when-built' }),
        from.plan.step,
        checkRestorePermissions(from),
        restoreScramUsers(from, passwordOf),
        createTopicsWithoutRecords(from),
        restoreAcls(from),
        restoreQuotas(from),
        restoreBrokerSettings(from),
        restoreClientSettings(from),
      ),
      phase(
        'data',
        'Restore the data from the backup',
        clients.step,
        batches.order.step,
        unmanageTopics(from),
        guard(deleteReplacedTopics(from)),
        keepFirstTarget(createRestoredTopics(from, { allowsMismatch: true })),
        batches.enterLoadMode(),
        batches.restoreFirstTopics(),
        ...main.load.map(guard),
        main.compare,
        ...main.finish,
        main.verified.step,
        ...batches.open(),
        ...batches.restoreWrittenTopics(),
        ...batches.finishWithClients(live),
        ...manageTopics(result, { isRebuilt: true }),
        noteDeferredTopics(from),
        waitForOperators(result),
        verifyRestoredTopics(result, (now) => findApplicationSkipReason(now, applications)),
        reportRestore(result, batches.groups, (saved, now) => [
          ...listUnrestoredUsers(saved, now),
          ...listUnrestoredSettings(saved, now),
        ]),
        expireOldRecords(result),
        checkStillStopped(),
      ),
      phase(
        'services',
        'Start the services again',
        repairGroupOffsets(),
        ...restoreSchemas(from),
        startRegistry(),
        probeSchemaRegistry(null, () => (hasRegistry() ? null : 'there is no Schema Registry')),
        checkSchemasOfRestore(from, hasRegistry),
        startApplications('connect', applications, health),
        startApplications('application', applications, health),
        sendTestEvent(rebuild?.event ?? null, problems),
      ),
      phase(
        'verify',
        'Verify',
        sendCanaryRecords(proof),
        verifyRecovery(proof),
        checkStability({ ...proof, interval: stability }),
        checkApplicationHealth((now) => listExpectedApplications(applications.value(), now), health, problems),
        batches.requireGroupsOpen(),
        requireApplicationsBack(applications, problems),
      ),
    ]
  }
}
