// The marker files through which the workers of a sharded restore coordinate: small files beside the backups. Each is written once and never changed, and
// nothing depends on its removal, so a store that keeps every object works, too.
import * as v from 'valibot'
import { KdrError } from '../../errors.ts'
import { withChecksum } from '../../model/checksum.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import type { ProducerIdentity } from '../../ports/kafka-backup.ts'
import type { ProcessIdentity, ProcessLiveness, RestoreWorkerPods } from '../../ports/workers.ts'
import type { Millis } from '../../units.ts'
import { parseChecksummedJson } from '../format/json.ts'
import { readChecksummedLines, unreadableShardFileError, writeChecksummedLines } from '../write/marker-files.ts'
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
  /** Pods that load all records. */
  readonly loaders?: RestoreWorkerPods
}

/** Written when the load is approved and in the journal of its run. Its lines are the partitions. */
export interface ShardedLoadPlan {
  readonly schema: 'kdr/restore-plan/1'
  readonly run: string
  readonly by: ProcessIdentity
  readonly of: number
  readonly options: RestoreOptions
  readonly archives: readonly { readonly name: string; readonly sha256: string }[]
  /** All workers of a load write as one producer, so that Kafka itself refuses a batch that is not the next one. */
  readonly producer: ProducerIdentity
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
  /** No kdr may write for it any longer. */
  readonly over: boolean
  readonly claims: ReadonlyMap<number, ShardClaims>
}

/** The coordinator claims this shard last. The other workers begin when they see that claim. */
const COORDINATOR_SHARD = 1
/** The same where pods load all shards. */
export const POD_COORDINATOR_SHARD = 0

export const hasShardedLoadBegun = ({ claims }: ShardedLoad, { options }: ShardedLoadPlan): boolean =>
  claims.has(options.pods === undefined ? COORDINATOR_SHARD : POD_COORDINATOR_SHARD)

const RESTORES_FOLDER = 'restores/'
const MARKER_NAME_PATTERN = /^(restores\/[\w-]+\.[\w-]+)\.(?:(plan|over)|shard-(\d+)\.(\d+)(\.left)?)\.json$/

/** The prefix of all loads into one cluster. */
const buildClusterPrefix = (cluster: string): string => `${RESTORES_FOLDER}${cluster.replaceAll(/[^\w-]/g, '-')}.`

/** The prefix of all loads of one run. Each load has a random suffix, because a run that was stopped may load again. */
export const buildRunLoadPrefix = (cluster: string, run: string): string => `${buildClusterPrefix(cluster)}${run}-`

/** Pure. In the order of their runs. Leaves out loads without a plan. */
export const parseLoadMarkers = (names: readonly string[]): readonly ShardedLoad[] => {
  const parsed = names.flatMap((name) => {
    const [, id, kind, shard, number, left] = MARKER_NAME_PATTERN.exec(name) ?? []
    return id === undefined ? [] : [{ id, word: kind, shard: Number(shard), number: Number(number), left: left !== undefined }]
  })
  const planned = parsed.filter(({ word: kind }) => kind === 'plan').sort((a, b) => (a.id < b.id ? -1 : 1))
  return planned.map(({ id }) => {
    const own = parsed.filter((file) => file.id === id)
    const taken = own.filter(({ word: kind, left }) => kind === undefined && !left)
    const stopped = new Set(own.flatMap(({ shard, number, left }) => (left ? [`${shard} ${number}`] : [])))
    const claimsOf = (shard: number): ShardClaims => {
      const numbers = taken.flatMap((claimed) => (claimed.shard === shard ? [claimed.number] : [])).sort((a, b) => a - b)
      return { last: numbers.at(-1) ?? 0, open: numbers.filter((number) => !stopped.has(`${shard} ${number}`)) }
    }
    return {
      id,
      over: own.some(({ word: kind }) => kind === 'over'),
      claims: new Map([...new Set(taken.map(({ shard }) => shard))].map((shard) => [shard, claimsOf(shard)])),
    }
  })
}

const listLoads = async ({ store }: LoadMarkerStore, prefix: string, signal: AbortSignal): Promise<readonly ShardedLoad[]> => {
  const names: string[] = []
  for await (const { name } of store.list({ prefix }, signal)) names.push(name)
  return parseLoadMarkers(names)
}

export const listShardedLoads = (markers: LoadMarkerStore, cluster: string, signal: AbortSignal): Promise<readonly ShardedLoad[]> =>
  listLoads(markers, buildClusterPrefix(cluster), signal)

