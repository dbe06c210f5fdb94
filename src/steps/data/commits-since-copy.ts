// Compares the groups of the live topics with their saved copy, right before kdr deletes them. The recovery takes the
// offsets from that copy, so it discards those that were committed later, as between a stopped run and its resume.

import { withSharedReads } from '../../backup/read/opened-store.ts'
import { indexGroupsByTopic } from '../../backup/recover/append-records.ts'
import type { TaskResolution } from '../../engine/task.ts'
import { adviseOnUnknown } from '../../model/advice.ts'
import { isGroupRunning } from '../../model/contents.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { minutes } from '../../units.ts'
import type { RecoveryStoreOpener } from '../data-context.ts'
import { getAccessPart, openStoredPartitions, type RestoreContext, surveyAccess } from '../restore/context.ts'
import type { LateCommit } from '../restore/late-commits.ts'
import { readCopyMetadata, type SavedCopy } from './combine-records.ts'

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
  copies: readonly ComparedCopy[],
): Promise<TaskResolution<readonly LateCommit[]>> => {
  // The guard of the deletion judges a copy that lacks groups.
  const compared = copies.flatMap(({ saved, ...copy }) => (saved?.onlyGroups === null ? [{ ...copy, saved }] : []))
  if (compared.length === 0) return { target: [] }
  const groups = getAccessPart(await surveyAccess(world, 'groups'), 'groups')
  if (!groups.known)
    return { unknown: `consumer groups could not be read: ${groups.why}`, hint: adviseOnUnknown(groups) }

  const signal = world.clock.deadline(minutes(10))
  const opened = withSharedReads(await openStore())
  const late: LateCommit[] = []
  for (const { topic, saved, isCut } of compared) {
    const inCopy = indexGroupsByTopic(await readCopyMetadata(opened, saved.name, signal)).get(topic)
    const kept = isCut ? await openStoredPartitions(restore, world, signal) : null
    for (const [group, live] of groups.value)
      for (const [at, { offset: committed }] of isGroupRunning(live) ? [] : live.offsets) {
        if (at.topic !== topic) continue
        const rows = inCopy?.find((each) => each.group === group)?.offsets
        const row = rows?.find(({ partition }) => partition === at.partition)
        const offset = row === undefined ? null : BigInt(row.offset)
        // A group that was beyond the cut has since read only records that the recovery removes.
        const isBehind = offset === null || (offset < committed && offset < (kept?.get(at)?.end ?? committed))
        if (isBehind) late.push({ group, topic, partition: at.partition, offset, committed })
      }
  }
  return { target: late }
}
