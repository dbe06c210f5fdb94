// Judges whether the login with which kdr would rebuild a lost cluster also works on an empty one. ACLs and SCRAM
// passwords are part of the cluster's metadata, so they are lost with it.
//
// The brokers do not say who is a super user. kdr therefore compares what they allow this login with the ACLs:
// 1. If the login may do something that no ACL allows, it does not depend on ACLs.
// 2. If the login is denied an operation, it is no super user, and so depends on ACLs.
// 3. If the login has ACLs for everything, only `super.users` in the brokers' configuration can tell.
import { compact, unique } from '../collections.ts'
import { ANY_USER, indexAcls, listPrincipals } from '../model/acls.ts'
import { type AclBinding, ALLOW_EVERYONE_KEY } from '../model/contents.ts'
import { isKnownAs, isUnknownBecause, type Known, known, listKnownValues, unknown } from '../model/known.ts'
import { findCommonSetting } from '../model/node.ts'
import type { Survey } from '../model/survey.ts'
import type { AclOperations } from '../ports/kafka-backup.ts'

/** A name that no topic has. kdr asks for its permissions on it, to learn what it may do with a newly created topic. */
export const SAMPLE_NEW_TOPIC = 'kdr-sample-of-a-new-topic'

export interface LoginFacts {
  /** The name that the brokers give to the login, or null if kdr does not know it. */
  readonly principal: string | null
  /** The SASL mechanism. Null if the login uses no SASL, or kdr takes it from the platform. */
  readonly mechanism: string | null
  readonly acls: Known<readonly AclBinding[]>
  readonly onCluster: AclOperations
  /** The operations that the login may do on `SAMPLE_NEW_TOPIC`. */
  readonly onTopic: AclOperations
}

export interface RebuildLoginVerdict {
  readonly state: 'survives' | 'lost' | 'unknown'
  readonly because: string
  /** Set if only a SCRAM password would be lost. kdr cannot see whether the deployment creates that user. */
  readonly isSuspected?: true
}

export const REBUILD_LOGIN_FIX =
  "name a super user whose password or certificate is in the brokers' own files as rebuildLogin in the " +
  'configuration, and keep its secrets in the recovery kit (docs/reference/secured-clusters.md)'

/** The operations to compare. DESCRIBE and DESCRIBE_CONFIGS are left out, because other operations imply them. */
const CLUSTER_OPERATIONS = ['CREATE', 'ALTER', 'ALTER_CONFIGS', 'CLUSTER_ACTION', 'IDEMPOTENT_WRITE']
const TOPIC_OPERATIONS = ['CREATE', 'ALTER', 'ALTER_CONFIGS', 'READ', 'WRITE', 'DELETE']

/** For each operation that the login may do, the principals to which ACLs allow it. */
const listGrantees = ({ onCluster, onTopic }: LoginFacts, acls: readonly AclBinding[]) => {
  const lookUp = indexAcls(acls)
  const list = (matching: readonly AclBinding[], operations: readonly string[], allowed: AclOperations) =>
    operations.filter((each) => allowed.has(each)).map((each) => listPrincipals(matching, 'ALLOW', [each]))
  return [
    ...list(lookUp('CLUSTER', 'kafka-cluster'), CLUSTER_OPERATIONS, onCluster),
    ...list(lookUp('TOPIC', SAMPLE_NEW_TOPIC), TOPIC_OPERATIONS, onTopic),
  ]
}

/** Lists the `super.users` of each broker. Returns null unless kdr can read the configuration of every broker. */
const listSuperUsers = ({ members }: Survey): readonly (readonly string[])[] | null => {
  if (!members.known) return null
  const brokers = members.value.filter(({ roles }) => roles.includes('broker'))
  const settings = listKnownValues(compact(brokers.map(({ configured }) => configured)))
  if (brokers.length === 0 || settings.length < brokers.length) return null
  return settings.map((each) => (each['super.users'] ?? '').split(';').map((user) => user.trim()))
}

/** Whether the login works only because of ACLs, by the three rules of the header. */
const dependsOnAcls = (facts: LoginFacts, survey: Survey): Known<boolean> => {
  const { acls, principal } = facts
  if (isKnownAs(findCommonSetting(survey.members, 'broker', ALLOW_EVERYONE_KEY, 'false'), 'true'))
    return known(false, 'configuration of the brokers')
  // A super user may always read the ACLs.
  if (!acls.known) return isUnknownBecause(acls, 'refused') ? known(true, acls.by) : acls

  const grantees = listGrantees(facts, acls.value)
  // If kdr does not know the name of its login, any principal of the ACLs may be it.
  const candidates = principal === null ? unique([ANY_USER, ...grantees.flat()]) : [principal]
  const doAclsExplainAll = candidates.some((candidate) =>
    grantees.every((principals) => principals.includes(candidate) || principals.includes(ANY_USER)),
  )
  if (!doAclsExplainAll) return known(false, acls.by)
  // `grantees` has one entry for each allowed operation, so a shorter list means that one is denied.
  if (grantees.length < CLUSTER_OPERATIONS.length + TOPIC_OPERATIONS.length) return known(true, acls.by)

  const superUsers = listSuperUsers(survey)
  if (superUsers === null || principal === null)
    return unknown('ACLs may allow it everything, and the brokers do not reveal their super users', acls.by)
  return known(!superUsers.every((users) => users.includes(principal)), 'configuration of the brokers')
}

/** Judges whether the login would still work on an empty cluster, and says what it would lose if not. */
export const judgeRebuildLogin = (facts: LoginFacts, survey: Survey): RebuildLoginVerdict => {
  const login = facts.principal === null ? "kdr's login" : `the login ${facts.principal}`
  const needsAcls = dependsOnAcls(facts, survey)
  const losses = compact([
    isKnownAs(needsAcls, true) && 'its ACLs, and it is no super user',
    facts.mechanism?.startsWith('scram') === true && 'its SCRAM password, unless the deployment creates that user',
  ])
  if (losses.length > 0)
    return {
      state: 'lost',
      because: `an empty cluster would refuse ${login}, so kdr could not restore anything: only this cluster has ${losses.join('; and ')}`,
      ...(!isKnownAs(needsAcls, true) && { isSuspected: true }),
    }
  if (!needsAcls.known)
    return { state: 'unknown', because: `kdr cannot tell whether ${login} works on an empty cluster: ${needsAcls.why}` }
  return { state: 'survives', because: `${login} needs no ACL and no password that only the cluster has` }
}
