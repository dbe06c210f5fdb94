// Restores schemas through the Schema Registry's REST API, from a "manifest", which is an export of the schemas. kdr
// does this if the manifest lacks the raw records of the registry's topic, or if kdr may not write to that topic. The
// registry must be empty. The tasks:
// 1. Switch the registry to mode IMPORT.
// 2. Register every version with its old id, referenced schemas first. Then apply deletions and settings.
// 3. Leave mode IMPORT, because clients cannot register schemas in it.
//
// In a survey, `stored` has the contents of the registry's topic. The `safe` schemas of an incident are those of the
// manifest.
import { sortSchemasForImport } from '../../backup/format/schema-manifest.ts'
import { unique } from '../../collections.ts'
import { nothingUnless } from '../../engine/task/facts.ts'
import { act, type Decision, type RunbookPart, type Task, type WriteTask } from '../../engine/task.ts'
import { noUnexpectedSchemasGuard, registryDependencyGuard } from '../../judgement/guards/registry.ts'
import { listLostUses } from '../../judgement/schema-ids.ts'
import { getRegistryView, listAnsweringUrls, subtractSchemas } from '../../judgement/schema-registry.ts'
import { findUnread } from '../../judgement/unread-facts.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { known } from '../../model/known.ts'
import {
  GLOBAL_SUBJECT,
  getSubjectContext,
  isIdPlaceholder,
  type SchemaKey,
  type SchemaManifest,
  type SettingsBySubject,
} from '../../model/schema-registry.ts'
import { computeJumpTarget, type EarlierSchemaIds } from '../../model/schemas/given-ids.ts'
import { buildIdPlaceholder } from '../../model/schemas/merge.ts'
import {
  findHighestId,
  listManifestRecords,
  listUnimportableTypes,
  SchemasTopicState,
} from '../../model/schemas/records.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { projectRegistry } from '../../survey/projection.ts'
import { readSchemaRecords } from '../../survey/read-schemas.ts'
import { sampleSchemaUse } from '../../survey/schema-use.ts'
import { minutes, seconds } from '../../units.ts'
import {
  loadSchemaManifest,
  NO_SCHEMA_MANIFEST,
  type RegistryDecision,
  reloadSchemaManifest,
  type SchemaLoss,
  withSchemasRestored,
} from './assess.ts'
import { createIdJump, type IdJump } from './id-jump.ts'
import { RESERVES_IDS } from './past-jumps.ts'

/** Lists the mode of each instance, with null for one that kdr could not read. */
const listInstanceModes = (now: Survey): readonly (string | null)[] =>
  (getRegistryView(now)?.instances ?? []).map(({ mode }) => (mode.known ? mode.value : null))

const withMode = (now: Survey, mode: string): Survey =>
  projectRegistry(now, (view) => ({
    ...view,
    instances: view.instances.map((instance) => ({ ...instance, mode: known(mode, 'projected') })),
  }))

/**
 * Sets the mode of a context, or with null that of the registry. Only an empty one enters mode IMPORT, so this first
 * soft-deletes kdr's placeholders there. The import then writes higher ones.
 */
const setRegistryMode = async (
  { registry, change }: WriteWorld,
  url: string,
  context: string | null,
  mode: string,
  signal: AbortSignal,
): Promise<void> => {
  const subjects = mode === 'IMPORT' ? await registry.subjects(url, { deleted: false }, signal) : []
  for (const subject of subjects) {
    if (!isIdPlaceholder({ subject }) || (context !== null && getSubjectContext(subject) !== context)) continue
    for (const version of await registry.versions(url, subject, { deleted: false }, signal))
      await change.registry.deleteVersion(url, subject, version, signal)
  }
  await change.registry.setMode(url, context, mode, signal)
}

type RegistryModeTarget = { readonly url: string; readonly mode: string }

type RegistryModeTaskSpec = Pick<WriteTask<RegistryModeTarget>, 'id' | 'title' | 'why' | 'guards' | 'resolve'> & {
  readonly change: string
}

