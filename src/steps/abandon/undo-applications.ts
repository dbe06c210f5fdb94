// Starts the applications that an abandoned rebuild has stopped, if its restore is complete or the operator asks for
// it. Otherwise they stay stopped. Their number of instances is kept on the platform, where the next rebuild finds it.

import { matchRunTopic, type RestoreRun, readRestoreRun } from '../../backup/restore/restore-run.ts'
import type { AbandonOptions } from '../../engine/abandonment.ts'
import type { Task } from '../../engine/task.ts'
import { findUnfinishedRestore } from '../../judgement/diagnosis/unfinished-restore.ts'
import { joinTruncatedBy, joinTruncatedNames } from '../../judgement/findings.ts'
import { explainUnread, hasFacts, listAllPartitions } from '../../model/facts.ts'
import { mayStillCome } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { type FoundApplications, startApplications } from '../applications/applications.ts'
import type { AbandonedRun } from './close-run.ts'
import { needsTopicChoice, readAbandonedRestore } from './restore.ts'
import { type Obstacle, type UndoContext, undoIfSafe } from './undo.ts'

/** A rebuild reaches this task once the records, the offsets of the groups and the schemas are back. */
const FIRST_START_ID = 'start-registry'

/** Returns why the journals and the operator's choices keep the applications stopped, or null if they do not. */
const explainWaiting = (
  { lines }: AbandonedRun,
  restore: RestoreRun | null,
  { topics, startApplications: isAsked }: AbandonOptions,
): string | null => {
  // A later rebuild starts the applications itself, but `kdr backup restore` does not.
  if (restore?.completedBy?.kind === 'restore-backup') return null
  const isComplete = lines.some((line) => 'step' in line && line.step === FIRST_START_ID)
  const isOpen = restore !== null && restore.opened.topics.length > 0 && !needsTopicChoice(restore)
  if (!isComplete && !isOpen && topics !== 'keep')
    return `the restore is unfinished. The next rebuild starts them${isAsked ? '. To do without it, add --topics keep' : ''}`
  if (isAsked) return null
  if (topics === 'delete') return 'the run had already opened the topics that you wanted to delete'
  return isComplete ? null : 'records, offsets or schemas may be missing, so their start needs --start-applications'
}

/** `restored` is the restore whose topics the cluster must still have. */
const findApplicationStartObstacle = (restored: RestoreRun | null, now: Survey): Obstacle => {
  if (!hasFacts(now, 'partitions'))
    return { ...explainUnread(now, 'partitions'), isFinal: !mayStillCome(now.partitions) }
  if (findUnfinishedRestore(now) !== null) return { blocked: 'the cluster shows an unfinished restore' }
  const fenced = now.restoreSigns?.fenced
  if (fenced?.known === false && mayStillCome(fenced)) return { unknown: `kdr could not read the ACLs: ${fenced.why}` }

  const lost = [...(restored?.topics.values() ?? [])].filter((topic) => {
    const live = now.partitions.value.topic(topic.name)
    return matchRunTopic(topic, live && { id: live.id, hasLoadMarker: false }) === 'other'
  })
  if (lost.length > 0) return { blocked: `the cluster no longer has the restored ${joinTruncatedNames(lost)}` }
  const offline = listAllPartitions(now).filter(({ leader }) => leader < 0)
  return offline.length === 0 ? null : { blocked: `no broker leads ${joinTruncatedBy(offline, formatPartition)}` }
}

export const startStoppedApplications = (context: UndoContext, options: AbandonOptions): readonly Task[] => {
  const { run } = context
  const restore = readAbandonedRestore(run)
  const blocked = explainWaiting(run, restore, options)
  // The operator may have replaced topics since, or may do without some.
  const restored = options.startApplications ? null : (restore?.completedBy ?? readRestoreRun(run.lines))
  const decision = run.lines
    .filter((line) => line.type === 'step.settled')
    .findLast(({ step }) => step === 'find-applications')
  const found = { applications: [], missing: [], ...(decision?.target as Partial<FoundApplications> | undefined) }
  return (['schema-registry', 'connect', 'application'] as const).flatMap((role) =>
    undoIfSafe(
      context,
      {
        kind: 'stopped-applications',
        action: 'start the applications',
        findObstacle: (now) => (blocked === null ? findApplicationStartObstacle(restored, now) : { blocked }),
      },
      startApplications(role, { value: () => found }, run.healthUrls),
    ),
  )
}
