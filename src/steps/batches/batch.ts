// A batch is the topics that a restore takes through its steps together: load, settings, group offsets, verification.

import { joinTruncated, unique } from '../../collections.ts'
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
import { indexTopicPlans, type RestoreContext, VERIFY_STEP_ID } from '../restore/context.ts'
import { loadRecords, preserveOffsets } from '../restore/load.ts'
import { restoreTopicConfigs } from '../restore/topic-configs.ts'
import { checkRestoredTopics, compareRestoredRecords } from '../restore/verify.ts'
import { type TopicObstacleCheck, watchClientWrites } from './client-writes.ts'
import type { RestoreOrder } from './order.ts'

export interface VerifiedBatch {
  readonly topics: readonly string[]
  /** Groups that were running, with the offsets that they still need. */
  readonly waiting: GroupOffsetsToRestore
  /** An older kdr began the run, and has verified the whole restore. */
  readonly wasVerified: boolean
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
      world.reportProgress({ detail: `waiting for the consumers of ${joinTruncated(listRunning(now))} to leave` }),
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
  listRefused: () => readonly string[],
): Decision<VerifiedBatch> =>
  decide<VerifiedBatch>({
    id: 'verify-topics',
    title: 'Verify the topics before they open',
    why: 'Once clients use a topic, kdr can no longer compare it with the backup.',
    closes: 'earlier-steps',
    aspects: ['contents', 'declarations'],
    budget: { expected: seconds(5), deadline: minutes(10) },
    resolve: async (world) => {
      const { groups: planned, running } = groups.value()
      const topics = [...indexTopicPlans(restore.plan.value()).keys()]
      const waiting = [...running, ...planned.filter(({ group }) => listRefused().includes(group))]
      return { target: { topics, waiting, wasVerified: world.hasSettled?.(VERIFY_STEP_ID) === true } }
    },
    isRoutine: () => true,
    preview: ({ topics }) => `check partitions, settings and log end offsets of ${plural(topics.length, 'topic')}`,
    done: (now, { topics, wasVerified }) =>
      checkRestoredTopics(restore, now, { topics: topics.length, wasLoaded: true, wasVerified: () => wasVerified }),
  })

const KEEPS_OLD_RECORDS =
  'Compaction, limits and retention apply again. ' +
  'A topic with records beyond its retention keeps them until you agree to their loss.'

export type Batch = ReturnType<typeof buildBatch>

export const buildBatch = (setup: BatchSetup) => {
  const watched = setup.isBlocked && watchClientWrites(setup.restore, setup.isBlocked)
  const { restore } = watched ?? setup
  const groups = planBatchGroups(setup, restore)
  // The journal keeps the groups that Kafka has refused: their offsets no longer show it once they have committed.
  const receipt: { value: readonly string[] | undefined } = { value: undefined }
  const listRefused = () => receipt.value ?? []
  const onRefused = (group: string) => {
    receipt.value = unique([...listRefused(), group])
  }
  const commit = { ...commitGroupOffsets(groups, onRefused), receipt }
  const load = [preserveOffsets(restore), loadRecords(restore)] as const
  const { recheckOnResume: _, ...preserveOnce } = load[0] as Step & WriteStep<unknown>
  return {
    restore,
    groups,
    verified: verifyBatch(restore, groups, listRefused),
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
      watched === null ? commitGroupOffsets(groups) : keepFirstTarget(commit),
    ],
  }
}

const deleteReturnedFiller = (restore: RestoreContext): Step => ({
  ...preserveOffsets(restore),
  id: 'delete-returned-filler',
  title: 'Delete the empty records that have come back',
  why: 'A broker that dies can forget that kdr has deleted them.',
})