const buildModeTask = ({ change, ...spec }: RegistryModeTaskSpec): Task =>
  act<RegistryModeTarget>({
    ...spec,
    effect: 'change',
    aspects: ['members', 'registry', 'schemas'],
    budget: { expected: seconds(2) },
    preview: ({ url, mode }) => ({
      sentence: `set the mode of the registry to ${mode}`,
      changes: [change],
      commands: [
        `curl -X PUT -H 'Content-Type: application/vnd.schemaregistry.v1+json' --data '{"mode":"${mode}"}' ${url}/mode`,
      ],
    }),
    act: (world, { url, mode }, signal) => setRegistryMode(world, url, null, mode, signal),
    expect: (now, { mode }) => withMode(now, mode),
    done: (now, { mode }) => {
      const modes = listInstanceModes(now)
      if (modes.length === 0 || modes.includes(null))
        return { state: 'unknown', detail: 'the mode of the registry could not be read' }
      return modes.every((each) => each === mode)
        ? { state: 'done', detail: `the mode is ${mode}` }
        : { state: 'not-started', detail: `the mode is ${modes.join(', ')}` }
    },
  })

const NO_INSTANCE_ANSWERS = { unknown: 'no instance of the registry answers' }

const enterImportMode = (incident: RegistryDecision): Task =>
  buildModeTask({
    id: 'enter-import',
    title: 'Switch the registry to mode IMPORT',
    why:
      'The registry accepts versions with their old ids only in this mode, ' +
      'and enters the mode only while it is empty. kdr never forces it.',
    change: 'clients cannot register schemas until the import is finished',
    guards: [registryDependencyGuard(), noUnexpectedSchemasGuard(() => incident.value().safe)],
    resolve: async (world) => {
      if (incident.manifest === null) return { nothing: NO_SCHEMA_MANIFEST }
      const now = await world.survey()
      const [url] = listAnsweringUrls(now)
      if (url === undefined) return NO_INSTANCE_ANSWERS
      return listInstanceModes(now).every((mode) => mode === 'IMPORT')
        ? { nothing: 'the mode is already IMPORT' }
        : { target: { url, mode: 'IMPORT' } }
    },
  })

const READWRITE = 'READWRITE'

/** Returns the mode to set at the end: that of the manifest, or else the mode from before this run. */
const resolveFinalMode = async (
  world: ReadWorld,
  incident: RegistryDecision,
): Promise<string | { readonly blocked: string }> => {
  const manifest = incident.manifest === null ? null : await loadSchemaManifest(world, incident.manifest)
  if (manifest !== null && 'blocked' in manifest) return manifest
  return omitImportModes(manifest?.modes ?? {})[GLOBAL_SUBJECT] ?? incident.value().mode ?? READWRITE
}

/**
 * Removes IMPORT from a manifest's modes. An export made during an import has that mode, which must not be restored.
 */
const omitImportModes = (modes: SettingsBySubject): SettingsBySubject =>
  Object.fromEntries(Object.entries(modes).filter(([, mode]) => mode !== 'IMPORT'))

/**
 * Builds the task that leaves mode IMPORT. Unlike the other tasks, it does not refuse if the registry has unexpected
 * schemas, because the mode must be left in any case.
 */
export const buildLeaveImportTask = (resolve: RegistryModeTaskSpec['resolve']): Task =>
  buildModeTask({
    id: 'leave-import',
    title: 'Switch the registry back to its former mode',
    why: 'In mode IMPORT clients cannot register schemas. An interrupted import leaves the registry in this mode.',
    change: 'clients can do what they could before, in mode READWRITE also register schemas',
    guards: [registryDependencyGuard()],
    resolve,
  })

export const leaveImportMode = (incident: RegistryDecision, loss: Pick<Decision<SchemaLoss>, 'valueOrNull'>): Task =>
  buildLeaveImportTask(async (world) => {
    const now = await world.survey()
    if (!hasFacts(now, 'registry')) return explainUnread(now, 'registry')
    const modes = listInstanceModes(now)
    const imported = loss.valueOrNull()?.how === 'import'
    const mode = imported ? await resolveFinalMode(world, incident) : (incident.value().mode ?? READWRITE)
    if (typeof mode !== 'string') return mode
    if (!modes.includes('IMPORT') && (!imported || modes.every((each) => each === mode))) {
      // Some registries never tell their mode.
      const unread = findUnread(
        'the mode of the registry',
        now.registry.value?.instances.map((each) => each.mode) ?? [],
      )
      return nothingUnless(unread, `the mode is ${unique(modes).join(', ')}`)
    }

    const [url] = listAnsweringUrls(now)
    return url === undefined ? NO_INSTANCE_ANSWERS : { target: { url, mode } }
  })

const listMissingSettings = (
  desired: SettingsBySubject,
  existing: SettingsBySubject,
): readonly (readonly [string, string])[] =>
  Object.entries(desired).filter(([subject, value]) => existing[subject] !== value)

