// Describes that Kubernetes is deleting the cluster's namespace, or some of its volume claims. That cannot be taken
// back. But a claim lasts until its pod has ended, and until then its volume can still be kept. So can a released
// volume that the storage driver has not managed to delete yet.

import { compact, joinTruncated, unique } from '../collections.ts'
import { plural } from '../units.ts'
import { advise, kdr, kdrNext, type Message } from './advice.ts'
import { shellQuote } from './escaping.ts'
import { describePodStop, type PodStop } from './stop-pods.ts'

export interface ClaimedVolume {
  readonly claim: string
  readonly volume: string
  /** The reclaim policy of the volume, or null if kdr may not read it. */
  readonly reclaim: string | null
}

export interface BackupVolume extends ClaimedVolume {
  /** Set if the volume is released and kept: what to do, so that its claim gets it again. */
  readonly giveBack?: { readonly text: string; readonly command: string }
}

export const describeReleasedBackups = ({ claim, volume }: ClaimedVolume): string =>
  `volume ${volume} has the backups of volume claim ${claim}, but is released`

export interface DeletedClaim extends ClaimedVolume {
  /** The claim has gone already, and Kubernetes keeps trying to delete its volume. */
  readonly isReleased?: true
  /** The volume itself was deleted, so no reclaim policy makes it stay. With Retain, its disk does. */
  readonly isVolumeDeleted?: true
}

export interface VolumeDeletion {
  /** The namespace, if it is being deleted. Null if only claims are. */
  readonly namespace: string | null
  /** The cluster's claims that still have a volume. Null if kdr may list neither claims nor volumes. */
  readonly claims: readonly DeletedClaim[] | null
  /** The one command that keeps all these volumes. Null if each has the reclaim policy Retain already. */
  readonly command: string | null
  /** How to stop the pods that hold the claims. Omitted if a recovery could not bind their volumes again. */
  readonly stop?: PodStop
}

export interface RetainResult {
  /** The volumes for which Retain came too late, because they are gone or are themselves being deleted. */
  readonly gone: readonly string[]
  /** The volumes that had no claim when they got Retain. A deletion that was under way may still succeed. */
  readonly released?: readonly string[]
}

export const RETAIN_VOLUME_PATCH = { spec: { persistentVolumeReclaimPolicy: 'Retain' } }

/** Returns the arguments of the one kubectl command that keeps these volumes, which are words for the shell. */
export const formatRetainArguments = (volumes: readonly string[]): string =>
  `patch pv ${volumes.join(' ')} -p ${shellQuote(JSON.stringify(RETAIN_VOLUME_PATCH))}`

/** Lists the volumes that may go with their claims. A policy that kdr could not read counts as Delete. */
export const listEndangeredVolumes = ({ claims }: Pick<VolumeDeletion, 'claims'>): readonly string[] =>
  (claims ?? []).flatMap(({ volume, reclaim }) => (reclaim === 'Retain' ? [] : [volume]))

export const needsRetain = (deletion: VolumeDeletion | undefined): boolean => deletion?.command != null

/** Whether only released volumes are left of the deletion, so that no pod and no namespace holds them. */
export const hasOnlyReleasedVolumes = ({ namespace, claims }: VolumeDeletion): boolean =>
  namespace === null && claims?.every(({ isReleased }) => isReleased) === true

/** Says what is being deleted, such as `namespace kafka is being deleted`. */
export const nameDeletion = (deletion: VolumeDeletion, tense: 'present' | 'past' = 'present'): string => {
  const { namespace, claims } = deletion
  const [one, several] =
    tense === 'past' || hasOnlyReleasedVolumes(deletion) ? ['was', 'were'] : ['is being', 'are being']
  if (namespace !== null) return `namespace ${namespace} ${one} deleted`
  const names = unique((claims ?? []).map(({ claim }) => claim))
  const listed = joinTruncated(names, 3)
  return names.length === 1 ? `volume claim ${listed} ${one} deleted` : `volume claims ${listed} ${several} deleted`
}

const classifyVolume = ({ reclaim, isReleased, isVolumeDeleted }: DeletedClaim) => {
  if (reclaim === 'Retain') return isVolumeDeleted ? 'disk-only' : 'kept'
  if (isReleased) return 'released'
  return reclaim === null ? 'unread' : 'doomed'
}

const describeVolumes = ({ claims }: VolumeDeletion): string => {
  if (claims === null) return 'kdr may not list its volumes, which may go with it'
  if (claims.length === 0) return "none of the cluster's volume claims is left"
  const { doomed, released, unread, kept, 'disk-only': diskOnly } = Object.groupBy(claims, classifyVolume)
  return compact([
    doomed && `${plural(doomed.length, 'volume')} will be deleted with the data as soon as the pods have ended`,
    released && `Kubernetes keeps trying to delete ${plural(released.length, 'released volume')} with the data`,
    unread &&
      `${plural(unread.length, 'volume')} may be deleted with the data as soon as the pods have ended (kdr may not read the reclaim policy)`,
    diskOnly &&
      `the PersistentVolume of ${joinTruncated(diskOnly.map(({ claim }) => claim))} is being deleted too, so only its disk will stay`,
    kept && `${plural(kept.length, 'volume is', 'volumes are')} kept (reclaim policy Retain)`,
  ]).join('; ')
}

/** Says what is being deleted, and what becomes of the volumes. */
export const describeVolumeDeletion = (deletion: VolumeDeletion): string =>
  `${nameDeletion(deletion)}; ${describeVolumes(deletion)}`

/** Says how to go on while pods hold deleted claims whose volumes are kept. */
export const adviseOnHeldClaims = (stop: PodStop | undefined): Message => {
  const instead =
    stop === undefined
      ? ''
      : advise`. To go on with the kept volumes instead, ${describePodStop('the pods', stop)}, then run ${kdr('recover')}`
  return advise`a deleted claim goes when its pod ends, and the next pod gets an empty volume. So restart these pods only
    one at a time, and only if other nodes have all its data${instead}`
}

/** Says how to go on once no more volumes can be kept. */
export const adviseAfterRetain = (deletion: VolumeDeletion): Message => {
  const { namespace, stop } = deletion
  if (namespace !== null)
    return advise`wait until namespace ${namespace} has gone, and do not create it again. Then run ${kdr('recover')}`
  return hasOnlyReleasedVolumes(deletion) ? kdr('recover') : adviseOnHeldClaims(stop)
}

export const adviseRetain = (): Message =>
  advise`keep the volumes now: ${kdrNext('recover')} sets their reclaim policy to Retain`

/** Says what to do about the deletion now. */
export const adviseOnDeletion = (deletion: VolumeDeletion): Message =>
  needsRetain(deletion) ? adviseRetain() : adviseAfterRetain(deletion)
