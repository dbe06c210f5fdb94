// Predicts ("projects") the state of the cluster after a step of a recovery has worked. A dry run changes nothing, so
// each step predicts its own result with these functions, and the next step continues from there.
//
// Each function takes a survey, and returns a changed copy. Every value written here has the source "projected", so
// that it is never mistaken for an observed one.

import type { AccessAndGroups, OffsetExtent, TopicContents } from '../model/contents.ts'
import type { Fact } from '../model/facts.ts'
import { isKnownAs, type Known, known, unknown, valueOrSafeChoice } from '../model/known.ts'
import type { NodeOperator } from '../model/node.ts'
import { type ClusterNode, type NodeVolume, parsePodOrdinal } from '../model/node.ts'
import {
  findCrashedLastLeader,
  formatPartition,
  PartitionMap,
  type PartitionRow,
  type TopicInfo,
} from '../model/partitions.ts'
import { countMajority, type KraftView, type ZooKeeperView } from '../model/quorum.ts'
import type { KafkaApplication } from '../model/rebuild.ts'
import type { RegistryView } from '../model/schema-registry.ts'
import { findBrokerById, findNodeByName, type Survey, type SurveyedBroker } from '../model/survey.ts'
import type { TopicPartition } from '../ports/kafka.ts'
import { listSeenNodes } from './seen-nodes.ts'

export const PROJECTED_SOURCE = 'projected'

export const asProjected = <T>(value: T): Known<T> => known(value, PROJECTED_SOURCE)

type PartValue<Part extends Fact> = Extract<Survey[Part], { readonly known: true }>['value']

/** Returns the survey with one part changed. An unknown part stays unknown. */
export const projectPart = <Part extends Fact>(
  survey: Survey,
  part: Part,
  change: (value: PartValue<Part>) => PartValue<Part>,
): Survey => {
  const observed: Known<unknown> = survey[part]
  return { ...survey, [part]: observed.known ? asProjected(change(observed.value as PartValue<Part>)) : observed }
}

/** Marks every known value of a change as projected. */
const markProjected = <T extends object>(change: Partial<T>): Partial<T> => {
  const isKnown = (value: unknown): value is Known<unknown> =>
    typeof value === 'object' && value !== null && 'known' in value && 'by' in value
  return Object.fromEntries(
    Object.entries(change).map(([key, value]) => [key, isKnown(value) ? { ...value, by: PROJECTED_SOURCE } : value]),
  ) as Partial<T>
}

const projectEachNode = (survey: Survey, change: (node: ClusterNode) => ClusterNode): Survey =>
  projectPart(survey, 'members', (nodes) => nodes.map(change))

export const projectNode = (survey: Survey, name: string, change: Partial<ClusterNode>): Survey =>
  projectEachNode(survey, (node) => (node.name === name ? { ...node, ...markProjected(change) } : node))

/** Changes the state of the Kubernetes operator on the node `name`, or else on all nodes that have one. */
export const projectOperator = (survey: Survey, change: Partial<NodeOperator>, name?: string): Survey =>
  survey.members.known && survey.members.value.some(({ operator }) => operator !== undefined)
    ? projectEachNode(survey, (node) =>
        node.operator && (name ?? node.name) === node.name
          ? { ...node, operator: { ...node.operator, ...change } }
          : node,
      )
    : survey

export const projectBroker = (survey: Survey, id: number, change: Partial<SurveyedBroker>): Survey =>
  projectPart(survey, 'brokers', (brokers) =>
    brokers.map((broker) => (broker.id === id ? { ...broker, ...markProjected(change) } : broker)),
  )

/** What kdr has seen of the running process of a broker. The next process reads its files, and registers, anew. */
const WITHOUT_PROCESS_FACTS: Partial<SurveyedBroker> = {
  advertised: undefined,
  uninformed: undefined,
  cutOffFromController: undefined,
  failingAddress: undefined,
  hasUnboundListener: undefined,
  certificateExpiredAt: undefined,
  showsOldCertificate: undefined,
}

