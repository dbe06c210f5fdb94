// Chooses the ACLs for a restore of some topics, or of copies under other names. Such a restore works beside clients
// whose permissions may have changed since the backup, and must give none of them more access. All functions are pure.

import type { TopicRestorePlan } from '../backup/restore/plan.ts'
import { type AclLookup, indexAcls } from '../model/acls.ts'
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

/** Returns the ACL for this topic alone. A prefix or a wildcard would also change the access to other topics. */
const narrowAcl = (acl: AclBinding, topic: string): AclBinding => ({
  ...acl,
  resourceName: topic,
  patternType: 'LITERAL',
})

const chooseAclsOfTopic = (
  { topic, target }: Pick<TopicRestorePlan, 'topic' | 'target'>,
  lookUp: Readonly<Record<'backedUp' | 'live', AclLookup>>,
  { living, mayAllowEveryone, mayBeRevoked }: AclFacts,
): TopicAcls => {
  const backedUp = target !== topic && living.has(topic) ? [] : lookUp.backedUp('TOPIC', topic)
  const [original, present] = [lookUp.live('TOPIC', topic), lookUp.live('TOPIC', target)]
  const isOpen = mayAllowEveryone && present.length === 0

  // The original's present ALLOW ACLs count before those of the backup, which may have been revoked since.
  const allowed = isOpen ? (original.length > 0 ? original : backedUp).filter((acl) => !isDeny(acl)) : []
  const covered = new Set(present.map((acl) => toAclKey(narrowAcl(acl, target))))
  const needed = [...[...original, ...backedUp].filter(isDeny), ...allowed]
    .map((acl) => narrowAcl(acl, target))
    .filter((acl) => !covered.has(toAclKey(acl)))

  // The ACLs that name exactly this topic, and that the cluster has lost. A copy has none in the backup.
  const presentKeys = new Set(present.map(toAclKey))
  const lost = backedUp.filter(
    (acl) => acl.patternType === 'LITERAL' && acl.resourceName === target && !presentKeys.has(toAclKey(acl)),
  )
  const isWithheld = (acl: AclBinding) => mayBeRevoked && !isOpen && !isDeny(acl)
  const create = new Map([...needed, ...lost.filter((acl) => !isWithheld(acl))].map((acl) => [toAclKey(acl), acl]))
  return { target, create: [...create.values()], withheld: lost.filter(isWithheld), closes: isOpen && create.size > 0 }
}

/**
 * Returns the ACLs for each topic:
 * - It gets every DENY that applies to the original, now or in the backup.
 * - If it would otherwise be open to all, it also gets the original's ALLOW ACLs.
 * - Under its old name, it gets its lost ALLOW ACLs back unless they may have been revoked.
 */
export const chooseTopicAcls = (
  topics: readonly Pick<TopicRestorePlan, 'topic' | 'target'>[],
  facts: AclFacts,
): readonly TopicAcls[] => {
  const lookUp = { backedUp: indexAcls(facts.backedUp), live: indexAcls(facts.live) }
  return topics.map((topic) => chooseAclsOfTopic(topic, lookUp, facts))
}
