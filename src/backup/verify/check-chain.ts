// Does the work of `kdr backup verify` on a chain. Several workers may each check a shard of it.
//
// 1. Find the archives of the chain, and note those that are missing or unreadable.
// 2. Check every byte of the files (verify-file.ts).
// 3. Check that the archives continue each other.
// 4. Compare the lists of topics, or at record level decode every batch (verify-records.ts).
// 5. Note what the backup itself says that it lacks.
//
// A worker is one of the kdr processes that share a verification.
//
// Every worker does step 2 for its shard, and at record level also decodes the batches of its shard. The other checks
// cannot be split, so the first worker alone does them.

import { compact, sumBy } from '../../collections.ts'
import { KdrError, onCode } from '../../errors.ts'
import { assignShardsBySize } from '../../model/shard-balance.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { ArchiveKeyring } from '../format/encryption.ts'
import { type ArchiveProblem, CorruptArchiveError } from '../format/errors.ts'
import { formatBackupGap, listBackupGaps } from '../format/gaps.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { type ChainRoute, findChainRoute, indexUndamaged, openBackupChain, PARALLEL_ARCHIVES } from '../read/chain.ts'
import { isMendedBy } from '../read/links.ts'
import { type BackupArchive, loadManifestPair, openArchive } from '../read/read-archive.ts'
import type {
  BackupVerifyResult,
  PartitionFindings,
  VerifyCoverage,
  VerifyFindings,
  VerifyShard,
} from '../read/verifications.ts'

interface ChainLinkStatus {
  readonly name: string
  /** The manifest file, or null if kdr cannot read it. `problem` then says why. */
  readonly backupManifest: BackupManifest | null
  readonly problem: ArchiveProblem | null
}

/**
 * Reads the manifests of one backup of the chain. Damage becomes the `problem` of the result. So does a missing backup,
 * unless it is the one that the operator has requested.
 */
const readChainLink = async (
  store: BackupStoreReader,
  name: string,
  isRequested: boolean,
  signal: AbortSignal,
): Promise<ChainLinkStatus> => {
  try {
    return { name, backupManifest: (await loadManifestPair(store, name, signal)).backupManifest, problem: null }
  } catch (error) {
    if (!(error instanceof KdrError)) throw error
    if (error.exit === 'corrupt')
      return {
        name,
        backupManifest: null,
        problem: error instanceof CorruptArchiveError ? error.problem : { what: error.message, where: name },
      }
    if (error.code !== 'no-such-backup' || isRequested) throw error
    return {
      name,
      backupManifest: null,
      problem: {
        what: 'this backup is missing: the later backups of its chain can be restored only with --allow-gaps',
        where: name,
      },
    }
  }
}

/**
 * Returns the chain, with the full backup first and `name` last. If a backup is unreadable, the chain begins with it.
 * Throws `no-such-backup` for `name` itself.
 */
export const readChainLinks = async (
  store: BackupStoreReader,
  name: string,
  signal: AbortSignal,
): Promise<readonly ChainLinkStatus[]> => {
  const links = new Map<string, ChainLinkStatus>()
  const { last, known, findParent } = await findChainRoute(store, name, signal)
  const statuses = await mapConcurrently(known, PARALLEL_ARCHIVES, (one) =>
    readChainLink(store, one, one === last, signal),
  )
  const byName = new Map(statuses.map((status) => [status.name, status]))
  for (let next: string | undefined = last; next !== undefined && !links.has(next);) {
    const link: ChainLinkStatus = byName.get(next) ?? (await readChainLink(store, next, next === last, signal))
    links.set(next, link)
    next = link.backupManifest === null ? undefined : findParent(link.backupManifest)
  }
  return [...links.values()].reverse()
}

