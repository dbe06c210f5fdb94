// Finds the topics whose deletion does not end. With ZooKeeper, the controller waits until every replica is deleted, also
// one on a broker that no longer exists. Brokers do not list such a topic, and refuse to create it again.
import { compact, parseJsonObject, unique } from '../collections.ts'
import { isKnownTrue } from '../model/known.ts'
import type { StuckDeletion, Survey } from '../model/survey.ts'
import { mapConcurrently } from '../ports/async.ts'
import type { ZooKeeperReader } from '../ports/services.ts'
import { type Instant, minutes, seconds } from '../units.ts'
import type { DiscoveryResult } from './discovery.ts'
import { noteIfUnread, readInWave, type SurveyContext } from './requests.ts'

const DELETIONS_ZNODE = '/admin/delete_topics'
const MAX_READ_DELETIONS = 100
/** A deletion counts as stuck after this time if a broker is absent, and otherwise after `SLOW_DELETION_MS`. */
const WAITING_DELETION_MS = seconds(30)
const SLOW_DELETION_MS = minutes(10)

const readDeletion = async (
  zk: ZooKeeperReader,
  topic: string,
  { registered, now }: { readonly registered: readonly number[]; readonly now: Instant },
  signal: AbortSignal,
): Promise<StuckDeletion | null> => {
  const since = (await zk.get(`${DELETIONS_ZNODE}/${topic}`, signal))?.modified?.at
  if (since === undefined || now - since < WAITING_DELETION_MS) return null
  const znode = await zk.get(`/brokers/topics/${topic}`, signal)
  if (znode === null) return null
  const replicas = Object.values(parseJsonObject(znode.data)?.partitions ?? {}).flat() as number[]
  const absent = unique(replicas.filter((id) => !registered.includes(id))).sort((a, b) => a - b)
  return absent.length > 0 || now - since >= SLOW_DELETION_MS ? { topic, since, absent } : null
}

/** Costs one request to ZooKeeper unless a topic is being deleted. */
export const readStuckDeletions = async (
  context: SurveyContext,
  { coordination }: Pick<DiscoveryResult, 'coordination'>,
): Promise<Pick<Survey, 'stuckDeletions'>> => {
  const { coordination: zk } = context.ports
  if (!context.wants('agreement') || zk === null || !coordination.known) return {}
  const view = coordination.value
  if (view.kind !== 'zookeeper' || !isKnownTrue(view.quorum) || !view.brokerIds.known) return {}

  const state = { registered: view.brokerIds.value, now: context.clock.now() }
  const found = await readInWave(context, 'last', DELETIONS_ZNODE, async (signal) => {
    const topics = ((await zk.children(DELETIONS_ZNODE, signal)) ?? []).toSorted().slice(0, MAX_READ_DELETIONS)
    return compact(await mapConcurrently(topics, 8, (topic) => readDeletion(zk, topic, state, signal)))
  })
  noteIfUnread(context, 'whether the deletion of a topic is stuck', found)
  return found.known && found.value.length > 0 ? { stuckDeletions: found.value } : {}
}
