// The first tasks of a Schema Registry recovery:
// 1. `identifyRegistryFailure` decides which instances are affected, and which schemas must exist at the end.
// 2. `captureRegistryEvidence` saves the logs, and the schemas that the instances have in memory.
// 3. `checkSchemaLoss` finds out whether schemas are lost, and how to restore them: by appending records to the
//    registry's topic ("replay"), or through the REST API ("import").
//
// A "manifest" here is an export of the schemas, which may include the raw records of the registry's topic. An
// instance's `held` schemas are those in its memory.

import { parseSchemaManifest } from '../../backup/format/schema-manifest.ts'
import { compact, omitUndefined, unique } from '../../collections.ts'
import {
  type ChoicePart,
  choose,
  type Decision,
  decide,
  type Receipt,
  type RunbookPart,
  type TaskResolution,
  UndecidedError,
} from '../../engine/task.ts'
import { joinTruncated, joinTruncatedBy } from '../../judgement/findings.ts'
import { listLostUses } from '../../judgement/schema-ids.ts'
import {
  applySoftDeletes,
  describeDifferingLists,
  describeRepeatedIds,
  diagnoseRegistry,
  findSignOfTopicLoss,
  getRegistryView,
  isLeftInImportMode,
  listAnsweringUrls,
  listLostSchemas,
  listUnexpectedSchemas,
  listUnsavedSchemas,
  needsNewSchemasTopic,
  subtractSchemas,
} from '../../judgement/schema-registry.ts'
import type { StoreComparer, StoreEvidence } from '../../judgement/store-evidence.ts'
import { advise, adviseDoctor, formatKdrCommand, joinAdvice, kdr, kdrNext, type Message } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { listKnownValues, mapKnown, valueOrSafeChoice } from '../../model/known.ts'
import {
  describeSchemaVersion,
  GLOBAL_SUBJECT,
  getSubjectContext,
  hasRepeatedId,
  type RegistryFlavour,
  type RegistryView,
  type SchemaKey,
  type SchemaManifest,
  toSchemaIdentity,
} from '../../model/schema-registry.ts'
import { findHighestId, listManifestRecords, SchemasTopicState, toSchemaKey } from '../../model/schemas/records.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { shortfall } from '../../model/verdict.ts'
import type { WriteTest } from '../../model/write-test.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { projectRegistry } from '../../survey/projection.ts'
import { mayUseTopic, readSchemaRecords } from '../../survey/read-schemas.ts'
import { sampleSchemaUse } from '../../survey/schema-use.ts'
import { hours, plural, seconds } from '../../units.ts'
import { buildEvidenceTask, type SavedEvidence } from '../outage/evidence.ts'
import { decideIncident, type IncidentDecision } from '../polling.ts'
import { compareBackupSchemas, describeBackupComparison } from './compare-backup.ts'
import { findRestartObstacle, refuseLeaderObstacle, resolveRecoverableRegistry } from './recoverable.ts'

/** A manifest file that the operator has named. A resumed run checks by the digest that the file has not changed. */
export interface SchemaManifestFile {
  readonly path: string
  /** Lower-case hexadecimal SHA-256 of the file. */
  readonly sha256: string
}

interface RegistryIncident {
  /** The nodes that run the registry's instances. */
  readonly members: readonly string[]
  readonly because: Message
  /** Schemas that must be there at the end: those of the manifest, or those that kdr found. */
  readonly expected: readonly SchemaKey[]
  /** The schemas that the manifest has, and that kdr can therefore restore. */
  readonly safe: readonly SchemaKey[]
  /** The schemas of the manifest that the topic lacks, and that this run restores. */
  readonly lost: readonly SchemaKey[]
  /** Whether the manifest has the raw records of the registry's topic. */
  readonly raw: boolean
  /** The uids of the instances whose topic was or will be created again. They may not notice that. */
  readonly stale: readonly string[]
  /** If the manifest has no raw records: the parts that its export could not read. */
  readonly incomplete: readonly string[]
  /** The global mode before the run. It is null if unknown, or if it was IMPORT, as after an interrupted import. */
  readonly mode: string | null
  /** The node through which the first test write has failed, or null. */
  readonly unwritable: string | null
  /** What the backup says about the topic, and the signs that a hung node has schemas which the topic has lost. */
  readonly hung: readonly { readonly member: string; readonly backup: string; readonly signOfLoss: string | null }[]
}

