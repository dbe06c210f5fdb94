// Keeps a kdr protect from waiting for ever. A store has one lease for kdr protect, so a process can wait as a standby
// only behind one that protects the same cluster.
import { errorMessage, KdrError, unlessAborted } from '../../errors.ts'
import { PROTECT_NAME_PATTERN } from '../format/layout.ts'
import type { ProtectSetup } from './status.ts'
import type { ProtectedStoreView } from './store-view.ts'

const HOLDER_PREFIX = 'kdr protect of '

export const formatProtectHolder = (cluster: string): string => `${HOLDER_PREFIX}${cluster}`

const otherClusterError = (refusal: unknown, { cluster, ports }: ProtectSetup): KdrError =>
  new KdrError(
    `the kdr protect of another cluster works on ${ports.store.location}, ` +
      `so this one would never back up ${cluster}: ${errorMessage(refusal)}`,
    {
      code: 'store-locked',
      exit: 'locked',
      hint: `give ${cluster} a store of its own, such as another folder or prefix, with backup.store or --store`,
    },
  )

/**
 * Returns the check to call whenever the view is refreshed, with the error that has refused the lease. It throws
 * `store-locked` (exit 8) if the holder protects another cluster. The holder's name shows that at once, unless the
 * backups have proved that one cluster has two names. Under equal names, its next backup shows it. While its own
 * cluster does not answer, kdr cannot tell, and goes on waiting.
 */
export const createStandbyCheck = (setup: ProtectSetup, view: ProtectedStoreView) => {
  let before: { readonly id: string | null; readonly backup: string | undefined } | undefined
  let holderOfSameCluster = setup.options.holder

  return async (refusal: unknown, signal: AbortSignal): Promise<void> => {
    const answer = await setup.ports.backup.topics([], signal).catch(unlessAborted(signal, () => null))
    const id = answer?.clusterId ?? null
    const last = view.listing.backups.findLast(({ name, merged }) => !merged && PROTECT_NAME_PATTERN.test(name))
    const holder = refusal instanceof KdrError ? refusal.holder : undefined
    if (holder !== undefined && last?.cluster_id === id) holderOfSameCluster = holder
    const hasOtherName =
      holder?.startsWith(HOLDER_PREFIX) === true && ![setup.options.holder, holderOfSameCluster].includes(holder)
    // After a rebuild, the last backup has another id too. So the id must be older than that backup.
    const hasNewBackup = before?.id === id && last !== undefined && last.name !== before.backup
    if (id !== null && (hasOtherName || hasNewBackup) && last?.cluster_id !== id)
      throw otherClusterError(refusal, setup)
    before = { id, backup: last?.name }
  }
}
