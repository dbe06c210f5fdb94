// Merges consecutive archives of a chain, the members, into one, without reading the cluster. The result has the
// records of all members, and the date, the end offsets and the metadata of the last one. It stands in for that backup,
// so new backups can continue the chain during the merge.
//
// 1. Take the lock for merges, and finish or clear what a killed merge has left.
// 2. Write the archive, read it again and verify it.
// 3. Write its manifest file. Only from then on does it count.
//
// Nothing here deletes a member: see `listReplacedArchives`.

import { omitUndefined, sumBy } from '../../collections.ts'
import { hasCode, KdrError, onCode } from '../../errors.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import type { Clock } from '../../ports/clock.ts'
import { formatInstant, hours, type Instant, minutes } from '../../units.ts'
import type { BackupEventListener, CreateBackupOptions } from '../create/options.ts'
import { toManifestFileName } from '../format/backup-manifest.ts'
import type { ArchiveEncrypter, ArchiveKeyring } from '../format/encryption.ts'
import { CorruptArchiveError, formatArchiveProblem } from '../format/errors.ts'
import {
  IDENTITY_ENTRY_PATH,
  MERGED_FILE_PATTERN,
  METADATA_ENTRY_PATHS,
  parseSegmentPath,
  toContentPath,
} from '../format/layout.ts'
import { ARCHIVE_FORMAT, type ArchiveManifest, type BackupManifest, type MergeRecord } from '../format/manifest.ts'
import { scanBackupStore, scanStoreFor } from '../read/catalog.ts'
import type { CatalogCache } from '../read/catalog-cache.ts'
import { requireLink } from '../read/chain.ts'
import { findReplacedNames, getFirstSequence, getOriginal, linkBackups } from '../read/links.ts'
import { type IndexedArchive, openArchive } from '../read/read-archive.ts'
import {
  classifyUnlistedArchives,
  overlayManifestFile,
  rebuildManifestFile,
  writeRebuiltManifest,
} from '../read/unlisted-archives.ts'
import { findDamagedArchive, recordVerification } from '../read/verifications.ts'
import { verifyArchiveFiles } from '../read/verify-file.ts'
import { hasObject, listStoredNames, putSmallObject } from '../store/small-objects.ts'
import { withStoreLock } from '../store/store-lock.ts'
import { openArchiveWriter } from '../write/write-archive.ts'
import { copyEntry, mergePartitions } from './merge-partitions.ts'
import type { MergePlan } from './plan-merges.ts'
import { listMergedRestarts, markLossyRestarts } from './topic-restarts.ts'

export interface MergeOptions
  extends Pick<CreateBackupOptions, 'compression' | 'encryption' | 'kdrVersion' | 'holder'> {
  /**
   * The keys that decrypt the members. Without them, kdr copies encrypted entries as they are, and cannot join small
   * ones.
   */
  readonly keyring: ArchiveKeyring | null
}

export interface MergePorts {
  readonly store: BackupStore
  readonly clock: Clock
  readonly cache: CatalogCache
  readonly report: BackupEventListener
  /**
   * Returns whether kdr protect is still adding backups to this chain. No prune deletes such a chain, so a merge of it
   * does not need the lock of the store.
   */
  readonly isLive?: (chainId: string) => boolean
}

interface MergeContext extends MergePorts {
  readonly options: MergeOptions
  readonly signal: AbortSignal
}

const MERGE_LOCK_KEY = 'merges'
/** The locks of a killed merge are free after this time, also on another machine. */
const MERGE_LEASE_MS = minutes(1)
const MERGE_LOCK_TIMEOUT_MS = hours(1)

const underStoreLock = <T>({ store, clock, options, signal }: MergeContext, work: () => Promise<T>): Promise<T> => {
  const wait = { clock, report: () => {}, timeout: MERGE_LOCK_TIMEOUT_MS }
  return withStoreLock(store, { holder: options.holder, lease: MERGE_LEASE_MS, wait }, signal, work)
}

