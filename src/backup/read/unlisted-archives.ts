// Handles archives that have no manifest file beside them. Such an archive is an interrupted or running backup, a
// complete one that lost the file, or a foreign file. Its beginning and its end show which: only a complete one ends
// with its final manifest. So kdr never deletes a foreign file or an archive that can still be restored, and it can
// write a lost manifest file again.
//
// kdr writes a provisional manifest at the start of an archive, and the final one at its end. Each tar entry is a gzip
// member of its own, either deflated or stored without compression.
import { constants, gunzipSync } from 'node:zlib'
import { KdrError } from '../../errors.ts'
import { advise, kdrNext } from '../../model/advice.ts'
import { crc32 } from '../../model/batches/batch.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { BackupStore, BackupStoreReader, StoredObject } from '../../ports/backup-store.ts'
import { KIB, MIB, TAR_BLOCK_BYTES } from '../../units.ts'
import { buildBackupManifest, serializeBackupManifest, toManifestFileName } from '../format/backup-manifest.ts'
import { ArchiveDamageError, formatArchiveProblem, isUnreadableArchive } from '../format/errors.ts'
import {
  computeStoredMemberBytes,
  DEFLATED_HEADER_BYTES,
  findDeflatedHeaders,
  isDeflatedMemberStart,
  isStoredMemberStart,
  readDeflatedHeaderCrc,
} from '../format/gzip-member.ts'
import { PART_SUFFIX_PATTERN, readTarEntrySize, toPartFileName } from '../format/layout.ts'
import {
  type ArchiveManifest,
  type BackupChainLink,
  type BackupManifest,
  MANIFEST_ENTRY_PATH,
} from '../format/manifest.ts'
import { hasObject, putSmallObject } from '../store/small-objects.ts'
import { withStoreLock } from '../store/store-lock.ts'
import { buildPartEnd, checkManifestConsistency, findBackupNameProblems, PART_END_BYTES } from './check-manifest.ts'
import { STORE_READ_CONCURRENCY } from './manifest-files.ts'
import { readArchiveManifestInRange } from './read-archive.ts'

interface FinalManifest {
  readonly manifest: ArchiveManifest
  readonly location: BackupManifest['manifest']
}

/**
 * How a part file ends. `none` is a complete part, but not the last one. `unclear` is a file that does not end like a
 * part of kdr, so kdr draws no conclusion.
 */
type PartEnding = FinalManifest | 'none' | 'unclear'

const FIRST_SCAN_BYTES = 64 * KIB
const MAX_UNLISTED_SCAN_BYTES = 4 * MIB

/**
 * Returns whether a deflated member reaches from `start` to `end`: its header has the CRC-32 of everything behind it.
 */
const isMemberSpan = async (
  store: BackupStoreReader,
  name: string,
  start: number,
  end: number,
  signal: AbortSignal,
): Promise<boolean> => {
  const expectedCrc = readDeflatedHeaderCrc(
    await store.read(name, { start, end: start + DEFLATED_HEADER_BYTES }, signal),
  )
  let sum = 0
  for (let at = start + DEFLATED_HEADER_BYTES; at < end; at += MAX_UNLISTED_SCAN_BYTES)
    sum = crc32(await store.read(name, { start: at, end: Math.min(end, at + MAX_UNLISTED_SCAN_BYTES) }, signal), sum)
  return sum === expectedCrc
}

/**
 * Returns where the deflated member begins that ends at `end` and has `size` bytes of content, or null if there is
 * none.
 */
const findDeflatedMemberStart = async (
  store: BackupStoreReader,
  name: string,
  end: number,
  size: number,
  signal: AbortSignal,
): Promise<number | null> => {
  // The member cannot begin before `first`, because even incompressible data grows only a little under deflate.
  const first = Math.max(0, end - size - (size >> 8) - FIRST_SCAN_BYTES)
  for (
    let [to, scanBytes] = [end, FIRST_SCAN_BYTES];
    to > first;
    to -= scanBytes, scanBytes = Math.min(MAX_UNLISTED_SCAN_BYTES, scanBytes * 4)
  ) {
    const from = Math.max(first, to - scanBytes)
    // A header may begin in this piece and end in the one after it.
    const piece = await store.read(name, { start: from, end: Math.min(end, to + DEFLATED_HEADER_BYTES) }, signal)
    for (const at of findDeflatedHeaders(piece))
      if (from + at + DEFLATED_HEADER_BYTES < end && (await isMemberSpan(store, name, from + at, end, signal)))
        return from + at
  }
  return null
}

