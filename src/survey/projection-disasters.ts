// Changes the survey of a real cluster so that it looks as if a disaster had happened, or as if the cluster had been
// rebuilt after one. `kdr show` and dry runs rehearse a recovery on it. Nothing here changes the cluster itself.

import { hasFacts, listAllPartitions } from '../model/facts.ts'
import {
  isKnownAs,
  isKnownFalse,
  listKnownValues,
  mapKnown,
  unknown,
  valueForDisplay,
  valueOrSafeChoice,
} from '../model/known.ts'
import { type ClusterNode, NODE_ROLES, type NodeRole } from '../model/node.ts'
import { formatPartition, type PartitionRow, PartitionTable } from '../model/partitions.ts'
import {
  countMajority,
  hasServerMode,
  isVoterActive,
  type KraftView,
  MAX_VOTER_SILENCE_MS,
  type ZooKeeperServer,
  type ZooKeeperView,
} from '../model/quorum.ts'
import { findBrokerNode, type Survey, type SurveyedBroker } from '../model/survey.ts'
import {
  asProjected,
  PROJECTED_SOURCE,
  projectAccessAndGroups,
  projectBrokerDown,
  projectNode,
  projectPart,
  projectQuorumNodeUp,
  projectRegistry,
  projectTopics,
  projectVolumes,
  RUNNING_NODE,
} from './projection.ts'
import { THROTTLE_KEYS } from './replica-details.ts'
import { listSeenNodes } from './seen-nodes.ts'

export interface ProjectedDisaster {
  readonly survey: Survey
  /** The same failure as if the other roles of the failed nodes still worked. Without it, `survey` applies. */
  readonly withOneRole?: Survey
  /** What is assumed, for example `as if broker 2 had failed`. */
  readonly description: string
}
const QUORUM_LOST = unknown('the quorum is lost', PROJECTED_SOURCE)

const STOPPED_NODE: Partial<ClusterNode> = {
  state: asProjected('stopped'),
  uid: asProjected(null),
  startedAt: asProjected(null),
  waiting: asProjected(null),
  lastExit: asProjected({ code: null, signal: 'SIGKILL', oomKilled: false }),
  signals: asProjected([]),
}

/** An imagined failure hits only the brokers that kdr has seen. */
const listBrokersToFail = ({ brokers }: Survey): readonly number[] => valueForDisplay(brokers, []).map(({ id }) => id)

const listNodeNames = ({ members }: Survey, role: NodeRole): readonly string[] =>
  listSeenNodes(members, role).map(({ name }) => name)

const listBrokersOn = (survey: Survey, names: readonly string[]): readonly number[] =>
  listBrokersToFail(survey).filter((id) => names.includes(findBrokerNode(survey, id)?.name ?? ''))

const projectNotServing = (server: ZooKeeperServer): ZooKeeperServer => ({
  ...server,
  mode: asProjected('not-serving'),
  syncedFollowers: asProjected(null),
})

const projectWithoutQuorum = <View extends ZooKeeperView | KraftView>(view: View): View =>
  view.kind === 'kraft'
    ? { ...view, quorum: asProjected(false), leaderId: QUORUM_LOST, voters: QUORUM_LOST }
    : {
        ...view,
        servers: view.servers.map(projectNotServing),
        quorum: asProjected(false),
        brokerIds: QUORUM_LOST,
        controller: QUORUM_LOST,
      }

/** Projects the ensemble without the servers on these nodes. If its leader is among them, the first follower leads. */
const projectServersFailed = (view: ZooKeeperView, names: readonly string[]): ZooKeeperView => {
  const voters = view.servers.filter((server) => !hasServerMode(server, 'observer'))
  const left = voters.filter((server) => !names.includes(server.member) && hasServerMode(server, 'leader', 'follower'))
  if (left.length < (view.majority?.known ? view.majority.value : countMajority(voters.length)))
    return projectWithoutQuorum(view)

  const leader = left.find((server) => hasServerMode(server, 'leader')) ?? left[0]
  const servers = view.servers.map((server): ZooKeeperServer => {
    if (names.includes(server.member)) return projectNotServing(server)
    return server === leader
      ? { ...server, mode: asProjected('leader'), syncedFollowers: asProjected(left.length - 1) }
      : server
  })
  return { ...view, servers }
}