export interface RegistryDecision extends IncidentDecision<RegistryIncident> {
  readonly manifest: SchemaManifestFile | null
}

export const NO_SCHEMA_MANIFEST = 'no manifest was given: there is nothing to restore from'

/**
 * Reads the manifest again, and returns a refusal if it has changed since the run began. Throws an error with the code
 * `file-unreadable` or `bad-manifest` if it cannot be read or parsed.
 */
export const loadSchemaManifest = async (
  world: ReadWorld,
  { path, sha256 }: SchemaManifestFile,
): Promise<SchemaManifest | { readonly blocked: string }> => {
  const text = await world.files.read(path)
  const digest = await world.files.digest(text)
  return digest === sha256 ? parseSchemaManifest(text, path) : { blocked: `${path} has changed since this run began` }
}

/** Reads the manifest for the action of a task that has already checked it. Throws if it has changed. */
export const reloadSchemaManifest = async (world: ReadWorld, file: SchemaManifestFile): Promise<SchemaManifest> => {
  const manifest = await loadSchemaManifest(world, file)
  if ('blocked' in manifest) throw new Error(manifest.blocked)
  return manifest
}

/**
 * Returns the name of the registry's topic, and the manifest's records. Without a manifest the list is empty; a replay
 * is still useful then, because it raises the id counter above the ids in use. Throws `UndecidedError` if the topic is
 * not known yet.
 */
export const loadManifestRecords = async (
  world: ReadWorld,
  { manifest }: RegistryDecision,
  loss: Decision<SchemaLoss>,
) => {
  const topic = loss.value().topic ?? getRegistryView(await world.survey())?.topic
  if (topic === undefined) throw new UndecidedError('the check of the registry')
  const saved = manifest && (await reloadSchemaManifest(world, manifest))
  // While no instance runs, only the export can show that the registry is Karapace.
  const flavour = hasRepeatedId(saved?.versions.map(toSchemaKey) ?? []) ? 'karapace' : loss.value().flavour
  return {
    topic,
    records: saved === null ? [] : listManifestRecords(saved),
    flavour,
    highestLostId: loss.value().highestLostId,
  }
}

/** Returns the survey as it will be when the topic has the manifest's schemas, and the instances have read them. */
export const withSchemasRestored = (now: Survey, { value }: RegistryDecision): Survey =>
  projectRegistry(now, (view) => ({
    ...view,
    stored: mapKnown(view.stored, (stored) => ({ ...stored, keys: value().safe })),
    instances: view.instances.map((each) => ({ ...each, held: mapKnown(each.held, () => value().safe) })),
  }))

const formatSubjectCommands = (now: Survey | null): readonly string[] =>
  ((now === null ? null : getRegistryView(now))?.instances ?? []).map(
    ({ url }) => `curl ${shellQuote(`${url}/subjects`)}`,
  )

const uniteSchemaKeys = (lists: readonly (readonly SchemaKey[])[]): readonly SchemaKey[] => [
  ...new Map(lists.flat().map((key): [string, SchemaKey] => [toSchemaIdentity(key), key])).values(),
]

const listSchemasInMemory = ({ instances }: RegistryView) => listKnownValues(instances.map(({ held }) => held))

/** Returns every schema that the registry's topic (`stored`) or the memory of an instance was seen to have. */
const listExistingSchemas = (view: RegistryView): readonly SchemaKey[] =>
  uniteSchemaKeys([...listKnownValues([view.stored]).map(({ keys }) => keys), ...listSchemasInMemory(view)])

/** Returns the schemas of the topic, or those of the instances if the topic was not read. */
const listCurrentSchemas = (view: RegistryView): readonly SchemaKey[] =>
  view.stored.known ? view.stored.value.keys : listExistingSchemas(view)

/** Returns the expected schemas that the topic lacks. Only if kdr has not read it, the instances stand in for it. */
const listMissingSchemas = (view: RegistryView, expected: readonly SchemaKey[]): readonly SchemaKey[] =>
  view.stored.known
    ? subtractSchemas(expected, view.stored.value.keys)
    : uniteSchemaKeys(listSchemasInMemory(view).map((held) => subtractSchemas(expected, held)))

