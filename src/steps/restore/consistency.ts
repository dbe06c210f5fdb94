// Finds the applications whose restored topics may be inconsistent, because they do not all show the old cluster at the
// same moment. Also lists what the operator still has to do for applications with state, such as Kafka Streams.

import { findTransactionalTopics, hasConsistentCut } from '../../backup/moment/rewind.ts'
import { describeGapRecords } from '../../backup/read/chain-gaps.ts'
import { isChangelogTopic } from '../../backup/read/topic-selection.ts'
import type { NotRestoredItem, RestoreChain, RewoundTopics } from '../../backup/restore/options.ts'
import type { RestorePlan } from '../../backup/restore/plan.ts'
import { compact } from '../../collections.ts'
import { joinTruncated } from '../../judgement/findings.ts'

interface RestoreConsistency {
  /** The applications and topics that may be inconsistent. Each makes the restore incomplete. */
  readonly inconsistent: readonly string[]
  /** The report's items for these applications, with further warnings. */
  readonly notRestored: readonly NotRestoredItem[]
}

const NO_EARLIER_BACKUP_REASON =
  'it has transactions or state, and kdr has no backup of it from before --to-time: ' +
  'filtered by timestamps, it may be in a state that the cluster never had'

/**
 * Describes "rewound" topics: with --to-time, these come from an earlier backup than the others, and so lack its later
 * records.
 */
const describeRewind = ({ name, date, topics, skippedRecords }: RewoundTopics): NotRestoredItem => ({
  what:
    `records of ${joinTruncated(topics)} after ${date}` +
    (skippedRecords === 0 ? '' : ` (${skippedRecords} of them before --to-time)`),
  why: `timestamps cannot cut transactions or state, so these topics and all groups come from ${name}, before --to-time`,
})

const describeOlderArchive = (topics: readonly string[]): NotRestoredItem => ({
  what: `a consistent state of ${joinTruncated(topics)}`,
  why:
    'an older kdr made this backup: if transactions were under way, it may have half a transaction, ' +
    'and an exactly-once application may process records twice',
})

const describeSampledTopics = (topics: readonly string[]): NotRestoredItem => ({
  what: `a check for half transactions in ${joinTruncated(topics)}`,
  why: 'kdr has seen no transaction in the newest records, and has not searched the older ones',
})

/**
 * Lists what the operator must do for stateful applications after their topics are restored or moved to another
 * cluster. Otherwise an instance that has survived would keep its local state, and process the same input a second
 * time.
 */
export const listOpenState = (
  topics: readonly string[],
  inconsistent: readonly NotRestoredItem[],
  whyLocalIsWrong: string,
): readonly NotRestoredItem[] => {
  const changelogs = topics.filter(isChangelogTopic)
  return compact([
    ...inconsistent.map(({ what, why }) => ({ what: `a consistent state of ${what}`, why })),
    changelogs.length > 0 && {
      what: `the local state of Kafka Streams for ${joinTruncated(changelogs, 3)}`,
      why: `before you start these applications, empty the state directory (state.dir) of every instance: ${whyLocalIsWrong}`,
    },
  ])
}

/** Lists the records of the chosen topics that only missing archives had. */
export const listMissingRecords = ({ gaps = [] }: Pick<RestoreChain, 'gaps'>): readonly NotRestoredItem[] =>
  gaps
    .filter(({ topics }) => topics.length > 0)
    .map((gap) => ({
      what: describeGapRecords(gap),
      why: `kdr cannot read the backups of that time, such as ${gap.missing}`,
    }))

/** Judges whether the planned topics of this backup chain form a consistent state. */
export const judgeRestoreConsistency = async (
  { archives, lossy, moment, rewound, unrewound = [], gaps = [] }: RestoreChain,
  plan: RestorePlan,
  signal: AbortSignal,
): Promise<RestoreConsistency> => {
  const restored = new Set(plan.partitions.map(({ topic }) => topic))

  // Topics with transactions or state come from the newest archive, unless --to-time has taken them back to an earlier
  // one. That archive has a "consistent cut" if kdr has checked that it splits no transaction. An older kdr did not
  // check that. A `lossy` archive is from the backup script that kdr replaces.
  const stateArchive = archives.find(({ manifest }) => manifest.name === rewound?.name) ?? archives.at(-1)
  const searched =
    stateArchive === undefined || lossy !== null || hasConsistentCut(stateArchive)
      ? null
      : await findTransactionalTopics(archives, restored, signal)
  const uncheckedTopics = [...(searched?.producersByTopic.keys() ?? [])]
  const sampledTopics = searched?.undecided ?? []

  // `unrewound` lists the topics that need an archive from before --to-time, and have none.
  const inconsistencies = [
    ...(archives.at(-1)?.manifest.inconsistent ?? []).filter(({ topics }) => topics.some((one) => restored.has(one))),
    ...unrewound.map((topic) => ({ what: `topic ${topic}`, why: NO_EARLIER_BACKUP_REASON })),
  ]

  return {
    inconsistent: inconsistencies.map(({ what }) => what),
    notRestored: compact([
      ...listMissingRecords({ gaps }),
      ...(moment?.missing ?? []),
      moment?.afterLastBackup,
      rewound && describeRewind(rewound),
      ...(moment?.differences ?? []),
      uncheckedTopics.length > 0 && describeOlderArchive(uncheckedTopics),
      sampledTopics.length > 0 && describeSampledTopics(sampledTopics),
      ...listOpenState([...restored], inconsistencies, 'it may be newer than the backup'),
    ]),
  }
}
