// Helpers for the tasks that stop, start or reconnect a node of any kind: a broker, a controller, a ZooKeeper server or
// a service. They look up a node in a survey, predict the survey after a change for dry runs (the functions `with…` and
// `project…`), and build the tasks.
//
// An "operator" here is a Kubernetes operator such as Strimzi.

import { compact } from '../collections.ts'
import type { NoOptionalFields } from '../engine/journal-values.ts'
import { act, type Guard, type PreviewText, type Task, type TaskProgress, type WriteTaskSpec } from '../engine/task.ts'
import { hasCode } from '../errors.ts'
import { joinTruncated, listNames } from '../judgement/findings.ts'
import { strandedClaimsGuard } from '../judgement/guards/stranded-claims.ts'
import { zooKeeperDiskGuard } from '../judgement/guards/zookeeper-disk.ts'
import { type RecordsOnNoDisk, summarizeMissingRecords } from '../judgement/loss/missing-records.ts'
import { describePause, listHeldNodes } from '../judgement/operator.ts'
import { awaitNodes } from '../judgement/starts/outlook.ts'
import { isWaitingFor } from '../judgement/survey-views.ts'
import type { Message } from '../model/advice.ts'
import { hasFacts } from '../model/facts.ts'
import { isKnownAs, isKnownFalse, known, valueForDisplay } from '../model/known.ts'
import { warnOfAutoscaler } from '../model/local-volumes.ts'
import {
  type ClusterNode,
  getNodeStatefulSet,
  hasOldRevision,
  listLostClaims,
  listNodesStartedWith,
  type NodeVolume,
} from '../model/node.ts'
import { findNodeByName, type Survey } from '../model/survey.ts'
import type { OperatorWriter, PlatformWriter } from '../ports/platform.ts'
import type { WriteWorld } from '../ports/world.ts'
import { projectNode, projectOperator, projectProcessEnded } from '../survey/projection.ts'
import { formatBytes } from '../units.ts'

/** Returns the state of the node, or null if the node or its state could not be read. */
export const getNodeState = (node: ClusterNode | undefined) => (node?.state.known === true ? node.state.value : null)

export const listNodeVolumes = (now: Survey, name: string): readonly NodeVolume[] =>
  findNodeByName(now, name)?.volumes ?? []

/** Returns the node with its state and incarnation, or null if either could not be read. */
export const observeNode = (now: Survey, name: string) => {
  const node = findNodeByName(now, name)
  return node?.state.known === true && node.uid.known ? { node, state: node.state.value, uid: node.uid.value } : null
}

/** Returns the nodes that may be running, or that the platform may restart. A pod counts until it is gone. */
export const listNodesToStop = (now: Survey, names: readonly string[]): readonly string[] =>
  names.filter((name) => {
    const observed = observeNode(now, name)
    return observed?.state !== 'stopped' || observed.node.restartPolicy === 'always'
  })

export const unknownNodeState = (name: string) => ({ unknown: `kdr cannot tell whether ${name} runs` })

/** Whether the platform is about to start the node by itself. A start by kdr would only interfere with that. */
export const isAutoRestarting = (node: ClusterNode): boolean => {
  const { restartPolicy, state, waiting, operator } = node
  // The platform alone cannot start a node whose volume is lost, whose pod still has an old revision, or whose pod
  // waits for an operator that is down.
  if (restartPolicy === 'never' || !state.known || !waiting.known || listLostClaims(node).length > 0) return false
  if (hasOldRevision(node)) return false
  if (waiting.value?.reason === 'NotCreated' && operator !== undefined && isKnownFalse(operator.isRunning)) return false
  const isStartPostponed = waiting.value !== null && ['CrashLoopBackOff', 'ScaledDown'].includes(waiting.value.reason)
  return state.value === 'pending' || (restartPolicy === 'always' && state.value === 'stopped' && !isStartPostponed)
}

