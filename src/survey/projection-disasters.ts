// Projects a disaster, or the rebuild after one, onto the survey of a real cluster: for the rehearsal on a printed page
// and for dry runs. kdr changes nothing on the cluster itself.
import { type Known, known, unknown, valueOr } from '../model/known.ts'
import type { NodeRole } from '../model/node.ts'
import { PartitionTable } from '../model/partitions.ts'
import type { ZooKeeperView } from '../model/quorum.ts'
import { findBrokerNode, type Survey, type SurveyedBroker } from '../model/survey.ts'
import { PROJECTED_SOURCE, projectBrokerDown, projectNode, projectQuorumNodeUp } from './projection.ts'

export interface ProjectedDisaster {
  readonly survey: Survey
  /** For example `as if broker 2 had failed`. */
  readonly words: string
}
const unknownWithoutQuorum = <T>(): Known<T> => unknown('the quorum is lost', PROJECTED_SOURCE)

const projectNodesStopped = (survey: Survey, names: readonly string[]): Survey =>
  names.reduce(
    (now, name) =>
      projectNode(now, name, {
        state: known('stopped', PROJECTED_SOURCE),
        uid: known(null, PROJECTED_SOURCE),
        startedAt: known(null, PROJECTED_SOURCE),
        waiting: known(null, PROJECTED_SOURCE),
      }),
    survey,
  )

const projectBrokersDown = (survey: Survey, ids: readonly number[]): Survey =>
  ids.reduce((now, id) => {
    const node = findBrokerNode(now, id)
    return node === undefined ? projectBrokerDown(now, id) : projectNodesStopped(projectBrokerDown(now, id), [node.name])
  }, survey)

const listNodeNames = (survey: Survey, role: NodeRole): readonly string[] =>
  survey.members.known ? survey.members.value.filter(({ roles }) => roles.includes(role)).map(({ name }) => name) : []

const projectEnsembleLost = (view: ZooKeeperView): ZooKeeperView => ({
  ...view,
  servers: view.servers.map((server) => ({ ...server, mode: known('not-serving', PROJECTED_SOURCE), syncedFollowers: known(null, PROJECTED_SOURCE) })),
  quorum: known(false, PROJECTED_SOURCE),
  brokerIds: unknownWithoutQuorum(),
  controller: unknownWithoutQuorum(),
})

export const projectQuorumLost = (survey: Survey): ProjectedDisaster | null => {
  if (!survey.coordination.known) return null
  const view = survey.coordination.value
  const names = listNodeNames(survey, view.kind === 'zookeeper' ? 'zookeeper' : 'controller')
  if (names.length === 0) return null
  const lost =
    view.kind === 'zookeeper'
      ? projectEnsembleLost(view)
      : { ...view, quorum: known(false, PROJECTED_SOURCE), leaderId: unknownWithoutQuorum<number | null>(), voters: unknownWithoutQuorum<never>() }
  const brokers: Survey['brokers'] = survey.brokers.known
    ? known(
        survey.brokers.value.map((broker) => ({ ...broker, registered: unknownWithoutQuorum<boolean>() })),
        PROJECTED_SOURCE,
      )
    : survey.brokers
  return {
    survey: { ...projectNodesStopped(survey, names), brokers, coordination: known(lost, PROJECTED_SOURCE) },
    words: `as if ${names.join(', ')} had failed`,
  }
}

/** `select` chooses some of the existing brokers. */
export const projectBrokersLost = (survey: Survey, select: (ids: readonly number[]) => readonly number[]): ProjectedDisaster | null => {
  const ids = select(survey.brokers.known ? survey.brokers.value.map(({ id }) => id) : [])
  return ids.length === 0 ? null : { survey: projectBrokersDown(survey, ids), words: `as if broker ${ids.join(' and ')} had failed` }
}

