// Compares the groups of the live topic with its saved copy, right before kdr deletes the topic. The recovery takes the
// offsets from that copy, so it discards those that were committed later, as between a stopped run and its resume.
import { openArchive } from '../../backup/read/read-archive.ts'
import { indexGroupsByTopic } from '../../backup/recover/append-records.ts'
import type { StepResolution } from '../../engine/step.ts'
import { adviseOnUnknown } from '../../model/advice.ts'
import { isGroupRunning } from '../../model/contents.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { minutes } from '../../units.ts'
import { getAccessPart, openStoredPartitions, type RestoreContext, surveyAccess } from '../restore/context.ts'
import type { LateCommit } from '../restore/late-commits.ts'
import type { RecoveryStoreOpener } from './context.ts'
import type { SavedCopy } from './find-topic.ts'

interface ComparedCopy {
  readonly topic: string
  readonly saved: SavedCopy | null
  /** Whether --to-time removes the end of this very topic. */
  readonly isCut: boolean
}

export const listCommitsSinceCopy = async (
  restore: RestoreContext,
  world: ReadWorld,
  openStore: RecoveryStoreOpener,
  { topic, saved, isCut }: ComparedCopy,
): Promise<StepResolution<readonly LateCommit[]>> => {
  // The guard of the deletion judges a copy that lacks groups.
  if (saved === null || saved.onlyGroups !== null) return { target: [] }
  const groups = getAccessPart(await surveyAccess(world, 'groups'), 'groups')
  if (!groups.known)
    return { unknown: `consumer groups could not be read: ${groups.why}`, hint: adviseOnUnknown(groups) }

  const signal = world.clock.deadline(minutes(10))
  const { store, keyring } = await openStore()
  const metadata = await (await openArchive(store, saved.name, keyring, signal)).metadata(signal)
  const inCopy = new Map(
    indexGroupsByTopic(metadata)
      .get(topic)
      ?.map(({ group, offsets }) => [group, offsets]),
  )
  const kept = isCut ? await openStoredPartitions(restore, world, signal) : null

  const late = [...groups.value].flatMap(([group, live]) =>
    [...(isGroupRunning(live) ? [] : live.offsets)].flatMap(([at, { offset: committed }]): readonly LateCommit[] => {
      if (at.topic !== topic) return []
      const row = inCopy.get(group)?.find(({ partition }) => partition === at.partition)
      const offset = row === undefined ? null : BigInt(row.offset)
      // A group that was beyond the cut has since read only records that the recovery removes.
      const isBehind = offset === null || (offset < committed && offset < (kept?.get(at)?.end ?? committed))
      return isBehind ? [{ group, topic, partition: at.partition, offset, committed }] : []
    }),
  )
  return { target: late }
}
