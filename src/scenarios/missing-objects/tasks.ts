// Builds the tasks that bring back missing objects, which steps.ts arranges into numbered steps. If a node stays down
// afterwards, the run ends there, and leaves that node to its own recovery.

import { joinTruncated, unique } from '../../collections.ts'
import { type Decision, decide, perform, type Task, type TaskProgress } from '../../engine/task.ts'
import { hasQuorum, isBrokerUp } from '../../judgement/brokers/status.ts'
import { listNames } from '../../judgement/findings.ts'
import { noToolManagesStatefulSetGuard } from '../../judgement/guards/platform.ts'
import { checkWaitingDisk, unorderedStartGuards } from '../../judgement/guards/unordered-starts.ts'
import {
  adviseMissingObjects,
  describeMissingObjects,
  listMissingObjects,
  nameObject,
} from '../../judgement/starts/missing-objects.ts'
import { findLastingObstacle } from '../../judgement/starts/pod-obstacles.ts'
import { isWaitingFor } from '../../judgement/survey-views.ts'
import { explainUnread, hasFacts, listAllBrokerIds } from '../../model/facts.ts'
import { isKnownAs, valueForDisplay } from '../../model/known.ts'
import { type ClusterNode, hasOnlyUnreadClaims, isNodeDown } from '../../model/node.ts'
import type { PlatformObject } from '../../model/rebuild.ts'
import type { Survey } from '../../model/survey.ts'
import { createLossMeter } from '../../steps/checks/loss-meter.ts'
import { withStoredWitnesses } from '../../steps/checks/newest-backup.ts'
import { recordPriorProblems } from '../../steps/checks/verify-recovery.ts'
import { waitForReplicasOfAllBrokers } from '../../steps/partitions/wait-for-isr.ts'
import { decideIncident } from '../../steps/polling.ts'
import { buildDiskInspection } from '../../steps/replicas/disk-inspection.ts'
import { createReplicaDisks, type ReplicaDisks } from '../../steps/replicas/replica-disks.ts'
import { projectBrokerBack, projectPart, projectQuorumNodeUp } from '../../survey/projection.ts'
import { formatDuration, type Instant, minutes, seconds } from '../../units.ts'
import type { RecoveryOptions, ScenarioSources } from '../shared/scenario.ts'
import { watchNodes, wireVerification } from '../shared/tasks.ts'

interface ObjectCreation {
  readonly objects: readonly PlatformObject[]
  /** The nodes that need these objects. */
  readonly members: readonly string[]
  /** Those of them that Kubernetes then starts, or lets serve. */
  readonly waiting: readonly string[]
}

const planCreation = (now: Survey): ObjectCreation => {
  const declared = listMissingObjects(now).filter(({ isInDeployment }) => isInDeployment)
  return {
    objects: declared.map(({ kind, name }) => ({ kind, name })),
    members: unique(declared.flatMap(({ nodes }) => listNames(nodes))),
    waiting: unique(declared.flatMap(({ keptDown }) => listNames(keptDown))),
  }
}

const nameCreatedObjects = ({ objects }: ObjectCreation): string => objects.map(nameObject).join(', ')

const decideMissingObjects = (ifNeeded: boolean) =>
  decideIncident<{ readonly because: string }>({
    id: 'find-missing-objects',
    title: 'Find the missing objects',
    brief: true,
    why: 'kdr asks Kubernetes for the Services of all names in use, and for the objects that a waiting pod needs.',
    budget: { expected: seconds(3) },
    judge: (now) => {
      if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
      const missing = listMissingObjects(now)
      const because = describeMissingObjects(missing)
      if (missing.some(({ isInDeployment }) => isInDeployment)) return { target: { because } }
      if (missing.length > 0)
        return { blocked: `${because}. kdr cannot mend that from the deployment`, hint: adviseMissingObjects(missing) }
      return ifNeeded
        ? { target: { because: 'no object is missing any more, so kdr only verifies' } }
        : { blocked: 'kdr sees no missing object: there is nothing to recover', nothingToRecover: true }
    },
    summary: ({ because }) => because,
  })

const listWaitingNodes = (now: Survey): readonly ClusterNode[] =>
  valueForDisplay(now.members, []).filter(({ name }) => planCreation(now).waiting.includes(name))

/** A disk pod does not need the missing object. It starts only if the start of some waiting pod depends on a disk. */
const inspectWaitingNodes = (): Task =>
  buildDiskInspection({
    id: 'look-at-waiting-claims',
    title: 'Look at the disks of the waiting pods',
    why: 'Kubernetes starts these pods as soon as the objects exist, and one of them could lead with an empty disk.',
    select: (now) => {
      const waiting = listWaitingNodes(now)
      const unread = waiting.filter((node) => !isKnownAs(node.state, 'running') && hasOnlyUnreadClaims(node))
      return waiting.some((node) => checkWaitingDisk(now, node).length > 0) ? unread : []
    },
  })

