// The checks of `kdr readiness` for a restore: whether restoring the last backup would fit its time target and the
// disks, whether kdr could log in to an empty cluster, and what the last restore has left undone.

import { adviseOnDiskSpace } from '../../backup/restore/costs.ts'
import { checkRestoreDiskSpace, predictEmptyDisks } from '../../backup/restore/disk-space.ts'
import { describeForecastTime, formatTrialCommand, listForecastRemedies } from '../../backup/restore/forecast.ts'
import { formatRetentionCommand } from '../../backup/restore/options.ts'
import { joinTruncated, unique } from '../../collections.ts'
import { kdr } from '../../model/advice.ts'
import { toEvidence } from '../../model/evidence.ts'
import { formatRetentionReturn } from '../../model/left-changes.ts'
import { plural } from '../../units.ts'
import { describeUnfinishedRestore, findUnfinishedRestore } from '../diagnosis/unfinished-restore.ts'
import { type CheckOutcome, failCheck } from '../findings.ts'
import { REBUILD_LOGIN_FIX } from '../rebuild-login.ts'
import { passReadiness, type ReadinessCheck, type ReadinessFacts, unknownReadiness } from './check.ts'

const checkRestoreTime = ({ restore }: ReadinessFacts): CheckOutcome | null => {
  if (restore === undefined) return null
  if (!restore.known) return unknownReadiness(restore.why, restore.hint, 'low')
  const { forecast } = restore.value
  if (forecast.bytes === 0) return null
  const text = describeForecastTime(forecast)
  const { verdict } = forecast
  const remedies = `plan the flags of a complete loss: ${listForecastRemedies(forecast).join('; ')}`
  if (verdict === 'over') return failCheck(text, remedies)
  // The load may well meet the target, so this is only a warning, which changes no exit code.
  if (verdict === 'too-close')
    return failCheck(text, remedies, forecast.measured === null ? [formatTrialCommand(forecast)] : [], 'low')
  if (forecast.measured !== null && forecast.isWeightGuessed) return unknownReadiness(text, null, 'low')
  // `measured` is set if the forecast rests on a real restore. A mere estimate is a finding of low severity.
  if (forecast.measured !== null) return passReadiness(toEvidence(1, 'restore'), text)
  const fix = 'run a trial where a real restore would run, then delete its topics'
  return failCheck(text, fix, [formatTrialCommand(forecast)], 'low')
}

const checkRestoreSpace = ({ restore, survey }: ReadinessFacts): CheckOutcome | null => {
  if (restore === undefined) return null
  if (!restore.known) return unknownReadiness(restore.why, restore.hint, 'low')
  const { needs, work } = restore.value
  const disks = predictEmptyDisks(survey)
  const { notes, refused } = checkRestoreDiskSpace({ needs, disks, deleted: 0 })
  if (refused !== null)
    return failCheck(`on empty disks like these, ${refused}`, `after a complete loss, ${adviseOnDiskSpace(work)}`)
  const text = `on empty disks like these, ${notes.join('; ')}`
  const areSizesKnown = disks.every(({ freeBytes }) => freeBytes !== null)
  return passReadiness(
    toEvidence(areSizesKnown ? disks.length : 0, 'broker'),
    text,
    unknownReadiness(text, null, 'low'),
  )
}

/**
 * Fails if the retention of restored topics is still switched off. A restore does that so that Kafka does not delete
 * old records at once. The check does not apply if no restore has done so.
 */
const checkSuspendedRetention = ({ suspendedRetention }: ReadinessFacts): CheckOutcome | null => {
  if (suspendedRetention === undefined) return null
  if (!suspendedRetention.known) return unknownReadiness(suspendedRetention.why)
  const suspended = suspendedRetention.value.filter(({ isSuspended }) => isSuspended)
  const names = unique(suspended.map(({ topic }) => topic))
  if (names.length === 0)
    return passReadiness(
      toEvidence(suspendedRetention.value.length, 'topic'),
      'the restored topics have their retention',
    )
  return failCheck(
    `since a restore, the retention of ${plural(names.length, 'topic')} is off, so the disks fill up: ${joinTruncated(names)}`,
    'restore their retention; the backup keeps the restored records that then expire',
    suspended.map(({ backup, toTime, topicPrefix = null, hasSettings }) =>
      hasSettings ? formatRetentionReturn() : formatRetentionCommand({ name: backup, toTime, topicPrefix }),
    ),
  )
}

/** Fails if the cluster shows a restore that has not ended. Otherwise the check does not apply. */
const checkUnfinishedRestore = ({ survey, openRestore }: ReadinessFacts): CheckOutcome | null => {
  const restore = findUnfinishedRestore(survey)
  if (restore === null) return null

  const evidence = describeUnfinishedRestore(restore)
  return openRestore === undefined
    ? failCheck(evidence, 'kdr has no journal of that restore; the diagnosis lists your choices', [kdr('diagnose')])
    : failCheck(evidence, 'resume that run, unless it still works', [kdr('runs', 'resume', openRestore)])
}

const checkRebuildLoginReadiness = ({ rebuildLogin = null }: ReadinessFacts): CheckOutcome | null => {
  if (rebuildLogin === null) return null

  const { state, because, isSuspected } = rebuildLogin
  if (state === 'survives') return passReadiness(toEvidence(1, 'login'), because)
  // Many machines deliberately lack the secrets of this login, which are in the recovery kit.
  if (state === 'unknown') return unknownReadiness(because, REBUILD_LOGIN_FIX, 'low')
  return failCheck(because, REBUILD_LOGIN_FIX, [], isSuspected && 'low')
}

/**
 * The checks of restores. Some answer UNKNOWN with a low severity if kdr cannot open the backup, because many machines
 * deliberately have only the public key of an encrypted backup.
 */
export const RESTORE_READINESS_CHECKS: readonly ReadinessCheck[] = [
  { id: 'unfinished-restore', title: 'Unfinished restore', severity: 'critical', evaluate: checkUnfinishedRestore },
  { id: 'restore-time', title: 'Time of a restore', severity: 'high', evaluate: checkRestoreTime },
  { id: 'restore-space', title: 'Disk space for a restore', severity: 'high', evaluate: checkRestoreSpace },
  { id: 'retention', title: 'Retention after a restore', severity: 'high', evaluate: checkSuspendedRetention },
  { id: 'rebuild-login', title: 'Login for a complete loss', severity: 'high', evaluate: checkRebuildLoginReadiness },
]
