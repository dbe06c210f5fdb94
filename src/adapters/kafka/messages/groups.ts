// Messages about groups: ListGroups v4 and the descriptions of each kind of group for one coordinator,
// FindCoordinator v4, OffsetFetch v8 (several groups at once) and OffsetCommit v8.
import { pick } from '../../../collections.ts'
import type { GroupOffset } from '../../../ports/kafka-backup.ts'
import {
  arrayOf,
  blob,
  bool,
  type Decoded,
  fixed,
  i8,
  i16,
  i32,
  i32s,
  i64,
  listRequest,
  optionalStruct,
  partitionRows,
  skipped,
  str,
  strOrNull,
  struct,
  structs,
  throttled,
  untagged,
  uuid,
  type WireLayout,
} from '../protocol/layout.ts'
import { defineMessage, STATUS_FIELDS } from '../protocol/message.ts'
import { WireReader } from '../protocol/wire.ts'

/**
 * A group in the response to ListGroups. `protocolType` is `consumer`, `share` (KIP-932), `sr` (Schema Registry) or
 * `connect`. It is empty for a group that only commits offsets.
 */
const LISTED_GROUP = struct({ id: str, protocolType: str, state: str })
export type ListedGroup = Decoded<typeof LISTED_GROUP>

export const ListGroups = defineMessage({
  name: 'ListGroups',
  key: 16,
  version: 4,
  request: struct({ states: fixed(arrayOf(str), []) }),
  response: throttled(untagged({ error: i16, groups: arrayOf(LISTED_GROUP) })),
})

const DESCRIBED_GROUPS = throttled(
  structs({
    error: i16,
    name: str,
    state: str,
    protocolType: str,
    protocol: skipped(str),
    members: structs({
      id: str,
      instanceId: skipped(str),
      clientId: str,
      host: str,
      metadata: blob,
      assignment: blob,
    }),
    operations: i32,
  }),
)
const DESCRIBE_GROUPS_API = { name: 'DescribeGroups', key: 15, version: 5 }
const MISSING_GROUP = { error: -1, state: 'Dead', protocolType: '', members: [] }

/**
 * Describes one group. A group without members is Dead or Empty. Any broker other than its coordinator answers
 * NOT_COORDINATOR (16).
 */
export const DescribeGroups = defineMessage({
  ...DESCRIBE_GROUPS_API,
  request: listRequest(arrayOf(str), { withPermissions: fixed(bool, false) }).from((group: string) => [group]),
  response: DESCRIBED_GROUPS.map(([first]) =>
    first === undefined
      ? MISSING_GROUP
      : {
          ...pick(first, ['error', 'state', 'protocolType']),
          members: first.members.map((member) => pick(member, ['id', 'metadata', 'assignment'])),
        },
  ),
})

/**
 * The principal's permissions for each group (KIP-430), one bit for each operation. Only the coordinator knows them.
 */
export const DescribeGroupsWithPermissions = defineMessage({
  ...DESCRIBE_GROUPS_API,
  request: listRequest(arrayOf(str), { withPermissions: fixed(bool, true) }),
  response: DESCRIBED_GROUPS.map((groups) =>
    groups.map(({ name, error, operations }) => ({ name, error, operations })),
  ),
})

/** A group of any kind, as far as it shows who reads which topics. */
export interface GroupMembers {
  readonly group: string
  readonly error: number
  readonly state: string
  readonly members: readonly {
    readonly clientId: string
    readonly host: string
    /** The topics to which the member subscribes, or null if they are not known. */
    readonly topics: readonly string[] | null
    readonly pattern?: string
  }[]
}

/**
 * Reads the topics from a member's ConsumerProtocolSubscription, which begins with its version and the topics. Returns
 * null if it cannot be parsed; for example, it is empty while the group rebalances.
 */
const parseSubscribedTopics = (metadata: Buffer): readonly string[] | null => {
  try {
    const reader = new WireReader(metadata)
    reader.i16()
    const topics: string[] = []
    for (let left = reader.i32(); left > 0; left -= 1) topics.push(reader.oldString())
    return topics
  } catch {
    return null
  }
}

const GROUP_IDS_REQUEST = listRequest(arrayOf(str), { withPermissions: fixed(bool, false) })

const defineMembersMessage = (
  api: { readonly name: string; readonly key: number; readonly version: number },
  response: WireLayout<never, readonly GroupMembers[]>,
) => defineMessage({ ...api, request: GROUP_IDS_REQUEST, response })

