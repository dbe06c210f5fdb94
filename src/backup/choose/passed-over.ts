// Describes the archives that are newer than the backup `latest`, and that kdr cannot use: backups whose chain lacks an
// archive, and archives without their manifest file.

import { compact, joinTruncatedBy } from '../../collections.ts'
import { onCode } from '../../errors.ts'
import { advise, joinAdvice, kdr, type Message } from '../../model/advice.ts'
import { formatRestoreFlag } from '../../model/restore-flags.ts'
import type { BackupStoreReader, StoredObject } from '../../ports/backup-store.ts'
import type { Clock } from '../../ports/clock.ts'
import { poll } from '../../ports/retry.ts'
import { hours, parseInstant, plural, seconds } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { filterUnlistedParts } from '../read/catalog.ts'
import { formatGapRestore } from '../read/chain-gaps.ts'
import { isSavedCopy } from '../read/chain-ids.ts'
import { parseBackupNameTime } from '../read/latest-backup.ts'
import { listShownObjects } from '../read/sealed-hours.ts'
import { classifyUnlistedArchives, readFinalManifestOfPart, type UnlistedArchive } from '../read/unlisted-archives.ts'
import { formatRestoreOfTopics, type NotRestoredItem, type RestoreOptions } from '../restore/options.ts'
import { findRemainder, type LatestBackup } from './latest.ts'

/** A running backup writes its manifest file right after its archive. */
const MANIFEST_WAIT = { attempts: 20, every: seconds(0.5) } as const
/** An older file belongs to no running backup. A bucket dates a file with the start of its upload. */
const MAX_UPLOAD_MS = hours(6)

/** Whether the archive may have records of the cluster after `backup`. A merge of older backups has none. */
const isNewer = async (
  store: BackupStoreReader,
  { name, kind, parts }: UnlistedArchive,
  backup: BackupManifest,
  signal: AbortSignal,
): Promise<boolean> => {
  if (kind === 'foreign') return false
  const ending = kind === 'whole' ? await readFinalManifestOfPart(store, parts.at(-1) as StoredObject, signal) : 'none'
  if (typeof ending === 'string') return parseBackupNameTime(name) > parseBackupNameTime(backup.name)
  const { chain, cluster_id, backup_date } = ending.manifest
  if (chain.id === backup.chain.id) return chain.sequence > backup.chain.sequence
  return (
    cluster_id === backup.cluster_id && !isSavedCopy({ chain }) && parseInstant(backup_date) > parseInstant(backup.date)
  )
}

const findNewerUnlisted = async (
  store: BackupStoreReader,
  loose: readonly StoredObject[],
  backup: BackupManifest,
  signal: AbortSignal,
): Promise<readonly UnlistedArchive[]> => {
  const newer: UnlistedArchive[] = []
  for (const archive of await classifyUnlistedArchives(store, loose, signal))
    if (await isNewer(store, archive, backup, signal)) newer.push(archive)
  return newer
}

/** Lists the newer archives without a manifest file, after it has waited for a backup that is about to end. */
const awaitUnlisted = async (store: BackupStoreReader, latest: LatestBackup, clock: Clock, signal: AbortSignal) => {
  const since = parseBackupNameTime(latest.backup.name)
  const files = new Set(latest.listing.loose.flatMap(({ name }) => (parseBackupNameTime(name) >= since ? name : [])))
  if (files.size === 0) return []

  const list = async () => {
    const loose = filterUnlistedParts((await listShownObjects(store, signal)).objects).filter(({ name }) =>
      files.has(name),
    )
    return findNewerUnlisted(store, loose, latest.backup, signal)
  }
  // A failed backup, a merge or a prune may delete a file while kdr reads it.
  const look = async () => (await list().catch(onCode(null, 'no-such-object'))) ?? list()
  const mayBeEnding = ({ kind, parts }: UnlistedArchive) =>
    kind === 'whole' && parts.some(({ modified }) => (store.now?.() ?? clock.now()) - modified < MAX_UPLOAD_MS)
  return poll(clock, look, { until: (found) => !found.some(mayBeEnding), ...MANIFEST_WAIT, signal })
}

const nameArchives = (archives: readonly UnlistedArchive[]): string => joinTruncatedBy(archives, ({ name }) => name, 3)

/** The options of a restore that loads records. For any other command, the argument of the advised restore. */
export type CurrentRestore = RestoreOptions | string

/** Advises the restore of a chain with a gap. A restore refuses the topics that `current` loads, so they get a prefix. */
export const adviseRemainder = (name: string, current: CurrentRestore, store: string): Message => {
  if (typeof current === 'string')
    return advise`to restore the rest instead, into empty or missing topics: ${formatGapRestore(name, current, store)}`
  const rest = { ...current, name, store, allowGaps: true as const, topicPrefix: `rest.${current.topicPrefix ?? ''}` }
  const command = formatRestoreOfTopics(rest, 'all', rest.topics, ...formatRestoreFlag(rest, 'excludeTopics'))
  return advise`to restore the rest beside these topics (empty or missing topics need no prefix): ${command}`
}

/**
 * `damage` makes a restore or a verification of `latest` incomplete. `notes` has the backups that are still running or
 * were interrupted. Throws the store's errors.
 */
export const describePassedOver = async (
  { store, clock }: { readonly store: BackupStoreReader; readonly clock: Clock },
  latest: LatestBackup,
  current: CurrentRestore,
  signal: AbortSignal,
): Promise<Record<'damage' | 'notes', readonly NotRestoredItem[]>> => {
  const { backup, passedOver, listing, reachesTime } = latest
  if (reachesTime) return { damage: [], notes: [] }
  const [newest] = passedOver
  const rest = await findRemainder(store, listing, passedOver, signal)
  const unlisted = await awaitUnlisted(store, latest, clock, signal)
  const select = (kind: UnlistedArchive['kind']) => unlisted.filter((one) => one.kind === kind)
  const [whole, unclear, unfinished] = [select('whole'), select('unclear'), select('unfinished')]

  const damage = compact([
    newest && {
      what: `the records after ${backup.date}`,
      why: joinAdvice(
        compact([
          `kdr takes ${backup.name}, because it cannot read ${plural(passedOver.length, 'later backup')}`,
          `${newest.name}: ${newest.why}`,
          rest && advise`${rest.lacks}; ${adviseRemainder(rest.name, current, store.location)}`,
        ]),
        '; ',
      ),
    },
    whole[0] && {
      what: `the records of ${nameArchives(whole)}`,
      why: advise`newer than ${backup.name}, but without a backup manifest: ${nameArchives(whole)}; to write
        one again: ${kdr('backup', 'verify', whole[0].name, '--relist', '--store', store.location)}`,
    },
    unclear.length > 0 && {
      what: `the records of ${nameArchives(unclear)}`,
      why: `newer than ${backup.name}, but unreadable and without a backup manifest: ${nameArchives(unclear)}`,
    },
  ])
  const why = `still running or interrupted: ${nameArchives(unfinished)}`
  return { damage, notes: unfinished.length === 0 ? [] : [{ what: plural(unfinished.length, 'newer backup'), why }] }
}
