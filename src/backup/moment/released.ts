// Chooses the records for --to-time as kdr 0.6.0 did, so that a restore which that release began ends with the plan in
// its journal. New restores never come here.
import { unique } from '../../collections.ts'
import { type Instant, parseInstant } from '../../units.ts'
import type { TopicBackup } from '../format/manifest.ts'
import type { RestoreArchive, RestoreChain, RestoreOptions } from '../restore/options.ts'
import { createTopicMatcher, selectTopicsToRestore } from '../restore/select-topics.ts'
import { listTopicsWith, planRewind } from './rewind.ts'
import { indexArchives, type TopicRecords } from './state.ts'
import { type GroupSource, joinGroups, viewArchives, withMetadata } from './view.ts'

type Archives = RestoreChain['archives']

const mapTopicIds = ({ manifest }: RestoreArchive): ReadonlyMap<string, string | null> => {
  const ids = new Map<string, string | null>()
  for (const { topic, topicId } of manifest.partitions) ids.set(topic, topicId)
  return ids
}

/**
 * Returns the topics that existed at `time` and were deleted or recreated later, each with the index of its last
 * archive.
 */
const findReplacedTopics = (archives: Archives, time: Instant, isSelected: (topic: string) => boolean) => {
  const lastBeforeTime = archives.findLastIndex(({ manifest }) => parseInstant(manifest.backup_date) <= time)
  const pins = new Map<string, number>()
  if (lastBeforeTime < 0) return pins

  const survivingIds = new Map(
    [...mapTopicIds(archives[lastBeforeTime] as RestoreArchive)].filter(([topic]) => isSelected(topic)),
  )
  for (const [step, archive] of archives.slice(lastBeforeTime + 1).entries()) {
    const ids = mapTopicIds(archive)
    // If the first archive after `time` has records of a topic from before that time, its version of the topic already
    // existed then, even if the id has changed.
    const existedAtTime = listTopicsWith(
      step === 0 ? [archive] : [],
      (row) => row.records > 0 && row.minTimestamp <= time,
    )
    for (const [topic, id] of survivingIds)
      if (existedAtTime.has(topic)) survivingIds.set(topic, ids.get(topic) ?? null)
      else if (ids.get(topic) !== id) {
        survivingIds.delete(topic)
        pins.set(topic, lastBeforeTime + step)
      }
  }
  return pins
}

/** `earlier` has the chain that `options.earlier` names. */
export const openReleasedMoment = async (
  chain: RestoreChain,
  earlier: Archives,
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<RestoreChain> => {
  const { toTime: time } = options
  if (time === null || options.what === 'metadata') return chain
  const index = indexArchives([...earlier, ...chain.archives])
  const { archives, getManifest, getRows } = index
  const last = archives.length - 1
  const read = (at: number) => (archives[at] as RestoreArchive).metadata(signal)
  const [newest, matches] = [await read(last), createTopicMatcher(options)]
  const leftOut = new Set(getManifest(last).left_out.map(({ topic }) => topic))
  const replaced = findReplacedTopics(archives, time, (topic) => matches(topic) && !leftOut.has(topic))
  const present = selectTopicsToRestore(newest.topics, options).topics.filter(({ source }) => !source.internal)
  const selected = new Set([...present.map(({ source }) => source.name), ...replaced.keys()])
  const isState = (at: number) => getManifest(at).status === archives[at]?.backupManifest.status
  const rewind = await planRewind({ archives, time, selected, isState }, signal)
  const ends = new Map([...replaced, ...rewind.topics.map((topic) => [topic, rewind.at ?? last] as const)])
  if (ends.size === 0) return { ...chain, ...rewind.report }

  const topics: TopicBackup[] = newest.topics.filter(({ name }) => !ends.has(name))
  for (const [topic, end] of ends) {
    const at =
      getRows(topic, end).length > 0 ? end : archives.findLastIndex((one) => one.manifest.topics.includes(topic))
    topics.push(...(await read(at)).topics.filter(({ name }) => name === topic))
  }
  const records = topics.map(({ name: topic, id: topicId, partitions }): TopicRecords => {
    const end = ends.get(topic) ?? last
    return { topic, topicId, partitions, spans: getRows(topic, end).length > 0 ? [index.findSpan(topic, end)] : [] }
  })
  const sources: GroupSource[] = []
  for (const at of rewind.at === null ? unique([last, ...ends.values()]) : [rewind.at])
    sources.push({ metadata: await read(at), supplies: (topic) => (rewind.at ?? ends.get(topic) ?? last) === at })

  const { inconsistent = [] } = getManifest(rewind.at ?? last)
  const metadata = { ...newest, topics, ...joinGroups(sources, topics) }
  const views = withMetadata(await viewArchives(index, records, signal), metadata, { inconsistent })
  return { ...chain, ...rewind.report, archives: views }
}
