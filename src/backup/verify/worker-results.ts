// Coordinates the workers (pods) of a Kubernetes Job that verify one backup together. Each writes its findings to a
// file in the backup store, and the last one to finish computes the result. A worker that was killed starts its share
// again, unless its file exists.
import * as v from 'valibot'
import { KdrError, onCode } from '../../errors.ts'
import { withChecksum } from '../../model/formats/checksum.ts'
import type { BackupStore, BackupStoreReader } from '../../ports/backup-store.ts'
import type { Instant } from '../../units.ts'
import { parseChecksummedJson } from '../format/json.ts'
import type { VerifyFindings, VerifyShard } from '../read/verifications.ts'
import { isOldJobMarker, JOB_MARKERS_FOLDER } from '../store/marker-files.ts'
import {
  hasObject,
  listStoredObjects,
  putSmallObject,
  readSmallObject,
  removeIfPermitted,
} from '../store/small-objects.ts'

export interface VerifyWorker extends VerifyShard {
  /** A token that is unique to the Job. */
  readonly jobToken: string
}

const toFindingsFileName = ({ jobToken, of }: VerifyWorker, index: number): string =>
  `${JOB_MARKERS_FOLDER}${jobToken}.verified-${index + 1}-of-${of}.json`

/** Writes a file through which the workers coordinate. Throws `object-exists` if another kdr was first. */
const writeWorkerFile = async (store: BackupStore, file: string, text: string, signal: AbortSignal): Promise<void> => {
  try {
    await putSmallObject(store, file, text, signal)
  } catch (error) {
    if (!(error instanceof KdrError) || error.code !== 'store-denied') throw error
    const why = `several workers need to write to ${store.location}: ${error.message}`
    throw new KdrError(why, {
      code: error.code,
      exit: error.exit,
      hint: 'one worker only reads: leave out --workers',
      cause: error,
    })
  }
}

const problemsSchema = v.array(v.object({ what: v.string(), where: v.string() }))
const coverageSchema = v.object({ bytes: v.number(), partitions: v.number() })
const findingsSchema = v.object({
  schema: v.literal('kdr/verified-share/1'),
  chain: v.array(v.object({ name: v.string(), sha256: v.nullable(v.string()) })),
  files: problemsSchema,
  broken: problemsSchema,
  contents: v.array(v.array(v.object({ at: v.number(), problems: problemsSchema, warnings: problemsSchema }))),
  lacking: problemsSchema,
  records: v.nullable(v.number()),
  undecrypted: v.optional(v.literal(true)),
  seen: coverageSchema,
  whole: coverageSchema,
})

/**
 * Builds the error for a worker's file that is damaged. That says nothing about the backup, which then counts as not
 * verified.
 */
const notVerifiedError = ({ location }: BackupStoreReader, file: string, why: string): KdrError =>
  new KdrError(`${file} in ${location} cannot be read: ${why}`, {
    code: 'not-verified',
    exit: 'unknown',
    hint: 'verify the backup again',
  })

/** Returns the backup name in the workers' file. */
const parseAgreedName = (store: BackupStoreReader, file: string, text: string): string =>
  parseChecksummedJson(v.object({ name: v.string() }), text, (why) => notVerifiedError(store, file, why)).name

/**
 * Returns the name of the backup that all workers verify. The first worker calls `choose` and stores the result,
 * because a newer backup may appear before the others start.
 */
export const agreeOnBackupToVerify = async (
  store: BackupStore,
  { jobToken }: VerifyWorker,
  choose: () => Promise<string>,
  now: Instant,
  signal: AbortSignal,
) => {
  const file = `${JOB_MARKERS_FOLDER}${jobToken}.verify.txt`
  const agreed = await readSmallObject(store, file, signal)
  if (agreed !== null) return parseAgreedName(store, file, String(agreed))

  const name = await choose()
  const oldMarkers = (await listStoredObjects(store, JOB_MARKERS_FOLDER, signal)).flatMap((marker) =>
    isOldJobMarker(marker, now) ? [marker.name] : [],
  )
  await removeIfPermitted(store, oldMarkers, signal)
  const wasFirst = await writeWorkerFile(store, file, JSON.stringify(withChecksum({ name })), signal).then(
    () => true,
    onCode(false, 'object-exists'),
  )
  return wasFirst ? name : parseAgreedName(store, file, String((await readSmallObject(store, file, signal)) ?? name))
}

/** Returns whether this worker wrote its findings before it was restarted. */
export const hasSubmittedFindings = (
  store: BackupStoreReader,
  worker: VerifyWorker,
  signal: AbortSignal,
): Promise<boolean> => hasObject(store, toFindingsFileName(worker, worker.index), signal)

/** Writes this worker's findings to the store. */
export const submitVerifyFindings = (
  store: BackupStore,
  worker: VerifyWorker,
  findings: VerifyFindings,
  signal: AbortSignal,
): Promise<void> =>
  writeWorkerFile(store, toFindingsFileName(worker, worker.index), JSON.stringify(withChecksum(findings)), signal)

/** Returns the findings of all workers, in their order, or null if one of them is still at work. */
export const collectVerifyFindings = async (
  store: BackupStoreReader,
  worker: VerifyWorker,
  signal: AbortSignal,
): Promise<readonly VerifyFindings[] | null> => {
  const all: VerifyFindings[] = []
  for (let index = 0; index < worker.of; index += 1) {
    const file = toFindingsFileName(worker, index)
    const text = await readSmallObject(store, file, signal)
    if (text === null) return null
    all.push(parseChecksummedJson(findingsSchema, String(text), (why) => notVerifiedError(store, file, why)))
  }
  return all
}
