// Predicts the survey after a step has worked, for `expect`: a dry run continues with it. Every value written here has
// the source "projected", so that it is never mistaken for an observed one.
import type { AccessAndGroups, OffsetExtent, TopicContents } from '../model/contents.ts'
import { type Known, known, unknown, valueOr } from '../model/known.ts'
import { type ClusterNode, parsePodOrdinal } from '../model/node.ts'
import { formatPartition, type PartitionRow, PartitionTable } from '../model/partitions.ts'
import type { KraftView, ZooKeeperView } from '../model/quorum.ts'
import type { KafkaApplication } from '../model/rebuild.ts'
import type { RegistryView } from '../model/schema-registry.ts'
import type { Survey, SurveyedBroker } from '../model/survey.ts'

export const PROJECTED_SOURCE = 'projected'

/** Unknown values stay unknown. */
const projectKnown = <T>(observed: Known<T>, change: (value: T) => T): Known<T> => (observed.known ? known(change(observed.value), PROJECTED_SOURCE) : observed)

/** Marks every known value of a change as projected. */
const markProjected = <T extends object>(change: Partial<T>): Partial<T> => {
  const isKnown = (value: unknown): value is Known<unknown> => typeof value === 'object' && value !== null && 'known' in value && 'by' in value
  return Object.fromEntries(Object.entries(change).map(([key, value]) => [key, isKnown(value) ? { ...value, by: PROJECTED_SOURCE } : value])) as Partial<T>
}

export const projectNode = (survey: Survey, name: string, change: Partial<ClusterNode>): Survey => ({
  ...survey,
  members: projectKnown(survey.members, (nodes) => nodes.map((node) => (node.name === name ? { ...node, ...markProjected(change) } : node))),
})

export const projectBroker = (survey: Survey, id: number, change: Partial<SurveyedBroker>): Survey => ({
  ...survey,
  brokers: projectKnown(survey.brokers, (brokers) => brokers.map((broker) => (broker.id === id ? { ...broker, ...markProjected(change) } : broker))),
})

const projectIntactDisk = (node: ClusterNode, id: number): ClusterNode => ({
  ...node,
  id: known(id, PROJECTED_SOURCE),
  volumes: node.volumes.map((volume) => ({ ...volume, state: known('intact', PROJECTED_SOURCE) })),
})

/** The disks have the expected data. If the broker of a disk is not known, kdr can only guess: in the order of both lists. */
export const projectDisksInspected = (survey: Survey, names: readonly string[]): Survey => {
  const all = valueOr(survey.brokers, [])
  const owners = new Map(all.flatMap(({ id, member: node }) => (node.known ? [[node.value, id] as const] : [])))
  const left = all.filter(({ member: node }) => !node.known).map(({ id }) => id)
  const ids = new Map(names.map((name) => [name, owners.get(name) ?? left.shift() ?? parsePodOrdinal(name) + 1]))
  const byId = new Map([...ids].map(([name, id]) => [id, name]))
  const added = [...byId.keys()].filter((id) => !all.some((broker) => broker.id === id)).map(buildAbsentBroker)
  return {
    ...survey,
    members: projectKnown(survey.members, (nodes) =>
      nodes.map((node) => {
        const id = ids.get(node.name)
        return id === undefined ? node : projectIntactDisk(node, id)
      }),
    ),
    brokers: projectKnown(survey.brokers, (brokers) =>
      [...brokers, ...added].map((broker) => ({ ...broker, member: byId.has(broker.id) ? known(byId.get(broker.id) ?? '', PROJECTED_SOURCE) : broker.member })),
    ),
  }
}

const buildAbsentBroker = (id: number): SurveyedBroker => ({
  id,
  member: unknown('not matched', PROJECTED_SOURCE),
  registered: unknown('no broker answers to show it', PROJECTED_SOURCE),
  reachable: known(false, PROJECTED_SOURCE),
  incarnation: unknown('the broker may not be registered', PROJECTED_SOURCE),
  rack: null,
  endpoint: null,
  logDirs: unknown('not asked', PROJECTED_SOURCE),
})

