// Restores schemas into a Schema Registry by appending to its topic the records from a backup or an export that it
// lacks. Running instances read them at once. Recoveries, restores and failovers all use `replaySchemas`, which has
// three tasks:
// 1. Append the missing records, and raise the id counter above every id in use.
// 2. Look for "clashes": ids that mean one schema in the saved records, and another in the registry. In Karapace, both
//    meanings may be in the registry's own topic.
// 3. Give those ids their old meaning back, if the operator accepts that records written with the new meaning will no
//    longer decode.
import { compact, omitUndefined } from '../../collections.ts'
import { type Decision, decide, type Guard, perform } from '../../engine/task.ts'
import { joinTruncatedBy } from '../../judgement/findings.ts'
import {
  type AmbiguousId,
  describeAmbiguousId,
  listClashingIds,
  listLostUses,
  listReusedIds,
  toAmbiguousIdKey,
} from '../../judgement/schema-ids.ts'
import { formatPartition } from '../../model/partitions.ts'
import { describeSchemaVersion, type RegistryFlavour, type SchemaKey, toIdKey } from '../../model/schema-registry.ts'
import { type EarlierSchemaIds, NO_EARLIER_IDS } from '../../model/schemas/given-ids.ts'
import {
  findHighestId,
  replaySchemaRecords,
  type SchemaRecord,
  SchemasTopicState,
  toSchemaKey,
} from '../../model/schemas/records.ts'
import { planMergeWithRepeatedIds } from '../../model/schemas/repeated-ids.ts'
import type { Survey } from '../../model/survey.ts'
import { shortfall } from '../../model/verdict.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { readSchemaRecords } from '../../survey/read-schemas.ts'
import { sampleSchemaUse } from '../../survey/schema-use.ts'
import { hours, type Millis, minutes, plural, seconds } from '../../units.ts'
import { appendToCompactedTopic } from '../compacted-topic.ts'
import { createIdJump, type IdJump } from './id-jump.ts'
import { RESERVES_IDS } from './past-jumps.ts'

interface SavedSchemas {
  /** The registry's topic. */
  readonly topic: string
  readonly records: readonly SchemaRecord[]
  readonly flavour?: RegistryFlavour | undefined
  /** Set if no schema can have been registered after these. */
  readonly isCurrent?: boolean
  /** The highest id of a lost schema that these records lack, if one is known. */
  readonly highestLostId?: number
}

/** Returns null if this run restores no schemas. */
export type SavedSchemasLoader = (world: ReadWorld, signal: AbortSignal) => Promise<SavedSchemas | null>

interface SchemaReplaySpec {
  /** The id and the title of the task that appends. */
  readonly id: string
  readonly title: string
  readonly optional?: true
  /** If set, `--accept-loss all` is not enough to overwrite a clash. */
  readonly needsNamedLoss?: true
  /**
   * A time limit for sampling the schema ids in the topics' records, for runs in which clients are waiting. If it is
   * reached, kdr assumes that some record uses a lost id, and raises the id counter to be safe.
   */
  readonly sampleTimeout?: Millis
  readonly guards?: readonly Guard<unknown>[]
  readonly expect?: (now: Survey) => Survey
  readonly load: SavedSchemasLoader
}

const REPLAY_BUDGET = { expected: seconds(10), deadline: minutes(10) } as const
const NOTHING_MISSING = { nothing: 'no schema is known to be missing' }

/**
 * Returns a function that compares the saved records with the registry's topic, and plans which records to append (the
 * "merge"). The function reads that topic at each call, but samples the other topics only once. With `savedWins`, the
 * saved schemas replace those that clash with them.
 */
const createComparer = ({ load, sampleTimeout = Infinity }: SchemaReplaySpec) => {
  let sample: Awaited<ReturnType<typeof sampleSchemaUse>> | undefined
  return async (
    world: ReadWorld,
    savedWins: boolean,
    signal = world.clock.deadline(hours(1)),
    earlier = NO_EARLIER_IDS,
  ) => {
    const source = await load(world, signal)
    if (source === null) return null
    const { topic, records, flavour, isCurrent = false, highestLostId = 0 } = source
    const liveRecords = await readSchemaRecords(world, topic, signal)
    const saved = replaySchemaRecords(records, flavour).versions
    const versions = [...saved, ...replaySchemaRecords(liveRecords, flavour).versions]

    // `sample.uses` has the schema ids that real records use. An id without a schema in `versions` is lost.
    const sampleDeadline = world.clock.monotonic() + sampleTimeout
    sample ??= await sampleSchemaUse(world, versions, null, signal, () => world.clock.monotonic() > sampleDeadline)
    // A topic with a subject may use a lost id unless kdr has read it.
    const isIncomplete = sample.isCutShort || sample.unread.some(({ hasSubject }) => hasSubject)
    const assumedLostId = isIncomplete ? findHighestId(versions) + 1 : 0
    const highestLost = Math.max(highestLostId, assumedLostId, findHighestId(listLostUses(sample.uses, versions)))
    const merge = planMergeWithRepeatedIds(liveRecords, records, {
      flavour,
      highestLost,
      savedWins,
      isCurrent,
      earlier,
    })
    return { ...merge, ...sample, isIncomplete, topic, live: liveRecords, saved, versions }
  }
}

