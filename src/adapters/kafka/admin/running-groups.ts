// Lists the groups that have members, with the topics to which they subscribe. Each kind of group needs its own
// request.
import { inChunks, unique } from '../../../collections.ts'
import { KdrError } from '../../../errors.ts'
import { isGroupRunning, type RunningGroup, SHARE_GROUP_PROTOCOL } from '../../../model/contents.ts'
import type { ClusterClient } from '../connection/cluster.ts'
import { joinErrorMessages, settleAll } from '../connection/failures.ts'
import {
  ConsumerGroupDescribe,
  DescribeClassicGroups,
  type GroupMembers,
  type ListedGroup,
  ListGroups,
  ShareGroupDescribe,
  StreamsGroupDescribe,
} from '../messages/groups.ts'
import { throwOnKafkaError } from '../protocol/error-codes.ts'

const DESCRIBED_GROUPS_PER_REQUEST = 100

/**
 * The requests that describe a group of each protocol type, in the order in which kdr tries them. `consumer` has two,
 * because DescribeGroups reports a group of the new consumer protocol (KIP-848) as Dead. Groups of other types, such as
 * those of Connect and the Schema Registry, subscribe to no topic.
 */
const DESCRIBE_MESSAGES = [
  ['consumer', DescribeClassicGroups],
  ['consumer', ConsumerGroupDescribe],
  [SHARE_GROUP_PROTOCOL, ShareGroupDescribe],
  ['streams', StreamsGroupDescribe],
] as const

/** Describes a running group. Its `topics` are null if it subscribes to some, but kdr cannot see to which. */
const toRunningGroup = ({ id, protocolType }: ListedGroup, described: GroupMembers | undefined): RunningGroup => {
  const members = described?.members ?? []
  const subscribes = DESCRIBE_MESSAGES.some(([type]) => type === protocolType)
  const isHidden = subscribes && (described === undefined || members.some(({ topics }) => topics === null))
  return {
    group: id,
    clients: unique(members.map(({ clientId, host }) => `${clientId} on ${host.replace(/^\//, '')}`)),
    addresses: unique(members.map(({ host }) => host.replace(/^\//, ''))),
    topics: isHidden ? null : unique(members.flatMap(({ topics }) => topics ?? [])),
    patterns: unique(members.flatMap(({ pattern }) => pattern || [])),
  }
}

const listBrokerRunningGroups = async (
  cluster: ClusterClient,
  endpoint: string,
  signal: AbortSignal,
): Promise<readonly RunningGroup[]> => {
  const { error, groups } = await cluster.request(endpoint, 'read', ListGroups, null, signal)
  throwOnKafkaError(`ListGroups of ${endpoint}`, error)
  const running = groups.filter(isGroupRunning)

  const described = new Map<string, GroupMembers>()
  for (const [type, message] of DESCRIBE_MESSAGES) {
    const undescribed = running.filter(({ id, protocolType }) => protocolType === type && !described.has(id))
    if (undescribed.length === 0 || !(await cluster.link(endpoint, 'read').offers(message, signal))) continue
    for (const chunk of inChunks(undescribed, DESCRIBED_GROUPS_PER_REQUEST)) {
      const ids = chunk.map(({ id }) => id)
      for (const answer of await cluster.request(endpoint, 'read', message, ids, signal))
        if (answer.error === 0 && answer.state !== 'Dead') described.set(answer.group, answer)
    }
  }

  // Drop a group whose last member has left since it was listed. A group that could not be described stays.
  return running
    .filter(({ id }) => described.get(id)?.members.length !== 0)
    .map((listed) => toRunningGroup(listed, described.get(listed.id)))
}

/** Lists the groups of all brokers that have members. Throws `groups-incomplete` if a broker does not answer. */
export const listRunningGroups = async (
  cluster: ClusterClient,
  signal: AbortSignal,
): Promise<readonly RunningGroup[]> => {
  const endpoints = [...(await cluster.brokerEndpoints(signal)).values()]
  const requests = endpoints.map((endpoint) => listBrokerRunningGroups(cluster, endpoint, signal))
  const { values, errors } = await settleAll(requests, signal)
  if (errors.length > 0)
    throw new KdrError(`not every broker listed its groups: ${joinErrorMessages(errors)}`, {
      code: 'groups-incomplete',
    })

  // Some managed services list all groups at every broker, but only the coordinator describes them. The sort puts
  // described entries last, so that they win in the map.
  const hiddenFirst = values.flat().sort((a, b) => Number(b.topics === null) - Number(a.topics === null))
  return [...new Map(hiddenFirst.map((each) => [each.group, each])).values()]
}