interface ChainCheckTask {
  readonly store: BackupStoreReader
  readonly opener: ArchiveKeyring | null
  readonly level: BackupVerifyResult['level']
  /** The shard of this worker. */
  readonly share: VerifyShard
  /** The progress line on the screen. Its `share` is the fraction of the work that is done, from 0 to 1. */
  readonly line: { update(now: { doing: string; bytes: number; records: number | null; share: number }): void }
  readonly signal: AbortSignal
}

/** Turns errors about damage into findings. A wrong key or an unreachable store ends the verification. */
const catchCorruption = async (
  work: () => Promise<readonly ArchiveProblem[]>,
  where: string,
): Promise<readonly ArchiveProblem[]> => {
  try {
    return await work()
  } catch (error) {
    if (!(error instanceof KdrError && error.exit === 'corrupt')) throw error
    return [error instanceof CorruptArchiveError ? error.problem : { what: error.message, where }]
  }
}

/** The result of checking the files of one shard. */
interface ChainCheckTally<T> {
  readonly found: T
  /** The bytes that this worker has checked. */
  readonly seen: number
  /** The bytes that all workers must check together. */
  readonly whole: number
}

/**
 * Checks the files of the chain, the oldest first. If several workers share the work, each checks an equal range of the
 * bytes.
 */
const checkChainFiles = async (
  task: ChainCheckTask,
  links: readonly ChainLinkStatus[],
): Promise<ChainCheckTally<readonly ArchiveProblem[]>> => {
  const { store, opener: keyring, level, share: shard, line: progressLine, signal } = task
  const { countVerifiableBytes, verifyArchiveFiles } = await import('../read/verify-file.ts')
  const problems = links.flatMap(({ problem }) => problem ?? [])
  const totalBytes = sumBy(links, ({ backupManifest }) =>
    backupManifest === null ? 0 : countVerifiableBytes(backupManifest),
  )
  const [rangeStart, rangeEnd] = [
    Math.floor((totalBytes * shard.index) / shard.of),
    Math.floor((totalBytes * (shard.index + 1)) / shard.of),
  ]

  // At record level, the files are read twice, so this first reading makes up half of the progress.
  const passes = level === 'file' ? 1 : 2
  // The range of a worker counts the bytes of all archives, one after the other. So does `archiveStart`.
  let [archiveStart, bytesRead] = [0, 0]
  for (const { name, backupManifest } of links) {
    if (backupManifest === null) continue
    const archiveEnd = archiveStart + countVerifiableBytes(backupManifest)
    if (rangeStart < archiveEnd && rangeEnd > archiveStart) {
      let archiveBytesRead = 0
      const onProgress = (bytes: number): void => {
        archiveBytesRead = bytes
        progressLine.update({
          doing: `reading ${name}`,
          bytes: bytesRead + bytes,
          records: null,
          share: Math.min(1, (bytesRead + bytes) / (rangeEnd - rangeStart)) / passes,
        })
      }
      problems.push(
        ...(await catchCorruption(
          () =>
            verifyArchiveFiles(store, name, keyring, onProgress, signal, {
              from: rangeStart - archiveStart,
              to: rangeEnd - archiveStart,
            }),
          name,
        )),
      )
      bytesRead += archiveBytesRead
    }
    archiveStart = archiveEnd
  }

  // The entries of an archive are not split between workers, so a worker reads a little more or less than its range.
  // Set the progress to its final value.
  progressLine.update({ doing: `reading ${links.at(-1)?.name}`, bytes: bytesRead, records: null, share: 1 / passes })
  return { found: problems, seen: bytesRead, whole: totalBytes }
}

/** Returns the missing parts of an incomplete backup. */
export const listMissingContent = ({ manifest }: BackupArchive): readonly ArchiveProblem[] =>
  manifest.status === 'complete'
    ? []
    : [
        ...manifest.incomplete.map((what) => ({ what, where: manifest.name })),
        ...listBackupGaps(manifest.partitions).map((gap) => ({
          what: `gap: ${formatBackupGap(gap)}`,
          where: manifest.name,
        })),
      ]

