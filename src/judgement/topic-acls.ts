// Chooses the ACLs for a restore of some topics, or of copies under other names. Such a restore works beside clients
// whose permissions may have changed since the backup, and must give none of them more access. All functions are pure.

import type { TopicRestorePlan } from '../backup/restore/plan.ts'
import { isSharedPrincipal } from '../model/acl-advice.ts'
import { type AclLookup, ANY_USER, CLOSING_PRINCIPAL, indexAcls, narrowAcl } from '../model/acls.ts'
import { type AclBinding, toAclKey } from '../model/contents.ts'

interface AclFacts {
  /** The ACLs of the backup and of the cluster, without those of kdr's fences. */
  readonly backedUp: readonly AclBinding[]
  readonly live: readonly AclBinding[]
  /** The topics of the backup that still exist with their ids. A copy of one needs only its present ACLs. */
  readonly living: ReadonlySet<string>
  /** Whether the brokers may open a topic without any ACL to all clients (allow.everyone.if.no.acl.found). */
  readonly mayAllowEveryone: boolean
  /** Whether a missing ALLOW ACL may have been removed on purpose. */
  readonly mayBeRevoked: boolean
  /** For a topic with records of a deleted one, the last ACLs of that one. */
  readonly former?: ReadonlyMap<string, readonly AclBinding[]>
  /** kdr's own principal, or null if it is not known. */
  readonly login: string | null
}

interface TopicAcls {
  readonly target: string
  readonly create: readonly AclBinding[]
  /** The lost ALLOW ACLs that kdr only names. */
  readonly withheld: readonly AclBinding[]
  /** Whether the topic may be open to all now, and the new ACLs end that. */
  readonly closes: boolean
}

const isDeny = ({ permission }: AclBinding): boolean => permission === 'DENY'

/** Any ACL closes a topic. Without a login of its own, kdr takes one for a principal that cannot log in. */
const buildClosingAcl = (topic: string, login: string | null): AclBinding => ({
  resourceType: 'TOPIC',
  resourceName: topic,
  patternType: 'LITERAL',
  host: '*',
  operation: 'ALL',
  ...(login === null || isSharedPrincipal(login)
    ? { principal: CLOSING_PRINCIPAL, permission: 'DENY' }
    : { principal: login, permission: 'ALLOW' }),
})

const chooseAclsOfTopic = (
  { topic, target }: Pick<TopicRestorePlan, 'topic' | 'target'>,
  lookUp: Readonly<Record<'backedUp' | 'live', AclLookup>>,
  { living, mayAllowEveryone, mayBeRevoked, former, login }: AclFacts,
): TopicAcls => {
  const old = former?.get(topic) ?? []
  const backedUp = [...old, ...(target !== topic && living.has(topic) ? [] : lookUp.backedUp('TOPIC', topic))]
  const [original, present] = [lookUp.live('TOPIC', topic), lookUp.live('TOPIC', target)]
  const isOpen = mayAllowEveryone && present.length === 0
  const toKey = (acl: AclBinding) => toAclKey(narrowAcl(acl, target))
  const namesTarget = (acl: AclBinding) => toAclKey(acl) === toKey(acl)

  const [covered, kept] = [new Set(present.map(toKey)), new Set(original.map(toAclKey))]
  const lost = backedUp.filter((acl) => !kept.has(toAclKey(acl)))
  const denied = [...original, ...backedUp].filter((acl) => isDeny(acl) && !covered.has(toKey(acl)))
  const mayAllow = target === topic && !mayBeRevoked && old.length === 0
  const comesBack = (acl: AclBinding) => (isDeny(acl) ? namesTarget(acl) : mayAllow && (isOpen || namesTarget(acl)))

  // A topic that is still in use, and open, stays open.
  const closes =
    isOpen && (original.length + denied.length > 0 || (backedUp.length > 0 && (mayAllow || !living.has(topic))))
  const create = [
    ...denied,
    ...lost.filter(comesBack),
    ...(closes && !mayAllow ? [buildClosingAcl(target, login)] : []),
  ]
  return {
    target,
    create: [...new Map(create.map((acl) => [toKey(acl), narrowAcl(acl, target)])).values()],
    // For a copy in another cluster, the original's ACLs are not lost: they have never been there.
    withheld: target === topic || mayBeRevoked ? lost.filter((acl) => !isDeny(acl) && !comesBack(acl)) : [],
    closes,
  }
}

/**
 * Returns the ACLs for each topic:
 * - It gets every DENY that applies to the original, now or in the backup.
 * - It gets no ALLOW for a client. If it would be open to all although the original is not, kdr closes it.
 * - Only under its old name, and only if they cannot have been revoked, it gets its lost ALLOW ACLs back.
 */
export const chooseTopicAcls = (
  topics: readonly Pick<TopicRestorePlan, 'topic' | 'target'>[],
  facts: AclFacts,
): readonly TopicAcls[] => {
  const lookUp = { backedUp: indexAcls(facts.backedUp), live: indexAcls(facts.live) }
  return topics.map((topic) => chooseAclsOfTopic(topic, lookUp, facts))
}

export const isAboutReading = ({ operation }: AclBinding): boolean => operation === 'READ' || operation === 'ALL'

/** Whether one of the ACLs allows, or denies, reading to every client for which `acl` is meant. */
const coversReaders = (acls: readonly AclBinding[], permission: 'ALLOW' | 'DENY', acl: AclBinding): boolean =>
  acls.some(
    (each) =>
      each.permission === permission &&
      isAboutReading(each) &&
      [ANY_USER, acl.principal].includes(each.principal) &&
      ['*', acl.host].includes(each.host),
  )

/**
 * Lists the ALLOW ACLs with which a client could read a copy, although these ACLs of the original do not let it in. The
 * original's DENY ACLs do not matter, because the copy has them too.
 */
export const listWiderAcls = (copy: readonly AclBinding[], original: readonly AclBinding[]): readonly AclBinding[] =>
  copy.filter(
    (acl) =>
      !isDeny(acl) &&
      isAboutReading(acl) &&
      !coversReaders(copy, 'DENY', acl) &&
      !coversReaders(original, 'ALLOW', acl),
  )
