// Shortens the listing of one old hour of a store. A busy cluster has hundreds of backups in each hour, and hardly any
// of them matters to a reader that looks for the newest backup, or for the last one before an event.
//
// - A run is a series of intact incremental backups that continue each other, and in which nothing happens but new
//   records. Its first backup stays as it is. Its last one becomes a fold, which stands for all but the first.
// - Archives that an intact merged one has replaced are left out.
//
// The backups that a listing no longer has are hidden. A pin is a name or a time whose backup is never hidden.
import { createHash } from 'node:crypto'
import { sumBy } from '../../collections.ts'
import { onCode } from '../../errors.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader, StoredObject } from '../../ports/backup-store.ts'
import { formatInstant, type Instant, minutes, parseInstant } from '../../units.ts'
import { parseManifestFileName, toManifestFileName } from '../format/backup-manifest.ts'
import { joinRecipients } from '../format/encryption.ts'
import { isUnreadableArchive } from '../format/errors.ts'
import { PART_SUFFIX_PATTERN } from '../format/layout.ts'
import {
  type ArchiveManifest,
  type ArchiveReference,
  type BackupManifest,
  mayHaveRestarts,
} from '../format/manifest.ts'
import { createPartitionFinder } from '../format/manifest-index.ts'
import { isParentOf } from './links.ts'
import { type ManifestFiles, readManifestFiles, STORE_READ_CONCURRENCY } from './manifest-files.ts'
import { readManifestPair } from './read-archive.ts'

export interface Fold extends Pick<BackupManifest, 'name' | 'records' | 'bytes' | 'max_timestamp'> {
  /** The first backup of the run. */
  readonly parent: ArchiveReference
  readonly folded: number
}

export type BackupPin = string | Instant

export interface SealedHour {
  /** The beginning of the names of its objects, such as `incremental_backup_20261123_03`. */
  readonly hour: string
  /** The number and the digest of all its objects. */
  readonly count: number
  readonly digest: string
  readonly pins: readonly BackupPin[]
  /** Its objects, without those of hidden backups. */
  readonly objects: readonly StoredObject[]
  readonly folds: readonly Fold[]
  readonly hidesReplaced: boolean
}

/** Returns the hour of an incremental backup or of one of its files. Other names have none. */
export const findHourOfName = (name: string): string | undefined => /^incremental_backup_\d{8}_\d\d/.exec(name)?.[0]

export const toHourName = (at: Instant): string =>
  `incremental_backup_${formatInstant(at).slice(0, 13).replaceAll('-', '').replace('T', '_')}`

/** A backup gets its name and its date at slightly different times. */
const NAME_TIME_TOLERANCE_MS = minutes(5)

/** Lists the hours that may have the backup of this name, or the backups on either side of this time. */
export const listHoursAround = (pin: BackupPin): readonly string[] => {
  if (typeof pin === 'string') return [findHourOfName(pin) ?? '']
  const times = [pin - NAME_TIME_TOLERANCE_MS, pin + NAME_TIME_TOLERANCE_MS]
  return times.filter((at) => !Number.isNaN(new Date(at).getTime())).map(toHourName)
}

export const hasHiddenBackups = ({ count, objects }: SealedHour): boolean => count > objects.length

/** A jump costs a request, and a page of a listing has this many objects. */
const MIN_SKIPPED_OBJECTS = 1000

export const areWorthSkipping = (hours: Iterable<SealedHour>): boolean =>
  sumBy(hours, ({ count }) => count) >= MIN_SKIPPED_OBJECTS

export const findLastHour = (hours: Iterable<string>): string => [...hours].sort().at(-1) ?? ''

/** Lists the hours about which two listings disagree, up to the last one that `claimed` has sealed. */
export const listDifferingHours = (claimed: readonly SealedHour[], found: readonly SealedHour[]): readonly string[] => {
  const last = findLastHour(claimed.map(({ hour }) => hour))
  return [...Map.groupBy([...claimed, ...found], ({ hour }) => hour)].flatMap(([hour, [one, other]]) =>
    hour <= last && one?.digest !== other?.digest ? hour : [],
  )
}

export const mayHideBackup = ({ hour, folds, hidesReplaced }: SealedHour, name: string): boolean =>
  name.startsWith(hour) && (hidesReplaced || folds.some((fold) => fold.parent.name < name && name < fold.name))

