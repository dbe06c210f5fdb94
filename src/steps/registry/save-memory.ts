// Saves the schemas of a Schema Registry that has outlived its topic. Its instances keep serving them from memory, and
// those that are newer than the backup exist nowhere else. A rebuild or a restore exports them into the run's folder
// before it stops anything, and appends them to the registry's topic with those of the backup.

import { parseSchemaManifest, serializeSchemaManifest } from '../../backup/format/schema-manifest.ts'
import { compact, isPlainObject, joinTruncated } from '../../collections.ts'
import { type Decision, decide, type TaskResolution } from '../../engine/task.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import {
  findProvenDependencyProblem,
  getRegistryView,
  listMemoryOnlySchemas,
  listSchemasNotIn,
  mayInstanceRun,
  nameInstances,
} from '../../judgement/schema-registry.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { isKnownTrue, isUnknownBecause, listKnownValues, valueForDisplay } from '../../model/known.ts'
import { describeSchemaVersion, type RegistryView, type SchemaKey, toVersionKey } from '../../model/schema-registry.ts'
import { planSchemaMerge } from '../../model/schemas/merge.ts'
import {
  listManifestRecords,
  parseSchemaRecord,
  replaySchemaRecords,
  type SchemaRecord,
  toSchemaKey,
} from '../../model/schemas/records.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { exportSchemas } from '../../survey/export-schemas.ts'
import { ALL_SCHEMAS_TIMEOUT_MS } from '../../survey/schema-registry.ts'
import { hours, plural, seconds } from '../../units.ts'
import type { SavedSchemasLoader } from './replay.ts'

const SAVE_MEMORY_TASK_ID = 'save-registry-memory'

export interface RegistryMemory {
  /** The instances that have outlived their topic, each by its node or else its URL. They must read the new one. */
  readonly survivors: readonly string[]
  /** The instances that may run, and whose schemas kdr could not read. */
  readonly unread: readonly string[]
  /** The schemas that the backup lacks. */
  readonly newer: readonly SchemaKey[]
  /** The path of the export, or null if no schema is newer than the backup. */
  readonly exportPath: string | null
}

const NO_MEMORY: RegistryMemory = { survivors: [], unread: [], newer: [], exportPath: null }

export const describeNewerSchemas = (names: readonly string[]): string =>
  `${plural(names.length, 'schema')} (${joinTruncated(names, 3)})`

/** Returns what the last run of this incident has found. It may since have stopped the registry, or filled its topic. */
const findEarlierMemory = ({ incident }: ReadWorld): RegistryMemory | undefined =>
  incident
    .listBaselines([SAVE_MEMORY_TASK_ID])
    .map(({ baseline }) => baseline)
    .findLast((each): each is RegistryMemory => isPlainObject(each) && 'survivors' in each && 'exportPath' in each)

/** Whether the registry's topic is gone, cannot be read with the rest of the cluster, or lacks schemas in memory. */
const mayHaveLostTopic = (now: Survey, view: RegistryView): boolean =>
  view.stored.known ? listMemoryOnlySchemas(view).length > 0 : findProvenDependencyProblem(now) !== null

/** Exports the schemas into the run's folder, and returns the path. Throws unless the export has all of `newer`. */
const exportMemory = async (world: ReadWorld, now: Survey, view: RegistryView, newer: readonly SchemaKey[]) => {
  const signal = world.clock.deadline(ALL_SCHEMAS_TIMEOUT_MS)
  const manifest = await exportSchemas(world, view, valueForDisplay(now.clusterId, null), signal, view.stored.known)
  const lacking = listSchemasNotIn(newer, manifest.versions.map(toSchemaKey))
  if (lacking.length > 0)
    throw new Error(`the export lacks ${describeNewerSchemas(lacking.map(describeSchemaVersion))}`)
  const content = async function* () {
    yield Buffer.from(serializeSchemaManifest(manifest))
  }
  return `${world.folder}/${await world.saveFile('schemas.json', content())}`
}

