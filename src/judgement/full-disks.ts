// Finds the brokers that have a full disk, and builds the texts about them for the diagnosis and the recoveries.
import { compact } from '../collections.ts'
import { advise } from '../model/advice.ts'
import { sumTopicSizes, type TopicSize } from '../model/disk-usage.ts'
import { hasFacts, listAllBrokerIds, type SurveyWith } from '../model/facts.ts'
import { valueOrSafeChoice } from '../model/known.ts'
import { type Diagnosis, findBrokerNode, type Survey, withDiagnosisReason } from '../model/survey.ts'
import { formatBytes } from '../units.ts'
import { getDiskSpaceStatus } from './brokers/classify-failure.ts'
import { KEEP_SEGMENTS } from './diagnosis/warnings.ts'
import { joinTruncated } from './findings.ts'
import { startAfterRoomGuard } from './guards/partitions.ts'
import { getQuorumStatus } from './quorum/status.ts'

const MAX_NAMED_LARGE_TOPICS = 3
const MAX_NAMED_BROKERS = 8

/** The brokers whose disk was measured as full, or that died of a full disk which kdr cannot measure now. */
export const listFullDiskBrokers = (now: SurveyWith<'brokers'>): readonly number[] =>
  listAllBrokerIds(now).filter((id) => getDiskSpaceStatus(now, id).freeSpace !== 'enough')

/** The brokers with a full disk that must not get room yet, because they would start by themselves and could lead. */
export const listUnsafeFullDiskBrokers = (now: SurveyWith<'brokers'>): readonly number[] =>
  listFullDiskBrokers(now).filter((broker) => startAfterRoomGuard().check(now, { broker }).length > 0)

/** Whether the quorum is lost, and cannot come back without one of these nodes. */
export const isNeededForQuorum = (now: Survey, nodes: readonly string[]): boolean => {
  // Only a quorum that is seen to need these nodes justifies their early start.
  const quorum = valueOrSafeChoice(getQuorumStatus(now), null)
  if (quorum === null || quorum.hasQuorum === true) return false
  const others = quorum.members.filter(({ name }) => !nodes.includes(name))
  return others.length < quorum.members.length && others.length < quorum.majority
}

export const describeFullDisks = (brokers: readonly number[]): string =>
  brokers.length === 1
    ? `the disk of broker ${brokers[0]} is full`
    : `the disks of brokers ${joinTruncated(brokers, MAX_NAMED_BROKERS)} are full`

/** Names the largest topics. `topics` has the largest first, with their sizes on all disks of `brokers` together. */
export const describeLargestTopics = ({
  brokers,
  topics,
}: {
  readonly brokers: readonly number[]
  readonly topics: readonly TopicSize[]
}): string => {
  const largest = topics.slice(0, MAX_NAMED_LARGE_TOPICS).map(({ topic, bytes }) => `${topic} (${formatBytes(bytes)})`)
  return largest.length === 0
    ? 'kdr could not read which topics use the space'
    : `largest topics${brokers.length > 1 ? ' in all' : ''}: ${largest.join(', ')}`
}

/**
 * The general advice for full disks. The recovery gives more specific advice, because it also inspects the file system.
 */
export const MAKE_ROOM_ADVICE =
  "grow the disks, copy their data to larger ones, or remove files that are not Kafka's. " +
  'Once the brokers run, make a backup. Then delete topics or lower their retention, which loses records'

/** Adds which disks are full and what fills them. The recovery that the diagnosis names stays the same. */
export const addFullDisks = (diagnosis: Diagnosis, now: Survey): Diagnosis => {
  if (!hasFacts(now, 'brokers')) return diagnosis
  const { verdict, because, doNot } = diagnosis
  const brokers = verdict === 'healthy' || verdict === 'complete-loss' ? [] : listFullDiskBrokers(now)
  if (brokers.length === 0) return diagnosis

  const usages = brokers.map((id) => now.fullDiskUsage?.find(({ member }) => member === findBrokerNode(now, id)?.name))
  const fullDisks = {
    brokers,
    topics: sumTopicSizes(compact(usages).flatMap(({ topics }) => topics)),
    // `leftovers` are the bytes that Kafka has marked for deletion, which kdr may remove.
    isClearable: usages.every((usage) => (usage?.leftovers ?? 0) > 0),
  }
  // If the diagnosis advises `kdr recover disk-full` for these brokers, its reason already names their disks.
  const isNamed = diagnosis.recovery?.scenario === 'disk-full' && brokers.every((id) => diagnosis.brokers.includes(id))
  const amended = isNamed ? because : advise`${because}; ${describeFullDisks(brokers)}`
  return {
    ...withDiagnosisReason(diagnosis, amended),
    doNot: doNot.includes(KEEP_SEGMENTS.text) ? doNot : [KEEP_SEGMENTS.text, ...doNot],
    fullDisks,
  }
}
