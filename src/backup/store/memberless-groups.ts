// Finds in the saved surveys the groups that work without members. Their consumers assign partitions themselves, as
// Flink does, and use the group only to commit offsets.
import { formatPartition } from '../../model/partitions.ts'
import type { SavedGroupState } from '../../model/saved-survey.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { canBelongToCluster, listSavedSurveys, readSavedSurvey } from './saved-surveys.ts'

/** The surveys to read, counted from the newest. They reach back to before an outage without reading all. */
const SURVEY_AGES = [256, 128, 64, 32, 16, 8, 4, 2, 1, 0]

interface GroupState extends SavedGroupState {
  readonly clusterId: string | null
}

/** Offsets of different clusters cannot be compared, because a restore translates them. */
const hasAdvanced = (before: GroupState | undefined, after: GroupState): boolean => {
  if (before === undefined || before.clusterId !== after.clusterId) return false
  const earlier = new Map(before.offsets.map((each) => [formatPartition(each), each.offset]))
  return after.offsets.some((each) => each.offset > (earlier.get(formatPartition(each)) ?? each.offset))
}

/** Returns those of `groups` that have advanced, and had members in no survey. Throws the store's errors. */
export const findMemberlessGroups = async (
  store: BackupStoreReader,
  cluster: string,
  groups: readonly string[],
  signal: AbortSignal,
): Promise<readonly string[]> => {
  const files = (await listSavedSurveys(store, signal)).filter((file) => canBelongToCluster(file, cluster))
  const chosen = new Set(SURVEY_AGES.flatMap((age) => files[Math.max(0, files.length - 1 - age)] ?? []))
  const histories = new Map(groups.map((group): [string, GroupState[]] => [group, []]))
  for (const { name } of chosen) {
    const saved = await readSavedSurvey(store, name, signal)
    if (saved.cluster !== cluster) continue
    for (const each of saved.groups ?? [])
      if (each.hasMembers !== undefined) histories.get(each.group)?.push({ ...each, clusterId: saved.clusterId })
  }

  const worksWithoutMembers = (states: readonly GroupState[]) =>
    states.every(({ hasMembers }) => !hasMembers) && states.some((state, at) => hasAdvanced(states[at - 1], state))
  return [...histories].flatMap(([group, states]) => (worksWithoutMembers(states) ? [group] : []))
}
