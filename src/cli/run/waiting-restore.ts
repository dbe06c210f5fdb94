// Finds a restore that waits for a resume, and cannot continue while a broker or the quorum is down.

import { MAX_INCIDENT_IDLE_MS } from '../../engine/incident.ts'
import { readAdvice } from '../../engine/old-journals.ts'
import { isSameCluster } from '../../model/node.ts'
import type { Survey } from '../../model/survey.ts'
import type { RunStore } from '../../ports/run-store.ts'
import { isResumable, listRecentRuns, type RunSummary } from '../../report/history.ts'
import { DEPLOYING_TASKS } from '../../scenarios/scenario.ts'
import { parseInstant } from '../../units.ts'

const RESTORES: readonly unknown[] = ['complete-loss', 'restore-backup', 'topic']

/** Whether the run is a restore whose resume starts no node. A rebuild is one from its deployment on. */
export const needsRunningServers = ({ started, replayed }: RunSummary): boolean =>
  started?.scenario === 'complete-loss'
    ? DEPLOYING_TASKS.some((task) => replayed?.passed.has(task))
    : RESTORES.includes(started?.scenario)

/** Whether the run has ended with the advice to recover servers. */
export const advisesServerRepair = ({ finished }: RunSummary): boolean => {
  const [command, scenario] = (finished && readAdvice(finished)?.command?.words) ?? []
  return command === 'recover' && !RESTORES.includes(scenario)
}

/** Returns the latest restore that has changed the cluster, if it is recent or still has topics in load mode. */
export const findWaitingRestore = (store: RunStore, { target, takenAt, partitions }: Survey): RunSummary | null => {
  for (const summary of listRecentRuns(store)) {
    const { started, replayed, lines } = summary
    if (
      started === null ||
      !RESTORES.includes(started.scenario) ||
      !replayed?.changed ||
      !isSameCluster(target, started.identity)
    )
      continue
    const isRecent = takenAt - parseInstant(lines.at(-1)?.at ?? '') <= MAX_INCIDENT_IDLE_MS
    const isLoading = partitions.known && partitions.value.topics.some((topic) => topic.isLoading)
    return isResumable(summary) && needsRunningServers(summary) && (isRecent || isLoading) ? summary : null
  }
  return null
}