/** Reads the end of a part backwards, and returns its final manifest if it has one. Throws the store's errors. */
export const readFinalManifestOfPart = async (
  store: BackupStoreReader,
  { name, bytes }: StoredObject,
  signal: AbortSignal,
): Promise<PartEnding> => {
  const end = bytes - PART_END_BYTES
  if (end < TAR_BLOCK_BYTES || !(await store.read(name, { start: end, end: bytes }, signal)).equals(buildPartEnd()))
    return 'unclear'

  // A gzip member ends with the size of its content, in 4 bytes.
  const size = (await store.read(name, { start: end - 4, end }, signal)).readUInt32LE()
  const storedMemberStart = end - computeStoredMemberBytes(size)
  // The manifest is always deflated, so a stored member is not one.
  if (
    storedMemberStart >= 0 &&
    isStoredMemberStart(
      await store.read(
        name,
        { start: storedMemberStart, end: Math.min(end, storedMemberStart + TAR_BLOCK_BYTES) },
        signal,
      ),
    )
  )
    return 'none'

  const start = await findDeflatedMemberStart(store, name, end, size, signal)
  if (start === null) return 'unclear'

  try {
    const found = await readArchiveManifestInRange(store, name, { start, end }, null, signal)
    // Any other deflated member at the end is a segment, or the provisional manifest of a part without entries.
    if (found === null || found.manifest.status === 'in-progress') return 'none'
    return {
      manifest: found.manifest,
      location: { offset: start, length: end - start, bytes: found.bytes, sha256: found.sha256 },
    }
  } catch (error) {
    if (error instanceof ArchiveDamageError || isUnreadableArchive(error)) return 'unclear'
    throw error
  }
}

export interface UnlistedArchive {
  /** The name of the backup that this archive belongs to. */
  readonly name: string
  /** The part files of the archive, in order. */
  readonly parts: readonly StoredObject[]
  /**
   * The kind of the archive. `whole`: it ends with its final manifest. `unfinished`: kdr has not finished writing it.
   * `unclear`: kdr wrote it, but its end is unreadable. `foreign`: kdr did not write it.
   */
  readonly kind: 'whole' | 'unfinished' | 'unclear' | 'foreign'
  /** The position in its chain, or null unless the archive is `whole`. */
  readonly chain: BackupChainLink | null
}

/**
 * Matches the file names of kdr's archives (`chooseBackupName`). The archives of kafka-backup-script.sh, kdr's
 * predecessor, match too.
 */
const ARCHIVE_FILE_PATTERN = /^(?:full|incremental)_backup_\d{8}_\d{6}(?:\d{3})?(?:_\d+)?(?:\.part-\d+)?\.tar\.gz$/
/** The first bytes to read: enough for a deflated tar header. */
const HEAD_READ_BYTES = 4096
/** Reading the end of an archive may need tens of megabytes, so only a few run in parallel. */
const TAIL_READ_CONCURRENCY = 4

/**
 * Classifies a file by its beginning. It is `ours` if it begins like every part that kdr writes, and `nothing` if it is
 * empty or ends within its provisional manifest. Any other file is `foreign`, such as an archive of
 * kafka-backup-script.sh.
 */