/** Projects that the node's process has ended, so that no later step judges the next process by this one. */
export const projectProcessEnded = (survey: Survey, name: string): Survey => {
  const { brokers } = survey
  if (!brokers.known) return survey
  const forget = (broker: SurveyedBroker) =>
    isKnownAs(broker.member, name) ? { ...broker, ...WITHOUT_PROCESS_FACTS } : broker
  // Nothing is predicted about the brokers yet, so they keep their source.
  return { ...survey, brokers: { ...brokers, value: brokers.value.map(forget) } }
}

export const RUNNING_NODE: Partial<ClusterNode> = {
  state: asProjected('running'),
  uid: asProjected(PROJECTED_SOURCE),
  waiting: asProjected(null),
  rollout: undefined,
  finishedRollout: undefined,
}

export const projectVolumes = ({ volumes }: ClusterNode, state: 'intact' | 'gone'): readonly NodeVolume[] =>
  volumes.map((volume) => ({ ...volume, state: asProjected(state) }))

/**
 * Projects that kdr has read the disks of these nodes, and found the expected data. Brokers without a known node are
 * paired with the nodes in the order of both lists, which is only a guess.
 */
export const projectDisksInspected = (survey: Survey, names: readonly string[]): Survey => {
  const surveyedBrokers = valueOrSafeChoice(survey.brokers, [])
  const idByNode = new Map(
    surveyedBrokers.flatMap(({ id, member: node }) => (node.known ? [[node.value, id] as const] : [])),
  )
  const unmatchedIds = surveyedBrokers.filter(({ member: node }) => !node.known).map(({ id }) => id)
  const brokerNames = names.filter((name) => findNodeByName(survey, name)?.roles.includes('broker') !== false)

  const guessId = (name: string) => {
    const ownId = findNodeByName(survey, name)?.id
    return idByNode.get(name) ?? (ownId?.known ? ownId.value : unmatchedIds.shift())
  }

  // The last guess is that the pod kafka-0 runs broker 1, and so on.
  const guessedIds = new Map(brokerNames.map((name) => [name, guessId(name) ?? parsePodOrdinal(name) + 1]))
  const nodeById = new Map([...guessedIds].map(([name, id]) => [id, asProjected(name)]))
  const added = [...nodeById.keys()]
    .filter((id) => !surveyedBrokers.some((broker) => broker.id === id))
    .map(buildAbsentBroker)
  const inspected = projectEachNode(survey, (node) => {
    const id = guessedIds.get(node.name)
    if (!names.includes(node.name)) return node
    return { ...node, ...(id !== undefined && { id: asProjected(id) }), volumes: projectVolumes(node, 'intact') }
  })
  return projectPart(inspected, 'brokers', (brokers) =>
    [...brokers, ...added].map((broker) => ({ ...broker, member: nodeById.get(broker.id) ?? broker.member })),
  )
}

const buildAbsentBroker = (id: number): SurveyedBroker => ({
  id,
  member: unknown('not matched', PROJECTED_SOURCE),
  registered: unknown('no broker answers to show it', PROJECTED_SOURCE),
  reachable: asProjected(false),
  incarnation: unknown('the broker may not be registered', PROJECTED_SOURCE),
  rack: null,
  endpoint: null,
  logDirs: unknown('not asked', PROJECTED_SOURCE),
})

/** Projects that the StatefulSet creates its pods in any order, or in order again. */
export const projectPodOrdering = (survey: Survey, name: string, ordered: boolean): Survey =>
  projectEachNode(survey, (node) => {
    const { workload, waiting } = node
    if (!workload.known || workload.value?.name !== name) return node
    const changed = { ...node, workload: asProjected({ ...workload.value, ordered }) }
    // A pod that only the order has kept from being created is created now.
    const isFreed = !ordered && waiting.known && waiting.value?.reason === 'NotCreated'
    return isFreed ? { ...changed, state: asProjected('pending'), waiting: asProjected(null) } : changed
  })

export const projectApplication = (survey: Survey, name: string, change: Partial<KafkaApplication>): Survey =>
  projectPart(survey, 'applications', (all) => all.map((each) => (each.name === name ? { ...each, ...change } : each)))

export const projectRegistry = (survey: Survey, change: (view: RegistryView) => RegistryView): Survey =>
  projectPart(survey, 'registry', (view) => (view === null ? null : change(view)))