const createObjects = (disks: ReplicaDisks): Task =>
  perform<ObjectCreation, null>({
    id: 'create-needed-objects',
    title: 'Create the missing objects from the deployment',
    why: 'Applying all manifests would also undo later changes, and could restart the nodes that still serve.',
    effect: 'change',
    brief: true,
    budget: { expected: seconds(2) },
    guards: [noToolManagesStatefulSetGuard(), ...unorderedStartGuards<ObjectCreation>(disks.facts)],
    resolve: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
      const target = planCreation(now)
      return target.objects.length === 0 ? { nothing: 'no object of the deployment is missing' } : { target }
    },
    preview: (target) => ({
      sentence: `create ${nameCreatedObjects(target)} from the deployment, and change nothing else`,
      changes: target.waiting.length === 0 ? [] : [`Kubernetes can then start ${joinTruncated(target.waiting)}`],
    }),
    act: async (world, { objects }, signal) => {
      const create = world.change.platform.builder?.createMissing
      if (create === undefined) throw new Error('this platform reports missing objects, but creates none')
      await create(objects, signal)
      return null
    },
    expect: (now) => projectPart(now, 'members', (nodes) => nodes.map(({ missingObjects: _, ...node }) => node)),
    summary: (_, target) => `created ${nameCreatedObjects(target)}`,
  })

/** The kubelet tries a failed mount again after at most 2 min. */
const NODE_START_TIMEOUT_MS = minutes(3)

const listFailingNodes = (now: Survey): readonly ClusterNode[] =>
  valueForDisplay(now.members, []).filter(
    (node) =>
      node.roles.some((role) => role === 'broker' || role === 'zookeeper' || role === 'controller') &&
      (isNodeDown(node) || node.isUnready) &&
      !isWaitingFor(node, 'ScaledDown'),
  )

const areServersUp = (now: Survey): boolean =>
  hasFacts(now, 'members', 'brokers', 'partitions') &&
  hasQuorum(now) &&
  listFailingNodes(now).length === 0 &&
  listAllBrokerIds(now).every((id) => isBrokerUp(now, id))

/** Whether Kubernetes is starting the node, or it has begun to run. A node in a crash loop needs its own recovery. */
const isComingUp = (now: Survey, node: ClusterNode): boolean =>
  findLastingObstacle(now, node) === null && !isKnownAs(node.state, 'paused') && !isWaitingFor(node, 'CrashLoopBackOff')

interface NodeWait {
  readonly since: Instant
  readonly brokers: readonly number[]
}

const checkNodesServe = (now: Survey, { since }: NodeWait): TaskProgress => {
  if (areServersUp(now)) return { state: 'done', detail: 'every broker serves, with a quorum' }
  const failing = listFailingNodes(now)
  const detail = failing.length === 0 ? 'not every broker serves' : `not serving: ${joinTruncated(listNames(failing))}`
  const isStuck = (node: ClusterNode) => !isComingUp(now, node)
  // Pods that do not exist yet may only be waiting for a stuck one.
  const isHopeless = failing.some(isStuck) && failing.every((node) => isStuck(node) || isWaitingFor(node, 'NotCreated'))
  const hasStoppedNode = valueForDisplay(now.members, []).some(
    (node) => isWaitingFor(node, 'ScaledDown') && node.id.known,
  )
  const isOver = isHopeless || (failing.length === 0 && hasStoppedNode) || now.takenAt - since >= NODE_START_TIMEOUT_MS
  return isOver
    ? {
        state: 'under-way',
        detail,
        fatalReason: `the objects are back, but another failure remains (${detail})`,
        secondFailure: true,
      }
    : { state: 'under-way', detail }
}

const projectAllUp = (now: Survey): Survey => {
  const withQuorum = listNames(
    listFailingNodes(now).filter(({ roles }) => roles.some((role) => role !== 'broker')),
  ).reduce(projectQuorumNodeUp, now)
  return valueForDisplay(now.brokers, [])
    .filter(({ id }) => !isBrokerUp(now, id))
    .reduce((survey, { id }) => projectBrokerBack(survey, id), withQuorum)
}

const waitForNodes = (): Decision<NodeWait> =>
  decide<NodeWait>({
    id: 'await-nodes',
    title: 'Wait until the nodes serve',
    brief: true,
    why: 'Kubernetes tries a waiting pod again only after a pause, and the nodes may remember a failed DNS lookup.',
    aspects: ['members', 'signals', 'brokers', 'coordination', 'partitions'],
    budget: { expected: seconds(30) },
    minTimeout: () => NODE_START_TIMEOUT_MS + seconds(30),
    resolve: async (world) => ({ target: { since: world.clock.now(), brokers: [] } }),
    preview: () => `wait up to ${formatDuration(NODE_START_TIMEOUT_MS)} until the brokers and their quorum serve`,
    track: (now, wait) => ({ ...wait, brokers: valueForDisplay(now.brokers, []).map(({ id }) => id) }),
    done: checkNodesServe,
    expect: projectAllUp,
  })

export type MissingObjectsTasks = ReturnType<typeof wireMissingObjects>

export const wireMissingObjects = (
  { ifNeeded = false, thresholds, stability }: RecoveryOptions,
  sources: ScenarioSources,
) => {
  const nodes = waitForNodes()
  // `disks` records the brokers' replicas, to measure a loss of records. This recovery restarts no broker itself.
  const disks = createReplicaDisks(() => [], sources)
  const criteria = {
    through: () => nodes.value().brokers,
    before: () => null,
    thresholds,
    loss: withStoredWitnesses(createLossMeter(disks), disks, sources),
  }
  const priorProblems = recordPriorProblems(criteria)
  return {
    findObjects: decideMissingObjects(ifNeeded).step,
    createObjects: [inspectWaitingNodes(), disks.record('record-replicas').step, createObjects(disks)],
    waitForNodes: [nodes.step, priorProblems.step, disks.record('compare-replicas').step],
    ...watchNodes(
      { brokers: () => [], priorProblems },
      {
        waitForIsr: waitForReplicasOfAllBrokers(priorProblems, disks),
        ...wireVerification({ ...criteria, priorProblems }, disks, () => null, stability),
      },
    ),
  }
}
