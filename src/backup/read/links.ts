// Connects the backups of a listing into chains. Pure. A link names the backup that kdr made from the cluster. A merged
// archive stands in for it, so several archives can be the parent: kdr takes an undamaged one with the shortest chain.
import { pushToGroup } from '../../collections.ts'
import { parseInstant } from '../../units.ts'
import type { ArchiveReference, BackupManifest } from '../format/manifest.ts'

type LinkedManifest = Pick<BackupManifest, 'name' | 'chain' | 'manifest' | 'merged'>

/** The backup from the cluster whose moment this archive restores: itself, unless it is a merged one. */
export const getOriginal = ({ name, manifest, merged }: LinkedManifest): ArchiveReference =>
  merged?.stands_for ?? { name, sha256: manifest.sha256 }

/** The number of the first backup whose records this archive has. */
export const getFirstSequence = ({ chain, merged }: Pick<BackupManifest, 'chain' | 'merged'>): number =>
  merged?.first_sequence ?? chain.sequence

const isParentOf = (parent: BackupManifest, child: BackupManifest): boolean =>
  getOriginal(parent).sha256 === child.chain.parent?.sha256 && parent.chain.sequence === getFirstSequence(child) - 1

/** Whether `child` has everything that its parent lacked. It knows nothing of gaps that a merge has brought in. */
export const isMendedBy = (
  parent: Pick<BackupManifest, 'merged'>,
  child: Pick<BackupManifest, 'mends_parent'> | undefined,
): boolean => child?.mends_parent === true && parent.merged?.earlier_gaps !== true

export interface BackupDamage {
  readonly name: string
  readonly why: string
  /** A verification found it. The listing alone shows nothing. */
  readonly verified?: true
}

export interface BackupListing {
  /** Oldest first. */
  readonly backups: readonly BackupManifest[]
  /** An invalid manifest file, a part that is missing or has another size, or what the last verification found. */
  readonly damaged: readonly BackupDamage[]
}

export interface ChainLinks {
  /** The archive that a restore reads before each one, by name. It is damaged only if there is no other. */
  readonly parents: ReadonlyMap<string, BackupManifest>
  /** Why a restore could not follow the chain of a backup, by the name of each such backup. */
  readonly broken: ReadonlyMap<string, string>
  /** Neither the backup nor its chain is known to be damaged. */
  isUsable(name: string): boolean
  /** The best archive for the moment of the original backup with this name. */
  findStandIn(original: string): BackupManifest | undefined
}

export const linkBackups = ({ backups, damaged }: BackupListing): ChainLinks => {
  const unusable = new Set(damaged.map(({ name }) => name))
  const byOriginal = new Map<string, BackupManifest[]>()
  for (const backup of backups) pushToGroup(byOriginal, getOriginal(backup).name, backup)
  const [parents, broken] = [new Map<string, BackupManifest>(), new Map<string, string>()]
  const isUsable = (name: string): boolean => !unusable.has(name) && !broken.has(name)
  const chooseBest = (archives: readonly BackupManifest[] = []): BackupManifest | undefined =>
    archives.toSorted(
      (one, other) =>
        Number(isUsable(other.name)) - Number(isUsable(one.name)) || getFirstSequence(one) - getFirstSequence(other),
    )[0]
  const link = (child: BackupManifest, wanted: string): string | undefined => {
    const named = byOriginal.get(wanted)
    const parent = chooseBest(named?.filter((one) => isParentOf(one, child)))
    if (parent !== undefined) parents.set(child.name, parent)
    const name = parent?.name ?? wanted
    if (unusable.has(name)) return `its chain needs ${name}, which is corrupted`
    if (named === undefined) return `its chain needs ${name}, which is not in the store`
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

/** The first incomplete backup before `child` that no later one has mended. */
export const findInheritedLack = (
  incomplete: IncompleteLinks,
  parent: BackupManifest | undefined,
  child: Pick<BackupManifest, 'mends_parent'>,
): BackupManifest | undefined => {
  const first = parent && incomplete.get(parent.name)
  return parent !== undefined && first?.name === parent.name && isMendedBy(parent, child) ? undefined : first
}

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

/** The archives that a restore of `last` reads, the oldest first. A broken chain begins after its missing backup. */
export const listChain = (last: BackupManifest, { parents }: Pick<ChainLinks, 'parents'>): BackupManifest[] => {
  const chain: BackupManifest[] = []
  for (let link: BackupManifest | undefined = last; link !== undefined; link = parents.get(link.name)) chain.push(link)
  return chain.reverse()
}

/** Names the missing backup of a chain from `listChain`; null if the chain reaches back to a full backup. */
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

/** The archive of this name, or the one that stands in for it after a merge. */
export const findArchiveOrStandIn = (
  name: string,
  { backups }: BackupListing,
  links: ChainLinks,
): BackupManifest | undefined =>
  backups.find((one) => one.name === name) ??
  links.findStandIn(name) ??
  backups.find(({ merged }) => merged?.replaces.at(-1)?.name === name)

/**
 * The chain for a restore of `last`. An older kdr merged chains into full backups, which may lack expired records. A
 * backup from before such a merge keeps its old chain while the store has it, and restores the same records as before.
 */
export const chooseChainToRestore = (last: BackupManifest, listing: BackupListing): readonly BackupManifest[] => {
  const isExact = (one: BackupManifest): boolean =>
    one === last ||
    one.merged === undefined ||
    one.merged.dropped_records === 0 ||
    parseInstant(one.merged.at) < parseInstant(last.date)
  const exact = linkBackups({ ...listing, backups: listing.backups.filter(isExact) })
  return listChain(last, exact.broken.has(last.name) ? linkBackups(listing) : exact)
}

const getNameTime = (name: string): string => /_(\d{8}_\d+)/.exec(name)?.[1] ?? ''

/** The smallest merged archive that, by the times in the names, has the records of a backup that is gone. */
export const findMergedInto = (name: string, backups: readonly BackupManifest[]): BackupManifest | undefined =>
  backups.find(
    ({ merged, chain, name: own }) =>
      merged !== undefined &&
      chain.parent !== null &&
      getNameTime(chain.parent.name) < getNameTime(name) &&
      getNameTime(name) <= getNameTime(own),
  )
