// Reads the Kubernetes volume claims of nodes that have no pod, to learn which broker each belongs to and whether it
// still has its data. kdr starts no broker on a disk that it has not read. For each node it starts a pod of its own
// that mounts the claims read-only. These pods mostly wait, so several run in parallel. Hundreds of claims still take a
// long time, so kdr reports its progress after each disk.
//
// A survey (`now`) is one reading of the cluster's state.
import { act, type Step } from '../../engine/step.ts'
import { errorMessage, hasCode } from '../../errors.ts'
import { isBrokerUp } from '../../judgement/brokers/status.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { noEmptyDiskLeaderGuard } from '../../judgement/guards/partitions.ts'
import { adviseOnUnknown } from '../../model/advice.ts'
import { type ClusterNode, filterNodesByRole, hasUninspectedDisks } from '../../model/node.ts'
import {
  findBrokerNode,
  findNodeByName,
  listSurveyedBrokerIds,
  listUnmatchedBrokerNodes,
  nameVerdict,
  type Survey,
} from '../../model/survey.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { projectDisksInspected } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'
import { isAutoRestarting } from '../nodes.ts'
import { selectDisksToList } from '../partitions/replica-disks.ts'
import { surveyUntil } from '../polling.ts'
import type { FailedBroker, FailedBrokerInputs } from './failed-broker.ts'
import { OUTAGE_ASPECTS } from './outage.ts'

/** The timeout of one inspection, so that a claim that hangs does not block the others forever. */
const INSPECTION_TIMEOUT_MS = minutes(15)
/** How many pods run at once. More would not be faster, as they share the API server and a Kubernetes node's disks. */
const PARALLEL_INSPECTIONS = 8

interface ClaimInspection {
  readonly name: string
  /** Whether to also list the replicas on the disks. */
  readonly replicas: boolean
}

/**
 * Mounts and reads the volume claims of these nodes. Calls `onFailure` for a claim that cannot be read. If that throws,
 * kdr cancels the running inspections and starts no more.
 */
export const inspectVolumeClaims = async (
  { reportProgress, clock, change }: Pick<WriteWorld, 'reportProgress' | 'clock' | 'change'>,
  nodes: readonly ClaimInspection[],
  signal: AbortSignal,
  onFailure: (name: string, error: unknown) => void,
): Promise<void> => {
  const cancel = new AbortController()
  let done = 0
  const inspectOne = async ({ name, replicas }: ClaimInspection): Promise<void> => {
    if (cancel.signal.aborted) return
    reportProgress({ detail: `looking at ${name}`, measure: { done, total: nodes.length, unit: 'disks' } })
    try {
      await change.platform.inspect(
        { name, uid: null },
        { replicas },
        clock.deadline(INSPECTION_TIMEOUT_MS, AbortSignal.any([signal, cancel.signal])),
      )
    } catch (error) {
      if (signal.aborted || cancel.signal.aborted) return
      // `member-changed` is no failure: the node has got its own pod again, and kdr reads the disk through that.
      if (!hasCode(error, 'member-changed')) reportFailure(name, error)
    }
    done += 1
  }

  const reportFailure = (name: string, error: unknown): void => {
    try {
      onFailure(name, error)
    } catch (reason) {
      cancel.abort(reason)
    }
  }

  // This waits until every pod is deleted again, also after an error.
  await mapConcurrently(nodes, PARALLEL_INSPECTIONS, inspectOne)
  signal.throwIfAborted()
  cancel.signal.throwIfAborted()
}

/**
 * Inspects the volume claims of these nodes. If listing the replicas on a disk fails, it inspects that disk again
 * without the listing, to learn at least which broker owns it. Each disk that cannot be read at all is added to
 * `failures` with its error.
 */
export const inspectClaimsWithFallback = async (
  world: Pick<WriteWorld, 'reportProgress' | 'clock' | 'change'>,
  nodes: readonly ClaimInspection[],
  signal: AbortSignal,
  failures = new Map<string, string>(),
): Promise<void> => {
  const withoutReplicas = nodes.filter(({ replicas }) => !replicas)
  const withReplicas = nodes.filter(({ replicas }) => replicas)
  await inspectVolumeClaims(world, withReplicas, signal, (name) => withoutReplicas.push({ name, replicas: false }))
  await inspectVolumeClaims(world, withoutReplicas, signal, (name, error) => failures.set(name, errorMessage(error)))
}

export const previewInspection = ({ members }: { readonly members: readonly string[] }) => ({
  sentence:
    `look at the disks of ${joinTruncated(members)}: ` +
    'for each, kdr starts a pod that mounts its volume claims read-only, then deletes it',
  changes: members.map((name) => `pod kdr-look-${name}, for a few seconds`),
})

interface InspectBrokerDisksTarget {
  readonly members: readonly string[]
  /** Whether kdr also lists the replicas on these disks. */
  readonly replicas: boolean
}

