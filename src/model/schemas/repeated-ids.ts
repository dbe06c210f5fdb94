// Adds to a merge of schemas the ids that Karapace's own topic gives to several schemas. That happens if two masters
// write at once. The topic then has all versions, but records of the earlier schema decode wrongly.
//
// Such an id is reported as a clash. If the first schema gets it back, the later ones get new ids under their old
// version numbers, and the first one is written again, because Karapace serves the last record of an id.
import { unique } from '../../collections.ts'
import { type SchemaVersion, toIdKey, toVersionKey } from '../schema-registry.ts'
import { computeJumpTarget, NO_EARLIER_IDS } from './given-ids.ts'
import { type MergeOptions, planSchemaMerge, type SchemaClash } from './merge.ts'
import {
  digestSchema,
  encodeSchemaRecord,
  parseSchemaRecord,
  type RepeatedId,
  type SchemaRecord,
  SchemasTopicState,
} from './records.ts'

const toMeaning = (version: SchemaVersion): string => `${toIdKey(version)} ${digestSchema(version)}`
const toVersionText = (version: SchemaVersion): string => `${toVersionKey(version)} ${digestSchema(version)}`

const planRenumbering = (repeated: readonly RepeatedId[], firstFreeId: number) => {
  const later = repeated.flatMap((each) => each.later)
  const meanings = unique(later.map(toMeaning))
  const renumbered = later.map((each) => ({ ...each, id: firstFreeId + meanings.indexOf(toMeaning(each)) }))
  return {
    records: [...renumbered, ...repeated.flatMap(({ first }) => first)].map(encodeSchemaRecord),
    nextId: meanings.length === 0 ? null : firstFreeId + meanings.length,
  }
}

/** Works like `planSchemaMerge`. For Confluent's registry, which has no repeated ids, the result is the same. */
export const planMergeWithRepeatedIds = (
  liveRecords: readonly SchemaRecord[],
  savedRecords: readonly SchemaRecord[],
  options: MergeOptions,
): ReturnType<typeof planSchemaMerge> => {
  const { flavour, savedWins, highestLost = 0, earlier = NO_EARLIER_IDS } = options
  if (flavour !== 'karapace') return planSchemaMerge(liveRecords, savedRecords, options)
  const [live, saved] = [new SchemasTopicState(liveRecords, flavour), new SchemasTopicState(savedRecords, flavour)]
  const [repeated, liveVersions] = [live.listRepeatedIds(), live.toSchemaSet().versions]

  // A later schema that the registry has is not restored: it may have got its new id since it was saved.
  const present = new Set(liveVersions.map(toVersionText))
  const later = [...repeated, ...saved.listRepeatedIds()].flatMap((each) => each.later)
  const superseded = later.filter((each) => present.has(toVersionText(each)))
  const supersededKeys = new Set(superseded.map(toVersionKey))
  const toRestore = savedRecords.filter((record) => !supersededKeys.has(toVersionKey(parseSchemaRecord(record))))

  const firstFreeId = computeJumpTarget(Math.max(highestLost, live.findHighestId(), saved.findHighestId()), earlier)
  const renumbering = planRenumbering(savedWins ? repeated : [], firstFreeId)
  const merge = planSchemaMerge([...liveRecords, ...renumbering.records], toRestore, options)

  // A restored version must not change what a live id means, unless the operator has agreed.
  const restoredIds = new Set(savedWins ? [] : merge.restored.map(toIdKey))
  const merged = new SchemasTopicState([...liveRecords, ...merge.records], flavour)
  const isServedBy = (state: SchemasTopicState, version: SchemaVersion) =>
    toMeaning(state.findServed(toIdKey(version)) ?? version) === toMeaning(version)
  const displaced = merged
    .toSchemaSet()
    .versions.filter((each) => restoredIds.has(toIdKey(each)) && present.has(toVersionText(each)))
    .filter((each) => isServedBy(live, each) && !isServedBy(merged, each))

  const clashes = repeated.flatMap(({ first, later, served }) =>
    first.flatMap((old) =>
      (later.length > 0 ? later : [served]).map((each): SchemaClash => ({ saved: old, live: each })),
    ),
  )
  return {
    ...merge,
    records: [...renumbering.records, ...merge.records, ...displaced.map(encodeSchemaRecord)],
    clashes: [...merge.clashes, ...clashes],
    withheld: [...merge.withheld, ...superseded],
    nextId: merge.nextId ?? renumbering.nextId,
  }
}