/** The StatefulSet creates its pods in any order, or in order again. */
export const projectPodOrdering = (survey: Survey, name: string, ordered: boolean): Survey => ({
  ...survey,
  members: projectKnown(survey.members, (nodes) =>
    nodes.map((node) => {
      const { workload, waiting } = node
      if (!workload.known || workload.value?.name !== name) return node
      const freed = !ordered && waiting.known && waiting.value?.reason === 'NotCreated'
      return {
        ...node,
        workload: known({ ...workload.value, ordered }, PROJECTED_SOURCE),
        ...(freed ? { state: known('pending' as const, PROJECTED_SOURCE), waiting: known(null, PROJECTED_SOURCE) } : {}),
      }
    }),
  ),
})

export const projectApplication = (survey: Survey, name: string, change: Partial<KafkaApplication>): Survey => ({
  ...survey,
  applications: projectKnown(survey.applications, (all) => all.map((each) => (each.name === name ? { ...each, ...change } : each))),
})

export const projectRegistry = (survey: Survey, change: (view: RegistryView) => RegistryView): Survey => ({
  ...survey,
  registry: projectKnown(survey.registry, (view) => (view === null ? null : change(view))),
})

const projectEnsemble = (view: ZooKeeperView, running: ReadonlySet<string>): ZooKeeperView => {
  const hasQuorum = running.size > view.servers.length / 2
  const up = view.servers.filter(({ member: node }) => running.has(node))
  const leader = up.find(({ mode }) => mode.known && mode.value === 'leader') ?? up[0]
  const modeOf = (node: string) => (!hasQuorum || !running.has(node) ? 'not-serving' : node === leader?.member ? 'leader' : 'follower')
  return {
    ...view,
    servers: view.servers.map((server) => ({
      ...server,
      mode: known(modeOf(server.member), PROJECTED_SOURCE),
      syncedFollowers: known(hasQuorum && server.member === leader?.member ? up.length - 1 : null, PROJECTED_SOURCE),
    })),
    quorum: known(hasQuorum, PROJECTED_SOURCE),
  }
}

const projectVoters = (view: KraftView, ids: readonly number[], total: number): KraftView => {
  const hasQuorum = ids.length > total / 2
  const voters = ids.map((id) => ({ id, logEndOffset: 0n, lastFetchAgo: 0, lastCaughtUpAgo: 0 }))
  return {
    ...view,
    quorum: known(hasQuorum, PROJECTED_SOURCE),
    leaderId: known(hasQuorum ? (ids[0] ?? null) : null, PROJECTED_SOURCE),
    voters: hasQuorum ? known(voters, PROJECTED_SOURCE) : view.voters,
  }
}

/** The node runs and has copied the data of the others. If that completes a majority, there is a quorum. */
export const projectQuorumNodeUp = (survey: Survey, name: string): Survey => {
  const asRunning = (node: ClusterNode): Partial<ClusterNode> => ({
    state: known('running', PROJECTED_SOURCE),
    uid: known('projected', PROJECTED_SOURCE),
    waiting: known(null, PROJECTED_SOURCE),
    volumes: node.volumes.map((volume) => ({ ...volume, state: known('intact', PROJECTED_SOURCE) })),
  })
  const before = survey.members.known ? survey.members.value.find((node) => node.name === name) : undefined
  const now = before === undefined ? survey : projectNode(survey, name, asRunning(before))
  const nodes = valueOr(now.members, [])
  const running = nodes.filter(({ state }) => state.known && state.value === 'running')
  return {
    ...now,
    coordination: projectKnown(now.coordination, (view) => {
      if (view.kind === 'zookeeper') return projectEnsemble(view, new Set(running.map((node) => node.name)))
      const all = nodes.filter(({ roles }) => roles.includes('controller'))
      const ids = running.flatMap(({ roles, id }) => (roles.includes('controller') && id.known ? [id.value] : []))
      return projectVoters(view, ids, all.length)
    }),
  }
}

