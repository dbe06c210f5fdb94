// Selects the topics of a backup. It leaves out Kafka's internal topics: a restore of them would bring back groups and
// producers of the old cluster.

import { KdrError, usageError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import { STRIMZI_OPERATOR_TOPICS } from '../../model/contents.ts'
import { isMirrorStateTopic } from '../../model/pair/mirror.ts'
import { isProbeTopic } from '../../model/partitions.ts'
import { KAFKA_STATE_TOPICS } from '../../model/saved-survey.ts'
import { isToolTopic } from '../../model/tool-topics.ts'
import type { TopicMetadata } from '../../ports/kafka-backup.ts'
import type { ArchiveManifest } from '../format/manifest.ts'
import { EXCLUDED_REASON } from '../format/stored-reasons.ts'
import { isSavedCopy } from './chain-ids.ts'

export interface BackupTopicSelection {
  readonly kept: readonly TopicMetadata[]
  /** The topics in `leftOut` of which the backup still keeps the settings. */
  readonly excluded: readonly TopicMetadata[]
  readonly leftOut: ArchiveManifest['left_out']
}

/** Converts a topic pattern into a regular expression. Only `*` and `?` are special: dots are common in topic names. */
export const topicGlobToRegExp = (glob: string): RegExp => {
  const escaped = glob.replace(/[.+^${}()|[\]\\]/g, '\\$&')
  return new RegExp(`^${escaped.replaceAll('*', '.*').replaceAll('?', '.')}$`)
}

/**
 * Returns whether this is a repartition topic of Kafka Streams, which deletes its records soon after use. Those of a
 * foreign-key join have names of their own.
 */
export const isRepartitionTopic = (topic: string): boolean =>
  topic.endsWith('-repartition') || /-subscription-(?:registration|response)(?:-\d+)?-topic$/i.test(topic)

/** Returns whether this is a changelog topic of Kafka Streams. */
export const isChangelogTopic = (topic: string): boolean => topic.endsWith('-changelog')

/** Returns whether Kafka Streams has created this topic for itself. A reset of its application deletes it. */
export const isStreamsInternalTopic = (topic: string): boolean => isRepartitionTopic(topic) || isChangelogTopic(topic)

/** Returns whether a pattern is a complete topic name, without wildcards. */
export const isLiteralTopicName = (glob: string): boolean => !/[*?]/.test(glob)

export const MIRROR_STATE_REASON = 'state of MirrorMaker, which would start with an old configuration and wrong offsets'

export const TOOL_TOPIC_REASON = "metrics, probes or state that the cluster's own tools write again"

/** Returns a function that says why a topic is left out, or null if the backup keeps it. */
const createExclusionCheck = (globs: readonly string[]): ((name: string) => string | null) => {
  const patterns = globs.map(topicGlobToRegExp)
  return (name) => {
    if (KAFKA_STATE_TOPICS.has(name)) return 'bookkeeping of Kafka itself, which must never be replayed'
    // kdr's own test topics are left out unless they are named exactly. A drill does that for the topic with its test
    // records.
    if (isProbeTopic(name) && !globs.includes(name)) return 'a canary of kdr'
    // A name such as `flink.checkpoints.internal` may be an application's, so only the restore leaves it out.
    if (name.startsWith('mm2-') && isMirrorStateTopic(name) && !globs.includes(name)) return MIRROR_STATE_REASON
    return patterns.length === 0 || patterns.some((pattern) => pattern.test(name)) ? null : 'no pattern matches it'
  }
}

/** Returns whether a backup with these patterns would keep the topic. This needs only the topic's name. */
export const isSelectedForBackup = (topic: string, globs: readonly string[]): boolean =>
  createExclusionCheck(globs)(topic) === null

const compareByCodeUnits = (a: string, b: string): number => {
  if (a === b) return 0
  return a < b ? -1 : 1
}

/**
 * Splits the cluster's topics into those to back up and those to leave out. `schemasTopic` comes first, and the others
 * follow by name. `excludeGlobs` never exclude the schemas topic, or a topic that `globs` name exactly. Throws
 * `no-such-topic` (exit 2) if one of `globs` matches nothing, so that a typing error does not cause an empty backup.
 */
export const selectTopicsToBackUp = (
  topics: readonly TopicMetadata[],
  globs: readonly string[],
  schemasTopic: string,
  excludeGlobs: readonly string[] = [],
): BackupTopicSelection => {
  const patterns = globs.map(topicGlobToRegExp)
  const unmatched = globs.filter((_, at) => !topics.some(({ name }) => patterns[at]?.test(name) === true))
  if (unmatched.length > 0)
    throw new KdrError(`no topic matches ${unmatched.join(', ')}`, {
      code: 'no-such-topic',
      exit: 'usage',
      hint: advise`kdr sees only topics that its principal may describe; ${kdr('doctor')} checks the permissions`,
    })

  const findExclusionReason = createExclusionCheck(globs)
  const excludePatterns = excludeGlobs.map(topicGlobToRegExp)
  const isExcluded = (name: string): boolean =>
    excludePatterns.some((pattern) => pattern.test(name)) && name !== schemasTopic && !globs.includes(name)
  const [kept, excluded]: [TopicMetadata[], TopicMetadata[]] = [[], []]
  const leftOut: { readonly topic: string; readonly why: string }[] = []
  for (const topic of topics) {
    const why = findExclusionReason(topic.name) ?? (isExcluded(topic.name) ? EXCLUDED_REASON : null)
    if (why === EXCLUDED_REASON) excluded.push(topic)
    const { name, id, partitions } = topic
    if (why === null) kept.push(name === schemasTopic ? { name, id, internal: true, partitions } : topic)
    else leftOut.push({ topic: topic.name, why })
  }
  if (globs.length > 0 && kept.length === 0 && excluded.length > 0)
    throw usageError(
      `the records of every topic that matches ${globs.join(', ')} are excluded`,
      'name a topic exactly to back it up, or change --exclude-topic or backup.excludeTopics',
      'no-such-topic',
    )
  if (globs.length > 0 && kept.length === 0)
    throw new KdrError(`only internal topics match ${globs.join(', ')}, and kdr does not back them up`, {
      code: 'no-such-topic',
      exit: 'usage',
      hint: 'name other topics; every backup has the offsets of the consumer groups',
    })

  const rank = ({ name }: TopicMetadata): number => (name === schemasTopic ? 0 : 1)
  return {
    kept: kept.sort((a, b) => rank(a) - rank(b) || compareByCodeUnits(a.name, b.name)),
    excluded: excluded.sort((a, b) => compareByCodeUnits(a.name, b.name)),
    leftOut: leftOut.sort((a, b) => compareByCodeUnits(a.topic, b.topic)),
  }
}

/** Lists the topics of which a backup has only the settings. It still counts as a backup of the whole cluster. */
export const listExcludedTopics = ({ left_out }: Pick<ArchiveManifest, 'left_out'>): readonly string[] =>
  left_out.flatMap(({ topic, why }) => (why === EXCLUDED_REASON ? [topic] : []))

/**
 * Returns the topics that --topic has left out of a backup: no restore of it brings them back. Does not count the
 * topics of Kafka, kdr, MirrorMaker, Kubernetes operators and the cluster's tools: a whole restore leaves those out.
 */
export const listTopicsLeftOutOfBackup = ({ left_out }: Pick<ArchiveManifest, 'left_out'>): readonly string[] =>
  left_out
    .flatMap(({ topic, why }) => (why === EXCLUDED_REASON ? [] : [topic]))
    .filter((topic) => isSelectedForBackup(topic, []) && !STRIMZI_OPERATOR_TOPICS.has(topic))
    .filter((topic) => !isMirrorStateTopic(topic) && !isToolTopic(topic))

export const getBackupScope = (manifest: Pick<ArchiveManifest, 'chain' | 'left_out'>) => {
  if (isSavedCopy(manifest)) return 'saved-copy'
  return listTopicsLeftOutOfBackup(manifest).length === 0 ? 'cluster' : 'some-topics'
}
