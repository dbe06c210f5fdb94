// Opens a chain of backups, the full one first. Checks that every backup exists, continues exactly the archive that its
// manifest names, and begins where that one ends. Otherwise a restore with a gap would look like a success.
import { omitUndefined, sumBy } from '../../collections.ts'
import { hasCode, KdrError } from '../../errors.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { ArchiveKeyring } from '../format/encryption.ts'
import { corruptArchiveError } from '../format/errors.ts'
import { createNextStartFinder, type PartitionBackup } from '../format/manifest.ts'
import { createPartitionFinder } from '../format/manifest-index.ts'
import { checkArchiveCrcs, type VerifyProgressListener } from '../verify/verify-file.ts'
import { type BackupArchive, openArchive } from './read-archive.ts'

const brokenChainError = (what: string, cause?: unknown): KdrError =>
  new KdrError(what, {
    code: 'chain-broken',
    exit: 'corrupt',
    hint: 'restore an earlier backup of the chain, or another chain',
    ...omitUndefined({ cause }),
  })

/** Compares a partition with the one in the parent. A recreated topic has another id, and its offsets begin again. */
const findPartitionMismatch = (child: PartitionBackup, parent: PartitionBackup, start: string): string | null => {
  const name = formatPartition(child)
  if (child.topicId !== parent.topicId) {
    const ids = `id ${child.topicId ?? 'none'} after ${parent.topicId ?? 'none'}`
    return `${name} belongs to another topic of the same name (${ids})`
  }
  return child.start === start
    ? null
    : `${name} begins at offset ${child.start}, but the backup before ends at ${start}`
}

/** Why `child` does not follow `parent`; null if it does. */
const findLinkProblem = (child: BackupArchive, parent: BackupArchive): string | null => {
  const { chain, cluster_id: cluster } = child.manifest
  if (chain.parent?.sha256 !== parent.backupManifest.manifest.sha256)
    return 'the store has another archive of the same name: the SHA-256 of its manifest differs'
  if (chain.id !== parent.manifest.chain.id)
    return `they belong to different chains, ${parent.manifest.chain.id} and ${chain.id}`
  if (chain.sequence !== parent.manifest.chain.sequence + 1)
    return `their numbers in the chain are ${parent.manifest.chain.sequence} and ${chain.sequence}`
  if (cluster !== parent.manifest.cluster_id)
    return `they come from different clusters, ${parent.manifest.cluster_id ?? 'unknown'} and ${cluster ?? 'unknown'}`
  const findInParent = createPartitionFinder(parent.manifest.partitions)
  const findNextStart = createNextStartFinder(parent.manifest)
  for (const partition of child.manifest.partitions) {
    const earlier = findInParent(partition)
    const problem = earlier === undefined ? null : findPartitionMismatch(partition, earlier, findNextStart(earlier))
    if (problem !== null) return problem
  }
  return null
}

/**
 * Throws `chain-broken` (exit 21) with the name of the backup, `no-such-backup` if `name` itself does not exist, and
 * the errors of `openArchive`.
 */
export const openBackupChain = async (
  store: BackupStoreReader,
  name: string,
  keyring: ArchiveKeyring | null,
  signal: AbortSignal,
) => {
  let first = await openArchive(store, name, keyring, signal)
  const chain = [first]
  while (first.manifest.chain.parent !== null) {
    const [childName, parentName] = [first.manifest.name, first.manifest.chain.parent.name]
    const parent = await openArchive(store, parentName, keyring, signal).catch((error: unknown) => {
      throw hasCode(error, 'no-such-backup')
        ? brokenChainError(`${childName} continues ${parentName}, which is not in ${store.location}`, error)
        : error
    })
    const problem = findLinkProblem(first, parent)
    if (problem !== null) throw brokenChainError(`${childName} does not follow ${parent.manifest.name}: ${problem}`)
    chain.unshift(parent)
    first = parent
  }
  const full = first.manifest
  if (full.backup_type !== 'full' || full.chain.sequence !== 0)
    throw brokenChainError(`${full.name} begins its chain but is not a full backup`)
  return chain
}

/**
 * Like `openBackupChain`, but also checks every byte first, so that a restore does not begin with a damaged chain.
 * Throws `archive-corrupt` (exit 21) for the first damage.
 */
export const openVerifiedChain = async (
  store: BackupStoreReader,
  name: string,
  keyring: ArchiveKeyring | null,
  progress: VerifyProgressListener,
  signal: AbortSignal,
): Promise<readonly BackupArchive[]> => {
  const chain = await openBackupChain(store, name, keyring, signal)
  const total = sumBy(chain, ({ backupManifest }) => backupManifest.bytes)
  let before = 0
  for (const archive of chain) {
    const [problem] = await checkArchiveCrcs(store, archive, (bytesRead) => progress(before + bytesRead, total), signal)
    if (problem !== undefined) throw corruptArchiveError(problem)
    before += archive.backupManifest.bytes
  }
  return chain
}
