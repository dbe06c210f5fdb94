// Recovers one topic. kdr saves what the topic has now, and joins the old records and the saved ones into one backup in
// memory. From then on, these are the steps of a restore.
import { DEFAULT_RESTORE_OPTIONS } from '../../backup/restore/options.ts'
import { phase, type RunbookPart } from '../../engine/step.ts'
import { NO_DATA_OPTIONS } from '../../steps/data/context.ts'
import {
  cacheTopicCombiner,
  combineTopicRecords,
  findTopicIncident,
  reportTopicRecovery,
} from '../../steps/data/find-topic.ts'
import { planTopicRestore, replaceLiveTopic, saveLiveTopic } from '../../steps/data/replace-topic.ts'
import { findRunningClients, refuseRunningClients } from '../../steps/restore/clients.ts'
import { commitGroupOffsets, translateGroupOffsets } from '../../steps/restore/consumer-groups.ts'
import type { RestoreContext } from '../../steps/restore/context.ts'
import { manageTopics, unmanageTopics } from '../../steps/restore/declared-topics.ts'
import { waitForOperators } from '../../steps/restore/declared-users.ts'
import { loadRecords, preserveOffsets } from '../../steps/restore/load.ts'
import { checkRestorePermissions } from '../../steps/restore/permissions.ts'
import { chooseBackupChain } from '../../steps/restore/plan.ts'
import { checkSchemasOfRestore } from '../../steps/restore/schemas.ts'
import { enterLoadMode, restoreTopicConfigs } from '../../steps/restore/topic-configs.ts'
import { createRestoredTopics } from '../../steps/restore/topics.ts'
import { tryTarget } from '../../steps/restore/trial.ts'
import { compareRestoredRecords, reportRestore, verifyRestoredTopics } from '../../steps/restore/verify.ts'
import { buildInspectionPhase } from '../phases.ts'
import type { RecoveryOptions, ScenarioSources } from '../scenario.ts'

export const buildTopicSteps = ({
  openStore,
}: ScenarioSources): ((options: RecoveryOptions) => readonly RunbookPart[]) => {
  const combine = cacheTopicCombiner(openStore)
  return ({ data = NO_DATA_OPTIONS }) => {
    const incident = findTopicIncident(data, openStore)
    const records = combineTopicRecords(data, incident, { openStore, combine })
    const options = {
      ...DEFAULT_RESTORE_OPTIONS,
      store: data.store,
      name: data.backup ?? 'latest',
      topics: [data.name],
      isTopicRecovery: true,
    }
    const open: RestoreContext['open'] = async (world, signal) => {
      const request = { ...data, saved: records.value().saved?.name ?? null }
      return { archives: [(await combine(world, incident.value(), request, signal)).archive], lossy: null }
    }
    const chosen = chooseBackupChain(options, open)
    const trial = tryTarget({ options, open, chosen })
    const from = { options, open, chosen, plan: planTopicRestore(incident, { options, open }, trial) }
    const clients = findRunningClients(from)
    const guarded = { ...from, protection: { guards: [refuseRunningClients(from, clients)] } }
    const groups = translateGroupOffsets(from, clients)
    return [
      buildInspectionPhase(
        incident.step,
        saveLiveTopic(incident, openStore),
        records.step,
        chosen.step,
        trial.step,
        from.plan.step,
        checkRestorePermissions(from),
        clients.step,
      ),
      phase(
        'data',
        'Restore the records',
        unmanageTopics(guarded),
        replaceLiveTopic(guarded, incident, records),
        createRestoredTopics(guarded),
        enterLoadMode(guarded),
        preserveOffsets(guarded),
        loadRecords(guarded),
        compareRestoredRecords(from),
      ),
      phase(
        'finish',
        'Settings and consumer groups',
        restoreTopicConfigs(from),
        groups.step,
        commitGroupOffsets(groups),
        ...manageTopics(from),
      ),
      phase(
        'verify',
        'Verify',
        waitForOperators(from),
        verifyRestoredTopics(from),
        checkSchemasOfRestore(from),
        reportRestore(from, groups),
        reportTopicRecovery(incident, records),
      ),
    ]
  }
}
