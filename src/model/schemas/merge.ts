// Computes the records to append to a Schema Registry's topic so that it gets back the saved schemas that it lacks.
// "Live" means what the topic has now, and "saved" means what a backup or an export has. The saved records are appended
// unchanged and in their order, except for old deletions and settings that would harm newer schemas. Merging the same
// records again adds nothing. `planSchemaMerge` proceeds in this order:
//
// 1. Compare the live versions with the saved ones. An id that means different schemas in the two is a clash.
// 2. Choose the saved versions to restore. One that clashes is left out (withheld), unless `savedWins` is set.
// 3. Give new version numbers to live versions that are in the way, and new ids to those that lost a clash.
// 4. Raise the id counter with a placeholder, so that new schemas do not get ids that old records have.
//
// `planIdSkip` does only the last of these, for a topic that has gone back in time.
import { unique } from '../../collections.ts'
import {
  getSubjectContext,
  isIdPlaceholder,
  isOwnSubject,
  qualifyReference,
  RESERVED_IDS_SUBJECT,
  type RegistryFlavour,
  type SchemaReference,
  type SchemaVersion,
  toIdKey,
  toVersionKey,
} from '../schema-registry.ts'
import {
  computeJumpTarget,
  type EarlierSchemaIds,
  type GivenSchemaIds,
  NO_EARLIER_IDS,
  RESERVED_IDS,
  uniteSchemaIds,
} from './given-ids.ts'
import {
  canonicalizeJson,
  digestSchema,
  encodeSchemaRecord,
  encodeSchemaTombstone,
  findHighestId,
  isSameSchemaText,
  parseSchemaRecord,
  type SchemaRecord,
  SchemasTopicState,
} from './records.ts'

/** One id with two meanings. */
export interface SchemaClash {
  readonly saved: SchemaVersion
  readonly live: SchemaVersion
}

/**
 * Builds a version whose only purpose is to raise the id counter. It is not soft-deleted, because a clean-up of such
 * subjects would remove it. Its schema needs 16 MiB of data, so no real record can be decoded with it by mistake.
 */
export const buildIdPlaceholder = (context: string, id: number): SchemaVersion => ({
  subject: `${context}${RESERVED_IDS_SUBJECT}`,
  version: id,
  id,
  deleted: false,
  type: 'AVRO',
  schema: JSON.stringify({ type: 'fixed', name: `KdrReservedId${id}`, size: 2 ** 24 }),
  references: [],
})

const listContexts = (versions: readonly SchemaVersion[]): readonly string[] =>
  unique(['', ...versions.map(({ subject }) => getSubjectContext(subject))])

/** Returns the id of the highest placeholder in a context, or 0. */
const findPlaceholderId = (versions: readonly SchemaVersion[], context: string): number =>
  findHighestId(versions.filter(isIdPlaceholder), context)

/**
 * The registry's topic, and the highest id that the registry is known to have given out. `contexts` are those that the
 * topic may have lost. The journals of an older kdr lack them.
 */
export type SchemaIdsInUse =
  { readonly topic: string; readonly highestId: number } | ({ readonly topic: string } & GivenSchemaIds)

/**
 * Plans the placeholders that raise the id counter of every context far above the ids in use, and above those of
 * earlier runs. They get no tombstone, because compaction would then take the counter back. Planning again on the
 * result adds nothing.
 */
export const planIdSkip = (liveRecords: readonly SchemaRecord[], highestId: number, earlier = NO_EARLIER_IDS) => {
  const state = new SchemasTopicState(liveRecords)
  const { versions } = state.toSchemaSet()
  const existingId = findPlaceholderId(versions, '')
  if (existingId >= highestId + RESERVED_IDS) return { records: [], nextId: existingId + 1 }

  const id = computeJumpTarget(Math.max(highestId, state.findHighestId()), earlier)
  // The default context comes last, so that its placeholder proves the others.
  const contexts = [...uniteSchemaIds([state.toGivenIds(), earlier]).contexts, '']
  return { records: contexts.map((context) => encodeSchemaRecord(buildIdPlaceholder(context, id))), nextId: id + 1 }
}

