// Looks for signs that a quorum has lost its metadata, for the case that the brokers have already restarted and joined
// it. Brokers and quorum then agree with each other, and applications may have created topics again. So only the
// brokers' disks show the loss, and the backup store, which store-evidence.ts judges.
//
// Topics that were deleted on purpose can leave the same traces. So kdr only reports these signs as a doubt, and never
// refuses a change because of them.
import { compact, unique } from '../../collections.ts'
import { isStrayFolder, parseFolderTopic } from '../../model/disks.ts'
import { hasFacts, listNodesWithRole } from '../../model/facts.ts'
import { isKnownAs } from '../../model/known.ts'
import { isProbeTopic } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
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
  // Other rules report that these were not read.
  if (!hasFacts(now, 'partitions', 'members')) return null

  // Probe topics are kdr's own, which it creates and deletes all the time.
  const served = now.partitions.value.topics.map(({ name }) => name).filter((name) => !isProbeTopic(name))
  const isOrphan = buildOrphanTest(now, served)
  const brokers = listNodesWithRole(now, 'broker')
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
    `such as ${orphansPerBroker[0]?.[0]}`
  )
}
