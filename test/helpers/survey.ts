// Surveys for tests: healthy clusters of three kinds, and changes that break them. Everything is plain data,
// so a test says exactly what is known and what is not.
import { isKnownTrue, type Known, known, unknown, unknownBecause } from '../../src/model/known.ts'
import type { ClusterNode, LogSignal, NodeRole, NodeVolume } from '../../src/model/node.ts'
import {
  type OngoingReassignment,
  type PartitionRow,
  PartitionTable,
  type TopicInfo,
} from '../../src/model/partitions.ts'
import type { KraftView, ZooKeeperServer, ZooKeeperView } from '../../src/model/quorum.ts'
import { findBrokerNode, type LogDir, type Survey, type SurveyedBroker } from '../../src/model/survey.ts'

export const TEST_SOURCE = 'test'
export const SURVEY_TIME = 1_768_440_000_000
const HOUR_MS = 3_600_000
const CLUSTER_ID = 'tc9Wt3pXQ2-simulated'

export const asKnown = <T>(value: T): Known<T> => known(value, TEST_SOURCE)
export const UNKNOWN_VALUE: Known<never> = unknown('the port timed out', TEST_SOURCE)

export const makeVolume = (name: string, change: Partial<NodeVolume> = {}): NodeVolume => ({
  name: `${name}-data`,
  path: `/var/lib/kafka/${name}`,
  state: asKnown('intact'),
  usableBytes: asKnown(60e9),
  totalBytes: asKnown(100e9),
  clusterId: asKnown(CLUSTER_ID),
  backing: null,
  ...change,
})

export const makeNode = (
  name: string,
  roles: readonly NodeRole[],
  id: number,
  change: Partial<ClusterNode> = {},
): ClusterNode => ({
  name,
  roles,
  id: asKnown(id),
  uid: asKnown(`${name}-uid`),
  state: asKnown('running'),
  startedAt: asKnown(SURVEY_TIME - HOUR_MS),
  restarts: asKnown(0),
  lastExit: asKnown(null),
  waiting: asKnown(null),
  restartPolicy: 'never',
  machine: asKnown('laptop'),
  addresses: [`127.0.0.1:${19_000 + id}`],
  volumes: [makeVolume(name)],
  owner: asKnown(null),
  nodeTrouble: asKnown(null),
  disruption: asKnown(null),
  workload: asKnown(null),
  signals: asKnown([]),
  ...change,
})

const LOG_DIR: LogDir = { path: '/var/lib/kafka', error: null, usableBytes: 60e9, totalBytes: 100e9 }

const makeBroker = (id: number, change: Partial<SurveyedBroker> = {}): SurveyedBroker => ({
  id,
  member: asKnown(`kafka${id}`),
  registered: asKnown(true),
  reachable: asKnown(true),
  incarnation: asKnown(BigInt(4_294_967_296 + id)),
  rack: null,
  endpoint: `127.0.0.1:${19_000 + id}`,
  advertised: asKnown(true),
  logDirs: asKnown([LOG_DIR]),
  ...change,
})

export const makeTopic = (name: string, change: Partial<TopicInfo> = {}): TopicInfo => ({
  name,
  id: `id-of-${name}`,
  internal: name.startsWith('__'),
  minIsr: asKnown(2),
  uncleanElection: asKnown(false),
  cleanupPolicy: asKnown('delete'),
  ...change,
})

export const makeRow = (
  name: string,
  partition: number,
  replicas: readonly number[],
  change: Partial<PartitionRow> = {},
): PartitionRow => ({
  topic: name,
  partition,
  leader: replicas[0] ?? -1,
  leaderEpoch: 0,
  replicas,
  isr: replicas,
  elr: [],
  lastKnownElr: [],
  ...change,
})

/** Partitions that are being reassigned from broker 9 to broker 8. */
export const makeReassignments = (...names: readonly string[]): Known<readonly OngoingReassignment[]> =>
  asKnown(
    names.map((name) => ({
      topic: name.slice(0, name.lastIndexOf('-')),
      partition: Number(name.slice(name.lastIndexOf('-') + 1)),
      replicas: [8, 9],
      adding: [8],
      removing: [9],
    })),
  )

/** `partitions` of a topic, replicas round robin over `brokers`. */
export const makeRoundRobinRows = (
  name: string,
  partitions: number,
  brokers: number,
  factor = 3,
): readonly PartitionRow[] =>
  Array.from({ length: partitions }, (_, p) =>
    makeRow(
      name,
      p,
      Array.from({ length: Math.min(factor, brokers) }, (_unused, r) => ((p + r) % brokers) + 1),
    ),
  )

export const makeTable = (topics: readonly TopicInfo[], rows: readonly PartitionRow[]): Known<PartitionTable> =>
  asKnown(PartitionTable.of(topics, rows))

