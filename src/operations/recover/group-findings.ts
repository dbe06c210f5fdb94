// Collects for `kdr recover offsets --after-loss` the groups that recoveries have named, those that `kdr assess` names
// against the given baselines, and the repairs so far.
import { parseSurveyName, readSavedSurvey } from '../../backup/store/saved-surveys.ts'
import type { AssessBaseline } from '../../judgement/loss/partition.ts'
import { isSameCluster } from '../../model/node.ts'
import { isRoutineRun } from '../../model/run-id.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import { type RunSummary, readRunSummary } from '../../report/history.ts'
import { listRestoredTopics, readBackupBaseline } from '../../scenarios/shared/loss-baseline.ts'
import { assessLosses } from '../../steps/checks/assess-loss.ts'
import { type GroupFindingsReader, listJournalledFindings, listPastRepairs } from '../../steps/checks/repair-records.ts'
import type { DataRecoveryOptions } from '../../steps/data-context.ts'
import { resolveBackupName } from '../backup-names.ts'
import type { OperationPorts } from '../ports.ts'
import { captureSavedSurvey } from '../saved-survey.ts'
import type { World } from '../world.ts'

const readBaseline = async (
  store: BackupStore,
  name: string,
  cluster: string,
  signal: AbortSignal,
): Promise<AssessBaseline> =>
  parseSurveyName(name) === null
    ? readBackupBaseline(store, await resolveBackupName(store, name, signal), cluster, signal)
    : { kind: 'survey', name, survey: await readSavedSurvey(store, name, signal) }

export const openGroupFindings = (
  ports: OperationPorts,
  world: World,
  { store: where, afterLoss }: DataRecoveryOptions,
): GroupFindingsReader => {
  const assessBaselines = async (runs: readonly RunSummary[], signal: AbortSignal) => {
    if (!afterLoss?.baselines.length) return []
    const baselines = await ports.stores
      .at(where)
      .use((store) => Promise.all(afterLoss.baselines.map((name) => readBaseline(store, name, world.name, signal))))
    const inputs = { now: await captureSavedSurvey(world, signal), restored: listRestoredTopics(runs) }
    return Promise.all(baselines.map((against) => assessLosses(world.ports.kafka, { ...inputs, against }, signal)))
  }

  return async (signal) => {
    const [history, target] = await Promise.all([ports.openHistory(world), world.ports.platform.identity(signal)])
    const runs = history.list().flatMap((run) => (isRoutineRun(run) ? [] : readRunSummary(history, run)))
    const isOwnCluster = ({ started }: RunSummary): boolean =>
      started !== null && isSameCluster(target, started.identity)
    const assessments = await assessBaselines(runs, signal)
    return {
      findings: [
        ...runs
          .toReversed()
          .flatMap((run) => listJournalledFindings(run).map((each) => ({ ...each, isOwnCluster: isOwnCluster(run) }))),
        ...assessments.flatMap(({ groups }) =>
          (groups ?? []).flatMap(({ finding }) => (finding ? { ...finding, isOwnCluster: true } : [])),
        ),
      ],
      repairs: runs.flatMap((run) =>
        listPastRepairs(run).filter(({ topicId }) => topicId !== null || isOwnCluster(run)),
      ),
      unread: assessments.flatMap(({ groups, against }) =>
        groups === null ? `the consumer groups could not be compared with ${against.name}` : [],
      ),
    }
  }
}
