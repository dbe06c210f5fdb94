// Reads groups and their offsets for a diagnosis, which needs a quick answer more than a complete one. Each broker is
// asked once for the groups that it coordinates. Nothing here sends FindCoordinator, which would create
// `__consumer_offsets`.
import { SHARE_GROUP_PROTOCOL } from '../../../model/contents.ts'
import { type Known, known, unknown } from '../../../model/known.ts'
import type { CommittedOffset, CoordinatorGroups } from '../../../ports/kafka.ts'
import type { ClusterClient } from '../connection/cluster.ts'
import { readOrUnknown } from '../connection/failures.ts'
import { ListGroups, OffsetFetch } from '../messages/groups.ts'
import { COORDINATOR_LOAD_IN_PROGRESS, getKafkaErrorName } from '../protocol/error-codes.ts'

/** Lists the groups that one broker coordinates, except share groups, and says whether it is still loading. */
export const listCoordinatorGroups = async (
  cluster: ClusterClient,
  endpoint: string,
  signal: AbortSignal,
): Promise<Known<CoordinatorGroups>> =>
  readOrUnknown<CoordinatorGroups>(`ListGroups from ${endpoint}`, signal, async (by) => {
    const { error, groups } = await cluster.request(endpoint, 'groups', ListGroups, null, signal)
    const isLoading = error === COORDINATOR_LOAD_IN_PROGRESS
    if (error !== 0 && !isLoading) return unknown(getKafkaErrorName(error), by)
    return known({ isLoading, groups: groups.filter(({ protocolType }) => protocolType !== SHARE_GROUP_PROTOCOL) }, by)
  })

/** Returns the committed offsets of groups that this broker coordinates. */
export const fetchCoordinatorOffsets = async (
  cluster: ClusterClient,
  endpoint: string,
  groups: readonly string[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, Known<readonly CommittedOffset[]>>> => {
  const by = `OffsetFetch from ${endpoint}`
  const answers = await cluster.request(endpoint, 'groups', OffsetFetch, groups, signal)
  return new Map(
    answers.map(({ group, error, offsets }) => {
      // Offset -1 means that the group has committed nothing for the partition.
      const committed = offsets.filter(({ offset }) => offset >= 0n)
      return [group, error === 0 ? known(committed, by) : unknown(getKafkaErrorName(error), by)]
    }),
  )
}
