// A batch is the topics that a restore takes through its steps together: load, settings, group offsets, verification.

import { joinTruncated } from '../../collections.ts'
import { type Decision, decide, type Step, type StepResolution, type WriteStep } from '../../engine/step.ts'
import type { Survey } from '../../model/survey.ts'
import { firstTimeOnly } from '../../ports/retry.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { surveyUntil } from '../polling.ts'
import type { ClientBaseline } from '../restore/clients.ts'
import {
  commitGroupOffsets,
  type GroupOffsetsToRestore,
  type GroupRestorePlan,
  isRunningIn,
  translateGroupOffsets,
} from '../restore/consumer-groups.ts'
import { getAccessPart, indexTopicPlans, type RestoreContext } from '../restore/context.ts'
import { loadRecords, preserveOffsets } from '../restore/load.ts'
import { restoreTopicConfigs } from '../restore/topic-configs.ts'
import { checkRestoredTopics, compareRestoredRecords } from '../restore/verify.ts'
import { type TopicObstacleCheck, watchClientWrites } from './client-writes.ts'
import type { RestoreOrder } from './order.ts'

export interface VerifiedBatch {
  readonly topics: readonly string[]
  /** Groups that were running, with the offsets that they still need. */
  readonly waiting: GroupOffsetsToRestore
}

export interface BatchSetup {
  readonly restore: RestoreContext
  readonly order: Decision<RestoreOrder>
  readonly clients: () => ClientBaseline
  /** null: a client that comes too early ends the run. */
  readonly isBlocked: TopicObstacleCheck | null
}

/** Own steps and journals know a step by its id, which belongs to the main batch. */
export const withIdPrefix = (prefix: string, steps: readonly Step[]): Step[] =>
  steps.map((step) => ({ ...step, id: `${prefix}-${step.id}` }))

/**
 * Running clients change what is left to do at any time, and the engine would ask again for each change. An approval
 * of such a step also covers less work.
 */
export const keepFirstTarget = (step: Step): Step => {
  let first: StepResolution<unknown> | null = null
  return {
    ...step,
    resolve: async (world) => {
      const resolution = await step.resolve(world)
      if (!('target' in resolution)) return resolution
      first ??= resolution
      return first
    },
  }
}

/** A consumer stays in its group for its session timeout, 45 s by default, after it was killed or fenced. */
const GROUP_EXPIRY_TIMEOUT_MS = minutes(1)

/** Returns the last survey, also if some of the groups still run. */
export const waitForEmptyGroups = (world: ReadWorld, groups: readonly string[]): Promise<Survey> => {
  const listRunning = (now: Survey) => groups.filter((group) => isRunningIn(now, group))
  return surveyUntil(world, (now) => listRunning(now).length === 0, {
    aspects: ['rights'],
    every: seconds(2),
    timeout: GROUP_EXPIRY_TIMEOUT_MS,
    onWait: firstTimeOnly((now: Survey) =>
      world.reportProgress({ detail: `waiting until ${joinTruncated(listRunning(now))} has no consumer` }),
    ),
  })
}

const planBatchGroups = ({ order, clients }: BatchSetup, restore: RestoreContext): Decision<GroupRestorePlan> => {
  const isInBatch = (topic: string) => indexTopicPlans(restore.plan.value()).has(topic)
  const narrowBaseline = (): ClientBaseline => {
    const loaded = clients().loaded.filter(isInBatch)
    return { ...clients(), loaded, ...(restore.watch && { empty: loaded }) }
  }
  const groups = translateGroupOffsets(restore, { value: narrowBaseline })
  const resolve: Step['resolve'] = async (world) => {
    const fenced = new Set(order.value().fenced.filter(isInBatch))
    const readers = order.value().groups.filter(({ topics }) => topics.some((topic) => fenced.has(topic)))
    if (readers.length > 0)
      await waitForEmptyGroups(
        world,
        readers.map(({ group }) => group),
      )
    return groups.step.resolve(world)
  }
  return { ...groups, step: { ...groups.step, resolve } }
}

const verifyBatch = (
  restore: RestoreContext,
  groups: Decision<GroupRestorePlan>,
  refused: ReadonlySet<string>,
): Decision<VerifiedBatch> =>
  decide<VerifiedBatch>({
    id: 'verify-topics',
    title: 'Verify the topics before they open',
    why: 'Once clients use a topic, kdr can no longer compare it with the backup.',
    closes: 'earlier-steps',
    aspects: ['contents', 'declarations'],
    budget: { expected: seconds(5), deadline: minutes(10) },
    resolve: async (world) => {
      const { groups: planned, running, shareGroups } = groups.value()
      const topics = [...indexTopicPlans(restore.plan.value()).keys()]
      if (planned.length === 0 || restore.watch === undefined) return { target: { topics, waiting: running } }
      const existing = getAccessPart(await world.survey(['rights']), 'groups')
      if (!existing.known) return { unknown: `consumer groups could not be read: ${existing.why}` }
      const unset = planned.filter(
        ({ group, offsets }) =>
          refused.has(group) ||
          (!shareGroups.includes(group) &&
            offsets.some((at) => existing.value.get(group)?.offsets.get(at) === undefined)),
      )
      return { target: { topics, waiting: [...running, ...unset] } }
    },
    isRoutine: () => true,
    preview: ({ topics }) => `check partitions, settings and log end offsets of ${plural(topics.length, 'topic')}`,
    done: (now, { topics }) =>
      checkRestoredTopics(restore, now, { topics: topics.length, wasLoaded: true, wasVerified: () => false }),
  })

const KEEPS_OLD_RECORDS =
  'Compaction, limits and retention apply again. ' +
  'A topic with records beyond its retention keeps them until you agree to their loss.'

export type Batch = ReturnType<typeof buildBatch>

export const buildBatch = (setup: BatchSetup) => {
  const watched = setup.isBlocked && watchClientWrites(setup.restore, setup.isBlocked)
  const { restore } = watched ?? setup
  const groups = planBatchGroups(setup, restore)
  const refused = new Set<string>()
  const load = [preserveOffsets(restore), loadRecords(restore)] as const
  const { recheckOnResume: _, ...preserveOnce } = load[0] as Step & WriteStep<unknown>
  return {
    restore,
    groups,
    verified: verifyBatch(restore, groups, refused),
    /** The topics that clients have used too early; null until kdr has looked. */
    listWritten: () => watched?.written.valueOrNull()?.topics ?? null,
    // A resume may delete filler again only when it knows which topics were replaced since.
    load:
      watched === null
        ? load
        : [
            keepFirstTarget(preserveOnce),
            keepFirstTarget(load[1]),
            watched.written.step,
            deleteReturnedFiller(restore),
          ],
    compare: compareRestoredRecords(restore),
    finish: [
      restoreTopicConfigs(restore, watched === null ? undefined : KEEPS_OLD_RECORDS),
      groups.step,
      watched === null
        ? commitGroupOffsets(groups)
        : keepFirstTarget(commitGroupOffsets(groups, (group) => refused.add(group))),
    ],
  }
}

const deleteReturnedFiller = (restore: RestoreContext): Step => ({
  ...preserveOffsets(restore),
  id: 'delete-returned-filler',
  title: 'Delete the empty records that have come back',
  why: 'A broker that dies can forget that kdr has deleted them.',
})
