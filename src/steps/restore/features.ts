// The task of a restore that compares the cluster's feature levels (KIP-584) with those in the backup. It also warns of
// a Kafka bug that restored group offsets can trigger. kdr does not raise a level itself, but only prints the command:
// Kafka cannot lower some levels again, and a higher level may rule out a downgrade of Kafka.
import type { BackupMetadata } from '../../backup/format/manifest.ts'
import { decide, type Task } from '../../engine/task.ts'
import { errorMessage } from '../../errors.ts'
import { unknown } from '../../model/known.ts'
import type { FollowUp } from '../../model/verdict.ts'
import type { ClusterFeatures } from '../../ports/kafka-backup.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import { isProjected } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'
import { indexTopicPlans, type RestoreContext, readChosenMetadata, restoresData, restoresMetadata } from './context.ts'

type FeatureAdvice = Pick<FollowUp, 'text' | 'command'>

const METADATA_VERSION = 'metadata.version'
/**
 * The highest level of `metadata.version` that Kafka 4.2 supports. kdr recognises 4.2 by it, but cannot tell 4.2.0 from
 * 4.2.1.
 */
const METADATA_VERSION_OF_4_2 = 29
const STREAMS_GROUP_PROTOCOL = 'streams'

/** Returns advice for each feature that is lower than in the backup. `metadata.version` is first, as others need it. */
const listLowerLevels = (
  backupLevels: ClusterFeatures['levels'],
  { levels, newestMetadataVersion }: ClusterFeatures,
  commands: PlatformCommands,
): readonly FeatureAdvice[] =>
  Object.entries(backupLevels)
    .filter(([name, level]) => level > (levels[name] ?? 0))
    .sort(([a], [b]) => Number(b === METADATA_VERSION) - Number(a === METADATA_VERSION))
    .map(([name, level]) => {
      const difference = `${name} was ${level} at the backup, and is ${levels[name] ?? 0} in this cluster`
      if (name === METADATA_VERSION && level > (newestMetadataVersion ?? 0))
        return { text: `upgrade Kafka if your clients need the newer version: ${difference}`, command: null }
      const command = commands.kafka('kafka-features', ['upgrade', '--feature', `${name}=${level}`])
      return { text: `raise the feature level, which may not be reversible: ${difference}`, command }
    })

/**
 * Warns of KAFKA-20254 if streams groups are restored on an affected version.
 *
 * Kafka keeps offsets that were committed for an unknown group in a classic group, and converts that group when a
 * Streams application joins. Before 4.2.1, a coordinator cannot load the converted group once its log is compacted. kdr
 * restores the offsets anyway, because the application would otherwise process every record again.
 */
const warnOfStreamsGroups = (
  groups: readonly string[],
  { newestMetadataVersion }: ClusterFeatures,
): readonly FeatureAdvice[] => {
  if (groups.length === 0 || newestMetadataVersion === null || newestMetadataVersion > METADATA_VERSION_OF_4_2)
    return []
  const text =
    'upgrade Kafka to 4.2.1 or later, unless it already is. Older brokers can fail to load these restored streams ' +
    `groups after a restart, and with them other groups (KAFKA-20254): ${groups.join(', ')}`
  return [{ text, command: null }]
}

const listRestoredStreamsGroups = (restore: RestoreContext, { groups }: BackupMetadata): readonly string[] => {
  if (!restore.options.groups || !restoresData(restore)) return []
  const topics = indexTopicPlans(restore.plan.value())
  return groups
    .filter(({ protocolType }) => protocolType === STREAMS_GROUP_PROTOCOL)
    .filter(({ offsets }) => offsets.some(({ topic }) => topics.has(topic)))
    .map(({ group }) => group)
}

export const compareFeatureLevels = (restore: RestoreContext): Task =>
  decide<{ readonly followUps: readonly FeatureAdvice[] }>({
    id: 'compare-features',
    title: 'Compare the feature levels with those of the backup',
    why: 'A new cluster has the default levels of its version, and lacks those that were raised by hand.',
    budget: { expected: seconds(1), deadline: minutes(15) },
    resolve: async (world) => {
      const metadata = await readChosenMetadata(restore, world)
      const isWholeRestore = restoresMetadata(restore) && restore.options.topics.length === 0
      const backupLevels = (isWholeRestore && metadata.featureLevels) || {}
      const groups = listRestoredStreamsGroups(restore, metadata)
      // Skip the comparison if there is nothing to compare, or in a dry run whose cluster is not built yet.
      if (Object.keys(backupLevels).length + groups.length === 0 || isProjected(await world.survey([])))
        return { target: { followUps: [] } }

      const { commands } = world.platform
      const features = await world.backup
        .features(world.clock.deadline(minutes(1)))
        .catch((error: unknown) => unknown(errorMessage(error), 'ApiVersions'))
      if (!features.known) {
        const levels = Object.entries(backupLevels).map(([name, level]) => `${name}=${level}`)
        const text = `compare the feature levels with ${levels.join(', ') || 'the old cluster'}; kdr could not read them: ${features.why}`
        return { target: { followUps: [{ text, command: commands.kafka('kafka-features', ['describe']) }] } }
      }

      const lower = listLowerLevels(backupLevels, features.value, commands)
      return { target: { followUps: [...lower, ...warnOfStreamsGroups(groups, features.value)] } }
    },
    isRoutine: ({ followUps }) => followUps.length === 0,
    summary: ({ followUps }) => followUps.map(({ text }) => text).join('; ') || 'no level is known to be lower',
    followUps: ({ followUps }) => followUps,
  }).step
