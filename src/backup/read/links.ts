// Connects the backups in a listing of the backup store into chains, and finds the broken and the incomplete ones. All
// functions are pure.
//
// Each incremental backup names the backup that it continues, its parent. That name is always of an original, a backup
// that kdr made from the cluster. A merged archive, which joins several backups, can stand in for the last original in
// it. So several archives may be able to serve as the parent, and kdr takes an undamaged one with the shortest chain.
import { pushToGroup, sumBy } from '../../collections.ts'
import { parseInstant } from '../../units.ts'
import type { ArchiveReference, BackupManifest } from '../format/manifest.ts'

type LinkedManifest = Pick<BackupManifest, 'name' | 'chain' | 'manifest' | 'merged'>

/**
 * Returns the original backup whose point in time this archive restores. That is the archive itself, or for a merged
 * archive the last backup in it.
 */
export const getOriginal = ({ name, manifest, merged }: LinkedManifest): ArchiveReference =>
  merged?.stands_for ?? { name, sha256: manifest.sha256 }

/** Returns the number of the first backup whose records this archive has. */
export const getFirstSequence = ({ chain, merged, folded = 1 }: Pick<BackupManifest, 'chain' | 'merged' | 'folded'>) =>
  merged?.first_sequence ?? chain.sequence - folded + 1

/** Counts the archives that these entries of a listing stand for. */
export const countArchives = (backups: readonly BackupManifest[]): number => sumBy(backups, ({ folded = 1 }) => folded)

export const isParentOf = (parent: BackupManifest, child: BackupManifest): boolean =>
  getOriginal(parent).sha256 === child.chain.parent?.sha256 && parent.chain.sequence === getFirstSequence(child) - 1

/**
 * Returns whether `child` has everything that its incomplete parent lacked. That is never so if the parent is a merged
 * archive in which an earlier backup lacked records.
 */
export const isMendedBy = (
  parent: Pick<BackupManifest, 'merged'>,
  child: Pick<BackupManifest, 'mends_parent'> | undefined,
): boolean => child?.mends_parent === true && parent.merged?.earlier_gaps !== true

/** One or more consecutive archives that a chain lacks. */
export interface ChainGap {
  /** The last of the missing backups. */
  readonly missing: string
  /** The archive after the gap. */
  readonly next: string
  /** The period of the missing records (RFC 3339). `since` is null if the full backup is missing. */
  readonly since: string | null
  readonly until: string
  /** The topics that lack records. */
  readonly topics: readonly string[]
}

export interface BackupDamage {
  readonly name: string
  readonly why: string
  /** Set if a verification has found the damage by reading the archive. The listing alone does not show such damage. */
  readonly verified?: true
}

export interface BackupListing {
  /** The backups, oldest first. */
  readonly backups: readonly BackupManifest[]
  /** The backups with an invalid manifest file, a missing or resized part, or damage that a verification found. */
  readonly damaged: readonly BackupDamage[]
}

/** Keeps only the damage that the listing itself shows. A verification also fails for an intact archive after a gap. */
export const omitVerifiedDamage = ({ backups, damaged }: BackupListing): BackupListing => ({
  backups,
  damaged: damaged.filter(({ verified }) => verified !== true),
})

export interface ChainLinks {
  /** The archive that a restore reads before each one, by name. It is a damaged one only if there is no other. */
  readonly parents: ReadonlyMap<string, BackupManifest>
  /** Why a restore could not follow the chain of a backup, by the name of each such backup. */
  readonly broken: ReadonlyMap<string, string>
  /** Returns whether neither the backup nor its chain is known to be damaged. */
  isUsable(name: string): boolean
  /** Returns the best archive that restores the original backup with this name: itself, or a merged one. */
  findStandIn(original: string): BackupManifest | undefined
}

