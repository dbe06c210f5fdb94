// This file parses, stores and prunes saved surveys, and derives one from a backup.
//
// Surveys are in a folder beside the backups, which listings of backups ignore. The name of a survey has its time, its
// cluster and whether it is partial, so kdr can choose one without reading any. Parsing is strict, because damaged data
// could hide a loss.
import { createHash } from 'node:crypto'
import { gunzipSync, gzipSync } from 'node:zlib'
import * as v from 'valibot'
import { compact, omitUndefined, sumBy, unique } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { advise, kdrNext } from '../../model/advice.ts'
import { isMirrorStateTopic } from '../../model/pair/mirror.ts'
import { formatPartition, isProbeTopic } from '../../model/partitions.ts'
import {
  isSavedSurveyComplete,
  KAFKA_STATE_TOPICS,
  SAVED_SURVEY_FORMAT,
  type SavedGroupState,
  type SavedSurvey,
  type SavedTopic,
  serializeSavedSurvey,
} from '../../model/saved-survey.ts'
import { isToolTopic } from '../../model/tool-topics.ts'
import type { BackupStore, BackupStoreReader } from '../../ports/backup-store.ts'
import { days, formatInstant, hours, type Instant, type Millis, minutes, parseInstant, plural } from '../../units.ts'
import { countSchema } from '../format/count-schema.ts'
import { computeMaxJsonBytes, decodeJsonText, parseChecksummedJson, rfc3339TimeSchema } from '../format/json.ts'
import type { ArchiveManifest, PartitionBackup } from '../format/manifest.ts'
import { compareByPartition } from '../format/offsets.ts'
import { listStoredNames, putSmallObject, readWholeObject } from './small-objects.ts'

const offsetSchema = v.pipe(v.string(), v.regex(/^\d{1,19}$/, 'must be an offset'))
const offsetColumnSchema = v.array(v.nullable(offsetSchema))

/** The schema of a survey file. Unknown fields are ignored, because a later kdr may have written them. */
const savedSurveySchema = v.object({
  schema: v.literal(SAVED_SURVEY_FORMAT, `expected ${SAVED_SURVEY_FORMAT}: a later kdr may have written it`),
  takenAt: rfc3339TimeSchema,
  cluster: v.string(),
  clusterId: v.nullable(v.string()),
  complete: v.boolean(),
  transactions: v.nullable(v.boolean()),
  topics: v.array(
    v.object({
      name: v.pipe(v.string(), v.nonEmpty()),
      id: v.nullable(v.string()),
      cleanupPolicy: v.nullable(v.string()),
      partitions: countSchema,
    }),
  ),
  partitions: v.object({
    logStart: offsetColumnSchema,
    highWatermark: offsetColumnSchema,
    lastStable: offsetColumnSchema,
    leaderEpoch: v.array(v.nullable(countSchema)),
    lastTimestamp: v.array(v.nullable(v.pipe(v.number(), v.safeInteger()))),
    replicas: v.optional(v.array(v.array(countSchema))),
    isr: v.optional(v.array(v.array(countSchema))),
  }),
  groups: v.nullable(
    v.array(
      v.object({
        group: v.string(),
        hasMembers: v.optional(v.boolean()),
        topics: v.array(v.object({ topic: v.string(), offsets: offsetColumnSchema })),
      }),
    ),
  ),
  missing: v.array(v.string()),
  restorable: v.optional(v.object({ at: v.pipe(rfc3339TimeSchema, v.transform(parseInstant)), backup: v.string() })),
})

const invalidSurveyError = (where: string, why: string, hint?: string): KdrError =>
  new KdrError(`${where} is not a saved state of a cluster: ${why}`, {
    code: 'bad-survey',
    exit: 'corrupt',
    hint: hint ?? advise`${kdrNext('assess', '--save')} writes one`,
  })

const parseOffsetColumn = (column: readonly (string | null)[]): readonly (bigint | null)[] =>
  column.map((text) => (text === null ? null : BigInt(text)))

const decodeSavedGroup = ({
  topics,
  ...group
}: Omit<SavedGroupState, 'offsets'> & {
  topics: { topic: string; offsets: (string | null)[] }[]
}): SavedGroupState => ({
  ...group,
  offsets: topics.flatMap(({ topic, offsets: row }) =>
    row.flatMap((text, partition) => (text === null ? [] : [{ topic, partition, offset: BigInt(text) }])),
  ),
})

