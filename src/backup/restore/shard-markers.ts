// The marker files of a sharded restore. The workers coordinate through these small files beside the backups. Each is
// written once and never changed, and nothing depends on its removal, so a store that keeps every object works too.
//
// A load is one attempt to write the records. The coordinator is the kdr that plans it and asks the operator. The
// header of src/steps/restore/shards/coordinator.ts describes the protocol.
import * as v from 'valibot'
import { KdrError, onKdrError, usageError } from '../../errors.ts'
import { withChecksum } from '../../model/formats/checksum.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import type { ProducerIdentity } from '../../ports/kafka-backup.ts'
import type { ProcessIdentity, ProcessLiveness, RestoreWorkerPods } from '../../ports/workers.ts'
import type { Millis } from '../../units.ts'
import { parseChecksummedJson } from '../format/json.ts'
import { readChecksummedLines, unreadableShardFileError, writeChecksummedLines } from '../store/marker-files.ts'
import { listStoredNames, putIfAbsent, readSmallObject } from '../store/small-objects.ts'
import type { RestoreOptions } from './options.ts'
import type { PartitionRestorePlan } from './plan.ts'

/** The store, and the identity of this process. */
export interface LoadMarkerStore {
  readonly store: BackupStore
  readonly processes: ProcessLiveness
}

/** How the workers of a restore find each other. */
export interface ShardedLoadSetup {
  readonly markers: LoadMarkerStore
  /** How long another shard may load nothing before this kdr takes it over. */
  readonly takeoverTimeout: Millis
  /** The Kubernetes pods that load all records, if the restore runs with --in-cluster. */
  readonly loaders?: RestoreWorkerPods
}

/**
 * The first line of a load's plan file, whose other lines are the partitions. kdr writes it once the load is approved
 * and in the journal of its run.
 */
export interface ShardedLoadPlan {
  readonly schema: 'kdr/restore-plan/1'
  readonly run: string
  readonly by: ProcessIdentity
  /** The number of shards. */
  readonly of: number
  readonly options: RestoreOptions
  readonly archives: readonly { readonly name: string; readonly sha256: string }[]
  /** All workers of a load write as one producer, so that Kafka itself refuses a batch that is not the next one. */
  readonly producer: ProducerIdentity
  /** The coordinator's stall timeout. The plan of an older kdr has none. */
  readonly stallTimeout?: Millis
  /** Set if the restore has deleted topics, whose disk space may not be free yet. */
  readonly hasDeleted?: true
}

/** The claims on a shard: each worker takes the next number, and the highest number owns the shard. */
interface ShardClaims {
  readonly last: number
  /** The claims whose workers have not reported that they have stopped writing. */
  readonly open: readonly number[]
}

export interface ShardedLoad {
  /** The prefix of its file names. */
  readonly id: string
  /** The load has ended, and no kdr may write for it any longer. */
  readonly over: boolean
  readonly claims: ReadonlyMap<number, ShardClaims>
  /** The latest pause that the coordinator has ordered, if any. No kdr may write while it is on. */
  readonly pause?: { readonly number: number; readonly isOn: boolean }
}

/** The shard that the coordinator claims. The other workers begin when they see that claim. */
const COORDINATOR_SHARD = 1
/** The shard number that the coordinator claims if pods load all shards. */
export const POD_COORDINATOR_SHARD = 0

/** Returns whether the coordinator has claimed its shard, so that the other workers may begin. */
export const hasShardedLoadBegun = ({ claims }: ShardedLoad, { options }: ShardedLoadPlan): boolean =>
  claims.has(options.pods === undefined ? COORDINATOR_SHARD : POD_COORDINATOR_SHARD)

const RESTORES_FOLDER = 'restores/'
/**
 * Matches four kinds of marker: `ID.plan.json`, `ID.over.json` for the end of the load, `ID.shard-2.1.json` for
 * claim number 1 on shard 2, and `ID.shard-2.1.left.json` for the release of that claim.
 */
