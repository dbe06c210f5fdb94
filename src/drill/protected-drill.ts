// Prepares a drill that destroys a whole cluster while `kdr protect` backs it up continuously.
//
// The drill writes test records to a topic (the ledger) until the cluster dies. This is timed for the worst case,
// shortly before the next backup. `kdr protect` keeps running through the loss and the recovery, as it would in a real
// incident.
import { runProtector } from '../backup/protect/protector.ts'
import { completeProtectSchedule, type ProtectEvent, ProtectStatus } from '../backup/protect/status.ts'
import { findBackup } from '../backup/read/catalog.ts'
import { writeSavedSurvey } from '../backup/store/saved-surveys.ts'
import { KdrError } from '../errors.ts'
import { advise, kdr, type Message } from '../model/advice.ts'
import { nameCommand } from '../model/kdr-command.ts'
import type { Survey } from '../model/survey.ts'
import { suppressUnhandledRejection } from '../ports/async.ts'
import { poll } from '../ports/retry.ts'
import { takeSavedSurvey } from '../survey/saved-survey.ts'
import { minutes, parseInstant, seconds } from '../units.ts'
import type { DrillLedger } from './ledger.ts'
import {
  type BackedUpDrill,
  DRILL_BACKUP_OPTIONS,
  DRILL_SURVEY_TIMEOUT_MS,
  type DrillBackups,
  planDrillRebuild,
} from './prepare.ts'
import type { DrillDeps } from './report.ts'

/** The drill begins to destroy the cluster this long before the next backup is due. */
const FAULT_LEAD_MS = seconds(2)

/** Waits for the first incremental backup. Throws `backup-incomplete` if kdr protect makes none. */
const waitForIncrement = async ({ ports, interrupt: { signal } }: DrillDeps, status: ProtectStatus) => {
  // `status.moment` is the latest moment to which the cluster can be restored, with the backup that has it.
  const read = () => (status.moment?.backup.startsWith('incremental') === true ? status.moment : null)
  const moment = await poll(ports.clock, read, { until: Boolean, every: seconds(0.25), timeout: minutes(3), signal })
  if (moment !== null) return moment
  const why = [...status.problems.values()][0]?.text ?? 'it is too slow'
  throw new KdrError(advise`kdr protect has made no incremental backup: ${why}`, {
    code: 'backup-incomplete',
    exit: 'backupIncomplete',
  })
}

/**
 * Returns `save`, which the drill calls to start `kdr protect`, and `stop`, which the caller must always call at the
 * end.
 */
export const createProtectedDrill = (deps: DrillDeps, backups: DrillBackups, log: (line: Message) => void) => {
  const [store] = backups.stores
  const { clock, kafka, backup } = deps.ports
  const { signal } = deps.interrupt
  const stopping = new AbortController()
  let running: Promise<void> = Promise.resolve()

  const stop = (): Promise<void> => {
    stopping.abort()
    return running.catch(() => {})
  }

  const onEvent = (event: ProtectEvent): void => {
    if (event.type === 'protect.backup') log(`kdr protect: ${event.backup.name} ${event.backup.status}`)
    else if (event.level !== 'detail') log(advise`kdr protect: ${event.text}`)
  }

  const save = async (ledger: DrillLedger, { target: { cluster } }: Survey): Promise<BackedUpDrill> => {
    const [status, schedule] = [new ProtectStatus(clock, onEvent), completeProtectSchedule({})]
    // The ledger is one of kdr's internal topics, which `*` does not match. So it has to be named.
    const topics = ['*', ledger.topic]
    const options = { ...DRILL_BACKUP_OPTIONS, type: 'auto', topics, holder: nameCommand('drill') } as const
    const takeSurvey = (until: AbortSignal) =>
      takeSavedSurvey(deps.ports, { cluster, timeout: DRILL_SURVEY_TIMEOUT_MS }, until)
    const ports = { backup, kafka, schemas: async () => null, store, clock }
    const setup = {
      cluster,
      options,
      ports,
      schedule,
      keyring: null,
      deletions: null,
      takeSurvey,
      resumeCommand: kdr('backup', 'create'),
    }
    running = suppressUnhandledRejection(runProtector(setup, status, stopping.signal))

    const moment = await waitForIncrement(deps, status)

    // Wait for the worst case, which is just before the next backup.
    await clock.sleep(moment.at + schedule.every - FAULT_LEAD_MS - clock.now(), signal)
    const before = await takeSurvey(signal)
    await writeSavedSurvey(store, before, signal)

    // The last backup is known only after the cluster has died.
    const afterFault = async (): Promise<void> => {
      await ledger.stop()
      const { date } = await findBackup(store, 'latest', signal)
      ledger.markBackupStart(parseInstant(date))
    }

    return { ...planDrillRebuild(backups, topics), before, afterFault, clear: () => stop().then(backups.remove) }
  }

  return { save, stop }
}
