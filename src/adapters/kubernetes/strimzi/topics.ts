// Interprets Strimzi's KafkaTopics, and plans the annotations with which kdr makes the Topic Operator leave a topic
// alone during a restore. Each change of a KafkaTopic starts a reconciliation of it, and the operator writes the
// resource's condition only after it has changed the topic (BatchingTopicController).

import type { DeclaredTopic } from '../../../model/contents.ts'
import type { Millis } from '../../../units.ts'
import { isPauseRequested } from './pause.ts'
import { hasStrimziCondition, type StrimziResource } from './resources.ts'

export const MANAGED_ANNOTATION = 'strimzi.io/managed'
/** Marks a `managed: "false"` that kdr has set, so that kdr can tell it from the user's own, even after a crash. */
export const KDR_MARK_ANNOTATION = 'kdr.dev/unmanaged'

export const UNMANAGED_BY_KDR = { [MANAGED_ANNOTATION]: 'false', [KDR_MARK_ANNOTATION]: 'true' } as const

export type KafkaTopicResource = StrimziResource<{
  readonly topicName?: string
  readonly config?: Readonly<Record<string, unknown>>
}>

const isManaged = ({ metadata }: KafkaTopicResource): boolean => metadata.annotations?.[MANAGED_ANNOTATION] !== 'false'

/** Returns whether the user has paused this topic or made it unmanaged. kdr does not touch such a KafkaTopic. */
const isLeftAlone = (resource: KafkaTopicResource): boolean =>
  isManaged(resource) ? isPauseRequested(resource) : resource.metadata.annotations?.[KDR_MARK_ANNOTATION] === undefined

const findReadyCondition = ({ status }: KafkaTopicResource) => status?.conditions?.find(({ type }) => type === 'Ready')

/** Returns whether a KafkaTopic's status shows that the operator has seen whether it is managed. */
const isObserved = (resource: KafkaTopicResource): boolean =>
  isManaged(resource) ? findReadyCondition(resource) !== undefined : hasStrimziCondition(resource, 'Unmanaged')

/**
 * Returns a function that corrects a topic's `isObserved` for Strimzi before 0.44, whose status does not show that the
 * operator has seen a change of `managed`. The change counts as seen once kdr has watched it for one interval, in which
 * the operator has a turn at every topic.
 */
export const createTurnTimer = (now: () => Millis) => {
  const lastChanges = new Map<string, { readonly isManaged: boolean; readonly since: Millis }>()
  return (name: string, topic: DeclaredTopic, interval: Millis): DeclaredTopic => {
    const { isManaged } = topic
    // A topic that is managed when kdr first sees it counts as having always been so, and needs no wait.
    const lastChange = lastChanges.get(name) ?? { isManaged: true, since: Number.NEGATIVE_INFINITY }
    const since = lastChange.isManaged === isManaged ? lastChange.since : now()
    lastChanges.set(name, { isManaged, since })
    const hadTurn = now() - since >= interval
    // A Ready condition may be older than the change, so a managed topic needs that and a turn. For an unmanaged one,
    // either is enough.
    return { ...topic, isObserved: isManaged ? topic.isObserved && hadTurn : topic.isObserved || hadTurn }
  }
}

/** Describes a topic from all its KafkaTopics. If there are several, the operator follows the oldest. */
const toDeclaredTopic = (resources: readonly KafkaTopicResource[]): DeclaredTopic => {
  const getCreation = ({ metadata }: KafkaTopicResource) => new Date(metadata.creationTimestamp ?? 0).getTime()
  const oldest = resources.reduce((first, each) => (getCreation(each) < getCreation(first) ? each : first))
  const ready = findReadyCondition(oldest)
  const configs = Object.entries(oldest.spec?.config ?? {}).filter(([, value]) => value !== null)
  return {
    resources: resources.map(({ metadata }) => metadata.name),
    // A list is joined with commas, as the operator does.
    configs: Object.fromEntries(configs.map(([key, value]) => [key, String(value)])),
    isManaged: resources.some(isManaged),
    isObserved: resources.every(isObserved),
    problem: ready?.status === 'False' ? (ready.message ?? ready.reason ?? 'it is not ready') : null,
  }
}

/** Returns the declared topics by name, without those that the user has paused or made unmanaged. */
export const toDeclaredTopics = (resources: readonly KafkaTopicResource[]): ReadonlyMap<string, DeclaredTopic> => {
  const followed = resources.filter((resource) => !isLeftAlone(resource))
  const byTopic = Map.groupBy(followed, ({ spec, metadata }) => spec?.topicName ?? metadata.name)
  return new Map([...byTopic].map(([topic, all]) => [topic, toDeclaredTopic(all)]))
}

/**
 * Returns the annotations that make a KafkaTopic managed or unmanaged, for a merge patch. Returns null if it needs no
 * change, or if the user has paused or unmanaged it.
 */
export const planManagedPatch = (resource: KafkaTopicResource, managed: boolean) => {
  if (isLeftAlone(resource) || isManaged(resource) === managed) return null
  return managed ? { [MANAGED_ANNOTATION]: null, [KDR_MARK_ANNOTATION]: null } : UNMANAGED_BY_KDR
}

/** The changes of `planManagedPatch` as arguments for `kubectl annotate`. */
export const ANNOTATE_ARGUMENTS = {
  manage: `${MANAGED_ANNOTATION}- ${KDR_MARK_ANNOTATION}-`,
  unmanage: `--overwrite ${MANAGED_ANNOTATION}=false ${KDR_MARK_ANNOTATION}=true`,
} as const
