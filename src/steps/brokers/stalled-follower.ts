// Decides whether a broker that serves still needs the restart that kdr has advised for its stalled replicas.
import { valueOr } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import { listPartitionRows, STANDARD_ASPECTS, type Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { seconds } from '../../units.ts'
import { surveyUntil } from '../polling.ts'

const WATCH_MS = seconds(30)

/** The log end offset of each replica of the broker that is not in sync, by partition; null: it is not known. */
const listLaggingEnds = (now: Survey, broker: number): ReadonlyMap<string, number | null> => {
  const ends = new Map(
    valueOr(now.lagging, []).flatMap((each) => (each.broker === broker ? [[each.partition, each.end] as const] : [])),
  )
  const behind = listPartitionRows(now).filter(
    ({ leader, replicas, isr }) => leader >= 0 && replicas.includes(broker) && !isr.includes(broker),
  )
  return new Map(behind.map(formatPartition).map((name) => [name, ends.get(name) ?? null]))
}

/** Whether a replica of the broker stays out of sync, and copies nothing, while kdr watches it. */
export const hasStalledReplica = async (world: ReadWorld, broker: number): Promise<boolean> => {
  let unmoved: ReadonlyMap<string, number | null> | null = null
  const haveAllMoved = (now: Survey): boolean => {
    const ends = listLaggingEnds(now, broker)
    unmoved = new Map([...(unmoved ?? ends)].filter(([name, end]) => ends.get(name) === end))
    return unmoved.size === 0
  }

  const last = await surveyUntil(world, haveAllMoved, {
    aspects: [...STANDARD_ASPECTS, 'lagging'],
    every: seconds(3),
    timeout: WATCH_MS,
    onWait: () => world.reportProgress({ detail: `watching whether the replicas on broker ${broker} make progress` }),
  })
  return !haveAllMoved(last)
}
