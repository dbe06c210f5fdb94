// The check of `kdr readiness` that a recent drill has restored this cluster's real backup into a disposable cluster,
// and found the result equal to the backup.

import { kdr } from '../../model/advice.ts'
import { toEvidence } from '../../model/evidence.ts'
import type { Instant } from '../../units.ts'
import { type CheckOutcome, failCheck } from '../findings.ts'
import {
  describeAge,
  passReadiness,
  type ReadinessCheck,
  type ReadinessFacts,
  type StoredBackupDrill,
  unknownReadiness,
} from './check.ts'

/**
 * Picks the drill to judge by. This is the newest one, unless the last drill of all topics has failed after `since`. A
 * later drill of only some topics does not make up for that failure.
 */
const findDecisiveDrill = (drills: readonly StoredBackupDrill[], since: Instant): StoredBackupDrill | undefined => {
  const newestFirst = drills.toSorted((a, b) => b.at - a.at || Number(a.hasPassed) - Number(b.hasPassed))
  const ofAllTopics = newestFirst.find(({ hasAllTopics }) => hasAllTopics)
  return ofAllTopics?.hasPassed === false && ofAllTopics.at >= since ? ofAllTopics : newestFirst[0]
}

const checkBackupDrill = ({ backupDrills, survey: { takenAt: now }, limits }: ReadinessFacts): CheckOutcome | null => {
  if (backupDrills === undefined) return null
  const { cluster, results } = backupDrills
  if (!results.known) return unknownReadiness(results.why, results.hint, 'low')

  const drill = kdr('drill', 'complete-loss', '--backup-of', cluster)
  const commands = [drill, kdr('readiness', 'install', '--drill-backup')]
  const fix = 'restore the backup into a disposable lab, then do it every month'
  const last = findDecisiveDrill(results.value, now - limits.drill)
  if (last === undefined) return failCheck('no drill has restored a backup of this cluster', fix, commands, 'low')

  const topics = last.hasAllTopics ? 'all topics' : 'chosen topics'
  const text = `the last drill of the backup, with ${topics}, is ${describeAge(now, last.at)}`
  if (!last.hasPassed)
    return failCheck(`${text} and failed`, `read why in ${last.file}, repair that, and drill again`, [drill])
  if (now - last.at > limits.drill) return failCheck(text, fix, commands, 'low')
  return passReadiness(toEvidence(1, 'drill'), text)
}

export const BACKUP_DRILL_CHECK: ReadinessCheck = {
  id: 'backup-drill',
  title: 'Drill of the real backup',
  severity: 'high',
  evaluate: checkBackupDrill,
}
