// Brings to the ending of a restore what its backups could not supply, such as records of the chosen moment, and what
// is not as it was: records that expire, and new offsets.

import { describeBorrowedParts, describeParts } from '../../backup/moment/describe.ts'
import { countExpiringRecords } from '../../backup/restore/expiry.ts'
import type { NotRestoredItem, RestoreChain } from '../../backup/restore/options.ts'
import { listRenumberedTopics } from '../../backup/restore/plan.ts'
import { pickPortableConfigs } from '../../backup/restore/topic-configs.ts'
import { compact, joinTruncated, joinTruncatedBy, sumBy } from '../../collections.ts'
import { kdr, type Message } from '../../model/advice.ts'
import { findBrokerDefaults } from '../../model/contents.ts'
import { findTopicId } from '../../model/facts.ts'
import { hasPolicy } from '../../model/retention.ts'
import type { Survey } from '../../model/survey.ts'
import { type FollowUp, type Shortfall, shortfall } from '../../model/verdict.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { plural } from '../../units.ts'
import { listMissingRecords } from './consistency.ts'
import {
  countExpiredRecords,
  findTopicOverrides,
  getStoredPartition,
  openStoredPartitions,
  type RestoreContext,
  restoresData,
  sumPlannedRecords,
} from './context.ts'
import { adviseOnLeftOut, adviseOnLoweredRetention } from './left-out-records.ts'

export const listUnsavedParts = ({ borrowed = [] }: RestoreChain): readonly NotRestoredItem[] =>
  borrowed.flatMap((one) => (one.from ? [] : { what: describeParts([one]), why: 'no backup could read them' }))

/** Lists what the backups could not supply. `isLossAccepted` excuses the records after the last backup. */
export const listStateShortfalls = (chain: RestoreChain, isLossAccepted: boolean): readonly Shortfall[] => {
  const { moment, rewound } = chain
  // A run of kdr 0.6.0 has no `moment`, and counts only the records that a merge has put out of reach.
  const records = moment !== undefined || rewound?.isMerged ? (rewound?.skippedRecords ?? 0) : 0
  const items = compact([
    ...listMissingRecords(chain),
    ...(moment?.missing ?? []),
    !isLossAccepted && moment?.afterLastBackup,
    ...listUnsavedParts(chain),
  ])
  return compact([
    records > 0 &&
      shortfall('not-restored', `not restored: ${plural(records, 'record')} before --to-time`, { records }),
    ...items.map(({ what }) => shortfall('not-restored', `not restored: ${what}`)),
  ])
}

/** Counts the loaded records that are beyond the retention which their topics have now. */
export const findExpiring = async (restore: RestoreContext, world: ReadWorld, now: Survey, signal: AbortSignal) => {
  const { topics, partitions } = restore.plan.value()
  if (partitions.length === 0) return { records: 0, notRestored: [] }
  const [stored, byTopic] = [
    await openStoredPartitions(restore, world, signal),
    Map.groupBy(partitions, ({ target }) => target),
  ]
  const loaded = topics.map(({ target, final }) => {
    const [current, plans] = [findTopicOverrides(now, target), byTopic.get(target) ?? []]
    const settings = current === null ? final : pickPortableConfigs(current)
    return { target, settings, plans, partitions: plans.map((plan) => getStoredPartition(stored, plan)) }
  })
  const scope = {
    defaults: findBrokerDefaults(now.contents),
    toTime: restore.options.toTime,
    loadedAt: now.takenAt,
    signal,
  }
  const counts = await countExpiringRecords(loaded, scope)
  // The report counts the records of an earlier restore that have expired by itself.
  const expiring = loaded
    .map(({ target, plans }, at) => ({
      target,
      records: Math.min((counts[at] ?? 0) - countExpiredRecords(plans), sumPlannedRecords(plans)),
    }))
    .filter(({ records }) => records > 0)
  const records = sumBy(expiring, (each) => each.records)
  const what = `at least ${plural(records, 'record')} of ${joinTruncatedBy(expiring, ({ target }) => target)}`
  return {
    records,
    notRestored: records === 0 ? [] : [{ what, why: 'they are loaded, but Kafka deletes them for their retention' }],
  }
}

/** A backup keeps the values that tombstones and newer records have replaced since, so they are back at first. */
const listCompactedTopics = (restore: RestoreContext, now: Survey): readonly string[] => {
  const { topics, partitions } = restore.plan.value()
  const filled = new Set(partitions.flatMap(({ target, records }) => (records > 1 ? [target] : [])))
  return topics.flatMap(({ target, final }) =>
    restoresData(restore) && filled.has(target) && hasPolicy('compact', final, findBrokerDefaults(now.contents))
      ? [target]
      : [],
  )
}

export const listStateFollowUps = (
  restore: RestoreContext,
  now: Survey,
  run: string | undefined,
): readonly FollowUp<Message>[] => {
  const { plan, chosen } = restore
  const { borrowed, postponed } = chosen.value()
  const unknown = borrowed.flatMap(({ part, from, names }) => (part === 'settings' && from === null ? names : []))
  const renumbered = listRenumberedTopics(plan.value().partitions)
  const compacted = listCompactedTopics(restore, now)
  const { leftOut, topics } = plan.value()
  const planned = new Set(topics.map(({ topic }) => topic))
  return compact([
    ...(leftOut
      ? adviseOnLeftOut(
          restore.options,
          leftOut,
          leftOut.topics.every((topic) => findTopicId(now, topic) !== null),
        )
      : []),
    ...adviseOnLoweredRetention((restore.options.earlyDeletions ?? []).filter(({ topic }) => planned.has(topic))),
    renumbered.length > 0 && {
      text:
        `the records of ${renumbered.join(', ')} have new offsets: ` +
        'translate the positions that are stored outside Kafka, as by Flink or a database',
      command: kdr('runs', 'translate', run ?? 'RUN'),
    },
    compacted.length > 0 && {
      text: 'erased values are back until Kafka compacts them',
      topics: compacted,
      command: null,
    },
    ...describeBorrowedParts(borrowed).map((text) => ({ text: `check for later changes: ${text}`, command: null })),
    unknown.length > 0 && {
      text: `give ${joinTruncated(unknown)} the right settings: no backup has them, so kdr lets no record expire`,
      command: null,
    },
    postponed.length > 0 && {
      text: `reset the compaction lags of ${joinTruncated(postponed)}: kdr has raised min.compaction.lag.ms, so that borrowed settings delete no record`,
      command: null,
    },
  ])
}