export const digestObjects = (objects: readonly StoredObject[]): string =>
  createHash('sha256')
    .update(objects.map((one) => `${one.name} ${one.bytes} ${one.modified} ${one.archived?.storageClass}`).join('\n'))
    .digest('base64url')

/** Returns the entry of a listing for this backup. */
export const applyFold = (backup: BackupManifest, fold: Fold | undefined): BackupManifest => {
  if (fold === undefined) return backup
  const { parent, ...totals } = fold
  return { ...backup, ...totals, chain: { ...backup.chain, parent } }
}

/** Hiding fewer backups would not pay for the requests that a fold needs. */
const MIN_HIDDEN_BACKUPS = 16

const isPlainIncrement = ({ type, status, merged, mends_parent }: BackupManifest): boolean =>
  type === 'incremental' && status === 'complete' && merged === undefined && mends_parent === undefined

const hasSameShape = (one: BackupManifest, other: BackupManifest): boolean =>
  one.chain.id === other.chain.id &&
  one.cluster_id === other.cluster_id &&
  one.topics === other.topics &&
  one.encrypted === other.encrypted

/** Whether the later backup has the same logs for the same keys, and none of them is shorter. */
const hasOnlyGrown = (first: ArchiveManifest, last: ArchiveManifest): boolean => {
  const findLater = createPartitionFinder(last.partitions)
  return (
    first.restarts === undefined &&
    last.restarts === undefined &&
    joinRecipients(first.encryption) === joinRecipients(last.encryption) &&
    first.partitions.length === last.partitions.length &&
    first.partitions.every((row) => {
      const later = findLater(row)
      return later?.topicId === row.topicId && BigInt(later.end) >= BigInt(row.end)
    })
  )
}

interface FoldContext {
  readonly store: BackupStoreReader
  /** The manifest files that kdr has already read. It adds those that stay in the listing. */
  readonly known: ManifestFiles
  readonly signal: AbortSignal
}

const readManifestUnlessDamaged = ({ store, signal }: FoldContext, { name }: BackupManifest) =>
  readManifestPair(store, name, signal).then(
    ({ manifest }) => manifest,
    (error: unknown) =>
      isUnreadableArchive(error) ? null : onCode(null, 'no-such-backup', 'no-such-object', 'object-archived')(error),
  )

const isUneventful = async (context: FoldContext, ends: readonly BackupManifest[]): Promise<boolean> => {
  const [first, last] = await Promise.all(ends.map((backup) => readManifestUnlessDamaged(context, backup)))
  return Boolean(first && last && hasOnlyGrown(first, last))
}

const toFold = (first: BackupManifest, last: BackupManifest, rest: readonly BackupManifest[]): Fold => ({
  name: last.name,
  parent: { name: first.name, sha256: first.manifest.sha256 },
  folded: last.chain.sequence - first.chain.sequence,
  records: sumBy(rest, ({ records }) => records),
  bytes: sumBy(rest, ({ bytes }) => bytes),
  max_timestamp: Math.max(...rest.map(({ max_timestamp }) => max_timestamp)),
})

/** Finds the runs in a series. Only the manifests in the archives show a recreated topic, so this bisects them. */
const findRuns = async (context: FoldContext, series: readonly BackupManifest[]): Promise<BackupManifest[][]> => {
  if (series.length < MIN_HIDDEN_BACKUPS + 2) return []
  if (await isUneventful(context, [series[0], series.at(-1)] as BackupManifest[])) return [[...series]]
  const middle = Math.floor(series.length / 2)
  return [...(await findRuns(context, series.slice(0, middle))), ...(await findRuns(context, series.slice(middle)))]
}

/** Splits backups into series that their manifest files allow to be runs. A pinned backup ends its series. */
const splitIntoSeries = (backups: readonly BackupManifest[], pins: readonly BackupPin[]): BackupManifest[][] => {
  const isPinned = (backup: BackupManifest, next: BackupManifest) =>
    pins.some((pin) =>
      typeof pin === 'string' ? pin === backup.name : parseInstant(backup.date) <= pin && pin < parseInstant(next.date),
    )
  const all: BackupManifest[][] = []
  for (const backup of [...Map.groupBy(backups, ({ chain }) => chain.id).values()].flat()) {
    const last = all.at(-1)?.at(-1)
    const continues = last && isParentOf(last, backup) && hasSameShape(last, backup) && !isPinned(last, backup)
    if (continues) all.at(-1)?.push(backup)
    else all.push([backup])
  }
  return all
}

