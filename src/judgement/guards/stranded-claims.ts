// The guard that runs before kdr replaces a volume claim whose Kubernetes node is gone (a "stranded" claim). A missing
// Kubernetes node is no proof of loss, because the disk may come back. So the guard refuses unless everything on that
// disk is also on nodes that serve. Users know it as G2, like all guards against empty disks, and cannot overrule it.

import type { Guard } from '../../engine/task.ts'
import { advise, kdr } from '../../model/advice.ts'
import { hasFacts, listAllBrokerIds } from '../../model/facts.ts'
import { BLANK_DISK_GUARD } from '../../model/guards.ts'
import { listStrandedVolumes } from '../../model/node.ts'
import { formatPartition } from '../../model/partitions.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { hasQuorum, isBrokerUp, listHostedPartitions } from '../brokers/status.ts'
import { buildRefusal, buildUnknownRefusal } from '../findings.ts'
import { listBrokersOnNodes } from '../survey-views.ts'
import { defineGuard, type Refusals } from './define.ts'
import { hasQuorumGuard } from './start-stop.ts'

const checkStrandedClaims = (now: Survey, { member }: { readonly member: string }): Refusals => {
  const node = findNodeByName(now, member)
  const [stranded] = node === undefined ? [] : listStrandedVolumes(node)
  if (node === undefined || stranded === undefined) return null

  const subject = `volume claim ${stranded.claim}`
  const instead = `bring Kubernetes node ${stranded.node} back with its disk`
  if (!hasQuorum(now))
    return buildRefusal(
      BLANK_DISK_GUARD,
      `without a quorum, ${subject} may have the last copy of some data`,
      [member],
      instead,
    )

  // Having a leader is not enough: the quorum must also still have the cluster's metadata.
  const quorumRefusals = hasQuorumGuard().check(now, undefined)
  if (quorumRefusals.length > 0 || !node.roles.includes('broker')) return quorumRefusals

  const [broker] = listBrokersOnNodes(now, [member])
  if (broker === undefined || !hasFacts(now, 'brokers', 'partitions'))
    return buildUnknownRefusal(BLANK_DISK_GUARD, `kdr cannot see which partitions are on ${subject}`, [member])

  const live = new Set(listAllBrokerIds(now).filter((id) => isBrokerUp(now, id)))
  const withoutLiveReplica = listHostedPartitions(now.partitions.value, broker).filter(
    ({ isr }) => !isr.some((id) => live.has(id)),
  )
  if (withoutLiveReplica.length === 0) return null
  return buildRefusal(
    BLANK_DISK_GUARD,
    `${subject} may have the last copy of these partitions: no broker that serves has them in sync`,
    withoutLiveReplica.map(formatPartition),
    advise`${instead}; if it is lost for good: ${kdr('recover', 'multi-broker', '--gone', broker)}`,
  )
}

/** Returns the guard that refuses to replace a volume claim which may have the last copy of some data. */
export const strandedClaimsGuard = <T extends { readonly member: string }>(): Guard<T> =>
  defineGuard({
    name: BLANK_DISK_GUARD,
    needs: ['members'],
    check: checkStrandedClaims,
  })