/** Whether the pod has just crashed, and the kubelet has neither restarted it nor begun its back-off. */
export const hasJustCrashed = (node: ClusterNode | undefined): boolean =>
  node !== undefined &&
  getNodeState(node) === 'stopped' &&
  isAutoRestarting(node) &&
  !isKnownAs(node.restarts, 0) &&
  !isWaitingFor(node, 'NotCreated')

/**
 * Makes a guard's refusal provisional while its node runs between two crashes. The engine then runs the guard again,
 * until the node has exited or has healed.
 */
export const askAgainAfterExit = <T extends { readonly member: string }>(guard: Guard<T>): Guard<T> => ({
  ...guard,
  check: (now, target) => {
    const node = findNodeByName(now, target.member)
    const mayExit = node?.hasBeenCrashing || (node && hasOldRevision(node) && getNodeState(node) === 'running')
    return guard.check(now, target).map((refusal) => (mayExit ? { ...refusal, lacksData: true } : refusal))
  },
})

/** Whether kdr can keep the node stopped, by scaling down its StatefulSet or by pausing its operator. */
export const canHoldDown = (node: ClusterNode): boolean =>
  getNodeStatefulSet(node) !== null || node.operator !== undefined

export const getOperatorWriter = ({ change: { platform } }: WriteWorld): OperatorWriter => {
  if (platform.operator === undefined) throw new Error('this platform has no operators')
  return platform.operator
}

/** Keeps a node stopped although an operator manages it. The tasks of `pauseOperatorToHold` must have run first. */
export const holdNodeDown = (world: WriteWorld, name: string, signal: AbortSignal): Promise<void> =>
  getOperatorWriter(world).hold(name, (manifest) => world.saveEvidence(`held-${name}.json`, manifest), signal)

export const withNodeStopped = (now: Survey, name: string, state: 'stopped' | 'pending' = 'stopped'): Survey =>
  projectNode(projectProcessEnded(now, name), name, {
    state: known(state, 'projected'),
    uid: known(null, 'projected'),
    changedFile: undefined,
  })

export const withNodeRunning = (now: Survey, name: string): Survey =>
  projectNode(now, name, {
    state: known('running', 'projected'),
    uid: known('projected', 'projected'),
    rollout: undefined,
    finishedRollout: undefined,
    waiting: known(null, 'projected'),
  })

export const withVolumesChanged = (now: Survey, name: string, change: (volume: NodeVolume) => NodeVolume): Survey =>
  projectNode(now, name, { volumes: listNodeVolumes(now, name).map(change) })

/** A node and its current incarnation. The platform refuses to stop or reconnect it if the incarnation has changed. */
export interface NodeTarget {
  readonly member: string
  readonly uid: string | null
}

/**
 * The fields of a task that the caller of a builder supplies. The builder adds the action, the command to show, and the
 * fields named in `Given`.
 */
type NodeTaskSpec<T, Given extends keyof WriteTaskSpec<T>> = Omit<
  WriteTaskSpec<T>,
  'effect' | 'preview' | 'act' | Given
> & {
  readonly describe: (target: T) => PreviewText
} & NoOptionalFields<T>

/** Returns the warnings for a question about deleting the pods of these nodes. */
export const warnOfPodRemoval = (now: Survey, names: readonly string[]): readonly Message[] => [
  ...warnOfAutoscaler(now, names),
  ...names.flatMap((name) => {
    const limits = findNodeByName(now, name)?.raisedMemoryLimit
    if (limits === undefined) return []
    return (
      `the memory limit of pod ${name} is ${formatBytes(limits.podBytes)}, but its template has only ` +
      `${formatBytes(limits.templateBytes)}. If you have resized the pod in place, the new pod loses that: raise the ` +
      'limit in the template too'
    )
  }),
]

