// Ends the waits of a run when a node fails that nothing will bring back. If the run is about that node, its step fails.
// Any other node is a second failure: the run ends, and the diagnosis names the command that covers both.
import { pick, unique } from '../../collections.ts'
import {
  type Decision,
  isDestructiveEffect,
  type RunbookPart,
  type Step,
  type StepProgress,
} from '../../engine/step.ts'
import { classifyFailure } from '../../judgement/brokers/classify-failure.ts'
import { findConnectionFailure, getBrokerStatus } from '../../judgement/brokers/status.ts'
import type { PreexistingProblems } from '../../judgement/preexisting.ts'
import { listScaledAwayVoters } from '../../judgement/quorum/identity.ts'
import { getZooKeeperView } from '../../judgement/survey-views.ts'
import { isKnownFalse, valueOr } from '../../model/known.ts'
import { type ClusterNode, filterNodesByRole } from '../../model/node.ts'
import { findBrokerNode, listSurveyedBrokerIds, type Survey, type SurveyAspect } from '../../model/survey.ts'
import { isProjected } from '../../survey/projection.ts'
import { type Instant, seconds } from '../../units.ts'
import { getNodeState, isAutoRestarting } from '../nodes.ts'

interface RunSubjects {
  /** Brokers that the run brings back; null: it has not decided yet. */
  readonly brokers: () => readonly number[] | null
  /** Brokers that it gives up. */
  readonly gone?: readonly number[]
  /** Nodes of the quorum that it brings back. Omitted: the run needs a quorum, but not every node of it. */
  readonly voters?: () => readonly string[]
  /** The run brings back every Schema Registry. */
  readonly registries?: true
  readonly priorProblems: Decision<PreexistingProblems>
}

type NodeFailure = Pick<StepProgress, 'secondFailure'> & { readonly fatalReason: string }

const staysDown = (node: ClusterNode): boolean =>
  getNodeState(node) === 'paused' || (getNodeState(node) === 'stopped' && !isAutoRestarting(node))

/** Why the broker does not come back by itself; null: it is up, or may come back. */
const describeLostBroker = (now: Survey, id: number): string | null => {
  const node = findBrokerNode(now, id)
  if (node === undefined) return null
  if (staysDown(node)) return `${getBrokerStatus(now, id).because}: ${classifyFailure(now, id).because}`
  const waiting = getNodeState(node) === 'pending' ? classifyFailure(now, id) : null
  if (waiting?.restart === 'no') return `broker ${id} cannot start: ${waiting.because}`
  return findConnectionFailure(now, id)?.because ?? null
}

const asSecondFailure = (what: string): NodeFailure => ({
  fatalReason: `a second failure: ${what}`,
  secondFailure: true,
})

const findQuorumFailure = (now: Survey, { voters }: RunSubjects, isVerifying: boolean): NodeFailure | null => {
  const down = valueOr(now.members, []).filter(
    (node) => node.roles.some((role) => role === 'zookeeper' || role === 'controller') && staysDown(node),
  )
  const stalled = getZooKeeperView(now)?.stalled?.because
  const describe = (node: ClusterNode) => `${node.name} is ${getNodeState(node)}`
  if (voters === undefined) {
    const isLost = down.length > 0 && now.coordination.known && isKnownFalse(now.coordination.value.quorum)
    if (isLost) return asSecondFailure(`the quorum is lost: ${down.map(describe).join(', ')}`)
    return stalled === undefined ? null : asSecondFailure(stalled)
  }
  // A combined node counts as a broker, and a volume claim that a scale-down left behind has no vote.
  const left = listScaledAwayVoters(now)
  const lost = down.filter(({ name, roles }) => !roles.includes('broker') && !left.has(name))
  const other = lost.find(({ name }) => !voters().includes(name))
  if (other !== undefined) return asSecondFailure(describe(other))
  if (lost[0] !== undefined) return { fatalReason: `${describe(lost[0])} again` }
  return isVerifying && stalled !== undefined ? { fatalReason: stalled } : null
}

