// Detects ZooKeeper servers that have transaction logs, but no snapshot. Since 3.5 they exit at every start
// (ZOOKEEPER-3056). kdr does not force them to start from the transaction logs alone: if old logs were purged, they
// would serve an incomplete tree as if it were complete.

import { advise, kdr, type Message } from '../../model/advice.ts'
import { NO_ZOOKEEPER_SNAPSHOT } from '../../model/damaged-files/table.ts'
import { listNodesWithRole, type SurveyWith } from '../../model/facts.ts'
import { countMajority } from '../../model/quorum.ts'
import { joinTruncated, listNames } from '../findings.ts'
import { adviseFolderCheckFirst, listQuorumFolders } from '../starts/folder-settings.ts'
import { findLoggedDamage } from '../survey-views.ts'

/**
 * Returns the cause and its repair if servers have logged that they lack a snapshot. Returns null if none has, or if
 * the other servers are a majority, whose leader sends all data again.
 */
export const findMissingSnapshots = (
  now: SurveyWith<'members'>,
): { readonly because: string; readonly advice: Message } | null => {
  const servers = listNodesWithRole(now, 'zookeeper')
  const lacking = servers.filter(
    ({ signals }) => signals.known && findLoggedDamage(now, signals.value)?.damage.id === NO_ZOOKEEPER_SNAPSHOT,
  )
  if (lacking.length === 0 || servers.length - lacking.length >= countMajority(servers.length)) return null

  const names = joinTruncated(listNames(lacking))
  return {
    because: `version-2 of ${names} had transaction logs, but no snapshot at the last start`,
    advice: adviseFolderCheckFirst(
      // Logs without snapshots are a wrong path only if the two have separate folders.
      listQuorumFolders(now).some(({ key }) => key === 'dataLogDir') ? listQuorumFolders(now) : [],
      advise`put the snapshot files back into version-2 of ${names}. If they are lost and no log was ever deleted,
        set snapshot.trust.empty=true in the configuration of each, until it has a snapshot.
        Then run ${kdr('recover', 'zookeeper')}`,
    ),
  }
}
