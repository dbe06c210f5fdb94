// Loads records into some partitions of a restore. The target itself is the checkpoint: kdr reads how far each partition is, compares the
// last records and continues there.
import { feedOf, memoryFor } from '../../backup/restore/feed.ts'
import type { LoadPartition } from '../../backup/restore/lane.ts'
import { type LoadOptions, loadPartitions } from '../../backup/restore/load.ts'
import type { RestoreOptions } from '../../backup/restore/options.ts'
import type { PartitionPlan } from '../../backup/restore/plan.ts'
import { standing } from '../../backup/restore/restored-so-far.ts'
import type { StoredPartition } from '../../backup/restore/stored.ts'
import { KdrError } from '../../errors.ts'
import type { ReadonlyPartitionMap } from '../../model/partition-map.ts'
import type { Survey } from '../../model/survey.ts'
import { each } from '../../survey/reading.ts'
import { at, nameOf, unloaded } from './extents.ts'
import { type LoadWorld, optionsOf } from './loading.ts'
import { comparedAtOnce, endOf, extentOf, nothingStored } from './restoring.ts'
import { settledExtents } from './settled.ts'

/** Where the records come from. */
export interface LoadSource {
  readonly options: Pick<RestoreOptions, 'toTime' | 'bytesPerSecond'>
  readonly stored: ReadonlyPartitionMap<StoredPartition>
}

/** Several kdr load together: their permission, their common producer, and what is to be said of the others. */
export type Together = Pick<LoadOptions, 'mayWrite' | 'producer'> & { readonly others?: () => string | null }

/** Records that are already in a partition must be the ones that this backup would load. */
const checkStarted = async (world: LoadWorld, { options, stored }: LoadSource, plans: readonly PartitionPlan[], now: Survey, signal: AbortSignal) => {
  const { toTime } = options
  await each(plans, comparedAtOnce(stored.values()), async (plan) => {
    const extent = extentOf(now, plan)
    if (extent === null || extent.end <= plan.base) return
    const wanted = {
      stored: stored.get(plan) ?? nothingStored(plan.topic, plan.partition),
      records: plan.records,
      preserve: plan.how === 'preserved' ? plan.base : null,
      toTime,
    }
    const seen = await standing(world.backup, at(plan), { start: plan.base, end: extent.end }, wanted, true, signal)
    if (seen.state === 'partial' || seen.state === 'whole') return
    throw new KdrError(`${nameOf(plan)}: ${seen.state === 'foreign' ? seen.because : 'its records are not the ones that kdr loaded before'}`, {
      code: 'foreign-write',
      exit: 'refused',
      hint: 'stop the clients that write to it, then restore with --existing recreate or another --topic-prefix',
    })
  })
}

/** Registries and applications need this topic to decode records, so kdr loads it first. */
export const isSchemas = ({ topic }: Pick<PartitionPlan, 'topic'>): boolean => topic === '_schemas'

const unfinished = (now: Survey, plan: PartitionPlan): boolean => unloaded(now, plan) > 0n

/** Loads what these partitions still lack. */
export const loadPlans = async (
  world: LoadWorld,
  source: LoadSource,
  plans: readonly PartitionPlan[],
  { others, ...together }: Together,
  signal: AbortSignal,
): Promise<void> => {
  if (plans.length === 0) return
  const { stored } = source
  const { toTime } = source.options
  const { now, leaders } = await settledExtents(world, plans, unfinished, signal)
  const left = plans.filter((plan) => unfinished(now, plan))
  await checkStarted(world, source, left, now, signal)
  const total = left.reduce((sum, plan) => sum + Number(unloaded(now, plan)), 0)
  const partitionOf = (plan: PartitionPlan): LoadPartition => {
    const restored = plan.records - Number(unloaded(now, plan))
    const held = stored.get(plan) ?? nothingStored(plan.topic, plan.partition)
    const cut = toTime !== null && held.maxTimestamp > toTime ? toTime : null
    return {
      ...at(plan),
      leader: leaders.get(at(plan)) ?? -1,
      next: plan.base + BigInt(restored),
      end: endOf(plan),
      memory: memoryFor(held),
      feed: () => feedOf(held, restored, cut),
    }
  }
  const ports = { clock: world.clock, restore: world.change.restore }
  const options = { ...optionsOf(world, source, { total, unit: 'records', others }), ...together }
  await loadPartitions(left.filter(isSchemas).map(partitionOf), ports, options, signal)
  const rest = left.filter((plan) => !isSchemas(plan))
  await loadPartitions(rest.map(partitionOf), ports, options, signal)
}
