// Recognises followers that copy records, but more slowly than the producers write. Such a follower is not stuck, and
// yet it never catches up.
import { unique } from '../../collections.ts'
import type { TaskProgress } from '../../engine/task.ts'
import { advise } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import type { Survey } from '../../model/survey.ts'
import { formatDuration, type Instant, type Millis, minutes, plural } from '../../units.ts'

/** A lag that grows for less than this may be one burst of writes. */
const MIN_GROWTH_MS = minutes(1)
/** A follower counts as copying for this long after its log has last grown. */
const COPYING_MS = minutes(5)

const REPAIR = 'slow the producers down, or raise num.replica.fetchers and any replication throttle'

/**
 * Returns a function that takes each survey of a wait with its progress, and adds that the lag grows if it does. After
 * `timeout` of that, it ends the wait with this cause.
 */
export const createGrowingLagReporter = (timeout: Millis) => {
  const replicas = new Map<string, { end: number; grewAt: Instant; lowestLag: number }>()
  let best: { readonly left: number; readonly done: number; readonly at: Instant } | null = null

  return ({ lagging, takenAt }: Survey, progress: TaskProgress): TaskProgress => {
    const { state, left, measure, fatalReason } = progress
    if (state !== 'under-way' || left === undefined || fatalReason !== undefined || !lagging.known) return progress
    const done = measure?.done ?? 0
    if (best === null || left < best.left || done > best.done)
      best = { left, done: Math.max(done, best?.done ?? 0), at: takenAt }

    const outrun = lagging.value.filter(({ partition, broker, end, behind }) => {
      if (end === null || behind === null) return false
      const key = `${partition} ${broker}`
      const before = replicas.get(key) ?? { end, grewAt: Number.NEGATIVE_INFINITY, lowestLag: behind }
      const grewAt = end > before.end ? takenAt : before.grewAt
      replicas.set(key, { end, grewAt, lowestLag: Math.min(behind, before.lowestLag) })
      return takenAt - grewAt < COPYING_MS && behind > before.lowestLag
    })
    const duration = takenAt - best.at
    if (outrun.length === 0 || left <= best.left || duration < MIN_GROWTH_MS) return progress

    const followers = nameBrokers(unique(outrun.map(({ broker }) => broker)), 'copies', 'copy')
    const finding = `${followers} more slowly than the producers write: the lag grows`
    if (duration < timeout) return { ...progress, detail: advise`${progress.detail}; ${finding}`, activity: `${left}` }
    const growth = `by ${plural(left - best.left, 'record')} in ${formatDuration(timeout)}`
    return { ...progress, fatalReason: `${finding}, ${growth}`, repair: REPAIR }
  }
}