const findOriginalMode = ({ instances }: RegistryView): string | null =>
  instances.flatMap(({ mode }) => (mode.known && mode.value !== 'IMPORT' ? [mode.value] : []))[0] ?? null

const describeSchemas = (keys: readonly SchemaKey[]): string => joinTruncatedBy(keys, describeSchemaVersion, 3)

/**
 * Looks for schema ids in records that the registry lacks. Returns a sentence that names their topics, or null if there
 * are none. `unreserved` is about those ids that the registry would give to new schemas.
 */
const findLostIds = async (world: ReadWorld, { topic, stored }: RegistryView) => {
  // `isDenied` means that kdr may not read the registry's topic.
  if (!stored.known || stored.value.isDenied) return { any: null, unreserved: null }
  const signal = world.clock.deadline(hours(1))
  const { uses } = await sampleSchemaUse(world, stored.value.keys, null, signal)
  // The empty string names the default context.
  const highestId = new SchemasTopicState(await readSchemaRecords(world, topic, signal)).findHighestId('')
  const describeAbove = (limit: number) => {
    const topics = unique(listLostUses(uses, stored.value.keys).flatMap((use) => (use.id > limit ? [use.topic] : [])))
    return topics.length === 0 ? null : `records of ${joinTruncated(topics)} have ids that ${topic} has lost`
  }
  return { any: describeAbove(0), unreserved: describeAbove(highestId) }
}

/** Lists the versions of the backup that the registry is known to lack. */
const listLackedVersions = (lost: StoreEvidence['lostSchemas'] | undefined): readonly SchemaKey[] =>
  lost?.known === true && lost.value !== null ? lost.value.versions : []

/**
 * Returns the highest id of the backup that the registry would give to a new schema once it starts, or 0. The store is
 * read only if no instance answers. Otherwise a start adds no risk, and need not wait for the store.
 */
const findUnreservedBackupId = async (world: ReadWorld, now: Survey, topic: string, compare?: StoreComparer) => {
  if (compare === undefined || listAnsweringUrls(now).length > 0) return 0
  const lacked = listLackedVersions((await compare(now))?.lostSchemas)
  if (lacked.length === 0) return 0
  const state = new SchemasTopicState(await readSchemaRecords(world, topic, world.clock.deadline(hours(1))))
  const contexts = unique(lacked.map(({ subject }) => getSubjectContext(subject)))
  return contexts.some((each) => findHighestId(lacked, each) > state.findHighestId(each)) ? findHighestId(lacked) : 0
}

interface RegistryCriteria {
  readonly schemas: SchemaManifestFile | null
  /** Whether the run continues if the registry already works again. It then only verifies it. */
  readonly ifNeeded?: boolean
  readonly compare?: StoreComparer | undefined
  /** The result of the write test that comes before this decision. A dry run has none. */
  readonly writeTest: Receipt<WriteTest>
}

/** Judges, before a restore fills the topic again, what the restart of each hung instance may lose. */
const assessHungInstances = async (
  world: ReadWorld,
  { now, view, restorable }: { now: Survey; view: RegistryView; restorable: readonly SchemaKey[] },
  { schemas, compare }: RegistryCriteria,
): Promise<RegistryIncident['hung']> => {
  const nodes = compact(view.instances.map(({ hangs, member }) => hangs === true && member))
  if (nodes.length === 0) return []
  const lost = (await compare?.(now))?.lostSchemas
  const backup = compare && describeBackupComparison(lost)
  const [lostSinceSaved] = compact([
    // The topic has a record of each deletion on purpose, so such a schema is no sign of a loss.
    listLostSchemas(view, listLackedVersions(lost)).length > 0 && backup?.text,
    listLostSchemas(view, restorable).length > 0 && `${view.topic} has lost schemas of the export`,
  ])
  const sign = lostSinceSaved ?? (await findLostIds(world, view)).unreserved
  return nodes.map((member) => ({
    member,
    backup: backup?.text ?? (schemas === null ? 'there is none' : 'the export takes its place'),
    signOfLoss: findSignOfTopicLoss(now, member) ?? sign,
  }))
}

