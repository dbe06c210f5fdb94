// The last task of a rebuild, and of a start on kept volumes: it sees that kdr protect backs the cluster up again, or
// leaves a to-do. It cannot fail a recovery.

import { PROTECT_NAME_PATTERN } from '../../backup/format/layout.ts'
import { BACKUPS_TASK_ID, type BackupsAfterRebuild, readBackupsSince } from '../../backup/protect/after-rebuild.ts'
import { compact } from '../../collections.ts'
import { decide, inspect, type Task } from '../../engine/task.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { hasFacts } from '../../model/facts.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import type { FollowUp } from '../../model/verdict.ts'
import { callWithin } from '../../ports/async.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import { poll } from '../../ports/retry.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { type Instant, parseInstant, seconds } from '../../units.ts'
import type { RestoreContext } from '../restore/context.ts'
import {
  adviseOnPause,
  formatBackupCommand,
  type noteFinishedRestore,
  type StoreOpener,
} from '../restore/note-restore.ts'
import { MISSING_SETS_TASK_ID } from './missing-sets.ts'

/** kdr protect makes a backup every 10 s, and saves the state of an idle cluster every minute. */
const PROTECT_WAIT_MS = seconds(75)
const PROTECT_POLL_MS = seconds(3)
const BACKUP_LIST_TIMEOUT_MS = seconds(30)

/** Lends the backup store to `work`. */
export type StoreUser = <T>(work: (store: BackupStore) => Promise<T>) => Promise<T>

/** What a run has restored. A start on kept volumes has none of it. */
interface Restored {
  readonly restore: RestoreContext
  readonly note: ReturnType<typeof noteFinishedRestore>
  /** The id of the cluster that was backed up. */
  readonly formerId: string | null
}

/** Returns when the last topic was opened, or without a restore when the last broker started. Null: not known. */
const findReturnTime = (world: ReadWorld, now: Survey, isRestored: boolean): Instant | null => {
  if (isRestored) {
    const openedAt = world.listOpened().findLast(({ topics }) => topics.length > 0)?.at
    return openedAt === undefined ? null : parseInstant(openedAt)
  }
  const brokers = valueOrSafeChoice(now.members, []).filter(({ roles }) => roles.includes('broker'))
  const starts = compact(brokers.map(({ startedAt }) => valueOrSafeChoice(startedAt, null)))
  return starts.length === 0 ? null : Math.max(...starts)
}

const describeBackupsAfterRebuild = (
  { state, backup, protect }: BackupsAfterRebuild,
  createCommand: Message,
): Message => {
  const name = nameCommand('protect')
  if (protect === 'running') return `${name} is running again; the newest backup is ${backup}`
  const seen = backup === null ? 'none seen since the recovery' : `the newest is ${backup}`
  if (protect === 'gone') return `${seen}, and ${name} is GONE`
  if (state === 'paused') return `${seen}, and ${name} may stay PAUSED`
  if (protect === 'waiting') return `${seen}; ${name} runs, but has not finished one yet`
  if (backup !== null) return `running again; ${seen}`
  return advise`${protect === 'unknown' ? 'kdr could not look for new backups' : seen}. To make one, run ${createCommand}`
}

const adviseOnProtect = ({ state, protect }: BackupsAfterRebuild, restored?: Restored): FollowUp<Message> | null => {
  const name = nameCommand('protect')
  const list = kdr('backup', 'list', ...(restored ? ['--store', restored.restore.options.store] : []))
  if (protect === 'gone')
    return {
      text:
        `${name} is gone, so new records are not backed up. Start it again from the files in your recovery kit, ` +
        'with its credentials. To print those files again, add your former flags to',
      command: kdr('readiness', 'install', 'protect'),
    }
  if (protect === 'waiting' && state !== 'paused')
    return {
      text:
        `check that ${name} finishes a backup; a full one takes time. If it does not, its log says why. ` +
        "In a Kubernetes namespace of its own, it needs its Roles in Kafka's again",
      command: list,
    }
  return protect === 'unknown' && PROTECT_NAME_PATTERN.test(restored?.restore.options.name ?? '')
    ? { text: `check that ${name} makes backups again, because kdr could not`, command: list }
    : null
}