/** Returns the intact backups that intact merged ones have replaced. */
const selectReplaced = (intact: readonly BackupManifest[]): readonly BackupManifest[] => {
  const digests = new Set(intact.flatMap(({ merged }) => merged?.replaces.map(({ sha256 }) => sha256) ?? []))
  const replaced = intact.filter(({ manifest }) => digests.has(manifest.sha256))
  return replaced.length < MIN_HIDDEN_BACKUPS ? [] : replaced
}

type Folding = Pick<SealedHour, 'objects' | 'folds' | 'hidesReplaced'>

const foldByEveryBackup = async (
  context: FoldContext,
  objects: readonly StoredObject[],
  pins: readonly BackupPin[],
): Promise<Folding> => {
  const { store, known, signal } = context
  const files: ManifestFiles = new Map()
  for (const { name } of objects) {
    const file = known.get(name)
    if (file !== undefined) files.set(name, file)
  }
  const listed = await readManifestFiles(store, objects, files, signal)
  const intact = listed.flatMap(({ backup, damage }) => (damage === null && backup !== null ? backup : []))
  const replaced = new Set(pins.length > 0 ? [] : selectReplaced(intact))

  const candidates = intact.filter((backup) => isPlainIncrement(backup) && !replaced.has(backup))
  const omitRestart = async (backup: BackupManifest) => {
    const manifest = mayHaveRestarts(backup) ? await readManifestUnlessDamaged(context, backup) : {}
    return manifest === null || 'restarts' in manifest ? [] : backup
  }
  const runs: BackupManifest[][] = []
  if (candidates.length >= MIN_HIDDEN_BACKUPS + 2) {
    const plain = (await mapConcurrently(candidates, STORE_READ_CONCURRENCY, omitRestart)).flat()
    for (const series of splitIntoSeries(plain, pins)) runs.push(...(await findRuns(context, series)))
  }

  const hidden = [...replaced, ...runs.flatMap((run) => run.slice(1, -1))]
  const names = new Set(
    hidden.flatMap(({ name, parts }) => [toManifestFileName(name), ...parts.map((one) => one.name)]),
  )
  for (const [name, file] of files) if (!names.has(name)) known.set(name, file)
  return {
    objects: objects.filter(({ name }) => !names.has(name)),
    folds: runs.map((run) => toFold(run[0] as BackupManifest, run.at(-1) as BackupManifest, run.slice(1))),
    hidesReplaced: replaced.size > 0,
  }
}

/**
 * Folds a whole hour by its first and its last backup, if their numbers differ by as much as the listing has backups.
 * Such a fold has no totals, and may hide an incomplete or damaged backup. Returns null if the hour is not that simple.
 */
const foldBySample = async (context: FoldContext, objects: readonly StoredObject[]): Promise<Folding | null> => {
  const toBackupName = ({ name }: StoredObject) => parseManifestFileName(name) ?? name.replace(PART_SUFFIX_PATTERN, '')
  const groups = [...Map.groupBy(objects, toBackupName).values()]
  if (groups.length < MIN_HIDDEN_BACKUPS + 2 || groups.some(({ length }) => length < 2)) return null

  const shown = [groups[0], groups.at(-1)].flat() as StoredObject[]
  const listed = await readManifestFiles(context.store, shown, context.known, context.signal)
  const [first, last] = listed.map(({ backup, damage }) => (damage === null ? backup : null))
  if (!first || !last || ![first, last].every(isPlainIncrement) || !hasSameShape(first, last)) return null
  const fold = toFold(first, last, [last])
  const isRun = fold.folded === groups.length - 1 && (await isUneventful(context, [first, last]))
  return isRun ? { objects: shown, folds: [fold], hidesReplaced: false } : null
}

/** Folds the objects of one hour. Throws the store's errors. */
export const sealHour = async (
  context: FoldContext & { readonly maySample: boolean },
  { hour, objects, pins }: Pick<SealedHour, 'hour' | 'objects' | 'pins'>,
): Promise<SealedHour> => {
  const sampled = context.maySample && pins.length === 0 ? await foldBySample(context, objects) : null
  const folding = sampled ?? (await foldByEveryBackup(context, objects, pins))
  return { hour, count: objects.length, digest: digestObjects(objects), pins, ...folding }
}
