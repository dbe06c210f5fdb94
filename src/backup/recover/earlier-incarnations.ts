// A restore of the latest backup brings back only the newest incarnation of each topic. It must say so.
import { sumBy } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import { kdr } from '../../model/kdr-command.ts'
import { formatInstant, parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { loadManifestPair } from '../read/read-archive.ts'
import type { NotRestoredItem } from '../restore/options.ts'
import { hasAnyRecord, readFirstRecords } from './compare-records.ts'
import {
  createKeyLookup,
  listIncarnations,
  listUsableBackups,
  NO_ID_PREFIX,
  type OpenedStore,
  openStoredTopic,
  type StoredIncarnation,
} from './incarnations.ts'

/** For further topics, kdr does not read records to see whether they were restored. */
const MAX_RESTORE_CHECKS = 20

/**
 * The topics for which the store has an earlier incarnation with records that `latest` lacks. `select` chooses
 * among the topics of `latest`.
 */
export const findEarlierIncarnations = async (
  opened: OpenedStore,
  latest: BackupManifest,
  select: (topics: readonly string[]) => readonly string[],
  signal: AbortSignal,
): Promise<readonly NotRestoredItem[]> => {
  const { store } = opened
  const { backups } = await listUsableBackups(store, latest.cluster_id, signal)
  const history = backups.filter(({ date }) => parseInstant(date) <= parseInstant(latest.date))
  if (history.length < 2) return []
  const topics = select((await loadManifestPair(store, latest.name, signal)).manifest.topics)
  const lookup = createKeyLookup(store, new Set(topics), () => {}, signal)
  const items: NotRestoredItem[] = []
  for (const topic of topics) {
    const key = await lookup(latest, topic)
    if (key === undefined || key.startsWith(NO_ID_PREFIX)) continue
    const earlier: StoredIncarnation[] = []
    for await (const each of listIncarnations(history, topic, lookup)) if (each.key !== key) earlier.push(each)
    const [{ last } = { last: null }] = earlier
    if (last === null) continue
    const count =
      items.length < MAX_RESTORE_CHECKS ? await countLackingRecords(opened, topic, latest, earlier, signal) : null
    if (count === 0) continue
    const name = shellQuote(topic)
    const why = [
      `${topic} was deleted and created again after ${formatInstant(parseInstant(last.date))}`,
      `${last.name} has the old one${count === null ? '' : `, with ${count} records`}`,
      `${kdr('recover', 'topic', name)} brings back both`,
    ]
    items.push({ what: `an earlier topic ${topic}`, why: why.join('; ') })
  }
  return items
}

/** The records of the incarnation before the latest one; 0 if the latest one was restored from an earlier one. */
const countLackingRecords = async (
  opened: OpenedStore,
  topic: string,
  latest: BackupManifest,
  earlier: readonly StoredIncarnation[],
  signal: AbortSignal,
): Promise<number | null> => {
  try {
    const firsts = await readFirstRecords(await openStoredTopic(opened, latest.name, topic, signal), signal)
    let count = 0
    for (const { last } of earlier.slice(0, MAX_RESTORE_CHECKS)) {
      const stored = await openStoredTopic(opened, last.name, topic, signal)
      if (await hasAnyRecord(stored, firsts, signal)) return 0
      count ||= sumBy(stored.partitions, ({ records }) => records)
    }
    return count
  } catch (error) {
    signal.throwIfAborted()
    if (error instanceof KdrError) return null
    throw error
  }
}
