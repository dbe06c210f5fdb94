// Reads one shard of a backup into parts of its own. A shard that was killed begins again.
import { setMaxListeners } from 'node:events'
import { KdrError } from '../../errors.ts'
import { Checksum } from '../../model/checksum.ts'
import { sayCutShort } from '../create/cut-short.ts'
import { type PartitionPlan, placeOf, planRows } from '../create/ends.ts'
import { countersFor } from '../create/positions.ts'
import { readAll } from '../create/read-all.ts'
import { dropRecreated } from '../create/recreated.ts'
import type { CreateOptions, CreatePorts, Tell } from '../create/types.ts'
import { partName } from '../format/layout.ts'
import type { Manifest, PartFile } from '../format/manifest.ts'
import { manifestText } from '../format/manifest-text.ts'
import { OUTLIVES, patientLock } from '../write/patient-lock.ts'
import { openArchiveWriter } from '../write/write-archive.ts'
import { putLines, readLines, shardFile, unreadable } from './files.ts'
import type { ShardPlan, ShardRow } from './plan-shards.ts'
import { SHARD_PLAN } from './shapes.ts'

export interface ShardDone {
  readonly schema: 'kdr/shard/1'
  readonly parts: readonly PartFile[]
  readonly incomplete: readonly string[]
  readonly partitions: number
  readonly records: number
  readonly bytes: number
  /** The checksum of the bytes of its file `rows`; missing in the files of an older kdr. */
  readonly rows?: string
}

/** The records of a shard before each committed offset of a partition. */
export interface PositionRow {
  readonly place: string
  readonly indexes: readonly (readonly [offset: bigint, index: number | null])[]
}

export interface Shard {
  readonly name: string
  readonly shard: number
  /** No other kdr can read this shard, so that it needs no lock. */
  readonly alone?: boolean
}

type Reading = Pick<CreateOptions, 'bytesPerSecond' | 'parallel' | 'rack' | 'encryption' | 'holder'>

const planOf = async ({ store }: CreatePorts, { name, shard }: Shard, signal: AbortSignal) => {
  const plans = planRows()
  const committed = new Map<string, readonly bigint[]>()
  const take = ({ plan, committed: offsets }: ShardRow): void => {
    plans.push(plan)
    if (offsets.length > 0) committed.set(placeOf(plan), offsets)
  }
  const file = shardFile(name, shard, 'plan')
  const { head } = await readLines<ShardPlan, ShardRow>(store, file, SHARD_PLAN, take, signal)
  if (head.provisional.name !== name || head.shard !== shard) throw unreadable(store, file, `it is the plan of shard ${head.shard} of ${head.provisional.name}`)
  return { head, plans: plans.list() as readonly PartitionPlan[], committed }
}

async function* summed(pieces: Iterable<Buffer>, checksum: Checksum): AsyncGenerator<Buffer> {
  for (const piece of pieces) {
    checksum.addBytes(piece)
    yield piece
  }
}

/** All writers of one archive must encrypt for the same recipients. Throws `bad-key`. */
export const requireSameRecipients = ({ encryption }: Pick<CreateOptions, 'encryption'>, provisional: Manifest): void => {
  const listed = (recipients: readonly string[] = []): string => recipients.toSorted().join()
  if (listed(encryption?.recipients) === listed(provisional.encryption?.recipients)) return
  throw new KdrError(`${provisional.name} is encrypted for other recipients than this configuration names`, {
    code: 'bad-key',
    exit: 'usage',
    hint: 'use the same backup.encryption on every machine',
  })
}

const read = async (options: Reading, ports: CreatePorts, at: Shard, tell: Tell, signal: AbortSignal): Promise<ShardDone> => {
  const { store } = ports
  const { head, plans, committed } = await planOf(ports, at, signal)
  const { provisional, parts, topics } = head
  requireSameRecipients(options, provisional)
  // What a killed kdr left of this shard, also under Object Lock.
  const old = Array.from({ length: parts.count }, (_, index) => partName(at.name, parts.first + index))
  await store.remove([shardFile(at.name, at.shard, 'rows'), ...old], signal, { hide: true })
  const writer = openArchiveWriter({ store, name: at.name, provisional, encryption: options.encryption, parts }, signal)
  try {
    const counters = countersFor(committed, plans)
    const incomplete: string[] = []
    const reading = { ...options, rack: options.rack ?? head.rack ?? null, compression: provisional.compression, schemasTopic: head.schemasTopic }
    const partitions = await readAll(reading, ports, { plans, counters, writer }, tell, signal)
    const own = new Set(plans.map(({ topic }) => topic))
    await dropRecreated(ports.backup, { topics: topics.filter((topic) => own.has(topic)), partitions, counters, incomplete }, signal)
    await sayCutShort(ports, partitions, signal)
    const written = await writer.hand()
    const rows = partitions.list()
    const checksum = new Checksum()
    await store.put(
      shardFile(at.name, at.shard, 'rows'),
      summed(manifestText({ ...provisional, partitions: rows, entries: written.entries }), checksum),
      signal,
    )
    const [records, bytes] = rows.reduce(([sum, size], one) => [sum + one.records, size + one.bytes], [0, 0])
    const done: ShardDone = { schema: 'kdr/shard/1', parts: written.parts, incomplete, partitions: rows.length, records, bytes, rows: checksum.end() }
    function* positions(): Generator<PositionRow> {
      for (const [place, offsets] of committed) yield { place, indexes: offsets.map((offset) => [offset, counters.get(place)?.indexOf(offset) ?? null]) }
    }
    await putLines(store, shardFile(at.name, at.shard, 'done'), done, positions, signal)
    return done
  } catch (thrown) {
    await writer.abandon(thrown instanceof Error ? thrown : new Error(String(thrown))).catch(() => {})
    throw thrown
  }
}

/** Throws `store-locked` where another kdr reads this shard, `shard-done`, and the errors of `createBackup`. */
export const readShard = async (options: Reading, ports: CreatePorts, at: Shard, tell: Tell, signal: AbortSignal): Promise<ShardDone> => {
  const own = AbortSignal.any([signal])
  // Hundreds of requests listen to this signal at once: many listeners are no leak here.
  setMaxListeners(0, own)
  const wanted = { key: `shard-${at.shard}-of-${at.name}`, holder: options.holder, patience: OUTLIVES }
  const lock = at.alone === true ? null : await patientLock(ports, wanted, tell, own)
  try {
    if ((await ports.store.head(shardFile(at.name, at.shard, 'done'), own)) !== null)
      throw new KdrError(`shard ${at.shard} of ${at.name} is already stored`, { code: 'shard-done', exit: 'usage', hint: `kdr backup seal ${at.name}` })
    return await read(options, ports, at, tell, own)
  } finally {
    await lock?.release()
  }
}
