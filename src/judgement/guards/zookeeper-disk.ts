// The guard against a broker on the disk of another cluster, and a KRaft controller on the disk of a ZooKeeper broker.
// It runs before every start, and cannot be forced. starts/zookeeper-disk.ts says what proves the second case.
import type { Guard } from '../../engine/step.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { buildRefusal } from '../findings.ts'
import { findForeignDiskOf } from '../quorum/identity.ts'
import { findKraftObstacle } from '../starts/zookeeper-disk.ts'
import { defineGuard, type Refusals } from './define.ts'

export const checkZooKeeperDisk = (now: Survey, { member }: { readonly member: string }): Refusals => {
  const node = findNodeByName(now, member)
  const obstacle = node === undefined ? null : findKraftObstacle(now, node)
  if (obstacle !== null) return buildRefusal('CLUSTER', obstacle.because, [member], obstacle.cure)
  const foreignDisk = node?.roles.includes('broker') ? findForeignDiskOf(now, member) : null
  return foreignDisk === null
    ? null
    : buildRefusal('CLUSTER', foreignDisk, [member], `give ${member} its own disk, or an empty one`)
}

export const zooKeeperDiskGuard = <T extends { readonly member: string }>(): Guard<T> =>
  defineGuard({ name: 'CLUSTER', needs: ['members'], check: checkZooKeeperDisk })
