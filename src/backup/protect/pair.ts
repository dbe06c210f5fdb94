// The task of kdr protect for a pair. In each round, it finds the cluster that the clients use, measures the mirror's
// lag, and saves the positions of that cluster's consumer groups on the other one as bookmarks (see bookmarks.ts). The
// task needs neither a backup store nor a lock, because two processes can save bookmarks side by side.
import { KdrError } from '../../errors.ts'
import { advise, joinAdvice } from '../../model/advice.ts'
import { claimGoodNews, toEvidence } from '../../model/evidence.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import { valueForDisplay } from '../../model/known.ts'
import type { PairSettings } from '../../model/pair/pair.ts'
import type { Clock } from '../../ports/clock.ts'
import type { PairPorts } from '../../ports/pair.ts'
import { readMirroredHeartbeat } from '../../survey/mirror/mirror-topics.ts'
import { awaitsFailback, getBookmarkAgeLimit, readActiveSide, readMirrorLink } from '../../survey/mirror/pair-state.ts'
import { formatDuration, type Instant, minutes, plural, seconds } from '../../units.ts'
import { type BookmarkWritePorts, createBookmarkSaver } from './bookmarks.ts'
import { attemptTask, repeatEvery } from './protector.ts'
import type { PairProtection, ProtectHealth, ProtectStatus } from './status.ts'

export interface ProtectedPair {
  readonly settings: PairSettings
  /** Connects to both clusters. It is called in each round until it succeeds. */
  open(): Promise<{ readonly ports: PairPorts; readonly write: Readonly<Record<string, BookmarkWritePorts>> | null }>
}

const PROTECT_SIDE_TIMEOUT_MS = seconds(15)
const ROUND_TIMEOUT_MS = minutes(2)
/** How often kdr reads the mirror's configuration. */
const LINK_REFRESH_MS = minutes(1)

const noBookmarksError = (why: string) => new KdrError(why, { code: 'no-bookmarks' })

/** Returns the function that runs one round for a pair, and records its results in `protection`. */
const createPairRound = (pair: ProtectedPair, protection: PairProtection, status: ProtectStatus, clock: Clock) => {
  let opened: Awaited<ReturnType<ProtectedPair['open']>> | undefined
  let current: { link: Awaited<ReturnType<typeof readMirrorLink>>; readAt: Instant } | undefined
  let saver: { readonly source: string; readonly save: ReturnType<typeof createBookmarkSaver> } | undefined

  return async (taskSignal: AbortSignal): Promise<void> => {
    const signal = clock.deadline(ROUND_TIMEOUT_MS, taskSignal)
    opened ??= await pair.open()
    const {
      record,
      direction,
      unread: unansweredClusters,
    } = await readActiveSide(opened.ports, PROTECT_SIDE_TIMEOUT_MS, signal)
    const { source, target } = direction
    // `record` is the state of the pair, which kdr keeps on both clusters. `movingTo` is set during a failover or
    // failback.
    if (record?.movingTo != null) throw noBookmarksError(`paused while run ${record.run} moves the clients`)
    if (awaitsFailback(record))
      throw noBookmarksError(
        `paused since the failover to ${source.cluster}: there is no mirror until ${nameCommand('failback')}`,
      )

    if (current?.link.route.source !== source.alias || clock.now() - current.readAt >= LINK_REFRESH_MS)
      current = { link: await readMirrorLink(pair.settings, direction, signal), readAt: clock.now() }
    const { link } = current
    protection.heartbeat = valueForDisplay(await readMirroredHeartbeat(link.target, link.route, signal), null)
    // Save nothing while one cluster does not answer. It may have the record of a later failover, so kdr cannot be sure
    // which cluster is active.
    if (unansweredClusters[0] !== undefined) throw noBookmarksError(unansweredClusters[0])

    if (saver?.source !== source.alias) {
      const { every, keep } = pair.settings.bookmarks
      const write = opened.write?.[target.alias] as BookmarkWritePorts
      saver = { source: source.alias, save: createBookmarkSaver(() => current?.link ?? link, write, keep) }
      status.log('info', `saving bookmarks of ${source.cluster} on ${target.cluster} every ${formatDuration(every)}`)
    }

    const { at, positions, unanchored, problem } = await saver.save(signal)
    protection.saved = { at, positions, unanchored }
    if (problem !== null) throw noBookmarksError(`${plural(unanchored, 'position')} without records: ${problem}`)
  }
}

/** Runs the rounds of all pairs, and resolves once the signal is aborted. */
export const runPairProtectors = async (
  pairs: readonly ProtectedPair[],
  status: ProtectStatus,
  clock: Clock,
  signal: AbortSignal,
): Promise<void> => {
  const protect = (pair: ProtectedPair) => {
    const protection: PairProtection = { settings: pair.settings, heartbeat: null, saved: null }
    status.pairs.push(protection)
    const round = createPairRound(pair, protection, status, clock)
    const task = `bookmarks of ${pair.settings.name}` as const
    return repeatEvery(clock, pair.settings.bookmarks.every, () => attemptTask(status, task, round, signal), signal)
  }
  await Promise.allSettled(pairs.map(protect))
}

/**
 * Judges the health of a kdr protect that has no backup store and only saves bookmarks. It is healthy if every pair has
 * fresh bookmarks.
 */
export const judgeBookmarks = ({ pairs, problems }: ProtectStatus, now: Instant): ProtectHealth => {
  const faults = pairs.flatMap(({ settings, saved }) => {
    const problem = problems.get(`bookmarks of ${settings.name}`)?.text
    const isFresh = saved !== null && now - saved.at <= getBookmarkAgeLimit(settings)
    if (isFresh && (problem === undefined || saved.unanchored === 0)) return []
    const state = saved === null ? 'no bookmarks yet' : `bookmarks that are ${formatDuration(now - saved.at)} old`
    return advise`${settings.name} has ${state}${problem === undefined ? '' : advise`; ${problem}`}`
  })
  // `healthy` needs evidence, and `toEvidence` returns null for a count of 0. So a list without pairs is not healthy.
  const evidence = toEvidence(faults.length === 0 ? pairs.length : 0, 'pair')
  return evidence === null
    ? { status: 'unhealthy', age: null, why: joinAdvice(faults, '; ') || 'kdr protect is starting' }
    : { status: claimGoodNews('healthy', evidence), age: null, why: 'the bookmarks are fresh' }
}
