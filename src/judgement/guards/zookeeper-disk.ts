// The guard against a broker on the disk of another cluster, a KRaft controller on the disk of a ZooKeeper broker, and a
// second, standalone ZooKeeper. It runs before every start, and cannot be forced. starts/zookeeper-disk.ts says what
// proves the second case.
import type { Guard } from '../../engine/task.ts'
import { listNodesWithRole } from '../../model/facts.ts'
import { isNodeDown, runsWithoutImages } from '../../model/node.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { buildRefusal } from '../findings.ts'
import { findForeignDiskOf } from '../quorum/identity.ts'
import { findStandaloneObstacle } from '../starts/obstacles.ts'
import { findKraftObstacle } from '../starts/zookeeper-disk.ts'
import { defineGuard, prefixRefusals, type Refusals } from './define.ts'

export const checkZooKeeperDisk = (now: Survey, { member }: { readonly member: string }): Refusals => {
  const node = findNodeByName(now, member)
  const obstacle = node === undefined ? null : (findKraftObstacle(now, node) ?? findStandaloneObstacle(now, node))
  if (obstacle !== null) return buildRefusal('CLUSTER', obstacle.because, [member], obstacle.cure)
  const foreignDisk = node?.roles.includes('broker') ? findForeignDiskOf(now, member) : null
  return foreignDisk === null
    ? null
    : buildRefusal('CLUSTER', foreignDisk, [member], `give ${member} its own disk, or an empty one`)
}

export const zooKeeperDiskGuard = <T extends { readonly member: string }>(): Guard<T> =>
  defineGuard({ name: 'CLUSTER', needs: ['members'], check: checkZooKeeperDisk })

/** Checks the ZooKeeper servers that a rebuild starts. A container gets new settings from the deployment first. */
export const rebuiltEnsembleGuard = <T>(): Guard<T> =>
  defineGuard({
    name: 'CLUSTER',
    needs: ['members'],
    check: (now) =>
      listNodesWithRole(now, 'zookeeper')
        .filter((node) => runsWithoutImages(now.target) && isNodeDown(node))
        .map(({ name }) => prefixRefusals(`${name} cannot start`, checkZooKeeperDisk(now, { member: name }))),
  })
