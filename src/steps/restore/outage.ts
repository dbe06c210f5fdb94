// Decides whether a node that is down keeps a restore from going on (see engine/outage.ts). With enough replicas, a
// load continues without one broker. It then ends only at a task that needs them all.

import type { OutageWatch } from '../../engine/task/runbook.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { isInfrastructureTopic } from '../../model/contents.ts'
import { hasFacts, listAllPartitions } from '../../model/facts.ts'
import { isKnownFalse } from '../../model/known.ts'
import { isScaleDownLeftover } from '../../model/node.ts'
import { formatPartition, getEffectiveMinIsr } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { minutes, seconds } from '../../units.ts'
import { getNodeState } from '../nodes.ts'
import { describeDownNode, mayPlatformRetry, staysDown } from '../outage/second-failure.ts'

/** How long a node may stay stopped. A load outlasts a restart by hand. */
const GRACE_MS = { load: minutes(1), wait: seconds(10) } as const

const KAFKA_ROLES: readonly string[] = ['broker', 'controller', 'zookeeper']

/** Whether kdr sees that these topics, and those of the coordinators, take writes. */
const takesWrites = (now: Survey, topics: readonly string[] | null): boolean => {
  if (!hasFacts(now, 'partitions') || (now.coordination.known && isKnownFalse(now.coordination.value.quorum)))
    return false
  const needed = topics && new Set([...topics, '__consumer_offsets'])
  return listAllPartitions(now).every((row) => {
    const minIsr = getEffectiveMinIsr(now.partitions.value, row)
    return (
      needed?.has(row.topic) === false ||
      (row.leader >= 0 && row.isr.length >= (minIsr.known ? minIsr.value : row.replicas.length))
    )
  })
}

const describeLeaderless = (now: Survey, topics: readonly string[] | null): string => {
  const rows = hasFacts(now, 'partitions') ? listAllPartitions(now) : []
  const row = rows.find(
    ({ topic, leader }) => leader < 0 && !isInfrastructureTopic(topic) && (topics?.includes(topic) ?? true),
  )
  return row === undefined ? '' : `, and ${formatPartition(row)} has no leader`
}

export const findRestoreOutage: OutageWatch['find'] = (now, { step, topics, stallTimeout }) => {
  if (!hasFacts(now, 'members')) return null
  const down = now.members.value.filter(
    (node) => node.roles.some((role) => KAFKA_ROLES.includes(role)) && staysDown(node) && !isScaleDownLeftover(node),
  )
  const needsEveryNode = step.waitsFor === 'every-node' || step.waitsFor === 'canary' || step.proves === 'stability'
  if (down.length === 0 || (!needsEveryNode && takesWrites(now, topics))) return null

  const mayReturn = down.every((node) => getNodeState(node) === 'paused' || mayPlatformRetry(node))
  const grace = step.waitsFor === 'every-node' && step.proves === undefined ? GRACE_MS.wait : GRACE_MS.load
  return {
    fatalReason: `the restore cannot go on: ${joinTruncated(down.map(describeDownNode))}${describeLeaderless(now, topics)}`,
    grace: mayReturn ? stallTimeout : grace,
  }
}
