// The part of a real backup that a drill restores: topics, records and the offsets of groups.
//
// The restore gets a view of the archives without everything else. ACLs and quotas would lock kdr out of the lab or
// slow it down. The settings of topics were made for other brokers: the lab may refuse them, and their retention and
// compaction would delete records before kdr has compared them.
import type { BackupMetadata, TopicBackup } from '../../backup/format/manifest.ts'
import type { RestoreArchive } from '../../backup/restore/options.ts'
import { UNLIMITED_RETENTION } from '../../backup/restore/topic-configs.ts'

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

export const keepOnlyRecords = (archive: RestoreArchive): RestoreArchive => ({
  ...archive,
  metadata: async (signal) => toLabMetadata(await archive.metadata(signal)),
})
