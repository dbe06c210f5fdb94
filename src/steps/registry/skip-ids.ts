// The task that keeps a Schema Registry from giving out an id twice after its topic has gone back in time. A registry
// counts on from the highest id in its topic, while surviving clients, copies and exports still use later ids.
import { perform, type Task } from '../../engine/task.ts'
import { kdr } from '../../model/advice.ts'
import { RESERVED_IDS_SUBJECT } from '../../model/schema-registry.ts'
import { type EarlierSchemaIds, NO_EARLIER_IDS } from '../../model/schemas/given-ids.ts'
import { planIdSkip, type SchemaIdsInUse } from '../../model/schemas/merge.ts'
import { SchemasTopicState } from '../../model/schemas/records.ts'
import { readSchemaRecords } from '../../survey/read-schemas.ts'
import { minutes, seconds } from '../../units.ts'
import { appendToCompactedTopic } from '../compacted-topic.ts'
import { createIdJump } from './id-jump.ts'

export const SKIP_SCHEMA_IDS_TASK_ID = 'skip-schema-ids'

/**
 * Builds the task. `getIdsInUse` returns null if the run has not taken the registry's topic back. It must read a
 * journalled decision, by which a resume recognises the placeholder that the run has already written.
 */
export const skipSchemaIds = (id: string, getIdsInUse: () => SchemaIdsInUse | null): Task => {
  const jump = createIdJump()
  return perform<SchemaIdsInUse, number>({
    id,
    title: 'Skip the ids of lost schemas',
    brief: true,
    why: 'Clients cache schemas by id. If a new schema got the id of a lost one, records would decode wrongly.',
    // The task writes only a subject of kdr's own, and completes a change that the operator has approved.
    effect: 'probe',
    guards: [],
    budget: { expected: seconds(2), deadline: minutes(10) },
    resolve: async () => {
      const target = getIdsInUse()
      return target === null ? { nothing: 'the topic of the Schema Registry has not gone back in time' } : { target }
    },
    preview: ({ topic }) => ({
      sentence: `write the subject ${RESERVED_IDS_SUBJECT} into ${topic}`,
      outcome: 'new schemas do not get the ids of lost ones',
    }),
    act: async (world, inUse, signal) => {
      const live = await readSchemaRecords(world, inUse.topic, signal)
      const plan = (earlier: EarlierSchemaIds) => {
        const contexts = [...earlier.contexts, ...('contexts' in inUse ? inUse.contexts : [])]
        return planIdSkip(live, inUse.highestId, { ...earlier, contexts })
      }
      const plain = plan(NO_EARLIER_IDS)
      // A placeholder that is already there stays the only one.
      const { records, nextId } =
        plain.records.length === 0 ? plain : (await jump.planAboveEarlier(world, plan, signal)).planned
      await jump.reserve(world, new SchemasTopicState([...live, ...records]).toGivenIds(), signal)
      if (records.length > 0) await appendToCompactedTopic(world, inUse.topic, records, signal)
      return nextId
    },
    summary: (nextId) => jump.describe(`new schemas get ids from ${nextId} on`),
    warning: jump.warning,
    followUps: () => [
      ...jump.followUps(),
      {
        text: 'producers may still cache the ids of lost schemas. If you have an export with newer schemas, restore it',
        command: kdr('recover', 'schema-registry', '--schemas', 'FILE'),
      },
    ],
  })
}