/** Projects that just these ZooKeeper servers run. A leader among them stays, and otherwise the first one leads. */
const projectEnsemble = (view: ZooKeeperView, running: ReadonlySet<string>): ZooKeeperView => {
  const up = view.servers.filter(({ member: node }) => running.has(node))
  const hasQuorum = up.length >= countMajority(view.servers.length)
  const leader = up.find(({ mode }) => isKnownAs(mode, 'leader')) ?? up[0]

  const getMode = (node: string) => {
    if (!hasQuorum || !running.has(node)) return 'not-serving'
    return node === leader?.member ? 'leader' : 'follower'
  }

  return {
    ...view,
    servers: view.servers.map((server) => ({
      ...server,
      mode: asProjected(getMode(server.member)),
      syncedFollowers: asProjected(hasQuorum && server.member === leader?.member ? up.length - 1 : null),
    })),
    quorum: asProjected(hasQuorum),
  }
}

/** Projects that the controllers `ids` run, out of `total`. If they are a majority, the first one leads. */
const projectVoters = (view: KraftView, ids: readonly number[], total: number): KraftView => {
  const hasQuorum = ids.length > total / 2
  const voters = ids.map((id) => ({ id, logEndOffset: 0n, lastFetchAgo: 0, lastCaughtUpAgo: 0 }))
  const leaderId = asProjected(hasQuorum ? (ids[0] ?? null) : null)
  return { ...view, quorum: asProjected(hasQuorum), leaderId, voters: hasQuorum ? asProjected(voters) : view.voters }
}

/** Projects that this broker fetches from the quorum's leader again, if it is also a KRaft voter. */
export const projectVoterFetching = (survey: Survey, broker: number): Survey => {
  const view = valueOrSafeChoice(survey.coordination, null)
  const voters = view?.kind === 'kraft' ? valueOrSafeChoice(view.voters, []) : []
  if (view?.kind !== 'kraft' || !voters.some(({ id }) => id === broker)) return survey
  const fetching = voters.map((voter) => (voter.id === broker ? { ...voter, lastFetchAgo: 0 } : voter))
  return { ...survey, coordination: asProjected({ ...view, voters: asProjected(fetching) }) }
}

const MADE_UP_VOTER_ID = 1_000_000

/** Projects that a quorum node runs and has the others' data. If that completes a majority, there is a quorum. */
export const projectQuorumNodeUp = (survey: Survey, name: string): Survey => {
  const startedNode = findNodeByName(survey, name)
  // A controller without a pod shows no id, and would not count for the majority.
  const lacksId = startedNode?.roles.join() === 'controller' && !startedNode.id.known
  const madeUp = lacksId && {
    id: asProjected(MADE_UP_VOTER_ID + listSeenNodes(survey.members, 'controller').indexOf(startedNode)),
  }
  const withNode =
    startedNode === undefined
      ? survey
      : projectNode(survey, name, { ...RUNNING_NODE, ...madeUp, volumes: projectVolumes(startedNode, 'intact') })
  const running = valueOrSafeChoice(withNode.members, []).filter(({ state }) => isKnownAs(state, 'running'))
  return projectPart(withNode, 'coordination', (view) => {
    if (view.kind === 'zookeeper') return projectEnsemble(view, new Set(running.map((node) => node.name)))
    const ids = running.flatMap(({ roles, id }) => (roles.includes('controller') && id.known ? [id.value] : []))
    return projectVoters(view, ids, listSeenNodes(withNode.members, 'controller').length)
  })
}

/** Whether a part of this survey is projected, as in a dry run. */
export const isProjected = ({ brokers, coordination, partitions }: Survey): boolean =>
  [brokers, coordination, partitions].some(({ by }) => by === PROJECTED_SOURCE)

const EMPTY_EXTENT: OffsetExtent = { start: 0n, end: 0n }