/** Finds the parent of every backup in a listing, and the backups whose chain is broken. */
export const linkBackups = ({ backups, damaged }: BackupListing): ChainLinks => {
  const unusable = new Set(damaged.map(({ name }) => name))
  const byOriginal = new Map<string, BackupManifest[]>()
  for (const backup of backups) pushToGroup(byOriginal, getOriginal(backup).name, backup)
  const [parents, broken] = [new Map<string, BackupManifest>(), new Map<string, string>()]
  const isUsable = (name: string): boolean => !unusable.has(name) && !broken.has(name)

  /** Prefers a usable archive, and then the one that reaches furthest back, which makes the chain shortest. */
  const chooseBest = (archives: readonly BackupManifest[] = []): BackupManifest | undefined =>
    archives.toSorted(
      (one, other) =>
        Number(isUsable(other.name)) - Number(isUsable(one.name)) || getFirstSequence(one) - getFirstSequence(other),
    )[0]

  /** Records the parent of `child`. Returns why the chain of `child` is broken, or undefined if it is not. */
  const link = (child: BackupManifest, parentName: string): string | undefined => {
    const candidates = byOriginal.get(parentName)
    const parent = chooseBest(candidates?.filter((one) => isParentOf(one, child)))
    if (parent !== undefined) parents.set(child.name, parent)
    const name = parent?.name ?? parentName
    if (unusable.has(name)) return `its chain needs ${name}, which is corrupted`
    if (candidates === undefined) return `its chain needs ${name}, which is not in the store`
    return parent === undefined ? `${name} is not the backup that its chain needs` : broken.get(name)
  }

  for (const backup of backups.toSorted((one, other) => one.chain.sequence - other.chain.sequence)) {
    const why = backup.chain.parent === null ? undefined : link(backup, backup.chain.parent.name)
    if (why !== undefined) broken.set(backup.name, why)
  }
  return { parents, broken, isUsable, findStandIn: (original) => chooseBest(byOriginal.get(original)) }
}

/** For each backup, the first one of its chain that lacks something. A restore of such a chain ends with exit 20. */
export type IncompleteLinks = ReadonlyMap<string, BackupManifest>

/**
 * Returns the first incomplete backup in the chain before `child`, or undefined if there is none. The parent does not
 * count if `child` has everything that it lacked.
 */
export const findInheritedLack = (
  incomplete: IncompleteLinks,
  parent: BackupManifest | undefined,
  child: Pick<BackupManifest, 'mends_parent'>,
): BackupManifest | undefined => {
  const first = parent && incomplete.get(parent.name)
  return parent !== undefined && first?.name === parent.name && isMendedBy(parent, child) ? undefined : first
}

/** Maps each backup to the first incomplete backup of its chain, if there is one. */
export const findIncompleteLinks = (
  backups: readonly BackupManifest[],
  { parents }: Pick<ChainLinks, 'parents'>,
): IncompleteLinks => {
  const incomplete = new Map<string, BackupManifest>()
  for (const backup of backups.toSorted((one, other) => one.chain.sequence - other.chain.sequence)) {
    const first = findInheritedLack(incomplete, parents.get(backup.name), backup)
    if (first !== undefined || backup.status !== 'complete') incomplete.set(backup.name, first ?? backup)
  }
  return incomplete
}

/**
 * Returns the archives that a restore of `last` reads, the oldest first. A broken chain begins after its missing
 * backup.
 */
export const listChain = (last: BackupManifest, { parents }: Pick<ChainLinks, 'parents'>): BackupManifest[] => {
  const chain: BackupManifest[] = []
  for (let link: BackupManifest | undefined = last; link !== undefined; link = parents.get(link.name)) chain.push(link)
  return chain.reverse()
}

/**
 * Describes the missing backup of a chain from `listChain`. Returns null if the chain reaches back to a full backup.
 */
export const findBrokenChainLink = (
  [first]: readonly BackupManifest[],
  { findStandIn }: Pick<ChainLinks, 'findStandIn'>,
): string | null => {
  const parent = first?.chain.parent?.name
  if (first === undefined || parent === undefined) return null
  return findStandIn(parent) === undefined
    ? `${first.name} continues ${parent}, which is not in the store`
    : `${parent} is not the backup that ${first.name} continues`
}