/** Parses and validates the JSON of a saved survey. `where` names the file in errors. Throws `bad-survey` (exit 21). */
export const parseSavedSurvey = (text: string, where: string): SavedSurvey => {
  const {
    partitions,
    takenAt,
    groups,
    schema: _,
    ...rest
  } = parseChecksummedJson(savedSurveySchema, text, (why, hint) => invalidSurveyError(where, why, hint))
  const count = sumBy(rest.topics, (topic) => topic.partitions)

  for (const [name, column] of Object.entries(partitions))
    if (column !== undefined && column.length !== count)
      throw invalidSurveyError(where, `partitions.${name} has ${column.length} values for ${count} partitions`)

  return {
    ...rest,
    takenAt: parseInstant(takenAt),
    columns: {
      logStart: parseOffsetColumn(partitions.logStart),
      highWatermark: parseOffsetColumn(partitions.highWatermark),
      lastStable: parseOffsetColumn(partitions.lastStable),
      leaderEpoch: partitions.leaderEpoch,
      lastTimestamp: partitions.lastTimestamp,
      ...omitUndefined({ replicas: partitions.replicas, isr: partitions.isr }),
    },
    groups: groups === null ? null : groups.map(decodeSavedGroup),
  }
}

const SURVEYS_FOLDER = 'surveys/'
const SURVEY_NAME_PATTERN =
  /^survey_(\d{4})(\d\d)(\d\d)_(\d\d)(\d\d)(\d\d)(\d{3})_([A-Za-z0-9.-]+(?:_[0-9a-f]{16})?)(_partial)?$/
const SURVEY_FILE_SUFFIX = '.json.gz'
const toSurveyObjectName = (name: string): string => `${SURVEYS_FOLDER}${name}${SURVEY_FILE_SUFFIX}`

/** kdr keeps every survey this long, so that the last one before a failure still exists when the operator needs it. */
const KEEP_ALL_SURVEYS_MS = hours(48)
/** Until this age, kdr keeps the last survey of each day. */
const KEEP_DAILY_MS = days(30)

export interface SavedSurveyFile {
  readonly name: string
  readonly takenAt: Instant
  /** The cluster's name as the file name has it: see `toClusterSlug`. */
  readonly cluster: string
  /** Whether the survey has every partition of the cluster. */
  readonly whole: boolean
}

/** Returns a cluster's name as an older kdr put it in file names. It is the same for `prod_eu` and `prod-eu`. */
const toOldClusterSlug = (cluster: string): string => cluster.replaceAll(/[^A-Za-z0-9.-]/g, '-').slice(0, 100) || '-'

/** Returns a cluster's name in a file name. If the name has to be changed, a digest keeps it unique. */
const toClusterSlug = (cluster: string): string => {
  const slug = toOldClusterSlug(cluster)
  return slug === cluster ? slug : `${slug}_${createHash('sha256').update(cluster).digest('hex').slice(0, 16)}`
}

/**
 * Returns whether a survey may belong to this cluster, by its file name. Only the field `cluster` inside the survey
 * says so for certain.
 */
export const canBelongToCluster = (survey: SavedSurveyFile, cluster: string): boolean =>
  survey.cluster === toClusterSlug(cluster) || survey.cluster === toOldClusterSlug(cluster)

const buildSurveyName = (survey: SavedSurvey): string => {
  const [date = '', time = ''] = formatInstant(survey.takenAt)
    .replaceAll(/[-:.Z]/g, '')
    .split('T')
  return `survey_${date}_${time}_${toClusterSlug(survey.cluster)}${isSavedSurveyComplete(survey) ? '' : '_partial'}`
}

/** Returns the parts of a survey's name, or null for any other name. */
export const parseSurveyName = (name: string): SavedSurveyFile | null => {
  const [, year, month, day, hour, minute, second, millis, cluster = '', partial] = SURVEY_NAME_PATTERN.exec(name) ?? []
  const takenAt = parseInstant(`${year}-${month}-${day}T${hour}:${minute}:${second}.${millis}Z`)
  return Number.isNaN(takenAt) ? null : { name, takenAt, cluster, whole: partial === undefined }
}