const MARKER_NAME_PATTERN = /^(restores\/[\w-]+\.[\w-]+)\.(?:(plan|over)|shard-(\d+)\.(\d+)(\.left)?)\.json$/

/**
 * Matches what follows the id in `ID.pause-1.json`, which begins a pause, and `ID.pause-1.left.json`, which ends it.
 */
const PAUSE_SUFFIX_PATTERN = /^\.pause-(\d+)(?:\.left)?\.json$/

const findLatestPause = (id: string, names: readonly string[]): Pick<ShardedLoad, 'pause'> => {
  const suffixes = names.filter((name) => name.startsWith(id)).map((name) => name.slice(id.length))
  const number = Math.max(0, ...suffixes.map((suffix) => Number(PAUSE_SUFFIX_PATTERN.exec(suffix)?.[1] ?? 0)))
  return number === 0 ? {} : { pause: { number, isOn: !suffixes.includes(`.pause-${number}.left.json`) } }
}

/** Returns the prefix of all loads into one cluster. */
const buildClusterPrefix = (cluster: string): string => `${RESTORES_FOLDER}${cluster.replaceAll(/[^\w-]/g, '-')}.`

/**
 * Returns the prefix of all loads of one run. Each load has a random suffix, because a run that was stopped may load
 * again.
 */
export const buildRunLoadPrefix = (cluster: string, run: string): string => `${buildClusterPrefix(cluster)}${run}-`

/** Returns the loads that these file names describe, in the order of their runs. Loads without a plan are left out. */
export const parseLoadMarkers = (names: readonly string[]): readonly ShardedLoad[] => {
  const parsed = names.flatMap((name) => {
    const [, id, kind, shard, number, left] = MARKER_NAME_PATTERN.exec(name) ?? []
    return id === undefined
      ? []
      : [{ id, kind, shard: Number(shard), number: Number(number), released: left !== undefined }]
  })
  const planned = parsed.filter(({ kind }) => kind === 'plan').sort((a, b) => (a.id < b.id ? -1 : 1))
  return planned.map(({ id }) => {
    const markersOfLoad = parsed.filter((file) => file.id === id)
    const claimMarkers = markersOfLoad.filter(({ kind, released }) => kind === undefined && !released)
    const releasedClaims = new Set(
      markersOfLoad.flatMap(({ shard, number, released }) => (released ? [`${shard} ${number}`] : [])),
    )
    const claims = new Map<number, ShardClaims>()
    for (const [shard, files] of Map.groupBy(claimMarkers, (file) => file.shard)) {
      const numbers = files.map(({ number }) => number).sort((a, b) => a - b)
      claims.set(shard, {
        last: numbers.at(-1) ?? 0,
        open: numbers.filter((number) => !releasedClaims.has(`${shard} ${number}`)),
      })
    }
    return { id, over: markersOfLoad.some(({ kind }) => kind === 'over'), claims, ...findLatestPause(id, names) }
  })
}

export const listShardedLoads = async (
  { store }: LoadMarkerStore,
  cluster: string,
  signal: AbortSignal,
): Promise<readonly ShardedLoad[]> =>
  parseLoadMarkers(await listStoredNames(store, buildClusterPrefix(cluster), signal))

/** Reads the state of a load from its markers. Returns null if its plan is gone. */
export const readShardedLoad = async (
  { store }: LoadMarkerStore,
  id: string,
  signal: AbortSignal,
): Promise<ShardedLoad | null> =>
  parseLoadMarkers(await listStoredNames(store, `${id}.`, signal)).find((load) => load.id === id) ?? null

/** Writes a marker with the identity of this process. Returns false if it exists already. */
const writeShardMarker = ({ store, processes }: LoadMarkerStore, name: string, signal: AbortSignal): Promise<boolean> =>
  putIfAbsent(store, name, `${JSON.stringify(withChecksum({ by: processes.own }))}\n`, signal)

/** Writes the plan of a load, from which the other workers learn their partitions. */
export const publishLoadPlan = (
  { store }: LoadMarkerStore,
  id: string,
  plan: ShardedLoadPlan,
  rows: readonly PartitionRestorePlan[],
  signal: AbortSignal,
) => writeChecksummedLines(store, `${id}.plan.json`, plan, () => rows, signal)

