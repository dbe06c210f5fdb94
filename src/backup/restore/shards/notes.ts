// What several kdr tell each other while they load one restore: small files beside the backups. Each is written once and never changed, and
// nothing depends on its removal, so a store that keeps every object works, too.
import * as v from 'valibot'
import { KdrError } from '../../../errors.ts'
import { withChecksum } from '../../../model/checksum.ts'
import type { BackupStore } from '../../../ports/backup-store.ts'
import type { ProducerIdentity } from '../../../ports/kafka-backup.ts'
import type { Loaders } from '../../../ports/loaders.ts'
import type { Processes, ProcessMark } from '../../../ports/processes.ts'
import type { Millis } from '../../../units.ts'
import { parseJson } from '../../format/parse-json.ts'
import { putLines, readLines, unreadable } from '../../shards/files.ts'
import type { RestoreOptions } from '../options.ts'
import type { PartitionPlan } from '../plan.ts'

/** The store, and who this kdr is. */
export interface Notes {
  readonly store: BackupStore
  readonly processes: Processes
}

/** How the kdr of a restore find each other. */
export interface Sharing {
  readonly notes: Notes
  /** How long another shard may load nothing before this kdr takes it over. */
  readonly patience: Millis
  /** Pods that load all records. */
  readonly loaders?: Loaders
}

/** Written when the load is approved and in the journal of its run. Its lines are the partitions. */
export interface LoadPlan {
  readonly schema: 'kdr/restore-plan/1'
  readonly run: string
  readonly by: ProcessMark
  readonly of: number
  readonly options: RestoreOptions
  readonly archives: readonly { readonly name: string; readonly sha256: string }[]
  /** All kdr of a load write as one producer, so that Kafka itself refuses a batch that is not the next one. */
  readonly producer: ProducerIdentity
}

/** Who has taken a shard: each kdr gets the next number, and the last one has it. */
interface Claims {
  readonly last: number
  /** Those that have not said that they have stopped writing. */
  readonly open: readonly number[]
}

export interface SharedLoad {
  /** The beginning of the names of its files. */
  readonly id: string
  /** No kdr may write for it any longer. */
  readonly over: boolean
  readonly claims: ReadonlyMap<number, Claims>
}

/** The kdr that leads takes this shard last. The others begin when they see it. */
const LEADS = 1
/** The same where pods load all shards. */
export const LEADS_PODS = 0

export const hasBegun = ({ claims }: SharedLoad, { options }: LoadPlan): boolean => claims.has(options.pods === undefined ? LEADS : LEADS_PODS)

const FOLDER = 'restores/'
const NAME = /^(restores\/[\w-]+\.[\w-]+)\.(?:(plan|over)|shard-(\d+)\.(\d+)(\.left)?)\.json$/

/** All loads into one cluster. */
const loadsOf = (cluster: string): string => `${FOLDER}${cluster.replaceAll(/[^\w-]/g, '-')}.`

/** All loads of one run. Each has a random ending, because a run that was stopped may load again. */
export const loadsOfRun = (cluster: string, run: string): string => `${loadsOf(cluster)}${run}-`

/** Pure. In the order of their runs. Leaves out what has no plan. */
export const loadsIn = (names: readonly string[]): readonly SharedLoad[] => {
  const parsed = names.flatMap((name) => {
    const [, id, word, shard, number, left] = NAME.exec(name) ?? []
    return id === undefined ? [] : [{ id, word, shard: Number(shard), number: Number(number), left: left !== undefined }]
  })
  const planned = parsed.filter(({ word }) => word === 'plan').sort((a, b) => (a.id < b.id ? -1 : 1))
  return planned.map(({ id }) => {
    const own = parsed.filter((file) => file.id === id)
    const taken = own.filter(({ word, left }) => word === undefined && !left)
    const stopped = new Set(own.flatMap(({ shard, number, left }) => (left ? [`${shard} ${number}`] : [])))
    const claimsOf = (shard: number): Claims => {
      const numbers = taken.flatMap((claimed) => (claimed.shard === shard ? [claimed.number] : [])).sort((a, b) => a - b)
      return { last: numbers.at(-1) ?? 0, open: numbers.filter((number) => !stopped.has(`${shard} ${number}`)) }
    }
    return {
      id,
      over: own.some(({ word }) => word === 'over'),
      claims: new Map([...new Set(taken.map(({ shard }) => shard))].map((shard) => [shard, claimsOf(shard)])),
    }
  })
}