export const projectRegistryLost = (survey: Survey): ProjectedDisaster | null => {
  const names = listNodeNames(survey, 'schema-registry')
  return names.length === 0 ? null : { survey: projectNodesStopped(survey, names), words: `as if ${names.join(', ')} had failed` }
}

/** All nodes with every disk. A disk that is not marked as lost could still have its data. */
export const projectEverythingLost = (survey: Survey): ProjectedDisaster | null => {
  const nodes = valueOr(survey.members, [])
  const ids = survey.brokers.known ? survey.brokers.value.map(({ id }) => id) : []
  const quorum = projectQuorumLost(projectBrokersDown(survey, ids))
  if (nodes.length === 0 || quorum === null) return null
  const lost = nodes.reduce(
    (now, { name, volumes }) => projectNode(now, name, { volumes: volumes.map((volume) => ({ ...volume, state: known('gone', PROJECTED_SOURCE) })) }),
    projectNodesStopped(
      quorum.survey,
      nodes.map(({ name }) => name),
    ),
  )
  return { survey: lost, words: 'as if every node were lost with its disk' }
}

// The survey of a rebuilt cluster: every node runs, and there are no topics.

/** The broker ids if nothing is left that shows how many there will be. */
const DEFAULT_BROKER_IDS = [1, 2, 3]

const buildRebuiltBroker = (id: number, node: string | null): SurveyedBroker => ({
  id,
  member: node === null ? unknown('not built yet', PROJECTED_SOURCE) : known(node, PROJECTED_SOURCE),
  registered: known(true, PROJECTED_SOURCE),
  reachable: known(true, PROJECTED_SOURCE),
  incarnation: unknown('not built yet', PROJECTED_SOURCE),
  rack: null,
  endpoint: null,
  logDirs: unknown('not built yet', PROJECTED_SOURCE),
})

const listRebuiltBrokers = ({ members }: Survey): readonly SurveyedBroker[] => {
  const nodes = members.known ? members.value.filter(({ roles }) => roles.includes('broker')) : []
  return nodes.length === 0
    ? DEFAULT_BROKER_IDS.map((id) => buildRebuiltBroker(id, null))
    : nodes.map(({ id, name }, at) => buildRebuiltBroker(id.known ? id.value : at + 1, name))
}

export const projectRebuiltCluster = (now: Survey): Survey => {
  const nodes = valueOr(now.members, [])
  const running = { state: known('running' as const, PROJECTED_SOURCE), uid: known(PROJECTED_SOURCE, PROJECTED_SOURCE), waiting: known(null, PROJECTED_SOURCE) }
  const quorum = nodes.filter(({ roles }) => roles.includes('zookeeper') || roles.includes('controller'))
  const voting = quorum.reduce((survey, { name }) => projectQuorumNodeUp(survey, name), now)
  const started = nodes.filter(({ roles }) => roles.includes('broker')).reduce((survey, { name }) => projectNode(survey, name, running), voting)
  const brokers = listRebuiltBrokers(now)
  return {
    ...started,
    clusterId: known(PROJECTED_SOURCE, PROJECTED_SOURCE),
    brokers: known(brokers, PROJECTED_SOURCE),
    partitions: known(PartitionTable.of([], []), PROJECTED_SOURCE),
    contents: known(
      { brokers: brokers.length, topics: new Map(), complete: known(true, PROJECTED_SOURCE), defaults: unknown('no broker answers yet', PROJECTED_SOURCE) },
      PROJECTED_SOURCE,
    ),
    rights: known(
      {
        acls: known(new Set(), PROJECTED_SOURCE),
        quotas: known(new Set(), PROJECTED_SOURCE),
        users: known(new Set(), PROJECTED_SOURCE),
        settings: known(new Set(), PROJECTED_SOURCE),
        groups: known(new Map(), PROJECTED_SOURCE),
      },
      PROJECTED_SOURCE,
    ),
    deployment: now.deployment.known ? known({ ...now.deployment.value, changes: [] }, PROJECTED_SOURCE) : now.deployment,
  }
}