const makeZooKeeperView = (): ZooKeeperView => ({
  kind: 'zookeeper',
  servers: [1, 2, 3].map(
    (id): ZooKeeperServer => ({
      member: `zk${id}`,
      id: asKnown(id),
      mode: asKnown(id === 3 ? 'leader' : 'follower'),
      syncedFollowers: asKnown(id === 3 ? 2 : null),
    }),
  ),
  quorum: asKnown(true),
  clusterId: asKnown(CLUSTER_ID),
  brokerIds: asKnown([1, 2, 3]),
  controller: asKnown(1),
  migrating: asKnown(false),
})

const makeQuorumView = (voters: readonly number[], brokers: readonly number[]): KraftView => ({
  kind: 'kraft',
  quorum: asKnown(true),
  leaderId: asKnown(voters[0] ?? null),
  voters: asKnown(voters.map((id) => ({ id, logEndOffset: 1000n, lastFetchAgo: 100, lastCaughtUpAgo: 100 }))),
  observers: brokers
    .filter((id) => !voters.includes(id))
    .map((id) => ({ id, logEndOffset: 1000n, lastFetchAgo: 100, lastCaughtUpAgo: 100 })),
  expectedVoters: asKnown(voters),
})

export type ClusterKind = 'zookeeper' | 'kraft' | 'combined'

const listIds = (count: number): readonly number[] => Array.from({ length: count }, (_, at) => at + 1)

const makeNodes = (kind: ClusterKind, brokers: number): readonly ClusterNode[] => [
  ...(kind === 'zookeeper' ? listIds(3).map((id) => makeNode(`zk${id}`, ['zookeeper'], 10 + id)) : []),
  ...(kind === 'kraft' ? listIds(3).map((id) => makeNode(`ctl${id}`, ['controller'], 100 + id)) : []),
  ...listIds(brokers).map((id) =>
    makeNode(`kafka${id}`, kind === 'combined' ? ['broker', 'controller'] : ['broker'], id),
  ),
]

/** Everything up for an hour; topic `orders` (6 partitions, RF 3, min ISR 2) and `__consumer_offsets`. */
export const makeHealthySurvey = (kind: ClusterKind = 'zookeeper', brokers = 3): Survey => ({
  takenAt: SURVEY_TIME,
  target: { platform: 'process', cluster: 'lab', identity: 'lab:/tmp/lab' },
  clusterId: asKnown(CLUSTER_ID),
  members: asKnown(makeNodes(kind, brokers)),
  brokers: asKnown(listIds(brokers).map((id) => makeBroker(id))),
  coordination: asKnown(
    kind === 'zookeeper'
      ? makeZooKeeperView()
      : makeQuorumView(kind === 'combined' ? listIds(brokers) : [101, 102, 103], listIds(brokers)),
  ),
  partitions: makeTable(
    [makeTopic('orders'), makeTopic('__consumer_offsets')],
    [...makeRoundRobinRows('orders', 6, brokers), ...makeRoundRobinRows('__consumer_offsets', 3, brokers)],
  ),
  reassigning: asKnown([]),
  groups: asKnown([]),
  progress: UNKNOWN_VALUE,
  connect: asKnown([]),
  logs: UNKNOWN_VALUE,
  lagging: asKnown([]),
  throttles: UNKNOWN_VALUE,
  transactions: unknownBecause('not-asked', 'not asked', TEST_SOURCE),
  contents: UNKNOWN_VALUE,
  rights: UNKNOWN_VALUE,
  clients: UNKNOWN_VALUE,
  applications: unknownBecause('not-asked', 'not asked', TEST_SOURCE),
  volumes: unknownBecause('not-asked', 'not asked', TEST_SOURCE),
  deployment: unknownBecause('not-asked', 'not asked', TEST_SOURCE),
  registry: asKnown(null),
  schemas: unknown('no schema was tried', TEST_SOURCE),
  canary: asKnown({
    at: SURVEY_TIME,
    sent: 30,
    received: 30,
    p99: 40,
    ledBy: listIds(brokers),
    lost: 0,
    problem: null,
  }),
})

export const changeNode = (survey: Survey, name: string, change: Partial<ClusterNode>): Survey => ({
  ...survey,
  members: survey.members.known
    ? asKnown(survey.members.value.map((one) => (one.name === name ? { ...one, ...change } : one)))
    : survey.members,
})

/** As in a real survey, a broker that does not answer has no `advertised` field. */
const applyBrokerChange = (one: SurveyedBroker, change: Partial<SurveyedBroker>): SurveyedBroker => {
  const { advertised: _, ...silent } = one
  return { ...(change.reachable === undefined || isKnownTrue(change.reachable) ? one : silent), ...change }
}

export const changeBroker = (survey: Survey, id: number, change: Partial<SurveyedBroker>): Survey => ({
  ...survey,
  brokers: survey.brokers.known
    ? asKnown(survey.brokers.value.map((one) => (one.id === id ? applyBrokerChange(one, change) : one)))
    : survey.brokers,
})

