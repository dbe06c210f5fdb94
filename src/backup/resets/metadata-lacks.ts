// Finds the metadata that a cluster still lacks after a reset. Restoring its topics one by one brings none of it back.
import { compact } from '../../collections.ts'
import { compareInventories } from '../../model/inventory/compare.ts'
import { describeMissing, describeUncompared } from '../../model/inventory/describe.ts'
import { NOT_IN_INVENTORY, surveyToInventory } from '../../model/inventory/inventory.ts'
import { toKnown } from '../../model/known.ts'
import type { ReadPorts } from '../../ports/world.ts'
import { readAccessAndGroups } from '../../survey/contents.ts'
import { backupToInventory } from '../read/backup-inventory.ts'
import type { OpenedStore } from '../read/opened-store.ts'
import { openArchive } from '../read/read-archive.ts'

const CLUSTER_WIDE_KINDS: ReadonlySet<string> = new Set(['acl', 'user', 'quota', 'broker-setting'])

/** Describes the ACLs, users, quotas and broker settings of this backup that may be missing. Returns null if none is. */
export const findMetadataLacks = async (
  ports: Pick<ReadPorts, 'kafka' | 'backup'>,
  { store, keyring }: OpenedStore,
  backup: string,
  signal: AbortSignal,
): Promise<string | null> => {
  const archive = await openArchive(store, backup, keyring, signal)
  const [metadata, rights] = await Promise.all([
    toKnown(archive.metadata(signal), backup, signal),
    toKnown(readAccessAndGroups(ports, signal), 'DescribeAcls', signal),
  ])
  const present = surveyToInventory({ contents: NOT_IN_INVENTORY, rights })
  const { missing, uncompared } = compareInventories(backupToInventory(archive.manifest, metadata), present, 'restore')
  const lacking = describeMissing(
    missing.filter(({ kind }) => CLUSTER_WIDE_KINDS.has(kind)),
    1,
  )
  // A part that the backup itself lacks cannot be restored, so it keeps no reset open.
  const unread = uncompared.filter(
    ({ kind, side }) => CLUSTER_WIDE_KINDS.has(kind) && (side === 'later' || !metadata.known),
  )
  const texts = compact([
    lacking.length > 0 && `the cluster lacks ${lacking.join('; ')}`,
    unread.length > 0 && `kdr could not compare ${describeUncompared(unread).join('; ')}`,
  ])
  return texts.join('; ') || null
}
