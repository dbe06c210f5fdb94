// Reads what the saved surveys know of a deleted topic from the time after its last backup.
import { sumBy } from '../../collections.ts'
import { onKdrError } from '../../errors.ts'
import { iterateSavedPartitions, type SavedGroup } from '../../model/saved-survey.ts'
import type { Instant } from '../../units.ts'
import { maxOffset } from '../format/offsets.ts'
import { createDeletionDater, findLastSurveyBeforeLoss } from '../history/survey-history.ts'
import { type OpenedStore, readManifestOnce, readOnce } from '../read/opened-store.ts'
import { listSavedSurveys, readSavedSurvey, type SavedSurveyFile } from '../store/saved-surveys.ts'
import type { TopicPart } from './incarnations.ts'

interface LaterSurvey {
  /** The offsets that the topic is known to have reached, by partition. */
  readonly reached: ReadonlyMap<number, bigint>
  readonly groups: readonly SavedGroup[]
  /** When a survey first lacked the topic, or null if none did. */
  readonly goneAt: Instant | null
}

type TopicOfCluster = { readonly topic: string; readonly clusterId: string | null }

const searchLaterSurveys = async (
  opened: OpenedStore,
  { topic, clusterId }: TopicOfCluster,
  { id, backup, deletedBy }: TopicPart,
  signal: AbortSignal,
): Promise<LaterSurvey | null> => {
  if (id === null || backup === null || deletedBy === null) return null
  const surveys = (await readOnce(opened, 'surveys', () => listSavedSurveys(opened.store, signal))).filter(
    ({ takenAt }) => takenAt > backup.at && takenAt <= deletedBy,
  )
  const read = async ({ name }: SavedSurveyFile) => {
    const survey = await readOnce(opened, `survey ${name}`, () => readSavedSurvey(opened.store, name, signal))
    return survey.clusterId === clusterId ? survey : null
  }
  const found = await findLastSurveyBeforeLoss({ surveys, read }, [{ name: topic, id, seenAt: backup.at }])

  // An incomplete survey may lack a topic that exists.
  const readComplete = (file: SavedSurveyFile) => read(file).then((survey) => (survey?.complete ? survey : null))
  const life = { name: topic, id, seenAt: found?.stored.takenAt ?? backup.at }
  const { before: goneAt } = await createDeletionDater({ surveys, read: readComplete })(life, null)

  const rows = found === null ? [] : [...iterateSavedPartitions(found.survey)].filter((row) => row.topic.id === id)
  const groups = (found?.survey.groups ?? []).map(({ group, offsets }) => ({
    group,
    offsets: offsets.filter((at) => at.topic === topic),
  }))
  return {
    reached: new Map(rows.map(({ partition, lastStable }) => [partition, lastStable ?? 0n])),
    groups: groups.filter(({ offsets }) => offsets.length > 0),
    goneAt,
  }
}

/**
 * Reads the last survey that was saved between a topic's last backup and its deletion, and the first one after that.
 * Returns null if nothing is lost after that backup, or if the surveys cannot be read.
 */
export const readLaterSurvey = (
  opened: OpenedStore,
  topic: TopicOfCluster,
  part: TopicPart,
  signal: AbortSignal,
): Promise<LaterSurvey | null> => searchLaterSurveys(opened, topic, part, signal).catch(onKdrError(signal, () => null))

/**
 * Counts the offsets that a topic had beyond its last backup. Each witness has offsets that the topic has reached, by
 * partition. Returns null if there is no witness.
 */
export const countOffsetsAfterBackup = async (
  opened: OpenedStore,
  { topic, backup }: { readonly topic: string; readonly backup: string },
  witnesses: readonly LaterSurvey['reached'][],
  signal: AbortSignal,
): Promise<number | null> => {
  if (witnesses.every(({ size }) => size === 0)) return null
  const manifest =
    (await opened.openLoad?.(backup, signal))?.archive.manifest ?? (await readManifestOnce(opened, backup, signal))
  const ends = new Map(manifest.partitions.flatMap((row) => (row.topic === topic ? [[row.partition, row.end]] : [])))
  return sumBy(new Set(witnesses.flatMap((reached) => [...reached.keys()])), (partition) => {
    const end = BigInt(ends.get(partition) ?? 0)
    return Number(witnesses.reduce((most, reached) => maxOffset(most, reached.get(partition) ?? 0n), end) - end)
  })
}