export const changeRows = (survey: Survey, change: (one: PartitionRow) => PartitionRow): Survey => ({
  ...survey,
  partitions: survey.partitions.known ? asKnown(survey.partitions.value.map(change)) : survey.partitions,
})

export const changeZooKeeper = (survey: Survey, change: Partial<ZooKeeperView>): Survey => {
  if (!survey.coordination.known || survey.coordination.value.kind !== 'zookeeper')
    throw new Error('not a ZooKeeper cluster')
  return { ...survey, coordination: asKnown({ ...survey.coordination.value, ...change }) }
}

export const changeQuorum = (survey: Survey, change: Partial<KraftView>): Survey => {
  if (!survey.coordination.known || survey.coordination.value.kind !== 'kraft') throw new Error('not a KRaft cluster')
  return { ...survey, coordination: asKnown({ ...survey.coordination.value, ...change }) }
}

export const changeVolume = (survey: Survey, name: string, change: Partial<NodeVolume>): Survey =>
  changeNode(survey, name, { volumes: [makeVolume(name, change)] })

/** Right after SIGKILL: the platform shows the broker as stopped, but it is still registered and in the ISRs. */
export const withKilledBroker = (survey: Survey, id: number): Survey =>
  changeBroker(
    changeNode(survey, findBrokerNode(survey, id)?.name ?? '', {
      state: asKnown('stopped'),
      uid: asKnown(null),
      startedAt: asKnown(null),
      lastExit: asKnown({ code: null, signal: 'SIGKILL', oomKilled: false }),
    }),
    id,
    { reachable: asKnown(false) },
  )

/**
 * The broker's registration has expired, and the controller has moved leaders and shrunk ISRs. The last replica of an
 * ISR stays in it.
 */
export const withExpiredBroker = (survey: Survey, id: number): Survey =>
  changeRows(changeBroker(survey, id, { registered: asKnown(false), incarnation: UNKNOWN_VALUE }), (one) => {
    const isr = one.isr.filter((replica) => replica !== id)
    const leader = one.leader === id ? (isr[0] ?? -1) : one.leader
    return { ...one, isr: isr.length === 0 ? one.isr : isr, leader }
  })

export const withDeadBroker = (survey: Survey, id: number): Survey =>
  withExpiredBroker(withKilledBroker(survey, id), id)

/** After SIGSTOP: the platform shows the broker as paused. It is still registered, and does not answer. */
export const withPausedBroker = (survey: Survey, id: number): Survey =>
  changeBroker(changeNode(survey, `kafka${id}`, { state: asKnown('paused') }), id, {
    reachable: unknown('silent', TEST_SOURCE),
  })

export const makeLogSignals = (...kinds: readonly LogSignal['kind'][]): Known<readonly LogSignal[]> =>
  asKnown(kinds.map((kind) => ({ kind, line: `a line that says ${kind}` })))

/**
 * One copy of the survey for each Known in it, with that value unknown. Judgement must not give good news for any of
 * them.
 */
export const listUnknownVariants = (survey: Survey): readonly { readonly path: string; readonly survey: Survey }[] => {
  const found: { path: string; survey: Survey }[] = []
  const isKnown = (value: unknown): value is Known<unknown> =>
    typeof value === 'object' && value !== null && 'known' in value && 'by' in value
  const walk = (value: unknown, path: string, rebuild: (replacement: unknown) => unknown): void => {
    if (isKnown(value)) {
      if (!value.known) return
      found.push({ path, survey: rebuild(UNKNOWN_VALUE) as Survey })
      walk(value.value, path, (replacement) => rebuild({ ...value, value: replacement }))
    } else if (value instanceof PartitionTable) {
      value.topics.forEach((info, at) => {
        const topics = (change: Partial<TopicInfo>) =>
          value.topics.map((one, index) => (index === at ? { ...one, ...change } : one))
        found.push({
          path: `${path}.${info.name}.minIsr`,
          survey: rebuild(PartitionTable.of(topics({ minIsr: UNKNOWN_VALUE }), [...value.rows()])) as Survey,
        })
      })
      found.push({
        path: `${path}.elr`,
        survey: rebuild(value.map((one) => ({ ...one, elr: null, lastKnownElr: null }))) as Survey,
      })
    } else if (Array.isArray(value)) {
      value.forEach((item, at) => {
        walk(item, `${path}[${at}]`, (replacement) =>
          rebuild(value.map((other, index) => (index === at ? replacement : other))),
        )
      })
    } else if (typeof value === 'object' && value !== null) {
      for (const [key, item] of Object.entries(value))
        walk(item, path === '' ? key : `${path}.${key}`, (replacement) => rebuild({ ...value, [key]: replacement }))
    }
  }
  walk(survey, '', (replacement) => replacement)
  return found
}
