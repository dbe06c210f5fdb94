// The guard that keeps a restore from starting while clients use its topics. A consumer would read a topic while kdr
// loads it, and so process old records a second time. A producer's records would be deleted with the topic, or be mixed
// in with those of the backup.
import { unique } from '../../collections.ts'
import type { Guard, GuardRefusal } from '../../engine/task.ts'
import type { RunningGroup } from '../../model/contents.ts'
import { explainUnread, hasFacts, type SurveyWith } from '../../model/facts.ts'
import type { Survey } from '../../model/survey.ts'
import { buildRefusal, joinTruncated, joinTruncatedBy } from '../findings.ts'
import { defineGuard } from './define.ts'

/** The topics and groups that must not be in use. */
export interface ClientScope {
  readonly topics: readonly string[]
  /**
   * Groups that must not run, whatever they subscribe to. A consumer with a pattern shows no subscription to a topic
   * that does not exist.
   */
  readonly groups: readonly string[]
  /** Set if the run finds the records of producers by itself, and goes on without their topics. */
  readonly allowsProducers?: boolean
}

interface RunningClient {
  /** The consumer group, or null for a producer. */
  readonly group: string | null
  /** The topics of the scope that the client is seen to use. */
  readonly topics: readonly string[]
  /** A text such as `group billing (app-1 on 10.0.0.7) reads orders`. */
  readonly description: string
}

/**
 * Lists the topics that a subscription pattern matches. The broker matches the whole name, with RE2. A pattern that
 * only RE2 understands matches nothing here.
 */
const listMatches = (pattern: string, topics: readonly string[]): readonly string[] => {
  try {
    const anchored = new RegExp(`^(?:${pattern})$`)
    return topics.filter((topic) => anchored.test(topic))
  } catch {
    return []
  }
}

const describeGroup = ({ group, clients, workloads = [] }: RunningGroup, topics: readonly string[]): string => {
  const behind = workloads.length === 0 ? '' : `; in ${workloads.join(', ')}`
  const members = clients.length === 0 ? '' : ` (${joinTruncated(clients, 2)}${behind})`
  return `group ${group}${members} ${topics.length === 0 ? 'is running' : `reads ${joinTruncated(topics, 3)}`}`
}

const getCommittedGroups = (rights: Survey['rights']) => (rights.known ? rights.value.groups : rights)

/** Lists the running groups that use the scope, by their subscriptions or their committed offsets. */
export const listRunningReaders = (
  groups: readonly RunningGroup[],
  accessAndGroups: Survey['rights'],
  scope: ClientScope,
) => {
  const [scopeTopics, scopeGroups] = [new Set(scope.topics), new Set(scope.groups)]
  const committed = getCommittedGroups(accessAndGroups)
  return groups.flatMap((running) => {
    const used = unique([
      ...(running.topics ?? []),
      ...running.patterns.flatMap((pattern) => listMatches(pattern, scope.topics)),
      ...Array.from(
        (committed.known ? committed.value.get(running.group)?.offsets : undefined) ?? [],
        ([{ topic }]) => topic,
      ),
    ]).filter((topic) => scopeTopics.has(topic))
    if (used.length === 0 && !scopeGroups.has(running.group)) return []
    return [{ group: running.group, topics: used, description: describeGroup(running, used) }]
  })
}

/**
 * Lists the consumers and producers that use the topics and groups of `scope`. The part `rights` of the
 * survey adds the committed offsets.
 */
export const listRunningClients = (
  { clients, rights }: SurveyWith<'clients'>,
  scope: ClientScope,
): readonly RunningClient[] => {
  const topics = new Set(scope.allowsProducers ? [] : scope.topics)
  const writers = clients.value.written
    .filter(({ topic }) => topics.has(topic))
    .map(({ topic, by }) => ({ group: null, topics: [topic], description: `${by} writes to ${topic}` }))
  return [...listRunningReaders(clients.value.groups, rights, scope), ...writers]
}

export const describeRunningClients = (running: readonly RunningClient[]): string =>
  joinTruncatedBy(running, ({ description }) => description, 10)

/** The operator may overrule this guard with `--force`, without accepting a loss. */
export const FORCE_AS_CHANGE: GuardRefusal['force'] = { as: 'change', partitions: [] }

const adviseStop = (running: readonly RunningClient[]): string => {
  const groups = running.flatMap(({ group }) => group ?? [])
  const writtenTopics = running.flatMap(({ group, topics }) => (group === null ? topics : []))
  const clients = [
    ...(groups.length > 0 ? [`the consumers of ${joinTruncated(groups, 10)}`] : []),
    ...(writtenTopics.length > 0 ? [`the producers of ${joinTruncated(writtenTopics, 10)}`] : []),
  ]
  const sessionNote = groups.length > 0 ? ' (a killed consumer stays in its group for its session timeout, 45 s)' : ''
  return `stop ${clients.join(' and ')}, then run the same command again${sessionNote}`
}

/** Names the topics of the scope in which kdr cannot see producers. Returns null if there are none. */
export const describeUnwatchedTopics = ({ clients }: SurveyWith<'clients'>, { topics }: ClientScope): string | null => {
  const unwatched = new Set(clients.value.unwatched)
  const names = topics.filter((topic) => unwatched.has(topic))
  if (names.length === 0) return null
  return `kdr cannot see whether a producer writes to ${joinTruncated(names)}: the offsets could not be read`
}

const refuseUnseenClients = (because: string, hint?: string): GuardRefusal =>
  buildRefusal('CLIENTS', because, [], hint, { force: FORCE_AS_CHANGE, lacksData: true })

/** Refuses if a running group shows no subscription, and its committed offsets are unread too. */
const checkUnseenReaders = (groups: readonly RunningGroup[], rights: Survey['rights']): GuardRefusal | null => {
  const committed = getCommittedGroups(rights)
  const unseen = groups.filter(({ topics }) => topics === null).map(({ group }) => group)
  if (committed.known || unseen.length === 0) return null
  return refuseUnseenClients(
    `kdr cannot see which topics group ${joinTruncated(unseen)} reads: ${committed.why}`,
    "check that kdr's login may describe these groups, or stop their consumers",
  )
}

/**
 * Returns the guard that refuses while clients use the scope, or may use it. A run that has this guard must include
 * `clients`, `contents` and `rights` in its surveys.
 */
export const runningClientsGuard = <T>(getScope: (now: Survey, target: T) => ClientScope): Guard<T> =>
  defineGuard({
    name: 'CLIENTS',
    needs: [],
    check: (now, target) => {
      const scope = getScope(now, target)
      if (scope.topics.length === 0 && scope.groups.length === 0) return null
      if (!hasFacts(now, 'clients')) return refuseUnseenClients(explainUnread(now, 'clients').unknown)
      const running = listRunningClients(now, scope)
      const unwatched = describeUnwatchedTopics(now, scope)
      const protects = unique(running.flatMap(({ topics }) => topics))
      return [
        running.length === 0
          ? null
          : buildRefusal('CLIENTS', describeRunningClients(running), protects, adviseStop(running), {
              force: FORCE_AS_CHANGE,
            }),
        unwatched === null ? null : refuseUnseenClients(unwatched),
        scope.topics.length === 0 ? null : checkUnseenReaders(now.clients.value.groups, now.rights),
      ]
    },
  })
