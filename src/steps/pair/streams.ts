// Finds the Kafka Streams applications whose state may be wrong after a failover or failback. Their state is right only
// if their changelogs and their offsets on the target are from the same moment.
//
// A failover or failback (a "move") takes the clients from the "source" cluster to the "target" (`to`). The `incoming`
// mirror (MirrorMaker 2) copies in that direction. `now` is a survey (one reading of the state) of the target. A
// group's `reread` is the number of records that it will read again. "Stranded" records are those on the primary that
// had not reached the standby at an unplanned failover.
import { isChangelogTopic, isRepartitionTopic } from '../../backup/topic-selection.ts'
import { groupBy, unique } from '../../collections.ts'
import { getPair, getPairRecord, listMovedTopics, listTopicsOf } from '../../judgement/pair.ts'
import { advise } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import { valueOr } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import type { RereadForecast } from '../../survey/mirror/positions.ts'
import { listOpenState } from '../restore/consistency.ts'

/**
 * Returns the applications that may count records twice or not at all, with the command that resets them. They are
 * recognised by name: the application's id is its group, and the prefix of its internal topics.
 */
export const listInexactApplications = (now: Survey, groups: readonly Pick<RereadForecast, 'group' | 'reread'>[]) => {
  const { source, incoming, isPlanned, to, settings } = getPair(now)
  const moved = listMovedTopics(now)
  const primaryPartitions = to.alias === settings.primary.alias ? (getPairRecord(now).stranded?.partitions ?? []) : []
  const isFullyMirrored = (topic: string) =>
    moved.includes(topic) && !primaryPartitions.some((row) => row.topic === topic && row.count > 0)

  const copiesAborted = !incoming.settings?.readsCommitted && listTopicsOf(source).has('__transaction_state')
  // The state can be right only after a planned move whose mirror keeps the topics' names and skips aborted records.
  const isMoveExact = isPlanned && incoming.route.policy === 'identity' && !copiesAborted
  const streamsTopics = unique([...moved, ...listTopicsOf(source).keys()]).filter(
    (topic) => !topic.startsWith('__') && (isChangelogTopic(topic) || isRepartitionTopic(topic)),
  )

  // Also consider the groups that exist on the target. `groups` lacks those whose offsets kdr could not translate, but
  // such a group may have run on the target before.
  const existing = now.rights.known ? (valueOr(now.rights.value.groups, null)?.keys() ?? []) : []
  const candidates = [...groups, ...Array.from(existing, (group) => ({ group, reread: 0 }))]
  // One group's name may be a prefix of another's, so a topic belongs to the longest name that matches.
  const longestFirst = candidates.toSorted((a, b) => b.group.length - a.group.length)

  return [...groupBy(streamsTopics, (topic) => longestFirst.find(({ group }) => topic.startsWith(`${group}-`)))]
    .filter(([owner, topics]) => !isMoveExact || (owner?.reread ?? 0) > 0 || !topics.every(isFullyMirrored))
    .map(([owner, topics]) => ({
      what: `the Kafka Streams application ${owner?.group ?? `of ${topics.join(', ')}`}`,
      why:
        `it may count records twice or not at all. To rebuild it, stop it and run on ${to.cluster}: ` +
        `kafka-streams-application-reset --application-id ${shellQuote(owner?.group ?? 'ID')} ` +
        '--input-topics TOPICS --bootstrap-server BROKERS' +
        (owner === undefined ? ', with its application.id as ID' : ''),
    }))
}

/** Returns the lines that tell the operator what is left to do for Kafka Streams applications. */
export const listOpenStateLines = (now: Survey, groups: Parameters<typeof listInexactApplications>[1]) =>
  listOpenState(
    listMovedTopics(now),
    listInexactApplications(now, groups),
    'its checkpoints have the offsets of the other cluster',
  ).map(({ what, why }) => advise`${what}: ${why}`)