/** Lists the saved surveys of all clusters by their file names, oldest first. Throws the store's errors. */
export const listSavedSurveys = async (
  store: BackupStoreReader,
  signal: AbortSignal,
): Promise<readonly SavedSurveyFile[]> => {
  const names = (await listStoredNames(store, SURVEYS_FOLDER, signal)).filter((name) =>
    name.endsWith(SURVEY_FILE_SUFFIX),
  )
  return compact(
    names.map((name) => parseSurveyName(name.slice(SURVEYS_FOLDER.length, -SURVEY_FILE_SUFFIX.length))),
  ).sort((a, b) => a.takenAt - b.takenAt)
}

/** Stores a compressed survey, and returns its name and size. Throws the store's errors. */
export const writeSavedSurvey = async (store: BackupStore, survey: SavedSurvey, signal: AbortSignal) => {
  const name = buildSurveyName(survey)
  const { bytes } = await putSmallObject(
    store,
    toSurveyObjectName(name),
    gzipSync(serializeSavedSurvey(survey)),
    signal,
  )
  return { name, bytes }
}

/** Parses a survey file, which may be compressed with gzip. Throws `bad-survey` (exit 21). */
export const decodeSavedSurvey = (bytes: Buffer, where: string): SavedSurvey => {
  const isGzip = bytes[0] === 0x1f && bytes[1] === 0x8b
  let text: string

  try {
    text = decodeJsonText(isGzip ? gunzipSync(bytes, { maxOutputLength: computeMaxJsonBytes(bytes.length) }) : bytes)
  } catch (cause) {
    throw new KdrError(`${where} is corrupted`, {
      code: 'bad-survey',
      exit: 'corrupt',
      hint: 'use an earlier saved state: --against NAME',
      cause,
    })
  }
  return parseSavedSurvey(text, where)
}

/**
 * Reads the saved survey with this name. Throws `no-such-survey` (exit 23), `bad-survey` (exit 21), the store's errors.
 */
export const readSavedSurvey = async (
  store: BackupStoreReader,
  name: string,
  signal: AbortSignal,
): Promise<SavedSurvey> => {
  const object = await store.head(toSurveyObjectName(name), signal)
  if (object === null)
    throw new KdrError(`there is no saved state ${name} in ${store.location}`, {
      code: 'no-such-survey',
      exit: 'noSuchStore',
      hint: `saved states are in the folder ${SURVEYS_FOLDER}`,
    })
  return decodeSavedSurvey(await readWholeObject(store, object, signal), `${store.location}/${object.name}`)
}

/**
 * Returns the surveys that may be deleted. For each cluster, kdr keeps all surveys of the last 2 days and the last of
 * each day for 30 days.
 */
export const findExpiredSurveys = (surveys: readonly SavedSurveyFile[], now: Instant): readonly SavedSurveyFile[] => {
  const lastOfDay = new Map<string, SavedSurveyFile>()
  for (const survey of surveys) lastOfDay.set(`${survey.cluster} ${formatInstant(survey.takenAt).slice(0, 10)}`, survey)
  const daily = new Set(lastOfDay.values())
  return surveys.filter((survey) => {
    const age = now - survey.takenAt
    return age > KEEP_DAILY_MS || (age > KEEP_ALL_SURVEYS_MS && !daily.has(survey))
  })
}

/**
 * Deletes the expired surveys of this cluster, and returns their number. In the file names of an older kdr, several
 * clusters may look the same. Such a file is deleted only when it is too old for any cluster to keep. Throws the
 * store's errors.
 */
export const pruneSavedSurveys = async (
  store: BackupStore,
  cluster: string,
  now: Instant,
  signal: AbortSignal,
): Promise<number> => {
  const all = await listSavedSurveys(store, signal)
  const own = all.filter((survey) => survey.cluster === toClusterSlug(cluster))
  const ambiguous = all.filter(
    (survey) => survey.cluster === toOldClusterSlug(cluster) && now - survey.takenAt > KEEP_DAILY_MS,
  )
  const names = unique([...findExpiredSurveys(own, now), ...ambiguous]).map(({ name }) => toSurveyObjectName(name))
  if (names.length > 0) await store.remove(names, signal)
  return names.length
}