/** Projects the quorum without the controllers on these nodes. If its leader is among them, another voter leads. */
const projectControllersFailed = (view: KraftView, survey: Survey, names: readonly string[]): KraftView => {
  const controllers = listSeenNodes(survey.members, 'controller')
  const failed = controllers.filter(({ name }) => names.includes(name))
  const failedIds = [...listKnownValues(failed.map(({ id }) => id)), ...listBrokersOn(survey, names)]
  const lost = projectWithoutQuorum(view)
  if (!view.voters.known) return controllers.length - failed.length < countMajority(controllers.length) ? lost : view

  const voters = view.voters.value
  const left = voters.filter((voter) => !failedIds.includes(voter.id) && isVoterActive(view, voter) !== false)
  const leader = left.find(({ id }) => isKnownAs(view.leaderId, id)) ?? left[0]
  if (leader === undefined || left.length < countMajority(voters.length)) return lost

  const silence = { lastFetchAgo: 2 * MAX_VOTER_SILENCE_MS, lastCaughtUpAgo: 2 * MAX_VOTER_SILENCE_MS }
  return {
    ...view,
    leaderId: asProjected(leader.id),
    voters: asProjected(voters.map((voter) => (failedIds.includes(voter.id) ? { ...voter, ...silence } : voter))),
  }
}

const listQuorumNodeNames = (survey: Survey): readonly string[] =>
  survey.coordination.known
    ? listNodeNames(survey, survey.coordination.value.kind === 'zookeeper' ? 'zookeeper' : 'controller')
    : []

const projectVotersFailed = (survey: Survey, names: readonly string[]): Survey => {
  const quorumNodes = listQuorumNodeNames(survey)
  if (!quorumNodes.some((name) => names.includes(name))) return survey
  return projectPart(survey, 'coordination', (view) => {
    // This needs no match between servers and nodes, which one address for a whole ensemble does not give.
    if (quorumNodes.every((name) => names.includes(name))) return projectWithoutQuorum(view)
    return view.kind === 'zookeeper' ? projectServersFailed(view, names) : projectControllersFailed(view, survey, names)
  })
}

/** Projects that these brokers have failed. Without a quorum, no controller changes their ISRs or leaders. */
const projectBrokersFailed = (survey: Survey, ids: readonly number[]): Survey => {
  const { coordination } = survey
  if (!coordination.known || !isKnownFalse(coordination.value.quorum)) return ids.reduce(projectBrokerDown, survey)
  return projectPart(survey, 'brokers', (all) =>
    all.map((broker) => ({
      ...broker,
      registered: QUORUM_LOST,
      ...(ids.includes(broker.id) && { reachable: asProjected(false) }),
    })),
  )
}

const projectRegistryFailed = (survey: Survey, names: readonly string[]): Survey => {
  const registryNodes = listNodeNames(survey, 'schema-registry')
  if (!registryNodes.some((name) => names.includes(name))) return survey
  const areAllFailed = registryNodes.every((name) => names.includes(name))
  return projectRegistry(survey, (view) => ({
    ...view,
    instances: view.instances.map((instance) =>
      areAllFailed || names.includes(instance.member ?? '') ? { ...instance, reads: asProjected(false) } : instance,
    ),
    ...(areAllFailed && { identities: asProjected([]), leader: asProjected(null) }),
  }))
}

const projectNodesStopped = (survey: Survey, names: readonly string[]): Survey =>
  names.reduce((now, name) => projectNode(now, name, STOPPED_NODE), survey)

/**
 * Projects that these nodes have failed with every role that they have. `brokers` may also name brokers whose node kdr
 * does not know.
 */
const projectNodesFailed = (
  survey: Survey,
  names: readonly string[],
  brokers = listBrokersOn(survey, names),
): Survey => {
  const stopped = projectNodesStopped(survey, names)
  return projectRegistryFailed(projectBrokersFailed(projectVotersFailed(stopped, names), brokers), names)
}

const projectAllFailed = (survey: Survey, names: readonly string[]): ProjectedDisaster | null =>
  names.length === 0
    ? null
    : { survey: projectNodesFailed(survey, names), description: `as if ${names.join(', ')} had failed` }

