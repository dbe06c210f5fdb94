// Shares the findings of stopped brokers through the backup store, and collects them for a rebuild. Without them the lost
// period is only an upper bound, so no failure here stops a command.
import { readSavedStops, writeBrokerFinding } from '../../backup/saved-stops.ts'
import { unlessAborted } from '../../errors.ts'
import { type StopEvidence, toBrokerFinding } from '../../model/broker-stop.ts'
import type { World } from '../../operations/world.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import type { RebuildOptions } from '../../scenarios/scenario.ts'
import type { Invocation } from '../invocation.ts'
import { chooseStoreByLocation, withoutOutageWait, withStore } from './backup-store.ts'
import { openFindings, toPlace } from './broker-findings.ts'
import { findLastSighting } from './sightings.ts'

/** Returns the function with which kdr protect looks at the platform while its backups fail. */
export const createStopRecorder =
  ({ ports: { platform, clock }, location, surveyTimeout }: World, store: BackupStore) =>
  (clusterId: string, wasStopped: boolean, signal: AbortSignal): Promise<boolean> => {
    const record = async (): Promise<boolean> => {
      const nodes = await platform.members(clock.deadline(surveyTimeout, signal))
      const finding = toBrokerFinding(nodes, toPlace(location), clock.now())
      if (finding === null || finding.isStopped === wasStopped) return wasStopped
      await writeBrokerFinding(store, clusterId, finding, clock.deadline(surveyTimeout, signal))
      return finding.isStopped
    }
    return record().catch(() => wasStopped)
  }

/** Returns undefined if the store cannot show when the cluster was last alive. */
export const findStopEvidence = async (
  invocation: Invocation,
  world: World,
  pinned: Pick<RebuildOptions, 'backup' | 'backupOf'>,
): Promise<StopEvidence | undefined> => {
  const [{ backup, backupOf: id }, { name }, { signal }] = [pinned, world, invocation.interruption]
  if (!backup || !id) return undefined
  const chosen = withoutOutageWait(chooseStoreByLocation(invocation, backup.store))
  const saved = await withStore(chosen, (store) => readSavedStops(store, { id, name }, signal)).catch(
    unlessAborted(signal, () => null),
  )
  if (saved === null) return undefined
  const sighting = await findLastSighting(invocation, world, pinned)
  // What this command has found says no more than that the cluster is lost now.
  const local = openFindings(invocation.env, name)
    .read()
    .filter(({ at, isStopped }) => !isStopped || at < performance.timeOrigin)
  return {
    lastSeen: {
      at: Math.max(saved.at, sighting?.at ?? 0),
      location: sighting?.location ?? null,
      addresses: saved.addresses,
    },
    findings: [...saved.findings, ...local].filter(({ at }) => at > saved.at),
  }
}
