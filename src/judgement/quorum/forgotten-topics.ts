// Looks for signs that a quorum has lost its metadata, for the case that the brokers have already restarted and joined
// it. Brokers and quorum then agree with each other, and applications may have created topics again. So only the
// brokers' disks, backups, and saved surveys (stored readings of the cluster) show the loss.
//
// Topics that were deleted on purpose can leave the same traces. So kdr only reports these signs as a doubt, and never
// refuses a change because of them.
import { compact, unique } from '../../collections.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { isStrayFolder, parseFolderTopic } from '../../model/disks.ts'
import { isKnownAs } from '../../model/known.ts'
import { filterNodesByRole } from '../../model/node.ts'
import { isProbeTopic } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { joinTruncated } from '../findings.ts'
import { getZooKeeperView } from '../survey-views.ts'

/**
 * Returns a function that tells whether a partition folder is unknown to the metadata. With KRaft, these are the
 * folders that a broker has renamed to `-stray`. Any other folder belongs to a topic that kdr may not see, or that was
 * just deleted. With ZooKeeper, brokers rename nothing, so kdr compares the folders with all topics in ZooKeeper.
 */
const buildOrphanTest = (now: Survey, served: readonly string[]): ((folder: string) => boolean) => {
  const onlyInZooKeeper = getZooKeeperView(now)?.unservedTopics
  if (onlyInZooKeeper === undefined) return isStrayFolder
  const existing = new Set([...served, ...onlyInZooKeeper])
  return (folder) => isStrayFolder(folder) || !existing.has(parseFolderTopic(folder) ?? '')
}

/**
 * Describes the folders that the metadata does not know, or returns null if they may have an everyday cause. A broker
 * that misses a deletion or a move keeps such a folder too. So they count only if all brokers have some, they share a
 * topic, and they cover much of the cluster.
 */
export const findOrphanedFolders = (now: Survey): string | null => {
  if (!now.partitions.known) return null

  // Probe topics are kdr's own, which it creates and deletes all the time.
  const served = now.partitions.value.topics.map(({ name }) => name).filter((name) => !isProbeTopic(name))
  const isOrphan = buildOrphanTest(now, served)
  const brokers = filterNodesByRole(now.members, 'broker')
  const orphansPerBroker = brokers
    .filter(({ state }) => isKnownAs(state, 'running'))
    .map(({ volumes }) => volumes.flatMap(({ partitionFolders = [] }) => partitionFolders))
    .filter((folders) => folders.length > 0)
    .map((folders) => folders.filter(isOrphan))
  if (orphansPerBroker.length === 0 || orphansPerBroker.some((folders) => folders.length === 0)) return null

  const sightings = orphansPerBroker.flatMap((folders) => unique(compact(folders.map(parseFolderTopic))))
  const topics = unique(sightings)
  // Each broker adds a topic once to `sightings`, so a longer list means that some topic is on several brokers.
  const isShared = brokers.length === 1 || sightings.length > topics.length
  if (!isShared || topics.length * 2 < served.length) return null
  return (
    `the brokers' disks have folders of ${joinTruncated(topics, 3)} that the metadata does not know, ` +
    `such as ${orphansPerBroker[0]?.[0]}. If these topics were deleted or restored, move such folders out of the log directories`
  )
}

/** The topics that a saved survey or a backup has seen. */
export interface EarlierTopics {
  /** Where the topics were seen, for example `survey NAME`. */
  readonly source: string
  readonly clusterId: string | null
  readonly topics: readonly { readonly name: string; readonly id: string | null }[]
}

/**
 * Describes an earlier state of this cluster of which no topic has survived with its topic id. Returns null if there is
 * none. At least half of the topic names must be gone too, because a restore gives topics new ids but keeps their
 * names.
 */
export const findVanishedTopics = (
  { clusterId, partitions }: Survey,
  earlier: readonly EarlierTopics[],
): Message | null => {
  if (!partitions.known || !clusterId.known) return null

  const table = partitions.value
  for (const { source, topics: all } of earlier.filter((each) => each.clusterId === clusterId.value)) {
    const topics = all.filter(({ name }) => !isProbeTopic(name))
    const gone = topics.filter(({ name }) => table.topic(name) === undefined).map(({ name }) => name)
    const hasSurvivor = topics.some(({ name, id }) => {
      const current = table.topic(name)
      return current !== undefined && (id === null || current.id === null || current.id === id)
    })
    if (!hasSurvivor && gone.length > 0 && gone.length * 2 >= topics.length)
      return advise`${source} has ${plural(topics.length, 'topic')}, such as ${gone[0]}.
          kdr sees none of them with its old id. Count the loss with ${kdr('assess', '--against', 'NAME')} and that name`
  }
  return null
}