const NO_KEY_WARNING =
  'this backup is encrypted and kdr has no key: ' +
  'the digest of every entry is right, but kdr could not check the contents'

/**
 * Compares the lists of topics in an archive, for a verification at file level. The `at` of a finding is the index of
 * its partition, and -1 stands for the archive's metadata.
 */
const checkTopicLists = async (
  archive: BackupArchive,
  { opener: keyring, signal }: ChainCheckTask,
): Promise<readonly PartitionFindings[]> => {
  const { name, encryption } = archive.manifest
  if (encryption !== null && keyring === null)
    return [{ at: -1, problems: [], warnings: [{ what: NO_KEY_WARNING, where: name }] }]

  const { findMetadataProblems } = await import('../read/check-manifest.ts')
  return [
    {
      at: -1,
      problems: await catchCorruption(
        async () => findMetadataProblems(archive.manifest, await archive.metadata(signal)),
        name,
      ),
      warnings: [],
    },
  ]
}

/**
 * Decodes every batch of the partitions in this worker's shard. `fileBytesRead` is what `checkChainFiles` has read,
 * from which the progress continues. In the result, `seen` counts the partitions of this shard, and `whole` those of
 * all shards.
 */
const checkRecords = async (archives: readonly BackupArchive[], task: ChainCheckTask, fileBytesRead: number) => {
  const { share: shard, line: progressLine, signal } = task
  const { verifyArchiveRecords } = await import('./verify-records.ts')
  const sizes = archives.flatMap(({ manifest }) => Array.from(manifest.partitions, ({ bytes }) => ({ bytes })))
  const shardOf = assignShardsBySize(sizes, shard.of)
  const shardBytes = sizes.reduce((sum, { bytes }, at) => sum + (shardOf[at] === shard.index ? bytes : 0), 0)
  const found: (readonly PartitionFindings[])[] = []
  let [nextIndex, checkedPartitions, records, decodedBytes] = [0, 0, 0, 0]

  for (const archive of archives) {
    const firstIndex = nextIndex
    // Only the first worker compares the archive's lists of topics and groups.
    const scope = { lists: shard.index === 0, has: (at: number): boolean => shardOf[firstIndex + at] === shard.index }
    let archiveBytesRead = 0
    const onProgress = (bytes: number): void => {
      archiveBytesRead = bytes
      const fractionDecoded = shardBytes === 0 ? 1 : Math.min(1, (decodedBytes + bytes) / shardBytes)
      progressLine.update({
        doing: `decoding ${archive.manifest.name}`,
        bytes: fileBytesRead + decodedBytes + bytes,
        records,
        // Checking the files was the first half of the progress.
        share: (1 + fractionDecoded) / 2,
      })
    }
    const result = await verifyArchiveRecords(archive, onProgress, signal, scope)
    found.push(result.found)
    records += result.records
    checkedPartitions += result.partitions
    decodedBytes += archiveBytesRead
    nextIndex += archive.manifest.partitions.length
  }

  progressLine.update({
    doing: `decoding ${archives.at(-1)?.manifest.name}`,
    bytes: fileBytesRead + decodedBytes,
    records,
    share: 1,
  })
  return { found, records, seen: checkedPartitions, whole: sizes.length }
}

