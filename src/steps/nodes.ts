// What steps on all kinds of nodes share: how they read a node from a survey, project it, and stop, start or reconnect
// it.
import type { NoOptionalFields } from '../engine/journal-values.ts'
import { act, type Step, type StepPreview, type StepProgress, type WriteStepSpec } from '../engine/step.ts'
import { known, valueOr } from '../model/known.ts'
import type { ClusterNode, NodeVolume, NodeWorkload } from '../model/node.ts'
import { findNodeByName, type Survey } from '../model/survey.ts'
import type { PlatformWriter } from '../ports/platform.ts'
import { projectNode } from '../survey/projection.ts'

/** null: the node or its state could not be read. */
export const getNodeState = (node: ClusterNode | undefined) => (node === undefined ? null : valueOr(node.state, null))

export const listNodeVolumes = (now: Survey, name: string): readonly NodeVolume[] =>
  findNodeByName(now, name)?.volumes ?? []

/** null: its state or its incarnation could not be read. */
export const observeNode = (now: Survey, name: string) => {
  const node = findNodeByName(now, name)
  return node?.state.known === true && node.uid.known ? { node, state: node.state.value, uid: node.uid.value } : null
}

export const unknownNodeState = (name: string) => ({ unknown: `kdr cannot tell whether ${name} runs` })

/** The platform is about to start the node itself. A start by kdr could only disturb that. */
export const isAutoRestarting = ({ revives, state, waiting }: ClusterNode): boolean => {
  if (revives === 'never' || !state.known || !waiting.known) return false
  const heldBack = waiting.value !== null && ['CrashLoopBackOff', 'ScaledDown'].includes(waiting.value.reason)
  return state.value === 'pending' || (revives === 'always' && state.value === 'stopped' && !heldBack)
}

export const getNodeStatefulSet = (node: ClusterNode | undefined): NodeWorkload | null =>
  node?.workload.known === true && node.workload.value?.kind === 'StatefulSet' ? node.workload.value : null

export const withNodeStopped = (now: Survey, name: string, state: 'stopped' | 'pending' = 'stopped'): Survey =>
  projectNode(now, name, { state: known(state, 'projected'), uid: known(null, 'projected') })

export const withNodeRunning = (now: Survey, name: string): Survey =>
  projectNode(now, name, {
    state: known('running', 'projected'),
    uid: known('projected', 'projected'),
    waiting: known(null, 'projected'),
  })

export const withVolumesChanged = (now: Survey, name: string, change: (volume: NodeVolume) => NodeVolume): Survey =>
  projectNode(now, name, { volumes: listNodeVolumes(now, name).map(change) })

/** The node as it is now. The platform refuses to stop or reconnect it when it has another incarnation by then. */
export interface NodeTarget {
  readonly member: string
  readonly uid: string | null
}

/** The builder adds the action and its command, and the fields in `Given`. */
type NodeStepSpec<T, Given extends keyof WriteStepSpec<T>> = Omit<
  WriteStepSpec<T>,
  'effect' | 'preview' | 'act' | Given
> & {
  readonly describe: (target: T) => Omit<StepPreview, 'commands'>
} & NoOptionalFields<T>

const checkIncarnationEnded = (now: Survey, { member, uid }: NodeTarget): StepProgress => {
  const observed = observeNode(now, member)
  if (observed === null) return { state: 'unknown', detail: `${member} could not be read` }
  return observed.uid === uid
    ? { state: 'not-started', detail: `${member} still runs` }
    : { state: 'done', detail: `${member} no longer runs` }
}

/**
 * By default the step is done when the incarnation of its target has ended. `expect` gets the survey in which the node
 * is stopped.
 */
export const buildStopStep = <T extends NodeTarget>(
  spec: NodeStepSpec<T, 'done' | 'expect'> & { readonly stop: Parameters<PlatformWriter['stop']>[1] } & Partial<
      Pick<WriteStepSpec<T>, 'done' | 'expect'>
    >,
): Step =>
  act<T>({
    ...spec,
    effect: 'stop',
    challenge: ({ member }) => member,
    preview: (target, commands) => ({
      ...spec.describe(target),
      commands: [commands.stop(target.member, spec.stop.grace)],
    }),
    act: (world, { member, uid }, signal) => world.change.platform.stop({ name: member, uid }, spec.stop, signal),
    expect: (now, target) => {
      const stopped = withNodeStopped(now, target.member)
      return spec.expect?.(stopped, target) ?? stopped
    },
    done: spec.done ?? checkIncarnationEnded,
  })

/** Starts a node that does not run. */
export const buildStartStep = <T extends { readonly member: string }>(
  spec: NodeStepSpec<T, never> & { readonly onStart: (target: T) => void },
): Step =>
  act<T>({
    ...spec,
    effect: 'restart',
    recheckOnResume: true,
    preview: (target, commands) => ({ ...spec.describe(target), commands: [commands.start(target.member)] }),
    act: async (world, target, signal) => {
      spec.onStart(target)
      await world.change.platform.start({ name: target.member, uid: null }, signal)
    },
  })

/** Docker containers can lose their network. `done` is asked once the node has it again. */
export const buildReconnectStep = <T extends NodeTarget>(spec: NodeStepSpec<T, never>): Step =>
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
