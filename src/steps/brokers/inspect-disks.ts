// Chooses the stopped brokers whose volume claims kdr reads before it starts one, to learn which broker each claim
// belongs to and whether it still has its data.
import type { Task } from '../../engine/task.ts'
import { isBrokerUp } from '../../judgement/brokers/status.ts'
import { noEmptyDiskLeaderGuard } from '../../judgement/guards/partitions.ts'
import { isWaitingFor } from '../../judgement/survey-views.ts'
import { hasFacts, listNodesWithRole, listUnmatchedBrokerNodes, type SurveyWith } from '../../model/facts.ts'
import { type ClusterNode, hasUninspectedDisks } from '../../model/node.ts'
import { findBrokerNode, findNodeByName, type Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { seconds } from '../../units.ts'
import { isAutoRestarting } from '../nodes.ts'
import { OUTAGE_ASPECTS } from '../outage/dead-brokers.ts'
import type { FailedBroker, FailedBrokerInputs } from '../outage/failed-broker.ts'
import { surveyUntil } from '../polling.ts'
import { buildDiskInspection } from '../replicas/disk-inspection.ts'
import { selectDisksToList } from '../replicas/replica-disks.ts'

/** Whether some broker is down, and its node or its disk is not known. */
const hasUninspectedDeadBroker = (now: Survey): boolean =>
  !hasFacts(now, 'members', 'brokers') ||
  now.brokers.value.length === 0 ||
  listUnmatchedBrokerNodes(now).length > 0 ||
  now.brokers.value.some(({ id, member }) => {
    if (isBrokerUp(now, id)) return false
    const node = member.known ? findNodeByName(now, member.value) : undefined
    return node === undefined || hasUninspectedDisks(node)
  })

/**
 * Returns the broker nodes whose disks to read. If a dead broker's disk is unknown, that is every unread disk, because
 * kdr needs all of them to tell which disk belongs to which broker.
 */
const listBrokersToInspect = (now: SurveyWith<'members'>): readonly ClusterNode[] =>
  hasUninspectedDeadBroker(now) ? listNodesWithRole(now, 'broker').filter(hasUninspectedDisks) : []

/**
 * Returns the failed broker's node if kdr must read its disk before the start: it may have the last replica of a
 * partition, or was scaled down, as it is for work on its files. Otherwise the list is empty.
 */
const selectFailedNode = (now: Survey, { broker }: FailedBroker): readonly ClusterNode[] => {
  const node = findBrokerNode(now, broker)
  if (node === undefined || !hasUninspectedDisks(node) || isAutoRestarting(node)) return []
  if (isWaitingFor(node, 'ScaledDown')) return [node]
  return noEmptyDiskLeaderGuard().check(now, { broker }).length > 0 || selectDisksToList(now, [broker]).includes(broker)
    ? [node]
    : []
}

/** Surveys until the diagnosis is known, so that one slow answer does not decide it. */
const surveyUntilDiagnosed = (world: ReadWorld): Promise<Survey> =>
  surveyUntil(world, (now) => world.diagnose(now).verdict !== 'unknown', {
    aspects: OUTAGE_ASPECTS,
    every: seconds(2),
    attempts: 6,
  })

/**
 * Builds the task that reads the disks of brokers without a pod. With `single`, it reads only that broker's disk, and
 * only if its start depends on it. A disk that cannot be read is dealt with later, by the safety checks of the start.
 */
export const inspectBrokerDisks = (single?: FailedBrokerInputs): Task =>
  buildDiskInspection({
    id: 'look-at-disks',
    title: 'Look at the disks of brokers that do not run',
    why:
      'No running pod shows these disks. ' +
      'kdr mounts each volume claim read-only, to see whose disk it is and that it has its data.',
    ...(single === undefined && { survey: surveyUntilDiagnosed, requires: 'one-disk' }),
    select: (now, world) => {
      if (single !== undefined) return selectFailedNode(now, single.from.value())
      // With any other verdict, this run starts no broker.
      const mayStartBrokers = ['multi-broker', 'single-broker', 'unknown'].includes(world.diagnose(now).verdict)
      return mayStartBrokers ? listBrokersToInspect(now) : []
    },
  })
