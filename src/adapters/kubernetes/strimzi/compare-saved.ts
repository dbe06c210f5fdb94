// Finds the KafkaTopics, KafkaUsers and Secrets of a backup that the namespace lacks. The result has only their names.
import { compact } from '../../../collections.ts'
import type { LackingObject, SavedDeployment } from '../../../model/rebuild.ts'
import { mapConcurrently } from '../../../ports/async.ts'
import { listSavedObjects, type StrimziObject } from './save.ts'

/** The fields by which a Secret lets the same clients in. A renewal changes the certificates, but not the CA's key. */
const IDENTITY_FIELDS = ['ca.key', 'password']
const PARALLEL_STRIMZI_COMPARISONS = 8

/** Reads the live objects. `list` returns those of the brokers' Kafka. */
interface LiveObjects {
  list(kind: 'KafkaTopic' | 'KafkaUser'): Promise<readonly StrimziObject[]>
  find(secret: StrimziObject): Promise<StrimziObject | null>
}

const getTopicName = ({ metadata, spec }: StrimziObject): string => String(spec?.['topicName'] ?? metadata.name)

export const listLackingObjects = async (
  saved: SavedDeployment,
  live: LiveObjects,
): Promise<readonly LackingObject[]> => {
  const listMissing = async (kind: 'KafkaTopic' | 'KafkaUser', toKey: (object: StrimziObject) => string) => {
    const objects = listSavedObjects(saved, kind)
    const present = new Set(objects.length === 0 ? [] : (await live.list(kind)).map(toKey))
    return objects.filter((each) => !present.has(toKey(each)))
  }
  const topics = await listMissing('KafkaTopic', getTopicName)
  const users = await listMissing('KafkaUser', ({ metadata }) => metadata.name)
  const secrets = await mapConcurrently(
    listSavedObjects(saved, 'Secret'),
    PARALLEL_STRIMZI_COMPARISONS,
    async (secret) => {
      const found = await live.find(secret)
      return (found === null || IDENTITY_FIELDS.some((field) => found.data?.[field] !== secret.data?.[field])) && secret
    },
  )
  return [
    ...[...compact(secrets), ...users].map(({ kind, metadata }) => ({ kind, name: metadata.name })),
    ...topics.map((each) => ({ kind: each.kind, name: each.metadata.name, topic: getTopicName(each) })),
  ]
}
