// The task that keeps the volumes of claims that are being deleted. It takes no survey, and has no guard: a deletion
// cannot be taken back, and Retain harms nothing.

import { compact } from '../../collections.ts'
import { perform, type Receipt, type Task } from '../../engine/task.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { advise, type Message, shellLine } from '../../model/advice.ts'
import { isKnownFalse, toKnown } from '../../model/known.ts'
import {
  describeVolumeDeletion,
  hasOnlyReleasedVolumes,
  listEndangeredVolumes,
  type RetainResult,
  type VolumeDeletion,
} from '../../model/volume-deletion.ts'
import { plural, seconds } from '../../units.ts'

const PERMISSION_TIMEOUT_MS = seconds(2)

const adviseRetainByHand = (deletion: VolumeDeletion): Message =>
  advise`let an administrator run this now${hasOnlyReleasedVolumes(deletion) ? '' : ', before the pods have ended'}, and
    then repeat your command: ${shellLine(deletion.command ?? '')}`

/** Says how many of the deletion's volumes are kept, and names those that are not. Only one that will stay counts. */
export const describeRetained = ({ claims }: VolumeDeletion, { gone, released = [] }: RetainResult): string => {
  const all = claims ?? []
  const lost = all.filter(({ volume, isVolumeDeleted }) => gone.includes(volume) || isVolumeDeleted)
  const unsure = all.filter((each) => released.includes(each.volume) && !lost.includes(each))
  const kept = all.length - lost.length - unsure.length
  if (kept === all.length) return `${plural(kept, 'volume is', 'volumes are')} kept`
  return compact([
    (kept > 0 || unsure.length === 0) && `${kept} of ${plural(all.length, 'volume')} kept`,
    unsure.length > 0 &&
      `${plural(unsure.length, 'released volume now has', 'released volumes now have')} the policy Retain, ` +
        'but a deletion that was under way may still succeed',
    lost.length > 0 &&
      `Kubernetes has deleted, or is deleting, the volume of ${lost.map(({ claim }) => claim).join(', ')}`,
  ]).join('; ')
}

export const retainDeletedVolumes = (deletion: VolumeDeletion, receipt: Receipt<RetainResult>): Task =>
  perform<{ readonly volumes: readonly string[] }, RetainResult>({
    id: 'retain-volumes',
    title: 'Set the reclaim policy of the volumes to Retain',
    why: 'With the reclaim policy Delete, Kubernetes deletes a volume and its data as soon as its claim has gone.',
    effect: 'change',
    guards: [],
    budget: { expected: seconds(1) },
    receipt,
    resolve: async ({ platform, clock, interruptSignal }) => {
      const hint = adviseRetainByHand(deletion)
      if (deletion.claims === null) return { blocked: describeVolumeDeletion(deletion), hint }
      // Only a refusal counts. If the check is slow or fails, the change itself shows whether it is allowed.
      const signal = clock.deadline(PERMISSION_TIMEOUT_MS, interruptSignal)
      const permissions = await toKnown(platform.permissions('keep-volumes', signal), 'platform', interruptSignal)
      return permissions.known && permissions.value.some(({ allowed }) => isKnownFalse(allowed))
        ? { blocked: 'the volumes are NOT kept: kdr may not patch persistentvolumes', hint }
        : { target: { volumes: listEndangeredVolumes(deletion) } }
    },
    preview: ({ volumes }) => ({
      sentence: `keep ${plural(volumes.length, 'volume')}: set the reclaim policy to Retain`,
      changes: (deletion.claims ?? []).flatMap(({ claim, volume }) =>
        volumes.includes(volume) ? `${claim}: ${volume}` : [],
      ),
      commands: deletion.command === null ? [] : [deletion.command],
    }),
    act: async ({ change: { platform } }, { volumes }, signal) => {
      if (platform.retainVolumes === undefined)
        throw new KdrError('this platform has no volume claims', { code: 'not-on-this-platform' })
      return platform.retainVolumes(volumes, signal).catch((cause: unknown) => {
        if (!(cause instanceof KdrError)) throw cause
        const hint = adviseRetainByHand(deletion)
        throw new KdrError(`not every volume is kept: ${errorMessage(cause)}`, { code: cause.code, hint, cause })
      })
    },
    summary: (result) => describeRetained(deletion, result),
  })