/** Checks this worker's shard of a chain, and returns its findings. Throws errors of the store and the key. */
export const checkBackupChain = async (
  task: ChainCheckTask,
  links: readonly ChainLinkStatus[],
): Promise<VerifyFindings> => {
  const { store, opener: keyring, level, share: shard, signal } = task
  const files = await checkChainFiles(task, links)
  // `seen` is what this worker has checked, and `whole` is what all workers must check together.
  const toCoverage = (partitions: number, of: 'seen' | 'whole'): VerifyCoverage => ({ bytes: files[of], partitions })
  const findings: VerifyFindings = {
    schema: 'kdr/verified-share/1',
    chain: links.map(({ name, backupManifest }) => ({ name, sha256: backupManifest?.manifest.sha256 ?? null })),
    files: files.found,
    broken: [],
    contents: [],
    lacking: [],
    records: null,
    ...(keyring === null && links.some(({ backupManifest }) => backupManifest?.encrypted) && { undecrypted: true }),
    seen: toCoverage(0, 'seen'),
    whole: toCoverage(0, 'whole'),
  }

  const isFirstWorker = shard.index === 0
  // Damaged files make further checks pointless. At file level, only the first worker has anything left to do.
  if (files.found.length > 0 || (!isFirstWorker && level === 'file')) return findings

  const last = links.at(-1)?.name ?? ''
  if (isFirstWorker) {
    const broken = await catchCorruption(async () => {
      // Check the links between the archives that were read above, and do not list the store again. A merge may have
      // replaced some of them meanwhile.
      const parents = new Map(links.map(({ name }, at) => [name, links[at - 1]?.name]))
      const listed = indexUndamaged({ backups: compact(links.map((link) => link.backupManifest)), damaged: [] })
      const route: ChainRoute = {
        last,
        known: [...parents.keys()],
        listed,
        findParent: ({ name }) => parents.get(name),
      }
      await openBackupChain(store, last, keyring, signal, route)
      return []
    }, last)
    if (broken.length > 0) return { ...findings, broken }
  }

  const archives: BackupArchive[] = []
  const contents: (readonly PartitionFindings[])[] = []
  let withRecordFindings: VerifyFindings = findings
  // Every worker reads all manifests and metadata, and so may meet damage that lies in another worker's range of bytes.
  const damaged = await catchCorruption(async () => {
    for (const { name } of links) archives.push(await openArchive(store, name, keyring, signal))
    if (level === 'file') for (const archive of archives) contents.push(await checkTopicLists(archive, task))
    else {
      const {
        found,
        records,
        seen: checkedPartitions,
        whole: allPartitions,
      } = await checkRecords(archives, task, files.seen)
      contents.push(...found)
      withRecordFindings = {
        ...findings,
        contents,
        records,
        seen: toCoverage(checkedPartitions, 'seen'),
        whole: toCoverage(allPartitions, 'whole'),
      }
    }
    return []
  }, last)
  if (damaged.length > 0) return { ...findings, files: damaged }

  // The warnings below are about the chain as a whole, so only the first worker adds them.
  if (!isFirstWorker) return withRecordFindings

  const { findRestartsInChain } = await import('../read/stored-partitions.ts')
  const restartWarnings = findRestartsInChain(archives, archives.at(-1)?.manifest.topics ?? []).map(
    ({ why, archive }) => ({
      what: `${why} within the chain: a restore brings back the topic that begins here`,
      where: archive,
    }),
  )
  const emptyWarnings =
    archives.at(-1)?.manifest.topics.length === 0
      ? [{ what: 'it has no topic, so a restore brings back no record', where: last }]
      : []

  // Ignore a missing key or damage here, because the checks above have reported them.
  const metadata = await archives
    .at(-1)
    ?.metadata(signal)
    .catch(onCode(undefined, 'wrong-key', 'archive-corrupt'))
  const deploymentWarnings = (metadata?.deployment?.lacks ?? []).map((lack) => ({
    what: `it lacks ${lack}`,
    where: last,
  }))

  return {
    ...withRecordFindings,
    // The last list is for the chain as a whole. `at` only sorts the findings of a list, and this list has just one.
    contents: [
      ...contents,
      [{ at: 0, problems: [], warnings: [...restartWarnings, ...emptyWarnings, ...deploymentWarnings] }],
    ],
    // An incomplete backup is not reported if the next backup has read everything that it lacked.
    lacking: archives
      .filter(({ manifest }, at) => !isMendedBy(manifest, archives[at + 1]?.manifest))
      .flatMap(listMissingContent),
  }
}