const checkIncarnationEnded = (now: Survey, { member, uid }: NodeTarget): TaskProgress => {
  const observed = observeNode(now, member)
  if (observed === null) return { state: 'unknown', detail: `${member} could not be read` }
  return observed.uid === uid
    ? { state: 'not-started', detail: `${member} still runs` }
    : { state: 'done', detail: `${member} no longer runs` }
}

/**
 * Builds a task that stops a node. By default the task is done when the target's incarnation has ended. `spec.expect`
 * receives a survey in which the node is already stopped.
 */
export const buildStopTask = <T extends NodeTarget>(
  spec: NodeTaskSpec<T, 'done' | 'expect'> & { readonly stop: Parameters<PlatformWriter['stop']>[1] } & Partial<
      Pick<WriteTaskSpec<T>, 'done' | 'expect'>
    > & {
      /** Called after each attempt, with whether the platform has killed the process in vain. */
      readonly onStopEnd?: (hasSurvived: boolean) => void
    },
): Task =>
  act<T>({
    ...spec,
    effect: 'stop',
    challenge: ({ member }) => member,
    preview: (target, commands) => ({
      ...spec.describe(target),
      commands: [commands.stop(target.member, spec.stop.grace)],
    }),
    warnings: (now, { member }) => warnOfPodRemoval(now, [member]),
    act: (world, { member, uid }, signal) =>
      world.change.platform.stop({ name: member, uid }, spec.stop, signal).then(
        () => spec.onStopEnd?.(false),
        (error: unknown) => {
          spec.onStopEnd?.(hasCode(error, 'not-stopped'))
          throw error
        },
      ),
    expect: (now, target) => {
      const stopped = withNodeStopped(now, target.member)
      return spec.expect?.(stopped, target) ?? stopped
    },
    done: spec.done ?? checkIncarnationEnded,
  })

/** The extra actions that are needed to start a node that has an operator or a lost volume. */
export interface OperatedStart {
  readonly lostClaims: readonly string[]
  /**
   * If the start requires ending kdr's pause of the operator, a sentence that says so and names the nodes which start
   * too. Otherwise null.
   */
  readonly unpause: string | null
}

/** Plans the extra actions for a start. Returns null if the node has neither an operator nor a lost volume. */
export const planOperatedStart = (now: Survey, name: string): OperatedStart | null => {
  const node = findNodeByName(now, name)
  const lostClaims = node === undefined ? [] : listLostClaims(node)
  if (node?.operator === undefined) return lostClaims.length === 0 ? null : { lostClaims, unpause: null }
  const started = joinTruncated(listNames([node, ...listNodesStartedWith(node, valueForDisplay(now.members, []))]))
  const unpause = `${describePause(node.operator)}. kdr ends that pause: the operator then starts ${started}`
  return { lostClaims, unpause: node.operator.heldDown === 'together' ? unpause : null }
}

export const describeClaimReplacement = (claim: string): string =>
  `kdr replaces volume claim ${claim}, whose volume is lost. If its disk comes back, Kubernetes may erase it`

const describeOperatedStart = (operated: OperatedStart | null = null): readonly string[] =>
  compact([...(operated?.lostClaims ?? []).map(describeClaimReplacement), operated?.unpause])

/**
 * Predicts the survey after kdr stops holding the node. If that ends the operator's pause, all other held nodes start
 * too.
 */
const projectReleased = (now: Survey, member: string, endsPause: boolean): Survey => {
  if (!endsPause || !hasFacts(now, 'members')) return projectOperator(now, { heldDown: null }, member)
  const starting = listHeldNodes(now).reduce<Survey>(
    (after, { name }) =>
      projectNode(withNodeStopped(after, name, 'pending'), name, {
        restartPolicy: 'always',
        waiting: known(null, 'projected'),
      }),
    now,
  )
  return projectOperator(starting, { heldDown: null, pause: null })
}

