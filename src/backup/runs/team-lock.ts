// The lock of a cluster in the backup store, which keeps colleagues from running a recovery or restore on that cluster
// at the same time. The lock never expires. Its holder keeps working when it cannot reach the store, so a missing
// renewal does not prove that it has stopped. The lock changes hands by --take-over, or by proof that its holder is
// gone (see `mayTakeTeamLock`).

import { createHash } from 'node:crypto'
import * as v from 'valibot'
import { KdrError } from '../../errors.ts'
import { type TargetIdentity, toKafkaIdentity, toSharedIdentity } from '../../model/node.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { TeamLock } from '../../ports/run-store.ts'
import type { ProcessIdentity, ProcessLiveness } from '../../ports/workers.ts'
import { formatInstant, type Instant, isInstant, type Millis, seconds } from '../../units.ts'
import { parseJsonOrThrow, validateStoredJson } from '../format/json.ts'
import type { RunTurn } from './journal-copy.ts'
import type { VersionContent } from './versions.ts'

export const TEAM_LOCKS_FOLDER = 'runs/locks/'

export const TEAM_LOCK_RENEWAL_MS: Millis = seconds(15)
/**
 * If a lock has not been renewed for this long, which is three missed renewals, kdr no longer knows whether its holder
 * is running.
 */
const TEAM_LOCK_SILENCE_MS: Millis = 4 * TEAM_LOCK_RENEWAL_MS

export const toTeamLockName = (target: Parameters<typeof toSharedIdentity>[0]): string =>
  `${TEAM_LOCKS_FOLDER}${createHash('sha256').update(toSharedIdentity(target)).digest('hex').slice(0, 32)}`

export interface TeamLockClaim extends Pick<TargetIdentity, 'platform' | 'cluster'> {
  readonly name: string
  readonly aliasOf?: string
}

/**
 * Lists the locks that a run needs. Colleagues may reach one cluster in different ways, for example through Kubernetes
 * or with --bootstrap. So a run locks both its own way of reaching the cluster and Kafka's cluster id. The order is
 * fixed, so that two runs on the same clusters cannot each get one of the locks.
 */
export const listLockClaims = ({ targets, clusterIds = [] }: RunTurn): readonly TeamLockClaim[] => {
  const byName = (one: TeamLockClaim, other: TeamLockClaim) => (one.name < other.name ? -1 : 1)
  const mainLocks = targets.map((target) => ({ ...target, name: toTeamLockName(target) }))
  const aliases = clusterIds.map(({ target, id }) => {
    // The lock of a cluster id has the name that a run with only --bootstrap would use as its main lock.
    const alias = { cluster: target.cluster, platform: 'process', identity: toKafkaIdentity(id) } as const
    return { ...alias, name: toTeamLockName(alias), aliasOf: toTeamLockName(target) }
  })
  return [...mainLocks.sort(byName), ...aliases.filter(({ name, aliasOf }) => name !== aliasOf).sort(byName)]
}

const recordSchema = v.object({
  run: v.string(),
  cluster: v.string(),
  process: v.object({
    user: v.string(),
    host: v.string(),
    machine: v.string(),
    namespace: v.string(),
    boot: v.string(),
    pid: v.number(),
    processStart: v.string(),
  }),
  since: v.custom<Instant>(isInstant),
  /** `crashed` means that the process has ended, but the run has not. */
  state: v.picklist(['held', 'crashed', 'released']),
  /**
   * This is set in the lock of a cluster id, and names the run's main lock. The lock of the id counts only while the
   * same process holds that main lock.
   */
  aliasOf: v.optional(v.string()),
})
export type TeamLockRecord = v.InferOutput<typeof recordSchema>

/** Parses a stored lock. Throws `lock-unreadable`. */
export const parseTeamLock = (store: BackupStoreReader, { object, content }: VersionContent): TeamLockRecord => {
  const toError = (why: string) =>
    new KdrError(`${object.name} in ${store.location} is not a lock (${why}); remove it`, { code: 'lock-unreadable' })
  return validateStoredJson(recordSchema, parseJsonOrThrow(String(content), toError), toError)
}

/** Returns whether both identities are of one process. The start time tells apart processes that had the same pid. */
export const isSameProcess = (one: ProcessIdentity, other: ProcessIdentity): boolean =>
  (['host', 'namespace', 'pid', 'processStart'] as const).every((field) => one[field] === other[field])

/** Returns a lock with the state of its holder, or null if it is free. `age` is the time since its last renewal. */
export const toTeamLock = (
  name: string,
  { run, cluster, process, since, state }: TeamLockRecord,
  age: Millis,
  processes: ProcessLiveness,
): TeamLock | null => {
  if (state === 'released') return null
  const { user, host, pid, processStart } = process
  const isGone = state === 'crashed' || processes.isGone(process)
  const alive = !isGone && (Math.abs(age) < TEAM_LOCK_SILENCE_MS || 'unknown')
  // A lock in the store has no fencing token (`fence`), so that is always 0.
  return { name, cluster, holder: { run, user, host, pid, processStart, since, fence: 0 }, alive }
}

interface TeamLockRequest {
  readonly run: string
  readonly takeOver: string | null
  readonly platform: string
}

/**
 * Returns whether a run may take a lock that another process has. It may if --take-over names the holder, or if the
 * lock is its own from an earlier process that has ended. On Kubernetes it may take any lock that is no longer renewed,
 * because a Kubernetes Lease already keeps other runs out.
 */
export const mayTakeTeamLock = ({ holder, alive }: TeamLock, { run, takeOver, platform }: TeamLockRequest): boolean =>
  holder.run === takeOver || (holder.run === run && alive === false) || (platform === 'kubernetes' && alive !== true)

export const describeTeamLock = ({ cluster, holder, alive }: TeamLock): string => {
  const states = {
    true: 'it is running',
    false: 'its process is gone',
    unknown: 'it is silent, but may still work without the store',
  }
  const who = `${holder.user}@${holder.host}, pid ${holder.pid}, since ${formatInstant(holder.since)}`
  return `${cluster} is locked by run ${holder.run} (${who}; ${states[`${alive}`]})`
}
