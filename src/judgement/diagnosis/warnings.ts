// The warnings of a diagnosis, which tell the operator what not to do in an incident. Most have a condition, `holds`,
// and are shown only if it is true of the cluster. A warning that does not apply, such as one about brokers that no
// longer run, would make the operator doubt the others. `test/simulated/warning-facts.ts` checks each one.

import { hasFacts, listAllPartitions, listNodesWithRole, type SurveyWith } from '../../model/facts.ts'
import { isKnownTrue, valueForDisplay } from '../../model/known.ts'
import { type ClusterNode, isNodeDown } from '../../model/node.ts'
import type { PartitionRow, PartitionTable } from '../../model/partitions.ts'
import { countMajority } from '../../model/quorum.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { getQuorumRole } from '../quorum/status.ts'
import {
  findDependencyProblem,
  findProvenDependencyProblem,
  getRegistryView,
  listMemoryOnlySchemas,
} from '../schema-registry.ts'
import { type DiagnosisFacts, type DiagnosisWarning, doesBrokerAnswer, isKafkaUnusable, mayHaveData } from './rules.ts'

const isUp = ({ status }: DiagnosisFacts, id: number): boolean => status.get(id)?.status === 'up'

const mayBrokersHaveData = ({ survey }: DiagnosisFacts): boolean =>
  !hasFacts(survey, 'members') || listNodesWithRole(survey, 'broker').some(mayHaveData)

const mayHavePartitions = ({ volumes }: ClusterNode): boolean =>
  volumes.length === 0 || volumes.some(({ state, partitionFolders }) => !state.known || partitionFolders !== undefined)

/** Whether no broker answers, and a disk may have records. This is used if kdr could not read the partitions. */
const mayHaveOfflineRecords = (survey: Survey): boolean =>
  !doesBrokerAnswer(survey) &&
  (!hasFacts(survey, 'members') || listNodesWithRole(survey, 'broker').some(mayHavePartitions))

/**
 * Lists the partitions without a serving in-sync replica. The ISR decides, since Metadata may still name a dead leader.
 */
const listOfflinePartitions = (facts: DiagnosisFacts, table: PartitionTable): readonly PartitionRow[] => {
  const mayServe = (id: number): boolean => isUp(facts, id) || facts.status.get(id)?.status === 'unknown'
  return [...table.rows()].filter(({ isr }) => !isr.some(mayServe))
}

/**
 * Whether a replica is neither in the ISR nor in the ELR. With KRaft, the ISR of an offline partition is empty, and its
 * last replicas are the eligible leader replicas (ELR).
 */
const hasStaleReplica = ({ replicas, isr, elr }: PartitionRow): boolean =>
  replicas.length > 1 && replicas.some((id) => !isr.includes(id) && elr?.includes(id) !== true)

export const KEEP_OTHER_BROKERS: DiagnosisWarning = {
  text: 'do not restart any other broker until this one is repaired',
  holds: (facts, brokers) => facts.ids.some((id) => !brokers.includes(id) && isUp(facts, id)),
}

export const KEEP_IN_SYNC_BROKERS: DiagnosisWarning = {
  text: 'do not stop or restart brokers that serve: they have the in-sync replicas that are left',
  holds: (facts) =>
    !hasFacts(facts.survey, 'partitions')
      ? facts.ids.some((id) => isUp(facts, id))
      : listAllPartitions(facts.survey).some(({ isr, replicas }) => {
          const servingInSync = isr.filter((id) => isUp(facts, id)).length
          return servingInSync > 0 && servingInSync < replicas.length
        }),
}

export const KEEP_FAILED_DISKS: DiagnosisWarning = {
  text: 'do not delete or empty the disk of a failed broker: it may have the only copy of some records',
  holds: (facts, brokers) => {
    const { survey } = facts
    const mayHaveDisks = brokers.filter((id) => {
      const node = findBrokerNode(survey, id)
      return node === undefined || mayHaveData(node)
    })
    if (!survey.partitions.known) return mayHaveOfflineRecords(survey)
    return listOfflinePartitions(facts, survey.partitions.value).some(({ replicas }) =>
      replicas.some((id) => mayHaveDisks.includes(id)),
    )
  },
}

export const NO_UNCLEAN_ELECTION: DiagnosisWarning = {
  text: 'do not switch on unclean leader election: a replica that lacks records could become leader',
  holds: (facts) =>
    facts.survey.partitions.known
      ? listOfflinePartitions(facts, facts.survey.partitions.value).some(hasStaleReplica)
      : mayHaveOfflineRecords(facts.survey) && facts.ids.length + facts.uninspectedNodes.length > 1,
}

export const NO_TRIMMED_LEADER: DiagnosisWarning = {
  text: 'do not elect preferred leaders before the repair: every replica would then delete the old records',
}

export const NO_PREFERRED_ELECTION: DiagnosisWarning = {
  text: 'do not elect preferred leaders before the repair: this broker would lead partitions',
  holds: ({ survey }, brokers) =>
    !hasFacts(survey, 'partitions') ||
    listAllPartitions(survey).some(({ replicas }) => brokers.includes(replicas[0] ?? -1)),
}

export const NO_USELESS_RESTART: DiagnosisWarning = { text: 'do not restart brokers: a restart does not repair this' }

export const KEEP_COORDINATOR_TOPICS: DiagnosisWarning = {
  text: 'do not delete __consumer_offsets or __transaction_state: all offsets or transactions would be lost',
}

export const KEEP_LOADING_COORDINATOR: DiagnosisWarning = {
  text: 'do not restart a broker that loads, or move its leadership: the load would begin again',
}

