// Reads what `kdr readiness` needs to know about restores: the time and space that the next one would need, whether one
// is unfinished, and whether an earlier one has left retention turned off. A restore turns retention off so that Kafka
// does not delete old records at once. A `RestoreRecord` is the stored summary of a past restore.
import type { ArchiveKeyring } from '../../../backup/format/encryption.ts'
import { openBackupChain } from '../../../backup/read/chain.ts'
import { findLongChain, openChainSample } from '../../../backup/read/chain-sample.ts'
import { measureChainCosts } from '../../../backup/restore/costs.ts'
import { forecastRestore } from '../../../backup/restore/forecast.ts'
import { compact, unique } from '../../../collections.ts'
import { findUnfinishedRestore } from '../../../judgement/diagnosis/unfinished-restore.ts'
import type { ReadinessFacts, RestoreFacts, SuspendedRetentionFacts } from '../../../judgement/readiness/check.ts'
import { hasUnlimitedRetention, RETENTION_KEYS } from '../../../model/retention.ts'
import type { Survey } from '../../../model/survey.ts'
import { findResumableRestore } from '../../../operations/diagnose/open-run.ts'
import type { BackupStoreReader } from '../../../ports/backup-store.ts'
import type { KafkaReader } from '../../../ports/kafka.ts'
import { listMeasuredLoads, type RestoreRecord } from '../../../report/restore-records.ts'
import type { Millis } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { openRunHistory } from '../../run/team-history.ts'

/** Estimates the costs and duration of restoring a backup. Throws the errors of the store and the key. */
export const readRestoreFacts = async (
  { store, keyring }: { readonly store: BackupStoreReader; readonly keyring: ArchiveKeyring | null },
  backup: string,
  records: readonly RestoreRecord[],
  signal: AbortSignal,
  rto?: Millis,
): Promise<RestoreFacts> => {
  const long = await findLongChain(store, backup, signal)
  const archives = await (long === null
    ? openBackupChain(store, backup, keyring, signal)
    : openChainSample(store, long, keyring, signal))
  const costs = await measureChainCosts({ archives, isSample: long !== null }, signal)
  return { ...costs, forecast: forecastRestore(costs.work, listMeasuredLoads(records), null, rto) }
}

/**
 * Lists the topics whose retention a restore has turned off. `isSuspended` says whether it is still off. Topics are
 * matched by id, so restores into other clusters match none. Throws if the topics' settings cannot be read.
 */
export const readSuspendedRetention = async (
  kafka: Pick<KafkaReader, 'configs'>,
  { partitions }: Survey,
  records: readonly RestoreRecord[],
  signal: AbortSignal,
): Promise<readonly SuspendedRetentionFacts[]> => {
  // `heldRetention` lists the topics whose retention that restore has turned off.
  const restores = compact(records.map(({ heldRetention }) => heldRetention))
  if (restores.length === 0) return []
  if (!partitions.known) throw new Error(partitions.why)

  const names = new Map(partitions.value.topics.map(({ id, name }) => [id, name]))
  const topics = restores.flatMap(({ topicIds, settings, ...source }) =>
    compact(topicIds.map((id) => names.get(id))).map((topic) => ({
      topic,
      ...source,
      hasSettings: settings !== undefined,
    })),
  )
  if (topics.length === 0) return []

  const configs = await kafka.configs('topic', unique(topics.map(({ topic }) => topic)), RETENTION_KEYS, signal)
  return topics.map((each) => {
    const found = configs.get(each.topic)
    if (found?.known !== true) throw new Error(`the settings of ${each.topic}: ${found?.why ?? 'no answer'}`)
    return { ...each, isSuspended: hasUnlimitedRetention(found.value) }
  })
}

/**
 * If the cluster shows an unfinished restore, finds the id of its run, on this machine or among those of colleagues.
 */
export const findOpenRestore = async (
  invocation: Invocation,
  survey: Survey,
): Promise<Pick<ReadinessFacts, 'openRestore'>> => {
  if (findUnfinishedRestore(survey) === null) return {}

  const summary = findResumableRestore((await openRunHistory(invocation)).store, survey.target)
  return summary === null ? {} : { openRestore: summary.run }
}