const isSame = (a: SchemaVersion, b?: SchemaVersion) => a.id === b?.id && isSameSchemaText(a, b)
const indexByVersion = (all: readonly SchemaVersion[]) => new Map(all.map((each) => [toVersionKey(each), each]))
/** Returns the key of the version to which a reference of `parent` points. */
const toReferredKey = (parent: SchemaVersion, { subject, version }: SchemaReference): string =>
  toVersionKey({ subject: qualifyReference(subject, parent.subject), version })

/** Returns `referred`, together with every version that refers to one of them, directly or indirectly. */
const addReferrers = (referred: readonly SchemaVersion[], all: readonly SchemaVersion[]): readonly SchemaVersion[] => {
  const keys = indexByVersion(referred)
  const referrers = all.filter(
    (each) =>
      !keys.has(toVersionKey(each)) && each.references.some((reference) => keys.has(toReferredKey(each, reference))),
  )
  return referrers.length === 0 ? referred : addReferrers([...referred, ...referrers], all)
}

/**
 * Selects the saved records to append: those of the `wanted` versions, and the last one of every setting or unknown key
 * that `live` lacks. The mode IMPORT is left out, because a registry in that mode refuses ordinary registrations.
 */
const selectRecords = (
  saved: readonly SchemaRecord[],
  live: readonly SchemaRecord[],
  wanted: readonly SchemaVersion[],
  liveSubjects: ReadonlySet<string>,
): readonly SchemaRecord[] => {
  const toKeyText = ({ key }: SchemaRecord) => canonicalizeJson(key?.toString('latin1') ?? '')
  const [liveKeys, lastByKey] = [
    new Set(live.map(toKeyText)),
    new Map(saved.map((record) => [toKeyText(record), record])),
  ]
  const [wantedVersions, wantedSubjects] = [indexByVersion(wanted), new Set(wanted.map(({ subject }) => subject))]
  return saved.flatMap((record) => {
    const { type, subject, version, value } = parseSchemaRecord(record)
    if (record.key === null || record.value === null || type === 'CLEAR_SUBJECT' || isOwnSubject({ subject })) return []
    // Replay the deletion of a subject only if the subject has no live versions, because it would delete those too.
    if (type === 'DELETE_SUBJECT') return wantedSubjects.has(subject) && !liveSubjects.has(subject) ? [record] : []
    if (type !== 'SCHEMA') {
      const keyText = toKeyText(record)
      return lastByKey.get(keyText) === record && !liveKeys.has(keyText) && value?.['mode'] !== 'IMPORT' ? [record] : []
    }

    const wantedVersion = wantedVersions.get(toVersionKey({ subject, version }))
    if (wantedVersion === undefined || value?.['id'] !== wantedVersion.id || value['schema'] !== wantedVersion.schema)
      return []
    // The deletion of a subject with live versions is not replayed, so a deleted version must say so in its own record.
    if (!wantedVersion.deleted || !liveSubjects.has(subject)) return [record]
    return [{ key: record.key, value: Buffer.from(JSON.stringify({ ...value, deleted: true })) }]
  })
}

/**
 * Confluent's registry ignores a record whose id has another text, even if only the order of its keys differs. So a
 * saved record gets the text that its id has now.
 */
const withLiveTexts = (records: readonly SchemaRecord[], live: readonly SchemaVersion[]): readonly SchemaRecord[] => {
  const liveById = new Map(live.map((each) => [toIdKey(each), each]))
  return records.map((record) => {
    const { type, subject, value } = parseSchemaRecord(record)
    if (type !== 'SCHEMA' || value === null) return record
    const [owner, schema] = [liveById.get(toIdKey({ subject, id: Number(value['id']) })), String(value['schema'])]
    if (owner === undefined || owner.schema === schema || digestSchema(owner) !== digestSchema({ schema }))
      return record
    return { key: record.key, value: Buffer.from(JSON.stringify({ ...value, schema: owner.schema })) }
  })
}

/**
 * Gives displaced versions the next free numbers of their subjects, and those in `newIds` another id. Each result has
 * the live version (`from`) and its replacement (`to`). A version that only repeats a `restored` one (its twin) is
 * removed, or soft-deleted while records may need its id.
 */
