// Corrects the settings that a topic takes from the nodes' own configuration. The broker that describes a topic reports
// its own default, but another node may be the one that acts on it:
//
// - The controller decides on an unclean election. So every KRaft controller counts, or with ZooKeeper every broker.
// - A partition's leader enforces min.insync.replicas. So every broker counts, for the partitions that it has.
//
// kdr asks each running node how it sees one such topic, and also reads the node's configuration, which is all that a
// stopped node has. A value of the topic or a dynamic default is the same on all nodes, and needs no correction.
import { compact, unique } from '../collections.ts'
import { type Known, known, unknownBecause, valueOrSafeChoice } from '../model/known.ts'
import { type ClusterNode, isNodeDown } from '../model/node.ts'
import {
  isProbeTopic,
  MIN_ISR_KEY,
  type PartitionTable,
  type TopicInfo,
  UNCLEAN_ELECTION_KEY,
} from '../model/partitions.ts'
import type { KraftView } from '../model/quorum.ts'
import type { Survey } from '../model/survey.ts'
import type { MetadataView } from '../ports/kafka.ts'
import { seconds } from '../units.ts'
import { readKnown, type SurveyContext } from './requests.ts'
import { listSeenNodes } from './seen-nodes.ts'

/** A firewall may drop kdr's requests to the controllers, which must not cost a survey all its time. */
const CONTROLLER_ANSWER_TIMEOUT_MS = seconds(2)
/** A default hardly ever changes while its node runs, so a step that polls need not ask in every survey. */
const ANSWER_LIFETIME_MS = seconds(10)

interface DefaultSources extends Pick<Survey, 'members' | 'coordination'> {
  readonly metadata: Known<MetadataView>
}

/** A node that acts on a setting. */
interface ActingNode {
  readonly name: string
  readonly id: number | null
  /** Where kdr can ask it now. */
  readonly endpoint: string | undefined
  /** Omitted if the platform does not list it. */
  readonly node?: ClusterNode
}

/** One node's default. Each value is undefined if kdr could not read it. */
interface NodeDefault extends ActingNode {
  readonly running: string | undefined
  /** Null if its configuration leaves the setting out. */
  readonly configured: string | null | undefined
}

const listRegistered = ({ metadata }: DefaultSources) => (metadata.known ? metadata.value.brokers : [])

const findBrokerEndpoint = (sources: DefaultSources, id: number | null): string | undefined =>
  listRegistered(sources).find((broker) => broker.id === id)?.endpoint

const toActingNode = (sources: DefaultSources, node: ClusterNode): ActingNode => {
  const id = valueOrSafeChoice(node.id, null)
  const endpoint = node.roles.includes('broker') ? findBrokerEndpoint(sources, id) : node.addresses[0]
  return { name: node.name, id, endpoint: isNodeDown(node) ? undefined : endpoint, node }
}

/** Adds the nodes that only Kafka shows to those of the platform. */
const addUnlisted = (listed: readonly ActingNode[], shown: readonly ActingNode[]): readonly ActingNode[] =>
  listed.some(({ id }) => id === null)
    ? listed
    : [...listed, ...shown.filter(({ id }) => !listed.some((each) => each.id === id))]

const listActingBrokers = (sources: DefaultSources): readonly ActingNode[] =>
  addUnlisted(
    listSeenNodes(sources.members, 'broker').map((node) => toActingNode(sources, node)),
    listRegistered(sources).map(({ id, endpoint }) => ({ name: `broker ${id}`, id, endpoint })),
  )

const listControllers = (sources: DefaultSources, { voters }: KraftView): readonly ActingNode[] =>
  addUnlisted(
    listSeenNodes(sources.members, 'controller').map((node) => toActingNode(sources, node)),
    valueOrSafeChoice(voters, []).map(({ id, listeners: [listener] = [] }) => ({
      name: `controller ${id}`,
      id,
      endpoint: findBrokerEndpoint(sources, id) ?? (listener && `${listener.host}:${listener.port}`),
    })),
  )