/** Returns the first problem of an archive that has no manifest file yet, or null if it has none. */
const findUnlistedProblem = async (
  { store, signal }: MergeContext,
  file: { readonly name: string; readonly text: Buffer },
  keyring: ArchiveKeyring | null,
): Promise<string | null> => {
  const [problem] = await verifyArchiveFiles(overlayManifestFile(store, file), file.name, keyring, () => {}, signal)
  return problem === undefined ? null : formatArchiveProblem(problem)
}

/**
 * Records in the store which merged archives `listReplacedArchives` has found damaged, so that a restore reads their
 * members instead.
 */
const recordDamagedMerges = async (
  { store, clock, cache, signal }: MergeContext,
  backups: readonly BackupManifest[],
) => {
  for (const { name, manifest } of backups.filter((one) => cache.verified.get(one.manifest.sha256) === false)) {
    await recordVerification(store, { backup: name, at: clock.now(), outcome: 'corrupt' }, { links: [name] }, signal)
    cache.verified.delete(manifest.sha256)
  }
}

/** Deletes the temporary files of killed merges. An archive that was already complete is verified and published. */
const finishKilledMerges = async (context: MergeContext): Promise<void> => {
  const { store, clock, cache, report, signal } = context
  await store.removeUnfinished({ olderThan: clock.now(), ours: MERGED_FILE_PATTERN }, signal)
  const { backups, loose: unlistedFiles } = await scanBackupStore(store, signal, cache)
  await recordDamagedMerges(context, backups)
  const parts = unlistedFiles.filter(({ name }) => MERGED_FILE_PATTERN.test(name))
  const replaced = new Set(backups.flatMap(({ merged }) => merged?.replaces.map(({ name }) => name) ?? []))
  for (const { name, kind } of await classifyUnlistedArchives(store, parts, signal)) {
    // An archive is `whole` if it was written to its end. If a later merge has replaced it, it lacks its manifest file
    // because kdr was deleting it.
    if (kind !== 'whole' || replaced.has(name)) continue
    const file = await rebuildManifestFile(store, name, signal).catch(onCode(null, 'archive-corrupt'))
    if (file === null || (await findUnlistedProblem(context, file, null)) !== null) continue
    await underStoreLock(context, () => writeRebuiltManifest(store, file, signal))
    report({ type: 'note', text: `${name} was merged when kdr was killed: kdr has verified and listed it` })
  }
}

/** Returns whether the plan is still valid: the store has all its members, and no other merge has replaced them. */
const isStillDue = async ({ store, cache, signal }: MergeContext, { members }: MergePlan): Promise<boolean> => {
  const listing = await scanStoreFor(store, { around: members.map(({ name }) => name), cache }, signal)
  const links = linkBackups(listing)
  const [listed, replaced] = [new Set(listing.backups.map(({ name }) => name)), findReplacedNames(listing, links)]
  return members.every(({ name }) => listed.has(name) && links.isUsable(name) && !replaced.has(name))
}

/**
 * Returns a free name from the time of the last member and the number of backups:
 * `incremental_backup_20261123_031550_6`.
 */
const chooseMergedName = async ({ store, signal }: MergeContext, { members }: MergePlan): Promise<string> => {
  const [first, last] = [members[0] as BackupManifest, members.at(-1) as BackupManifest]
  const time =
    /\d{8}_\d{6}(?:\d{3})?/.exec(last.name)?.[0] ?? last.date.slice(0, 19).replaceAll(/[-:]/g, '').replace('T', '_')
  for (let count = last.chain.sequence - getFirstSequence(first) + 1; ; count += 1) {
    const name = `incremental_backup_${time}_${count}`
    if ((await listStoredNames(store, `${name}.`, signal)).length === 0) return name
  }
}

/**
 * Returns the encrypter for new entries, or 'copy' if kdr cannot decrypt the members, or would encrypt for other
 * recipients.
 */
const chooseEncryption = async (
  { options: { encryption, keyring }, signal }: MergeContext,
  last: IndexedArchive,
): Promise<ArchiveEncrypter | 'copy' | null> => {
  const recipients = last.manifest.encryption?.recipients
  if (recipients === undefined) return null
  if (keyring === null || encryption?.recipients.toSorted().join() !== recipients.toSorted().join()) return 'copy'
  // Reading one entry shows whether the keyring opens the members.
  return last.entry(METADATA_ENTRY_PATHS.topics, signal).then(() => encryption, onCode('copy' as const, 'wrong-key'))
}