const listed = async ({ store }: Notes, prefix: string, signal: AbortSignal): Promise<readonly SharedLoad[]> => {
  const names: string[] = []
  for await (const { name } of store.list({ prefix }, signal)) names.push(name)
  return loadsIn(names)
}

export const sharedLoads = (notes: Notes, cluster: string, signal: AbortSignal): Promise<readonly SharedLoad[]> => listed(notes, loadsOf(cluster), signal)

/** null: its plan is gone. */
export const sharedLoad = async (notes: Notes, id: string, signal: AbortSignal): Promise<SharedLoad | null> =>
  (await listed(notes, `${id}.`, signal)).find((load) => load.id === id) ?? null

const isThere = (thrown: unknown): boolean => thrown instanceof KdrError && thrown.code === 'object-exists'

async function* once(value: object): AsyncGenerator<Buffer> {
  yield Buffer.from(`${JSON.stringify(withChecksum(value))}\n`)
}

/** Writes a note that may be there already. */
const say = async ({ store, processes }: Notes, name: string, signal: AbortSignal): Promise<void> => {
  await store.put(name, once({ by: processes.own }), signal).catch((thrown: unknown) => {
    if (!isThere(thrown)) throw thrown
  })
}

export const publish = async (notes: Notes, id: string, plan: LoadPlan, partitions: readonly PartitionPlan[], signal: AbortSignal): Promise<void> => {
  await putLines(notes.store, `${id}.plan.json`, plan, () => partitions, signal)
}

/** The plan of an older kdr has no checksum. */
const PLAN_LINES = {
  head: v.looseObject({ schema: v.string() }),
  row: v.looseObject({ topic: v.string(), target: v.string(), partition: v.number(), base: v.bigint(), records: v.number() }),
}

export const readPlan = async ({ store }: Notes, { id }: SharedLoad, signal: AbortSignal) => {
  const partitions: PartitionPlan[] = []
  const { head: plan } = await readLines<LoadPlan, PartitionPlan>(store, `${id}.plan.json`, PLAN_LINES, (row) => void partitions.push(row), signal)
  if (plan.schema !== 'kdr/restore-plan/1')
    throw new KdrError(`${id}.plan.json in ${store.where} is from another version of kdr`, { code: 'shard-unreadable', exit: 'usage', hint: 'use one version' })
  return { plan, partitions: partitions as readonly PartitionPlan[] }
}

/** From now on, no kdr may write for this load. Those that do stop when they see this. */
export const endLoad = (notes: Notes, id: string, signal: AbortSignal): Promise<void> => say(notes, `${id}.over.json`, signal)

const claimName = (id: string, shard: number, number: number): string => `${id}.shard-${shard}.${number}`

/** False: another kdr has just taken the same number. */
export const claim = async (notes: Notes, id: string, shard: number, number: number, signal: AbortSignal): Promise<boolean> => {
  try {
    await notes.store.put(`${claimName(id, shard, number)}.json`, once({ by: notes.processes.own }), signal)
    return true
  } catch (thrown) {
    if (isThere(thrown)) return false
    throw thrown
  }
}

export const leave = (notes: Notes, id: string, shard: number, number: number, signal: AbortSignal): Promise<void> =>
  say(notes, `${claimName(id, shard, number)}.left.json`, signal)

const Claim = v.object({ by: v.custom<ProcessMark>((by) => v.is(v.looseObject({ pid: v.number() }), by)) })

/** The process behind a claim; null if the note cannot be read. */
export const claimant = async ({ store }: Notes, id: string, shard: number, number: number, signal: AbortSignal): Promise<ProcessMark | null> => {
  const name = `${claimName(id, shard, number)}.json`
  try {
    const object = await store.head(name, signal)
    if (object === null) return null
    const text = (await store.read(name, { start: 0, end: object.bytes }, signal)).toString('utf8')
    return parseJson(Claim, text, (why) => unreadable(store, name, why)).by
  } catch (thrown) {
    signal.throwIfAborted()
    if (thrown instanceof KdrError) return null
    throw thrown
  }
}

/** Removes the files of a load that is over, as far as the store allows it. The note that it is over goes last. */
export const clearNotes = async ({ store }: Notes, { id }: SharedLoad, signal: AbortSignal): Promise<void> => {
  const names: string[] = []
  try {
    for await (const { name } of store.list({ prefix: `${id}.` }, signal)) names.push(name)
    const last = names.filter((name) => name.endsWith('.over.json'))
    await store.remove([...names.filter((name) => !last.includes(name)), ...last], signal)
  } catch (thrown) {
    if (!(thrown instanceof KdrError)) throw thrown
  }
}
