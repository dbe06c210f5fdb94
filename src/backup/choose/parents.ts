// Finds the backups that a new incremental backup could continue: the last one of each chain, the best first. A chain
// is skipped if one of its backups is missing, damaged, in an archive tier such as Glacier, or encrypted for other
// keys. Continuing it would succeed now, but fail at the restore.
//
// The chains that cover a whole cluster are numbered from 1, and that number is the chain's generation. Other chains
// have the generation 0. The `sequence` of a backup is its number in its chain, from 0 for the full backup.

import { compact, unique } from '../../collections.ts'
import { errorMessage, hasCode, onCode, onKdrError } from '../../errors.ts'
import { forEachConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { parseInstant } from '../../units.ts'
import { type ArchiveEncrypter, formatRecipients, joinRecipients } from '../format/encryption.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { outlineArchive, type ParentBackup, readArchiveOutline, scanBackupStore } from '../read/catalog.ts'
import { type CatalogCache, getCatalogCache } from '../read/catalog-cache.ts'
import { PARALLEL_ARCHIVES } from '../read/chain.ts'
import { getGeneration, isSavedCopy } from '../read/chain-ids.ts'
import {
  type ChainLinks,
  findBrokenChainLink,
  findIncompleteLinks,
  getOriginal,
  linkBackups,
  listChain,
} from '../read/links.ts'
import { openArchive } from '../read/read-archive.ts'
import { tryKeys } from '../read/try-keys.ts'

const describeEncryption = (keys: string): string =>
  keys === '' ? 'not encrypted' : `encrypted for ${formatRecipients(keys.split(','))}`

/**
 * Returns a description of the first of `archives` that is encrypted for other keys than a new backup would be, or null
 * if all match. Throws the errors of `openArchive`.
 */
export const findKeyChange = async (
  { store, cache }: { readonly store: BackupStoreReader; readonly cache: CatalogCache },
  archives: readonly BackupManifest[],
  encryption: ArchiveEncrypter | null,
  signal: AbortSignal,
): Promise<string | null> => {
  const present = joinRecipients(encryption)
  // The loop below reports the first failure.
  await forEachConcurrently(archives, PARALLEL_ARCHIVES, async (archive) => {
    await readArchiveOutline(store, archive, cache, signal).catch(onKdrError(signal, () => null))
  })
  for (const archive of archives) {
    const { keys, identity } = await readArchiveOutline(store, archive, cache, signal)
    if (keys !== present)
      return `${archive.name} is ${describeEncryption(keys)}, but new backups are ${describeEncryption(present)}`

    // An archive with a passphrase has a private key of its own (`identity`). Only opening that key shows whether the
    // passphrase is still the same.
    if (identity === undefined || encryption?.keyring === undefined) continue
    if (!cache.identities.has(identity)) {
      const opened = await openArchive(store, archive.name, encryption.keyring, signal)
      cache.identities.set(identity, await tryKeys([opened], signal).then(() => true, onCode(false, 'wrong-key')))
    }
    if (cache.identities.get(identity) === false) return `${archive.name} has another passphrase`
  }
  return null
}

/**
 * The most chains that kdr checks. Older chains are rarely worth continuing, because Kafka has usually deleted the
 * records that follow their end, and checking one may mean reading all its manifests.
 */
const MAX_CHAINS_CHECKED = 8

/**
 * Orders the chains so that a complete chain comes before an incomplete one, if it began after the other chain became
 * incomplete. The order by date would not do that: kdr protect keeps adding to an incomplete chain while it makes the
 * full backup that replaces it, so the incomplete chain may have the newest backup.
 */
const preferCompleteChains = (
  chains: readonly (readonly BackupManifest[])[],
  links: ChainLinks,
): ReadonlySet<readonly BackupManifest[]> => {
  const incomplete = findIncompleteLinks(chains.length > 1 ? chains.flat() : [], links)
  const findIncompleteBackup = (chain: readonly BackupManifest[]) => incomplete.get(chain.at(-1)?.name ?? '')

  const listReplacements = (incompleteBackup: BackupManifest) => {
    // A merged archive joins several backups and has the date of the last one. The incomplete one may be earlier, so
    // this uses the date of the backup before the merged archive.
    const since = parseInstant(
      ((incompleteBackup.merged && links.parents.get(incompleteBackup.name)) ?? incompleteBackup).date,
    )
    return chains.filter(
      (one) => findIncompleteBackup(one) === undefined && parseInstant((one[0] as BackupManifest).date) > since,
    )
  }

  return new Set(
    chains.flatMap((chain) => {
      const incompleteBackup = findIncompleteBackup(chain)
      return incompleteBackup === undefined ? [chain] : [...listReplacements(incompleteBackup), chain]
    }),
  )
}

/**
 * Returns whether the chain that ends with `last` must not be continued, because a later chain already has an
 * incremental backup. New backups of the old chain would be ordered before that one.
 */
const hasEnded = (last: BackupManifest, lastBackups: readonly BackupManifest[]): boolean =>
  getGeneration(last) > 0 &&
  lastBackups.some((other) => other !== last && other.chain.sequence > 0 && getGeneration(other) >= getGeneration(last))

/**
 * Puts the newest chain first if it consists only of its full backup. The previous chain may have a later backup,
 * because it continued while that full backup ran. The order stays if the full backup is incomplete and the previous
 * chain is not.
 */
const preferNewChain = (lastBackups: readonly BackupManifest[]): readonly BackupManifest[] => {
  const [newest] = lastBackups.toSorted((one, other) => getGeneration(other) - getGeneration(one))
  const isNoWorse = newest?.status === 'complete' || lastBackups[0]?.status === 'incomplete'
  return newest?.chain.sequence === 0 && isNoWorse ? unique([newest, ...lastBackups]) : lastBackups
}

export interface ParentSearch {
  readonly clusterId: string
  readonly encryption: ArchiveEncrypter | null
  /** Whether the new backup covers every topic of the cluster. */
  readonly isWhole: boolean
}

export interface ParentCandidate extends ParentBackup {
  /** The archives of its chain, the full backup first. */
  readonly chain: readonly BackupManifest[]
}

/** Yields each backup that could be continued, the best first, or a text that says why its chain cannot be. */
export async function* listParentCandidates(
  ports: { readonly store: BackupStoreReader; readonly cache?: CatalogCache },
  { clusterId, encryption, isWhole }: ParentSearch,
  signal: AbortSignal,
): AsyncGenerator<ParentCandidate | string> {
  const { store, cache = getCatalogCache(store) } = ports
  const listing = await scanBackupStore(store, signal, cache)
  const links = linkBackups(listing)
  const damage = new Map(listing.damaged.map(({ name, why }) => [name, `${name} cannot be used: ${why}`]))
  // No backup continues a saved copy, which `kdr recover topic` makes of one topic before it deletes it.
  const own = listing.backups.filter((one) => one.cluster_id === clusterId && !isSavedCopy(one))
  const lastBackups = compact(
    Array.from(Map.groupBy(own.toReversed(), (one) => one.chain.id).values(), ([last]) => last),
  )
  const continuable = lastBackups.filter((last) => !hasEnded(last, lastBackups))
  // A merged archive may stand in for the last backup of a chain, because it restores the same moment.
  const chains = (isWhole ? preferNewChain(continuable) : continuable)
    .slice(0, MAX_CHAINS_CHECKED)
    .map((last) => listChain(links.findStandIn(getOriginal(last).name) as BackupManifest, links))

  for (const chain of preferCompleteChains(chains, links)) {
    const backupManifest = chain.at(-1) as BackupManifest
    const openParent = async (): Promise<ParentCandidate | string> => {
      const parent = {
        chain,
        backupManifest,
        manifest: (await openArchive(store, backupManifest.name, null, signal)).manifest,
      }
      outlineArchive(parent, cache)
      // Without a cache, kdr checks the keys of only the first and the last backup. A chain may have thousands of
      // archives, and opening one with a passphrase takes 1 s.
      const checked = ports.cache === undefined ? compact([chain[0], backupManifest]) : chain
      return (await findKeyChange({ store, cache }, checked, encryption, signal)) ?? parent
    }
    const explain = (error: unknown): string => {
      if (hasCode(error, 'store-unreachable')) throw error
      return `an incremental backup cannot continue ${backupManifest.name}: ${errorMessage(error)}`
    }
    yield findBrokenChainLink(chain, links) ??
      chain.map(({ name }) => damage.get(name)).find((why) => why !== undefined) ??
      (await openParent().catch(onKdrError(signal, explain)))
  }
}
