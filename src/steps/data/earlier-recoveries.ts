// Finds the earlier runs of `kdr recover topic` that belong to the same incident as a new one: those that have named
// one of its topics without bringing it back.
import { MAX_INCIDENT_IDLE_MS } from '../../engine/incident.ts'
import { tryReadJournal } from '../../engine/journal.ts'
import { isSameCluster, type TargetIdentity } from '../../model/node.ts'
import { formatRunId, isRunOfScenario } from '../../model/run-id.ts'
import type { RunStore } from '../../ports/run-store.ts'
import type { Instant } from '../../units.ts'
import { DATA_REPORT_TASK_ID, type DataRecoveryOptions, listNamedTopics, type TopicsReport } from '../data-context.ts'

/** Returns their ids, oldest first. `own` is the run that is resumed. */
export const findEarlierRecoveries = (
  runs: RunStore,
  options: DataRecoveryOptions,
  { target, now, own }: { readonly target: TargetIdentity; readonly now: Instant; readonly own: string | undefined },
): readonly string[] => {
  const oldest = formatRunId(now - MAX_INCIDENT_IDLE_MS, '', '')
  const recent = runs.list().filter((run) => isRunOfScenario(run, 'topic') && run >= oldest && (!own || run < own))
  const open = new Set(listNamedTopics(options))
  const earlier: string[] = []
  // The list has the newest run first. A run that has brought a topic back has ended the incident of that topic.
  for (const run of recent) {
    const { lines } = tryReadJournal(runs.find(run))
    const [started] = lines
    if (started?.type !== 'run.started' || !isSameCluster(target, started.identity)) continue
    const named = listNamedTopics((started.options as { readonly data: DataRecoveryOptions }).data)
    const report = lines.findLast((line) => line.type === 'step.settled' && line.step === DATA_REPORT_TASK_ID)
    if (report?.type === 'step.settled') {
      const { notRecovered = [] } = report.target as Partial<TopicsReport>
      for (const topic of named) if (!notRecovered.some((each) => each.topic === topic)) open.delete(topic)
    }
    const hasFoundWork = lines.some((line) => line.type === 'step.settled' && line.step === 'find-topic')
    if (hasFoundWork && named.some((topic) => open.has(topic))) earlier.unshift(run)
  }
  return earlier
}
