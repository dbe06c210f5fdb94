// The first steps of a Schema Registry recovery. kdr decides once what it is about: the instances, the schemas that
// must be there at the end, and the manifest that they come from. Then it saves evidence and checks for lost schemas.
import { parseSchemaManifest } from '../../backup/format/schema-manifest.ts'
import { DOCTOR_HINT } from '../../engine/approval.ts'
import {
  type ChoicePart,
  choose,
  type Decision,
  decide,
  type RunbookPart,
  type StepResolution,
} from '../../engine/step.ts'
import { joinTruncated, joinTruncatedBy } from '../../judgement/findings.ts'
import {
  applySoftDeletes,
  diagnoseRegistry,
  getRegistryView,
  listUnexpectedSchemas,
  OTHER_REGISTRY_ADVICE,
  subtractSchemas,
} from '../../judgement/schema-registry.ts'
import { shellQuote } from '../../model/escaping.ts'
import { isKnownAs, isKnownFalse, known, listKnownValues, valueOr } from '../../model/known.ts'
import {
  describeSchemaVersion,
  GLOBAL_SUBJECT,
  type RegistryView,
  type SchemaKey,
  type SchemaManifest,
  toSchemaIdentity,
  toSchemaKey,
} from '../../model/schema-registry.ts'
import { isKafkaFailing, nameVerdict, type Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { projectRegistry } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'
import { buildEvidenceStep, type SavedEvidence } from '../brokers/evidence.ts'
import { decideIncident, type IncidentDecision } from '../polling.ts'

/** A manifest that the operator named. A resumed run compares the digest. */
export interface SchemaManifestFile {
  readonly path: string
  /** Lower-case hexadecimal SHA-256 of the file. */
  readonly sha256: string
}

interface RegistryIncident {
  readonly members: readonly string[]
  readonly because: string
  /** Schemas that must be there at the end: those of the manifest, or those that kdr found. */
  readonly expected: readonly SchemaKey[]
  /** The same schemas, as far as a manifest has them. */
  readonly safe: readonly SchemaKey[]
  readonly raw: boolean
  /** Versions that were soft-deleted after the manifest was written. */
  readonly deletedSince: readonly string[]
  /** The global mode before the run; null: not known, or IMPORT, which an interrupted import leaves. */
  readonly mode: string | null
}

export interface RegistryDecision extends IncidentDecision<RegistryIncident> {
  readonly manifest: SchemaManifestFile | null
}

export const NO_SCHEMA_MANIFEST = 'no manifest was given: there is nothing to restore from'

/** Reads the manifest again and refuses it if it has changed. Throws `file-unreadable`, `bad-manifest`. */
export const loadSchemaManifest = async (
  world: ReadWorld,
  { path, sha256 }: SchemaManifestFile,
): Promise<SchemaManifest | { readonly blocked: string }> => {
  const text = await world.files.read(path)
  const digest = await world.files.digest(text)
  return digest === sha256 ? parseSchemaManifest(text, path) : { blocked: `${path} has changed since this run began` }
}

/** For an act, whose step has checked the manifest already. */
export const reloadSchemaManifest = async (world: ReadWorld, file: SchemaManifestFile): Promise<SchemaManifest> => {
  const manifest = await loadSchemaManifest(world, file)
  if ('blocked' in manifest) throw new Error(manifest.blocked)
  return manifest
}

/** The survey as it will be when the topic has the schemas of the manifest. */
export const withSchemasRestored = (now: Survey, { value }: RegistryDecision): Survey =>
  projectRegistry(now, (view) =>
    view.stored.known ? { ...view, stored: known({ ...view.stored.value, keys: value().safe }, 'projected') } : view,
  )

const formatSubjectCommands = (now: Survey | null): readonly string[] =>
  ((now === null ? null : getRegistryView(now))?.instances ?? []).map(
    ({ url }) => `curl ${shellQuote(`${url}/subjects`)}`,
  )

const uniteSchemaKeys = (lists: readonly (readonly SchemaKey[])[]): readonly SchemaKey[] => [
  ...new Map(lists.flat().map((key): [string, SchemaKey] => [toSchemaIdentity(key), key])).values(),
]

const listHeldSchemas = ({ instances }: RegistryView) => listKnownValues(instances.map(({ held }) => held))

const listExistingSchemas = (view: RegistryView): readonly SchemaKey[] =>
  uniteSchemaKeys([valueOr(view.stored, null)?.keys ?? [], ...listHeldSchemas(view)])

/** Schemas of the manifest that the topic or an instance lacks, as far as they could be read. */
const listMissingSchemas = (view: RegistryView, expected: readonly SchemaKey[]): readonly SchemaKey[] => {
  const stored = view.stored.known ? subtractSchemas(expected, view.stored.value.keys) : []
  return uniteSchemaKeys([stored, ...listHeldSchemas(view).map((held) => subtractSchemas(expected, held))])
}

const findOriginalMode = ({ instances }: RegistryView): string | null =>
  instances.flatMap(({ mode }) => (mode.known && mode.value !== 'IMPORT' ? [mode.value] : []))[0] ?? null

/** An import of an unfinished run left the registry in mode IMPORT: no client can register a schema. */
const isLeftInImportMode = (view: RegistryView): boolean => view.instances.some(({ mode }) => isKnownAs(mode, 'IMPORT'))

const describeSchemas = (keys: readonly SchemaKey[]): string => joinTruncatedBy(keys, describeSchemaVersion, 3)

const resolveRegistryIncident = async (
  world: ReadWorld,
  now: Survey,
  file: SchemaManifestFile | null,
): Promise<StepResolution<RegistryIncident>> => {
  const diagnosis = world.diagnose(now)
  if (isKafkaFailing(diagnosis))
    return {
      blocked: `recover Kafka first (${nameVerdict(diagnosis.verdict, now)}): ${diagnosis.because}`,
      hint: 'kdr diagnose',
    }
  if (!now.registry.known)
    return { unknown: `the schema registry could not be read: ${now.registry.why}`, hint: 'kdr doctor' }
  const view = getRegistryView(now)
  if (view === null)
    return {
      blocked: 'no schema registry found, neither on the platform nor in the configuration',
      hint: 'set schemaRegistry.urls of the cluster',
    }
  if (view.standalone === true)
    return { blocked: 'kdr can recover only the Schema Registry of Confluent', hint: OTHER_REGISTRY_ADVICE }
  const manifest = file === null ? null : await loadSchemaManifest(world, file)
  if (manifest !== null && 'blocked' in manifest) return manifest
  const manifestKeys = manifest?.versions.map(toSchemaKey) ?? []
  const safe = view.stored.known ? applySoftDeletes(manifestKeys, view.stored.value.keys) : manifestKeys
  const onlyInMemory = view.stored.known
    ? subtractSchemas(listExistingSchemas(view), [...view.stored.value.keys, ...safe])
    : []
  if (onlyInMemory.length > 0)
    return {
      blocked:
        `${onlyInMemory.length} schemas exist only in the memory of an instance, not in ${view.topic}: ` +
        `${describeSchemas(onlyInMemory)}; a restart would lose them`,
      hint: 'kdr schemas export <file>, then run this again with --schemas <file>',
    }
  const row = diagnoseRegistry(now)
  const missing = listMissingSchemas(view, safe)
  const importing = manifest !== null && isLeftInImportMode(view)
  if (row.holds === false && missing.length === 0 && !importing) {
    if (manifest !== null)
      return {
        blocked:
          `the schema registry works: ${row.because}, and it has every schema of the manifest; ` +
          'there is nothing to recover',
        nothingToRecover: true,
      }
    return {
      blocked: `the schema registry works: ${row.because}; without a manifest, kdr finds nothing to recover`,
      nothingToRecover: true,
      hint: 'to check for lost schemas, run this again with --schemas <file>, a manifest that kdr schemas export wrote',
    }
  }
  if (row.holds === null && missing.length === 0)
    return { unknown: `kdr cannot tell whether the registry fails: ${row.because}`, hint: DOCTOR_HINT }
  const lost =
    missing.length > 0
      ? `${missing.length} schemas of the manifest are missing (${describeSchemas(missing)})`
      : 'the registry was left in mode IMPORT'
  return {
    target: {
      members: view.instances.flatMap(({ member }) => member ?? []),
      because: row.holds === true ? row.because : lost,
      expected: manifest === null ? listExistingSchemas(view) : safe,
      safe,
      raw: manifest?.raw != null,
      deletedSince: subtractSchemas(safe, manifestKeys).map(describeSchemaVersion),
      mode: findOriginalMode(view),
    },
  }
}

export const identifyRegistryFailure = ({
  schemas,
}: {
  readonly schemas: SchemaManifestFile | null
}): RegistryDecision => {
  const decision: IncidentDecision<RegistryIncident> = decideIncident<RegistryIncident>({
    id: 'check-registry',
    title: 'Check the Schema Registry',
    why: 'A registry answers reads from memory even when its leader or its topic is lost. kdr checks each part.',
    budget: { expected: seconds(5), deadline: minutes(3) },
    judge: (now, world) => resolveRegistryIncident(world, now, schemas),
    preview: ({ members, because }, commands) => ({
      sentence: `the registry of ${members.join(', ')}: ${because}`,
      commands: [
        commands.list(),
        ...formatSubjectCommands(decision.before()),
        commands.kafka('kafka-consumer-groups', ['--describe', '--group', 'schema-registry']),
      ],
    }),
    summary: ({ because, expected }) =>
      expected.length === 0 ? because : `${because}; ${expected.length} schemas must be there at the end`,
  })
  return { ...decision, manifest: schemas }
}

// Saves evidence before kdr touches a registry: logs, the survey, and the schemas that each instance has in memory,
// which a restart deletes.

export const captureRegistryEvidence = ({ value }: RegistryDecision): Decision<SavedEvidence> =>
  buildEvidenceStep({
    id: 'capture-registry',
    why: 'A restart overwrites the logs and the schemas that each instance has in memory. kdr saves both first.',
    budget: { expected: seconds(5), deadline: minutes(2) },
    sentence: 'save logs and schemas in the folder of the run',
    listNodes: () => value().members,
  })

// Finds out whether schemas are lost, and how to restore them. A schema is lost if the manifest has it, but neither
// `_schemas` nor any instance does. Schemas that could not be read do not count as lost.

export interface SchemaLoss {
  readonly how: 'none' | 'replay' | 'import'
  readonly lost: number
  readonly because: string
}

const describeImportAlternative = (canStopInstances: boolean): string => {
  const alternative = canStopInstances
    ? 'use a manifest that also has the records of the topic, which kdr can write again'
    : 'compare the registry with the manifest by hand'
  return `the registry refuses mode IMPORT (42205), and kdr never forces it: ${alternative}`
}

const resolveSchemaLoss = (now: Survey, { value }: RegistryDecision): StepResolution<SchemaLoss> => {
  const { safe, expected, raw, deletedSince } = value()
  const view = getRegistryView(now)
  if (view === null) return { unknown: 'the registry could not be read' }
  if (!view.stored.known) return { unknown: `the schemas in ${view.topic} could not be read: ${view.stored.why}` }
  const missing = subtractSchemas(expected, view.stored.value.keys)
  if (missing.length === 0 && safe.length > 0 && isLeftInImportMode(view))
    return {
      target: {
        how: 'import',
        lost: 0,
        because: `${view.topic} has all ${expected.length} schemas, but the registry was left in mode IMPORT`,
      },
    }
  if (missing.length === 0) {
    const because =
      expected.length === 0
        ? 'not checked: kdr has no earlier list of schemas'
        : `${view.topic} has all ${expected.length} expected schemas`
    return { target: { how: 'none', lost: 0, because } }
  }
  const names = describeSchemas(missing)
  const absent = `${missing.length} schemas are not in ${view.topic}: ${names}`
  if (safe.length === 0)
    return {
      blocked: `${absent}; without a manifest kdr cannot restore them`,
      hint:
        'if an instance still has them in its memory, run kdr schemas export <file>, ' +
        'then run this again with --schemas <file>',
    }
  // An instance that does not answer has no schemas that could still be saved.
  const unreadable = view.instances.find(({ held, reads }) => !held.known && !isKnownFalse(reads))
  if (unreadable !== undefined && !unreadable.held.known)
    return { unknown: `the schemas of ${unreadable.url} could not be read: ${unreadable.held.why}` }
  const held = listHeldSchemas(view)
  const alive = missing.filter((key) => held.some((keys) => subtractSchemas([key], keys).length === 0))
  const foreign = listUnexpectedSchemas(safe, view.stored.value.keys)
  if (foreign.length > 0)
    return {
      blocked:
        `${missing.length} schemas are lost (${names}), but the registry is not empty: ` +
        `it has ${foreign.length} schemas that are not in the manifest (${describeSchemas(foreign)})`,
      hint:
        'a registry that is not empty refuses mode IMPORT (42205), and kdr never forces it: ' +
        'compare the registry with the manifest by hand',
    }
  // A platform that restarts pods at once keeps the registries running, so kdr cannot write the topic while they are
  // stopped.
  const stoppable =
    now.members.known &&
    now.members.value.every(({ roles, revives }) => !roles.includes('schema-registry') || revives !== 'always')
  const how = raw && stoppable ? 'replay' : 'import'
  if (how === 'replay' && deletedSince.length > 0)
    return {
      blocked:
        `${missing.length} schemas are lost (${names}), and the manifest is older than the soft deletion of ` +
        `${joinTruncated(deletedSince, 3)}: its records would undo that deletion`,
      hint: 'use a manifest from after the deletion, or restore the lost schemas by hand',
    }
  const { keys, modes } = view.stored.value
  // An interrupted import has left the registry in the right mode already.
  if (how === 'import' && keys.length > 0 && modes[GLOBAL_SUBJECT] !== 'IMPORT' && !isLeftInImportMode(view))
    return {
      blocked:
        `${missing.length} schemas are lost (${names}), but ${keys.length} are still there, ` +
        'and only an empty registry accepts an import',
      hint: describeImportAlternative(stoppable),
    }
  const where =
    alive.length === 0 ? 'from every instance and' : `(an instance still has ${alive.length} of them in its memory)`
  return {
    target: {
      how,
      lost: missing.length,
      because: `${missing.length} of ${safe.length} schemas are lost ${where} from ${view.topic}: ${names}`,
    },
  }
}

export const checkSchemaLoss = (incident: RegistryDecision): Decision<SchemaLoss> =>
  decide<SchemaLoss>({
    id: 'prove-loss',
    title: 'Check whether schemas are lost',
    why: 'kdr restores only schemas that are proven to be lost. Otherwise one id could mean two schemas.',
    aspects: ['members', 'registry', 'schemas'],
    budget: { expected: seconds(3), deadline: minutes(3) },
    resolve: async (world) => resolveSchemaLoss(await world.survey(), incident),
    summary: ({ because }) => because,
  })

export const chooseSchemaRestore = (
  loss: Decision<SchemaLoss>,
  parts: Readonly<Record<SchemaLoss['how'], readonly RunbookPart[]>>,
): ChoicePart =>
  choose({
    id: 'restore',
    title: 'Bring back every instance and lost schemas',
    pick: () => {
      const found = loss.valueOrNull()
      return found === null
        ? { unknown: 'kdr has not decided yet whether schemas are lost' }
        : { branch: found.how, because: found.because }
    },
    branches: [
      { id: 'none', when: 'no schema is lost (a restart is enough)', parts: parts.none },
      {
        id: 'replay',
        when: 'the manifest has the records of the topic, and the registries can be stopped',
        parts: parts.replay,
      },
      {
        id: 'import',
        when: 'the manifest has schemas only, or the platform restarts every stopped registry',
        parts: parts.import,
      },
    ],
  })
