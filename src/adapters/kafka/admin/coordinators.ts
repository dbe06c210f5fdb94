// Asks a broker whether it coordinates groups or transactional ids. Both requests only read. Nothing here sends
// FindCoordinator, which would create the coordinator's topic.
import type { CoordinatorKind } from '../../../model/coordinators.ts'
import type { ClusterClient } from '../connection/cluster.ts'
import { OffsetFetch } from '../messages/groups.ts'
import { DescribeTransactions } from '../messages/transactions.ts'
import { getKafkaErrorName } from '../protocol/error-codes.ts'

/** Only a coordinator that has loaded its partition can tell that it does not know an id. */
const SERVING_ERRORS: ReadonlySet<string> = new Set(['GROUP_ID_NOT_FOUND', 'TRANSACTIONAL_ID_NOT_FOUND'])

/** Sends one OffsetFetch or DescribeTransactions. Returns the error for each id, or null if the broker coordinates it. */
export const readCoordinatorErrors = async (
  cluster: ClusterClient,
  endpoint: string,
  kind: CoordinatorKind,
  ids: readonly string[],
  signal: AbortSignal,
): Promise<readonly (string | null)[]> => {
  const rows =
    kind === 'group'
      ? await cluster.request(endpoint, 'groups', OffsetFetch, ids, signal)
      : await cluster.request(endpoint, 'groups', DescribeTransactions, ids, signal)
  const codes = new Map(rows.map((row) => ['group' in row ? row.group : row.transactionalId, row.error]))
  return ids.map((id) => {
    const code = codes.get(id)
    if (code === undefined) return 'the answer lacks the id'
    const name = getKafkaErrorName(code)
    return code === 0 || SERVING_ERRORS.has(name) ? null : name
  })
}
