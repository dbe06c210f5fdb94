// Finds the schemas that a backup has and the registry lacks. A schema that was deleted on purpose counts only if
// sampled records still use its id.

import { findSchemaBackup, listBackupsAround } from '../backup/choose/schema-backup.ts'
import { scanBackupStore } from '../backup/read/catalog.ts'
import type { BackupListing } from '../backup/read/links.ts'
import type { OpenedStore } from '../backup/read/opened-store.ts'
import { readBackupSchemas } from '../backup/read/saved-schemas.ts'
import { compact, unique } from '../collections.ts'
import { createSchemaFinder, getSubjectTopic, listLostUses } from '../judgement/schema-ids.ts'
import { getRegistryView, listLostSince } from '../judgement/schema-registry.ts'
import type { LostSchemas } from '../judgement/store-evidence.ts'
import { toKnown, valueForDisplay } from '../model/known.ts'
import type { SchemaKey, SchemaUse } from '../model/schema-registry.ts'
import { toSchemaKey } from '../model/schemas/records.ts'
import type { Survey } from '../model/survey.ts'
import { raceAbort } from '../ports/async.ts'
import type { ReadPorts } from '../ports/world.ts'
import { sampleSchemaUse } from '../survey/schema-use.ts'
import type { Millis } from '../units.ts'

/** Samples records for `duration`, and returns the ids that the registry lacks. Topics of deleted subjects come first. */
const sampleLostUses = async (ports: ReadPorts, survey: Survey, duration: Millis, signal: AbortSignal) => {
  const stored = getRegistryView(survey)?.stored
  if (stored?.known !== true) return []
  const { keys, removed = [] } = stored.value
  const subjects = unique(removed.map((key) => key.slice(0, key.lastIndexOf(' '))))
  const deleted = subjects.map((subject) => ({ subject, version: 0, id: 0, deleted: true }))
  const deadline = ports.clock.monotonic() + duration
  const sample = async (topics: readonly string[] | null, isLate: () => boolean) =>
    (await sampleSchemaUse({ ...ports, reportProgress: () => {} }, [...keys, ...deleted], topics, signal, isLate)).uses

  const suspects = unique(compact(deleted.map(getSubjectTopic)))
  const uses = [
    ...(suspects.length === 0 ? [] : await sample(suspects, () => false)),
    ...(await sample(null, () => ports.clock.monotonic() > deadline)),
  ]
  return listLostUses(uses, keys)
}

/** Returns the backup to restore schemas from, or undefined if the cluster has none. `sampleTime` limits the sample. */
export const findLostSchemas = async (
  opened: OpenedStore & { readonly listing?: BackupListing },
  { ports, survey, sampleTime }: { readonly ports: ReadPorts; readonly survey: Survey; readonly sampleTime: Millis },
  signal: AbortSignal,
): Promise<LostSchemas | undefined> => {
  const listing = opened.listing ?? (await scanBackupStore(opened.store, signal))
  const lost = await findSchemaBackup(
    { ...opened, listing },
    survey,
    (saved, isNewest) => listLostSince(survey, saved, isNewest),
    signal,
  )
  if (lost === undefined) return undefined

  const sampling = sampleLostUses(ports, survey, sampleTime, signal)
  const listUsers = (uses: readonly SchemaUse[], versions: readonly SchemaKey[]) =>
    unique(uses.filter(createSchemaFinder(versions)).map(({ topic }) => topic)).sort()
  if (lost.versions.length > 0) {
    // The loss is proven, so a slow or failed sample must not hide it.
    const sample = await toKnown(raceAbort(sampling, ports.clock.deadline(sampleTime, signal)), 'Fetch')
    const topics = listUsers(valueForDisplay(sample, []), lost.versions)
    return topics.length === 0 ? lost : { ...lost, topics }
  }

  const uses = await sampling
  if (uses.length === 0) return lost
  for (const backup of listBackupsAround(
    listing,
    survey,
    uses.map(({ since }) => since),
  )) {
    const saved = (await readBackupSchemas(opened, backup, signal))?.versions.map(toSchemaKey) ?? []
    const versions = unique(compact(uses.map(createSchemaFinder(saved))))
    if (versions.length > 0) return { backup, versions, topics: listUsers(uses, versions) }
  }
  return lost
}
