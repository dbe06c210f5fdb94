// Chooses among the backups of a store's listing, for restores, recoveries, verifications, readiness checks and kdr
// protect. All functions are pure.
//
// A saved copy is the backup that `kdr recover topic` makes of a topic before it deletes that topic. It is not one of
// the cluster's regular backups.

import { type Instant, parseInstant } from '../../units.ts'
import { type BackupManifest, getBackupStatus } from '../format/manifest.ts'
import { isSavedCopy } from './chain-ids.ts'
import {
  type BackupDamage,
  type BackupListing,
  findIncompleteLinks,
  getOriginal,
  linkBackups,
  omitVerifiedDamage,
} from './links.ts'

/** Returns the time in a name such as `full_backup_20261123_031500`, for a backup whose manifest cannot be read. */
export const parseBackupNameTime = (name: string): Instant => {
  const [, year, month, day, hour, minute, second] = /_(\d{4})(\d\d)(\d\d)_(\d\d)(\d\d)(\d\d)/.exec(name) ?? []
  return year === undefined ? Number.NaN : parseInstant(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`)
}

/** Returns the backups of one cluster whose whole chain is complete and can be read now, oldest first. */
export const listRestorableBackups = (
  listing: BackupListing,
  clusterId: string | null,
  links = linkBackups(listing),
): readonly BackupManifest[] => {
  const incomplete = findIncompleteLinks(listing.backups, links)
  const isRestorable = (one: BackupManifest): boolean =>
    getBackupStatus(one) === 'complete' && !incomplete.has(one.name) && links.isUsable(one.name) && !isSavedCopy(one)
  return listing.backups.filter((one) => one.cluster_id === clusterId && isRestorable(one))
}

/** The backup that `latest` stands for, and the later ones that kdr had to skip. */
export interface LatestChoice {
  /** The chosen backup, or null if none can be read. */
  readonly backup: BackupManifest | null
  /** The later backups that cannot be read, the newest first. */
  readonly passedOver: readonly BackupDamage[]
}

/**
 * Chooses the newest backup of `among` whose chain has all its backups and files.
 *
 * An incomplete backup may be chosen: it lacks some records, but an older one would lack all later records. A backup in
 * which a verification has found damage may be chosen too. That way the command reports the damage, and uses the backup
 * again once it is repaired. With `allowGaps`, a backup needs only its own files.
 */
export const chooseLatestBackup = (
  { backups, damaged }: BackupListing,
  among = backups,
  allowGaps = false,
): LatestChoice => {
  const listed = omitVerifiedDamage({ backups, damaged })
  const [links, unreadable] = [linkBackups(listed), new Set(listed.damaged.map(({ name }) => name))]
  const usable = among.filter(({ name }) => (allowGaps ? !unreadable.has(name) : links.isUsable(name)))
  const newest = usable.findLast((one) => !isSavedCopy(one))

  // A merged archive and the last backup in it (the original) restore the same moment. kdr takes the best of such
  // archives, and here it does avoid one in which a verification has found damage.
  const original = newest && getOriginal(newest).name
  const standIn = linkBackups({ backups, damaged }).findStandIn(original ?? '')

  const reasons = new Map([...links.broken, ...listed.damaged.map(({ name, why }) => [name, why] as const)])
  const later = among
    .slice(newest === undefined ? 0 : among.indexOf(newest))
    .filter((one) => !isSavedCopy(one) && getOriginal(one).name !== original)

  // kdr cannot tell to which cluster a backup with an unreadable manifest file belongs. So it reports every such backup
  // whose name has a later time than the chosen one.
  const [readableNames, since] = [
    new Set(backups.map(({ name }) => name)),
    newest === undefined ? 0 : parseInstant(newest.date),
  ]
  const unattributed = damaged.filter(({ name }) => !readableNames.has(name) && parseBackupNameTime(name) > since)

  return {
    backup: (standIn !== undefined && links.isUsable(standIn.name) ? standIn : newest) ?? null,
    passedOver: [...later, ...unattributed].map(({ name }) => ({ name, why: reasons.get(name) ?? '' })).reverse(),
  }
}