/** Returns the archive of this name, or the one that stands in for it after a merge. */
export const findArchiveOrStandIn = (
  name: string,
  { backups }: BackupListing,
  links: ChainLinks,
): BackupManifest | undefined =>
  backups.find((one) => one.name === name) ??
  links.findStandIn(name) ??
  backups.find(({ merged }) => merged?.replaces.at(-1)?.name === name)

/**
 * Returns the chain for a restore of `last`. An older kdr could merge a chain into a new full backup that leaves out
 * expired records. If `last` is older than such a merge, this returns its old chain while the store has it, so that it
 * restores the same records as before.
 */
export const chooseChainToRestore = (last: BackupManifest, listing: BackupListing): readonly BackupManifest[] => {
  const keepsSameRecords = (one: BackupManifest): boolean =>
    one === last ||
    one.merged === undefined ||
    one.merged.dropped_records === 0 ||
    parseInstant(one.merged.at) < parseInstant(last.date)
  const oldLinks = linkBackups({ ...listing, backups: listing.backups.filter(keepsSameRecords) })
  return listChain(last, oldLinks.broken.has(last.name) ? linkBackups(listing) : oldLinks)
}

/** Returns the archives that have every backup which is left of the chain of `last`, the oldest first. */
export const listRemainingChain = (last: BackupManifest, listing: BackupListing): readonly BackupManifest[] => {
  if (!linkBackups(listing).broken.has(last.name)) return chooseChainToRestore(last, listing)
  const unreadable = new Set(omitVerifiedDamage(listing).damaged.map(({ name }) => name))
  const newestFirst = listing.backups
    .filter((one) => one.chain.id === last.chain.id && one.cluster_id === last.cluster_id && !unreadable.has(one.name))
    .sort((one, other) => other.chain.sequence - one.chain.sequence || getFirstSequence(one) - getFirstSequence(other))
  const chain = [last]
  for (const one of newestFirst) {
    const oldest = chain.at(-1) as BackupManifest
    if (isParentOf(one, oldest) || one.chain.sequence < getFirstSequence(oldest) - 1) chain.push(one)
  }
  return chain.reverse()
}

const getNameTime = (name: string): string => /_(\d{8}_\d+)/.exec(name)?.[1] ?? ''

/**
 * For a backup that is no longer in the store, returns the smallest merged archive that has its records, or for a
 * hidden one its fold. It goes by the times in the backups' names.
 */
export const findMergedInto = (name: string, backups: readonly BackupManifest[]): BackupManifest | undefined =>
  backups.find(
    ({ merged, folded, chain, name: mergedName }) =>
      (merged ?? folded) !== undefined &&
      chain.parent !== null &&
      getNameTime(chain.parent.name) < getNameTime(name) &&
      getNameTime(name) <= getNameTime(mergedName),
  )

/** Finds the members of a merged archive that the store still has, the oldest first. */
export const createMemberFinder = (backups: readonly BackupManifest[]) => {
  const byDigest = new Map(backups.map((one) => [one.manifest.sha256, one]))
  return ({ merged }: BackupManifest): readonly BackupManifest[] =>
    merged?.replaces.flatMap(({ sha256 }) => byDigest.get(sha256) ?? []) ?? []
}

/** Returns the names of the archives whose records are in an undamaged merged one. */
export const findReplacedNames = ({ backups }: BackupListing, links: ChainLinks): ReadonlySet<string> => {
  const findMembers = createMemberFinder(backups)
  const replaced = new Set(backups.filter(({ name }) => links.isUsable(name)).flatMap(findMembers))
  // Iterating over a Set also visits what the loop adds, so this includes the members of members.
  for (const archive of replaced) for (const member of findMembers(archive)) replaced.add(member)
  return new Set(Array.from(replaced, ({ name }) => name))
}
