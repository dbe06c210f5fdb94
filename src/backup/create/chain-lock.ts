// Extends S3 Object Lock over a whole chain. Object Lock protects single objects, but a backup cannot be restored
// without the earlier ones of its chain. So after each backup, kdr locks the whole chain for as long as that backup.

import { onKdrError } from '../../errors.ts'
import type { StoreRetention } from '../../ports/backup-store.ts'
import { hours, type Instant, type Millis } from '../../units.ts'
import { toManifestFileName } from '../format/backup-manifest.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { scanStoreFor, unfoldBackups } from '../read/catalog.ts'
import { linkBackups, listChain } from '../read/links.ts'
import type { BackupContext, CreateBackupPorts } from './options.ts'

/**
 * How often kdr checks the locks of a chain again. The expiry date of new locks changes once a day. An archive that was
 * being written at that moment, such as a merge of backups, still gets the old date, and needs a later check.
 */
const CHAIN_LOCK_RECHECK_INTERVAL_MS: Millis = hours(1)

/** The files whose locks have been extended to the expiry date `until`. */
interface LockedChains {
  readonly until: Instant
  readonly files: Set<string>
  /** When each chain was last checked, by its id. */
  readonly checkedAt: Map<string, Millis>
}

/** The files whose locks this process has already extended, so that kdr protect needs no request after most backups. */
const lockedChains = new WeakMap<StoreRetention, LockedChains>()

type ChainLockContext = Pick<BackupContext, 'report' | 'signal'> & {
  readonly ports: Pick<CreateBackupPorts, 'store' | 'clock' | 'cache'>
}

/**
 * Extends the lock of every file in a new backup's chain. A failure is only a warning, because the backup itself is
 * stored and locked.
 */
export const extendChainLock = async (
  { ports: { store, clock, cache }, report, signal }: ChainLockContext,
  { name, chain }: Pick<BackupManifest, 'name' | 'chain'>,
): Promise<void> => {
  const { retention } = store
  if (retention === undefined) return

  const [until, before] = [retention.until(), lockedChains.get(retention)]
  const locked: LockedChains = before?.until === until ? before : { until, files: new Set(), checkedAt: new Map() }
  lockedChains.set(retention, locked)
  if (clock.monotonic() - (locked.checkedAt.get(chain.id) ?? Number.NEGATIVE_INFINITY) < CHAIN_LOCK_RECHECK_INTERVAL_MS)
    return

  locked.checkedAt.set(chain.id, clock.monotonic())
  const extend = async (): Promise<void> => {
    const listing = await scanStoreFor(store, { around: [name], cache }, signal)
    // If the last backup of a fold is locked, so are its hidden ones.
    const unlocked = listing.backups
      .flatMap((one) => (one.name === name ? listChain(one, linkBackups(listing)) : []))
      .filter((link) => !locked.files.has(toManifestFileName(link.name)))
    const files = (await unfoldBackups(store, unlocked, signal, cache))
      .flatMap((link) => [toManifestFileName(link.name), ...link.parts.map((part) => part.name)])
      .filter((file) => !locked.files.has(file))
    await retention.extend(files, until, signal)
    for (const file of files) locked.files.add(file)
  }

  await extend().catch(
    onKdrError(signal, ({ message, code }) => {
      const cure = code === 'store-denied' ? '; grant s3:GetObjectRetention and s3:PutObjectRetention' : ''
      report({
        type: 'note',
        isWarning: true,
        text: `Object Lock does not cover the whole chain of ${name}: ${message}${cure}`,
      })
    }),
  )
}
