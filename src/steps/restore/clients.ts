// Protects a restore from running clients:
// 1. Before the first change, `findRunningClients` records which topics will be loaded, and the offsets that groups
//    have in them.
// 2. The guard `refuseRunningClients` refuses each change while a client uses one of these topics.
// 3. After the load, `findEarlyReaders` names the groups that have read these topics in spite of the guard.
import { listGroupsWithOffsets } from '../../backup/format/manifest.ts'
import type { NotRestoredItem } from '../../backup/restore/options.ts'
import type { PartitionRestorePlan } from '../../backup/restore/plan.ts'
import { compact, unique } from '../../collections.ts'
import { type Decision, decide, type Guard } from '../../engine/task.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import {
  type ClientScope,
  describeRunningClients,
  describeUnwatchedTopics,
  listRunningClients,
  listRunningReaders,
  runningClientsGuard,
} from '../../judgement/guards/clients.ts'
import { type GroupContents, hasLoadModeConfigs, type RunningGroup } from '../../model/contents.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import { PartitionMap } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { formatDescribeGroupsCommands } from '../tool-commands.ts'
import {
  findTargetExtent,
  findTopicOverrides,
  getAccessPart,
  getPlannedEndOffset,
  indexTopicPlans,
  isFullyLoaded,
  needsReplacement,
  type RestoreContext,
  readChosenMetadata,
  toTargetPartition,
} from './context.ts'
import type { LateCommit } from './late-commits.ts'

/** The state of the topics and their groups before the restore's first change. */
export interface ClientBaseline {
  /** Topics that get records from this restore, or got them from one that did not finish. */
  readonly loaded: readonly string[]
  /** The loaded topics that are empty before the load. A group's offset in such a topic is meaningless. */
  readonly empty: readonly string[]
  /** The groups that read these topics according to the backup. The list is empty if the topics get new names. */
  readonly readers: readonly { readonly group: string; readonly topics: readonly string[] }[]
  /** One key for each offset that a group had in these topics before the load. */
  readonly offsets: readonly string[]
  /** A sentence for the operator about the clients that kdr has seen. */
  readonly summary: string
  /** Whether kdr could see every client, and none of them uses the topics. */
  readonly isClear: boolean
}

const getsRecords = (plan: PartitionRestorePlan): boolean => getPlannedEndOffset(plan) > 0n

/** Returns the topics that the restore still has to delete or write to. Clients may use all other topics. */
const listUnfinishedTopics = ({ plan }: RestoreContext, now: Survey): readonly string[] =>
  unique(
    [
      ...plan.value().topics.filter((topic) => needsReplacement(now, topic)),
      ...plan.value().partitions.filter((partition) => getsRecords(partition) && !isFullyLoaded(now, partition)),
    ].map(({ target }) => target),
  )

/** Returns the topics together with the groups that read them. No client of either may run. */
const buildScope = (topics: readonly string[], readers: ClientBaseline['readers']): ClientScope => {
  const names = new Set(topics)
  const groups = readers.filter((reader) => reader.topics.some((topic) => names.has(topic)))
  return { topics, groups: groups.map(({ group }) => group) }
}

export const toCommitKey = ({ topic, partition, offset, group }: Omit<LateCommit, 'committed'>): string =>
  `${topic} ${partition} ${offset} ${group}`

const listCommittedOffsets = (groups: ReadonlyMap<string, GroupContents>, topics: ReadonlySet<string>) =>
  [...groups].flatMap(([group, { offsets }]) =>
    [...offsets]
      .filter(([{ topic }]) => topics.has(topic))
      .map(([at, { offset }]) => ({ ...at, group, offset, key: toCommitKey({ ...at, offset, group }) })),
  )

const describeClients = (now: Survey, scope: ClientScope): Pick<ClientBaseline, 'summary' | 'isClear'> => {
  if (scope.topics.length === 0) return { summary: 'no topic is deleted or loaded: clients may run', isClear: true }
  if (!hasFacts(now, 'clients')) return { summary: explainUnread(now, 'clients').unknown, isClear: false }
  const running = listRunningClients(now, scope)
  if (running.length > 0) return { summary: `stop these clients: ${describeRunningClients(running)}`, isClear: false }

  // kdr notices a producer only by watching its topic grow, so it can be sure only of the topics that it has watched.
  const unwatched = describeUnwatchedTopics(now, scope)
  const groupsWithUnknownTopics = now.clients.value.groups
    .filter(({ topics }) => topics === null)
    .map(({ group }) => group)
  const doubts = compact([
    groupsWithUnknownTopics.length > 0 &&
      `it cannot see what these groups subscribe to: ${joinTruncated(groupsWithUnknownTopics)}`,
    !getAccessPart(now, 'groups').known && 'some groups may be hidden from it',
  ])
  const observation = unwatched ?? `kdr sees no client of ${plural(scope.topics.length, 'topic')}`
  return { summary: [observation, ...doubts].join('; '), isClear: unwatched === null && doubts.length === 0 }
}

