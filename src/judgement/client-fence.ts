// Plans the restore's fence, and judges whether it works. Beside each DENY, kdr creates a "marker": a second ACL by
// which any later run knows that the DENY belongs to kdr and may be removed.
//
// In Kafka's authorizers, a DENY overrides every ALLOW, and only super users are exempt. The brokers do not reveal
// `super.users`, so kdr cannot know in advance which clients get through.
import { compact, joinTruncated, unique } from '../collections.ts'
import { type AclLookup, ANY_USER, indexAcls, listPrefixes, listPrincipals } from '../model/acls.ts'
import { type AclBinding, type TopicContents, toAclKey } from '../model/contents.ts'
import {
  FENCE_PROBE_PREFIX,
  isFenceMarker,
  isFenceProbe,
  omitFenceAcls,
  selectFenceAcls,
  toFenceMarker,
} from '../model/fence-acls.ts'

export interface FenceNames {
  readonly topics: readonly string[]
  readonly groups: readonly string[]
}

export interface FenceState {
  readonly isFenced: boolean
  readonly why: string
  /** The principals that ACLs allow to write to the topic, without kdr's own if that is known. */
  readonly principals: readonly string[]
}

const CLIENT_OPERATIONS = ['READ', 'WRITE', 'CREATE']

const listFencedResources = ({ topics, groups }: FenceNames) => [
  ...topics.map((resourceName) => ({ resourceType: 'TOPIC', resourceName })),
  // Groups named `*` or with an empty name are skipped, because no ACL can name just such a group.
  ...groups
    .filter((name) => !['*', ''].includes(name))
    .map((resourceName) => ({ resourceType: 'GROUP', resourceName })),
]

/** Lists every principal that the restore's fence may have to deny. */
export const listFenceCandidates = (names: FenceNames, acls: readonly AclBinding[]): readonly string[] => {
  const lookUp = indexAcls(acls)
  const matching = listFencedResources(names).flatMap(({ resourceType, resourceName }) =>
    lookUp(resourceType, resourceName),
  )
  return unique([ANY_USER, ...listPrincipals(matching, 'ALLOW', CLIENT_OPERATIONS)])
}

interface FenceInput extends FenceNames {
  /** The ACLs that the cluster has now. */
  readonly live: readonly AclBinding[]
  /** The ACLs that the restore will create. */
  readonly restored: readonly AclBinding[]
  /** The principals that can be denied without locking kdr out. If `User:*` is among them, kdr is a super user. */
  readonly deniable: readonly string[]
  /** All topics of the cluster. */
  readonly knownTopics: readonly string[]
}

/** Names that a PREFIXED ACL of the fence must not match, even if no such topic exists yet. */
const INTERNAL_NAMES = ['__consumer_offsets', '__transaction_state', '_schemas', FENCE_PROBE_PREFIX]

/** Lists the DENY ACLs that the fence needs for each topic and group. */
const listDenials = (input: FenceInput): readonly AclBinding[] => {
  const live = omitFenceAcls(input.live)
  const [lookUpLive, lookUpAll] = [indexAcls(live), indexAcls([...live, ...input.restored])]
  const deniable = new Set(input.deniable)
  const brokerPrincipals = listPrincipals(lookUpAll('CLUSTER', 'kafka-cluster'), 'ALLOW', ['CLUSTER_ACTION'])
  const allTopics = unique([...input.topics, ...input.knownTopics, ...INTERNAL_NAMES])
  // Without its last letter, a name gives only those prefixes that are shorter than the name itself.
  const sharedPrefixes = new Set(allTopics.flatMap((topic) => listPrefixes(topic.slice(0, -1))))

  const choosePrincipals = (type: string, name: string): readonly string[] => {
    if (deniable.has(ANY_USER)) return [ANY_USER]
    // A resource without ACLs may be open to kdr only through allow.everyone.if.no.acl.found. Its first ACL would end
    // that and lock kdr out, so the resource gets no DENY.
    if (lookUpLive(type, name).length === 0) return []
    return listPrincipals(lookUpAll(type, name), 'ALLOW', CLIENT_OPERATIONS).filter((each) => deniable.has(each))
  }

  // Deny ALL where possible. A client with CREATE on the cluster can auto-create a topic unless it is denied DESCRIBE.
  // But a principal that may be a broker must keep DESCRIBE, because a follower that is no super user needs it for
  // ListOffsets.
  const chooseOperations = (type: string, principal: string): readonly string[] => {
    if (type === 'GROUP') return ['READ']
    const mayBeBroker = brokerPrincipals.some(
      (broker) => broker === principal || [broker, principal].includes(ANY_USER),
    )
    return mayBeBroker ? CLIENT_OPERATIONS : ['ALL']
  }

  return listFencedResources(input).flatMap((resource) => {
    const { resourceType: type, resourceName: name } = resource
    // Use a PREFIXED ACL unless it would also match another topic. MirrorMaker copies LITERAL ACLs of topics to its
    // target cluster, and never removes them there.
    const patternType = type === 'TOPIC' && !sharedPrefixes.has(name) ? 'PREFIXED' : 'LITERAL'
    const denial = { ...resource, patternType, host: '*', permission: 'DENY' }
    return choosePrincipals(type, name).flatMap((principal) =>
      chooseOperations(type, principal).map((operation) => ({ ...denial, principal, operation })),
    )
  })
}