/** To start a node whose pod has crashed, kdr deletes that pod. A node without a pod has none to lose. */
export const warnOfPodReplacement = (now: Survey, names: readonly string[]): readonly Message[] => {
  const hasPod = (node: ClusterNode) => !isWaitingFor(node, 'ScaledDown') && !isWaitingFor(node, 'NotCreated')
  const nodes = names.flatMap((name) => findNodeByName(now, name) ?? [])
  return warnOfPodRemoval(now, listNames(nodes.filter(hasPod)))
}

export interface StartTarget {
  readonly member: string
  /** The acknowledged records that are on no disk, and whose loss this start makes permanent. */
  readonly missing: readonly RecordsOnNoDisk[]
}

/**
 * Builds a task that starts a stopped node. If the start loses records or deletes a volume claim, the task is classed
 * as more dangerous, and needs a stricter confirmation.
 */
export const buildStartTask = <T extends StartTarget & { readonly operated?: OperatedStart | null }>(
  spec: NodeTaskSpec<T, never> & {
    readonly listStartedBefore?: () => readonly string[]
    readonly onStart: (target: T) => void
    readonly onStartError?: (error: unknown) => void
    readonly acceptLoss: (missing: StartTarget['missing']) => void
  },
): Task =>
  act<T>({
    ...spec,
    effect: 'restart',
    guards: [strandedClaimsGuard<T>(), zooKeeperDiskGuard<T>(), ...spec.guards].map(askAgainAfterExit),
    awaits: spec.awaits ?? awaitNodes(({ member }) => [member]),
    recheckOnResume: true,
    startsNode: ({ member }) => member,
    losses: ({ missing }) => (missing.length === 0 ? undefined : summarizeMissingRecords(missing)),
    raiseEffect: (target) => {
      if (target.missing.length > 0) return 'lose-data'
      if (target.operated?.lostClaims.length) return 'delete'
      return target.operated?.unpause ? 'change' : (spec.raiseEffect?.(target) ?? 'restart')
    },
    challenge: ({ member }) => member,
    preview: (target, commands) => {
      const { changes = [], ...text } = spec.describe(target)
      const deletions = (target.operated?.lostClaims ?? []).flatMap((claim) => commands.deleteClaim?.(claim) ?? [])
      return {
        ...text,
        changes: [...describeOperatedStart(target.operated), ...changes],
        commands: [...deletions, commands.start(target.member, spec.listStartedBefore?.())],
      }
    },
    warnings: (now, { member }) => warnOfPodReplacement(now, [member]),
    act: async (world, target, signal) => {
      const { member: name, operated } = target
      spec.onStart(target)
      spec.acceptLoss(target.missing)
      if (operated?.lostClaims.length) await world.change.platform.replaceVolumes?.(name, operated.lostClaims, signal)
      await world.change.platform.start({ name, uid: null, skipWait: true }, signal).catch((error: unknown) => {
        spec.onStartError?.(error)
        throw error
      })
    },
    expect: (now, target) => {
      const started = spec.expect(projectReleased(now, target.member, target.operated?.unpause != null), target)
      if (target.missing.length === 0) return started
      return { ...started, projectedLosses: [...(now.projectedLosses ?? []), ...target.missing] }
    },
  })

/** Builds a task that reconnects a Docker container to its network. `spec.done` is checked once it is connected. */
export const buildReconnectTask = <T extends NodeTarget>(spec: NodeTaskSpec<T, never>): Task =>
  act<T>({
    ...spec,
    effect: 'change',
    preview: (target, commands) => ({ ...spec.describe(target), commands: [commands.reconnect(target.member)] }),
    act: (world, { member, uid }, signal) => world.change.platform.reconnect({ name: member, uid }, signal),
    done: (now, target) => {
      const waiting = findNodeByName(now, target.member)?.waiting
      if (waiting?.known !== true) return { state: 'unknown', detail: `${target.member} could not be read` }
      return waiting.value?.reason === 'NoNetwork'
        ? { state: 'not-started', detail: waiting.value.message }
        : spec.done(now, target)
    },
  })
