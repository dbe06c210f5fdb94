// Describes that Kubernetes is deleting the cluster's namespace, or some of its volume claims. That cannot be taken
// back. But a claim lasts until its pod has ended, and until then its volume can still be kept.

import { compact, joinTruncated } from '../collections.ts'
import { plural } from '../units.ts'
import { advise, kdr, kdrNext, type Message } from './advice.ts'
import { shellQuote } from './escaping.ts'

export interface DeletedClaim {
  readonly claim: string
  readonly volume: string
  /** The reclaim policy of the volume, or null if kdr may not read it. */
  readonly reclaim: string | null
}

export interface VolumeDeletion {
  /** The namespace, if it is being deleted. Null if only claims are. */
  readonly namespace: string | null
  /** The cluster's claims that still have a volume. Null if kdr may list neither claims nor volumes. */
  readonly claims: readonly DeletedClaim[] | null
  /** The one command that keeps all these volumes. Null if each has the reclaim policy Retain already. */
  readonly command: string | null
}

/** The volumes for which Retain came too late, because Kubernetes had begun to delete them. */
export interface RetainResult {
  readonly gone: readonly string[]
}

export const RETAIN_VOLUME_PATCH = { spec: { persistentVolumeReclaimPolicy: 'Retain' } }

/** Returns the arguments of the one kubectl command that keeps these volumes, which are words for the shell. */
export const formatRetainArguments = (volumes: readonly string[]): string =>
  `patch pv ${volumes.join(' ')} -p ${shellQuote(JSON.stringify(RETAIN_VOLUME_PATCH))}`

/** Lists the volumes that may go with their claims. A policy that kdr could not read counts as Delete. */
export const listEndangeredVolumes = ({ claims }: Pick<VolumeDeletion, 'claims'>): readonly string[] =>
  (claims ?? []).flatMap(({ volume, reclaim }) => (reclaim === 'Retain' ? [] : [volume]))

export const needsRetain = (deletion: VolumeDeletion | undefined): boolean => deletion?.command != null

/** Says what is being deleted, such as `namespace kafka is being deleted`. */
export const nameDeletion = ({ namespace, claims }: VolumeDeletion, tense: 'present' | 'past' = 'present'): string => {
  const [one, several] = tense === 'past' ? ['was', 'were'] : ['is being', 'are being']
  if (namespace !== null) return `namespace ${namespace} ${one} deleted`
  const names = (claims ?? []).map(({ claim }) => claim)
  const listed = joinTruncated(names, 3)
  return names.length === 1 ? `volume claim ${listed} ${one} deleted` : `volume claims ${listed} ${several} deleted`
}

const describeVolumes = ({ claims }: VolumeDeletion): string => {
  if (claims === null) return 'kdr may not list its volumes, which may go with it'
  if (claims.length === 0) return "none of the cluster's volume claims is left"
  const unread = claims.filter(({ reclaim }) => reclaim === null).length
  const kept = claims.filter(({ reclaim }) => reclaim === 'Retain').length
  const doomed = claims.length - unread - kept
  return compact([
    doomed > 0 && `${plural(doomed, 'volume')} will be deleted with the data as soon as the pods have ended`,
    unread > 0 &&
      `${plural(unread, 'volume')} may be deleted with the data as soon as the pods have ended (kdr may not read the reclaim policy)`,
    kept > 0 && `${plural(kept, 'volume is', 'volumes are')} kept (reclaim policy Retain)`,
  ]).join('; ')
}

/** Says what is being deleted, and what becomes of the volumes. */
export const describeVolumeDeletion = (deletion: VolumeDeletion): string =>
  `${nameDeletion(deletion)}; ${describeVolumes(deletion)}`

/** Says how to go on once no more volumes can be kept. */
export const adviseAfterRetain = ({ namespace }: Pick<VolumeDeletion, 'namespace'>): Message =>
  namespace === null
    ? advise`a deleted claim goes when its pod ends, and the next pod gets an empty volume. So restart these pods only
        one at a time, and only if other nodes have all its data. To go on with the kept volumes instead, scale their
        StatefulSet to 0, then run ${kdr('recover')}`
    : advise`wait until namespace ${namespace} has gone, and do not create it again. Then run ${kdr('recover')}`

export const adviseRetain = (): Message =>
  advise`keep the volumes now: ${kdrNext('recover')} sets their reclaim policy to Retain`

/** Says what to do about the deletion now. */
export const adviseOnDeletion = (deletion: VolumeDeletion): Message =>
  needsRetain(deletion) ? adviseRetain() : adviseAfterRetain(deletion)
