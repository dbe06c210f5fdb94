// Judges the lost partitions: those without a leader whose replicas were all on brokers that will not come back. Such a
// partition can work again only without its records. kdr plans to start it empty on live brokers, unless a disk still
// has it, or an empty partition would damage more than itself.
//
// `gone` lists the brokers that the operator has given up.
import { listAllPartitions, type SurveyWith } from '../../model/facts.ts'
import { isKnownAs, valueOrSafeChoice } from '../../model/known.ts'
import { formatPartition, getEffectiveMinIsr, getTargetReplicas, type PartitionRow } from '../../model/partitions.ts'
import { DEFAULT_REGISTRY_TOPIC_AND_GROUP } from '../../model/schema-registry.ts'
import { listReturnedBrokers } from '../brokers/gone-brokers.ts'
import { buildPlacement, findMinIsrObstacle, type ReplicaMove, replaceLostReplicas } from './reassignment.ts'
import { isDataProvenLost } from './unclean-election.ts'

/** A lost partition, and the live brokers on which it would start empty. The first of `after` will lead. */
export interface EmptyStart extends ReplicaMove {
  readonly name: string
  /** A later leader epoch means that a leader was elected since. */
  readonly leaderEpoch: number
}

/** The kinds of topics for which kdr only advises. */
export type ProtectedTopicKind = 'registry' | 'transactions' | 'tiered'

export type LostPartitionVerdict = { readonly start: EmptyStart } & (
  | { readonly can: 'start-empty' }
  | { readonly can: 'advise'; readonly kind: ProtectedTopicKind }
  /** `unnamed`: `--gone` lacks these brokers. `returned`: they are up again. `disk`: kdr sees data on their disks. */
  | { readonly can: 'unnamed' | 'returned' | 'disk'; readonly brokers: readonly number[] }
  /** `isUnread`: the obstacle is a fact that kdr could not read. */
  | { readonly can: 'not-yet'; readonly because: string; readonly isUnread: boolean }
)

/**
 * Lists the leaderless partitions that have no records outside these brokers. A reassignment may have added other
 * replicas, as after a run that was killed before its election. They count as none only if their logs are seen empty.
 */
export const listPartitionsWithoutReplica = (
  now: SurveyWith<'partitions'>,
  lostBrokers: readonly number[],
): readonly PartitionRow[] => {
  const adding = new Map(valueOrSafeChoice(now.reassigning, []).map((each) => [formatPartition(each), each.adding]))
  const isAddedEmpty = (name: string, id: number): boolean =>
    adding.get(name)?.includes(id) === true &&
    now.logs.known &&
    now.logs.value.get(name)?.local.some(({ broker, end }) => broker === id && end === 0) === true
  return listAllPartitions(now).filter(
    (row) =>
      row.leader < 0 && row.replicas.every((id) => lostBrokers.includes(id) || isAddedEmpty(formatPartition(row), id)),
  )
}

/** Returns `unread` if kdr cannot tell whether the topic is protected, and null if it is not. */
const classifyLostTopic = (now: SurveyWith<'partitions'>, topic: string): ProtectedTopicKind | 'unread' | null => {
  const info = now.partitions.value.topic(topic)
  if (topic === '__transaction_state') return 'transactions'
  if (topic === '__remote_log_metadata' || info?.isTiered === true) return 'tiered'
  const { registry } = now
  if (topic === DEFAULT_REGISTRY_TOPIC_AND_GROUP.topic || (registry.known && registry.value?.topic === topic))
    return 'registry'
  // Without its settings, the topic may be tiered. A registry's topic is compacted.
  if (info?.cleanupPolicy.known !== true) return 'unread'
  return !registry.known && isKnownAs(info.cleanupPolicy, 'compact') && !info.internal ? 'unread' : null
}

/** Judges each lost partition. The brokers in `withoutNode` cannot come back in this run, but are not given up. */
export const judgeLostPartitions = (
  now: SurveyWith<'brokers' | 'partitions' | 'reassigning'>,
  gone: readonly number[],
  withoutNode: readonly number[] = [],
): readonly LostPartitionVerdict[] => {
  const lostBrokers = [...gone, ...withoutNode]
  const rows = listPartitionsWithoutReplica(now, lostBrokers)
  if (rows.length === 0) return []
  const placement = buildPlacement(now, lostBrokers)
  const running = new Map(now.reassigning.value.map((each) => [formatPartition(each), each]))

  return rows.map((row): LostPartitionVerdict => {
    const { topic, partition, leaderEpoch } = row
    const name = formatPartition(row)
    const move = running.get(name)
    const before = row.replicas.filter((id) => !move?.adding.includes(id))
    const begun = move && getTargetReplicas(move)
    const after = begun?.every((id) => placement.load.has(id))
      ? begun
      : replaceLostReplicas(placement, { replicas: before }, lostBrokers)
    const start = { topic, partition, name, leaderEpoch, before, after }

    const returned = listReturnedBrokers(
      now,
      row.replicas.filter((id) => gone.includes(id)),
    )
    if (returned.length > 0) return { start, can: 'returned', brokers: returned }
    const unnamed = row.replicas.filter((id) => withoutNode.includes(id) && !gone.includes(id))
    if (unnamed.length > 0) return { start, can: 'unnamed', brokers: unnamed }
    const withDisk = row.replicas.filter((id) => gone.includes(id) && !isDataProvenLost(now, id, gone))
    if (withDisk.length > 0) return { start, can: 'disk', brokers: withDisk }

    const kind = classifyLostTopic(now, topic)
    const because =
      kind === 'unread'
        ? "kdr could not read whether its topic is tiered or the Schema Registry's"
        : findMinIsrObstacle(now.partitions.value, start)
    const isUnread = kind === 'unread' || !getEffectiveMinIsr(now.partitions.value, { topic, replicas: after }).known
    if (because !== null) return { start, can: 'not-yet', because, isUnread }
    return kind === null || kind === 'unread' ? { start, can: 'start-empty' } : { start, can: 'advise', kind }
  })
}
