// Moves leaders a part at a time. A broker writes a file to its disk for each partition that it begins to lead, one after the other, and
// clients wait for that: all at once, thousands of partitions would have no leader that answers for half a minute.
import { KdrError } from '../../errors.ts'
import { isSkewed } from '../../judgement/plans/leaders.ts'
import { partitionName } from '../../model/partitions.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { plural, seconds } from '../../units.ts'

/** Clients wait about a second for so many, where a disk needs 4 ms for each file. */
export const AT_ONCE = 250
const PAUSE = seconds(0.2)
/** How long kdr waits until one more partition of a part answers. */
const PATIENCE = seconds(45)
/** How long kdr waits until Metadata names the new leaders of a part. */
const SHOWING = seconds(10)

/** Errors that end the wait, too: the leader answers, but too few replicas are in sync; or the topic was deleted meanwhile. */
const ANSWERS: ReadonlySet<string> = new Set(['OFFSET_NOT_AVAILABLE', 'UNKNOWN_TOPIC_OR_PARTITION'])

/** The old leader answers until it learns of the election, so kdr first waits for Metadata to name the new one. This only sets the pace: it never fails. */
const untilShown = async ({ clock, kafka }: WriteWorld, elected: readonly TopicPartition[], signal: AbortSignal): Promise<void> => {
  const names = new Set(elected.map(partitionName))
  const topics = [...new Set(elected.map(({ topic }) => topic))]
  for (const end = clock.monotonic() + SHOWING; names.size > 0 && clock.monotonic() < end; await clock.sleep(PAUSE, signal)) {
    const seen = await kafka.glance(topics, signal).catch(() => null)
    if (seen?.rows.some((row) => isSkewed(row) && names.has(partitionName(row))) !== true) return
  }
}

/** Waits until every partition has a leader that answers, whichever that is: an election may have been refused. */
const untilAnswered = async ({ clock, kafka }: WriteWorld, part: readonly TopicPartition[], signal: AbortSignal): Promise<void> => {
  let open = part
  let heard = clock.monotonic()
  for (;;) {
    const offsets = await kafka.offsets({ ask: 'high-watermark' }, open, signal)
    const silent = offsets.flatMap(({ offset, ...at }) => (offset.known || ANSWERS.has(offset.why) ? [] : [{ ...at, why: offset.why }]))
    const [first] = silent
    if (first === undefined) return
    if (silent.length < open.length) heard = clock.monotonic()
    if (clock.monotonic() - heard > PATIENCE) {
      const words = `${plural(silent.length, 'partition')} without a leader that answers, the first is ${partitionName(first)}: ${first.why}`
      throw new KdrError(words, { code: 'leader-silent' })
    }
    open = silent
    await clock.sleep(PAUSE, signal)
  }
}

/** Ends when every partition has a leader that answers. Throws `leader-silent`, and after the first Ctrl-C its reason, between two parts. */
export const electInParts = async (world: WriteWorld, partitions: readonly TopicPartition[], signal: AbortSignal): Promise<void> => {
  const total = partitions.length
  const tell = (done: number) =>
    world.tell({ detail: `${done} of ${total} partitions have an elected leader that answers`, measure: { done, total, unit: 'leaders' } })
  tell(0)
  for (let at = 0; at < total; at += AT_ONCE) {
    world.stopping.throwIfAborted()
    const part = partitions.slice(at, at + AT_ONCE)
    const refused = await world.change.kafka.electLeaders('preferred', part, signal)
    const elected = part.filter((each) => !refused.has(partitionName(each)))
    // After the last part, the step itself waits for the leaders.
    if (at + AT_ONCE < total) await untilShown(world, elected, signal)
    await untilAnswered(world, part, signal)
    tell(at + part.length)
  }
}
