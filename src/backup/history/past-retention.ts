// Finds the most generous retention that topics had in the disaster window before a backup. The backup itself may have
// recorded a mistyped one. A retention that kdr had suspended does not count.
import { hasLoadModeConfigs } from '../../model/contents.ts'
import { getRetentionBytes, getRetentionMs, hasPolicy, hasUnlimitedRetention } from '../../model/retention.ts'
import { type Instant, parseInstant } from '../../units.ts'
import type { BackupManifest, BackupMetadata, TopicBackup } from '../format/manifest.ts'
import { scanStoreFor } from '../read/catalog.ts'
import { getGeneration, isSavedCopy } from '../read/chain-ids.ts'
import { linkBackups } from '../read/links.ts'
import { type OpenedStore, readOnce } from '../read/opened-store.ts'
import { openArchive } from '../read/read-archive.ts'
import { tryReadNotes } from '../store/reset-notes.ts'
import { skipUnreadable } from './cluster-states.ts'
import { isSameLife } from './lives.ts'
import { sampleChanges } from './search.ts'
import type { TopicIdentity } from './topic-states.ts'
import { DISASTER_WINDOW_MS } from './truncations.ts'

/** The age in milliseconds and the size of a partition in bytes, up to which Kafka keeps records. No limit is Infinity. */
export interface RetentionLimits {
  readonly ms: number
  readonly bytes: number
}

type Settings = Readonly<Record<string, string | null>>

/** The topics whose retention a run has left off, by id, with the settings that turn it on if the run has noted them. */
export type SuspendedRetention = Readonly<Record<string, Settings | null>>

/** A setting that is null or missing has the value in `inherited`. */
export const toRetentionLimits = (own: Settings, inherited: Readonly<Record<string, string>> = {}) => {
  const settings = { ...inherited }
  for (const [key, value] of Object.entries(own)) if (value !== null) settings[key] = value
  return {
    ms: getRetentionMs(settings, null) ?? Infinity,
    bytes: getRetentionBytes(settings, null) ?? Infinity,
    isKnown: 'retention.ms' in settings || !hasPolicy('delete', settings, null),
  }
}

export const joinLimits = (all: readonly RetentionLimits[]): RetentionLimits => ({
  ms: Math.max(...all.map(({ ms }) => ms)),
  bytes: Math.max(...all.map(({ bytes }) => bytes)),
})

/** Returns the settings that raise the limits `present` to `generous`. The result is empty if none is lower. */
export const toRaisedSettings = (present: RetentionLimits, generous: RetentionLimits): Record<string, string> =>
  Object.fromEntries(
    (['ms', 'bytes'] as const).flatMap((unit) =>
      present[unit] < generous[unit]
        ? [[`retention.${unit}`, String(generous[unit] === Infinity ? -1 : generous[unit])]]
        : [],
    ),
  )

/**
 * Lists the usable backups from the last one before the disaster window up to the backup `name`, oldest first. With
 * `toTime`, the window ends at the last backup before that time. `before` is undefined if all lie within the window.
 */
export const listWindowBackups = (opened: OpenedStore, name: string, toTime: Instant | null, signal: AbortSignal) =>
  readOnce(opened, `window of ${name} ${toTime}`, async () => {
    const findNamed = ({ backups }: { readonly backups: readonly BackupManifest[] }) =>
      backups.find((one) => one.name === name)
    const first = findNamed(await scanStoreFor(opened.store, { around: [name] }, signal))
    if (first === undefined) return { backups: [], before: undefined }
    const end = Math.min(parseInstant(first.date), toTime ?? Infinity)
    const listing = await scanStoreFor(opened.store, { around: [name, end, end - DISASTER_WINDOW_MS] }, signal)
    const [named, links] = [findNamed(listing) ?? first, linkBackups(listing)]
    // A backup of only some topics does not show what the others had.
    const isComparable = (one: BackupManifest) =>
      one.cluster_id === named.cluster_id &&
      !isSavedCopy(one) &&
      (one.chain.id === named.chain.id || getGeneration(one) > 0 || getGeneration(named) === 0)
    const history = listing.backups
      .slice(0, listing.backups.indexOf(named) + 1)
      .filter((one) => one === named || (isComparable(one) && links.isUsable(one.name)))
      .filter(({ date }) => parseInstant(date) <= end)
    const since = parseInstant(history.at(-1)?.date ?? named.date) - DISASTER_WINDOW_MS
    const before = history.findLastIndex(({ date }) => parseInstant(date) <= since)
    return { backups: history.slice(Math.max(0, before)), before: history[before] }
  })