/** Asks one node for its value of `key`, by a topic that sets none. */
const askNode = async (context: SurveyContext, { endpoint, node }: ActingNode, topic: string, key: string) => {
  if (endpoint === undefined) return undefined
  const { clock, nodeAnswers, ports } = context
  const question = `${key} ${endpoint} ${node && valueOrSafeChoice(node.uid, null)}`
  const earlier = nodeAnswers?.get(question)
  if (earlier !== undefined && clock.monotonic() - earlier.at < ANSWER_LIFETIME_MS) return earlier.value

  const timeout = Math.min(CONTROLLER_ANSWER_TIMEOUT_MS, context.timeLeft('last'))
  const answer = await readKnown(context, timeout, 'DescribeConfigs', (signal) =>
    ports.kafka.topicConfigsOnNode(endpoint, topic, [key], signal),
  )
  const value = valueOrSafeChoice(answer, null)?.get(key) ?? undefined
  nodeAnswers?.set(question, { at: clock.monotonic(), value })
  return value
}

const readNodeDefaults = (
  context: SurveyContext,
  nodes: readonly ActingNode[],
  heirs: readonly TopicInfo[],
  key: string,
): Promise<readonly NodeDefault[]> => {
  // kdr's own topics may be deleted at any moment.
  const sample = heirs.find(({ name }) => !isProbeTopic(name)) ?? heirs[0]
  if (sample === undefined) return Promise.resolve([])
  return Promise.all(
    nodes.map(async (each) => {
      const settings = each.node?.configured
      return {
        ...each,
        running: await askNode(context, each, sample.name, key),
        configured: settings?.known ? (settings.value[key]?.trim().toLowerCase() ?? null) : undefined,
      }
    }),
  )
}

const joinNames = (nodes: readonly ActingNode[]): string => nodes.map(({ name }) => name).join(', ')

/** Unclean election is on if any node has it on, now or after its next start. Null if there is no node to go by. */
const decideUncleanDefault = (nodes: readonly NodeDefault[]): Known<boolean> | null => {
  const enabled = nodes.filter(({ running, configured }) => running === 'true' || configured === 'true')
  if (enabled.length > 0) return known(true, `settings of ${joinNames(enabled)}`)
  const unread = nodes.filter(({ running, configured }) => running === undefined && configured === undefined)
  if (unread.length === 0) return nodes.length === 0 ? null : known(false, `settings of ${joinNames(nodes)}`)
  const why = `the topic does not set it, and kdr could not read the default of ${joinNames(unread)}`
  return unknownBecause('node-unread', why, 'DescribeConfigs, platform')
}

/** Returns each broker's min.insync.replicas if the brokers differ, and otherwise null. Unread brokers are left out. */
const findDifferingMinIsr = (brokers: readonly NodeDefault[]): Readonly<Record<number, number>> | null => {
  // If no configuration has the setting, an image may still set it where kdr cannot see it.
  const kafkaDefault = brokers.some(({ configured }) => typeof configured === 'string') ? '1' : undefined
  const values = brokers.flatMap(({ id, running, configured }) => {
    const value = Number(running ?? (configured === null ? kafkaDefault : configured))
    return id === null || !Number.isInteger(value) ? [] : [[id, value] as const]
  })
  return unique(values.map(([, value]) => value)).length > 1 ? Object.fromEntries(values) : null
}

/** Returns the table with the defaults of the nodes that act on them. A managed service shows no nodes to go by. */
export const applyNodeDefaults = async (
  context: SurveyContext,
  sources: DefaultSources,
  table: PartitionTable,
): Promise<PartitionTable> => {
  if (!sources.coordination.known) return table
  const coordination = sources.coordination.value
  const brokers = listActingBrokers(sources)
  const electing = coordination.kind === 'kraft' ? listControllers(sources, coordination) : brokers
  const listHeirs = (key: string) => table.topics.filter(({ leftToNodes }) => leftToNodes?.includes(key))
  const [unclean, minIsrByBroker] = await Promise.all([
    readNodeDefaults(context, electing, listHeirs(UNCLEAN_ELECTION_KEY), UNCLEAN_ELECTION_KEY).then(
      decideUncleanDefault,
    ),
    readNodeDefaults(context, brokers, listHeirs(MIN_ISR_KEY), MIN_ISR_KEY).then(findDifferingMinIsr),
  ])

  if (compact([unclean, minIsrByBroker]).length === 0) return table
  return table.mapTopics((topic) => ({
    ...topic,
    ...(unclean && topic.leftToNodes?.includes(UNCLEAN_ELECTION_KEY) && { uncleanElection: unclean }),
    ...(minIsrByBroker && topic.leftToNodes?.includes(MIN_ISR_KEY) && { minIsrByBroker }),
  }))
}
