// Looks up which ACLs apply to a topic or group, and which principals they allow or deny an operation.
import { unique } from '../collections.ts'
import type { AclBinding } from './contents.ts'

export const ANY_USER = 'User:*'

/** No client can log in as this principal. kdr denies it a topic only to give that topic an ACL. */
export const CLOSING_PRINCIPAL = 'KdrClosed:nobody'

/** Returns the ACL for this topic alone. A prefix or a wildcard would also change the access to other topics. */
export const narrowAcl = (acl: AclBinding, topic: string): AclBinding => ({
  ...acl,
  resourceName: topic,
  patternType: 'LITERAL',
})

export type AclLookup = (resourceType: string, name: string) => readonly AclBinding[]

/** Lists all prefixes of a name, from its first letter to the whole name. */
export const listPrefixes = (name: string): readonly string[] =>
  Array.from({ length: name.length }, (_, at) => name.slice(0, at + 1))

/** Returns a lookup of the ACLs that match a resource. Its time does not grow with the number of ACLs. */
export const indexAcls = (acls: readonly AclBinding[]): AclLookup => {
  const byPattern = Map.groupBy(acls, (acl) => `${acl.resourceType} ${acl.patternType} ${acl.resourceName}`)
  return (type, name) =>
    ['LITERAL *', `LITERAL ${name}`, ...listPrefixes(name).map((prefix) => `PREFIXED ${prefix}`)].flatMap(
      (pattern) => byPattern.get(`${type} ${pattern}`) ?? [],
    )
}

/** The principals to which these ACLs allow, or deny, one of the operations. */
export const listPrincipals = (
  acls: readonly AclBinding[],
  permission: 'ALLOW' | 'DENY',
  operations: readonly string[],
): readonly string[] =>
  unique(
    acls
      .filter((acl) => acl.permission === permission && (acl.operation === 'ALL' || operations.includes(acl.operation)))
      .map(({ principal }) => principal),
  )

/** The principals that may write to one of these topics, in the order of their ACLs. */
export const listWriters = (acls: readonly AclBinding[], topics: readonly string[]): readonly string[] => {
  const lookUp = indexAcls(acls)
  const matching = new Set(topics.flatMap((topic) => lookUp('TOPIC', topic)))
  const inOrder = acls.filter((acl) => matching.has(acl))
  return listPrincipals(inOrder, 'ALLOW', ['WRITE'])
}