type SchemaComparer = ReturnType<typeof createComparer>

/**
 * Plans the merge again and appends its records. An earlier plan may be outdated, because producers may have registered
 * schemas while kdr waited for the operator or for the backup store.
 */
const appendMerge = async (
  world: WriteWorld,
  compare: SchemaComparer,
  jump: IdJump,
  savedWins: boolean,
  signal: AbortSignal,
) => {
  const plan = (earlier: EarlierSchemaIds) => compare(world, savedWins, signal, earlier)
  const { planned, earlier } = await jump.planAboveEarlier(world, plan, signal)
  if (planned !== null)
    await jump.reserve(world, new SchemasTopicState([...planned.live, ...planned.records]).toGivenIds(), signal)
  const merge = await plan(earlier)
  if (merge !== null) await appendToCompactedTopic(world, merge.topic, merge.records, signal)
  return { versions: merge?.restored.length ?? 0, nextId: merge?.nextId ?? null }
}

type AppendReceipt = Awaited<ReturnType<typeof appendMerge>>

const describeAppended = ({ versions, nextId }: AppendReceipt): string =>
  `${plural(versions, 'version')} restored${nextId === null ? '' : `; new schemas get ids from ${nextId} on`}`

const reportAppended = (jump: IdJump) => ({
  summary: (receipt: AppendReceipt) => jump.describe(describeAppended(receipt)),
  warning: jump.warning,
  followUps: jump.followUps,
})

const appendSchemas = (
  { id, title, guards = [], expect, optional }: SchemaReplaySpec,
  compare: SchemaComparer,
  jump: IdJump,
) =>
  perform<{ topic: string; records: number; changes: readonly string[] }, AppendReceipt>({
    id,
    title,
    why: 'Records have the ids of their schemas in them. A registry learns them with the same ids from its topic.',
    effect: 'change',
    budget: REPLAY_BUDGET,
    guards,
    resolve: async (world) => {
      const merge = await compare(world, false)
      if (merge === null || merge.records.length === 0) return NOTHING_MISSING
      // `moves` has the versions that were registered since the loss, and that must make room for restored ones.
      const { topic, records, restored, moves, nextId, isIncomplete } = merge
      const changes = compact([
        restored.length > 0 && `these versions come back: ${joinTruncatedBy(restored, describeSchemaVersion, 3)}`,
        ...moves.map(
          ({ from, to }) => `${describeSchemaVersion(from)} keeps its id, and becomes version ${to.version}`,
        ),
        nextId !== null && 'new schemas get ids above every id that kdr has seen in use',
        isIncomplete && 'kdr could not read every topic, so records may use ids that it has not seen',
      ])
      return { target: { topic, records: records.length, changes, ...RESERVES_IDS } }
    },
    preview: ({ topic, records, changes }) => ({
      sentence: `restore the registry's missing data (${plural(records, 'record')} in topic ${topic})`,
      changes,
    }),
    act: (world, _, signal) => appendMerge(world, compare, jump, false, signal),
    ...omitUndefined({ expect, optional }),
    ...reportAppended(jump),
  })

interface SchemaClashes {
  /** The ids that mean one schema in the saved records, and another in the registry. */
  readonly clashing: readonly AmbiguousId[]
  /**
   * The ids that the saved records lack, and that the registry seems to have given to a new schema after losing the old
   * one. kdr can only report these.
   */
  readonly reused: readonly AmbiguousId[]
  /**
   * The saved versions that are not restored unless the operator agrees to give the clashing ids their old meaning
   * back.
   */
  readonly withheld: readonly SchemaKey[]
  /**
   * The number of other saved versions that the topic still lacks, as when the operator has declined the first task.
   */
  readonly lacking: number
  /** The partitions of the registry's topic and of the topics with a clashing id. */
  readonly partitions: readonly string[]
}

