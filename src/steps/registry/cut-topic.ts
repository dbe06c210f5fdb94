// Skips schema ids after a recovery of brokers in which the topic of the Schema Registry has lost its last records, as
// by an unclean election. An instance that starts on that topic would give out their ids again.
import { decide, forEach, type RunbookPart } from '../../engine/task.ts'
import { getRegistryView } from '../../judgement/schema-registry.ts'
import { formatPartition } from '../../model/partitions.ts'
import { DEFAULT_REGISTRY_TOPIC_AND_GROUP } from '../../model/schema-registry.ts'
import type { SchemaIdsInUse } from '../../model/schemas/merge.ts'
import { hasRegistryRecords, SchemasTopicState } from '../../model/schemas/records.ts'
import { mayUseTopic, readSchemaRecords } from '../../survey/read-schemas.ts'
import { minutes, seconds } from '../../units.ts'
import type { LossMeter } from '../checks/loss-meter.ts'
import { SKIP_SCHEMA_IDS_TASK_ID, skipSchemaIds } from './skip-ids.ts'

const CUT_TOPIC_TIMEOUT_MS = minutes(10)

const adviseOnDeniedTopic = (topic: string) => ({
  text: `check the Schema Registry for lost schemas. New ones may get their ids, because kdr may not write to ${topic}`,
  command: null,
})

/** Returns the tasks. They must follow the verification, which measures the loss. */
export const skipSchemaIdsAfterLoss = ({ loss }: { readonly loss: LossMeter }): RunbookPart => {
  const listCutLogs = () => loss.listCutLogs?.() ?? []
  const noted = decide<{ readonly ids: SchemaIdsInUse | null; readonly deniedTopic: string | null }>({
    id: 'note-kept-schema-ids',
    title: 'Note the highest schema id',
    why: 'If the topic of the Schema Registry has lost its last records, new schemas must not get their ids.',
    budget: { expected: seconds(1), deadline: CUT_TOPIC_TIMEOUT_MS },
    resolve: async (world) => {
      const view = getRegistryView(await world.survey([]))
      const topic = view?.topic ?? DEFAULT_REGISTRY_TOPIC_AND_GROUP.topic
      const partition = formatPartition({ topic, partition: 0 })
      if (!listCutLogs().includes(partition)) return { target: { ids: null, deniedTopic: null } }
      if (!(await mayUseTopic(world, topic))) return { target: { ids: null, deniedTopic: topic } }

      const records = await readSchemaRecords(world, topic, world.clock.deadline(CUT_TOPIC_TIMEOUT_MS))
      // Later records do not count: an earlier run of this incident may have written the placeholder already.
      const end = loss.listInterruptedLogs?.().find(({ name }) => name === partition)?.end ?? Infinity
      const highestId = new SchemasTopicState(records.filter(({ offset }) => offset < end)).findHighestId()
      const ids = view !== null || hasRegistryRecords(records) ? { topic, highestId } : null
      return { target: { ids, deniedTopic: null } }
    },
    isRoutine: ({ deniedTopic }) => deniedTopic === null,
    warning: ({ deniedTopic }) => deniedTopic !== null && 'followed-up',
    summary: ({ ids, deniedTopic }) =>
      deniedTopic === null ? `${ids?.highestId ?? 'no id needs to be skipped'}` : `kdr may not write to ${deniedTopic}`,
    followUps: ({ deniedTopic }) => (deniedTopic === null ? [] : [adviseOnDeniedTopic(deniedTopic)]),
  })
  const parts = [noted.step, skipSchemaIds(SKIP_SCHEMA_IDS_TASK_ID, () => noted.value().ids)]

  return forEach({
    id: 'cut-schemas',
    title: 'if a log has lost its end: skip the ids of lost schemas',
    isRare: true,
    sample: () => parts,
    items: () => (listCutLogs().length === 0 ? [] : [{ key: 'schemas', title: 'the schema ids', parts }]),
  })
}