/**
 * Throws unless all members are encrypted for the same age identity (private key). Only then can their encrypted
 * entries be copied into one archive. With a passphrase, each archive may have an identity of its own.
 */
const requireOneIdentity = (members: readonly IndexedArchive[]): void => {
  if (new Set(members.map(({ index }) => index.find(IDENTITY_ENTRY_PATH)?.entry.sha256)).size === 1) return
  throw new KdrError(`kdr cannot merge ${members[0]?.manifest.name} and later backups without their passphrase`, {
    code: 'wrong-key',
    exit: 'wrongKey',
    hint: 'set the passphrase and the recipients of these backups in backup.encryption of the configuration',
  })
}

/**
 * Builds the manifest with which the merged archive begins. It is that of the last member, except for the fields about
 * the parent, which come from the first. It has no partitions or entries yet.
 */
const buildProvisionalMergeManifest = async (
  context: MergeContext,
  plan: MergePlan,
  members: readonly IndexedArchive[],
): Promise<ArchiveManifest> => {
  const { manifest: first } = members[0] as IndexedArchive
  const { since_timestamp, restarts, mends_parent, merged, ...last } = (members.at(-1) as IndexedArchive).manifest
  return {
    ...last,
    ...omitUndefined({
      since_timestamp: first.since_timestamp,
      restarts: await listMergedRestarts(context, members),
      mends_parent: first.mends_parent,
    }),
    format: ARCHIVE_FORMAT,
    name: await chooseMergedName(context, plan),
    kdr_version: context.options.kdrVersion,
    chain: { ...last.chain, parent: first.chain.parent },
    partitions: [],
    entries: [],
  }
}

/** Completes the provisional manifest with the merged partitions, and with the record of what was merged. */
const buildFinalMergeManifest = (
  provisional: ArchiveManifest,
  { members }: MergePlan,
  { partitions, earlierGaps }: Awaited<ReturnType<typeof mergePartitions>>,
  now: Instant,
): ArchiveManifest => {
  const [first, last] = [members[0] as BackupManifest, members.at(-1) as BackupManifest]
  const merged: MergeRecord = {
    stands_for: getOriginal(last),
    first_sequence: getFirstSequence(first),
    at: formatInstant(now),
    replaces: members.map(({ name, manifest }) => ({ name, sha256: manifest.sha256 })),
    dropped_records: 0,
    earlier_gaps: earlierGaps.length > 0 || last.merged?.earlier_gaps === true,
  }
  return {
    ...provisional,
    merged,
    // The merged archive has the metadata of the last member only. So an earlier member makes it incomplete only by
    // missing records, not by missing metadata.
    status: earlierGaps.length > 0 ? 'incomplete' : provisional.status,
    incomplete: [...earlierGaps, ...provisional.incomplete],
    backup_size_bytes: sumBy(partitions, ({ bytes }) => bytes),
    partitions,
  }
}

/** Verifies the stored archive, then writes its manifest file. */
const publishMergedArchive = async (
  context: MergeContext,
  { members }: MergePlan,
  file: { readonly name: string; readonly text: Buffer },
  keyring: ArchiveKeyring | null,
): Promise<void> => {
  const { store, signal } = context
  const problem = await findUnlistedProblem(context, file, keyring)
  if (problem !== null)
    throw new KdrError(`kdr deleted the merged archive ${file.name} because it could not read it again: ${problem}`, {
      code: 'archive-unreadable',
      hint: 'the backups that kdr wanted to merge are unchanged; check the disk or the server of the store',
    })

  const { name: last, chain } = members.at(-1) as BackupManifest
  const writeManifestFile = async (): Promise<void> => {
    // A prune deletes a chain from its newest backup on. So if the last member still exists, the rest of the chain does
    // too.
    if (!(await hasObject(store, toManifestFileName(last), signal)))
      throw new KdrError(`${last} was deleted while kdr merged it`, { code: 'no-such-backup', exit: 'noSuchStore' })
    await putSmallObject(store, toManifestFileName(file.name), file.text, signal)
  }

  await (context.isLive?.(chain.id) === true ? writeManifestFile() : underStoreLock(context, writeManifestFile))
}