/**
 * Plans the ACLs to create for the fence. If the cluster or the backup already has the same DENY, it gets no marker, so
 * that kdr never removes it.
 */
export const planFenceAcls = (input: FenceInput): readonly AclBinding[] => {
  const [live, restored] = [new Set(input.live.map(toAclKey)), new Set(input.restored.map(toAclKey))]
  return listDenials(input)
    .filter((acl) => !live.has(toAclKey(acl)))
    .flatMap((acl) => (restored.has(toAclKey(acl)) ? [acl] : [toFenceMarker(acl), acl]))
}

/**
 * Lists the ACLs of the restore's fence on these topics and groups, whichever run has created them. The list includes
 * any ACLs left from the probe, with which kdr tests whether a DENY would lock it out.
 */
export const listAclsToLift = (acls: readonly AclBinding[], { topics, groups }: FenceNames): readonly AclBinding[] => {
  const names: Readonly<Record<string, ReadonlySet<string>>> = { TOPIC: new Set(topics), GROUP: new Set(groups) }
  return selectFenceAcls(acls).filter((acl) => isFenceProbe(acl) || names[acl.resourceType]?.has(acl.resourceName))
}

/** Plans the ACL changes after which clients see these fenced topics, but still cannot use them. */
export const planVisibleFence = (acls: readonly AclBinding[], topics: readonly string[], mayAllowEveryone: boolean) => {
  const fence = listAclsToLift(acls, { topics, groups: [] }).filter((acl) => !isFenceMarker(acl))
  const [lookUp, existing] = [indexAcls(omitFenceAcls(acls)), new Set(acls.map(toAclKey))]
  const removed = fence.filter(({ operation }) => operation === 'ALL')
  const added = removed.flatMap((acl) =>
    compact([
      { ...acl, operation: 'READ' },
      { ...acl, operation: 'WRITE' },
      // The topic may have been visible through allow.everyone.if.no.acl.found. That no longer applies once the fence
      // has given the topic an ACL, so DESCRIBE must be allowed explicitly.
      mayAllowEveryone &&
        lookUp('TOPIC', acl.resourceName).length === 0 && { ...acl, operation: 'DESCRIBE', permission: 'ALLOW' },
    ]),
  )

  return {
    removed,
    added: added.filter((acl) => !existing.has(toAclKey(acl))).flatMap((acl) => [toFenceMarker(acl), acl]),
  }
}

/** Plans the ACL changes after which clients may read these fenced topics, but still cannot write to them. */
export const planReadableFence = (acls: readonly AclBinding[], topics: readonly string[]) => {
  const fence = listAclsToLift(acls, { topics, groups: [] }).filter((acl) => !isFenceMarker(acl) && !isFenceProbe(acl))
  const existing = new Set(acls.map(toAclKey))
  const removed = fence.filter(({ operation }) => operation === 'ALL' || operation === 'READ')
  const added = removed.map((acl) => ({ ...acl, operation: 'WRITE' })).filter((acl) => !existing.has(toAclKey(acl)))
  return { removed, added: added.flatMap((acl) => [toFenceMarker(acl), acl]) }
}