const findBrokerFailure = (
  now: Survey,
  subjects: RunSubjects,
  step: Step,
  isVerifying: boolean,
): NodeFailure | null => {
  const [own, before] = [subjects.brokers(), subjects.priorProblems.valueOrNull()]
  if (own === null || before === null) return null
  const ignored = new Set([...own, ...before.brokers, ...(subjects.gone ?? [])])
  const [other] = listSurveyedBrokerIds(now).flatMap((id) =>
    ignored.has(id) ? [] : (describeLostBroker(now, id) ?? []),
  )
  if (other !== undefined) return asSecondFailure(other)
  // Until the verification, the steps of each broker deal with its failures.
  const isAwaited = (id: number) => isVerifying || (step.id === 'await-isr' && findConnectionFailure(now, id) !== null)
  const [again] = own.flatMap((id) =>
    isAwaited(id) && subjects.gone?.includes(id) !== true ? (describeLostBroker(now, id) ?? []) : [],
  )
  return again === undefined ? null : { fatalReason: again }
}

const REGISTRY_WAITS: ReadonlySet<string> = new Set(['await-registry', 'await-for-import'])

const findRegistryFailure = (now: Survey): NodeFailure | null => {
  const lost = filterNodesByRole(now.members, 'schema-registry').find(staysDown)
  return lost === undefined ? null : { fatalReason: `${lost.name} is ${getNodeState(lost)}` }
}

/** A broker that kdr has started gets this long to rejoin: the next command is then about the second one alone. */
const REJOIN_GRACE_MS = seconds(30)
const REJOIN_STEPS: ReadonlySet<string> = new Set(['start-broker', 'await-rejoin'])

const watchStep = (step: Step, subjects: RunSubjects): Step => {
  const isVerifying = step.proves !== undefined || step.id === 'canary'
  const needsRegistries = subjects.registries === true && (isVerifying || REGISTRY_WAITS.has(step.id))
  const find = (now: Survey): NodeFailure | null =>
    isProjected(now) || (subjects.voters === undefined && subjects.priorProblems.valueOrNull() === null)
      ? null
      : (findQuorumFailure(now, subjects, isVerifying) ??
        findBrokerFailure(now, subjects, step, isVerifying) ??
        (needsRegistries ? findRegistryFailure(now) : null))
  if (step.id === 'canary')
    return {
      ...step,
      resolve: async (world) => {
        const resolution = await step.resolve(world)
        const found = find(await world.survey([]))
        return found === null ? resolution : { blocked: found.fatalReason, ...pick(found, ['secondFailure']) }
      },
    }
  // A decision does not wait, and a stop must be seen to its end.
  if (step.aspects.length === 0 || step.onDecided !== undefined || isDestructiveEffect(step.effect)) return step
  let firstSeenAt: Instant | null = null
  return {
    ...step,
    aspects: unique<SurveyAspect>([
      ...step.aspects,
      'members',
      ...(isVerifying || step.awaitsIsr ? ['signals' as const] : []),
    ]),
    done: (now, target) => {
      const progress = step.done(now, target)
      const found = progress.state === 'done' ? null : find(now)
      firstSeenAt = found === null ? null : (firstSeenAt ?? now.takenAt)
      if (found === null || (progress.fatalReason !== undefined && found.secondFailure !== true)) return progress
      const isEarly = REJOIN_STEPS.has(step.id) && now.takenAt - (firstSeenAt ?? 0) < REJOIN_GRACE_MS
      return isEarly && progress.fatalReason === undefined ? progress : { ...progress, ...found }
    },
  }
}

/** The same parts, whose waits end when a node fails that nothing will bring back. */
export const endWhenNodesFail = (subjects: RunSubjects, ...parts: readonly RunbookPart[]): readonly RunbookPart[] =>
  parts.map((part): RunbookPart => {
    const watch = <T extends { readonly parts: readonly RunbookPart[] }>(group: T): T => ({
      ...group,
      parts: endWhenNodesFail(subjects, ...group.parts),
    })
    if (part.kind === 'step') return watchStep(part, subjects)
    if (part.kind === 'phase') return watch(part)
    if (part.kind === 'choose') return { ...part, branches: part.branches.map(watch) }
    // The engine takes a survey only for a function that has a parameter.
    const items = (now: Survey) => part.items(now).map(watch)
    return { ...part, items: Object.defineProperty(items, 'length', { value: part.items.length }) }
  })
