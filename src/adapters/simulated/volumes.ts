// What the platform shows of a node's disks, where it can read them.

import { known, unknown } from '../../model/known.ts'
import type { Backing, Volume } from '../../model/member.ts'
import { isProbeTopic } from '../../model/partitions.ts'
import type { Cluster } from './cluster.ts'
import { ZXID } from './coordination.ts'
import type { Life } from './life.ts'
import { dataOf, secondOf } from './lifecycle.ts'
import { hasNoPod, type SimMember } from './state.ts'

export const BY = 'simulated process table'
const GIB = 1024 ** 3

/** No pod mounts its disk, and this life has not read it. */
export const isUnseen = (cluster: Cluster, life: Life, member: SimMember): boolean =>
  cluster.setOf(member) !== null && hasNoPod(member) && member.claimed && life.looked.get(member.name)?.boot !== member.boot

export const UNSEEN = 'its pod does not run, so kdr cannot read its disk from inside'
const UNMOUNTED = 'an empty folder on the disk of its parent: perhaps nothing is mounted there'

const namesCluster = ({ role, disk, formatted }: SimMember): boolean => role !== 'zookeeper' && (disk === 'intact' || (role === 'controller' && formatted))

const backingOf = ({ name, claimed }: SimMember): Backing =>
  claimed
    ? { claim: `data-${name}`, phase: 'Bound', volume: `pv-${name}`, reclaim: 'Retain', node: null }
    : { claim: `data-${name}`, phase: 'Missing', volume: null, reclaim: null, node: null }

const partitionFolderOf = (cluster: Cluster, { role, disk, id }: SimMember): Pick<Volume, 'partitionFolder'> => {
  if (role !== 'broker' || disk !== 'intact') return {}
  for (const { topic, index, replicas } of cluster.partitions())
    if (replicas.includes(id) && !isProbeTopic(topic.name)) return { partitionFolder: `${topic.name}-${index}` }
  return {}
}

/** A schema registry has no volumes: it keeps its data in its topic. */
export const volumesOf = (cluster: Cluster, life: Life, member: SimMember): readonly Volume[] => {
  if (member.role === 'schema-registry') return []
  const path = dataOf(member)
  const hidden = isUnseen(cluster, life, member) ? UNSEEN : member.unmounted ? UNMOUNTED : null
  const seen = <T>(value: T, by = BY) => (hidden === null ? known(value, by) : unknown<T>(hidden, BY))
  const first: Volume = {
    name: 'data',
    path,
    state: member.claimed ? seen(member.disk) : known('gone', BY),
    ...(member.role === 'zookeeper' && member.disk === 'intact' ? { zxid: BigInt(ZXID) } : {}),
    ...(hidden === null ? partitionFolderOf(cluster, member) : {}),
    usableBytes: known(member.ails === 'disk-full' ? 0 : 48 * GIB, BY),
    totalBytes: known(64 * GIB, BY),
    clusterId: seen(namesCluster(member) ? cluster.clusterId : null, `${path}/meta.properties`),
    backing: cluster.revives === 'always' ? backingOf(member) : null,
  }
  if (member.role !== 'broker' || cluster.logDirs === 1) return [first]
  const error = 'ls: reading directory: Input/output error'
  return [first, { ...first, name: 'data2', path: secondOf(member), state: member.second.broken ? unknown(error, BY) : first.state }]
}
