// Takes back the binding of kept volumes, so that no pod can start on the disk of another cluster. No data is deleted: a
// claim is removed only once its volume has the reclaim policy Retain.
import type { V1StatefulSet } from '@kubernetes/client-node'
import { unique } from '../../../collections.ts'
import { KdrError } from '../../../errors.ts'
import { kdr } from '../../../model/advice.ts'
import type { VolumeRelease } from '../../../model/rebuild.ts'
import type { KubeClient } from '../client.ts'
import { deleteVolumeClaim } from '../disks/delete-claim.ts'
import { toWorkloadRef } from '../objects.ts'
import {
  FOREIGN_ANNOTATION,
  GIVEN_UP_ANNOTATION,
  isRebound,
  listAnnotatedVolumes,
  usesClaim,
} from '../read/missing-sets.ts'
import { listResources } from '../resources.ts'
import { retainVolume } from '../strimzi/volumes.ts'
import { scaleAndAnnotate } from './applications.ts'

const claimChangedError = (claim: string): KdrError =>
  new KdrError(`volume claim ${claim}, its volume or its StatefulSet has changed since kdr bound them`, {
    code: 'member-changed',
    exit: 'refused',
    hint: kdr('diagnose'),
  })

const noteFindings = (client: KubeClient, set: V1StatefulSet, release: VolumeRelease, signal: AbortSignal) => {
  const foreign = unique([...listAnnotatedVolumes(set, FOREIGN_ANNOTATION), ...release.foreign])
  const givenUp = listAnnotatedVolumes(set, GIVEN_UP_ANNOTATION).filter((name) => !release.rivals.includes(name))
  const annotate = () => ({ [FOREIGN_ANNOTATION]: foreign.join(), [GIVEN_UP_ANNOTATION]: givenUp.join() || null })
  return scaleAndAnnotate(client, toWorkloadRef('StatefulSet', set), { replicas: null, annotate }, signal)
}

export const releaseVolumes = async (client: KubeClient, release: VolumeRelease, signal: AbortSignal) => {
  const [sets, claims, volumes] = await Promise.all([
    listResources(client, 'statefulsets.apps', signal),
    listResources(client, 'persistentvolumeclaims', signal),
    listResources(client, 'persistentvolumes', signal),
  ])
  const work = release.bindings.flatMap((binding) => {
    const claim = claims.find(({ metadata }) => metadata?.name === binding.claim)
    if (claim === undefined) return []
    const set = sets.find((each) => usesClaim(each, binding.claim))
    const volume = volumes.find(({ metadata }) => metadata?.name === binding.volume)
    if (!set || !volume || claim.spec?.volumeName !== binding.volume || !isRebound(claim, set))
      throw claimChangedError(binding.claim)
    return [{ claim, set, volume }]
  })

  for (const { volume } of work)
    if (volume.spec?.persistentVolumeReclaimPolicy !== 'Retain') await retainVolume(client, volume, false, signal)
  for (const set of unique(work.map((each) => each.set))) await noteFindings(client, set, release, signal)
  for (const { claim } of work) await deleteVolumeClaim(client, claim, signal)
}
