// Makes a backup of the shards that several kdr have written: checks that each is there, adds what is no record, and writes the
// manifest last.
import { KdrError } from '../../errors.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { formatInstant } from '../../units.ts'
import { writeMetadata } from '../create/create-backup.ts'
import { groupsText, groupsWithPlaces } from '../create/describe.ts'
import { finalOf, resultOf } from '../create/ending.ts'
import type { CreateOptions, CreatePorts, CreateResult } from '../create/types.ts'
import { sidecarName } from '../format/backup-manifest.ts'
import { corrupt, type Problem } from '../format/damage.ts'
import { METADATA } from '../format/layout.ts'
import { openArchive, readManifests } from '../read/read-archive.ts'
import { withSidecar } from '../read/relist.ts'
import { metadataProblems } from '../verify/check-metadata.ts'
import { checkMetadata, UnreadableArchive } from '../verify/check-own.ts'
import { glanceAtEnds, verifyFile } from '../verify/verify-file.ts'
import { verifyRecords } from '../verify/verify-records.ts'
import { removeSpent } from '../write/remove-spent.ts'
import { STORE_LOCK } from '../write/store-lock.ts'
import { openArchiveWriter } from '../write/write-archive.ts'
import { isShardFile, PLAN } from './files.ts'
import { type Gathered, gather, shardsDamaged } from './gather.ts'
import { requireSameRecipients } from './read-shard.ts'

type Ports = Pick<CreatePorts, 'store' | 'clock'>
type Options = Pick<CreateOptions, 'encryption' | 'holder'>

export interface SealResult extends CreateResult {
  /** An older kdr wrote files without checksums. kdr has compared them with the parts, which have no topic settings, ACLs or schemas. */
  readonly unchecked: boolean
}

/** Up to this size, reading all parts costs seconds. Above it, one kdr would need longer than all shards did. */
const READ_WHOLE_BYTES = 256 << 20

const NO_PROGRESS = (): void => {}

/** Reads the archive from the store as it will be. Files without a checksum prove nothing, so then every record is compared with them. */
const problemsInParts = async (store: BackupStoreReader, { name, parts, checksummed }: Gathered, signal: AbortSignal): Promise<readonly Problem[]> => {
  if (checksummed && parts.reduce((sum, { bytes }) => sum + bytes, 0) > READ_WHOLE_BYTES)
    return glanceAtEnds(store, await readManifests(store, name, signal), signal)
  const problems = await verifyFile(store, name, null, NO_PROGRESS, signal)
  if (checksummed || problems.length > 0) return problems
  const archive = await openArchive(store, name, null, signal)
  return archive.sidecar.encrypted ? [] : (await verifyRecords(archive, NO_PROGRESS, signal)).found.flatMap((found) => found.problems)
}

const refuseAny = (name: string, [problem]: readonly Problem[]): void => {
  if (problem !== undefined) throw shardsDamaged(name, `${problem.where}: ${problem.what}`)
}

const writeLastPart = async (options: Options, { store, clock }: Ports, gathered: Gathered, signal: AbortSignal): Promise<CreateResult> => {
  const { name, plan, groups } = gathered
  const { provisional } = plan
  const incomplete = [...plan.seen.incomplete, ...gathered.incomplete, ...gathered.doubts()]
  const seen = { ...plan.seen, groups, chosen: { ...plan.seen.chosen, plans: [] }, incomplete }
  const counterOf = (indexes: ReadonlyMap<bigint, number | null>) => ({ indexOf: (offset: bigint) => indexes.get(offset) ?? null })
  const counters = new Map([...gathered.positions].map(([place, indexes]) => [place, counterOf(new Map(indexes))]))
  checkMetadata(name, seen.metadata, groupsWithPlaces(groups, counters))
  const manifest = finalOf(provisional, seen, gathered.partitions.list(), formatInstant(clock.now()))
  refuseAny(name, metadataProblems(manifest, { ...seen.metadata, groups: [] }))
  const parts = { first: plan.parts + 1, count: null }
  // What a killed seal left.
  await store.remove([`${name}.part-${parts.first}.tar.gz`], signal, { hide: true })
  const before = { parts: gathered.parts, entries: gathered.entries.list() }
  const writer = openArchiveWriter({ store, name, provisional, encryption: options.encryption, parts, before }, signal)
  try {
    await writeMetadata(writer, seen.metadata)
    await writer.addText(METADATA.groups, () => groupsText(groupsWithPlaces(groups, counters)))
    const check = async (text: string): Promise<void> =>
      refuseAny(name, await problemsInParts(withSidecar(store, { name, text: Buffer.from(text) }), gathered, signal))
    return resultOf(manifest, await writer.finish(manifest, check), seen)
  } catch (thrown) {
    await writer.abandon(thrown instanceof Error ? thrown : new Error(String(thrown))).catch(() => {})
    throw thrown
  }
}

const seal = async (options: Options, ports: Ports, name: string, signal: AbortSignal): Promise<SealResult> => {
  const gathered = await gather(ports.store, name, signal)
  requireSameRecipients(options, gathered.plan.provisional)
  try {
    return { ...(await writeLastPart(options, ports, gathered, signal)), unchecked: !gathered.checksummed }
  } catch (thrown) {
    // The shards are still there, and without checksums the likely cause is damage to their files.
    throw thrown instanceof UnreadableArchive && !gathered.checksummed ? shardsDamaged(name, thrown.why) : thrown
  }
}

/** A kdr that was killed after it had written the manifest could not say so. */
const sealedBefore = async ({ store }: Ports, name: string, signal: AbortSignal): Promise<SealResult | null> => {
  if ((await store.head(sidecarName(name), signal)) === null) return null
  const { manifest, sidecar, problems } = await readManifests(store, name, signal)
  for (const problem of problems) throw corrupt(problem)
  return { ...resultOf(manifest, sidecar, { chosen: { forcedFull: null } }), unchecked: false }
}

/** As `sealBackup`; the caller has the lock of the store. */
export const sealLocked = async (options: Options, ports: Ports, name: string, signal: AbortSignal): Promise<SealResult> => {
  const { store } = ports
  const before = await sealedBefore(ports, name, signal)
  if (before === null && (await store.head(`${name}${PLAN}`, signal)) === null)
    throw new KdrError(`there is no backup ${name} in ${store.where} that waits to be sealed`, {
      code: 'no-such-backup',
      exit: 'noSuchStore',
      hint: 'kdr backup create --shard 1/4 begins one',
    })
  const result = before ?? (await seal(options, ports, name, signal))
  // The plan is the last of them, so that a kdr which is killed here can go on.
  const files: string[] = []
  for await (const object of store.list({ prefix: name }, signal)) if (isShardFile(object.name, name)) files.push(object.name)
  await removeSpent(store, files, signal)
  return result
}

/** Throws `no-such-backup`, `shards-missing` (exit 5), `shard-unreadable`, `shard-damaged`. The shards stay if the backup cannot be made. */
export const sealBackup = async (options: Options, ports: Ports, name: string, signal: AbortSignal): Promise<SealResult> => {
  const lock = await ports.store.lock(STORE_LOCK, options.holder, signal)
  try {
    return await sealLocked(options, ports, name, signal)
  } finally {
    await lock.release()
  }
}
