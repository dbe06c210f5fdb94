// Reads one sample of the consumer groups and their offsets for a diagnosis, within limits of time and memory. Groups
// with members come first. The sample counts the groups that it leaves out, with the reason.
import { inChunks } from '../collections.ts'
import type { GroupSample } from '../model/client-view.ts'
import { isGroupRunning } from '../model/contents.ts'
import { type Known, known } from '../model/known.ts'
import type { GroupInfo } from '../model/survey.ts'
import type { KafkaReader } from '../ports/kafka.ts'
import { type Millis, plural } from '../units.ts'
import { addLogExtents, type GroupCommits } from './contents.ts'
import { type RequestScope, readKnown } from './requests.ts'

const MAX_IDLE_GROUPS = 1000
const MAX_OFFSETS = 100_000
const SAMPLED_GROUPS_PER_REQUEST = 50

const IDLE_LIMIT_REASON = `kdr reads at most ${plural(MAX_IDLE_GROUPS, 'group')} without members`
const OFFSET_LIMIT_REASON = `kdr reads at most ${plural(MAX_OFFSETS, 'offset')}`

export interface GroupSampleScope extends RequestScope {
  readonly kafka: KafkaReader
  readonly isIncluded: (group: string) => boolean
}

interface LocatedGroup extends GroupInfo {
  /** The broker that has listed the group. Some services list every group at every broker. */
  readonly endpoint: string
}

const listGroups = async ({ kafka, isIncluded }: GroupSampleScope, signal: AbortSignal) => {
  const { brokers } = await kafka.partialMetadata([], signal)
  const lists = await Promise.all(
    brokers.map(async ({ id, endpoint }) => ({ id, endpoint, list: await kafka.coordinatorGroups(endpoint, signal) })),
  )
  return {
    groups: lists.flatMap(({ endpoint, list: listing }): LocatedGroup[] =>
      listing.known
        ? listing.value.groups.flatMap((group) => (isIncluded(group.id) ? [{ ...group, endpoint }] : []))
        : [],
    ),
    loading: lists.flatMap(({ id, list: listing }) => (listing.known && listing.value.isLoading ? [id] : [])),
    unlisted: lists.flatMap(({ id, list: listing }) => (listing.known ? [] : [{ broker: id, why: listing.why }])),
  }
}

/** Reads offsets from all coordinators in parallel, until a limit is reached. `reasons` explains the missing groups. */
const fetchCommits = async (scope: GroupSampleScope, groups: readonly LocatedGroup[], timeout: Millis) => {
  const deadline = scope.clock.monotonic() + timeout
  const commits = new Map<string, GroupCommits>()
  const reasons = new Map<string, string>()
  let offsetCount = 0

  const fetchFromCoordinator = async (endpoint: string, coordinatedGroups: readonly LocatedGroup[]): Promise<void> => {
    for (const some of inChunks(coordinatedGroups, SAMPLED_GROUPS_PER_REQUEST)) {
      if (offsetCount >= MAX_OFFSETS) return
      const ids = some.map(({ id }) => id)
      const answers = await readKnown(scope, deadline - scope.clock.monotonic(), 'OffsetFetch', (signal) =>
        scope.kafka.committedOffsets(endpoint, ids, signal),
      )
      if (!answers.known) {
        for (const { id } of coordinatedGroups)
          reasons.set(id, answers.code === 'timeout' ? 'the time ran out' : answers.why)
        return
      }

      for (const { id, state, protocolType } of some) {
        const offsets = answers.value.get(id)
        if (offsets?.known) {
          commits.set(id, { group: id, state, protocolType, offsets: offsets.value })
          offsetCount += offsets.value.length
        } else reasons.set(id, offsets?.why ?? 'the answer lacks the group')
      }
    }
  }
  const fetchFromAll = (some: readonly LocatedGroup[]) =>
    Promise.all([...Map.groupBy(some, ({ endpoint }) => endpoint)].map((entry) => fetchFromCoordinator(...entry)))

  // Sorted, so that each diagnosis reads the same groups.
  const sorted = groups.toSorted((a, b) => (a.id < b.id ? -1 : 1))
  const idle = sorted.filter((group) => !isGroupRunning(group))
  const idleIds = new Set([...new Set(idle.map(({ id }) => id))].slice(0, MAX_IDLE_GROUPS))
  for (const { id } of idle) if (!idleIds.has(id)) reasons.set(id, IDLE_LIMIT_REASON)

  await fetchFromAll(sorted.filter(isGroupRunning))
  await fetchFromAll(idle.filter(({ id }) => idleIds.has(id)))
  return { commits, reasons }
}

/**
 * Lists the groups, and reads their offsets and the ends of their logs. Throws only if the scope's signal is aborted.
 */
export const readGroupSample = async (scope: GroupSampleScope, timeout: Millis): Promise<Known<GroupSample>> => {
  const { clock, kafka } = scope
  const deadline = clock.monotonic() + timeout
  const timeLeft = () => deadline - clock.monotonic()

  const listed = await readKnown(scope, timeout, 'ListGroups', (signal) => listGroups(scope, signal))
  if (!listed.known) return listed
  const { loading, unlisted } = listed.value

  const sampledAt = clock.now()
  // The committed offsets get half of the time, to leave the rest for the offsets of the logs.
  const { commits, reasons } = await fetchCommits(scope, listed.value.groups, timeLeft() / 2)
  const sortedCommits = [...commits.values()].sort((a, b) => (a.group < b.group ? -1 : 1))
  const groups = await readKnown(scope, timeLeft(), 'ListOffsets', (signal) =>
    addLogExtents(kafka, sortedCommits, signal),
  )
  if (!groups.known) return groups

  const names = new Set(listed.value.groups.map(({ id }) => id))
  const unreadByReason = Map.groupBy(
    [...names].filter((name) => !commits.has(name)),
    (name) => reasons.get(name) ?? OFFSET_LIMIT_REASON,
  )
  const unreadCounts = new Map([...unreadByReason].map(([reason, { length }]) => [reason, length]))
  return known(
    { at: sampledAt, groups: groups.value, total: names.size, unread: unreadCounts, loading, unlisted },
    'OffsetFetch, ListOffsets',
  )
}