export const findRunningClients = (restore: RestoreContext): Decision<ClientBaseline> =>
  decide<ClientBaseline>({
    id: 'find-clients',
    title: 'Look for running clients of the topics',
    brief: true,
    why:
      'A running consumer would process the restored records a second time. ' +
      'The records of a running producer would be deleted, or get between those of the backup.',
    budget: { expected: seconds(5), deadline: minutes(10) },
    resolve: async (world) => {
      const groups = listGroupsWithOffsets(await readChosenMetadata(restore, world))
      const now = await world.survey(['partitions', 'contents', 'rights', 'clients'], (each) => [
        each.contents,
        getAccessPart(each, 'groups'),
      ])
      if (!now.contents.known) return explainUnread(now, 'contents')
      // Without these offsets, every later offset counts as a sign that its group has read during the restore.
      const liveGroups = valueOrSafeChoice(getAccessPart(now, 'groups'), new Map())
      const plans = indexTopicPlans(restore.plan.value())
      const unfinished = new Set(listUnfinishedTopics(restore, now))
      /** Whether the topic still has the temporary settings of an earlier restore that did not finish. */
      const isLoading = (topic: string) => hasLoadModeConfigs(findTopicOverrides(now, topic) ?? new Map())
      const isReplaced = (topic: string) => plans.get(topic)?.was === 'replace'
      const partitions = Map.groupBy(restore.plan.value().partitions, ({ target }) => target)
      const getPartitions = (topic: string) => partitions.get(topic) ?? []

      const loaded = [...partitions.keys()].filter(
        (topic) => getPartitions(topic).some(getsRecords) && (unfinished.has(topic) || isLoading(topic)),
      )
      const isEmpty = (plan: PartitionRestorePlan) => findTargetExtent(now, plan)?.end === 0n
      const readers = (restore.options.topicPrefix === null ? groups : [])
        .map(({ group, offsets }) => ({
          group,
          topics: unique(offsets.map(({ topic }) => topic)).filter((topic) => unfinished.has(topic)),
        }))
        .filter(({ topics }) => topics.length > 0)

      // Record only offsets that can be valid. Kafka deletes offsets with a replaced topic, and kdr commits none while
      // a topic is still loading.
      const topicsWithValidOffsets = new Set(loaded.filter((topic) => !isReplaced(topic) && !isLoading(topic)))
      return {
        target: {
          loaded,
          empty: loaded.filter((topic) => getPartitions(topic).every(isEmpty)),
          readers,
          offsets: listCommittedOffsets(liveGroups, topicsWithValidOffsets).map(({ key }) => key),
          ...describeClients(now, buildScope([...unfinished], readers)),
        },
      }
    },
    preview: (_, commands, now) => ({
      sentence: 'list the running groups, and watch the topics for new records',
      commands: formatDescribeGroupsCommands(commands, now, '--members'),
    }),
    migrate: (journalled) => ({ isClear: false, ...journalled }),
    isRoutine: ({ isClear }) => isClear,
    summary: ({ summary }) => summary,
  })

/** Returns the guard against running clients. Every task up to the load needs it, as any may be the first change. */
export const refuseRunningClients = (restore: RestoreContext, baseline: Decision<ClientBaseline>): Guard<unknown> =>
  runningClientsGuard((now) => ({
    ...buildScope(listUnfinishedTopics(restore, now), baseline.value().readers),
    allowsProducers: restore.watch !== undefined,
  }))

/** Returns the groups that read the loaded topics before kdr set their offsets. `now` is a survey after the load. */
export const findEarlyReaders = (
  { plan }: RestoreContext,
  baseline: ClientBaseline,
  now: Survey,
  liveGroups: ReadonlyMap<string, GroupContents>,
  groups: readonly RunningGroup[],
): readonly (NotRestoredItem & { readonly group: string })[] => {
  const loaded = baseline.loaded.filter((topic) => indexTopicPlans(plan.value()).has(topic))
  const offsetsBeforeLoad = new Set(baseline.offsets)
  const bases = new PartitionMap(plan.value().partitions.map((each) => [toTargetPartition(each), each.base]))

  // A group has read restored records if it has committed a new offset beyond `base`, which is the offset of the first
  // restored record.
  const committed = listCommittedOffsets(liveGroups, new Set(loaded)).filter(
    (row) => !offsetsBeforeLoad.has(row.key) && row.offset > (bases.get(row) ?? 0n),
  )
  const running = listRunningReaders(groups, now.rights, { topics: loaded, groups: [] }).flatMap(({ group, topics }) =>
    topics.map((topic) => ({ group, topic })),
  )

  return Array.from(
    Map.groupBy([...committed, ...running], ({ group }) => group),
    ([group, rows]) => ({
      group,
      what: `group ${group}`,
      why:
        `it read ${joinTruncated(unique(rows.map(({ topic }) => topic)), 3)} during the restore: ` +
        'its application may have processed records twice, or skipped some',
    }),
  )
}