/** Builds the refusal for a registry whose instances need nothing. `lostIds` names the records that do not decode. */
const refuseWorkingRegistry = async (
  now: Survey,
  { because, lostIds }: { readonly because: Message; readonly lostIds: string | null },
  { schemas, compare }: RegistryCriteria,
): Promise<TaskResolution<never>> => {
  const written = now.writeTest?.registry?.result === 'passed'
  const state = advise`the schema registry ${written ? 'works' : 'answers, but writes were not tested'}: ${because}`
  const refuse = (text: Message) => ({
    blocked: joinAdvice(compact([lostIds, text, describeDifferingLists(now)]), '; '),
    nothingToRecover: true as const,
  })
  if (schemas !== null)
    return refuse(advise`${state}, and it has every schema of the manifest; there is nothing to recover`)

  const backup = compare && (await compareBackupSchemas(now, compare))
  if (backup?.repair)
    return {
      blocked: `${backup.text}; kdr restores them only if you ask for it`,
      hint: formatKdrCommand(backup.repair),
    }
  if (backup !== undefined) return refuse(advise`${state}; ${backup.text}`)
  return {
    ...refuse(advise`${state}; without a manifest, kdr finds nothing to recover`),
    hint: 'to check for lost schemas, run this again with --backup latest, or with --schemas and an export',
  }
}

const resolveRegistryIncident = async (
  world: ReadWorld,
  now: Survey,
  criteria: RegistryCriteria,
): Promise<TaskResolution<RegistryIncident>> => {
  const {
    schemas: file,
    ifNeeded,
    writeTest: { value: writeTest },
  } = criteria
  const found = resolveRecoverableRegistry(now, world.diagnose(now))
  if (!('target' in found)) return found
  // The run keeps the list of the instances' nodes.
  if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
  const view = found.target
  const tested = { ...now, ...omitUndefined({ writeTest }) }
  // Lost schemas can be restored without a leader.
  const obstacle = findRestartObstacle(now, writeTest) ?? (file === null ? refuseLeaderObstacle(tested) : null)
  if (obstacle !== null) return obstacle
  const manifest = file === null ? null : await loadSchemaManifest(world, file)
  if (manifest !== null && 'blocked' in manifest) return manifest

  const manifestKeys = manifest?.versions.map(toSchemaKey) ?? []
  const restorable = view.stored.known ? applySoftDeletes(manifestKeys, view.stored.value.keys) : manifestKeys
  const onlyInMemory = listUnsavedSchemas(view, listExistingSchemas(view), restorable)
  if (onlyInMemory.length > 0)
    return {
      blocked:
        `${onlyInMemory.length} schemas exist only in the memory of an instance, not in ${view.topic}: ` +
        `${describeSchemas(onlyInMemory)}; a restart would lose them`,
      hint: advise`${kdrNext('schemas', 'export', 'FILE')}, then run this again with --schemas FILE`,
    }

  // `finding.holds` is true if the registry fails, false if it works, and null if kdr cannot tell.
  const finding = diagnoseRegistry(tested)
  const missing = listMissingSchemas(view, restorable)
  const isImporting = manifest !== null && isLeftInImportMode(view)
  const { any: lostIds = null, unreserved = null } =
    finding.holds === false && missing.length === 0 ? await findLostIds(world, view) : {}
  const works = finding.holds === false && missing.length === 0 && !isImporting && unreserved === null

  if (works && !ifNeeded) return refuseWorkingRegistry(tested, { because: finding.because, lostIds }, criteria)
  if (finding.holds === null && missing.length === 0)
    return {
      unknown: advise`kdr cannot tell whether the registry fails: ${finding.because}`,
      hint: finding.advice ?? adviseDoctor(),
    }

  const otherProblem =
    missing.length > 0
      ? `${plural(missing.length, 'schema of the manifest is', 'schemas of the manifest are')} missing (${describeSchemas(missing)})`
      : (unreserved ?? 'the registry was left in mode IMPORT')

  return {
    target: {
      members: view.instances.flatMap(({ member }) => member ?? []),
      because: finding.holds === true || works ? finding.because : otherProblem,
      expected: manifest === null ? listCurrentSchemas(view) : restorable,
      safe: restorable,
      lost: view.stored.known && !needsNewSchemasTopic(now) ? missing : restorable,
      raw: manifest?.raw != null,
      stale: view.instances
        .filter(({ held }) => needsNewSchemasTopic(now) || (held.known && listLostSchemas(view, held.value).length > 0))
        .flatMap(({ member }) => compact(listKnownValues(compact([findNodeByName(now, member ?? '')?.uid])))),
      incomplete: manifest?.raw === null ? manifest.missing : [],
      mode: findOriginalMode(view),
      unwritable: writeTest?.registry?.node ?? null,
      hung: await assessHungInstances(world, { now, view, restorable }, criteria),
    },
  }
}

