// Finds the Kafka Streams applications whose state may be wrong after a failover or failback. An application rebuilds
// its state from its changelog topics. That state is right only if the changelogs and the committed offsets of the
// input topics are from the same moment, and the mirror copies each of them separately.
//
// The clients move from the `source` cluster to the cluster `to`, and the `incoming` mirror copies in that direction.
// `now` is a survey of the cluster that they move to.
import { isStreamsInternalTopic } from '../../backup/read/topic-selection.ts'
import { unique } from '../../collections.ts'
import { getPair, getPairRecord, listMovedTopics, listTopicsOf } from '../../judgement/pair.ts'
import { advise, shellLine } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import { valueForDisplay } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import type { RereadForecast } from '../../survey/mirror/positions.ts'
import { listOpenState } from '../restore/consistency.ts'

/**
 * Returns the applications that may count records twice or not at all, each with the command that resets it. `groups`
 * has the consumer groups that kdr moves, and `reread` is the number of records that a group will read a second time.
 *
 * kdr recognises an application by name: its id is the name of its group, and the prefix of its internal topics.
 */
export const listInexactApplications = (now: Survey, groups: readonly Pick<RereadForecast, 'group' | 'reread'>[]) => {
  const { source, incoming, isPlanned, to, settings } = getPair(now)
  const moved = listMovedTopics(now)
  // A topic is not fully mirrored if it has stranded records. That matters only when the clients return to the primary.
  const primaryPartitions = to.alias === settings.primary.alias ? (getPairRecord(now).stranded?.partitions ?? []) : []
  const isFullyMirrored = (topic: string) =>
    moved.includes(topic) && !primaryPartitions.some((row) => row.topic === topic && row.count > 0)

  // A mirror that does not read with read_committed also copies aborted records, if the source has transactions at all.
  const copiesAborted = !incoming.settings?.readsCommitted && listTopicsOf(source).has('__transaction_state')
  // The state can be right only after a planned move whose mirror keeps the topics' names and skips aborted records.
  const isMoveExact = isPlanned && incoming.route.policy === 'identity' && !copiesAborted

  const streamsTopics = unique([...moved, ...listTopicsOf(source).keys()]).filter(
    (topic) => !topic.startsWith('__') && isStreamsInternalTopic(topic),
  )

  // Also consider the groups that exist on the target, which the survey has in its part `rights`. `groups` lacks those
  // whose offsets kdr could not translate, but such a group may have run on the target before.
  const targetGroups = now.rights.known ? (valueForDisplay(now.rights.value.groups, null)?.keys() ?? []) : []
  const candidates = [...groups, ...Array.from(targetGroups, (group) => ({ group, reread: 0 }))]
  // One group's name may be a prefix of another's, so a topic belongs to the longest name that matches.
  const longestNameFirst = candidates.toSorted((a, b) => b.group.length - a.group.length)

  return [...Map.groupBy(streamsTopics, (topic) => longestNameFirst.find(({ group }) => topic.startsWith(`${group}-`)))]
    .filter(([owner, topics]) => !isMoveExact || (owner?.reread ?? 0) > 0 || !topics.every(isFullyMirrored))
    .map(([owner, topics]) => ({
      what: `the Kafka Streams application ${owner?.group ?? `of ${topics.join(', ')}`}`,
      why: advise`it may count records twice or not at all. A reset deletes its internal topics, and with them all state
        from input records that have expired. To rebuild it that way, stop it and run on ${to.cluster}:
        ${shellLine(`kafka-streams-application-reset --application-id ${shellQuote(owner?.group ?? 'ID')} --input-topics TOPICS --bootstrap-server BROKERS`)}${owner === undefined ? ', with its application.id as ID' : ''}`,
    }))
}

/** Returns the lines that tell the operator what is left to do for Kafka Streams applications. */
export const listOpenStateLines = (now: Survey, groups: Parameters<typeof listInexactApplications>[1]) =>
  listOpenState(
    listMovedTopics(now),
    listInexactApplications(now, groups),
    'its checkpoints have the offsets of the other cluster',
  ).map(({ what, why }) => advise`${what}: ${why}`)
