// Reads what a saved survey knows of a deleted topic from the time after its last backup.
import { sumBy } from '../../collections.ts'
import { iterateSavedPartitions, type SavedGroup } from '../../model/saved-survey.ts'
import { loadManifestPair } from '../read/read-archive.ts'
import { listSavedSurveys, readSavedSurvey } from '../saved-surveys.ts'
import { findLastSurveyBeforeLoss } from '../survey-history.ts'
import type { OpenedStore, TopicPart } from './incarnations.ts'

/**
 * Reads the last survey that was saved between a topic's last backup and its deletion. Returns how many offsets the
 * topic had gained by then, and the offsets of its groups. Returns null if there is no such survey.
 */
export const readLaterSurvey = async (
  { store, openLoad }: OpenedStore,
  { topic, clusterId }: { readonly topic: string; readonly clusterId: string | null },
  { id, backup, deletedBy }: TopicPart,
  signal: AbortSignal,
): Promise<{ readonly atLeast: number; readonly groups: readonly SavedGroup[] } | null> => {
  if (id === null || backup === null || deletedBy === null) return null
  const surveys = (await listSavedSurveys(store, signal)).filter(
    ({ takenAt }) => takenAt > backup.at && takenAt <= deletedBy,
  )
  const read = ({ name }: { readonly name: string }) =>
    readSavedSurvey(store, name, signal).then((survey) => (survey.clusterId === clusterId ? survey : null))
  const found = await findLastSurveyBeforeLoss({ surveys, read }, [{ name: topic, id, seenAt: backup.at }])
  if (found === null) return null

  const { manifest } =
    (await openLoad?.(backup.name, signal))?.archive ?? (await loadManifestPair(store, backup.name, signal))
  const backupEnds = new Map(
    manifest.partitions.filter((row) => row.topic === topic).map((row) => [row.partition, BigInt(row.end)]),
  )
  const rows = [...iterateSavedPartitions(found.survey)].filter((row) => row.topic.id === id)
  const groups = (found.survey.groups ?? []).map(({ group, offsets }) => ({
    group,
    offsets: offsets.filter((at) => at.topic === topic),
  }))

  return {
    atLeast: sumBy(rows, ({ partition, lastStable }) =>
      Math.max(0, Number((lastStable ?? 0n) - (backupEnds.get(partition) ?? 0n))),
    ),
    groups: groups.filter(({ offsets }) => offsets.length > 0),
  }
}