export const DescribeClassicGroups = defineMembersMessage(
  DESCRIBE_GROUPS_API,
  DESCRIBED_GROUPS.map((groups) =>
    groups.map(({ name, error, state, members }) => ({
      group: name,
      error,
      state,
      members: members.map(({ clientId, host, metadata }) => ({
        clientId,
        host,
        topics: parseSubscribedTopics(metadata),
      })),
    })),
  ),
)

const GROUP_HEAD_FIELDS = {
  ...STATUS_FIELDS,
  group: str,
  state: str,
  epoch: skipped(i32),
  assignmentEpoch: skipped(i32),
}
const ASSIGNED_TOPICS = struct({ topics: structs({ id: uuid, name: str, partitions: i32s }) }).map(({ topics }) =>
  topics.map(({ name }) => name),
)
const ASSIGNMENT = skipped(ASSIGNED_TOPICS)
const MEMBER_FIELDS = { rack: skipped(str), epoch: skipped(i32), clientId: str, host: str, topics: arrayOf(str) }

/** Groups of the new consumer protocol (KIP-848). */
export const ConsumerGroupDescribe = defineMembersMessage(
  { name: 'ConsumerGroupDescribe', key: 69, version: 0 },
  throttled(
    structs({
      ...GROUP_HEAD_FIELDS,
      assignor: skipped(str),
      members: structs({
        id: skipped(str),
        instanceId: skipped(str),
        ...MEMBER_FIELDS,
        pattern: str,
        assigned: ASSIGNED_TOPICS,
        targetAssignment: ASSIGNMENT,
      }).map((members) =>
        // Only its assignment shows which topics the pattern of a member has matched.
        members.map(({ assigned, ...member }) =>
          member.pattern ? { ...member, topics: [...member.topics, ...assigned] } : member,
        ),
      ),
      operations: skipped(i32),
    }),
  ),
)

/** Share groups (KIP-932), from Kafka 4.1 on. */
export const ShareGroupDescribe = defineMembersMessage(
  { name: 'ShareGroupDescribe', key: 77, version: 1 },
  throttled(
    structs({
      ...GROUP_HEAD_FIELDS,
      assignor: skipped(str),
      members: structs({ id: skipped(str), ...MEMBER_FIELDS, assignment: ASSIGNMENT }),
      operations: skipped(i32),
    }),
  ),
)

const KEY_VALUES = skipped(structs({ key: str, value: str }))
const INTERNAL_TOPICS = arrayOf(
  struct({ name: str, partitions: i32, replicationFactor: i16, configs: KEY_VALUES }).map(({ name }) => name),
)
const TOPOLOGY_TOPICS = struct({
  epoch: skipped(i32),
  parts: structs({
    id: str,
    sources: arrayOf(str),
    sinks: arrayOf(str),
    changelogs: INTERNAL_TOPICS,
    repartitions: INTERNAL_TOPICS,
  }),
}).map(({ parts }) =>
  parts.flatMap(({ sources, changelogs, repartitions }) => [...sources, ...changelogs, ...repartitions]),
)
const TASK_OFFSETS = skipped(structs({ subtopology: str, partition: i32, offset: i64 }))
const TASK_IDS = structs({ subtopology: str, partitions: i32s })
const TASKS = skipped(struct({ active: TASK_IDS, standby: TASK_IDS, warmup: TASK_IDS }))

/** Streams groups (KIP-1071). Every member reads the topics of the topology. */
export const StreamsGroupDescribe = defineMembersMessage(
  { name: 'StreamsGroupDescribe', key: 89, version: 0 },
  throttled(
    arrayOf(
      struct({
        ...GROUP_HEAD_FIELDS,
        topics: optionalStruct(TOPOLOGY_TOPICS),
        members: structs({
          id: skipped(str),
          epoch: skipped(i32),
          instanceId: skipped(str),
          rack: skipped(str),
          clientId: str,
          host: str,
          topologyEpoch: skipped(i32),
          processId: skipped(str),
          endpoint: skipped(optionalStruct(struct({ host: str, port: i16 }))),
          tags: KEY_VALUES,
          taskOffsets: TASK_OFFSETS,
          taskEndOffsets: TASK_OFFSETS,
          assignment: TASKS,
          targetAssignment: TASKS,
          isClassic: skipped(bool),
        }),
        operations: skipped(i32),
      }).map(({ topics, members, ...group }) => ({
        ...group,
        members: members.map((member) => ({ ...member, topics })),
      })),
    ),
  ),
)

