// Watches a mirror that kdr has just started during a failover or failback. The mirror must copy the records after the
// offsets at which kdr told it to begin, and no others. If its target gets more records than that, it is copying old
// records back to where they came from.
//
// `which` selects one of the two mirrors between the clusters. In this file, the "source" is the cluster that this
// mirror reads, and the "target" is the one that it writes. A `log` is a partition on the source, and its `copy` is on
// the target.
import { compact, sumBy } from '../../collections.ts'
import { onKdrError } from '../../errors.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { findEndOffset, hasMirrorWorkers, refuseMirrorSettings } from '../../judgement/guards/pair.ts'
import { getMirrorSides, getPair, type MirrorSideName } from '../../judgement/pair.ts'
import { advise, type Message } from '../../model/advice.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import { isTopicMirrored, toTargetTopic } from '../../model/pair/mirror.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { describeExistingLogs, hasLastRecord } from '../../survey/mirror/compare.ts'
import { clampOffset, type MirrorLink, readCommitted, requireMirrorLog } from '../../survey/mirror/records.ts'
import { toMirrorLink } from '../../survey/pair/observe-pair.ts'
import { formatDuration, minutes, seconds } from '../../units.ts'
import { PAIR_ASPECTS, type PairMove } from './context.ts'

/** A watched partition. The mirror may copy from offset `first` on, and the copy ended at `base` before the start. */
export interface SeededPartition extends TopicPartition {
  readonly first: bigint
  readonly base: bigint
}

/**
 * Measures the mirror's progress. The result has these fields for each partition:
 * - `got`: how many records the mirror has copied since it started.
 * - `allowed`: the most records that it should have copied by now.
 * - `due`: how many records were waiting to be copied when it started, according to the survey `start`.
 * - `isBehind`: whether the copy still lacks some of those waiting records.
 */
const measureCopies = async (
  link: MirrorLink,
  rows: readonly SeededPartition[],
  start: Survey,
  signal: AbortSignal,
) => {
  const toCopy = ({ topic, partition }: TopicPartition) => ({ topic: toTargetTopic(link.route, topic), partition })
  // Read the target before the source. In the other order, the target could have records beyond the source's end
  // offset, which would look like too many.
  const copies = await describeExistingLogs(link.target, rows.map(toCopy), signal)
  const logs = await describeExistingLogs(link.source, rows, signal)
  const existing = rows.filter((row) => logs.get(row) !== undefined)

  return mapConcurrently(existing, 8, async (row) => {
    const log = requireMirrorLog(logs, row)
    const copy = copies.get(toCopy(row)) && requireMirrorLog(copies, toCopy(row))
    const allowed = Math.max(0, Number(log.highWatermark - row.first))
    let got = Number((copy?.end ?? 0n) - row.base)
    if (copy !== undefined && got > allowed) {
      // There seem to be too many. Count the records instead of the offsets, because an exactly-once mirror also writes
      // transaction markers.
      got = 0
      for await (const { length } of readCommitted(link.target, copy, clampOffset(row.base, copy), copy.end, signal))
        got += length
    }

    // This is the part of the log that was waiting to be copied when the mirror started.
    const dueRange = {
      ...log,
      start: clampOffset(row.first, log),
      end: clampOffset(findEndOffset(start, row) ?? 0n, log),
    }

    // The mirror has caught up if nothing was waiting, or if the copy has the last waiting record. If the copies get
    // other timestamps or are transformed, kdr cannot recognise that record, so any copied record counts.
    const hasCaughtUp =
      dueRange.start >= dueRange.end ||
      (copy !== undefined &&
        ((got > 0 && (copy.appendTime || link.settings?.transforms === true)) ||
          (await hasLastRecord(link, dueRange, () => copy, false, signal))))

    return {
      name: formatPartition(row),
      got,
      allowed,
      due: Math.max(0, Number(dueRange.end - dueRange.start)),
      isBehind: !hasCaughtUp,
    }
  })
}

/** How long a mirror that has not caught up may go without progress. */
const MIRROR_STALL_TIMEOUT_MS = minutes(4)
/**
 * How long kdr keeps watching a mirror that has caught up. The less kdr knows that the mirror has really started, the
 * longer it watches: the mirror has copied something (`copies`), it is known to run (`runs`), or neither (`none`).
 */
