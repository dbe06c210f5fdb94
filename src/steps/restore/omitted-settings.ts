// Names the topic settings that a restore has left out, as far as its plan does not. The report prints them, and the
// closing comparison accepts the lack of a setting because the report names it.
import type { BackupMetadata } from '../../backup/format/manifest.ts'
import type { NotRestoredItem } from '../../backup/restore/options.ts'
import { selectTopicsToRestore } from '../../backup/restore/select-topics.ts'
import { buildFinalTopicConfigs } from '../../backup/restore/topic-configs.ts'
import { findBrokerDefaults } from '../../model/contents.ts'
import type { Survey } from '../../model/survey.ts'
import { findTopicOverrides, indexTopicPlans, type RestoreContext, restoresMetadata } from './context.ts'
import { selectTopicsWithoutRecords } from './topics-without-records.ts'
import { listUnacceptedConfigs } from './unknown-configs.ts'

/** The plan lacks the topics without records, and those that kdr has left to their clients. */
export const listOmittedSettings = (
  restore: RestoreContext,
  now: Survey,
  metadata: BackupMetadata,
): readonly NotRestoredItem[] => {
  const { options, plan } = restore
  const requested = restoresMetadata(restore)
    ? [
        ...selectTopicsToRestore(metadata.topics, options, plan.value().reporterTopics).topics,
        ...selectTopicsWithoutRecords(metadata, options),
      ]
    : []
  const unplanned = requested.filter(({ name }) => !indexTopicPlans(plan.value()).has(name))
  const defaults = findBrokerDefaults(now.contents)
  const dropped = unplanned.flatMap(({ name, source }) => {
    const live = now.contents.known ? now.contents.value.topics.get(name) : undefined
    const { replicationFactor } = live ?? source
    return buildFinalTopicConfigs(
      name,
      source.configs ?? {},
      replicationFactor,
      defaults,
      findTopicOverrides(now, name),
    ).notRestored
  })
  return [...listUnacceptedConfigs(restore, now, unplanned), ...dropped]
}
