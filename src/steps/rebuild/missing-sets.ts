// The first task of a recovery of nodes whose StatefulSet was deleted, or whose volume has outlived its claim. It leaves
// the cluster as a scale-down to 0 would. The tasks after it read the disks, and choose the order of the starts.
import { compact, unique } from '../../collections.ts'
import { createReceipt, nothingUnless, perform, type Task, type TaskResolution } from '../../engine/task.ts'
import { findUndeclaredSets, listNodesToCreate } from '../../judgement/diagnosis/missing-sets.ts'
import { noToolManagesClusterGuard } from '../../judgement/guards/platform.ts'
import { describeAge } from '../../judgement/readiness/check.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { known } from '../../model/known.ts'
import { formatLocation } from '../../model/location.ts'
import { type ClusterNode, getNodeStatefulSet, KEPT_PHASE, type NodeVolume } from '../../model/node.ts'
import type { MissingSetsPlan } from '../../model/rebuild.ts'
import type { Survey } from '../../model/survey.ts'
import { callWithin } from '../../ports/async.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { projectPart } from '../../survey/projection.ts'
import { formatUtcTime, type Instant, minutes, plural, seconds } from '../../units.ts'

export const MISSING_SETS_TASK_ID = 'create-missing-sets'

const PLAN_TIMEOUT_MS = minutes(1)

interface MissingSetsTarget extends Required<Omit<MissingSetsPlan, 'problem'>> {
  readonly sets: readonly string[]
  /** Where kdr creates them, in words. */
  readonly location: string | null
}

const resolveMissingSets = async (
  world: ReadWorld,
  gone: readonly string[],
): Promise<TaskResolution<MissingSetsTarget>> => {
  const plan = world.platform.rebuild?.planMissingSets
  if (plan === undefined) return { nothing: 'this platform has no StatefulSets' }
  const now = await world.survey()
  // No node of a missing StatefulSet can start, so a later task fails if this one was needed.
  if (!hasFacts(now, 'members')) return nothingUnless(explainUnread(now, 'members'), '')
  const nodes = listNodesToCreate(now)
  if (nodes.length === 0) return { nothing: 'no StatefulSet is missing' }
  const refusal = findUndeclaredSets(nodes)
  if (refusal !== null) return refusal

  const sets = unique(nodes.flatMap((node) => getNodeStatefulSet(node)?.name ?? []))
  const { problem, ...work } = await callWithin(world.clock, PLAN_TIMEOUT_MS, (signal) => plan({ sets, gone }, signal))
  if (problem !== null) return { blocked: problem.why, hint: problem.hint }
  if (work.creations.length + work.bindings.length + work.givenUp.length === 0) return { nothing: 'nothing is missing' }
  return {
    target: {
      ifRefused: [],
      ...work,
      sets,
      location: now.target.location ? formatLocation(now.target.location) : null,
    },
  }
}

/** Predicts that the StatefulSets exist, and that each kept volume is bound, or else was given up. */
const projectSetsCreated = (now: Survey, { sets, bindings }: MissingSetsTarget): Survey => {
  const projectVolume = (volume: NodeVolume): NodeVolume => {
    if (volume.backing?.phase !== KEPT_PHASE) return volume
    const { kept: _, ...backing } = volume.backing
    const bound = bindings.find(({ claim }) => claim === backing.claim)
    return bound === undefined
      ? { ...volume, state: known('gone', 'projected'), backing: { ...backing, phase: 'Missing', volume: null } }
      : { ...volume, backing: { ...backing, phase: 'Bound', volume: bound.volume } }
  }
  const projectCreated = ({ missingSet: _, ...node }: ClusterNode) => ({
    ...node,
    volumes: node.volumes.map(projectVolume),
  })
  return projectPart(now, 'members', (nodes) =>
    nodes.map((node) => (sets.includes(getNodeStatefulSet(node)?.name ?? '') ? projectCreated(node) : node)),
  )
}

/** The age tells the volume of an earlier installation from that of the lost cluster. */
const describeVolumeAge = (createdAt: Instant | null, now: Survey | null | undefined): string => {
  if (createdAt == null) return ''
  return now ? `, ${describeAge(now.takenAt, createdAt)}` : `, created ${formatUtcTime(createdAt)}`
}

/** `gone` names the kept volumes that the operator has given up. */
export const createMissingSets = (gone: readonly string[] = []): Task => {
  const receipt = createReceipt<readonly string[]>()
  return perform<MissingSetsTarget, readonly string[]>({
    id: MISSING_SETS_TASK_ID,
    title: 'Create what is missing, and bind the kept volumes',
    why: 'Each StatefulSet is created without pods, so that no node starts before kdr has read its disk.',
    effect: 'change',
    recheckOnResume: true,
    receipt,
    budget: { expected: seconds(10) },
    guards: [noToolManagesClusterGuard()],
    resolve: (world) => resolveMissingSets(world, gone),
    preview: ({ creations, bindings, givenUp, bindCommand, location }, _, now) => ({
      sentence: `${compact([
        bindings.length > 0 && `bind ${plural(bindings.length, 'kept volume')}`,
        givenUp.length > 0 && `leave ${plural(givenUp.length, 'kept volume')} unused`,
        creations.length > 0 && `create ${plural(creations.length, 'missing object')} of the deployment`,
      ]).join(' and ')}${location === null ? '' : `, in ${location}`}`,
      changes: compact([
        creations.length > 0 && `create ${creations.join(', ')}`,
        ...bindings.map(
          ({ volume, claim, createdAt }) => `${claim} gets ${volume}${describeVolumeAge(createdAt, now)}`,
        ),
        ...givenUp.map((volume) => `${volume} keeps its data, but no node gets it (--gone)`),
        'no broker and no node of the quorum starts yet',
      ]),
      commands: compact([bindCommand]),
    }),
    act: async (world, { sets, bindings }, signal) => {
      const report = (detail: string): void => world.reportProgress({ detail })
      const { stallTimeout, confirmLock } = world
      const approved = bindings.map(({ volume }) => volume)
      const create = world.change.platform.builder?.createMissingSets
      if (create === undefined) throw new Error('this platform has no StatefulSets')
      return create({ sets, gone, approved, report, stallTimeout, confirmLock }, signal)
    },
    expect: projectSetsCreated,
    summary: (refused, { creations, bindings, givenUp }) =>
      compact([
        bindings.length > 0 && `${plural(bindings.length, 'volume')} bound`,
        givenUp.length > 0 && `${givenUp.join(', ')} left unused`,
        creations.length > 0 && `${plural(creations.length - refused.length, 'object')} created`,
        refused.length > 0 && `Kubernetes has refused ${refused.join(', ')}`,
      ]).join('; '),
    warning: (refused, { ifRefused }) => {
      if (refused.length === 0) return false
      const hasCommands = refused.every((name) => ifRefused.some(({ objects }) => objects.includes(name)))
      return hasCommands ? 'followed-up' : { toDo: 'once the cluster serves, apply the deployment with kubectl' }
    },
    followUps: ({ followUps, ifRefused }) => [
      ...followUps,
      ...ifRefused.flatMap(({ objects, ...toDo }) =>
        objects.some((name) => receipt.value?.includes(name)) ? toDo : [],
      ),
    ],
  })
}
