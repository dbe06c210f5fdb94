// Remembers where kdr has seen the brokers of a cluster, on this machine and in the backup store. A rebuild names that
// place if it would deploy somewhere else, and trusts only that place's stop times. No failure here stops a command.
import * as v from 'valibot'
import { systemClock } from '../../adapters/system/clock.ts'
import { createFileRunStore, openStateFiles } from '../../adapters/system/run-store.ts'
import { readLastSeen } from '../../backup/history/last-seen.ts'
import { readSavedLocation, sightingSchema, writeSavedLocation } from '../../backup/store/saved-location.ts'
import { writeSavedName } from '../../backup/store/saved-names.ts'
import { compact } from '../../collections.ts'
import { resolveStateDir } from '../../config/load.ts'
import { unlessAborted } from '../../errors.ts'
import type { StopEvidence } from '../../model/broker-stop.ts'
import { isKnownAs } from '../../model/known.ts'
import { type ClusterSighting, type PlatformLocation, readRunLocation } from '../../model/location.ts'
import type { ChosenCluster, World } from '../../operations/world.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import type { PlatformReader } from '../../ports/platform.ts'
import type { RunStore } from '../../ports/run-store.ts'
import { hasRunRecovered, listRunSummaries } from '../../report/history.ts'
import type { RebuildOptions } from '../../scenarios/shared/scenario.ts'
import { parseInstant } from '../../units.ts'
import type { Invocation } from '../invocation.ts'
import { chooseStoreByLocation, withoutOutageWait, withStore } from './backup-store.ts'

const openSightings = (env: Invocation['env']) => openStateFiles<unknown>(`${resolveStateDir(env)}/last-seen`)

/** In a pod, the API server has the same internal address in most Kubernetes clusters. */
const isRecognisable = (location: PlatformLocation): boolean => 'engine' in location || location.context !== null

/** Wraps the list of a configured cluster's nodes, and records the location when a broker first runs in it. */
export const withSighting = (
  members: PlatformReader['members'],
  { name, kind }: Pick<ChosenCluster, 'name' | 'kind'>,
  location: PlatformLocation | undefined,
  { env, options }: Invocation,
): PlatformReader['members'] => {
  const isDryRun = 'dryRun' in options && options.dryRun === true
  if (kind !== 'config' || isDryRun || location === undefined || !isRecognisable(location)) return members
  let isRecorded = false
  return async (signal) => {
    const nodes = await members(signal)
    if (isRecorded || !nodes.some(({ roles, state }) => roles.includes('broker') && isKnownAs(state, 'running')))
      return nodes
    isRecorded = true
    try {
      openSightings(env).write(encodeURIComponent(name), { at: systemClock.now(), location })
    } catch {
      // A diagnosis must also work with a read-only home folder.
    }
    return nodes
  }
}

export const saveLocation = async (
  { location, ports, surveyTimeout }: World,
  store: BackupStore,
  signal: AbortSignal,
): Promise<void> => {
  if (location === undefined || !isRecognisable(location)) return
  const deadline = ports.clock.deadline(surveyTimeout, signal)
  const save = async () => {
    const { clusterId } = await ports.kafka.partialMetadata([], deadline)
    if (clusterId) await writeSavedLocation(store, clusterId, { at: ports.clock.now(), location }, deadline)
  }
  await save().catch(unlessAborted(signal, () => {}))
}

/** Only a configured name counts: a lab or an address may well be another cluster than yesterday. */
export const saveClusterName = async (
  { name, kind, ports, surveyTimeout }: World,
  store: BackupStore,
  signal: AbortSignal,
): Promise<void> => {
  if (kind !== 'config') return
  const deadline = ports.clock.deadline(surveyTimeout, signal)
  const save = async () => {
    const { clusterId } = await ports.kafka.partialMetadata([], deadline)
    if (clusterId) await writeSavedName(store, { clusterId, name }, deadline)
  }
  await save().catch(unlessAborted(signal, () => {}))
}

/** Older releases have left only journals. A run that has not recovered may have looked in the wrong place. */
const listRecoveries = async (runs: RunStore, cluster: string): Promise<readonly ClusterSighting[]> => {
  return listRunSummaries(runs)
    .filter(hasRunRecovered)
    .flatMap(({ started }) => {
      const location = started?.cluster === cluster && readRunLocation(started)
      return location ? [{ at: parseInstant(started.at), location }] : []
    })
}

/** Returns the place in which kdr last saw this cluster, or the cluster of the backup. */
const findLastSighting = async (
  invocation: Invocation,
  { name, ports, surveyTimeout }: World,
  { backup, backupOf }: Pick<RebuildOptions, 'backup' | 'backupOf'>,
): Promise<ClusterSighting | undefined> => {
  const {
    env,
    interruption: { signal },
  } = invocation
  const saved =
    backup && backupOf
      ? await withStore(withoutOutageWait(chooseStoreByLocation(invocation, backup.store)), (store) =>
          readSavedLocation(store, backupOf, ports.clock.deadline(surveyTimeout, signal)),
        ).catch(unlessAborted(signal, () => null))
      : null
  const local = openSightings(env).read(encodeURIComponent(name))
  const seenHere = v.is(sightingSchema, local)
    ? [local]
    : await listRecoveries(createFileRunStore(resolveStateDir(env)), name).catch(() => [])
  return compact([saved, ...seenHere]).toSorted((a, b) => b.at - a.at)[0]
}

export const findLastLocation = async (...request: Parameters<typeof findLastSighting>) =>
  (await findLastSighting(...request))?.location

/** Returns undefined if the store cannot show when the cluster was last alive. */
export const findStopEvidence = async (
  invocation: Invocation,
  world: World,
  pinned: Pick<RebuildOptions, 'backup' | 'backupOf'>,
): Promise<StopEvidence | undefined> => {
  const [{ backup, backupOf: id }, { name }, { signal }] = [pinned, world, invocation.interruption]
  if (!backup || !id) return undefined
  const chosen = withoutOutageWait(chooseStoreByLocation(invocation, backup.store))
  const saved = await withStore(chosen, (store) => readLastSeen(store, { id, name }, signal)).catch(
    unlessAborted(signal, () => null),
  )
  if (saved === null) return undefined
  const sighting = await findLastSighting(invocation, world, pinned)
  return { lastSeen: { ...saved, at: Math.max(saved.at, sighting?.at ?? 0), location: sighting?.location ?? null } }
}