/** null: its plan is gone. */
export const readShardedLoad = async (markers: LoadMarkerStore, id: string, signal: AbortSignal): Promise<ShardedLoad | null> =>
  (await listLoads(markers, `${id}.`, signal)).find((load) => load.id === id) ?? null

const isAlreadyExists = (error: unknown): boolean => error instanceof KdrError && error.code === 'object-exists'

async function* serializeMarker(value: object): AsyncGenerator<Buffer> {
  yield Buffer.from(`${JSON.stringify(withChecksum(value))}\n`)
}

/** The marker may exist already. */
const writeMarker = async ({ store, processes }: LoadMarkerStore, name: string, signal: AbortSignal): Promise<void> => {
  await store.put(name, serializeMarker({ by: processes.own }), signal).catch((error: unknown) => {
    if (!isAlreadyExists(error)) throw error
  })
}

export const publishLoadPlan = async (
  markers: LoadMarkerStore,
  id: string,
  plan: ShardedLoadPlan,
  partitions: readonly PartitionRestorePlan[],
  signal: AbortSignal,
): Promise<void> => {
  await writeChecksummedLines(markers.store, `${id}.plan.json`, plan, () => partitions, signal)
}

/** The plan of an older kdr has no checksum. */
const loadPlanSchema = {
  head: v.looseObject({ schema: v.string() }),
  row: v.looseObject({ topic: v.string(), target: v.string(), partition: v.number(), base: v.bigint(), records: v.number() }),
}

export const readLoadPlan = async ({ store }: LoadMarkerStore, { id }: ShardedLoad, signal: AbortSignal) => {
  const partitions: PartitionRestorePlan[] = []
  const { head: plan } = await readChecksummedLines<ShardedLoadPlan, PartitionRestorePlan>(
    store,
    `${id}.plan.json`,
    loadPlanSchema,
    (row) => void partitions.push(row),
    signal,
  )
  if (plan.schema !== 'kdr/restore-plan/1')
    throw new KdrError(`${id}.plan.json in ${store.location} is from another version of kdr`, {
      code: 'shard-unreadable',
      exit: 'usage',
      hint: 'use one version',
    })
  return { plan, partitions: partitions as readonly PartitionRestorePlan[] }
}

/** From now on, no worker may write for this load. Running workers stop when they see this marker. */
export const markLoadEnded = (markers: LoadMarkerStore, id: string, signal: AbortSignal): Promise<void> => writeMarker(markers, `${id}.over.json`, signal)

const buildClaimName = (id: string, shard: number, number: number): string => `${id}.shard-${shard}.${number}`

/** False: another kdr has just taken the same number. */
export const tryClaimShard = async (markers: LoadMarkerStore, id: string, shard: number, number: number, signal: AbortSignal): Promise<boolean> => {
  try {
    await markers.store.put(`${buildClaimName(id, shard, number)}.json`, serializeMarker({ by: markers.processes.own }), signal)
    return true
  } catch (error) {
    if (isAlreadyExists(error)) return false
    throw error
  }
}

export const releaseShardClaim = (markers: LoadMarkerStore, id: string, shard: number, number: number, signal: AbortSignal): Promise<void> =>
  writeMarker(markers, `${buildClaimName(id, shard, number)}.left.json`, signal)

const claimSchema = v.object({ by: v.custom<ProcessIdentity>((by) => v.is(v.looseObject({ pid: v.number() }), by)) })

/** The process behind a claim; null if the marker cannot be read. */
export const readClaimOwner = async (
  { store }: LoadMarkerStore,
  id: string,
  shard: number,
  number: number,
  signal: AbortSignal,
): Promise<ProcessIdentity | null> => {
  const name = `${buildClaimName(id, shard, number)}.json`
  try {
    const object = await store.head(name, signal)
    if (object === null) return null
    const text = (await store.read(name, { start: 0, end: object.bytes }, signal)).toString('utf8')
    return parseChecksummedJson(claimSchema, text, (why) => unreadableShardFileError(store, name, why)).by
  } catch (error) {
    signal.throwIfAborted()
    if (error instanceof KdrError) return null
    throw error
  }
}

/** Removes the files of a load that has ended, as far as the store allows it. The end marker goes last. */
export const removeLoadMarkers = async ({ store }: LoadMarkerStore, { id }: ShardedLoad, signal: AbortSignal): Promise<void> => {
  const names: string[] = []
  try {
    for await (const { name } of store.list({ prefix: `${id}.` }, signal)) names.push(name)
    const last = names.filter((name) => name.endsWith('.over.json'))
    await store.remove([...names.filter((name) => !last.includes(name)), ...last], signal)
  } catch (error) {
    if (!(error instanceof KdrError)) throw error
  }
}