/** Projects that all nodes of the quorum have failed. Returns null if the survey shows none. */
export const projectQuorumLost = (survey: Survey): ProjectedDisaster | null =>
  projectAllFailed(survey, listQuorumNodeNames(survey))

/** Projects that all Schema Registry instances have failed. Returns null if there are none. */
export const projectRegistryLost = (survey: Survey): ProjectedDisaster | null => {
  const names = listNodeNames(survey, 'schema-registry')
  const disaster = projectAllFailed(survey, names)
  // A broker on a stopped node would count as down.
  const brokerNodes = listNodeNames(survey, 'broker')
  const ownNodes = names.filter((name) => !brokerNodes.includes(name))
  return disaster && { ...disaster, withOneRole: projectRegistryFailed(projectNodesStopped(survey, ownNodes), names) }
}

/** Projects that the brokers which `select` chooses have failed with their nodes. Returns null if it chooses none. */
export const projectBrokersLost = (
  survey: Survey,
  select: (ids: readonly number[]) => readonly number[],
): ProjectedDisaster | null => {
  const ids = select(listBrokersToFail(survey))
  if (ids.length === 0) return null
  const names = ids.flatMap((id) => findBrokerNode(survey, id)?.name ?? [])
  const otherRoles = NODE_ROLES.flatMap((role) => {
    const shared = listNodeNames(survey, role).filter((name) => names.includes(name))
    return role === 'broker' || shared.length === 0 ? [] : `, and also the ${role} on ${shared.join(' and ')}`
  })
  return {
    survey: projectNodesFailed(survey, names, ids),
    withOneRole: ids.reduce(projectBrokerDown, projectNodesStopped(survey, names)),
    description: `as if broker ${ids.join(' and ')} had failed${otherRoles.join('')}`,
  }
}

/** Projects that a reassignment has left its throttle on the first topic with followers, and that one of them lags. */
export const projectThrottleLeft = (survey: Survey): ProjectedDisaster | null => {
  if (!survey.partitions.known) return null

  if (!hasFacts(survey, 'partitions')) return null
  const row = listAllPartitions(survey).find(({ leader, isr }) => leader >= 0 && isr.length > 1)
  const broker = row?.isr.find((id) => id !== row.leader)
  const withoutLag = { ...survey, transactions: asProjected([]), lagging: asProjected([]) }
  if (row === undefined || broker === undefined) return { survey: withoutLag, description: 'as it is now' }

  const partition = formatPartition(row)
  const rate = 20_000
  const dropFromIsr = (each: PartitionRow) =>
    formatPartition(each) === partition ? { ...each, isr: each.isr.filter((id) => id !== broker) } : each

  return {
    survey: {
      ...projectPart(withoutLag, 'partitions', (table) => table.map(dropFromIsr)),
      lagging: asProjected([{ partition, broker, behind: 1, end: 0, throttledTo: rate }]),
      throttles: asProjected([
        // The second key of each pair throttles the follower, and the first the leader.
        { type: 'topic', name: row.topic, values: { [THROTTLE_KEYS.topic[1]]: '*' } },
        { type: 'broker', name: String(broker), values: { [THROTTLE_KEYS.broker[1]]: String(rate) } },
      ]),
    },
    description: `as if a throttle held back ${partition} on broker ${broker}`,
  }
}

/** Projects that a topic has been deleted. Without a name, the survey keeps all its topics. */
export const projectTopicsDeleted = (survey: Survey, names: readonly string[] = ['a topic']): ProjectedDisaster => ({
  survey: projectTopics(
    projectPart(survey, 'partitions', (table) =>
      PartitionTable.of(
        table.topics.filter(({ name }) => !names.includes(name)),
        [...table.rows()].filter(({ topic }) => !names.includes(topic)),
      ),
    ),
    names.map((name) => ({ name, partitions: 0, replicationFactor: 0 })),
    () => null,
  ),
  description: `as if ${names.join(', ')} had been deleted`,
})

