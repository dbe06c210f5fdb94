// Finds the latest restore of a cluster, for the advice of other commands. It may wait for a resume, which cannot work
// while a broker or the quorum is down, or it may be abandoned.
import { RESTORE_KINDS } from '../backup/restore/restore-run.ts'
import { MAX_INCIDENT_IDLE_MS } from '../engine/incident.ts'
import { advise, getReferral, kdr } from '../model/advice.ts'
import { isSameCluster } from '../model/node.ts'
import { DEPLOYING_TASKS } from '../model/rebuild.ts'
import { decodeRecovery } from '../model/recovery.ts'
import type { Diagnosis, DiagnosisAdvice, Survey } from '../model/survey.ts'
import type { RunStore } from '../ports/run-store.ts'
import { isResumable, listRecentRuns, type RunSummary } from '../report/history.ts'
import { parseInstant } from '../units.ts'

const RESTORES: readonly unknown[] = RESTORE_KINDS

/** Whether the run is a restore whose resume starts no node. A rebuild is one from its deployment on. */
export const needsRunningServers = ({ started, replayed }: RunSummary): boolean =>
  started?.scenario === 'complete-loss'
    ? DEPLOYING_TASKS.some((task) => replayed?.passed.has(task))
    : RESTORES.includes(started?.scenario)

/** Whether the run has ended with the advice to recover servers. */
export const advisesServerRepair = ({ finished }: RunSummary): boolean => {
  const advised = decodeRecovery(finished?.advice?.command)
  return advised !== null && !RESTORES.includes(advised.scenario)
}

const findLatestRestore = (store: RunStore, { target }: Survey): RunSummary | null => {
  for (const summary of listRecentRuns(store)) {
    const { started, replayed } = summary
    if (
      started !== null &&
      RESTORES.includes(started.scenario) &&
      replayed?.changed &&
      isSameCluster(target, started.identity)
    )
      return summary
  }
  return null
}

/** Returns the latest restore that has changed the cluster, if it is recent or still has topics in load mode. */
export const findWaitingRestore = (store: RunStore, now: Survey): RunSummary | null => {
  const summary = findLatestRestore(store, now)
  if (summary === null || !isResumable(summary) || !needsRunningServers(summary)) return null
  const isRecent = now.takenAt - parseInstant(summary.lines.at(-1)?.at ?? '') <= MAX_INCIDENT_IDLE_MS
  const isLoading = now.partitions.known && now.partitions.value.topics.some((topic) => topic.isLoading)
  return isRecent || isLoading ? summary : null
}

/** The diagnosis reads no journal, and so offers the resume of an unfinished restore. Corrects that after an abandon. */
export const withAbandonedRestore = (diagnosis: Diagnosis, store: RunStore, now: Survey): Diagnosis => {
  const offersResume = ({ instead }: DiagnosisAdvice) => getReferral(instead) === 'resume'
  const summary = [diagnosis, ...diagnosis.incidents].some(offersResume) ? findLatestRestore(store, now) : null
  if (summary?.abandoned === undefined) return diagnosis

  const again =
    summary.started?.scenario === 'complete-loss'
      ? kdr('recover', 'complete-loss')
      : kdr('backup', 'restore', 'BACKUP', 'TOPIC', '--existing', 'recreate')
  const instead = advise`that restore was abandoned. Start again, with the backup and the flags that you choose: ${again}.
    Or open the topics as they are: ${kdr('runs', 'abandon', summary.run, '--topics', 'keep')}`
  const correct = <T extends DiagnosisAdvice>(advice: T): T => (offersResume(advice) ? { ...advice, instead } : advice)
  return { ...correct(diagnosis), incidents: diagnosis.incidents.map(correct) }
}
