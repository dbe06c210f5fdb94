// A stage is a set of topics that go through the tasks of a restore together: loading records, restoring settings,
// committing group offsets, and the verification. This file creates the state of one stage, with the two tasks whose
// results later tasks read. The lists in src/scenarios put a stage's tasks in order.

import { compact } from '../../collections.ts'
import { createReceipt, type Decision, decide, type Receipt } from '../../engine/task.ts'
import { minutes, plural, seconds } from '../../units.ts'
import type { ClientBaseline } from './clients.ts'
import { type GroupOffsetsToRestore, type GroupRestorePlan, translateGroupOffsets } from './consumer-groups.ts'
import { indexTopicPlans, type RestoreContext, toTaskId, VERIFY_TASK_ID } from './context.ts'
import type { RestoreOrder } from './order.ts'
import { listPlannedTopics } from './plan-views.ts'
import type { TopicTransition } from './topic-states.ts'
import { checkRestoredTopics } from './verify.ts'

interface VerifiedTopics {
  readonly topics: readonly string[]
  /**
   * The groups whose consumers were running, so that kdr could not set their offsets, each with the offsets that it
   * still needs.
   */
  readonly waiting: GroupOffsetsToRestore
  /** Whether an older kdr began the run and has already verified the whole restore. */
  readonly wasVerified: boolean
}

export interface Stage extends RestoreContext {
  readonly groups: Decision<GroupRestorePlan>
  readonly verified: Decision<VerifiedTopics>
  /** Collects the groups that start too early, for `commitGroupOffsets`. If omitted, such a group ends the run. */
  readonly startedGroups?: Receipt<readonly string[]>
}

/**
 * A stage of a restore during which clients may run. If a client writes to one of its topics, that topic is removed
 * from its plan, and `written` lists it.
 */
export interface WatchedStage extends Stage {
  /** The stage with all its topics, including those that have left its plan. */
  readonly planned: RestoreContext
  readonly written: Decision<{ readonly topics: readonly string[] }>
}

export interface StageSources {
  readonly order: Decision<RestoreOrder>
  readonly clients: Pick<Decision<ClientBaseline>, 'value'>
}

/** Builds the task that plans the groups' offsets in the topics of this stage. */
const planGroups = (restore: RestoreContext, { order, clients }: StageSources): Decision<GroupRestorePlan> => {
  const isInStage = (topic: string) => indexTopicPlans(restore.plan.value()).has(topic)
  const narrowBaseline = (): ClientBaseline => {
    const loaded = clients.value().loaded.filter(isInStage)
    // If clients may run (`watch`), a group may have committed offsets before the load. Marking the loaded topics as
    // `empty` lets kdr overwrite those offsets.
    return { ...clients.value(), loaded, ...(restore.watch && { empty: loaded }) }
  }
  /** Returns the groups that read a topic of this stage which the restore's fence protects. */
  const listFencedGroups = () => {
    const fenced = new Set(order.value().fenced.filter(isInStage))
    return order.value().groups.flatMap(({ group, topics }) => (topics.some((each) => fenced.has(each)) ? [group] : []))
  }
  return translateGroupOffsets(restore, { value: narrowBaseline }, listFencedGroups)
}

/** Builds the task that verifies the stage's topics, and journals the groups that still wait for their offsets. */
const verifyTopics = (stage: Omit<Stage, 'verified'>): Decision<VerifiedTopics> =>
  decide<VerifiedTopics>({
    id: toTaskId(stage, 'verify-topics'),
    title: 'Verify the topics before they open',
    why: 'Once clients use a topic, kdr can no longer compare it with the backup.',
    closes: 'earlier-steps',
    aspects: ['contents', 'declarations'],
    budget: { expected: seconds(5), deadline: minutes(10) },
    resolve: async (world) => {
      const { groups, running } = stage.groups.value()
      const waiting = [...running, ...groups.filter(({ group }) => stage.startedGroups?.value?.includes(group))]
      return { target: { topics: listPlannedTopics(stage), waiting, wasVerified: world.hasSettled(VERIFY_TASK_ID) } }
    },
    isRoutine: () => true,
    preview: ({ topics }) => `check partitions, settings and log end offsets of ${plural(topics.length, 'topic')}`,
    done: (now, { topics, wasVerified }) =>
      checkRestoredTopics(stage, now, { topics: topics.length, wasLoaded: true, wasVerified: () => wasVerified }),
  })

export const createStage = (restore: RestoreContext, sources: StageSources): Stage => {
  const startedGroups = createReceipt<readonly string[]>()
  const stage = { ...restore, groups: planGroups(restore, sources), ...(restore.watch && { startedGroups }) }
  return { ...stage, verified: verifyTopics(stage) }
}

/**
 * Returns the changes of topic state (see topic-states.ts) that a stage has journalled so far. `why` is the reason to
 * show for topics that a client has written to.
 */
export const listStageTransitions = (
  stage: Stage & Partial<WatchedStage>,
  why?: string,
): readonly TopicTransition[] => {
  const [written, verified] = [stage.written?.valueOrNull(), stage.verified.valueOrNull()]
  return compact<TopicTransition>([
    written && { to: 'written', topics: written.topics, ...(why && { why }) },
    written && { to: 'loaded', topics: listPlannedTopics(stage) },
    verified && { to: 'verified', topics: verified.topics },
  ])
}
