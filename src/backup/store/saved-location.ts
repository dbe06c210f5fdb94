// Records in the backup store where a cluster ran when it was backed up, so that a rebuild from any machine can say so.
// There is one small file for each move.
import * as v from 'valibot'
import { type ClusterSighting, isSameLocation } from '../../model/location.ts'
import type { BackupStore, BackupStoreReader } from '../../ports/backup-store.ts'
import { listStoredNames, putIfAbsent, readSmallObject } from './small-objects.ts'

const context = v.nullable(v.string())
export const sightingSchema = v.object({
  at: v.number(),
  location: v.union([
    v.object({ context, server: v.string(), namespace: v.string() }),
    v.object({ context, engine: v.string(), project: v.string() }),
  ]),
})

const toLocationPrefix = (clusterId: string): string => `surveys/location_${clusterId.replace(/[^\w-]/g, '_')}.`

/** Returns the latest location of a Kafka cluster, or null if its file is missing or damaged. */
export const readSavedLocation = async (
  store: BackupStoreReader,
  clusterId: string,
  signal: AbortSignal,
): Promise<ClusterSighting | null> => {
  const name = (await listStoredNames(store, toLocationPrefix(clusterId), signal)).at(-1)
  if (name === undefined) return null
  const parsed = v.safeParse(
    v.pipe(v.string(), v.parseJson(), sightingSchema),
    String(await readSmallObject(store, name, signal)),
  )
  return parsed.success ? parsed.output : null
}

export const writeSavedLocation = async (
  store: BackupStore,
  clusterId: string,
  sighting: ClusterSighting,
  signal: AbortSignal,
): Promise<void> => {
  const saved = await readSavedLocation(store, clusterId, signal)
  if (saved !== null && isSameLocation(saved.location, sighting.location)) return
  const text = `${JSON.stringify({ schema: 'kdr/location/1', ...v.parse(sightingSchema, sighting) })}\n`
  await putIfAbsent(store, `${toLocationPrefix(clusterId)}${Math.floor(sighting.at)}.json`, text, signal)
}