const KEY_TYPE_GROUP = fixed(i8, 0)
const COORDINATOR_FIELDS = { brokerId: skipped(i32), host: str, port: i32 }
const MISSING_COORDINATOR = { error: -1, message: 'the answer has no coordinator', host: '', port: -1 }

/** The version for Kafka 2.8, which looks up one group at a time. */
const FindCoordinatorV3 = defineMessage({
  name: 'FindCoordinator',
  key: 10,
  version: 3,
  request: struct({ group: str, keyType: KEY_TYPE_GROUP }).from((group: string) => ({ group })),
  response: throttled(untagged({ ...STATUS_FIELDS, ...COORDINATOR_FIELDS })),
})

/** Finds the coordinator of one group. Kafka creates `__consumer_offsets` for this request if it is missing. */
export const FindCoordinator = defineMessage({
  name: 'FindCoordinator',
  key: 10,
  version: 4,
  older: FindCoordinatorV3,
  request: struct({ keyType: KEY_TYPE_GROUP, groups: arrayOf(str) }).from((group: string) => ({ groups: [group] })),
  response: throttled(structs({ key: skipped(str), ...COORDINATOR_FIELDS, ...STATUS_FIELDS })).map(
    ([first]) => first ?? MISSING_COORDINATOR,
  ),
})

export interface OffsetFetchGroup {
  readonly group: string
  /** The group's error, or else the first error of a partition. */
  readonly error: number
  readonly offsets: readonly GroupOffset[]
}

const ALL_TOPICS_OF_GROUP = { group: str, topics: fixed(arrayOf(str), null) }
const REQUIRE_STABLE = fixed(bool, false)
const COMMITTED_FIELDS = {
  rows: partitionRows({ partition: i32, offset: i64, leaderEpoch: i32, metadata: strOrNull, error: i16 }),
  error: i16,
}

const toOffsetFetchGroup = (
  group: string,
  rows: Decoded<typeof COMMITTED_FIELDS.rows>,
  error: number,
): OffsetFetchGroup => ({
  group,
  error: error || (rows.find((row) => row.error !== 0)?.error ?? 0),
  offsets: rows.map(({ error: _, ...offset }) => offset),
})

/** The version for Kafka 2.8. It takes one group at a time, and the response does not name the group. */
const OffsetFetchV7 = defineMessage<readonly string[], readonly OffsetFetchGroup[]>({
  name: 'OffsetFetch',
  key: 9,
  version: 7,
  request: struct({ ...ALL_TOPICS_OF_GROUP, requireStable: REQUIRE_STABLE }).from(
    ([group = '']: readonly string[]) => ({ group }),
  ),
  response: throttled(untagged(COMMITTED_FIELDS)).map(({ rows, error }) => [toOffsetFetchGroup('', rows, error)]),
  splitting: {
    split: (groups) => groups.map((group) => [group]),
    join: (groups, answers) =>
      answers.flatMap((answer, at) => answer.map((each) => ({ ...each, group: groups[at] ?? '' }))),
  },
})

/**
 * All committed offsets of each group, without pending transactional commits and without topics hidden from the
 * principal.
 */
export const OffsetFetch = defineMessage<readonly string[], readonly OffsetFetchGroup[]>({
  name: 'OffsetFetch',
  key: 9,
  version: 8,
  older: OffsetFetchV7,
  request: listRequest(arrayOf(struct(ALL_TOPICS_OF_GROUP).from((group: string) => ({ group }))), {
    requireStable: REQUIRE_STABLE,
  }),
  response: throttled(
    arrayOf(
      struct({ group: str, ...COMMITTED_FIELDS }).map(({ group, rows, error }) =>
        toOffsetFetchGroup(group, rows, error),
      ),
    ),
  ),
})

/** Commits without being a member (a simple consumer), which Kafka accepts only for a group without members. */
export const OffsetCommit = defineMessage({
  name: 'OffsetCommit',
  key: 8,
  version: 8,
  request: struct({
    group: str,
    generation: fixed(i32, -1),
    memberId: fixed(str, ''),
    instanceId: fixed(strOrNull, null),
    // kdr commits no leader epoch, because the offsets may come from another cluster, whose epochs mean nothing here.
    offsets: partitionRows({ partition: i32, offset: i64, leaderEpoch: fixed(i32, -1), metadata: strOrNull }),
  }),
  response: throttled(partitionRows({ partition: i32, error: i16 })),
})