/** Whether a part of this survey is projected, as in a dry run. */
export const isProjected = ({ brokers, coordination, partitions }: Survey): boolean =>
  [brokers, coordination, partitions].some(({ by }) => by === PROJECTED_SOURCE)

const EMPTY_EXTENT: OffsetExtent = { start: 0n, end: 0n }

/** These topics after `change`. A missing topic is passed to it empty; null deletes the topic. */
export const projectTopics = (
  survey: Survey,
  topics: readonly { readonly name: string; readonly partitions: number; readonly replicationFactor: number }[],
  change: (topic: TopicContents, name: string) => TopicContents | null,
): Survey => ({
  ...survey,
  contents: projectKnown(survey.contents, (contents) => {
    const all = new Map(contents.topics)
    for (const { name, partitions, replicationFactor } of topics) {
      const fresh: TopicContents = {
        partitions: Array.from({ length: partitions }, () => known(EMPTY_EXTENT, PROJECTED_SOURCE)),
        replicationFactor,
        overrides: known(new Map(), PROJECTED_SOURCE),
      }
      const after = change(all.get(name) ?? fresh, name)
      if (after === null) all.delete(name)
      else all.set(name, after)
    }
    return { ...contents, topics: all }
  }),
})

export const projectAccessAndGroups = (survey: Survey, change: (rights: AccessAndGroups) => AccessAndGroups): Survey => ({
  ...survey,
  rights: projectKnown(survey.rights, change),
})

// Predicts the partitions after a step has worked, as the controller would change them: leaders, ISRs and replicas.

const projectRows = (survey: Survey, change: (row: PartitionRow) => PartitionRow): Survey => ({
  ...survey,
  partitions: projectKnown(survey.partitions, (table) => table.map(change)),
})

/** A partition without a leader gets one from its last known ISR: the first returned replica in assignment order. */
const rejoinIsr = (row: PartitionRow, id: number): PartitionRow => {
  if (!row.replicas.includes(id)) return row
  const lastKnownIsr = [...row.isr, ...(row.elr ?? []), ...(row.lastKnownElr ?? [])]
  const canLead = row.leader < 0 && lastKnownIsr.includes(id)
  if (row.leader < 0 && !canLead) return row
  return {
    ...row,
    leader: canLead ? id : row.leader,
    leaderEpoch: canLead ? row.leaderEpoch + 1 : row.leaderEpoch,
    isr: row.isr.includes(id) ? row.isr : [...row.isr, id],
    elr: row.elr === null ? null : row.elr.filter((replica) => replica !== id),
  }
}

/** The broker is registered, reachable and in the ISR of all its partitions, and leads those without a leader that it may lead. */
export const projectBrokerBack = (survey: Survey, id: number): Survey =>
  projectRows(projectBroker(survey, id, { registered: known(true, PROJECTED_SOURCE), reachable: known(true, PROJECTED_SOURCE) }), (row) => rejoinIsr(row, id))

/** The controller elects the broker at once for partitions without a leader that have it in their last known ISR. */
export const projectBrokerLeading = (id: number, survey: Survey): Survey => projectRows(survey, (row) => (row.leader < 0 ? rejoinIsr(row, id) : row))

const leaveIsr = (row: PartitionRow, id: number): PartitionRow => {
  if (!row.replicas.includes(id)) return row
  const isr = row.isr.filter((replica) => replica !== id)
  const leader = row.leader === id ? (row.replicas.find((replica) => isr.includes(replica)) ?? -1) : row.leader
  const epoch = leader === row.leader ? row.leaderEpoch : row.leaderEpoch + 1
  // The controller keeps the last member of the ISR and elects no leader (PartitionStateMachine, offline leader election).
  return { ...row, isr: isr.length === 0 ? row.isr : isr, leader, leaderEpoch: epoch }
}

/** The broker is not registered, not reachable, and in no ISR except those where it is the last member. */
export const projectBrokerDown = (survey: Survey, id: number): Survey =>
  projectRows(projectBroker(survey, id, { registered: known(false, PROJECTED_SOURCE), reachable: known(false, PROJECTED_SOURCE) }), (row) => leaveIsr(row, id))

