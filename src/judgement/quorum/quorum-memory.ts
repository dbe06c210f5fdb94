// Whether the quorum still knows its cluster. Controllers on new disks are formatted with the old cluster id and elect a leader, so neither the id
// nor a majority proves it. The brokers then have the last copies of the metadata, and a broker that starts gives its copy up.
import { isKnownTrue } from '../../model/known.ts'
import { follows, type QuorumView } from '../../model/kraft.ts'
import type { Member } from '../../model/member.ts'
import { isProbeTopic } from '../../model/partitions.ts'
import { METADATA_LOG } from '../../model/quorum-disk.ts'
import type { Survey } from '../../model/survey.ts'
import { few } from '../diagnosis/evidence.ts'

/** Brokers that are registered and answer. */
export const servingBrokers = ({ brokers }: Survey): readonly number[] =>
  (brokers.known ? brokers.value : []).filter(({ registered, reachable }) => isKnownTrue(registered) && isKnownTrue(reachable)).map(({ id }) => id)

const kraftOf = ({ coordination }: Survey): QuorumView | null => (coordination.known && coordination.value.kind === 'kraft' ? coordination.value : null)

/** Serving brokers that kdr has not seen to fetch the metadata log from its leader. Empty with ZooKeeper, where a registration is the proof. */
const notFollowing = (now: Survey): readonly number[] => {
  const view = kraftOf(now)
  return view === null ? [] : servingBrokers(now).filter((id) => !follows(view, id))
}

/** The last line of a broker whose metadata log is longer than that of a leader with the same or a later epoch (KafkaMetadataLog.truncateTo). */
const TRUNCATION = /requested truncation to offset \d+, which is below the current high watermark/

const traceOf = ({ name, volumes, signals }: Member): string | null => {
  const folder = volumes.find(({ partitionFolder }) => partitionFolder !== undefined)?.partitionFolder
  if (folder !== undefined) return `the disk of ${name} has ${folder}`
  return signals.known && signals.value.some(({ line }) => TRUNCATION.test(line)) ? `${name} exited because its metadata log is longer` : null
}

/** What shows that a cluster without topics had some. A stopped broker may have a topic that was deleted since, so it counts only while none serves. */
const withoutTopics = (now: Survey): string | null => {
  const { partitions, members } = now
  if (!partitions.known || !members.known || partitions.value.topics.some(({ name }) => !isProbeTopic(name))) return null
  const isServed = servingBrokers(now).length > 0
  const brokers = members.value.filter(({ roles, state }) => roles.includes('broker') && (!isServed || (state.known && state.value === 'running')))
  const [trace] = brokers.flatMap((member) => traceOf(member) ?? [])
  return trace === undefined ? null : `there is no topic, but ${trace}`
}

/** Serving brokers remove the folders of a deleted topic a moment after Metadata drops it. Only a folder that they have set aside is proof. */
const provenByDisks = (now: Survey): string | null => {
  const trace = withoutTopics(now)
  return servingBrokers(now).length === 0 || trace?.endsWith('-stray') === true ? trace : null
}

/** Why the cluster is not known to be healthy, although its quorum has a leader; null: nothing speaks against it. */
export const doubtOfMetadata = (now: Survey): string | null => {
  const strangers = notFollowing(now)
  if (strangers.length > 0) return `whether the controllers know broker ${few(strangers)}: it serves, but does not fetch from their leader`
  const trace = withoutTopics(now)
  return trace === null ? null : `whether the quorum has lost the metadata of this cluster: ${trace}`
}

/** The proof that the quorum has a leader but not the metadata of this cluster; null: kdr has none. */
export const forgottenMetadata = (now: Survey): string | null => {
  if (!now.coordination.known || !isKnownTrue(now.coordination.value.quorum)) return null
  const { kind, forgot } = now.coordination.value
  const proof = forgot ?? provenByDisks(now)
  return proof === null ? null : `${kind === 'kraft' ? 'the controllers have' : 'ZooKeeper has'} lost the metadata of this cluster: ${proof}`
}

/** Why kdr cannot tell whether the controllers know this cluster: brokers answer, and none follows them. null: one does, or their log shows it. */
export const unprovenMetadata = (now: Survey): string | null => {
  const detached = kraftOf(now)?.detached
  return detached === undefined ? null : `broker ${few(detached)} serves, but no broker fetches from the leader of the controllers`
}

export const RESTART_NO_BROKER = [
  'do not restart or start any broker: it would give up its copy of the metadata, and then set its partitions aside or delete them',
  'do not let the platform or an operator restart brokers either: pause automatic restarts first',
] as const

const CONTROLLERS = `restart no broker. Stop every controller at once: when their epoch reaches the old one, the brokers exit. Copy ${METADATA_LOG} of every broker to a safe place, and back up the cluster if brokers still serve (kdr backup create). Attach the old disks of the controllers, or else replace ${METADATA_LOG} of each controller with the longest copy. Then run kdr recover zookeeper. If the brokers have started again since, their copies are empty too: keep the partition folders (also *-stray), and restore a backup`
const ZOOKEEPER =
  'restart no broker. Back up the cluster if brokers still serve (kdr backup create). Stop every ZooKeeper server. Attach their old disks and run kdr recover zookeeper, or else move version-2 aside on each and run kdr recover zookeeper --snapshot <copy>. If there is no copy, keep the disks of the brokers, and restore a backup into a new cluster'

/** The repair by hand. */
export const forgottenHint = (now: Survey): string => (kraftOf(now) === null ? ZOOKEEPER : CONTROLLERS)
