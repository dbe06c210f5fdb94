// Selects the topics of a backup that a restore brings back, and gives them their names.
import { STRIMZI_OPERATOR_TOPICS } from '../../model/contents.ts'
import { isMirrorStateTopic } from '../../model/pair/mirror.ts'
import { isProbeTopic } from '../../model/partitions.ts'
import { KAFKA_STATE_TOPICS } from '../../model/saved-survey.ts'
import { isToolTopic } from '../../model/tool-topics.ts'
import type { TopicBackup } from '../format/manifest.ts'
import {
  isLiteralTopicName,
  MIRROR_STATE_REASON,
  TOOL_TOPIC_REASON,
  topicGlobToRegExp,
} from '../read/topic-selection.ts'
import type { NotRestoredItem, RestoreOptions } from './options.ts'

/** Returns a test for whether a topic matches the operator's patterns. Without patterns, every topic matches. */
export const createTopicMatcher = ({ topics: globs }: Pick<RestoreOptions, 'topics'>): ((name: string) => boolean) => {
  const names = new Set(globs)
  const patterns = globs.filter((glob) => !isLiteralTopicName(glob)).map(topicGlobToRegExp)
  return (name) => globs.length === 0 || names.has(name) || patterns.some((pattern) => pattern.test(name))
}

export type RestoreTopicOptions = Pick<RestoreOptions, 'topics' | 'topicPrefix' | 'excludeTopics'> &
  Partial<Pick<RestoreOptions, 'what'>>

/** Whether the operator asks for the ACLs and quotas alone, with `metadata --exclude-topic '*'`. */
export const restoresNoTopic = ({ what, topics, topicPrefix, excludeTopics = [] }: RestoreTopicOptions): boolean =>
  what === 'metadata' && excludeTopics.includes('*') && topics.length === 0 && topicPrefix === null

const toTargetName = ({ topicPrefix }: RestoreTopicOptions, name: string): string => `${topicPrefix ?? ''}${name}`

/** Returns the names that the selected topics of a backup get in the target cluster. */
export const listRestoreTargetNames = (topics: readonly string[], options: RestoreTopicOptions): readonly string[] =>
  topics.filter(createTopicMatcher(options)).map((name) => toTargetName(options, name))

export interface TopicToRestore {
  readonly source: TopicBackup
  readonly name: string
}

interface RestoreTopicSelection {
  readonly topics: readonly TopicToRestore[]
  /** The selected topics whose records --exclude-topic leaves for a later restore. The schemas are never deferred. */
  readonly deferred: readonly TopicToRestore[]
  readonly notRestored: readonly NotRestoredItem[]
  /**
   * The globs that match no topic of the backup. They are reported, because a typing error would otherwise leave topics
   * out unnoticed.
   */
  readonly unmatchedGlobs: readonly string[]
}

const explainUnrestoredTopic = (name: string, reporterTopics: readonly string[]): string => {
  if (isMirrorStateTopic(name)) return `by its name, ${MIRROR_STATE_REASON}; name the topic to restore it`
  if (isToolTopic(name, reporterTopics)) return `${TOOL_TOPIC_REASON}; name the topic to restore it`
  return 'kdr never restores internal topics of Kafka, kdr or a Kubernetes operator'
}

/**
 * Chooses the topics of a backup to restore, gives each its name in the target, and says which are left out.
 * `reporterTopics` are those that the target's brokers are set to write. A restore keeps them in its plan.
 */
export const selectTopicsToRestore = (
  topics: readonly TopicBackup[],
  options: RestoreTopicOptions,
  reporterTopics: readonly string[] = [],
): RestoreTopicSelection => {
  if (restoresNoTopic(options)) return { topics: [], deferred: [], notRestored: [], unmatchedGlobs: [] }
  const { topics: globs, excludeTopics = [] } = options
  const isRequested = createTopicMatcher(options)
  const chosen = topics.filter(({ name }) => isRequested(name))

  // The topics of kdr's own tests, of MirrorMaker and of the cluster's tools are restored only if they are named
  // exactly. A drill does that for the topic with its test records.
  const isInternal = ({ name }: TopicBackup) =>
    KAFKA_STATE_TOPICS.has(name) ||
    STRIMZI_OPERATOR_TOPICS.has(name) ||
    ((isProbeTopic(name) || isMirrorStateTopic(name) || isToolTopic(name, reporterTopics)) && !globs.includes(name))

  const existing = new Set(topics.map(({ name }) => name))
  const isUnmatched = (glob: string): boolean => {
    const pattern = topicGlobToRegExp(glob)
    return isLiteralTopicName(glob) ? !existing.has(glob) : !topics.some(({ name }) => pattern.test(name))
  }

  const wanted = chosen
    .filter((topic) => !isInternal(topic))
    .map((source) => ({ source, name: toTargetName(options, source.name) }))
  const isExcluded = createTopicMatcher({ topics: excludeTopics })
  // Without patterns, the matcher accepts every topic, hence the check of the length. A backup marks the topic of the
  // schemas as `internal`.
  const isDeferred = ({ source }: TopicToRestore) =>
    excludeTopics.length > 0 && !source.internal && isExcluded(source.name)

  return {
    topics: wanted.filter((topic) => !isDeferred(topic)),
    deferred: wanted.filter(isDeferred),
    notRestored: chosen.filter(isInternal).map(({ name }) => ({
      what: `topic ${name}`,
      why: explainUnrestoredTopic(name, reporterTopics),
    })),
    unmatchedGlobs: [...globs, ...excludeTopics].filter(isUnmatched),
  }
}
