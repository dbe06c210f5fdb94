// The complete backups of one cluster that a restore could use: every backup before them in their chain is there and whole.
import { backupStatus, type Sidecar } from '../format/manifest.ts'
import type { StoreListing } from './list-backups.ts'

/** Why a restore could not follow the chain of a backup, by the name of each such backup. */
export const brokenChains = ({ backups, damaged }: Pick<StoreListing, 'backups' | 'damaged'>): ReadonlyMap<string, string> => {
  const byName = new Map(backups.map((sidecar) => [sidecar.name, sidecar]))
  const unusable = new Set(damaged.map(({ name }) => name))
  const broken = new Map<string, string>()
  const faultIn = ({ parent, sequence }: Sidecar['chain']): string | undefined => {
    if (parent === null) return undefined
    if (unusable.has(parent.name)) return `its chain needs ${parent.name}, which is damaged`
    const found = byName.get(parent.name)
    if (found === undefined) return `its chain needs ${parent.name}, which is not in the store`
    if (found.manifest.sha256 !== parent.sha256 || found.chain.sequence !== sequence - 1) return `${parent.name} is not the backup that its chain needs`
    return broken.get(parent.name)
  }
  for (const { name, chain } of backups.toSorted((one, other) => one.chain.sequence - other.chain.sequence)) {
    const why = faultIn(chain)
    if (why !== undefined) broken.set(name, why)
  }
  return broken
}

/** Oldest first. Backups that do not name their cluster count for none. */
export const goodBackups = (listing: Pick<StoreListing, 'backups' | 'damaged'>, clusterId: string): readonly Sidecar[] => {
  const unusable = new Set([...listing.damaged.map(({ name }) => name), ...brokenChains(listing).keys()])
  return listing.backups.filter((sidecar) => sidecar.cluster_id === clusterId && backupStatus(sidecar) === 'complete' && !unusable.has(sidecar.name))
}
