// The workers of a Job verify one backup together. Each hands in what it has found, as a file in the store; the last one has the result. A worker
// that was killed begins again, unless its file is there.
import * as v from 'valibot'
import { KdrError } from '../../errors.ts'
import { withChecksum } from '../../model/checksum.ts'
import type { BackupStore, BackupStoreReader } from '../../ports/backup-store.ts'
import type { Instant } from '../../units.ts'
import { BACKUP_NAME } from '../format/layout.ts'
import { parseJson } from '../format/parse-json.ts'
import { clearOld, FOLDER } from '../shards/bonds.ts'
import { textSource } from '../write/text-source.ts'
import type { Findings, Share } from './findings.ts'

export interface Worker extends Share {
  /** What the workers of one Job have in common, and no other Job. */
  readonly word: string
}

const fileOf = ({ word, of }: Worker, index: number): string => `${FOLDER}${word}.verified-${index + 1}-of-${of}.json`

const textOf = async (store: BackupStoreReader, file: string, signal: AbortSignal): Promise<string | null> => {
  const found = await store.head(file, signal)
  return found === null ? null : (await store.read(file, { start: 0, end: found.bytes }, signal)).toString('utf8')
}

/** Throws `object-exists` if another kdr was first. */
const put = async (store: BackupStore, file: string, text: string, signal: AbortSignal): Promise<void> => {
  try {
    await store.put(file, textSource(text), signal)
  } catch (thrown) {
    if (!(thrown instanceof KdrError) || thrown.code !== 'store-denied') throw thrown
    const why = `several workers need to write to ${store.where}: ${thrown.message}`
    throw new KdrError(why, { code: thrown.code, exit: thrown.exit, hint: 'one worker only reads: leave out --workers', cause: thrown })
  }
}

const Problems = v.array(v.object({ what: v.string(), where: v.string() }))
const Extent = v.object({ bytes: v.number(), partitions: v.number() })
const FindingsShape = v.object({
  schema: v.literal('kdr/verified-share/1'),
  chain: v.array(v.object({ name: v.string(), sha256: v.nullable(v.string()) })),
  files: Problems,
  broken: Problems,
  contents: v.array(v.array(v.object({ at: v.number(), problems: Problems, warnings: Problems }))),
  lacking: Problems,
  records: v.nullable(v.number()),
  seen: Extent,
  whole: Extent,
})

/** Damage to a worker's file says nothing about the backup. */
const notVerified = ({ where }: BackupStoreReader, file: string, why: string): KdrError =>
  new KdrError(`${file} in ${where} cannot be read: ${why}`, { code: 'not-verified', exit: 'unknown', hint: 'verify the backup again' })

/** An older kdr wrote only the name. */
const nameIn = (store: BackupStoreReader, file: string, text: string): string =>
  BACKUP_NAME.test(text) ? text : parseJson(v.object({ name: v.string() }), text, (why) => notVerified(store, file, why)).name

/** The backup that all workers verify: `choose` of the first, because a newer one may come meanwhile. */
export const agreeOn = async (store: BackupStore, { word }: Worker, choose: () => Promise<string>, now: Instant, signal: AbortSignal): Promise<string> => {
  const file = `${FOLDER}${word}.verify.txt`
  const before = await textOf(store, file, signal)
  if (before !== null) return nameIn(store, file, before)
  const name = await choose()
  await clearOld(store, now, signal)
  try {
    await put(store, file, JSON.stringify(withChecksum({ name })), signal)
  } catch (thrown) {
    if (!(thrown instanceof KdrError) || thrown.code !== 'object-exists') throw thrown
    return nameIn(store, file, (await textOf(store, file, signal)) ?? name)
  }
  return name
}

/** Whether an earlier life of this worker has handed in what it found. */
export const hasHandedIn = async (store: BackupStoreReader, worker: Worker, signal: AbortSignal): Promise<boolean> =>
  (await store.head(fileOf(worker, worker.index), signal)) !== null

export const handIn = (store: BackupStore, worker: Worker, findings: Findings, signal: AbortSignal): Promise<void> =>
  put(store, fileOf(worker, worker.index), JSON.stringify(withChecksum(findings)), signal)

/** The findings of all workers, in their order; null: one of them is still at work. */
export const handedIn = async (store: BackupStoreReader, worker: Worker, signal: AbortSignal): Promise<readonly Findings[] | null> => {
  const all: Findings[] = []
  for (let index = 0; index < worker.of; index += 1) {
    const file = fileOf(worker, index)
    const text = await textOf(store, file, signal)
    if (text === null) return null
    all.push(parseJson(FindingsShape, text, (why) => notVerified(store, file, why)))
  }
  return all
}
