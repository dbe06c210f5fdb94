// Makes a restore skip schema ids if it takes the topic of the Schema Registry back in time. Before it deletes
// anything, the restore notes the highest id that it can find. It skips ids as soon as the topic has its final
// settings, which a registry needs in order to start.

import { getBackupSchemasTopic, listExportedRecords, readStoredRecords } from '../../backup/read/saved-schemas.ts'
import { listStoredPartitions } from '../../backup/read/stored-partitions.ts'
import { countPlaceholders, type TopicRestorePlan } from '../../backup/restore/plan.ts'
import { NOTE_SCHEMA_IDS_TASK_ID } from '../../backup/restore/task-ids.ts'
import { decide, type Task } from '../../engine/task.ts'
import { getRegistryView } from '../../judgement/schema-registry.ts'
import { hasLoadModeConfigs } from '../../model/contents.ts'
import { findTopicId } from '../../model/facts.ts'
import { RESERVED_IDS, uniteSchemaIds } from '../../model/schemas/given-ids.ts'
import type { SchemaIdsInUse } from '../../model/schemas/merge.ts'
import { hasRegistryRecords, SchemasTopicState } from '../../model/schemas/records.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { PROJECTED_SOURCE } from '../../survey/projection.ts'
import { readSchemaRecords } from '../../survey/read-schemas.ts'
import { hours, seconds } from '../../units.ts'
import { SKIP_SCHEMA_IDS_TASK_ID, skipSchemaIds } from '../registry/skip-ids.ts'
import {
  findTopicOverrides,
  indexTopicPlans,
  isFullyLoaded,
  openChosenChain,
  type RestoreContext,
  readChosenMetadata,
  restoresData,
  toTaskId,
} from './context.ts'

const SCHEMA_IDS_TIMEOUT_MS = hours(1)

/** Whether the topic is the very one that was backed up, and the restore has nothing to load into it. */
const isOriginal = async (restore: RestoreContext, world: ReadWorld, plan: TopicRestorePlan, id: string | null) => {
  const { target, was } = plan
  if (was !== 'there' || id === null) return false
  const now = await world.survey(['partitions', 'contents'], ({ contents }) => [contents])
  const overrides = findTopicOverrides(now, target)
  return (
    findTopicId(now, target) === id &&
    overrides !== null &&
    !hasLoadModeConfigs(overrides) &&
    restore.plan.value().partitions.every((each) => each.target !== target || isFullyLoaded(now, each))
  )
}

/** Returns null if the restore does not take the registry's topic back. A copy under another name is not that topic. */
const findIdsInUse = async (restore: RestoreContext, world: ReadWorld): Promise<SchemaIdsInUse | null> => {
  if (!restoresData(restore) || restore.options.ignoresSchemas) return null
  const signal = world.clock.deadline(SCHEMA_IDS_TIMEOUT_MS)
  const metadata = await readChosenMetadata(restore, world, signal)
  const now = await world.survey([])
  const plans = indexTopicPlans(restore.plan.value())
  const usedTopic = getRegistryView(now)?.topic
  const plan = plans.get(usedTopic ?? '') ?? plans.get(getBackupSchemasTopic(metadata))
  if (plan === undefined) return null
  const { topic: source, target: topic, was } = plan
  const sourceId = metadata.topics.find(({ name }) => name === source)?.id ?? null
  if (await isOriginal(restore, world, plan, sourceId)) return null

  const { archives } = await openChosenChain(restore, world, signal)
  const saved = await readStoredRecords(listStoredPartitions(archives, [source]), signal)
  if (topic !== usedTopic && metadata.schemas == null && !hasRegistryRecords(saved)) return null

  const isReplaced = (was === 'replace' || was === 'written') && now.contents.by !== PROJECTED_SOURCE
  const replaced = isReplaced ? await readSchemaRecords(world, topic, signal) : []
  const { highestId, contexts } = uniteSchemaIds(
    [saved, listExportedRecords(metadata), replaced].map((records) => new SchemasTopicState(records).toGivenIds()),
  )
  // A topic that ends with the placeholder of an earlier restore has given out no id since. That skip is enough.
  const isSkipped = restore.plan.value().partitions.some((each) => each.target === topic && countPlaceholders(each) > 0)
  const skippedFrom = isSkipped
    ? new SchemasTopicState(await readSchemaRecords(world, topic, signal)).findHighestId() - RESERVED_IDS
    : 0
  return { topic, highestId: Math.max(highestId, skippedFrom), contexts }
}

export interface SchemaIdSkip {
  /** The task that notes the highest id. It must come before the restore deletes a topic. */
  readonly note: Task
  /** Builds the task that skips ids, if this stage has the registry's topic. */
  readonly skip: (stage: RestoreContext) => Task
}

export const planSchemaIdSkip = (restore: RestoreContext): SchemaIdSkip => {
  const noted = decide<{ readonly ids: SchemaIdsInUse | null }>({
    id: NOTE_SCHEMA_IDS_TASK_ID,
    title: 'Note the highest schema id',
    why: 'The restore takes the id counter of a Schema Registry back. New schemas must get higher ids than before.',
    budget: { expected: seconds(1), deadline: SCHEMA_IDS_TIMEOUT_MS },
    resolve: async (world) => ({ target: { ids: await findIdsInUse(restore, world) } }),
    isRoutine: () => true,
    summary: ({ ids }) => (ids === null ? 'no topic of a Schema Registry goes back in time' : `${ids.highestId}`),
  })
  return {
    note: noted.step,
    skip: (stage) =>
      skipSchemaIds(toTaskId(stage, SKIP_SCHEMA_IDS_TASK_ID), () => {
        const { ids } = noted.value()
        return ids !== null && indexTopicPlans(stage.plan.value()).has(ids.topic) ? ids : null
      }),
  }
}