export const KEEP_SEGMENTS: DiagnosisWarning = {
  text: 'do not delete segments by hand: Kafka treats missing segments as damage, and records may be lost',
}

export const KEEP_FULL_BROKER_RUNNING: DiagnosisWarning = {
  text: 'do not restart a broker whose disk is full before it has room: it could not start again',
}

export const KEEP_FILES_OF_RUNNING_BROKERS: DiagnosisWarning = {
  text: 'do not delete files of a broker that runs: it then takes the whole log directory offline',
}

// Warnings about the quorum.

const listQuorumNodes = (survey: SurveyWith<'members' | 'coordination'>): readonly ClusterNode[] =>
  listNodesWithRole(survey, getQuorumRole(survey.coordination.value))

export const KEEP_BROKERS_RUNNING: DiagnosisWarning = {
  text: 'do not stop or restart brokers that still answer: they cannot start again without their quorum',
  holds: ({ survey }) => doesBrokerAnswer(survey),
}

export const NO_EMPTY_QUORUM: DiagnosisWarning = {
  text: 'do not start the empty nodes of the quorum: they would elect each other, without the metadata',
  holds: (facts) => {
    if (!hasFacts(facts.survey, 'members', 'coordination')) return true
    const nodes = listQuorumNodes(facts.survey)
    const empty = nodes.filter((node) => !mayHaveData(node))
    const isAnythingLeft = empty.length < nodes.length || mayBrokersHaveData(facts)
    return empty.length >= countMajority(nodes.length) && empty.some(isNodeDown) && isAnythingLeft
  },
}

export const KEEP_QUORUM_DISKS: DiagnosisWarning = {
  text: 'do not delete or empty a disk of the quorum: it may have the last copy of the metadata',
  holds: ({ survey }) => !hasFacts(survey, 'members', 'coordination') || listQuorumNodes(survey).some(mayHaveData),
}

export const DISTRUST_METADATA: DiagnosisWarning = {
  text: 'do not trust the leaders and ISRs that brokers report: they may be out of date',
  holds: ({ survey }) => doesBrokerAnswer(survey),
}

export const RESTORE_METADATA_FIRST: DiagnosisWarning = {
  text: 'do not edit meta.properties or start brokers: restore the metadata first',
  holds: mayBrokersHaveData,
}

export const NO_BROKER_START: DiagnosisWarning = {
  text: 'do not restart or start any broker: it would join the empty quorum, and give up its partitions',
  holds: mayBrokersHaveData,
}

export const NO_AUTOMATIC_RESTART: DiagnosisWarning = {
  text: 'do not let the platform or an operator restart brokers either: pause automatic restarts first',
  holds: mayBrokersHaveData,
}

export const NO_STOP_WITHOUT_CONTROLLER: DiagnosisWarning = {
  text: 'do not stop or restart brokers: no partition gets a new leader until a controller acts',
  holds: ({ survey }) => doesBrokerAnswer(survey),
}

export const KEEP_OTHER_VOTERS: DiagnosisWarning = {
  text: 'do not stop or restart another node of the quorum: it needs a majority, and one is missing already',
}

// Warnings after a complete loss.

export const KEEP_BACKUPS: DiagnosisWarning = {
  text: 'do not prune or delete backups: no broker has the records any more',
}

export const KEEP_VOLUMES: DiagnosisWarning = {
  text: 'do not delete these volumes, and do not apply the Kafka resource by hand: it would get a new cluster id',
}

export const KEEP_POOL_VOLUMES: DiagnosisWarning = {
  text: 'do not delete these volumes, and do not apply the node pool by hand: its nodes could get other ids',
}

export const KEEP_UNUSED_VOLUMES: DiagnosisWarning = {
  text: 'do not delete a volume or apply the deployment by hand: its nodes could start on empty disks',
}

export const NO_NEW_TOPICS: DiagnosisWarning = {
  text: 'do not create topics again before the backup is chosen and checked',
}

export const NO_RECREATED_TOPICS: DiagnosisWarning = {
  text: 'do not create the topics again: they would get new ids, and the brokers could delete the old records',
}

// Warnings about services that use Kafka.

export const KEEP_REGISTRY_RUNNING: DiagnosisWarning = {
  text: 'do not restart a registry that still answers: it serves schemas from its memory, and may not load them again',
  holds: ({ survey }) =>
    getRegistryView(survey)?.instances.some(({ reads }) => isKnownTrue(reads)) === true &&
    (findProvenDependencyProblem(survey) !== null || listMemoryOnlySchemas(getRegistryView(survey)).length > 0),
}

export const KEEP_SCHEMAS_TOPIC: DiagnosisWarning = {
  text: 'do not delete or recreate the topic of the registry: it stores the schemas',
  holds: (facts) => {
    const view = getRegistryView(facts.survey)
    const rows = view === null ? undefined : valueForDisplay(facts.survey.partitions, null)?.rowsOf(view.topic)
    const isServed = [...(rows ?? [])].some(({ leader }) => isUp(facts, leader))
    return isServed && view?.standalone !== true && findDependencyProblem(facts.survey) === null
  },
}

export const KEEP_CONNECT_WORKERS: DiagnosisWarning = {
  text: 'do not restart Connect workers that answer: every restart moves their tasks',
  holds: ({ survey }) => valueForDisplay(survey.connect, null)?.some(({ connectors }) => connectors.known) === true,
}

export const NO_APPLICATION_RESTART: DiagnosisWarning = {
  text: 'do not restart applications before Kafka works again',
  holds: ({ survey }) => isKafkaUnusable(survey),
}
