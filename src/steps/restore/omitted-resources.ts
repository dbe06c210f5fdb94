// Names Strimzi's resources that the backup has and the cluster lacks. A restore writes only to Kafka, so it cannot
// bring them back.
import type { BackupMetadata } from '../../backup/format/manifest.ts'
import type { NotRestoredItem } from '../../backup/restore/options.ts'
import { joinTruncated } from '../../collections.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { indexTopicPlans, type RestoreContext, restoresMetadata } from './context.ts'

const CONSEQUENCES: Readonly<Record<string, string>> = {
  Secret:
    'missing in the cluster, or with another key or password than in the backup. ' +
    'Clients with old certificates or passwords may be locked out, so give them new ones. ' +
    `Only ${nameCommand('recover')} complete-loss restores Secrets, into a cluster without records`,
  KafkaUser: 'missing in the cluster. Apply your manifests again',
  KafkaTopic:
    'missing in the cluster, so the Topic Operator does not manage the topic. ' +
    'Apply your manifest again, but first check that its retention keeps the restored records',
}

const nameObjects = (kind: string, objects: readonly { readonly name: string }[]): string =>
  `${kind}${objects.length === 1 ? '' : 's'} ${joinTruncated(objects.map(({ name }) => name))}`

/** A restore of chosen topics names only their KafkaTopics, and a restore under other names nothing. */
export const listOmittedResources = async (
  restore: RestoreContext,
  world: ReadWorld,
  { deployment }: BackupMetadata,
  signal: AbortSignal,
): Promise<readonly NotRestoredItem[]> => {
  const { options, plan } = restore
  if (deployment === undefined || options.topicPrefix !== null) return []
  const planned = indexTopicPlans(plan.value())
  const isWhole = options.topics.length === 0 && restoresMetadata(restore)
  const objects = deployment.objects.filter(({ kind }) => (isWhole ? kind in CONSEQUENCES : kind === 'KafkaTopic'))
  if (objects.length === 0) return []

  const lacking = await world.platform.declarations
    ?.listLacking?.({ ...deployment, objects }, signal)
    .catch(unlessAborted(signal, errorMessage))
  if (typeof lacking === 'object' && lacking !== null) {
    const relevant = lacking.filter(({ topic }) => topic === undefined || planned.has(topic))
    return Array.from(
      Map.groupBy(relevant, ({ kind }) => kind),
      ([kind, all]) => ({ what: nameObjects(kind, all), why: CONSEQUENCES[kind] ?? '' }),
    )
  }

  const unchecked = objects.filter(({ name }) => isWhole || planned.has(name))
  if (unchecked.length === 0) return []
  const names = Array.from(
    Map.groupBy(unchecked, ({ kind }) => kind),
    ([kind, all]) => nameObjects(kind, all),
  )
  const reason = lacking ?? 'it sees no Strimzi cluster here'
  return [
    {
      what: `Strimzi's ${names.join('; ')}`,
      why: `a restore writes only to Kafka, and kdr could not check whether they exist: ${reason}`,
    },
  ]
}