const relocateVersions = (
  displaced: readonly SchemaVersion[],
  restored: readonly SchemaVersion[],
  all: readonly SchemaVersion[],
  newIds: ReadonlyMap<string, number>,
) =>
  [...Map.groupBy(displaced, ({ subject }) => subject)].flatMap(([subject, versions]) => {
    const highestVersion = all.reduce(
      (most, each) => (each.subject === subject ? Math.max(most, each.version) : most),
      0,
    )
    return versions.map((from, index) => {
      const twin = restored.find((each) => each.subject === subject && !each.deleted && isSameSchemaText(each, from))
      const id = newIds.get(toIdKey(from)) ?? from.id
      if (twin !== undefined && (id !== from.id || id === twin.id)) return { from, to: twin, twin }
      return {
        from,
        to: { ...from, id, version: highestVersion + index + 1, deleted: from.deleted || twin !== undefined },
        twin,
      }
    })
  })

/** Encodes moved versions, and updates references to them. Copies precede tombstones, so a crash loses nothing. */
const encodeMoves = (moves: ReturnType<typeof relocateVersions>, staying: readonly SchemaVersion[]) => {
  const newNumbers = new Map(moves.map(({ from, to, twin = to }) => [toVersionKey(from), twin.version]))
  const referrers = staying.filter((each) => each.references.some((to) => newNumbers.has(toReferredKey(each, to))))
  const copies = [...moves.flatMap(({ to, twin }) => (to === twin ? [] : [to])), ...referrers].map((each) => ({
    ...each,
    references: each.references.map((to) => ({
      ...to,
      version: newNumbers.get(toReferredKey(each, to)) ?? to.version,
    })),
  }))
  return [...copies.map(encodeSchemaRecord), ...moves.map(({ from }) => encodeSchemaTombstone(from))]
}

/**
 * Compares the live and the saved versions. `newcomers` are the live versions that were not saved, and `lacking` are
 * the saved versions and soft deletions that the live registry lacks. `obsolete` are kdr's own live versions, such as
 * earlier placeholders, whose ids a saved version needs.
 */
const compareVersions = (live: readonly SchemaVersion[], saved: readonly SchemaVersion[]) => {
  const [liveByVersion, savedByVersion] = [indexByVersion(live), indexByVersion(saved)]
  const savedById = Map.groupBy(saved, toIdKey)
  const newcomers = live.filter((each) => !isOwnSubject(each) && !isSame(each, savedByVersion.get(toVersionKey(each))))
  const clashes = newcomers.flatMap((each): readonly SchemaClash[] =>
    (savedById.get(toIdKey(each)) ?? [])
      .filter((old) => !isSameSchemaText(old, each))
      .map((old) => ({ saved: old, live: each })),
  )
  const lacking = saved.filter((each) => {
    const liveVersion = liveByVersion.get(toVersionKey(each))
    return !isSame(each, liveVersion) || (each.deleted && liveVersion?.deleted === false)
  })
  const obsolete = live.filter((each) => isOwnSubject(each) && savedById.has(toIdKey(each)))
  return { newcomers, clashes, lacking, obsolete }
}

export interface MergeOptions {
  readonly flavour?: RegistryFlavour | undefined
  /** The highest id that records use without a schema. */
  readonly highestLost?: number
  /** Gives a clashing id its saved meaning back. Otherwise such versions and their referrers are `withheld`. */
  readonly savedWins?: boolean
  /** No schema was registered after the saved ones. */
  readonly isCurrent?: boolean
  readonly earlier?: EarlierSchemaIds
}

