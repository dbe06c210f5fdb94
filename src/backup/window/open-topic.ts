// Opens one topic in a store for reading. With a time, it has the records of that window, from every backup up to the
// named one. Without one, it has those of the named backup and its chain, unless that backup lacks the topic.
import { compact } from '../../collections.ts'
import { onCode, usageError } from '../../errors.ts'
import { kdr } from '../../model/advice.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { findWindowSources, openWindowChains } from '../choose/window-sources.ts'
import { scanStoreFor } from '../read/catalog.ts'
import { describeGapRecords } from '../read/chain-gaps.ts'
import { indexArchivePartitions } from '../read/stored-partitions.ts'
import type { NotRestoredItem, RestoreChain } from '../restore/options.ts'
import { describeWindowLacks } from './lacks.ts'
import { indexWindowRows, type TimeWindow } from './parts.ts'

interface TopicReading {
  readonly store: BackupStoreReader
  /** Opens what is left of a chain. */
  readonly open: (name: string) => Promise<RestoreChain>
  readonly name: string
  readonly topic: string
  readonly partition: number | undefined
  readonly window: TimeWindow
}

/**
 * Returns the rows of each chosen partition, and what they lack. `mayHaveOlder` says that a time could find more
 * records. Throws `no-such-topic` (exit 2), and the errors of `open`.
 */
export const openTopicWindow = async (
  { store, open, name, topic, partition, window }: TopicReading,
  signal: AbortSignal,
) => {
  const named = await open(name)
  const current = indexArchivePartitions(named.archives, new Set([topic]))
    .get(topic)
    ?.get(0)
  const isChainOnly = current !== undefined && window.from === -Infinity && window.to === Infinity
  const listing = await scanStoreFor(store, { around: [name] }, signal).catch(onCode(null, 'store-denied'))
  const sources = await findWindowSources(store, listing ?? { backups: [], damaged: [] }, { ...window, name }, signal)
  const { archives, gaps, unopened } = await openWindowChains(
    open,
    isChainOnly ? { ...named, archives: current.map(({ archive }) => archive) } : named,
    { ...window, ...(isChainOnly ? { chains: [], unreadable: [] } : sources) },
    signal,
  )

  const all = indexWindowRows(archives, (one) => one === topic).get(topic) ?? []
  const rows = all.filter((row) => row.partition.partition === (partition ?? row.partition.partition))
  if (rows.length === 0 && unopened.length === 0)
    throw usageError(
      `no backup of that time up to ${name} has ${all.length === 0 ? 'the topic' : `partition ${partition} of`} ${topic}`,
      kdr('backup', 'show', name),
      'no-such-topic',
    )

  const { missing, notes } = describeWindowLacks([rows], archives, window)
  const hasEarlierLog = named.archives
    .slice(0, -archives.length)
    .some(({ manifest }) => manifest.topics.includes(topic))
  const isUnlisted = listing === null && !isChainOnly
  return {
    partitions: [...Map.groupBy(rows, (row) => row.partition.partition)]
      .sort(([one], [other]) => one - other)
      .map(([number, own]) => ({ partition: number, topic: all, own })),
    missing: compact<NotRestoredItem>([
      ...unopened,
      ...gaps
        .filter(({ topics }) => topics.includes(topic))
        .map((gap) => ({
          what: describeGapRecords({ ...gap, topics: [topic] }),
          why: `the store lacks ${gap.missing}`,
        })),
      ...missing,
      isUnlisted && { what: 'any records that only other chains have', why: `kdr may not list ${store.location}` },
      named.lossy !== null && { what: 'records that the old script did not keep', why: named.lossy },
    ]),
    notes: isChainOnly ? [] : notes,
    mayHaveOlder: isChainOnly && (hasEarlierLog || (sources.chains.length > 0 && notes.length > 0)),
  }
}