const resolveMemory = async (
  world: ReadWorld,
  loadBackup: SavedSchemasLoader,
  stopsRegistry: boolean,
): Promise<TaskResolution<RegistryMemory>> => {
  const inherited = { ...(findEarlierMemory(world) ?? NO_MEMORY), unread: [] }
  const before = await world.survey(['members', 'registry'], ({ registry }) => [registry])
  if (stopsRegistry && !hasFacts(before, 'registry')) return explainUnread(before, 'registry')
  const first = getRegistryView(before)
  if (first === null || first.standalone || !first.instances.some(mayInstanceRun)) return { target: inherited }
  const backup = await loadBackup(world, world.clock.deadline(hours(1)))
  if (backup === null) return { target: inherited }

  const now = await world.survey(['members', 'brokers', 'partitions', 'registry', 'schemas'])
  const view = getRegistryView(now) ?? first
  // A dry run has one survey for all tasks, which has not asked for the schemas.
  if (isUnknownBecause(view.stored, 'not-asked') || !mayHaveLostTopic(now, view)) return { target: inherited }
  const running = view.instances.filter(mayInstanceRun)
  const unread = running.filter(({ held }) => !held.known)
  const found = {
    ...inherited,
    survivors: nameInstances(running.filter(({ held }) => held.known)),
    unread: nameInstances(unread),
  }
  // The schemas of an instance that answers can still be saved, so kdr does not stop it without them.
  const refuse = (why: string) => ({
    unknown: `the Schema Registry may have the last copy of some schemas in its memory, and kdr could not save them: ${why}`,
    hint: 'repair that, and try again. To give up the schemas that are newer than the backup, stop the registry first',
  })
  for (const { reads, held } of unread) if (stopsRegistry && isKnownTrue(reads) && !held.known) return refuse(held.why)

  const inMemory = listKnownValues(running.map(({ held }) => held)).flat()
  const newer = listSchemasNotIn(inMemory, replaySchemaRecords(backup.records, view.flavour).versions.map(toSchemaKey))
  if (newer.length === 0) return { target: found }
  return exportMemory(world, now, view, newer).then(
    (exportPath) => ({ target: { ...found, newer, exportPath } }),
    (error) => (stopsRegistry ? refuse(errorMessage(error)) : { target: { ...found, unread: nameInstances(running) } }),
  )
}

/** Says what is at risk because kdr has not read an instance's memory. */
export const listMemoryRisks = ({ unread }: RegistryMemory): readonly string[] =>
  unread.length === 0
    ? []
    : [
        `kdr could not save the memory of ${joinTruncated(unread)}: a stop erases any schema that is newer than the backup`,
      ]

const describeMemory = (memory: RegistryMemory): string =>
  compact([
    memory.exportPath !== null &&
      `the Schema Registry has ${describeNewerSchemas(memory.newer.map(describeSchemaVersion))} that the backup lacks; kdr keeps a copy in ${memory.exportPath}`,
    ...listMemoryRisks(memory),
  ]).join('; ') || 'no running Schema Registry has a schema that the backup lacks'

/**
 * Builds the task. `loadBackup` returns null if the run has nothing to do with the schemas, and `stopsRegistry` says
 * whether a later task stops the registry.
 */
export const saveRegistryMemory = (
  loadBackup: SavedSchemasLoader,
  stopsRegistry = () => false,
): Decision<RegistryMemory> =>
  decide<RegistryMemory>({
    id: SAVE_MEMORY_TASK_ID,
    title: 'Save the schemas in the memory of the Schema Registry',
    brief: true,
    why: 'A registry that has outlived its topic may have the last copy of the newest schemas. A restart erases them.',
    aspects: ['members', 'registry', 'schemas'],
    budget: { expected: seconds(2), deadline: hours(1) },
    resolve: (world) => resolveMemory(world, loadBackup, stopsRegistry()),
    isRoutine: ({ exportPath, unread }) => exportPath === null && unread.length === 0,
    warning: ({ unread }) => unread.length > 0 && 'followed-up',
    preview: () => 'save any schema that a running registry has, and the backup lacks, in the folder of the run',
    summary: describeMemory,
  })

/**
 * Returns the records of the backup, followed by those of the saved schemas. If an id has two meanings, the backup's
 * wins, because the restored records use it. A run that was resumed on another machine has no export, and adds nothing.
 * In both cases, `reportRegistryState` names the schemas that are left out.
 */
export const addSavedMemory = async (
  world: ReadWorld,
  records: readonly SchemaRecord[],
  memory: RegistryMemory | null,
  signal: AbortSignal,
): Promise<readonly SchemaRecord[]> => {
  const { exportPath, newer } = memory ?? NO_MEMORY
  if (exportPath === null) return records
  const manifest = await world.files
    .read(exportPath)
    .then((text) => parseSchemaManifest(text, exportPath))
    .catch(unlessAborted(signal, () => null))
  if (manifest === null) return records
  const wanted = new Set(newer.map(toVersionKey))
  const additions = listManifestRecords(manifest).filter((record) => {
    const parsed = parseSchemaRecord(record)
    return parsed.type === 'SCHEMA'
      ? wanted.has(toVersionKey(parsed))
      : newer.some((each) => each.subject === parsed.subject)
  })
  return [...records, ...planSchemaMerge(records, additions, { isCurrent: true }).records]
}
