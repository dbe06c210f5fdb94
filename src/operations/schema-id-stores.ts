// Chooses the backup stores in which a run notes a jump of the schema ids, and looks for earlier ones.
import type { SchemaIdStores } from '../ports/world.ts'
import { type Millis, seconds } from '../units.ts'
import type { BackupStores, StoreAccess } from './ports.ts'
import type { ChosenCluster } from './world.ts'

/** What a run says about its stores. By default, it has no store of its own, and works on one cluster. */
export interface StoresOfRun {
  /** The location of the store that the run reads its backups from. */
  readonly where?: string | null | undefined
  readonly clusters?: readonly ChosenCluster[]
  /** How long a silent store may delay the run. */
  readonly timeout?: Millis
}

/**
 * The configured store counts beside that of the run: a run may restore from a second copy, which may lack the newest
 * notes, and the next run will look in the configured store.
 */
export const chooseSchemaIdStores = (
  stores: BackupStores,
  cluster: ChosenCluster,
  { where, clusters = [cluster], timeout = seconds(30) }: StoresOfRun = {},
): SchemaIdStores => {
  const chooseOfRun = () => {
    if (where != null) return stores.at(where)
    return stores.isNamed ? stores.choose() : null
  }
  const choices: readonly (() => StoreAccess | null)[] = [
    chooseOfRun,
    ...clusters.map((each) => () => stores.findConfigured(each)),
  ]
  // A store that was chosen twice is used for its first choice only.
  const owners = new Map<string, unknown>()
  const toOnce = (choose: (typeof choices)[number]) => () => {
    const access = choose()
    if (access === null || (owners.get(access.where) ?? choose) !== choose) return null
    owners.set(access.where, choose)
    return access.withoutOutageWait()
  }
  return { choices: choices.map(toOnce), timeout }
}
