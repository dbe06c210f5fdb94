// Lets a decision say in its type which facts of a survey it needs. Its caller must first prove with `hasFacts` that
// they were read, and so has to give its own answer for the case that they were not.

import { adviseOnUnknown, type Message } from './advice.ts'
import { isKnownAs, type Known, listKnownValues, mayStillCome, valueOrSafeChoice } from './known.ts'
import { type ClusterNode, isScaleDownLeftover, type NodeRole } from './node.ts'
import type { PartitionRow } from './partitions.ts'
import type { Survey } from './survey.ts'

/** A fact is a field of a survey that is either read or unknown. */
export type Fact = { [Field in keyof Survey]-?: Survey[Field] extends Known<unknown> ? Field : never }[keyof Survey]

/** A survey in which these facts were read. */
export type SurveyWith<Needed extends Fact> = Survey & { readonly [Field in Needed]: { readonly known: true } }

export const hasFacts = <Needed extends Fact>(survey: Survey, ...needed: Needed[]): survey is SurveyWith<Needed> =>
  needed.every((fact) => survey[fact].known)

const FACT_NAMES: Readonly<Record<Fact, string>> = {
  clusterId: 'the cluster id',
  members: 'the nodes',
  brokers: 'the brokers',
  coordination: 'the quorum',
  partitions: 'the partitions',
  reassigning: 'the reassignments',
  groups: 'the consumer groups',
  progress: 'the offsets of the consumer groups',
  connect: 'the Connect workers',
  logs: 'the log end offsets',
  lagging: 'the lag of the replicas',
  throttles: 'the replication throttles',
  transactions: 'the open transactions',
  registry: 'the Schema Registry',
  schemas: 'the result of the schema test',
  contents: 'the topics',
  rights: 'the ACLs, quotas and groups',
  clients: 'the running clients',
  applications: 'the applications',
  volumes: 'the unused volumes',
  deployment: 'the deployment',
  canary: 'the result of the test records',
}

/** The answer of a decision that lacks a fact. A task's `resolve` can return it as it is. */
export interface UnreadFact {
  readonly unknown: string
  readonly hint?: Message
  readonly isFinal?: boolean
}

/** Names the first of these facts that was not read, and the reason. Call it after `hasFacts` has answered no. */
export const explainUnread = (survey: Survey, ...needed: Fact[]): UnreadFact => {
  for (const fact of needed) {
    const observed = survey[fact]
    if (observed.known) continue
    return {
      unknown: `kdr could not read ${FACT_NAMES[fact]}: ${observed.why}`,
      hint: adviseOnUnknown(observed),
      // A topic that was just created is in ZooKeeper before it is in Metadata.
      isFinal: !mayStillCome(observed) && observed.code !== 'hidden-topics',
    }
  }
  throw new Error(`no fact is unread among ${needed.join(', ')}`)
}

export const listAllPartitions = ({ partitions }: SurveyWith<'partitions'>): readonly PartitionRow[] => [
  ...partitions.value.rows(),
]

/**
 * Returns the id of a topic, or null if the survey has none. A login that may describe only some topics never gets the
 * partition table, so the contents stand in for it.
 */
export const findTopicId = ({ partitions, contents }: Survey, name: string): string | null => {
  if (partitions.known) return partitions.value.topic(name)?.id ?? null
  return contents.known ? (contents.value.topics.get(name)?.id ?? null) : null
}

/** Lists the topics for which `findTopicId` has an answer. */
export const listVisibleTopics = ({
  partitions,
  contents,
}: Survey): readonly { readonly name: string; readonly id: string | null }[] => {
  if (partitions.known) return partitions.value.topics
  return contents.known ? Array.from(contents.value.topics, ([name, { id = null }]) => ({ name, id })) : []
}

export const listAllBrokerIds = ({ brokers }: SurveyWith<'brokers'>): readonly number[] =>
  brokers.value.map(({ id }) => id)

export const listNodesWithRole = ({ members }: SurveyWith<'members'>, role: NodeRole): readonly ClusterNode[] =>
  members.value.filter(({ roles }) => roles.includes(role))

/** Broker nodes that no known broker belongs to, also those left from a scale-down. */
export const listNodesWithoutBroker = (survey: SurveyWith<'members'>): readonly ClusterNode[] => {
  const matched = new Set(listKnownValues(valueOrSafeChoice(survey.brokers, []).map(({ member }) => member)))
  return listNodesWithRole(survey, 'broker').filter(({ name }) => !matched.has(name))
}

const listUnmatched = (survey: SurveyWith<'members'>) =>
  listNodesWithoutBroker(survey).filter((node) => !isScaleDownLeftover(node))

/** Broker nodes whose broker id is not known. Each may run a broker that counts as missing. */
export const listUnmatchedBrokerNodes = (survey: SurveyWith<'members'>): readonly string[] =>
  listUnmatched(survey).map(({ name }) => name)

/** Unmatched broker nodes that are stopped, and whose disks and settings show no id. */
export const listIdlessStoppedNodes = (survey: SurveyWith<'members'>): readonly ClusterNode[] =>
  listUnmatched(survey).filter(({ id, state }) => !id.known && isKnownAs(state, 'stopped'))
