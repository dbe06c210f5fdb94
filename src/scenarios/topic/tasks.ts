// Builds the tasks that recover one topic, which steps.ts arranges into numbered steps. Most are the tasks of a
// restore. Their "backup" is made in memory, from the topic's old records and those that it has now.

import { describeRecoveryOrigin } from '../../backup/recover/recipe.ts'
import type { TopicLoad } from '../../backup/resets/loaded-topics.ts'
import { DEFAULT_RESTORE_OPTIONS } from '../../backup/restore/options.ts'
import { NO_DATA_OPTIONS } from '../../steps/data/context.ts'
import {
  cacheTopicCombiner,
  combineTopicRecords,
  findTopicIncident,
  reportTopicRecovery,
} from '../../steps/data/find-topic.ts'
import { findJumpedGroups } from '../../steps/data/jumped-groups.ts'
import { planTopicRestore, replaceLiveTopic, saveLiveTopic } from '../../steps/data/replace-topic.ts'
import { findRunningClients, refuseRunningClients } from '../../steps/restore/clients.ts'
import { createRestoreComparison } from '../../steps/restore/comparison.ts'
import { commitGroupOffsets, translateGroupOffsets } from '../../steps/restore/consumer-groups.ts'
import type { RestoreContext } from '../../steps/restore/context.ts'
import { manageTopics, unmanageTopics } from '../../steps/restore/declared-topics.ts'
import { waitForOperators } from '../../steps/restore/declared-users.ts'
import { noteTopicIds } from '../../steps/restore/earlier-restores.ts'
import { liftLeftoverFence } from '../../steps/restore/fence.ts'
import { loadRecords, preserveOffsets } from '../../steps/restore/load.ts'
import { noteLoadedRecords, noteTopicRestore } from '../../steps/restore/note-topic-restore.ts'
import { checkRestorePermissions } from '../../steps/restore/permissions.ts'
import { chooseBackupChain } from '../../steps/restore/plan.ts'
import { planSchemaIdSkip } from '../../steps/restore/schema-ids.ts'
import { checkSchemasOfRestore } from '../../steps/restore/schemas.ts'
import { enterLoadMode, restoreTopicConfigs } from '../../steps/restore/topic-configs.ts'
import { createRestoredTopics } from '../../steps/restore/topics.ts'
import { tryTarget } from '../../steps/restore/trial.ts'
import { restoreUnknownConfigs } from '../../steps/restore/unknown-configs.ts'
import { compareRestoredRecords, reportRestore, verifyRestoredTopics } from '../../steps/restore/verify.ts'
import type { RecoveryOptions, ScenarioSources } from '../shared/scenario.ts'

export type TopicTasks = ReturnType<ReturnType<typeof wireTopic>>

/** Returns the function that builds the tasks for the options of a run. */
export const wireTopic = ({ openStore, noteLosses }: ScenarioSources) => {
  const combine = cacheTopicCombiner(openStore)
  return ({ data = NO_DATA_OPTIONS }: RecoveryOptions) => {
    // The first decision finds out what has happened to the topic, and which backup has its old records.
    const incident = findTopicIncident(data, openStore)
    const records = combineTopicRecords(data, incident, { openStore, combine })
    const options = {
      ...DEFAULT_RESTORE_OPTIONS,
      store: data.store,
      name: data.backup ?? 'latest',
      topics: [data.name],
      isTopicRecovery: true,
    }

    // The restore's tasks read their archives through `open`, which here gives them the backup that is made in memory.
    const open: RestoreContext['open'] = async (world, signal) => {
      const request = { ...data, saved: records.value().saved?.name ?? null }
      const { archive, borrowing } = await combine(world, incident.value(), request, signal)
      return { ...borrowing, archives: [archive], lossy: null }
    }

    const chosenBackup = chooseBackupChain(options, open)
    const trial = tryTarget({ options, open, chosen: chosenBackup })
    // The inputs that the following tasks share.
    const restore = { options, open, chosen: chosenBackup, plan: planTopicRestore(incident, { options, open }, trial) }
    const clients = findRunningClients(restore)
    // The tasks that get `guarded` refuse while clients use the topic.
    const guarded = { ...restore, protection: { guards: [refuseRunningClients(restore, clients)] } }
    const groups = translateGroupOffsets(restore, clients)
    const schemaIds = planSchemaIdSkip(restore)
    const comparison = createRestoreComparison(restore, groups)
    const describeOrigin = () =>
      describeRecoveryOrigin({ ...incident.value(), ...data }, records.value().saved?.name ?? null)
    const noteLoad = noteLosses && ((loaded: TopicLoad) => noteLosses({ ...loaded, ...describeOrigin() }))

    return {
      findIncident: incident.step,
      saveLiveTopic: saveLiveTopic(incident, openStore),
      combineRecords: [records.step, chosenBackup.step],
      checkTarget: [trial.step, restore.plan.step, checkRestorePermissions(restore), schemaIds.note],
      findClients: clients.step,

      deleteTopic: [unmanageTopics(guarded), replaceLiveTopic(guarded, incident, records, data.toTime, openStore)],
      createTopic: [createRestoredTopics(guarded), enterLoadMode(guarded), noteTopicIds(restore)],
      loadRecords: [
        preserveOffsets(guarded),
        loadRecords(guarded),
        ...noteLoadedRecords(restore, noteLoad, data.toTime),
      ],
      compareRecords: compareRestoredRecords(restore),

      restoreSettings: [restoreTopicConfigs(restore), schemaIds.skip(restore), restoreUnknownConfigs(restore)],
      restoreGroupOffsets: [
        groups.step,
        commitGroupOffsets(groups),
        findJumpedGroups(restore, { incident, records, groups, openStore }),
      ],
      handBackToOperator: manageTopics(restore),

      verify: [
        waitForOperators(restore),
        verifyRestoredTopics(restore),
        checkSchemasOfRestore(restore),
        comparison.step,
      ],
      // The groups stay fenced, because they may also read topics that are not restored.
      openTopic: liftLeftoverFence('lift-fence', () => ({ topics: [data.name], groups: [] })),
      report: [
        reportRestore(restore, groups, comparison),
        reportTopicRecovery(incident, records),
        ...noteTopicRestore(restore, comparison, noteLoad, data.toTime),
      ],
    }
  }
}
