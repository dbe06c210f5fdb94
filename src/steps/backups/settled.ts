// Finds the leader and the log end offset of each partition, once the followers have caught up. A leader may hold records of
// an earlier process of this run that its followers lack: loading before they have them would load them twice.
import type { PartitionPlan } from '../../backup/restore/plan.ts'
import { KdrError } from '../../errors.ts'
import { PartitionMap, type ReadonlyPartitionMap } from '../../model/partition-map.ts'
import type { Survey } from '../../model/survey.ts'
import type { OffsetAnswer, TopicPartition } from '../../ports/kafka.ts'
import { formatDuration, minutes, seconds } from '../../units.ts'
import { at, nameOf } from './extents.ts'
import type { LoadWorld } from './loading.ts'
import { extentOf } from './restoring.ts'

/** Pause between two looks at lagging replicas, and how long kdr waits for them: by then a dead broker's partitions have a new leader. */
const SETTLING = seconds(0.5)
const SETTLED_WITHIN = minutes(1)

/** The leader of each partition, as far as it is known. */
const leadersOf = async (world: LoadWorld, plans: readonly PartitionPlan[], signal: AbortSignal): Promise<ReadonlyPartitionMap<number>> => {
  const { topics } = await world.backup.topics([...new Set(plans.map(({ target }) => target))], signal)
  const leaders = new PartitionMap<number>()
  for (const { name, partitions } of topics) for (const { partition, leader } of partitions) leaders.set({ topic: name, partition }, leader)
  return leaders
}

/** Why the end of a partition is not certain yet; null when it is. */
const unsettled = (
  plans: readonly PartitionPlan[],
  leaders: ReadonlyPartitionMap<number>,
  ends: ReadonlyPartitionMap<OffsetAnswer>,
  now: Survey,
): string | null => {
  for (const plan of plans) {
    const leader = leaders.get(at(plan)) ?? -1
    const end = ends.get(at(plan))?.offset
    if (leader < 0) return `${nameOf(plan)} has no leader`
    if (end === undefined || !end.known) return `broker ${leader}, which leads ${nameOf(plan)}, does not report its log end offset: ${end?.why ?? 'no answer'}`
    if (end.value !== extentOf(now, plan)?.end) return `broker ${leader}, which leads ${nameOf(plan)}, has records up to ${end.value} that its followers lack`
  }
  return null
}

/**
 * The leader and contents of each partition that has `work` left. kdr does not wait for the other partitions, so their
 * brokers may be down. A leader may hold records of an earlier process of this run that its followers lack: kdr waits
 * until they have them, because it would load them twice otherwise.
 */
export const settledExtents = async (
  world: LoadWorld,
  all: readonly PartitionPlan[],
  work: (now: Survey, plan: PartitionPlan) => boolean,
  signal: AbortSignal,
): Promise<{ readonly now: Survey; readonly leaders: ReadonlyPartitionMap<number> }> => {
  let said: string | null = null
  for (const began = world.clock.monotonic(); ; await world.clock.sleep(SETTLING, signal)) {
    const now = await world.survey(['contents'])
    // A partition that could not be read may have work left.
    const plans = all.filter((plan) => extentOf(now, plan) === null || work(now, plan))
    const leaders = await leadersOf(world, plans, signal)
    const led = new Map<number, TopicPartition[]>()
    for (const plan of plans) {
      const leader = leaders.get(at(plan)) ?? -1
      const rows = led.get(leader)
      if (rows !== undefined) rows.push(at(plan))
      else if (leader >= 0) led.set(leader, [at(plan)])
    }
    const ends = await Promise.all(Array.from(led, ([broker, rows]) => world.kafka.offsets({ ask: 'local-end', broker }, rows, signal)))
    const why = unsettled(plans, leaders, new PartitionMap(ends.flat().map((answer) => [answer, answer])), now)
    if (why === null) return { now, leaders }
    if (why !== said) world.tell({ detail: `waiting: ${why}` })
    said = why
    if (world.stopping.aborted) throw new KdrError('stopped before kdr loaded any records', { code: 'load-stopped', exit: 'stopped' })
    if (world.clock.monotonic() - began > SETTLED_WITHIN)
      throw new KdrError(`${why}; this has not changed for ${formatDuration(SETTLED_WITHIN)}`, {
        code: 'load-stuck',
        hint: 'run kdr diagnose; the loaded records stay, and the same command continues from there',
      })
  }
}
