// Reduces a real backup to what a drill restores into its lab: topics, records and the offsets of groups.
//
// ACLs and quotas are left out, because they could lock kdr out of the lab or slow it down. The settings of topics are
// replaced too. The lab might reject them, and their retention and compaction would delete records before kdr has
// compared them.
import type { BackupMetadata, TopicBackup } from '../../backup/format/manifest.ts'
import type { RestoreArchive } from '../../backup/restore/options.ts'
import { UNLIMITED_RETENTION } from '../../model/retention.ts'

const toLabTopic = (topic: TopicBackup): TopicBackup => ({
  ...topic,
  replicationFactor: 1,
  configs: UNLIMITED_RETENTION,
})

const toLabMetadata = ({ topics, groups, shareGroups }: BackupMetadata): BackupMetadata => ({
  topics: topics.map(toLabTopic),
  groups,
  ...(shareGroups && { shareGroups }),
  acls: [],
  quotas: [],
  scramUsers: [],
  brokerSettings: [],
  schemas: null,
})

/** Returns a view of the archive with only its topics, records and group offsets. */
export const keepOnlyRecords = (archive: RestoreArchive): RestoreArchive => ({
  ...archive,
  metadata: async (signal) => toLabMetadata(await archive.metadata(signal)),
})