/**
 * The authorizers in which a DENY beats every grant. Others, such as Keycloak's, may allow a client without asking the
 * ACLs.
 */
const DENYING_AUTHORIZERS = [
  'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
  'kafka.security.authorizer.AclAuthorizer',
  'kafka.security.auth.SimpleAclAuthorizer',
  'io.confluent.kafka.security.authorizer.ConfluentServerAuthorizer',
]

/** Returns why DENY ACLs may have no effect under this authorizer. Null if they have one, or its class is hidden. */
export const doubtAuthorizer = (className: string | null | undefined): string | null =>
  !className || DENYING_AUTHORIZERS.includes(className.trim())
    ? null
    : `the authorizer ${className} may ignore DENY ACLs`

/** Sums a topic's end offsets, which grow with every write. Gives 0 for a missing topic, and null if one is unknown. */
export const sumEndOffsets = (topic: TopicContents | undefined): bigint | null =>
  (topic?.partitions ?? []).reduce<bigint | null>(
    (sum, extent) => (sum !== null && extent.known ? sum + extent.value.end : null),
    0n,
  )

const listOtherWriters = (acls: readonly AclBinding[], ownPrincipals: readonly string[]): readonly string[] =>
  listPrincipals(acls, 'ALLOW', ['WRITE']).filter((principal) => !ownPrincipals.includes(principal))

interface AccessBeforeFence {
  readonly live: AclLookup
  readonly restored: AclLookup
  readonly ownPrincipals: readonly string[]
  /** Whether the brokers have the setting allow.everyone.if.no.acl.found. They do not reveal its value. */
  readonly mayAllowEveryone: boolean
}

/**
 * Whether an ordinary client was allowed to write to the topic before the fence existed. If not, any records that the
 * topic had by then came from a super user or from kdr's own login, and the fence cannot stop those.
 */
export const couldDeniableClientWrite = (access: AccessBeforeFence, topic: string): boolean => {
  const [live, restored] = [access.live('TOPIC', topic), access.restored('TOPIC', topic)]
  if (live.length > 0) return listOtherWriters(live, access.ownPrincipals).length > 0
  return (
    access.mayAllowEveryone && (restored.length === 0 || listOtherWriters(restored, access.ownPrincipals).length > 0)
  )
}

interface TopicFenceFacts {
  /** The ACLs that apply to the topic now. */
  readonly acls: readonly AclBinding[]
  readonly ownPrincipals: readonly string[]
  /** Why kdr has created no fence at all, or null if it has created one. */
  readonly obstacle: string | null
  /** The sum of the topic's end offsets when kdr created the fence. */
  readonly endAtFence: bigint | null
  readonly endNow: bigint | null
  /** Whether the topic has records that may come from a client which no DENY stops. */
  readonly hasUnexplainedRecords: boolean
}

const UNDENIABLE_CLIENT = 'a super user, or a client with the login of kdr'

/** Judges whether the restore's fence keeps all writers out of one topic, by its ACLs and by whether it has grown. */
export const judgeTopicFence = (facts: TopicFenceFacts): FenceState => {
  const principals = listOtherWriters(facts.acls, facts.ownPrincipals)
  const unfenced = (why: string): FenceState => ({ isFenced: false, why, principals })
  if (facts.obstacle !== null) return unfenced(facts.obstacle)

  const forAllHosts = facts.acls.filter(({ host }) => host === '*')
  const denied = listPrincipals(forAllHosts, 'DENY', ['WRITE'])
  const notDenied = denied.includes(ANY_USER) ? [] : principals.filter((principal) => !denied.includes(principal))
  if (notDenied.length > 0) return unfenced(`no DENY stops ${joinTruncated(notDenied)}`)
  if (denied.length === 0) return unfenced('the topic has no DENY')
  if (facts.endAtFence === null || facts.endNow === null) return unfenced('kdr could not read its log end offsets')
  if (facts.endNow !== facts.endAtFence && facts.endNow > 0n)
    return unfenced(`it got records in spite of the DENY, from ${UNDENIABLE_CLIENT}`)
  if (facts.hasUnexplainedRecords) return unfenced(`its records may be from ${UNDENIABLE_CLIENT}`)
  return { isFenced: true, why: `a DENY stops ${joinTruncated(denied)}`, principals }
}