/** Applies `change` to these topics. A missing topic is passed to it empty, and a result of null deletes the topic. */
export const projectTopics = (
  survey: Survey,
  topics: readonly { readonly name: string; readonly partitions: number; readonly replicationFactor: number }[],
  change: (topic: TopicContents, name: string) => TopicContents | null,
): Survey =>
  projectPart(survey, 'contents', (contents) => {
    const all = new Map(contents.topics)
    for (const { name, partitions, replicationFactor } of topics) {
      const emptyTopic: TopicContents = {
        partitions: Array.from({ length: partitions }, () => asProjected(EMPTY_EXTENT)),
        replicationFactor,
        overrides: asProjected(new Map()),
      }
      const changed = change(all.get(name) ?? emptyTopic, name)
      if (changed === null) all.delete(name)
      else all.set(name, changed)
    }
    return { ...contents, topics: all }
  })

export const projectAccessAndGroups = (survey: Survey, change: (access: AccessAndGroups) => AccessAndGroups): Survey =>
  projectPart(survey, 'rights', change)

// The rest of this file predicts leaders, ISRs and replicas, as the controller would change them.

const projectRows = (survey: Survey, change: (row: PartitionRow) => PartitionRow): Survey =>
  projectPart(survey, 'partitions', (table) => table.map(change))

/** Changes only the rows of these partitions. */
const projectSelectedRows = <T extends TopicPartition>(
  survey: Survey,
  selected: readonly T[],
  change: (row: PartitionRow, item: T) => PartitionRow,
): Survey => {
  const items = new PartitionMap(selected.map((item) => [item, item]))
  return projectRows(survey, (row) => {
    const item = items.get(row)
    return item === undefined ? row : change(row, item)
  })
}

/** Puts a broker back into the ISR. It also becomes leader if there is none and it is in the last known ISR. */
const projectIsrRejoin = (row: PartitionRow, id: number): PartitionRow => {
  if (!row.replicas.includes(id)) return row
  const lastKnownIsr = [...row.isr, ...(row.elr ?? [])]
  // Kafka turns to the last leader only if no other replica is eligible.
  const electable = lastKnownIsr.length > 0 ? lastKnownIsr : (row.lastKnownElr ?? [])
  const canLead = row.leader < 0 && electable.includes(id)
  if (row.leader < 0 && !canLead) return row
  return {
    ...row,
    leader: canLead ? id : row.leader,
    leaderEpoch: canLead ? row.leaderEpoch + 1 : row.leaderEpoch,
    isr: row.isr.includes(id) ? row.isr : [...row.isr, id],
    elr: row.elr === null ? null : row.elr.filter((replica) => replica !== id),
  }
}

/**
 * Projects that the broker is back: it is registered, reachable and in the ISR of its partitions, and leads those
 * without a leader that it may lead.
 */
export const projectBrokerBack = (survey: Survey, id: number): Survey =>
  projectRows(projectBroker(survey, id, { registered: asProjected(true), reachable: asProjected(true) }), (row) =>
    projectIsrRejoin(row, id),
  )

/** Projects that the broker leads the partitions without a leader that have it in their last known ISR. */
export const projectBrokerLeading = (id: number, survey: Survey): Survey =>
  projectRows(survey, (row) => (row.leader < 0 ? projectIsrRejoin(row, id) : row))

/**
 * Projects that the broker has left the eligible leader replicas (ELR) of these partitions. If it was the last one, a
 * registered last leader leads again.
 */
export const projectElrLeft = (survey: Survey, partitions: readonly TopicPartition[], id: number): Survey =>
  projectSelectedRows(survey, partitions, (row) => {
    const without = { ...row, elr: row.elr?.filter((each) => each !== id) ?? null }
    const lastLeader = findCrashedLastLeader(without)
    const registered = lastLeader === null ? undefined : findBrokerById(survey, lastLeader)?.registered
    return lastLeader !== null && registered && isKnownAs(registered, true)
      ? projectIsrRejoin(without, lastLeader)
      : without
  })

const leaveIsr = (row: PartitionRow, id: number): PartitionRow => {
  if (!row.replicas.includes(id)) return row
  const isr = row.isr.filter((replica) => replica !== id)
  const leader = row.leader === id ? (row.replicas.find((replica) => isr.includes(replica)) ?? -1) : row.leader
  const epoch = leader === row.leader ? row.leaderEpoch : row.leaderEpoch + 1
  // The controller keeps the last replica in the ISR and elects no leader (PartitionStateMachine, offline leader
  // election).
  return { ...row, isr: isr.length === 0 ? row.isr : isr, leader, leaderEpoch: epoch }
}