export const identifyRegistryFailure = (criteria: RegistryCriteria): RegistryDecision => {
  const decision: IncidentDecision<RegistryIncident> = decideIncident<RegistryIncident>({
    id: 'check-registry',
    title: 'Check the Schema Registry',
    brief: true,
    why: 'A registry answers reads from memory even when its leader or its topic is lost. kdr checks each part.',
    budget: { expected: seconds(5) },
    migrate: (journalled) => ({
      stale: [],
      incomplete: [],
      unwritable: null,
      hung: [],
      lost: journalled['safe'],
      ...journalled,
    }),
    shortfalls: (_, { incomplete }) =>
      incomplete.map((what) => shortfall('backup-gap', `the export is incomplete: ${what}`)),
    judge: (now, world) => resolveRegistryIncident(world, now, criteria),
    preview: ({ members, because }, commands) => ({
      sentence: advise`the registry of ${members.join(', ')}: ${because}`,
      commands: [
        commands.list(),
        ...formatSubjectCommands(decision.before()),
        commands.kafka('kafka-consumer-groups', ['--describe', '--group', 'schema-registry']),
      ],
    }),
    summary: ({ because, expected }) =>
      expected.length === 0
        ? because
        : advise`${because}; ${plural(expected.length, 'schema')} must be there at the end`,
  })
  return { ...decision, manifest: criteria.schemas }
}

// The next task saves evidence before kdr touches the registry: logs, the survey, and the schemas that each instance
// has in memory, which a restart would erase.

export const captureRegistryEvidence = ({ value }: RegistryDecision): Decision<SavedEvidence> =>
  buildEvidenceTask({
    id: 'capture-registry',
    why: 'A restart overwrites the logs and the schemas that each instance has in memory. kdr saves both first.',
    budget: { expected: seconds(5) },
    sentence: 'save logs and schemas in the folder of the run',
    listNodes: () => value().members,
  })

// The rest of this file finds out whether schemas are lost, and how to restore them. A schema is lost if it is
// expected, but `_schemas` does not have it. Schemas that could not be read do not count as lost.

export interface SchemaLoss {
  /** How to restore: `replay` appends records to the topic (replay.ts), and `import` uses the REST API (import.ts). */
  readonly how: 'none' | 'replay' | 'import'
  /** The registry's topic. It is null in the journals of older versions. */
  readonly topic: string | null
  readonly flavour: RegistryFlavour
  readonly lost: number
  /** The highest id that only the configured backup has, and that a replay must skip. It is 0 if there is none. */
  readonly highestLostId: number
  readonly because: string
}