const describeClashes = ({ clashing, reused }: SchemaClashes) => [...clashing, ...reused].map(describeAmbiguousId)

/**
 * Builds the task that lists the clashes. It runs after the append, which has raised the id counter, so that no new
 * clashes can arise.
 */
const findClashes = (compare: SchemaComparer): Decision<SchemaClashes> =>
  decide<SchemaClashes>({
    id: 'find-schema-clashes',
    title: 'Look for schema ids with two meanings',
    why: 'A registry that has lost schemas gives their ids to new ones. Old records then decode as something else.',
    budget: REPLAY_BUDGET,
    resolve: async (world) => {
      const merge = await compare(world, false)
      if (merge === null) return { target: { clashing: [], reused: [], withheld: [], lacking: 0, partitions: [] } }
      const clashing = listClashingIds(
        merge.clashes,
        merge.uses,
        new Set(merge.topics.map(({ name }) => name)),
        merge.versions,
      )
      const affected = new Set([merge.topic, ...clashing.flatMap(({ topics }) => topics)])
      const partitions = merge.topics
        .filter(({ name }) => affected.has(name))
        .flatMap(({ name: topic, partitions }) =>
          partitions.map((_, partition) => formatPartition({ topic, partition })),
        )
      const reused = listReusedIds(merge.live, merge.saved, merge.uses)

      return {
        target: {
          clashing,
          reused,
          withheld: merge.withheld.map(toSchemaKey),
          lacking: merge.restored.length,
          partitions,
        },
      }
    },
    isRoutine: (found) => describeClashes(found).length === 0,
    summary: (found) => describeClashes(found).join('; ') || 'kdr has found none',
    shortfalls: (_, found) =>
      compact([
        ...describeClashes(found).map((what) => shortfall('inconsistent', what)),
        found.lacking > 0 && shortfall('not-restored', `the registry lacks ${plural(found.lacking, 'saved schema')}`),
      ]),
  })

const overwriteClashes = (
  { guards = [], needsNamedLoss }: SchemaReplaySpec,
  compare: SchemaComparer,
  found: Decision<SchemaClashes>,
  jump: IdJump,
) =>
  perform<SchemaClashes, AppendReceipt>({
    id: 'overwrite-schema-ids',
    title: 'Give the ids their old meaning back',
    why: 'An id can mean only one schema. Either the old records or the new ones with that id decode wrongly.',
    effect: 'lose-data',
    optional: true,
    budget: REPLAY_BUDGET,
    guards,
    resolve: async (world) => {
      const listedIds = new Set(found.value().clashing.map(toAmbiguousIdKey))
      const clashes = listedIds.size === 0 ? [] : ((await compare(world, false))?.clashes ?? [])
      if (clashes.length === 0) return { nothing: 'no saved id has another meaning' }
      if (clashes.every(({ live }) => listedIds.has(toIdKey(live))))
        return { target: { ...found.value(), ...RESERVES_IDS } }
      return { blocked: 'more ids have got a second meaning since kdr listed them: start a new run' }
    },
    preview: ({ clashing }) => ({
      sentence: `give ${plural(clashing.length, 'schema id')} the old meaning back`,
      changes: [
        'if you agree, old records decode again, and those written with these ids since the loss do not',
        'the new schemas get other ids: restart their producers and consumers, which cache ids',
        'if you decline, the new meaning stays, and the run continues',
      ],
    }),
    losses: ({ clashing, partitions }) => ({
      headline: `Records written with ${plural(clashing.length, 'reused schema id')} since the loss will no longer decode.`,
      partitions,
      ...(!needsNamedLoss && { allPartitions: true }),
      statement: clashing.map(describeAmbiguousId),
      challenge: `overwrite ${plural(clashing.length, 'schema id')}`,
    }),
    act: (world, _, signal) => appendMerge(world, compare, jump, true, signal),
    ...reportAppended(jump),
  })

/** Returns the three tasks of the header, and the result of the second one as `clashes`. */
export const replaySchemas = (spec: SchemaReplaySpec) => {
  const compare = createComparer(spec)
  const clashes = findClashes(compare)
  return {
    clashes,
    steps: [
      appendSchemas(spec, compare, createIdJump()),
      clashes.step,
      overwriteClashes(spec, compare, clashes, createIdJump()),
    ],
  }
}