const MIRROR_WATCH_MS = { copies: seconds(3), runs: seconds(20), none: minutes(1) } as const

/**
 * Watches until the mirror has caught up, copies too much, or stalls. `start` is the survey from before it started. In
 * the result, `hasCopied` says whether a record or a heartbeat has been copied since.
 */
export const watchMirror = async (
  world: ReadWorld,
  move: PairMove,
  which: MirrorSideName,
  { start, rows }: { readonly start: Survey; readonly rows: readonly SeededPartition[] },
  signal: AbortSignal,
): Promise<{ readonly hasCopied: boolean } | { readonly problem: Message }> => {
  const { source, target } = move[which]
  const startedAt = world.clock.now()
  const atStart = getMirrorSides(start, which)
  for (let lastChange = { activity: '', since: 0 }; ; await world.clock.sleep(seconds(1), signal)) {
    const now = await world.survey(PAIR_ASPECTS)
    const { mirror, opposite } = getMirrorSides(now, which)
    const refusal = refuseMirrorSettings(now, which)
    // A dedicated MirrorMaker shows its settings only once it runs. Give up if they are certainly wrong, which is the
    // case if the refusal cannot be forced.
    if (refusal?.force === null) return { problem: advise`${refusal.because}: ${refusal.instead}` }

    // If this mirror's settings are not known yet, assume that it copies the same topics as the opposite one.
    const mirrored = rows.filter(({ topic }) =>
      isTopicMirrored(atStart.mirror.route, mirror.settings ?? opposite.settings, topic),
    )
    const link = toMirrorLink(move[which], { ...mirror, route: atStart.mirror.route })
    const measuredOrError = await measureCopies(link, mirrored, atStart.origin, signal).catch(
      onKdrError(signal, ({ message }) => message),
    )
    const measured = typeof measuredOrError === 'string' ? [] : measuredOrError

    const excess = measured.flatMap(({ name, got, allowed }) => (got > allowed ? `${got - allowed} in ${name}` : []))
    if (excess.length > 0)
      return {
        problem: `${target.cluster} has got more records than ${source.cluster} had to copy: ${joinTruncated(excess)}`,
      }

    const behind = measured.filter(({ isBehind }) => isBehind)
    // The obstacle is the first reason why the mirror does not count as caught up yet.
    const [obstacle] = compact([
      typeof measuredOrError === 'string' && measuredOrError,
      mirror.control !== 'manual' && mirror.state !== 'running' && mirror.detail,
      behind.length > 0 && `${target.cluster} lacks new records of ${joinTruncated(behind.map(({ name }) => name))}`,
    ])

    // A mirror that has never run has no first heartbeat. An old one that kdr reads only now proves nothing.
    const lastHeartbeat = valueOrSafeChoice(atStart.mirror.heartbeat, startedAt)
    const hasCopied =
      measured.some(({ got }) => got > 0) || (mirror.heartbeat.known && mirror.heartbeat.value > lastHeartbeat)
    const runs = mirror.control === 'connect' || (mirror.settings !== null && hasMirrorWorkers(now, which))
    const evidence = (hasCopied && 'copies') || (runs ? 'runs' : 'none')

    // The waiting time starts again whenever `activity` changes: when the mirror has copied more of what is due, or,
    // once it has caught up, when there is other evidence that it runs. A failed measurement changes nothing.
    const activity = obstacle === undefined ? evidence : String(sumBy(behind, ({ got }) => got))
    const hasAdvanced =
      typeof measuredOrError === 'string' ? lastChange.activity === '' : activity !== lastChange.activity
    if (hasAdvanced) lastChange = { activity, since: getPair(now).endedAt }
    const waited = getPair(now).endedAt - lastChange.since
    if (obstacle === undefined && waited >= MIRROR_WATCH_MS[evidence]) return { hasCopied }
    if (waited >= MIRROR_STALL_TIMEOUT_MS)
      return { problem: `no progress for ${formatDuration(MIRROR_STALL_TIMEOUT_MS)}: ${obstacle}` }

    const done = sumBy(measured, ({ got, due }) => Math.min(got, due))
    const measure = { done, total: sumBy(measured, ({ due }) => due), unit: 'records' }
    const detail = obstacle ?? 'watching that it copies no record twice'
    // Report only when something has changed.
    if (waited === 0) world.reportProgress({ detail, ...(behind.length > 0 && { measure }) })
  }
}