/** Returns the modes that are not set yet, except the global one, which stays IMPORT until the end. */
const listMissingModes = (desired: SettingsBySubject, existing: SettingsBySubject) =>
  listMissingSettings(desired, existing).filter(([subject]) => subject !== GLOBAL_SUBJECT)

/**
 * Returns the named contexts of these versions. Each has its own mode; the global one covers only the default context.
 */
const listSchemaContexts = (versions: readonly SchemaKey[]): readonly string[] =>
  unique(versions.map(({ subject }) => getSubjectContext(subject)).filter((context) => context !== ''))

/** Returns the modes to set at the end. Every context gets one, so that none stays in mode IMPORT. */
const computeFinalModes = ({ versions, modes }: SchemaManifest): SettingsBySubject => ({
  ...Object.fromEntries(listSchemaContexts(versions).map((context) => [context, READWRITE])),
  ...omitImportModes(modes),
})

/** Raises the id counters of contexts that have no schema to import. */
const skipIdsOfContexts = async (
  world: WriteWorld,
  url: string,
  contexts: readonly string[],
  id: number,
  signal: AbortSignal,
) => {
  for (const context of contexts) {
    await setRegistryMode(world, url, context, 'IMPORT', signal)
    await world.change.registry.importVersion(url, buildIdPlaceholder(context, id), signal)
    await world.change.registry.setMode(url, context, READWRITE, signal)
  }
}

/** Imports what is still missing, so that an interrupted import continues where it stopped. */
const importMissing = async (
  world: WriteWorld,
  url: string,
  manifest: SchemaManifest,
  path: string,
  jump: IdJump,
  signal: AbortSignal,
): Promise<void> => {
  const { registry } = world.change
  const view = getRegistryView(await world.survey())
  if (view === null || !view.stored.known) throw new Error('the schemas of the registry could not be read')

  const { keys, modes, isDenied } = view.stored.value
  const findVersion = (list: readonly SchemaKey[], { subject, version }: SchemaKey) =>
    list.find((key) => key.subject === subject && key.version === version)
  const sortedVersions = sortSchemasForImport(manifest.versions, path)
  const missing = sortedVersions.filter((version) => findVersion(keys, version) === undefined)

  // Switch only the contexts that lack schemas to mode IMPORT. One that has all its schemas refuses that mode (error
  // 42205).
  const contexts = listSchemaContexts(missing)
  for (const context of contexts) await setRegistryMode(world, url, context, 'IMPORT', signal)

  // Records and clients may use ids that the manifest lacks, and new schemas must never get those ids.
  const { uses } = await sampleSchemaUse(world, sortedVersions, null, signal)
  if (missing.length > 0 || listLostUses(uses, sortedVersions).length > 0) {
    // The mode IMPORT has removed the placeholders of earlier jumps, but the topic may still have their records.
    const records = isDenied ? [] : await readSchemaRecords(world, view.topic, signal)
    const highestId = Math.max(
      findHighestId([...uses, ...sortedVersions]),
      new SchemasTopicState(records).findHighestId(),
    )
    const plan = (earlier: EarlierSchemaIds) => ({ nextId: computeJumpTarget(highestId, earlier) + 1 })
    const { planned, earlier } = await jump.planAboveEarlier(world, plan, signal)
    const [id, saved] = [planned.nextId - 1, listSchemaContexts(sortedVersions)]
    await jump.reserve(world, { highestId: id, contexts: saved }, signal)
    await skipIdsOfContexts(
      world,
      url,
      earlier.contexts.filter((context) => !saved.includes(context)),
      id,
      signal,
    )
    // The empty string names the default context.
    for (const context of ['', ...contexts]) await registry.importVersion(url, buildIdPlaceholder(context, id), signal)
  }

  for (const version of missing) await registry.importVersion(url, version, signal)

  // Schemas that refer to others are deleted first, because a referenced schema cannot be deleted.
  for (const version of [...sortedVersions].reverse()) {
    if (version.deleted && findVersion(keys, version)?.deleted !== true)
      await registry.deleteVersion(url, version.subject, version.version, signal)
  }

  const { configs } = new SchemasTopicState(listManifestRecords(manifest))
  for (const subject of unique([...configs.keys(), ...Object.keys(manifest.configs)])) {
    const config = { compatibilityLevel: manifest.configs[subject], ...configs.get(subject) }
    // Skip a read-only subject: an interrupted import has already set its configuration, and then its mode.
    if (!(modes[subject] ?? modes[getSubjectContext(subject)])?.startsWith('READONLY'))
      await registry.setConfig(url, subject || null, config, signal)
  }

  const currentModes = { ...modes, ...Object.fromEntries(contexts.map((context) => [context, 'IMPORT'])) }
  for (const [subject, mode] of listMissingModes(computeFinalModes(manifest), currentModes))
    await registry.setMode(url, subject, mode, signal)
}

