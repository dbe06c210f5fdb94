// Kafka's StandardAuthorizer over the ACLs of a simulated cluster. It shares no code with kdr's own reading of ACLs.
import type { SimAuthorizer } from '../../src/adapters/simulated/cluster.ts'
import type { AclBinding } from '../../src/model/contents.ts'
import type { Simulation } from './simulation.ts'

/** `ALLOW User:app WRITE TOPIC orders`. A name such as `ord*` is a prefix. */
export const parseAcl = (text: string): AclBinding => {
  const [permission = '', principal = '', operation = '', resourceType = '', name = 'kafka-cluster'] = text.split(' ')
  const pattern = /.\*$/.test(name)
    ? { patternType: 'PREFIXED', resourceName: name.slice(0, -1) }
    : { patternType: 'LITERAL', resourceName: name }
  return { permission, principal, operation, resourceType, host: '*', ...pattern }
}

/** What these ACLs let a principal do that is no super user. */
export const isAllowedByAcls =
  (acls: readonly AclBinding[], principal: string, allowsEveryone = false): SimAuthorizer =>
  (type, name, operation) => {
    const ofResource = acls.filter(
      ({ resourceType, patternType, resourceName }) =>
        resourceType === type &&
        (patternType === 'PREFIXED' ? name.startsWith(resourceName) : [name, '*'].includes(resourceName)),
    )
    if (ofResource.length === 0) return allowsEveryone
    const own = ofResource.filter((acl) => [principal, 'User:*'].includes(acl.principal))
    const has = (permission: string, implying: readonly string[] = []) =>
      own.some((acl) => acl.permission === permission && ['ALL', operation, ...implying].includes(acl.operation))
    return !has('DENY') && has('ALLOW', operation === 'DESCRIBE' ? ['READ', 'WRITE', 'DELETE', 'ALTER'] : [])
  }

/** Goes by the cluster's ACLs at the time of each request. As `state.security.may`, it makes kdr that principal. */
export const authorizeByAcls =
  ({ state }: Simulation, principal: string, allowsEveryone = false): SimAuthorizer =>
  (...request) =>
    isAllowedByAcls([...(state.security.acls?.values() ?? [])], principal, allowsEveryone)(...request)