const classifyPartStart = async (
  store: BackupStoreReader,
  { name, bytes }: StoredObject,
  signal: AbortSignal,
): Promise<'ours' | 'nothing' | 'foreign'> => {
  if (!ARCHIVE_FILE_PATTERN.test(name)) return 'foreign'
  if (bytes === 0) return 'nothing'

  const beginning = await store.read(name, { start: 0, end: Math.min(bytes, HEAD_READ_BYTES) }, signal)
  if (!isDeflatedMemberStart(beginning)) return 'foreign'

  try {
    const tar = gunzipSync(beginning, { finishFlush: constants.Z_SYNC_FLUSH })
    if (tar.length < TAR_BLOCK_BYTES) return 'nothing'
    const size = readTarEntrySize(tar, MANIFEST_ENTRY_PATH)
    if (size === null) return 'foreign'
    return bytes <= HEAD_READ_BYTES && tar.length < TAR_BLOCK_BYTES + size ? 'nothing' : 'ours'
  } catch {
    return 'foreign'
  }
}

type ArchivePartGroup = Pick<UnlistedArchive, 'name' | 'parts'>

/**
 * Classifies an archive by the beginnings of its parts, as `classifyPartStart` does. It is `archived` if a part is in a
 * storage class that cannot be read now, and `listed` if it has a manifest file after all.
 */
const classifyByStart = async (store: BackupStoreReader, { name, parts }: ArchivePartGroup, signal: AbortSignal) => {
  if (parts.some(({ archived }) => archived !== undefined))
    return /^(?:full|incremental)_backup_/.test(name) ? 'archived' : 'foreign'
  const starts = new Set<string>()
  for (const part of parts) starts.add(await classifyPartStart(store, part, signal))
  if (starts.has('foreign')) return 'foreign'
  // A long listing may have missed the manifest file, so ask the store for it by name.
  if (await hasObject(store, toManifestFileName(name), signal)) return 'listed'
  return starts.has('nothing') ? 'nothing' : 'ours'
}

const classifyByEnd = async (
  store: BackupStoreReader,
  { name, parts }: ArchivePartGroup,
  signal: AbortSignal,
): Promise<UnlistedArchive> => {
  const ending = await readFinalManifestOfPart(store, parts.at(-1) as StoredObject, signal)
  if (ending === 'none') return { name, parts, kind: 'unfinished', chain: null }
  return ending === 'unclear'
    ? { name, parts, kind: 'unclear', chain: null }
    : { name, parts, kind: 'whole', chain: ending.manifest.chain }
}

const parsePartNumber = ({ name }: StoredObject): number => Number(PART_SUFFIX_PATTERN.exec(name)?.[1] ?? 1)

/**
 * Groups the files in `loose`, which have no manifest file, into archives, and finds the kind of each. Throws the
 * store's errors.
 */
export const classifyUnlistedArchives = async (
  store: BackupStoreReader,
  loose: readonly StoredObject[],
  signal: AbortSignal,
) => {
  const byName = Map.groupBy(loose, ({ name }) => name.replace(PART_SUFFIX_PATTERN, ''))
  const groups = [...byName].map(([name, parts]) => ({
    name,
    parts: parts.sort((one, other) => parsePartNumber(one) - parsePartNumber(other)),
  }))
  const kinds = await mapConcurrently(groups, STORE_READ_CONCURRENCY, (group) => classifyByStart(store, group, signal))
  const filterByKind = (kind: string): readonly ArchivePartGroup[] => groups.filter((_, at) => kinds[at] === kind)

  const withKind = (group: ArchivePartGroup, kind: UnlistedArchive['kind']): UnlistedArchive => ({
    ...group,
    kind,
    chain: null,
  })

  return [
    ...filterByKind('foreign').map((group) => withKind(group, 'foreign')),
    ...filterByKind('archived').map((group) => withKind(group, 'unclear')),
    // A single almost empty file is an unfinished backup. If the archive has other parts, that file may have been cut
    // off instead.
    ...filterByKind('nothing').map((group) => withKind(group, group.parts.length === 1 ? 'unfinished' : 'unclear')),
    ...(await mapConcurrently(filterByKind('ours'), TAIL_READ_CONCURRENCY, (group) =>
      classifyByEnd(store, group, signal),
    )),
  ]
}

// The functions below write a lost manifest file again. Its text can be derived exactly from the archive. kdr reads the
// whole archive first, and never overwrites an existing file.