/**
 * The schemas by which the lines of a plan file are validated. A checksum alone is not enough, because the plan of an
 * older kdr has none.
 */
const loadPlanSchema = {
  head: v.looseObject({ schema: v.string() }),
  row: v.looseObject({
    topic: v.string(),
    target: v.string(),
    partition: v.number(),
    base: v.bigint(),
    records: v.number(),
  }),
}

export const readLoadPlan = async ({ store }: LoadMarkerStore, { id }: ShardedLoad, signal: AbortSignal) => {
  const file = `${id}.plan.json`
  const partitions: PartitionRestorePlan[] = []
  const { head: plan } = await readChecksummedLines<ShardedLoadPlan, PartitionRestorePlan>(
    store,
    file,
    loadPlanSchema,
    (row) => partitions.push(row),
    signal,
  )
  if (plan.schema !== 'kdr/restore-plan/1')
    throw usageError(
      `${file} in ${store.location} is from another version of kdr`,
      'use one version',
      'shard-unreadable',
    )
  return { plan, partitions }
}

/** Writes the marker after which no worker may write for this load. Running workers stop when they see it. */
export const markLoadEnded = (markers: LoadMarkerStore, id: string, signal: AbortSignal) =>
  writeShardMarker(markers, `${id}.over.json`, signal)

/** Begins or ends a pause of all workers, unless the load is already in that state. */
export const markLoadPaused = async (
  markers: LoadMarkerStore,
  { id, pause = { number: 0, isOn: false } }: ShardedLoad,
  isOn: boolean,
  signal: AbortSignal,
): Promise<void> => {
  if (pause.isOn !== isOn)
    await writeShardMarker(markers, `${id}.pause-${isOn ? pause.number + 1 : `${pause.number}.left`}.json`, signal)
}

const buildShardClaimName = (id: string, shard: number, number: number): string => `${id}.shard-${shard}.${number}`

/** Claims a shard with this number. Returns false if another kdr has just taken the same number. */
export const tryClaimShard = (
  markers: LoadMarkerStore,
  id: string,
  shard: number,
  claimNumber: number,
  signal: AbortSignal,
): Promise<boolean> => writeShardMarker(markers, `${buildShardClaimName(id, shard, claimNumber)}.json`, signal)

/** Writes the marker that says that the worker with this claim has stopped writing. */
export const releaseShardClaim = (
  markers: LoadMarkerStore,
  id: string,
  shard: number,
  claimNumber: number,
  signal: AbortSignal,
) => writeShardMarker(markers, `${buildShardClaimName(id, shard, claimNumber)}.left.json`, signal)

const claimSchema = v.object({ by: v.custom<ProcessIdentity>((by) => v.is(v.looseObject({ pid: v.number() }), by)) })

/** Returns the process behind a claim, or null if the marker cannot be read. */
export const readClaimOwner = (
  { store }: LoadMarkerStore,
  id: string,
  shard: number,
  claimNumber: number,
  signal: AbortSignal,
): Promise<ProcessIdentity | null> => {
  const name = `${buildShardClaimName(id, shard, claimNumber)}.json`
  return readSmallObject(store, name, signal)
    .then(
      (text) =>
        text && parseChecksummedJson(claimSchema, String(text), (why) => unreadableShardFileError(store, name, why)).by,
    )
    .catch(onKdrError(signal, () => null))
}

/** Removes the files of a load that has ended, as far as the store allows it. The end marker goes last. */
export const removeLoadMarkers = async (
  { store }: LoadMarkerStore,
  { id }: ShardedLoad,
  signal: AbortSignal,
): Promise<void> => {
  try {
    const names = await listStoredNames(store, `${id}.`, signal)
    const endMarkers = names.filter((name) => name.endsWith('.over.json'))
    await store.remove([...names.filter((name) => !endMarkers.includes(name)), ...endMarkers], signal)
  } catch (error) {
    if (!(error instanceof KdrError)) throw error
  }
}