/** Whether some broker is down, and its node or its disk is not known. */
const hasUninspectedDeadBroker = (now: Survey): boolean =>
  !now.brokers.known ||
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
const listUninspectedBrokers = (now: Survey): readonly ClusterNode[] =>
  hasUninspectedDeadBroker(now) ? filterNodesByRole(now.members, 'broker').filter(hasUninspectedDisks) : []

/**
 * Returns the failed broker's node if kdr must read its disk before the start, for example because it may have the last
 * replica of a partition. Otherwise the list is empty.
 */
const selectLastReplicaNode = (now: Survey, { broker }: FailedBroker): readonly ClusterNode[] => {
  const node = findBrokerNode(now, broker)
  if (node === undefined || !hasUninspectedDisks(node) || isAutoRestarting(node)) return []
  return noEmptyDiskLeaderGuard().check(now, { broker }).length > 0 || selectDisksToList(now, [broker]).includes(broker)
    ? [node]
    : []
}

const describeVolumeState = ({ volumes: [volume] }: ClusterNode, failure: string | undefined): string => {
  if (volume === undefined) return 'no volume'
  return volume.state.known ? volume.state.value : `NOT READ (${failure ?? volume.state.why})`
}

const describeDisk = (node: ClusterNode | undefined, failure: string | undefined): string => {
  if (node === undefined) return 'not listed'
  const broker = node.id.known ? `, broker ${node.id.value}` : ''
  return `${node.name}: ${describeVolumeState(node, failure)}${broker}`
}

/** Whether kdr needs to know the replicas on the disks, because a dead broker may have the last one of a partition. */
const needsReplicaListing = (now: Survey): boolean => {
  const down = listSurveyedBrokerIds(now).filter((id) => !isBrokerUp(now, id))
  return !now.partitions.known || selectDisksToList(now, down).length > 0
}

/** Surveys until the diagnosis is known, so that one slow answer does not decide it. */
const surveyUntilDiagnosed = (world: ReadWorld): Promise<Survey> =>
  surveyUntil(world, (now) => world.diagnose(now).verdict !== 'unknown', {
    aspects: OUTAGE_ASPECTS,
    every: seconds(2),
    attempts: 6,
  })

/**
 * Builds the step that reads the disks of brokers without a pod. With `single`, it reads only that broker's disk, and
 * only if its start depends on it. A disk that cannot be read is dealt with later, by the safety checks of the start.
 */
export const inspectBrokerDisks = (single?: FailedBrokerInputs): Step => {
  const failures = new Map<string, string>()
  return act<InspectBrokerDisksTarget>({
    id: 'look-at-disks',
    title: 'Look at the disks of brokers that do not run',
    why:
      'No running pod shows these disks. ' +
      'kdr mounts each volume claim read-only, to see whose disk it is and that it has its data.',
    effect: 'probe',
    aspects: ['members', 'brokers', 'coordination', 'partitions'],
    budget: { expected: seconds(15), deadline: minutes(30) },
    guards: [],
    resolve: async (world) => {
      const now = await (single === undefined ? surveyUntilDiagnosed(world) : world.survey())
      if (!now.members.known)
        return { unknown: `the platform could not be read: ${now.members.why}`, hint: adviseOnUnknown(now.members) }

      const { verdict } = world.diagnose(now)
      if (single === undefined && verdict !== 'multi-broker' && verdict !== 'single-broker')
        return { nothing: `kdr starts no broker here while the diagnosis is ${nameVerdict(verdict, now)}` }

      const nodes = single === undefined ? listUninspectedBrokers(now) : selectLastReplicaNode(now, single.from.value())
      const members = nodes.map(({ name }) => name)
      return members.length === 0
        ? { nothing: 'kdr has already seen every disk that it needs' }
        : { target: { members, replicas: needsReplicaListing(now) } }
    },
    preview: previewInspection,
    // If one disk cannot be read, the other inspections go on. kdr will later refuse to start that disk's broker.
    act: async (world, { members, replicas }, signal) => {
      const inspections = members.map((name) => ({ name, replicas }))
      await inspectClaimsWithFallback(world, inspections, signal, failures)
      // In an outage, the step fails only if no disk at all could be read.
      if (single === undefined && failures.size === members.length) throw new Error([...failures.values()][0])
    },
    expect: (now, { members }) => projectDisksInspected(now, members),
    done: (now, { members }) => {
      if (!now.members.known) return { state: 'unknown', detail: `the platform could not be read: ${now.members.why}` }
      const left = members.filter((name) => {
        const node = findNodeByName(now, name)
        return node !== undefined && hasUninspectedDisks(node) && !failures.has(name)
      })
      const detail = members.map((name) => describeDisk(findNodeByName(now, name), failures.get(name))).join('; ')
      return {
        state: left.length === 0 && (single !== undefined || failures.size < members.length) ? 'done' : 'not-started',
        detail,
      }
    },
  })
}
