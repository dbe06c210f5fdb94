// Moves each partition to the offset where its records begin: kdr fills it with empty records up to that offset and deletes
// them again. Kafka then gives the first record its old offset.
import { fillerFeed, fillerMemory } from '../../backup/restore/feed.ts'
import type { LoadPartition } from '../../backup/restore/lane.ts'
import { loadPartitions } from '../../backup/restore/load.ts'
import type { PartitionPlan } from '../../backup/restore/plan.ts'
import { isFiller, recordIn } from '../../backup/restore/restored-so-far.ts'
import { act, type Progress, type Step } from '../../engine/step.ts'
import { KdrError } from '../../errors.ts'
import type { Extent } from '../../model/contents.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { each } from '../../survey/reading.ts'
import { minutes, plural } from '../../units.ts'
import { at, blindOf, later, nameOf, onlyOurs, projected, type Scope, unplaced, unplacedIn } from './extents.ts'
import { LOADING, optionsOf } from './loading.ts'
import { extentOf, type Restoring, withDataOf } from './restoring.ts'
import { settledExtents } from './settled.ts'

/** Partitions whose empty records are checked in parallel. */
const WIDTH = 8

/** kdr deletes only its own empty records: another client may have written to the topic since kdr created it. */
const mustBeFiller = async (world: WriteWorld, plan: PartitionPlan, { start, end }: Extent, signal: AbortSignal): Promise<void> => {
  if (start === end) return
  const last = (end < plan.base ? end : plan.base) - 1n
  for (const offset of new Set([start, last])) {
    const found = await recordIn(world.backup, at(plan), offset, signal)
    if (found !== null && isFiller(found)) continue
    throw new KdrError(`${nameOf(plan)} has a record at offset ${offset} that another client wrote: kdr deletes nothing there`, {
      code: 'foreign-write',
      hint: 'stop the clients that write to it, then restore with --existing recreate, --topic-prefix or --offsets mapped',
    })
  }
}

const placeOffsets = async (world: WriteWorld, from: Restoring, signal: AbortSignal): Promise<void> => {
  const plans = from.plan.value().partitions.filter(({ how, base }) => how === 'preserved' && base > 0n)
  const { now, leaders } = await settledExtents(world, plans, unplaced, signal)
  const wanted = plans.filter((plan) => unplaced(now, plan))
  await each(wanted, WIDTH, (plan) => mustBeFiller(world, plan, extentOf(now, plan) ?? { start: 0n, end: 0n }, signal))
  const fills = wanted.flatMap((plan): LoadPartition[] => {
    const { end } = extentOf(now, plan) ?? { end: plan.base }
    return end >= plan.base
      ? []
      : [
          {
            ...at(plan),
            leader: leaders.get(at(plan)) ?? -1,
            next: end,
            end: plan.base,
            memory: fillerMemory(plan.base - end),
            feed: () => fillerFeed(plan.base - end),
          },
        ]
  })
  const total = fills.reduce((sum, { next, end }) => sum + Number(end - next), 0)
  const ports = { clock: world.clock, restore: world.change.restore }
  await loadPartitions(fills, ports, { ...optionsOf(world, from, { total, unit: 'offsets' }), bytesPerSecond: null }, signal)
  await world.change.restore.deleteRecords(
    wanted.map((plan) => ({ ...at(plan), before: plan.base })),
    signal,
  )
}

export const preserveOffsets = (from: Restoring): Step =>
  act<Scope>({
    id: 'preserve-offsets',
    title: 'Advance the partitions to the offsets of their first records',
    why: 'Every record keeps its offset. Consumers, Flink and Connect continue without translated offsets.',
    effect: 'change',
    lasting: true,
    aspects: ['contents'],
    guards: [onlyOurs(from)],
    budget: { expected: minutes(1), deadline: LOADING },
    resolve: async (world) => {
      if (!withDataOf(from)) return { nothing: 'no data is restored' }
      const now = await world.survey(['contents'])
      const blind = blindOf(from, now)
      if (blind !== null) return { unknown: blind }
      const left = unplacedIn(from, now)
      if (left.length === 0) return { nothing: 'every partition is already at its offset' }
      const records = left.reduce((sum, plan) => sum + Number(plan.base - (extentOf(now, plan)?.start ?? 0n)), 0)
      return { target: { partitions: left.length, records } }
    },
    // No tool of Kafka's fills a partition up to an offset.
    preview: ({ partitions, records }) => ({
      sentence: `fill ${plural(partitions, 'partition')} with up to ${records} empty records, then delete them`,
      changes: ['the first restored record gets its old offset'],
      commands: [],
    }),
    act: async (world, _, signal) => {
      await placeOffsets(world, from, signal)
      return undefined
    },
    expect: (now) =>
      projected(from, now, ({ how, base }, extent) => (how === 'preserved' && extent.start < base ? { start: base, end: later(extent.end, base) } : extent)),
    done: (now): Progress => {
      const blind = blindOf(from, now)
      if (blind !== null) return { state: 'unknown', detail: blind }
      const left = unplacedIn(from, now).length
      return left === 0
        ? { state: 'done', detail: 'every partition begins at the offset of its first record' }
        : { state: 'not-started', detail: `${plural(left, 'partition')} not there yet` }
    },
  })