/** Plans the merge, as the top of this file describes. */
export const planSchemaMerge = (
  liveRecords: readonly SchemaRecord[],
  savedRecords: readonly SchemaRecord[],
  { flavour, highestLost = 0, savedWins = false, isCurrent = false, earlier = NO_EARLIER_IDS }: MergeOptions = {},
) => {
  const [liveState, savedState] = [
    new SchemasTopicState(liveRecords, flavour),
    new SchemasTopicState(savedRecords, flavour),
  ]
  const live = liveState.toSchemaSet().versions
  const saved = savedState.toSchemaSet().versions.filter((each) => !isOwnSubject(each))

  const { newcomers, clashes, lacking, obsolete } = compareVersions(live, saved)
  const contested = savedWins ? [] : clashes.map((clash) => clash.saved)
  const withheld = new Set(addReferrers(contested, lacking))
  const restored = lacking.filter((each) => !withheld.has(each))

  const firstFreeId = computeJumpTarget(
    Math.max(highestLost, liveState.findHighestId(), savedState.findHighestId()),
    earlier,
  )
  const losingIds = savedWins ? unique(clashes.map((clash) => toIdKey(clash.live))) : []
  const [newIds, placeholderId] = [
    new Map(losingIds.map((id, index) => [id, firstFreeId + index])),
    firstFreeId + losingIds.length,
  ]
  const restoredByVersion = indexByVersion(restored)
  const inTheWay = newcomers.filter((each) => restoredByVersion.has(toVersionKey(each)) || newIds.has(toIdKey(each)))
  // All new versions of such a subject move, so that they keep their order.
  const crowdedSubjects = new Set(inTheWay.map(({ subject }) => subject))
  const byFate = Map.groupBy(newcomers, ({ subject }) => (crowdedSubjects.has(subject) ? 'moves' : 'stays'))
  const [keptSaved, all] = [saved.filter((each) => !withheld.has(each)), [...live, ...saved]]
  const moves = relocateVersions(byFate.get('moves') ?? [], keptSaved, all, newIds)

  const contexts = unique([
    '',
    ...[liveState.toGivenIds(), savedState.toGivenIds(), earlier].flatMap((each) => each.contexts),
  ])
  // The registry would reuse an id that is higher than that of every remaining schema.
  const hasLostId = listContexts(all).some(
    (context) =>
      Math.max(highestLost, findHighestId(savedState.toSchemaSet().versions, context)) >
      findHighestId([...live, ...restored], context),
  )
  const isSkipped =
    liveState.findHighestId() >= earlier.highestId &&
    contexts.every(
      (context) => findPlaceholderId(live, context) > Math.max(highestLost, savedState.findHighestId(context)),
    )
  const reservesIds = hasLostId || losingIds.length > 0 || (restored.length > 0 && !isSkipped)
  // Compaction forgets a placeholder with a tombstone, so it gets one only if no later id can be in use.
  const mustKeepPlaceholder = hasLostId || !isCurrent || earlier.highestId > savedState.findHighestId()
  const placeholders = reservesIds ? contexts.map((context) => buildIdPlaceholder(context, placeholderId)) : []

  // A tombstone does not clear Confluent's map from text to id (InMemoryCache.hashToGuid): only a later record does.
  const rewritten = [...restored, ...moves.flatMap(({ twin }) => twin ?? [])]
  const liveSubjects = new Set(live.map(({ subject }) => subject))
  const records = [
    ...placeholders.map((each) => encodeSchemaRecord({ ...each, deleted: !mustKeepPlaceholder })),
    ...[...obsolete, ...(mustKeepPlaceholder ? [] : placeholders)].map(encodeSchemaTombstone),
    ...encodeMoves(moves, byFate.get('stays') ?? []),
    ...withLiveTexts(selectRecords(savedRecords, liveRecords, rewritten, liveSubjects), live),
  ]
  return { records, restored, moves, clashes, withheld: [...withheld], nextId: reservesIds ? placeholderId + 1 : null }
}

/** Joins two copies of one topic from different times into one list of records, which ends with the newer copy. */
export const joinSchemaRecords = (a: readonly SchemaRecord[], b: readonly SchemaRecord[]): readonly SchemaRecord[] => {
  const toText = ({ key, value }: SchemaRecord) => `${key} ${value}`
  const lastOfB = b.findLast((record) => record.value !== null && !isOwnSubject(parseSchemaRecord(record)))
  // If `a` contains the last real record of `b`, then `a` is the later copy.
  const [older, newer] = lastOfB === undefined || a.map(toText).includes(toText(lastOfB)) ? [b, a] : [a, b]
  const inNewer = new Set(newer.map(toText))
  return [...older.filter((record) => !inNewer.has(toText(record))), ...newer]
}