const resolveSchemaLoss = async (
  world: ReadWorld,
  { value }: RegistryDecision,
  compare: StoreComparer | undefined,
): Promise<TaskResolution<SchemaLoss>> => {
  const { safe: restorable, expected, raw: hasRawRecords, stale: staleInstances } = value()
  const now = await world.survey()
  const view = getRegistryView(now)
  if (view === null) return { unknown: 'the registry could not be read' }
  const { flavour = 'confluent' } = view
  if (needsNewSchemasTopic(now))
    return {
      target: {
        how: 'replay',
        topic: view.topic,
        flavour,
        lost: expected.length,
        highestLostId: 0,
        because: `${view.topic} must be created again`,
      },
    }
  if (!view.stored.known) return { unknown: `the schemas in ${view.topic} could not be read: ${view.stored.why}` }

  const { keys, modes, isDenied } = view.stored.value
  const missing = subtractSchemas(expected, keys)
  const toLoss = (how: SchemaLoss['how'], because: string, highestLostId = 0) => ({
    target: { how, topic: view.topic, flavour, lost: missing.length, highestLostId, because },
  })
  const nothingMissing = `${view.topic} has all ${expected.length} expected schemas`
  const isImporting = modes[GLOBAL_SUBJECT] === 'IMPORT' || isLeftInImportMode(view)
  const mayAppend = !isDenied && (await mayUseTopic(world, view.topic))

  if (missing.length === 0) {
    if (restorable.length > 0 && isImporting)
      return toLoss('import', `${nothingMissing}, but the registry was left in mode IMPORT`)
    const unreserved = mayAppend ? (await findLostIds(world, view)).unreserved : null
    const lostId = mayAppend ? await findUnreservedBackupId(world, now, view.topic, compare) : 0
    if (unreserved !== null || lostId > 0)
      return toLoss('replay', unreserved ?? `the backup has schema ids that ${view.topic} has lost`, lostId)
    const repeatedIds = describeRepeatedIds(view)
    if (repeatedIds !== null && mayAppend) return toLoss('replay', repeatedIds)
    if (expected.length > 0) return toLoss('none', nothingMissing)
    return toLoss(
      'none',
      compare !== undefined
        ? `${view.topic} has no schemas; kdr compares with the backup later`
        : 'not checked: kdr has no earlier list of schemas',
    )
  }

  const loss = `${view.topic} has lost ${missing.length} of ${expected.length} schemas: ${describeSchemas(missing)}`
  if (restorable.length === 0)
    return {
      blocked: `${loss}; without a manifest kdr cannot restore them`,
      hint: advise`if an instance still has them in its memory, run ${kdr('schemas', 'export', 'FILE')},
          then run this again with --schemas FILE`,
    }

  // An import needs an empty registry, or one that has only what an interrupted import has put there. It also needs
  // Confluent's registry, not Karapace.
  const isEmpty = keys.length === 0 || (isImporting && listUnexpectedSchemas(restorable, keys).length === 0)
  // A replay works with every registry.
  const canImport = isEmpty && valueOrSafeChoice(view.identities, []).some(({ isKarapace }) => !isKarapace)

  // If kdr may write the topic, it imports only when the manifest has no raw records, and no instance has schemas only
  // in its memory.
  if (mayAppend) return toLoss(!hasRawRecords && canImport && staleInstances.length === 0 ? 'import' : 'replay', loss)
  // An import is the only way left. If the registry is Karapace after all, it rejects the mode before any schema is sent.
  if (isEmpty && !valueOrSafeChoice(view.identities, []).some(({ isKarapace }) => isKarapace))
    return toLoss('import', loss)

  return {
    blocked: `${loss}. kdr may not write the topic, and only an empty registry of Confluent accepts an import`,
    hint: `give kdr a login that may read and write ${view.topic}`,
  }
}

export const checkSchemaLoss = (incident: RegistryDecision, compare: StoreComparer | undefined): Decision<SchemaLoss> =>
  decide<SchemaLoss>({
    id: 'prove-loss',
    title: 'Check whether schemas are lost',
    why: 'kdr restores only schemas that are proven to be lost. Otherwise one id could mean two schemas.',
    aspects: ['members', 'registry', 'schemas'],
    budget: { expected: seconds(3) },
    migrate: (journalled) => ({ topic: null, flavour: 'confluent', highestLostId: 0, ...journalled }),
    resolve: (world) => resolveSchemaLoss(world, incident, compare),
    summary: ({ because }) => because,
  })

export const chooseSchemaRestore = (
  loss: Decision<SchemaLoss>,
  parts: Readonly<Record<SchemaLoss['how'], readonly RunbookPart[]>>,
): ChoicePart =>
  choose({
    id: 'restore',
    title: 'Bring back every instance and lost schemas',
    isDecidedEarly: true,
    pick: () => {
      const found = loss.valueOrNull()
      return found === null
        ? { unknown: 'kdr has not decided yet whether schemas are lost' }
        : { branch: found.how, because: found.because, routine: true }
    },
    branches: [
      { id: 'none', when: 'no schema is lost (a restart is enough)', parts: parts.none },
      {
        id: 'replay',
        when: 'schemas are lost, and kdr may write the topic of the registry',
        parts: parts.replay,
      },
      {
        id: 'import',
        when: 'the registry is empty, and the manifest has no records or kdr may not write the topic',
        parts: parts.import,
      },
    ],
  })