/**
 * Projects that the broker is not registered, not reachable, and in no ISR except those where it is the last replica.
 */
export const projectBrokerDown = (survey: Survey, id: number): Survey =>
  projectRows(projectBroker(survey, id, { registered: asProjected(false), reachable: asProjected(false) }), (row) =>
    leaveIsr(row, id),
  )

/** Projects a preferred leader election: the preferred leader leads if it is in the ISR. */
export const projectPreferredLeaders = (survey: Survey, partitions: readonly TopicPartition[]): Survey =>
  projectSelectedRows(survey, partitions, (row) => {
    const [preferred] = row.replicas
    const moves = preferred !== undefined && preferred !== row.leader && row.isr.includes(preferred)
    return moves ? { ...row, leader: preferred, leaderEpoch: row.leaderEpoch + 1 } : row
  })

/** Projects newly elected leaders. Each is alone in its ISR until the other replicas have caught up. */
export const projectElectedLeaders = (
  survey: Survey,
  elected: readonly (TopicPartition & { readonly leader: number })[],
): Survey =>
  projectSelectedRows(survey, elected, (row, { leader }) => ({
    ...row,
    leader,
    leaderEpoch: row.leaderEpoch + 1,
    isr: [leader],
    elr: [],
    lastKnownElr: [],
  }))

/** Projects the same replicas in another order. The first one is preferred. */
export const projectReplicaOrders = (
  survey: Survey,
  orders: readonly (TopicPartition & { readonly replicas: readonly number[] })[],
): Survey => projectSelectedRows(survey, orders, (row, { replicas }) => ({ ...row, replicas }))

/** Projects finished reassignments, with all new replicas in sync. */
export const projectReassigned = (
  survey: Survey,
  moves: readonly (TopicPartition & { readonly after: readonly number[] })[],
): Survey =>
  projectSelectedRows(survey, moves, (row, { after }) => ({
    ...row,
    replicas: after,
    isr: after,
    leader: after.includes(row.leader) ? row.leader : (after[0] ?? -1),
  }))

/** Projects that these running reassignments have ended. */
export const projectEndedMoves = (survey: Survey, moves: Parameters<typeof projectReassigned>[1]): Survey => {
  const names = new Set(moves.map(formatPartition))
  return projectPart(projectReassigned(survey, moves), 'reassigning', (all) =>
    all.filter((move) => !names.has(formatPartition(move))),
  )
}

/** Projects that these reassignments are cancelled: the replicas that they added are gone again. */
export const projectCancelledMoves = (survey: Survey, cancelled: readonly TopicPartition[]): Survey => {
  const names = new Set(cancelled.map(formatPartition))
  const isCancelled = (move: TopicPartition) => names.has(formatPartition(move))
  const withOldReplicas = projectSelectedRows(
    survey,
    valueOrSafeChoice(survey.reassigning, []).filter(isCancelled),
    (row, { adding }) =>
      adding.length === 0
        ? row
        : { ...adding.reduce(leaveIsr, row), replicas: row.replicas.filter((id) => !adding.includes(id)) },
  )
  return projectPart(withOldReplicas, 'reassigning', (all) => all.filter((move) => !isCancelled(move)))
}

const switchUncleanOff = (survey: Survey, isSelected: (topic: TopicInfo) => boolean): Survey =>
  projectPart(survey, 'partitions', (table) =>
    table.mapTopics((topic) => (isSelected(topic) ? { ...topic, uncleanElection: asProjected(false) } : topic)),
  )

/** Projects that unclean election is off for every topic. */
export const projectUncleanOff = (survey: Survey): Survey => switchUncleanOff(survey, () => true)

/**
 * Projects that unclean election is off for the topics whose setting is unknown. A recovery switches it off as soon as
 * the first broker is back, before any other starts. The default of a node that kdr cannot read stays unknown.
 */
export const projectUnknownUncleanOff = (survey: Survey): Survey =>
  switchUncleanOff(survey, ({ uncleanElection }) => !uncleanElection.known && uncleanElection.code !== 'node-unread')