interface BackupCheck {
  readonly useStore: StoreUser | undefined
  readonly restored?: Restored | undefined
  /** Set in a recovery of nodes, whose ending has no line on backups. It checks them only if it returns true. */
  readonly isNeeded?: (world: ReadWorld) => boolean
}

const checkBackupsContinue = ({ useStore, restored, isNeeded }: BackupCheck): Task =>
  decide<BackupsAfterRebuild>({
    id: BACKUPS_TASK_ID,
    title: 'Check whether backups run again',
    why: 'Until the next backup, a second loss takes everything that clients write from now on.',
    budget: { expected: seconds(1) },
    // The ending of a rebuild shows the result.
    isRoutine: ({ protect }) => isNeeded === undefined || protect === 'unused',
    brief: true,
    migrate: (old) => ({ protect: 'unknown', ...old }),
    resolve: async (world) => {
      if (isNeeded?.(world) === false) return { nothing: 'nothing of the deployment was lost' }
      if (useStore === undefined) return { nothing: 'there is no backup store' }
      const now = await world.survey(['partitions'])
      if (isProjected(now)) return { nothing: 'kdr checks this after the recovery' }
      const isPaused = restored !== undefined && restored.note.getResult()?.obstacle !== null
      const unseen = { backup: null, protect: 'unknown' } as const
      const since = findReturnTime(world, now, restored !== undefined) ?? world.clock.now()
      const read = async () => {
        if (!hasFacts(now, 'clusterId')) return unseen
        const ids = { clusterId: now.clusterId.value, formerId: restored ? restored.formerId : now.clusterId.value }
        return callWithin(world.clock, BACKUP_LIST_TIMEOUT_MS, (signal) =>
          useStore((store) => readBackupsSince(store, { ...ids, since, now: world.clock.now() }, signal)),
        ).catch(() => unseen)
      }
      const { backup, protect } = await poll(world.clock, read, {
        until: (found) => found.protect !== 'waiting' || isPaused || world.interruptSignal.aborted,
        every: PROTECT_POLL_MS,
        timeout: PROTECT_WAIT_MS,
        onWait: () => world.reportProgress({ detail: `waiting for a backup of ${nameCommand('protect')}` }),
      })
      const withoutBackup = isPaused ? 'paused' : 'allowed'
      return { target: { state: backup === null ? withoutBackup : 'running', backup, protect } }
    },
    summary: (found) =>
      describeBackupsAfterRebuild(found, restored ? formatBackupCommand(restored.restore) : kdr('backup', 'create')),
    followUps: (found) =>
      compact([
        found.state === 'paused' &&
          restored !== undefined &&
          restored.note.getResult() === undefined &&
          adviseOnPause(restored.restore, 'this run has not restored every topic'),
        adviseOnProtect(found, restored),
      ]),
  }).step

/** A lost namespace hides what kdr may not apply in it, so only the finished cluster shows that. */
const listUnappliedObjects = (): Task =>
  inspect<{ readonly unapplied: readonly FollowUp[] }>({
    id: 'list-unapplied-objects',
    title: 'List the objects of the deployment that kdr may not apply',
    why: 'Kafka runs without them, but kdr protect may need them.',
    aspects: ['deployment'],
    budget: { expected: seconds(1) },
    isRoutine: () => true,
    resolve: async (world) => {
      const { deployment } = await world.survey(['deployment'], (now) => [now.deployment])
      if (!deployment.known)
        return {
          nothing: `not checked: ${deployment.why}`,
          warning: { toDo: 'check that the whole deployment is applied' },
        }
      const { unapplied } = deployment.value
      return unapplied === undefined ? { nothing: 'there are none' } : { target: { unapplied } }
    },
    summary: () => 'the ending has the command that applies them',
    followUps: ({ unapplied }) => unapplied,
  })

/** Builds the tasks with which a rebuild ends. */
export const checkRebuiltProtection = (openStore: StoreOpener, restored?: Restored): readonly Task[] => [
  listUnappliedObjects(),
  checkBackupsContinue({ useStore: async (work) => work((await openStore()).store), restored }),
]

/** Builds the last task of a recovery of nodes. If their StatefulSets were lost, kdr protect may have gone with them. */
export const checkProtectionAfterLostSets = (useStore: StoreUser | undefined): Task =>
  checkBackupsContinue({ useStore, isNeeded: ({ incident }) => incident.listChanges(MISSING_SETS_TASK_ID).length > 0 })
