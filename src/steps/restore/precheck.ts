// The "precheck" reads a backup's records before a restore changes anything, so that a damaged backup is noticed early.
// Every segment is checked again when it is loaded. The precheck matters most before kdr deletes a topic to replace it,
// because that topic may be the last good copy of its records.

import type { VerifyProgressListener } from '../../backup/read/verify-file.ts'
import type { PrecheckRequest, RestoreChain, RestoreOptions } from '../../backup/restore/options.ts'
import type { RestorePlan } from '../../backup/restore/plan.ts'
import { createTopicMatcher } from '../../backup/restore/select-topics.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { days, formatBytes } from '../../units.ts'

type PrecheckWorld = Pick<ReadWorld, 'clock' | 'reportProgress'>

const PRECHECK_TIMEOUT_MS = days(7)

export const createReadReporter = (world: PrecheckWorld): VerifyProgressListener => {
  const startedAt = world.clock.monotonic()
  return (done, total) => {
    const rate = (done * 1000) / Math.max(1, world.clock.monotonic() - startedAt)
    const megabytes = Math.ceil(total / 1e6)
    world.reportProgress({
      detail: `reading the backup, ${formatBytes(rate)}/s`,
      measure: { done: done < total ? Math.floor(done / 1e6) : megabytes, total: megabytes, unit: 'MB' },
    })
  }
}

/**
 * Returns the archives and topics to precheck. These are the topics that will be loaded, and archives that were
 * recently verified are skipped. With the option `verifyFirst`, everything is read.
 */
export const buildPrecheckRequest = ({ archives }: RestoreChain, options: RestoreOptions): PrecheckRequest => {
  if (options.verifyFirst) return { archives, topics: 'all', skipsVerified: false }
  const { what, excludeTopics = [] } = options
  const isExcluded = excludeTopics.length === 0 ? () => false : createTopicMatcher({ topics: excludeTopics })
  const chosen = what === 'metadata' ? [] : (archives.at(-1)?.manifest.topics ?? []).filter(createTopicMatcher(options))
  return { archives, topics: chosen.filter((topic) => !isExcluded(topic)), skipsVerified: true }
}

const runPrecheck = async (world: PrecheckWorld, { precheck }: RestoreChain, request: PrecheckRequest) =>
  precheck?.run(request, createReadReporter(world), world.clock.deadline(PRECHECK_TIMEOUT_MS))

/**
 * Prechecks the selected topics, and throws an error with the code `archive-corrupt` if they are damaged. It does
 * nothing if Kubernetes pods load the records, because those pods make the precheck (see `startLoaderPods`).
 */
export const precheckChosenTopics = async (world: PrecheckWorld, chain: RestoreChain, options: RestoreOptions) => {
  if (options.pods === undefined) await runPrecheck(world, chain, buildPrecheckRequest(chain, options))
}

/** Prechecks the backup of each non-empty topic that the restore will delete, even if it was verified before. */
export const precheckReplacedTopics = async (
  world: PrecheckWorld & Pick<ReadWorld, 'survey'>,
  chain: RestoreChain,
  { pods, what }: RestoreOptions,
  plan: RestorePlan,
): Promise<void> => {
  const replaced = plan.topics.filter(({ was }) => was === 'replace')
  if (replaced.length === 0 || chain.precheck === undefined || (pods !== undefined && what !== 'metadata')) return

  // An empty topic has nothing that its deletion could destroy.
  const { contents } = await world.survey(['contents'])
  const mayHaveRecords = (topic: string) =>
    !contents.known ||
    contents.value.topics
      .get(topic)
      ?.partitions.some((extent) => !extent.known || extent.value.start < extent.value.end)
  const topics = replaced.filter(({ target }) => mayHaveRecords(target)).map(({ topic }) => topic)
  if (topics.length > 0) await runPrecheck(world, chain, { archives: chain.archives, topics, skipsVerified: false })
}