type TopicSettings = Pick<BackupMetadata, 'inheritedSettings'> & { readonly topics: ReadonlyMap<string, TopicBackup> }

/** Returns null if the backup is unreadable. */
export const readTopicSettings = (opened: OpenedStore, { name }: BackupManifest, signal: AbortSignal) =>
  readOnce(opened, `settings in ${name}`, async (): Promise<TopicSettings> => {
    const { topics, inheritedSettings = {} } = await (
      await openArchive(opened.store, name, opened.keyring, signal)
    ).metadata(signal)
    return { topics: new Map(topics.map((topic) => [topic.name, topic])), inheritedSettings }
  }).catch(skipUnreadable)

/** Returns when the last load of each topic id has ended. */
const readLoadTimes = (opened: OpenedStore, signal: AbortSignal) =>
  readOnce(opened, 'ends of loads', async () => {
    const notes = (await tryReadNotes(opened.store, signal)).filter(({ kind }) =>
      ['loaded', 'restored', 'copied'].includes(kind),
    )
    return new Map(
      notes.toSorted((a, b) => a.at - b.at).flatMap(({ at, topics }) => topics.map(({ id }) => [id, at] as const)),
    )
  })

export interface PastRetention {
  readonly generous: RetentionLimits
  /** The limits in the last backup that shows them. */
  readonly last: RetentionLimits
}

interface RetentionQuery {
  /** The result of `listWindowBackups`. */
  readonly backups: readonly BackupManifest[]
  readonly topics: readonly TopicIdentity[]
  readonly suspended: SuspendedRetention
}

/** The result lacks the topics whose retention no backup shows. Throws an outage of the store. */
export const findPastRetention = async (
  opened: OpenedStore,
  { backups, topics, suspended }: RetentionQuery,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, PastRetention>> => {
  const loadTimes = await readLoadTimes(opened, signal)
  const findLimits = (settings: TopicSettings | null, at: Instant, { name, id }: TopicIdentity) => {
    const topic = settings?.topics.get(name)
    if (topic?.configs == null || !isSameLife(topic, id)) return null
    const own = new Map(Object.entries(topic.configs))
    const isOff = hasUnlimitedRetention(own)
    // A run suspends the retention until its end, and may leave it off after that.
    const left = isOff ? new Map(Object.entries(suspended)).get(id ?? name) : undefined
    if (hasLoadModeConfigs(own) || left === null || (isOff && !left && at <= (loadTimes.get(id) ?? 0))) return null
    const limits = toRetentionLimits({ ...topic.configs, ...left }, settings?.inheritedSettings)
    return limits.isKnown ? limits : null
  }
  const samples = new Map<number, readonly (RetentionLimits | null)[]>()
  const sample = async (at: number) => {
    const backup = backups[at] as BackupManifest
    const settings = samples.has(at) ? null : await readTopicSettings(opened, backup, signal)
    return samples.getOrInsertComputed(at, () =>
      topics.map((topic) => findLimits(settings, parseInstant(backup.date), topic)),
    )
  }
  const describe = async (at: number) => JSON.stringify(await sample(at))

  const found = new Map<string, PastRetention>()
  for await (const at of sampleChanges(topics.length === 0 ? 0 : backups.length, describe))
    for (const [index, limits] of (await sample(at)).entries()) {
      if (limits === null) continue
      const { name } = topics[index] as TopicIdentity
      const { generous, last } = found.get(name) ?? { generous: limits, last: limits }
      found.set(name, { generous: joinLimits([generous, limits]), last })
    }
  return found
}
