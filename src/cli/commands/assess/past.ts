// Reads from this machine's journals which runs have recovered a cluster, and which topics were restored.
import { EXIT_CODES } from '../../../errors.ts'
import type { PastRecovery } from '../../../judgement/assess/baselines.ts'
import type { Restored } from '../../../judgement/assess/types.ts'
import { hasVerified } from '../../../report/result.ts'
import { restoredIn } from '../../../steps/checks/losses.ts'
import { hours, type Instant } from '../../../units.ts'
import type { RunSummary } from '../../run/past-runs.ts'

/** Runs that begin within this time belong to one recovery. */
const ONE_RECOVERY = hours(6)
/** Older recoveries do not count: the operator asks about a recent loss. */
const RECENT = hours(48)

/**
 * The restored topics, oldest first. `runs` has the newest first. Topic ids are unique, so restores of other clusters do not
 * disturb the result.
 */
export const restoredBy = (runs: readonly RunSummary[]): readonly Restored[] =>
  [...runs].reverse().flatMap(({ started, state, lines }) => (started === null || state === 'unreadable' ? [] : restoredIn(lines, Date.parse(started.at))))

export interface Recovery extends PastRecovery {
  readonly path: string
}

const recoveryOf = ({ run, path, finished, folded, lines }: RunSummary, began: Instant): Recovery => {
  const lost = finished?.rpoRecords ?? null
  const isUncounted = lost === null && (finished?.exitCode === EXIT_CODES.breached.code || (folded?.lossAccepted.size ?? 0) > 0)
  const backups = restoredIn(lines, began).map(({ backedUpAt }) => backedUpAt)
  return {
    run,
    path,
    began,
    verified: hasVerified(finished),
    lost,
    mayHaveLost: isUncounted || (folded?.lossSeconds ?? 0) > 0,
    backedUpAt: backups.reduce<Instant | null>((newest, at) => Math.max(newest ?? at, at), null),
  }
}

/** The runs that have changed this cluster, oldest first. `runs` has the newest first. */
export const recoveriesOf = (runs: readonly RunSummary[], cluster: string): readonly Recovery[] =>
  [...runs].reverse().flatMap((summary) => {
    const { started, folded } = summary
    return started?.cluster === cluster && started.platform !== 'store' && folded?.changed === true ? [recoveryOf(summary, Date.parse(started.at))] : []
  })

/** The runs of the latest recovery, oldest first; none if there is none in the last 2 days. */
export const latestRecovery = (all: readonly Recovery[], now: Instant): readonly Recovery[] => {
  if (now - (all.at(-1)?.began ?? 0) > RECENT) return []
  return all.slice(all.findLastIndex(({ began }, at) => began - (all[at - 1]?.began ?? 0) > ONE_RECOVERY))
}