/** From this age on, kdr protect keeps only one survey for each time slot. Its backups cover the time between. */
const THIN_AFTER_MS = hours(2)
const THIN_SLOT_MS = minutes(15)

/**
 * Lists the survey files that kdr protect should delete: the expired ones, and of the older ones all but the last of
 * each time slot. `every` is the interval at which it saves surveys. A survey stays if no survey follows for a while,
 * or if a partial one follows, because it may be the last one before a failure. Throws the store's errors.
 */
export const listThinnedSurveyFiles = async (
  store: BackupStoreReader,
  { cluster, now, every }: { readonly cluster: string; readonly now: Instant; readonly every: Millis },
  signal: AbortSignal,
): Promise<readonly string[]> => {
  const own = (await listSavedSurveys(store, signal)).filter((survey) => survey.cluster === toClusterSlug(cluster))
  const toSlot = ({ takenAt }: SavedSurveyFile): number => Math.floor(takenAt / THIN_SLOT_MS)
  const thinned = own.filter((survey, at) => {
    const next = own[at + 1]
    if (next === undefined || now - survey.takenAt <= THIN_AFTER_MS || (survey.whole && !next.whole)) return false
    return toSlot(next) === toSlot(survey) && next.takenAt - survey.takenAt < 2 * every
  })
  return unique([...findExpiredSurveys(own, now), ...thinned]).map(({ name }) => toSurveyObjectName(name))
}

/**
 * Describes the parts of the cluster that the backup lacks. A comparison with this backup cannot show a loss in those
 * parts.
 */
const listBackupOmissions = ({ status, incomplete, left_out }: ArchiveManifest): readonly string[] => {
  const topics = left_out.filter(
    ({ topic }) =>
      !KAFKA_STATE_TOPICS.has(topic) && !isProbeTopic(topic) && !isMirrorStateTopic(topic) && !isToolTopic(topic),
  )
  const [first] = topics
  return compact([
    first !== undefined && `the backup left out ${plural(topics.length, 'topic')}, ${first.topic} first`,
    ...(status === 'complete' || incomplete.length > 0 ? incomplete : ['the backup is incomplete']),
  ])
}

/**
 * Converts the manifest of a backup into a saved survey, so that kdr assess can count losses against it. Cleanup
 * policies stay unknown, because topic settings are in entries that may be encrypted.
 */
export const manifestToSavedSurvey = (manifest: ArchiveManifest, cluster: string): SavedSurvey => {
  const rows = [...manifest.partitions].sort(compareByPartition)
  const topics = new Map<string, SavedTopic>()
  for (const { topic, topicId, partition } of rows)
    topics.set(topic, { name: topic, id: topicId, cleanupPolicy: null, partitions: partition + 1 })
  // A partition that the backup lacks has an empty row.
  const byKey = new Map(rows.map((row) => [formatPartition(row), row]))
  const allRows = [...topics.values()].flatMap(({ name, partitions }) =>
    Array.from({ length: partitions }, (_, partition) => byKey.get(`${name}-${partition}`)),
  )

  const column = <T>(read: (row: PartitionBackup) => T | null): readonly (T | null)[] =>
    allRows.map((row) => (row === undefined ? null : read(row)))
  const missing = listBackupOmissions(manifest)
  // Use the backup's end as the high watermark too. Records beyond it belonged to open transactions, and so cannot
  // count as lost.
  const end = column(({ end: last }) => BigInt(last))

  return {
    takenAt: parseInstant(manifest.backup_date),
    cluster,
    clusterId: manifest.cluster_id,
    complete: missing.length === 0,
    transactions: null,
    topics: [...topics.values()],
    columns: {
      logStart: column(({ logStart }) => BigInt(logStart)),
      highWatermark: end,
      lastStable: end,
      leaderEpoch: column(({ leaderEpoch }) => (leaderEpoch < 0 ? null : leaderEpoch)),
      lastTimestamp: column(({ maxTimestamp }) => (maxTimestamp < 0 ? null : maxTimestamp)),
    },
    groups: null,
    missing,
  }
}
