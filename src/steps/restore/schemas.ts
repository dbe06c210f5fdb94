// Restores the schemas of a Schema Registry as part of a restore. If a registry already uses its topic, kdr does not
// replace that topic like the others, but appends the records that it lacks.

import type { BackupMetadata } from '../../backup/format/manifest.ts'
import { getBackupSchemasTopic, listExportedRecords, readStoredRecords } from '../../backup/read/saved-schemas.ts'
import { listStoredPartitions } from '../../backup/read/stored-partitions.ts'
import { createTopicMatcher } from '../../backup/restore/select-topics.ts'
import type { Decision, Task } from '../../engine/task.ts'
import { getRegistryView, listAnsweringUrls } from '../../judgement/schema-registry.ts'
import { kdr } from '../../model/advice.ts'
import { joinSchemaRecords } from '../../model/schemas/merge.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { PROJECTED_SOURCE } from '../../survey/projection.ts'
import { checkRestoredSchemas } from '../registry/check-records.ts'
import { replaySchemas, type SavedSchemasLoader } from '../registry/replay.ts'
import { addSavedMemory, type RegistryMemory } from '../registry/save-memory.ts'
import { openChosenChain, type RestoreContext, readChosenMetadata, restoresData } from './context.ts'

/**
 * Whether this restore brings the schemas back. It does not if the topics get new names, because no registry would read
 * the renamed topic.
 */
export const restoresSchemas = ({ options }: Pick<RestoreContext, 'options'>, metadata: BackupMetadata): boolean => {
  const topic = getBackupSchemasTopic(metadata)
  return (
    !options.topicPrefix && createTopicMatcher(options)(topic) && metadata.topics.some(({ name }) => name === topic)
  )
}

export const bringsSchemasBack = async (restore: RestoreContext, world: ReadWorld): Promise<boolean> =>
  restoresData(restore) && restoresSchemas(restore, await readChosenMetadata(restore, world))

/** Refuses to replace a topic that a running registry uses. Returns null if no registry uses it now. */
export const refuseRegistryTopic = (now: Survey, topic: string, backup: string) =>
  getRegistryView(now)?.topic === topic && listAnsweringUrls(now).length > 0
    ? {
        blocked: `a running Schema Registry uses ${topic}: if kdr replaced the topic, one id could mean two schemas`,
        hint: kdr('recover', 'schema-registry', '--backup', backup),
      }
    : null

/** Returns the function that reads the schemas of the backup. That returns null if the restore leaves them out. */
export const loadBackupSchemas =
  (restore: RestoreContext): SavedSchemasLoader =>
  async (world, signal) => {
    const metadata = await readChosenMetadata(restore, world, signal)
    if (!restoresData(restore) || !restoresSchemas(restore, metadata)) return null
    const topic = getBackupSchemasTopic(metadata)
    const { archives } = await openChosenChain(restore, world, signal)
    const backupRecords = await readStoredRecords(listStoredPartitions(archives, [topic]), signal)
    return { topic, records: joinSchemaRecords(backupRecords, listExportedRecords(metadata)) }
  }

/**
 * Returns the tasks that add the missing schemas of the backup, and those that kdr has saved from `memory`. They
 * must come after the verification of the loaded topics, because they may append to the registry's topic, whose end
 * offset would then differ from the plan.
 */
export const restoreSchemas = (
  restore: RestoreContext,
  memory: Decision<RegistryMemory>,
  loadBackup = loadBackupSchemas(restore),
): readonly Task[] => {
  const load: SavedSchemasLoader = async (world, signal) => {
    const backup = await loadBackup(world, signal)
    if (backup === null) return null
    const { topic, records } = backup
    const isLoaded = restore.plan.value().topics.some(({ target }) => target === topic)

    // A dry run has not really loaded the registry's topic, so there is nothing to compare the schemas with.
    if (isLoaded && (await world.survey([])).contents.by === PROJECTED_SOURCE) return null
    const flavour = getRegistryView(await world.survey([]))?.flavour
    return { topic, flavour, records: await addSavedMemory(world, records, memory.valueOrNull(), signal) }
  }
  return replaySchemas({
    id: 'restore-schemas',
    title: 'Give the Schema Registry the schemas that it lacks',
    optional: true,
    // Overwriting a schema must be accepted by name. In a complete loss, `--accept-loss all` only accepts the loss of
    // records written since the backup.
    needsNamedLoss: true,
    load,
  }).steps
}

/**
 * Builds the task that checks whether the schemas of the restored records exist. It is skipped if `isProbed` returns
 * true, which means that another task tests the running registry, including this.
 */
export const checkSchemasOfRestore = (restore: RestoreContext, isProbed = () => false): Task =>
  checkRestoredSchemas(
    async (world, signal) => {
      const metadata = await readChosenMetadata(restore, world, signal)
      const [records, registry] = [listExportedRecords(metadata), getRegistryView(await world.survey([]))]
      const hasSchemas = records.length > 0 || registry !== null || restoresSchemas(restore, metadata)
      return hasSchemas && restoresData(restore) && !isProbed()
        ? { topic: registry?.topic ?? getBackupSchemasTopic(metadata), records }
        : null
    },
    (topic) => {
      // If the registry's own topic was restored, that affects the records of every topic, and null checks them all.
      const restored = restore.plan.value().topics.map(({ target }) => target)
      return restored.includes(topic) ? null : restored
    },
  )
