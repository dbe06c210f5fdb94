// How the ACLs of a restore's fence are told from those of the user. Each DENY of the fence has a marker: the same ACL
// for a principal that cannot log in. So any later run or backup knows the fence without a journal.
import { unique } from '../collections.ts'
import { type AclBinding, toAclKey } from './contents.ts'

/** Not of the type `User`: Strimzi's User Operator removes the ACLs of users that it does not know. */
const MARKER_PREFIX = 'KdrFence:'

/** No such topic is created. Its ACLs exist for seconds, while kdr tests which DENY would hit kdr itself. */
export const FENCE_PROBE_PREFIX = '__kdr_fence_probe'

export const toFenceMarker = (acl: AclBinding): AclBinding => ({ ...acl, principal: MARKER_PREFIX + acl.principal })

export const isFenceMarker = ({ principal }: AclBinding): boolean => principal.startsWith(MARKER_PREFIX)

export const isFenceProbe = ({ resourceName }: AclBinding): boolean => resourceName.startsWith(FENCE_PROBE_PREFIX)

/** The DENYs of a fence, their markers, and the ACLs of an interrupted probe. */
export const selectFenceAcls = (acls: readonly AclBinding[]): readonly AclBinding[] => {
  const markers = new Set(acls.filter(isFenceMarker).map(toAclKey))
  return acls.filter((acl) => isFenceMarker(acl) || isFenceProbe(acl) || markers.has(toAclKey(toFenceMarker(acl))))
}

export const omitFenceAcls = (acls: readonly AclBinding[]): readonly AclBinding[] => {
  const fence = new Set(selectFenceAcls(acls))
  return acls.filter((acl) => !fence.has(acl))
}

/** The topics and groups for which these ACLs have a marker of a fence. */
export const listFenceMarkerNames = (acls: readonly AclBinding[]) => {
  const markers = acls.filter((acl) => isFenceMarker(acl) && !isFenceProbe(acl))
  const listNames = (type: string) =>
    unique(
      markers.flatMap(({ resourceType, resourceName }) => (resourceType === type ? [resourceName] : [])),
    ).toSorted()
  return { topics: listNames('TOPIC'), groups: listNames('GROUP') }
}