/**
 * Writes and verifies the merged archive, and then writes its manifest file. Returns null, and writes nothing, if the
 * merge would lose records because a member reads a topic again from its start (see topic-restarts.ts). The next plan
 * avoids that merge.
 */
const writeMergedArchive = async (context: MergeContext, plan: MergePlan): Promise<BackupManifest | null> => {
  const { store, clock, options, signal } = context
  const members: IndexedArchive[] = []
  for (const { name } of plan.members) {
    const [before, archive] = [members.at(-1), await openArchive(store, name, options.keyring, signal)]
    if (before !== undefined) requireLink(archive, before)
    members.push(archive)
  }
  if (markLossyRestarts(members, context.cache)) return null

  const last = members.at(-1) as IndexedArchive
  const encryption = await chooseEncryption(context, last)
  const copiesEntries = encryption === 'copy'
  if (copiesEntries) requireOneIdentity(members)
  const provisional = await buildProvisionalMergeManifest(context, plan, members)
  const { name } = provisional
  const writer = openArchiveWriter({ store, name, provisional, encryption: copiesEntries ? null : encryption }, signal)

  try {
    // First take over the metadata of the last member. Its private key (the identity) is needed only with copied
    // entries, because the writer otherwise adds its own.
    for (const { path } of last.manifest.entries) {
      if (parseSegmentPath(path) !== null) continue
      if (copiesEntries) await copyEntry({ writer, signal }, last, path)
      else if (path !== IDENTITY_ENTRY_PATH) await writer.add(toContentPath(path), await last.entry(path, signal))
    }
    const written = await mergePartitions({
      members,
      writer,
      compression: copiesEntries ? null : options.compression,
      signal,
    })
    return await writer.finish(buildFinalMergeManifest(provisional, plan, written, clock.now()), (text) =>
      publishMergedArchive(context, plan, { name, text: Buffer.from(text) }, copiesEntries ? null : options.keyring),
    )
  } catch (error) {
    await writer.abandon(error).catch(() => {})
    throw error
  }
}

/** Records damage that a merge has found, as a verification would, so that the next backup does not build on it. */
const recordDamage = async ({ store, clock, signal }: MergeContext, { members }: MergePlan, error: unknown) => {
  if (!(error instanceof CorruptArchiveError)) return
  const links = members.map(({ name }) => name)
  const backup = findDamagedArchive(error.problem, links)
  if (backup === undefined) return
  const result = { name: backup, outcome: 'corrupt', links: [backup], problems: [error.problem] } as const
  await recordVerification(store, { backup, at: clock.now(), outcome: 'corrupt' }, result, signal)
}

/**
 * Runs one plan of `planMerges`. Returns the new archive, or null if the plan is out of date. Throws `store-locked`,
 * `archive-corrupt`, `wrong-key`, the store's errors and the signal's reason. After an error or a kill, the members are
 * as they were.
 */
const mergeArchives = async (context: MergeContext, plan: MergePlan): Promise<BackupManifest | null> => {
  if (!(await isStillDue(context, plan))) return null
  try {
    const merged = await writeMergedArchive(context, plan)
    if (merged !== null) context.cache.verified.set(merged.manifest.sha256, true)
    return merged
  } catch (error) {
    if (hasCode(error, 'no-such-backup')) return null
    await recordDamage(context, plan, error)
    throw error
  }
}

/**
 * Takes the lock for merges, and gives `work` a function that runs one plan. Throws `store-locked` (exit 8) while
 * another process merges.
 */
export const withMerger = <T>(
  options: MergeOptions,
  ports: MergePorts,
  signal: AbortSignal,
  work: (merge: (plan: MergePlan) => Promise<BackupManifest | null>) => Promise<T>,
): Promise<T> => {
  const context = { ...ports, options, signal }
  return withStoreLock(
    ports.store,
    { holder: options.holder, key: MERGE_LOCK_KEY, lease: MERGE_LEASE_MS },
    signal,
    async () => {
      await finishKilledMerges(context)
      return work((plan) => mergeArchives(context, plan))
    },
  )
}
