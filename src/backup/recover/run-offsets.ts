// Reads the offsets that a restore or the recovery of a topic has left to the operator, for `kdr recover offsets
// --from-run`. These are the offsets of a group that the run could not set, or that has jumped over purged records. The
// run has translated them for its new topics, so only its journal has them.
import { readJournal } from '../../engine/journal.ts'
import { decodeJournalValue } from '../../engine/journal-values.ts'
import { advise, kdr, kdrNext, type Message } from '../../model/advice.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { GroupOffset } from '../../ports/kafka-backup.ts'
import type { RunStore } from '../../ports/run-store.ts'
import { parseInstant } from '../../units.ts'
import { readRestoreRun } from '../restore/restore-run.ts'
import { FIND_JUMPS_TASK_ID, listStageTaskIds, MAP_GROUPS_TASK_ID } from '../restore/task-ids.ts'
import type { OffsetChoice, PastOffset } from './offset-history.ts'

export interface LeftGroup {
  readonly group: string
  readonly isShareGroup: boolean
  readonly offsets: readonly GroupOffset[]
}

/** The part of a step's journalled result that this file reads. */
export interface LeftOffsets {
  /** The id of the run, or null in a dry run. */
  readonly run: string | null
  readonly left: readonly LeftGroup[]
}

const LEAVING_TASK_IDS = [...listStageTaskIds(MAP_GROUPS_TASK_ID), FIND_JUMPS_TASK_ID]

export const formatSetLeftOffsets = (run: string | null, group: string): Message =>
  kdr('recover', 'offsets', '--group', group, '--from-run', run ?? 'RUN')

/** Returns the offsets that a run has left for a group. Throws `run-not-found`. */
export const readLeftOffsets = (runs: RunStore, run: string, group: string): OffsetChoice => {
  const { lines } = readJournal(runs.find(run))
  const topics = readRestoreRun(lines)?.topics
  const offsets = new Map<string, PastOffset>()
  let at = 0
  for (const line of lines) {
    if (line.type !== 'step.settled' || !LEAVING_TASK_IDS.includes(line.step)) continue
    const result = decodeJournalValue(line.target) as Partial<LeftOffsets> | null
    const { offsets: own = [], isShareGroup = false } = result?.left?.find((each) => each.group === group) ?? {}
    for (const { topic, partition, offset, metadata } of own) {
      const topicId = topics?.get(topic)?.id ?? null
      offsets.set(formatPartition({ topic, partition }), { topic, partition, offset, metadata, topicId, isShareGroup })
      at = parseInstant(line.at)
    }
  }

  if (offsets.size === 0)
    return {
      blocked: `the run ${run} has left no offsets of group ${group} to set`,
      hint: advise`${kdrNext('runs', 'show', run)} shows what it has left to do`,
    }
  const snapshot = { kind: 'run', name: run, at, offsets: [...offsets.values()] } as const
  return { snapshot, because: 'the one that you have named', warnings: [] }
}
