// Chooses the settings that a topic had at a moment. If the backups on both sides differ, kdr cannot know when the
// setting changed, and takes the earlier value. It takes a later retention only if that saves restored records. All
// functions are pure.
import { compact, sumBy, unique } from '../../collections.ts'
import { getRetentionBytes, getRetentionMs } from '../../model/retention.ts'
import type { Instant } from '../../units.ts'
import type { StoredPartition } from '../read/stored-partitions.ts'

/** A topic's own settings in one backup, and the defaults of the brokers then. */
interface SavedSettings {
  readonly own: Readonly<Record<string, string | null>>
  readonly inherited: Readonly<Record<string, string>>
}

export interface SettingChange {
  readonly key: string
  /** The values in the two backups. Null stands for a default whose value the backup lacks. */
  readonly earlier: string | null
  readonly later: string | null
  readonly takesLater: boolean
}

interface RestoredRecords {
  readonly listPartitions: () => readonly StoredPartition[]
  readonly time: Instant
  readonly now: Instant
}

const getValue = ({ own, inherited }: SavedSettings, key: string): string | null => own[key] ?? inherited[key] ?? null

/** Returns whether the earlier value of a retention limit would at once delete records that the later one keeps. */
const savesRecords = (
  { key, earlier, later }: Omit<SettingChange, 'takesLater'>,
  policy: string,
  { listPartitions, time, now }: RestoredRecords,
): boolean => {
  const read = { 'retention.ms': getRetentionMs, 'retention.bytes': getRetentionBytes }[key]
  const toLimit = (value: string | null): number =>
    read?.({ 'cleanup.policy': policy, ...(value !== null && { [key]: value }) }, null) ?? Infinity
  const [shorter, longer] = [toLimit(earlier), toLimit(later)]
  if (shorter >= longer) return false
  return listPartitions().some((stored) => {
    const segments = stored.segments.map(({ segment }) => segment).filter(({ minTimestamp }) => minTimestamp <= time)
    return key === 'retention.bytes'
      ? sumBy(segments, ({ bytes }) => bytes) > shorter
      : segments.some((one) => one.minTimestamp < now - shorter && Math.min(one.maxTimestamp, time) >= now - longer)
  })
}

/** Returns the topic's own settings at the moment, and the settings in which the two backups differ. */
export const chooseSettingsAtMoment = (before: SavedSettings, next: SavedSettings, records: RestoredRecords) => {
  const policy = getValue(before, 'cleanup.policy') ?? 'delete'
  // A backup has a default only if some topic used it, so a missing one is no change.
  const defaultKeys = Object.keys(before.inherited).filter((key) => key in next.inherited)
  const changes = unique([...Object.keys(before.own), ...Object.keys(next.own), ...defaultKeys])
    .map((key) => ({ key, earlier: getValue(before, key), later: getValue(next, key) }))
    .filter(({ earlier, later }) => earlier !== later)
    .map((change): SettingChange => ({ ...change, takesLater: savesRecords(change, policy, records) }))

  const taken = changes.filter(({ takesLater }) => takesLater)
  const configs: SavedSettings['own'] = Object.fromEntries([
    ...Object.entries(before.own).filter(([key]) => !taken.some((change) => change.key === key)),
    ...compact(taken.map(({ key, later }) => later !== null && ([key, later] as const))),
  ])
  return { configs, changes }
}