interface RebuiltManifestFile {
  readonly name: string
  readonly text: Buffer
}

const listParts = async (
  store: BackupStoreReader,
  name: string,
  signal: AbortSignal,
): Promise<readonly StoredObject[]> => {
  const parts: StoredObject[] = []
  for (
    let part = await store.head(toPartFileName(name), signal);
    part !== null;
    part = await store.head(toPartFileName(name, parts.length + 1), signal)
  )
    parts.push(part)
  return parts
}

const cannotRebuildError = (name: string, why: string): KdrError =>
  new KdrError(`kdr cannot write the backup manifest of ${name} again: ${why}`, {
    code: 'archive-corrupt',
    exit: 'corrupt',
    hint: 'make a new full backup; tar may still extract parts of this archive',
  })

/**
 * Returns the text of a missing manifest file, or null if the file exists. Throws `no-such-backup` (exit 23),
 * `archive-corrupt` (exit 21), and the store's errors.
 */
export const rebuildManifestFile = async (
  store: BackupStoreReader,
  name: string,
  signal: AbortSignal,
): Promise<RebuiltManifestFile | null> => {
  if (await hasObject(store, toManifestFileName(name), signal)) return null
  const parts = await listParts(store, name, signal)
  const last = parts.at(-1)
  if (last === undefined)
    throw new KdrError(`there is no ${toPartFileName(name)} in ${store.location}`, {
      code: 'no-such-backup',
      exit: 'noSuchStore',
    })

  const ending = await readFinalManifestOfPart(store, last, signal)
  if (ending === 'none')
    throw cannotRebuildError(
      name,
      `${last.name} has no final manifest: the backup was never finished, or a later part is missing`,
    )
  if (ending === 'unclear') throw cannotRebuildError(name, `${last.name} does not end like an archive of kdr`)

  const backupManifest = buildBackupManifest(ending.manifest, parts, ending.location)
  const text = serializeBackupManifest(backupManifest)
  const [problem] = checkManifestConsistency(text, backupManifest, ending.manifest).problems
  const [misnamed] = findBackupNameProblems(backupManifest, name)
  if (misnamed !== undefined) throw cannotRebuildError(name, misnamed)
  if (problem !== undefined) throw cannotRebuildError(name, formatArchiveProblem(problem))
  return { name, text: Buffer.from(text) }
}

/** Returns the store as it would be with this manifest file. */
export const overlayManifestFile = (
  store: BackupStoreReader,
  { name, text }: RebuiltManifestFile,
): BackupStoreReader => ({
  ...store,
  head: async (object, signal) =>
    object === toManifestFileName(name)
      ? { name: object, bytes: text.length, modified: 0 }
      : store.head(object, signal),
  read: async (object, range, signal, into) =>
    object === toManifestFileName(name)
      ? text.subarray(range.start, range.end)
      : store.read(object, range, signal, into),
})

/**
 * Writes a rebuilt manifest file. The caller must have the lock of the store. Throws `archive-changed` if the archive
 * has changed meanwhile.
 */
export const writeRebuiltManifest = async (
  store: BackupStore,
  { name, text }: RebuiltManifestFile,
  signal: AbortSignal,
): Promise<void> => {
  const again = await rebuildManifestFile(store, name, signal)
  if (again === null || !again.text.equals(text))
    throw new KdrError(`${name} changed while kdr read it`, {
      code: 'archive-changed',
      hint: advise`${kdrNext('backup', 'list')} shows the current state`,
    })
  await putSmallObject(store, toManifestFileName(name), text, signal)
}

/** Takes the lock of the store, and writes a rebuilt manifest file. This may also throw `store-locked` (exit 8). */
export const relistBackup = (store: BackupStore, rebuilt: RebuiltManifestFile, signal: AbortSignal): Promise<void> =>
  withStoreLock(store, { holder: `${nameCommand('backup verify')} ${rebuilt.name} --relist` }, signal, () =>
    writeRebuiltManifest(store, rebuilt, signal),
  )
