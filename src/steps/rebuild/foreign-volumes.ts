// The tasks that keep nodes from starting on the kept volumes of another cluster, such as an earlier installation. Only a
// bound volume can be read, so after a mismatch kdr takes the binding back, and then ends the run.
import { decide, inspect, perform, type Task, type TaskResolution } from '../../engine/task.ts'
import { joinTruncatedNames } from '../../judgement/findings.ts'
import { listDataNodes } from '../../judgement/loss/complete-loss.ts'
import {
  adviseOnVolumeMismatch,
  describeVolumeMismatch,
  findVolumeMismatch,
  hasReboundKafkaVolume,
  needsStoredClusterId,
  type VolumeMismatch,
} from '../../judgement/loss/foreign-volumes.ts'
import { advise, adviseDoctor, asNext, kdr } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { toKnown, valueOrSafeChoice } from '../../model/known.ts'
import { hasUninspectedDisks } from '../../model/node.ts'
import type { StoredClusterId, VolumeRelease } from '../../model/rebuild.ts'
import { formatRetainArguments } from '../../model/volume-deletion.ts'
import { callWithin } from '../../ports/async.ts'
import { formatKubectl } from '../../ports/platform.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { buildDiskInspection } from '../replicas/disk-inspection.ts'

export type StoredClusterIdFinder = (signal: AbortSignal) => Promise<StoredClusterId | null>

/** A store that does not answer must not hold up the recovery for long. */
const STORED_ID_TIMEOUT_MS = minutes(1)

const inspectReboundVolumes = (): Task =>
  buildDiskInspection({
    id: 'look-at-kept-volumes',
    title: 'Look at the kept volumes that kdr has not read yet',
    why: 'Only its disk shows to which cluster a kept volume belongs.',
    survey: (world) => world.survey(['members']),
    select: (now) =>
      needsStoredClusterId(now) ? listDataNodes(now).filter(hasReboundKafkaVolume).filter(hasUninspectedDisks) : [],
  })

const resolveMismatch = async (
  world: ReadWorld,
  find: StoredClusterIdFinder,
  named: string | undefined,
): Promise<TaskResolution<VolumeMismatch>> => {
  const now = await world.survey(['members'])
  if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
  if (!needsStoredClusterId(now)) return { nothing: 'a server runs, or kdr has bound no kept volume' }

  const read = named === undefined ? callWithin(world.clock, STORED_ID_TIMEOUT_MS, find) : Promise.resolve(null)
  const stored = await toKnown(read, 'backup', world.interruptSignal)
  if (!stored.known)
    return { nothing: `kdr cannot tell whether the volumes are of this cluster: ${stored.why}`, warning: 'notice' }
  const expected = named ?? stored.value?.id
  if (expected === undefined) return { nothing: 'the store has no backup or saved state of this cluster' }

  const mismatch = findVolumeMismatch(now, expected, stored.value)
  if (mismatch !== null) return { target: mismatch }
  const nodes = listDataNodes(now).filter(hasReboundKafkaVolume)
  if (named !== undefined || nodes.some(({ volumes }) => volumes.some(({ state }) => state.known)))
    return { nothing: `no volume is of another cluster than ${expected}` }
  return {
    blocked: `kdr could not read the kept volumes of ${joinTruncatedNames(nodes)}, which may be of another cluster`,
    hint: advise`${asNext(adviseDoctor())}. If you know that they are of this one: ${kdr('recover', '--cluster-id', expected)}`,
  }
}

/** `named` is the id from `--cluster-id`. The list is empty if nothing says which id to expect. */
export const refuseForeignVolumes = (find: StoredClusterIdFinder | undefined, named?: string): readonly Task[] => {
  if (find === undefined && named === undefined) return []

  const compared = decide<VolumeMismatch>({
    id: 'compare-cluster-ids',
    title: 'Compare the cluster id of the kept volumes with the store',
    why: 'A kept volume may be left from an earlier installation. Clients would then get another cluster.',
    budget: { expected: seconds(5), deadline: minutes(5) },
    resolve: (world) => resolveMismatch(world, find ?? (async () => null), named),
    summary: describeVolumeMismatch,
    warning: () => 'followed-up',
  })
  const NO_MISMATCH = { nothing: 'no volume is of another cluster' }

  const release = perform<VolumeRelease, void>({
    id: 'release-foreign-volumes',
    title: 'Remove the volume claims that kdr has created',
    why: 'While they exist, the next deployment would start the nodes on the disks of another cluster.',
    effect: 'change',
    // A resume binds the volumes again before it comes here.
    recheckOnResume: true,
    guards: [],
    budget: { expected: seconds(5), deadline: minutes(10) },
    resolve: async () => {
      const mismatch = compared.valueOrNull()
      return mismatch === null ? NO_MISMATCH : { target: mismatch.release }
    },
    preview: ({ bindings }, commands) => ({
      sentence: `remove ${plural(bindings.length, 'volume claim')} that kdr has created; no data is deleted`,
      changes: bindings.map(({ volume, claim }) => `${claim}: ${volume} stays, with the reclaim policy Retain`),
      commands: [
        [
          formatKubectl(commands, formatRetainArguments(bindings.map(({ volume }) => shellQuote(volume)))),
          formatKubectl(commands, `delete pvc ${bindings.map(({ claim }) => shellQuote(claim)).join(' ')}`),
        ].join(' && '),
      ],
    }),
    act: async ({ change }, target, signal) => {
      const releaseVolumes = change.platform.builder?.releaseVolumes
      if (releaseVolumes === undefined) throw new Error('this platform has no volume claims')
      await releaseVolumes(target, signal)
    },
    summary: (_, { bindings }) => `${plural(bindings.length, 'volume is', 'volumes are')} released again`,
  })

  const refuse = inspect<never>({
    id: 'refuse-foreign-volumes',
    title: 'Check that the kept volumes are of this cluster',
    why: 'Only you know which of the two clusters your clients need.',
    budget: { expected: seconds(2) },
    resolve: async (world) => {
      const mismatch = compared.valueOrNull()
      if (mismatch === null) return NO_MISMATCH
      // If the list is unread, the rebuild names the volumes that its command lacks.
      const unused = valueOrSafeChoice((await world.survey(['volumes'])).volumes, []).map(({ name }) => name)
      return {
        blocked: `kdr has started no node: ${describeVolumeMismatch(mismatch)}`,
        hint: adviseOnVolumeMismatch(mismatch, unused),
      }
    },
    summary: () => '',
  })

  return [inspectReboundVolumes(), compared.step, release, refuse]
}