/** The preferred leader leads if it is in the ISR. */
export const projectPreferredLeaders = (survey: Survey, partitions: readonly { readonly topic: string; readonly partition: number }[]): Survey => {
  const selected = new Set(partitions.map(formatPartition))
  return projectRows(survey, (row) => {
    const [preferred] = row.replicas
    const moves = selected.has(formatPartition(row)) && preferred !== undefined && preferred !== row.leader && row.isr.includes(preferred)
    return moves ? { ...row, leader: preferred, leaderEpoch: row.leaderEpoch + 1 } : row
  })
}

/** Partitions with a newly elected leader, which leads alone until others have caught up. */
export const projectElectedLeaders = (
  survey: Survey,
  elected: readonly { readonly topic: string; readonly partition: number; readonly leader: number }[],
): Survey => {
  const leaders = new Map(elected.map((each) => [formatPartition(each), each.leader]))
  return projectRows(survey, (row) => {
    const leader = leaders.get(formatPartition(row))
    return leader === undefined ? row : { ...row, leader, leaderEpoch: row.leaderEpoch + 1, isr: [leader], elr: [], lastKnownElr: [] }
  })
}

/** The same replicas in another order. The first one is preferred. */
export const projectReplicaOrders = (
  survey: Survey,
  orders: readonly { readonly topic: string; readonly partition: number; readonly replicas: readonly number[] }[],
): Survey => {
  const selected = new Map(orders.map((each) => [formatPartition(each), each.replicas]))
  return projectRows(survey, (row) => ({ ...row, replicas: selected.get(formatPartition(row)) ?? row.replicas }))
}

/** The newly assigned replicas, all in sync. */
export const projectReassigned = (
  survey: Survey,
  moves: readonly { readonly topic: string; readonly partition: number; readonly after: readonly number[] }[],
): Survey => {
  const to = new Map(moves.map((move) => [formatPartition(move), move.after]))
  return projectRows(survey, (row) => {
    const replicas = to.get(formatPartition(row))
    if (replicas === undefined) return row
    return { ...row, replicas, isr: replicas, leader: replicas.includes(row.leader) ? row.leader : (replicas[0] ?? -1) }
  })
}

/** These reassignments are cancelled: the replicas that they added are gone again. */
export const projectCancelledMoves = (survey: Survey, cancelled: readonly { readonly topic: string; readonly partition: number }[]): Survey => {
  const names = new Set(cancelled.map(formatPartition))
  const running = valueOr(survey.reassigning, [])
  const added = new Map(running.flatMap((each) => (names.has(formatPartition(each)) ? [[formatPartition(each), each.adding]] : [])))
  const now = projectRows(survey, (row) => {
    const adding = added.get(formatPartition(row)) ?? []
    return adding.length === 0 ? row : { ...adding.reduce(leaveIsr, row), replicas: row.replicas.filter((id) => !adding.includes(id)) }
  })
  return { ...now, reassigning: projectKnown(now.reassigning, (all) => all.filter((each) => !names.has(formatPartition(each)))) }
}

/** Unclean election is off for every topic. */
export const projectUncleanOff = (survey: Survey): Survey => ({
  ...survey,
  partitions: projectKnown(survey.partitions, (table) =>
    PartitionTable.of(
      table.topics.map((topic) => ({ ...topic, uncleanElection: known(false, PROJECTED_SOURCE) })),
      [...table.rows()],
    ),
  ),
})

/** Unknown values count as off, because a step switches unclean election off before any other broker starts. */
export const projectUnknownUncleanOff = (survey: Survey): Survey => ({
  ...survey,
  partitions: projectKnown(survey.partitions, (table) =>
    PartitionTable.of(
      table.topics.map((topic) => (topic.uncleanElection.known ? topic : { ...topic, uncleanElection: known(false, PROJECTED_SOURCE) })),
      [...table.rows()],
    ),
  ),
})