export const projectGroupDeleted = (survey: Survey, name = 'a group'): ProjectedDisaster => ({
  survey: projectAccessAndGroups(survey, (access) => ({
    ...access,
    groups: mapKnown(access.groups, (all) => new Map([...all].filter(([group]) => group !== name))),
  })),
  description: `as if ${name} had lost its offsets`,
})

/**
 * Projects that all nodes are lost with every disk. The disks are marked as gone, because kdr refuses a rebuild while a
 * disk may still have data.
 */
export const projectEverythingLost = (survey: Survey): ProjectedDisaster | null => {
  if (!survey.members.known) return null
  const nodes = survey.members.value
  const withoutQuorum = projectQuorumLost(listBrokersToFail(survey).reduce(projectBrokerDown, survey))
  if (nodes.length === 0 || withoutQuorum === null) return null

  const withoutDisks = nodes.reduce(
    (now, node) => projectNode(now, node.name, { ...STOPPED_NODE, volumes: projectVolumes(node, 'gone') }),
    withoutQuorum.survey,
  )
  const changes = nodes.map(({ name }) => ({ what: `node ${name}`, change: 'create' as const, diff: [] }))

  return {
    survey: {
      ...projectPart(withoutDisks, 'deployment', (plan) => ({ ...plan, changes })),
      // With the real topics, the plan would take the backup for restored, and stop no application.
      contents: unknown('no broker answers', PROJECTED_SOURCE),
    },
    description: 'as if every node were lost with its disk',
  }
}

// The rest of this file projects a rebuilt cluster: every node runs, and there are no topics.

/** The broker ids to assume if nothing is left that shows how many brokers there will be. */
const DEFAULT_BROKER_IDS = [1, 2, 3]

const buildRebuiltBroker = (id: number, node: string | null): SurveyedBroker => ({
  id,
  member: node === null ? unknown('not built yet', PROJECTED_SOURCE) : asProjected(node),
  registered: asProjected(true),
  reachable: asProjected(true),
  incarnation: unknown('not built yet', PROJECTED_SOURCE),
  rack: null,
  endpoint: null,
  logDirs: unknown('not built yet', PROJECTED_SOURCE),
})

/** Lists one broker for each node, numbered from 1 where the id is not known. Without nodes, it lists `ids`. */
const listRebuiltBrokers = (
  nodes: readonly ClusterNode[],
  ids: readonly number[] = DEFAULT_BROKER_IDS,
): readonly SurveyedBroker[] =>
  nodes.length === 0
    ? ids.map((id) => buildRebuiltBroker(id, null))
    : nodes.map(({ id, name }, index) => buildRebuiltBroker(valueOrSafeChoice(id, index + 1), name))

/** Projects a newly built cluster, in which every node runs and there are no topics, groups or ACLs. */
export const projectRebuiltCluster = (now: Survey): Survey => {
  const quorumNodes = valueOrSafeChoice(now.members, []).filter(
    ({ roles }) => roles.includes('zookeeper') || roles.includes('controller'),
  )
  const brokerNodes = listSeenNodes(now.members, 'broker')
  const withQuorum = quorumNodes.reduce((survey, { name }) => projectQuorumNodeUp(survey, name), now)
  const withBrokers = brokerNodes.reduce((survey, { name }) => projectNode(survey, name, RUNNING_NODE), withQuorum)
  const brokers = listRebuiltBrokers(brokerNodes, valueOrSafeChoice(now.deployment, null)?.brokerIds)
  const defaults = unknown('no broker answers yet', PROJECTED_SOURCE)
  const emptySet = asProjected(new Set<string>())

  return {
    ...projectPart(withBrokers, 'deployment', ({ stoppedServices: _, ...plan }) => ({ ...plan, changes: [] })),
    clusterId: asProjected(PROJECTED_SOURCE),
    brokers: asProjected(brokers),
    partitions: asProjected(PartitionTable.of([], [])),
    contents: asProjected({ brokers: brokers.length, topics: new Map(), complete: asProjected(true), defaults }),
    clients: asProjected({ groups: [], written: [], unwatched: [] }),
    rights: asProjected({
      acls: emptySet,
      quotas: emptySet,
      users: emptySet,
      settings: emptySet,
      groups: asProjected(new Map()),
    }),
  }
}