interface ImportSchemasTarget {
  readonly url: string
  readonly schemas: number
  readonly configs: SettingsBySubject
  readonly modes: SettingsBySubject
}

const describeUnimportedRecords = (leftOut: readonly string[]): readonly string[] =>
  leftOut.length === 0
    ? []
    : [`NOT IMPORTED: the saved records of type ${leftOut.join(', ')}, such as associations. Create them again by hand`]

const importSchemas = (incident: RegistryDecision): Task => {
  /** The types of saved records that the import does not restore. */
  let leftOut: readonly string[] = []
  const jump = createIdJump()
  return act<ImportSchemasTarget>({
    id: 'import-schemas',
    title: 'Register every version with its old id',
    brief: true,
    why:
      'Records have the ids of their schemas in them. ' +
      'With new ids, clients would decode them with the wrong schema.',
    effect: 'change',
    aspects: ['members', 'partitions', 'registry', 'schemas'],
    budget: { expected: seconds(30), deadline: minutes(15) },
    guards: [registryDependencyGuard(), noUnexpectedSchemasGuard(() => incident.value().safe)],
    resolve: async (world) => {
      if (incident.manifest === null) return { nothing: NO_SCHEMA_MANIFEST }
      const [url] = listAnsweringUrls(await world.survey())
      if (url === undefined) return NO_INSTANCE_ANSWERS

      const manifest = await loadSchemaManifest(world, incident.manifest)
      if ('blocked' in manifest) return manifest
      // The result is not needed. This throws for circular or missing references, before any schema is registered.
      sortSchemasForImport(manifest.versions, incident.manifest.path)
      leftOut = listUnimportableTypes(listManifestRecords(manifest))
      return {
        target: {
          url,
          schemas: manifest.versions.length,
          configs: manifest.configs,
          modes: computeFinalModes(manifest),
          ...RESERVES_IDS,
        },
      }
    },
    preview: ({ schemas, url }) => ({
      sentence:
        `register ${schemas} versions with their ids at ${url} (referenced schemas first, soft-deleted ones too), ` +
        'then set compatibility levels and modes',
      changes: ['every subject, version and id matches the manifest', ...describeUnimportedRecords(leftOut)],
    }),
    act: async (world, { url }, signal) => {
      const file = incident.manifest
      if (file !== null)
        await importMissing(world, url, await reloadSchemaManifest(world, file), file.path, jump, signal)
    },
    followUps: jump.followUps,
    expect: (now) => withSchemasRestored(now, incident),
    done: (now, { configs, modes }) => {
      const view = getRegistryView(now)
      if (view === null || !view.stored.known)
        return { state: 'unknown', detail: 'the schemas of the registry could not be read' }

      const { safe } = incident.value()
      const stored = view.stored.value
      const missingCount = subtractSchemas(safe, stored.keys).length
      // If kdr may not read the registry's topic, it can see only the settings of subjects that have versions, so it
      // checks only those.
      const subjects = new Set([GLOBAL_SUBJECT, ...safe.map(({ subject }) => subject)])
      const unsetCount = [
        ...listMissingSettings(configs, stored.configs),
        ...listMissingModes(modes, stored.modes),
      ].filter(([subject]) => !stored.isDenied || subjects.has(subject)).length
      const measure = { done: safe.length - missingCount, total: safe.length, unit: 'versions' }
      if (missingCount + unsetCount === 0)
        return {
          state: 'done',
          detail: [
            jump.describe(`all ${safe.length} versions are registered, with the settings that the manifest has`),
            ...describeUnimportedRecords(leftOut),
          ].join('; '),
          measure,
          warning: leftOut.length > 0 ? { toDo: 'complete the import by hand' } : jump.warning(),
        }

      return {
        state: 'not-started',
        detail: `${missingCount} of ${safe.length} versions and ${unsetCount} settings are missing`,
        measure,
      }
    },
  })
}

export const importSchemaManifest = (incident: RegistryDecision): readonly RunbookPart[] => [
  enterImportMode(incident),
  importSchemas(incident),
]
