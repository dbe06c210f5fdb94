// Finds the overdue chains of a store: those that stay although the retention rule has expired them. Such a chain is
// the last copy of something, or kdr cannot tell what it has, so kdr never deletes it by itself. But erased values stay
// in it, so the operator must know of it, and can delete it with --forget-chain. All functions are pure.
//
// Deleting old chains is called a prune.
import { sumBy } from '../../collections.ts'
import { usageError } from '../../errors.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { days, formatBytes, type Instant, parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { parseBackupNameTime } from '../read/latest-backup.ts'
import type { StoredChain, StoreInventory } from './inventory.ts'
import type { KeepReasons, PrunePolicy } from './retention-rules.ts'

export interface OverdueChain {
  /** The name of its first backup. */
  readonly name: string
  readonly bytes: number
  readonly why: Message
  /** The names of all its backups. */
  readonly backups: readonly string[]
  /** Set if it has the data from before an open reset. */
  readonly isOpenReset?: true
}

/** The contents of a store, and the chains that a prune keeps in it. */
interface KeptBackups {
  readonly inventory: StoreInventory
  readonly chains: readonly StoredChain[]
  /** The backups whose chain does not reach back to a full backup. */
  readonly orphans: readonly BackupManifest[]
  readonly kept: KeepReasons
  /** The chains that the rule would keep even if no topic needed a last copy. */
  readonly byRule: KeepReasons
}

/**
 * Returns the leftover backups that no restore can use, for example because their full backup is gone. They are grouped
 * by the chain that they once belonged to.
 */
const listRemains = ({ inventory: { loose, unreadable }, orphans }: KeptBackups) => {
  const unlisted = [
    ...loose.flatMap(({ name, kind, chain, parts }) =>
      // Of the archives without a manifest file, these are kdr's complete ones and those whose end is unreadable.
      kind === 'whole' || kind === 'unclear' ? [{ name, chain: chain?.id, files: parts }] : [],
    ),
    ...unreadable,
  ].map(({ name, chain, files = [] }) => ({
    name,
    chain,
    bytes: sumBy(files, ({ bytes }) => bytes),
    at: parseBackupNameTime(name),
  }))
  const listed = orphans.map(({ name, chain, bytes, date }) => ({
    name,
    chain: chain.id,
    bytes,
    at: parseInstant(date),
  }))
  return [...Map.groupBy([...unlisted, ...listed], ({ name, chain }) => chain ?? name).values()]
}

const toOverdueChain = (backups: readonly Pick<BackupManifest, 'name' | 'bytes'>[], why: Message): OverdueChain => ({
  name: backups[0]?.name ?? '',
  bytes: sumBy(backups, ({ bytes }) => bytes),
  why,
  backups: backups.map(({ name }) => name),
})

/** Lists the overdue chains. Ages count from the newest intact chain of the store, so that chain is never overdue. */
export const listOverdueChains = (
  store: KeptBackups,
  { keepDays }: PrunePolicy,
  now: Instant,
): readonly OverdueChain[] => {
  const { chains, kept, byRule } = store
  const expiredBefore =
    Math.min(now, chains.findLast(({ broken }) => broken === null)?.newest ?? 0) - days(keepDays ?? 0)
  const activeClusters = new Set(
    chains.filter(({ newest }) => newest >= expiredBefore).map(({ full }) => full.cluster_id),
  )

  /**
   * Returns why an expired chain stays, or undefined if it is not overdue. The rule counts within each cluster, so it
   * keeps the last chains of a cluster that makes no more backups forever. Those are overdue too.
   */
  const explain = (chain: StoredChain): Message | undefined => {
    if (!byRule.has(chain)) return kept.get(chain)
    const { cluster_id: id } = chain.full
    return keepDays === undefined || activeClusters.has(id) ? undefined : `among the last backups of cluster ${id}`
  }

  return [
    ...chains.flatMap((chain) => {
      const why = chain.newest < expiredBefore ? explain(chain) : undefined
      return why === undefined ? [] : [toOverdueChain(chain.backups, why)]
    }),
    ...listRemains(store)
      .filter((backups) => backups.every(({ at }) => at < expiredBefore))
      .map((backups) => toOverdueChain(backups, 'a file of its chain is missing or unreadable')),
  ]
}

/** Returns the chains that --forget-chain names. Throws `usage` (exit 2) for one that is not overdue. */
export const selectForgottenChains = (overdue: readonly OverdueChain[], names: readonly string[]) =>
  names.map((name) => {
    const found = overdue.find(({ backups }) => backups.includes(name))
    if (found !== undefined) return found
    throw usageError(
      `--forget-chain ${name}: no chain that stays beyond the retention rule has this backup`,
      'without this flag, the plan lists these chains',
    )
  })

/**
 * Describes an overdue chain, with the command that deletes it unless an open reset needs it. In a shared store, that
 * command must name the `cluster`, or its rule would apply to all.
 */
export const describeOverdueChain = (
  { name, bytes, why, isOpenReset }: OverdueChain,
  store: string,
  { keepDays, keepFull }: PrunePolicy,
  cluster?: string,
): Message => {
  const stays = advise`the chain of ${name}, ${formatBytes(bytes)}, stays beyond the retention rule (${why})`
  if (isOpenReset) return stays
  const rule = [
    ...(cluster === undefined ? [] : ['--cluster', cluster]),
    ...(keepDays === undefined ? [] : ['--keep-days', keepDays]),
    ...(keepFull === undefined ? [] : ['--keep-full', keepFull]),
  ]
  return advise`${stays}; to delete it: ${kdr('backup', 'prune', '--store', store, ...rule, '--forget-chain', name)}`
}
